import { z } from 'zod';
import { errorCatalogue } from './error-catalogue.js';
import { countedEntitiesMax, summarizedEntitiesMax } from './limits.js';

/** Response bodies. The OpenAPI description is generated from these schemas; `types.ts` has the same types without zod. */

const vector = z
  .record(z.string(), z.number().int())
  .meta({ id: 'VersionVector', description: 'Highest sequence number per actor', example: { 'eu~3k2': 7 } });
const dot = z.string().meta({ description: 'actor:shard:seq', example: 'eu~3k2:7:42' });
const region = z.string().meta({ description: 'The region that sent the response', example: 'us' });
const session = z.string().meta({ description: 'The session token to send with the next request' });
const version = z.string().meta({ description: "The entity's version: the ETag without its quotes" });
const epoch = z.string().optional().meta({
  description: 'Epoch of the leader that executed the operation; only for strong operations',
  example: '1.4',
});
const changed = z.boolean().meta({
  description: 'False if the entity had the same values before, in the region that executed the write',
});
const json = z.unknown().meta({ description: 'Any JSON' });
const time = z.strictObject({ wallMillis: z.number().int(), counter: z.number().int() });
const callerName = z.string().nullable().meta({
  description:
    'Name of the access token that wrote it; `local` if the region has no tokens, `null` if the region itself wrote it',
});
const note = z.string().nullable().meta({ description: 'Why the change was made, if the client said so' });

const type = z.string();
const id = z.string();
const place = {
  field: z.string().meta({ description: '`*` for a delete of the whole entity' }),
  path: z.array(z.string()).meta({ description: 'Keys of maps, and then the element of a set as JSON text' }),
};

export const entity = z
  .strictObject({
    type,
    id,
    value: z.record(z.string(), json),
    version,
    seen: vector,
    conflicts: z
      .array(z.strictObject(place).meta({ id: 'ConflictPlace' }))
      .meta({ description: 'The places of open conflicts that a user decides; at most 100' }),
    quarantined: z.boolean().meta({ description: 'An event of the entity is stored but cannot be applied' }),
    stalenessMs: z.number().int().nullable().meta({
      description:
        'Upper bound on the age of changes that the value is missing, in milliseconds; null if unknown',
    }),
    erasureVersion: z.string().optional().meta({
      description:
        'Only if the entity was erased, and not for strong reads. A value whose version does not cover this version is erased',
    }),
    epoch,
    region,
    session,
  })
  .meta({ id: 'Entity' });
export type EntityResponse = z.output<typeof entity>;

const listed = entity
  .omit({ region: true, session: true })
  .extend({
    value: z
      .record(z.string(), json)
      .nullable()
      .meta({ description: 'null if the entity was never written or is deleted' }),
    removed: z.record(z.string(), json).optional().meta({
      description:
        'Only if a list asks for it: the stored values of removed fields, and of fields with removed properties',
    }),
    texts: z
      .record(
        z.string(),
        z.strictObject({
          update: z
            .string()
            .meta({ description: 'What the client is missing: a Yjs update (version 1), as base64' }),
          stateVector: z.string().meta({ description: 'Of the text in this region, as base64' }),
        }),
      )
      .optional()
      .meta({ description: 'The text fields that the request named, also of a deleted entity' }),
  })
  .meta({ id: 'ListedEntity' });
export type ListedEntity = z.output<typeof listed>;

export const entities = z
  .strictObject({
    entities: z.array(listed),
    next: z.string().nullable().meta({ description: '`after` of the next page; null after the last page' }),
    region,
    session: session.nullable(),
  })
  .meta({ id: 'Entities' });
export type EntitiesResponse = z.output<typeof entities>;

export const queryPage = entities
  .extend({
    session,
    count: z
      .number()
      .int()
      .optional()
      .meta({
        description: `Only on request: the entities of all pages. ${countedEntitiesMax} means at least so many`,
      }),
  })
  .meta({ id: 'QueryPage' });
export type QueryResponse = z.output<typeof queryPage>;

export const write = z
  .strictObject({
    type,
    id,
    mutationId: z.string(),
    dot,
    version,
    seen: vector,
    changed,
    replayed: z
      .boolean()
      .meta({ description: 'The command was executed before; this is the result of that execution' }),
    confirmed: z.array(z.string()).meta({
      description:
        'Other regions that have confirmed the write; complete only up to what `Atoll-Acks` asked for',
    }),
    epoch,
    region,
    session,
  })
  .meta({ id: 'Write' });
export type WriteResponse = z.output<typeof write>;

export const transaction = z
  .strictObject({
    mutationId: z.string(),
    changes: z
      .array(z.strictObject({ type, id, dot, version, seen: vector, changed }))
      .meta({ description: 'Result for each entity, in the order of the request' }),
    replayed: z
      .boolean()
      .meta({ description: 'The change was executed before; this is the result of that execution' }),
    confirmed: z.array(z.string()).meta({
      description:
        'Other regions that have confirmed the write; complete only up to what `Atoll-Acks` asked for',
    }),
    epoch,
    region,
    session,
  })
  .meta({ id: 'Transaction', description: 'Result of an atomic change of several entities' });
export type TransactionResponse = z.output<typeof transaction>;

const fieldError = z.strictObject({
  path: z.string().meta({ description: 'JSON pointer into the body', example: '/operations/3/value/name' }),
  code: z.string(),
  detail: z.string(),
});

export const problem = z
  .looseObject({
    type: z.string(),
    title: z.string(),
    status: z.number().int(),
    code: z.enum(Object.keys(errorCatalogue) as [string, ...string[]]),
    detail: z.string(),
    retryable: z.boolean(),
    requestId: z.string(),
    region,
    errors: z.array(fieldError),
  })
  .meta({
    id: 'Problem',
    description: 'RFC 9457. Programs decide by `code`; docs/reference/errors.md explains each code.',
  });

export const batch = z
  .strictObject({
    outcomes: z.array(
      z.union([
        z.strictObject({ ok: z.literal(true), write: write }),
        z.strictObject({ ok: z.literal(false), error: problem }),
      ]),
    ),
    region,
    session: session.nullable(),
  })
  .meta({ id: 'Batch', description: 'One outcome per change, in the order of the request' });

export const history = z
  .strictObject({
    type,
    id,
    entries: z.array(
      z
        .strictObject({
          dot,
          origin: z.string(),
          kind: z.enum(['update', 'delete', 'erase']),
          changes: z.array(
            z.strictObject({ field: z.string(), policyVersion: z.number().int(), change: json }),
          ),
          context: vector,
          observed: vector.nullable(),
          time,
          schemaVersion: z.number().int(),
          mutationId: z.string(),
          met: z
            .array(z.strictObject({ ...place, kept: z.array(dot), lost: z.array(dot) }))
            .meta({ description: 'The conflicts that were open where the event wrote' }),
          metOmitted: z
            .number()
            .int()
            .meta({ description: 'The number of sides that did not fit into `met`' }),
          lost: z
            .boolean()
            .meta({ description: 'The event, or a part of it, lost against a concurrent delete or removal' }),
          hash: z.string(),
          prev: z.string(),
          bytes: z.number().int(),
          trace: z.string().nullable(),
          caller: callerName,
          note,
          state: z
            .enum(['applied', 'pending', 'quarantined', 'duplicate', 'discarded', 'erased'])
            .meta({ description: 'State in this region; `discarded`: a new leader excluded it for good' }),
          reason: z.string().nullable(),
        })
        .meta({ id: 'HistoryEntry' }),
    ),
    next: z.string().nullable().meta({ description: '`after` of the next page; null after the last page' }),
    compactedUntil: z.string().nullable().meta({
      description:
        'Events up to this time may be missing, because they were compacted or erased; null if none were',
    }),
    region,
  })
  .meta({ id: 'History', description: 'Events of the entity, newest first' });
export type HistoryResponse = z.output<typeof history>;

const changeStamp = z
  .strictObject({ dot, time, caller: z.string().meta({ description: 'Name of the access token' }) })
  .meta({ id: 'ChangeStamp' });

export const changedEntities = z
  .strictObject({
    entities: z.array(
      listed
        .pick({ type: true, id: true, value: true, version: true })
        .extend({
          first: changeStamp
            .nullable()
            .meta({ description: 'The first change in the period; null with `error`' }),
          deleted: z
            .boolean()
            .meta({ description: 'The caller of `first` deleted the entity in the period' }),
          earlier: z.record(z.string(), json).nullable().meta({
            description: 'The value before `first`; null if the entity did not exist, and with `error`',
          }),
          later: changeStamp.nullable().meta({
            description:
              'The last change by another caller after `first`, or by any caller after the period. Changes of `atoll undo` do not count',
          }),
          error: z
            .string()
            .nullable()
            .meta({ description: 'Why the history of the entity could not be read' }),
        })
        .meta({ id: 'ChangedInPeriod' }),
    ),
    next: z.string().nullable().meta({ description: '`after` of the next page; null after the last page' }),
    region,
  })
  .meta({
    id: 'ChangedEntities',
    description: 'In id order. A page can be empty although further ones follow',
  });
export type ChangedEntitiesResponse = z.output<typeof changedEntities>;

const side = z
  .strictObject({
    dot,
    region: z.string().meta({ description: 'Where the change was made' }),
    time,
    caller: callerName,
    note,
    kept: z.boolean().meta({ description: 'Whether the merge kept the write. Siblings are all kept' }),
    kind: z.enum(['update', 'delete']),
    changes: z
      .array(z.strictObject({ field: z.string(), change: json }))
      .meta({ description: 'Its changes at the place of the conflict; for `*`, all of them' }),
    value: z.record(z.string(), json).nullable().optional().meta({
      description:
        'Only for an update, and only where `removed` is present: the entity before the delete reached its region. Null if unknown',
    }),
  })
  .meta({ id: 'ConflictSide' });

const decision = z.enum(['user', 'rule']).meta({ description: 'Who decides, as in `GET /v1/conflicts`' });

const conflict = z
  .strictObject({
    type,
    entityId: z.string(),
    ...place,
    policy: z
      .string()
      .meta({ description: 'The merge policy of the field; for `*`, the delete rule of the type' }),
    decision,
    sides: z.array(side).meta({ description: 'The kept ones first' }),
    metBy: dot
      .nullable()
      .meta({ description: 'The later write that met the conflict; null while it is open' }),
    version: version
      .nullable()
      .meta({ description: 'The version of the entity that has the open conflict; null for a past one' }),
    removed: z.record(z.string(), json).nullable().optional().meta({
      description:
        'Only for an open conflict at `*`, if the query names the entity: the value that the delete removed. Null if that is unknown, or if the entity was written again after the delete',
    }),
  })
  .meta({ id: 'Conflict', description: 'Concurrent writes at one place of an entity' });
export type ConflictResponse = z.output<typeof conflict>;

export const conflicts = z
  .strictObject({
    conflicts: z.array(conflict),
    skipped: z
      .array(z.strictObject({ type, id }))
      .meta({ description: 'Entities whose conflicts are missing, because their stored data is damaged' }),
    next: z.string().nullable().meta({ description: '`after` of the next page; null after the last page' }),
    region,
  })
  .meta({ id: 'Conflicts', description: 'By entity. A page can be empty although further pages follow' });
export type ConflictsResponse = z.output<typeof conflicts>;

export const caller = z
  .strictObject({
    name: z.string().meta({ description: '`local` if the region has no access tokens' }),
    role: z.enum(['metrics', 'read', 'observe', 'write', 'admin']),
    region,
  })
  .meta({ id: 'Caller' });
export type CallerResponse = z.output<typeof caller>;

export const routes = z
  .strictObject({
    region,
    version: z
      .string()
      .meta({ description: 'Equal to the header Atoll-Routes while `processes` is current' }),
    shards: z.number().int(),
    partitionKeys: z.record(z.string(), z.string()).meta({
      description: 'By type with a partition key: the text before which the key of an id ends',
    }),
    processes: z
      .array(
        z.strictObject({
          id: z.string().meta({ description: 'As `/livez` of the process returns it' }),
          address: z.string().meta({ description: '`host:port` of its HTTP server' }),
          shards: z.array(z.number().int()).readonly(),
        }),
      )
      .readonly()
      .meta({ description: 'Empty if the region has one process, or names no addresses' }),
  })
  .meta({ id: 'Routes' });
export type RoutesResponse = z.output<typeof routes>;

export const conflictSummary = z
  .strictObject({
    fields: z.array(
      z.strictObject({
        type,
        field: z.string().meta({ description: '`*` for deletes' }),
        decision,
        conflicts: z.number().int(),
        entities: z
          .number()
          .int()
          .meta({
            description: `The entities of these conflicts. Counting stops at ${summarizedEntitiesMax} entities of a type`,
          }),
      }),
    ),
    region,
  })
  .meta({
    id: 'ConflictSummary',
    description: 'Open conflicts of each declared field that has some, most entities first',
  });
export type ConflictSummaryResponse = z.output<typeof conflictSummary>;

const writeState = z.enum([
  'stored',
  'pending',
  'quarantined',
  'applied',
  'superseded',
  'duplicate',
  'discarded',
  'erased',
  'converged',
]);

export const writeStatus = z
  .strictObject({
    mutationId: z.string(),
    state: writeState,
    type,
    id,
    attempts: z.array(z.strictObject({ dot, region: z.string(), state: writeState })),
    note: z.string().nullable(),
    region,
  })
  .meta({ id: 'WriteStatus' });

export const barrier = z.strictObject({ token: z.string(), region }).meta({ id: 'Barrier' });
export const barrierState = z
  .strictObject({
    reached: z.boolean(),
    missing: z
      .array(dot)
      .meta({ description: 'Events not applied here yet: at most one per shard and actor' }),
    quarantined: z.array(dot).meta({
      description:
        'Events that are stored here and cannot be applied until an operator acts. Nothing waits for them',
    }),
    region,
  })
  .meta({ id: 'BarrierState' });

export const changeNotification = z
  .strictObject({
    position: z.string().meta({ description: 'A feed resumes after this notification, in any region' }),
    type,
    id,
    value: z.record(z.string(), json).nullable().meta({
      description:
        'The latest value, which may contain later changes; null after a delete, and in a feed without values',
    }),
    version,
    seen: vector,
    changedFields: z
      .array(z.string())
      .meta({ description: 'Fields that this change wrote; empty for a delete', example: ['coupon'] }),
    erased: z
      .literal(true)
      .optional()
      .meta({ description: 'The change is an erasure: delete your copies of the entity' }),
    cause: z.enum(['local', 'remote', 'deleted']),
    dot,
    time,
  })
  .meta({ id: 'ChangeNotification' });
export type ChangeNotificationResponse = z.output<typeof changeNotification>;

export const entityTypes = z
  .strictObject({
    region,
    types: z.array(
      z.strictObject({
        name: z.string(),
        schemaVersion: z.number().int(),
        onDelete: z.string(),
        consistency: z
          .string()
          .meta({ description: 'As declared; `GET /v1/admin/types` has the present one' }),
        partitionBy: z.strictObject({ idBefore: z.string() }).optional(),
        fields: z.record(
          z.string(),
          z.strictObject({
            policy: json.meta({
              description:
                'Name, version and options of the merge policy. `schema` is the JSON Schema of a value, or of an element of a set',
            }),
            fallback: json.meta({ description: 'Value while the field has none' }),
            declaredIn: z.array(z.string()).optional().meta({
              description:
                'Absent if the release in this region declares the field. Otherwise clients can only read it here; these regions accept writes',
            }),
          }),
        ),
        indexes: z
          .record(z.string(), z.strictObject({ by: z.array(z.string()), orderBy: z.string().nullable() }))
          .meta({ description: 'By name: the indexes that the release of this process declares' }),
      }),
    ),
  })
  .meta({ id: 'EntityTypes' });
export type EntityTypesResponse = z.output<typeof entityTypes>;
