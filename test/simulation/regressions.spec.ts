import { expect, it } from 'vitest';
import { simulate } from './world/simulation.js';

/** Seeds that have failed. The same seed gives the same run only until the engine changes, but the situation is likely to return. */
it.each([
  [239, 'one batch needs the earlier events of an entity above two versions, of which neither is newer'],
  [117, 'the only member of strong shards is restored to a moment before the others were removed'],
])('seed %i: %s', async (seed) => {
  expect((await simulate(seed)).failure).toBeUndefined();
});
