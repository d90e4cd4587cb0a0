import type * as api from '@atoll/api/types.js';
import { AtollError } from '../errors.js';
import type { CallOptions } from '../api-call.js';
import type { RegionClient } from '../region-client.js';
import {
  checkedPageOptions,
  readOf,
  type Consistency,
  type EntityPage,
  type PageOptions,
  type ReadOptions,
} from './reads.js';
import type { SessionContext } from './session-context.js';

export interface QueryOptions<Counts extends boolean = boolean>
  extends ReadOptions<Exclude<Consistency, 'strong'>>, Pick<PageOptions, 'after'> {
  /** Also count the entities of all pages, and of each value of `in`. */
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

export interface ValueCount {
  readonly value: api.Json;
  readonly count: number;
  /** The count has reached its cap, so there may be more entities. The cap is 10,000 for up to 20 values, and 2,000 for 100. */
  readonly isCapped: boolean;
}

export interface QueryPage<E, Counts extends boolean = boolean> extends EntityPage<E> {
  /** With `count: true`: the entities of all pages. 10,000 means at least that many. */
  readonly count: Counts extends true ? number : undefined;
  /** With `count: true`: the entities of each value of `in`, in that order. */
  readonly counts: Counts extends true ? readonly ValueCount[] : undefined;
}

export async function queryIndex<E>(
  context: SessionContext,
  { type, index }: { readonly type: string; readonly index: string },
  given: AnySelection & QueryOptions,
): Promise<QueryPage<E>> {
  const { consistency, maxWaitMillis, after, ...query } = checkedPageOptions(given, [
    ...selectionNames,
    'count',
  ]);
  const { result, syncing } = await context.send(type, { consistency, maxWaitMillis }, (region, call) =>
    sendQuery(region, type, { ...query, index, after: after ?? undefined }, call),
  );
  context.seenOf(type).notePage(result, query.select);
  const { next, count, counts = query.count ? [] : undefined, region } = result;
  return { entities: entitiesOf<E>(result, syncing), next, count, counts, region, syncing };
}

/**
 * The token of a page can cover a quarantined event that the page did not show. Without a level, the next query then answers with
 * `syncing`. Otherwise one such event would end all queries of its type after their first page.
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
