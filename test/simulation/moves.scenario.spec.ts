import { expect, it } from 'vitest';
import { sized } from '../scenario-size.js';
import { simulateMoves } from './world/type-move-run.js';

const seeds = sized({ short: 12, full: 100 });

it('INV-11: loses, repeats or hides no acknowledged change while a type moves between strong and eventual', async () => {
  const total = {
    acknowledged: 0,
    strongReads: 0,
    rejectedByMove: 0,
    becameStrong: 0,
    aborted: 0,
    becameEventual: 0,
  };
  const broken: string[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const { failure, ...result } = await simulateMoves(seed);
    if (failure) broken.push(`seed ${seed}: ${failure.message}`);
    for (const key of Object.keys(total) as (keyof typeof total)[]) total[key] += result[key];
  }
  process.stdout.write(`${seeds} runs with type moves: ${JSON.stringify(total)}\n`);
  expect(broken).toEqual([]);
  expect(Math.min(...Object.values(total)), JSON.stringify(total)).toBeGreaterThan(0);
});
