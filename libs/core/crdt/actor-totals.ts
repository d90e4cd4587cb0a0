import type { Actor, Dot } from '../clocks/dot.js';
import { copyMap } from '../encoding/collections.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { needsRebuild, type NeedsRebuild } from './policy.js';
import { storedArray, storedNumber, storedObject } from './state-codec.js';

/** The combined contributions of one actor, and the seqs of the first and the last one. */
interface ActorTotal<Total> {
  readonly total: Total;
  readonly first: number;
  readonly last: number;
}

/**
 * One total per actor, like the state of a PN-counter (PROTOCOL §4). This suffices while each removal covers all of an
 * actor's contributions or none. A removal that covers only the first ones needs a rebuild from the log.
 */
export type ActorTotals<Total> = ReadonlyMap<Actor, ActorTotal<Total>>;

export interface Contribution<Total> {
  readonly dot: Dot;
  readonly amount: Total;
}

export function addContribution<Total>(
  totals: ActorTotals<Total>,
  { dot: { actor, seq }, amount }: Contribution<Total>,
  combine: (a: Total, b: Total) => Total,
): ActorTotals<Total> {
  const known = totals.get(actor);
  const entry = known
    ? {
        total: combine(known.total, amount),
        first: Math.min(known.first, seq),
        last: Math.max(known.last, seq),
      }
    : { total: amount, first: seq, last: seq };
  return copyMap(totals).set(actor, entry);
}

/** A removal covers a prefix of an actor's contributions, so checking the first and the last one is enough. */
export function removeFromTotals<Total>(
  totals: ActorTotals<Total>,
  isRemoved: (dot: Dot) => boolean,
): ActorTotals<Total> | NeedsRebuild {
  const left = new Map<Actor, ActorTotal<Total>>();
  for (const [actor, entry] of totals) {
    if (isRemoved({ actor, seq: entry.last })) continue;
    if (entry.first !== entry.last && isRemoved({ actor, seq: entry.first })) return needsRebuild;
    left.set(actor, entry);
  }
  return left.size === totals.size ? totals : left;
}

export function encodeTotals<Total>(
  totals: ActorTotals<Total>,
  encodeTotal: (total: Total) => Json,
): JsonObject {
  // Sorted keys make `canonicalText` faster.
  return Object.fromEntries(
    [...totals]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([actor, { total, first, last }]) => [actor, [encodeTotal(total), first, last]]),
  );
}

export function decodeTotals<Total>(json: Json, decodeTotal: (json: Json) => Total): ActorTotals<Total> {
  const totals = new Map<Actor, ActorTotal<Total>>();
  for (const [actor, entry] of Object.entries(storedObject(json))) {
    const [total, first, last] = storedArray(entry);
    totals.set(actor, {
      total: decodeTotal(total as Json),
      first: storedNumber(first),
      last: storedNumber(last),
    });
  }
  return totals;
}
