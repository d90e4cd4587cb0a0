import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import type { EventLog } from '../ports/event-log.js';

/**
 * The databases of a region that any shard has events of, or has accepted. The region may no longer be configured.
 *
 * @throws LogUnavailable
 */
export async function storedActorsOf(
  log: Pick<EventLog, 'cursors' | 'owners'>,
  region: string,
): Promise<readonly Actor[]> {
  const writers = [...(await log.cursors()).values()].flat();
  const accepted = (await log.owners()).flatMap(({ actors }) => actors.replacementRecords.get(region) ?? []);
  const actors = [...writers, ...accepted].map(({ actor }) => actor);
  return [...new Set(actors)].filter((actor) => regionOf(actor) === region);
}
