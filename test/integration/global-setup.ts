import type { TestProject } from 'vitest/node';
import { startStack, type StackDescriptor } from '@atoll/devstack/stack.js';

declare module 'vitest' {
  export interface ProvidedContext {
    /** The shared development stack: the regions us, eu and ap, links without delay. */
    readonly devStack: StackDescriptor;
  }
}

/** Tests kill Postgres, but not the machine: the cache of the file system keeps each commit. */
const postgresSettings = { fsync: 'off' };

/** Starts the shared stack once per vitest project. Returns a function that stops it. */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const stack = await startStack({ portBase: 0, latency: 'none', handleSignals: true, postgresSettings });
  project.provide('devStack', stack.descriptor);
  return () => stack.stop();
}
