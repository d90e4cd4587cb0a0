import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { emptyVector, includes, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { commandKey, type AttemptsByDot } from '@atoll/core/crdt/duplicates.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { combineDependencies, type Dependencies } from '@atoll/core/sessions/dependencies.js';
import { eventPage, eventOfRow } from '../history/event-rows.js';
import { firstPageEvents } from '../history/entity-events.js';
import { suspectsMax, unprovenMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';
import { checkStream, type LogPlace } from './check-chain.js';

/** The check keeps the dot and the mutation id of each event. */
const historyEventsMax = 100_000;

export interface HistoryToCheck {
  readonly entity: EntityRef;
  readonly shard: number;
  /** Of the base snapshot or the checkpoint. Its events are not read. */
  readonly start: EntityState;
  /** The version of the row, read before. */
  readonly seen: VersionVector;
  readonly cut: VersionVector;
  /** Monotonic milliseconds. */
  readonly deadlineMillis: number;
}

/**
 * With a hash: no successor names that, because it is deleted or damaged. Without: the entity names the event, and its stream has a gap
 * there, which retention may have made.
 */
export interface UnprovenEvent {
  readonly place: LogPlace;
  readonly hash?: string;
}

export const isAbsent = ({ hash }: UnprovenEvent): boolean => hash === undefined;

export interface CheckedHistory {
  /** Events of the entity that are damaged or missing. */
  readonly damaged: readonly Dot[];
  /** The first events that only other regions can confirm. */
  readonly unproven: readonly UnprovenEvent[];
  /** The first ones of each actor. Only these are compared with their successors in the stream. */
  readonly firstEvents: readonly Event[];
  /** A replay in steps needs the attempts and the erasures in advance, and the row may be wrong about them. */
  readonly attempts: AttemptsByDot;
  readonly erasures: readonly Event[];
  /** The last erasures of the start. */
  readonly erasedBefore: VersionVector | undefined;
  /** Of the events within the cut, also the stable ones. */
  readonly dependencies: Dependencies | undefined;
}

/**
 * Checks the events of one entity. A context names the events before it, and the row names the last ones.
 *
 * @throws OperatingError too_large; LogUnavailable
 */
export async function checkHistory(context: RegionContext, history: HistoryToCheck): Promise<CheckedHistory> {
  const { entity, shard, start } = history;
  const { doubtful, commands, ...found } = await readHistory(context, history);
  const cursors = (await context.log.cursors()).get(shard) ?? [];
  const damaged: Dot[] = [];
  const unproven: UnprovenEvent[] = [];
  const candidates = [...doubtful, ...found.firstEvents.map(({ dot }) => dot)];
  for (const dot of new Map(candidates.map((one) => [dotKey(one), one])).values()) {
    const cursor = cursors.find(({ actor }) => actor === dot.actor);
    if (!cursor || dot.seq > cursor.stored) continue;
    const [checked] = (await checkStream(context, { shard, cursor, from: dot.seq, limit: 1 })).events;
    const place = { shard, ...dot };
    if (checked?.dot.seq !== dot.seq) unproven.push({ place });
    // A damaged row can name an event of another entity.
    else if (entityKey(checked.entity ?? entity) !== entityKey(entity)) continue;
    else if (!checked.isIntact) damaged.push(dot);
    else if (checked.namedHash === undefined && checked.hash !== undefined)
      unproven.push({ place, hash: checked.hash });
  }
  const attempts = new Map(start.attempts);
  for (const dots of commands.values())
    if (dots.length > 1) for (const dot of dots) attempts.set(dotKey(dot), dots);
  return {
    ...found,
    damaged,
    unproven: unproven.slice(0, unprovenMax),
    attempts,
    erasedBefore: start.erased?.by,
  };
}

/** `doubtful`: events that do not fit their rows, or that were named and not found. */
async function readHistory(context: RegionContext, history: HistoryToCheck) {
  const { entity, shard, start, seen, cut, deadlineMillis } = history;
  const read = new Set<string>();
  const named = new Map<string, Dot>();
  const name = (vector: VersionVector): void => {
    for (const [actor, seq] of vector) named.set(dotKey({ actor, seq }), { actor, seq });
  };
  const doubtful: Dot[] = [];
  const first = new Map<string, Event[]>();
  const commands = new Map<string, Dot[]>();
  const erasures: Event[] = [];
  let dependencies: Dependencies | undefined;
  name(seen);
  for (let above = start.seen; ;) {
    const rows = await context.log.entityEventRows([{ entity, shard, above }], eventPage);
    if (rows.length === 0) break;
    if (read.size > historyEventsMax || (read.size > 0 && context.clock.monotonicMillis() > deadlineMillis))
      throw new OperatingError('too_large', `the history of ${entityKey(entity)} is too long`);
    for (const row of rows) {
      const { dot } = row;
      above = withDot(above, dot);
      read.add(dotKey(dot));
      const event = eventOfRow(context, row, shard);
      if (!event) {
        if (doubtful.length < suspectsMax) doubtful.push(dot);
        continue;
      }
      name(event.context);
      const ofActor = getOrPut(first, dot.actor, () => []);
      if (ofActor.length < firstPageEvents) ofActor.push(event);
      getOrPut(commands, commandKey(event), () => []).push(dot);
      if (event.erasure !== undefined) erasures.push(event);
      if (includes(cut, dot))
        dependencies = combineDependencies(dependencies, event.dependencies, () => emptyVector);
    }
  }
  const unread = [...named].flatMap(([key, dot]) =>
    read.has(key) || includes(start.seen, dot) ? [] : [dot],
  );
  doubtful.push(...unread.slice(0, suspectsMax));
  return { doubtful, firstEvents: [...first.values()].flat(), commands, erasures, dependencies };
}
