import type { Json } from '../../encoding/json.js';
import { hasSeen, type Stamp } from '../policy.js';
import { shownWrites, withWrite, type Write } from '../writes.js';

/*
 * The state of a maximum, a minimum and an ordered status. The greatest value alone is not enough. Suppose
 * that the maximum is 9, and us deletes the entity while eu writes 5. The delete removes only the 9, so the 5
 * must show. The state therefore keeps a lower write beside the greater ones, and a write replaces only
 * values that are not greater (PROTOCOL §4).
 */

export interface RankedWrite<Value> extends Write {
  readonly value: Value;
  /** True if any later write replaces this one, even a lower value. See `greaterValuesMax`. */
  readonly isSpare: boolean;
}

/** Positive if the first value is the greater one. */
export type Ranking<Value> = (a: Value, b: Value) => number;

/**
 * A write below this many greater values is spare. Otherwise each falling value would lengthen the state.
 *
 * Of the writes below all these values, the state keeps only the latest. If a concurrent delete removes the
 * greater values, that write shows instead of the best remaining one.
 */
const greaterValuesMax = 8;

export function greatestValue<Value>(
  writes: readonly RankedWrite<Value>[],
  compare: Ranking<Value>,
): Value | undefined {
  let greatest: Value | undefined;
  for (const { value } of shownWrites(writes))
    if (greatest === undefined || compare(value, greatest) > 0) greatest = value;
  return greatest;
}

/** The `carried` of a new write: whether it is spare. */
export function carriedByValue<Value>(
  writes: readonly RankedWrite<Value>[],
  value: Value,
  compare: Ranking<Value>,
): Json | undefined {
  const greater = shownWrites(writes).filter((write) => compare(write.value, value) > 0);
  return greater.length >= greaterValuesMax ? 'spare' : undefined;
}

export function withValue<Value>(
  writes: readonly RankedWrite<Value>[],
  value: Value,
  { event, carried }: Stamp,
  compare: Ranking<Value>,
): readonly RankedWrite<Value>[] {
  const isKept = (write: RankedWrite<Value>): boolean =>
    !hasSeen(event, write.dot) || (!write.isSpare && compare(write.value, value) > 0);
  return withWrite(writes.filter(isKept), { dot: event.dot, value, isSpare: carried === 'spare' });
}
