import { simulate, swarmOf, type SimulationResult } from './world/simulation.js';
import { features, type Feature } from './world/swarm.js';

/** What several runs have covered. */
export interface SeedsReport {
  /** One line for each run that violated an invariant. */
  readonly failures: readonly string[];
  /** In how many runs each situation occurred. */
  readonly runsWith: ReadonlyMap<string, number>;
  /** Patches of large rows that the databases have checked, in all runs. */
  readonly checkedPatches: number;
  /** The two features that have shared the fewest runs. */
  readonly rarestPair: { readonly features: readonly [Feature, Feature]; readonly runs: number };
}

/** Returns `count` seeds from `first` on. Skips the seeds whose runs do not have all `wanted` features. */
export function seedsFrom(first: number, count: number, wanted: readonly Feature[] = []): readonly number[] {
  const seeds: number[] = [];
  for (let seed = first; seeds.length < count; seed += 1)
    if (wanted.every((feature) => swarmOf(seed).has(feature))) seeds.push(seed);
  return seeds;
}

/** Runs the seeds one after another. */
export async function runSeeds(
  seeds: readonly number[],
  onResult: (seed: number, result: SimulationResult) => void = () => undefined,
): Promise<SeedsReport> {
  const failures: string[] = [];
  const runsWith = new Map<string, number>();
  const drawn: (readonly Feature[])[] = [];
  let checkedPatches = 0;
  for (const seed of seeds) {
    const result = await (seeds.length > 1 ? withoutStacks(() => simulate(seed)) : simulate(seed));
    onResult(seed, result);
    if (result.failure)
      failures.push(`seed ${seed}: ${result.failure.message} (npm run sim -- --seed ${seed})`);
    for (const [name, times] of result.counts)
      if (times > 0) runsWith.set(name, (runsWith.get(name) ?? 0) + 1);
    checkedPatches += result.counts.get('patch checked') ?? 0;
    drawn.push(result.swarm.features);
  }
  const pairs = features.flatMap((one, at) =>
    features.slice(at + 1).map((other) => ({
      features: [one, other] as const,
      runs: drawn.filter((all) => all.includes(one) && all.includes(other)).length,
    })),
  );
  return {
    failures,
    runsWith,
    checkedPatches,
    rarestPair: pairs.reduce((a, b) => (b.runs < a.runs ? b : a)),
  };
}

/** Stack traces of rejected commands take 8% of the run time. */
async function withoutStacks<T>(run: () => Promise<T>): Promise<T> {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return await run();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}
