import { z } from 'zod';
import { repairEventsMax } from '../limits.js';
import { entityId, next, sentNote, typeName, typePath, wholeNumber } from './common.js';
import type { OperationTable } from './definition.js';

const shardNumber = wholeNumber(0, 1_023);

/** Operator requests change something only with `dryRun: false`. */
const dryRun = z.boolean().default(true).meta({ description: 'Nothing changes unless this is false' });

const handoverRequest = z
  .strictObject({
    to: z.string().min(1).max(64).meta({ description: 'The region that becomes leader' }),
    force: z
      .boolean()
      .default(false)
      .meta({ description: 'Do not involve the current leader, because it does not respond' }),
    dryRun,
  })
  .meta({ id: 'HandoverRequest' });

const votersRequest = z
  .strictObject({
    change: z.enum(['add', 'remove']),
    region: z.string().min(1).max(64),
    witness: z
      .boolean()
      .optional()
      .meta({ description: 'Add the region as a witness: it stores and votes, but never becomes leader' }),
    stopped: z.boolean().optional().meta({
      description:
        'Confirms that all processes of the removed region are stopped for good or destroyed, so that it need not agree. Only with two voters',
    }),
    dryRun,
  })
  .refine(({ change, witness }) => change === 'add' || witness === undefined, {
    path: ['witness'],
    error: '`witness` is allowed only with `change: add`.',
  })
  .refine(({ change, stopped }) => change === 'remove' || stopped === undefined, {
    path: ['stopped'],
    error: '`stopped` is allowed only with `change: remove`.',
  })
  .meta({ id: 'VotersRequest' });

const moveTypeRequest = z
  .strictObject({
    to: z.enum(['strong', 'eventual']),
    abort: z.boolean().default(false).meta({ description: 'Cancel a move to `to` that has not finished' }),
    dryRun,
  })
  .meta({ id: 'MoveTypeRequest' });

const publishRequest = z
  .strictObject({
    after: entityId.optional().meta({ description: '`next` of the previous response' }),
    withoutPurged: z
      .boolean()
      .optional()
      .meta({ description: 'Required if entities of the type were purged: their deletes are not published' }),
    dryRun,
  })
  .meta({ id: 'PublishRequest' });

const publishedPage = z
  .strictObject({
    region: z.string(),
    applied: z.boolean(),
    actor: z.string().meta({ description: 'The `actor` of the records' }),
    entities: z.number().int().meta({ description: 'Including deleted ones' }),
    damaged: z.array(z.string()).meta({ description: 'Ids of other entities that need a repair first' }),
    next,
  })
  .meta({ id: 'PublishedPage' });

const repairRequest = z
  .strictObject({
    // A damaged event may belong to an entity of the service itself.
    entity: z.strictObject({ type: z.string().max(200), id: entityId }).optional(),
    events: z
      .array(z.string().max(200))
      .max(repairEventsMax)
      .default([])
      .meta({ description: 'The events that a verification reported' }),
    from: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .meta({ description: 'The region to trust where no hash proves an event or a base snapshot' }),
    dryRun,
  })
  .meta({ id: 'RepairRequest' });

const afterCounter = z
  .string()
  .refine((position) => {
    const [, type, id] = /^([^/]*)\/(.*)$/s.exec(position) ?? [];
    return typeName.safeParse(type).success && entityId.safeParse(id).success;
  }, 'It must be the `next` of a response.')
  .optional()
  .meta({ description: '`next` of the previous response' });

const drainEscrowRequest = z
  .strictObject({
    to: z.string().min(1).max(64).meta({ description: 'The region that receives the escrow' }),
    after: afterCounter,
    dryRun,
  })
  .meta({ id: 'DrainEscrowRequest' });

const resumeEscrowRequest = z.strictObject({ dryRun }).meta({ id: 'ResumeEscrowRequest' });

const finishUpgradeRequest = z.strictObject({ dryRun }).meta({ id: 'FinishUpgradeRequest' });

const joinRegionRequest = z
  .strictObject({
    notRestored: z.boolean().optional().meta({
      description:
        'Confirms that the database has lost no commits. A region that waits for evidence of that continues under its identity',
    }),
    dryRun,
  })
  .meta({ id: 'JoinRegionRequest' });

const removeRegionRequest = z
  .strictObject({
    region: z
      .string()
      .min(1)
      .max(64)
      .meta({ description: 'A region that will not return with the data that it had' }),
    dryRun,
  })
  .meta({ id: 'RemoveRegionRequest' });

const eraseRequest = z
  .strictObject({
    type: typeName,
    id: entityId,
    reason: sentNote
      .refine((reason) => reason.trim() !== '', 'Give a reason.')
      .meta({
        description: 'It stays in the history, so it must not contain personal data',
        example: 'ticket 17',
      }),
    dryRun,
  })
  .meta({ id: 'EraseRequest' });

const eraseAllRequest = eraseRequest
  .omit({ id: true })
  .extend({
    prefix: entityId
      .refine(
        (prefix) => !/[\p{L}\p{N}]\p{M}*$/u.test(prefix),
        'It must end with a separator, as "ada:" does. Otherwise "ada" would also erase "adam".',
      )
      .meta({ description: 'It must end with neither a letter nor a digit', example: 'ada:' }),
    after: entityId.optional().meta({ description: '`next` of the step before, from any region' }),
  })
  .meta({ id: 'EraseAllRequest' });

const revokeEscrowRequest = z
  .strictObject({
    from: z.string().min(1).max(64).meta({
      description:
        'The region that loses its escrow. Send the request to the first remaining region by name, which gets it',
    }),
    databaseIsDestroyed: z.literal(true).meta({
      description:
        'Confirms that the database of that region is destroyed. All other regions must have removed the region before',
    }),
    after: afterCounter,
    dryRun,
  })
  .meta({ id: 'RevokeEscrowRequest' });

const handover = z
  .strictObject({
    region: z.string(),
    shard: z.number().int(),
    applied: z
      .boolean()
      .meta({ description: 'false after a dry run; `leader` and `epoch` are then the current ones' }),
    leader: z.string().nullable().meta({ description: 'null if unknown' }),
    epoch: z.string(),
  })
  .meta({ id: 'Handover' });

const membership = z.strictObject({
  number: z.number().int(),
  voters: z.array(z.strictObject({ region: z.string(), witness: z.boolean() })),
});

const voters = z
  .strictObject({
    region: z.string(),
    ...membership.shape,
    former: z
      .array(z.strictObject({ region: z.string(), lastMembership: z.number().int(), retired: z.boolean() }))
      .meta({
        description:
          'Former voters. A former voter must keep running until it is retired: it still takes part in votes',
      }),
    shards: z.array(
      z.strictObject({
        shard: z.number().int(),
        leader: z.string().nullable().meta({ description: 'The last leader that this region knows of' }),
        leaderless: z.boolean().meta({
          description:
            'True while strong requests fail here, because this region is in contact with no leader that reaches a majority',
        }),
        promised: z
          .string()
          .meta({ description: "Highest epoch promised, as `membership.counter`; '' for none" }),
        decided: z.string().meta({ description: 'Newest epoch known here to be decided' }),
      }),
    ),
  })
  .meta({ id: 'Voters' });

const votersChange = z
  .strictObject({ region: z.string(), applied: z.boolean(), before: membership, after: membership })
  .meta({ id: 'VotersChange' });

const consistency = z.enum(['eventual', 'strong']);

const shardMode = z.strictObject({
  shard: z.number().int(),
  mode: z
    .enum(['eventual', 'strong', 'closing', 'unknown'])
    .meta({ description: '`closing`: moving to strong; `unknown`: the owner of the shard did not respond' }),
  phase: z.number().int().meta({ description: 'Number of moves and aborts of the type in this shard' }),
  closed: z
    .array(z.string())
    .meta({ description: 'Regions that have ended eventual writes; the move waits for all regions' }),
  failure: z
    .string()
    .nullable()
    .meta({ description: 'Error code, if the move could not start in this shard in time' }),
});

const types = z
  .strictObject({
    region: z.string(),
    types: z.array(z.strictObject({ type: z.string(), declared: consistency, shards: z.array(shardMode) })),
  })
  .meta({ id: 'Types' });

const typeMove = z
  .strictObject({
    region: z.string(),
    type: z.string(),
    goal: consistency.meta({ description: 'Mode that all shards move to' }),
    applied: z.boolean(),
    done: z.boolean().meta({
      description: 'True if all shards have reached the goal; otherwise the move continues in the background',
    }),
    shards: z.array(shardMode),
  })
  .meta({ id: 'TypeMove' });

const escrowOperation = z
  .strictObject({
    region: z.string(),
    applied: z.boolean().meta({ description: 'false after a dry run' }),
    next: z
      .string()
      .nullable()
      .meta({ description: 'Send it as `after` until it is null, even if the page has no counters' }),
    counters: z.array(
      z.strictObject({
        type: z.string(),
        id: z.string(),
        actor: z.string(),
        spend: z.number().int().meta({ description: 'Units that can be subtracted' }),
        increment: z.number().int().meta({ description: 'Units that can be added below the maximum' }),
        done: z
          .boolean()
          .meta({ description: 'True if the transfer had completed when the response was sent' }),
      }),
    ),
  })
  .meta({ id: 'EscrowOperation' });

const escrowResumption = z
  .strictObject({
    region: z.string(),
    applied: z.boolean().meta({ description: 'false after a dry run' }),
    wasDrained: z.boolean().meta({ description: 'Whether the region was drained before the request' }),
  })
  .meta({ id: 'EscrowResumption' });

const regionJoin = z
  .strictObject({
    region: z.string(),
    applied: z
      .boolean()
      .meta({ description: 'Whether this request gave the region a new identity, or ended its wait' }),
    state: z.enum(['stopped', 'removed', 'joining', 'joined']).meta({
      description:
        '`stopped`: the region waits for this request; `removed`: it runs, but another region has removed it; `joining`: it fetches what its database is missing; `joined`: it needs nothing',
    }),
    reason: z.string().nullable().meta({ description: 'Why the region does not serve' }),
    missingEvents: z
      .number()
      .int()
      .meta({ description: 'Events of this region that the others have and its database is missing' }),
    eventsOnlyHere: z.number().int().meta({ description: 'Events that only this database has' }),
  })
  .meta({ id: 'RegionJoin' });

const regionRemoval = z
  .strictObject({
    region: z.string(),
    applied: z.boolean().meta({ description: 'False for a dry run' }),
    removed: z.string().meta({ description: 'The region that is removed' }),
    state: z.enum(['running', 'not_removed', 'removing', 'removed']).meta({
      description:
        '`running`: it sends heartbeats, so it cannot be removed; `removing`: until all other regions have removed it too; `removed`: nothing waits for it any more',
    }),
  })
  .meta({ id: 'RegionRemoval' });

const upgrade = z
  .strictObject({
    region: z.string(),
    applied: z.boolean().meta({ description: 'False for a dry run' }),
    protocolVersion: z.number().int().meta({ description: 'The version to which the regions switch' }),
    doneIn: z.array(z.string()).meta({ description: 'Regions that write in this version' }),
    pendingIn: z
      .array(z.string())
      .meta({ description: 'The other regions. After the switch of one region, they follow automatically' }),
  })
  .meta({ id: 'Upgrade' });

const repair = z
  .strictObject({
    region: z.string(),
    state: z.enum(['sound', 'repairable', 'repaired', 'rejected']).meta({
      description: '`sound`: nothing is wrong in this region; `repairable`: the result of a dry run',
    }),
    events: z.number().int().meta({ description: 'Events that were restored, or would be' }),
    reason: z.string().nullable().meta({ description: 'Why the repair is rejected' }),
  })
  .meta({ id: 'Repair' });

const erasure = z
  .strictObject({
    region: z.string(),
    applied: z.boolean(),
    exists: z
      .boolean()
      .meta({ description: 'Whether the entity had a value in this region before this attempt' }),
    dot: z.string().nullable().meta({ description: 'The event of the erasure; null after a dry run' }),
  })
  .meta({ id: 'Erasure' });

const erasureStep = z
  .strictObject({
    region: z.string(),
    erased: z.number().int().meta({ description: 'The entities that this step has erased, or would erase' }),
    next: z.string().nullable().meta({
      description:
        'null at the end of a pass. Repeat passes until one erases nothing: then all regions have all erasures',
    }),
  })
  .meta({ id: 'ErasureStep' });

/**
 * The operations that control how the regions work together. All changes are audited, and dry runs by
 * default.
 */
export const clusterOperations = {
  GetVoters: {
    route: 'GET /v1/admin/voters',
    tag: 'admin',
    summary: 'Voters of strong shards, and the leader of each shard',
    role: 'observe',
    permission: 'none',
    response: voters,
  },
  ChangeVoters: {
    route: 'POST /v1/admin/voters',
    tag: 'admin',
    summary: 'Add or remove a voter of strong shards; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: votersRequest,
    response: votersChange,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'not_leader', 'no_majority', 'owner_moved', 'clock_out_of_bounds'],
  },
  HandOver: {
    route: 'POST /v1/admin/shards/:shard/handover',
    tag: 'admin',
    summary: 'Make another region the leader of a shard; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    path: z.strictObject({ shard: shardNumber }),
    body: handoverRequest,
    response: handover,
    errors: ['not_leader', 'no_majority', 'owner_moved'],
  },
  JoinRegion: {
    route: 'POST /v1/admin/region/join',
    tag: 'admin',
    summary:
      'Let this region continue with a database that is missing commits, or is new; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: joinRegionRequest,
    response: regionJoin,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'database_replaced'],
  },
  RemoveRegion: {
    route: 'POST /v1/admin/region/remove',
    tag: 'admin',
    summary:
      'Continue without another region, which will not return with the data that it had; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: removeRegionRequest,
    response: regionRemoval,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'owner_moved'],
  },
  FinishUpgrade: {
    route: 'POST /v1/admin/upgrade/finish',
    tag: 'admin',
    summary:
      'Switch all regions to the newest protocol version, which rules out a rollback; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: finishUpgradeRequest,
    response: upgrade,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed'],
  },
  GetTypes: {
    route: 'GET /v1/admin/types',
    tag: 'admin',
    summary: 'Replication mode of each type in each shard: eventual, strong, or moving',
    role: 'observe',
    permission: 'none',
    response: types,
  },
  MoveType: {
    route: 'POST /v1/admin/types/:type/move',
    tag: 'admin',
    summary: 'Move a type between strong and eventual, or cancel a move; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    path: typePath,
    body: moveTypeRequest,
    response: typeMove,
    headers: ['Atoll-Max-Wait'],
    errors: ['unknown_type', 'precondition_failed'],
  },
  PublishType: {
    route: 'POST /v1/admin/types/:type/publish',
    tag: 'admin',
    summary:
      'Publish the current state of a page of entities in this region; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    path: typePath,
    body: publishRequest,
    response: publishedPage,
    errors: ['unknown_type', 'precondition_failed', 'owner_moved'],
  },
  DrainEscrow: {
    route: 'POST /v1/admin/escrow/drain',
    tag: 'admin',
    summary: 'Transfer the escrow of this region to another region; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: drainEscrowRequest,
    response: escrowOperation,
  },
  ResumeEscrow: {
    route: 'POST /v1/admin/escrow/resume',
    tag: 'admin',
    summary: 'Let this region request shares again after a drain; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: resumeEscrowRequest,
    response: escrowResumption,
  },
  RevokeEscrow: {
    route: 'POST /v1/admin/escrow/revoke',
    tag: 'admin',
    summary:
      'Take over the escrow of a region whose database is destroyed; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: revokeEscrowRequest,
    response: escrowOperation,
    errors: ['precondition_failed'],
  },
  Repair: {
    route: 'POST /v1/admin/repair',
    tag: 'admin',
    summary: 'Repair the damage that a verification found in this region; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: 'none',
    body: repairRequest,
    response: repair,
    errors: ['unknown_type', 'precondition_failed'],
  },
  EraseEntity: {
    route: 'POST /v1/admin/erase',
    tag: 'admin',
    summary: 'Delete an entity with its conflicts, and end its history; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: { suffices: 'erase', on: 'body' },
    body: eraseRequest,
    response: erasure,
    headers: ['Idempotency-Key', 'Atoll-Max-Wait', 'Atoll-User'],
    errors: [
      'unknown_type',
      'mutation_reused',
      'mutation_expired',
      'not_caught_up',
      'entity_quarantined',
      'not_leader',
      'no_majority',
      'owner_moved',
      'clock_out_of_bounds',
    ],
  },
  EraseAll: {
    route: 'POST /v1/admin/erase-all',
    tag: 'admin',
    summary: 'Erase the next entities whose ids begin with a prefix; a dry run unless `dryRun` is false',
    role: 'admin',
    permission: { suffices: 'erase', on: 'body' },
    body: eraseAllRequest,
    response: erasureStep,
    headers: ['Atoll-Max-Wait', 'Atoll-User'],
    errors: [
      'unknown_type',
      'not_caught_up',
      'not_yet_stable',
      'entity_quarantined',
      'not_leader',
      'no_majority',
      'owner_moved',
      'clock_out_of_bounds',
    ],
  },
} satisfies OperationTable;
