import { compareDots, dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type {
  BaseSnapshotChange,
  ErasureRow,
  LastCompacted,
  Watermark,
  OwnedShard,
  RetentionLog,
  StreamPart,
} from '@atoll/engine/ports/retention-log.js';
import { findSeq, type MemoryDatabase, type ShardTable } from './memory-database.js';

/** The part of `MemoryEventLog` that compacts the log. */
export class MemoryRetention implements RetentionLog {
  constructor(protected readonly database: MemoryDatabase) {}

  async baseSnapshots(
    entities: readonly EntityRef[],
    bytesMax: number,
  ): ReturnType<RetentionLog['baseSnapshots']> {
    const found: (string | undefined)[] = [];
    let bytes = 0;
    for (const entity of entities) {
      const state = this.database.baseSnapshots.get(entityKey(entity))?.state;
      found.push(state);
      bytes += Buffer.byteLength(state ?? '');
      if (bytes >= bytesMax) break;
    }
    return found;
  }

  async compactEvents(owner: OwnedShard, changes: readonly BaseSnapshotChange[]): Promise<number> {
    const table = this.tableOf(owner);
    if (!table) return 0;
    const { shard } = owner;
    const { baseSnapshots, checkpoints } = this.database;
    let deleted = 0;
    for (const { entity, baseSnapshot, events, eventsBefore, upTo, kept, untilMillis } of changes) {
      const key = entityKey(entity);
      if (![eventsBefore, events].includes(baseSnapshots.get(key)?.events ?? 0)) continue;
      baseSnapshots.set(key, { entity, shard, events, state: baseSnapshot });
      if ((checkpoints.get(key)?.events ?? Infinity) <= events) checkpoints.delete(key);
      const keptKeys = new Set(kept.map(dotKey));
      deleted += removeEvents(table, entity, (dot) => includes(upTo, dot) && !keptKeys.has(dotKey(dot)));
      for (const [actor, seq] of upTo)
        raise(table, { shard, type: entity.type, dot: { actor, seq }, untilMillis });
    }
    return deleted;
  }

  async deleteDiscarded(
    owner: OwnedShard,
    { type, id }: { readonly type: string; readonly id?: string },
    upTo: VersionVector,
  ): Promise<number> {
    const table = this.tableOf(owner);
    if (!table) return 0;
    let deleted = 0;
    for (const [key, { dot, entity }] of table.discarded) {
      if (entity.type !== type || entity.id !== (id ?? entity.id) || !includes(upTo, dot)) continue;
      table.discarded.delete(key);
      deleted += removeEvents(table, entity, (one) => dotKey(one) === key);
      raise(table, { shard: owner.shard, type, dot, untilMillis: 0 });
    }
    return deleted;
  }

  async lastCompacted(shard?: number): Promise<readonly LastCompacted[]> {
    const tables = shard === undefined ? this.database.shards : [this.database.shard(shard)];
    return tables.flatMap(({ lastCompacted }) =>
      [...lastCompacted.values()].sort(
        (a, b) => compareDots({ ...a.dot, seq: 0 }, { ...b.dot, seq: 0 }) || compareUtf8(a.type, b.type),
      ),
    );
  }

  async watermarks(shard: number, ages: readonly number[]): Promise<readonly (Watermark | undefined)[]> {
    return ages.map((age) => this.database.shard(shard).watermarks.at(-1 - age));
  }

  async addWatermark(owner: OwnedShard, watermark: Watermark, ageMax: number): Promise<void> {
    const table = this.tableOf(owner);
    if (table) table.watermarks = [...table.watermarks, watermark].slice(-1 - ageMax);
  }

  async entitiesIn({ shard, actor, from, to }: StreamPart, type: string): Promise<readonly string[]> {
    const stream = this.database.shard(shard).events.get(actor) ?? [];
    const part = stream.slice(findSeq(stream, from).at, findSeq(stream, to + 1).at);
    const ids = part.flatMap(({ entity }) => (entity.type === type ? [entity.id] : []));
    return [...new Set(ids)].sort(compareUtf8);
  }

  async retentionProgress(shard: number): Promise<ReadonlyMap<string, VersionVector>> {
    return new Map(this.database.shard(shard).retentionProgress);
  }

  async saveRetentionProgress(owner: OwnedShard, type: string, passed: VersionVector): Promise<void> {
    this.tableOf(owner)?.retentionProgress.set(type, passed);
  }

  async erasuresOf(entity: EntityRef): Promise<readonly ErasureRow[]> {
    return this.database.shards
      .flatMap(({ erasures }) => [...erasures.values()])
      .filter(({ event }) => entityKey(event.entity) === entityKey(entity))
      .sort((a, b) => compareDots(a.event.dot, b.event.dot));
  }

  async openErasures({ shard, actor, from, to }: StreamPart, limit: number): Promise<readonly ErasureRow[]> {
    return [...this.database.shard(shard).erasures.values()]
      .filter(({ completedMillis }) => completedMillis === null)
      .filter(({ event: { dot } }) => dot.actor === actor && dot.seq >= from && dot.seq <= to)
      .sort((a, b) => compareDots(a.event.dot, b.event.dot))
      .slice(0, limit);
  }

  async completeErasure(owner: OwnedShard, dot: Dot): Promise<void> {
    const erasures = this.tableOf(owner)?.erasures;
    const row = erasures?.get(dotKey(dot));
    if (row) erasures?.set(dotKey(dot), { ...row, completedMillis: this.database.nowMillis() });
  }

  private tableOf({ shard, ownerEpoch }: OwnedShard): ShardTable | undefined {
    const table = this.database.shard(shard);
    return table.ownerEpoch === ownerEpoch && this.database.isServerChecked ? table : undefined;
  }
}

/** Removes stored events of an entity. @returns their number */
export function removeEvents(table: ShardTable, entity: EntityRef, isRemoved: (dot: Dot) => boolean): number {
  const history = table.histories.get(entityKey(entity)) ?? [];
  const removed = history.filter(isRemoved);
  for (const { actor, seq } of removed) {
    const stream = table.events.get(actor) ?? [];
    stream.splice(findSeq(stream, seq).at, 1);
  }
  const left = history.filter((record) => !isRemoved(record));
  if (left.length > 0) table.histories.set(entityKey(entity), left);
  else table.histories.delete(entityKey(entity));
  return removed.length;
}

function raise({ lastCompacted }: ShardTable, row: LastCompacted): void {
  const key = `${row.dot.actor} ${row.type}`;
  const before = lastCompacted.get(key) ?? row;
  const dot = before.dot.seq > row.dot.seq ? before.dot : row.dot;
  lastCompacted.set(key, { ...row, dot, untilMillis: Math.max(before.untilMillis, row.untilMillis) });
}
