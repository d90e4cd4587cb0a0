import { parseDot, regionOf, sameDot, sameRegion, type Dot } from '../../clocks/dot.js';
import { majorityOf } from '../../sessions/acks.js';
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
  type RevocationAction,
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
import { mayVote, votersAgainst, type PendingRevocation } from './revocation.js';

/** A bounded counter in the region that decides an operation. */
export interface CounterState {
  readonly escrow: Escrow;
  readonly initial: InitialEscrow;
  readonly bounds: CounterBounds;
  readonly leaseMillis: number | undefined;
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
  const suspended = whyLapsed(context, operation);
  if (suspended) return suspended;
  switch (operation.op) {
    case 'increment':
    case 'spend':
      return decideMove(context, operation, operation.op);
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
    case 'propose':
      return decideProposal(context, operation);
    case 'vote':
    case 'withdraw':
    case 'revoke':
      return decideRevocationStep(context, operation, operation.op);
    default:
      return unknownOperation('bounded-counter', operation, clientOperations);
  }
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
    return outOfRange('/by', 'The value would leave ±(2^53−1).');
  }
  return { kind, by };
}

/** A refund creates no entity, so its units would stay hidden in one that does not exist. */
function decideRefund(context: Context, operation: Operation): CounterAction | Rejection {
  if (context.stamp.isEntityAbsent) return precondition('A refund needs an entity that exists.');
  const action = decideMove(context, operation, 'increment');
  return action.kind === 'increment' ? { ...action, isRefund: true } : action;
}

/** The value is the minimum plus all escrow to spend. Reserved units count too, because they may be returned. */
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
 * Answers the request of another region for escrow: gives what it wants, but at most half of the balance, unless it needs
 * more. A request for a share needs nothing.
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
 * Confirms, cancels or expires a reservation. Only the region that reserved can do this, so the order of its own events
 * decides whether a reservation was confirmed before it expired. For a strong type, the order of the strong log decides it.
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
    return invalidValue('/reservation', 'Expected the dot that the reserving change was answered with.');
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

/** Names no `regions`: the rejection of a leader holds for all of them. */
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

const revocationOperations: ReadonlySet<string> = new Set(['propose', 'vote', 'withdraw', 'revoke']);

/** Such an event may be a duplicate, and then have no effect. */
const wrongOrigin: Rejection = {
  kind: 'rejected',
  code: 'mutation_id_of_other_region',
  path: '',
  detail: 'A counter with a lease accepts only mutation ids of the region that executes the command.',
};

/**
 * Rejects operations while the region must not use its escrow (PROTOCOL §8, ADR 0012).
 *
 * - With a lease: while it does not know the recent events of a majority. Regions that voted to revoke its escrow do not
 *   count.
 * - Without a lease: while a revocation is pending that it voted for, or that concerns its own escrow. Its changes could be
 *   discarded.
 */
function whyLapsed(
  { escrow, stamp, cluster, leaseMillis }: Context,
  { op }: Operation,
): Rejection | undefined {
  const { revocations } = escrow;
  const { actor } = stamp.dot;
  const isRevocation = revocationOperations.has(op);
  if (!cluster.isOriginRegion && (isRevocation || leaseMillis !== undefined)) return wrongOrigin;
  if (isRevocation && op !== 'revoke') return undefined;
  if (leaseMillis === undefined) {
    const isOwnRevocation = ({ proposal }: PendingRevocation): boolean =>
      op === 'revoke' && sameRegion(proposal.actor, actor);
    const isSuspended = revocations.pending.some(
      (one) =>
        sameRegion(one.holder, actor) ||
        (one.voters.some((voter) => sameRegion(voter, actor)) && !isOwnRevocation(one)),
    );
    return isSuspended ? lapsed('The escrow of this counter is being revoked. Retry later.') : undefined;
  }
  const without = votersAgainst(revocations, actor).map(regionOf);
  if (cluster.hasRecentMajority(leaseMillis, without)) return undefined;
  return lapsed(`This region has not received events of a majority within ${leaseMillis} ms.`);
}

function decideProposal(
  { escrow, stamp, cluster }: Context,
  { holder: named, isHolderLost }: Operation,
): RevocationAction | Rejection {
  const successor = stamp.dot.actor;
  const holder = readActor(named);
  if (holder === undefined) return invalidValue('/holder', 'Expected an actor.');
  if (!mayVote(escrow.revocations, successor, { successor, holder })) return otherRevocation;
  const proposal = { kind: 'propose', holder, isHolderLost: isHolderLost === true } as const;
  return checkRemoval(cluster, proposal) ?? proposal;
}

/**
 * Rejects the steps of an operator's revocation while an event of the holder can still arrive. That event could be the
 * canonical attempt of a sale that another region has acknowledged, and the revocation would discard the sale (INV-9).
 */
function checkRemoval(
  cluster: ClusterView,
  { holder, isHolderLost }: Pick<PendingRevocation, 'holder' | 'isHolderLost'>,
): Rejection | undefined {
  const region = regionOf(holder);
  if (!isHolderLost || cluster.isRemoved(region)) return undefined;
  return notYetStable(`Region '${region}' is not removed here, or some of its events are not applied.`);
}

function decideRevocationStep(
  context: Context,
  operation: Operation,
  op: 'vote' | 'withdraw' | 'revoke',
): RevocationAction | Rejection {
  const { escrow, stamp, cluster } = context;
  const { actor } = stamp.dot;
  const id = operation.proposal;
  const proposal = typeof id === 'string' ? parseDot(id)?.dot : undefined;
  if (proposal === undefined) return invalidValue('/proposal', 'Expected the dot of a proposal.');
  const revocation = escrow.revocations.pending.find((one) => sameDot(one.proposal, proposal));
  if (revocation === undefined) {
    return op === 'vote'
      ? notYetStable('The proposal has not arrived here, or the revocation has ended.')
      : precondition('There is no such revocation.');
  }
  if (op === 'vote') {
    const wanted = { successor: proposal.actor, holder: revocation.holder, proposal };
    if (!mayVote(escrow.revocations, actor, wanted)) return otherRevocation;
    return checkRemoval(cluster, revocation) ?? { kind: 'vote', proposal };
  }
  if (!sameRegion(proposal.actor, actor)) return precondition('Only the successor can end a revocation.');
  if (op === 'withdraw') return { kind: 'withdraw', proposal };
  return checkRemoval(cluster, revocation) ?? decideRevoke(context, revocation);
}

function decideRevoke(
  { escrow, initial, cluster, leaseMillis }: Context,
  revocation: PendingRevocation,
): RevocationAction | Rejection {
  if (!isAgreed(revocation, cluster.allRegions, leaseMillis))
    return precondition('Not enough regions agreed.');
  const { proposal, holder } = revocation;
  const region = regionOf(holder);
  const actor = cluster.actorOf(region);
  // The new database does not know of this revocation, and may use the escrow.
  if (actor !== undefined && actor !== 'unknown' && actor !== holder)
    return precondition('The region has another database now.');
  const balance = (side: EscrowSide): number =>
    safeAmount(usableBalanceOf(escrow, initial, { region, isStable: cluster.isStable, side }));
  return { kind: 'revoke', proposal, holder, spend: balance('spend'), increment: balance('increment') };
}

/** With bounds that are far apart, a balance can exceed the safe range. The excess stays with the holder. */
function safeAmount(balance: number): number {
  return Math.min(balance, Number.MAX_SAFE_INTEGER);
}

/**
 * True if enough regions voted for a revocation. With a lease that is a majority, because the holder needs one to use its
 * escrow. Without a lease it is every region but the holder's, because none may accept the holder's transfers any more.
 */
export function isAgreed(
  { holder, voters }: Pick<PendingRevocation, 'holder' | 'voters'>,
  allRegions: readonly string[],
  leaseMillis: number | undefined,
): boolean {
  const agreed = new Set(voters.map(regionOf));
  if (leaseMillis !== undefined) {
    return allRegions.filter((region) => agreed.has(region)).length >= majorityOf(allRegions.length);
  }
  return allRegions.every((region) => region === regionOf(holder) || agreed.has(region));
}

function noReservation(detail: string): Rejection {
  return { kind: 'rejected', code: 'reservation_not_found', path: '/reservation', detail };
}

function lapsed(detail: string): Rejection {
  return { kind: 'rejected', code: 'escrow_lapsed', path: '', detail };
}

function precondition(detail: string): Rejection {
  return { kind: 'rejected', code: 'precondition_failed', path: '', detail };
}

const otherRevocation = precondition('This region supports another revocation.');

function notYetStable(detail: string): Rejection {
  return { kind: 'rejected', code: 'not_yet_stable', path: '', detail };
}
