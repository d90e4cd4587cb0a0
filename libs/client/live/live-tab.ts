import type { EntityRef, Seen } from '@atoll/api/types.js';
import { AtollError, invalidRequest } from '../base/errors.js';
import { createAppSchema } from './app-schema.js';
import { cached } from './cached.js';
import type { Change, Creation } from './entity/change.js';
import { creationOf, hasEnded, withAwaited } from './entity/creations.js';
import { createEntity, type Entity } from './entity/entity.js';
import { createJournal } from './entity/journal.js';
import {
  isDisposable,
  keyOf,
  withPendingOnly,
  type EntityRecord,
  type Known,
  type TextSync,
} from './entity/record.js';
import { StoredRecords } from './entity/stored-records.js';
import type { Environment, TabMessage } from './environment.js';
import type { List } from './list/list.js';
import { TabLists } from './list/tab-lists.js';
import { createObservable, type Observable } from './observable.js';
import type { StreamProblem } from './stream/stream-state.js';
import { createStream } from './stream/stream.js';
import { initialTabState, nextTabState } from './tab-state.js';
import type { Tab } from './tab.js';
import { backoffMillis } from './timer.js';
import type { LiveState, TabSnapshot } from './types.js';
import { covers, isEqual } from './values.js';
import type { ListQuery, DataOwner, TypeDescription } from './wire.js';

/** The limit on entities in memory. Rendering a full list must not replace the objects of its own rows. */
const entitiesMax = 2_000;
/** How long `clear` waits for pending changes. */
const clearWaitMillis = 3_000;
/** Further requests would wait for a connection until their time is over. */
const requestsMax = 16;
/**
 * The note of the deployment that the stored data belongs to. A user with several tenants can reach another
 * one through the same URL, and it must not get the pending changes.
 */
const deploymentKey = 'deployment';

/**
 * The live objects and lists of one user in one tab. It decides when the stream is open, and which requests
 * start.
 */
export interface LiveTab extends Tab {
  readonly snapshots: Observable<TabSnapshot>;
  textSync: TextSync | undefined;
  entity(entity: EntityRef): Entity;
  list(query: ListQuery): List;
  /**
   * Called before each subscription, change and `saved`.
   *
   * @throws AtollError `invalid_request` after `close`
   */
  resume(): void;
  subscribe(snapshots: Observable<unknown>, listener: () => void): () => void;
  saved(): Promise<void>;
  /** @throws AtollError `unavailable` if it has kept pending changes */
  clear(discards: boolean): Promise<void>;
  close(): void;
}

export function createLiveTab(
  environment: Environment,
  user: string,
  types: Readonly<Record<string, TypeDescription>>,
): LiveTab {
  const schema = createAppSchema(environment.notes, types);
  const journal = createJournal(environment);
  const snapshots = createObservable(snapshot);
  const stream = createStream({
    environment,
    owner,
    needsShapes: () => schema.needsShapes,
    onHeartbeat({ shapes, deployment }) {
      const bound = owner().deployment;
      // Another tab may have noted a deployment since this stream was opened.
      if (deployment !== undefined && deployment !== (bound ?? deployment)) return stream.onMisdirected();
      schema.onHeartbeat(shapes);
      if (deployment !== undefined && bound === undefined)
        unnotedDeployment = environment.notes.set(deploymentKey, deployment) ? undefined : deployment;
      for (const one of [...entities.values(), ...lists.byKey.values()]) one.onHeartbeat();
    },
    onChange: update,
  });
  let state = initialTabState;
  /**
   * The entities of this tab, by key. An entity moves to the end when it sends a request, so all entities get
   * their turn.
   */
  const entities = new Map<string, Entity>();
  const stored = new StoredRecords();
  /** Replaces the note if the browser cannot store it. */
  let unnotedDeployment: string | undefined;
  /** The creations that `start` has read from the store, until it has loaded their entities. */
  let loadingCreations: readonly Creation[] = [];
  let hasStoreFailed = false;
  let wasCutOff = false;
  let isScheduled = false;
  const tab: LiveTab = {
    environment,
    owner,
    snapshots,
    stream,
    schema,
    journal,
    textSync: undefined,
    entity: entityOf,
    list: (query) => lists.listOf(query),
    resume,
    subscribe,
    saved,
    clear,
    close,
    lookUp,
    mayShow: (type, fields) => schema.mayShow(type, fields, stream.problem === 'offline'),
    creations: () => [
      ...loadingCreations,
      ...[...entities.values()].flatMap(({ view }) => (view.pending > 0 && creationOf(view.record)) || []),
    ],
    mayHaveEnded,
    readEnded,
    onRevoked,
    onErased,
    refreshStored,
    onStored,
    onStoreFailed,
    update,
    get isStarting(): boolean {
      return state.name === 'starting';
    },
    get generation(): number {
      return state.generation;
    },
    get problem(): StreamProblem | undefined {
      if (state.name === 'cleared' || stream.problem === 'denied') return 'denied';
      return state.name === 'closed' || !environment.isVisible() ? 'offline' : stream.problem;
    },
  };
  const lists = new TabLists({
    tab,
    entityOf: (type, id) => entities.get(keyOf({ type, id })),
    changedSince,
  });
  const stopListening = environment.listen(onMessage, onWake, () => {
    for (const entity of entities.values()) if (!entity.isIdle) entity.local.reload();
  });
  const started = start();
  const takenOver = takeOverJournal();

  function owner(): DataOwner {
    const deployment = (environment.notes.get(deploymentKey) as string | undefined) ?? unnotedDeployment;
    return deployment === undefined ? { user } : { user, deployment };
  }

  function entityOf({ type, id }: EntityRef): Entity {
    const create = (): Entity => createEntity(tab, { type, id });
    return cached(entities, keyOf({ type, id }), entitiesMax, create);
  }

  function changedSince(type: string, serviceMillis: number): readonly Entity[] {
    for (const entity of stored.savedSince(type, serviceMillis))
      if (!entities.has(keyOf(entity))) entityOf(entity).local.reload();
    return [...entities.values()].filter(
      ({ watched, view: { pending, record } }) =>
        watched.type === type && (pending > 0 || (record.savedMillis ?? -Infinity) > serviceMillis),
    );
  }

  function resume(): void {
    if (state.name === 'closed') throw invalidRequest('close() was called; call connectLive() again');
    state = nextTabState(state, 'used');
  }

  function subscribe(snapshots: Observable<unknown>, listener: () => void): () => void {
    resume();
    const stop = snapshots.listen(listener);
    // Another tab may have stored the list, or the row of the entity.
    if (stream.problem) void lists.readStored();
    schedule();
    return () => {
      stop();
      schedule();
    };
  }

  async function saved(): Promise<void> {
    resume();
    await started;
    const unsaved = [...entities.values()].filter((entity) => !entity.isIdle);
    await Promise.all(unsaved.map((entity) => entity.saved()));
  }

  async function clear(discards: boolean): Promise<void> {
    resume();
    takeOverJournal();
    await new Promise<void>((resolve) => {
      const cancel = environment.after(clearWaitMillis, resolve);
      saved()
        .finally(cancel)
        .then(resolve, () => resolve());
    });
    const keepsPending = !discards;
    dropMemory(keepsPending);
    const kept = new Set([...entities].flatMap(([key, { view }]) => (view.pending > 0 ? key : [])));
    const keep = (record: EntityRecord): EntityRecord | undefined => {
      const pendingOnly = withPendingOnly(record);
      if (pendingOnly) kept.add(keyOf(record));
      return pendingOnly;
    };
    const { store, listStore } = environment;
    clearNotes(keepsPending);
    await Promise.all([store.clear(keepsPending ? keep : undefined), listStore.clear()]).finally(() => {
      if (state.name !== 'closed') environment.broadcast({ isCleared: true, keepsPending });
    });
    if (kept.size === 0) return forgetDeployment();
    const advice = 'wait for saved() and call clear() again, or call clear({ discard: true })';
    throw new AtollError('unavailable', `some changes are not saved, and were kept; ${advice}`, {
      retryable: true,
    });
  }

  function close(): void {
    state = nextTabState(state, 'closed');
    stream.restart();
    // The last changes are still on their way to the store.
    void settled().then(() => {
      dropMemory(false);
      stopListening();
    });
  }

  function lookUp(entity: EntityRef, names?: readonly string[]): Known {
    const { type } = entity;
    const { fields = stored.fieldsOf(type) ?? schema.fieldsOf(type), row } = lists.lookUp(entity, names);
    return { fields, row };
  }

  function mayHaveEnded(creation: Creation): boolean {
    const entity = entities.get(keyOf(creation));
    return entity === undefined || hasEnded(creation, entity.view.record);
  }

  async function readEnded(creations: readonly Creation[]): Promise<readonly string[]> {
    await Promise.all(creations.map((one) => entityOf(one).local.transact((record) => ({ record }))));
    return creations.filter(mayHaveEnded).map(({ changeId }) => changeId);
  }

  /** Adds the changes that other tabs had not stored when they ended. */
  function takeOverJournal(): readonly Change[] {
    const copies = journal.readOthers();
    for (const { entity, addition } of copies) entityOf(entity).local.takeOver(addition);
    return copies.map(({ addition }) => addition.change);
  }

  function onRevoked(record: EntityRecord): void {
    lists.revoke(record);
    for (const { entity, addition } of journal.readOthers()) {
      const { version = {} } = addition.change;
      const isErased = !isEqual(version, {}) && !covers(version, record.erasures);
      if (isErased && keyOf(entity) === keyOf(record)) journal.remove(addition);
    }
  }

  function onErased(entity: EntityRef, erased: Seen): void {
    entityOf(entity).onErased(erased);
  }

  function refreshStored(entity: EntityRef): void {
    if (stored.has(keyOf(entity)) || lists.hasRow(entity)) entityOf(entity).refresh();
  }

  function onStored(key: string, record: EntityRecord | undefined): void {
    hasStoreFailed = false;
    const isNew = !stored.has(key);
    stored.note(key, record);
    if (isNew && record) evict();
  }

  function onStoreFailed(error: unknown): void {
    hasStoreFailed = true;
    environment.report(error);
    update();
  }

  /**
   * Computes all observed snapshots, after each change and each transaction. So changing all rows of a shown
   * list takes quadratic time, and many seconds for 1,000 rows.
   */
  function update(): void {
    const observed = [...entities.values()].filter(({ isObserved }) => isObserved);
    const texts = observed.flatMap(({ textReaders }) => [...textReaders]);
    for (const { snapshots } of [...observed, ...texts, ...lists.byKey.values(), tab])
      snapshots.publish((error) => environment.report(error));
    const isDurable = environment.store.isDurable() && !hasStoreFailed;
    const isAtRisk = ({ view, local }: Entity): boolean =>
      view.pending > 0 && (!isDurable || !local.isDurable || local.hasUncopied);
    environment.askBeforeLeaving([...entities.values()].some(isAtRisk));
    if (stream.problem && !wasCutOff) void lists.readStored();
    wasCutOff = stream.problem !== undefined;
    schedule();
  }

  /**
   * Finds the records with changes to send, rejections to show, or a denial or an erasure that lists must
   * respect.
   */
  async function start(attempt = 1): Promise<void> {
    try {
      const records = await environment.store.readAll();
      // After `clear` or `close`, the tab must not load them.
      if (state.generation === 0) takeRecords(records, attempt === 1);
    } catch (error) {
      onStoreFailed(error);
      const pauseMillis = backoffMillis(attempt, environment.random());
      if (state.generation === 0) environment.after(pauseMillis, () => void start(attempt + 1));
    }
    await settled();
    loadingCreations = [];
    if (state.generation === 0) await lists.readStored();
    state = nextTabState(state, 'records-read');
    update();
  }

  function takeRecords(records: readonly EntityRecord[], isFirstRead: boolean): void {
    // The user may have made changes already, which could not know the stored creations.
    const creations = records.flatMap((record) => creationOf(record) ?? []);
    loadingCreations = creations;
    const earlierIds = new Set(
      [...takenOver, ...records.flatMap(({ changes }) => changes)].map(({ id }) => id),
    );
    for (const { view, local } of isFirstRead && creations.length > 0 ? entities.values() : []) {
      if (view.pending > 0)
        local.transactInBackground((record) => withAwaited(record, creations, earlierIds));
    }
    for (const record of records) {
      stored.note(keyOf(record), record);
      const isRevoked = record.status.name === 'denied' || !isEqual(record.erasures, {}) || record.floor;
      if (!isDisposable(record) || isRevoked) entityOf(record).local.reload();
    }
  }

  function settled(): Promise<unknown> {
    return Promise.all([...entities.values()].map((entity) => entity.local.settled()));
  }

  function dropMemory(keepsPending: boolean): void {
    state = nextTabState(state, 'memory-dropped');
    stored.clear();
    stream.restart();
    lists.dropMemory();
    for (const entity of entities.values()) entity.dropMemory(keepsPending);
    update();
  }

  function onMessage(message: TabMessage): void {
    if ('changed' in message) return entityOf(message.changed).onWriteOfOtherTab();
    dropMemory(message.keepsPending === true);
    // This tab may have written a list meanwhile, and a tab of an earlier release knows no lists or notes.
    environment.listStore.clear().catch((error: unknown) => environment.report(error));
    clearNotes(message.keepsPending === true);
    if (snapshot().pending === 0) unnotedDeployment = undefined;
  }

  function clearNotes(keepsPending: boolean): void {
    const { notes } = environment;
    // The deployment stays until the store is empty.
    const isKept = (key: string): boolean => key === deploymentKey || (keepsPending && journal.isCopy(key));
    for (const key of notes.keys()) if (!isKept(key)) notes.set(key, undefined);
  }

  function forgetDeployment(): void {
    unnotedDeployment = undefined;
    environment.notes.set(deploymentKey, undefined);
  }

  function onWake(): void {
    stream.restart();
    if (state.name === 'running') takeOverJournal();
    for (const entity of entities.values()) entity.onWake();
    update();
  }

  /** Runs `startRequests` once for all updates of a task. */
  function schedule(): void {
    if (isScheduled) return;
    isScheduled = true;
    void Promise.resolve().then(() => {
      isScheduled = false;
      startRequests();
    });
  }

  function startRequests(): void {
    if (state.name === 'cleared' || state.name === 'closed') return stream.stop();
    const due = [...entities.values()].filter((entity) => entity.isDue);
    const watchers = findWatchers();
    const isObserved = watchers.length > 0 || snapshots.isObserved;
    const needsHeartbeat = (due.length > 0 && !stream.maySend) || stream.isMisdirected;
    // HTTP/1.1 has six connections for all tabs. So a hidden tab closes its stream as soon as it has a
    // heartbeat.
    if (isObserved && environment.isVisible()) stream.follow(watchers);
    else if (needsHeartbeat) stream.follow([]);
    else stream.stop();
    if (!stream.maySend || state.name === 'starting') return;
    const running = [...entities.values()].filter(({ isSending }) => isSending).length;
    for (const entity of due.slice(0, Math.max(0, requestsMax - running))) {
      const key = keyOf(entity.watched);
      entities.delete(key);
      entities.set(key, entity);
      void entity.send();
    }
  }

  /**
   * Returns the observed entities and lists, sorted by key. Requests reorder `entities`, and another order
   * would open a new connection.
   */
  function findWatchers(): readonly (Entity | List)[] {
    return [...entities, ...lists.byKey]
      .filter(([, { isObserved }]) => isObserved)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([, watcher]) => watcher);
  }

  /** Deletes the oldest records above the limit, except those that this tab uses. */
  function evict(): void {
    for (const key of stored.findExcess((one) => entities.get(one)?.isIdle === false)) {
      stored.note(key, undefined);
      entities.delete(key);
      environment.store
        .update(key, (record) => (record && isDisposable(record) ? undefined : record))
        .catch((error: unknown) => onStoreFailed(error));
    }
  }

  function shownState(pending: number): LiveState {
    if (tab.problem) return tab.problem;
    if (state.name === 'starting') return 'loading';
    if (pending > 0) return 'syncing';
    return findWatchers().some(({ state }) => state === 'loading' || state === 'syncing')
      ? 'syncing'
      : 'fresh';
  }

  function snapshot(): TabSnapshot {
    const all = [...entities.values()];
    const pending = all.reduce((sum, entity) => sum + entity.view.pending, 0);
    const rejecting = all.filter(({ view }) => view.rejections.length > 0);
    return {
      state: shownState(pending),
      pending,
      rejections: rejecting
        .sort((a, b) => (keyOf(a.watched) < keyOf(b.watched) ? -1 : 1))
        .flatMap(({ view }) => view.rejections),
      isDurable:
        environment.store.isDurable() && !hasStoreFailed && all.every(({ local }) => local.isDurable),
    };
  }

  return tab;
}
