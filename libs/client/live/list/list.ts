import type { JsonObject } from '@atoll/api/types.js';
import { isPending } from '../entity/change.js';
import type { Entity } from '../entity/entity.js';
import { shownValue } from '../entity/record.js';
import { behindMillisMax } from '../entity/round.js';
import { createObservable } from '../observable.js';
import type { Watcher, WatcherEvent } from '../stream/watch-connection.js';
import type { Tab } from '../tab.js';
import type { LiveState, Row, RowsSnapshot } from '../types.js';
import { covers, isPurged } from '../values.js';
import type { IndexDescription, ListQuery, ListRow, ListUpdate } from '../wire.js';
import { initialListState, nextListState, type ListFact, type StoredList } from './list-state.js';
import { placeRows } from './place-rows.js';

/** What a list needs from its tab, besides `Tab`. */
export interface ListContext {
  readonly tab: Tab;
  /** Returns the entity if the tab has it in memory. */
  entityOf(type: string, id: string): Entity | undefined;
  /** The entities with a change that is pending, or was saved after this time of the service. */
  changedSince(type: string, serviceMillis: number): readonly Entity[];
  /** The index, if the schema file or any list describes it. */
  indexOf(query: ListQuery): IndexDescription | undefined;
  /** True if the tab knows that the row is erased, or that the user may not read it. */
  readonly isRevoked: (type: string, row: ListRow) => boolean;
  /** Called when the service has sent rows, or has rejected the query. */
  onResult(list: List): void;
}

interface ShownPage extends Pick<RowsSnapshot<JsonObject>, 'rows' | 'hasMore'> {
  /** The entities for which the rows differ from the result. */
  readonly ahead: readonly Entity[];
}

/** The same limits as for a query in a region. */
const limitDefault = 100;
const limitMax = 1_000;

/**
 * The result of a query, as the stream sends it, with the user's changes. list-state.ts draws its states.
 *
 * A row has a version, which shows whether it contains a change. A missing row has none: the result may be
 * older than the user's change, or another user may have changed the entity again. So a list counts as
 * complete up to a few seconds before its last heartbeat, and places the entities with later changes itself.
 */
export class List implements Watcher {
  readonly snapshots = createObservable(() => this.snapshot());
  watched: ListQuery;
  /** The result has the changes that were saved before this time of the service. */
  completeMillis = -Infinity;
  private listState = initialListState;
  private rowsById: ReadonlyMap<string, ListRow> = new Map();
  /** A snapshot is computed after each transaction of the tab, so unchanged rows must cost little. */
  private readonly completedRows = new WeakMap<ListRow, Row<JsonObject>>();
  private readonly selectedValues = new WeakMap<JsonObject, JsonObject>();
  private readonly tab: Tab;

  constructor(
    private readonly context: ListContext,
    readonly query: ListQuery,
  ) {
    this.tab = context.tab;
    this.watched = query;
    this.selectIndexFields();
  }

  get isObserved(): boolean {
    return this.snapshots.isObserved;
  }

  get isIdle(): boolean {
    return !this.isObserved;
  }

  get result(): ListUpdate | undefined {
    return this.listState.result;
  }

  get known(): string | undefined {
    return this.listState.result?.known;
  }

  /** The state that the user sees. */
  get state(): LiveState {
    return this.stateOf(() => this.page());
  }

  rowOf(id: string): ListRow | undefined {
    return this.rowsById.get(id);
  }

  loadMore(): void {
    const limit = Math.min(limitMax, this.limit + (this.query.limit ?? limitDefault));
    if (limit === this.limit) return;
    this.changeQuery({ limit });
    this.tab.update();
  }

  receive(event: WatcherEvent, isFirst: boolean): void {
    if ('denied' in event) this.step({ kind: 'denied', reason: event.denied });
    if ('rows' in event) this.receiveRows(event, isFirst);
    this.context.onResult(this);
  }

  /** Takes the result from the store, unless the list has a newer one. */
  restore({ result, completeMillis }: StoredList): void {
    const { name } = this.listState;
    // A running stream sends only its differences to the rows that the list has.
    const mayReplace = name === 'outdated' && (this.isIdle || this.tab.stream.problem !== undefined);
    if (name !== 'loading' && !(mayReplace && completeMillis > this.completeMillis)) return;
    this.completeMillis = completeMillis;
    this.step({ kind: 'restored', result });
    this.selectIndexFields();
  }

  /** Drops a row that the user must not see any more. The next stream sends it again if it is allowed. */
  revoke(id: string): void {
    const row = this.rowOf(id);
    if (!row || !this.context.isRevoked(this.query.type, row)) return;
    this.step({ kind: 'rows-revoked', isRevoked: (one) => one === row });
    this.changeQuery({});
  }

  onHeartbeat(): void {
    const { serviceMillis = -Infinity } = this.tab.stream;
    if (this.listState.name === 'current') this.completeMillis = serviceMillis - behindMillisMax;
  }

  onUnwatched(): void {
    this.step({ kind: 'unwatched' });
  }

  /** Called after `clear` or `close`. */
  dropMemory(): void {
    this.step({ kind: 'memory-dropped' });
  }

  private get limit(): number {
    return this.watched.limit ?? limitDefault;
  }

  /** Until the tab has read both its records and its lists, either alone would give wrong rows. */
  private get isStarting(): boolean {
    return this.tab.isStarting && this.listState.name !== 'current';
  }

  private get shownResult(): ListUpdate | undefined {
    const { result } = this;
    return result && this.tab.mayShow(this.query.type, result.fields) ? result : undefined;
  }

  private stateOf(page: () => ShownPage): LiveState {
    const { listState, tab } = this;
    if (listState.name === 'denied') return 'denied';
    if (this.isStarting) return 'loading';
    if (tab.problem) return tab.problem;
    if (!this.shownResult) return 'loading';
    if (listState.name === 'outdated' || !tab.stream.isFresh) return 'syncing';
    return page().ahead.length > 0 ? 'syncing' : 'fresh';
  }

  private receiveRows(update: ListUpdate, isFirst: boolean): void {
    const { tab, context } = this;
    const { type } = this.query;
    // A row that has left while no stream reported on it may have been erased, or be denied.
    const mayHaveMissed = isFirst || this.listState.name === 'outdated';
    const earlier = mayHaveMissed ? (this.result?.rows ?? []) : [];
    tab.schema.onDescribed(type, update.fields);
    this.step({ kind: 'rows-received', update });
    this.onHeartbeat();
    this.selectIndexFields();
    for (const { id } of earlier) if (!this.rowOf(id)) tab.refreshStored({ type, id });
    for (const { id, erased } of [...update.rows, ...(update.erasedRows ?? [])])
      if (erased) tab.onErased({ type, id }, erased);
    for (const { id } of update.rows) {
      const entity = context.entityOf(type, id);
      if (entity?.view.record.status.name === 'denied') entity.refresh();
    }
    // The result is missing a saved version. The region that has this version may have failed, or another
    // user may have changed the entity again. A refresh finds that out.
    for (const entity of this.page().ahead) if (entity.view.pending === 0) entity.refresh();
  }

  /** Rows cannot be placed without the fields of the index. */
  private selectIndexFields(): void {
    const { select } = this.watched;
    const index = select && (this.result?.index ?? this.context.indexOf(this.query));
    if (!select || !index) return;
    const names = [...index.by, index.orderBy ?? []].flat().map(({ name }) => name);
    const missing = names.filter((name) => !select.includes(name));
    if (missing.length > 0) this.changeQuery({ select: [...select, ...new Set(missing)] });
  }

  /** The stream then opens a new connection. */
  private changeQuery(parts: Partial<ListQuery>): void {
    this.watched = { ...this.watched, ...parts };
    this.step({ kind: 'query-changed' });
  }

  private step(fact: ListFact): void {
    const before = this.result;
    this.listState = nextListState(this.listState, fact);
    if (this.result !== before) this.rowsById = new Map(this.result?.rows.map((row) => [row.id, row]));
  }

  /**
   * True if the list must show the entity instead of its row. The row may contain pending changes, or be
   * missing saved ones.
   */
  private isAheadOf({ view: { pending, record } }: Entity, row: ListRow | undefined): boolean {
    if (record.status.name === 'denied') return false;
    if (row === undefined) return true;
    if (pending > 0) return true;
    return record.value !== undefined && !covers(row.seen, record.seen) && !isPurged(record.seen, row.floor);
  }

  /** The entity with the user's changes; `undefined` if it is deleted, or if its value is unknown. */
  private rowFrom(entity: Entity, ownRow: ListRow | undefined): Row<JsonObject> | undefined {
    const { tab, context } = this;
    const { watched, view, shownValue: whole } = entity;
    const { id, type } = watched;
    const { pending, record } = view;
    const isLoaded = record.value !== undefined && whole !== undefined;
    // Otherwise a row is the base. It has selected fields, or has arrived after the change.
    const row = isLoaded ? undefined : (ownRow ?? tab.lookUp(watched, this.watched.select).row);
    if (row === undefined || context.isRevoked(type, { ...row, id }))
      return whole ? { id, value: whole, pending, conflicts: record.conflicts } : undefined;
    const changes = record.changes.filter(
      (change) => isPending(change) && (change.tries === 0 || covers(change.version ?? {}, row.seen)),
    );
    const described = tab.schema.complete(type, {
      value: row.value,
      fields: this.result?.fields ?? record.fields,
    });
    const value = shownValue({ ...record, ...described, changes });
    return value ? { id, value, pending, conflicts: row.conflicts } : undefined;
  }

  private page(): ShownPage {
    if (this.isStarting) return { rows: [], hasMore: false, ahead: [] };
    const { context, query, limit, shownResult: result } = this;
    const { type } = query;
    const rowOf = ({ watched }: Entity): ListRow | undefined => result && this.rowOf(watched.id);
    const entities = new Set(
      this.listState.name === 'denied' ? [] : context.changedSince(type, this.placesSinceMillis()),
    );
    const received: Row<JsonObject>[] = [];
    for (const row of result?.rows ?? []) {
      const entity = context.entityOf(type, row.id);
      if (entity) entities.add(entity);
      // A stream can still send a revoked row: its rule was asked earlier, or its region is behind.
      if (!entity || !context.isRevoked(type, row)) received.push(this.completed(row));
    }
    const changed = [...entities].filter((entity) => this.isAheadOf(entity, rowOf(entity)));
    const changedRows = new Map(changed.map((one) => [one.watched.id, this.rowFrom(one, rowOf(one))]));
    const page = { rows: received, hasMore: result?.hasMore ?? false };
    const { rows, hasMore } =
      changed.length === 0 ? page : placeRows(page, changedRows, query, context.indexOf(query));
    const shown = rows.slice(0, limit);
    const ids = new Set(changed.length === 0 ? [] : shown.map(({ id }) => id));
    const ahead = changed.filter((entity) => ids.has(entity.watched.id) || rowOf(entity));
    return { rows: shown, hasMore: hasMore || rows.length > limit, ahead };
  }

  private completed(row: ListRow): Row<JsonObject> {
    const known = this.completedRows.get(row);
    if (known) return known;
    const { value } = this.tab.schema.complete(this.query.type, {
      value: row.value,
      fields: this.result?.fields,
    });
    const completed = { id: row.id, value, pending: 0, conflicts: row.conflicts };
    this.completedRows.set(row, completed);
    return completed;
  }

  /** Without a result, an offline list shows all that the user has written. Online, the result comes soon. */
  private placesSinceMillis(): number {
    const { problem, serviceMillis = Infinity } = this.tab.stream;
    if (this.shownResult) return this.completeMillis;
    return problem ? -Infinity : serviceMillis - behindMillisMax;
  }

  private snapshot(): RowsSnapshot<JsonObject> {
    const { listState, selectedValues } = this;
    const { select } = this.query;
    const page = this.page();
    const selected = ({ value: whole, ...row }: Row<JsonObject>): Row<JsonObject> => {
      const value =
        selectedValues.get(whole) ??
        Object.fromEntries(Object.entries(whole).filter(([name]) => select?.includes(name)));
      selectedValues.set(whole, value);
      return { ...row, value };
    };
    return {
      rows: select ? page.rows.map(selected) : page.rows,
      hasMore: page.hasMore,
      isLoaded: !this.isStarting && this.shownResult !== undefined,
      state: this.stateOf(() => page),
      reason: listState.name === 'denied' ? listState.reason : undefined,
    };
  }
}
