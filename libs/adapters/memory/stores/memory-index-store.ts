import { dotKey, type Actor } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import {
  keyGroupsOf,
  type IndexProgress,
  type IndexQuery,
  type IndexStore,
} from '@atoll/engine/ports/stores/index-store.js';
import type { MemoryDatabase, ShardTable } from '../memory-database.js';
import { compareInIndex } from '@atoll/core/entity/index-order.js';
import { scanIndex } from './scan-index.js';
import { cursorsOf, requireCheckedServer, entitiesOf, listed } from './table-rows.js';
import { totalOf } from './total-of.js';

const notStored: IndexProgress = { isReady: false, done: 0, total: 0 };

export class MemoryIndexStore implements IndexStore {
  constructor(private readonly database: MemoryDatabase) {}

  async declareIndexes(indexes: readonly IndexDefinition[]): Promise<void> {
    const declaredMillis = this.database.nowMillis();
    for (const index of indexes) {
      const identity = indexIdentity(index);
      const total = entitiesOf(this.database, index.type).length;
      const progress = this.database.indexes.get(identity)?.progress ?? { ...notStored, total };
      this.database.indexes.set(identity, { declaredMillis, progress });
    }
  }

  async buildIndex(index: IndexDefinition): Promise<IndexProgress> {
    const record = this.database.indexes.get(indexIdentity(index));
    if (record?.progress.isReady === false) {
      const { done, total } = record.progress;
      const reached = done + this.database.indexBuildStep;
      record.progress = { isReady: reached > total, done: Math.min(reached, total), total };
    }
    return record?.progress ?? notStored;
  }

  /** Each query scans the entities, so no total is stored. */
  async recountTotals(): Promise<void> {}

  async removeUnusedIndexes(unusedMillis: number): Promise<boolean> {
    const { indexes, nowMillis } = this.database;
    for (const [identity, { declaredMillis }] of indexes)
      if (nowMillis() - declaredMillis >= unusedMillis) indexes.delete(identity);
    return false;
  }

  async queryIndex(query: IndexQuery): ReturnType<IndexStore['queryIndex']> {
    requireCheckedServer(this.database);
    const {
      index,
      after,
      order,
      limit,
      bytesMax = Infinity,
      countMax,
      countMaxPerKey = countMax ?? 0,
    } = query;
    const progress = this.database.indexes.get(indexIdentity(index))?.progress ?? notStored;
    if (!progress.isReady) return { kind: 'not-ready', progress };
    const matches = scanIndex(entitiesOf(this.database, index.type), query);
    const rest = matches.filter(({ position }) => !after || compareInIndex(after, position, order) < 0);
    const rows = listed(
      this.database,
      rest.slice(0, limit).map(({ row }) => row),
      bytesMax,
    );
    const lastApplied = this.database.shards.map((table, shard) => [shard, lastAppliedOf(table)] as const);
    const found = matches.map(({ row }) => row);
    const countOf = (where: IndexQuery['where']): number =>
      Math.min(scanIndex(found, { ...query, where, in: undefined }).length, countMaxPerKey);
    return {
      kind: 'page',
      rows,
      positions: rest.slice(0, rows.length).map(({ position }) => position),
      next: rest.length > rows.length ? rest[rows.length - 1]?.position : undefined,
      count: countMax === undefined ? undefined : Math.min(matches.length, countMax),
      counts: query.in && countMax !== undefined ? keyGroupsOf(query).map(countOf) : undefined,
      totals: query.withTotals
        ? keyGroupsOf(query).map((where) => totalOf(found, { index, where }))
        : undefined,
      lastApplied: new Map(lastApplied.filter(([, vector]) => vector.size > 0)),
    };
  }
}

function lastAppliedOf(table: ShardTable): VersionVector {
  const vector = new Map<Actor, number>();
  for (const { actor, stored } of cursorsOf(table)) {
    let seq = stored;
    while (table.unapplied.has(dotKey({ actor, seq }))) seq -= 1;
    if (seq > 0) vector.set(actor, seq);
  }
  return vector;
}
