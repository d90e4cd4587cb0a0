import { AtollError, describeArgument, invalidRequest, OutcomeUnknown } from '../base/errors.js';
import { backoffMillis } from '../base/clock.js';
import { checkedOptions, checkText } from '../base/check-arguments.js';
import type { SessionContext } from '../session/session-context.js';

/** See `Session.retry`. */
export async function retryWork<T>(
  context: SessionContext,
  purpose: string,
  work: () => Promise<T>,
  options: { readonly attempts?: number } = {},
): Promise<T> {
  const { clock } = context.failover;
  checkText('purpose', purpose);
  if (typeof work !== 'function')
    throw invalidRequest('retry: the work must be a function; pass () => work(), and not its promise');
  const { attempts = 3 } = checkedOptions(options, ['attempts']);
  if (!Number.isInteger(attempts) || attempts < 1)
    throw invalidRequest(`attempts: expected a whole number above 0, got ${describeArgument(attempts)}`);
  const shouldRepeat = async (failedRuns: number): Promise<boolean> => {
    if (failedRuns === attempts) return false;
    await context.failover.sleep(backoffMillis(failedRuns, undefined, clock.fraction()));
    return !context.failover.isClosed;
  };
  const wasClosed = context.failover.isClosed;
  try {
    return await context.steps.run({ kind: 'retry', purpose, content: '' }, () => work(), shouldRepeat);
  } catch (error) {
    // That error would say that nothing is stored, but an earlier write or run may be.
    if (wasClosed || !(error instanceof AtollError) || error.code !== 'client_closed') throw error;
    throw new OutcomeUnknown(purpose, error, 'The client was closed');
  }
}
