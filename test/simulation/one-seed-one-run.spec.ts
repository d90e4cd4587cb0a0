import { expect, it } from 'vitest';
import { simulate } from './world/simulation.js';

it('reproduces a run exactly for the same seed', async () => {
  const [first, again, other] = [await simulate(7), await simulate(7), await simulate(8)];
  expect(again.trace).toEqual(first.trace);
  expect(again.hash).toBe(first.hash);
  expect(other.hash).not.toBe(first.hash);
});
