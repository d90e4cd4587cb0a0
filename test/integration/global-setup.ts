import type { TestProject } from 'vitest/node';
import { startStack } from '@atoll/devstack/stack.js';
import type {} from './shared-stack.js';

/** Tests kill Postgres, but not the machine: the cache of the file system keeps each commit. */
const postgresSettings = { fsync: 'off' };

/** Starts the shared stack once per vitest project. Returns a function that stops it. */
export default async function setup(project: TestProject): Promise<() => Promise<unknown>> {
  const stack = await startStack({
    portBase: 0,
    latency: 'none',
    handleSignals: true,
    postgresSettings,
  });
  project.provide('devStack', stack.descriptor);
  return () => stack.stop();
}
