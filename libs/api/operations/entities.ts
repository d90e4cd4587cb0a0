import { z } from 'zod';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import type { ErrorCode } from '@atoll/core/errors.js';
import { callerLengthMax, fieldNameLengthMax } from '@atoll/core/events/event.js';
import { countedEntitiesMax, getManyIdsMax, inValuesMax, pageSizeDefault, pageSizeMax } from '../limits.js';
import {
  badText,
  booleanParameter,
  callerName,
  domainEvent,
  dot,
  entityId,
  entityPath,
  epoch,
  id,
  json,
  limit,
  metadata,
  next,
  note,
  place,
  region,
  session,
  text,
  time,
  type,
  typePath,
  vector,
  version,
} from './common.js';
import type { OperationTable } from './definition.js';
import type { RequestHeaderName } from './request-headers.js';

/** A read can select as many fields as a type can declare. */
const selectedFieldsMax = 256;

export const fieldNames = z.array(text(fieldNameLengthMax)).max(selectedFieldsMax);

const select = fieldNames
  .optional()
  .meta({ description: 'The fields to include in each value. Default: all' });

const selectParameter = text(selectedFieldsMax * (fieldNameLengthMax + 1))
  .refine(isWellFormed, badText)
  .optional()
  .meta({ description: 'The fields to include in each value, separated by commas. Default: all' });

const getManyRequest = z
  .strictObject({
    ids: z.array(entityId).min(1).max(getManyIdsMax),
    select,
    texts: z
      .record(text(fieldNameLengthMax), z.base64())
      .optional()
      .meta({
        description:
          'For one id: text fields, each with the Yjs state vector of the client as base64, or "" if it has no document. The response contains what the client is missing',
        example: { body: '' },
      }),
    erased: z
      .boolean()
      .optional()
      .meta({ description: 'Adds `erased` to the entities. Not for strong reads' }),
  })
  .refine(({ ids, texts }) => texts === undefined || ids.length === 1, {
    message: 'texts needs exactly one id.',
    path: ['texts'],
  })
  .meta({ id: 'GetManyRequest' });

const flag = booleanParameter.default(false).meta({ type: 'boolean', default: false });

const listQuery = z.strictObject({
  after: entityId.optional().meta({ description: 'Last id of the previous page' }),
  limit,
  prefix: entityId.optional().meta({ description: 'Only the ids that begin with it' }),
  select: selectParameter,
  removed: flag.meta({
    description: 'Adds `removed` to each entity. Also lists a type that the release does not declare',
  }),
  deleted: flag.meta({ description: 'Also lists deleted entities, with the value null' }),
});

const bound = z
  .union([z.string(), z.number(), z.boolean()], { error: 'It must be a string, a number or a boolean.' })
  .optional();
const bounds = { gt: bound, gte: bound, lt: bound, lte: bound };
const keyRange = z.strictObject(
  { ...bounds, prefix: z.string().optional() },
  { error: 'A range needs gt, gte, lt or lte, or a prefix.' },
);

const condition = z.union(
  [
    z.string(),
    z.number(),
    z.boolean(),
    z.null(),
    z
      .strictObject({
        eq: z.unknown().optional(),
        ne: z.unknown().optional(),
        contains: z.unknown().optional(),
        ...bounds,
      })
      .refine((operators) => Object.keys(operators).length > 0, 'A condition needs an operator, such as eq.'),
  ],
  {
    error:
      'It must be a string, a number, a boolean, null, or an object with eq, ne, gt, gte, lt, lte or contains.',
  },
);

const queryRequest = z
  .strictObject({
    index: text(64).min(1).refine(isWellFormed, badText).meta({ example: 'byCustomer' }),
    where: z
      .record(text(256), z.unknown())
      .default({})
      .meta({
        description: 'A value, or null, for each field in `by` of the index. For a set: one element',
        example: { customer: 'c17' },
      }),
    in: z
      .record(text(256), z.array(z.unknown()).max(inValuesMax))
      .refine((lists) => Object.keys(lists).length === 1, 'It must have exactly one field.')
      .optional()
      .meta({
        description: `For one field in \`by\`, instead of \`where\`: up to ${inValuesMax} values. An entity matches if it has any of them`,
      }),
    range: keyRange.optional().meta({
      description:
        'Bounds for the field `orderBy` of the index. They must have the same JSON type, and match only values of that type. For strings, you can give a `prefix` instead',
    }),
    filter: z
      .record(text(fieldNameLengthMax), condition)
      .optional()
      .meta({
        description: `A condition per field; a scalar is short for \`eq\`. One request reads at most ${pageSizeMax} entities, so a page can be short or empty and still have a \`next\`. Not with \`count\``,
      }),
    order: z.enum(['asc', 'desc']).default('asc'),
    after: text(4_096)
      .min(1)
      .optional()
      .meta({ description: '`next` of the previous page, from any region' }),
    limit: z
      .number()
      .int()
      .min(0)
      .max(pageSizeMax)
      .default(pageSizeDefault)
      .meta({ description: '0 only with `count` or `totals`' }),
    select,
    count: z
      .boolean()
      .default(false)
      .meta({ description: `Also count the entities of all pages, up to ${countedEntitiesMax}` }),
    totals: z
      .boolean()
      .default(false)
      .meta({ description: 'Also return the totals that the index keeps. Not with `range` or `filter`' }),
    withPositions: z.boolean().default(false).meta({ description: 'Also return `positions`' }),
  })
  .meta({ id: 'QueryRequest' });

const pageOfRegion = text(512)
  .refine(isWellFormed, badText)
  .optional()
  .meta({ description: '`next` of the previous page, in the same region' });

const historyQuery = z.strictObject({
  after: pageOfRegion,
  limit,
});

/** A time with its zone, because client and region may be in different ones. */
const zonedTime = z.iso
  .datetime({
    offset: true,
    error: 'It must be a time with a zone, such as 2026-03-01T14:30:00Z. In a URL, write + as %2B.',
  })
  .meta({ example: '2026-03-01T14:30:00Z' });

const pointInTimeQuery = z
  .strictObject({
    at: zonedTime
      .optional()
      .meta({ description: 'After the applied events with a timestamp up to this time' }),
    before: text(256)
      .refine((dot) => parseDot(dot) !== undefined, 'It must be the `dot` of an event, such as eu~3k2:7:42.')
      .optional()
      .meta({
        description: 'The `dot` of an event of the entity: after the events that this event had seen',
      }),
    select: selectParameter,
  })
  .refine(({ at, before }) => (at === undefined) !== (before === undefined), {
    message: 'Give either at or before.',
    path: ['at'],
  });

const changedRequest = z
  .strictObject({
    since: zonedTime.meta({ description: 'The start of the period' }),
    until: zonedTime.optional().meta({ description: 'The end of the period, inclusive. Default: no end' }),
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

const entity = z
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
    purgeVersion: z.string().optional().meta({
      description:
        'Only in a type whose deleted entities are purged, and not for strong reads. A value whose version lies within this version belongs to a purged entity',
    }),
    epoch,
    region,
    session,
  })
  .meta({ id: 'Entity' });

export const listed = entity
  .omit({ region: true, session: true })
  .extend({
    value: z
      .record(z.string(), json)
      .nullable()
      .meta({ description: 'null if the entity was never written or is deleted' }),
    removed: z.record(z.string(), json).optional().meta({
      description:
        'Only if a list asks for it: the stored values of fields that the release does not declare, and of fields with such properties',
    }),
    texts: z
      .record(
        z.string(),
        z.strictObject({
          update: z
            .string()
            .meta({ description: 'What the client is missing: a Yjs update (version 1), as base64' }),
          stateVector: z
            .string()
            .meta({ description: 'The state vector of the text in this region, as base64' }),
        }),
      )
      .optional()
      .meta({ description: 'The text fields that the request named, even if the entity is deleted' }),
    erased: z.boolean().optional().meta({
      description:
        'Only if the request asks for it: true if the entity is absent because of an erasure, even after its purge; otherwise absent',
    }),
  })
  .meta({ id: 'ListedEntity' });

const entities = z
  .strictObject({
    entities: z.array(listed),
    next,
    region,
    session: session
      .nullable()
      .meta({ description: 'The session token of the request; null if it had none' }),
    position: z
      .string()
      .meta({ description: 'A change feed after it delivers every change that the page does not show' }),
  })
  .meta({ id: 'Entities' });

const entitiesById = entities
  .omit({ position: true })
  .extend({ session })
  .meta({ id: 'EntitiesById', description: 'One entity per id, in the order of the request' });

const queryPage = entities
  .extend({
    session,
    count: z
      .number()
      .int()
      .optional()
      .meta({
        description: `Only on request: the number of entities on all pages. ${countedEntitiesMax} means at least this many`,
      }),
    counts: z
      .array(
        z.strictObject({
          value: json,
          count: z.number().int(),
          isCapped: z
            .boolean()
            .meta({ description: 'The count has reached its cap, so there may be more entities' }),
        }),
      )
      .optional()
      .meta({
        description:
          'Only with `in` and `count`: the number of entities for each value, in the order of the request',
      }),
    totals: z
      .array(
        z.strictObject({
          value: json.optional().meta({ description: 'Only with `in`' }),
          count: z.number().int(),
          sums: z.record(z.string(), z.number()).meta({ description: 'By the name of the field' }),
        }),
      )
      .optional()
      .meta({
        description: 'Only on request: one total, or one for each value of `in`, in the order of the request',
      }),
    positions: z.array(z.string()).optional().meta({
      description:
        'Only on request: for each entity, the `after` that continues with the next entity. Positions and `next` compare as strings in the ascending order of the index, whatever the values of `in` are',
    }),
    scanned: z.number().int().optional().meta({
      description:
        'Only with `filter`: the number of entities that the page has scanned, whether they matched or not',
    }),
    normalized: z
      .strictObject({
        where: z.record(z.string(), json),
        in: z.record(z.string(), z.array(json)).optional(),
        range: keyRange,
      })
      .optional()
      .meta({
        description:
          'Only if a value schema has changed a key of the query: its `where`, `in` and `range` as they were used',
      }),
  })
  .meta({ id: 'QueryPage' });

const history = z
  .strictObject({
    type,
    id,
    entries: z.array(
      z
        .strictObject({
          dot,
          origin: z.string(),
          kind: z.enum(['update', 'delete', 'erase']),
          changes: z.array(z.strictObject({ field: z.string(), change: json })),
          effects: z
            .array(z.strictObject({ kind: z.enum(['write', 'removal']), path: z.array(z.string()) }))
            .meta({
              description:
                'Where an applied event writes or removes: the field, keys of maps, and the element of a set as JSON. An empty path is the entity',
            }),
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
          lost: z.boolean().meta({
            description: 'The event, or a part of it, lost against a concurrent delete or removal',
          }),
          hash: z.string(),
          prev: z.string(),
          bytes: z.number().int(),
          trace: z.string().nullable(),
          caller: callerName,
          user: z
            .string()
            .nullable()
            .meta({ description: 'The user for whom the caller acted: from its JWT, or from Atoll-User' }),
          note,
          event: domainEvent.optional(),
          metadata: metadata.optional(),
          state: z
            .enum(['applied', 'pending', 'quarantined', 'duplicate', 'discarded', 'erased'])
            .meta({ description: 'State in this region; `discarded`: a new leader excluded it for good' }),
          reason: z.string().nullable(),
        })
        .meta({ id: 'HistoryEntry' }),
    ),
    next,
    compactedUntil: z.string().nullable().meta({
      description:
        'Events up to this time may be missing, because they were compacted or erased; null if none were',
    }),
    region,
  })
  .meta({ id: 'History', description: 'Events of the entity, newest first' });

const changeStamp = z
  .strictObject({
    dot,
    time,
    caller: z.string().meta({ description: 'Name of the access token, or `atoll.expiry`' }),
  })
  .meta({ id: 'ChangeStamp' });

const changedEntities = z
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
          restorable: z.record(z.string(), json).nullable().meta({
            description:
              'What `atoll undo` writes: `earlier` without sold units, and without values that this release rejects',
          }),
          left: z
            .array(z.strictObject({ field: z.string(), reason: z.string() }).meta({ id: 'LeftField' }))
            .meta({ description: 'The fields whose earlier value `restorable` does not restore' }),
          later: changeStamp.nullable().meta({
            description:
              'The last change by another caller after `first`, or by any caller after the period. A change of `atoll undo` counts only if it has reverted a change before `first`, or if it is `first` and the period has no end',
          }),
          error: z
            .string()
            .nullable()
            .meta({ description: 'Why the history of the entity could not be read' }),
        })
        .meta({ id: 'ChangedInPeriod' }),
    ),
    next,
    region,
  })
  .meta({
    id: 'ChangedEntities',
    description: 'In id order. A page can be empty even if more pages follow',
  });

const readErrors: readonly ErrorCode[] = [
  'unknown_type',
  'not_caught_up',
  'entity_quarantined',
  'entity_damaged',
  'too_stale',
  'read_redirected',
  'no_quorum',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
];

const readHeaders: readonly RequestHeaderName[] = ['Atoll-Session', 'Atoll-Consistency', 'Atoll-Max-Wait'];

/** Reads of entities, and of their history. */
export const entityOperations = {
  ListEntities: {
    route: 'GET /v1/entities/:type',
    tag: 'entities',
    summary: 'List the entities of a type in id order, from local data',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: typePath,
    query: listQuery,
    response: entities,
    headers: ['Atoll-Session', 'Atoll-Max-Wait'],
    errors: ['unknown_type', 'unknown_field', 'not_caught_up'],
  },
  GetEntities: {
    route: 'POST /v1/entities/:type/get',
    tag: 'entities',
    summary: 'Read several entities of a type',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: typePath,
    body: getManyRequest,
    response: entitiesById,
    headers: readHeaders,
    errors: ['unknown_field', ...readErrors],
  },
  ListChangedEntities: {
    route: 'POST /v1/entities/:type/changed',
    tag: 'entities',
    summary:
      'List the entities of a type that were changed or deleted in a period, with their earlier values',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: typePath,
    body: changedRequest,
    response: changedEntities,
    headers: readHeaders,
    errors: readErrors,
  },
  QueryEntities: {
    route: 'POST /v1/entities/:type/query',
    tag: 'entities',
    summary: 'Find entities of a type by one of its indexes, from local data',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: typePath,
    body: queryRequest,
    response: queryPage,
    headers: readHeaders,
    errors: [
      'unknown_type',
      'unknown_index',
      'unknown_field',
      'invalid_value',
      'index_not_ready',
      'not_caught_up',
      'entity_quarantined',
      'too_stale',
      'read_redirected',
      'no_quorum',
    ],
  },
  GetEntity: {
    route: 'GET /v1/entities/:type/:id',
    tag: 'entities',
    summary: 'Read an entity; fails with `not_found` if it was never written or is deleted',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: entityPath,
    query: z.strictObject({ select: selectParameter }),
    response: entity,
    headers: ['If-None-Match', ...readHeaders],
    errors: ['not_found', 'unknown_field', ...readErrors],
  },
  GetEntityAt: {
    route: 'GET /v1/entities/:type/:id/point-in-time',
    tag: 'entities',
    summary:
      'Read an entity as it was at a time, or before an event; fails with `not_found` if it did not exist then',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: entityPath,
    query: pointInTimeQuery,
    response: entity,
    headers: readHeaders,
    errors: [
      'not_found',
      'event_not_found',
      'history_compacted',
      'too_large',
      'unknown_field',
      ...readErrors,
    ],
  },
  GetHistory: {
    route: 'GET /v1/entities/:type/:id/history',
    tag: 'entities',
    summary: 'Events of an entity, newest first, with their state in this region',
    role: 'read',
    permission: { needs: 'read', on: 'path' },
    path: entityPath,
    query: historyQuery,
    response: history,
    errors: ['unknown_type', 'page_of_other_region', 'entity_quarantined', 'entity_damaged'],
  },
} satisfies OperationTable;
