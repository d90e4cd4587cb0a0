import {
  covers,
  emptyVector,
  includes,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import {
  advanceCheckpointOrBaseSnapshot,
  discardsSomething,
  type Checkpoint,
} from '@atoll/core/entity/checkpoint.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { BaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import { eventsAtOnce } from '../executor/events-at-once.js';
import { checkReadable } from '../executor/readable-history.js';
import { sleep } from '../ports/clock.js';
import { memoryOfEvents } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';
import {
  eventPages,
  eventsOf,
  firstPageEvents,
  fromBaseSnapshot,
  storedCheckpoint,
  type LoggedEntity,
  type ReadEvents,
} from './entity-events.js';

interface ReplayOptions {
  /** False: it reads all events above the base snapshot. */
  readonly usesCheckpoint?: boolean;
  /** In place of the stored base snapshot and the stored events. */
  readonly baseSnapshot?: BaseSnapshot;
  readonly read?: ReadEvents;
}

/**
 * The state of an entity after some of its events, as a region computes it that has only these. Starts from its base snapshot.
 *
 * @param upTo applied events. One whose causes are missing is left out: a wrong clock can give it an earlier timestamp than theirs
 * @throws OperatingError history_compacted, deadline_exceeded, too_large, entity_quarantined; EventsMissing; LogUnavailable
 */
export function replayEntity(
  context: RegionContext,
  logged: LoggedEntity,
  upTo: VersionVector,
  {
    usesCheckpoint = true,
    baseSnapshot: given,
    read: readStored = eventsOf(context, logged),
  }: ReplayOptions = {},
): Promise<EntityState> {
  const { type, entity, present } = logged;

  const read: ReadEvents = async (above, limit) => {
    const stored = await readStored(above, limit);
    const events = stored.filter((event) => includes(upTo, event.dot) && covers(upTo, event.context));
    checkReadable(type, entity, events, present);
    return events;
  };
  const compute = async (baseSnapshot: BaseSnapshot): Promise<EntityState> => {
    // A base snapshot or a checkpoint does not have what the events that it considered have removed.
    if (!covers(upTo, baseSnapshot.known)) throw historyCompacted(entity, baseSnapshot);
    if (present.erased && !covers(upTo, present.erased.events))
      throw new OperatingError(
        'history_compacted',
        `The history of ${entityKey(entity)} begins with an erasure.`,
      );
    const first = await read(baseSnapshot.state.seen, firstPageEvents);
    if (first.length < firstPageEvents) return rebuildFromLog(type, first, baseSnapshot.state);
    const pageSize = eventsAtOnce(
      type,
      { state: present, events: first },
      2 * context.limits.checkpointEvents,
    );
    const stored = usesCheckpoint ? await storedCheckpoint(context, logged, baseSnapshot) : baseSnapshot;
    const from = { checkpoint: covers(upTo, stored.known) ? stored : baseSnapshot, baseSnapshot };
    const state = await inSteps(context, logged, { from, upTo, read, pageSize });
    return state ?? atOnce(context, logged, read, baseSnapshot);
  };
  return given ? compute(given) : fromBaseSnapshot(context, logged, compute);
}

export function historyCompacted(entity: EntityRef, { untilMillis }: BaseSnapshot): OperatingError {
  // eslint-disable-next-line no-restricted-globals -- it formats a stored time, and reads no clock
  const since = new Date(untilMillis).toISOString();
  const detail = `The history of ${entityKey(entity)} reaches back to ${since}. Earlier events were compacted.`;
  return new OperatingError('history_compacted', detail);
}

/**
 * Computes the state as a checkpoint, one page at a time.
 *
 * @returns `undefined` if no checkpoint can have these events: after a revocation of escrow, or in a text in which two writers used
 *   the same ids
 */
async function inSteps(
  context: RegionContext,
  { type, present }: LoggedEntity,
  {
    from,
    upTo,
    read,
    pageSize,
  }: {
    from: Record<'checkpoint' | 'baseSnapshot', Checkpoint>;
    upTo: VersionVector;
    read: ReadEvents;
    pageSize: number;
  },
): Promise<EntityState | undefined> {
  const attempts = new Map(
    [...present.attempts].map(([key, dots]) => [key, dots.filter((dot) => includes(upTo, dot))]),
  );
  const current = { ...emptyEntity, seen: upTo, attempts, ...(present.erased && { erased: present.erased }) };
  const steps = advanceCheckpointOrBaseSnapshot(type, from, { upTo, current, pending: [] }, pageSize);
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
  { state: start }: BaseSnapshot,
): Promise<EntityState> {
  const events: Event[] = [];
  let bytes = 0;
  for await (const page of eventPages(context, read, start.seen)) {
    bytes += memoryOfEvents(page);
    if (bytes > context.limits.historyBytesMax / 2) {
      const detail = `A point-in-time read of ${entityKey(entity)} needs all its events at once, and they exceed the memory for histories.`;
      throw new OperatingError('too_large', detail);
    }
    for (const event of page) events.push(event);
  }
  return rebuildFromLog(type, events, start);
}
