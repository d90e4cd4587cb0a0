/** Puts the entities that the user has changed into the result of a list, as a region would. */
import type { Json, JsonObject } from '@atoll/api/types.js';
import { comparedKey, isInRange, keysOf } from '@atoll/core/entity/index-definition.js';
import { compareInIndex, sortKeyOf } from '@atoll/core/entity/index-order.js';
import { isEqual } from '../values.js';
import type { IndexDescription, IndexField, ListQuery } from '../wire.js';

interface Placeable {
  readonly id: string;
  readonly value: JsonObject;
}

interface Page<Row> {
  readonly rows: readonly Row[];
  readonly hasMore: boolean;
}

const encoder = new TextEncoder();
/** The rows are placed again after each change, and converting a time is slow. */
const sortKeys = new WeakMap<IndexDescription, WeakMap<JsonObject, Uint8Array>>();

/**
 * @param changed by id: the entities with the user's changes; `undefined` for a deleted one
 * @param index without it, no row enters or moves
 */
export function placeRows<Row extends Placeable>(
  { rows, hasMore }: Page<Row>,
  changed: ReadonlyMap<string, Row | undefined>,
  query: ListQuery,
  index: IndexDescription | undefined,
): Page<Row> {
  const inPlace = (row: Row): Row | [] => (changed.has(row.id) ? (changed.get(row.id) ?? []) : row);
  if (index === undefined) return { rows: rows.flatMap(inPlace), hasMore };
  const { where, in: lists, range = {}, order = 'asc' } = query;
  const { by, orderBy } = index;
  const positionOf = ({ id, value }: Placeable): Parameters<typeof compareInIndex>[0] => {
    const cache = sortKeys.get(index) ?? new WeakMap<JsonObject, Uint8Array>();
    const sortKey =
      cache.get(value) ??
      sortKeyOf((orderBy && keysIn(value, orderBy)[0]) ?? null, (text) => encoder.encode(text));
    sortKeys.set(index, cache.set(value, sortKey));
    return { id, sortKey };
  };
  const hasKey = (value: JsonObject, field: IndexField): boolean =>
    (lists?.[field.name] ?? [where?.[field.name] ?? null]).some((wanted) =>
      keysIn(value, field).some((key) => isEqual(key, comparedKey(field.times, wanted))),
    );
  const isWithin = (value: JsonObject, { name, shape, times }: IndexField): boolean =>
    isInRange(keysOf({ shape, missing: null }, value[name])[0] ?? null, range, times);

  const before = new Map(rows.map((row) => [row.id, row]));
  const last = hasMore ? rows.at(-1) : undefined;
  const moved: Row[] = [];
  const staying = new Map<string, Row | undefined>(before);
  for (const [id, row] of changed) {
    staying.delete(id);
    if (row === undefined) continue;
    // A region can match more than a browser: a value schema may change the keys of the query.
    const isSame = ({ name }: IndexField): boolean =>
      before.has(id) && isEqual(before.get(id)?.value[name], row.value[name]);
    if (!by.every((field) => isSame(field) || hasKey(row.value, field))) continue;
    if (orderBy ? isSame(orderBy) : before.has(id)) staying.set(id, row);
    else if (!orderBy || !query.range || isWithin(row.value, orderBy)) moved.push(row);
  }

  const placed = rows.flatMap(({ id }) => staying.get(id) ?? []);
  if (moved.length === 0) return { rows: placed, hasMore };
  const sorted = [...placed, ...moved]
    .map((row) => ({ row, position: positionOf(row) }))
    .sort((a, b) => compareInIndex(a.position, b.position, order));
  // Unknown rows can lie between the last row and one behind it.
  const end = last && positionOf(last);
  const known = sorted.filter(({ position }) => !end || compareInIndex(position, end, order) <= 0);
  return { rows: known.map(({ row }) => row), hasMore };
}

function keysIn(value: JsonObject, field: IndexField): readonly Json[] {
  return keysOf({ ...field, missing: null }, value[field.name]);
}
