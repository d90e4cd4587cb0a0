import { compareDots, sameDot, sameRegion, type Actor, type Dot } from '../../clocks/dot.js';
import { includes } from '../../clocks/version-vector.js';
import type { Json, JsonObject } from '../../encoding/json.js';
import type { StampedChange } from '../policy.js';
import { decodeDot, encodeDot, storedArray, storedObject, storedString } from '../state-codec.js';
import type { BoundedCounterChange, RevocationAction } from './counter-change.js';

/**
 * Revocation moves the escrow of a region that is silent or lost, the *holder*, to a *successor* (PROTOCOL §8, ADR 0012).
 * Events name the holder by the actor that it had at that time. All steps are events:
 *
 *     successor: propose ──► other regions: vote ──► successor: revoke
 *                                                └─► successor: withdraw
 *
 * Events of the holder that are concurrent with the revocation are discarded in every region, also in the holder's own. None
 * of them was acknowledged (INV-9):
 *
 * - With a lease, a majority stores a change before it is acknowledged, and the successor applies everything that a majority
 *   stores before it revokes (`libs/engine/escrow/escrow-revocation.ts`).
 * - An operator revokes only the escrow of a removed region. The successor has applied all events that are left of it.
 */
export interface PendingRevocation {
  /** The event that proposed the revocation. Its actor is the successor. */
  readonly proposal: Dot;
  readonly holder: Actor;
  /** True if an operator stated that the holder's database is destroyed. */
  readonly isHolderLost: boolean;
  /** The actors that agreed, including the successor; sorted. */
  readonly voters: readonly Actor[];
}

export interface CompletedRevocation {
  readonly holder: Actor;
  /** The event that revoked the escrow. */
  readonly dot: Dot;
}

/** The revocations of a counter since its last delete. All lists are in order of dots. */
export interface Revocations {
  readonly pending: readonly PendingRevocation[];
  readonly completed: readonly CompletedRevocation[];
  /** The events that completed revocations have discarded. */
  readonly discarded: readonly Dot[];
}

export const noRevocations: Revocations = { pending: [], completed: [], discarded: [] };

export function isEmpty({ pending, completed, discarded }: Revocations): boolean {
  return pending.length + completed.length + discarded.length === 0;
}

/** Applies a step of a revocation, except for the transfer of balances. */
export function applyRevocationAction(
  revocations: Revocations,
  action: RevocationAction,
  dot: Dot,
): Revocations {
  const { pending, completed } = revocations;
  switch (action.kind) {
    case 'propose': {
      const { holder, isHolderLost } = action;
      const added = { proposal: dot, holder, isHolderLost, voters: [dot.actor] };
      return {
        ...revocations,
        pending: [...pending, added].sort((a, b) => compareDots(a.proposal, b.proposal)),
      };
    }
    case 'vote': {
      const withVote = pending.map((one) =>
        sameDot(one.proposal, action.proposal) && !one.voters.includes(dot.actor)
          ? { ...one, voters: [...one.voters, dot.actor].sort() }
          : one,
      );
      return { ...revocations, pending: withVote };
    }
    case 'withdraw':
      return { ...revocations, pending: pending.filter((one) => !sameDot(one.proposal, action.proposal)) };
    case 'revoke': {
      const { holder } = action;
      // The holder can no longer be a successor itself.
      const remaining = pending.filter(
        ({ proposal }) => !sameDot(proposal, action.proposal) && !sameRegion(proposal.actor, holder),
      );
      const withThis = [...completed, { holder, dot }].sort((a, b) => compareDots(a.dot, b.dot));
      return { ...revocations, pending: remaining, completed: withThis };
    }
  }
}

export function addDiscarded(revocations: Revocations, dot: Dot): Revocations {
  if (revocations.discarded.some((one) => sameDot(one, dot))) return revocations;
  return { ...revocations, discarded: [...revocations.discarded, dot].sort(compareDots) };
}

/** The actors that voted to revoke the escrow of a region. Its lease cannot rely on their regions. */
export function votersAgainst({ pending }: Revocations, holder: Actor): readonly Actor[] {
  return pending.filter((one) => sameRegion(one.holder, holder)).flatMap(({ voters }) => voters);
}

/**
 * True if a region may vote for a revocation, or propose it. It supports one at a time: two majorities overlap, so two
 * successors can never both get the same escrow. Exception: while it supports a successor, it may vote to revoke the escrow
 * of that successor, because this also ends the successor's own revocations.
 */
export function mayVote(
  { pending }: Revocations,
  actor: Actor,
  wanted: { readonly successor: Actor; readonly holder: Actor; readonly proposal?: Dot },
): boolean {
  if (sameRegion(actor, wanted.holder) || sameRegion(wanted.successor, wanted.holder)) return false;
  return pending.every(({ proposal, holder, voters }) => {
    const hasVoted = voters.some((one) => sameRegion(one, actor));
    if (!hasVoted || (wanted.proposal && sameDot(proposal, wanted.proposal))) return true;
    return sameRegion(proposal.actor, wanted.holder) && !sameRegion(holder, wanted.successor);
  });
}

export function encodeRevocations({ pending, completed, discarded }: Revocations): JsonObject {
  return {
    completed: completed.map(({ holder, dot }) => [holder, encodeDot(dot)]),
    discarded: discarded.map(encodeDot),
    pending: pending.map(({ proposal, holder, isHolderLost, voters }) => [
      encodeDot(proposal),
      holder,
      isHolderLost,
      voters,
    ]),
  };
}

export function decodeRevocations(json: Json): Revocations {
  const stored = storedObject(json);
  return {
    discarded: storedArray(stored.discarded).map(decodeDot),
    pending: storedArray(stored.pending).map((one) => {
      const [proposal, holder, isHolderLost, voters] = storedArray(one);
      return {
        proposal: decodeDot(proposal),
        holder: storedString(holder),
        isHolderLost: isHolderLost === true,
        voters: storedArray(voters).map(storedString),
      };
    }),
    completed: storedArray(stored.completed).map((one) => {
      const [holder, dot] = storedArray(one);
      return { holder: storedString(holder), dot: decodeDot(dot) };
    }),
  };
}

type Change = StampedChange<BoundedCounterChange>;

/**
 * Of a retried command only the canonical attempt is compared with a revocation. That attempt spends the holder's escrow, whatever
 * the other attempts have seen, and whichever of them the successor has seen.
 */
type CanonicalAttempt = Pick<Change['event'], 'dot' | 'context'>;

interface Revocation {
  readonly change: Change;
  /** True for a change of the holder that is concurrent with the revocation. */
  readonly discards: (other: Change) => boolean;
}

/**
 * Finds the changes in a log that revocations discard. A revocation can itself be discarded; then it discards nothing.
 *
 * Revocations that discard each other in a cycle are impossible while regions respect leases and votes. If there is a cycle
 * nevertheless, the one with the least dot is applied first, so that all regions agree.
 */
export function findDiscarded(log: readonly Change[]): ReadonlySet<Change> {
  const revocations = log.flatMap((change): readonly Revocation[] => {
    const { action } = change.change;
    if (action.kind !== 'revoke') return [];
    const completed = [{ holder: action.holder, dot: change.dot }];
    const discards = ({ event }: Change): boolean =>
      isDiscarded(completed, event) && !includes(change.event.context, event.dot);
    return [{ change, discards }];
  });
  if (revocations.length === 0) return noChanges;
  const effective = effectiveRevocations(revocations);
  const isDiscardedByAny = (one: Change): boolean =>
    one.change.action.kind === 'revoke'
      ? !effective.some(({ change }) => change === one)
      : effective.some(({ discards }) => discards(one));
  return new Set(log.filter((one) => one.isEffective && isDiscardedByAny(one)));
}

const noChanges: ReadonlySet<Change> = new Set();

function effectiveRevocations(revocations: readonly Revocation[]): readonly Revocation[] {
  let remaining = [...revocations].sort((a, b) => compareDots(a.change.dot, b.change.dot));
  const effective: Revocation[] = [];
  while (remaining.length > 0) {
    const undisputed = remaining.filter((one) => !remaining.some((other) => other.discards(one.change)));
    const chosen = undisputed.length > 0 ? undisputed : remaining.slice(0, 1);
    effective.push(...chosen);
    remaining = remaining.filter(
      (one) => !chosen.includes(one) && !chosen.some(({ discards }) => discards(one.change)),
    );
  }
  return effective;
}

/** True if a new event is discarded by a completed revocation. No revocation in the state can have seen the new event. */
export function isDiscarded(
  completed: readonly CompletedRevocation[],
  { dot, context }: CanonicalAttempt,
): boolean {
  return completed.some((one) => sameRegion(one.holder, dot.actor) && !includes(context, one.dot));
}
