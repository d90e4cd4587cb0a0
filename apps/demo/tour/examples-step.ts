import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { cutAll, healAll } from '@atoll/devstack/links.js';
import type { Workload } from '../workload/workload.js';
import type { Output } from '@atoll/cli/terminal/output.js';
import { examples } from '../examples/examples.js';
import { runExamples, type ExampleResult } from '../examples/run-examples.js';

export interface ExamplesStep {
  readonly workload: Workload;
  readonly stack: RunningStack;
  readonly run: string;
  readonly output: Output;
  readonly converge: () => Promise<void>;
}

/** Runs the examples, and prints each as a table. */
export async function runExamplesStep(step: ExamplesStep): Promise<readonly ExampleResult[]> {
  const { workload, stack, run, output, converge } = step;
  output.say(
    '   Each example writes to one entity while all links are cut. Its table shows what each region reads',
  );
  output.say(
    '   during the partition, when the links are healed, and in some examples after one more write.',
  );
  const results = await runExamples(
    {
      workload,
      runId: run,
      converge,
      regions: stack.regions.map(({ region }) => region),
      async cutLinks() {
        await cutAll(stack);
        workload.recorder.fault('cut', 'every link', 'both ways');
      },
      async healLinks() {
        await healAll(stack);
        workload.recorder.fault('heal', 'every link', 'both ways');
      },
    },
    examples,
  );
  for (const { name, summary, table, expectations } of results) {
    output.say(`\n   ${name}: ${summary}`);
    output.table(table, '     ');
    for (const { what, holds } of expectations) if (!holds) output.say(`     FAILED: ${what}`);
  }
  output.say();
  return results;
}
