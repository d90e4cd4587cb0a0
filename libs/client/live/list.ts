import type { EntityRef, JsonObject } from '@atoll/api/types.js';
import type { Entity, Tab } from './entity.js';
import { Observable } from './observable.js';
import type { Watcher } from './stream.js';
import type { LiveState, Row, RowsSnapshot } from './types.js';
import { covers } from './values.js';
import type { ListQuery, ListResult, ListRow, WatchEvent } from './wire.js';

/** Those of a region's query. */
const limitDefault = 100;
const limitMax = 1_000;

/** The result of a query, as the stream sends it. */
export class List implements Watcher {
  readonly snapshots = new Observable(() => this.#snapshot());
  result: ListResult | undefined;
  #denied: string | undefined;
  /** True if `result` is from the stream, for the present limit. */
  #isCurrent = false;
  readonly #firstLimit: number;

  /** @param entityOf returns the entity if the tab has it in memory */
  constructor(
    private readonly tab: Tab,
    public watched: ListQuery,
    private readonly entityOf: (entity: EntityRef) => Entity | undefined,
  ) {
    this.#firstLimit = watched.limit ?? limitDefault;
  }

  get isObserved(): boolean {
    return this.snapshots.isObserved;
  }

  get isIdle(): boolean {
    return !this.isObserved;
  }

  get state(): LiveState {
    return this.snapshots.current().state;
  }

  loadMore(): void {
    const limit = Math.min(limitMax, (this.watched.limit ?? limitDefault) + this.#firstLimit);
    if (limit === this.watched.limit) return;
    this.watched = { ...this.watched, limit };
    this.#isCurrent = false;
    this.tab.update();
  }

  receive(event: WatchEvent): void {
    this.result = 'rows' in event ? event : undefined;
    this.#denied = 'denied' in event ? event.denied : undefined;
    this.#isCurrent = true;
    // The region of the list may never get the version of such an object.
    for (const row of this.result?.rows ?? []) {
      const entity = this.#objectOf(row);
      if (entity?.pending === 0) entity.ask();
    }
  }

  leave(): void {
    this.#isCurrent = false;
  }

  /** After `clear` or `close`. */
  forget(): void {
    this.result = this.#denied = undefined;
  }

  /** The live object, if it has to replace the row: the row may contain its pending changes already, or be missing its saved ones. */
  #objectOf({ id, seen }: ListRow): Entity | undefined {
    const entity = this.entityOf({ type: this.watched.type, id });
    if (entity?.record.value === undefined) return undefined;
    return entity.pending > 0 || !covers(seen, entity.record.seen) ? entity : undefined;
  }

  #snapshot(): RowsSnapshot<JsonObject> {
    const denied = this.#denied;
    const { tab, result } = this;
    let isFresh = this.#isCurrent && tab.stream.isFresh;
    const rows = (result?.rows ?? []).flatMap((row): Row<JsonObject>[] => {
      const entity = this.#objectOf(row);
      if (entity === undefined)
        return [{ id: row.id, value: row.value, pending: 0, conflicts: row.conflicts }];
      isFresh = false;
      const { value, pending, record } = entity;
      return value ? [{ id: row.id, value, pending, conflicts: record.conflicts }] : [];
    });
    const own = result === undefined ? 'loading' : isFresh ? 'fresh' : 'syncing';
    const state = denied === undefined ? (tab.problem ?? own) : 'denied';
    return { rows, hasMore: result?.hasMore ?? false, state, reason: denied };
  }
}
