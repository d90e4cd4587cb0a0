import { isDeepStrictEqual } from 'node:util';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { isObject, propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';

type Value = Json | undefined;

const shownLengthMax = 200;

/**
 * Describes how a value differs from samples of it, a line for each place. It ignores what differs between
 * the samples, such as times and random ids, but not the number of such items: a second entity with a random
 * id is a difference.
 */
export function findDifferences(path: string, samples: readonly Value[], actual: Value): readonly string[] {
  const [first] = samples;
  if (samples.some((sample) => isDeepStrictEqual(sample, actual))) return [];
  const different = [`${path}: expected ${show(first)}, got ${show(actual)}`];
  if (samples.some((sample) => kindOf(sample) !== kindOf(first))) return [];
  if (kindOf(actual) !== kindOf(first)) return different;
  if (Array.isArray(actual)) {
    const lists = samples as readonly (readonly Json[])[];
    if (!areEqual(lists.map(({ length }) => length))) return [];
    if (actual.length !== lists[0]?.length) return different;
    if (areEqual(lists) || actual.some((item) => typeof item === 'object' && item !== null))
      return actual.flatMap((item: Json, at) =>
        findDifferences(
          `${path}[${at}]`,
          lists.map((list) => list[at]),
          item,
        ),
      );
    // A set is sorted, so a random element moves the others.
    const constant = lists.reduce((common, list) => common.filter((item) => list.includes(item)));
    return constant.every((item) => actual.includes(item)) ? [] : different;
  }
  if (!isObject(actual)) return areEqual(samples) ? different : [];
  const objects = samples.filter(isObject);
  const keyLists = objects.map((object) => Object.keys(object).toSorted());
  const constant = keyLists.reduce((common, keys) => common.filter((key) => keys.includes(key)));
  const compared = areEqual(keyLists) ? new Set([...constant, ...Object.keys(actual)]) : new Set(constant);
  const differences = [...compared].flatMap((key) =>
    findDifferences(
      `${path}.${key}`,
      objects.map((object) => propertyOf(object, key)),
      propertyOf(actual, key),
    ),
  );
  const [counts, count] = [keyLists.map(({ length }) => length), Object.keys(actual).length];
  if (areEqual(keyLists) || !areEqual(counts)) return differences;
  if (count !== counts[0]) return [...differences, `${path}: expected ${counts[0]} items, got ${count}`];
  const columns = objects.map((object) => columnsOf(object, constant));
  const actualColumns = columnsOf(actual, constant);
  const inColumns = [...(columns[0]?.keys() ?? [])].flatMap((name) =>
    findDifferences(
      `${path}.*${name}`,
      columns.map((one) => one.get(name)),
      actualColumns.get(name),
    ),
  );
  return [...differences, ...inColumns];
}

/**
 * Items with random keys cannot be paired between runs. So this lists the values that they have in each
 * property, sorted.
 */
function columnsOf(items: JsonObject, constantKeys: readonly string[]): ReadonlyMap<string, readonly Json[]> {
  const columns = new Map<string, Json[]>();
  const add = (name: string, value: Json): void => {
    if (typeof value !== 'object' || value === null) getOrPut(columns, name, () => []).push(value);
    else
      for (const [key, inner] of Object.entries(value))
        add(Array.isArray(value) ? name : `${name}.${key}`, inner);
  };
  for (const [key, item] of Object.entries(items)) if (!constantKeys.includes(key)) add('', item);
  for (const values of columns.values())
    values.sort((a, b) => (canonicalText(a) < canonicalText(b) ? -1 : 1));
  return columns;
}

function areEqual(values: readonly unknown[]): boolean {
  return values.every((value) => isDeepStrictEqual(value, values[0]));
}

function kindOf(value: Value): string {
  if (value === null) return 'null';
  return Array.isArray(value) ? 'array' : typeof value;
}

function show(value: Value): string {
  const text = JSON.stringify(value) ?? 'nothing';
  return text.length > shownLengthMax ? `${text.slice(0, shownLengthMax)}…` : text;
}
