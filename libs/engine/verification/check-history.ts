import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { combineDependencies, type Dependencies } from '@atoll/core/sessions/dependencies.js';
import { suspectsMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';
import { checkStream } from './check-chain.js';

/** Events of each actor in one statement. Only those of the first page are compared with their successors. */
const pageEvents = 64;

export interface CheckedHistory {
  /** Events of the entity that are damaged or missing. */
  readonly damaged: readonly Dot[];
  /** Events that its row or its other events name, in a part of their stream where retention has deleted some. */
  readonly absent: readonly Dot[];
  readonly firstEvents: readonly Event[];
  /** Of all events that were read, also the stable ones. */
  readonly dependencies: Dependencies | undefined;
}

/**
 * Checks the events of one entity. A context names the events before it, and the row names the last ones.
 *
 * @param above events that are not read: those of the base or checkpoint
 * @param seen the version of the row, read before
 * @throws LogUnavailable; InvariantViolation if the bytes of an event are no event
 */
export async function checkHistory(
  context: RegionContext,
  {
    entity,
    shard,
    above,
    seen,
  }: { entity: EntityRef; shard: number; above: VersionVector; seen: VersionVector },
): Promise<CheckedHistory> {
  const { log, hashing } = context;
  const read = new Set<string>();
  const named = new Map<string, Dot>();
  const name = (vector: VersionVector): void => {
    for (const [actor, seq] of vector) named.set(dotKey({ actor, seq }), { actor, seq });
  };
  const doubtful: Dot[] = [];
  let firstEvents: readonly Event[] | undefined;
  let dependencies: Dependencies | undefined;
  name(seen);
  for (let from = above; doubtful.length < suspectsMax;) {
    const page = await log.entityEvents(entity, shard, from, pageEvents);
    firstEvents ??= page.map(({ event }) => event);
    for (const { event, bytes, hash } of page) {
      if (hashing.sha256Hex(bytes) !== hash) doubtful.push(event.dot);
      read.add(dotKey(event.dot));
      name(event.context);
      dependencies = combineDependencies(dependencies, event.dependencies, () => emptyVector);
    }
    const next = page.reduce((vector, { event }) => withDot(vector, event.dot), from);
    const isLast = [...Map.groupBy(page, ({ event }) => event.dot.actor).values()].every(
      ({ length }) => length < pageEvents,
    );
    if (isLast || covers(from, next)) break;
    from = next;
  }
  const unread = [...named].flatMap(([key, dot]) => (read.has(key) || includes(above, dot) ? [] : [dot]));
  const candidates = [
    ...doubtful,
    ...unread.slice(0, suspectsMax),
    ...(firstEvents ?? []).map(({ dot }) => dot),
  ];
  const cursors = (await log.cursors()).get(shard) ?? [];
  const damaged: Dot[] = [];
  const absent: Dot[] = [];
  for (const dot of new Map(candidates.map((one) => [dotKey(one), one])).values()) {
    const cursor = cursors.find(({ actor }) => actor === dot.actor);
    if (!cursor || dot.seq > cursor.stored) continue;
    const [checked] = (await checkStream(context, { shard, cursor, from: dot.seq, limit: 1 })).events;
    if (checked?.dot.seq !== dot.seq) absent.push(dot);
    // A damaged row can name an event of another entity.
    else if (!checked.isIntact && entityKey(checked.entity ?? entity) === entityKey(entity))
      damaged.push(dot);
  }
  return { damaged, absent, firstEvents: firstEvents ?? [], dependencies };
}
