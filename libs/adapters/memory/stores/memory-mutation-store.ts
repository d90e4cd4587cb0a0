import { includes, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import type { MutationStore } from '@atoll/engine/ports/stores/mutation-store.js';
import type { MemoryDatabase } from '../memory-database.js';

export class MemoryMutationStore implements MutationStore {
  constructor(private readonly database: MemoryDatabase) {}

  async dropMutations(horizonMillis: number, stable: ReadonlyMap<number, VersionVector>): Promise<number> {
    const { database } = this;
    database.mutationHorizonMillis = Math.max(database.mutationHorizonMillis, horizonMillis);
    if (!database.isServerChecked) return 0;
    let dropped = 0;
    for (const [id, attempts] of database.mutations) {
      for (const [key, row] of attempts) {
        if (row.createdMillis > horizonMillis || !includes(stable.get(row.shard) ?? emptyVector, row.dot))
          continue;
        attempts.delete(key);
        dropped += 1;
      }
      if (attempts.size === 0) database.mutations.delete(id);
    }
    return dropped;
  }

  async mutationHorizonMillis(): Promise<number> {
    return this.database.mutationHorizonMillis;
  }

  async newestMutationMillis(regions: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const newest = new Map(regions.map((region) => [region, -Infinity]));
    for (const id of this.database.mutations.keys()) {
      const origin = originOf(id);
      const known = origin && newest.get(origin.region);
      if (origin && known !== undefined) newest.set(origin.region, Math.max(known, origin.createdMillis));
    }
    return newest;
  }
}
