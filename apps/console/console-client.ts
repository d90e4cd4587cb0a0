import { v7 } from 'uuid';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type {
  Change,
  ConflictPage,
  ConflictQuery,
  EntityPage,
  EntityQuery,
  EntityRef,
  HistoryPage,
  JsonObject,
  Problem,
  QueryPage,
  WriteResult,
} from '@atoll/api/types.js';
import { createRegionCalls, type AdminClient } from '@atoll/client/admin';
import type {
  ConsoleInfo,
  LinksChange,
  LinksState,
  RegionChange,
  RegionContact,
} from '@atoll/cli/console/console-api.js';
import { noticeableMillis } from './format.js';
import { openChanges } from './open-changes.js';

/** The server of the console or a region rejected a request, or did not respond. */
export class RequestFailed extends Error {
  constructor(
    /** From the catalogue of errors; `unavailable` without a response. */
    readonly code: string,
    message: string,
    /** The body of the response, if there is one. */
    readonly problem: Partial<Problem> = {},
  ) {
    super(message);
  }
}

interface Call {
  readonly method?: 'GET' | 'POST' | 'DELETE';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: object;
  readonly signal?: AbortSignal | undefined;
}

async function send(
  path: string,
  { method = 'GET', headers = {}, body, signal }: Call = {},
): Promise<Response> {
  const json = { 'content-type': 'application/json', ...headers };
  const request =
    body === undefined ? { method, headers } : { method, headers: json, body: JSON.stringify(body) };
  const response = await fetch(`/api/${path}`, { ...request, signal: signal ?? null }).catch(
    (error: unknown) => {
      throw new RequestFailed(
        'unavailable',
        `The CLI that serves the console does not respond: ${String(error)}`,
      );
    },
  );
  if (response.ok) return response;
  const problem = await read<Partial<Problem>>(response);
  throw new RequestFailed(
    problem.code ?? 'unavailable',
    problem.detail ?? `status ${response.status}`,
    problem,
  );
}

async function read<Body>(response: Response): Promise<Body> {
  try {
    return parseJson(await response.text()) as Body;
  } catch {
    // For example the error page of a load balancer.
    throw new RequestFailed(
      'unavailable',
      `The response has status ${response.status}, and is not from Atoll.`,
    );
  }
}

export async function readInfo(): Promise<ConsoleInfo> {
  return read(await send('info'));
}

/** Any other answer of a region, from its path below `/v1/`. */
export async function readOf<Body>(region: string, path: string, call?: Call): Promise<Body> {
  return read(await send(`regions/${region}/v1/${path}`, call));
}

/** The operators' API of a region. */
export function adminOf(region: string): AdminClient {
  return createRegionCalls(region, async (call) =>
    read(await send(`regions/${region}${call.path}`, call as Call)),
  );
}

/** The answer of the first region that has one. @throws RequestFailed if none does */
export async function readAnywhere<Body>(
  regions: readonly string[],
  path: string,
  call: Call = {},
): Promise<Body & { readonly source: string }> {
  const others = new AbortController();
  try {
    return await Promise.any(
      regions.map(async (source) => ({
        ...(await readOf<Body>(source, path, { ...call, signal: others.signal })),
        source,
      })),
    );
  } catch (error) {
    const errors = (error as AggregateError).errors as readonly RequestFailed[];
    // The rejection of a region says more than the silence of another region.
    throw errors.find(({ code }) => code !== 'unavailable') ?? errors[0];
  } finally {
    // A silent region would hold one of the six connections of the browser.
    others.abort();
  }
}

/** What a client of this region gets. `value` is `null` if the entity does not exist there. */
export interface EntityHere {
  readonly value: JsonObject | null;
  readonly version: string;
}

const pathOf = (region: string, { type, id }: EntityRef): string =>
  `regions/${region}/v1/entities/${encodeURIComponent(type)}/${encodeURIComponent(id)}`;

export async function readEntity(
  region: string,
  { type, id }: EntityRef,
  headers: Readonly<Record<string, string>> = {},
): Promise<EntityHere> {
  // A read of one entity that does not exist is an error, which browsers report.
  const path = `regions/${region}/v1/entities/${encodeURIComponent(type)}/get`;
  const { entities } = await read<EntityPage>(
    await send(path, { method: 'POST', headers, body: { ids: [id] } }),
  );
  return entities[0] ?? { value: null, version: '-' };
}

/** What a majority of the regions agrees on. It fails in a region that cannot reach one. */
export function readStrong(region: string, entity: EntityRef, maxWaitMillis: number): Promise<EntityHere> {
  return readEntity(region, entity, {
    'atoll-consistency': 'strong',
    'atoll-max-wait': String(maxWaitMillis),
  });
}

/** Newest first. @param after `next` of the page before */
export async function readHistory(
  region: string,
  entity: EntityRef,
  limit: number,
  after?: string,
): Promise<HistoryPage> {
  const page = new URLSearchParams({ limit: String(limit), ...(after !== undefined && { after }) });
  return read(await send(`${pathOf(region, entity)}/history?${page.toString()}`));
}

/** The next page that has something to show, or the last page. */
export async function readConflicts(region: string, filter: ConflictQuery): Promise<ConflictPage> {
  const given = Object.entries(filter).filter(([, value]) => value !== undefined);
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  const page = await readOf<ConflictPage>(region, `conflicts?${query.toString()}`);
  if (page.next === null || page.conflicts.length > 0 || page.skipped.length > 0) return page;
  return readConflicts(region, { ...filter, after: page.next });
}

/** A page of a list or of a query, and the region that sent it. */
export interface ListedPage extends Omit<QueryPage, 'region' | 'session'> {
  readonly source: string;
}

/** Entities of a type in the order of their ids, from the first id after `after` on, as the first region that answers has them. */
export function listEntities(
  regions: readonly string[],
  type: string,
  after: string,
  limit: number,
): Promise<ListedPage> {
  const page = new URLSearchParams({ limit: String(limit), ...(after !== '' && { after }) });
  return readAnywhere<EntityPage>(regions, `entities/${encodeURIComponent(type)}?${page.toString()}`);
}

/** A page of an index, from the first region that has it ready. It does not wait for a build, whose progress the screen shows. */
export function queryEntities(
  regions: readonly string[],
  type: string,
  query: EntityQuery,
): Promise<ListedPage> {
  const call: Call = { method: 'POST', headers: { 'atoll-max-wait': String(noticeableMillis) }, body: query };
  return readAnywhere<QueryPage>(regions, `entities/${encodeURIComponent(type)}/query`, call);
}

/** Time that a user waits for a write that needs other regions. */
const maxWaitMillisDefault = 5_000;

interface WriteOptions {
  /** Longest wait of the region for other regions. */
  readonly maxWaitMillis?: number | undefined;
  /** The version that the entity must have. */
  readonly ifMatch?: string;
  /** Default: a new one. */
  readonly mutationId?: string | undefined;
}

const writeHeaders = (
  region: string,
  { maxWaitMillis = maxWaitMillisDefault, ifMatch, mutationId }: WriteOptions,
): Readonly<Record<string, string>> => ({
  'idempotency-key': mutationId ?? `${region}.${v7()}`,
  'atoll-max-wait': String(maxWaitMillis),
  ...(ifMatch !== undefined && { 'if-match': `"${ifMatch}"` }),
});

export async function changeEntity(
  region: string,
  entity: EntityRef,
  change: Change,
  options: WriteOptions = {},
): Promise<WriteResult> {
  const headers = writeHeaders(region, options);
  const response = await send(`${pathOf(region, entity)}/changes`, { method: 'POST', headers, body: change });
  return read(response);
}

/** Deletes an entity if it has this version. */
export async function deleteEntity(region: string, entity: EntityRef, version: string): Promise<WriteResult> {
  const headers = writeHeaders(region, { ifMatch: version });
  return read(await send(pathOf(region, entity), { method: 'DELETE', headers }));
}

export async function changeLinks(change: LinksChange): Promise<void> {
  await send('links', { method: 'POST', body: change });
}

export interface ChangesListener {
  readonly onContact: (contact: RegionContact) => void;
  readonly onChange: (change: RegionChange) => void;
  readonly onLinks: (state: LinksState) => void;
}

/** Follows entities in every region, until the returned function is called. The browser reconnects by itself. */
export function followChanges(
  regions: readonly string[],
  entities: readonly EntityRef[],
  listener: ChangesListener,
): () => void {
  const query = new URLSearchParams(entities.map(({ type, id }) => ['entity', `${type}/${id}`]));
  const source = openChanges(query);
  const on = <Data>(event: string, handle: (data: Data) => void): void =>
    source.addEventListener(event, ({ data }: MessageEvent<string>) => handle(parseJson(data) as Data));
  on('region', listener.onContact);
  on('change', listener.onChange);
  on('links', listener.onLinks);
  source.addEventListener('error', () => {
    for (const region of regions) listener.onContact({ region, isFollowed: false });
  });
  return () => source.close();
}

/**
 * Keeps the links that a visitor has cut, until the returned function is called. Without a connection of any tab, the server
 * connects them again. `followChanges` keeps them too.
 */
export function keepLinks(): () => void {
  const source = openChanges();
  return () => source.close();
}
