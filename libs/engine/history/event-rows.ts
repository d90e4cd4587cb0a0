import { compareDots, sameDot } from '@atoll/core/clocks/dot.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { decodeStoredEvent, unreadableType } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { BaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import type { EventRow, PageSize } from '../ports/verification.js';
import type { RegionContext } from '../runtime/region-context.js';
import { firstPageEvents } from './entity-events.js';

/** Events of one statement. At least three of the largest ones fit. */
export const eventPage: PageSize = { limit: 1_024, bytesMax: 8 * 1024 * 1024 };

/** The short histories of so many entities are read with one statement. */
export const entitiesAtOnce = 64;

export function isFullPage(rows: readonly EventRow[], { limit, bytesMax }: PageSize): boolean {
  return rows.length === limit || rows.reduce((sum, { bytes }) => sum + bytes.length, 0) >= bytesMax;
}

/** @returns `undefined` if the bytes do not fit the other columns of the row */
export function eventOfRow({ hashing }: RegionContext, row: EventRow, shard: number): Event | undefined {
  if (hashing.sha256Hex(row.bytes) !== row.hash) return undefined;
  const event = decodeStoredEvent(hashing.fromUtf8(row.bytes) ?? '');
  if (event?.shard !== shard || !sameDot(event.dot, row.dot)) return undefined;
  // An earlier release may have stored an event that only this release can read.
  return row.entity.type === unreadableType || entityKey(row.entity) === entityKey(event.entity)
    ? event
    : undefined;
}

interface EntityAboveBaseSnapshot {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly present: EntityState;
  readonly baseSnapshot: BaseSnapshot;
}

/**
 * Reads all events above the base snapshot of each entity that has less than a first page of them. Damaged events are left out.
 *
 * @param entities at most `entitiesAtOnce`, of one type
 * @returns by id. It omits the entities with more events
 * @throws LogUnavailable
 */
export async function readShortHistories(
  context: RegionContext,
  entities: readonly EntityAboveBaseSnapshot[],
): Promise<ReadonlyMap<string, readonly Event[]>> {
  const short = entities
    .filter(({ present, baseSnapshot }) => present.events - baseSnapshot.state.events < firstPageEvents)
    .map(({ entity, shard, baseSnapshot }) => ({ entity, shard, above: baseSnapshot.state.seen }));
  const size = { ...eventPage, limit: entitiesAtOnce * firstPageEvents };
  const rows = short.length > 0 ? await context.log.entityEventRows(short, size) : [];
  const histories = new Map<string, readonly Event[]>();
  if (isFullPage(rows, size)) return histories;
  const byId = Map.groupBy(rows, ({ entity }) => entity.id);
  for (const { entity, shard } of short) {
    const events = (byId.get(entity.id) ?? []).flatMap((row) => eventOfRow(context, row, shard) ?? []);
    if (events.length < firstPageEvents)
      histories.set(
        entity.id,
        events.sort((a, b) => compareDots(a.dot, b.dot)),
      );
  }
  return histories;
}
