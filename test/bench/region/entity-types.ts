import { z } from 'zod';
import type { FieldOperation } from '@atoll/engine/ports/service.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  maxRegister,
  multiValue,
  text,
} from '@atoll/schema';

const bodies = z.string().max(4096);

const orderFields = {
  body: lastWriterWins(bodies),
  customer: lastWriterWins(z.string()),
  status: lastWriterWins(z.string()),
  placedAt: lastWriterWins(z.number()),
};

/** `document` is what most benchmarks write to. The orders are for `indexes` and `retention`. The other types have one merge policy each. */
const schema = defineAtoll({
  entities: {
    document: entity({ fields: { body: lastWriterWins(bodies) } }),
    order: entity({ fields: orderFields }),
    recentOrder: entity({ fields: orderFields, historyDays: 7 }),
    indexedOrder: entity({
      fields: orderFields,
      indexes: {
        byCustomer: { by: ['customer'], orderBy: 'placedAt' },
        byStatus: { by: ['status'], orderBy: 'placedAt' },
      },
    }),
    choice: entity({ fields: { body: multiValue(bodies) } }),
    tally: entity({ fields: { count: counter() } }),
    tags: entity({ fields: { tags: addWinsSet() } }),
    cart: entity({ fields: { lines: addWinsMap(counter()) } }),
    lamp: entity({ fields: { on: flag({ concurrent: 'enable-wins' }) } }),
    record: entity({ fields: { best: maxRegister() } }),
    note: entity({ fields: { body: text() } }),
  },
});
export default schema;

export const benchTypes = schema.entityTypes;

/** For each merge policy an entity type, and a typical write. */
export const policyWrites = {
  'last-writer-wins': ['document', (body) => ({ field: 'body', op: 'set', value: body })],
  'multi-value': ['choice', (body) => ({ field: 'body', op: 'set', value: body })],
  counter: ['tally', () => ({ field: 'count', op: 'increment', by: 1 + below(9) })],
  set: ['tags', () => ({ field: 'tags', op: below(10) < 7 ? 'add' : 'remove', element: `tag-${below(50)}` })],
  map: [
    'cart',
    (): FieldOperation => {
      const line = { field: 'lines', key: `line-${below(50)}` };
      return below(10) < 8
        ? { ...line, op: 'at', then: { op: 'increment', by: 1 } }
        : { ...line, op: 'remove' };
    },
  ],
  flag: ['lamp', () => ({ field: 'on', op: below(2) === 0 ? 'enable' : 'disable' })],
  extremum: ['record', () => ({ field: 'best', op: 'raise', value: below(1e9) })],
  text: ['note', () => ({ field: 'body', op: 'splice', index: 0, delete: 0, insert: 'word ' })],
} as const satisfies Readonly<
  Record<string, readonly [type: string, write: (body: string) => FieldOperation]>
>;

export type PolicyName = keyof typeof policyWrites;

function below(bound: number): number {
  return Math.floor(Math.random() * bound);
}
