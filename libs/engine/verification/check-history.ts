import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { covers, emptyVector, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { commandKey } from '@atoll/core/crdt/attempts.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { erasuresAfter } from '@atoll/core/entity/erasure.js';
import { entityKey, type Event } from '@atoll/core/events/event.js';
import { combineDependencies, type Dependencies } from '@atoll/core/sessions/dependencies.js';
import { outlineOf, type LogOutline } from '@atoll/core/retention/replay.js';
import { firstPageEvents, type EntityLog, type TypedEntity } from '../entity-log/entity-log.js';
import { damagedEvent, tooLong, type EventFault, type Unfinished } from '../entity-log/read-failures.js';
import { vectorOf } from '../anti-entropy/region-cursors.js';
import { suspectsMax, unprovenMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';
import { checkStream, type LogPlace } from './check-chain.js';

/** The check keeps the dot and the mutation id of each event. */
const historyEventsMax = 100_000;

export interface HistoryToCheck extends TypedEntity {
  /** Of the base snapshot or the checkpoint. Its events are not read. */
  readonly start: EntityState;
  /** The version of the row, read before. */
  readonly seen: VersionVector;
  readonly cut: VersionVector;
  readonly shouldStop: () => boolean;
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
  readonly kind: 'checked';
  /** Events of the entity that are damaged or missing. */
  readonly damaged: readonly EventFault[];
  /** The first events that only other regions can confirm. */
  readonly unproven: readonly UnprovenEvent[];
  /** For a replay up to a vector. It comes from the events, because the row may be wrong. */
  readonly outlineAt: (upTo: VersionVector) => LogOutline;
  /** Of the events within the cut, also the stable ones. */
  readonly dependencies: Dependencies | undefined;
}

/**
 * Checks the events of one entity. A context names the events before it, and the row names the last ones.
 *
 * @throws LogUnavailable
 */
export async function checkHistory(
  context: RegionContext,
  entityLog: EntityLog,
  history: HistoryToCheck,
): Promise<CheckedHistory | Unfinished> {
  const { entity, shard, start } = history;
  const cursors = (await context.log.shards.cursors()).get(shard) ?? [];
  const found = await readHistory(entityLog, history, vectorOf(cursors, 'stored'));
  if (!found) return tooLong(entity);
  const { doubtful, firstDots, commands, erasures, dependencies } = found;
  const damaged: EventFault[] = [];
  const unproven: UnprovenEvent[] = [];
  // Only the first events of each actor are compared with their successors in the stream.
  const candidates = [...doubtful, ...firstDots];
  for (const dot of new Map(candidates.map((one) => [dotKey(one), one])).values()) {
    const cursor = cursors.find(({ actor }) => actor === dot.actor);
    if (!cursor || dot.seq > cursor.stored) continue;
    const [checked] = (await checkStream(context, { shard, cursor, from: dot.seq, limit: 1 })).events;
    const place = { shard, ...dot };
    if (checked?.dot.seq !== dot.seq) unproven.push({ place });
    // A damaged row can name an event of another entity.
    else if (entityKey(checked.entity ?? entity) !== entityKey(entity)) continue;
    else if (!checked.isIntact)
      damaged.push(damagedEvent(history, dot, checked.hash === undefined ? 'missing' : 'altered'));
    else if (checked.namedHash === undefined && checked.hash !== undefined)
      unproven.push({ place, hash: checked.hash });
  }
  const attempts = new Map(start.attempts);
  for (const dots of commands.values())
    if (dots.length > 1) for (const dot of dots) attempts.set(dotKey(dot), dots);
  const ofStart = outlineOf(start);
  const outlineAt = (upTo: VersionVector): LogOutline => ({
    seen: ofStart.seen,
    attempts,
    erasures: erasuresAfter(
      ofStart.erasures,
      erasures.filter(({ dot, context }) => includes(upTo, dot) && covers(upTo, context)),
    ),
  });
  return {
    kind: 'checked',
    damaged,
    unproven: unproven.slice(0, unprovenMax),
    outlineAt,
    dependencies,
  };
}

/** @returns `undefined` if it is too long. `doubtful`: events that do not fit their rows, or that were named and not found */
async function readHistory(entityLog: EntityLog, history: HistoryToCheck, stored: VersionVector) {
  const { start, seen, cut, shouldStop } = history;
  const read = new Set<string>();
  const named = new Map<string, Dot>();
  const name = (vector: VersionVector): void => {
    for (const [actor, seq] of vector) named.set(dotKey({ actor, seq }), { actor, seq });
  };
  const doubtful: Dot[] = [];
  const first = new Map<string, Dot[]>();
  const commands = new Map<string, Dot[]>();
  const erasures: Event[] = [];
  let dependencies: Dependencies | undefined;
  name(seen);
  for await (const rows of entityLog.inspect(history, start.seen, stored)) {
    if (read.size > historyEventsMax || (read.size > 0 && shouldStop())) return undefined;
    for (const { dot, event } of rows) {
      read.add(dotKey(dot));
      if (!event) {
        if (doubtful.length < suspectsMax) doubtful.push(dot);
        continue;
      }
      name(event.context);
      const ofActor = getOrPut(first, dot.actor, () => []);
      if (ofActor.length < firstPageEvents) ofActor.push(dot);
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
  return { doubtful, firstDots: [...first.values()].flat(), commands, erasures, dependencies };
}
