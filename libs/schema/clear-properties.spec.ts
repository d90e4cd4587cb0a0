import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import type { Json } from '@atoll/core/encoding/json.js';
import { clearingOperations } from '@atoll/core/entity/undeclared-data.js';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { defineAtoll, entity, lastWriterWins } from './index.js';
import type { StandardSchema } from './standard-schema.js';

/** The values that `clear` writes, or its obstacle. */
function clear(schema: StandardSchema, value: Json): unknown {
  const sample = entity({ fields: { f: lastWriterWins(schema) } });
  const type = defineAtoll({ entities: { sample } }).entityTypes.get('sample')!;
  const state = replayLog(type, [eventOf('us:1', { set: { 'f:lww': { value } } })]);
  const found = clearingOperations(type, state, 'f');
  return typeof found === 'string' ? found : found.map(({ operation }) => operation.value);
}

const narrow = z.object({ a: z.int() });
const wide = narrow.extend({ b: z.object({ c: z.unknown() }) });
const union = z.union([narrow, wide]);
const declared = { a: 1, b: { c: { d: 2 } } };

describe('clear, after a narrower object was put first in a union', () => {
  it.each<[string, StandardSchema, (inner: Json) => Json]>([
    ['the value', union, (inner) => inner],
    ['an array', z.array(union.nullable()), (inner) => [null, inner]],
    ['a tuple', z.tuple([z.int(), union]), (inner) => [1, inner]],
    ['a record', z.record(z.string(), union), (inner) => ({ key: inner })],
    ['a definition', z.object({ o: union.meta({ id: 'Either' }) }), (inner) => ({ o: inner })],
    ['an intersection', union.and(narrow), (inner) => inner],
    ['a pipe', z.unknown().pipe(union), (inner) => inner],
  ])('removes only what no alternative declares, in %s', (_name, schema, around) => {
    expect(clear(schema, around(declared))).toEqual([]);
    const stored = { a: 1, old: 1, b: { ...declared.b, old: 1 } };
    expect(clear(schema, around(stored))).toEqual([around(declared)]);
  });

  it('keeps the keys of a record that is an alternative', () => {
    expect(clear(narrow.or(z.record(z.string(), z.int())), { a: 1, b: 2 })).toEqual([]);
  });

  it('removes a property that only a variant with another tag declares', () => {
    const tagged = z.union([narrow.extend({ kind: z.literal('x') }), wide.extend({ kind: z.literal('y') })]);
    expect(clear(tagged, { ...declared, kind: 'x' })).toEqual([{ a: 1, kind: 'x' }]);
  });

  it('fails if it cannot tell whether a property is declared', () => {
    const hidden = z3.object({ a: z3.number() }).or(z3.object({ a: z3.number(), b: z3.unknown() }));
    expect(clear(hidden, declared)).toBe('uncertain');
    expect(clear(hidden, { a: 1 })).toEqual([]);
    expect(clear(narrow.or(wide.extend({ missing: z.int() })), declared)).toBe('uncertain');
  });
});

describe('clear, when a fallback drops a declared property', () => {
  it('keeps the property, or fails if there is no JSON Schema', () => {
    const stored = { plan: 'team', old: 1 };
    const visible = z.object({ plan: z.enum(['free']).optional().catch(undefined) });
    const hidden = z3.object({ plan: z3.enum(['free']).optional().catch(undefined) });
    expect(clear(visible, stored)).toEqual([{ plan: 'team' }]);
    expect(clear(hidden, stored)).toBe('uncertain');
  });
});
