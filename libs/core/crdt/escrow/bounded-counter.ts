import { regionOf, sameRegion, type Dot } from '../../clocks/dot.js';
import { includes, type VersionVector } from '../../clocks/version-vector.js';
import { assert } from '../../encoding/assert.js';
import type { Json, JsonObject } from '../../encoding/json.js';
import { addExactly, toNearestNumber } from '../exact-sum.js';
import { needsRebuild, type MergePolicy, type NeedsRebuild, type StampedChange } from '../policy.js';
import {
  readCounterChange,
  writeCounterChange,
  type BoundedCounterChange,
  type EscrowSide,
} from './counter-change.js';
import { decideCounterOperation } from './counter-decide.js';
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
  type CounterBounds,
  type Escrow,
  type InitialEscrow,
} from './escrow.js';
import { addDiscarded, applyRevocationAction, findDiscarded, isDiscarded } from './revocation.js';

/** A bounded counter with its options, which the engine needs to move escrow between regions. */
export interface BoundedCounterPolicy extends MergePolicy<Escrow, BoundedCounterChange> {
  readonly bounds: CounterBounds;
  readonly initialEscrow: InitialEscrow;
  /**
   * With a lease, a region uses its escrow only while it knows events of a majority that are younger than this. So other
   * regions can revoke the escrow of a silent region. Without a lease, only an operator can have it revoked.
   */
  readonly leaseMillis?: number;
}

/** `claim`, `expire`: a region for itself. `grant`: at the request of another region. The others: steps of a revocation. */
export const internalOperations: ReadonlySet<string> = new Set([
  'claim',
  'expire',
  'grant',
  'propose',
  'vote',
  'revoke',
  'withdraw',
]);

/**
 * A counter that stays within its bounds in every region at any time (INV-12).
 *
 * The distance of the value to its bounds is divided among the regions as escrow. A region spends its own escrow without
 * asking others, and transfers escrow by events.
 *
 * - A retried command may turn out to be a duplicate. The escrow it created then disappears, so such escrow is not used
 *   before the event is stable, when all attempts are known (PROTOCOL §5).
 * - A delete of the entity resets the counter. It can be used again once the delete is stable (§11).
 * - A strong type has no escrow: its leader uses the sum of all accounts, and waits for no stability.
 *
 * Source: Balegas et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric Invariants", 2015,
 * arXiv:1503.09052; after O'Neil, "The Escrow Transactional Method", 1986.
 */
export function boundedCounter(
  bounds: CounterBounds,
  { leaseMillis }: { readonly leaseMillis?: number } = {},
): BoundedCounterPolicy {
  const { min, max } = bounds;
  assert(max === undefined || max > min, 'the maximum of a bounded counter must be above its minimum');
  const options: Options = { hasMaximum: max !== undefined, hasLease: leaseMillis !== undefined };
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
    code: `bounded(${min},${max ?? ''}${leaseMillis === undefined ? '' : `,${leaseMillis}`})`,
    description: {
      name: 'bounded-counter',
      min,
      max: max ?? null,
      ...(leaseMillis !== undefined && { leaseMillis }),
    },
    appliesDuplicates: false,
    replacesObserved: false,
    resetsOnDelete: true,
    internalOperations,
    discarding: {
      isDiscarding: ({ action }) => action.kind === 'revoke',
      eventsIn: ({ revocations }) => revocations.completed.map(({ dot }) => dot),
    },
    bounds,
    initialEscrow: initial,
    ...(leaseMillis !== undefined && { leaseMillis }),

    initial: () => emptyEscrow,
    decide: (escrow, operation, stamp) =>
      decideCounterOperation({ escrow, initial, bounds, leaseMillis }, operation, stamp),
    readChange: readCounterChange,
    writeChange: writeCounterChange,

    apply: (escrow, stamped) => (stamped.isEffective ? apply(escrow, stamped, options) : escrow),
    removeWhere: () => emptyEscrow,
    rebuild: (log, start) => rebuild(log, options, start),
    scopeOf: ({ action }) => ({ path: [], removes: action.kind === 'revoke' ? 'unaware' : 'nothing' }),
    onlyRemoves: (change) => endsSale(change) || isBookkeeping(change),
    isBookkeeping,

    // Every operation moves units.
    isNoop: () => false,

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

/** The earlier `spend` or `reserve` is the write. If a delete has removed that, its end must not bring the entity back. */
function endsSale({ action }: BoundedCounterChange): boolean {
  if (action.kind === 'increment') return action.isRefund === true;
  return action.kind === 'confirm' || action.kind === 'cancel';
}

function isBookkeeping({ action }: BoundedCounterChange): boolean {
  if (action.kind === 'cancel') return action.isExpired;
  return action.kind === 'transfer' || internalOperations.has(action.kind);
}

interface Options {
  readonly hasMaximum: boolean;
  readonly hasLease: boolean;
}

type Change = StampedChange<BoundedCounterChange>;

function apply(escrow: Escrow, stamped: Change, options: Options): Escrow | NeedsRebuild {
  // A revocation discards earlier changes of the holder, which the balances do not distinguish.
  if (stamped.change.action.kind === 'revoke') return needsRebuild;
  if (isDiscarded(escrow.revocations.completed, stamped.event)) return discard(escrow, stamped.dot);
  return applyChange(escrow, stamped, options);
}

function rebuild(log: readonly Change[], options: Options, start = emptyEscrow): Escrow {
  const isDiscardedAtStart = ({ event }: Change): boolean => isDiscarded(start.revocations.completed, event);
  const discarded = findDiscarded(log.filter((one) => !isDiscardedAtStart(one)));
  let escrow = start;
  for (const stamped of log) {
    if (!stamped.isEffective) continue;
    const isWithout = discarded.has(stamped) || isDiscardedAtStart(stamped);
    escrow = isWithout ? discard(escrow, stamped.dot) : applyChange(escrow, stamped, options);
  }
  return escrow;
}

function discard(escrow: Escrow, dot: Dot): Escrow {
  return { ...escrow, revocations: addDiscarded(escrow.revocations, dot) };
}

function applyChange(escrow: Escrow, stamped: Change, options: Options): Escrow {
  const { stableCredits } = stamped.change;
  const settled = stableCredits === undefined ? escrow : settleCredits(escrow, stamped.dot, stableCredits);
  return applyAction(settled, stamped, options);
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

function applyAction(escrow: Escrow, { change, dot }: Change, { hasMaximum, hasLease }: Options): Escrow {
  const { action, mayBeDuplicate } = change;
  // With a lease, a revocation may still discard a transfer.
  const isUnstable = mayBeDuplicate || (hasLease && action.kind === 'transfer');
  const debitOwn = (from: Escrow, side: EscrowSide, by: number): Escrow =>
    side === 'increment' && !hasMaximum ? from : credit(from, { actor: dot.actor, side, by: -by });
  const creditTo = (from: Escrow, to: string, side: EscrowSide, by: number): Escrow => {
    if (side === 'increment' && !hasMaximum) return from;
    const credited = credit(from, { actor: to, side, by });
    return isUnstable ? addUnstableCredit(credited, { dot, to, side, by }) : credited;
  };
  switch (action.kind) {
    case 'claim':
      return addClaim(escrow, dot);
    case 'increment':
      return creditTo(debitOwn(escrow, 'increment', action.by), dot.actor, 'spend', action.by);
    case 'spend':
      return creditTo(debitOwn(escrow, 'spend', action.by), dot.actor, 'increment', action.by);
    case 'transfer':
      return creditTo(debitOwn(escrow, action.side, action.by), action.to, action.side, action.by);
    case 'reserve': {
      const { by, untilMillis } = action;
      return addReservation(debitOwn(escrow, 'spend', by), { dot, by, untilMillis, mayBeDuplicate });
    }
    case 'confirm':
    case 'cancel': {
      const taken = takeReservation(escrow, action.reservation);
      if (taken === undefined) return escrow;
      const side = action.kind === 'confirm' ? 'increment' : 'spend';
      return creditTo(taken.escrow, dot.actor, side, taken.reservation.by);
    }
    case 'revoke': {
      let after = { ...escrow, revocations: applyRevocationAction(escrow.revocations, action, dot) };
      for (const side of ['spend', 'increment'] as const) {
        if (action[side] === 0) continue;
        after = credit(after, { actor: action.holder, side, by: -action[side] });
        after = credit(after, { actor: dot.actor, side, by: action[side] });
      }
      return after;
    }
    case 'propose':
    case 'vote':
    case 'withdraw':
      return { ...escrow, revocations: applyRevocationAction(escrow.revocations, action, dot) };
  }
}
