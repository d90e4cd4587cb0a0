import { z } from 'zod';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { entityIdLengthMax, typeNameLengthMax } from '@atoll/core/events/event-codec.js';
import {
  callerLengthMax,
  fieldNameLengthMax,
  groupSizeMax,
  noteLengthMax,
} from '@atoll/core/events/event.js';
import { mutationIdLengthMax } from '@atoll/core/events/mutation-id.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import { versionLengthMax } from './etag.js';
import {
  batchChangesMax,
  countedEntitiesMax,
  getManyIdsMax,
  operationsMax,
  pageSizeDefault,
  pageSizeMax,
  repairEventsMax,
  sessionLengthMax,
  tokenLengthMax,
} from './limits.js';

/**
 * Schemas of request bodies, path parameters and queries. An unknown key is an error, never ignored. The arguments of an
 * operation are not checked here: its merge policy does that.
 */

const wellFormed = (text: string): boolean => isWellFormed(text);
const badText = 'The string contains U+0000 or a lone surrogate.';

/** A string of at most `lengthMax` UTF-16 code units. `max()` alone counts code points, which can be two units each. */
function text(lengthMax: number, ifMissing?: string) {
  return z
    .string({ error: ({ input }) => (input === undefined ? ifMissing : undefined) })
    .max(lengthMax)
    .check(({ value, issues }) => {
      if (value.length <= lengthMax) return;
      const passesMax = value.length <= 2 * lengthMax && [...value].length <= lengthMax;
      if (!passesMax) return;
      issues.push({ code: 'too_big', origin: 'string', maximum: lengthMax, inclusive: true, input: value });
    });
}

export const typeName = text(typeNameLengthMax).min(1).refine(wellFormed, badText).meta({ example: 'cart' });

/** URLs drop these segments (RFC 3986 §5.2.4), also percent-encoded, so nothing could address such an id over HTTP. */
export function isDotSegment(text: string): boolean {
  return text === '.' || text === '..';
}

export const entityId = text(entityIdLengthMax)
  .min(1)
  .refine(wellFormed, badText)
  .refine((id) => !isDotSegment(id), "An id cannot be '.' or '..', because URLs drop them.")
  .meta({ example: '42' });

export const barrierToken = z.string().min(1).max(tokenLengthMax);
export const writeId = text(mutationIdLengthMax).min(1).refine(wellFormed, badText);

const version = z
  .string()
  .min(1)
  .max(versionLengthMax)
  .meta({ description: 'The ETag of a read or write, with or without its quotes', example: 'ZXV-MSAz' });

const missingField =
  "Missing. A change has operations, such as { field: 'title', op: 'set', value: 'Plan' }.";

const operation = z.looseObject({ field: text(256, missingField).min(1), op: text(64).min(1) }).meta({
  id: 'Operation',
  description:
    'One operation on one field: `{ field, op, … }`; the merge policy of the field defines `op` and its arguments. Registers: `set` value. Counters: `increment` by. Sets: `add`, `remove` element. Flag: `enable`, `disable`. Max, min: `raise`, `lower` value. Ordered status: `advance` to. Map: `at` key then `{ op, … }`, `remove` key. Text: `splice` index, delete, insert; `update` update (base64).',
  example: { field: 'lines', op: 'at', key: 'sku-1', then: { op: 'increment', by: 2 } },
});

const operations = z.array(operation).min(1).max(operationsMax);

const note = text(noteLengthMax)
  .refine(wellFormed, badText)
  .meta({ description: 'Why the change is made. The history shows it', example: 'customer called' });

export const changeRequest = z
  .strictObject({ operations, observed: version.optional(), note: note.optional() })
  .meta({
    id: 'ChangeRequest',
    description:
      'One atomic change. `observed` is the version that the client read; a field with siblings requires it. A `splice` is rejected if its text has changed since. For a strong type the leader rejects the change if the entity has changed since that version.',
  });
export type ChangeRequest = z.output<typeof changeRequest>;

export const patchRequest = z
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
    operations: z.array(operation).max(operationsMax).default([]),
    observed: version.optional(),
    ifMatch: version.optional().meta({ description: 'As the header If-Match' }),
    ifNoneMatch: z.literal('*').optional().meta({ description: 'The entity must not exist' }),
    mutationId: z
      .string()
      .max(mutationIdLengthMax)
      .optional()
      .meta({ description: 'As the header Idempotency-Key' }),
    session: z.string().max(sessionLengthMax).optional().meta({ description: 'As the header Atoll-Session' }),
    note: note.optional(),
  })
  .meta({ id: 'BatchChange' });
export type BatchChange = z.output<typeof batchChange>;

export const batchRequest = z
  .strictObject({ changes: z.array(batchChange).min(1).max(batchChangesMax) })
  .meta({ id: 'BatchRequest', description: 'Not atomic: each change has its own outcome' });

const transactionChange = batchChange
  .omit({ mutationId: true, session: true, note: true })
  .meta({ id: 'TransactionChange', description: 'Part of an atomic change that concerns one entity' });
export type TransactionChange = z.output<typeof transactionChange>;

export const transactionRequest = z
  .strictObject({ changes: z.array(transactionChange).min(1).max(groupSizeMax), note: note.optional() })
  .meta({
    id: 'TransactionRequest',
    description:
      'All changes are made or none. The entities belong to strong types, share a partition key, and are each named once. Every `ifMatch` and `ifNoneMatch` must hold',
  });

export type TransactionRequest = z.output<typeof transactionRequest>;

export const getManyRequest = z
  .strictObject({
    ids: z.array(entityId).min(1).max(getManyIdsMax),
    texts: z
      .record(text(fieldNameLengthMax), z.base64())
      .optional()
      .meta({
        description:
          'For one id: text fields, each with the Yjs state vector of the client as base64, or "" if it has no document. The answer has what the client is missing',
        example: { body: '' },
      }),
  })
  .refine(({ ids, texts }) => texts === undefined || ids.length === 1, {
    message: 'texts needs exactly one id.',
    path: ['texts'],
  })
  .meta({ id: 'GetManyRequest' });
export type GetManyRequest = z.output<typeof getManyRequest>;

/** In a path or query, numbers arrive as strings. */
function wholeNumber(min: number, max: number): z.ZodType<number, unknown> {
  const digits = z
    .string()
    .regex(/^\d{1,9}$/)
    .transform(Number);
  return z
    .union([digits, z.number()], { error: `It must be a whole number from ${min} to ${max}.` })
    .pipe(z.number().int().min(min).max(max))
    .meta({ type: 'integer', minimum: min, maximum: max });
}

function count(min: number, max: number, fallback: number): z.ZodType<number, unknown> {
  return wholeNumber(min, max)
    .default(fallback)
    .meta({ type: 'integer', minimum: min, maximum: max, default: fallback });
}

const limit = count(1, pageSizeMax, pageSizeDefault);
const boolean = z.union([z.enum(['true', 'false']).transform((text) => text === 'true'), z.boolean()]);
const flag = boolean.default(false).meta({ type: 'boolean', default: false });

export const listQuery = z.strictObject({
  after: entityId.optional().meta({ description: 'Last id of the previous page' }),
  limit,
  removed: flag.meta({ description: 'Adds `removed` to each entity. Also lists a removed type' }),
  deleted: flag.meta({ description: 'Also lists deleted entities, with the value null' }),
});
const bound = z
  .union([z.string(), z.number(), z.boolean()], { error: 'It must be a string, a number or a boolean.' })
  .optional();
export const queryRequest = z
  .strictObject({
    index: text(64).min(1).refine(wellFormed, badText).meta({ example: 'byCustomer' }),
    where: z
      .record(text(256), z.unknown())
      .default({})
      .meta({
        description: 'A value, or null, for each field in `by` of the index. For a set: one element',
        example: { customer: 'c17' },
      }),
    range: z.strictObject({ gt: bound, gte: bound, lt: bound, lte: bound }).optional().meta({
      description:
        'Bounds for the field `orderBy` of the index. They have one JSON type, and match only values of it',
    }),
    order: z.enum(['asc', 'desc']).default('asc'),
    after: text(4_096)
      .min(1)
      .optional()
      .meta({ description: '`next` of the previous page, from any region' }),
    limit: z.number().int().min(1).max(pageSizeMax).default(pageSizeDefault),
    count: z
      .boolean()
      .default(false)
      .meta({ description: `Also count the entities of all pages, up to ${countedEntitiesMax}` }),
  })
  .meta({ id: 'QueryRequest' });
export type QueryRequest = z.output<typeof queryRequest>;
const pageOfRegion = text(512)
  .refine(wellFormed, badText)
  .optional()
  .meta({ description: '`next` of the previous page, in the same region' });
export const historyQuery = z.strictObject({
  after: pageOfRegion,
  limit,
});
export type HistoryQuery = z.output<typeof historyQuery>;
/** A time with its zone, because client and region may be in different ones. */
const time = z.iso
  .datetime({
    offset: true,
    error: 'It must be a time with a zone, such as 2026-03-01T14:30:00Z. In a URL, write + as %2B.',
  })
  .meta({ example: '2026-03-01T14:30:00Z' });
export const pointInTimeQuery = z
  .strictObject({
    at: time.optional().meta({ description: 'After the applied events with a timestamp up to this time' }),
    before: text(256)
      .refine((dot) => parseDot(dot) !== undefined, 'It must be the `dot` of an event, such as eu~3k2:7:42.')
      .optional()
      .meta({
        description: 'The `dot` of an event of the entity: after the events that this event had seen',
      }),
  })
  .refine(({ at, before }) => (at === undefined) !== (before === undefined), {
    message: 'Give either at or before.',
    path: ['at'],
  });
export type PointInTimeQuery = z.output<typeof pointInTimeQuery>;
export const changedRequest = z
  .strictObject({
    since: time.meta({ description: 'The first moment of the period' }),
    until: time.optional().meta({ description: 'Its last moment. Default: no end' }),
    caller: text(callerLengthMax).min(1).optional().meta({
      description:
        'Name of an access token. Default: for each entity, the one that changed it first in the period',
    }),
    id: entityId.optional().meta({ description: 'Only this entity' }),
    after: entityId.optional().meta({ description: '`next` of the previous page, from any region' }),
    limit,
  })
  .refine(({ since, until }) => until === undefined || !(Date.parse(until) < Date.parse(since)), {
    message: 'until must not be before since.',
    path: ['until'],
  })
  .meta({ id: 'ChangedRequest' });
export type ChangedRequest = z.output<typeof changedRequest>;
export const conflictsQuery = z
  .strictObject({
    state: z
      .enum(['open', 'past'])
      .default('open')
      .meta({ description: '`past`: the conflicts that a later write has met' }),
    type: typeName.optional(),
    id: entityId.optional().meta({ description: 'Id of an entity; needs `type`' }),
    field: text(fieldNameLengthMax)
      .min(1)
      .optional()
      .meta({ description: 'A field, or `*` for deletes; needs `type`' }),
    decision: z.enum(['user', 'rule']).optional().meta({
      description:
        'Who decides: a `user`, because the field keeps all values or an edit brought a deleted entity back, or a `rule`',
    }),
    after: text(4_096)
      .min(1)
      .optional()
      .meta({ description: '`next` of the previous page, from any region' }),
    limit,
  })
  .refine(({ type, id }) => id === undefined || type !== undefined, {
    message: 'id needs type.',
    path: ['id'],
  })
  .refine(({ type, field }) => field === undefined || type !== undefined, {
    message: 'field needs type.',
    path: ['field'],
  });
export type ConflictsQuery = z.output<typeof conflictsQuery>;
export const changesQuery = z
  .strictObject({
    type: typeName.optional(),
    id: entityId.optional().meta({ description: 'Only changes of this entity; needs `type`' }),
    after: z.string().min(1).max(tokenLengthMax).optional().meta({
      description:
        'Position of a notification, or the token of a barrier, from any region: the feed resumes after it. `beginning`: it starts at the first event. Without it, the feed starts now',
    }),
    values: boolean.optional().meta({
      type: 'boolean',
      description: 'With false, each notification has the value null. Default: true',
    }),
  })
  .refine(({ type, id }) => id === undefined || type !== undefined, {
    message: 'id needs type.',
    path: ['id'],
  });
export const quarantineQuery = z.strictObject({ limit });
export const shardNumber = wholeNumber(0, 1_023);
/** Operator requests change something only with `dryRun: false`. */
const dryRun = z.boolean().default(true).meta({ description: 'Nothing changes unless this is false' });
export const handoverRequest = z
  .strictObject({
    to: z.string().min(1).max(64).meta({ description: 'The region that becomes leader' }),
    force: z
      .boolean()
      .default(false)
      .meta({ description: 'Do not involve the current leader, because it does not respond' }),
    dryRun,
  })
  .meta({ id: 'HandoverRequest' });
export type HandoverRequest = z.output<typeof handoverRequest>;
export const votersRequest = z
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
export type VotersRequest = z.output<typeof votersRequest>;
export const moveTypeRequest = z
  .strictObject({
    to: z.enum(['strong', 'eventual']),
    abort: z.boolean().default(false).meta({ description: 'Cancel a move to `to` that has not finished' }),
    dryRun,
  })
  .meta({ id: 'MoveTypeRequest' });
export type MoveTypeRequest = z.output<typeof moveTypeRequest>;
export const verifyRequest = z
  .strictObject({
    type: typeName.optional(),
    id: entityId.optional(),
    deep: z.boolean().default(false).meta({ description: 'Also check every event, and replay every entity' }),
    after: z.string().max(32_768).optional().meta({ description: '`next` of the step before' }),
  })
  .meta({ id: 'VerifyRequest' });
export type VerifyRequest = z.output<typeof verifyRequest>;
export const repairRequest = z
  .strictObject({
    // A damaged event may belong to an entity of the service itself.
    entity: z.strictObject({ type: z.string().max(200), id: entityId }).optional(),
    events: z
      .array(z.string().max(200))
      .max(repairEventsMax)
      .default([])
      .meta({ description: 'The events that a verification has named' }),
    from: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .meta({ description: 'The region to trust where no hash proves an event or a base snapshot' }),
    dryRun,
  })
  .meta({ id: 'RepairRequest' });
export type RepairRequest = z.output<typeof repairRequest>;
export const drainEscrowRequest = z
  .strictObject({
    to: z.string().min(1).max(64).meta({ description: 'The region that receives the escrow' }),
    dryRun,
  })
  .meta({ id: 'DrainEscrowRequest' });
export const joinRegionRequest = z
  .strictObject({
    notRestored: z.boolean().optional().meta({
      description:
        'States that the database has all commits that it ever had. A region that waits for evidence of that continues under its identity',
    }),
    dryRun,
  })
  .meta({ id: 'JoinRegionRequest' });
export const removeRegionRequest = z
  .strictObject({
    region: z
      .string()
      .min(1)
      .max(64)
      .meta({ description: 'A region that will not return with the data that it had' }),
    dryRun,
  })
  .meta({ id: 'RemoveRegionRequest' });
export const erasuresQuery = z.strictObject({ type: typeName, id: entityId });
export const eraseRequest = z
  .strictObject({
    type: typeName,
    id: entityId,
    reason: note
      .refine((reason) => reason.trim() !== '', 'Give a reason.')
      .meta({
        description: 'It stays in the history, so it must have no personal data',
        example: 'ticket 17',
      }),
    dryRun,
  })
  .meta({ id: 'EraseRequest' });
export type EraseRequest = z.output<typeof eraseRequest>;
export const revokeEscrowRequest = z
  .strictObject({
    from: z
      .string()
      .min(1)
      .max(64)
      .meta({ description: 'The region that loses its escrow to the region that receives this request' }),
    databaseIsDestroyed: z.literal(true).meta({
      description:
        'Confirms that the database of that region is destroyed. All other regions must have removed the region before',
    }),
    dryRun,
  })
  .meta({ id: 'RevokeEscrowRequest' });
export const noQuery = z.strictObject({});
