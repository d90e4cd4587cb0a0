import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { isTransient } from '../runtime/errors.js';

/** By region that has responded. */
export type DatabaseResponses = ReadonlyMap<string, DatabaseResponse>;

/**
 * Asks other regions, all at once, what they know about the databases of this region and about removed regions. The result leaves out
 * a region that does not respond within `millisMax`, or rejects the request, as an earlier release does.
 */
export async function askAboutDatabases(
  requests: Pick<PeerRequests, 'one'>,
  regions: readonly string[],
  millisMax: number,
): Promise<DatabaseResponses> {
  const responses = new Map<string, DatabaseResponse>();
  const ask = async (region: string): Promise<void> => {
    try {
      responses.set(
        region,
        await requests.one(region, { kind: 'database' }, { kind: 'database', millisMax }),
      );
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
  };
  await Promise.all(regions.map(ask));
  return responses;
}

/** Whether the responding region has removed `region` in at least one shard. */
export function hasRemoved({ removed }: Pick<DatabaseResponse, 'removed'>, region: string): boolean {
  return removed.some(([one]) => one === region);
}

/**
 * Whether the responding database has forgotten nothing (PROTOCOL §9). One that is empty or joins, has stopped, or is not checked after a
 * start of its server, may have missed the removal of a region, or its return.
 */
export function isWitness({ isJoining, isStopped, isChecking }: DatabaseResponse): boolean {
  return isJoining !== true && isStopped !== true && isChecking !== true;
}

/** Whether all witnesses have removed a region. If no witness has responded, all responses count. */
export function haveAllRemoved(responses: DatabaseResponses, region: string): boolean {
  const all = [...responses.values()];
  const counted = all.some(isWitness) ? all.filter(isWitness) : all;
  return counted.length > 0 && counted.every((response) => hasRemoved(response, region));
}
