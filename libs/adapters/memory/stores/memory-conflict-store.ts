import { compareDots, dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { EntityRef, FieldKey } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type {
  ConflictCount,
  ConflictedEntity,
  IdRange,
  OpenRange,
  ConflictStore,
} from '@atoll/engine/ports/stores/conflict-store.js';
import type { MemoryDatabase } from '../memory-database.js';
import { firstById, historyOf } from './table-rows.js';

export class MemoryConflictStore implements ConflictStore {
  constructor(private readonly database: MemoryDatabase) {}

  async entitiesWithConflicts(range: OpenRange): Promise<readonly ConflictedEntity[]> {
    return this.conflictedRows(range).map((row) => ({
      id: row.entity.id,
      fieldKeys: Object.keys(countsOf(row)) as FieldKey[],
    }));
  }

  async countConflicts(range: OpenRange): Promise<readonly ConflictCount[]> {
    const counts = this.conflictedRows(range).flatMap((row) => Object.entries(countsOf(row)));
    return [...Map.groupBy(counts, ([field]) => field)].map(([field, ofField]) => ({
      fieldKey: field as FieldKey,
      conflicts: ofField.reduce((sum, [, count]) => sum + count, 0),
      entities: ofField.length,
    }));
  }

  async entitiesWithMet(range: IdRange): Promise<readonly string[]> {
    const histories = this.database.shards.flatMap((table) => [...table.histories.values()]);
    const records = histories.flatMap((history) => history.find(({ hasMet }) => hasMet) ?? []);
    return inRange(records, range).map(({ entity }) => entity.id);
  }

  async hasMet(entities: readonly EntityRef[]): Promise<readonly boolean[]> {
    return entities.map((entity) =>
      this.database.shards.some((_table, shard) =>
        historyOf(this.database, entity, shard).some(({ hasMet }) => hasMet),
      ),
    );
  }

  async dotsWithMet(entity: EntityRef, above: VersionVector, limit: number): Promise<readonly Dot[]> {
    return this.database.shards
      .flatMap(({ discarded, unapplied }, shard) =>
        historyOf(this.database, entity, shard)
          .filter((record) => record.hasMet && !includes(above, record))
          .filter((record) => !discarded.has(dotKey(record)) && !unapplied.has(dotKey(record))),
      )
      .sort(compareDots)
      .slice(0, limit)
      .map(({ actor, seq }) => ({ actor, seq }));
  }

  private conflictedRows(range: OpenRange): readonly EntityRow[] {
    const rows = [...this.database.entities.values()].filter(({ conflicts, needsDecision }) =>
      range.needsDecision ? needsDecision : conflicts !== undefined,
    );
    return inRange(rows, range);
  }
}

function inRange<Row extends { readonly entity: EntityRef }>(
  rows: readonly Row[],
  { type, from, limit }: IdRange,
): readonly Row[] {
  const rest = rows.filter(({ entity }) => entity.type === type && compareUtf8(entity.id, from) >= 0);
  return firstById(rest, limit);
}

function countsOf({ conflicts = '{}' }: EntityRow): Readonly<Record<string, number>> {
  return parseJson(conflicts) as Record<string, number>;
}
