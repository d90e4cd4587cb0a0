import { formatDot } from '@atoll/core/clocks/dot.js';
import type { EventLog } from '../../ports/event-log.js';
import { streamKey } from '../../runtime/stream-key.js';
import type { DatabaseResponses } from '../ask-about-databases.js';

/** Other regions have deleted events that a database lacks. */
export interface MissingHistory {
  /** The database stores no event, so it can copy another one. */
  readonly isEmpty: boolean;
  /** An event that cannot be fetched, and the regions that have deleted it. Absent if each event is left in a region. */
  readonly gone?: { readonly dot: string; readonly deletedIn: readonly string[] };
}

/**
 * Compares a database with what the responding regions have deleted. `undefined`: it lacks nothing of that.
 *
 * Only stable events are deleted. So a region that has joined stores all of them that it has not deleted itself.
 *
 * @throws LogUnavailable
 */
export async function findMissingHistory(
  log: Pick<EventLog, 'cursors'>,
  responses: DatabaseResponses,
): Promise<MissingHistory | undefined> {
  if ([...responses.values()].every(({ deleted = [] }) => deleted.length === 0)) return undefined;
  const cursors = await log.cursors();
  const lacking = new Map<string, { readonly dot: string; readonly deletedIn: string[] }>();
  for (const [region, { deleted = [] }] of responses)
    for (const { shard, actor, seq } of deleted) {
      const stored = cursors.get(shard)?.find((row) => row.actor === actor)?.stored ?? 0;
      if (seq <= stored) continue;
      const key = streamKey(shard, actor);
      const deletedIn = [...new Set(lacking.get(key)?.deletedIn).add(region)].sort();
      lacking.set(key, { dot: formatDot({ actor, seq }, shard), deletedIn });
    }
  if (lacking.size === 0) return undefined;
  const joined = [...responses].filter(([, one]) => one.isStopped !== true && one.isJoining !== true);
  const gone = [...lacking.values()].find(({ deletedIn }) =>
    joined.every(([region]) => deletedIn.includes(region)),
  );
  const isEmpty = [...cursors.values()].flat().every(({ stored }) => stored === 0);
  return { isEmpty, ...(gone && { gone }) };
}

/** Why a database cannot be used, and what to do, without the last period. */
export function describeGone({ dot, deletedIn }: NonNullable<MissingHistory['gone']>): string {
  return `its database is too old: it lacks events up to ${dot}, and ${deletedIn.join(', ')} ${deletedIn.length === 1 ? 'has' : 'have'} deleted some of them. Start the region with an empty database, which copies that of another region, or with a newer backup. Keep this one: its view atoll.event_view has the events that only it has`;
}
