import { compareDots, regionOf, sameDot, type Actor, type Dot } from '../../clocks/dot.js';
import { withDot, type VersionVector } from '../../clocks/version-vector.js';
import type { Json, JsonObject } from '../../encoding/json.js';
import { addExactly, decodeSum, encodeSum, type ExactSum } from '../exact-sum.js';
import {
  decodeDot,
  encodeDot,
  storedArray,
  storedNumber,
  storedObject,
  storedString,
} from '../state-codec.js';
import type { EscrowSide } from './counter-change.js';
import {
  createdUnits,
  decodeCreation,
  encodeCreation,
  regionsWithShare,
  shareOf,
  type Creation,
} from './creations.js';

/*
 * The state of a bounded counter.
 *
 * The problem: two regions that both see 10 items in stock could each sell 10 during a network partition.
 *
 * The idea: each unit belongs to one region, as its escrow, and only that region can spend it or give it
 * away.
 *
 *                             us    eu    value
 *     us adds 10              10     0       10
 *     us transfers 4 to eu     6     4       10
 *     eu spends 3              6     1        7      eu cannot spend 2 more without a transfer
 *
 * That is the side `spend`. A counter with a maximum divides the room below it in the same way, as the side
 * `increment`.
 *
 * A region cannot use units that may still be taken back. Their event may be the duplicate of a retried
 * command, or another region may have claimed the initial escrow too. Both are known once the event is
 * stable: all regions have applied it, and no concurrent event can still arrive.
 *
 * Invariants:
 * - The value is the minimum plus `totalOf` the side `spend`.
 * - Reserved units are in no account. With a maximum, both totals and the reserved units add up to
 *   `max - min`.
 * - `accounts` includes the amounts of `unstableCredits`, and includes neither the initial escrow nor the
 *   shares of `creations`. With a maximum, the created units count against the initial escrow.
 * - An account whose sides are both 0 is absent, so that equal states have equal bytes.
 */

/** The bounds of a counter. It starts with the value within its bounds that is nearest to 0. */
export interface CounterBounds {
  readonly min: number;
  /**
   * The greatest value. Without one, each region keeps the value within the safe range, as for a plain
   * counter.
   */
  readonly max?: number;
}

/**
 * The sum that the events of one actor, and transfers to it, have added and taken, without the initial escrow
 * of the counter. Escrow belongs to a region: a database that replaces another database uses the escrow of
 * its predecessors. So one account can be below 0.
 */
interface Account {
  readonly spend: ExactSum;
  readonly increment: ExactSum;
}

/** Escrow that a region has received and cannot use before the event that created it is stable. */
export interface UnstableCredit {
  readonly dot: Dot;
  readonly to: Actor;
  readonly side: EscrowSide;
  readonly by: number;
}

/** Units that a region has set aside, to confirm or cancel later. */
export interface Reservation {
  /** The event that reserved the units. Only its region can confirm or cancel. */
  readonly dot: Dot;
  readonly by: number;
  /** Expiry by the wall clock of the reserving region, in milliseconds since 1970. */
  readonly untilMillis: number;
  /**
   * True if another attempt of the command may be canonical. The reservation cannot be settled before the
   * event is stable.
   */
  readonly mayBeDuplicate: boolean;
}

/** The state of a bounded counter since its last delete. All lists are in order of dots. */
export interface Escrow {
  readonly accounts: ReadonlyMap<Actor, Account>;
  readonly unstableCredits: readonly UnstableCredit[];
  /** The claims to the initial escrow of the counter. The least dot gets it. */
  readonly claims: readonly Dot[];
  /** True once the least claim is stable, so that no lesser one can arrive. */
  readonly isClaimFinal: boolean;
  readonly reservations: readonly Reservation[];
  readonly creations: readonly Creation[];
}

export const emptyEscrow: Escrow = {
  accounts: new Map(),
  unstableCredits: [],
  claims: [],
  isClaimFinal: false,
  reservations: [],
  creations: [],
};

const emptyAccount: Account = { spend: 0, increment: 0 };

/** An amount for one side of an account. It may be negative. */
export interface Posting {
  readonly actor: Actor;
  readonly side: EscrowSide;
  readonly by: number;
}

export function credit(escrow: Escrow, { actor, side, by }: Posting): Escrow {
  const before = escrow.accounts.get(actor) ?? emptyAccount;
  const account = { ...before, [side]: addExactly(before[side], by) };
  const accounts = new Map(escrow.accounts);
  if (account.spend === 0 && account.increment === 0) accounts.delete(actor);
  else accounts.set(actor, account);
  return { ...escrow, accounts };
}

export function addUnstableCredit(escrow: Escrow, added: UnstableCredit): Escrow {
  const unstableCredits = [...escrow.unstableCredits, added].sort(
    (a, b) => compareDots(a.dot, b.dot) || (a.side < b.side ? -1 : a.side > b.side ? 1 : 0) || a.by - b.by,
  );
  return { ...escrow, unstableCredits };
}

export function withoutUnstableCredit(escrow: Escrow, { dot, to, side, by }: UnstableCredit): Escrow {
  const at = escrow.unstableCredits.findIndex(
    (one) => sameDot(one.dot, dot) && one.to === to && one.side === side && one.by === by,
  );
  return at < 0 ? escrow : { ...escrow, unstableCredits: escrow.unstableCredits.toSpliced(at, 1) };
}

export function addClaim(escrow: Escrow, dot: Dot): Escrow {
  if (escrow.claims.some((claim) => sameDot(claim, dot))) return escrow;
  return { ...escrow, claims: [...escrow.claims, dot].sort(compareDots) };
}

export function addReservation(escrow: Escrow, added: Reservation): Escrow {
  const reservations = [...escrow.reservations, added].sort((a, b) => compareDots(a.dot, b.dot));
  return { ...escrow, reservations };
}

/**
 * Removes a reservation. `undefined` if there is none: it was settled, or its event turned out to be a
 * duplicate.
 */
export function takeReservation(
  escrow: Escrow,
  dot: Dot,
): { readonly escrow: Escrow; readonly reservation: Reservation } | undefined {
  const reservation = escrow.reservations.find((one) => sameDot(one.dot, dot));
  if (reservation === undefined) return undefined;
  const reservations = escrow.reservations.filter((one) => one !== reservation);
  return { reservation, escrow: { ...escrow, reservations } };
}

/** The escrow that a new counter starts with. */
export type InitialEscrow = Readonly<Record<EscrowSide, number>>;

/** The part of the initial escrow that the creations have left. */
function leftOfInitial({ creations }: Escrow, initial: InitialEscrow, side: EscrowSide): ExactSum {
  const needsRoom = side === 'increment' && initial.increment > 0;
  return needsRoom ? addExactly(initial.increment, -createdUnits(creations)) : initial[side];
}

/** The escrow of a region, including unstable credits. */
export function balanceOf(
  escrow: Escrow,
  initial: InitialEscrow,
  region: string,
  side: EscrowSide,
): ExactSum {
  const [claim] = escrow.claims;
  let balance: ExactSum =
    claim && regionOf(claim.actor) === region ? leftOfInitial(escrow, initial, side) : 0;
  if (side === 'spend') balance = addExactly(balance, shareOf(escrow.creations, region));
  for (const [actor, account] of escrow.accounts) {
    if (regionOf(actor) === region) balance = addExactly(balance, account[side]);
  }
  return balance;
}

export interface UsableBalanceQuery {
  readonly region: string;
  readonly side: EscrowSide;
  readonly isStable: (dot: Dot) => boolean;
}

/** The escrow that a region may use now: its balance without unstable credits and unstable claims. */
export function usableBalanceOf(
  escrow: Escrow,
  initial: InitialEscrow,
  { region, side, isStable }: UsableBalanceQuery,
): number {
  let usable = balanceOf(escrow, initial, region, side);
  for (const one of escrow.unstableCredits) {
    const isCounted = one.side === side && regionOf(one.to) === region;
    if (isCounted && !isStable(one.dot)) usable = addExactly(usable, -one.by);
  }
  const [claim] = escrow.claims;
  if (claim && regionOf(claim.actor) === region && !escrow.isClaimFinal && !isStable(claim)) {
    usable = addExactly(usable, -leftOfInitial(escrow, initial, side));
  }
  return usable > 0 ? Number(usable) : 0;
}

/**
 * The actors with an account, including the owner of the initial escrow. The name of a region stands for its
 * share of the created units.
 */
export function actorsWithEscrow({ accounts, claims: [claim], creations }: Escrow): readonly Actor[] {
  return [...accounts.keys(), ...(claim ? [claim.actor] : []), ...regionsWithShare(creations)];
}

/** The regions with an account, sorted. */
export function regionsWithEscrow(escrow: Escrow): readonly string[] {
  return [...new Set(actorsWithEscrow(escrow).map(regionOf))].sort();
}

/** The escrow of all actors, including the initial escrow, claimed or not. */
export function totalOf(escrow: Escrow, initial: InitialEscrow, side: EscrowSide): ExactSum {
  let sum = leftOfInitial(escrow, initial, side);
  if (side === 'spend') sum = addExactly(sum, createdUnits(escrow.creations));
  for (const account of escrow.accounts.values()) sum = addExactly(sum, account[side]);
  return sum;
}

/** The balance of each region, including unstable credits. */
export function balancesByRegion(
  escrow: Escrow,
  initial: InitialEscrow,
  side: EscrowSide,
): ReadonlyMap<string, ExactSum> {
  return new Map(
    regionsWithEscrow(escrow).map((region) => [region, balanceOf(escrow, initial, region, side)]),
  );
}

/** The credits and the claim of a region that have become stable. `undefined` if there are none. */
export function findStableCredits(
  escrow: Escrow,
  region: string,
  isStable: (dot: Dot) => boolean,
): VersionVector | undefined {
  const [claim] = escrow.claims;
  const dots = escrow.unstableCredits.filter(({ to }) => regionOf(to) === region).map(({ dot }) => dot);
  if (claim && regionOf(claim.actor) === region && !escrow.isClaimFinal) dots.push(claim);
  let stable: VersionVector = new Map();
  for (const dot of dots.sort(compareDots)) if (isStable(dot)) stable = withDot(stable, dot);
  return stable.size === 0 ? undefined : stable;
}

export function encodeEscrow(escrow: Escrow): JsonObject {
  const { accounts, claims, creations, isClaimFinal, reservations, unstableCredits } = escrow;
  const balances = [...accounts].map(([actor, { spend, increment }]): [string, Json] => [
    actor,
    [encodeSum(spend), encodeSum(increment)],
  ]);
  return {
    accounts: Object.fromEntries(balances),
    claims: claims.map(encodeDot),
    ...(creations.length > 0 && { creations: creations.map(encodeCreation) }),
    isClaimFinal,
    reservations: reservations.map(({ dot, by, untilMillis, mayBeDuplicate }) => [
      encodeDot(dot),
      by,
      untilMillis,
      mayBeDuplicate,
    ]),
    unstableCredits: unstableCredits.map(({ dot, to, side, by }) => [encodeDot(dot), to, side, by]),
  };
}

export function decodeEscrow(json: Json): Escrow {
  const stored = storedObject(json);
  const accounts = new Map<Actor, Account>();
  for (const [actor, balances] of Object.entries(storedObject(stored.accounts))) {
    const [spend, increment] = storedArray(balances);
    accounts.set(actor, { spend: decodeSum(spend), increment: decodeSum(increment) });
  }
  return {
    accounts,
    unstableCredits: storedArray(stored.unstableCredits).map((one) => {
      const [dot, to, side, by] = storedArray(one);
      return {
        dot: decodeDot(dot),
        to: storedString(to),
        side: storedString(side) === 'increment' ? 'increment' : 'spend',
        by: storedNumber(by),
      };
    }),
    claims: storedArray(stored.claims).map(decodeDot),
    creations: storedArray(stored.creations ?? []).map(decodeCreation),
    isClaimFinal: stored.isClaimFinal === true,
    reservations: storedArray(stored.reservations).map((one) => {
      const [dot, by, untilMillis, mayBeDuplicate] = storedArray(one);
      return {
        dot: decodeDot(dot),
        by: storedNumber(by),
        untilMillis: storedNumber(untilMillis),
        mayBeDuplicate: mayBeDuplicate === true,
      };
    }),
  };
}
