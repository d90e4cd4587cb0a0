import { runScenario } from './run-scenario.js';
import { drawScenario } from './scenario.js';

/** Yields a line for each violation in these seeds. */
export async function* violationsOfSeeds(first: number, count: number): AsyncGenerator<string> {
  for (let seed = first; seed < first + count; seed += 1)
    for (const violation of (await runScenario(drawScenario(seed))).violations)
      yield `${violation} (npm run sim:client -- --seed ${seed})`;
}
