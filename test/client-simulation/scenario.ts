/** What happens in one run, as plain data. A seed draws it, and a directed test writes it down. */
import { SeededRandom } from '../simulation/harness/seeded-random.js';
import { phases, type Phase } from './client-process.js';

/** The first is the nearest. */
export const regionNames = ['us', 'eu', 'ap'] as const;
export type RegionName = (typeof regionNames)[number];

/** `acked write` waits for all regions. A cancelled call goes to the nearest region, without a session. */
export type Operation = 'read' | 'write' | 'delete' | 'acked write' | 'cancelled write';

/** Starts `count` chains of calls. The calls of a chain follow each other. */
export interface Caller {
  readonly atMillis: number;
  readonly chain: readonly Operation[];
  readonly count: number;
  /** The time between the starts of two chains. Default: a fan-out, which starts all in one turn. */
  readonly everyMillis?: number;
  /** The pause between two calls of a chain. */
  readonly pauseMillis?: number;
  /** The caller computes for this time before each call. */
  readonly workMillis?: number;
  /** All chains use one session. Default: each has its own. */
  readonly sharesSession?: boolean;
  /** The chains go to this many clients in turn. Default: all go to the first client. */
  readonly clientCount?: number;
}

/** The caller computes for `millis` in each of `turns` turns of its event loop. */
export interface Stall {
  readonly atMillis: number;
  readonly millis: number;
  readonly turns: number;
  readonly phase: Phase;
}

/** A region that is `partitioned` serves its clients, but does not reach the other regions. */
const troubleKinds = ['slow', 'overloaded', 'hanging', 'killed', 'cut off', 'partitioned', 'reset'] as const;

export interface Trouble {
  readonly kind: (typeof troubleKinds)[number];
  readonly region: RegionName;
  readonly atMillis: number;
  readonly millis: number;
  /** Only this process hangs or is killed. */
  readonly process?: 0 | 1 | undefined;
  /** The further latency of a slow region. */
  readonly delayMillis?: number;
  /** Replication resumes this long after the end. */
  readonly catchUpMillis?: number;
}

export interface Scenario {
  /**
   * It decides which checks apply, besides those of all runs.
   *
   * - `calm`: the regions always have room. Every call succeeds in the nearest region.
   * - `partition`: the same for local calls, while many others wait for a region that is out of reach.
   * - `overload`: one steady caller sends more than the nearest region can take.
   * - `crowd`: 40 clients together send twice as much as the nearest region can take.
   * - `trouble`: anything.
   */
  readonly kind: 'calm' | 'partition' | 'overload' | 'crowd' | 'trouble';
  /** For jitter, and for the choices of the load balancer. */
  readonly seed: number;
  readonly direct: boolean;
  readonly shareRequests: boolean;
  /** The round trips that open a socket: 1 for TCP, and 3 with TLS. */
  readonly handshakeTrips: number;
  /** Calls per second of each region. */
  readonly capacity: number;
  readonly callers: readonly Caller[];
  readonly stalls: readonly Stall[];
  readonly troubles: readonly Trouble[];
  readonly feedCount: number;
  /** Default: the client closes after the regions have recovered. */
  readonly closeAtMillis?: number | undefined;
}

export const quietScenario: Scenario = {
  kind: 'calm',
  seed: 1,
  direct: false,
  shareRequests: true,
  handshakeTrips: 1,
  capacity: Infinity,
  callers: [],
  stalls: [],
  troubles: [],
  feedCount: 0,
};

/** The load of a `crowd` lasts this long. */
export const crowdMillis = 4_000;

export function crowdOf(operation: Operation): Pick<Scenario, 'kind' | 'capacity' | 'callers'> {
  const caller = {
    atMillis: 0,
    chain: [operation],
    count: 2 * crowdMillis,
    everyMillis: 0.5,
    clientCount: 40,
  };
  return { kind: 'crowd', capacity: 1_000, callers: [caller] };
}

export function drawScenario(seed: number): Scenario {
  const random = new SeededRandom(seed).branch('scenario');
  const some = <T>(min: number, max: number, draw: () => T): T[] =>
    Array.from({ length: random.between(min, max) }, draw);
  const kind = random.pick([
    'calm',
    'calm',
    'partition',
    random.pick(['overload', 'overload', 'crowd'] as const),
    'trouble',
    'trouble',
    'trouble',
  ] as const);
  // Things meet more often in a short run.
  const spanMillis = random.pick([50, 1_000, 8_000]);
  const at = (): number => random.between(0, spanMillis);
  const operation = (): Operation =>
    random.pick<Operation>([
      'read',
      'write',
      'write',
      'delete',
      random.pick(['acked write', 'cancelled write']),
    ]);

  const drawCaller = (): Caller => {
    const shape = random.pick(['one call', 'loop', 'loop', 'fan-out']);
    if (shape === 'one call') return { atMillis: at(), chain: [operation()], count: random.between(1, 4) };
    if (shape === 'loop') {
      const pauseMillis = random.pick([0, 20, 400]);
      return { atMillis: at(), chain: some(5, 30, operation), count: random.between(1, 3), pauseMillis };
    }
    return {
      atMillis: at(),
      chain: some(1, 2, operation),
      count: random.chance(0.15) ? random.between(1_000, 3_000) : random.between(20, 400),
      workMillis: random.pick([0, 0, 0.7, 2]),
      sharesSession: random.chance(0.4),
      clientCount: random.pick([1, 1, 40]),
    };
  };
  const drawStall = (): Stall =>
    random.chance(0.3)
      ? { atMillis: at(), millis: random.pick([30, 120]), turns: random.between(5, 40), phase: 'immediates' }
      : {
          atMillis: at(),
          millis: random.pick([290, 600, 2_500, 11_000, 80_000]),
          turns: 1,
          phase: random.pick(phases),
        };
  const drawTrouble = (): Trouble => ({
    kind: random.pick(troubleKinds),
    region: random.pick(['us', 'us', 'us', 'eu', 'ap']),
    atMillis: at(),
    millis: random.pick([200, 1_500, 6_000, 20_000]),
    process: random.pick([0, 1, 'all', 'all']) === 'all' ? undefined : random.pick([0, 1] as const),
    delayMillis: random.pick([100, 400, 3_000]),
    catchUpMillis: random.pick([0, 2_000, 12_000]),
  });

  const common: Scenario = {
    kind,
    seed,
    direct: random.chance(0.5),
    shareRequests: random.chance(0.75),
    handshakeTrips: random.pick([1, 3]),
    capacity: Infinity,
    callers: some(1, 4, drawCaller),
    stalls: some(kind === 'calm' ? 1 : 0, 2, drawStall),
    troubles: [],
    feedCount: random.between(0, 2),
    closeAtMillis: random.chance(0.25) ? at() + random.pick([0, 400, 3_000]) : undefined,
  };
  switch (kind) {
    case 'calm':
      return common;
    case 'trouble':
      return { ...common, capacity: random.pick([200, 1_000]), troubles: some(1, 4, drawTrouble) };
    case 'partition':
      return {
        ...common,
        callers: [
          { atMillis: at(), chain: ['acked write'], count: random.between(300, 1_300) },
          { atMillis: 0, chain: ['write', 'read', 'delete'], count: 40, everyMillis: 200 },
        ],
        troubles: [{ kind: 'partitioned', region: 'ap', atMillis: 0, millis: spanMillis + 3_000 }],
      };
    case 'crowd': {
      const crowd = crowdOf(random.pick(['read', 'write']));
      return { ...common, ...crowd, shareRequests: true, stalls: [], closeAtMillis: undefined };
    }
    case 'overload': {
      const turnMillis = random.pick([0, 15, 100]);
      const busy: Stall = { atMillis: 0, millis: turnMillis, turns: 6_000 / turnMillis, phase: 'immediates' };
      return {
        ...common,
        direct: false,
        shareRequests: false,
        capacity: 200,
        callers: [{ atMillis: 0, chain: [random.pick(['read', 'write'])], count: 2_000, everyMillis: 2.5 }],
        stalls: turnMillis === 0 ? [] : [busy],
        troubles: [
          {
            kind: random.pick(['slow', 'overloaded']),
            region: 'us',
            atMillis: 0,
            millis: 9_000,
            delayMillis: 600,
          },
        ],
      };
    }
  }
}
