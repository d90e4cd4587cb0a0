import { compareDots, dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { ErasureRow, ErasureStore } from '@atoll/engine/ports/stores/erasure-store.js';
import type { StreamPart } from '@atoll/engine/ports/stores/event-store.js';
import type { OwnedShard } from '@atoll/engine/ports/stores/ownership-store.js';
import type { MemoryDatabase } from '../memory-database.js';
import { ownedTable } from './table-rows.js';

export class MemoryErasureStore implements ErasureStore {
  constructor(private readonly database: MemoryDatabase) {}

  async erasuresOf(entity: EntityRef): Promise<readonly ErasureRow[]> {
    return this.database.shards
      .flatMap(({ erasures }) => [...erasures.values()])
      .filter(({ event }) => entityKey(event.entity) === entityKey(entity))
      .sort((a, b) => compareDots(a.event.dot, b.event.dot));
  }

  async erasedIds(type: string, ids: readonly string[]): Promise<ReadonlySet<string>> {
    const erased = this.database.shards
      .flatMap(({ erasures }) => [...erasures.values()])
      .flatMap(({ event: { entity } }) => (entity.type === type ? entity.id : []));
    const asked = new Set(ids);
    return new Set(erased.filter((id) => asked.has(id)));
  }

  async openErasures({ shard, actor, from, to }: StreamPart, limit: number): Promise<readonly ErasureRow[]> {
    return [...this.database.shard(shard).erasures.values()]
      .filter(({ completedMillis }) => completedMillis === null)
      .filter(({ event: { dot } }) => dot.actor === actor && dot.seq >= from && dot.seq <= to)
      .sort((a, b) => compareDots(a.event.dot, b.event.dot))
      .slice(0, limit);
  }

  async completeErasure(owner: OwnedShard, dot: Dot): Promise<void> {
    const erasures = ownedTable(this.database, owner)?.erasures;
    const row = erasures?.get(dotKey(dot));
    if (row) erasures?.set(dotKey(dot), { ...row, completedMillis: this.database.nowMillis() });
  }
}
