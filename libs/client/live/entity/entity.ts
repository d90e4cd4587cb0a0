/**
 * One entity in one tab. This file has the I/O and the timers. The decisions are pure, and each named file draws its states.
 *
 *     change of the user ──► the record ────────┐
 *                            local-record.ts    ├──► is a request needed? ──► may it start? ──► send
 *     event of the stream ─► reported version ──┘    refresh-state.ts         request-state.ts   │
 *                            watch-state.ts                                                      │
 *          ┌─────────────────────────────────────────────────────────────────────────────────────┘
 *          ▼
 *     take the lock ──► begin ──► POST sync ──► finish ──► release the lock
 *                       round.ts                round.ts
 *
 * The entity starts no request by itself. After each update, the tab calls `send` for the entities that are due.
 */
import type { EntityRef, JsonObject, Seen } from '@atoll/api/types.js';
import { AtollError } from '../../errors.js';
import { randomHex } from '../environment.js';
import type { HttpFailure } from '../http-failure.js';
import { Observable } from '../observable.js';
import type { Watcher, WatcherEvent } from '../stream/watch-connection.js';
import type { Tab } from '../tab.js';
import { Timer } from '../timer.js';
import type { LiveState, ObjectSnapshot, Saved } from '../types.js';
import { covers, isEqual } from '../values.js';
import type { SyncResponse } from '../wire.js';
import { isPending, type Edit } from './change.js';
import { LocalRecord, type RecordView } from './local-record.js';
import { goesBack, isDisposable, keyOf, withErasure, type Addition, type EntityRecord } from './record.js';
import { needsRequest, nextRefreshState, type RefreshState } from './refresh-state.js';
import {
  initialRequestState,
  nextRequestState,
  timeoutMillisOf,
  type RequestEnd,
  type RequestFact,
} from './request-state.js';
import { begin, behindMillisMax, finish, type Round, type RoundResult } from './round.js';
import { initialWatchState, nextWatchState, type WatchFact } from './watch-state.js';

/** A subscription of a live text. */
interface TextReader {
  readonly field: string;
  readonly snapshots: Observable<unknown>;
  /** Called when the record was read or written. */
  readonly onRecord: () => void;
}

/** A call of `saved` that waits until these changes are no longer pending. */
interface SaveWaiter {
  readonly changeIds: ReadonlySet<string>;
  readonly resolve: () => void;
}

const pendingMax = 1_000;
/** A tab that holds a lock and shows no activity for longer may be frozen. */
const lockMillisMax = 10_000;
const idDigits = 16;

export class Entity implements Watcher {
  readonly snapshots = new Observable(() => this.snapshot());
  readonly textReaders = new Set<TextReader>();
  readonly local: LocalRecord;

  private requestState = initialRequestState;
  private watchState = initialWatchState;
  private refreshState: RefreshState = 'none';

  /** Ends the pauses of `requestState`. */
  private readonly requestTimer: Timer;
  /** Runs while the browser waits for a region that is behind. A stored time would not do: the clock of the device can jump. */
  private readonly behindTimer: Timer;
  private readonly waiters = new Set<SaveWaiter>();

  constructor(
    private readonly tab: Tab,
    readonly watched: EntityRef,
  ) {
    this.local = new LocalRecord({
      tab,
      entity: watched,
      onReplaced: (before, after) => this.onRecordReplaced(before, after),
      onLoaded: () => this.stepWatch({ kind: 'record-loaded' }),
    });
    this.requestTimer = new Timer(tab.environment, () => {
      this.stepRequest({ kind: 'timer-ended' });
      tab.update();
    });
    this.behindTimer = new Timer(tab.environment, () => tab.update());
  }

  get view(): RecordView {
    return this.local.view;
  }

  get isObserved(): boolean {
    return this.snapshots.isObserved || this.textReaders.size > 0;
  }

  get isSending(): boolean {
    return this.requestState.name === 'sending';
  }

  /** True if a request is needed, and may start now. */
  get isDue(): boolean {
    return this.requestState.name === 'ready' && this.needsRequest(this.view.record);
  }

  /** True if the tab can drop this object. */
  get isIdle(): boolean {
    const { pending, rejections } = this.view;
    const isBusy = this.isSending || this.local.hasTransactions || this.waiters.size > 0;
    return !isBusy && !this.isObserved && pending === 0 && rejections.length === 0;
  }

  /** The state that the user sees. */
  get state(): LiveState {
    const { record } = this.view;
    if (record.status.name === 'denied') return 'denied';
    if (this.tab.problem) return this.tab.problem;
    if (record.value === undefined) return 'loading';
    const isWatched = this.watchState.name !== 'unwatched';
    return isWatched && this.tab.stream.isFresh && !this.needsRequest(record) ? 'fresh' : 'syncing';
  }

  /** @throws AtollError `overloaded` */
  change(edit: Omit<Edit, 'id'>, origin?: Addition['origin']): void {
    // The editor of a live text has made its edit already. Such edits are merged, which limits their number.
    if (this.view.pending >= pendingMax && !origin) {
      const message = `${keyOf(this.watched)} has ${pendingMax} changes that are not saved; wait for saved()`;
      throw new AtollError('overloaded', message, { retryable: true });
    }
    this.local.add({ ...edit, id: randomHex(this.tab.environment, idDigits) }, origin);
    this.stepRequest({ kind: 'change-made' });
    this.tab.update();
  }

  async saved(): Promise<Saved> {
    const { generation } = this.tab;
    // The store may have pending changes of other tabs.
    await this.local.transact((record) => ({ record }));
    const changeIds = new Set(this.view.record.changes.filter(isPending).map(({ id }) => id));
    if (changeIds.size > 0) await new Promise<void>((resolve) => this.waiters.add({ changeIds, resolve }));
    if (generation !== this.tab.generation)
      throw new AtollError('unavailable', 'clear() or close() was called first', { retryable: false });
    return { session: this.view.record.session, rejections: this.view.rejections };
  }

  /** Makes the tab send a request, although the record shows no reason for one. */
  refresh(): void {
    this.refreshState = nextRefreshState(this.refreshState, 'needed');
  }

  receive(event: WatcherEvent, isFirst: boolean): void {
    this.stepWatch(
      'seen' in event
        ? { kind: 'notified', seen: event.seen, digest: event.digest, isFirst }
        : { kind: 'denied' },
    );
    this.stepRequest({ kind: 'notified' });
  }

  /** A list has learned of an erasure. Only a response drops pending changes and rejections: it has the rejection that replaces them. */
  onErased(erased: Seen): void {
    if (covers(this.view.record.erasures, erased)) return;
    this.local.transactInBackground((record) => {
      if (covers(record.after, erased)) return record;
      if (isDisposable(record)) return withErasure(record, erased);
      this.refresh();
      return record;
    });
  }

  onHeartbeat(): void {
    this.stepWatch({ kind: 'heartbeat' });
  }

  onUnwatched(): void {
    this.stepWatch({ kind: 'unwatched' });
  }

  onWake(): void {
    this.stepRequest({ kind: 'woken' });
  }

  onWriteOfOtherTab(): void {
    if (!this.tab.environment.isVisible()) this.stepRequest({ kind: 'other-tab-active' });
    this.local.reload();
  }

  /** Called after `clear` or `close`. */
  dropMemory(): void {
    this.stepRequest({ kind: 'memory-dropped' });
    this.local.dropMemory();
  }

  /** Sends one request, if one is still needed when the tab has the lock. The lock keeps other tabs from sending the same changes. */
  async send(): Promise<void> {
    const { environment, generation } = this.tab;
    const isCancelled = (): boolean => generation !== this.tab.generation;
    this.stepRequest({ kind: 'started' });
    let release: (() => void) | undefined;
    try {
      release = await environment.lock(keyOf(this.watched), lockMillisMax);
      this.stepRequest(this.endOf(await this.runRound(isCancelled)));
    } catch {
      // `transact` has reported the error of the store.
      this.stepRequest(this.endOf(isCancelled() ? 'cancelled' : 'failed'));
    } finally {
      release?.();
      this.tab.update();
    }
  }

  /** @throws if the store fails */
  private async runRound(isCancelled: () => boolean): Promise<RoundResult | 'cancelled'> {
    if (isCancelled()) return 'cancelled';
    this.refreshState = nextRefreshState(this.refreshState, 'request-begun');
    // The keys must survive a loss of power. With new keys, a region would store the changes twice.
    const begun = await this.local.transact((record) => this.beginIfNeeded(record), { mustFlush: true });
    const round = begun?.round;
    if (round === undefined) return 'cancelled';
    const hasWaited = this.view.record.status.name === 'behind' && !this.behindTimer.isRunning;

    const response = await this.post(round);
    if (isCancelled()) return 'cancelled';

    const finished = await this.local.transact((record) => {
      const next = finish(record, round, response, { hasWaited, textSync: this.tab.textSync });
      // The listeners run when the transaction ends. They must see the new value together with the new state.
      if (next.isRefreshed) this.refreshState = nextRefreshState(this.refreshState, 'answered');
      return next;
    });
    const status = 'status' in response && response.status;
    if (status === 401) this.tab.stream.fail('denied');
    // A guard would reject the next connection too. A firewall may block only this entity.
    if (status === 403 && round.request.changes.length === 0) this.tab.stream.disconnect();
    return finished?.result ?? 'cancelled';
  }

  private beginIfNeeded(record: EntityRecord): { record: EntityRecord; round?: Round } {
    const { environment, stream, textSync } = this.tab;
    const newKey = stream.keys();
    if (newKey === undefined || !this.needsRequest(record)) return { record };
    const texts = textSync?.stateVectors(record, this.observedTexts());
    return begin(record, { name: randomHex(environment, idDigits), newKey, texts });
  }

  private post({ request }: Round): Promise<SyncResponse | HttpFailure> {
    const { environment, user } = this.tab;
    const timeout = new AbortController();
    const silence = new Timer(environment, () => timeout.abort());
    silence.start(timeoutMillisOf(this.requestState, JSON.stringify(request).length));
    const onProgress = (): void => silence.start(timeoutMillisOf(this.requestState));
    return environment
      .sync({ user, ...request }, timeout.signal, onProgress)
      .catch(() => ({ status: 0 }))
      .finally(() => silence.stop());
  }

  private endOf(result: RoundResult | 'cancelled'): RequestEnd {
    if (result === 'cancelled' || result === 'region-behind') return { kind: result };
    if (result === 'failed') return { kind: 'failed', jitter: this.tab.environment.random() };
    if (result === 'progress' || !this.needsRequest(this.view.record)) return { kind: 'answered' };
    return { kind: 'stalled', jitter: this.tab.environment.random() };
  }

  private stepRequest(fact: RequestFact): void {
    const { state, timerMillis } = nextRequestState(this.requestState, fact);
    this.requestState = state;
    if (timerMillis !== undefined) this.requestTimer.start(timerMillis);
    else if (state.name === 'ready') this.requestTimer.stop();
  }

  private stepWatch(fact: WatchFact): void {
    const { state, needsRefresh } = nextWatchState(this.watchState, fact, this.view.record);
    this.watchState = state;
    if (needsRefresh) this.refresh();
  }

  private needsRequest(record: EntityRecord): boolean {
    return needsRequest(record, {
      refresh: this.refreshState,
      watch: this.watchState,
      isVisible: this.tab.environment.isVisible(),
      isObserved: this.isObserved,
      observedTexts: this.observedTexts(),
      isRegionFresh: this.tab.stream.isFresh,
    });
  }

  private observedTexts(): readonly string[] {
    return [...this.textReaders].map(({ field }) => field);
  }

  private onRecordReplaced(before: EntityRecord, record: EntityRecord): void {
    const isSameWait = before.status.name === 'behind' && isEqual(before.after, record.after);
    if (record.status.name !== 'behind') this.behindTimer.stop();
    else if (!isSameWait) this.behindTimer.start(behindMillisMax);
    // A screen that goes back must say `syncing`, also if only another tab has waited for the region.
    if (this.isObserved && goesBack(before, record)) this.refresh();
    for (const { onRecord } of this.textReaders) {
      try {
        onRecord();
      } catch (error) {
        // Yjs calls the application's editor, which may throw.
        this.tab.environment.report(error);
      }
    }
    const { changes } = this.view.record;
    for (const waiter of this.waiters) {
      if (changes.some((change) => isPending(change) && waiter.changeIds.has(change.id))) continue;
      this.waiters.delete(waiter);
      waiter.resolve();
    }
  }

  private snapshot(): ObjectSnapshot<JsonObject> {
    const { value, pending, rejections, record } = this.view;
    const reason = record.status.name === 'denied' ? record.status.reason : undefined;
    return { value, state: this.state, pending, rejections, conflicts: record.conflicts, reason };
  }
}
