import type { Json, JsonObject } from '@atoll/api/types.js';
import { systemClock } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import type { RegionClient } from '../region/region-client.js';
import { retryCall } from './retry.js';

/** Longest wait in a region for one request. It is repeated until the barrier is reached. */
const waitMillisMax = 5_000;

/** A region has not received everything in time. */
export class NotConverged extends AtollError {
  protected static override readonly brand: string = 'atoll/NotConverged/';

  constructor(message: string) {
    super('not_converged', message, { retryable: true });
  }
}

/** Events that a region stores, and cannot apply until an operator acts. */
export interface QuarantinedEvents {
  readonly region: string;
  readonly events: readonly string[];
}

/**
 * Waits until every region has everything that any region has stored by now.
 *
 * @returns regions in which some of it is quarantined. Nothing waits for these events
 * @throws NotConverged with the missing events, after `millisMax`; NoResponse if a region does not respond
 *   until then
 */
export async function awaitConvergence(
  regions: readonly RegionClient[],
  millisMax: number,
): Promise<readonly QuarantinedEvents[]> {
  const deadline = systemClock.monotonicMillis() + millisMax;
  const barriers = await Promise.all(
    regions.map(async (region) => ({
      of: region.region,
      token: await retryCall(() => region.barrier(), { timeoutMillis: millisMax }),
    })),
  );
  const quarantined = new Map<string, Set<string>>();
  await Promise.all(
    regions.flatMap((region) =>
      barriers
        .filter(({ of }) => of !== region.region)
        .map(async ({ of, token }) => {
          for (;;) {
            const waitMillis = Math.min(
              waitMillisMax,
              Math.max(1, Math.ceil(deadline - systemClock.monotonicMillis())),
            );
            const {
              reached,
              missing,
              quarantined: events,
            } = await retryCall(() => region.awaitBarrier(token, waitMillis), { timeoutMillis: millisMax });
            if (reached) {
              if (events.length > 0)
                quarantined.set(
                  region.region,
                  new Set([...(quarantined.get(region.region) ?? []), ...events]),
                );
              return;
            }
            if (systemClock.monotonicMillis() < deadline) continue;
            const what = `${region.region} has not received ${missing.slice(0, 5).join(', ')} from ${of}`;
            throw new NotConverged(`not converged after ${millisMax} ms: ${what}`);
          }
        }),
    ),
  );
  return [...quarantined].map(([region, events]) => ({ region, events: [...events].sort() }));
}

/** The value of a field without the escrow of a bounded counter, which differs between regions. */
export function shownEverywhere(value: Json): Json {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  const { escrowHere, value: count = null } = value as JsonObject;
  return escrowHere === undefined ? value : count;
}
