import type { TestProject } from 'vitest/node';
import { startStack } from '@atoll/devstack/stack.js';
import type {} from './shared-stack.js';

/** Tests kill Postgres, but not the machine: the cache of the file system keeps each commit. */
const postgresSettings = { fsync: 'off' };

/** The regions of an integration test use the ports and links of their stack, so each worker needs a stack. */
function countStacks({ name, config, vitest }: TestProject): number {
  if (name !== 'integration-light') return 1;
  // In watch mode, a later run can have more files.
  return Math.min(config.maxWorkers, vitest.config.watch ? Infinity : vitest.state.getPaths().length);
}

/** Starts the shared stacks once per vitest project. Returns a function that stops them. */
export default async function setup(project: TestProject): Promise<() => Promise<unknown>> {
  const start = () => startStack({ portBase: 0, latency: 'none', handleSignals: true, postgresSettings });
  const stacks = await Promise.all(Array.from({ length: countStacks(project) }, start));
  project.provide(
    'devStacks',
    stacks.map(({ descriptor }) => descriptor),
  );
  return () => Promise.all(stacks.map((stack) => stack.stop()));
}
