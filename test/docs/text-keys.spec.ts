import { expect, it } from 'vitest';
import { guideFiles } from './guide-files.js';

type Convert = (text: string) => string;

it('the sort key of queries.md orders names as a phone book does', () => {
  const { sortKeyOf } = guideFiles('queries', {})<{ sortKeyOf: Convert }>('./sort-key.js');
  const keys = ['ada', 'Ángel', 'Bob', 'Émile', 'eve', 'İpek', 'Zoe'].map(sortKeyOf);
  expect(keys.toSorted()).toEqual(keys);
});

it.each([
  ['İPEK', 'ipek'],
  ['I\u0307pek ', 'İpek'],
  ['ΟΔΟΣ', 'οδοσ'],
])('normalize of unique-values.md makes %s equal to %s', (one, other) => {
  const { normalize } = guideFiles('unique-values', {})<{ normalize: Convert }>('./normalize.js');
  expect(normalize(one)).toBe(normalize(other));
});
