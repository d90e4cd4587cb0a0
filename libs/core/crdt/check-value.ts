import { canonicalText, sameValue } from '../encoding/canonical-json.js';
import { isObject, propertyOf, type Json } from '../encoding/json.js';
import type { ValueSchema } from './policy.js';
import { pointer } from './validation.js';

/** The writes that a register has now. `all`: the client writes stored data again, and each property counts as stored. */
export type StoredValues = readonly { readonly value: Json }[] | 'all';

/** A property that the value schema drops. */
interface Dropped {
  /** Names of properties, and positions in arrays. */
  readonly path: readonly (string | number)[];
  readonly value: Json;
}

/**
 * Checks a value with its value schema, and rejects it if the value schema would drop a property.
 *
 * Another release may declare that property. A client that has read it sends it back, and must not delete it. So the value is valid as
 * it was sent, if the register has each of these properties already, and the value schema changes nothing else (PROTOCOL §12).
 */
export function checkValue(
  schema: ValueSchema,
  value: Json,
  stored: StoredValues,
): ReturnType<ValueSchema['check']> {
  const checked = schema.check(value);
  if (checked.kind === 'invalid') return checked;
  const dropped: Dropped[] = [];
  const kept = withoutDropped(value, checked.value, [], dropped);
  const [first] = dropped;
  if (!first) return checked;
  const added = stored === 'all' ? undefined : findAdded(dropped, stored);
  if (!added && sameValue(kept, checked.value)) return { kind: 'valid', value };
  const message = added
    ? 'The value schema of this release does not have this property, and would drop it. Leave it out, or deploy the release that has it.'
    : 'The value schema of this release does not have this stored property, and also changes other parts of the value. Send these parts as it stores them.';
  return {
    kind: 'invalid',
    path: pointerOf((added ?? first).path),
    message,
  };
}

/**
 * A stored value without the properties that the value schema would drop; `undefined` if the value schema rejects an object.
 *
 * @param dropped gets these properties
 */
export function withoutUndeclared(
  schema: ValueSchema,
  value: Json,
  dropped: Dropped[] = [],
): Json | undefined {
  if (typeof value !== 'object' || value === null) return value;
  try {
    const checked = schema.check(value);
    return checked.kind === 'valid' ? withoutDropped(value, checked.value, [], dropped) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Adds to a merged value the undeclared properties of its siblings. The `merge` of an older release does not know them, and the next
 * write would delete them.
 *
 * @throws Error if the value is missing one that has no single place or value: it is within an array, or the siblings differ in it
 */
export function withUndeclaredOf(siblings: readonly Json[], schema: ValueSchema, merged: Json): Json {
  const dropped: Dropped[] = [];
  for (const sibling of siblings) withoutUndeclared(schema, sibling, dropped);
  const places = new Map(dropped.map(({ path }) => [placeOf(path), path]));
  let value = merged;
  for (const path of places.values()) {
    const parents = valuesAt([{ value }], path.slice(0, -1)).filter(isObject);
    if (parents.length === 0 || valuesAt([{ value }], path).length > 0) continue;
    const [first = null, ...others] = valuesAt(
      siblings.map((one) => ({ value: one })),
      path,
    );
    if (path.some((step) => typeof step === 'number') || !others.every((one) => sameValue(one, first)))
      throw new Error(`its result is missing ${pointerOf(path)}, which another release has written`);
    value = withProperty(value, path as readonly string[], first);
  }
  return value;
}

function withProperty(object: Json | undefined, [name, ...rest]: readonly string[], value: Json): Json {
  if (name === undefined || !isObject(object)) return value;
  return { ...object, [name]: withProperty(propertyOf(object, name), rest, value) };
}

const placeOf = (path: Dropped['path']): string =>
  JSON.stringify(path.map((step) => (typeof step === 'number' ? 0 : step)));

const pointerOf = (path: Dropped['path']): string => path.map((step) => pointer(String(step))).join('');

/** The input with only the properties that the output has too. Adds the others to `dropped`. */
function withoutDropped(
  input: Json,
  output: Json | undefined,
  path: Dropped['path'],
  dropped: Dropped[],
): Json {
  if (Array.isArray(input) && Array.isArray(output) && input.length === output.length)
    return (input as readonly Json[]).map((item, at) =>
      typeof item === 'object' ? withoutDropped(item, output[at] as Json, [...path, at], dropped) : item,
    );
  if (!isObject(input) || !isObject(output)) return input;
  const kept: [string, Json][] = [];
  for (const [name, value] of Object.entries(input)) {
    if (!Object.hasOwn(output, name)) dropped.push({ path: [...path, name], value });
    else if (typeof value !== 'object') kept.push([name, value]);
    else kept.push([name, withoutDropped(value, output[name], [...path, name], dropped)]);
  }
  return Object.fromEntries(kept);
}

/** The first property that no stored value has. Positions in arrays are ignored, because clients insert and sort items. */
function findAdded(dropped: readonly Dropped[], stored: Exclude<StoredValues, 'all'>): Dropped | undefined {
  const textsByPath = new Map<string, ReadonlySet<string>>();
  return dropped.find(({ path, value }) => {
    const place = placeOf(path);
    const texts = textsByPath.get(place) ?? new Set(valuesAt(stored, path).map((one) => canonicalText(one)));
    textsByPath.set(place, texts);
    return !texts.has(canonicalText(value));
  });
}

function valuesAt(stored: Exclude<StoredValues, 'all'>, path: Dropped['path']): readonly Json[] {
  let values = stored.map(({ value }) => value);
  for (const step of path)
    values = values.flatMap((value): readonly Json[] => {
      if (typeof step === 'number') return Array.isArray(value) ? (value as readonly Json[]) : [];
      const inner = isObject(value) ? propertyOf(value, step) : undefined;
      return inner === undefined ? [] : [inner];
    });
  return values;
}

/** What a restoring write of the value would store; `undefined` if the value schema rejects it, or a transform throws. */
export function outputOf(schema: ValueSchema | undefined, value: Json): Json | undefined {
  if (!schema || value === null) return value;
  try {
    const checked = checkValue(schema, value, 'all');
    return checked.kind === 'valid' ? checked.value : undefined;
  } catch {
    return undefined;
  }
}
