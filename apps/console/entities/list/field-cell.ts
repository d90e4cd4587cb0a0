import { scalarTypeOf } from '@atoll/core/crdt/scalar-type.js';
import type { Json } from '@atoll/api/types.js';
import { shorten } from '../../format.js';
import { formatValue, isObject } from '../describe-change.js';

/** An element of a set, an entry of a map, or a sibling. */
export interface CellItem {
  /** Only in a map. */
  readonly key?: string;
  readonly text: string;
}

/** The value of a field, as short as a list needs it. `omitted` counts the items that do not fit. */
export type FieldCell =
  | { readonly kind: 'empty' }
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'items' | 'siblings'; readonly items: readonly CellItem[]; readonly omitted: number };

const itemsMax = 3;
const numberPolicies = ['counter', 'grow-only-counter', 'bounded-counter', 'max-register', 'min-register'];

/** Whether all values of a field with this policy are numbers. */
export function holdsNumbers(policy: Json): boolean {
  if (!isObject(policy)) return false;
  if (policy['name'] !== 'last-writer-wins') return numberPolicies.includes(String(policy['name']));
  const type = scalarTypeOf(policy['schema'] ?? null)?.type;
  return type === 'integer' || type === 'number';
}

/** @param value `undefined` if the region that responded does not declare the field */
export function cellOf(policy: Json, value: Json | undefined): FieldCell {
  if (value === undefined || value === null) return { kind: 'empty' };
  if (Array.isArray(value)) return listOf('items', value, (one: Json) => ({ text: textOf(one) }));
  if (!isObject(value)) return { kind: 'text', text: textOf(value) };
  const name = isObject(policy) ? policy['name'] : undefined;
  const { siblings, reserved } = value;
  if (name === 'multi-value' && Array.isArray(siblings))
    return listOf('siblings', siblings, (one: Json) => ({ text: textOf(one) }));
  if (name === 'bounded-counter') {
    const left = textOf(value['value'] ?? null);
    return { kind: 'text', text: reserved === undefined ? left : `${left} (${textOf(reserved)} reserved)` };
  }
  return listOf('items', Object.entries(value), ([key, one]) => ({ key: shorten(key), text: textOf(one) }));
}

function listOf<Part>(
  kind: 'items' | 'siblings',
  parts: readonly Part[],
  itemOf: (part: Part) => CellItem,
): FieldCell {
  if (parts.length === 0) return { kind: 'empty' };
  const items = parts.slice(0, itemsMax).map(itemOf);
  return { kind, items, omitted: parts.length - items.length };
}

/** An empty string would be invisible. */
const textOf = (value: Json): string => (value === '' ? '""' : shorten(formatValue(value)));
