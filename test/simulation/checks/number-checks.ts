import { formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import type { Event } from '@atoll/core/events/event.js';
import type { ShardCommit } from '@atoll/engine/ports/stores/shard-store.js';
import { recordIdOf } from '@atoll/engine/shard/write-numbers.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { check } from './commit-checks.js';
import type { ObservedWorld } from './observed-world.js';

/** The events with a write number that one database has stored, and not discarded. */
interface NumberedEvents {
  /** By `formatDot`. */
  readonly stored: Map<string, Event>;
  /** Its own events, and the received ones that it has applied. */
  readonly holders: Set<Event>;
}

/**
 * PROTOCOL §5: a region gives a write number to no second command. It must know all its own events, and the
 * applied events of the same shard. Those of another shard may arrive during the commit.
 */
export class NumberChecks {
  private readonly byDatabase = new WeakMap<MemoryDatabase, NumberedEvents>();

  constructor(private readonly world: ObservedWorld) {}

  check(database: MemoryDatabase, part: ShardCommit): void {
    const { actor } = database.identity;
    const events: NumberedEvents = this.byDatabase.get(database) ?? { stored: new Map(), holders: new Set() };
    this.byDatabase.set(database, events);
    const { stored, holders } = events;
    const nameOf = (dot: Dot): string => formatDot(dot, part.shard);
    const rivalsOf = ({ writeNumber, mutation }: Event): readonly Event[] =>
      [...holders].filter((held) => held.writeNumber === writeNumber && held.mutation.id !== mutation.id);

    const added = part.events.map(({ event }) => event).filter(({ writeNumber }) => writeNumber);
    for (const event of added) stored.set(nameOf(event.dot), event);
    for (const { dot } of part.discarded) {
      const event = stored.get(nameOf(dot));
      if (!event) continue;
      stored.delete(nameOf(dot));
      if (holders.delete(event)) this.world.tally('write number freed');
      const records = database.mutations.get(recordIdOf(event.writeNumber!))?.values() ?? [];
      check(
        ![...records].some((row) => formatDot(row.dot, row.shard) === nameOf(dot)),
        `§5: the discarded ${nameOf(dot)} keeps its write number in ${actor}`,
      );
    }
    for (const event of added.filter(({ dot }) => dot.actor === actor && stored.has(nameOf(dot)))) {
      const rival = rivalsOf(event).find(({ dot, shard }) => dot.actor === actor || shard === part.shard);
      check(!rival, `§5: ${nameOf(event.dot)} has the write number of ${rival?.mutation.id}`);
      holders.add(event);
    }
    const unapplied = new Set(part.unapplied.map(({ dot }) => nameOf(dot)));
    for (const name of [...added.map(({ dot }) => dot), ...part.newlyApplied].map(nameOf)) {
      const event = stored.get(name);
      if (!event || unapplied.has(name)) continue;
      if (rivalsOf(event).length > 0) this.world.tally('write number given out in two regions');
      holders.add(event);
    }
  }
}
