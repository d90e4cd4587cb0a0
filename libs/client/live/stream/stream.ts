import type { DeviceTime } from '../entity/change.js';
import { isFresh } from '../entity/round.js';
import { randomHex, type Environment } from '../environment.js';
import { backoffMillis, createTimer } from '../timer.js';
import { heartbeatMillis, watchedMax, type Heartbeat, type DataOwner } from '../wire.js';
import { initialStreamState, nextStreamState, recentHeartbeat, type StreamProblem } from './stream-state.js';
import { createWatchConnection, type WatchConnection, type Watcher } from './watch-connection.js';

export interface StreamOptions {
  readonly environment: Environment;
  readonly owner: () => DataOwner;
  readonly needsShapes: () => boolean;
  readonly onHeartbeat: (heartbeat: Heartbeat) => void;
  /** The tab must then call `follow` or `stop` again: the stream opens no connection by itself. */
  readonly onChange: () => void;
}

interface OpenConnection {
  readonly connection: WatchConnection;
  /** The entities and lists that were watched when the connection was opened. */
  readonly watched: readonly Watcher['watched'][];
}

/** Components that mount one after the other must not open a connection each. */
const openIntervalMillis = 200;
/**
 * Polls in a row whose events must arrive one by one. A large list pushes the first heartbeat through a
 * buffer too.
 */
const unbufferedPollsMin = 5;
/**
 * The number of smaller turns after which the tab tries the full size again. A short outage can look like a
 * firewall.
 */
const smallTurnsMax = 100;
const offsetKey = 'offset';

/**
 * The events of the service for one tab, over at most one connection at a time. stream-state.ts draws its
 * states.
 */
export interface Stream {
  readonly problem: StreamProblem | undefined;
  /** True while the service chooses another deployment than that of the browser's data. */
  readonly isMisdirected: boolean;
  /** True if a heartbeat is recent enough to make keys from it. */
  readonly maySend: boolean;
  /** True if the region has recently received heartbeats from all other regions. */
  readonly isFresh: boolean;
  /** The time of the service at the last heartbeat, while the stream is online. */
  readonly serviceMillis: number | undefined;
  deviceTime(): DeviceTime;
  /**
   * Returns a function that makes keys, `<region>.<uuid version 7>`. They have the time of the service, not
   * of the device.
   */
  keys(): (() => string) | undefined;
  /** Keeps a connection open for these watchers. Without watchers, it receives only heartbeats. */
  follow(watchers: readonly Watcher[]): void;
  stop(): void;
  /** The next `follow` opens a new connection. */
  disconnect(): void;
  /** Ends the connection and the backoff, because the network or the tab has changed. */
  restart(): void;
  fail(problem: StreamProblem): void;
  /** Called when a request gets `misdirectedStatus`. */
  onMisdirected(): void;
}

export function createStream({
  environment,
  owner,
  needsShapes,
  onHeartbeat,
  onChange,
}: StreamOptions): Stream {
  let state = initialStreamState;
  let followed: readonly Watcher[] = [];
  let open: OpenConnection | undefined;
  /** More than `turnSize` watchers take turns. This is the position of the first watcher of the next turn. */
  let nextTurn = 0;
  /** It halves when a request is blocked. */
  let turnSize = watchedMax;
  let turnsSinceBlocked = 0;
  /**
   * The next connection has no watchers. Its status tells a guard from a firewall, and its heartbeats let the
   * tab save.
   */
  let needsProbe = false;
  /** The deployment that the service has rejected since the last heartbeat. */
  let rejectedDeployment: string | undefined;
  /** The number of further connections that are polls. A poll also passes a proxy that buffers responses. */
  let pollsLeft = 0;
  /** How far the clock of the service was ahead at the last heartbeat. */
  let offsetMillis = environment.notes.get(offsetKey) as number | undefined;
  /** No connection is opened while it runs. */
  const reopenTimer = createTimer(environment, onChange);

  function keys(): (() => string) | undefined {
    const heartbeat = recentHeartbeat(state, environment.wallMillis());
    if (heartbeat === undefined) return undefined;
    const { region, now } = heartbeat;
    const time = Math.floor(now).toString(16).padStart(12, '0');
    const random = (digits: number): string => randomHex(environment, digits);
    return () => `${region}.${time.slice(0, 8)}-${time.slice(8)}-7${random(3)}-8${random(3)}-${random(12)}`;
  }

  function follow(watchers: readonly Watcher[]): void {
    replaceWatchers(watchers);
    if (isOpenFor(watchers)) return;
    disconnect();
    if (!reopenTimer.isRunning) connect();
  }

  function stop(): void {
    replaceWatchers([]);
    disconnect();
  }

  function disconnect(): void {
    open?.connection.close();
    open = undefined;
  }

  function restart(): void {
    stop();
    state = nextStreamState(state, { kind: 'restarted' });
    reopenTimer.stop();
  }

  function fail(problem: StreamProblem): void {
    // The watchers miss events from now on. The next heartbeat can arrive before the rows of a list, and must
    // not make it fresh.
    stop();
    turnSize = watchedMax;
    state = nextStreamState(state, { kind: 'failed', problem });
    reopenTimer.start(backoffMillis(state.failures, environment.random()));
    onChange();
  }

  function onMisdirected(): void {
    rejectedDeployment = owner().deployment;
    // Without a deployment in the request, the status is that of a proxy.
    fail(rejectedDeployment === undefined ? 'offline' : 'denied');
  }

  function replaceWatchers(watchers: readonly Watcher[]): void {
    for (const watcher of followed) if (!watchers.includes(watcher)) watcher.onUnwatched();
    followed = watchers;
  }

  function isOpenFor(watchers: readonly Watcher[]): boolean {
    const watched = open?.watched;
    return watched?.length === watchers.length && watchers.every((one, at) => one.watched === watched[at]);
  }

  function connect(): void {
    const turn = needsProbe ? [] : takeTurn();
    needsProbe = false;
    const connection = createWatchConnection({
      environment,
      owner: owner(),
      watchers: turn,
      isPoll: pollsLeft > 0,
      needsShapes: needsShapes(),
      onHeartbeat: (heartbeat, isFirst) => receiveHeartbeat(heartbeat, isFirst, turn),
      onProgress: () =>
        (state = nextStreamState(state, {
          kind: 'progress',
          receivedMillis: environment.wallMillis(),
        })),
      onEvent: onChange,
      onEnd: () => {
        disconnect();
        onChange();
      },
      onBuffering: (isSuspected) => (pollsLeft = isSuspected ? unbufferedPollsMin : pollsLeft - 1),
      onBlocked: () => {
        turnSize = Math.ceil(turn.length / 2);
        turnsSinceBlocked = 0;
        needsProbe = true;
        for (const watcher of turn) watcher.onUnwatched();
        disconnect();
        onChange();
      },
      onMisdirected,
      onFailure: fail,
    });
    open = { connection, watched: followed.map(({ watched }) => watched) };
    reopenTimer.start(openIntervalMillis);
    void connection.run();
  }

  function takeTurn(): readonly Watcher[] {
    turnsSinceBlocked += 1;
    if (turnsSinceBlocked > smallTurnsMax) turnSize = watchedMax;
    const first = nextTurn < followed.length ? nextTurn : 0;
    nextTurn = first + turnSize;
    return followed.slice(first, nextTurn);
  }

  function receiveHeartbeat(heartbeat: Heartbeat, isFirst: boolean, turn: readonly Watcher[]): void {
    const receivedMillis = environment.wallMillis();
    rejectedDeployment = undefined;
    // A connection without watchers needs only one heartbeat.
    const isStable = !isFirst || followed.length === 0;
    state = nextStreamState(state, { kind: 'heartbeat', heartbeat, receivedMillis, isStable });
    const isTurnOver = open?.connection.hasServed && followed.length > turn.length;
    if (isTurnOver) disconnect();
    offsetMillis = heartbeat.now - receivedMillis;
    // A later tab needs it if it starts offline.
    const noted = Number(environment.notes.get(offsetKey));
    if (!(Math.abs(noted - offsetMillis) < heartbeatMillis)) environment.notes.set(offsetKey, offsetMillis);
    onHeartbeat(heartbeat);
  }

  return {
    keys,
    follow,
    stop,
    disconnect,
    restart,
    fail,
    onMisdirected,
    deviceTime: () => ({ wallMillis: environment.wallMillis(), offsetMillis }),
    get serviceMillis(): number | undefined {
      return state.name === 'online' ? state.heartbeat.now : undefined;
    },
    get problem(): StreamProblem | undefined {
      const { name } = state;
      return name === 'offline' || name === 'denied' ? name : undefined;
    },
    get isMisdirected(): boolean {
      return rejectedDeployment !== undefined && rejectedDeployment === owner().deployment;
    },
    get maySend(): boolean {
      return recentHeartbeat(state, environment.wallMillis()) !== undefined;
    },
    get isFresh(): boolean {
      return state.name === 'online' && isFresh(state.heartbeat);
    },
  };
}
