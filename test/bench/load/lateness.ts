import type { LoadResult } from './generator.js';

/** A generator that is later than this at p99 measures its own delay. */
const lateMillisMax = 5;

/** Reasons why slices are invalid. @param slices by contender */
export function lateGenerators(
  slices: Readonly<Record<string, readonly Pick<LoadResult, 'lateMillis'>[]>>,
): readonly string[] {
  return Object.entries(slices).flatMap(([contender, all]) => {
    const worst = Math.max(...all.map(({ lateMillis }) => lateMillis.p99));
    if (worst <= lateMillisMax) return [];
    return [
      `the load generator of ${contender} was ${worst.toFixed(1)} ms late at p99 (at most ${lateMillisMax} ms)`,
    ];
  });
}
