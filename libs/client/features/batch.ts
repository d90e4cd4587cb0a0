import { batchChangesMax, sessionLengthMax } from '@atoll/api/limits.js';
import type { BatchChange } from '@atoll/api/types.js';
import { AtollError, invalidRequest, RequestRejected } from '../base/errors.js';
import { passesInSameRegion, regionsNamedIn } from '../failover/retry-decision.js';
import { caughtUpSessionOf, hasRemoval } from '../session/removals.js';
import { isNotCaughtUp } from '../session/session-calls.js';
import { WriteAttempts } from '../session/write-attempts.js';
import { checkedOptions } from '../base/check-arguments.js';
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
} from '../session/changes.js';
import { headerOf, type WriteNumber } from '../request/write-numbers.js';
import type { SessionContext } from '../session/session-context.js';
import { traceFailure } from '../base/tracing.js';

/**
 * The result of one change of a batch. `error` is what the change would have thrown if it had been sent
 * alone.
 */
export type BatchOutcome =
  { readonly ok: true; readonly written: Written } | { readonly ok: false; readonly error: AtollError };

export interface BatchOptions extends WaitOptions {
  /** Returns the errors of the changes in their outcomes, and does not throw `BatchFailed`. */
  readonly settled?: boolean;
}

/**
 * At least one change of a batch has failed, and others may have succeeded. `cause`, `code` and `retryable`
 * are those of the first retryable error, or else of the first error.
 */
export class BatchFailed extends AtollError {
  protected static override readonly brand: string = 'atoll/BatchFailed/';

  declare readonly cause: AtollError;

  /** @param outcomes one per change, in the same order */
  constructor(readonly outcomes: readonly BatchOutcome[]) {
    const errors = outcomes.flatMap((outcome) => (outcome.ok ? [] : outcome.error));
    // If a change may still be stored, the caller must retry.
    const retryable = errors.filter((error) => error.retryable);
    const cause = (retryable.find((error) => error.message !== notSentDetail) ??
      retryable[0] ??
      errors[0]) as AtollError;
    const index = outcomes.findIndex((outcome) => !outcome.ok && outcome.error === cause);
    const { code, message, requestId, region } = cause;
    const detail = `${errors.length} of ${outcomes.length} changes of the batch failed; see error.outcomes, or pass { settled: true } to get them as the result. changes[${index}]: ${message}`;
    super(code, detail, { retryable: cause.retryable, requestId, region, cause });
  }
}

const notSentDetail =
  'the change was not sent, because another change of the batch failed with a retryable error';

/** One change of a batch, with what has happened to it. */
interface Entry {
  readonly change: BatchChange & EncodedChange;
  readonly number: WriteNumber | undefined;
  readonly isBasedOnSyncing: boolean;
  readonly attempts: WriteAttempts;
  outcome?: BatchOutcome;
}

/** See `Session.batch`. Each change has the mutation id that it would have alone. */
export async function batch(
  context: SessionContext,
  changes: readonly (AnyChange & Purpose)[],
  given: BatchOptions = {},
): Promise<readonly BatchOutcome[]> {
  const { settled = false, ...options } = checkedOptions(given, [...waitOptionNames, 'settled']);
  if (typeof settled !== 'boolean') throw invalidRequest('settled: expected true or false');
  // An invalid change must throw before another one has taken a step.
  const writes = changes.map((one) => {
    const { purpose, ...change } = checkedOptions(one);
    const encoded = encodeChange(change, context.isReceived);
    return {
      change,
      encoded,
      subject: subjectOf(encoded),
      changes: [encoded],
      purpose: checkedPurpose(purpose),
    };
  });
  const entries: Entry[] = [];
  // The requests begin when all changes have their steps.
  const sending = Promise.resolve().then(() => sendEntries(context, entries, options));
  const { results, keepForRetry } = context.steps.writeAll(writes, async ({ change, encoded }, step) => {
    const { note } = change;
    const entry: Entry = {
      change: { ...encoded, mutationId: step.mutationId, ...(note !== undefined && { note }) },
      number: step.number ?? context.steps.numbers?.takeMark(),
      isBasedOnSyncing: isBasedOnSyncing(change),
      attempts: new WriteAttempts(context.sender.canBeRetried),
    };
    entries.push(entry);
    await sending;
    if (entry.outcome?.ok) return entry.outcome.written;
    throw entry.outcome?.error ?? new AtollError('unavailable', notSentDetail, { retryable: true });
  });
  const outcomes = (await Promise.allSettled(results)).map((result, index): BatchOutcome => {
    if (result.status === 'fulfilled') return { ok: true, written: result.value };
    const error: unknown = explainRejection(changes.slice(index, index + 1), result.reason);
    if (!(error instanceof AtollError)) throw error;
    if (error.message !== notSentDetail) traceFailure(error);
    return { ok: false, error };
  });
  if (settled || outcomes.every(({ ok }) => ok)) return outcomes;
  keepForRetry(outcomes.map(({ ok }) => ok));
  throw new BatchFailed(outcomes);
}

/** Gives each entry that is sent its outcome. */
async function sendEntries(
  context: SessionContext,
  entries: readonly Entry[],
  options: WaitOptions,
): Promise<void> {
  for (const request of splitIntoRequests(entries)) {
    await Promise.all(splitByOwner(context, request).map((part) => sendNumbered(context, part, options)));
    // A change that may still be stored must not be overtaken by a later one of its entity.
    if (request.some(({ outcome }) => outcome?.ok === false && outcome.error.retryable)) break;
  }
}

/** Sends a change again while another write of the request has its number. */
async function sendNumbered(
  context: SessionContext,
  entries: readonly Entry[],
  options: WaitOptions,
): Promise<void> {
  await sendChanges(context, entries, options);
  const moveOn = async (entry: Entry): Promise<void> => {
    const { number, outcome } = entry;
    if (!number || outcome?.ok !== false) return;
    try {
      await number.owner.moveOn(number, outcome.error);
      delete entry.outcome;
    } catch (error) {
      entry.outcome = { ok: false, error: error as AtollError };
    }
  };
  await Promise.all(entries.filter(({ outcome }) => !outcome?.ok).map(moveOn));
  const moved = entries.filter(({ outcome }) => !outcome);
  for (const entry of moved) entry.attempts.ownError = undefined;
  if (moved.length > 0) await sendNumbered(context, moved, options);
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
    const removes = () =>
      hasRemoval(
        context.client,
        withoutOutcome().map(({ change }) => change),
      );
    await context.calls.send(
      writtenTypes[0] ?? '',
      { ...options, writtenTypes, removes },
      async (region, call) => {
        const sent = withoutOutcome();
        const changes = sent.map(({ change }) => change);
        context.scans.noteWrites(changes);
        const writeNumbers = headerOf(sent.map(({ number }) => number));
        const result = await region.batch(changes, { ...call, writeNumbers }).catch((error: unknown) => {
          if (!isAboutBody(error)) for (const { attempts } of sent) attempts.failed(region.region, error);
          throw error;
        });
        const errors = new Map<Entry, RequestRejected>();
        for (const [index, outcome] of result.outcomes.entries()) {
          const entry = sent[index] as Entry;
          if (outcome.ok) {
            entry.outcome = { ok: true, written: writtenOf(outcome.write) };
            context.client.types.readable = entry.change.type;
            continue;
          }
          const error = new RequestRejected(outcome.error);
          entry.attempts.failed(region.region, error);
          if (needsDecision(error)) errors.set(entry, error);
          else entry.outcome = { ok: false, error: entry.attempts.errorFor(error) };
        }
        if (call.session !== undefined) await failRemovalsThatAreBehind(context, errors);
        const deciding = decidingError([...errors.values()]);
        if (deciding === undefined) return result;
        if (result.outcomes.some((one) => one.ok || one.error.code === 'acks_incomplete'))
          context.tokens.received(call.session, result.session);
        throw deciding;
      },
    );
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    const left = withoutOutcome();
    if (isAboutBody(error) && left.length > 1) {
      const half = Math.ceil(left.length / 2);
      for (const some of [left.slice(0, half), left.slice(half)]) await sendChanges(context, some, options);
      return;
    }
    for (const entry of left) {
      const own =
        isAboutBody(error) || error.code === 'client_closed' ? error : (entry.attempts.ownError ?? error);
      entry.outcome = { ok: false, error: entry.attempts.errorFor(own) };
    }
  }
}

/**
 * After `not_caught_up`, the remaining changes continue together with fewer tokens. A removal continues
 * only if the region has confirmed that its shard is not behind. Otherwise its error becomes its outcome.
 */
async function failRemovalsThatAreBehind(
  { client }: SessionContext,
  errors: Map<Entry, RequestRejected>,
): Promise<void> {
  if (![...errors.values()].some(isNotCaughtUp)) return;
  for (const [entry, error] of errors) {
    if (caughtUpSessionOf(error) !== undefined || !(await hasRemoval(client, [entry.change]))) continue;
    entry.outcome = { ok: false, error: entry.attempts.errorFor(error) };
    errors.delete(entry);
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
    errors.find((error) => caughtUpSessionOf(error) !== undefined) ??
    errors.find(({ retryable }) => retryable);
  if (strictest !== undefined || first === undefined) return strictest;
  // All changes need more units, which different regions may have.
  const problem = { ...first.problem, regions: [...new Set(errors.flatMap(regionsNamedIn))] };
  return new RequestRejected(problem);
}
