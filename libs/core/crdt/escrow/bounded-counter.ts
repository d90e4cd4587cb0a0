import { regionOf, sameRegion, type Actor, type Dot } from '../../clocks/dot.js';
import { includes, type VersionVector } from '../../clocks/version-vector.js';
import { assert } from '../../encoding/assert.js';
import type { Json, JsonObject } from '../../encoding/json.js';
import { comparePrecedence } from '../attempts.js';
import { addExactly, toNearestNumber } from '../exact-sum.js';
import type { Attempt, EventStamp, MergePolicy } from '../policy.js';
import {
  readCounterChange,
  writeCounterChange,
  type BoundedCounterChange,
  type CounterAction,
  type EscrowSide,
} from './counter-change.js';
import { decideCounterOperation } from './counter-decide.js';
import { afterWrite, conflictsOfCreations, withCreation } from './creations.js';
import {
  addClaim,
  addReservation,
  addUnstableCredit,
  balancesByRegion,
  credit,
  decodeEscrow,
  emptyEscrow,
  encodeEscrow,
  takeReservation,
  totalOf,
  usableBalanceOf,
  withoutUnstableCredit,
  type CounterBounds,
  type Escrow,
  type InitialEscrow,
  type Posting,
} from './escrow.js';

/** A bounded counter with its options, which the engine needs to move escrow between regions. */
export interface BoundedCounterPolicy extends MergePolicy<Escrow, BoundedCounterChange> {
  readonly bounds: CounterBounds;
  readonly initialEscrow: InitialEscrow;
}

/**
 * The operations that clients cannot send. A region executes `claim` and `expire` by itself, `grant` at the
 * request of another region, and `revoke` at the request of an operator.
 */
export const internalOperations: ReadonlySet<string> = new Set(['claim', 'expire', 'grant', 'revoke']);

/**
 * A counter that stays within its bounds in every region at any time (INV-12).
 *
 * The distance of the value to its bounds is divided among the regions as escrow. A region spends its own
 * escrow without asking others, and transfers escrow by events.
 *
 * - A retried command may turn out to be a duplicate. The escrow it created then disappears, so such escrow
 *   is not used before the event is stable, when all attempts are known (PROTOCOL §5).
 * - Concurrent creations do not add up (`creations.ts`).
 * - A delete of the entity resets the counter. It can be used again once the delete is stable (§11).
 * - A strong type has no escrow: its leader uses the sum of all accounts, and waits for no stability.
 *
 * Source: Balegas et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric Invariants",
 * 2015, arXiv:1503.09052; after O'Neil, "The Escrow Transactional Method", 1986.
 */
export function boundedCounter(bounds: CounterBounds): BoundedCounterPolicy {
  const { min, max } = bounds;
  assert(max === undefined || max > min, 'the maximum of a bounded counter must be above its minimum');
  const hasMaximum = max !== undefined;
  const firstValue = Math.min(Math.max(0, min), max ?? Infinity);
  const initial: InitialEscrow = {
    spend: firstValue - min,
    increment: max === undefined ? 0 : max - firstValue,
  };

  function show(escrow: Escrow, details: JsonObject): Json {
    const value = toNearestNumber(addExactly(totalOf(escrow, initial, 'spend'), min));
    const reserved = escrow.reservations.reduce((sum, { by }) => sum + by, 0);
    return { value, ...details, ...(reserved > 0 && { reserved }) };
  }

  return {
    name: 'bounded-counter',
    code: `bounded(${min},${max ?? ''})`,
    description: { name: 'bounded-counter', min, max: max ?? null },
    replacesObserved: false,
    alwaysLosesToDeletes: true,
    internalOperations,
    bounds,
    initialEscrow: initial,

    initial: () => emptyEscrow,
    decide: (escrow, operation, stamp) =>
      decideCounterOperation({ escrow, initial, bounds }, operation, stamp),
    readChange: readCounterChange,
    writeChange: writeCounterChange,

    evolve: (escrow, { change, event }) => applyChange(escrow, change, event, hasMaximum),
    link: (escrow, attempts) => takeBackDuplicate(escrow, attempts, hasMaximum),
    remove: () => emptyEscrow,
    showsWrite: () => false,
    scopeOf: () => ({ path: [], removes: 'nothing' }),
    onlyRemoves: (change) => endsSale(change) || isBookkeeping(change),
    isBookkeeping,

    // Every operation moves units.
    isNoop: () => false,
    conflictsAt: ({ creations }) => conflictsOfCreations(creations),
    leavesConflictOpen: isBookkeeping,

    value(escrow) {
      const balances = [...balancesByRegion(escrow, initial, 'spend')].map(
        ([region, balance]): [string, Json] => [region, toNearestNumber(balance)],
      );
      return show(escrow, { escrow: Object.fromEntries(balances) });
    },
    localValue: (escrow, { actor, isStable, isStrong }) =>
      show(escrow, {
        escrowHere: isStrong
          ? Number(totalOf(escrow, initial, 'spend'))
          : usableBalanceOf(escrow, initial, { region: regionOf(actor), side: 'spend', isStable }),
      }),
    encode: encodeEscrow,
    decode: decodeEscrow,
  };
}

export function isBoundedCounter(policy: { readonly name: string }): policy is BoundedCounterPolicy {
  return policy.name === 'bounded-counter';
}

/**
 * Whether a change refunds, confirms or cancels. The earlier `spend` or `reserve` is the write. If a delete
 * has removed that, its end must not bring the entity back.
 */
function endsSale({ action }: BoundedCounterChange): boolean {
  if (action.kind === 'increment') return action.isRefund === true;
  return action.kind === 'confirm' || action.kind === 'cancel';
}

function isBookkeeping({ action }: BoundedCounterChange): boolean {
  if (action.kind === 'cancel') return action.isExpired;
  return action.kind === 'transfer' || internalOperations.has(action.kind);
}

function applyChange(
  escrow: Escrow,
  change: BoundedCounterChange,
  event: EventStamp,
  hasMaximum: boolean,
): Escrow {
  const { action, mayBeDuplicate, stableCredits } = change;
  const { dot } = event;
  let after = stableCredits === undefined ? escrow : settleCredits(escrow, dot, stableCredits);
  if (action.kind === 'claim') return addClaim(after, dot);
  if (action.kind === 'create') {
    const creation = { dot, by: action.by, regions: action.regions, isMet: false };
    after = { ...after, creations: withCreation(after.creations, creation) };
    return limitedBy(hasMaximum, postingsOf(action, dot.actor)).reduce(credit, after);
  }
  if (!isBookkeeping(change)) after = { ...after, creations: afterWrite(after.creations, event) };
  if (action.kind === 'reserve')
    after = addReservation(after, { dot, by: action.by, untilMillis: action.untilMillis, mayBeDuplicate });
  let postings = postingsOf(action, dot.actor);
  if (action.kind === 'confirm' || action.kind === 'cancel') {
    const taken = takeReservation(after, action.reservation);
    if (taken === undefined) return after;
    after = taken.escrow;
    postings = [
      { actor: dot.actor, side: action.kind === 'confirm' ? 'increment' : 'spend', by: taken.reservation.by },
    ];
  }
  for (const posting of limitedBy(hasMaximum, postings)) {
    const { actor: to, side, by } = posting;
    after = credit(after, posting);
    if (mayBeDuplicate && by > 0) after = addUnstableCredit(after, { dot, to, side, by });
  }
  return after;
}

/**
 * Undoes the duplicate when a further attempt of a command arrives. Only the canonical attempt counts,
 * because its region knows from the start that its units are final. The added attempt competes with the
 * attempt that has counted so far, and the loser is taken back. That is safe: its credits and its reservation
 * were not usable yet (PROTOCOL §5).
 *
 * Equal creations count once by themselves, so none is taken back. An attempt with a creation precedes one
 * from before the switch to protocol version 2, which has an increment in its place.
 */
function takeBackDuplicate(
  escrow: Escrow,
  attempts: readonly Attempt<BoundedCounterChange>[],
  hasMaximum: boolean,
): Escrow {
  const creates = ({ changes }: Attempt<BoundedCounterChange>): number =>
    Number(changes.some(({ action }) => action.kind === 'create'));
  const [first, second] = attempts.toSorted(
    (a, b) => creates(b) - creates(a) || comparePrecedence(a.event, b.event),
  );
  const duplicate = first?.isAdded ? second : attempts.find(({ isAdded }) => isAdded);
  assert(duplicate !== undefined, 'INV-4: one of several attempts is added');
  const { dot } = duplicate.event;
  let after = escrow;
  for (const { action } of duplicate.changes) {
    if (action.kind === 'create') continue;
    if (action.kind === 'reserve') {
      const taken = takeReservation(after, dot);
      // Only a lost event that returns after an unnoticed restore finds it settled. Its units must not return
      // twice.
      if (taken === undefined) continue;
      after = taken.escrow;
    }
    for (const { actor, side, by } of limitedBy(hasMaximum, postingsOf(action, dot.actor)))
      after = withoutUnstableCredit(credit(after, { actor, side, by: -by }), { dot, to: actor, side, by });
  }
  return after;
}

/**
 * The amounts that an action adds to accounts and takes from them. The end of a reservation depends on the
 * state, and is never taken back.
 */
function postingsOf(action: CounterAction, own: Actor): readonly Posting[] {
  const move = (by: number, [from, fromSide]: Account, [to, toSide]: Account): readonly Posting[] => [
    { actor: from, side: fromSide, by: -by },
    { actor: to, side: toSide, by },
  ];
  switch (action.kind) {
    case 'increment':
      return move(action.by, [own, 'increment'], [own, 'spend']);
    case 'create':
      return action.claimer === undefined
        ? []
        : move(action.by, [own, 'increment'], [action.claimer, 'increment']);
    case 'spend':
      return move(action.by, [own, 'spend'], [own, 'increment']);
    case 'transfer':
      return move(action.by, [own, action.side], [action.to, action.side]);
    case 'revoke':
      return (['spend', 'increment'] as const).flatMap((side) =>
        move(action[side], [action.holder, side], [own, side]),
      );
    case 'reserve':
      return [{ actor: own, side: 'spend', by: -action.by }];
    case 'claim':
    case 'confirm':
    case 'cancel':
      return [];
  }
}

type Account = readonly [Actor, EscrowSide];

/** Keeps the postings that change an account. Without a maximum, increments need no escrow. */
function limitedBy(hasMaximum: boolean, postings: readonly Posting[]): readonly Posting[] {
  return postings.filter(({ side, by }) => by !== 0 && (hasMaximum || side === 'spend'));
}

/** Turns the region's stable credits into normal balance. */
function settleCredits(escrow: Escrow, { actor }: Dot, stable: VersionVector): Escrow {
  const [claim] = escrow.claims;
  return {
    ...escrow,
    unstableCredits: escrow.unstableCredits.filter(
      ({ to, dot }) => !sameRegion(to, actor) || !includes(stable, dot),
    ),
    isClaimFinal:
      escrow.isClaimFinal ||
      (claim !== undefined && sameRegion(claim.actor, actor) && includes(stable, claim)),
  };
}
