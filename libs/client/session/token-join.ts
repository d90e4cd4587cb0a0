/**
 * Each of 30 parallel calls returns its own token. A service passes them on in a header, and a proxy rejects
 * a response with 4 KB of headers, although all writes have succeeded. Only a region can sign one token that
 * covers several, so the session asks one.
 */
import { parseSessionTokens } from '@atoll/api/header-values.js';
import type { CallOptions } from '../connection/api-call.js';
import { startTimeLimit } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import type { RegionClient } from '../region/region-client.js';
import type { RegionTypes } from '../failover/region-types.js';
import type { SessionTokens } from './session-tokens.js';

/** The time for all requests of one join. */
const joinMillisMax = 500;
/** A region that has not responded after this time is no longer the only one that is asked. */
const hedgeMillis = 150;
/**
 * The tokens can come from a header, so their number must not decide how many requests run at the same time.
 */
const requestsMax = 16;

/** Any read returns one token that covers those that were sent. */
export async function joinTokens(
  region: RegionClient,
  type: string,
  call: CallOptions,
): Promise<string | null> {
  return (await region.readMany(type, ['-'], { ...call, consistency: 'eventual' })).session;
}

/**
 * Joins tokens while `isLong` is true. If no region responds in time, the remaining tokens stay as they are.
 */
export async function shortenTokens(
  failover: Failover,
  types: RegionTypes,
  tokens: SessionTokens,
  isLong: () => boolean,
): Promise<void> {
  const abort = new AbortController();
  const { signal } = abort;
  // Not `failover.call`: it waits longer for a silent region than the whole join may take.
  let regions = [...failover.serving, ...failover.down];

  /** @returns whether the session has fewer tokens now */
  async function joinGroup(session: string): Promise<boolean> {
    const response = await firstResponse(failover, regions, signal, async (region) => ({
      region,
      token: await joinWithAnyType(types, region, { session, signal }),
    }));
    if (response === undefined || signal.aborted) return false;
    const { region, token } = response;
    regions = [region, ...regions.filter((other) => other !== region)];
    tokens.replace(session, token);
    return parseSessionTokens(token ?? undefined).length < parseSessionTokens(session).length;
  }

  async function joinAll(): Promise<void> {
    while (isLong()) {
      const results = await Promise.all(tokens.joinableGroups.slice(0, requestsMax).map(joinGroup));
      if (results.length === 0 || results.includes(false)) return;
    }
  }

  const deadline = new Promise((resolve) => signal.addEventListener('abort', resolve));
  const cancel = startTimeLimit(failover.clock, joinMillisMax, () => abort.abort());
  try {
    await Promise.race([joinAll(), deadline]);
  } finally {
    cancel();
    abort.abort();
  }
}

/**
 * Asks the next region when the earlier ones have failed or are slow.
 *
 * @returns `undefined` if all have failed. The call that waits for the join must keep its own result
 */
async function firstResponse<T extends object>(
  failover: Failover,
  regions: readonly RegionClient[],
  signal: AbortSignal,
  ask: (region: RegionClient) => Promise<T>,
): Promise<T | undefined> {
  const responses: Promise<T>[] = [];
  const first = () => Promise.any(responses).catch(() => undefined);
  for (const region of regions) {
    responses.push(ask(region));
    const response = await Promise.race([first(), failover.sleep(hedgeMillis, true)]);
    if (response || signal.aborted) return response ?? undefined;
  }
  return first();
}

/** A client that has only called other services knows no type yet. */
async function joinWithAnyType(
  types: RegionTypes,
  region: RegionClient,
  call: CallOptions,
): Promise<string | null> {
  const type = (types.readable ??= (await types.ask(region, call.signal))[0]?.name);
  if (type === undefined)
    throw new AtollError('permission_denied', 'the access token may read no type', { retryable: false });
  return joinTokens(region, type, call);
}
