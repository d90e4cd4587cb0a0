import { expect, it } from 'vitest';
import { sized } from '../scenario-size.js';
import { simulate } from './world/simulation.js';

const seeds = sized({ short: 4, full: 30 });

it('no region stores what another one invented in the name of a third, and all converge', async () => {
  const total = { forgedEvents: 0, falseClaims: 0, malformedMessages: 0 };
  const broken: string[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const { failure, counts } = await simulate(seed, { withLiar: true });
    if (failure) broken.push(`seed ${seed}: ${failure.message}`);
    total.forgedEvents += counts.forgedEvents;
    total.falseClaims += counts.falseClaims;
    total.malformedMessages += counts.malformedMessages;
  }
  process.stdout.write(`${seeds} runs with a lying region: ${JSON.stringify(total)}\n`);
  expect(broken).toEqual([]);
  expect(Math.min(...Object.values(total))).toBeGreaterThan(seeds);
});
