import type { EntityRef, JsonObject, Seen } from '@atoll/api/types.js';
import { AtollError } from '../errors.js';
import { Pause, randomHex, type Environment } from './environment.js';
import { Observable } from './observable.js';
import { preview } from './preview.js';
import {
  add,
  createChange,
  emptyRecord,
  isPending,
  shownValue,
  textUpdateOf,
  withRow,
  type Addition,
  type Edit,
  type EntityRecord,
  type TextCodec,
} from './record.js';
import { begin, behindMillisMax, finish, type Round } from './round.js';
import { isDenial, type Stream, type Watcher } from './stream.js';
import type { LiveState, ObjectSnapshot, ChangeRejection, Saved } from './types.js';
import { covers, isEqual, share, union } from './values.js';
import type { WatchEvent } from './wire.js';

/** What the entities and lists of one tab share. */
export interface Tab {
  readonly environment: Environment;
  readonly user: string;
  readonly stream: Stream;
  /** The state that applies to everything, if there is one. */
  readonly problem: 'denied' | 'offline' | undefined;
  /** How often `clear` or `close` was called. Work that began before such a call has no effect. */
  readonly stops: number;
  /** Set by the first live text. */
  codec: TextCodec | undefined;
  /** The description of the type, and the row of the entity in a live list, as far as the tab has them. */
  lookUp(entity: EntityRef): Pick<Addition, 'fields' | 'row'>;
  /** Called after each transaction, with its result. */
  onStored(key: string, record: EntityRecord | undefined): void;
  onStoreFailed(error: unknown): void;
  /** Calls the listeners whose snapshots differ, and starts the requests that are due. */
  update(): void;
}

/** A subscription of a live text. */
interface TextReader {
  readonly field: string;
  readonly snapshots: Observable<unknown>;
  /** Called when the record was read or written. */
  readonly onRecord: () => void;
}

const pendingMax = 1_000;
/** Five requests a second: the response for a text has all its deletions. */
const requestIntervalMillis = 200;
const behindIntervalMillis = 1_000;
/** A tab that holds a lock for longer may be frozen. */
const lockMillisMax = 10_000;
/** It doubles with each failure, so that a slow network succeeds. */
const requestMillisMin = 10_000;
const requestMillisMax = 60_000;
/** A hidden tab waits this long before it sends the changes of another tab. */
const hiddenDelayMillis = 5_000;

export function keyOf({ type, id }: EntityRef): string {
  return `${type}/${id}`;
}

/** One entity in one tab: its copy of the record, and the requests for it. */
export class Entity implements Watcher {
  readonly snapshots = new Observable(() => this.#snapshot());
  readonly textReaders = new Set<TextReader>();
  /** The stored record, with the additions. */
  record: EntityRecord;
  /** False until the record was read from the store. */
  isRead = false;
  value: JsonObject | null | undefined;
  pending = 0;
  rejections: readonly ChangeRejection[] = [];
  isSending = false;

  readonly #tab: Tab;
  private additions: readonly Addition[] = [];
  #transactions: Promise<unknown> = Promise.resolve();
  #transactionCount = 0;
  #isReadQueued = false;
  #waiters: (() => boolean)[] = [];
  /** The version that the stream has reported. */
  #heard: Seen | undefined;
  /** Heartbeats since which `heard` is missing a part of the tab's version. */
  #laggingHeartbeats = 0;
  /** Counts the reasons to ask that the record does not show. A response answers those before its request. */
  #questions = 0;
  #answers = 0;
  /** Between requests, and after a failure. */
  readonly #rest: Pause;
  #failures = 0;
  /** After a response that did not help. A notification or a new change ends it. */
  readonly #stall: Pause;
  #stalls = 0;
  /** For a region that is behind. It is a timer, because the clock of the device can jump. */
  readonly #wait: Pause;

  constructor(
    tab: Tab,
    readonly watched: EntityRef,
  ) {
    this.#tab = tab;
    this.record = emptyRecord(watched);
    this.#rest = new Pause(tab.environment, () => tab.update());
    this.#stall = new Pause(tab.environment, () => tab.update());
    this.#wait = new Pause(tab.environment, () => tab.update());
  }

  get isObserved(): boolean {
    return this.snapshots.isObserved || this.textReaders.size > 0;
  }

  /** True if the tab can forget this object. */
  get isIdle(): boolean {
    const isBusy = this.isSending || this.#transactionCount > 0 || this.#waiters.length > 0;
    return !isBusy && !this.isObserved && this.pending === 0 && this.rejections.length === 0;
  }

  get isDue(): boolean {
    return (
      !this.isSending && !this.#rest.isRunning && !this.#stall.isRunning && this.#needsRequest(this.record)
    );
  }

  get state(): LiveState {
    const tab = this.#tab;
    const { record } = this;
    if (record.denied !== undefined) return 'denied';
    if (tab.problem) return tab.problem;
    if (record.value === undefined) return 'loading';
    return this.#heard && tab.stream.isFresh && !this.#needsRequest(record) ? 'fresh' : 'syncing';
  }

  /** @throws AtollError `overloaded` */
  change(edit: Omit<Edit, 'id'>, origin?: Addition['origin']): void {
    const tab = this.#tab;
    const { watched } = this;
    // An editor has made its edit already. Such edits are merged, which limits their number.
    if (this.pending >= pendingMax && !origin) {
      const message = `${keyOf(watched)} has ${pendingMax} changes that are not saved; wait for saved()`;
      throw new AtollError('overloaded', message, { retryable: true });
    }
    const known = tab.lookUp(watched);
    const before = withRow(this.record, known);
    const shown = before === this.record ? this.value : shownValue(before);
    const change = createChange(before, shown, { ...edit, id: randomHex(tab.environment, 16) });
    const addition = { ...known, change, origin };
    this.additions = [...this.additions, addition];
    const record = add(this.record, addition, tab.codec);
    const hasPreview = record.fields !== undefined && record.denied === undefined;
    this.#show(record, hasPreview ? preview(record.fields, shown ?? null, change) : shown);
    this.#endStall();
    this.read();
    tab.update();
  }

  async saved(): Promise<Saved> {
    const { stops } = this.#tab;
    await this.#transact();
    const ids = new Set(this.record.changes.filter(isPending).map(({ id }) => id));
    await new Promise<void>((resolve) => {
      const isDone = (): boolean => {
        if (this.record.changes.some((change) => isPending(change) && ids.has(change.id))) return false;
        resolve();
        return true;
      };
      if (!isDone()) this.#waiters.push(isDone);
    });
    if (stops !== this.#tab.stops)
      throw new AtollError('unavailable', 'clear() or close() was called first', { retryable: false });
    return { session: this.record.session, rejections: this.rejections };
  }

  /** Stores the additions, and reads the record again. */
  read(): void {
    if (this.#isReadQueued) return;
    this.#isReadQueued = true;
    this.#transactions = this.#transactions.then(() => (this.#isReadQueued = false));
    this.#transact().catch(() => undefined);
  }

  /** Resolves after the transactions that have been requested. */
  settled(): Promise<unknown> {
    return this.#transactions;
  }

  onOtherTab(): void {
    if (!this.#tab.environment.isVisible()) this.#stall.start(hiddenDelayMillis);
    this.read();
  }

  /** Makes the tab ask, although the record gives no reason. */
  ask(): void {
    this.#questions += 1;
  }

  /** `feed`: the stream only says when to ask. */
  receive(event: WatchEvent, isFirst: boolean): void {
    const seen = 'seen' in event ? event.seen : undefined;
    // The version of an earlier stream may have been lost with a database.
    this.#heard = seen && union(isFirst ? {} : (this.#heard ?? {}), seen);
    this.#laggingHeartbeats = 0;
    if (seen === undefined && this.record.denied === undefined) this.ask();
    else if (isFirst) this.#askIfRecordIsAhead();
    this.#endStall();
  }

  leave(): void {
    this.#heard = undefined;
  }

  /** A notification can come after the response for its change. If none comes, the region that stored the change may have failed. */
  onHeartbeat(): void {
    const isLagging = this.#heard !== undefined && !covers(this.#heard, this.record.seen);
    this.#laggingHeartbeats = isLagging ? this.#laggingHeartbeats + 1 : 0;
    if ([2, 4, 8, 16].includes(this.#laggingHeartbeats)) this.ask();
  }

  /** Ends the backoff, because the cause of the failures may be gone. */
  wake(): void {
    if (this.#failures > 0) this.#rest.stop();
    this.#endStall();
  }

  /** After `clear` or `close`. */
  forget(): void {
    this.additions = [];
    this.#isReadQueued = false;
    this.#rest.stop();
    this.#stall.stop();
    this.#take(emptyRecord(this.watched));
  }

  /** Sends one request, if one is still needed when the tab has the lock. */
  async send(): Promise<void> {
    const { environment, stops } = this.#tab;
    this.isSending = true;
    let release: (() => void) | undefined;
    try {
      // `round`
      release = await environment.lock(keyOf(this.watched), lockMillisMax);
      await this.#exchange(stops);
      this.#failures = 0;
    } catch {
      // The stream tells the user about the network, and `transact` has reported errors of the store.
      if (stops === this.#tab.stops) this.#rest.backOff((this.#failures += 1));
    } finally {
      release?.();
      this.isSending = false;
      this.#tab.update();
    }
  }

  /** @throws if the request has to be retried after a backoff */
  async #exchange(stops: number): Promise<void> {
    const tab = this.#tab;
    const questions = this.#questions;
    const { environment, stream } = tab;
    let round: Round | undefined;
    await this.#transact((record) => {
      const newKey = stream.keys();
      if (!newKey || stops !== tab.stops || !this.#needsRequest(record)) return record;
      const begun = begin(record, {
        name: randomHex(environment, 16),
        newKey,
        textFields: this.#textFields(record),
      });
      round = begun.round;
      return begun.record;
    }, true);
    if (round === undefined) return;
    const sent = round;
    const hasWaited = this.record.isBehind === true && !this.#wait.isRunning;

    const timeout = new AbortController();
    const millis = Math.min(requestMillisMax, requestMillisMin * 2 ** this.#failures);
    const cancel = environment.after(millis, () => timeout.abort());
    const response = await environment
      .sync({ user: tab.user, ...sent.request }, timeout.signal)
      .finally(cancel);
    if (stops !== tab.stops) return;

    const { rejections, changesMax } = this.record;
    let counts = false;
    await this.#transact((record) => {
      counts = record.round === sent.name;
      const next = finish(record, sent, response, { hasWaited, codec: tab.codec });
      if (counts && !('status' in response) && !next.isBehind) this.#answers = questions;
      return next;
    });
    const outcomes = 'outcomes' in response ? response.outcomes : [];
    const hasProgress =
      outcomes.some((outcome) => 'dot' in outcome) ||
      this.record.rejections.length > rejections.length ||
      this.record.changesMax !== changesMax;
    if ('status' in response && isDenial(response.status)) stream.fail('denied');
    const hasFailed = 'status' in response || outcomes.some((outcome) => 'failed' in outcome);
    if (!counts || (hasFailed && !hasProgress)) throw new Error('the request has to be retried');

    const { isBehind } = this.record;
    this.#rest.start(isBehind ? behindIntervalMillis : requestIntervalMillis);
    if (hasProgress || isBehind || !this.#needsRequest(this.record)) this.#stalls = 0;
    else this.#stall.backOff((this.#stalls += 1));
  }

  /** The stream may come from a region that does not have the tab's changes, or a permission may have been granted again. */
  #askIfRecordIsAhead(): void {
    const heard = this.#heard;
    const { record } = this;
    if (heard && (record.denied !== undefined || !covers(heard, record.seen))) this.ask();
  }

  #needsRequest(record: EntityRecord): boolean {
    const heard = this.#heard;
    const tab = this.#tab;
    if (record.changes.some(isPending)) return true;
    if (!tab.environment.isVisible()) return false;
    if (this.#questions > this.#answers) return true;
    if (record.denied !== undefined) return false;
    if (!this.isObserved) return false;
    if (record.isBehind) return true;
    // `notification`
    if (record.value === undefined || (heard && !covers(record.seen, heard))) return true;
    return [...this.textReaders].some(({ field }) => {
      const text = record.texts[field];
      return !text || !isEqual(text.seen, record.after) || (text.differs && tab.stream.isFresh);
    });
  }

  #textFields({ changes }: EntityRecord): readonly string[] {
    const edited = changes.filter(isPending).flatMap((change) => textUpdateOf(change) ?? []);
    return this.#tab.codec ? [...new Set([...this.textReaders, ...edited].map(({ field }) => field))] : [];
  }

  #endStall(): void {
    this.#stall.stop();
    this.#stalls = 0;
  }

  /** One transaction: stores the additions, applies `change`, and shows the result. Those of an entity run one after the other. */
  #transact(change = (record: EntityRecord) => record, mustFlush = false): Promise<void> {
    const tab = this.#tab;
    const { watched } = this;
    const { environment, stops } = tab;
    const key = keyOf(watched);
    const run = async (): Promise<void> => {
      let result: EntityRecord | undefined;
      let added = 0;
      let hasWritten = false;
      const update = (stored: EntityRecord | undefined): EntityRecord | undefined => {
        if (stops !== tab.stops) return stored;
        added = this.additions.length;
        const before = stored ?? emptyRecord(watched);
        const after = change(this.#withAdditions(before));
        hasWritten = after !== before;
        return (result = hasWritten ? { ...after, usedMillis: environment.wallMillis() } : stored);
      };
      await environment.store.update(key, update, mustFlush);
      if (stops !== tab.stops) return;
      this.additions = this.additions.slice(added);
      if (hasWritten) environment.broadcast({ changed: key });
      this.#take(this.#withAdditions(result ?? emptyRecord(watched)));
      if (!this.isRead) this.#askIfRecordIsAhead();
      this.isRead = true;
      tab.onStored(key, result);
    };
    this.#transactionCount += 1;
    const done = this.#transactions.then(run);
    this.#transactions = done
      .catch((error: unknown) => tab.onStoreFailed(error))
      .then(() => {
        this.#transactionCount -= 1;
      });
    return done.finally(() => tab.update());
  }

  #withAdditions(record: EntityRecord): EntityRecord {
    return this.additions.reduce((before, addition) => add(before, addition, this.#tab.codec), record);
  }

  #take(record: EntityRecord): void {
    const { seen, resets, after, isBehind } = this.record;
    if (!record.isBehind) this.#wait.stop();
    else if (!isBehind || !isEqual(after, record.after)) this.#wait.start(behindMillisMax);
    // A screen that goes back says `syncing`, also in a tab that has missed the wait.
    const goesBack =
      !covers(record.seen, seen) || (this.record.value !== undefined && !covers(resets, record.resets));
    if (goesBack && record.value !== undefined && this.isObserved) this.ask();
    this.#show(record, shownValue(record));
    for (const { onRecord } of this.textReaders) {
      try {
        onRecord();
      } catch (error) {
        // Of an editor that observes the text.
        this.#tab.environment.report(error);
      }
    }
    this.#waiters = this.#waiters.filter((isDone) => !isDone());
  }

  #show(record: EntityRecord, value: JsonObject | null | undefined): void {
    if (!isEqual(this.record.rejections, record.rejections))
      this.rejections = record.rejections.map((rejection) => ({
        ...rejection,
        entity: this.watched,
        dismiss: () => this.#dismiss(rejection.id),
      }));
    this.record = record;
    this.value = share(this.value, value);
    this.pending = record.changes.filter(isPending).length;
  }

  #dismiss(id: string): void {
    const without = (record: EntityRecord): EntityRecord =>
      record.rejections.some((one) => one.id === id)
        ? { ...record, rejections: record.rejections.filter((one) => one.id !== id) }
        : record;
    this.#transact(without).catch(() => undefined);
  }

  #snapshot(): ObjectSnapshot<JsonObject> {
    const { value, state, pending, rejections, record } = this;
    return { value, state, pending, rejections, conflicts: record.conflicts, reason: record.denied };
  }
}
