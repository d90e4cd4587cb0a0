import { isDeepStrictEqual } from 'node:util';
import { pageBytesMax, pageSizeDefault, pageSizeMax } from '@atoll/api/limits.js';
import type * as api from '@atoll/api/types.js';
import type { Clock } from '../../base/clock.js';
import { AtollError, describeArgument } from '../../base/errors.js';
import type { CallOptions } from '../../connection/api-call.js';
import type { RegionClient } from '../../region/region-client.js';
import { mayMatch } from './may-match.js';
import { entitiesOf, sendQuery, type AnySelection } from './queries.js';
import type { EntityPage, Source } from '../../session/reads.js';
import { SessionContext } from '../../session/session-context.js';
import type { FeedListener } from '../../feeds/shared-feeds.js';

/** The result of a query at one moment. */
export interface ListSnapshot<E> extends Source {
  readonly entities: EntityPage<E>['entities'];
  /** True if further entities follow these. */
  readonly hasMore: boolean;
  /** A session with this as its `token` reads nothing that is older than this list. */
  readonly position: string;
}

/** The result of `followQuery`. A slow reader gets only the latest page. */
export interface LiveList<E> extends AsyncIterableIterator<ListSnapshot<E>> {
  /**
   * Raises the limit, to at most 1,000. A list also ends at 4 MiB. `hasMore` stays true at both limits.
   *
   * @param count default: the first limit
   * @throws AtollError `invalid_request` if `count` is not a whole number from 1 to 1,000
   */
  loadMore(count?: number): void;
  /** Ends the list, also while a reader waits. `for await` calls it when the loop is left. */
  return(): Promise<IteratorResult<ListSnapshot<E>>>;
}

/** Returns the rows that a list may have. It can stop when it has `countMin` of them. */
export type RowFilter = <Row extends { readonly id: string }>(
  rows: readonly Row[],
  countMin: number,
) => Promise<readonly Row[]>;

/**
 * How the service for browsers runs a list. Such a list yields the result of each query, also an equal one.
 */
interface ListControl {
  /** Calls `send` when a request may run. */
  readonly inTurn: <T>(send: () => Promise<T>) => Promise<T>;
  /** Other rows count neither for the limit nor for `hasMore`. */
  readonly filter?: RowFilter | undefined;
  /** Called for each erasure in the type. */
  readonly onErasure: (id: string, dot: string) => void;
}

/** The rows of a list, and the one behind them if there is one. */
interface FoundRows {
  readonly result: api.QueryPage;
  readonly syncing: boolean;
  readonly shownCount: number;
}

/** Minimum time between the starts of two queries of one list: five a second. */
const queryIntervalMillis = 200;
/** A list with a `ListControl` retries a failed query in a new turn, after this further pause. */
const retryPauseMillis = 800;
/**
 * A list with a filter does not know how many rows it needs. Each page is so much longer than the one before.
 */
const pageGrowth = 4;
/**
 * A list that is syncing asks so often whether its region has caught up. Changes of other types send it no
 * notification.
 */
const syncingRefreshMillis = 2_000;
/**
 * Wait in the region, of all queries but the first. Many lists that wait would hold all connections of the
 * client.
 */
const waitMillisMax = 50;
/**
 * With notifications for more entities during one query, the list keeps no further ids, and runs the query
 * again.
 */
const noticedIdsMax = 10_000;
/** Ends a query whose result is not needed any more. */
const cancelled = new Error('the query was cancelled');

interface RunningQuery {
  readonly cancel: AbortController;
  readonly noticedIds: Set<string>;
}

/**
 * A notification only says that the query has to run again. The query runs while a reader waits, so nothing
 * piles up for a slow one.
 *
 * ```
 *                   the feed opens                 a reader waits, and the interval has passed
 *   without a feed ───────────────▶ outdated ───────────────────────────────────────────────────▶ current
 *                                            ◀───────────────────────────────────────────────────
 *                                             a notification concerns the list; the feed opens again;
 *                                             `loadMore`; the query fails; the refresh is due
 * ```
 */
export class FollowedQuery<E> implements LiveList<E> {
  /** Lists add a token with each query. In one session, all lists would send the tokens of all others. */
  private readonly context: SessionContext;
  private readonly snapshots = this.run();
  private readonly firstLimit: number;
  private limit: number;
  /** The token of `parent` that `context` has got last. */
  private parentToken: string | undefined;
  private orderBy: string | undefined;
  /** The keys of the query as they are stored, if a value schema changes them. */
  private normalized: AnySelection | undefined;
  /** The region that serves the feed. */
  private region: RegionClient | undefined;
  private isOutdated = true;
  private startedMillis = -Infinity;
  private running: RunningQuery | undefined;
  /**
   * The ids of the last result. They include the first entity beyond the limit, because `hasMore` may change
   * if it leaves.
   */
  private ids: ReadonlySet<string> = new Set();
  private shown: ListSnapshot<E> | undefined;
  private ended: { readonly error: unknown } | undefined;
  private wake = (): void => undefined;

  /** @throws AtollError `invalid_request` for a wrong limit */
  constructor(
    private readonly parent: SessionContext,
    private readonly type: string,
    private readonly query: AnySelection & { readonly index: string },
    private readonly control?: ListControl,
  ) {
    this.context = new SessionContext(parent.client, {});
    this.firstLimit = this.limit = checkedCount('limit', query.limit ?? pageSizeDefault);
  }

  next(): Promise<IteratorResult<ListSnapshot<E>>> {
    return this.snapshots.next();
  }

  return(): Promise<IteratorResult<ListSnapshot<E>>> {
    this.end();
    return this.snapshots.return(undefined);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  loadMore(count = this.firstLimit): void {
    const limit = Math.min(pageSizeMax, this.limit + checkedCount('count', count));
    if (limit === this.limit) return;
    this.limit = limit;
    this.outdate();
  }

  private async *run(): AsyncGenerator<ListSnapshot<E>> {
    const leaveFeed = this.parent.client.feeds.listen(this.type, this.listener());
    try {
      for (let region = await this.nextTurn(); region !== undefined; region = await this.nextTurn()) {
        const snapshot = await this.read(region);
        if (snapshot === undefined || this.ended) continue;
        if (!this.control && this.shown && isSame(snapshot, this.shown)) continue;
        this.shown = snapshot;
        yield snapshot;
      }
    } finally {
      leaveFeed();
    }
  }

  private listener(): FeedListener {
    return {
      needsValues: true,
      onOpen: (region) => {
        this.region = region;
        this.running?.cancel.abort(cancelled);
        this.outdate();
      },
      onChangeNotification: ({ id, value, erased, dot }) => {
        if (erased) this.control?.onErasure(id, dot);
        if (this.isOutdated) return;
        const noticedCount = this.running?.noticedIds.add(id).size ?? 0;
        const isConcerned =
          this.ids.has(id) ||
          (value !== null && mayMatch(value, this.normalized ?? this.query, this.orderBy));
        if (isConcerned || noticedCount > noticedIdsMax) this.outdate();
      },
      onEnd: (error) => this.end(error),
    };
  }

  /** Makes the query run again. */
  outdate(): void {
    this.isOutdated = true;
    this.wake();
  }

  private end(error?: unknown): void {
    this.ended ??= { error };
    this.running?.cancel.abort(cancelled);
    this.wake();
  }

  /** Waits until the next query is due, and returns the region to ask; `undefined` if the list has ended. */
  private async nextTurn(): Promise<RegionClient | undefined> {
    while (!this.ended) {
      const leftMillis = this.millisLeftOf(this.pauseMillis);
      if (this.region !== undefined && leftMillis === 0) return this.region;
      let cancel: (() => void) | undefined;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        if (leftMillis > 0) cancel = this.clock.after(leftMillis, resolve);
      });
      cancel?.();
    }
    if (this.ended.error !== undefined) throw this.ended.error;
    return undefined;
  }

  /** The rest of a pause that began with the last request, or with its failure. */
  private millisLeftOf(pauseMillis: number): number {
    return Math.max(0, this.startedMillis + pauseMillis - this.clock.monotonicMillis());
  }

  private get clock(): Clock {
    return this.parent.client.failover.clock;
  }

  private get pauseMillis(): number {
    if (this.isOutdated) return queryIntervalMillis;
    const { refreshMillis } = this.parent.client;
    return this.shown?.syncing === true ? Math.min(syncingRefreshMillis, refreshMillis) : refreshMillis;
  }

  /**
   * `undefined` if the query has to be retried.
   *
   * @throws AtollError that is not retryable
   */
  private async read(region: RegionClient): Promise<ListSnapshot<E> | undefined> {
    const { context, control } = this;
    const running: RunningQuery = { cancel: new AbortController(), noticedIds: new Set() };
    this.running = running;
    if (!this.isOutdated) context.tokens.takeBack();
    this.isOutdated = false;
    const parentToken = this.parent.tokens.all;
    if (parentToken !== this.parentToken) context.tokens.received(undefined, parentToken);
    this.parentToken = parentToken;
    try {
      const { result, syncing, shownCount } = await this.findRows(region, running.cancel.signal);
      this.ids = new Set(result.entities.map(({ id }) => id));
      // Notifications during the query were compared with other keys.
      if (running.noticedIds.size > 0 && !isDeepStrictEqual(this.normalized, result.normalized))
        this.isOutdated = true;
      this.normalized = result.normalized;
      // The result may be older than such a notification.
      if (result.entities.some(({ id }) => running.noticedIds.has(id))) this.isOutdated = true;
      return {
        entities: entitiesOf<E>(result, syncing).slice(0, shownCount),
        hasMore: result.entities.length > shownCount || result.next !== null,
        position: result.session,
        region: result.region,
        syncing,
      };
    } catch (error) {
      if (!canContinueAfter(error)) throw error;
      this.isOutdated = true;
      this.startedMillis =
        this.clock.monotonicMillis() + (control && error !== cancelled ? retryPauseMillis : 0);
      return undefined;
    } finally {
      this.running = undefined;
    }
  }

  private async findRows(region: RegionClient, cancel: AbortSignal): Promise<FoundRows> {
    const { limit } = this;
    const filter = this.control?.filter;
    if (!filter) return { ...(await this.readPage(region, limit + 1, undefined, cancel)), shownCount: limit };
    // By id: a row that moves between two requests is on both pages.
    const rows = new Map<string, api.QueryPage['entities'][number]>();
    let bytes = 0;
    let after: string | undefined;
    for (let size = 2 * (limit + 1); ; size *= pageGrowth) {
      const { result, syncing } = await this.readPage(region, size, after, cancel);
      const found = (shownCount: number): FoundRows => ({
        result: { ...result, entities: [...rows.values()], next: null },
        syncing,
        shownCount,
      });
      const unknown = result.entities.filter(({ id }) => !rows.has(id));
      for (const row of await filter(unknown, limit + 1 - rows.size)) {
        rows.set(row.id, row);
        if (rows.size > limit || bytes >= pageBytesMax) return found(rows.size - 1);
        bytes += JSON.stringify(row).length;
      }
      if (result.next === null) return found(rows.size);
      after = result.next;
    }
  }

  private readPage(
    { region: onlyRegion }: RegionClient,
    size: number,
    after: string | undefined,
    cancel: AbortSignal,
  ) {
    const { context, type, control } = this;
    const page = { limit: Math.min(pageSizeMax, size), ...(after !== undefined && { after }) };
    const send = () =>
      context.read(type, { onlyRegion, isRetriedByCaller: control !== undefined }, (region, call) =>
        this.request(region, call, page, cancel),
      );
    return control ? control.inTurn(send) : send();
  }

  /**
   * One attempt. Those that the session retries keep the interval too.
   *
   * @throws `cancelled` after `cancel`: `NoResponse` would count as a failure of the region
   */
  private async request(
    region: RegionClient,
    call: CallOptions,
    page: Pick<api.EntityQuery, 'limit' | 'after'>,
    cancel: AbortSignal,
  ): Promise<api.QueryPage> {
    const { type, query } = this;
    const signal = AbortSignal.any([cancel, ...(call.signal ? [call.signal] : [])]);
    try {
      cancel.throwIfAborted();
      const wait = this.startedMillis === -Infinity ? {} : { maxWaitMillis: waitMillisMax, failsFast: true };
      const { failover } = this.context;
      while (page.after === undefined && this.millisLeftOf(queryIntervalMillis) > 0 && !failover.isClosed)
        await failover.sleep(this.millisLeftOf(queryIntervalMillis));
      this.startedMillis = this.clock.monotonicMillis();
      if (query.range !== undefined && this.orderBy === undefined) {
        const described = (await this.parent.client.types.ask(region, signal)).find(
          ({ name }) => name === type,
        );
        this.orderBy = described?.indexes[query.index]?.orderBy ?? undefined;
      }
      return await sendQuery(region, type, { ...query, ...page }, { ...call, ...wait, signal });
    } catch (error) {
      throw cancel.aborted ? cancelled : error;
    }
  }
}

/**
 * True if the list can go on after the error. After `session_lost_writes`, it continues without the lost
 * writes. The session that it came from still gets that error.
 */
function canContinueAfter(error: unknown): boolean {
  if (error === cancelled) return true;
  return error instanceof AtollError && (error.retryable || error.code === 'session_lost_writes');
}

/** The region and the position do not count. */
function isSame<E>(a: ListSnapshot<E>, b: ListSnapshot<E>): boolean {
  const contentOf = ({ entities, hasMore, syncing }: ListSnapshot<E>) => ({
    entities: entities.map(({ id, value, version, conflicts }) => ({ id, value, version, conflicts })),
    hasMore,
    syncing,
  });
  return isDeepStrictEqual(contentOf(a), contentOf(b));
}

function checkedCount(name: string, count: number): number {
  if (Number.isInteger(count) && count >= 1 && count <= pageSizeMax) return count;
  const detail = `${name} of a live list must be a whole number from 1 to ${pageSizeMax}, not ${describeArgument(count)}`;
  throw new AtollError('invalid_request', detail, { retryable: false });
}
