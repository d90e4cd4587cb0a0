import { describe, expect, expectTypeOf, it, vi } from 'vitest';
import { z } from 'zod';
import type { Json } from '@atoll/core/encoding/json.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { FieldSchema, ValueOf } from './field.js';
import { addWinsMap, defineAtoll, entity, multiValue } from './index.js';

const words = z.array(z.string());
const joined = multiValue(words, { merge: (siblings) => siblings.flatMap((one) => one ?? []) });

function read({ policy }: FieldSchema, value: Json | undefined) {
  const failures: string[] = [];
  return { value: policy.mergeSiblings?.(value ?? null, (reason) => failures.push(reason)), failures };
}

const set = (value: Json) => ({ op: 'set', value });

describe('merge', () => {
  it('gets the differing siblings in one order in all regions, and leaves the conflict open', () => {
    const regions = scenario(joined.policy)
      .write('eu', set(['tea']), { observed: 'all' })
      .write('us', set(['cup']), { observed: 'all' })
      .write('ap', set(['tea']), { observed: 'all' })
      .heal()
      .thenEverywhere({ siblings: [['cup'], ['tea']] })
      .thenConflicts('it: kept ap:1 eu:1 us:1');
    expect(read(joined, regions.valueAt('eu'))).toEqual({ value: ['cup', 'tea'], failures: [] });
  });

  describe('of a release that does not declare a property', () => {
    const cart = z.object({ items: z.array(z.object({ sku: z.string() })) });
    const skus = multiValue(cart, {
      merge: (carts) => ({ items: carts.flatMap((one) => one?.items ?? []).map(({ sku }) => ({ sku })) }),
    });
    const [cup, tea] = [{ sku: 'cup' }, { sku: 'tea' }];

    it('keeps the property', () => {
      const siblings: Json[] = [{ items: [cup] }, { items: [tea], coupon: 'SPRING' }];
      expect(read(skus, { siblings }).value).toEqual({ items: [cup, tea], coupon: 'SPRING' });
    });

    it.each<[string, Json[]]>([
      [
        'the siblings differ in it',
        [
          { items: [cup], coupon: 'A' },
          { items: [tea], coupon: 'B' },
        ],
      ],
      ['it is within an array', [{ items: [cup] }, { items: [{ ...tea, note: 'green' }] }]],
    ])('leaves the siblings if the result is missing it, and %s', (_why, siblings) => {
      const { value, failures } = read(skus, { siblings });
      expect([value, failures]).toEqual([
        { siblings },
        [expect.stringContaining('another release has written')],
      ]);
    });
  });

  it('is not called for one value, or none', () => {
    const merge = vi.fn(() => null);
    for (const value of [['tea'], null])
      expect(read(multiValue(words, { merge }), value).value).toEqual(value);
    expect(merge).not.toHaveBeenCalled();
  });

  it.each<[string, (siblings: readonly (string[] | null)[]) => unknown]>([
    ['throws', () => JSON.parse('')],
    [
      'throws a value that has no string form',
      () => {
        throw Object.create(null);
      },
    ],
    ['returns nothing', () => undefined],
    ['returns an invalid value', () => [1]],
    ['returns siblings', (siblings) => ({ siblings })],
    ['is asynchronous', () => Promise.resolve(['tea'])],
    ['rejects', () => Promise.reject(new Error('later'))],
    ['changes its argument and fails', ([first]) => first?.push('more')],
  ])('leaves the siblings as they are if it %s', (_what, merge) => {
    const siblings = () => ({ siblings: [['cup'], ['tea']] });
    const { value, failures } = read(multiValue(words, { merge: merge as never }), siblings());
    expect(value).toEqual(siblings());
    expect(failures).toHaveLength(1);
  });

  it('can return a property of another release that a sibling has', () => {
    const first = multiValue(z.object({ a: z.int() }), { merge: ([one]) => one ?? null });
    expect(read(first, { siblings: [{ a: 1, b: 2 }, { a: 2 }] }).value).toEqual({ a: 1, b: 2 });
  });

  it('runs for each entry of a map', () => {
    const value = { a: { x: { siblings: [null, ['tea']] }, y: ['cup'] } };
    expect(read(addWinsMap(addWinsMap(joined)), value).value).toEqual({ a: { x: ['tea'], y: ['cup'] } });
  });

  it('makes an update need the version that was read, also without siblings', () => {
    scenario(joined.policy)
      .write('eu', set(['tea']))
      .thenRejected('observed_required', '');
    scenario(addWinsMap(joined).policy)
      .write('eu', { op: 'at', key: 'a', then: set(['tea']) })
      .thenRejected('observed_required', '/then');
  });

  it('cannot be indexed', () => {
    const declare = () =>
      defineAtoll({
        entities: {
          a: entity({
            fields: { it: multiValue(z.string(), { merge: () => '' }) },
            // @ts-expect-error the stored value has the siblings
            indexes: { byIt: { by: ['it'] } },
          }),
        },
      });
    expect(declare).toThrow(/merge/);
  });

  it('has the type of the value schema for its siblings, its result and reads', () => {
    const greatest = multiValue(z.int(), {
      merge(siblings) {
        expectTypeOf(siblings).toEqualTypeOf<readonly (number | null)[]>();
        return Math.max(...siblings.map((one) => one ?? 0));
      },
    });
    expectTypeOf<ValueOf<typeof greatest>>().toEqualTypeOf<number | null>();
    expectTypeOf<ValueOf<typeof joined>>().toEqualTypeOf<string[] | null>();
    // @ts-expect-error not a number
    multiValue(z.int(), { merge: () => 'one' });
  });

  it('can have a default, and be required', () => {
    const field = multiValue(z.int(), { default: 0, required: true, merge: ([first]) => first ?? 0 });
    expectTypeOf<ValueOf<typeof field>>().toEqualTypeOf<number>();
    expect(field).toMatchObject({ fallback: 0, isRequired: true });
  });
});
