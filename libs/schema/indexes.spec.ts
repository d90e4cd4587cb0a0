import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  multiValue,
  orderedStatus,
  text,
  type IndexName,
  type IndexRange,
  type IndexWhere,
} from './index.js';
import type { IndexesFor } from './indexes.js';

const fields = {
  board: lastWriterWins(z.string()),
  priority: lastWriterWins(z.enum(['low', 'high']), { default: 'low' }),
  title: multiValue(z.string()),
  owner: multiValue(z.string()),
  state: orderedStatus(['open', 'done']),
  archived: flag({ concurrent: 'enable-wins' }),
  votes: counter(),
  seats: boundedCounter({ min: 2 }),
  tags: addWinsSet(z.int()),
  lines: addWinsMap(counter()),
  body: text(),
};
const card = entity({
  fields,
  indexes: {
    byBoard: { by: ['board', 'priority', 'state', 'archived'], orderBy: 'seats' },
    byTag: { by: ['tags'] },
    byTitle: { by: ['title'], orderBy: 'board' },
    popular: { orderBy: 'votes' },
  },
});
type Card = typeof card;

const typeOf = (declared: ReturnType<typeof entity> | Card) =>
  defineAtoll({ entities: { card: declared } }).entityTypes.get('card')!;

describe('the definition of an index', () => {
  it('has what reads show for each missing field', () => {
    expect(typeOf(card).indexes?.get('byBoard')).toEqual({
      type: 'card',
      by: [
        { name: 'board', fieldKey: 'board:lww', shape: 'value', missing: null },
        { name: 'priority', fieldKey: 'priority:lww', shape: 'value', missing: 'low' },
        { name: 'state', fieldKey: 'state:status', shape: 'value', missing: 'open' },
        { name: 'archived', fieldKey: 'archived:flag(enable)', shape: 'value', missing: false },
      ],
      orderBy: { name: 'seats', fieldKey: 'seats:bounded(2,)', shape: 'bounded', missing: 2 },
    });
  });

  const nine = Object.fromEntries([...'abcdefghi'].map((name) => [name, { by: ['board'] }]));
  it.each([
    [nine, '9 indexes are declared; the maximum is 8'],
    [{ 'by-board': { by: ['board'] } }, "invalid name 'by-board' for an index"],
    [{ a: {} }, 'entities.card.indexes.a: an index must be {'],
    [{ a: null }, 'an index must be {'],
    [{ a: { by: 'board' } }, 'an index must be {'],
    [{ a: { by: ['board'], unique: true } }, 'an index must be {'],
    [{ a: { by: ['board', 'board'] } }, 'at most 4 different fields'],
    [{ a: { by: ['board', 'priority', 'state', 'archived', 'votes'] } }, 'at most 4 different fields'],
    [{ a: { by: ['toString'] } }, "by names 'toString', but the fields are board, priority"],
    [{ a: { by: ['body'] } }, "'body' has the policy text; by needs a register"],
    [{ a: { by: ['lines'] } }, "'lines' has the policy add-wins-map"],
    [{ a: { by: ['seats'] } }, "'seats' has the policy bounded-counter"],
    [{ a: { orderBy: 'title' } }, "'title' has the policy multi-value; orderBy needs"],
    [{ a: { by: ['tags', 'board'] } }, "the set 'tags' must be indexed alone"],
    [{ a: { by: ['title', 'owner'] } }, 'only one multiValue field'],
  ])('is rejected for %j', (indexes, message) => {
    const declare = () => typeOf(entity({ fields, indexes: indexes as never }));
    expect(declare).toThrow(message);
    expect(declare).toThrow(expect.objectContaining({ name: 'SchemaError' }));
  });

  it.each([
    ['zod', lastWriterWins(z.iso.duration().nullable())],
    ['zod 3', lastWriterWins(z3.string().duration())],
  ])('is not ordered by a duration of %s', (_library, pause) => {
    const shift = entity({ fields: { pause }, indexes: { a: { orderBy: 'pause' } } });
    expect(() => defineAtoll({ entities: { shift } })).toThrow("'pause' has durations");
  });
});

describe('the compiler', () => {
  it('rejects fields that an index cannot use', () => {
    // @ts-expect-error a text document
    entity({ fields, indexes: { a: { by: ['body'] } } });
    // @ts-expect-error a text document
    entity({ fields, indexes: { a: { orderBy: 'body' } } });
    // @ts-expect-error no such field
    entity({ fields, indexes: { a: { by: ['bord'] } } });
    // @ts-expect-error siblings have no order
    entity({ fields, indexes: { a: { orderBy: 'title' } } });
  });

  it('says why, if the type has no field that an index can use', () => {
    type OfText = IndexesFor<Pick<typeof fields, 'body'>>[string];
    expectTypeOf<NonNullable<OfText['by']>[number]>().toEqualTypeOf<'no field has a policy for by'>();
    expectTypeOf<NonNullable<OfText['orderBy']>>().toEqualTypeOf<'no field has a policy for orderBy'>();
  });

  it('derives the names, `where` and `range` of queries', () => {
    expectTypeOf<IndexName<Card>>().toEqualTypeOf<'byBoard' | 'byTag' | 'byTitle' | 'popular'>();
    const { entities } = defineAtoll({ entities: { plain: entity({ fields }) } });
    expectTypeOf<IndexName<typeof entities.plain>>().toBeNever();
    expect(entities.plain.indexes).toEqual({});
    expectTypeOf<IndexWhere<Card, 'byBoard'>>().toEqualTypeOf<{
      readonly board: string | null;
      readonly priority: 'low' | 'high' | null;
      readonly state: 'open' | 'done';
      readonly archived: boolean;
    }>();
    expectTypeOf<IndexWhere<Card, 'byTag'>>().toEqualTypeOf<{ readonly tags: number }>();
    expectTypeOf<IndexWhere<Card, 'byTitle'>>().toEqualTypeOf<{ readonly title: string | null }>();
    expectTypeOf<{ votes: 1 }>().not.toExtend<IndexWhere<Card, 'popular'>>();
    expectTypeOf<IndexRange<Card, 'byBoard'>['gt']>().toEqualTypeOf<number | undefined>();
    type Time = Date | { readonly epochMilliseconds: number; toJSON(): string };
    expectTypeOf<IndexRange<Card, 'byTitle'>['lte']>().toEqualTypeOf<string | Time | undefined>();
    expectTypeOf<IndexRange<Card, 'byTag'>>().toBeNever();
  });
});

describe('an indexed field', () => {
  const time = z.iso.datetime();

  it.each([
    ['an optional time', 'only', time.nullish()],
    ['a time with a condition', 'only', time.refine((text) => text.startsWith('2026'))],
    ['a time or a word', 'some', z.union([time, z.literal('never')])],
    ['a time that may be local', 'some', z.iso.datetime({ local: true })],
    ['a time in minutes', 'some', z.iso.datetime({ precision: -1 })],
    ['a named time', 'some', time.meta({ id: 'Time' })],
    ['a time behind a pipe', 'some', z.string().pipe(time)],
    ['a time of zod 3', 'some', z3.string().datetime()],
    ['a string', undefined, z.string().max(20)],
    ['a day', undefined, z.iso.date()],
  ])('with %s has the times: %s', (_, times, valueSchema) => {
    const visit = entity({ fields: { at: lastWriterWins(valueSchema) }, indexes: { it: { orderBy: 'at' } } });
    const type = defineAtoll({ entities: { visit } }).entityTypes.get('visit');
    expect(type?.indexes?.get('it')?.orderBy?.times).toBe(times);
  });
});
