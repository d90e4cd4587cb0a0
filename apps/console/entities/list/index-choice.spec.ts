import { describe, expect, it } from 'vitest';
import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { queryOf, readChoice, searchOf } from './index-choice.js';

const register = (schema: Json): Json => ({ name: 'last-writer-wins', schema });
const text = register({ type: 'string' });

/** The query for an address, if the fields `key` and `rank` have this policy. */
function queryFor(search: string, policy = text) {
  const description: EntityTypeDescription = {
    name: 'card',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: { key: { policy, fallback: null }, rank: { policy, fallback: null } },
    indexes: { ranked: { by: ['key'], orderBy: 'rank' }, plain: { by: [], orderBy: null } },
  };
  return queryOf(description, readChoice(search));
}

it('writes a choice to the address as it was read', () => {
  const search = '?index=ranked&where.key=a%26b%3D+%23&where.order=&gt=1&lte=5&order=desc';
  expect(readChoice(search).where.get('key')).toBe('a&b= #');
  expect(searchOf(readChoice(search))).toBe(search);
  expect(searchOf(readChoice('?order=desc'))).toBe('');
});

describe('the query of an address', () => {
  it.each<[string, Json, Json]>([
    ['42', '42', text],
    ['null', 'null', text],
    ['', null, text],
    ['""', '', text],
    ['007', 7, register({ type: 'integer' })],
    ['-1.5', -1.5, { name: 'max-register' }],
    ['false', false, { name: 'flag' }],
    ['true', true, register({ type: 'boolean' })],
    ['1', '1', { name: 'ordered-status', statuses: ['1', '2'] }],
    ['42', '42', { name: 'add-wins-set' }],
    ['42', 42, { name: 'add-wins-set', schema: { type: 'integer' } }],
    ['42', 42, register(null)],
    ['"42"', '42', register(null)],
    ['c17', 'c17', register(null)],
  ])('reads %j as %j for the policy %j', (entered, key, policy) => {
    expect(queryFor(`?index=ranked&where.key=${entered}`, policy)?.where).toEqual({ key });
  });

  it('has the range and the order', () => {
    expect(queryFor('?index=ranked&where.key=1&gt=0&lte=5&order=desc', { name: 'counter' })).toEqual({
      index: 'ranked',
      where: { key: 1 },
      range: { gt: 0, lte: 5 },
      order: 'desc',
    });
  });

  it('leaves out what the index does not have', () => {
    expect(queryFor('?index=plain&where.key=1&gt=0')).toEqual({ index: 'plain', where: {}, order: 'asc' });
  });

  it.each(['?index=ranked', '?index=other', '?index=constructor'])('does not exist for %s', (search) => {
    expect(queryFor(search)).toBeUndefined();
  });
});
