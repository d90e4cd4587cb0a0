import { regionOf } from '@atoll/core/clocks/dot.js';
import { receives } from '@atoll/core/lifecycle/join-state.js';
import type { ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import type { Receiver } from '../replication/receiver.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';

export interface KafkaBacklogParts {
  readonly receiver: Pick<Receiver, 'hasBuffered'>;
}

/** What was read of the local Kafka cluster since the first question about a subject. */
interface Reading {
  /** The new database of a region, or the name of a region that is removed. */
  readonly subject: string;
  readonly sinceMillis: number;
  /** The last question at which the cluster responded. */
  connectedMillis: number;
  /** Regions whose topics may have records that were there at `sinceMillis`. */
  readonly unread: Set<string>;
}

/** Each fetch from Kafka reports the end of a partition. This is longer than the pause between two of them. */
const kafkaMillisMin = 1_000;
/** How long a Kafka cluster that does not respond delays a region with a new database. */
const kafkaMillisMax = 10_000;

/**
 * Says whether a shard has stored everything that the local Kafka cluster had when a replacement or a removal began (PROTOCOL §9).
 * Events that only this cluster has would be lost otherwise. The first question marks the beginning; the caller repeats it.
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

  /** Begins again if the region had another subject. */
  private readingOf(state: ShardState, subject: string): Reading {
    const { clock, allRegions } = this.context;
    const readings = this.readings.get(state) ?? new Map<string, Reading>();
    const known = readings.get(regionOf(subject));
    if (known?.subject === subject) return known;
    const now = clock.monotonicMillis();
    const reading = { subject, sinceMillis: now, connectedMillis: now, unread: new Set(allRegions) };
    this.readings.set(state, readings.set(regionOf(subject), reading));
    return reading;
  }

  private isRead({ shard, joinState }: ShardState, reading: Reading): boolean {
    const { clock, transport } = this.context;
    const { receiver } = this.parts;
    const now = clock.monotonicMillis();
    if (!transport.isConnected()) return now - reading.connectedMillis >= kafkaMillisMax;
    reading.connectedMillis = now;
    if (now - reading.sinceMillis < kafkaMillisMin || !receives(joinState)) return false;
    // Under load new records arrive all the time, so it is enough that each topic was read to its end once.
    for (const origin of reading.unread)
      if (!transport.isBehind(origin, shard)) reading.unread.delete(origin);
    if (reading.unread.size > 0) return false;
    // They wait until the policies of their region are compared.
    return !receiver.hasBuffered(shard);
  }
}
