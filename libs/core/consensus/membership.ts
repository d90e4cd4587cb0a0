import { majorityOf } from '../sessions/acks.js';
import type { Epoch } from './epoch.js';

/**
 * The regions that vote in strong shards. Raft calls it a configuration. Each membership has a number and is
 * decided in an epoch of the previous one, so no two have the same number (PROTOCOL §8).
 */
export interface Membership {
  readonly number: number;
  /** The names of the voting regions, sorted and unique. */
  readonly voters: readonly string[];
  /** Voters that store, vote and acknowledge, but never lead. */
  readonly witnesses: readonly string[];
  /**
   * Regions that this membership removed because an operator declared them permanently stopped or destroyed.
   */
  readonly stopped: readonly string[];
}

/** All decided memberships, from number 1 without gaps. */
export type Memberships = readonly [Membership, ...Membership[]];

export type VoterChange =
  | { readonly kind: 'add'; readonly region: string; readonly isWitness: boolean }
  /** `isStopped`: an operator declares that the region is permanently stopped or destroyed. */
  | { readonly kind: 'remove'; readonly region: string; readonly isStopped: boolean };

export type MembershipChange =
  | { readonly kind: 'changed'; readonly next: Membership }
  | { readonly kind: 'same' }
  | { readonly kind: 'rejected'; readonly reason: string };

/** Membership 1 is not decided by an election: see `first-voters.ts`. */
export function firstMembership(voters: readonly string[], witnesses: readonly string[] = []): Memberships {
  return [{ number: 1, voters: sorted(voters), witnesses: sorted(witnesses), stopped: [] }];
}

/**
 * A region can be declared stopped only in a membership of this size: the other voter then has every decided
 * event.
 */
const stoppableSize = 2;

export function latestOf(known: Memberships): Membership {
  return known.at(-1) ?? known[0];
}

export function membershipOf(known: Memberships, number: number): Membership | undefined {
  return known[number - 1];
}

export function mayLead({ voters, witnesses }: Membership, region: string): boolean {
  return voters.includes(region) && !witnesses.includes(region);
}

/**
 * Computes the next membership. Only one region changes at a time, so majorities of successive memberships
 * overlap.
 */
export function changeVoters(known: Memberships, change: VoterChange): MembershipChange {
  const { number, voters, witnesses } = latestOf(known);
  const { region } = change;
  const others = voters.filter((voter) => voter !== region);
  const otherWitnesses = witnesses.filter((voter) => voter !== region);
  const next = { number: number + 1, stopped: [] };
  if (change.kind === 'add') {
    if (voters.includes(region) && witnesses.includes(region) === change.isWitness) return { kind: 'same' };
    const among = change.isWitness ? sorted([...otherWitnesses, region]) : otherWitnesses;
    return requirePossibleLeader({ ...next, voters: sorted([...others, region]), witnesses: among });
  }
  if (!voters.includes(region)) return { kind: 'same' };
  if (change.isStopped && voters.length !== stoppableSize)
    return {
      kind: 'rejected',
      reason: `a region can be declared stopped only if there are two voters; there are ${voters.length}. A majority must remove it. If the majority is lost, first start those regions with new databases`,
    };
  const stopped = change.isStopped ? [region] : [];
  return requirePossibleLeader({ ...next, voters: others, witnesses: otherWitnesses, stopped });
}

function requirePossibleLeader(next: Membership): MembershipChange {
  if (next.voters.some((region) => mayLead(next, region))) return { kind: 'changed', next };
  return { kind: 'rejected', reason: 'no remaining voter could lead a shard' };
}

/** Whether the voters that satisfy `has` are a majority. */
export function isMajority(voters: readonly string[], has: (region: string) => boolean): boolean {
  return voters.filter((voter) => has(voter)).length >= majorityOf(voters.length);
}

/**
 * The voters whose promises a candidate can wait for. Excludes regions that a membership after `number`, up
 * to the candidate's own, declared stopped.
 */
export function votersOf(
  known: Memberships,
  { number, own }: { readonly number: number; readonly own: number },
): readonly string[] {
  const stopped = new Set(known.slice(number, own).flatMap((later) => later.stopped));
  return (membershipOf(known, number)?.voters ?? []).filter((voter) => !stopped.has(voter));
}

/**
 * Removes a region from the latest membership, for a candidate that takes over while the region is being
 * declared stopped.
 */
export function withoutVoter(known: Memberships, region: string): Memberships {
  const { voters, ...latest } = latestOf(known);
  const rest = known.slice(0, -1);
  const last = { ...latest, voters: voters.filter((voter) => voter !== region) };
  const [first, ...later] = [...rest, last];
  return [first ?? last, ...later];
}

/**
 * Whether the regions that satisfy `has` are a majority of every membership from that of `adopted` up to
 * `own`. With fewer, an epoch in between could have decided events that the candidate does not know.
 */
export function hasEveryMajority(
  known: Memberships,
  { adopted, own }: { readonly adopted: Epoch; readonly own: number },
  has: (region: string) => boolean,
): boolean {
  const from = Math.max(adopted.membership, 1);
  for (let number = from; number <= own; number += 1) {
    const voters = votersOf(known, { number, own });
    if (voters.length === 0 || !isMajority(voters, has)) return false;
  }
  return true;
}

/** Whether a proposed membership directly follows the membership of the epoch. */
export function isNextMembership(proposed: Memberships, epoch: Epoch): boolean {
  return latestOf(proposed).number === epoch.membership + 1;
}

export interface FormerVoter {
  readonly region: string;
  /** Number of the last membership with this region. */
  readonly lastMembership: number;
  /** Whether no election needs the region's vote any more. It must keep running until then. */
  readonly isRetired: boolean;
}

/**
 * Regions that were voters and are no longer.
 *
 * @param startedIn per strong shard, the membership of the latest decided term start; 0 if there is none
 */
export function formerVoters(known: Memberships, startedIn: readonly number[]): readonly FormerVoter[] {
  const now = latestOf(known);
  const lastMemberships = new Map<string, number>();
  for (const { number, voters } of known) for (const region of voters) lastMemberships.set(region, number);
  const least = Math.min(now.number, ...startedIn);
  return [...lastMemberships]
    .filter(([region]) => !now.voters.includes(region))
    .map(([region, lastMembership]) => ({ region, lastMembership, isRetired: least > lastMembership }));
}

function sorted(regions: readonly string[]): readonly string[] {
  return [...new Set(regions)].sort();
}
