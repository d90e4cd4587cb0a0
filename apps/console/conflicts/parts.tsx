import type { Conflict } from '@atoll/api/types.js';
import { shorten } from '../format.js';
import { describeSide } from './subjects.js';

/** Before the first answer, or instead of it. */
export function Waiting({ problem }: { readonly problem: string | undefined }) {
  return (
    <div class="wide" aria-busy={problem === undefined}>
      {problem !== undefined && <p role="alert">{problem}</p>}
    </div>
  );
}

interface SidesProps {
  readonly conflict: Conflict;
  readonly isKept: boolean;
  readonly regions: readonly string[];
}

/** The changes that the merge kept, or lost. */
export function Sides({ conflict: { low, high, field }, isKept, regions }: SidesProps) {
  return (
    <>
      {[low, high]
        .filter(({ kept }) => (kept !== false) === isKept)
        .map((side) => {
          const text = shorten(describeSide(side, field));
          return (
            <div key={side.dot} class={`side region-${regions.indexOf(side.region)}`}>
              <b>{side.region}</b> {isKept ? text : <s>{text}</s>}
            </div>
          );
        })}
    </>
  );
}
