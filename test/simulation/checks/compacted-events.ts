import { dotKey, formatDot } from '@atoll/core/clocks/dot.js';
import {
  decodeVector,
  emptyVector,
  includes,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { lastCompactedVector } from '@atoll/engine/ports/stores/compaction-store.js';
import type { DiscardedRow } from '@atoll/engine/ports/stores/shard-store.js';
import { findSeq, type EventRecord, type MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { check } from './commit-checks.js';

/** What retention has compacted from a database. The checks need the whole log. */
interface Compacted {
  /** By `formatDot`. */
  readonly events: Map<string, CompactedEvent>;
}

interface CompactedEvent {
  readonly shard: number;
  readonly record: EventRecord;
  readonly discarded: DiscardedRow | undefined;
}

/** It is a further table, which no region reads. So snapshots and copies of the database have it too. */
export function compactedFrom(database: MemoryDatabase & { compacted?: Compacted }): Compacted {
  return (database.compacted ??= { events: new Map() });
}

export function baseSnapshotVersion({ baseSnapshots }: MemoryDatabase, entity: EntityRef): VersionVector {
  const row = baseSnapshots.get(entityKey(entity));
  return row ? decodeVector((JSON.parse(row.state) as { state: { seen: Json } }).state.seen)! : emptyVector;
}

/** Runs a compaction, which takes effect before it returns, and remembers what it removes. */
export function recordCompaction<T>(
  database: MemoryDatabase,
  shard: number,
  compaction: () => T,
): { readonly result: T; readonly events: readonly EventRecord[] } {
  const table = database.shard(shard);
  const records = [...table.events.values()].flat();
  const discarded = new Map(table.discarded);
  const result = compaction();
  const compacted = compactedFrom(database);
  const events = records.filter(({ actor, seq }) => !findSeq(table.events.get(actor) ?? [], seq).found);
  for (const record of events)
    compacted.events.set(formatDot(record, shard), {
      shard,
      record,
      discarded: discarded.get(dotKey(record)),
    });
  return { result, events };
}

/** The database as it would be without compactions. */
export function withCompacted(database: MemoryDatabase): MemoryDatabase {
  const { events } = compactedFrom(database);
  if (events.size === 0) return database;
  const whole = database.copy();
  for (const [name, { shard, record, discarded }] of events) {
    const table = whole.shard(shard);
    const stream = getOrPut(table.events, record.actor, () => []);
    const { at, found } = findSeq(stream, record.seq);
    const isReported = includes(lastCompactedVector([...table.lastCompacted.values()]), record);
    check(isReported, `§16: ${database.identity.region} has compacted ${name}, and does not report it`);
    check(!found, `§16: ${database.identity.region} stores the compacted ${name} again`);
    stream.splice(at, 0, record);
    getOrPut(table.histories, entityKey(record.entity), () => []).push(record);
    if (discarded) table.discarded.set(dotKey(record), discarded);
  }
  return whole;
}
