import { regionOf } from '@atoll/core/clocks/dot.js';
import type { Event } from '@atoll/core/events/event.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import { publishFailureLengthMax, type Heartbeat } from '../ports/peers.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { PeerTracker } from './peer-tracker.js';

/*
 * A fallback is the state in which the events of a region arrive by fetch (gRPC) instead of through Kafka.
 * Time is divided into periods of `fallbackCheckMillis`, and each period counts the events that arrived
 * either way. `nextFallback` decides from these counts whether a fallback begins, continues or ends.
 */

export interface FallbackWatchParts {
  readonly ownedShards: OwnedShards;
  readonly peerTracker: Pick<PeerTracker, 'isAlive'>;
}

/** A healthy link fetches at most this share of its events. */
const fetchedShareMax = 0.01;
/** A fallback is reported after so many periods with fetches. The restart of a broker takes fewer. */
const fetchingPeriodsMin = 4;
/** A fallback ends after so many periods without events. That is sooner than its alert fires. */
const idlePeriodsMax = 48;
/** An older event belongs to a catch-up, as after a network partition or a join. */
const eventAgePeriodsMax = 3;

/**
 * The events that have arrived from one region since the last check. The maps count them by shard, each at
 * its first arrival.
 */
class Period {
  readonly delivered = new Map<number, number>();
  readonly fetched = new Map<number, number>();
  /**
   * The fetched events, without those that a healthy link fetches too: old events, and urgent events, which a
   * caller waits for.
   */
  readonly overdue = new Map<number, number>();
  /** The local cluster had unread records of a shard when its first overdue event arrived. */
  isReaderBehind = false;
  publishFailure: string | undefined;
}

interface Cause {
  /**
   * `error`: the publisher or the reader fails. `silence`: no heartbeats arrive. `symptom`: nothing is known
   * to fail.
   */
  readonly kind: 'error' | 'silence' | 'symptom';
  readonly text: string;
  readonly remedy: string;
}

interface Fallback {
  /**
   * The shards whose events were fetched. Only these can show that Kafka works again, because a single
   * partition may fail.
   */
  readonly shards: readonly number[];
  readonly fetchingPeriods: number;
  readonly idlePeriods: number;
  readonly cause: Cause;
}

/**
 * Anti-entropy fetches whatever Kafka does not deliver, so the regions converge even if Kafka carries
 * nothing. This class reports a problem when the events of a region keep arriving that way. Only the receiver
 * can see that, but the cause is often an error of the publisher, which therefore sends it in its heartbeats.
 */
export class FallbackWatch {
  /** The current period of each region that creates events. `fallbacks` has the same keys. */
  private readonly periods: Map<string, Period>;
  private readonly fallbacks = new Map<string, Fallback | undefined>();
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: FallbackWatchParts,
  ) {
    this.periods = new Map(context.peers.regions.map((region) => [region, new Period()]));
  }

  start(): void {
    this.background.repeat(this.context.clock, this.context.timing.fallbackCheckMillis, () => this.check());
  }

  async stop(): Promise<void> {
    await this.background.stop();
    this.context.telemetry.report('fallback', []);
  }

  /** A new event has arrived through Kafka. */
  delivered(origin: string, shard: number): void {
    const period = this.periods.get(origin);
    if (period) increment(period.delivered, shard);
  }

  /** A new event has arrived by fetch. */
  fetched({ dot, shard, time }: Event, isUrgent: boolean): void {
    const { clock, timing, transport } = this.context;
    const origin = regionOf(dot.actor);
    const period = this.periods.get(origin);
    if (!period) return;
    increment(period.fetched, shard);
    const isOld = clock.wallMillis() - time.wallMillis > eventAgePeriodsMax * timing.fallbackCheckMillis;
    if (isOld || isUrgent) return;
    if (!period.overdue.has(shard)) period.isReaderBehind ||= transport.isBehind(origin, shard);
    increment(period.overdue, shard);
  }

  /**
   * Records the publisher's error that a heartbeat reports. A heartbeat without a failure changes nothing: it
   * may come from another process of that region.
   */
  heartbeatReceived({ region, publishFailure }: Heartbeat): void {
    const period = this.periods.get(region);
    if (!period || publishFailure === undefined) return;
    // The text comes from another region and is shown to operators, so remove control characters.
    period.publishFailure = publishFailure
      .slice(0, publishFailureLengthMax)
      .replaceAll(/[\p{Cc}\p{Cs}]/gu, ' ');
  }

  private check(): void {
    const problems: DeploymentProblem[] = [];
    for (const [origin, period] of this.periods) {
      const next = nextFallback(this.fallbacks.get(origin), period, this.causeOf(origin, period));
      // Once other processes own all affected shards, this process cannot see them recover.
      const fallback = next?.shards.some((shard) => this.parts.ownedShards.stateOf(shard)) ? next : undefined;
      this.fallbacks.set(origin, fallback);
      this.periods.set(origin, new Period());
      if (!fallback || fallback.fetchingPeriods < fetchingPeriodsMin) continue;
      const { text, remedy } = fallback.cause;
      const problem = `events keep arriving by fetch instead of through Kafka, because ${text}`;
      problems.push({ subject: `link from ${origin}`, severity: 'warning', problem, remedy });
    }
    this.context.telemetry.report('fallback', problems);
  }

  private causeOf(origin: string, { publishFailure, isReaderBehind }: Period): Cause {
    const { identity, transport } = this.context;
    const { region } = identity;
    if (!transport.isConnected())
      return {
        kind: 'error',
        text: `${region} cannot read its Kafka: ${transport.readFailure?.() ?? 'no broker responds'}`,
        remedy: `check the brokers of ${region}, and run atoll doctor there`,
      };
    if (publishFailure !== undefined)
      return {
        kind: 'error',
        text: `${origin} cannot publish to the Kafka of ${region}: ${publishFailure}`,
        remedy: `check the brokers of ${region} and the network to them, and run atoll doctor in ${origin}`,
      };
    if (!this.parts.peerTracker.isAlive(origin))
      return {
        kind: 'silence',
        text: `${origin} cannot reach ${region}, which gets its events from other regions`,
        remedy: 'follow the runbook network-partition',
      };
    if (isReaderBehind)
      return {
        kind: 'symptom',
        text: `${region} is behind in reading its Kafka`,
        remedy: `check that each partition has a leader, and look at the load and the quotas of the brokers of ${region}`,
      };
    return {
      kind: 'symptom',
      text: `the records of ${origin} arrive late or never, although it reports no error`,
      remedy: `check that ${origin} publishes to the cluster that ${region} reads, and look at the quotas of that cluster and the bandwidth to it`,
    };
  }
}

/**
 * The state of a link after one more period.
 *
 * @returns `undefined` if Kafka carries the events, as far as is known
 */
function nextFallback(before: Fallback | undefined, period: Period, cause: Cause): Fallback | undefined {
  // With a known error, every fetch counts. Otherwise only those count that a healthy link would not need.
  const fetchedByShard = cause.kind === 'error' ? period.fetched : period.overdue;
  const shards = [...new Set([...(before?.shards ?? []), ...fetchedByShard.keys()])];
  const sumOf = (counts: ReadonlyMap<number, number>): number =>
    shards.reduce((sum, shard) => sum + (counts.get(shard) ?? 0), 0);
  const [fetched, delivered] = [sumOf(fetchedByShard), sumOf(period.delivered)];
  if (fetched > fetchedShareMax * (fetched + delivered))
    return { shards, fetchingPeriods: (before?.fetchingPeriods ?? 0) + 1, idlePeriods: 0, cause };
  if (!before || delivered > 0) return undefined;
  // No event shows whether Kafka works again. End the fallback when its known cause is gone, or after a long
  // idle time.
  const hasCauseEnded = before.cause.kind !== 'symptom' && cause.kind === 'symptom';
  const idlePeriods = before.idlePeriods + 1;
  return hasCauseEnded || idlePeriods >= idlePeriodsMax ? undefined : { ...before, idlePeriods };
}

function increment(counts: Map<number, number>, shard: number): void {
  counts.set(shard, (counts.get(shard) ?? 0) + 1);
}
