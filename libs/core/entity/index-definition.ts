import { canonicalText, compareUtf8 } from '../encoding/canonical-json.js';
import { finerDigitsOf, toIsoTime, withoutZoneName, zonelessToIsoTime } from '../encoding/instants.js';
import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import type { FieldKey } from '../events/event.js';
import type { KeyShape } from '../policies/policy-definition.js';
import type { Times } from '../crdt/times-of.js';

export type IndexedField = {
  readonly name: string;
  readonly fieldKey: FieldKey;
  readonly shape: KeyShape;
  /**
   * Stands for the field if the stored value omits it or has null: the default, or else the initial value of
   * the policy. Reads show the same. For `bounded` it is the number.
   */
  readonly missing: Json;
  /**
   * See `comparedKey`. It is part of the identity, so an index is built again when its field becomes a time.
   */
  readonly times?: Times;
};

/**
 * An index of an entity type (PROTOCOL §14). It belongs to the release that a process runs.
 * It has no name: equal definitions are one index.
 */
export type IndexDefinition = {
  readonly type: string;
  /** The fields that select entities. A query names a key of each. At most one has several keys. */
  readonly by: readonly IndexedField[];
  /**
   * The field that orders the results, with the shape `value` or `bounded`. `null`: entities are ordered by
   * id alone.
   */
  readonly orderBy: IndexedField | null;
  /**
   * If present, the index keeps a count for each key, and the sums of these fields, which have the shape
   * `value` or `bounded`. Each entity then has only one key.
   */
  readonly totals?: readonly IndexedField[];
};

/** A bound of a range. A string has fewer than `sortedTextBytesMax` bytes. */
export type Bound = boolean | number | string;

/**
 * Bounds of one JSON type, at most one on each side. They match only keys of that type. Without a bound, all
 * keys match.
 */
export interface KeyRange {
  readonly gt?: Bound | undefined;
  readonly gte?: Bound | undefined;
  readonly lt?: Bound | undefined;
  readonly lte?: Bound | undefined;
}

/** The `range` of a query: bounds, or the beginning of a string. */
export interface QueryRange extends KeyRange {
  readonly prefix?: string | undefined;
}

/**
 * Whether a key is within all bounds. It compares whole strings.
 *
 * @param times that of the field. The key and the bounds are not converted by `comparedKey` yet
 */
export function isInRange(given: Json, { gt, gte, lt, lte, prefix }: QueryRange, times?: Times): boolean {
  const key = comparedKey(times, given);
  const holds = (bound: Bound | undefined, ...signs: readonly number[]): boolean => {
    if (bound === undefined) return true;
    const compared = comparedBound(times, bound);
    if (typeof key !== typeof compared) return false;
    const sign = compare(key as Bound, compared as Bound);
    return signs.includes(sign || compareFinerDigits(given, finerDigitsOfBound(times, bound)));
  };
  if (prefix !== undefined && (typeof key !== 'string' || !key.startsWith(prefix))) return false;
  return holds(gt, 1) && holds(gte, 0, 1) && holds(lt, -1) && holds(lte, -1, 0);
}

export function comparedBound(times: Times | undefined, bound: Bound): Json {
  return comparedKey(times, times && typeof bound === 'string' ? withoutZoneName(bound) : bound);
}

/**
 * A key has only milliseconds. A bound with finer digits is also compared with the stored times of its
 * millisecond, so that `gt` with `.123100` finds `.123500`.
 */
export function finerDigitsOfBound(times: Times | undefined, bound: Bound): string | undefined {
  return times && typeof bound === 'string' ? finerDigitsOf(bound) : undefined;
}

/** -1, 0 or 1, for a stored time in the millisecond of a bound. */
export function compareFinerDigits(stored: Json, digits: string | undefined): number {
  if (digits === undefined || typeof stored !== 'string') return 0;
  return compare(finerDigitsOf(stored) ?? '', digits);
}

/** -1, 0 or 1, for two values of one type. */
function compare(a: Bound, b: Bound): number {
  return Math.sign(typeof a === 'string' ? compareUtf8(a, String(b)) : Number(a) - Number(b));
}

/**
 * Strings are ordered by this many bytes of their UTF-8. An entry of a B-tree has a limited size, and no
 * commit may fail for that.
 */
export const sortedTextBytesMax = 256;

/** The canonical text that identifies an index. */
export function indexIdentity(definition: IndexDefinition): string {
  return canonicalText(definition);
}

/**
 * The form in which a value or a bound is compared. In a field with times, all spellings of an instant have
 * one key, and the bytes of these keys have the order of time. `comparedKeySql` does the same in Postgres.
 */
export function comparedKey(times: Times | undefined, key: Json): Json {
  if (times === undefined || typeof key !== 'string') return key;
  // The year 10000 begins with a plus, which sorts before the digits. A colon sorts after them.
  const instant = toIsoTime(key)?.replace('+', ':');
  // Another release may have stored any string. In an array it matches no bound, like its null in the SQL
  // view.
  return instant ?? (times === 'only' ? [key] : (zonelessToIsoTime(key) ?? key));
}

/**
 * The index keys in the value of a field, as it is stored or as reads show it. A value of another shape is
 * its own key.
 */
export function keysOf(
  { shape, missing, times }: Pick<IndexedField, 'shape' | 'missing' | 'times'>,
  written: Json | undefined,
): readonly Json[] {
  const keys = keysInShape(shape, written ?? missing);
  return times === undefined ? keys : keys.map((key) => comparedKey(times, key));
}

function keysInShape(shape: KeyShape, value: Json): readonly Json[] {
  if (shape === 'elements' && Array.isArray(value)) return value as readonly Json[];
  if (shape === 'siblings' && isObject(value) && Array.isArray(value.siblings))
    return value.siblings as readonly Json[];
  return [shape === 'bounded' && isObject(value) ? (value.value ?? null) : value];
}

/**
 * @param where one key for each field of `by`, in that order
 * @param stored see `storedValue`
 */
export function matchesWhere({ by }: IndexDefinition, where: readonly Json[], stored: JsonObject): boolean {
  return by.every((field, place) => {
    const wanted = canonicalText(where[place] ?? null);
    return keysOf(field, stored[field.fieldKey]).some((key) => canonicalText(key) === wanted);
  });
}
