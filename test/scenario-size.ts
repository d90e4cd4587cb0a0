/**
 * Suites named `*.scenario.spec.ts` have two sizes with the same tests. The full size, which `npm run test:scenarios` runs, only has
 * larger numbers: more entities, more faults, longer runs. Only the full size limits durations: run it on an idle machine.
 */
const isFullSize = process.env.ATOLL_SCENARIOS === 'full';

/** Picks the value for the size that runs. */
export function sized<T>(values: { readonly short: T; readonly full: T }): T {
  return isFullSize ? values.full : values.short;
}
