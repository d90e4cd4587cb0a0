import { dotKey, regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { majorityOf, type Acks } from '@atoll/core/sessions/acks.js';
import type { Level } from '@atoll/core/sessions/level.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { Ack } from '@atoll/engine/ports/peers.js';
import type { ReadOutcome, WriteOutcome } from '@atoll/engine/ports/service.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import type { ManualClock } from '@atoll/simulation/manual-clock.js';
import { BrokenInvariant } from './commit-checks.js';

/** The parts of the simulation that the checks use. */
interface ObservedWorld {
  readonly clock: ManualClock;
  readonly regions: readonly string[];
  readonly databases: ReadonlyMap<string, { readonly memory: MemoryDatabase }>;
  failure: Error | undefined;
  /** See `SimWorld.storedIn`. */
  storedIn(region: string, shard: number, actor: string): number;
}

interface CreatedEvent {
  readonly dot: Dot;
  readonly shard: number;
  /** When it was durable in its region. */
  readonly atMillis: number;
  /** When a client received the acknowledgement of a majority. */
  majorityAtMillis: number;
}

/** Checks what responses promise against all databases and the true time (INV-2, INV-9, INV-10). */
export class GuaranteeChecks {
  private readonly created = new Map<string, CreatedEvent[]>();
  readonly counts = {
    confirmedWrites: 0,
    incompleteWrites: 0,
    stalenessReported: 0,
    staleReads: 0,
    boundedReads: 0,
    quorumReads: 0,
    failedReads: 0,
  };

  constructor(private readonly world: ObservedWorld) {}

  /** Records an event that was committed in its region. */
  eventCreated(entity: EntityRef, { shard, dot }: { readonly shard: number; readonly dot: Dot }): void {
    const key = entityKey(entity);
    const created = this.created.get(key) ?? [];
    created.push({ dot, shard, atMillis: this.world.clock.monotonicMillis(), majorityAtMillis: Infinity });
    this.created.set(key, created);
  }

  /** INV-2: an ack is sent only for durable events. */
  checkAck(region: string, { shard, actor, stored }: Ack): void {
    const durable = this.world.storedIn(region, shard, actor);
    const name = `${region} acknowledged ${actor}:${stored} of shard ${shard}`;
    this.check(durable >= stored, `INV-2: ${name}, and stores ${durable}`);
  }

  /** INV-9: every region named in a response stores the event, and is named once. */
  checkWrite(
    region: string,
    entity: EntityRef,
    asked: { readonly outcome: WriteOutcome; readonly acks: Acks },
  ): void {
    const { dot, shard, confirmed } = asked.outcome;
    const origin = regionOf(dot.actor);
    const name = `${region} reported that ${dotKey(dot)} of shard ${shard}`;
    for (const other of confirmed) {
      const stored = this.world.storedIn(other, shard, dot.actor);
      this.check(stored >= dot.seq, `INV-9: ${name} is stored in ${other}`);
    }
    this.check(
      new Set([origin, ...confirmed]).size === confirmed.length + 1,
      `INV-9: ${name} counts a region twice`,
    );
    const members = this.world.regions.length;
    const needed = { local: 0, '1': 1, majority: majorityOf(members) - 1, all: members - 1 }[asked.acks];
    this.check(
      confirmed.length >= needed,
      `INV-9: ${name} has acks=${asked.acks}, by ${confirmed.join()} alone`,
    );
    if (asked.acks !== 'local') this.counts.confirmedWrites += 1;
    if (confirmed.length + 1 < majorityOf(members)) return;
    const event = this.created
      .get(entityKey(entity))
      ?.find((one) => one.shard === shard && dotKey(one.dot) === dotKey(dot));
    if (event) event.majorityAtMillis = Math.min(event.majorityAtMillis, this.world.clock.monotonicMillis());
  }

  /**
   * INV-10: events that a read lacks are younger than the reported staleness and the requested bound. A
   * quorum read lacks nothing that a majority stored before it.
   */
  checkRead(
    region: string,
    read: ReadOutcome,
    asked: { readonly level: Level; readonly atMillis: number },
  ): void {
    const { level, atMillis } = asked;
    const { stalenessMillis, seen, entity } = read;
    const now = this.world.clock.monotonicMillis();
    if (level.kind === 'bounded') {
      this.counts.boundedReads += 1;
      const isWithinBound = stalenessMillis !== null && stalenessMillis <= level.maxMillis;
      this.check(isWithinBound, `INV-10: ${region} read ${entityKey(entity)} beyond ${level.maxMillis} ms`);
    }
    if (level.kind === 'quorum') this.counts.quorumReads += 1;
    if (stalenessMillis !== null) this.counts.stalenessReported += 1;
    for (const { dot, atMillis: createdMillis, majorityAtMillis } of this.created.get(entityKey(entity)) ??
      []) {
      if (includes(seen, dot)) continue;
      this.counts.staleReads += 1;
      const name = `INV-10: ${region} read ${entityKey(entity)} without ${dotKey(dot)}`;
      const age = now - createdMillis;
      this.check(
        stalenessMillis === null || age <= stalenessMillis,
        `${name}, which is ${age.toFixed(1)} ms old, and reported a staleness of ${stalenessMillis} ms`,
      );
      this.check(
        level.kind !== 'quorum' || majorityAtMillis > atMillis,
        `${name}, which a majority stored before the quorum read began`,
      );
    }
  }

  private check(holds: boolean, sentence: string): void {
    if (!holds) this.world.failure ??= new BrokenInvariant(sentence);
  }
}
