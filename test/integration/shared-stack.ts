import { inject } from 'vitest';
import type { StackDescriptor } from '@atoll/devstack/stack.js';

declare module 'vitest' {
  export interface ProvidedContext {
    readonly devStacks: readonly StackDescriptor[];
  }
}

/** The development stack that `global-setup.ts` has started for this worker: the regions us, eu and ap, links without delay. */
export function sharedStack(): StackDescriptor {
  const stacks = inject('devStacks');
  return stacks[Number(process.env.VITEST_POOL_ID) % stacks.length]!;
}
