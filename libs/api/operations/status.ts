import { z } from 'zod';
import { regionStates, standingSteps } from '@atoll/core/lifecycle/region-state.js';
import { entityId, limit, typeName } from './common.js';
import type { OperationTable } from './definition.js';

const quarantineQuery = z.strictObject({ limit });

const verifyRequest = z
  .strictObject({
    type: typeName.optional(),
    id: entityId.optional(),
    deep: z.boolean().default(false).meta({ description: 'Also check every event, and replay every entity' }),
    after: z.string().max(32_768).optional().meta({ description: '`next` of the previous step' }),
  })
  .meta({ id: 'VerifyRequest' });

const erasuresQuery = z.strictObject({ type: typeName, id: entityId });
const cursors = z.record(z.string(), z.strictObject({ stored: z.number().int(), applied: z.number().int() }));

const operatorSteps = z.array(
  z.strictObject({
    action: z.enum([
      'start',
      'stop',
      'join',
      'remove',
      'revoke',
      'take-out',
      'deploy',
      'resolve',
      'change-voters',
      'move',
      'upgrade',
      'finish-upgrade',
      'roll-back',
    ]),
    text: z.string(),
    command: z.string().nullable().meta({ description: 'null for a step that the `atoll` CLI cannot do' }),
  }),
);

const unfinishedOperation = z.strictObject({
  operation: z
    .enum([
      'remove-region',
      'close-region',
      'join-region',
      'revoke-escrow',
      'change-voters',
      'move-type',
      'deploy',
      'upgrade',
      'add-region',
      'rotate-signing-key',
      'rotate-peer-key',
    ])
    .meta({
      description:
        'No region reports the last three: `atoll status` finds them in `regions` and `keys` of all regions',
    }),
  subject: z.string().meta({ description: 'The region, type, field or version that the operation is about' }),
  summary: z.string(),
  effect: z.string(),
  harmful: z
    .boolean()
    .meta({ description: 'True if clients are affected, or nothing becomes stable, until it ends' }),
  doneIn: z.array(z.string()).meta({ description: 'Regions that are known to have done their part' }),
  pendingIn: z
    .array(z.string())
    .meta({ description: 'Regions that have not done their part, or that do not respond' }),
  pendingShards: z
    .array(z.number().int())
    .meta({ description: 'Shards of this region in which it has not ended' }),
  forward: operatorSteps.meta({
    description: 'The steps that finish it. Empty: the regions finish it automatically',
  }),
  back: operatorSteps.meta({ description: 'The steps that undo it. Empty: there is no safe way back' }),
});

const eventCount = (description: string) =>
  z
    .number()
    .int()
    .nullable()
    .meta({ description: `${description}. null: unknown` });

const isolated = z.boolean().nullable().meta({
  description:
    'True while a process cannot read the local Kafka cluster; null while the region does not replicate, or a process has just started and still connects',
});

const pending = eventCount('Events of the whole region that wait for another event');
const quarantined = eventCount('Events of the whole region that wait for an operator');

const topology = z
  .strictObject({
    deployment: z.string(),
    region: z.string(),
    actor: z.string(),
    process: z.string().meta({ description: 'The process that responds' }),
    version: z.string().meta({ description: 'The version of Atoll that this process runs' }),
    protocolVersion: z.number().int().optional().meta({
      description: 'The protocol version in which this region writes. A region of version 0.2 omits it',
    }),
    hasExpiringTypes: z.boolean().optional().meta({ description: 'Whether a type has `expires` or `purge`' }),
    regions: z.array(z.string()),
    shards: z.number().int(),
    owned: z.array(z.number().int()).meta({ description: 'Shards of the process that responds' }),
    servedShards: z.number().int().meta({
      description:
        'Shards whose owner responds, in all processes. If any shard is missing, event counts are unknown',
    }),
    processes: z
      .array(
        z.strictObject({
          id: z.string(),
          address: z.string(),
          version: z
            .string()
            .nullable()
            .meta({ description: 'The version of Atoll; null if it does not respond' }),
          state: z.enum(['running', 'silent', 'lost']).meta({
            description:
              '`silent`: it renews its leases, and does not respond at its address; `lost`: it exited without a clean shutdown in the last hour, and no process has started since',
          }),
          owned: z.array(z.number().int()),
          problem: z
            .string()
            .nullable()
            .meta({ description: 'Why it stores no writes, or does not respond' }),
        }),
      )
      .nullable()
      .meta({ description: 'null while the region does not replicate, or its database does not respond' }),
    ready: z.boolean(),
    problem: z.string().nullable().meta({ description: 'Why the process is not ready; null if it is' }),
    state: z.enum(regionStates).meta({
      description:
        '`checking`: the region looks for evidence that its database is complete; `stopped`: the database is missing commits; `joining`: a new database fetches the missing events',
    }),
    step: z.enum(standingSteps).nullable().meta({ description: 'The step at which a joining region waits' }),
    waitsFor: z
      .array(z.string())
      .meta({ description: 'The regions for which a checking or joining region waits' }),
    isolated,
    clock: z
      .strictObject({
        isTrusted: z.boolean(),
        disagreements: z.array(z.strictObject({ source: z.string(), aheadMillis: z.number() })),
      })
      .meta({
        description:
          'Wall clock of the process, or of another process of the region if that is not trusted. While it is not trusted, that process accepts no writes. `disagreements` lists the clocks (`postgres`, or a region) that it differs from, and by how many milliseconds it is at least ahead (negative: behind).',
      }),
    pending,
    quarantined,
    forks: z
      .array(
        z.strictObject({
          dot: z.string().meta({ description: 'An event in which the regions differ: `actor:shard:seq`' }),
          kind: z.enum(['other-event', 'applied-discarded', 'two-leaders']),
          detail: z.string(),
        }),
      )
      .meta({
        description:
          'Forks that stop no stream: another region stores another event under the same number (`other-event`), this region has applied a strong write that the others have discarded (`applied-discarded`), or an epoch has two leaders (`two-leaders`)',
      }),
    stoppedStreams: z
      .array(
        z.strictObject({
          dot: z.string().meta({ description: 'The first event that was not stored: `actor:shard:seq`' }),
          reason: z.enum(['fork', 'rejected', 'unreadable']),
          advice: z.string().meta({ description: 'What an operator can do' }),
        }),
      )
      .meta({
        description:
          'Streams from other regions that this region has stopped storing: two different events have the same number (`fork`), the event cannot be stored or applied (`rejected`), or it cannot be read at all (`unreadable`)',
      }),
    problems: z
      .array(
        z.strictObject({
          subject: z
            .string()
            .meta({ description: 'The component that has the problem, such as `Postgres` or `Kafka of eu`' }),
          severity: z.enum(['error', 'warning']).meta({
            description:
              '`error`: something does not work, or data is at risk; `warning`: everything works for now',
          }),
          problem: z.string(),
          remedy: z.string(),
        }),
      )
      .meta({ description: 'Problems with the deployment that an operator has to fix' }),
    operations: z.array(unfinishedOperation).meta({
      description:
        'Operations of several regions or shards that have begun and not ended, as far as this region knows',
    }),
    indexes: z
      .array(
        z.strictObject({
          type: z.string(),
          name: z.string(),
          ready: z.boolean(),
          done: z.number().int().meta({ description: 'Entities that the build has processed' }),
          total: z.number().int().meta({ description: 'Entities of the type when the build began' }),
          waitsForSwitch: z
            .boolean()
            .optional()
            .meta({ description: 'The index has totals, so its build waits for `atoll upgrade finish`' }),
        }),
      )
      .meta({
        description:
          'The indexes that this process declares. Queries of one that is not ready fail with `index_not_ready`',
      }),
    outbox: z
      .strictObject({
        records: z.number().int().meta({ description: 'Counted up to 100,000' }),
        ageMillis: z
          .number()
          .meta({ description: 'Age of the oldest unsent record, or 0 if the outbox is empty' }),
      })
      .nullable()
      .meta({
        description: 'Records that wait for their public topic; null if the database does not respond',
      }),
    largeEntities: z
      .array(
        z.strictObject({
          type: z.string(),
          id: z.string(),
          bytes: z.number().int().meta({ description: 'Size of its stored state. The limit is 1 MiB' }),
          batchesPerMinute: z
            .number()
            .int()
            .meta({ description: 'How often it is written. Simultaneous writes share a batch' }),
        }),
      )
      .meta({
        description:
          'The five entities that cost the most, by size times batches. Only those above 8 KiB that were written in the last hour',
      }),
    keys: z
      .array(
        z.strictObject({
          setting: z.enum(['ATOLL_PUBLIC_KEYS', 'ATOLL_PEER_KEYS']),
          region: z.string(),
          accepted: z.array(z.string()),
          used: z.string().nullable().meta({ description: 'The key that signs; null for another region' }),
        }),
      )
      .meta({ description: 'Fingerprints of the keys that this process has, per setting and region' }),
    storage: z
      .strictObject({
        bytes: z.number().meta({ description: 'All tables on disk, with their indexes and free space' }),
        bytesPerDay: z
          .number()
          .nullable()
          .meta({ description: 'Growth over the last day; null in the first one or two hours' }),
        types: z.array(z.strictObject({ type: z.string(), bytes: z.number().nullable() })).meta({
          description: 'Estimated from a sample of pages; null for a type that is too small to be in it',
        }),
      })
      .nullable()
      .meta({ description: 'The size of the database; null while it is not known' }),
    inMemory: z
      .boolean()
      .meta({ description: 'True for a development region that loses its data when its process stops' }),
  })
  .meta({ id: 'Topology' });

const links = z
  .strictObject({
    region: z.string(),
    links: z.array(
      z.strictObject({
        region: z.string(),
        removed: z.boolean().meta({
          description:
            'True if an operator has removed the other region in a shard of this region, which then ignores its heartbeats',
        }),
        lastHeartbeatMillisAgo: z.number().nullable(),
        failure: z.string().nullable().meta({
          description:
            'Why the last call to the other region failed, such as a certificate; null if it succeeded',
        }),
        blockedStreams: z.number().int().meta({
          description:
            'Streams of the other region, one per shard, that this region has stopped storing until an operator acts. `stoppedStreams` of the topology lists them',
        }),
        behindHere: eventCount(
          'Events that the other region stores and this region does not, by recent heartbeats',
        ),
        behindThere: eventCount('Events of this region that the other one has not confirmed'),
        publishBacklog: eventCount('Events that the Kafka cluster of the other region has not acknowledged'),
        incompatibleVersion: z.string().nullable().meta({
          description: 'Names the protocol versions of both regions, if they do not work together',
        }),
      }),
    ),
  })
  .meta({ id: 'Links' });

const shards = z
  .strictObject({
    region: z.string(),
    shards: z.array(
      z.strictObject({
        shard: z.number().int(),
        owner: z.string().meta({ description: "Id of the process; '' if the shard never had an owner" }),
        address: z.string(),
        ownerEpoch: z.number().int(),
        leaseRemainingMillis: z.number(),
        joined: z.boolean().meta({ description: 'False while a new database fetches what the others have' }),
        leader: z.string().nullable().meta({
          description:
            'The last known leader for strong operations; null if unknown, or if another process owns the shard',
        }),
        epoch: z.string().meta({ description: "Epoch of that leader; '' for none" }),
        cursors: cursors.meta({ description: 'Per actor' }),
      }),
    ),
  })
  .meta({ id: 'Shards' });

const quarantine = z
  .strictObject({
    region: z.string(),
    events: z.array(
      z.strictObject({
        dot: z.string(),
        type: z.string(),
        id: z.string(),
        state: z.enum(['pending', 'quarantined']),
        waitsFor: z.string().nullable(),
        reason: z.string().nullable().meta({
          description:
            'Such as `unknown_policy`: deploy a later version of Atoll. `other_options`: the regions declare the type with a different `onDelete`, `consistency` or `partitionBy`. `catalog_full`: too many undeclared types or fields',
        }),
      }),
    ),
  })
  .meta({ id: 'Quarantine' });

const discarded = z
  .strictObject({
    region: z.string(),
    events: z.array(
      z.strictObject({
        dot: z.string(),
        type: z.string(),
        id: z.string(),
        epoch: z.string(),
        mutationId: z.string(),
      }),
    ),
  })
  .meta({ id: 'Discarded' });

const quantiles = z.strictObject({
  count: z.number().int(),
  p50: z.number().nullable(),
  p99: z.number().nullable(),
  p999: z.number().nullable(),
});

const slo = z
  .strictObject({
    region: z.string(),
    process: z.string(),
    ready: z.boolean(),
    isolated,
    pending,
    quarantined,
    lagMillis: z.array(quantiles.extend({ from: z.string(), to: z.string() })).meta({
      description:
        'Per link, since the process started. Values are upper bounds of histogram buckets; null beyond the last bucket',
    }),
    recentLagMillis: z
      .array(
        z.strictObject({
          from: z.string(),
          to: z.string(),
          history: z
            .array(z.number().nullable())
            .meta({ description: 'p99 of each period of 15 seconds, the oldest first; null without events' }),
        }),
      )
      .meta({
        description: 'Per link, of the last 15 minutes. Values are upper bounds of histogram buckets',
      }),
    stalenessMillis: z.array(quantiles.extend({ from: z.string() })).meta({
      description: 'Staleness of the stalest shard with respect to each region, sampled at each heartbeat',
    }),
    commitMillis: quantiles.nullable(),
    acksMillis: quantiles
      .nullable()
      .meta({ description: 'Time from the commit of a write to the last required acknowledgement' }),
  })
  .meta({ id: 'Slo' });

const verification = z
  .strictObject({
    region: z.string(),
    entities: z.number().int().meta({ description: 'Entities that this step has compared' }),
    findings: z
      .array(
        z.strictObject({
          region: z.string(),
          type: z.string().nullable(),
          id: z.string().nullable(),
          cause: z.enum(['log', 'row', 'order', 'result']),
          event: z.string().nullable().meta({ description: 'The missing or damaged event' }),
        }),
      )
      .meta({ description: 'An entity is listed again for the same region only if it has a damaged event' }),
    skipped: z.array(z.string()).meta({ description: 'What was not compared, and why' }),
    progress: z
      .strictObject({
        unit: z.enum(['events', 'entities']),
        done: z.number().int(),
        total: z.number().int().nullable().meta({ description: 'An estimate; null if there is none' }),
      })
      .meta({
        description: 'A deep verification counts the events of all regions first, and then the entities',
      }),
    next: z.string().nullable().meta({ description: '`after` of the next step; null after the last one' }),
  })
  .meta({ id: 'Verification' });

const lastVerification = z
  .strictObject({
    region: z.string(),
    last: z
      .strictObject({
        endedAt: z.string(),
        deep: z.boolean(),
        complete: z.boolean(),
        entities: z.number().int(),
        findings: z.number().int(),
      })
      .nullable()
      .meta({ description: 'The last verification of all types by this region' }),
    completeAt: z.string().nullable().meta({ description: 'The end time of the last complete verification' }),
  })
  .meta({ id: 'LastVerification' });

const erasures = z
  .strictObject({
    region: z.string(),
    regions: z.array(z.string()).meta({ description: 'All regions. Each of them has to apply an erasure' }),
    erasures: z.array(
      z.strictObject({
        dot: z.string(),
        caller: z.string().nullable(),
        reason: z.string().nullable(),
        createdAt: z.string(),
        appliedAt: z.string().meta({ description: 'Since then, this region shows no erased value' }),
        completedAt: z.string().nullable().meta({
          description:
            'When this region deleted the erased events from its database; null while it stores them',
        }),
        statement: z.string().nullable().meta({
          description:
            'The text that the region of the erasure has signed. It and `reason` are null if the token may not read the type',
        }),
        signature: z.string().meta({ description: 'Ed25519, as base64url' }),
        signed: z
          .boolean()
          .meta({ description: 'Whether the signature matches a current key of that region' }),
      }),
    ),
  })
  .meta({ id: 'Erasures' });

/** Operators' view of a region: state, lag, unapplied events. */
export const statusOperations = {
  GetTopology: {
    route: 'GET /v1/admin/topology',
    tag: 'admin',
    summary: 'State of the region and of the process that responds',
    role: 'observe',
    permission: 'none',
    response: topology,
  },
  GetLinks: {
    route: 'GET /v1/admin/links',
    tag: 'admin',
    summary: 'Backlog and last heartbeat of every other region',
    role: 'observe',
    permission: 'none',
    response: links,
  },
  GetShards: {
    route: 'GET /v1/admin/shards',
    tag: 'admin',
    summary: 'Owner, leader and cursors of each shard',
    role: 'observe',
    permission: 'none',
    response: shards,
  },
  GetQuarantine: {
    route: 'GET /v1/admin/quarantine',
    tag: 'admin',
    summary: 'Events that are stored but cannot be applied until an operator acts',
    role: 'observe',
    permission: 'none',
    query: quarantineQuery,
    response: quarantine,
  },
  GetDiscarded: {
    route: 'GET /v1/admin/discarded',
    tag: 'admin',
    summary: 'Strong events that a new leader excluded',
    role: 'observe',
    permission: 'none',
    query: quarantineQuery,
    response: discarded,
  },
  Verify: {
    route: 'POST /v1/admin/verify',
    tag: 'admin',
    summary: 'One step of a comparison of all regions. Repeat it with `after` until `next` is null',
    role: 'observe',
    permission: { needs: 'read', on: 'items' },
    body: verifyRequest,
    response: verification,
    errors: ['unknown_type'],
  },
  GetVerification: {
    route: 'GET /v1/admin/verification',
    tag: 'admin',
    summary: 'The last verification of all types by this region',
    role: 'observe',
    permission: 'none',
    response: lastVerification,
  },
  GetErasures: {
    route: 'GET /v1/admin/erasures',
    tag: 'admin',
    summary: 'The erasures of an entity, and whether this region has completed them',
    role: 'observe',
    permission: { suffices: 'erase', on: 'query' },
    query: erasuresQuery,
    response: erasures,
    errors: ['unknown_type'],
  },
  GetSlo: {
    route: 'GET /v1/admin/slo',
    tag: 'admin',
    summary: 'Quantiles of lag, staleness, commits and acknowledgements',
    role: 'observe',
    permission: 'none',
    response: slo,
  },
} satisfies OperationTable;
