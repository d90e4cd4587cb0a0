import type { EntityRef } from '@atoll/api/types.js';
import { exactJson } from '@atoll/core/encoding/exact-json.js';
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { resultBytesMax } from '@atoll/core/events/event.js';
import { AtollError, invalidRequest } from '../../base/errors.js';
import { waitOptionNames } from '../../session/changes.js';
import { checkedOptions, checkText } from '../../base/check-arguments.js';
import type { SessionContext } from '../../session/session-context.js';
import type { WriteStep } from '../../request/request-steps.js';
import { commitRuns, type Run } from './commit-runs.js';
import { OpenTransaction } from './open-transaction.js';
import { RunReads } from './run-reads.js';
import type { TransactionOptions } from './transaction-api.js';

interface TransactionCall {
  readonly partitionKey: string;
  readonly purpose: string;
  /** Runs the application's function. */
  readonly work: (transaction: OpenTransaction) => unknown;
  readonly options: TransactionOptions | undefined;
}

/** See `Session.transact` with a function. */
export async function transactFunction(context: SessionContext, call: TransactionCall): Promise<unknown> {
  const { purpose, work } = call;
  checkText('partitionKey', call.partitionKey);
  checkText('purpose', purpose);
  const partitionKey = String(call.partitionKey);
  const options = checkedOptions(call.options ?? {}, [...waitOptionNames, 'note']);
  const { acks = 'majority', maxWaitMillis } = options;
  if (acks !== 'majority' && acks !== 'all') {
    const detail = `a transaction function needs the acks 'majority' or 'all', got ${JSON.stringify(acks)}`;
    throw new AtollError('acks_not_available', detail, { retryable: false });
  }
  const write = { subject: ['transaction function', partitionKey], changes: [], purpose };
  return context.steps.write(write, async ({ mutationId, checkOrder }) => {
    const forget = context.warnings?.checkCall('transact', partitionKey, purpose);
    const run = async (likelyReads: readonly EntityRef[] | undefined): Promise<Run> => {
      const reads = new RunReads(context, maxWaitMillis, likelyReads);
      const decided = await runOnce(
        context,
        new OpenTransaction(context, mutationId, reads),
        work,
        checkOrder,
      );
      return { ...decided, hasLocalRead: reads.hasLocalRead };
    };
    try {
      const result = await commitRuns(context, { partitionKey, mutationId, options, run });
      if (result !== undefined) return result === '' ? undefined : parseTrustedJson(result);
      const detail = `an earlier attempt committed the transaction "${purpose}", but its result was removed with an erased entity; nothing was written again`;
      throw new AtollError('result_erased', detail, { retryable: false });
    } catch (error) {
      forget?.();
      throw error;
    }
  });
}

/** @throws AtollError the `retryable` error of a read. The check would need the same leader */
async function runOnce(
  context: SessionContext,
  transaction: OpenTransaction,
  work: TransactionCall['work'],
  checkOrder: WriteStep['checkOrder'],
): Promise<Run> {
  let decided: Omit<Extract<Run, { result: string }>, 'reads' | 'hasLocalRead'> | { readonly error: unknown };
  try {
    const value = await context.runs.run({ kind: 'transaction', transaction }, () => work(transaction));
    decided = { changes: transaction.finishChanges(), result: encodeResult(value) };
    if (!transaction.failure) checkOrder(decided.changes);
  } catch (error) {
    decided = { error };
  }
  transaction.isRunning = false;
  const { failure, reads } = transaction;
  if (failure?.error instanceof AtollError && failure.error.retryable) throw failure.error;
  return { ...(failure ?? decided), reads };
}

/** @returns JSON, or '' for `undefined` */
function encodeResult(value: unknown): string {
  let text: string;
  try {
    text = value === undefined ? '' : exactJson(value);
  } catch (cause) {
    throw invalidRequest(
      `a transaction function must return JSON, so it was not committed: result${messageOf(cause)}`,
    );
  }
  const bytes = Buffer.byteLength(text);
  if (bytes <= resultBytesMax) return text;
  const detail = `the result of a transaction function must not exceed ${resultBytesMax} bytes of JSON, got ${bytes}; return ids, and read the entities afterwards`;
  throw new AtollError('too_large', detail, { retryable: false });
}
