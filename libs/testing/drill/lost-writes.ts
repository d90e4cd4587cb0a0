import { setTimeout as sleep } from 'node:timers/promises';
import { AtollError, type Written } from '@atoll/client';
import type { RegionClient, WriteState } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import type { AcknowledgedWrite } from './load.js';
import type { ReportProgress } from './phases.js';

/**
 * An acknowledged write that only one region has. It would be lost if the database of that region were lost.
 */
export interface WriteAtRisk {
  readonly type: string;
  readonly id: string;
  readonly mutationId: string;
  /** The region that acknowledged it. */
  readonly acknowledgedBy: string;
}

/** An acknowledged write, and the regions that do not know it or have discarded it. */
export interface MissingWrite {
  readonly write: AcknowledgedWrite;
  readonly missingIn: readonly string[];
}

const parallelMax = 16;
const keptStates: ReadonlySet<WriteState> = new Set([
  'applied',
  'superseded',
  'duplicate',
  'erased',
  'converged',
]);

/** Looks up every acknowledged write in every region, after the regions have converged. */
export async function findMissingWrites(
  regions: readonly RegionClient[],
  writes: readonly AcknowledgedWrite[],
  report?: ReportProgress,
): Promise<readonly MissingWrite[]> {
  const missingIn = new Map<AcknowledgedWrite, readonly string[]>();
  const total = regions.length * writes.length;
  let done = 0;
  const lookUp = async (client: RegionClient, remaining: Iterator<AcknowledgedWrite>): Promise<void> => {
    for (let next = remaining.next(); next.done !== true; next = remaining.next()) {
      const { mutationId } = next.value;
      // On a busy machine, this many lookups can overload the client or the region.
      const state = await retryCall(() => stateOf(client, mutationId), { waitsForRoom: true });
      if (state === 'unknown' || !keptStates.has(state))
        missingIn.set(next.value, [...(missingIn.get(next.value) ?? []), client.region].sort());
      done += 1;
      report?.({ text: `${done} of ${total} lookups`, done, total });
    }
  };
  await Promise.all(
    regions.flatMap((client) => {
      const remaining = writes.values();
      return Array.from({ length: parallelMax }, () => lookUp(client, remaining));
    }),
  );
  return writes.flatMap((write) => (missingIn.has(write) ? { write, missingIn: missingIn.get(write)! } : []));
}

/** Replication takes less. Newer writes are on their way. */
const replicationMillis = 1_000;
/**
 * The newest writes of a region are looked up in groups of this size, until a whole group is in another
 * region.
 */
const lookupsAtOnce = 8;
const lookupMillisMax = 1_000;

/** Finds the writes that only the region which acknowledged them has, the newest first. */
export async function findWritesAtRisk(
  regions: readonly RegionClient[],
  writes: readonly AcknowledgedWrite[],
): Promise<readonly WriteAtRisk[]> {
  const untilMillis = performance.now() - replicationMillis;
  const found = await Promise.all(
    regions.map(async ({ region }) => {
      const others = regions.filter((other) => other.region !== region);
      const own = writes.filter((write) => write.region === region && write.atMillis < untilMillis).reverse();
      const atRisk: WriteAtRisk[] = [];
      for (let from = 0; from < own.length; from += lookupsAtOnce) {
        const group = own.slice(from, from + lookupsAtOnce);
        const isMissing = await Promise.all(
          group.map(({ mutationId }) => isMissingInAll(others, mutationId)),
        );
        if (!isMissing.includes(true)) break;
        atRisk.push(...group.filter((_, index) => isMissing[index]).map(describe));
      }
      return atRisk;
    }),
  );
  return found.flat();
}

/** False if no region responds: then nothing is known. */
async function isMissingInAll(regions: readonly RegionClient[], mutationId: string): Promise<boolean> {
  const states = await Promise.all(
    regions.map((client) =>
      Promise.race([
        stateOf(client, mutationId).catch(() => undefined),
        sleep(lookupMillisMax, undefined, { ref: false }),
      ]),
    ),
  );
  const known = states.filter((state) => state !== undefined);
  return known.length > 0 && known.every((state) => state === 'unknown');
}

function describe({ type, id, mutationId, region }: Written): WriteAtRisk {
  return { type, id, mutationId, acknowledgedBy: region };
}

async function stateOf(client: RegionClient, mutationId: string): Promise<WriteState | 'unknown'> {
  try {
    return (await client.writeStatus(mutationId)).state;
  } catch (error) {
    if (error instanceof AtollError && error.code === 'write_not_found') return 'unknown';
    throw error;
  }
}
