import { expect, it } from 'vitest';
import { runSeeds } from './seeds.js';
import type { SimulationResult } from './world/simulation.js';

it('keeps every invariant for a few seeds, and reproduces a run exactly for the same seed', async () => {
  const results: SimulationResult[] = [];
  const { failures } = await runSeeds([7, 7, 8], (_seed, result) => results.push(result));
  expect(failures).toEqual([]);
  const [first, again, other] = results;
  expect(again?.trace).toEqual(first?.trace);
  expect(again?.hash).toBe(first?.hash);
  expect(other?.hash).not.toBe(first?.hash);
});
