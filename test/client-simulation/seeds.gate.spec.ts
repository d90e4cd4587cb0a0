import { expect, it } from 'vitest';
import { collect } from '../collect.js';
import { sized } from '../scenario-size.js';
import { violationsOfSeeds } from './run-seeds.js';

// The time gives seeds that have never run. A failure names its seed.
const { first, count } = sized({
  short: { first: 100, count: 50 },
  full: { first: Math.floor(Date.now() / 1000), count: 1_000 },
});

it(`the client keeps its promises in ${count} runs, from seed ${first}`, async () => {
  expect(await collect(violationsOfSeeds(first, count))).toEqual([]);
});
