import type { EntityRef } from '@atoll/api/types.js';
import type { EntityRecord } from './entity/record.js';
import type { HttpFailure } from './http-failure.js';
import type { StoredList } from './list/list-state.js';
import type { SyncRequest, SyncResponse, WatchEvent, WatchRequest } from './wire.js';

/** Tells a tab to read a record again, or that the records were deleted. Tabs of all releases get these. */
export type TabMessage =
  { readonly changed: EntityRef } | { readonly isCleared: true; readonly keepsPending?: boolean };

/**
 * Records of one user, shared by all tabs. Transactions are atomic, and those of one tab end in the order of
 * the calls.
 */
export interface RecordStore<T = EntityRecord> {
  /** False if the records end with the tab. */
  isDurable(): boolean;
  readAll(): Promise<readonly T[]>;
  /**
   * One transaction. If it fails, it has written nothing.
   *
   * @param change returns the new record; its argument to write nothing; `undefined` to delete. It does not
   *   modify its argument.
   * @param mustFlush the write has to survive a loss of power
   */
  update(key: string, change: (record: T | undefined) => T | undefined, mustFlush?: boolean): Promise<void>;
  /** Deletes all records in one transaction, except those for which `keep` returns a replacement. */
  clear(keep?: (record: T) => T | undefined): Promise<void>;
}

/** Small JSON values of one user, shared by all tabs. Access is synchronous, and never throws. */
export interface Notes {
  keys(): readonly string[];
  get(key: string): unknown;
  /** False if the value was not stored. `undefined` deletes it. */
  set(key: string, value: unknown): boolean;
}

/**
 * Everything outside the browser client, for one tab and user. `browser.ts` has the real one; a simulation
 * gives its own.
 */
export interface Environment {
  /**
   * Rejects if no response arrives, and at once after `signal`. Both requests call `onProgress` whenever
   * bytes arrive.
   */
  sync(
    request: SyncRequest,
    signal: AbortSignal,
    onProgress: () => void,
  ): Promise<SyncResponse | HttpFailure>;
  /** Resolves with `undefined` when the service ends the stream. Rejects if the stream breaks. */
  watch(
    request: WatchRequest,
    onEvent: (event: WatchEvent) => void,
    signal: AbortSignal,
    onProgress: () => void,
  ): Promise<HttpFailure | undefined>;
  readonly store: RecordStore;
  readonly listStore: RecordStore<StoredList>;
  readonly notes: Notes;
  /** Called with each change. Asks the browser not to evict the stores. */
  keepData(): void;
  /** While this is on, the browser asks the user before it leaves the page. */
  askBeforeLeaving(isOn: boolean): void;
  /**
   * Waits for a lock among the tabs, and returns the function that releases it. A lock ends with its tab.
   *
   * @param stealAfterMillis a holder that shows no activity for so long loses the lock, and is not told
   */
  lock(name: string, stealAfterMillis: number): Promise<() => void>;
  /** Sends a message to all other tabs. */
  broadcast(message: TabMessage): void;
  /**
   * @param onWake called when the tab is shown or hidden, and when the network comes or goes
   * @param onStoreLost called when the browser has closed or deleted `store`
   * @returns the function that stops listening
   */
  listen(onMessage: (message: TabMessage) => void, onWake: () => void, onStoreLost: () => void): () => void;
  isVisible(): boolean;
  /** The clock of the device, in milliseconds since 1970. It can be wrong, and can jump. */
  wallMillis(): number;
  /** Starts a timer, and returns the function that cancels it. */
  after(millis: number, callback: () => void): () => void;
  /** Returns a number from 0 to below 1, with 32 random bits. */
  random(): number;
  /** Receives errors that no caller can get: those of listeners and of the store. */
  report(error: unknown): void;
}

/** Records that end with the tab. */
export function createMemoryStore<T = EntityRecord>(records = new Map<string, T>()): RecordStore<T> {
  const put = (key: string, record: T | undefined): unknown =>
    record === undefined ? records.delete(key) : records.set(key, record);
  return {
    isDurable: () => false,
    readAll: async () => [...records.values()],
    update: async (key, change) => void put(key, change(records.get(key))),
    clear: async (keep) => records.forEach((record, key) => put(key, keep?.(record))),
  };
}

export function randomHex(environment: Environment, digits: number): string {
  return Array.from({ length: digits }, () => Math.floor(environment.random() * 16).toString(16)).join('');
}
