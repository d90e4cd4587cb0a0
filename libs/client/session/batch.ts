import { batchChangesMax, sessionLengthMax } from '@atoll/api/limits.js';
import type { BatchChange } from '@atoll/api/types.js';
import { AtollError, RequestRejected } from '../errors.js';
import { passesInSameRegion, regionsNamedIn } from '../retry-decision.js';
import { checkedOptions } from './check-arguments.js';
import {
  checkedPurpose,
  checkWholeValues,
  encodeChange,
  explainRejection,
  isBasedOnSyncing,
  subjectOf,
  waitOptionNames,
  writtenOf,
  type AnyChange,
  type EncodedChange,
  type Purpose,
  type WaitOptions,
  type Written,
} from './changes.js';
import type { WriteStep } from './steps/request-steps.js';
import { WriteAttempts, type SessionContext } from './session-context.js';
import { noteReadableType } from './token-join.js';
import { traceFailure } from '../tracing.js';

/**
 * The result of one change of a batch. `error` is what the change would have thrown if it had been sent
 * alone.
 */
export type BatchOutcome =
  { readonly ok: true; readonly written: Written } | { readonly ok: false; readonly error: AtollError };

/** One change of a batch, with what has happened to it. */
interface Entry {
  readonly change: BatchChange & EncodedChange;
  readonly step: WriteStep;
  readonly isBasedOnSyncing: boolean;
  readonly attempts: WriteAttempts;
  outcome?: BatchOutcome;
}

/** See `Session.batch`. Each change has the mutation id that it would have alone. */
export async function batch(
  context: SessionContext,
  changes: readonly (AnyChange & Purpose)[],
  given: WaitOptions = {},
): Promise<readonly BatchOutcome[]> {
  const options = checkedOptions(given, waitOptionNames);
  // An invalid change must throw before another one has taken a step.
  const checked = changes.map((one) => {
    const { purpose, ...change } = checkedOptions(one);
    return { change, encoded: encodeChange(change), purpose: checkedPurpose(purpose) };
  });
  const entries = checked.map(({ change, encoded, purpose }): Entry => {
    const { note } = change;
    const step = context.steps.nextWrite(subjectOf(encoded), [encoded], purpose);
    const mutationId = context.mutationId(step.name);
    const entry = {
      change: { ...encoded, mutationId, ...(note !== undefined && { note }) },
      step,
      isBasedOnSyncing: isBasedOnSyncing(change),
      attempts: new WriteAttempts(context.canBeRetried),
    };
    // A repeat later in the batch must not unblock this change.
    failIfBlocked(entry);
    return entry;
  });
  const allowed = entries.filter(({ outcome }) => !outcome);
  for (const request of splitIntoRequests(allowed)) {
    const parts = splitByOwner(context, request);
    await Promise.all(parts.map((part) => sendChanges(context, part, options)));
    // A change that may still be stored must not be overtaken by a later one of its entity.
    if (request.some(({ outcome }) => outcome?.ok === false && outcome.error.retryable)) break;
  }
  for (const entry of allowed) failIfStoredTooEarly(entry);
  for (const { step, outcome } of allowed) if (!outcome?.ok) step.failed(outcome?.error ?? notSent());
  return entries.map(({ outcome }, index) => {
    if (outcome?.ok) return outcome;
    const error = outcome ? explainRejection(changes.slice(index, index + 1), outcome.error) : notSent();
    if (outcome) traceFailure(error);
    return { ok: false, error };
  });
}

/** Gives the entry its outcome if it must wait for a failed write of an earlier call. */
function failIfBlocked(entry: Entry): void {
  try {
    entry.step.checkOrder([entry.change]);
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    entry.outcome = { ok: false, error };
    entry.step.failed(error);
  }
}

function failIfStoredTooEarly(entry: Entry): void {
  try {
    if (entry.outcome?.ok) entry.step.checkStored(entry.change, entry.outcome.written);
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    entry.outcome = { ok: false, error };
  }
}

/**
 * A request has at most one change of each entity. Otherwise a region could reject the first change as
 * `overloaded` and accept the second, and the retried first one would come last.
 */
function splitIntoRequests(entries: readonly Entry[]): readonly (readonly Entry[])[] {
  const requests: Entry[][] = [];
  const lastRequestOf = new Map<string, number>();
  for (const entry of entries) {
    const entity = `${entry.change.type}/${entry.change.id}`;
    let index = (lastRequestOf.get(entity) ?? -1) + 1;
    while (requests[index]?.length === batchChangesMax) index += 1;
    (requests[index] ??= []).push(entry);
    lastRequestOf.set(entity, index);
  }
  return requests;
}

/** The changes of a request do not depend on each other, so each process can get its own at the same time. */
function splitByOwner(
  { failover, tokens }: SessionContext,
  request: readonly Entry[],
): readonly (readonly Entry[])[] {
  const parts = failover.current.groupByOwner?.(request, ({ change }) => change) ?? [request];
  // Each part returns a token that covers the session, and one request must be able to carry them all.
  return parts.length * (tokens.current?.length ?? 0) > sessionLengthMax / 2 ? [request] : parts;
}

/** Gives each entry its outcome. An attempt sends only the changes that have none yet. */
async function sendChanges(
  context: SessionContext,
  entries: readonly Entry[],
  options: WaitOptions,
): Promise<void> {
  const withoutOutcome = () => entries.filter(({ outcome }) => outcome === undefined);
  try {
    const syncing = entries.filter((entry) => entry.isBasedOnSyncing);
    if (syncing.length > 0) {
      const changes = syncing.map(({ change }) => change);
      for (const [index, error] of (await checkWholeValues(context, changes)).entries())
        if (error) (syncing[index] as Entry).outcome = { ok: false, error };
      if (withoutOutcome().length === 0) return;
    }
    const writtenTypes = entries.map(({ change }) => change.type);
    await context.send(writtenTypes[0] ?? '', { ...options, writtenTypes }, async (region, call) => {
      const sent = withoutOutcome();
      const changes = sent.map(({ change }) => change);
      context.scans.noteWrites(changes);
      const result = await region.batch(changes, call).catch((error: unknown) => {
        if (!isAboutBody(error)) for (const { attempts } of sent) attempts.failed(region.region, error);
        throw error;
      });
      const errors: RequestRejected[] = [];
      for (const [index, outcome] of result.outcomes.entries()) {
        const entry = sent[index] as Entry;
        if (outcome.ok) {
          entry.outcome = { ok: true, written: writtenOf(outcome.write) };
          noteReadableType(context.failover, entry.change.type);
          continue;
        }
        const error = new RequestRejected(outcome.error);
        entry.attempts.failed(region.region, error);
        if (needsDecision(error)) errors.push(error);
        else entry.outcome = { ok: false, error: entry.attempts.errorFor(error) };
      }
      const deciding = decidingError(errors);
      if (deciding === undefined) return result;
      if (result.outcomes.some((one) => one.ok || one.error.code === 'acks_incomplete'))
        context.tokens.received(call.session, result.session);
      throw deciding;
    });
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    const left = withoutOutcome();
    if (isAboutBody(error) && left.length > 1) {
      const half = Math.ceil(left.length / 2);
      for (const some of [left.slice(0, half), left.slice(half)]) await sendChanges(context, some, options);
      return;
    }
    for (const entry of left) {
      const own = isAboutBody(error) ? error : (entry.attempts.ownError ?? error);
      entry.outcome = { ok: false, error: entry.attempts.errorFor(own) };
    }
  }
}

const bodyCodes: ReadonlySet<string> = new Set([
  'invalid_request',
  'invalid_value',
  'out_of_range',
  'too_deep',
  'too_large',
]);

/**
 * A region rejects a whole request that is too large or has one malformed change. Its halves are then sent
 * one after another.
 */
export function isAboutBody(error: unknown): boolean {
  return error instanceof RequestRejected && bodyCodes.has(error.code);
}

/** Whether failover or the session reacts to the error of a change. */
function needsDecision(error: RequestRejected): boolean {
  return error.retryable || error.code === 'session_lost_writes' || regionsNamedIn(error).length > 0;
}

/** The remaining changes are sent together, so one error decides where they go. The strictest one wins. */
function decidingError(errors: readonly RequestRejected[]): RequestRejected | undefined {
  const [first] = errors;
  const strictest =
    errors.find(({ code }) => code === 'session_lost_writes') ??
    errors.find(passesInSameRegion) ??
    errors.find(({ retryable }) => retryable);
  if (strictest !== undefined || first === undefined) return strictest;
  // All changes need more units, which different regions may have.
  const problem = { ...first.problem, regions: [...new Set(errors.flatMap(regionsNamedIn))] };
  return new RequestRejected(problem);
}

function notSent(): AtollError {
  const detail = 'the change was not sent, because another change of the batch failed with a retryable error';
  return new AtollError('unavailable', detail, { retryable: true });
}
