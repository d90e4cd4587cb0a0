import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { keysOf, matchesWhere, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { ReadOutcome } from '@atoll/engine/reads/read-result.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { check, seenOf } from './commit-checks.js';

/** The rows of one type in a database at one moment, by id. */
export type Rows = ReadonlyMap<string, EntityRow>;

/** A page, with the rows of its region when it was requested and when it arrived. The region read it in between. */
export interface ObservedPage {
  readonly outcomes: readonly ReadOutcome[];
  readonly before: Rows;
  readonly after: Rows;
}

export function rowsOf({ entities }: MemoryDatabase, type: string): Rows {
  return new Map(
    [...entities.values()].flatMap((row) => (row.entity.type === type ? [[row.entity.id, row]] : [])),
  );
}

export function versionIn(rows: Rows, { id }: EntityRef): VersionVector {
  const row = rows.get(id);
  return row ? seenOf(row.state) : emptyVector;
}

/**
 * PROTOCOL §14: each returned entity matches the query. An entity whose key stays is on exactly one page if it matches, also if
 * each page comes from another region.
 *
 * @param pages all pages of one query
 * @returns how many entities matched and kept their key
 */
export function checkPages(
  { index, where }: { readonly index: IndexDefinition; readonly where: readonly Json[] },
  pages: readonly ObservedPage[],
): number {
  const returned = pages.flatMap(({ outcomes }) => outcomes);
  for (const { entity, value } of returned)
    check(
      value !== undefined && matchesWhere(index, where, value),
      `§14: a query for ${JSON.stringify(where)} returned ${entityKey(entity)} as ${JSON.stringify(value)}`,
    );
  const placeOf = (row: EntityRow | undefined): string | undefined => {
    const value = JSON.parse(row?.value ?? 'null') as JsonObject | null;
    if (!value || !matchesWhere(index, where, value)) return undefined;
    return JSON.stringify(index.orderBy && keysOf(index.orderBy, value));
  };
  let unchanged = 0;
  for (const [id, row] of pages[0]?.before ?? []) {
    const place = placeOf(row);
    const stays = ({ before, after }: ObservedPage): boolean =>
      before.get(id)?.state === after.get(id)?.state && placeOf(after.get(id)) === place;
    if (place === undefined || !pages.every(stays)) continue;
    const count = returned.filter(({ entity }) => entity.id === id).length;
    check(count === 1, `§14: ${entityKey(row.entity)} kept its key, and is on ${count} pages of a query`);
    unchanged += 1;
  }
  return unchanged;
}
