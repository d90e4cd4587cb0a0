import type { Conflict, ConflictPlace, ConflictSide, Json } from '@atoll/api/types.js';
import { describeChange } from '@atoll/cli/console/describe-history.js';
import { savedTextOf } from '@atoll/client/admin';
import { isObject } from '@atoll/core/encoding/json.js';
import { formatAge } from '../format.js';
import { formatKey, formatValue, notation } from '../format-value.js';

/** A place of an entity. It has at most one open conflict. */
export type EntityPlace = Pick<Conflict, 'type' | 'entityId' | 'field' | 'path'>;

/** The address of the screen that decides the open conflict of a place. */
export function addressOf({ type, entityId, field, path }: EntityPlace): string {
  const query = new URLSearchParams({ type, id: entityId, field });
  for (const key of path) query.append('path', key);
  return `/conflicts?${query.toString()}`;
}

/** The place that the query of an address names. */
export function placeIn(search: string): EntityPlace | undefined {
  const query = new URLSearchParams(search);
  const [type, entityId, field] = [query.get('type'), query.get('id'), query.get('field')];
  return type && entityId && field ? { type, entityId, field, path: query.getAll('path') } : undefined;
}

/**
 * The key of a conflict. It stays the same when the conflict becomes a past one, and for each write that has
 * met it.
 */
export const keyOf = (conflict: Conflict): string =>
  [addressOf(conflict), ...conflict.sides.map(({ dot }) => dot)].join(' ');

export const describePlace = ({ field, path }: ConflictPlace): string =>
  field === '*' ? 'whole entity' : [field, ...path.map(formatKey)].join(' › ');

/**
 * Describes what a side wrote at the place, such as `10:00`. For the whole entity, the text names the fields.
 */
export function describeSide(side: ConflictSide, place: ConflictPlace): string {
  if (side.kind === 'delete') return 'deleted';
  if (place.field === '*')
    return side.changes.map(({ field, change }) => describeChange(field, change, notation())).join(', ');
  const text = savedTextOf(place, side);
  return text === undefined ? describeWrite(innerChange(side)) : formatValue(text);
}

/** Describes a change of one place. A write of a register is its value, even as JSON. */
export function describeWrite(change: Json): string {
  const value = isObject(change) ? change['value'] : undefined;
  return value === undefined ? describeChange('', change, notation()) : formatValue(value);
}

/** @param regions in the order in which every screen shows them */
export const sidesOf = ({ sides }: Conflict, regions: readonly string[]): readonly ConflictSide[] =>
  sides.toSorted((a, b) => regions.indexOf(a.region) - regions.indexOf(b.region));

/** Why the merge kept these sides. */
export function describeReason({ field, decision, sides }: Conflict): string {
  if (field === '*') return decision === 'user' ? 'An edit wins over a delete' : 'A delete wins over an edit';
  const change = innerChange(sides[0]);
  if (isTextEdit(change))
    return decision === 'user' ? 'Saves of the same lines are merged' : 'The field keeps all texts';
  if (decision === 'user') return 'The field keeps all values';
  if (!isObject(change)) return 'Off wins over on';
  if (change['value'] === undefined && change['to'] === undefined) return 'A removal wins over an add';
  const latest = (isKept: boolean): number =>
    Math.max(...sides.filter(({ kept }) => kept === isKept).map(({ time }) => time.wallMillis));
  const millis = latest(true) - latest(false);
  // A past conflict can have only lost sides.
  return `The last write wins${Number.isFinite(millis) ? `, by ${formatAge(millis)}` : ''}`;
}

export const isOfText = ({ sides }: Conflict): boolean => isTextEdit(innerChange(sides[0]));

const isTextEdit = (change: Json): boolean => isObject(change) && change['update'] !== undefined;

/**
 * The last change of a side, without the keys of the maps around it. An increment is never the cause of a
 * conflict.
 */
function innerChange(side: ConflictSide | undefined): Json {
  const changes = side?.changes.map(({ change }) => withoutKeys(change));
  return changes?.findLast((change) => !isObject(change) || change['by'] === undefined) ?? null;
}

function withoutKeys(change: Json): Json {
  return isObject(change) && change['then'] !== undefined ? withoutKeys(change['then']) : change;
}
