import { dotKey, formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { resolvedBy } from '@atoll/core/conflicts/resolutions.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { entityKey } from '@atoll/core/events/event.js';
import type { ConflictRow, DiscardedRow } from '@atoll/engine/ports/event-log.js';
import { lastDeletedVector } from '@atoll/engine/ports/retention-log.js';
import { findSeq, type EventRecord, type MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { check, storedEntities } from './commit-checks.js';

interface Deleted {
  readonly shard: number;
  readonly record: EventRecord;
  readonly discarded: DiscardedRow | undefined;
}

/** What retention has deleted in any region. The checks need the whole log. */
export class DeletedEvents {
  private readonly events = new Map<string, Deleted>();
  /** By region and id. */
  private readonly conflicts = new Map<string, Map<string, ConflictRow>>();

  /** Runs a deletion, which takes effect before it returns, and remembers what it removes. */
  during<T>(database: MemoryDatabase, shard: number, deletion: () => T): T {
    const table = database.shard(shard);
    const records = [...table.events.values()].flat();
    const discarded = new Map(table.discarded);
    const conflicts = [...database.conflicts.values()];
    const result = deletion();
    for (const record of records) {
      if (findSeq(table.events.get(record.actor) ?? [], record.seq).found) continue;
      this.events.set(formatDot(record, shard), { shard, record, discarded: discarded.get(dotKey(record)) });
    }
    const ofRegion = getOrPut(this.conflicts, database.identity.region, () => new Map<string, ConflictRow>());
    for (const conflict of conflicts)
      if (!database.conflicts.has(conflict.id)) ofRegion.set(conflict.id, conflict);
    return result;
  }

  wasDiscarded(shard: number, dot: Dot): boolean {
    return this.events.get(formatDot(dot, shard))?.discarded !== undefined;
  }

  /** The database as it would be without deletions. */
  restoredTo(database: MemoryDatabase): MemoryDatabase {
    if (this.events.size === 0) return database;
    const whole = database.copy();
    for (const { shard, record, discarded } of this.events.values()) {
      const table = whole.shard(shard);
      const stream = getOrPut(table.events, record.actor, () => []);
      const { at, found } = findSeq(stream, record.seq);
      if (found) continue;
      const isKnown = includes(lastDeletedVector([...table.lastDeleted.values()]), record);
      check(
        isKnown,
        `§16: ${database.identity.region} lacks ${formatDot(record, shard)}, and has not deleted it`,
      );
      stream.splice(at, 0, record);
      getOrPut(table.histories, entityKey(record.entity), () => []).push(record);
      if (discarded) table.discarded.set(dotKey(record), discarded);
    }
    for (const [id, conflict] of this.conflicts.get(database.identity.region) ?? []) {
      check(resolvedBy(conflict.resolutions) !== null, `§16: the open conflict ${id} was deleted`);
      // A later erasure would have withdrawn it.
      const { state } = storedEntities(whole).find(
        ({ entity }) => entityKey(entity) === entityKey(conflict.entity),
      )!;
      if (state.erased && includes(state.erased.events, conflict.low)) continue;
      if (!whole.conflicts.has(id)) whole.conflicts.set(id, conflict);
    }
    return whole;
  }
}
