import { regionOf } from '@atoll/core/clocks/dot.js';
import { receives } from '@atoll/core/lifecycle/join-state.js';
import type { ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import type { Consumer } from '../replication/consumer.js';
import type { MissingRanges } from '../replication/missing-ranges.js';
import type { DeferredStream, Receiver } from '../replication/receiver.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';

export interface KafkaBacklogParts {
  readonly receiver: Pick<Receiver, 'hasBuffered' | 'deferredStreams' | 'forgetDeferred'>;
  readonly consumer: Pick<Consumer, 'readAgain'>;
  readonly missing: Pick<MissingRanges, 'offerOf'>;
}

/** What was read of the local Kafka cluster since the first question about a subject. */
interface Reading {
  /** The new database of a region, or the name of a region that is removed. */
  readonly subject: string;
  readonly sinceMillis: number;
  /** The last question. */
  askedMillis: number;
  /** The first of the latest questions at which the cluster did not respond. */
  disconnectedMillis?: number | undefined;
  /** The last question at which another region offered to close a gap. */
  offeredMillis?: number;
  /** Regions whose topics may have records that were there at `sinceMillis`. */
  readonly unread: Set<string>;
  isPauseLogged?: true;
}

/** Each fetch from Kafka reports the end of a partition. This is longer than the pause between two of them. */
const kafkaMillisMin = 1_000;
/** How long a Kafka cluster, or a region that can close a gap, is awaited if it does not respond. */
const silenceMillisMax = 10_000;
/** After so long without a question, the region may have returned and written more. */
const idleMillisMax = 10_000;

/**
 * Says whether a shard has stored everything that the local Kafka cluster had when a replacement or a removal began (PROTOCOL §9).
 * Events that only this cluster has would be lost otherwise. The first question marks the beginning; the caller repeats it.
 *
 * The receiver drops events for which it has no room, and expects to fetch them. Their database is gone now, so they are read again.
 */
export class KafkaBacklog {
  /** By shard and region. */
  private readonly readings = new WeakMap<ShardState, Map<string, Reading>>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: KafkaBacklogParts,
  ) {}

  /** True at once for the first database of a region. */
  isReadForReplacement(state: ShardState, { actor, replaces }: ReplacementRecord): boolean {
    return replaces.length === 0 || this.isRead(state, this.readingOf(state, actor));
  }

  isReadForRemoval(state: ShardState, region: string): boolean {
    return this.isRead(state, this.readingOf(state, region));
  }

  /** Whether the latest question about this region concerned its removal. */
  isReadingForRemoval(state: ShardState, region: string): boolean {
    return this.readings.get(state)?.get(region)?.subject === region;
  }

  /** Begins again if the region had another subject, or the questions had stopped. */
  private readingOf(state: ShardState, subject: string): Reading {
    const { clock, allRegions } = this.context;
    const readings = this.readings.get(state) ?? new Map<string, Reading>();
    const known = readings.get(regionOf(subject));
    const now = clock.monotonicMillis();
    if (known?.subject === subject && now - known.askedMillis <= idleMillisMax) return known;
    const reading = { subject, sinceMillis: now, askedMillis: now, unread: new Set(allRegions) };
    this.readings.set(state, readings.set(regionOf(subject), reading));
    return reading;
  }

  private isRead(state: ShardState, reading: Reading): boolean {
    const { shard, joinState } = state;
    const { clock, transport } = this.context;
    const now = clock.monotonicMillis();
    reading.askedMillis = now;
    reading.disconnectedMillis = transport.isConnected() ? undefined : (reading.disconnectedMillis ?? now);
    if (reading.disconnectedMillis !== undefined) return now - reading.disconnectedMillis >= silenceMillisMax;
    if (now - reading.sinceMillis < kafkaMillisMin || !receives(joinState)) return false;
    // Under load new records arrive all the time, so it is enough that each topic was read to its end once.
    for (const origin of reading.unread)
      if (!transport.isBehind(origin, shard)) reading.unread.delete(origin);
    if (reading.unread.size > 0) return false;
    // They wait until the policies of their region are compared.
    if (this.parts.receiver.hasBuffered(shard)) return false;
    return this.recoverDeferred(state, reading);
  }

  /** @returns whether Kafka cannot continue any stream of the subject's region */
  private recoverDeferred(state: ShardState, reading: Reading): boolean {
    const { missing, receiver } = this.parts;
    const { shard } = state;
    const { ending = [], others = [] } = Object.groupBy(receiver.deferredStreams(state), ({ actor }) =>
      regionOf(actor) === regionOf(reading.subject) ? 'ending' : 'others',
    );
    this.readDropped(state, ending);
    if (ending.some(({ cause }) => cause === 'paused')) {
      this.logPause(shard, reading);
      // Its pending events can wait for dropped events of other regions.
      const unfetchable = others.filter((stream) => missing.offerOf(shard, stream) !== 'live');
      this.readDropped(state, unfetchable);
    }
    return ending.every((stream) => stream.cause === 'gap' && !this.waitsAtGap(shard, stream, reading));
  }

  private waitsAtGap(shard: number, stream: DeferredStream, reading: Reading): boolean {
    // A new database fetches these gaps in the next step of its join, and then asks again.
    if (regionOf(stream.actor) === this.context.identity.region) return false;
    const offer = this.parts.missing.offerOf(shard, stream);
    if (offer === 'none') return false;
    if (offer === 'live' || reading.offeredMillis === undefined) reading.offeredMillis = reading.askedMillis;
    return reading.askedMillis - reading.offeredMillis < silenceMillisMax;
  }

  private readDropped(state: ShardState, streams: readonly DeferredStream[]): void {
    const { consumer, receiver } = this.parts;
    for (const { actor, cause } of streams) {
      if (cause !== 'dropped') continue;
      const origin = regionOf(actor);
      receiver.forgetDeferred(state.shard, actor);
      consumer.readAgain(state, origin);
      this.readings.get(state)?.get(origin)?.unread.add(origin);
      this.context.telemetry.count('kafka_rereads_total');
    }
  }

  private logPause(shard: number, reading: Reading): void {
    if (reading.isPauseLogged) return;
    reading.isPauseLogged = true;
    this.context.telemetry.log(
      'warn',
      'a join or a removal waits: too many events are pending or quarantined',
      {
        shard,
        origin: regionOf(reading.subject),
        remedy: 'If it does not continue, resolve the quarantine, or give the process more memory',
      },
    );
  }
}
