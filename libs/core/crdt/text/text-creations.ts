import { compareDots, sameDot, type Dot } from '../../clocks/dot.js';
import type { Json } from '../../encoding/json.js';
import { hasSeen, type EventStamp } from '../policy.js';
import { decodeDot, encodeDot, storedArray, storedNumber } from '../state-codec.js';

/*
 * The problem: a hook in each region creates the same document. With ids of each region, the merged text
 * would have it three times.
 *
 * The idea: a created text gets its ids from its characters (`decideCreation` in `text.ts`). Equal creations
 * then make the same items, and yjs keeps them once. Unequal ones all stay, one after the other. This file
 * reports them as a conflict, until a write has seen them.
 *
 * Equal creations share their characters. So under update-wins, a delete that has seen one of them empties
 * the text, even if a concurrent one keeps the entity. So does the removal of its map key, without a
 * conflict.
 */

export interface TextCreation {
  readonly dot: Dot;
  /** A hash of the characters. */
  readonly digest: number;
  /**
   * The unequal creations that a write has seen together with this one. A flag would depend on whether a
   * concurrent removal of the other creation arrives before that write.
   */
  readonly met: readonly Dot[];
}

/** @param creations in order of dots */
export function withCreation(
  creations: readonly TextCreation[],
  event: EventStamp,
  digest: number,
): readonly TextCreation[] {
  const added = { dot: event.dot, digest, met: [] };
  return [...unseenCreations(creations, event), added].sort((a, b) => compareDots(a.dot, b.dot));
}

export function unseenCreations(
  creations: readonly TextCreation[],
  event: EventStamp,
): readonly TextCreation[] {
  return creations
    .filter(({ dot }) => !hasSeen(event, dot))
    .map((one) => ({ ...one, met: one.met.filter((dot) => !hasSeen(event, dot)) }));
}

/** Ends the conflict between the creations that a write has seen. */
export function creationsAfterWrite(
  creations: readonly TextCreation[],
  event: EventStamp,
): readonly TextCreation[] {
  if (creations.length < 2) return creations;
  const seen = creations.filter(({ dot }) => hasSeen(event, dot));
  return creations.map((one) =>
    seen.includes(one) ? { ...one, met: [...one.met, ...rivalsOf(one, seen)].sort(compareDots) } : one,
  );
}

/** No side is lost, because the text shows all of them. */
export function creationsInConflict(creations: readonly TextCreation[]): readonly Dot[] {
  return creations.filter((one) => rivalsOf(one, creations).length > 0).map(({ dot }) => dot);
}

/** The creations that have an open conflict with this one. */
function rivalsOf({ digest, met }: TextCreation, creations: readonly TextCreation[]): readonly Dot[] {
  return creations
    .filter((other) => other.digest !== digest && !met.some((dot) => sameDot(dot, other.dot)))
    .map(({ dot }) => dot);
}

export function encodeTextCreation({ dot, digest, met }: TextCreation): Json {
  return [encodeDot(dot), digest, met.map(encodeDot)];
}

export function decodeTextCreation(json: Json): TextCreation {
  const [dot, digest, met] = storedArray(json);
  return { dot: decodeDot(dot), digest: storedNumber(digest), met: storedArray(met).map(decodeDot) };
}
