import type { ResponseOf } from '@atoll/api/operations.js';
import { checkedOptions, checkText } from '../base/check-arguments.js';
import { sleep, type Clock } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import type { CallOptions } from '../connection/api-call.js';
import { NotConverged } from '../failover/convergence.js';
import type { RegionClient } from '../region/region-client.js';
import type { SessionContext } from '../session/session-context.js';

export interface EraseAllOptions {
  /** The beginning of the ids. It must end with neither a letter nor a digit, or `ada` would erase `adam`. */
  readonly prefix: string;
  /** It stays in an audit entry for ever, so it must not contain personal data. */
  readonly reason: string;
  /** Only counts the entities. Default: false. */
  readonly dryRun?: boolean | undefined;
}

type Step = ResponseOf<'EraseAll'>;

/** How the steps reach a region, and how long all of them may take. */
export interface ErasureRoute {
  readonly send: (step: (region: RegionClient, call?: CallOptions) => Promise<Step>) => Promise<Step>;
  readonly clock: Clock;
  readonly timeoutMillis: number;
  /** Gets the error of each step that is retried. */
  readonly onRetry?: (error: AtollError) => void;
}

/** The longest wait of a region for the others in one step. */
const waitMillisMax = 5_000;
const retryMillis = 200;

/**
 * Repeats passes over the ids until one erases nothing: see `prefix-erasures.ts` in the engine.
 *
 * @throws NotConverged after `timeoutMillis`
 */
export async function eraseByPrefix(
  { send, clock, timeoutMillis, onRetry }: ErasureRoute,
  request: EraseAllOptions & { readonly type: string; readonly dryRun: boolean },
): Promise<number> {
  const deadlineMillis = clock.monotonicMillis() + timeoutMillis;
  const maxWaitMillis = Math.min(waitMillisMax, Math.ceil(timeoutMillis / 3));
  let [erased, beforePass] = [0, 0];
  let after: string | undefined;
  let obstacle = 'Entities are left. Repeat the call, which continues, and stop whatever still writes them.';
  do {
    try {
      const body = { ...request, after };
      const step = await send((region, call) =>
        region.request('POST /v1/admin/erase-all', { body }, { ...call, maxWaitMillis }),
      );
      erased += step.erased;
      after = step.next ?? undefined;
      if (after !== undefined) continue;
      if (request.dryRun || erased === beforePass) return erased;
      beforePass = erased;
    } catch (error) {
      if (!(error instanceof AtollError) || !error.retryable) throw error;
      obstacle = error.message;
      onRetry?.(error);
      await sleep(clock, retryMillis);
    }
  } while (clock.monotonicMillis() < deadlineMillis);
  const done = request.dryRun ? 0 : erased;
  throw new NotConverged(
    `the erasure of ${request.type} is incomplete after ${timeoutMillis} ms, with ${done} entities erased. ${obstacle}`,
  );
}

export async function eraseAll(
  { calls, failover }: SessionContext,
  type: string,
  given: EraseAllOptions,
): Promise<number> {
  const { prefix, reason, dryRun = false } = checkedOptions(given, ['prefix', 'reason', 'dryRun']);
  checkText('prefix', prefix);
  // All regions have applied the erasures in the end, so the session needs no token for them.
  const options = { isIndependent: true, isRetriedByCaller: true };
  const send: ErasureRoute['send'] = async (step) =>
    (
      await calls.send('', options, async (region, call) => ({
        ...(await step(region, call)),
        session: null,
      }))
    ).result;
  const { clock, timeoutMillis } = failover;
  return eraseByPrefix({ send, clock, timeoutMillis }, { type, prefix, reason, dryRun });
}
