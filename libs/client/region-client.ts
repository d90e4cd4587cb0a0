import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { isBadGateway, NoResponse, RequestRejected } from './errors.js';
import { errorOfStream, openFeed, type Feed, type FeedQuery } from './feed.js';
import {
  connectHttp,
  misdirectedStatus,
  type ExpectedDeployment,
  type HttpConnection,
  type HttpResponse,
  type HttpCall,
} from './http-connection.js';
import { readByOwner } from './routing/read-by-owner.js';
import { ShardRouter } from './routing/shard-router.js';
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
  EntityPage,
  EntityQuery,
  EntityRead,
  EntityRef,
  EntityTypeDescription,
  HistoryPage,
  Moment,
  Problem,
  QueryPage,
  Routes,
  TransactionChange,
  TransactionResult,
  WriteResult,
  WriteStatus,
} from '@atoll/api/types.js';

export interface CallOptions {
  /** Session token of the last response. The region waits until it has applied everything that the token covers. */
  readonly session?: string | undefined;
  /** Maximum wait in the region. Default: that of the region, 5 s. */
  readonly maxWaitMillis?: number | undefined;
  /** Ends the call, which then fails with NoResponse. */
  readonly signal?: AbortSignal | undefined;
  /** `Atoll-Consistency`, for example `bounded;max=2000ms;else=reject`. Default: `session` with a token, else `eventual`. */
  readonly consistency?: string | undefined;
}

export interface AcksOptions extends CallOptions {
  /**
   * `Atoll-Acks`: `local`, `1`, `majority` or `all`. Default: `local`, and `majority` for strong types. If the acknowledgements
   * do not arrive in time, the call fails with `acks_incomplete` (see `incompleteWrite`).
   */
  readonly acks?: string | undefined;
}

export interface WriteOptions extends AcksOptions {
  /** Created once per command and sent with every attempt. */
  readonly mutationId: string;
  /** The write fails unless the entity has this version, or with `*` unless it exists. */
  readonly ifMatch?: string | undefined;
  /** `*`: the write fails if the entity exists. */
  readonly ifNoneMatch?: '*' | undefined;
}

interface PageQuery {
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

/** One address of one region, over HTTP: a process, or a load balancer before several. Every method throws RequestRejected or NoResponse. */
export interface RegionClient {
  readonly region: string;
  readonly url: string;
  read(entity: EntityRef, options?: CallOptions): Promise<EntityRead>;
  /** At most 500 ids. One entry per id, in the same order. */
  readMany(type: string, ids: readonly string[], options?: ReadManyOptions): Promise<EntityPage>;
  /** With `removed`, each entity also has the values that reads do not show any more. With `deleted`, deleted entities are listed too. */
  list(
    type: string,
    page: PageQuery & { readonly removed?: boolean; readonly deleted?: boolean },
    options?: CallOptions,
  ): Promise<EntityPage>;
  query(type: string, query: EntityQuery, options?: CallOptions): Promise<QueryPage>;
  change(entity: EntityRef, change: Change, options: WriteOptions): Promise<WriteResult>;
  remove(entity: EntityRef, options: WriteOptions): Promise<WriteResult>;
  /** Not atomic. One outcome per change, in the same order. */
  batch(changes: readonly BatchChange[], options?: AcksOptions): Promise<BatchResult>;
  /** Only with the option `direct`: groups items so that a call for one group goes to the owner of all its entities. */
  readonly groupByOwner?: ShardRouter['groupByOwner'];
  /** Atomic. At most 100 entities of strong types that share a partition key. */
  transact(
    changes: readonly TransactionChange[],
    options: Omit<WriteOptions, 'ifMatch' | 'ifNoneMatch'> & { readonly note?: string | undefined },
  ): Promise<TransactionResult>;
  /** The entity as it was. `value` is `null` if it did not exist then. */
  readAt(entity: EntityRef, moment: Moment, options?: CallOptions): Promise<EntityRead>;
  /** Entities that were changed or deleted in a period, with their earlier values. */
  listChanged(type: string, query: ChangedQuery, options?: CallOptions): Promise<ChangedPage>;
  /** Newest first. */
  history(entity: EntityRef, page: PageQuery, options?: Pick<CallOptions, 'signal'>): Promise<HistoryPage>;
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
  /** Resolves when the feed has started. */
  changes(query?: FeedQuery, options?: Pick<CallOptions, 'signal'>): Promise<Feed>;
  /** Any other GET, for example `/v1/admin/topology`. It is retried a few times if it reaches no process. */
  get<Body>(path: string): Promise<Body>;
  /** Any other POST, for example to `/v1/admin/shards/3/handover`. It is retried like `get`, so it must be idempotent. */
  post<Body>(path: string, body: object, options?: Pick<CallOptions, 'maxWaitMillis'>): Promise<Body>;
  text(path: string): Promise<string>;
  /**
   * Whether the region serves requests; `undefined` if no process responds in time. Uses a connection of its own.
   *
   * @throws RequestRejected `wrong_region`
   */
  isReady(withinMillis?: number): Promise<boolean | undefined>;
  close(): void;
}

export interface ReadManyOptions extends CallOptions {
  /**
   * For one id: text fields, each with the Yjs state vector of the caller's document as base64, or '' if it has none. The entity
   * then has `texts` with what these documents do not have.
   */
  readonly texts?: Readonly<Record<string, string>> | undefined;
}

export interface RegionClientOptions {
  /** Any other region rejects the requests. */
  readonly region: string;
  /** Give the clients of all regions the same object. Absent: the deployment that responds first. */
  readonly deployment?: ExpectedDeployment;
  /** For example `http://127.0.0.1:7410`. */
  readonly url: string;
  /** Bearer token, if the region requires one. */
  readonly token?: string;
  /** Time for a response, in addition to the maximum wait in the region. Default 10 s. */
  readonly timeoutMillis?: number;
  /**
   * Calls for an entity go to the process that owns it, where that can be reached. The caller must retry those that fail with
   * `unavailable`. Absent: all calls go to `url`.
   */
  readonly direct?: { readonly connectMillis: number };
}

const timeoutMillisDefault = 10_000;
/** The default of `Atoll-Max-Wait`. */
const regionWaitMillisDefault = 5_000;

interface Call extends Omit<HttpCall, 'timeoutMillis'> {
  readonly options?: AcksOptions | undefined;
  /** The owner of this entity serves the call best. */
  readonly entity?: EntityRef | undefined;
}

export function createRegionClient({
  region,
  deployment = {},
  url,
  token,
  timeoutMillis = timeoutMillisDefault,
  direct,
}: RegionClientOptions): RegionClient {
  const name = `${region} at ${url}`;
  const expected = { region, deployment };
  const connection = connectHttp(url, token, name, expected);
  const router: ShardRouter | undefined =
    direct &&
    new ShardRouter({
      url,
      connectMillis: direct.connectMillis,
      fetchRoutes: () => get<Routes>('/v1/routes'),
      connect: (target, secret) =>
        connectHttp(
          url,
          secret === 'with token' ? token : undefined,
          `${region} at ${target.address}`,
          expected,
          target,
        ),
    });

  const send = async (to: HttpConnection, { options, headers, ...rest }: Call): Promise<HttpResponse> => {
    const response = await to.call({
      ...rest,
      headers: { ...callHeaders(options), ...headers },
      timeoutMillis: timeoutMillis + (options?.maxWaitMillis ?? regionWaitMillisDefault),
      signal: options?.signal,
    });
    router?.noteResponse(response);
    if (response.status >= 400) throw errorOf(response, to.name);
    return response;
  };
  const call = (one: Call): Promise<HttpResponse> => {
    const owner = one.entity && router?.ownerOf(one.entity);
    return owner ? owner.call((to) => send(to, one), one.options?.signal) : send(connection, one);
  };
  const json = async <Body>(options: Call): Promise<Body> => parse<Body>(await call(options), name);
  const get = <Body>(path: string, options?: CallOptions): Promise<Body> =>
    json<Body>({ method: 'GET', path, ...(options ? { options } : {}) });
  const reading = reads(json, get);

  return {
    region,
    url,
    ...reading,
    ...(router && {
      readMany: readByOwner(router, reading.readMany),
      groupByOwner: (items, entityOf) => router.groupByOwner(items, entityOf),
    }),
    ...writes(json),
    conflicts: (query, options) => get<ConflictPage>(`/v1/conflicts?${queryOf({ ...query })}`, options),
    conflictSummary: async () =>
      (await get<{ readonly fields: readonly ConflictCount[] }>('/v1/conflicts/summary')).fields,
    types: async (options) =>
      (await get<{ readonly types: readonly EntityTypeDescription[] }>('/v1/types', options)).types,
    async barrier(options = {}) {
      return (await json<{ readonly token: string }>({ method: 'POST', path: '/v1/barriers', options }))
        .token;
    },
    awaitBarrier: (barrier, maxWaitMillis) =>
      get<BarrierState>(`/v1/barriers/${encodeURIComponent(barrier)}`, { maxWaitMillis }),
    changes: (query = {}, { signal } = {}) => openFeed(connection, query, { timeoutMillis, signal }),
    get: <Body>(path: string) => untilProcessResponds(() => get<Body>(path)),
    post: <Body>(path: string, body: object, options?: Pick<CallOptions, 'maxWaitMillis'>) =>
      untilProcessResponds(() => json<Body>({ method: 'POST', path, body, ...(options ? { options } : {}) })),
    text: async (path) => (await call({ method: 'GET', path })).text,
    async isReady(withinMillis = timeoutMillis) {
      const health = { method: 'GET', path: '/readyz', timeoutMillis: withinMillis } as const;
      try {
        const response = await connection.open(health);
        if (response.statusCode === misdirectedStatus) throw await errorOfStream(response, name);
        response.destroy();
        if (response.statusCode === 200) return true;
        // Without this header, a load balancer has responded.
        return response.headers['atoll-region'] === undefined ? undefined : false;
      } catch (error) {
        if (error instanceof NoResponse) return undefined;
        throw error;
      }
    },
    close() {
      router?.close();
      connection.close();
    },
  };
}

type JsonCall = <Body>(call: Call) => Promise<Body>;
type JsonGet = <Body>(path: string, options?: CallOptions) => Promise<Body>;

function entityPath({ type, id }: EntityRef): string {
  return `/v1/entities/${encodeURIComponent(type)}/${encodeURIComponent(id)}`;
}

function reads(
  json: JsonCall,
  get: JsonGet,
): Pick<
  RegionClient,
  'read' | 'readAt' | 'listChanged' | 'readMany' | 'list' | 'query' | 'history' | 'writeStatus'
> {
  const orMissing = async (entity: EntityRef, reading: Promise<EntityRead>): Promise<EntityRead> => {
    try {
      return await reading;
    } catch (error) {
      if (error instanceof RequestRejected && error.code === 'not_found')
        return missing(entity, error.problem);
      throw error;
    }
  };
  return {
    read: (entity, options) =>
      orMissing(entity, json({ method: 'GET', path: entityPath(entity), options, entity })),
    readAt: (entity, moment, options) =>
      orMissing(entity, get(`${entityPath(entity)}/point-in-time?${queryOf({ ...moment })}`, options)),
    listChanged(type, query, options) {
      const path = `/v1/entities/${encodeURIComponent(type)}/changed`;
      return json<ChangedPage>({ method: 'POST', path, body: query, ...(options ? { options } : {}) });
    },
    readMany(type, ids, options) {
      const path = `/v1/entities/${encodeURIComponent(type)}/get`;
      const entity = { type, id: ids[0] ?? '' };
      return json<EntityPage>({
        method: 'POST',
        path,
        body: { ids, texts: options?.texts },
        options,
        entity,
      });
    },
    list: (type, page, options) =>
      get<EntityPage>(`/v1/entities/${encodeURIComponent(type)}?${queryOf({ ...page })}`, options),
    query(type, body, options) {
      const path = `/v1/entities/${encodeURIComponent(type)}/query`;
      return json<QueryPage>({ method: 'POST', path, body, ...(options ? { options } : {}) });
    },
    history: (entity, page, options) =>
      get<HistoryPage>(`${entityPath(entity)}/history?${queryOf({ ...page })}`, options),
    writeStatus: (mutationId, options) =>
      get<WriteStatus>(`/v1/writes/${encodeURIComponent(mutationId)}`, options),
  };
}

/** The result of a read, from the properties of the problem `not_found`. */
function missing(entity: EntityRef, problem: Problem): EntityRead {
  const { seen, version, session, region, stalenessMs, epoch } = problem as Problem & Partial<EntityRead>;
  return {
    ...entity,
    value: null,
    seen: seen ?? {},
    version: version ?? '-',
    conflicts: [],
    quarantined: false,
    stalenessMs: stalenessMs ?? null,
    ...(epoch === undefined ? {} : { epoch }),
    region: region ?? '',
    session: session ?? '',
  };
}

function queryOf(parameters: Readonly<Record<string, string | number | boolean | undefined>>): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters))
    if (value !== undefined) query.set(name, String(value));
  return query.toString();
}

function writeHeaders({ mutationId, ifMatch, ifNoneMatch }: WriteOptions): Readonly<Record<string, string>> {
  return {
    'idempotency-key': mutationId,
    ...(ifMatch === undefined ? {} : { 'if-match': ifMatch === '*' ? '*' : `"${ifMatch}"` }),
    ...(ifNoneMatch === undefined ? {} : { 'if-none-match': ifNoneMatch }),
  };
}

function writes(json: JsonCall): Pick<RegionClient, 'change' | 'remove' | 'batch' | 'transact'> {
  return {
    change(entity, body, options) {
      const path = `${entityPath(entity)}/changes`;
      return json<WriteResult>({
        method: 'POST',
        path,
        body,
        headers: writeHeaders(options),
        options,
        entity,
      });
    },
    remove(entity, options) {
      const headers = writeHeaders(options);
      return json<WriteResult>({ method: 'DELETE', path: entityPath(entity), headers, options, entity });
    },
    transact(changes, options) {
      const headers = writeHeaders(options);
      return json<TransactionResult>({
        method: 'POST',
        path: '/v1/transactions',
        body: { changes, note: options.note },
        headers,
        options,
        entity: changes[0],
      });
    },
    batch: (changes, options) =>
      json<BatchResult>({
        method: 'POST',
        path: '/v1/batch',
        body: { changes },
        options,
        entity: changes[0],
      }),
  };
}

function callHeaders(options: Call['options']): Readonly<Record<string, string>> {
  return {
    ...(options?.acks === undefined ? {} : { 'atoll-acks': options.acks }),
    ...(options?.session === undefined ? {} : { 'atoll-session': options.session }),
    ...(options?.consistency === undefined ? {} : { 'atoll-consistency': options.consistency }),
    ...(options?.maxWaitMillis === undefined ? {} : { 'atoll-max-wait': String(options.maxWaitMillis) }),
  };
}

/** Statuses with which a proxy rejects a request for its size. Those of the other regions would do the same. */
const tooLargeStatuses = [413, 414, 431];

function errorOf({ status, text }: HttpResponse, name: string): Error {
  try {
    const problem = parseJson(text) as Problem;
    // The JSON of a gateway can have a code too.
    if (typeof problem.code === 'string' && typeof problem.retryable === 'boolean')
      return new RequestRejected({ ...problem, status });
  } catch {
    // Not JSON: a proxy sent the response.
  }
  const detail = `${name}: a load balancer or proxy has responded with status ${status}`;
  if (tooLargeStatuses.includes(status)) {
    const rejection = { status, code: 'too_large', title: 'The request is too large', retryable: false };
    return new RequestRejected({
      ...rejection,
      detail: `${detail}; raise its limit`,
      requestId: '',
      region: '',
      errors: [],
    });
  }
  return new NoResponse(
    `${detail}: ${text
      .replaceAll(/<[^>]*>|\s+/g, ' ')
      .trim()
      .slice(0, 200)}`,
    true,
    { proxyStatus: status },
  );
}

/** Enough to reach a process that runs, if a load balancer chooses at random and half of the processes are down. */
const processAttemptsMax = 8;

/**
 * Retries a call at once while it reaches no process. The admin address of a region also leads to processes that start or stop.
 *
 * @throws NoResponse with the advice to use that address, if a load balancer has responded to each attempt
 */
async function untilProcessResponds<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof NoResponse)) throw error;
      const { code } = (error.cause ?? {}) as NodeJS.ErrnoException;
      const isInterrupted = code === 'ECONNREFUSED' || code === 'ECONNRESET' || isBadGateway(error);
      if (isInterrupted && attempt < processAttemptsMax) continue;
      if (isBadGateway(error))
        error.message +=
          '. If the region runs, use its admin address, which also leads to processes that are not ready';
      throw error;
    }
  }
}

function parse<Body>(response: HttpResponse, name: string): Body {
  try {
    return parseJson(response.text) as Body;
  } catch (error) {
    throw new NoResponse(`${name}: the response is not JSON`, true, { cause: error });
  }
}
