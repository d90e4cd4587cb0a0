import { inspect } from 'node:util';

/**
 * Returns the same string for equal values, for comparisons within one process. `JSON.stringify` would throw
 * for a bigint or a circular value, and would omit the fields of `FormData`.
 */
export function comparableText(value: unknown): string {
  return inspect(value, { sorted: true, depth: null, maxArrayLength: null, maxStringLength: null });
}
