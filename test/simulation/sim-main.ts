import { parseArgs } from 'node:util';
import { runSeeds, seedsFrom } from './seeds.js';
import { features } from './world/swarm.js';

const usage = 'usage: npm run sim -- [--seed N] [--seeds COUNT] [--with FEATURE]... [--quiet]\n';

/** Undefined if the arguments are invalid. */
function parseOptions(): { readonly seeds: readonly number[]; readonly quiet: boolean } | undefined {
  try {
    const { values } = parseArgs({
      options: {
        seed: { type: 'string', default: '1' },
        seeds: { type: 'string', default: '1' },
        with: { type: 'string', multiple: true, default: [] },
        quiet: { type: 'boolean', default: false },
      },
    });
    const [first, count] = [Number(values.seed), Number(values.seeds)];
    const isRange = Number.isSafeInteger(first) && Number.isSafeInteger(count) && count >= 1;
    const wanted = values.with.flatMap((given) => features.find((name) => name === given) ?? []);
    if (!isRange || wanted.length < values.with.length) return undefined;
    return { seeds: seedsFrom(first, count, wanted), quiet: values.quiet };
  } catch {
    return undefined;
  }
}

/** Prints the trace of one run, or a line per seed. @returns the number of runs that violated an invariant */
async function run({ seeds, quiet }: NonNullable<ReturnType<typeof parseOptions>>): Promise<number> {
  const count = seeds.length;
  const print = (line: string): void => void process.stdout.write(`${line}\n`);
  const { failures, runsWith, checkedPatches, rarestPair } = await runSeeds(
    seeds,
    (seed, { swarm, trace, hash, failure }) => {
      if (count === 1 && !quiet) print(trace.join('\n'));
      const shape = `${swarm.regions.length} regions, ${swarm.shards} shards`;
      print(`seed ${seed}  ${hash.slice(0, 8)}  ${shape}: ${swarm.features.join(' ')}`);
      if (failure)
        print(`  FAILED: ${failure.stack ?? failure.message}\n  reproduce: npm run sim -- --seed ${seed}`);
    },
  );
  if (count > 1) {
    print(
      `runs with each situation: ${[...runsWith]
        .sort()
        .map(([name, runs]) => `${name} ${runs}`)
        .join(', ')}`,
    );
    print(`any two features shared at least ${rarestPair.runs} runs (${rarestPair.features.join(' and ')})`);
    print(
      `${checkedPatches} patches of large rows were checked in ${runsWith.get('patch checked') ?? 0} runs`,
    );
    for (const failure of failures) print(`FAILED ${failure}`);
    print(`${count - failures.length} of ${count} seeds hold`);
  }
  return failures.length;
}

/** `npm run sim`. Exits with 1 if an invariant was violated. */
const options = parseOptions();
if (options === undefined) {
  process.stderr.write(usage);
  process.exitCode = 2;
} else if ((await run(options)) > 0) {
  process.exitCode = 1;
}
