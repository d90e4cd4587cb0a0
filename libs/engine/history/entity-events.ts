import { withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { decodeCheckpoint, emptyCheckpoint, type Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import { bytesOf } from '../executor/events-at-once.js';
import { sleep } from '../ports/clock.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored } from '../shard/decode-stored-state.js';

/** The first page of a history. The next ones are larger, up to `pageBytesMax`, because the size of events is not known before. */
export const firstPageEvents = 64;
const pageBytesMax = 4 * 1024 * 1024;

/** Reads, of each actor, the next `limit` events of one entity that `above` does not include. */
export type ReadEvents = (above: VersionVector, limit: number) => Promise<readonly Event[]>;

/** The events above a vector, in pages with the next ones of each actor. Other work can run between two pages. */
export async function* eventPages(
  { limits, clock }: RegionContext,
  read: ReadEvents,
  above: VersionVector,
): AsyncGenerator<readonly Event[], void> {
  const eventsMax = 2 * limits.checkpointEvents;
  for (let limit = Math.min(firstPageEvents, eventsMax); ;) {
    const page = await read(above, limit);
    if (page.length === 0) return;
    yield page;
    above = page.reduce((end, { dot }) => withDot(end, dot), above);
    limit = bytesOf(page) < pageBytesMax / 2 ? Math.min(2 * limit, eventsMax) : Math.ceil(limit / 2);
    await sleep(clock, 0);
  }
}

/** @throws LogUnavailable */
export async function storedCheckpoint(
  { log }: RegionContext,
  entity: EntityRef,
  type: EntityType,
): Promise<Checkpoint> {
  const row = await log.checkpoint(entity);
  return row ? decodeStored(entity, row.state, (json) => decodeCheckpoint(type, json)) : emptyCheckpoint;
}
