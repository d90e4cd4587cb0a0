import { assert } from '@atoll/core/encoding/assert.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';

/** An array begins with a tag that names its type. */
type Packed = string | number | boolean | null | readonly Packed[];

/**
 * Turns the tables of a database in memory into ASCII text. An object that occurs twice stays one object.
 *
 * The length of the text decides how many pages a bootstrap has, and so changes the run of a simulation. It
 * must depend only on the value. `serialize` of `node:v8` does not do that: it writes the same number with 2
 * or 9 bytes, depending on how V8 stores it, and that depends on what the process has run before.
 */
export function pack(root: unknown): string {
  const numbers = new Map<object, number>();
  function encode(value: unknown): Packed {
    if (value === undefined) return ['undefined'];
    if (typeof value === 'number') return Number.isFinite(value) ? value : ['number', String(value)];
    if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
    assert(typeof value === 'object', 'a table has no function, symbol or bigint');
    const known = numbers.get(value);
    if (known !== undefined) return ['same', known];
    const packed = encodeObject(value);
    numbers.set(value, numbers.size);
    return packed;
  }
  function encodeObject(value: object): Packed {
    if (value instanceof Uint8Array) return ['bytes', Buffer.from(value).toString('base64')];
    if (Array.isArray(value)) return ['array', ...value.map(encode)];
    if (value instanceof Set) return ['set', ...[...value].map(encode)];
    if (value instanceof Map) return ['map', ...[...value].flat().map(encode)];
    assert(Object.getPrototypeOf(value) === Object.prototype, 'a table has no instance of another class');
    return ['object', ...Object.entries(value).flat().map(encode)];
  }
  return Buffer.from(JSON.stringify(encode(root))).toString('base64');
}

/** The inverse of `pack`. */
export function unpack(text: string): unknown {
  const objects: object[] = [];
  function decode(packed: Packed): unknown {
    if (packed === null || typeof packed !== 'object') return packed;
    const [tag, ...content] = packed;
    if (tag === 'undefined') return undefined;
    if (tag === 'number') return Number(content[0]);
    if (tag === 'same') return objects[Number(content[0])];
    const value = objectOf(tag, content.map(decode));
    objects.push(value);
    return value;
  }
  return decode(parseJson(Buffer.from(text, 'base64').toString()) as Packed);
}

function objectOf(tag: unknown, content: unknown[]): object {
  if (tag === 'bytes') return Uint8Array.from(Buffer.from(content[0] as string, 'base64'));
  if (tag === 'array') return content;
  if (tag === 'set') return new Set(content);
  const entries = new Map<unknown, unknown>();
  for (let at = 0; at < content.length; at += 2) entries.set(content[at], content[at + 1]);
  return tag === 'map' ? entries : (Object.fromEntries(entries) as object);
}
