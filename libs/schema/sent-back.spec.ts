/** A client sends back data that was stored under another value schema, or at another time. */
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import * as mini from 'zod/mini';
import { z as z3 } from 'zod/v3';
import type { Json } from '@atoll/core/encoding/json.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { eventOf } from '@atoll/test/properties/make-event.js';
import type { FieldSchema } from './field.js';
import { addWinsMap, addWinsSet, lastWriterWins, multiValue, removeWinsSet } from './index.js';
import type { StandardSchema } from './standard-schema.js';

/** The change that is stored, or the path of the rejection. */
function decide({ policy }: FieldSchema, operation: Operation, stored?: Json, isRestoring = false): Json {
  let state: unknown = policy.initial();
  if (stored !== undefined)
    state = policy.evolve(state, { change: policy.readChange(stored) as unknown, event: eventOf('us:1') });
  const decided = policy.decide(state, operation, { ...eventOf('eu:1'), hasObserved: true, isRestoring });
  return decided.kind === 'accepted' ? policy.writeChange(decided.change) : decided.path;
}

const write = (schema: StandardSchema, value: Json, stored: Json = null, isRestoring = false) =>
  decide(lastWriterWins(schema), { op: 'set', value }, { value: stored }, isRestoring);

const known = z.enum(['free', 'pro']);
const plan = known.catch('free');
const lower = z.string().trim().toLowerCase();
const sorted = (item: z.ZodType<string>) => z.array(item).transform((all) => [...new Set(all)].sort());
const many = Array.from({ length: 300 }, (_, at) => ` Name ${at}`);
const byName = Object.fromEntries(many.map((name) => [name, name]));
const lenientPlan = lower.pipe(known).catch('free');
const row = z.union([z.object({ a: lower, b: lower }), z.object({ a: plan })]);
const rows = many.map((name) => ({ a: name, b: name }));
const code = z.string().regex(/^\w+$/).catch('none');
const lenientRow = z.object({ a: lower, b: lower, code }).catch({ a: '', b: '', code: '' });
let ids = 0;
const newId = () => (ids += 1);

describe('a fallback', () => {
  it.each<[string, StandardSchema, Json, string]>([
    ['a property', z.object({ name: lower, plan }), { name: 'Ann', plan: 'team' }, '/plan'],
    ['zod 3', z3.object({ plan: z3.enum(['free']).catch('free') }), { plan: 'team' }, '/plan'],
    ['zod mini', mini.catch(mini.enum(['free']), 'free'), 'team', ''],
    ['another spelling', plan, 'Free', ''],
    ['a null', z.object({ plan }), { plan: null }, '/plan'],
    ['a record of arrays', z.record(z.string(), z.array(plan)), { a: ['pro', 'team'] }, '/a/1'],
    ['a sorted array', sorted(plan), ['team', 'pro', 'free'], '/0'],
    ['a whole array', z.array(known).max(1).catch([]), ['pro', 'free'], ''],
    ['a whole object', z.object({ plan: known }).nullable().catch(null), { plan: 'team' }, ''],
    ['a pipe', z.string().length(4).pipe(plan), 'team', ''],
    ['a pipe of numbers', z.int().pipe(z.int().max(9).catch(1)), 12, ''],
    ['a boolean', z.boolean().catch(true), 'auto', ''],
    ['a union', z.union([known, z.string().transform(() => 'free')]), 'team', ''],
    ['a filter', z.array(lower).transform((all) => all.filter((one) => one === 'a')), ['a', 'b'], '/1'],
    ['a function', z.int().catch(newId), 'none', ''],
    ['a value with a new id', z.object({ id: z.int().default(newId), plan }), { plan: 'team' }, '/plan'],
    ['a large value', z.object({ many: z.array(lower), plan }), { many, plan: 'free+' }, '/plan'],
    ['a late item', z.array(lenientPlan), [...many.map(() => 'PRO'), 'free+'], '/300'],
    ['a late variant', z.array(row), [...rows, { a: 'Free' }], '/300/a'],
    ['a late property', z.object({ plan }).catchall(lower), { ...byName, plan: 'Free' }, '/plan'],
    [
      'a varying one in a large value',
      z.object({
        many: z.array(lower),
        share: z
          .number()
          .max(0.4)
          .catch(() => 1 / (newId() + 2)),
      }),
      { many, share: 0.5 },
      '/share',
    ],
    [
      'one within a fallback of the value',
      z
        .object({ many: z.array(lower), code })
        .nullable()
        .catch(null),
      { many: many.slice(0, 70), code: 'none!' },
      '/code',
    ],
    [
      'one within a fallback of its row',
      z.array(lenientRow),
      [...rows.slice(0, 40), { a: 'A', b: 'C', code: 'none!' }],
      '/40/code',
    ],
  ])('replaces nothing that was sent: %s', (_what, schema, value, path) => {
    expect(write(schema, value)).toBe(`/value${path}`);
    expect(write(schema, value, value)).toBe(`/value${path}`);
  });

  it('adds or removes no other element of a set', () => {
    const remove = { op: 'remove', element: 'team' };
    expect(decide(addWinsSet(plan), { op: 'add', element: 'team' })).toBe('/element');
    expect(decide(addWinsSet(plan), remove, { add: 'free' })).toBe('/element');
    expect(decide(addWinsSet(plan), remove, { add: 'team' })).toEqual({ remove: 'team' });
  });

  it('is searched with a bounded number of validations', () => {
    let validations = 0;
    const counted = (item: z.ZodType) => z.preprocess((all) => ((validations += 1), all), z.array(item));
    expect(write(counted(lower), many)).toEqual({ value: many.map((one) => lower.parse(one)) });
    expect(write(counted(z.string().overwrite((one) => one.slice(-4))), many)).toBe('/value');
    expect(validations).toBeLessThan(100);
  });
});

describe('a transform', () => {
  it.each<[StandardSchema, Json, Json]>([
    [z.object({ name: lower.catch(''), plan }), { name: ' Ann' }, { name: 'ann', plan: 'free' }],
    [lower, ' ', ''],
    [lower.pipe(known), 'FREE', 'free'],
    [z.coerce.number(), '0', 0],
    [z.coerce.boolean(), 1, true],
    [z.number().transform((one) => Math.min(9, Math.round(one))), 12, 9],
    [sorted(lower), ['b', 'A', 'a'], ['a', 'b']],
    [z.array(lower).transform((all) => all.filter(Boolean).slice(0, 1)), ['', 'a', 'b'], ['a']],
  ])('changes new input (%#)', (schema, sent, value) => {
    expect(write(schema, sent)).toEqual({ value });
  });

  it.each<[StandardSchema, Json, Json, Json]>([
    [lower, 'Ann', 'Ann', 'Ann'],
    [z.object({ a: lower, b: lower }), { a: 'A', b: 'B' }, { a: 'A', b: 'A' }, { a: 'A', b: 'a' }],
    [z.object({ a: lower }), { a: 'A', more: 1 }, { a: 'A', more: 1 }, { a: 'A', more: 1 }],
    [z.array(z.object({ a: lower })), [{ a: 'A' }], [{ a: 'B' }, { a: 'A' }], [{ a: 'b' }, { a: 'A' }]],
    [sorted(lower), ['b', 'a'], ['b', 'a'], ['b', 'a']],
    [sorted(lower), ['a', 'c'], ['a', 'c', 'B', 'a'], ['a', 'b', 'c']],
  ])('leaves the parts that are stored (%#)', (schema, stored, sent, value) => {
    expect(write(schema, sent, stored)).toEqual({ value });
  });

  it.each<[string, z.ZodType, (at: number) => Json]>([
    ['strings', z.array(lower), (at) => ` Name ${at}`],
    ['strings in zod 3', z3.array(z3.string().trim()) as never, (at) => ` ${at}`],
    ['strings with an unused fallback', z.array(lower.catch('')), (at) => ` Name ${at}`],
    ['repeated strings with an unused fallback', z.array(lower.catch('')), (at) => ` Name ${at % 333}`],
    ['sorted strings with an unused fallback', sorted(lower.catch('')), (at) => ` Name ${at}`],
    ['rows with an unused fallback', z.array(lenientRow), (at) => ({ a: `A${at}`, b: 'B', code: 'c' })],
    ['repeated strings', z.array(lower), (at) => (at % 2 ? 'DE' : 'de')],
    ['sorted strings', sorted(lower), (at) => `Name ${at % 900}`],
    ['addresses', z.array(z.email().toLowerCase()), (at) => `Ann${at}@example.com`],
    ['variants', z.array(z.object({ a: lower, b: lower }).or(z.int())), (at) => ({ a: `A${at}`, b: 'B' })],
    ['numbers', z.array(z.number().transform(Math.round)), (at) => at + 0.25],
  ])('changes 1,000 %s', (_what, schema, itemAt) => {
    const sent = Array.from({ length: 1_000 }, (_, at) => itemAt(at));
    expect(write(schema, sent)).toEqual({ value: schema.parse(sent) });
  });

  it.each([0, 2])('drops no property when it shortens an array of at least %i items', (lengthMin) => {
    const lines = z
      .array(z.object({ count: z.int() }))
      .min(lengthMin)
      .transform((all) => all.filter(({ count }) => count > 0));
    const declared = [{ count: 1 }, { count: 2 }];
    const sent: Json = [{ count: 0 }, ...declared, { count: 3, note: 'gift' }];
    expect(write(lines, sent)).toBe('/value/3/note');
    expect(write(lines, sent, sent)).toEqual({ value: sent });
    expect(write(lines, [{ count: 0 }, ...declared])).toEqual({ value: declared });
  });

  it('is rejected if it both changes and moves a stored item', () => {
    expect(write(sorted(lower), ['C', 'a'], ['C'])).toBe('/value/0');
    expect(write(sorted(lower), ['C', 'a', 'a'], ['C'])).toBe('/value/0');
  });

  it('leaves a stored entry of a map', () => {
    const stored = { at: 'k', then: { value: 'Ann' } };
    const operation = { op: 'at', key: 'k', then: { op: 'set', value: 'Ann' } };
    expect(decide(addWinsMap(multiValue(lower)), operation, stored)).toEqual(stored);
  });

  it.each([addWinsSet(lower), removeWinsSet(lower)])('leaves a stored element of $policy.name', (field) => {
    for (const op of ['add', 'remove']) {
      expect(decide(field, { op, element: 'Ann' }, { add: 'Ann' })).toEqual({ [op]: 'Ann' });
      expect(decide(field, { op, element: 'Ann' }, { remove: 'Ann' })).toEqual({ [op]: 'ann' });
      expect(decide(field, { op, element: 'Ann' }, undefined, true)).toEqual({ [op]: 'Ann' });
    }
  });
});

describe('a restoring write', () => {
  const due = z.iso.date().refine((day) => day > '2026');

  it.each<[StandardSchema, Json]>([
    [lower, 'Ann'],
    [z.string().transform((one) => one.replace('&', '&amp;')), '&amp;'],
    [z.object({ due: z.union([due, z.int()]) }), { due: '2020-01-01' }],
    [z3.string().refine((day) => day > '2026'), '2020-01-01'],
  ])('skips transforms and refinements (%#)', (schema, value) => {
    expect(write(schema, value, null, true)).toEqual({ value });
    expect(write(schema, value, value)).toEqual({ value });
    expect(write(schema, value)).not.toEqual({ value });
  });

  it('needs a value of the declared type', () => {
    expect(write(due, '1 May', null, true)).toBe('/value');
    expect(write(plan, 'team', null, true)).toBe('/value');
  });
});
