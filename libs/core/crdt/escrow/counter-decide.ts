import { parseDot, regionOf, sameDot, sameRegion, type Dot } from '../../clocks/dot.js';
import { addExactly, toNearestNumber } from '../exact-sum.js';
import {
  noClusterView,
  type ClusterView,
  type Decision,
  type DecisionStamp,
  type Operation,
  type Rejection,
} from '../policy.js';
import { invalidValue, outOfRange, readInteger, unknownOperation, wrongArguments } from '../validation.js';
import {
  readActor,
  type BoundedCounterChange,
  type CounterAction,
  type EscrowSide,
} from './counter-change.js';
import {
  balancesByRegion,
  findStableCredits,
  totalOf,
  usableBalanceOf,
  type CounterBounds,
  type Escrow,
  type InitialEscrow,
  type Reservation,
} from './escrow.js';

/*
 * The checks that keep a bounded counter within its bounds. `escrow.ts` explains the idea. Only the region
 * that receives an operation checks it, against the units that it owns. Other regions apply the resulting
 * change without checking any balance.
 */

/** A bounded counter in the region that decides an operation. */
export interface CounterState {
  readonly escrow: Escrow;
  readonly initial: InitialEscrow;
  readonly bounds: CounterBounds;
}

interface Context extends CounterState {
  readonly cluster: ClusterView;
  readonly stamp: DecisionStamp;
}

/** The longest reservation: 30 days. */
const reservationMillisMax = 30 * 24 * 3_600_000;

const clientOperations = ['increment', 'spend', 'transfer', 'reserve', 'confirm', 'cancel', 'refund'];
const strongOperations = clientOperations.filter((op) => op !== 'transfer');

/** Decides an operation. A region can use only its own escrow, and the leader of a strong type all units. */
export function decideCounterOperation(
  counter: CounterState,
  operation: Operation,
  stamp: DecisionStamp,
): Decision<BoundedCounterChange> {
  if (stamp.isStrong && operation.op !== 'expire' && !strongOperations.includes(operation.op))
    return unknownOperation('bounded-counter', operation, strongOperations);
  const cluster = stamp.cluster ?? noClusterView;
  const action = decideAction({ ...counter, cluster, stamp }, operation);
  if ('code' in action) return action;
  const stableCredits = findStableCredits(counter.escrow, regionOf(stamp.dot.actor), cluster.isStable);
  const { reservations, unstableCredits } = counter.escrow;
  return {
    kind: 'accepted',
    // An operation searches, copies and sorts them.
    steps: 4 * (reservations.length + unstableCredits.length),
    change: { action, mayBeDuplicate: !cluster.isOriginRegion, ...(stableCredits && { stableCredits }) },
  };
}

function decideAction(context: Context, operation: Operation): CounterAction | Rejection {
  switch (operation.op) {
    case 'increment':
      return decideIncrement(context, operation);
    case 'spend':
      return decideMove(context, operation, 'spend');
    case 'refund':
      return decideRefund(context, operation);
    case 'transfer':
      return decideTransfer(context, operation);
    case 'reserve':
      return decideReserve(context, operation);
    case 'confirm':
    case 'cancel':
    case 'expire':
      return decideSettlement(context, operation, operation.op);
    case 'claim':
      return decideClaim(context);
    case 'grant':
      return decideGrant(context, operation);
    case 'revoke':
      return decideRevoke(context, operation);
    default:
      return unknownOperation('bounded-counter', operation, clientOperations);
  }
}

/** Only the leader of a strong type can rule out a concurrent creation. */
function decideIncrement(context: Context, operation: Operation): CounterAction | Rejection {
  const { isCreation, isStrong, mayWrite } = context.stamp;
  return isCreation && !isStrong && mayWrite?.(2)
    ? decideCreation(context, operation)
    : decideMove(context, operation, 'increment');
}

/**
 * Decides the first units. With a maximum, they count against the initial escrow. Before any claim, they need
 * no escrow of this region: a claim is usable only when it is stable, and its region then has this event.
 */
function decideCreation(context: Context, operation: Operation): CounterAction | Rejection {
  const { escrow, initial, bounds, cluster, stamp } = context;
  const added = wrongArguments(operation, ['by']) ?? readAmount(operation, 'by');
  if (typeof added !== 'number') return added;
  if (leavesRange(context, added)) return outOfRange('/by', 'The value would be outside ±(2^53−1).');
  const by = added + (escrow.creations.find(({ dot }) => sameDot(dot, stamp.dot))?.by ?? 0);
  const claimer = bounds.max === undefined ? undefined : escrow.claims[0]?.actor;
  const needsEscrow = claimer !== undefined || (bounds.max !== undefined && by > initial.increment);
  const shortage = needsEscrow ? checkBalance(context, 'increment', by) : undefined;
  if (shortage) return shortage;
  const regions = cluster.sharingRegions;
  if (!regions)
    return notYetStable(
      'A new counter divides its units among the regions. After a join, a removal or an upgrade, all regions must first agree on which of them take part. Retry later.',
    );
  return { kind: 'create', by, regions, ...(claimer !== undefined && { claimer }) };
}

function decideMove(context: Context, operation: Operation, kind: EscrowSide): CounterAction | Rejection {
  const wrong = wrongArguments(operation, ['by']);
  if (wrong) return wrong;
  const by = readAmount(operation, 'by');
  if (typeof by !== 'number') return by;
  const needsEscrow = kind === 'spend' || context.bounds.max !== undefined;
  const shortage = needsEscrow ? checkBalance(context, kind, by) : undefined;
  if (shortage) return shortage;
  if (kind === 'increment' && leavesRange(context, by)) {
    return outOfRange('/by', 'The value would be outside ±(2^53−1).');
  }
  return { kind, by };
}

/**
 * Decides a refund. A refund creates no entity, so its units would stay hidden in one that does not exist.
 */
function decideRefund(context: Context, operation: Operation): CounterAction | Rejection {
  if (context.stamp.isEntityAbsent) return precondition('A refund needs an entity that exists.');
  const action = decideMove(context, operation, 'increment');
  return action.kind === 'increment' ? { ...action, isRefund: true } : action;
}

/**
 * Whether an increment could take the value beyond ±(2^53−1). The value is the minimum plus all escrow to
 * spend. Reserved units count too, because they may be returned.
 */
function leavesRange({ escrow, initial, bounds }: Context, by: number): boolean {
  let highest = addExactly(addExactly(totalOf(escrow, initial, 'spend'), bounds.min), by);
  for (const reservation of escrow.reservations) highest = addExactly(highest, reservation.by);
  return typeof highest === 'bigint';
}

function decideTransfer(context: Context, operation: Operation): CounterAction | Rejection {
  const { cluster, stamp, bounds } = context;
  const names = operation.of === undefined ? ['to', 'by'] : ['to', 'by', 'of'];
  const wrong = wrongArguments(operation, names);
  if (wrong) return wrong;
  const side = operation.of ?? 'spend';
  if (side !== 'spend' && !(side === 'increment' && bounds.max !== undefined)) {
    return invalidValue('/of', "Expected 'spend', or 'increment' for a counter with a maximum.");
  }
  const by = readAmount(operation, 'by');
  if (typeof by !== 'number') return by;
  if (typeof operation.to !== 'string') return invalidValue('/to', 'Expected the name of a region.');
  if (operation.to === regionOf(stamp.dot.actor)) {
    return invalidValue('/to', 'A region cannot transfer to itself.');
  }
  const to = cluster.actorOf(operation.to);
  if (to === undefined) return invalidValue('/to', `There is no region '${operation.to}'.`);
  if (to === 'unknown') {
    return notYetStable(`This region has not received a heartbeat from '${operation.to}' yet.`);
  }
  return checkBalance(context, side, by) ?? { kind: 'transfer', to, by, side };
}

/**
 * Answers the request of another region for escrow: gives what it wants, but at most half of the balance,
 * unless it needs more. A request for a share needs nothing.
 */
function decideGrant(context: Context, { to, of, need, want }: Operation): CounterAction | Rejection {
  const side = of === 'increment' ? 'increment' : 'spend';
  const usable = usableBalance(context, side);
  const by = Math.min(Number(want), usable, Math.max(Number(need), Math.floor(usable / 2)));
  if (by === 0) return checkBalance(context, side, usable + 1) as Rejection;
  return { kind: 'transfer', to: String(to), by, side };
}

function decideReserve(context: Context, operation: Operation): CounterAction | Rejection {
  const { stamp, escrow } = context;
  const wrong = wrongArguments(operation, ['by', 'forMillis']);
  if (wrong) return wrong;
  const by = readAmount(operation, 'by');
  if (typeof by !== 'number') return by;
  const forMillis = readAmount(operation, 'forMillis');
  if (typeof forMillis !== 'number') return forMillis;
  if (forMillis > reservationMillisMax) {
    return outOfRange('/forMillis', `A reservation lasts at most ${reservationMillisMax} ms.`);
  }
  if (escrow.reservations.some(({ dot }) => sameDot(dot, stamp.dot))) {
    return invalidValue('/op', 'A command can have only one reservation per field.');
  }
  const untilMillis = stamp.time.wallMillis + forMillis;
  return checkBalance(context, 'spend', by) ?? { kind: 'reserve', by, untilMillis };
}

/**
 * Confirms, cancels or expires a reservation. Only the region that reserved can do this, so the order of its
 * own events decides whether a reservation was confirmed before it expired. For a strong type, the order of
 * the strong log decides it.
 */
function decideSettlement(
  { escrow, stamp, cluster }: Context,
  operation: Operation,
  op: 'confirm' | 'cancel' | 'expire',
): CounterAction | Rejection {
  const wrong = wrongArguments(operation, ['reservation']);
  if (wrong) return wrong;
  const id = operation.reservation;
  const dot = typeof id === 'string' ? parseDot(id)?.dot : undefined;
  if (dot === undefined) {
    return invalidValue(
      '/reservation',
      'Expected the dot from the response to the change that made the reservation.',
    );
  }
  if (!stamp.isStrong && !sameRegion(dot.actor, stamp.dot.actor)) {
    const region = regionOf(dot.actor);
    return {
      kind: 'rejected',
      code: 'reservation_in_other_region',
      path: '/reservation',
      detail: `The reservation was made in ${region}. Send the request to ${region}.`,
    };
  }
  const reservation = escrow.reservations.find((one) => sameDot(one.dot, dot));
  if (reservation === undefined) {
    return noReservation(
      'There is no such reservation. It was confirmed or cancelled, has expired, or was lost with the database of this region.',
    );
  }
  return settle(reservation, { op, isStable: cluster.isStable, nowMillis: stamp.time.wallMillis });
}

function settle(
  { dot, untilMillis, mayBeDuplicate }: Reservation,
  {
    op,
    isStable,
    nowMillis,
  }: {
    readonly op: 'confirm' | 'cancel' | 'expire';
    readonly isStable: (dot: Dot) => boolean;
    readonly nowMillis: number;
  },
): CounterAction | Rejection {
  const hasExpired = nowMillis >= untilMillis;
  if (op === 'confirm' && hasExpired) {
    return noReservation(`The reservation expired ${nowMillis - untilMillis} ms ago.`);
  }
  if (op === 'expire' && !hasExpired) return noReservation('The reservation has not expired.');
  if (mayBeDuplicate && !isStable(dot)) {
    return notYetStable(
      'The reservation was made outside the origin region of its mutation id. Retry later.',
    );
  }
  return op === 'confirm'
    ? { kind: 'confirm', reservation: dot }
    : { kind: 'cancel', reservation: dot, isExpired: op === 'expire' };
}

function decideClaim({ escrow, initial }: Context): CounterAction | Rejection {
  if (escrow.claims.length === 0 && initial.spend + initial.increment > 0) return { kind: 'claim' };
  return precondition('There is no unclaimed initial escrow.');
}

function readAmount(operation: Operation, name: string): number | Rejection {
  const amount = readInteger(operation[name]);
  if (amount === 'out of range') return outOfRange(`/${name}`, 'Integers must be within ±(2^53−1).');
  if (amount === 'invalid' || amount < 1) return invalidValue(`/${name}`, 'Expected a positive integer.');
  return amount;
}

function usableBalance({ escrow, initial, cluster, stamp }: Context, side: EscrowSide): number {
  return usableBalanceOf(escrow, initial, {
    region: regionOf(stamp.dot.actor),
    side,
    isStable: cluster.isStable,
  });
}

/** Rejects an amount that exceeds the usable escrow of this region. */
function checkBalance(context: Context, side: EscrowSide, by: number): Rejection | undefined {
  if (context.stamp.isStrong || context.stamp.isDryRun) return checkBounds(context, side, by);
  const usable = usableBalance(context, side);
  if (by <= usable) return undefined;
  const { escrow, initial, stamp } = context;
  const ownRegion = regionOf(stamp.dot.actor);
  const balances = balancesByRegion(escrow, initial, side);
  const unstable = Number(balances.get(ownRegion) ?? 0) - usable;
  const others = [...balances].filter(([region, balance]) => region !== ownRegion && balance > 0);
  const availableEverywhere = toNearestNumber([...balances.values()].reduce(addExactly, 0));
  return {
    kind: 'rejected',
    code: 'insufficient_escrow',
    path: '/by',
    properties: { availableHere: usable, availableEverywhere, regions: others.map(([region]) => region) },
    detail:
      `The operation needs escrow to ${side} ${by}; this region can use ${usable}` +
      `${unstable > 0 ? ` and waits for ${unstable} to become stable` : ''}. ` +
      `Known escrow of other regions: ${
        others.length === 0 ? 'none' : others.map(([region, balance]) => `${region} ${balance}`).join(', ')
      }.`,
  };
}

/**
 * Rejects an amount that exceeds the escrow of all regions together. No other region could accept it, so the
 * error names no `regions`.
 */
function checkBounds({ escrow, initial }: Context, side: EscrowSide, by: number): Rejection | undefined {
  const available = Number(totalOf(escrow, initial, side));
  if (by <= available) return undefined;
  return {
    kind: 'rejected',
    code: 'insufficient_escrow',
    path: '/by',
    properties: { availableHere: available, availableEverywhere: available },
    detail: `The operation needs to ${side} ${by}; the bounds of the counter allow ${available}.`,
  };
}

/**
 * Moves the usable escrow of a removed region to this region, which is the only one that can use it now
 * (ADR 0012).
 */
function decideRevoke(
  { escrow, initial, cluster }: Context,
  operation: Operation,
): CounterAction | Rejection {
  const holder = readActor(operation.holder);
  if (holder === undefined) return invalidValue('/holder', 'Expected an actor.');
  const region = regionOf(holder);
  if (!cluster.mayRevoke(region))
    return precondition(`This region cannot revoke the escrow of '${region}' now.`);
  const balance = (side: EscrowSide): number =>
    safeAmount(usableBalanceOf(escrow, initial, { region, isStable: cluster.isStable, side }));
  const [spend, increment] = [balance('spend'), balance('increment')];
  if (spend === 0 && increment === 0) return precondition(`Region '${region}' has no usable escrow.`);
  return { kind: 'revoke', holder, spend, increment };
}

/**
 * Limits an amount to a safe integer. With bounds that are far apart, a balance can exceed the safe range.
 * The excess stays with the holder.
 */
function safeAmount(balance: number): number {
  return Math.min(balance, Number.MAX_SAFE_INTEGER);
}

function noReservation(detail: string): Rejection {
  return { kind: 'rejected', code: 'reservation_not_found', path: '/reservation', detail };
}

function precondition(detail: string): Rejection {
  return { kind: 'rejected', code: 'precondition_failed', path: '', detail };
}

function notYetStable(detail: string): Rejection {
  return { kind: 'rejected', code: 'not_yet_stable', path: '', detail };
}
