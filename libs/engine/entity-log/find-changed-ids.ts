/**
 * An undo needs the entities of a type that were changed in a period. Reading all entities finds them, but
 * takes hours for a large type. The events of a period are one part of each stream, so a short period is
 * cheaper to read.
 *
 * The log can replace the scan only if it has every event of the period. The entity of a compacted, missing
 * or altered event is unknown, and the user must learn that it cannot be undone. Both ways give ids in the
 * same order, so each page can choose its way, in any region.
 */
import { seqOf } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { lastCompactedVector } from '../ports/stores/compaction-store.js';
import type { IdPage, StreamPart } from '../ports/stores/event-store.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { TimeCut } from './time-cut.js';

/** A period has the events that `end` includes and `start` does not. */
interface PeriodCuts {
  readonly start: TimeCut;
  readonly end: TimeCut;
}

/** The events that one statement visits. */
const statementEventsMax = 5_000;

/**
 * The next entities of a type that have events in a period.
 *
 * @returns `undefined` if the period has too many events, the log does not have all of them, or the search
 *   was stopped
 * @throws LogUnavailable
 */
export async function findChangedIds(
  context: RegionContext,
  cuts: PeriodCuts,
  page: IdPage,
  shouldStop: () => boolean,
): Promise<readonly string[] | undefined> {
  const parts = await partsOfPeriod(context, cuts, page.type, shouldStop);
  if (!parts) return undefined;
  let ids: readonly string[] = [];
  for (const part of parts) {
    for (let { from } = part; from <= part.to; from += statementEventsMax) {
      if (shouldStop()) return undefined;
      const to = Math.min(part.to, from + statementEventsMax - 1);
      const found = await context.log.events.changedIds({ ...part, from, to }, page);
      if (found.events < to - from + 1) return undefined;
      ids = [...new Set([...ids, ...found.ids])].sort(compareUtf8).slice(0, page.limit);
    }
  }
  return ids;
}

/**
 * The undo reads every entity of its type if the period has more than `periodEventsMax` (100,000) events of
 * all types, or can include events that were compacted or erased.
 *
 * @returns `undefined` if the period has too many events, compaction may hide one of them, or the search was
 *   stopped
 */
async function partsOfPeriod(
  { log, limits }: RegionContext,
  { start, end }: PeriodCuts,
  type: string,
  shouldStop: () => boolean,
): Promise<readonly StreamPart[] | undefined> {
  const parts: StreamPart[] = [];
  let events = 0;
  // The cursors in memory can be behind those in the database if another process owns the shard.
  for (const [shard, cursors] of await log.shards.cursors()) {
    for (const { actor, stored } of cursors) {
      if (shouldStop()) return undefined;
      const { last, next } = await start.boundaryInStream(shard, actor, stored);
      if (last === stored) continue;
      // Read this after the boundary, so that it includes a compaction during the search for the boundary. A
      // later compaction leaves a gap in the part, which `findChangedIds` notices.
      const compacted = await log.compaction.lastCompacted(shard);
      const compactedInPeriod = compacted.filter((one) => one.untilMillis > start.millis);
      if (compactedInPeriod.some((one) => one.type === type)) return undefined;
      const lastCompacted = seqOf(lastCompactedVector(compacted), actor);
      // `last` is the last event before the period, and `next` the next intact one. Skip the compacted events
      // between them.
      const from = Math.min(next, Math.max(last, lastCompacted) + 1);
      // The events that this skips must be older than the period. Otherwise a damaged one would pass for
      // compacted.
      if (from > last + 1) {
        if (lastCompacted >= next || compactedInPeriod.some(({ dot }) => dot.actor === actor))
          return undefined;
        // An event that was deleted from the table leaves no row. If it was the first of the period and
        // directly before erased events, the undo does not notice it.
        const [row] = await log.events.eventRows({ shard, actor, from: last + 1, limit: 1, bytesMax: 1 });
        if (row && row.dot.seq < from) return undefined;
      }
      const to = (await end.boundaryInStream(shard, actor, stored)).next - 1;
      events += Math.max(0, to - from + 1);
      if (events > limits.periodEventsMax) return undefined;
      parts.push({ shard, actor, from, to });
    }
  }
  return parts;
}
