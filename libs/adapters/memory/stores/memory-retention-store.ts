import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import type { StreamPart } from '@atoll/engine/ports/stores/event-store.js';
import type { OwnedShard } from '@atoll/engine/ports/stores/ownership-store.js';
import type { Watermark, RetentionStore } from '@atoll/engine/ports/stores/retention-store.js';
import { findSeq, type MemoryDatabase } from '../memory-database.js';
import { ownedTable } from './table-rows.js';

export class MemoryRetentionStore implements RetentionStore {
  constructor(private readonly database: MemoryDatabase) {}

  async watermarks(shard: number, ages: readonly number[]): Promise<readonly (Watermark | undefined)[]> {
    return ages.map((age) => this.database.shard(shard).watermarks.at(-1 - age));
  }

  async addWatermark(owner: OwnedShard, watermark: Watermark, ageMax: number): Promise<void> {
    const table = ownedTable(this.database, owner);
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
    ownedTable(this.database, owner)?.retentionProgress.set(type, passed);
  }
}
