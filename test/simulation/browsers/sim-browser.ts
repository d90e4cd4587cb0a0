import type { Seen } from '@atoll/api/types.js';
import type {
  EntityRecord,
  Environment,
  Notes,
  RecordStore,
  StoredList,
  SyncRequest,
  SyncResponse,
  TabMessage,
  WatchEvent,
  WatchRequest,
} from '@atoll/client/internal';
import { LiveError, type LiveService } from '@atoll/nestjs/internal';
import { createSideStorage } from '../../api/live/memory-environment.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import type { SimWorld } from '../world/sim-world.js';
import { pace } from './sim-service.js';

type Caller = Parameters<LiveService['sync']>[0];

export interface BrowserOptions {
  readonly world: SimWorld;
  readonly random: SeededRandom;
  readonly caller: Caller;
  readonly service: LiveService;
  readonly onWrite: (record: EntityRecord) => void;
  readonly onResponse: (response: SyncResponse) => void;
}

interface LockRequest {
  readonly tab: SimTab;
  readonly grant: () => void;
}

const overWire = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T;

/**
 * What the tabs of one user share: IndexedDB, localStorage, Web Locks, a BroadcastChannel and the network.
 * Durations are on the browser's clock.
 */
export class SimBrowser {
  readonly records = new Map<string, EntityRecord>();
  readonly lists = new Map<string, StoredList>();
  readonly notes = new Map<string, string>();
  readonly tabs = new Set<SimTab>();
  /** A load balancer can bring requests and streams to different services. */
  services: { readonly requests: LiveService; readonly streams: LiveService };
  isOnline = true;
  /** Requests come late, and responses are lost. */
  isUnreliable = true;
  clockErrorMillis = 0;
  /** By name. The first request holds the lock. */
  private readonly locks = new Map<string, readonly LockRequest[]>();

  constructor(readonly options: BrowserOptions) {
    this.services = { requests: options.service, streams: options.service };
  }

  setOnline(isOnline: boolean): void {
    this.isOnline = isOnline;
    for (const tab of this.tabs) tab.breakStreams();
    for (const tab of this.tabs) tab.wake();
  }

  /** The user or the browser deletes the data of the site. Not every browser tells the tabs. */
  loseStorage(tellsTabs: boolean): void {
    for (const stored of [this.records, this.lists, this.notes]) stored.clear();
    if (tellsTabs) for (const tab of this.tabs) tab.noticeLoss();
  }

  changeLock(name: string, change: (requests: readonly LockRequest[]) => readonly LockRequest[]): void {
    const before = this.locks.get(name) ?? [];
    const after = change(before);
    this.locks.set(name, after);
    if (after[0] !== before[0]) after[0]?.grant();
  }

  remove(tab: SimTab): void {
    this.tabs.delete(tab);
    for (const name of this.locks.keys())
      this.changeLock(name, (all) => all.filter((one) => one.tab !== tab));
  }
}

/** The environment of one tab. Nothing of it runs while it is frozen, or after it was closed. */
export class SimTab implements Environment {
  readonly store: RecordStore;
  readonly listStore: RecordStore<StoredList>;
  readonly notes: Notes;
  /** The version in the last notification of the present stream. */
  announced: Seen = {};
  private readonly world: SimWorld;
  private readonly dice: SeededRandom;
  private readonly streams = new Set<() => void>();
  private listeners: Parameters<Environment['listen']> | undefined;
  private transactions: Promise<unknown> = Promise.resolve();
  /** The callbacks that wait while the tab is frozen. */
  private held: (() => void)[] | undefined;
  private isHidden = false;

  constructor(private readonly browser: SimBrowser) {
    this.world = browser.options.world;
    this.dice = browser.options.random;
    this.store = this.storeOf(browser.records, browser.options.onWrite);
    this.listStore = this.storeOf(browser.lists);
    this.notes = createSideStorage(browser.notes).notes;
    browser.tabs.add(this);
  }

  keepData(): void {}

  askBeforeLeaving(): void {}

  noticeLoss(): void {
    this.after(0, () => this.listeners?.[2]());
  }

  get isFrozen(): boolean {
    return this.held !== undefined;
  }

  freeze(millis: number): void {
    this.held = [];
    this.world.clock.after(millis / pace, () => {
      const held = this.held ?? [];
      this.held = undefined;
      for (const callback of held) this.after(0, callback);
    });
  }

  setHidden(isHidden: boolean): void {
    this.isHidden = isHidden;
    this.wake();
  }

  wake(): void {
    this.after(0, () => this.listeners?.[1]());
  }

  breakStreams(): void {
    for (const end of this.streams) end();
  }

  close(): void {
    this.browser.remove(this);
    this.breakStreams();
  }

  sync(request: SyncRequest, signal: AbortSignal): ReturnType<Environment['sync']> {
    const { browser, dice, world } = this;
    const { caller, onResponse } = browser.options;
    const body = overWire(request);
    return new Promise((resolve, reject) => {
      const fail = (): void => reject(new TypeError('network error'));
      signal.addEventListener('abort', fail);
      const exchange = async (service: LiveService): Promise<void> => {
        const isLate = browser.isUnreliable && dice.chance(0.05);
        await world.pause((isLate ? dice.between(0, 14_000) : this.latencyMillis()) / pace);
        const response = await service.sync(caller, body).catch(statusOf);
        world.note(`sync of ${caller.user}: ${describe(body, response)}`);
        if (!browser.isOnline || (browser.isUnreliable && dice.chance(0.12))) {
          world.tally('response to a browser lost');
          // Otherwise the connection hangs.
          if (dice.chance(0.9)) this.after(this.latencyMillis(), fail);
          return;
        }
        this.after(this.latencyMillis(), () => {
          if (!('status' in response)) onResponse(response);
          resolve(overWire(response));
        });
      };
      if (browser.isOnline) exchange(browser.services.requests).catch(world.fail);
      else this.after(0, fail);
    });
  }

  watch(
    request: WatchRequest,
    onEvent: (event: WatchEvent) => void,
    signal: AbortSignal,
  ): ReturnType<Environment['watch']> {
    const { browser, world } = this;
    // The same for all events, which keeps their order.
    const latencyMillis = this.latencyMillis();
    const deliver = (event: WatchEvent): void => {
      if ('seen' in event && !signal.aborted) this.announced = event.seen;
      onEvent(event);
    };
    this.announced = {};
    return new Promise((resolve, reject) => {
      let endStream = (): void => undefined;
      const end = (): void => {
        this.streams.delete(end);
        endStream();
        this.after(latencyMillis, () => reject(new TypeError('network error')));
      };
      const follow = async (service: LiveService): Promise<void> => {
        const stream = await service.watch(browser.options.caller, overWire(request)).catch(statusOf);
        if (!('status' in stream)) {
          endStream = () => stream.end();
          if (!this.streams.has(end)) endStream();
          for await (const event of stream) this.after(latencyMillis, () => deliver(overWire(event)));
        }
        this.streams.delete(end);
        this.after(latencyMillis, () => resolve('status' in stream ? stream : undefined));
      };
      if (!browser.isOnline) return end();
      this.streams.add(end);
      signal.addEventListener('abort', end);
      follow(browser.services.streams).catch(world.fail);
    });
  }

  lock(name: string, stealAfterMillis: number): Promise<() => void> {
    const { browser } = this;
    const without = (all: readonly LockRequest[]): readonly LockRequest[] =>
      all.filter((one) => one !== request);
    const { promise, resolve } = Promise.withResolvers<() => void>();
    const cancel = this.after(stealAfterMillis, () => {
      this.world.tally('lock stolen');
      browser.changeLock(name, (all) => [request, ...without(all).slice(1)]);
    });
    const request: LockRequest = {
      tab: this,
      grant: () => {
        cancel();
        this.after(1, () => resolve(() => browser.changeLock(name, without)));
      },
    };
    browser.changeLock(name, (all) => [...all, request]);
    return promise;
  }

  broadcast(message: TabMessage): void {
    for (const tab of this.browser.tabs) if (tab !== this) tab.after(2, () => tab.listeners?.[0](message));
  }

  listen(...listeners: Parameters<Environment['listen']>): () => void {
    this.listeners = listeners;
    return () => (this.listeners = undefined);
  }

  isVisible(): boolean {
    return !this.isHidden;
  }

  wallMillis(): number {
    return 1_700_000_000_000 + Math.floor(this.world.now * pace) + this.browser.clockErrorMillis;
  }

  after(millis: number, callback: () => void): () => void {
    let isCancelled = false;
    const run = (): void => {
      if (isCancelled || !this.browser.tabs.has(this)) return;
      if (this.held) this.held.push(run);
      else callback();
    };
    const cancel = this.world.clock.after(millis / pace, run);
    return () => {
      isCancelled = true;
      cancel();
    };
  }

  random(): number {
    return this.dice.fraction();
  }

  report(error: unknown): void {
    this.world.fail(error);
  }

  private latencyMillis(): number {
    return this.dice.between(10, 70);
  }

  private storeOf<T>(records: Map<string, T>, onWrite?: (record: T) => void): RecordStore<T> {
    return {
      isDurable: () => true,
      readAll: () => this.transact(() => [...records.values()]),
      update: (key, change) =>
        this.transact(() => {
          const before = records.get(key);
          const after = change(before);
          if (after === before) return;
          if (after === undefined) return void records.delete(key);
          records.set(key, after);
          onWrite?.(after);
        }),
      clear: () => this.transact(() => records.clear()),
    };
  }

  /** The tab can be frozen or closed between the commit and its callback. */
  private transact<T>(action: () => T): Promise<T> {
    const pause = (): Promise<void> =>
      new Promise((resolve) => void this.after(this.dice.between(0, 4), resolve));
    const done = this.transactions.then(async () => {
      await pause();
      const result = action();
      await pause();
      return result;
    });
    this.transactions = done.catch(this.world.fail);
    return done;
  }
}

function statusOf(error: unknown): { readonly status: number } {
  if (error instanceof LiveError) return { status: error.status };
  throw error;
}

/** For the trace. */
function describe(
  { after, changes }: SyncRequest,
  response: SyncResponse | { readonly status: number },
): string {
  const sent = changes.map(({ kind, operations: [first] }) => first?.key ?? first?.field ?? kind);
  if (!('outcomes' in response)) return JSON.stringify({ after, sent, response });
  const { outcomes, isBehind, seen, stalenessMs } = response;
  return JSON.stringify({ after, sent, outcomes, isBehind, seen, stalenessMs });
}
