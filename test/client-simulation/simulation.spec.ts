import { expect, it } from 'vitest';
import { collect } from '../collect.js';
import { describeCall } from './checks.js';
import { runScenario } from './run-scenario.js';
import { violationsOfSeeds } from './run-seeds.js';
import { drawScenario } from './scenario.js';

it('holds for a few seeds', async () => {
  expect(await collect(violationsOfSeeds(1, 8))).toEqual([]);
});

it('reproduces a run exactly for the same seed', async () => {
  const callsOf = async (seed: number) =>
    (await runScenario(drawScenario(seed))).history.calls.map(describeCall);
  expect(await callsOf(9)).toEqual(await callsOf(9));
});
