import { setTimeout as sleep } from 'node:timers/promises';
import { newMutationId, RequestRejected } from '@atoll/client';
import type { RegionClient } from '@atoll/client/admin';
import { backoffMillis, classifyFailure, type RetryOutcome } from '@atoll/client/internal';
import type { BatchChange, WriteResult } from '@atoll/api/types.js';
import { clientOf, recordWrite, partOf, type ChangeRequest, type Workload } from './workload.js';

/** Result of a batch: the outcome of each change, and a session token that covers them. */
export interface SentBatch {
  readonly ends: readonly RetryOutcome[];
  readonly session: string | undefined;
}

/** A change of a batch, with the number of the client that it counts for. */
export interface BatchedChange extends ChangeRequest {
  readonly process: number;
}

/**
 * Sends changes as one batch, and retries those without an outcome until all are known. Each is recorded for its own client: they are concurrent, so no two may
 * share one.
 */
export async function changeInBatch(
  workload: Workload,
  region: string,
  wanted: readonly BatchedChange[],
  session?: string,
): Promise<SentBatch> {
  const client = clientOf(workload, region);
  const invoked = workload.recorder.nanoseconds();
  const changes = wanted.map(({ entity, operations, observed, mutationId }): BatchChange => ({
    ...entity,
    operations,
    ...(observed === undefined ? {} : { observed }),
    mutationId: mutationId ?? newMutationId(region),
  }));
  const sent = await sendUntilKnown(client, changes, workload.patienceMillis, session);
  const { ends } = sent;
  for (const [index, { entity, operations, process }] of wanted.entries()) {
    const { mutationId = '' } = changes[index] ?? {};
    const end = ends[index] as RetryOutcome;
    const parts = operations.map((operation) => partOf(entity, operation));
    recordWrite(workload, { process, sessionName: null, region, parts, mutationId, invoked, end });
  }
  return sent;
}

async function sendUntilKnown(
  client: RegionClient,
  changes: readonly BatchChange[],
  patienceMillis: number,
  session: string | undefined,
): Promise<SentBatch> {
  const deadline = performance.now() + patienceMillis;
  const ends = new Array<RetryOutcome | undefined>(changes.length).fill(undefined);
  const mayHaveExecuted = new Array<boolean>(changes.length).fill(false);
  let token = session;
  for (let tries = 1; ; tries += 1) {
    const open = changes.map((_, index) => index).filter((index) => ends[index] === undefined);
    const isLast = performance.now() > deadline;
    const pending = open.map((index) => changes[index] as BatchChange);
    const { outcomes, issued } = await sendOnce(client, pending, token);
    token = issued ?? token;
    for (const [at, index] of open.entries()) {
      const outcome = outcomes[at] as SentOnce;
      if (outcome.kind === 'ok') {
        ends[index] = { kind: 'ok', write: outcome.write, tries };
        continue;
      }
      const { error, retryable } = outcome;
      mayHaveExecuted[index] ||= outcome.mayHaveExecuted;
      if (!retryable || isLast)
        ends[index] = { kind: mayHaveExecuted[index] ? 'unknown' : 'fail', error, tries };
    }
    if (ends.every((end) => end !== undefined)) return { ends, session: token };
    await sleep(backoffMillis(tries));
  }
}

type SentOnce =
  | { readonly kind: 'ok'; readonly write: WriteResult }
  | {
      readonly kind: 'failed';
      readonly error: Error;
      readonly retryable: boolean;
      readonly mayHaveExecuted: boolean;
    };

async function sendOnce(
  client: RegionClient,
  changes: readonly BatchChange[],
  session: string | undefined,
): Promise<{ readonly outcomes: readonly SentOnce[]; readonly issued: string | null }> {
  try {
    const answer = await client.batch(changes, session === undefined ? {} : { session });
    const outcomes = answer.outcomes.map((outcome): SentOnce =>
      outcome.ok
        ? { kind: 'ok', write: outcome.write }
        : { kind: 'failed', ...classifyFailure(new RequestRejected(outcome.error)) },
    );
    return { outcomes, issued: answer.session };
  } catch (error) {
    const failure = classifyFailure(error);
    return { outcomes: changes.map((): SentOnce => ({ kind: 'failed', ...failure })), issued: null };
  }
}
