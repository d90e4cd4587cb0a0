import { compareDots, sameDot, type Dot } from '../../clocks/dot.js';
import type { Json } from '../../encoding/json.js';
import { addExactly, type ExactSum } from '../exact-sum.js';
import { hasSeen, type EventStamp, type FieldConflict } from '../policy.js';
import { decodeDot, encodeDot, storedArray, storedNumber, storedString } from '../state-codec.js';

/*
 * The units with which a bounded counter was created.
 *
 * The problem: a hook in each region creates the seats of a concert with 40 units. These must not add up to
 * 120. But a region cannot wait for the other creations, because it has to sell during a network partition.
 *
 * The idea: every creation divides its units among the same regions in the same way, and a region has the
 * greatest share that any creation gives it. A share only rises, so the region can sell it at once.
 *
 *                          ap    eu    us
 *     us creates 40        14    13    13
 *     eu creates 60        20    20    20
 *     merged               20    20    20      60 units, and a conflict
 *
 * `lifecycle/sharing.ts` makes concurrent creations divide among the same regions. Where it cannot, the
 * shares add up to more than any creation has stated. That is a conflict too.
 */

export interface Creation {
  readonly dot: Dot;
  readonly by: number;
  /** Sorted. */
  readonly regions: readonly string[];
  /** A later write has seen its conflict, and has recorded it. */
  readonly isMet: boolean;
}

/** @param creations in order of dots. A further increment of the same event replaces its creation */
export function withCreation(creations: readonly Creation[], added: Creation): readonly Creation[] {
  const others = creations.filter(({ dot }) => !sameDot(dot, added.dot));
  return [...others, added].sort((a, b) => compareDots(a.dot, b.dot));
}

export function shareOf(creations: readonly Creation[], region: string): number {
  let share = 0;
  for (const { by, regions } of creations) {
    const at = regions.indexOf(region);
    if (at >= 0) share = Math.max(share, Math.floor(by / regions.length) + Number(at < by % regions.length));
  }
  return share;
}

export function regionsWithShare(creations: readonly Creation[]): readonly string[] {
  return [...new Set(creations.flatMap(({ regions }) => regions))];
}

/** The sum of all shares. */
export function createdUnits(creations: readonly Creation[]): ExactSum {
  if (creations.length <= 1) return creations[0]?.by ?? 0;
  return regionsWithShare(creations).reduce<ExactSum>(
    (sum, region) => addExactly(sum, shareOf(creations, region)),
    0,
  );
}

function areInConflict(creations: readonly Creation[]): boolean {
  const units = createdUnits(creations);
  return creations.some(({ by }) => by !== units);
}

/** The first of the greatest creations is kept, with each creation that states the merged number. */
export function conflictsOfCreations(creations: readonly Creation[]): readonly FieldConflict[] {
  if (creations.every(({ isMet }) => isMet) || !areInConflict(creations)) return [];
  const units = createdUnits(creations);
  const greatest = creations.reduce((a, b) => (b.by > a.by ? b : a));
  const dotsWhere = (isKept: boolean): readonly Dot[] =>
    creations.flatMap((one) => ((one === greatest || one.by === units) === isKept ? one.dot : []));
  return [{ path: [], kept: dotsWhere(true), lost: dotsWhere(false) }];
}

/** Ends the conflict that a write has seen. The creations stay, because they have the shares. */
export function afterWrite(creations: readonly Creation[], event: EventStamp): readonly Creation[] {
  if (creations.length < 2) return creations;
  const seen = creations.filter(({ dot }) => hasSeen(event, dot));
  if (!areInConflict(seen)) return creations;
  return creations.map((one) => (seen.includes(one) ? { ...one, isMet: true } : one));
}

export function encodeCreation({ dot, by, regions, isMet }: Creation): Json {
  return [encodeDot(dot), by, regions, isMet];
}

export function decodeCreation(json: Json): Creation {
  const [dot, by, regions, isMet] = storedArray(json);
  return {
    dot: decodeDot(dot),
    by: storedNumber(by),
    regions: storedArray(regions).map(storedString),
    isMet: isMet === true,
  };
}
