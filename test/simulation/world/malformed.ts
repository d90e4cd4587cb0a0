import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';

/** A message with one fault. */
export interface Malformed {
  /** The field and its fault, such as `/command/note: too long`. */
  readonly fault: string;
  readonly message: Json;
}

/** The message with each of its fields missing, null, of a wrong type, and too long. */
export function* malformed(message: Json, path = ''): Generator<Malformed> {
  yield { fault: `${path}: null`, message: null };
  yield { fault: `${path}: wrong type`, message: wrongType(message) };
  const long = tooLong(message);
  if (long !== undefined) yield { fault: `${path}: too long`, message: long };
  if (Array.isArray(message)) {
    const items = message as readonly Json[];
    if (items.length > 0) yield { fault: `${path}: empty`, message: [] };
    for (const [index, item] of items.entries())
      for (const { fault, message: one } of malformed(item, `${path}/${index}`))
        yield { fault, message: items.with(index, one) };
  } else if (isObject(message)) {
    for (const [key, value] of Object.entries(message)) {
      const { [key]: _, ...others } = message;
      yield { fault: `${path}/${key}: missing`, message: others };
      for (const { fault, message: one } of malformed(value, `${path}/${key}`))
        yield { fault, message: { ...message, [key]: one } };
    }
  }
}

function wrongType(value: Json): Json {
  if (typeof value === 'number') return 'x';
  if (typeof value === 'string') return 7;
  if (Array.isArray(value)) return { 0: 'x' };
  return [null, 'x'];
}

function tooLong(value: Json): Json | undefined {
  if (typeof value === 'number') return Number.MAX_SAFE_INTEGER;
  // More than any limit of a string in an event.
  if (typeof value === 'string') return 'x'.repeat(601);
  if (Array.isArray(value)) return Array.from({ length: 1_100 }, () => (value as readonly Json[])[0] ?? 0);
  if (!isObject(value)) return undefined;
  const more: JsonObject = Object.fromEntries(Array.from({ length: 1_100 }, (_, index) => [`x${index}`, 1]));
  return { ...value, ...more };
}
