import { handOver, readVoters, readTopology, type AdminClient, type HandoverResult } from './operations.js';
import { NoResponse } from '../base/errors.js';
import { findProblems } from './health.js';

/**
 * Makes a region the leader of all strong shards, one after another. Each present leader first decides what
 * it has accepted, so no acknowledged write is lost. After an error, the same call continues with the other
 * shards.
 *
 * @returns the shards that another region led; after a dry run, with their present leaders
 * @throws NoResponse if a region is out of contact; nothing was changed then
 */
export async function handOverAll(
  to: AdminClient,
  regions: readonly AdminClient[],
  {
    dryRun = false,
    onProgress,
  }: { readonly dryRun?: boolean; readonly onProgress?: (done: number, total: number) => void } = {},
): Promise<readonly HandoverResult[]> {
  const { contact } = await findProblems(regions);
  if (contact.length > 0) {
    const advice = 'Planned handovers need all regions. When a region fails, the others elect new leaders';
    throw new NoResponse(`${contact.join(', ')}. ${advice}`, false);
  }
  const [{ shards }, voters] = await Promise.all([readTopology(to), readVoters(to)]);
  const leaders = new Map(voters.shards.map(({ shard, leader }) => [shard, leader]));
  const results: HandoverResult[] = [];
  for (let shard = 0; shard < shards; shard += 1) {
    if (leaders.get(shard) === to.region) continue;
    onProgress?.(shard, shards);
    results.push(await handOver(to, { shard, to: to.region, force: false, dryRun }));
  }
  return results;
}
