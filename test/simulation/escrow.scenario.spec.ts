import { expect, it } from 'vitest';
import { sized } from '../scenario-size.js';
import { simulateEscrow } from './world/escrow-run.js';

const seeds = sized({ short: 10, full: 100 });

it('INV-12: never spends revoked escrow twice and never discards an acknowledged change', async () => {
  const total = { acknowledged: 0, discarded: 0, revoked: 0, lapsed: 0 };
  const broken: string[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const { failure, ...result } = await simulateEscrow(seed);
    if (failure) broken.push(`seed ${seed}: ${failure.message}`);
    for (const key of Object.keys(total) as (keyof typeof total)[]) total[key] += result[key];
  }
  process.stdout.write(`${seeds} escrow runs: ${JSON.stringify(total)}\n`);
  expect(broken).toEqual([]);
  const { acknowledged, revoked, lapsed } = total;
  expect(Math.min(acknowledged, revoked, lapsed), JSON.stringify(total)).toBeGreaterThan(0);
});
