import type { EntityRef } from '@atoll/api/types.js';
import type { Environment } from '../environment.js';
import { isDenial, mayBeBlocked, type HttpFailure } from '../http-failure.js';
import { createTimer } from '../timer.js';
import {
  heartbeatMillis,
  knownLengthMax,
  misdirectedStatus,
  type Heartbeat,
  type ListQuery,
  type DataOwner,
  type WatchEvent,
  type WatchFailure,
  type WatchRequest,
} from '../wire.js';
import { silenceMillisMax, type StreamProblem } from './stream-state.js';

export type WatcherEvent = Exclude<WatchEvent, Heartbeat | WatchFailure>;

/** An entity or a list that the stream reports on. */
export interface Watcher<Watched = EntityRef | ListQuery> {
  /** Each watcher has its own object. If the watcher replaces it, the stream opens a new connection. */
  readonly watched: Watched;
  /** The summary of the rows that the watcher has, if it is a list. */
  readonly known?: string | undefined;
  /** @param isFirst true for the first event of a connection for this watcher */
  receive(event: WatcherEvent, isFirst: boolean): void;
  /** Called when the stream stops reporting on the watcher. */
  onUnwatched(): void;
}

export interface WatchConnectionOptions {
  readonly environment: Environment;
  readonly owner: DataOwner;
  readonly watchers: readonly Watcher[];
  readonly isPoll: boolean;
  readonly needsShapes: boolean;
  readonly onHeartbeat: (heartbeat: Heartbeat, isFirst: boolean) => void;
  /** Called when bytes arrive. */
  readonly onProgress: () => void;
  /** Called after each event, also after a heartbeat. */
  readonly onEvent: () => void;
  /** Called when the service ends a connection that has worked. */
  readonly onEnd: () => void;
  /** Says whether a proxy may hold events back: after a silence, and at the second heartbeat of a poll. */
  readonly onBuffering: (isSuspected: boolean) => void;
  /** Called in place of `onFailure` if a firewall may have rejected the request for its watchers. */
  readonly onBlocked: () => void;
  /** Called in place of `onFailure` if the service has chosen another deployment than that of `owner`. */
  readonly onMisdirected: () => void;
  readonly onFailure: (problem: StreamProblem) => void;
}

/** The time that a turn waits for the first event of a watcher. */
const turnHeartbeatsMax = 5;
/**
 * A longer request may fail for its size with any status. A firewall's response without CORS headers has
 * none.
 */
const smallRequestLengthMax = 4_096;

/** One `watch` request. It passes each event to its watcher. After `close`, it calls nothing. */
export interface WatchConnection {
  /** True if other watchers may have their turn. */
  readonly hasServed: boolean;
  run(): Promise<void>;
  close(): void;
}

export function createWatchConnection(options: WatchConnectionOptions): WatchConnection {
  const {
    environment,
    owner,
    watchers,
    isPoll,
    onHeartbeat,
    onEvent,
    onEnd,
    onBuffering,
    onBlocked,
    onFailure,
  } = options;
  const aborter = new AbortController();
  const { signal } = aborter;
  const silenceTimer = createTimer(environment, () => {
    onBuffering(true);
    onFailure('offline');
  });
  const entities = watchers.filter((one): one is Watcher<EntityRef> => 'id' in one.watched);
  const lists = watchers.filter((one): one is Watcher<ListQuery> => !('id' in one.watched));
  /** The watchers that have received an event. */
  const informed = new Set<Watcher>();
  let heartbeats = 0;
  let lastHeartbeatMillis = 0;
  let activeMillis = environment.wallMillis();

  async function run(): Promise<void> {
    let knownLength = 0;
    const queries = lists.map(({ watched, known = '' }) => {
      knownLength += known.length;
      return known && knownLength <= knownLengthMax ? { ...watched, known } : watched;
    });
    const request = {
      ...owner,
      entities: entities.map(({ watched }) => watched),
      queries,
      isPoll,
      ...(options.needsShapes && { needsShapes: true }),
    };
    const startMillis = environment.wallMillis();
    silenceTimer.start(silenceMillisMax);
    const failure = await environment
      .watch(request, receive, signal, onProgress)
      .catch(() => ({ status: 0 }));
    if (signal.aborted) return;
    if (failure && watchers.length > 0 && heartbeats === 0 && mayFailForWatchers(request, failure))
      onBlocked();
    else if (failure?.status === misdirectedStatus) options.onMisdirected();
    else if (failure) onFailure(isDenial(failure) ? 'denied' : 'offline');
    // The service sends the first heartbeat at once. Only the second shows that the connection works, unless
    // a long event was in its way.
    else if (heartbeats < 2 && environment.wallMillis() - startMillis < silenceMillisMax)
      onFailure('offline');
    else onEnd();
  }

  function close(): void {
    aborter.abort();
    silenceTimer.stop();
  }

  function onProgress(): void {
    if (noteActivity()) options.onProgress();
  }

  /**
   * False if the connection has ended. No timer runs while a device sleeps, and a heartbeat that has waited
   * so long has a wrong time.
   */
  function noteActivity(): boolean {
    const silentMillis = environment.wallMillis() - activeMillis;
    activeMillis += silentMillis;
    if (!signal.aborted && silentMillis > silenceMillisMax) onEnd();
    if (!signal.aborted) silenceTimer.start(silenceMillisMax);
    return !signal.aborted;
  }

  function receive(event: WatchEvent): void {
    if (!noteActivity()) return;
    if ('now' in event) {
      const nowMillis = environment.wallMillis();
      heartbeats += 1;
      if (heartbeats === 2 && isPoll) onBuffering(nowMillis - lastHeartbeatMillis < heartbeatMillis / 4);
      lastHeartbeatMillis = nowMillis;
      onHeartbeat(event, heartbeats === 1);
    } else {
      deliver(event);
    }
    onEvent();
  }

  function deliver(event: Exclude<WatchEvent, Heartbeat>): void {
    const watcher =
      'query' in event
        ? lists[event.query]
        : entities.find(({ watched }) => watched.type === event.type && watched.id === event.id);
    if (watcher === undefined) return;
    if ('hasFailed' in event) return watcher.onUnwatched();
    watcher.receive(event, !informed.has(watcher));
    informed.add(watcher);
  }

  return {
    run,
    close,
    get hasServed(): boolean {
      const areAllInformed = informed.size === watchers.length;
      return heartbeats > (areAllInformed ? 1 : turnHeartbeatsMax);
    },
  };
}

function mayFailForWatchers(request: WatchRequest, failure: HttpFailure): boolean {
  const isBroken = failure.status === 0 || failure.status >= 500;
  return isBroken ? JSON.stringify(request).length > smallRequestLengthMax : mayBeBlocked(failure);
}
