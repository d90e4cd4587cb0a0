import type { EntityRef } from '@atoll/api/types.js';
import { Pause, randomHex, type Environment } from './environment.js';
import { isFresh } from './round.js';
import { watchedMax, type Heartbeat, type ListQuery, type WatchEvent } from './wire.js';

/** An entity or a list that the stream reports on. */
export interface Watcher {
  /** Compared by identity: another object opens the stream again. */
  readonly watched: EntityRef | ListQuery;
  /** @param isFirst true for the first event of a stream for this watcher */
  receive(event: Exclude<WatchEvent, Heartbeat>, isFirst: boolean): void;
  /** The stream does not report on it any more. */
  leave(): void;
}

export interface StreamOptions {
  readonly environment: Environment;
  readonly user: string;
  readonly onHeartbeat: () => void;
  readonly onChange: () => void;
}

/** Five heartbeats. */
const silenceMillisMax = 10_000;
/** Components that mount one after the other must not open a stream each. */
const openIntervalMillis = 200;

/** The one `watch` request of a tab. */
export class Stream {
  /** Why the last attempt failed, until a heartbeat arrives. */
  problem: 'offline' | 'denied' | undefined;
  #heartbeat: (Heartbeat & { readonly receivedMillis: number }) | undefined;
  #request: AbortController | undefined;
  #watchers: readonly Watcher[] = [];
  /** Of the open request. */
  #watched: readonly Watcher['watched'][] | undefined;
  /** More than `watchedMax` watchers take turns. This is the first of the next turn. */
  #turn = 0;
  #failures = 0;
  readonly #pause: Pause;
  readonly #silence: Pause;

  constructor(private readonly options: StreamOptions) {
    this.#pause = new Pause(options.environment, options.onChange);
    this.#silence = new Pause(options.environment, () => this.fail('offline'));
  }

  /** True if a heartbeat is recent enough to make keys from it. Timers do not run while a device sleeps, so the clock decides. */
  get maySend(): boolean {
    const ageMillis = this.options.environment.wallMillis() - (this.#heartbeat?.receivedMillis ?? -Infinity);
    return Math.abs(ageMillis) < silenceMillisMax;
  }

  /** True if the region has recently heard from all others. */
  get isFresh(): boolean {
    return this.#heartbeat !== undefined && isFresh(this.#heartbeat);
  }

  /** Returns a function that makes keys, `<region>.<uuid version 7>`. They have the time of the service, not of the device. */
  keys(): (() => string) | undefined {
    if (!this.#heartbeat || !this.maySend) return undefined;
    const { region, now } = this.#heartbeat;
    const time = Math.floor(now).toString(16).padStart(12, '0');
    const random = (digits: number): string => randomHex(this.options.environment, digits);
    return () => `${region}.${time.slice(0, 8)}-${time.slice(8)}-7${random(3)}-8${random(3)}-${random(12)}`;
  }

  /** Keeps a stream open for these watchers; none for `undefined`. */
  follow(watchers: readonly Watcher[] | undefined): void {
    for (const watcher of this.#watchers) if (!watchers?.includes(watcher)) watcher.leave();
    const isSame =
      watchers?.length === this.#watched?.length &&
      watchers?.every((one, at) => one === this.#watchers[at] && one.watched === this.#watched?.[at]);
    this.#watchers = watchers ?? [];
    if (isSame) return;
    this.#close();
    if (watchers && !this.#pause.isRunning) void this.#open(watchers);
  }

  /** Forgets the connection and the backoff, because the network or the tab has changed. */
  restart(): void {
    this.follow(undefined);
    this.#pause.stop();
    this.#heartbeat = undefined;
    this.#failures = 0;
  }

  fail(problem: 'offline' | 'denied'): void {
    // The watchers miss events from now on. The next heartbeat can arrive before the rows of a list.
    this.follow(undefined);
    this.problem = problem;
    this.#heartbeat = undefined;
    this.#pause.backOff((this.#failures += 1));
    this.options.onChange();
  }

  #close(): void {
    this.#request?.abort();
    this.#request = this.#watched = undefined;
    this.#silence.stop();
  }

  async #open(all: readonly Watcher[]): Promise<void> {
    const { environment, user, onHeartbeat, onChange } = this.options;
    const { signal } = (this.#request = new AbortController());
    this.#watched = all.map(({ watched }) => watched);
    this.#pause.start(openIntervalMillis);
    this.#silence.start(silenceMillisMax);
    if (this.#turn >= all.length || all.length <= watchedMax) this.#turn = 0;
    const watchers = all.slice(this.#turn, (this.#turn += watchedMax));
    const lists = watchers.filter(({ watched }) => 'index' in watched);
    const entities = watchers.filter((one) => !lists.includes(one));
    const informed = new Set<Watcher>();
    let heartbeats = 0;

    const onEvent = (event: WatchEvent): void => {
      if (signal.aborted) return;
      this.#silence.start(silenceMillisMax);
      if ('now' in event) {
        this.#heartbeat = { ...event, receivedMillis: environment.wallMillis() };
        this.problem = undefined;
        // A stream that always ends after its first heartbeat keeps its backoff.
        if ((heartbeats += 1) > 1 || all.length === 0) this.#failures = 0;
        if (heartbeats > 1 && all.length > watchedMax) this.#close();
        onHeartbeat();
      } else {
        const watcher =
          'query' in event
            ? lists[event.query]
            : entities.find(
                ({ watched }) => watched.type === event.type && (watched as EntityRef).id === event.id,
              );
        watcher?.receive(event, !informed.has(watcher));
        if (watcher) informed.add(watcher);
      }
      onChange();
    };
    const request = {
      user,
      entities: entities.map(({ watched }) => watched as EntityRef),
      queries: lists.map(({ watched }) => watched as ListQuery),
    };
    const failure = await environment.watch(request, onEvent, signal).catch(() => ({ status: 0 }));
    if (signal.aborted) return;
    if (failure || heartbeats < 2) return this.fail(isDenial(failure?.status) ? 'denied' : 'offline');
    // The service ends each stream after a minute. The state stays while the next one opens.
    this.#close();
    onChange();
  }
}

/** A guard of the service responds with 401 or 403. */
export function isDenial(status: number | undefined): boolean {
  return status === 401 || status === 403;
}
