import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import type { Json } from '@atoll/core/encoding/json.js';
import { SchemaError } from './schema-error.js';
import { defineAtoll, isAtoll } from './define-atoll.js';
import { entity, type EntityOperation, type EntityValue } from './entity.js';
import type { FieldSchema, ValueOf } from './field.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
} from './policies.js';

const cart = entity({
  fields: {
    lines: addWinsMap(counter()),
    coupon: lastWriterWins(z.string().max(8)),
    note: lastWriterWins(z.string(), { default: '' }),
    slot: multiValue(z.object({ room: z.string() })),
    tags: addWinsSet(),
    state: orderedStatus(['open', 'paid']),
  },
});

function errorOf(action: () => unknown): SchemaError {
  try {
    action();
  } catch (error) {
    if (error instanceof SchemaError) return error;
    throw error;
  }
  throw new Error('was not rejected');
}

describe('a schema', () => {
  it('is converted to entity types of core', () => {
    const atoll = defineAtoll({ entities: { cart } });
    const type = atoll.entityTypes.get('cart')!;
    expect(type).toMatchObject({
      name: 'cart',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
    });
    expect([...type.fields].map(([name, { policy, fallback }]) => [name, policy.name, fallback])).toEqual([
      ['lines', 'add-wins-map', undefined],
      ['coupon', 'last-writer-wins', undefined],
      ['note', 'last-writer-wins', ''],
      ['slot', 'multi-value', undefined],
      ['tags', 'add-wins-set', undefined],
      ['state', 'ordered-status', undefined],
    ]);
    expect(isAtoll(atoll)).toBe(true);
    expect(isAtoll({ entities: {} })).toBe(false);
  });

  it('accepts every policy', () => {
    const fields = {
      a: growOnlyCounter(),
      b: removeWinsSet(),
      c: flag({ concurrent: 'enable-wins' }),
      d: flag({ concurrent: 'disable-wins' }),
      e: maxRegister(),
      f: minRegister(),
      g: text(),
    };
    const type = defineAtoll({ entities: { all: entity({ fields }) } }).entityTypes.get('all')!;
    expect([...type.fields.values()].map(({ policy }) => policy.name)).toHaveLength(7);
  });

  it('defines the types of values and operations', () => {
    expectTypeOf<EntityValue<typeof cart>>().toEqualTypeOf<{
      readonly lines: Readonly<Record<string, number>>;
      readonly coupon: string | null;
      readonly note: string;
      readonly slot: { room: string } | { readonly siblings: readonly ({ room: string } | null)[] } | null;
      readonly tags: readonly string[];
      readonly state: 'open' | 'paid';
    }>();
    const operations: EntityOperation<typeof cart>[] = [
      { field: 'lines', op: 'at', key: 'sku-1', then: { op: 'increment', by: 2 } },
      { field: 'coupon', op: 'set', value: 'x' },
      { field: 'coupon', op: 'set', value: null },
      { field: 'state', op: 'advance', to: 'paid' },
      // @ts-expect-error no such status
      { field: 'state', op: 'advance', to: 'sent' },
      // @ts-expect-error no such operation on a register
      { field: 'coupon', op: 'increment', by: 1 },
    ];
    expect(operations).toHaveLength(6);
  });

  it.each([
    '__proto__',
    'Cart',
    '1st',
    'a-b',
    'a.b',
    'a/b',
    '',
    'x'.repeat(65),
    'constructor',
    'toString',
    'hasOwnProperty',
  ])('rejects %j as the name of a type or field', (name) => {
    const named = <T>(value: T): Record<string, T> => Object.fromEntries([[name, value]]);
    const type = errorOf(() => defineAtoll({ entities: named(entity({ fields: { a: counter() } })) }));
    expect(type.code).toBe('invalid_name');
    const field = errorOf(() => defineAtoll({ entities: { cart: entity({ fields: named(counter()) }) } }));
    expect(field.code).toBe('invalid_name');
    expect(field.path).toBe(`entities.cart.fields.${name}`);
  });

  it('orders statuses by their written ranks', () => {
    const status = orderedStatus({ shipped: 1, placed: 0, packed: 0.5 });
    expect(status.policy.description).toMatchObject({
      statuses: ['placed', 'packed', 'shipped'],
      ranks: [0, 0.5, 1],
    });
    expectTypeOf<ValueOf<typeof status>>().toEqualTypeOf<'placed' | 'packed' | 'shipped'>();
  });

  it('validates the options of bounded counters', () => {
    expect(boundedCounter({ min: -5, max: 5 }).policy.description).toMatchObject({ min: -5, max: 5 });
    for (const bounds of [{ min: 0.5 }, { min: 3, max: 3 }, { min: 0, max: Infinity }, {}]) {
      expect(errorOf(() => boundedCounter(bounds as { min: number })).code).toBe('invalid_options');
    }
    expect(errorOf(() => addWinsMap(boundedCounter({ min: 0 }))).code).toBe('invalid_options');
  });

  it.each([
    ['no fields', () => defineAtoll({ entities: { a: entity({ fields: {} }) } }), 'invalid_options'],
    ['an unknown delete rule', () => entity({ fields: {}, onDelete: 'last' as never }), 'invalid_options'],
    ['a schema version of zero', () => entity({ fields: {}, schemaVersion: 0 }), 'invalid_options'],
    ['a history of 6 days', () => entity({ fields: {}, historyDays: 6 }), 'invalid_options'],
    ['a history with a part of a day', () => entity({ fields: {}, historyDays: 7.5 }), 'invalid_options'],
    ['a status twice', () => orderedStatus(['a', 'a']), 'invalid_options'],
    ['no status', () => orderedStatus([]), 'invalid_options'],
    ['a rank twice', () => orderedStatus({ a: 0, b: -0 }), 'invalid_options'],
    ['a rank that is no number', () => orderedStatus({ a: 0, b: '1' as never }), 'invalid_options'],
    ['an infinite rank', () => orderedStatus({ a: 0, b: Infinity }), 'invalid_options'],
    [
      'a field whose key would not fit into an event',
      () => {
        const nested = (depth: number): FieldSchema => (depth ? addWinsMap(nested(depth - 1)) : counter());
        return defineAtoll({ entities: { a: entity({ fields: { b: nested(39) } }) } });
      },
      'invalid_options',
    ],
    ['a flag without a rule', () => flag({} as never), 'invalid_options'],
    [
      'a default that does not fit',
      () => lastWriterWins(z.string(), { default: 7 as never }),
      'invalid_default',
    ],
    [
      'a default within a map',
      () => addWinsMap(lastWriterWins(z.string(), { default: '' })),
      'invalid_options',
    ],
    ['no schema', () => lastWriterWins({} as never), 'invalid_value_schema'],
    [
      'an asynchronous value schema',
      () => lastWriterWins(z.string().refine(() => Promise.resolve(true))),
      'invalid_value_schema',
    ],
  ])('rejects %s', (_what, declare, code) => {
    expect(errorOf(declare).code).toBe(code);
  });

  // `atoll dev` does not check the types of a schema.
  it.each([
    [
      'a schema in place of a policy',
      () => entity({ fields: { title: z.string() as never } }),
      /^fields\.title: .*lastWriterWins\(z\.string\(\)\)/,
    ],
    [
      'a policy that is not called',
      () => entity({ fields: { votes: counter as never } }),
      /^fields\.votes: .*counter\(\)/,
    ],
    [
      'a field that is undefined',
      () => entity({ fields: { votes: undefined as never } }),
      /^fields\.votes: /,
    ],
    [
      'a counter with min outside of a map',
      () => entity({ fields: { votes: counter({ min: 0 }) } }),
      /^fields\.votes: .*only within addWinsMap.*boundedCounter/,
    ],
    ['a counter with another min than 0', () => counter({ min: 1 as never }), /must be 0.*boundedCounter/],
    ['a counter with max', () => counter({ max: 9 } as never), /has no option 'max'/],
    ['fields outside of `fields`', () => entity({ votes: counter() } as never), /^entity needs \{ fields/],
    [
      'a type without `entity`',
      () => defineAtoll({ entities: { card: { fields: { votes: counter() } } as never } }),
      /^entities\.card: .*entity\(/,
    ],
    [
      'a map of several fields',
      () => addWinsMap({ votes: counter() } as never),
      /^addWinsMap needs one merge policy/,
    ],
    ['a flag without options', () => flag(undefined as never), /^flag needs \{ concurrent/],
    [
      'a bounded counter without options',
      () => boundedCounter(undefined as never),
      /^boundedCounter needs \{ min/,
    ],
  ])('says how to correct %s', (_what, declare, message) => {
    expect(errorOf(declare).message).toMatch(message);
  });
});

describe('a schema', () => {
  const checkOf = (schema: Parameters<typeof lastWriterWins>[0]) => (value: Json) =>
    lastWriterWins(schema).policy.decide(
      [],
      { op: 'set', value },
      {
        dot: { actor: 'us~1', seq: 1 },
        time: { wallMillis: 1, counter: 0, actor: 'us~1' },
        hasObserved: false,
      },
    );

  it('rejects a value with a JSON pointer to the mistake', () => {
    const check = checkOf(z.object({ 'a/b': z.array(z.object({ '~': z.string().max(3) })) }));
    expect(check({ 'a/b': [{ '~': 'yes' }, { '~': 'too long' }] })).toMatchObject({
      kind: 'rejected',
      code: 'invalid_value',
      path: '/value/a~1b/1/~0',
    });
  });

  it('may normalize a value if it accepts its own output unchanged', () => {
    expect(checkOf(z.string().trim())(' x ')).toMatchObject({ kind: 'accepted', change: { value: 'x' } });
    const shout = z.string().transform((text) => (text.length > 3 ? `${text}!` : text));
    expect(checkOf(shout)('abc')).toMatchObject({ kind: 'accepted' });
    expect(checkOf(shout)('abcd')).toMatchObject({ kind: 'rejected', code: 'invalid_value' });
  });

  it.each([
    ['a date', z.coerce.date()],
    ['a date in an object', z.object({ at: z.coerce.date(), by: z.string().min(3) })],
    ['a date in a list', z.array(z.date())],
    ['a date from a string', z.iso.datetime().transform((text) => new Date(text))],
    ['a large integer', z.bigint()],
    ['a map', z.map(z.string(), z.string())],
    ['the length of a string', z.string().transform((text) => text.length)],
    ['a longer text each time', z.string().transform((text) => `${text}!`)],
  ])('is rejected where it is declared if no write could succeed: %s', (_what, schema) => {
    const declarers = [
      () => lastWriterWins(schema),
      () => multiValue(schema),
      () => addWinsSet(schema as never),
    ];
    for (const declare of declarers)
      expect(errorOf(declare)).toMatchObject({
        code: 'invalid_value_schema',
        message: expect.stringMatching(/^no write would succeed: .*z\.iso\.datetime\(\)/) as string,
      });
  });

  it.each([
    ['conditions', z.string().regex(/^[A-Z]{3}-\d+$/)],
    ['a condition that expects more than its type says', z.any().refine((value) => value.length > 0)],
    ['a type of its own', z.custom<string>((value) => typeof value === 'string')],
    ['an optional type that no example fits', z.custom<`/${string}`>((value) => value === '/x').optional()],
    ['a choice', z.union([z.int(), z.string(), z.date()])],
    ['nested values', z.object({ lines: z.array(z.tuple([z.uuid(), z.int().min(7)])), at: z.iso.date() })],
    ['a record', z.record(z.string(), z.int().positive())],
    ['a default', z.object({ city: z.string().default('Turin'), more: z.string().optional() })],
  ])('is accepted with %s', (_what, schema) => {
    expect(() => lastWriterWins(schema)).not.toThrow();
  });

  it('is described as JSON Schema', () => {
    const described = (schema: Parameters<typeof lastWriterWins>[0]) =>
      JSON.stringify(lastWriterWins(schema).policy.description);
    expect(described(z.string().max(8))).toContain('"maxLength":8');
    expect(described(z.string().max(8))).not.toBe(described(z.string().max(9)));
    expect(described(z.string())).toBe(described(z.string()));
    expect(described(z.string().describe('A name').meta({ title: 'Name' }))).toBe(described(z.string()));
    expect(described(z.object({ title: z.string() }))).toContain('"title"');
  });
});

describe('options that cannot work', () => {
  const fields = { count: counter() };

  it.each<readonly [string, () => unknown]>([
    ["entity has no option 'consistancy'", () => entity({ fields, consistancy: 'strong' } as never)],
    [
      "partitionBy has no option 'field'",
      () => entity({ fields, partitionBy: { idBefore: ':', field: 'a' } as never }),
    ],
    ['partitionBy needs an object', () => entity({ fields, partitionBy: null as never })],
    ["defineAtoll has no option 'regions'", () => defineAtoll({ entities: {}, regions: [] } as never)],
    ["entity has no option 'ttl'", () => defineAtoll({ entities: { a: { ...cart, ttl: 1 } } })],
    ['expires needs historyDays', () => defineAtoll({ entities: { a: { ...cart, expires: true } } })],
    ["boundedCounter has no option 'maximum'", () => boundedCounter({ min: 0, maximum: 9 } as never)],
    ["lastWriterWins has no option 'initial'", () => lastWriterWins(z.int(), { initial: 1 } as never)],
    ["a property 'siblings'", () => multiValue(z.object({ siblings: z.array(z.string()) }))],
    ["a property 'siblings'", () => multiValue(undefined, { default: { siblings: [1, 2] } })],
    ['multiValue needs an object', () => multiValue(z.int(), 1 as never)],
    ["flag has no option 'default'", () => flag({ concurrent: 'enable-wins', default: true } as never)],
    ['merge must be a function', () => multiValue(z.int(), { merge: 'max' as never })],
  ])('are rejected: %s', (message, declare) => {
    expect(declare).toThrow(message);
  });

  it.each([
    ['counter', counter, [{}]],
    ['growOnlyCounter', growOnlyCounter, []],
    ['maxRegister', maxRegister, []],
    ['minRegister', minRegister, []],
    ['text', text, []],
    ['addWinsSet', addWinsSet, [z.int()]],
    ['removeWinsSet', removeWinsSet, [z.int()]],
    ['orderedStatus', orderedStatus, [['open']]],
    ['addWinsMap', addWinsMap, [counter()]],
    ['boundedCounter', boundedCounter, [{ min: 0 }]],
    ['entity', entity, [{ fields }]],
  ])('are rejected as a further argument of %s', (name, declare, valid) => {
    expect(() => Reflect.apply(declare, undefined, [...valid, { default: 1 }])).toThrow(`${name} takes`);
  });
});

it('rejects a set of objects or arrays, to which nothing could be added', () => {
  // @ts-expect-error an object
  expect(() => addWinsSet(z.object({}))).toThrow('use addWinsMap');
  // @ts-expect-error an array
  expect(() => removeWinsSet(z.array(z.string()))).toThrow('use addWinsMap');
});
