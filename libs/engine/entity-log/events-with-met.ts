import {
  emptyVector,
  includes,
  union,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { EventLog } from '../ports/event-log.js';
import { firstPageEvents, type EntityLog, type Events, type LoggedEntity } from './entity-log.js';
import type { LogFault } from './read-failures.js';

/**
 * A write that overwrites an open conflict removes it from the state, and records it in the property `met` of
 * its event. So past conflicts can be listed without a replay. This function reads the applied events with
 * `met` that `above` does not include, in pages, in the order of their ids.
 *
 * It includes every attempt of a retried command, because each has replaced values in its own region. It
 * leaves out erased events.
 *
 * Each such event is read. An entity with many conflicts therefore has a slow history and compaction.
 */
export async function* eventsWithMet(
  { log, entityLog }: { readonly log: Pick<EventLog, 'conflicts'>; readonly entityLog: EntityLog },
  logged: LoggedEntity,
  above: VersionVector,
): AsyncGenerator<Events | LogFault, void> {
  const { entity, present } = logged;
  for (let readUpTo = union(above, present.erased?.events ?? emptyVector); ;) {
    const dots = await log.conflicts.dotsWithMet(entity, readUpTo, firstPageEvents);
    const applied = dots.filter((dot) => includes(present.seen, dot));
    yield await entityLog.eventsOf(logged, applied);
    if (dots.length < firstPageEvents) return;
    readUpTo = dots.reduce(withDot, readUpTo);
  }
}
