import { isObject, type Json } from '../encoding/json.js';

/**
 * The properties that the value schema of a field allows, at any depth. A stored value may have more, from an earlier release. `{}` allows
 * everything.
 */
export interface Shape {
  /** Of an object. Absent: any. */
  readonly keys?: ReadonlyMap<string, Shape>;
  /** The shape of each property that is not in `keys`. Absent while there are `keys`: it has no others. */
  readonly others?: Shape;
  /** Of each item of an array. */
  readonly items?: Shape;
}

export function allowsEverything({ keys, others, items }: Shape): boolean {
  return keys === undefined && others === undefined && items === undefined;
}

/** The value without the properties that the shape does not have. Returns the argument itself if it has none, which is the usual case. */
export function inShape(value: Json, { keys, others, items }: Shape): Json {
  if (items && Array.isArray(value)) {
    const shaped = (value as readonly Json[]).map((item) => inShape(item, items));
    return shaped.every((item, index) => item === value[index]) ? value : shaped;
  }
  if (!isObject(value) || (!keys && !others)) return value;
  let isSame = true;
  const kept: [string, Json][] = [];
  for (const [key, inner] of Object.entries(value)) {
    const shape = keys?.get(key) ?? others;
    const shaped = shape && inShape(inner, shape);
    if (shaped !== undefined) kept.push([key, shaped]);
    isSame &&= shaped === inner;
  }
  return isSame ? value : Object.fromEntries(kept);
}
