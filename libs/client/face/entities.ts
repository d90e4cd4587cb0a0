import { commonVersion } from '@atoll/api/etag.js';
import type { Conflict as AnyConflict, ConflictSide, JsonObject, Moment } from '@atoll/api/types.js';
import type {
  EntityValue,
  IndexName,
  IndexWhere,
  SummedFields,
  TotalsIndexName,
  EntityEvent,
  EventInput,
  EntityUpdate,
  NewEntity,
} from '@atoll/schema';
import { withoutZoneName } from '@atoll/core/encoding/instants.js';
import { asSent } from '../features/query/may-match.js';
import { AtollError, invalidRequest } from '../base/errors.js';
import { isBlankPage, pagesOf } from '../failover/pages.js';
import { selectParameter } from '../region/region-calls.js';
import {
  conditionOfRestore,
  fieldsOfPastRestore,
  fitToRelease,
  restoreSide,
} from '../features/restore/restore-side.js';
import { unchangedFields } from '../features/restore/unchanged-fields.js';
import { hasRemoval } from '../session/removals.js';
import {
  checkedPurpose,
  checkWholeValues,
  encodeChange,
  explainRejection,
  isBasedOnSyncing,
  subjectOf,
  writtenOf,
  type Annotated,
  type AnyChange,
  type Basis,
  type Conditions,
  type Note,
  type Operations,
  type Purpose,
  type Restoring,
  type ReturnedFields,
  type Returning,
  type WaitOptions,
  type Written,
  type WrittenValue,
  type WrittenWith,
} from '../session/changes.js';
import { eraseAll, type EraseAllOptions } from '../features/erase-all.js';
import { followChanges } from '../feeds/follow-changes.js';
import { FollowedQuery, type LiveList } from '../features/query/followed-query.js';
import { checkedOptions, checkText, checkConditions } from '../base/check-arguments.js';
import {
  readIncluding,
  type AnyInclude,
  type Include,
  type Included,
  type Includes,
} from '../features/query/include.js';
import {
  queryIndex,
  selectionNames,
  type AnyQuery,
  type AnySelection,
  type QueryLoop,
  type QueryOptions,
  type QueryPage,
} from '../features/query/queries.js';
import {
  readTotals,
  type AnyTotalsQuery,
  type OneKey,
  type Total,
  type TotalOfEach,
  type TotalsOptions,
} from '../features/query/totals.js';
import {
  checkedPageOptions,
  readEntities,
  readInSession,
  readOf,
  readOptionNames,
  waitForSession,
  type Conflict,
  type ConflictFilter,
  type ConflictPage,
  type EntityPage,
  type Found,
  type HistoryPage,
  type LocalReadOptions,
  type Page,
  type PageOptions,
  type PointInTimeOptions,
  type Read,
  type ReadOptions,
} from '../session/reads.js';
import { rejectUndefined } from '../base/reject-undefined.js';
import { relist } from '../feeds/relist.js';
import type { WriteStep } from '../request/request-steps.js';
import type { AnyOf, FieldList, QueryArguments, Select, Selected } from '../base/selection.js';
import type { SessionContext } from '../session/session-context.js';
import { startDeadline } from '../session/start-deadline.js';
import { regionOfReservation } from '../features/stock/with-reservation.js';

type ChangeOptions<E, B = Basis> = Conditions<B> &
  WaitOptions &
  Note &
  Purpose &
  Restoring &
  Annotated<EventInput<E>>;
type CreateOptions<E> = WaitOptions & Note & Purpose & Annotated<EventInput<E>>;
type DeleteOptions<E> = Omit<Conditions, 'basedOn'> & WaitOptions & Note & Purpose & Annotated<EventInput<E>>;

interface RestoreOptions<E> extends WaitOptions, Note, Purpose, Annotated<EventInput<E>> {
  /** The read of the entity that the user saw. */
  readonly basedOn: Pick<Read<E>, 'value' | 'version'>;
  /**
   * The region that gets the write. By default, only the region of the delete brings back counters and texts,
   * so that they are not doubled. If that region is lost, choose another, and the same one for all users.
   */
  readonly region?: string;
}

/** The result of a write that brought back earlier values. */
export interface Restored extends Written {
  /** Fields that were not brought back, or only in part, such as bounded counters. */
  readonly left: readonly { readonly field: string; readonly reason: string }[];
}

interface FollowOptions {
  /**
   * The `position` of a change, a barrier, a `version` of the followed entity, or `beginning` for all changes
   * since the first. Default: what the session has seen.
   */
  readonly after?: string | undefined;
}

/**
 * A change that was applied, by whichever region made it. `value` is the latest one and may contain later
 * changes.
 */
export interface Changed<E> {
  readonly id: string;
  /** `null` after a delete. */
  readonly value: EntityValue<E> | null;
  readonly version: string;
  /** Fields that the change wrote. */
  readonly changedFields: readonly string[];
  /** The change is an erasure: delete your copies of the entity. */
  readonly erased?: true;
  /** The change is the delete of an entity that had expired. */
  readonly expired?: true;
  /** The named event of the write. An erasure removes it, and `metadata` too. */
  readonly event?: EntityEvent<E>;
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * The position in the feed. To resume after this change, pass it to `follow` as `after`, or to a session as
   * `token`.
   */
  readonly position: string;
}

type NoIncludes = Record<never, never>;

interface IdPrefix {
  /**
   * Only the ids that begin with it, such as `ada:`; `ada` also finds those of `adam`. An empty or
   * `undefined` one fails with `invalid_request`.
   */
  readonly prefix?: string;
}

interface PageSize {
  /** Entities per request: 1 to 1,000; default 100. */
  readonly pageSize?: number;
}

/** All entities of one type. `E` is its schema, and `All` has all types of the schema by name. */
export interface EntityApi<E, All = unknown> {
  /** Reads the entity. Its `value` is `null` if it does not exist. */
  read<const Names extends FieldList<E> = undefined, const With extends Includes<E, All> = NoIncludes>(
    id: string,
    options?: ReadOptions & Select<Names> & Include<E, With>,
  ): Promise<Read<Selected<E, Names>> & Included<E, All, With>>;
  /**
   * Reads any number of entities, in the order of the ids. It takes one request per 500, and more if their
   * values exceed 16 MiB. A later request can show a transaction that an earlier one did not.
   */
  readMany<const Names extends FieldList<E> = undefined, const With extends Includes<E, All> = NoIncludes>(
    ids: readonly string[],
    options?: ReadOptions & Select<Names> & Include<E, With>,
  ): Promise<readonly (Read<Selected<E, Names>> & Included<E, All, With>)[]>;
  /**
   * The entity as it was at a time, or before an event of its `history`. `value` is `null` if it did not
   * exist then.
   *
   * @throws AtollError `event_not_found`; `invalid_request` for a string in `at` that is not a time with a
   *   zone
   */
  readAt<const Names extends FieldList<E> = undefined>(
    id: string,
    options: PointInTimeOptions & Select<Names>,
  ): Promise<Read<Selected<E, Names>>>;
  /** A page of the entities that exist, in the order of their ids. The next page can come from any region. */
  list<const Names extends FieldList<E> = undefined, const With extends Includes<E, All> = NoIncludes>(
    options?: PageOptions & IdPrefix & Select<Names> & Include<E, With>,
  ): Promise<EntityPage<Selected<E, Names>, Included<E, All, With>>>;
  /**
   * All entities that exist, in the order of their ids, for `for await`. It reads the next page when the loop
   * needs it. The default level is `session`, also for `include`.
   *
   * @throws AtollError `not_caught_up` if the region is missing what the session has seen
   */
  listAll<const Names extends FieldList<E> = undefined, const With extends Includes<E, All> = NoIncludes>(
    options?: LocalReadOptions & IdPrefix & PageSize & Select<Names> & Include<E, With>,
  ): AsyncIterableIterator<Found<Selected<E, Names>> & Included<E, All, With>>;
  /**
   * A page of the entities that an index finds. The next page can come from any region. With a `filter`, an
   * `offset`, or more than 100 values in `in`, the call may take several requests, so the page is not a
   * consistent snapshot. If the indexed fields of an entity change between two pages, it can appear twice or
   * be missed.
   *
   * @throws AtollError `unknown_index`; `index_not_ready` if no reachable region has built the index in time;
   *   `too_large`
   */
  query<
    I extends IndexName<E>,
    Counts extends boolean = false,
    const Names extends FieldList<E> = undefined,
    const With extends Includes<E, All> = NoIncludes,
    Lists = undefined,
  >(
    index: I,
    ...query: QueryArguments<
      E,
      I,
      QueryOptions<E, Counts> & Select<Names> & Include<E, With> & { readonly in?: Lists }
    >
  ): Promise<QueryPage<Selected<E, Names>, Counts, Included<E, All, With>, Lists>>;
  /**
   * Like `listAll`, for the entities that an index finds. The writes of this session never make it visit an
   * entity twice. An entity whose indexed fields change before its visit can be missed. Entities that the
   * loop creates can be visited.
   *
   * @throws AtollError `too_large` after 100,000 entities, if a write of this session could cause a second
   *   visit
   */
  queryAll<
    I extends IndexName<E>,
    const Names extends FieldList<E> = undefined,
    const With extends Includes<E, All> = NoIncludes,
  >(
    index: I,
    ...query: QueryArguments<
      E,
      I,
      Pick<QueryOptions<E>, 'filter' | 'consistency' | 'maxWaitMillis'> &
        PageSize &
        Select<Names> &
        Include<E, With> & { readonly limit?: never }
    >
  ): AsyncIterableIterator<Found<Selected<E, Names>> & Included<E, All, With>>;
  totals<I extends TotalsIndexName<E>, Lists>(
    index: I,
    query: AnyOf<IndexWhere<E, I>> & { readonly in: Lists } & TotalsOptions,
  ): Promise<TotalOfEach<E, I, Lists>>;
  /**
   * The count and the sums of one key of an index with `totals`. Its cost does not grow with the count. With
   * `in`, it returns one total for each value, in that order, and takes one request per 100 values.
   *
   * @throws AtollError as `query`; `invalid_request` for a `range` or a `filter`
   */
  totals<I extends TotalsIndexName<E>>(index: I, ...query: OneKey<E, I>): Promise<Total<SummedFields<E, I>>>;
  /**
   * Yields the first page of a query, and yields it again whenever it changes, at most five times a second.
   * It throws only errors that are not `retryable`, and otherwise waits for a region. It supports neither
   * `filter` nor `include`.
   */
  followQuery<I extends IndexName<E>, const Names extends FieldList<E> = undefined>(
    index: I,
    ...query: QueryArguments<E, I, Select<Names>>
  ): LiveList<Selected<E, Names>>;
  /**
   * Creates the entity, or fails with `precondition_failed` if it exists. Two regions can both create an
   * entity of an eventual type. Equal values then count once, also the first units of a bounded counter, and
   * unequal ones record a conflict. For a strong type, only one succeeds. Of unequal values, a bounded or
   * grow-only counter keeps the larger, and a text keeps both. An `increment` of a `counter` or
   * `growOnlyCounter` always adds up, so write an initial value as a number.
   */
  create<const R extends ReturnedFields<E> = undefined>(
    id: string,
    fields: NewEntity<E>,
    options?: CreateOptions<E> & Returning<R>,
  ): Promise<WrittenWith<E, R>>;
  /**
   * Changes these fields atomically (`docs/guides/writing.md`). Creates the entity if it does not exist,
   * unless there is no field to write. Fails with `precondition_failed` if the entity was erased, or if it
   * was deleted and its type is `delete-wins`.
   */
  update<B extends Basis | undefined = undefined, const R extends ReturnedFields<E> = undefined>(
    id: string,
    fields: EntityUpdate<E, NoInfer<B>>,
    options?: ChangeOptions<E, B> & Returning<R>,
  ): Promise<WrittenWith<E, R>>;
  /** Like `update`, but takes a list of operations of the HTTP API, which are applied in order. */
  change<const R extends ReturnedFields<E> = undefined>(
    id: string,
    operations: Operations<E>,
    options?: ChangeOptions<E> & Returning<R>,
  ): Promise<WrittenWith<E, R>>;
  /**
   * Deletes the entity. Its history stays. `onDelete` of the type decides the effect of concurrent changes.
   */
  delete(id: string, options?: DeleteOptions<E>): Promise<Written>;
  /**
   * Erases each entity whose id begins with `prefix`, with its history (`docs/operating/erasure.md`). That
   * includes deleted entities, unless their last write is an erasure. It resolves only when every region of
   * the deployment has the erasures, and can be repeated after a failure. It needs the permission `erase`.
   *
   * @returns the number of entities that this call has erased. A lost response can make it lower
   * @throws AtollError `not_converged` after the client's `timeoutMillis`, for example while a region is away
   */
  eraseAll(options: EraseAllOptions): Promise<number>;
  follow(...wholeType: [] | [id: undefined, options: FollowOptions]): AsyncIterableIterator<Changed<E>>;
  /**
   * Yields the changes of one entity or of the whole type, at least once each. It starts after what the
   * session has seen, or now in a new session. If a region fails, it continues in another without a gap. For
   * the whole type, write `follow()` or `follow(undefined, { after })`. An id that may be `undefined` does
   * not compile.
   *
   * Changes of different entities can arrive in any order, unless they are causal writes. After
   * `position_expired`, it reads the entities, and continues from there. If a feed of the whole type would
   * miss the delete of a purged entity, it throws that error: discard your copy, and follow after
   * `beginning`. A lost write, a repair and a changed `default` have no notification.
   */
  follow(id: string, options?: FollowOptions): AsyncIterableIterator<Changed<E>>;
  /**
   * A page of the events of an entity, newest first. Each region has its own order, so all pages come from
   * the region of the first.
   *
   * @throws AtollError `page_of_other_region` if that region is down: start again without `after`
   */
  history(id: string, options?: PageOptions): Promise<HistoryPage<E>>;
  /**
   * A page of the conflicts of the type, by entity. The call reads until it finds one, or fails with
   * `deadline_exceeded` after the client's `timeoutMillis`. A page can be short although it has a `next`. The
   * next page can come from any region.
   */
  conflicts(options?: ConflictFilter<E> & PageOptions): Promise<ConflictPage<E>>;
  /**
   * Brings back one of the `sides` of a conflict, with an ordinary change or delete. Get the conflict from
   * `conflicts({ id })`, because only that call returns the values that a delete removed.
   *
   * The result lists in `left` the fields that it cannot restore, such as bounded counters, and those that
   * the region does not declare.
   *
   * - A side of a text replaces the whole text, including the other side's edits. Its `value` can be `null`
   *   after compaction, or beyond 5,000 events. It then cannot be restored.
   * - The lost side of a counter sets that number, without the later increments. The kept side only resolves
   *   the conflict.
   * - After a delete and a concurrent edit, restore the entity before any other write. Later, or after
   *   compaction, only the concurrent edit comes back. A point-in-time read may still have the rest.
   *
   * @throws AtollError `precondition_failed` if another write has come first; `invalid_request` if no
   *   operation can write the side again
   */
  restore(conflict: Conflict<E>, side: ConflictSide, options: RestoreOptions<E>): Promise<Restored>;
}

const conflictFilterNames = ['id', 'state', 'field', 'decision'] satisfies (keyof ConflictFilter<unknown>)[];
const noOptions = {};
const readNames = [...readOptionNames, 'select'];

/**
 * The entities of all pages. A loop without entities could not show `syncing`, so the default level is
 * `session`.
 *
 * @throws AtollError `invalid_request` for an option of a single page
 */
async function* allEntities<Entity>(
  given: unknown,
  readPage: (options: object) => Promise<Pick<Page, 'next'> & { readonly entities: readonly Entity[] }>,
): AsyncGenerator<Entity> {
  const {
    pageSize: limit,
    consistency = 'session',
    ...options
  } = checkedOptions(given as PageSize & LocalReadOptions);
  const wrong = ['limit', 'after', 'offset', 'count'].find(
    (name) => Reflect.get(options, name) !== undefined,
  );
  if (wrong)
    throw invalidRequest(
      `${wrong}: a loop over all entities has no such option; \`pageSize\` sets the size of its pages`,
    );
  for await (const { entities } of pagesOf((after) => readPage({ ...options, consistency, limit, after })))
    yield* entities;
}

export class Entities<E> implements EntityApi<E> {
  /** @param warnings `null` for the client's own reads, which decide no loop of the application */
  constructor(
    private readonly context: SessionContext,
    private readonly type: string,
    private readonly warnings = context.warnings ?? null,
  ) {
    // A feed or a list of conflicts without a type has all types.
    checkText('type', type);
  }

  read<Result>(id: string, options: unknown = {}): Promise<Result> {
    const { context, type } = this;
    const readOne = async (given: AnyInclude): Promise<Read<E>> => {
      const options = checkedOptions(given, readNames);
      const { select } = options;
      const { result, syncing } = await context.read(type, options, (region, call) =>
        region.read({ type, id }, select === undefined ? call : { ...call, select }),
      );
      context.seenOf(type).noteRead(result, select);
      return readOf<E>(result, { region: result.region, syncing });
    };
    return readIncluding(context, type, options as AnyInclude, readOne, (read) => [read]) as Promise<Result>;
  }

  readMany<Result>(ids: readonly string[], options: unknown = {}): Promise<Result> {
    const { context, type } = this;
    this.warnings?.noteReadOfMany();
    const readAll = async (given: AnyInclude) =>
      readEntities(context, type, ids, checkedOptions(given, readNames));
    return readIncluding(context, type, options as AnyInclude, readAll, (reads) => reads) as Promise<Result>;
  }

  async readAt<Names extends FieldList<E>>(
    id: string,
    given: PointInTimeOptions & Select<Names>,
  ): Promise<Read<Selected<E, Names>>> {
    const { at, before, select, ...options } = checkedOptions(given, [...readNames, 'at', 'before']);
    const { context, type } = this;
    // `toJSON` of an invalid date is null, which the region rejects with a typed error.
    const time = asSent(at);
    const moment = { at: typeof time === 'string' ? withoutZoneName(time) : time, before } as Moment;
    const { result, syncing } = await context.read(type, options, (region, call) =>
      region.readAt({ type, id }, moment, { ...call, select }),
    );
    return readOf(result, { region: result.region, syncing });
  }

  list<Result>(options: unknown = {}): Promise<Result> {
    const given = options as PageOptions & AnyInclude;
    const page = readIncluding(
      this.context,
      this.type,
      given,
      (rest) => this.readList(rest),
      ({ entities }) => entities,
    );
    return page as Promise<Result>;
  }

  listAll<Entity>(options: unknown = {}): AsyncIterableIterator<Entity> {
    return allEntities(options, (page) => this.list(page));
  }

  private async readList(
    given: PageOptions & IdPrefix & Select<readonly string[] | undefined>,
  ): Promise<EntityPage<E>> {
    const { after, limit, prefix, select, ...options } = checkedPageOptions(given, ['prefix', 'select']);
    if ('prefix' in given) checkText('prefix', prefix);
    const { context, type } = this;
    const { result, source } = await readInSession(
      context,
      type,
      options,
      (region, call) =>
        region.list(
          type,
          { after: after ?? undefined, limit, prefix, select: selectParameter(select) },
          call,
        ),
      ({ entities }) => entities.map(({ id }) => id),
    );
    this.warnings?.noteList();
    if (prefix === undefined) context.seenOf(type).noteList(after ?? undefined, result, select);
    else context.seenOf(type).notePage(result, select);
    const entities = result.entities.map((entity) => readOf<E>(entity, source) as Found<E>);
    return { entities, next: result.next, ...source };
  }

  async *queryAll<Entity>(index: string, query: unknown = {}): AsyncIterableIterator<Entity> {
    const { scans } = this.context;
    const loop = { scan: scans.open(this.type) };
    try {
      yield* allEntities<Entity>(query, (page) => this.query(index, page, loop));
    } finally {
      scans.close(loop.scan);
    }
  }

  query<Result>(index: string, query: unknown = {}, loop?: QueryLoop): Promise<Result> {
    const { context, type } = this;
    this.warnings?.noteList();
    const read = async (given: AnyQuery) => queryIndex<E>(context, { type, index }, given, loop);
    const given = query as AnyQuery & AnyInclude;
    return readIncluding(context, type, given, read, ({ entities }) => entities) as Promise<Result>;
  }

  totals<Result>(index: string, query: unknown = {}): Promise<Result> {
    return readTotals(this.context, { type: this.type, index }, query as AnyTotalsQuery) as Promise<Result>;
  }

  followQuery<Shown>(index: string, query: unknown = {}): LiveList<Shown> {
    const {
      where,
      in: lists,
      range,
      order,
      limit,
      select,
    } = checkedOptions(query as AnySelection, selectionNames);
    rejectUndefined({ where, in: lists, range });
    return new FollowedQuery(this.context, this.type, {
      index,
      where,
      in: lists,
      range,
      order,
      limit,
      select,
    });
  }

  create<R extends ReturnedFields<E>>(
    id: string,
    fields: NewEntity<E>,
    options: CreateOptions<E> & Returning<R> = noOptions,
  ): Promise<WrittenWith<E, R>> {
    return this.writeReturning(options, { type: this.type, id, create: fields });
  }

  update<R extends ReturnedFields<E>>(
    id: string,
    fields: unknown,
    options: ChangeOptions<E, Basis | undefined> & Returning<R> = noOptions,
  ): Promise<WrittenWith<E, R>> {
    return this.writeReturning(options, { type: this.type, id, update: fields });
  }

  change<R extends ReturnedFields<E>>(
    id: string,
    operations: Operations<E>,
    options: ChangeOptions<E> & Returning<R> = noOptions,
  ): Promise<WrittenWith<E, R>> {
    return this.writeReturning(options, { type: this.type, id, change: operations });
  }

  async delete(id: string, options: DeleteOptions<E> = {}): Promise<Written> {
    return this.write({ ...checkedOptions(options), type: this.type, id, delete: true });
  }

  eraseAll(options: EraseAllOptions): Promise<number> {
    return eraseAll(this.context, this.type, options);
  }

  follow(
    ...given: [id?: string | undefined, options?: FollowOptions | undefined]
  ): AsyncIterableIterator<Changed<E>> {
    const [id, options = {}] = given;
    const { after } = checkedOptions(options, ['after']);
    const isWholeType = given.length === 0 || (id === undefined && given[1] !== undefined);
    if (!isWholeType) checkText('id', id);
    if (after !== undefined) checkText('after', after);
    const { failover, tokens } = this.context;
    const { type } = this;
    const token = tokens.all;
    const seen = after === undefined ? this.context.seenOf(type).startOf(id, token) : undefined;
    const start = after ?? seen?.after;
    const isNew = (entity: Pick<Changed<E>, 'id' | 'version'>): boolean => {
      if (seen?.versions.get(entity.id) === entity.version) return false;
      // A region that is behind delivers an older version first. The version that was read is then needed
      // again.
      seen?.versions.delete(entity.id);
      return true;
    };
    const list = (ids: readonly string[] | undefined, expired = 'beginning', position?: string) =>
      relist(failover, { type, ids, isNew, expired, position }) as AsyncGenerator<Changed<E>, string>;
    return followChanges<Changed<E>>(failover, {
      begin: seen?.uncovered.length ? () => list(seen.uncovered, token, start) : undefined,
      recover: (expired = start) => list(id === undefined ? undefined : [id], expired),
      queryAfter: (position = start) => ({ type, id, after: position }),
      isNew,
      convert: (notification) => ({
        id: notification.id,
        value: notification.value as EntityValue<E> | null,
        version: notification.version,
        changedFields: notification.changedFields,
        ...(notification.erased && { erased: true }),
        ...(notification.expired && { expired: true }),
        ...(notification.event && { event: notification.event as EntityEvent<E> }),
        ...(notification.metadata && { metadata: notification.metadata }),
        position: notification.position,
      }),
    });
  }

  async history(id: string, given: PageOptions = {}): Promise<HistoryPage<E>> {
    const { after, limit, ...options } = checkedPageOptions(given);
    const { context, type } = this;
    const { result, source } = await readInSession(
      context,
      type,
      options,
      async (region, call) => {
        // Later pages have older entries of the same region.
        if (!after) await waitForSession(region, { type, id }, call);
        return region.history({ type, id }, { after: after ?? undefined, limit }, { signal: call.signal });
      },
      () => (after ? [] : [id]),
    );
    const { entries, next, compactedUntil } = result;
    return { entries: entries as HistoryPage<E>['entries'], next, compactedUntil, ...source };
  }

  async conflicts(query: ConflictFilter<E> & PageOptions = {}): Promise<ConflictPage<E>> {
    const { context, type } = this;
    const { id, state, field, decision, after, limit, ...options } = checkedPageOptions(
      query,
      conflictFilterNames,
    );
    for (const [name, value] of Object.entries({ id, field, decision }))
      if (name in query) checkText(name, value);
    const page = { type, id, state, field, decision, after: after ?? undefined, limit };
    const checkDeadline = startDeadline(
      context.failover,
      `conflicts of ${type}`,
      'give an `id`, or use a client with a longer timeout',
    );
    for (;;) {
      const { result, source } = await readInSession(
        context,
        type,
        options,
        async (region, call) => {
          await waitForSession(region, { type, id }, call);
          return region.conflicts(page, { signal: call.signal });
        },
        ({ conflicts }) => conflicts.map(({ entityId }) => entityId),
      );
      const { conflicts, skipped, next } = result;
      if (!isBlankPage(result))
        return { conflicts: conflicts as readonly Conflict<E>[], skipped, next, ...source };
      checkDeadline();
      page.after = next ?? undefined;
    }
  }

  async restore(conflict: Conflict<E>, side: ConflictSide, options: RestoreOptions<E>): Promise<Restored> {
    const { context, type } = this;
    const describeIn = async (onlyRegion?: string) => {
      const types = await context.client.types.fresh(onlyRegion);
      return types.find(({ name }) => name === type);
    };
    const description = await describeIn();
    if (description === undefined || conflict.type !== type)
      throw new AtollError('invalid_request', `expected a conflict of the type ${type}`, {
        retryable: false,
      });
    const { basedOn, region: named, ...rest } = checkedOptions(options);
    checkConditions({ basedOn });
    // Bookkeeping changes the version too. Only the region can tell it from a write, by If-Match.
    const version = commonVersion(basedOn.version, conflict.version ?? basedOn.version);
    const present = { value: basedOn.value as JsonObject | null, version };
    const whole = restoreSide(description, { ...(conflict as AnyConflict), version }, side, present);
    const region = 'reason' in whole ? undefined : (named ?? whole.region);
    if (region !== undefined && !context.failover.names.includes(region)) {
      const detail = `this restore must go to the region ${region}; add it to the client, or choose another with the option 'region'`;
      throw new AtollError('invalid_request', detail, { retryable: false });
    }
    const plan =
      'reason' in whole || region === undefined
        ? whole
        : fitToRelease(whole, region, await describeIn(region));
    if ('reason' in plan) throw new AtollError('invalid_request', plan.reason, { retryable: false });
    const change =
      plan.kind === 'delete'
        ? { delete: true }
        : { change: plan.operations, restoring: true, basedOn: { ...basedOn, version } };
    const write = { ...rest, ...change, type, id: conflict.entityId };
    const fields = fieldsOfPastRestore(conflict as AnyConflict, plan, present.value);
    const condition = fields
      ? { conditions: { unchanged: unchangedFields(present.value, fields, description.fields) } }
      : conditionOfRestore(conflict as AnyConflict, version);
    const given = { mutationId: plan.mutationId, region };
    const written = await ('ifMatch' in condition
      ? this.write({ ...write, ifUnchanged: present }, given)
      : this.write(write, { ...given, ...condition }));
    return { ...written, left: plan.left };
  }

  private writeReturning<R extends ReturnedFields<E>>(
    given: WaitOptions & Purpose & Returning<R>,
    change: AnyChange,
  ): Promise<WrittenWith<E, R>> {
    if (given === noOptions) return this.write(change) as Promise<WrittenWith<E, R>>;
    const withOptions = async () => {
      const { returning, ...options } = checkedOptions(given);
      return this.write({ ...options, ...change }, { returning });
    };
    return withOptions() as Promise<WrittenWith<E, R>>;
  }

  private async write(
    { consistency, acks, maxWaitMillis, purpose, ...change }: AnyChange & WaitOptions & Purpose,
    given: {
      readonly mutationId?: string | undefined;
      readonly region?: string | undefined;
      readonly conditions?: JsonObject | undefined;
      readonly returning?: ReturnedFields<E>;
    } = {},
  ): Promise<Written | WrittenValue<E>> {
    const { context } = this;
    const { note } = change;
    const encoded = encodeChange(change, context.isReceived);
    const { type, id, ifMatch, ifNoneMatch, kind, operations, observed, event, restoring, metadata } =
      encoded;
    const { region: onlyRegion, returning, conditions } = given;
    const entity = { type, id };
    const body = { kind, operations, observed, event, restoring, metadata, note, returning };
    const reservedIn = regionOfReservation(operations);
    const removes = () => hasRemoval(context.client, [encoded]);
    const sendNow = ({ mutationId, number }: Pick<WriteStep, 'mutationId' | 'number'>) =>
      context.write(
        [entity],
        { consistency, acks, maxWaitMillis, onlyRegion, reservedIn, number, removes },
        (region, call) =>
          region.change(entity, body, { ...call, mutationId, ifMatch, ifNoneMatch, conditions }),
      );
    const send: typeof sendNow = isBasedOnSyncing(change)
      ? async (step) => {
          const [rejection] = await checkWholeValues(context, [encoded]);
          if (rejection) throw rejection;
          return sendNow(step);
        }
      : sendNow;
    try {
      if (given.mutationId !== undefined) context.steps.checkUnnamedWrite();
      const region = onlyRegion ?? reservedIn;
      const write = {
        subject: subjectOf(encoded),
        changes: [encoded],
        purpose: checkedPurpose(purpose),
        region,
      };
      const result = await (given.mutationId === undefined
        ? context.steps.write(write, send)
        : send({ mutationId: given.mutationId }));
      const { entity: read, syncing } = result;
      if (read) context.seenOf(type).noteRead(read, Array.isArray(returning) ? returning : undefined);
      else context.seenOf(type).noteWrite({ id, version: result.version });
      if (!returning) return writtenOf(result);
      const value = read?.value as WrittenValue<E>['value'];
      return { ...writtenOf(result), value, version: (read ?? result).version, syncing };
    } catch (error) {
      throw explainRejection([change], error);
    }
  }
}
