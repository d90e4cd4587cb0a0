import { expect, it } from 'vitest';
import type { Json } from '@atoll/api/types.js';
import { serverTime } from '@atoll/client';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({ entities: { item: entity({ fields: { price: lastWriterWins() } }) } });
const { client } = useTwoRegions(schema);
const set = (value: unknown) => ({ field: 'price', op: 'set', value: value as Json }) as const;

it.each(
  Object.entries({
    NaN: NaN,
    'an infinity': { net: [-Infinity] },
    'an invalid date': new Date(NaN),
    'undefined in an array': [undefined],
    'a set': new Set([1]),
    'a map': new Map([['net', 1]]),
    bytes: Buffer.from('1'),
    'a promise': Promise.resolve(1),
    'a function': { net: () => 1 },
    'NaN from toJSON': { toJSON: () => ({ net: NaN }) },
    'a bigint': 1n,
  }),
)('the client rejects a value that JSON would change: %s', async (id, value) => {
  const { item } = client('us').session();
  await item.change(id, set(5));
  const error = await item.change(id, set(value)).catch((thrown: unknown) => thrown);
  expect((await item.read(id)).value).toEqual({ price: 5 });
  expect(error).toMatchObject({ code: 'invalid_value', retryable: false });
});

it('the client rejects only that change of a batch, and sends dates and instances of classes', async () => {
  class Price {
    readonly since = new Date(0);
    readonly until = undefined;
  }
  const session = client('us').session();
  const outcomes = await session.batch(
    [
      { type: 'item', id: 'wrong', change: set(NaN) },
      { type: 'item', id: 'right', change: set(new Price()) },
    ],
    { settled: true },
  );
  expect(outcomes).toMatchObject([{ error: { code: 'invalid_value' } }, { ok: true }]);
  expect((await session.item.read('right')).value).toEqual({ price: { since: '1970-01-01T00:00:00.000Z' } });
});

it('an error says how to correct a mistake that only the compiler would find', async () => {
  const { item } = client('us').session();
  await expect
    .soft(item.change('1', set({ since: serverTime() })))
    .rejects.toThrow('serverTime() cannot be a part of a value');
  const select = { price: true } as never;
  for (const read of [() => item.read('1', { select }), () => item.list({ select })])
    await expect.soft(read()).rejects.toThrow('select: expected an array');
});
