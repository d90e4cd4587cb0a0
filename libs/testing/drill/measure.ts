/** One request of the load. Times are those of `performance.now()`. */
export interface Sample {
  readonly operation: string;
  /** The region nearest to the client. Another region may have responded. */
  readonly region: string;
  /** The time at which the request was due. A late start counts as latency. */
  readonly dueMillis: number;
  readonly endMillis: number;
  /** The error, if the request failed. */
  readonly error?: string;
  /** True if it returned an entity without a write that had been acknowledged before the request was sent. */
  readonly isStale?: boolean;
  /** The number of acknowledged writes that it returned. */
  readonly writes?: number;
  /** The number of its results that are neither a write nor a read. */
  readonly unverified?: number;
}

/** The measurements of the clients' requests in one period. */
export interface Measured {
  readonly requests: number;
  readonly failedRequests: number;
  readonly acknowledgedWrites: number;
  /** Results that are neither a write nor a read of a session. The drill cannot verify their writes. */
  readonly unverifiedResults: number;
  /** The median latency of the requests that succeeded. */
  readonly p50Millis: number;
  readonly p99Millis: number;
  /**
   * Longest time in which requests were due and none succeeded: of one operation by the clients of one
   * region, or of a single request. A request can wait for the leader of its entity while all others succeed.
   */
  readonly longestPauseMillis: number;
  /** Reads that were missing a write which had been acknowledged before they were sent. */
  readonly staleReads: number;
}

/** A period, by `performance.now()`. */
export interface Period {
  readonly fromMillis: number;
  readonly untilMillis: number;
}

/** Requests count in the period in which they were due. */
export function measure(samples: readonly Sample[], { fromMillis, untilMillis }: Period): Measured {
  const due = samples.filter(({ dueMillis }) => dueMillis >= fromMillis && dueMillis < untilMillis);
  const succeeded = due.filter(({ error }) => error === undefined);
  const latencies = succeeded
    .map(({ dueMillis, endMillis }) => endMillis - dueMillis)
    .toSorted((a, b) => a - b);
  const at = (share: number): number =>
    Math.round(latencies[Math.max(0, Math.ceil(share * latencies.length) - 1)] ?? 0);
  return {
    requests: due.length,
    failedRequests: due.length - succeeded.length,
    acknowledgedWrites: due.reduce((sum, { writes = 0 }) => sum + writes, 0),
    unverifiedResults: due.reduce((sum, { unverified = 0 }) => sum + unverified, 0),
    p50Millis: at(0.5),
    p99Millis: at(0.99),
    longestPauseMillis: Math.round(
      due.reduce(
        (longest, { dueMillis, endMillis }) => Math.max(longest, endMillis - dueMillis),
        longestPause(samples, { fromMillis, untilMillis }),
      ),
    ),
    staleReads: due.filter(({ isStale }) => isStale).length,
  };
}

/** The same for each operation. */
export function measureOperations(
  samples: readonly Sample[],
  period: Period,
): Readonly<Record<string, Measured>> {
  const names = [...new Set(samples.map(({ operation }) => operation))];
  const of = (name: string): Measured =>
    measure(
      samples.filter(({ operation }) => operation === name),
      period,
    );
  return Object.fromEntries(names.map((name) => [name, of(name)]));
}

/**
 * The longest pause that began in the period. It begins when the first request was due that did not succeed
 * at once, and ends with the next success, also if that is in a later period.
 */
function longestPause(samples: readonly Sample[], { fromMillis, untilMillis }: Period): number {
  let longest = 0;
  const end = ({ beganMillis }: OpenPause, endMillis: number): void => {
    if (beganMillis >= fromMillis && beganMillis < untilMillis)
      longest = Math.max(longest, endMillis - beganMillis);
  };
  const open = new Map<string, OpenPause>();
  const succeededMillis = new Map<string, number>();
  for (const { region, operation, dueMillis, endMillis, error } of samples.toSorted(
    (a, b) => a.endMillis - b.endMillis,
  )) {
    const clients = `${region} ${operation}`;
    const dueSince = Math.max(dueMillis, succeededMillis.get(clients) ?? -Infinity);
    const beganMillis = Math.min(dueSince, open.get(clients)?.beganMillis ?? Infinity);
    open.set(clients, { beganMillis, lastMillis: endMillis });
    if (error !== undefined) continue;
    end({ beganMillis, lastMillis: endMillis }, endMillis);
    open.delete(clients);
    succeededMillis.set(clients, endMillis);
  }
  for (const pause of open.values()) end(pause, pause.lastMillis);
  return longest;
}

/**
 * Whether the last request of each operation from the clients of each region has succeeded. If not, a pause
 * has not ended.
 */
export function haveRecovered(samples: readonly Sample[]): boolean {
  const inOrder = samples.toSorted((a, b) => a.dueMillis - b.dueMillis);
  const last = new Map(inOrder.map(({ region, operation, error }) => [`${region} ${operation}`, error]));
  return [...last.values()].every((error) => error === undefined);
}

interface OpenPause {
  readonly beganMillis: number;
  /** The time of the last failed request. */
  readonly lastMillis: number;
}

/** How many events a region had not received yet, as another region saw it. */
export interface LagSample {
  readonly region: string;
  readonly atMillis: number;
  readonly events: number;
}

/** One value per second. */
export interface RegionTimeline {
  readonly responses: readonly number[];
  readonly errors: readonly number[];
  /** The latency of the slowest request that was due in this second, whether it succeeded or failed. */
  readonly slowestMillis: readonly number[];
  /** Events that the region had not received; `null` while no other region knew that. */
  readonly behind: readonly (number | null)[];
}

/** A count of missing events is valid until the next one, which normally arrives within this time. */
const lagValidSeconds = 3;

/**
 * Builds the timeline of each region. Requests count for the region nearest to the client, in the second of
 * the response.
 */
export function timelineOf(
  regions: readonly string[],
  { samples, lags }: { readonly samples: readonly Sample[]; readonly lags: readonly LagSample[] },
  { fromMillis, untilMillis }: Period,
): Readonly<Record<string, RegionTimeline>> {
  // The last second counts only if it is whole.
  const seconds = Math.max(1, Math.floor((untilMillis - fromMillis) / 1000));
  const secondOf = (millis: number): number => Math.floor((millis - fromMillis) / 1000);
  const timelines = regions.map((region) => {
    const responses = Array<number>(seconds).fill(0);
    const errors = Array<number>(seconds).fill(0);
    const slowestMillis = Array<number>(seconds).fill(0);
    const counted = Array<number | null>(seconds).fill(null);
    for (const sample of samples.filter((one) => one.region === region)) {
      const dueSecond = secondOf(sample.dueMillis);
      const slowest = slowestMillis[dueSecond];
      if (slowest !== undefined)
        slowestMillis[dueSecond] = Math.max(slowest, Math.round(sample.endMillis - sample.dueMillis));
      const second = secondOf(sample.endMillis);
      if (second < 0 || second >= seconds) continue;
      const counts = sample.error === undefined ? responses : errors;
      counts[second] = (counts[second] ?? 0) + 1;
    }
    for (const { events, atMillis, ...lag } of lags) {
      const second = secondOf(atMillis);
      if (lag.region !== region || second < 0 || second >= seconds) continue;
      counted[second] = Math.max(counted[second] ?? 0, events);
    }
    const behind = counted.map(
      (_, second) =>
        counted.slice(Math.max(0, second - lagValidSeconds), second + 1).findLast((one) => one !== null) ??
        null,
    );
    return [region, { responses, errors, slowestMillis, behind }] as const;
  });
  return Object.fromEntries(timelines);
}
