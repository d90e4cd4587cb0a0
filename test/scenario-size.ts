/**
 * Tests have two sizes. `npm test` and `.ci/run` run the short size. `npm run test:long` and
 * `npm run test:search` run the full size, which has larger numbers.
 *
 * The gate leaves out a test with `{ tags: 'long' }`.
 */
const isFullSize = process.env.ATOLL_SCENARIOS === 'full';

/** Picks the value for the size that runs. */
export function sized<T>(values: { readonly short: T; readonly full: T }): T {
  return isFullSize ? values.full : values.short;
}

/** Runs assertions that need many cases, such as the one that a rare situation has occurred. */
export function inFullSize(assertions: () => void): void {
  if (isFullSize) assertions();
}

/** The runs of a slow property test. */
export function propertyRuns(full: number): number {
  return sized({ short: full / 4, full });
}
