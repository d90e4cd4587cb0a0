import { formatDot } from '@atoll/core/clocks/dot.js';
import { covers, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { decodeCheckpoint, type Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { findGap, type BaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import { bytesOf } from '../executor/events-at-once.js';
import { checkReadableBaseSnapshot } from '../executor/readable-history.js';
import { sleep } from '../ports/clock.js';
import { EventsMissing, reportGap } from '../runtime/log-gap.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored, storedBaseSnapshot } from '../shard/decode-stored-state.js';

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

/** An entity whose log is read. */
export interface LoggedEntity {
  readonly type: EntityType;
  readonly entity: EntityRef;
  readonly shard: number;
  /** Read before the events. */
  readonly present: EntityState;
  /** Monotonic milliseconds. */
  readonly deadlineMillis: number;
}

/** The function must not be asked for events of the base snapshot. It throws EventsMissing, OperatingError deadline_exceeded, and LogUnavailable. */
export function eventsOf({ log, clock }: RegionContext, logged: LoggedEntity): ReadEvents {
  const { entity, shard, deadlineMillis } = logged;
  let count = 0;
  return async (above, limit) => {
    // A short history is read also without time to wait, as the present value is.
    if (count >= firstPageEvents && clock.monotonicMillis() >= deadlineMillis) {
      const detail = `The history of ${entityKey(entity)} is too long to be read within the maximum wait.`;
      throw new OperatingError('deadline_exceeded', detail);
    }
    const events = (await log.entityEvents(entity, shard, above, limit)).map(({ event }) => event);
    count += events.length;
    const gap = findGap(events, { above, limit }, logged.present.seen);
    if (gap) throw new EventsMissing(`event ${formatDot(gap, shard)} of ${entityKey(entity)}`);
    return events;
  };
}

/**
 * Runs a computation that reads the events above the base snapshot of an entity. It is repeated if events were compacted meanwhile.
 *
 * @throws EventsMissing; OperatingError entity_quarantined; LogUnavailable
 */
export async function fromBaseSnapshot<Result>(
  { log, telemetry }: RegionContext,
  { entity, type }: Pick<LoggedEntity, 'entity' | 'type'>,
  compute: (baseSnapshot: BaseSnapshot) => Promise<Result>,
): Promise<Result> {
  for (let baseSnapshot = await storedBaseSnapshot(log, entity, type); ;) {
    checkReadableBaseSnapshot(entity, baseSnapshot);
    try {
      return await compute(baseSnapshot);
    } catch (error) {
      if (!(error instanceof EventsMissing)) throw error;
      const { events } = baseSnapshot.state;
      baseSnapshot = await storedBaseSnapshot(log, entity, type);
      if (baseSnapshot.state.events === events) throw reportGap(telemetry, error);
    }
  }
}

/** The stored checkpoint, or the base snapshot if that is ahead of it. @throws LogUnavailable */
export async function storedCheckpoint(
  { log }: RegionContext,
  { entity, type }: Pick<LoggedEntity, 'entity' | 'type'>,
  baseSnapshot: Checkpoint,
): Promise<Checkpoint> {
  const row = await log.checkpoint(entity);
  const stored = row && decodeStored(entity, row.state, (json) => decodeCheckpoint(type, json));
  return stored && covers(stored.state.seen, baseSnapshot.state.seen) ? stored : baseSnapshot;
}
