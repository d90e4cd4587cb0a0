import { existsSync, globSync, realpathSync } from 'node:fs';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Command } from 'commander';
import { exitCodes, usage } from '../terminal/exit.js';
import { withProgress, type Progress } from '../terminal/progress.js';
import type { Invocation } from '../commands/invocation.js';

/** The result of `drill(…)` in the package testing. That package depends on this package. */
interface Drill {
  readonly name: string;
  run(run: {
    readonly reports: string;
    readonly say: (line: string) => void;
    readonly show: <Result>(describe: () => Progress, work: () => Promise<Result>) => Promise<Result>;
  }): Promise<DrillReport>;
}

interface DrillReport {
  readonly name: string;
  readonly passed: boolean;
  readonly failures: readonly string[];
}

export function addDrillCommands(cli: Command, invocation: Invocation): void {
  cli
    .command('drill')
    .description('rehearse the loss of a region')
    .command('run')
    .description('run drills on local or deployed regions; exits with 1 if a result is above its limit')
    .argument(
      '<files...>',
      'modules whose default export is `drill(…)` or `drillDeployed(…)` of @atoll/testing',
    )
    .option('--reports <directory>', 'where to write the reports', 'drill-reports')
    .action((files: readonly string[], { reports }: { readonly reports: string }) =>
      invocation.run(async (output) => {
        // Wrong files are reported before anything is started.
        const drills: Drill[] = [];
        for (const file of files.flatMap(expandGlob)) drills.push(await loadDrill(file));
        const results: DrillReport[] = [];
        for (const drill of drills) {
          const report = await drill.run({
            reports,
            say: (line) => output.hint(line),
            show: (describe, work) => withProgress(output, describe, work),
          });
          for (const failure of report.failures) output.hint(`FAILED: ${failure}`);
          if (report.passed) output.say('passed');
          results.push(report);
        }
        output.answer(results, () => {
          if (results.length === 1) return;
          const failed = results.filter(({ passed }) => !passed).map(({ name }) => name);
          output.say(`${results.length - failed.length} of ${results.length} drills passed`);
          if (failed.length > 0) output.say(`failed: ${failed.join(', ')}`);
        });
        return results.every(({ passed }) => passed) ? exitCodes.ok : exitCodes.failedCheck;
      }),
    );
}

/** The shells of Windows pass `drills/*.ts` on unchanged. */
function expandGlob(file: string): readonly string[] {
  const matches = existsSync(file) ? [] : globSync(file).sort();
  return matches.length === 0 ? [file] : matches;
}

async function loadDrill(file: string): Promise<Drill> {
  const path = resolve(file);
  if (!existsSync(path)) throw usage(`the drill ${file} does not exist`);
  let module: { readonly default?: Partial<Drill> };
  try {
    module = (await import(pathToFileURL(path).href)) as typeof module;
  } catch (error) {
    const { describeCause } = await import('../dev/schema.js');
    throw usage(`the drill ${file} does not load: ${describeCause(error, [realpathSync(path)])}`);
  }
  const { name, run } = module.default ?? {};
  if (typeof name !== 'string' || typeof run !== 'function') {
    throw usage(`${file} is not a drill: write \`export default drill('…', { … })\` with @atoll/testing`);
  }
  return { name, run };
}
