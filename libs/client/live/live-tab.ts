import type { EntityRef, FieldOperation, Seen } from '@atoll/api/types.js';
import { invalidRequest } from '../errors.js';
import { Entity } from './entity/entity.js';
import { isDisposable, keyOf, type Addition, type EntityRecord, type TextSync } from './entity/record.js';
import type { Environment } from './environment.js';
import { List } from './list.js';
import { Observable } from './observable.js';
import type { StreamProblem } from './stream/stream-state.js';
import { Stream } from './stream/stream.js';
import { initialTabState, nextTabState } from './tab-state.js';
import type { Tab } from './tab.js';
import { backoffMillis } from './timer.js';
import type { LiveState, TabSnapshot } from './types.js';
import { covers, isEqual } from './values.js';
import type { FieldDescriptions, ListQuery, ListRow } from './wire.js';

const recordsMax = 1_000;
/** The limit on entities in memory. Rendering a full list must not replace the objects of its own rows. */
const entitiesMax = 2_000;
const listsMax = 200;
/** Further requests would wait for a connection until their time is over. */
const requestsMax = 16;

/** The live objects and lists of one user in one tab. It decides when the stream is open, and which requests start. */
export class LiveTab implements Tab {
  readonly snapshots = new Observable(() => this.snapshot());
  readonly stream: Stream;
  textSync: TextSync | undefined;
  private state = initialTabState;
  private readonly started: Promise<void>;
  private readonly stopListening: () => void;
  /** By key. An entity moves to the end when it sends a request, so all entities get their turn. */
  private readonly entities = new Map<string, Entity>();
  private readonly lists = new Map<string, List>();
  private readonly descriptions = new Map<string, FieldDescriptions>();
  /** For each stored record, when it was written; `Infinity` if it must not be deleted. */
  private readonly usedMillis = new Map<string, number>();
  private hasStoreFailed = false;
  private isScheduled = false;

  constructor(
    readonly environment: Environment,
    readonly user: string,
  ) {
    this.stream = new Stream({
      environment,
      user,
      onHeartbeat: () => this.entities.forEach((entity) => entity.onHeartbeat()),
      onChange: () => this.update(),
    });
    this.stopListening = environment.listen(
      (message) =>
        'isCleared' in message ? this.dropMemory() : this.entity(message.changed).onWriteOfOtherTab(),
      () => this.onWake(),
    );
    this.started = this.start();
  }

  get generation(): number {
    return this.state.generation;
  }

  get problem(): StreamProblem | undefined {
    if (this.state.name === 'cleared' || this.stream.problem === 'denied') return 'denied';
    return this.state.name === 'closed' || !this.environment.isVisible() ? 'offline' : this.stream.problem;
  }

  entity({ type, id }: EntityRef): Entity {
    const create = (): Entity => new Entity(this, { type, id });
    return cached(this.entities, keyOf({ type, id }), entitiesMax, create);
  }

  list(query: ListQuery): List {
    const create = (): List => new List(this, query, (entity) => this.entities.get(keyOf(entity)));
    return cached(this.lists, JSON.stringify(query), listsMax, create);
  }

  /**
   * Called before each subscription, change and `saved`.
   *
   * @throws AtollError `invalid_request` after `close`
   */
  resume(): void {
    if (this.state.name === 'closed') throw invalidRequest('close() was called; call connectLive() again');
    this.state = nextTabState(this.state, 'used');
  }

  subscribe(snapshots: Observable<unknown>, listener: () => void): () => void {
    this.resume();
    const stop = snapshots.listen(listener);
    this.schedule();
    return () => {
      stop();
      this.schedule();
    };
  }

  async saved(): Promise<void> {
    this.resume();
    await this.started;
    const unsaved = [...this.entities.values()].filter((entity) => !entity.isIdle);
    await Promise.all(unsaved.map((entity) => entity.saved()));
  }

  async clear(): Promise<void> {
    this.resume();
    this.dropMemory();
    await this.environment.store.clear().finally(() => {
      if (this.state.name !== 'closed') this.environment.broadcast({ isCleared: true });
    });
  }

  close(): void {
    this.state = nextTabState(this.state, 'closed');
    this.stream.restart();
    // The last changes are still on their way to the store.
    void this.settled().then(() => {
      this.dropMemory();
      this.stopListening();
    });
  }

  lookUp({ type, id }: EntityRef, operations?: readonly FieldOperation[]): Pick<Addition, 'fields' | 'row'> {
    let fields = this.descriptions.get(type);
    let row: ListRow | undefined;
    for (const { watched, result, isObserved } of this.lists.values()) {
      if (watched.type !== type || result === undefined) continue;
      if (isObserved || !fields) fields = result.fields;
      const { select } = watched;
      if (select && !operations?.every(({ field }) => select.includes(field))) continue;
      const found = result.rows.find((one) => one.id === id);
      if (found && isObserved) return { fields, row: found };
      // The user has also seen the rows of an earlier screen.
      if (found && covers(found.seen, row?.seen ?? {})) row = found;
    }
    return { fields, row };
  }

  onErased(entity: EntityRef, erased: Seen): void {
    this.entity(entity).onErased(erased);
  }

  refreshStored(entity: EntityRef): void {
    if (this.usedMillis.has(keyOf(entity))) this.entity(entity).refresh();
  }

  onStored(key: string, record: EntityRecord | undefined): void {
    this.hasStoreFailed = false;
    const isNew = !this.usedMillis.has(key);
    this.noteStored(key, record);
    if (isNew && record) this.evict();
  }

  onStoreFailed(error: unknown): void {
    this.hasStoreFailed = true;
    this.environment.report(error);
    this.update();
  }

  update(): void {
    const entities = [...this.entities.values()].filter(({ isObserved }) => isObserved);
    const texts = entities.flatMap(({ textReaders }) => [...textReaders]);
    for (const { snapshots } of [...entities, ...texts, ...this.lists.values(), this])
      snapshots.publish((error) => this.environment.report(error));
    this.schedule();
  }

  /** Finds the records with changes to send, rejections to show, or an erasure that lists must respect. */
  private async start(attempt = 1): Promise<void> {
    try {
      const records = await this.environment.store.readAll();
      // After `clear` or `close`, the tab must not load them.
      for (const record of this.generation === 0 ? records : []) {
        this.noteStored(keyOf(record), record);
        if (!isDisposable(record) || !isEqual(record.erasures, {})) this.entity(record).local.reload();
      }
    } catch (error) {
      this.onStoreFailed(error);
      const pauseMillis = backoffMillis(attempt, this.environment.random());
      if (this.generation === 0) this.environment.after(pauseMillis, () => void this.start(attempt + 1));
    }
    await this.settled();
    this.state = nextTabState(this.state, 'records-read');
    this.update();
  }

  private settled(): Promise<unknown> {
    return Promise.all([...this.entities.values()].map((entity) => entity.local.settled()));
  }

  private dropMemory(): void {
    this.state = nextTabState(this.state, 'memory-dropped');
    this.usedMillis.clear();
    this.stream.restart();
    for (const one of [...this.entities.values(), ...this.lists.values()]) one.dropMemory();
    this.update();
  }

  private onWake(): void {
    this.stream.restart();
    for (const entity of this.entities.values()) entity.onWake();
    this.update();
  }

  /** Runs `startRequests` once for all updates of a task. */
  private schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    void Promise.resolve().then(() => {
      this.isScheduled = false;
      this.startRequests();
    });
  }

  private startRequests(): void {
    const { entities, stream, state } = this;
    if (state.name === 'cleared' || state.name === 'closed') return stream.stop();
    const due = [...entities.values()].filter((entity) => entity.isDue);
    const watchers = this.watchers();
    const isObserved = watchers.length > 0 || this.snapshots.isObserved;
    const needsHeartbeat = due.length > 0 && !stream.maySend;
    // HTTP/1.1 has six connections for all tabs. So a hidden tab closes its stream as soon as it has a heartbeat.
    if (isObserved && this.environment.isVisible()) stream.follow(watchers);
    else if (needsHeartbeat) stream.follow([]);
    else stream.stop();
    if (!stream.maySend) return;
    const running = [...entities.values()].filter(({ isSending }) => isSending).length;
    for (const entity of due.slice(0, Math.max(0, requestsMax - running))) {
      const key = keyOf(entity.watched);
      entities.delete(key);
      entities.set(key, entity);
      void entity.send();
    }
  }

  /** Sorted by key. Requests reorder `entities`, and another order would open a new connection. */
  private watchers(): readonly (Entity | List)[] {
    return [...this.entities, ...this.lists]
      .filter(([, { isObserved }]) => isObserved)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([, watcher]) => watcher);
  }

  private noteStored(key: string, record: EntityRecord | undefined): void {
    if (record === undefined) this.usedMillis.delete(key);
    else this.usedMillis.set(key, isDisposable(record) ? record.usedMillis : Infinity);
    if (record?.fields) this.descriptions.set(record.type, record.fields);
  }

  /** Deletes the oldest records above the limit, except those that this tab uses. */
  private evict(): void {
    const excess = this.usedMillis.size - recordsMax;
    if (excess <= 0) return;
    const oldest = [...this.usedMillis]
      .filter(([key, millis]) => millis < Infinity && this.entities.get(key)?.isIdle !== false)
      .sort(([, a], [, b]) => a - b);
    for (const [key] of oldest.slice(0, excess)) {
      this.usedMillis.delete(key);
      this.entities.delete(key);
      this.environment.store
        .update(key, (record) => (record && isDisposable(record) ? undefined : record))
        .catch((error: unknown) => this.onStoreFailed(error));
    }
  }

  private shownState(pending: number): LiveState {
    if (this.problem) return this.problem;
    if (this.state.name === 'starting') return 'loading';
    const isWaiting = this.watchers().some(({ state }) => state === 'loading' || state === 'syncing');
    return pending > 0 || isWaiting ? 'syncing' : 'fresh';
  }

  private snapshot(): TabSnapshot {
    const entities = [...this.entities.values()];
    const pending = entities.reduce((sum, entity) => sum + entity.view.pending, 0);
    const rejecting = entities.filter(({ view }) => view.rejections.length > 0);
    return {
      state: this.shownState(pending),
      pending,
      rejections: rejecting
        .sort((a, b) => (keyOf(a.watched) < keyOf(b.watched) ? -1 : 1))
        .flatMap(({ view }) => view.rejections),
      isDurable:
        this.environment.store.isDurable() &&
        !this.hasStoreFailed &&
        entities.every(({ local }) => local.isDurable),
    };
  }
}

/** The entry of a key. A new one replaces the first idle one above the limit. */
function cached<T extends Entity | List>(
  entries: Map<string, T>,
  key: string,
  sizeMax: number,
  create: () => T,
): T {
  const known = entries.get(key);
  if (known !== undefined) return known;
  for (const [other, entry] of entries) {
    if (entries.size < sizeMax) break;
    if (entry.isIdle) entries.delete(other);
  }
  const entry = create();
  entries.set(key, entry);
  return entry;
}
