import {
  annotationNamePattern,
  metadataKeysMax,
  metadataValueLengthMax,
} from '@atoll/core/events/annotations.js';
import { z } from 'zod';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import type { ErrorCode } from '@atoll/core/errors.js';
import { groupSizeMax, resultBytesMax } from '@atoll/core/events/event.js';
import { entityIdLengthMax } from '@atoll/core/events/event-codec.js';
import { mutationIdLengthMax } from '@atoll/core/events/mutation-id.js';
import { versionLengthMax } from '../etag.js';
import { batchBodyBytesMax, batchChangesMax, operationsMax, sessionLengthMax } from '../limits.js';
import {
  badText,
  dot,
  entityId,
  entityPath,
  epoch,
  id,
  json,
  problem,
  region,
  sentNote,
  session,
  text,
  type,
  typeName,
  vector,
  version,
} from './common.js';
import type { OperationTable } from './definition.js';
import { fieldNames, listed } from './entities.js';
import type { RequestHeaderName } from './request-headers.js';

const writeId = text(mutationIdLengthMax).min(1).refine(isWellFormed, badText);

const sentVersion = z
  .string()
  .min(1)
  .max(versionLengthMax)
  .meta({ description: 'The ETag of a read or write, with or without its quotes', example: 'ZXV-MSAz' });

const missingField =
  "Missing. A change needs operations, such as { field: 'title', op: 'set', value: 'Plan' }.";

const fieldOperation = z.looseObject({ field: text(256, missingField).min(1), op: text(64).min(1) }).meta({
  id: 'Operation',
  description:
    'One operation on one field: `{ field, op, … }`; the merge policy of the field defines `op` and its arguments. Registers: `set` value, `serverTime`. Counters: `increment` by. Only a `counter`: `reset` to, and optionally from, the value that was read. Sets: `add`, `remove` element. Flag: `enable`, `disable`. Max, min: `raise`, `lower` value. Ordered status: `advance` to. Map: `at` key then `{ op, … }`, `remove` key. Text: `splice` index, delete, insert; `update` update (base64). `set` also writes the whole value of the other built-in policies, except bounded counters. `clear` removes what the release does not declare: the field, or properties in its value.',
  example: { field: 'lines', op: 'at', key: 'sku-1', then: { op: 'increment', by: 2 } },
});

const annotationName = z
  .string()
  .regex(annotationNamePattern, 'Use 1 to 64 letters, digits, _, . and -, starting with a letter.');

const annotations = {
  event: z.strictObject({ name: annotationName, data: json }).optional().meta({
    description:
      'One of the `events` that the type declares. The history, the feed and the public topic show it',
  }),
  metadata: z
    .record(annotationName, text(metadataValueLengthMax))
    .refine(
      (sent) => Object.keys(sent).length <= metadataKeysMax,
      `It must not have more than ${metadataKeysMax} keys.`,
    )
    .optional()
    .meta({ description: 'Strings such as a correlation id. A retry can have different metadata' }),
};

const restoring = z.boolean().optional().meta({
  description:
    'The change writes stored data again: required fields may be missing or null, and values are stored as sent, without the transforms and refinements of the value schema',
});

const changeRequest = z
  .strictObject({
    kind: z.enum(['update', 'delete']).optional().meta({
      description: 'An update, the default, needs an operation or a precondition. A delete has no operations',
    }),
    operations: z.array(fieldOperation).max(operationsMax),
    observed: sentVersion.optional(),
    restoring,
    note: sentNote.optional(),
    returning: z
      .union([z.boolean(), fieldNames], { error: 'It must be true, false or an array of field names.' })
      .optional()
      .meta({
        description: 'The response has `entity`, with all fields or with these. A retry can ask for others',
      }),
    ...annotations,
  })
  .meta({
    id: 'ChangeRequest',
    description:
      'One atomic change. `observed` is the version that the client read; a field with siblings or `merge` requires it. A `splice` is rejected if its text has changed since. One that deletes requires `observed` or `If-Match`. For a strong type the leader rejects the change if the entity has changed since that version.',
  });

const patchRequest = z
  .record(text(256), z.unknown())
  .refine((fields) => Object.keys(fields).length > 0, 'Name at least one field.')
  .refine((fields) => Object.keys(fields).length <= operationsMax, 'Too many fields.')
  .meta({
    id: 'PatchRequest',
    description: '`{ field: value, … }` for register fields; other fields stay unchanged',
    example: { name: 'Ada' },
  });

const batchChange = z
  .strictObject({
    type: typeName,
    id: entityId,
    kind: z.enum(['update', 'delete']).default('update'),
    operations: z.array(fieldOperation).max(operationsMax).default([]),
    observed: sentVersion.optional(),
    restoring,
    ifMatch: sentVersion.optional().meta({ description: 'Same as the header If-Match' }),
    ifNoneMatch: z.literal('*').optional().meta({ description: 'The entity must not exist' }),
    mutationId: z
      .string()
      .max(mutationIdLengthMax)
      .optional()
      .meta({ description: 'Same as the header Idempotency-Key' }),
    session: z
      .string()
      .max(sessionLengthMax)
      .optional()
      .meta({ description: 'Same as the header Atoll-Session' }),
    note: sentNote.optional(),
    ...annotations,
  })
  .meta({ id: 'BatchChange' });

const batchRequest = z
  .strictObject({ changes: z.array(batchChange).min(1).max(batchChangesMax) })
  .meta({ id: 'BatchRequest', description: 'Not atomic: each change has its own outcome' });

const transactionChange = batchChange
  .omit({ mutationId: true, session: true, note: true })
  .extend({ conditions: json.optional().meta({ description: 'Same as the header Atoll-Conditions' }) })
  .meta({ id: 'TransactionChange', description: 'Part of an atomic change that concerns one entity' });

const transactionRead = z
  .strictObject({ type: typeName, id: entityId, version: sentVersion })
  .meta({ id: 'TransactionRead', description: 'A read at level `strong`, even of an absent entity' });

const transactionRun = z
  .strictObject({
    partitionKey: text(entityIdLengthMax).refine(isWellFormed, badText),
    reads: z.array(transactionRead).max(groupSizeMax).meta({
      description: 'If one of them has changed, the request fails with `precondition_failed` at its path',
    }),
    result: z
      .string()
      .refine(
        (sent) => Buffer.byteLength(sent) <= resultBytesMax,
        `It must not exceed ${resultBytesMax} bytes.`,
      )
      .meta({ description: 'It is stored with the changes. Only a retry of the same caller gets it' }),
  })
  .meta({
    id: 'TransactionRun',
    description:
      'One run of a transaction function. All runs share an idempotency key. After one has made changes, the others get its `result`, whatever they have read or changed. A run without changes is only checked, and stores nothing',
  });

const transactionRequest = z
  .strictObject({
    changes: z.array(transactionChange).max(groupSizeMax),
    note: sentNote.optional(),
    run: transactionRun.optional(),
  })
  .refine(({ changes, run }) => changes.length > 0 || run !== undefined, {
    path: ['changes'],
    error: 'A transaction without `run` needs at least one change.',
  })
  .meta({
    id: 'TransactionRequest',
    description:
      'All changes are made or none. The entities belong to strong types, share a partition key, and are each named once. Every `ifMatch` and `ifNoneMatch` must hold',
  });

const dryRunChange = transactionChange.omit({ type: true, id: true }).meta({
  id: 'DryRunChange',
  description:
    'It follows the earlier changes of its entity. Without `observed`, it counts as having observed them',
});

const dryRunEntity = z
  .strictObject({ type: typeName, id: entityId, changes: z.array(dryRunChange).min(1).max(groupSizeMax) })
  .meta({ id: 'DryRunEntity' });

const dryRunRequest = z
  .strictObject({
    entities: z
      .array(dryRunEntity)
      .min(1)
      .max(batchChangesMax)
      .refine(
        (entities) => entities.reduce((sum, { changes }) => sum + changes.length, 0) <= batchChangesMax,
        `A dry run must not have more than ${batchChangesMax} changes.`,
      ),
  })
  .meta({ id: 'DryRunRequest', description: 'Each item starts from the stored state of its entity' });

const changed = z.boolean().meta({
  description: 'False if the entity had the same values before, in the region that executed the write',
});

const write = z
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
    entity: listed.optional().meta({
      description:
        'Only with `returning`: a read after the write, which can show later writes too. Absent if that read failed, or if the value is too large',
    }),
    epoch,
    region,
    session,
  })
  .meta({ id: 'Write' });

const transaction = z
  .strictObject({
    mutationId: z.string(),
    changes: z.array(z.strictObject({ type, id, dot, version, seen: vector, changed })).meta({
      description: 'Result for each entity, in the order of the request. Empty for a replayed `run`',
    }),
    result: z.string().optional().meta({
      description: 'Only for a replayed `run`: the first result. Absent after an erasure of a changed entity',
    }),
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

const batch = z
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

const dryRun = z
  .strictObject({
    outcomes: z.array(
      z.union([
        z.strictObject({ ok: z.literal(true), changed }),
        z.strictObject({ ok: z.literal(false), error: problem }),
      ]),
    ),
    region,
  })
  .meta({
    id: 'DryRun',
    description:
      'One outcome per entity, in the order of the request. An error is that of the first rejected change',
  });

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

const writeStatus = z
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

/** Errors of all operations that submit a command. */
const writeErrors: readonly ErrorCode[] = [
  'unknown_type',
  'unknown_field',
  'unknown_operation',
  'invalid_value',
  'out_of_range',
  'observed_required',
  'precondition_failed',
  'insufficient_escrow',
  'not_yet_stable',
  'reservation_not_found',
  'reservation_in_other_region',
  'too_large',
  'mutation_reused',
  'mutation_expired',
  'not_caught_up',
  'entity_quarantined',
  'entity_damaged',
  'acks_incomplete',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
  'clock_out_of_bounds',
];

const writeHeaders: readonly RequestHeaderName[] = [
  'Idempotency-Key',
  'Idempotency-Numbers',
  'If-Match',
  'If-None-Match',
  'Atoll-Conditions',
  'Atoll-Session',
  'Atoll-Consistency',
  'Atoll-Acks',
  'Atoll-Max-Wait',
  'Atoll-User',
];

/** Writes of entities. The merge policy of a field checks the arguments of its operations. */
export const writeOperations = {
  ChangeEntity: {
    route: 'POST /v1/entities/:type/:id/changes',
    tag: 'entities',
    summary: 'Change an entity atomically',
    role: 'write',
    permission: { needs: 'write', on: 'path' },
    path: entityPath,
    body: changeRequest,
    response: write,
    headers: writeHeaders,
    errors: writeErrors,
  },
  PatchEntity: {
    route: 'PATCH /v1/entities/:type/:id',
    tag: 'entities',
    summary: 'Set register fields; other fields stay unchanged',
    role: 'write',
    permission: { needs: 'write', on: 'path' },
    path: entityPath,
    body: patchRequest,
    response: write,
    headers: writeHeaders,
    errors: writeErrors,
  },
  DeleteEntity: {
    route: 'DELETE /v1/entities/:type/:id',
    tag: 'entities',
    summary: 'Delete an entity, by the delete rule of its type',
    role: 'write',
    permission: { needs: 'write', on: 'path' },
    path: entityPath,
    response: write,
    headers: writeHeaders,
    errors: writeErrors,
  },
  Batch: {
    route: 'POST /v1/batch',
    tag: 'entities',
    summary: 'Change many entities in one request; not atomic, one outcome per change',
    role: 'write',
    permission: { needs: 'write', on: 'items' },
    body: batchRequest,
    bodyBytesMax: batchBodyBytesMax,
    response: batch,
    headers: [
      'Idempotency-Numbers',
      'Atoll-Session',
      'Atoll-Consistency',
      'Atoll-Acks',
      'Atoll-Max-Wait',
      'Atoll-User',
    ],
  },
  DryRun: {
    route: 'POST /v1/dry-run',
    tag: 'entities',
    summary: 'Decide changes as a write does, and store nothing; one outcome per entity',
    role: 'write',
    permission: { needs: 'write', on: 'items' },
    body: dryRunRequest,
    bodyBytesMax: batchBodyBytesMax,
    response: dryRun,
    headers: ['Atoll-Session', 'Atoll-Max-Wait', 'Atoll-User'],
  },
  Transact: {
    route: 'POST /v1/transactions',
    tag: 'entities',
    summary: 'Atomically change several strong entities that share a partition key',
    role: 'write',
    permission: { needs: 'write', on: 'changes' },
    body: transactionRequest,
    response: transaction,
    headers: [
      'Idempotency-Key',
      'Idempotency-Numbers',
      'Atoll-Session',
      'Atoll-Consistency',
      'Atoll-Acks',
      'Atoll-Max-Wait',
      'Atoll-User',
    ],
    errors: [...writeErrors, 'cross_partition', 'duplicate_entity'],
  },
  GetWrite: {
    route: 'GET /v1/writes/:mutationId',
    tag: 'writes',
    summary:
      'State of a write in this region, by its mutation id or its write number; the roles observe and admin see the writes of all tokens',
    role: 'read',
    permission: { needs: 'read', on: 'items' },
    path: z.strictObject({ mutationId: writeId }),
    response: writeStatus,
    errors: ['write_not_found', 'entity_quarantined', 'entity_damaged'],
  },
} satisfies OperationTable;
