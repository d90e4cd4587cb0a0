/**
 * Saves the last events of a lost database from Kafka.
 *
 * When a database is replaced or its region is removed, a shard stops taking its events from Kafka. But the
 * local Kafka cluster may have the only copy of the last ones. So the shard first reads what the cluster has.
 * It must not wait for ever, because Kafka may be down too.
 *
 * The caller polls `isReadForReplacement` or `isReadForRemoval`. Each poll looks for obstacles in the topics,
 * and in the streams (the events of one database in one shard):
 *
 *     unread    a topic has not been read to its end
 *     gap       an event is missing, and later ones follow it
 *     paused    the receiver has too many unapplied events to take more
 *     stopped   the stream is blocked, and waiting does not help
 *
 * The result is true when no obstacle is left, or each has used up its time without progress (`causes`). In
 * the second case the shard gives the events up, and warns the operator (PROTOCOL §9).
 *
 * Invariants:
 *
 * - A shard has at most one `Reading` per region. A poll for another subject replaces it.
 * - `sinceMillis <= polledMillis`.
 * - The time between two polls is added to at most one cause in `stalledMillis`: the `awaited` one.
 * - Any change of `stored` is progress, and clears `stalledMillis`. For a gap or a pause, any backlog that
 *   arrives is too.
 *
 * A shard reads only its local cluster, and does not combine the events of several. `waits.gate.spec.ts`
 * tests the time limits.
 */
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { mayReceive } from '@atoll/core/lifecycle/join-state.js';
import type { ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { Consumer } from '../replication/consumer.js';
import type { DeferredStream, Receiver } from '../replication/receiver.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import { blockRemedy, pauseRemedy } from './describe-waits.js';
import { joinSubject, removalSubject, type Wait, type Waits } from './waits.js';

export interface KafkaBacklogParts {
  readonly receiver: Pick<Receiver, 'deferredStreams' | 'forgetDropped'>;
  readonly consumer: Pick<Consumer, 'readAgain' | 'offsetOf'>;
  readonly ownedShards: OwnedShards;
  readonly waits: Pick<Waits, 'note' | 'noteGivenUp' | 'hasAdvancedWithin'>;
}

type Cause = 'unread' | Exclude<DeferredStream['cause'], 'dropped'>;

/** A reason why Kafka may have events that the shard does not store. */
interface Obstacle {
  readonly cause: Cause;
  readonly reason: string;
}

/** The progress of one shard through the local Kafka cluster, for one replacement or removal. */
interface Reading {
  /** For a replacement, the actor of the new database. For a removal, the name of the region. */
  readonly subject: string;
  /** The time of the first poll, or of the first one after a long pause (monotonic clock). */
  sinceMillis: number;
  /** The time of the last poll. */
  polledMillis: number;
  /** The regions whose topics have not been read to their end since `sinceMillis`. */
  unread: Set<string>;
  /**
   * The consumer's offset in each region's topic at the last poll. An entry is deleted at the end of its
   * topic, because new records would count as progress for ever.
   */
  readonly offsets: Map<string, string | undefined>;
  /** The value of `KafkaBacklog.advances` at the last poll. */
  advances: number;
  /** The number of events of the earlier databases that this process stored at the last poll. */
  stored: number;
  /**
   * How long each cause has lasted since `stored` changed. `unread` also begins again when the consumer
   * advances.
   */
  readonly stalledMillis: Map<Cause, number>;
  /** The cause that the last poll waited for. */
  awaited?: Cause | undefined;
  /** The cause for which the shard has reported giving up. It prevents a repeated warning. */
  givenUp?: Cause;
}

/**
 * The shortest wait. Only a fetch from Kafka updates the known end of a partition, and this time includes at
 * least one fetch.
 */
const kafkaMillisMin = 1_000;
/**
 * The longest pause between two polls. After a longer one, the region may have returned and written more, so
 * all topics count as unread again.
 */
const idleMillisMax = 10_000;

/**
 * How long each cause is awaited without progress, and what an operator can do meanwhile to save the events.
 */
const causes: Readonly<Record<Cause, { readonly millisMax: number; readonly remedy: string }>> = {
  gap: { millisMax: 10_000, remedy: 'start a region that stores the missing event' },
  unread: { millisMax: 30_000, remedy: 'start the Kafka cluster, or follow the runbook atoll-isolated' },
  paused: { millisMax: 30_000, remedy: pauseRemedy },
  stopped: { millisMax: 0, remedy: blockRemedy },
};

const ownJoinWait: Wait = {
  problem: 'it waits for Kafka, which this region reads only when all others have responded to its own join',
  remedy: 'start the regions that its join waits for, or remove them',
};

/** Decides when a shard has read enough of Kafka to accept a replacement or to begin a removal. */
export class KafkaBacklog {
  /** The current reading for each shard and region. */
  private readonly readings = new WeakMap<ShardState, Map<string, Reading>>();
  /**
   * How often the consumer was seen to advance in the backlog of any shard. The shards share one consumer.
   */
  private advances = 0;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: KafkaBacklogParts,
  ) {}

  /**
   * Whether the shard may stop reading the replaced databases. The first database of a region replaces none,
   * and does not wait.
   */
  isReadForReplacement(state: ShardState, { actor, replaces }: ReplacementRecord): boolean {
    return (
      replaces.length === 0 || this.isRead(state, this.readingOf(state, actor), joinSubject(regionOf(actor)))
    );
  }

  isReadForRemoval(state: ShardState, region: string): boolean {
    return this.isRead(state, this.readingOf(state, region), removalSubject(region));
  }

  /** Whether the latest poll about this region concerned its removal. */
  isReadingForRemoval(state: ShardState, region: string): boolean {
    return this.readings.get(state)?.get(region)?.subject === region;
  }

  /**
   * Returns the reading for a subject. It begins again if the region had another subject, or the polls had
   * stopped.
   */
  private readingOf(state: ShardState, subject: string): Reading {
    const { clock, allRegions } = this.context;
    const readings = this.readings.get(state) ?? new Map<string, Reading>();
    const known = readings.get(regionOf(subject));
    const now = clock.monotonicMillis();
    if (known?.subject === subject && now - known.polledMillis <= idleMillisMax) return known;
    const start = { sinceMillis: now, polledMillis: now, unread: new Set(allRegions), awaited: undefined };
    const stored = this.countStored(subject);
    // Keep `stalledMillis` across the pause. Otherwise an operator's command that waits less than the limit
    // of a cause would never reach that limit, however often it is retried.
    if (known?.subject === subject && known.stored === stored) return Object.assign(known, start);
    const offsets = new Map(
      allRegions.map((origin) => [origin, this.parts.consumer.offsetOf(origin, state.shard)]),
    );
    const reading: Reading = {
      subject,
      ...start,
      offsets,
      advances: this.advances,
      stored,
      stalledMillis: new Map(),
    };
    this.readings.set(state, readings.set(regionOf(subject), reading));
    return reading;
  }

  private isRead(state: ShardState, reading: Reading, operation: string): boolean {
    const { clock, transport } = this.context;
    const { waits } = this.parts;
    const { shard, joinState } = state;
    const { stalledMillis } = reading;
    const now = clock.monotonicMillis();
    const passedMillis = now - reading.polledMillis;
    reading.polledMillis = now;
    if (reading.awaited)
      stalledMillis.set(reading.awaited, (stalledMillis.get(reading.awaited) ?? 0) + passedMillis);
    reading.awaited = undefined;
    const stored = this.countStored(reading.subject);
    if (stored !== reading.stored) stalledMillis.clear();
    reading.stored = stored;
    // While the process stores any backlog, a gap or a pause is not stalled. The stream may wait for its turn
    // to be fetched, or for the dependencies of its pending events.
    if (waits.hasAdvancedWithin(passedMillis))
      for (const cause of ['gap', 'paused'] as const) stalledMillis.delete(cause);
    if (now - reading.sinceMillis < kafkaMillisMin) return false;
    if (this.hasConsumerAdvanced(reading, shard)) stalledMillis.delete('unread');
    // This shard is at the start of its own join, and does not read Kafka yet. Kafka works, so this time must
    // not count towards giving up.
    if (transport.isConnected() && !mayReceive(joinState)) {
      waits.note(operation, shard, 'kafka', ownJoinWait);
      return false;
    }
    const obstacles = this.obstaclesOf(state, reading);
    const awaited = obstacles.find(({ cause }) => (stalledMillis.get(cause) ?? 0) < causes[cause].millisMax);
    waits.note(operation, shard, 'kafka', awaited && describeObstacle(awaited));
    reading.awaited = awaited?.cause;
    if (awaited) return false;
    const [first] = obstacles;
    if (first && first.cause !== reading.givenUp) {
      reading.givenUp = first.cause;
      waits.noteGivenUp(operation, shard, obstacles.map(({ reason }) => reason).join('; '));
    }
    return true;
  }

  /**
   * Whether the consumer has advanced since the last poll. Stored events do not show this, because fetches
   * also bring them while a partition delivers nothing.
   */
  private hasConsumerAdvanced(reading: Reading, shard: number): boolean {
    for (const [origin, before] of reading.offsets) {
      const offset = this.parts.consumer.offsetOf(origin, shard);
      if (this.isAtEnd(origin, shard)) reading.offsets.delete(origin);
      else if (offset !== before) {
        reading.offsets.set(origin, offset);
        this.advances += 1;
      }
    }
    const hasAdvanced = reading.advances !== this.advances;
    reading.advances = this.advances;
    return hasAdvanced;
  }

  private isAtEnd(origin: string, shard: number): boolean {
    const { transport } = this.context;
    return transport.isConnected() && !transport.isBehind(origin, shard);
  }

  /**
   * Counts the stored events of the databases that are replaced or removed. All owned shards count, because
   * they share one consumer. The backlog of one shard can delay the records of all others.
   */
  private countStored(subject: string): number {
    const { ownedShards } = this.parts;
    let count = 0;
    for (const shard of ownedShards.numbers())
      for (const [actor, { stored }] of ownedShards.stateOf(shard)?.cursors ?? [])
        if (actor !== subject && regionOf(actor) === regionOf(subject)) count += stored;
    return count;
  }

  /** Lists the present obstacles, and begins to read dropped events again. */
  private obstaclesOf(state: ShardState, reading: Reading): readonly Obstacle[] {
    const { shard } = state;
    // Under load new records arrive all the time, so it is enough that each topic was read to its end once.
    for (const origin of reading.unread) if (this.isAtEnd(origin, shard)) reading.unread.delete(origin);
    const deferred = this.parts.receiver.deferredStreams(state);
    const ending = deferred.filter(({ actor }) => regionOf(actor) === regionOf(reading.subject));
    // The pending events of a paused stream can wait for dropped events of other regions.
    const needed = ending.some(({ cause }) => cause === 'paused') ? deferred : ending;
    this.rereadDropped(
      state,
      needed.filter(({ actor }) => !reading.unread.has(regionOf(actor))),
    );
    const streams = ending.flatMap((stream) => obstacleOf(stream, shard) ?? []);
    if (reading.unread.size === 0) return streams;
    const reason = this.context.transport.isConnected()
      ? `the topics of ${[...reading.unread].sort().join(', ')} have not been read to the end`
      : 'the cluster does not respond';
    return [{ cause: 'unread', reason }, ...streams];
  }

  /**
   * Rewinds the consumer. The receiver drops events for which it has no room, and expects to fetch them from
   * their database later. That database may be gone now, so they must come from Kafka.
   */
  private rereadDropped(state: ShardState, streams: readonly DeferredStream[]): void {
    const { consumer, receiver } = this.parts;
    for (const { actor, cause } of streams) {
      if (cause !== 'dropped') continue;
      const origin = regionOf(actor);
      receiver.forgetDropped(state.shard, actor);
      consumer.readAgain(state, origin);
      const reading = this.readings.get(state)?.get(origin);
      reading?.unread.add(origin);
      reading?.offsets.set(origin, consumer.offsetOf(origin, state.shard));
      this.context.telemetry.count('kafka_rereads_total');
    }
  }
}

function obstacleOf(stream: DeferredStream, shard: number): Obstacle | undefined {
  const { cause } = stream;
  const next = formatDot(stream, shard);
  switch (cause) {
    case 'gap':
      return { cause, reason: `${next} is missing, and later events follow it` };
    case 'paused':
      return {
        cause,
        reason: `a stream is paused at ${next}, because too many events are pending or quarantined`,
      };
    case 'stopped':
      return { cause, reason: `a stream is blocked before ${next}` };
    // `rereadDropped` rewinds the topic, which then counts as `unread`.
    case 'dropped':
      return undefined;
  }
}

function describeObstacle({ cause, reason }: Obstacle): Wait {
  const { millisMax, remedy } = causes[cause];
  return {
    problem: `it waits for Kafka: ${reason}`,
    remedy: `${remedy}. After ${millisMax / 1_000} s without progress, it gives up the events that only Kafka has`,
  };
}
