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

/** Repeats slices whose generator was late, at most `repeatsMax` times in a benchmark. */
export class SliceRepeater {
  repeats = 0;

  constructor(private readonly repeatsMax: number) {}

  /** @returns the slice with the least late generator */
  async measure<Slice extends Pick<LoadResult, 'lateMillis'>>(work: () => Promise<Slice>): Promise<Slice> {
    let best = await work();
    while (best.lateMillis.p99 > lateMillisMax && this.repeats < this.repeatsMax) {
      this.repeats += 1;
      const slice = await work();
      if (slice.lateMillis.p99 < best.lateMillis.p99) best = slice;
    }
    return best;
  }

  /** For the notes of the result. */
  describe(): string {
    return `${this.repeats} of at most ${this.repeatsMax} slices were repeated because their load generator was late`;
  }
}
