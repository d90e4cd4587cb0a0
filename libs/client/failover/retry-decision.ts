import type { Problem } from '@atoll/api/types.js';
import { isBadGateway, NoResponse, RequestRejected, type AtollError } from '../base/errors.js';
import { cutOffLeaderOf } from '../base/outcome.js';
import { ConnectionFailed, ProcessFailed } from '../connection/process-failed.js';

/** The failed attempts of one call. Regions are given by their names. */
export interface Attempts {
  /** The transient errors since the last pause. */
  readonly failed: readonly Pick<Failure, 'region' | 'error'>[];
  /** Regions that rejected the call for good, or cannot accept it. */
  readonly rejected: readonly string[];
  /** The first error that is not retryable. */
  readonly rejection?: AtollError | undefined;
}

export const noAttempts: Attempts = { failed: [], rejected: [] };

/** An attempt that has just failed, and the state of the client after it. */
export interface Failure {
  readonly error: AtollError;
  readonly region: string;
  /** All regions that the call may be sent to. */
  readonly regions: readonly string[];
  readonly down: readonly string[];
  readonly isBudgetSpent: boolean;
  readonly isPastDeadline: boolean;
  /** The call does not end when its regions have no majority. */
  readonly waitsForMajority?: boolean | undefined;
  /** The call does not end when its regions cannot reach a leader that works. */
  readonly waitsForLeader?: boolean | undefined;
  /** The call does not end when a queue is full. */
  readonly waitsForRoom?: boolean | undefined;
}

export type RetryDecision =
  | { readonly kind: 'fail'; readonly error: AtollError }
  /** The next attempt goes to one of `regions`, which is never empty: at once, or after a pause. */
  | { readonly kind: 'send' | 'pause'; readonly regions: readonly string[]; readonly attempts: Attempts };

/**
 * Decides whether a call is retried, and where. It tries each region once, pauses, and begins again. After a
 * rejection, only the regions that the rejection names are left.
 */
export function decideRetry(before: Attempts, failure: Failure): RetryDecision {
  const { error, region, regions, down, isBudgetSpent, isPastDeadline } = failure;
  if (error.code === 'overloaded' && (isBudgetSpent || (isOfFullQueue(error) && !failure.waitsForRoom)))
    return { kind: 'fail', error };
  const attempts = withFailure(before, failure);
  if (isRetriedInRegion(before, failure))
    return {
      kind: 'send',
      regions: [region],
      attempts: error instanceof ConnectionFailed ? attempts : before,
    };

  const { failed, rejected, rejection } = attempts;
  const left = regions.filter((one) => !rejected.includes(one));
  // The caller already has an answer, so the call does not wait for a region that is down.
  if (rejection !== undefined && left.every((one) => down.includes(one)))
    return { kind: 'fail', error: rejection };
  if (error.retryable && isPastDeadline) return { kind: 'fail', error: rejection ?? error };

  const afterPause = { ...attempts, failed: [] };
  // Busy is not dead: the next region would get all of the load, and replicate it to this one.
  const isBusy = error.code === 'overloaded' || (error.code === 'deadline_exceeded' && isBudgetSpent);
  if (passesInSameRegion(error) || (isBusy && !down.includes(region)))
    return { kind: 'pause', regions: [region], attempts: afterPause };
  const untried = left.filter((one) => !failed.some((attempt) => attempt.region === one));
  if (untried.length > 0) return { kind: 'send', regions: untried, attempts };
  const errors = failed.map((attempt) => attempt.error);
  const partition = !failure.waitsForMajority && findPartition(errors, failure);
  return partition
    ? { kind: 'fail', error: rejection ?? partition }
    : { kind: 'pause', regions: left, attempts: afterPause };
}

/**
 * Whether only a process or a connection has failed. The next attempt then opens a connection to the
 * configured address of the region, which shows whether the region is down.
 */
export function isRetriedInRegion(
  { failed }: Attempts,
  { error, region, down, isPastDeadline }: Failure,
): boolean {
  const isSecond = error instanceof ConnectionFailed && failed.some((attempt) => attempt.region === region);
  return error instanceof ProcessFailed && !isSecond && !isPastDeadline && !down.includes(region);
}

/**
 * The first error, if the errors of all regions show that none reaches a majority or the leader. A region
 * that got the call and did not respond may only be slow, so such regions must be too few for a majority.
 */
function findPartition(errors: readonly AtollError[], { waitsForLeader }: Failure): AtollError | undefined {
  const responses = errors.filter((error) => !(error instanceof NoResponse));
  const slow = errors.filter((error) => error instanceof NoResponse && error.wasSent && !isBadGateway(error));
  const isPartitioned = (error: AtollError): boolean =>
    namesUnreachableVoters(error) || (!waitsForLeader && cutOffLeaderOf(error) !== undefined);
  const isKnown = responses.every(isPartitioned) && slow.length <= errors.length / 2;
  return isKnown ? responses[0] : undefined;
}

/**
 * True if `no_majority` lists unreachable voters. Without that list, a new leader may only have been too slow
 * for a short wait.
 */
function namesUnreachableVoters(error: AtollError): boolean {
  return error instanceof RequestRejected && error.code === 'no_majority' && 'unreachable' in error.problem;
}

function withFailure(attempts: Attempts, { error, region, regions }: Failure): Attempts {
  const { failed, rejected, rejection } = attempts;
  if (error.retryable) return { ...attempts, failed: [...failed, { region, error }] };
  // A wrong address of the nearest region fails at once, so it is noticed. One of another region must not end
  // a failover.
  const isSkipped = error.code === 'wrong_region' && region !== regions[0];
  if (rejection !== undefined || isSkipped) return { ...attempts, rejected: [...rejected, region] };
  const named = regionsNamedIn(error);
  return {
    failed,
    rejected: regions.filter((one) => one === region || !named.includes(one)),
    rejection: error,
  };
}

const sameRegionCodes: ReadonlySet<string> = new Set([
  'owner_moved',
  'type_moving',
  'not_yet_stable',
  'acks_incomplete',
]);

/** Whether the call is retried where it failed. Another region would store the same command a second time. */
export function passesInSameRegion({ code }: AtollError): boolean {
  return sameRegionCodes.has(code);
}

/**
 * The regions that a rejection names, because they may accept the same call: they have units, or the list of
 * a page.
 */
export function regionsNamedIn(error: AtollError): readonly string[] {
  if (!(error instanceof RequestRejected)) return [];
  if (error.code !== 'insufficient_escrow' && error.code !== 'page_of_other_region') return [];
  return (error.problem as Problem & { readonly regions?: readonly string[] }).regions ?? [];
}

/**
 * Whether `overloaded` comes from the queue of the client, or from a region in which too many calls wait for
 * other regions. A retry would only keep the call in memory.
 */
function isOfFullQueue(error: AtollError): boolean {
  return error instanceof RequestRejected && error.problem.limit !== undefined;
}

/** Whether the attempt added load without a result. It counts against the budget of retries. */
export function wasSentInVain(error: AtollError): boolean {
  return (
    (error.code === 'overloaded' && !isOfFullQueue(error)) ||
    error.code === 'deadline_exceeded' ||
    (error instanceof NoResponse && error.wasSent && !isBadGateway(error))
  );
}
