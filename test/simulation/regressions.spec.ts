import { expect, it } from 'vitest';
import { simulate } from './world/simulation.js';

/** Seeds that have failed. The same seed gives the same run only until the engine changes, but the situation is likely to return. */
it.each([
  [9, 'an atomic group waits for events of two entities, which become ready one after the other'],
  [36, 'an atomic change names a type that was moved to eventual'],
  [
    110,
    'a batch needs the conflicts of postponed events, although their preparation found that they have none',
  ],
  [319, 'an atomic group waits for an event of an ended stream, which waits for another shard'],
])('seed %i: %s', async (seed) => {
  expect((await simulate(seed)).failure).toBeUndefined();
});
