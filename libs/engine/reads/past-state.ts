import {
  covers,
  emptyVector,
  includes,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { advanceCheckpoint, discardsSomething, emptyCheckpoint } from '@atoll/core/entity/checkpoint.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { eventsAtOnce } from '../executor/events-at-once.js';
import { checkReadable } from '../executor/readable-history.js';
import { eventPages, firstPageEvents, storedCheckpoint, type ReadEvents } from '../history/entity-events.js';
import { sleep } from '../ports/clock.js';
import { memoryOfEvents } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';

/** An entity whose log a request reads. */
export interface LoggedEntity {
  readonly type: EntityType;
  readonly entity: EntityRef;
  readonly shard: number;
  readonly present: EntityState;
  /** Monotonic milliseconds. */
  readonly deadlineMillis: number;
}

/** The function throws OperatingError deadline_exceeded, and LogUnavailable. */
export function eventsOf(
  { log, clock }: RegionContext,
  { entity, shard, deadlineMillis }: LoggedEntity,
): ReadEvents {
  let count = 0;
  return async (above, limit) => {
    // A short history is read also without time to wait, as the present value is.
    if (count >= firstPageEvents && clock.monotonicMillis() >= deadlineMillis) {
      const detail = `The history of ${entityKey(entity)} is too long to be read within the maximum wait.`;
      throw new OperatingError('deadline_exceeded', detail);
    }
    const stored = await log.entityEvents(entity, shard, above, limit);
    count += stored.length;
    return stored.map(({ event }) => event);
  };
}

/**
 * The state of an entity after some of its events, as a region computes it that has only these.
 *
 * @param upTo applied events. One whose causes are missing is left out: a wrong clock can give it an earlier timestamp than theirs
 * @throws OperatingError deadline_exceeded, too_large, entity_quarantined; LogUnavailable
 */
export async function pastState(
  context: RegionContext,
  logged: LoggedEntity,
  upTo: VersionVector,
): Promise<EntityState> {
  const { type, entity, present } = logged;
  if (covers(upTo, present.seen)) return present;
  const readStored = eventsOf(context, logged);
  const read: ReadEvents = async (above, limit) => {
    const stored = await readStored(above, limit);
    const events = stored.filter((event) => includes(upTo, event.dot) && covers(upTo, event.context));
    checkReadable(type, entity, events);
    return events;
  };
  const first = await read(emptyVector, firstPageEvents);
  if (first.length < firstPageEvents) return rebuildFromLog(type, first);
  const pageSize = eventsAtOnce(type, { state: present, events: first }, 2 * context.limits.checkpointEvents);
  return (await inSteps(context, logged, { upTo, read, pageSize })) ?? atOnce(context, logged, read);
}

/**
 * Computes the state as a checkpoint, one page at a time.
 *
 * @returns `undefined` if no checkpoint can have these events: after a revocation of escrow, or in a text in which two writers used
 *   the same ids
 */
async function inSteps(
  context: RegionContext,
  { type, entity, present }: LoggedEntity,
  { upTo, read, pageSize }: { upTo: VersionVector; read: ReadEvents; pageSize: number },
): Promise<EntityState | undefined> {
  const stored = await storedCheckpoint(context, entity, type);
  // A checkpoint lacks what the events that it considered have removed.
  const from = covers(upTo, stored.known) ? stored : emptyCheckpoint;
  const copies = new Map(
    [...present.copies].map(([key, dots]) => [key, dots.filter((dot) => includes(upTo, dot))]),
  );
  const current = { ...emptyEntity, seen: upTo, copies };
  const steps = advanceCheckpoint(type, from, { upTo, current, pending: [] }, pageSize);
  let last = emptyVector;
  let step = steps.next();
  while (!step.done) {
    const events = await read(step.value.above, step.value.limit);
    if (events.some((event) => discardsSomething(type, event))) return undefined;
    last = events.reduce((vector, { dot }) => withDot(vector, dot), last);
    step = steps.next(events);
    await sleep(context.clock, 0);
  }
  return covers(step.value.state.seen, last) ? step.value.state : undefined;
}

async function atOnce(
  context: RegionContext,
  { type, entity }: LoggedEntity,
  read: ReadEvents,
): Promise<EntityState> {
  const events: Event[] = [];
  let bytes = 0;
  for await (const page of eventPages(context, read, emptyVector)) {
    bytes += memoryOfEvents(page);
    if (bytes > context.limits.historyBytesMax / 2) {
      const detail = `The past of ${entityKey(entity)} needs all its events at once, and they exceed the memory for histories.`;
      throw new OperatingError('too_large', detail);
    }
    for (const event of page) events.push(event);
  }
  return rebuildFromLog(type, events);
}
