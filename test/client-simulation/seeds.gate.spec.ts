import { expect, it } from 'vitest';
import { collect } from '../collect.js';
import { sized } from '../scenario-size.js';
import { searchSeconds } from '../search.js';
import { violationsOfSeeds } from './run-seeds.js';

const first = searchSeconds ?? 100;
const count = sized({ short: 50, full: 1_000 });

it(`the client keeps its promises in ${count} runs, from seed ${first}`, async () => {
  const violations = await collect(violationsOfSeeds(first, count));
  expect(violations, violations[0]).toEqual([]);
});
