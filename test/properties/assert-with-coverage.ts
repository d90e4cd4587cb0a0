import * as fc from 'fast-check';
import { expect } from 'vitest';
import { inFullSize, sized } from '../scenario-size.js';
import { seed } from '../search.js';

/** The short size does not require the situations. */
const roundsMax = sized({ short: 1, full: 4 });

interface Coverage<Situation extends string> {
  /** How often the cases have met each situation. The property updates these counts. */
  readonly met: Readonly<Record<Situation, number>>;
  /** Each count must exceed this number, or its own. */
  readonly above: number | Readonly<Record<NoInfer<Situation>, number>>;
}

/**
 * `fc.assert` for a property that proves something only if its cases meet rare situations. One round of
 * `numRuns` cases can meet too few by chance, so further rounds add cases, as QuickCheck's `checkCoverage`
 * does. A counterexample fails at once. Only the full size requires the situations.
 */
export async function assertWithCoverage<Values, Situation extends string>(
  property: fc.Property<Values>,
  { met, above, ...parameters }: fc.Parameters<Values> & Coverage<Situation>,
): Promise<void> {
  const tooRare = (): Situation[] =>
    (Object.keys(met) as Situation[]).filter(
      (situation) => met[situation] <= (typeof above === 'number' ? above : above[situation]),
    );
  for (let round = 0; round < roundsMax; round += 1) {
    await fc.assert(property, { seed: seed + round, ...parameters });
    if (tooRare().length === 0) return;
  }
  inFullSize(() =>
    expect.fail(`the generated cases rarely meet ${tooRare().join(', ')}: ${JSON.stringify(met)}`),
  );
}
