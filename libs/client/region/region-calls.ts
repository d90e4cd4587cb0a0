import type { RequestOf } from '@atoll/api/operations.js';
import type {
  BarrierState,
  BatchChange,
  BatchResult,
  Change,
  ChangedPage,
  ChangedQuery,
  ConflictCount,
  ConflictPage,
  ConflictQuery,
  DryRunEntity,
  DryRunResult,
  EntitiesById,
  EntityPage,
  EntityQuery,
  EntityRead,
  EntityRef,
  EntityTypeDescription,
  HistoryPage,
  Moment,
  Problem,
  QueryPage,
  TransactionChange,
  TransactionResult,
  TransactionRun,
  WriteResult,
  WriteStatus,
} from '@atoll/api/types.js';
import {
  buildCall,
  requestOf,
  type AcksOptions,
  type ApiCall,
  type CallOptions,
  type JsonRoute,
  type RequestAt,
  type ResponseAt,
  type RouteCall,
  type WriteOptions,
} from '../connection/api-call.js';
import { invalidRequest, RequestRejected } from '../base/errors.js';
import { rejectUndefined } from '../base/reject-undefined.js';

/** The options of a read through a `RegionClient`. */
export interface ReadCallOptions extends CallOptions {
  /** The fields that each value has. Default: all. */
  readonly select?: readonly string[] | undefined;
}

/** The options of `readMany` of a `RegionClient`. */
export interface ReadManyOptions extends ReadCallOptions {
  /**
   * Text fields, each with the Yjs state vector of the caller's document as base64, or '' if it has none. The
   * entity then has `texts` with the edits that these documents are missing. The read must have only one id.
   */
  readonly texts?: Readonly<Record<string, string>> | undefined;
  /** True: an entity that is absent because of an erasure has `erased`, even after its purge. */
  readonly erased?: boolean | undefined;
}

/**
 * The calls to one region that return JSON. They also work in a browser. Every method throws RequestRejected
 * or NoResponse.
 */
export interface RegionCalls {
  readonly region: string;
  /**
   * Calls any operation by its route, such as
   * `request('GET /v1/admin/quarantine', { query: { limit: 10 } })`. The types come from the table of
   * operations. The other methods are short forms of this one.
   */
  request<R extends JsonRoute>(
    route: R,
    parts: RequestAt<R>,
    options?: Partial<WriteOptions>,
  ): Promise<ResponseAt<R>>;
  read(entity: EntityRef, options?: ReadCallOptions): Promise<EntityRead>;
  /** Reads at most 500 entities. The result has one entry per id, in the same order. */
  readMany(type: string, ids: readonly string[], options?: ReadManyOptions): Promise<EntitiesById>;
  /**
   * Reads a page of entities. With `removed`, each entity also has the values that reads do not show any
   * more. With `deleted`, deleted entities are listed too.
   */
  list(type: string, page: RequestOf<'ListEntities'>['query'], options?: CallOptions): Promise<EntityPage>;
  query(type: string, query: EntityQuery, options?: CallOptions): Promise<QueryPage>;
  change(entity: EntityRef, change: Change, options: WriteOptions): Promise<WriteResult>;
  remove(entity: EntityRef, options: WriteOptions): Promise<WriteResult>;
  /**
   * Executes several changes, but not atomically. The result has one outcome per change, in the same order.
   */
  batch(changes: readonly BatchChange[], options?: AcksOptions): Promise<BatchResult>;
  /** Decides the changes as a write does, and stores nothing. One outcome per entity, in the same order. */
  dryRun(entities: readonly DryRunEntity[], options?: CallOptions): Promise<DryRunResult>;
  /** Atomic. At most 100 entities of strong types that share a partition key. */
  transact(
    changes: readonly TransactionChange[],
    options: Omit<WriteOptions, 'ifMatch' | 'ifNoneMatch' | 'conditions'> & {
      readonly note?: string | undefined;
      readonly run?: TransactionRun | undefined;
    },
  ): Promise<TransactionResult>;
  /** The entity as it was. `value` is `null` if it did not exist then. */
  readAt(entity: EntityRef, moment: Moment, options?: ReadCallOptions): Promise<EntityRead>;
  /** Entities that were changed or deleted in a period, with their earlier values. */
  listChanged(type: string, query: ChangedQuery, options?: CallOptions): Promise<ChangedPage>;
  /** Reads a page of the history of an entity, newest first. */
  history(
    entity: EntityRef,
    page: RequestOf<'GetHistory'>['query'],
    options?: Pick<CallOptions, 'signal'>,
  ): Promise<HistoryPage>;
  /** The declared entity types. */
  types(options?: Pick<CallOptions, 'signal'>): Promise<readonly EntityTypeDescription[]>;
  conflicts(query: ConflictQuery, options?: Pick<CallOptions, 'signal'>): Promise<ConflictPage>;
  /** Open conflicts of each field that has some, most entities first. */
  conflictSummary(): Promise<readonly ConflictCount[]>;
  writeStatus(mutationId: string, options?: CallOptions): Promise<WriteStatus>;
  /** A token that covers everything the region has stored. */
  barrier(options?: Pick<CallOptions, 'signal'>): Promise<string>;
  /** Waits until the region has applied everything that the token covers. */
  awaitBarrier(token: string, maxWaitMillis: number): Promise<BarrierState>;
}

/**
 * Creates the typed calls of the HTTP API on top of any transport.
 *
 * @param send returns the parsed body of the response, see `bodyOf`
 */
export function createRegionCalls(region: string, send: (call: ApiCall) => Promise<unknown>): RegionCalls {
  return callsOver(region, (call) =>
    send(requestOf(call)).catch((error: unknown) => {
      if (!call.ifNotFound || !(error instanceof RequestRejected) || error.code !== 'not_found') throw error;
      return call.ifNotFound(error.problem);
    }),
  );
}

/**
 * As `createRegionCalls`, for a transport that does not need the URL of each call, and applies `ifNotFound`.
 */
export function callsOver(region: string, send: (call: RouteCall) => Promise<unknown>): RegionCalls {
  function request<R extends JsonRoute>(
    route: R,
    parts: RequestAt<R>,
    options?: Partial<WriteOptions>,
    entity?: EntityRef,
  ): Promise<ResponseAt<R>> {
    return send(buildCall(route, parts, options, entity)) as Promise<ResponseAt<R>>;
  }

  function readOrMissing(entity: EntityRef, call: RouteCall): Promise<EntityRead> {
    call.ifNotFound = (problem) => missing(entity, problem);
    return send(call) as Promise<EntityRead>;
  }

  return {
    region,
    request,
    read(entity, options) {
      const parts = { path: entity, query: { select: selectParameter(options?.select) } };
      return readOrMissing(entity, buildCall('GET /v1/entities/:type/:id', parts, options, entity));
    },
    readMany(type, ids, options) {
      const { texts, select, erased } = options ?? {};
      const parts = { path: { type }, body: { ids, texts, select, erased } };
      return request('POST /v1/entities/:type/get', parts, options, { type, id: ids[0] ?? '' });
    },
    list: (type, query, options) => request('GET /v1/entities/:type', { path: { type }, query }, options),
    async query(type, body, options) {
      rejectUndefined(body);
      return request('POST /v1/entities/:type/query', { path: { type }, body }, options);
    },
    change: (entity, body, options) =>
      request('POST /v1/entities/:type/:id/changes', { path: entity, body }, options, entity),
    remove: (entity, options) => request('DELETE /v1/entities/:type/:id', { path: entity }, options, entity),
    batch: (changes, options) => request('POST /v1/batch', { body: { changes } }, options, changes[0]),
    dryRun: (entities, options) => request('POST /v1/dry-run', { body: { entities } }, options, entities[0]),
    transact(changes, options) {
      const { note, run } = options;
      const entity = changes[0] ?? run?.reads[0];
      return request('POST /v1/transactions', { body: { changes, note, run } }, options, entity);
    },
    readAt(entity, moment, options) {
      const parts = { path: entity, query: { ...moment, select: selectParameter(options?.select) } };
      return readOrMissing(entity, buildCall('GET /v1/entities/:type/:id/point-in-time', parts, options));
    },
    listChanged: (type, body, options) =>
      request('POST /v1/entities/:type/changed', { path: { type }, body }, options),
    history: (entity, query, options) =>
      request('GET /v1/entities/:type/:id/history', { path: entity, query }, options),
    types: async (options) => (await request('GET /v1/types', {}, options)).types,
    conflicts: (query, options) => request('GET /v1/conflicts', { query }, options),
    conflictSummary: async () => (await request('GET /v1/conflicts/summary', {})).fields,
    writeStatus: (mutationId, options) =>
      request('GET /v1/writes/:mutationId', { path: { mutationId } }, options),
    barrier: async (options) => (await request('POST /v1/barriers', {}, options)).token,
    awaitBarrier: (token, maxWaitMillis) =>
      request('GET /v1/barriers/:token', { path: { token } }, { maxWaitMillis }),
  };
}

/**
 * Encodes field names as the query parameter `select`.
 *
 * @throws AtollError `invalid_request`
 */
export function selectParameter(select: readonly string[] | undefined): string | undefined {
  if (select !== undefined && !Array.isArray(select))
    throw invalidRequest(`select: expected an array of field names, got ${JSON.stringify(select)}`);
  return select?.join();
}

/** The result of a read, from the properties of the problem `not_found`. */
function missing(entity: EntityRef, problem: Problem & Partial<EntityRead>): EntityRead {
  const { seen, version, session, region, quarantined, stalenessMs, erasureVersion, purgeVersion, epoch } =
    problem;
  return {
    ...entity,
    value: null,
    seen: seen ?? {},
    version: version ?? '-',
    conflicts: [],
    quarantined: quarantined ?? false,
    stalenessMs: stalenessMs ?? null,
    ...(erasureVersion === undefined ? {} : { erasureVersion }),
    ...(purgeVersion === undefined ? {} : { purgeVersion }),
    ...(epoch === undefined ? {} : { epoch }),
    region: region ?? '',
    session: session ?? '',
  };
}
