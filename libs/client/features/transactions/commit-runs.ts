/**
 * Runs a transaction until one of its runs takes effect (PROTOCOL §8).
 *
 * ```
 *    ┌────────────────────────── a read has changed ◄──┐
 *    ▼                                                 │
 *   run ──► it has changes ──────────────► commit ─────┼──► an earlier attempt is stored: its result
 *    └────► it has none, or has failed ──► check ──────┴──► otherwise: the outcome of this run
 * ```
 *
 * All runs, and all attempts of a request, have one mutation id. The leader looks that id up before it checks
 * anything else. So no outcome of a run reaches the caller unless the leader has found no earlier attempt,
 * and no read that has changed. That includes a rejection of the commit, which is then checked like an error.
 */
import type { EntityRef, TransactionResult, TransactionRun } from '@atoll/api/types.js';
import { isPathOfRead } from '@atoll/core/sessions/conditions.js';
import { AtollError, RequestRejected } from '../../base/errors.js';
import { backoffMillis } from '../../base/clock.js';
import type { EncodedChange } from '../../session/changes.js';
import type { SessionContext, WriteOptions } from '../../session/session-context.js';

/** What one run has read, and what it has decided. `result` is a text that the regions only store. */
export type Run = {
  readonly reads: TransactionRun['reads'];
  /** A read did not come from the leader. */
  readonly hasLocalRead?: boolean;
} & ({ readonly changes: readonly EncodedChange[]; readonly result: string } | { readonly error: unknown });

interface Runs {
  readonly partitionKey: string;
  readonly mutationId: string;
  readonly options: WriteOptions & { readonly note?: string | undefined };
  /**
   * If it throws, the transaction ends without a check.
   *
   * @param likelyReads what this run will probably read; `undefined` in the first run
   */
  readonly run: (likelyReads: readonly EntityRef[] | undefined) => Promise<Run>;
  /** Whether a new run can succeed after `precondition_failed` at this path. Default: only for a read. */
  readonly isConflictAt?: (path: string) => boolean;
}

/**
 * @returns the result of the run that took effect. `undefined` if an erasure has removed it
 * @throws the error of the last run; AtollError `unavailable` if the runs conflict until the deadline
 */
export async function commitRuns(context: SessionContext, runs: Runs): Promise<string | undefined> {
  const { clock, timeoutMillis } = context.failover;
  let deadlineMillis = clock.monotonicMillis() + timeoutMillis;
  let likelyReads: readonly EntityRef[] | undefined;
  for (let count = 1; ; count += 1) {
    const run = await runs.run(likelyReads);
    const response = await sendRun(context, runs, run);
    if (!(response instanceof AtollError)) {
      if (response.replayed) return response.result;
      if ('error' in run) throw run.error;
      return run.result;
    }
    // Rejected reads can be of another shard, whose failure would fail the reads that are sent with them.
    likelyReads = rejectionOf(response)?.code === 'precondition_failed' ? run.reads : [];
    // A region that is behind must not use up the time for conflicts with other requests.
    if (run.hasLocalRead) deadlineMillis = clock.monotonicMillis() + timeoutMillis;
    else if (clock.monotonicMillis() > deadlineMillis) {
      const detail = `other requests keep changing what the transaction reads; it has run ${count} times. Retry the request with the same idempotency key`;
      throw new AtollError('unavailable', detail, { retryable: true, cause: response });
    } else await context.failover.sleep(backoffMillis(count, undefined, clock.fraction()));
  }
}

/**
 * @returns the error if a new run is needed
 * @throws AtollError any other error
 */
async function sendRun(
  context: SessionContext,
  { partitionKey, mutationId, options: { note, number, ...options }, isConflictAt = isPathOfRead }: Runs,
  run: Run,
): Promise<TransactionResult | AtollError> {
  const { reads } = run;
  const { changes = [], result = '' } = 'error' in run ? {} : run;
  // A run without changes needs the leader too.
  const writtenTypes = [(changes[0] ?? reads[0])?.type ?? ''];
  const send = (
    changes: readonly EncodedChange[],
    sent: Omit<TransactionRun, 'partitionKey'>,
    own: Pick<WriteOptions, 'number'> = {},
  ) =>
    context.write(
      changes,
      { ...options, ...own, writtenTypes, isIndependent: changes.length === 0 },
      (region, call) =>
        region.transact(changes, { ...call, mutationId, note, run: { partitionKey, ...sent } }),
    );
  // A region rejects an invalid request before the leader can check its reads, or look for an earlier
  // attempt. So each rejection is followed by a request with less in it.
  const requests = [
    () => send(changes, { reads, result }, { number }),
    ...(changes.length > 0 && reads.length > 0 ? [() => send([], { reads, result: '' })] : []),
    ...(changes.length + reads.length > 0 ? [() => send([], { reads: [], result: '' })] : []),
  ];
  let rejection: AtollError | undefined;
  for (const [index, request] of requests.entries()) {
    // The leader cannot check these reads. A run with its own reads either avoids them, or fails at the read.
    if (rejection && run.hasLocalRead && index === requests.length - 1) return rejection;
    try {
      const response = await request();
      if (!rejection || response.replayed) return response;
      break;
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      if (isConflict(error, isConflictAt)) return error;
      // A session gets `session_lost_writes` only once.
      if (error.code === 'session_lost_writes') throw error;
      const mayBeFromStaleRead = run.hasLocalRead && rejectionOf(error)?.retryable === false;
      // After an unknown outcome, the error of the check must not suggest that nothing was stored.
      if (error.retryable && !mayBeFromStaleRead) throw rejection?.retryable ? rejection : error;
      rejection ??= error;
    }
  }
  throw rejection as AtollError;
}

/** An attempt without a response turns a later rejection into the `cause` of an unknown outcome. */
function rejectionOf(error: AtollError): RequestRejected | undefined {
  return [error.cause, error].find((candidate) => candidate instanceof RequestRejected);
}

/**
 * A conflict calls for a new run even if the outcome of an attempt is unknown: that attempt has the same
 * reads, and the new run has the same mutation id.
 */
function isConflict(error: AtollError, isConflictAt: (path: string) => boolean): boolean {
  const rejection = rejectionOf(error);
  return rejection?.code === 'precondition_failed' && isConflictAt(rejection.problem.errors[0]?.path ?? '');
}
