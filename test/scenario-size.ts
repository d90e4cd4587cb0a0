import type { TestContext } from 'vitest';

/**
 * Scenarios (`*.scenario.spec.ts`) and property tests (`*.property.spec.ts`) have two sizes. The full size, which
 * `npm run test:scenarios` runs, has larger numbers: more entities, more faults, more runs. Only the full size limits durations:
 * run it on an idle machine.
 */
const isFullSize = process.env.ATOLL_SCENARIOS === 'full';

/** Picks the value for the size that runs. */
export function sized<T>(values: { readonly short: T; readonly full: T }): T {
  return isFullSize ? values.full : values.short;
}

/** The runs of a slow property test. Each test run draws new cases, so the short size finds the same faults over time. */
export function propertyRuns(full: number): number {
  return sized({ short: full / 4, full });
}

/** For a test that has no short size. The summary counts it as skipped. */
export function skipInShortSize(context: Pick<TestContext, 'skip'>): void {
  if (!isFullSize) context.skip('only in the full size: npm run test:scenarios');
}
