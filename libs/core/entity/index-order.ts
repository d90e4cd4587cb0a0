import { compareUtf8 } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import { sortedTextBytesMax } from './index-definition.js';

/** The place of an entity in an index. */
interface SortedEntity {
  readonly sortKey: Uint8Array;
  readonly id: string;
}

/** The rank of the JSON type, and then bytes that sort like the values. */
export function sortKeyOf(key: Json, utf8: (text: string) => Uint8Array): Uint8Array {
  if (key === null) return Uint8Array.of(0);
  if (typeof key === 'boolean') return Uint8Array.of(1, Number(key));
  if (typeof key === 'string') return Uint8Array.of(3, ...utf8(key).subarray(0, sortedTextBytesMax));
  if (typeof key !== 'number') return Uint8Array.of(4);
  const magnitude = new Uint8Array(8);
  new DataView(magnitude.buffer).setFloat64(0, Math.abs(key));
  return key < 0 ? Uint8Array.of(2, 0, ...magnitude.map((byte) => ~byte)) : Uint8Array.of(2, 1, ...magnitude);
}

export function compareInIndex(a: SortedEntity, b: SortedEntity, order: 'asc' | 'desc'): number {
  const ascending = compareSortKeys(a.sortKey, b.sortKey) || compareUtf8(a.id, b.id);
  return order === 'asc' ? ascending : -ascending;
}

/** -1, 0 or 1. */
export function compareSortKeys(a: Uint8Array, b: Uint8Array): number {
  const at = a.findIndex((byte, index) => byte !== b[index]);
  return Math.sign(at < 0 ? a.length - b.length : (a[at] ?? 0) - (b[at] ?? -1));
}
