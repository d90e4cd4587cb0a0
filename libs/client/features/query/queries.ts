import { countedEntitiesMax, pageSizeDefault, pageSizeMax } from '@atoll/api/limits.js';
import type * as api from '@atoll/api/types.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { EntityFilter } from '@atoll/schema';
import { AtollError, describeArgument, invalidRequest } from '../../base/errors.js';
import type { CallOptions } from '../../connection/api-call.js';
import type { RegionClient } from '../../region/region-client.js';
import { checkedOptions } from '../../base/check-arguments.js';
import { asSent, asTime, keysInAnyShape } from './may-match.js';
import { MergedPages, partsOf, type Send } from './merged-pages.js';
import {
  checkedPageOptions,
  readOf,
  type Consistency,
  type EntityPage,
  type Found,
  type PageOptions,
  type ReadOptions,
} from '../../session/reads.js';
import type { Scan } from '../../session/scans.js';
import type { SessionContext } from '../../session/session-context.js';
import { startDeadline, type CheckDeadline } from '../../session/start-deadline.js';

/** The client holds the skipped entities in memory. */
export const offsetMax = 10_000;

export interface QueryOptions<E, Counts extends boolean = boolean>
  extends ReadOptions<Exclude<Consistency, 'strong'>>, Pick<PageOptions, 'after'> {
  /**
   * Conditions on any fields: `{ paid: true, cents: { gte: 100 }, tags: { contains: 'gift' } }`. The call
   * reads until its page is full, or fails with `deadline_exceeded` after the client's `timeoutMillis`. A
   * condition that is `undefined` fails with `invalid_request`. The operators are `eq`, `ne`, `gt`, `gte`,
   * `lt`, `lte` and `contains`, and all conditions must hold.
   */
  readonly filter?: EntityFilter<E> | undefined;
  /** Skips this many entities, at most 10,000. `after` is faster, and has no limit. */
  readonly offset?: number | undefined;
  /**
   * Counts the entities of all pages, and of each value of `in`. With a `filter`, more than 10,000 matches
   * fail with `too_large`.
   */
  readonly count?: Counts;
}

/** `Selection` of any index. */
export type AnySelection = Pick<api.EntityQuery, 'where' | 'in' | 'range' | 'order' | 'limit' | 'select'>;

export const selectionNames = [
  'where',
  'in',
  'range',
  'order',
  'limit',
  'select',
] satisfies (keyof AnySelection)[];

/** The number of entities that match one value of a query's `in`. */
export interface ValueCount {
  readonly value: api.Json;
  readonly count: number;
  /**
   * The count has reached its cap, so there may be more entities. The cap is 10,000 for up to 20 values, and
   * 2,000 for 100.
   */
  readonly isCapped: boolean;
}

/** One page of the entities that match a query. */
export interface QueryPage<
  E,
  Counts extends boolean = boolean,
  More = unknown,
  Lists = undefined,
> extends EntityPage<E, More> {
  /**
   * The number of entities on all pages, with `count: true`. 10,000 means at least that many. `undefined` if
   * `in` has more than 100 values.
   */
  readonly count: Counts extends true
    ? [Lists] extends [undefined]
      ? number
      : number | undefined
    : undefined;
  /**
   * The number of entities for each value of `in`, in that order, with `count: true`. `isCapped` means that
   * the real number may be higher.
   */
  readonly counts: Counts extends true ? readonly ValueCount[] : undefined;
}

/** The options of `EntityApi.query` for any index, without `include`. */
export type AnyQuery = AnySelection & Omit<QueryOptions<never>, 'filter'> & Pick<api.EntityQuery, 'filter'>;

/** The state that a loop over all entities keeps from one page to the next. */
export interface QueryLoop {
  pages?: MergedPages;
  readonly scan?: Scan;
}

export async function queryIndex<E>(
  context: SessionContext,
  { type, index }: { readonly type: string; readonly index: string },
  given: AnyQuery,
  loop: QueryLoop = {},
): Promise<QueryPage<E>> {
  const known = [...selectionNames, 'filter', 'offset', 'count'];
  const {
    consistency,
    maxWaitMillis,
    after,
    offset = 0,
    filter = {},
    ...options
  } = checkedPageOptions(given, known);
  const isFiltered = Object.keys(checkedOptions(filter)).length > 0;
  const query = { ...options, index, after: after ?? undefined, ...(isFiltered && { filter }) };
  const send: Send = (request) =>
    context.read(type, { consistency, maxWaitMillis }, (region, call) =>
      sendQuery(region, type, request, call),
    );
  if (offset !== 0 || isFiltered || partsOf(query).length > 1)
    return queryInSteps(context, { type, loop }, send, { ...query, offset });
  const { result: page, syncing } = await send(query);
  const result = { ...page, entities: page.entities.filter(({ id }) => loop.scan?.visit(id) ?? true) };
  context.seenOf(type).notePage(result, query.select);
  const { next, count, counts = query.count ? [] : undefined, region } = result;
  return { entities: entitiesOf<E>(result, syncing), next, count, counts, region, syncing };
}

/** A query that may need several requests. */
async function queryInSteps<E>(
  context: SessionContext,
  { type, loop }: { readonly type: string; readonly loop: QueryLoop },
  sendOne: Send,
  {
    offset,
    count: isCounted = false,
    limit = pageSizeDefault,
    ...query
  }: api.EntityQuery & { readonly offset: number },
): Promise<QueryPage<E>> {
  if (offset > offsetMax)
    throw new AtollError('too_large', `offset: the maximum is ${offsetMax}; use \`after\``, {
      retryable: false,
    });
  checkWholeNumber('offset', offset, 0, offsetMax);
  checkWholeNumber('limit', limit, isCounted ? 0 : 1, pageSizeMax);
  const source = { region: '', syncing: false };
  const send: Send = async (request) => {
    const response = await sendOne(request);
    context.seenOf(type).notePage({ ...response.result, entities: [] }, query.select);
    source.region = response.result.region;
    source.syncing ||= response.syncing;
    return response;
  };
  const checkDeadline = startDeadline(
    context.failover,
    `query of ${type}`,
    'declare an index with the fields of the filter, or use queryAll, which has no deadline',
  );
  const counted = isCounted
    ? await countEntities(send, query, checkDeadline)
    : { count: undefined, counts: undefined };
  const after =
    offset === 0 || limit === 0 ? query.after : await positionAfter(send, query, offset, checkDeadline);
  if (after === null || limit === 0) return { entities: [], next: null, ...counted, ...source };
  loop.pages ??= new MergedPages({ ...query, after });
  // A loop continues after a short page. Without a filter, only the size of its entities makes a page short.
  const mayBeShort = loop.scan !== undefined || query.filter === undefined;
  const { rows, next } = await (mayBeShort
    ? loop.pages.read(send, limit)
    : loop.pages.fill(send, limit, checkDeadline));
  const shown = rows.filter(({ entity }) => loop.scan?.visit(entity.id) ?? true);
  const entities = shown.map(({ entity, page, syncing }) => {
    // Only these are shown. `follow` must not leave out the changes of the others.
    context.seenOf(type).notePage({ ...page, entities: [entity] }, query.select);
    return readOf<E>(entity, { region: page.region, syncing }) as Found<E>;
  });
  return { entities, next, ...counted, ...source };
}

/** The `after` that skips `offset` entities; `null` if no entity follows them. */
async function positionAfter(
  send: Send,
  query: api.EntityQuery,
  offset: number,
  checkDeadline: CheckDeadline,
): Promise<string | null> {
  return (await new MergedPages({ ...query, select: [] }).fill(send, offset, checkDeadline)).next;
}

/** @throws AtollError `too_large` */
async function countEntities(
  send: Send,
  given: api.EntityQuery,
  checkDeadline: CheckDeadline,
): Promise<Pick<QueryPage<unknown>, 'count' | 'counts'>> {
  const [field = '', values = []] = Object.entries(given.in ?? {})[0] ?? [];
  const query = { ...given, after: undefined, select: given.in ? [field] : [] };
  const parts = partsOf(query);
  const totals: (number | undefined)[] = [];
  const counts: ValueCount[] = [];
  for (const part of parts) {
    if (query.filter === undefined) {
      const { result } = await send({ ...part, count: true, limit: 0 });
      totals.push(result.count);
      counts.push(...(result.counts ?? []));
      continue;
    }
    const rows = await allRows(send, part, checkDeadline);
    totals.push(rows.length);
    const keysOfRows = rows.map(({ entity }) => keysInAnyShape(entity.value?.[field], 'by'));
    const countSpelled = counterOf(keysOfRows, asSent);
    const countAsTime = counterOf(keysOfRows, asTime);
    const { in: lists } = rows[0]?.page.normalized ?? part;
    for (const key of lists?.[field] ?? []) {
      let count = countSpelled(key);
      // Only the region knows whether the field has times, and so whether other spellings count.
      if (count !== countAsTime(key))
        count = (await allRows(send, { ...part, in: { [field]: [key] } }, checkDeadline)).length;
      counts.push({ value: values[counts.length] as api.Json, count, isCapped: false });
    }
  }
  // An entity can be in several parts.
  return { count: parts.length === 1 ? totals[0] : undefined, counts };
}

/** @throws AtollError `too_large` */
async function allRows(send: Send, query: api.EntityQuery, checkDeadline: CheckDeadline) {
  const { rows } = await new MergedPages(query).fill(send, countedEntitiesMax + 1, checkDeadline);
  if (rows.length <= countedEntitiesMax) return rows;
  const detail = `count with a filter: more than ${countedEntitiesMax} entities match; declare an index with the fields of the filter`;
  throw new AtollError('too_large', detail, { retryable: false });
}

/** Returns a function that counts the rows with a key. It compares the results of `convert`. */
function counterOf(
  keysOfRows: readonly (readonly api.Json[])[],
  convert: (key: unknown) => api.Json,
): (key: unknown) => number {
  const textOf = (key: unknown): string => canonicalText(convert(key));
  const counts = new Map<string, number>();
  for (const keys of keysOfRows)
    for (const text of new Set(keys.map(textOf))) counts.set(text, (counts.get(text) ?? 0) + 1);
  return (key) => counts.get(textOf(key)) ?? 0;
}

function checkWholeNumber(name: string, given: number, min: number, max: number): void {
  if (Number.isInteger(given) && given >= min && given <= max) return;
  throw invalidRequest(
    `${name}: expected a whole number from ${min} to ${max}, got ${describeArgument(given)}`,
  );
}

/**
 * The token of a page can cover a quarantined event that the page did not show. Without a level, the next
 * query then answers with `syncing`. Otherwise one such event would end all queries of its type after their
 * first page.
 */
export async function sendQuery(
  region: RegionClient,
  type: string,
  query: api.EntityQuery,
  call: CallOptions,
): Promise<api.QueryPage> {
  try {
    return await region.query(type, query, call);
  } catch (error) {
    const isQuarantined = error instanceof AtollError && error.code === 'entity_quarantined';
    if (!isQuarantined || call.consistency !== undefined) throw error;
    throw new AtollError('not_caught_up', error.message, {
      retryable: true,
      region: region.region,
      cause: error,
    });
  }
}

export function entitiesOf<E>(
  { entities, region }: api.QueryPage,
  syncing: boolean,
): EntityPage<E>['entities'] {
  return entities.map((entity) => readOf<E>(entity, { region, syncing })) as EntityPage<E>['entities'];
}
