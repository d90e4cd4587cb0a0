import { sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { seqOf } from '@atoll/core/clocks/version-vector.js';
import { decodeStoredEvent, unreadableType } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { CursorRow } from '../ports/event-log.js';
import { lastDeletedVector } from '../ports/retention-log.js';
import type { EventRow } from '../ports/verification.js';
import type { Request, Response } from '../protocol/messages.js';
import { suspectsMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';

export type LogPlace = Extract<Request, { readonly kind: 'chain' }>['from'];
type ChainResponse = Extract<Response, { readonly kind: 'chain' }>;

/** At least three of the largest events fit. */
const pageBytesMax = 8 * 1024 * 1024;
const pageEvents = 1_024;
/** Events that one response covers, give or take a page. */
const responseEvents = 4_096;
/** The last events of a page only confirm those before them, and are checked with the next page. */
const overlap = 2;

export interface CheckedEvent {
  readonly dot: Dot;
  /** `undefined` if the event is missing. */
  readonly entity: EntityRef | undefined;
  readonly isIntact: boolean;
  /** The hash that its intact successor or the cursor names. */
  readonly namedHash: string | undefined;
}

export interface CheckedPage {
  /** In order. Events that retention may have deleted are not missing, and are left out. */
  readonly events: readonly CheckedEvent[];
  /** The first sequence number that was not checked. */
  readonly next: number;
}

/**
 * Checks the next events of a stream. An event is intact if its bytes have its hash, its place and its entity, and if no intact
 * successor and no cursor names another hash.
 *
 * @param cursor read before the call
 * @throws LogUnavailable
 */
export async function checkStream(
  context: RegionContext,
  { shard, cursor, from, limit }: { shard: number; cursor: CursorRow; from: number; limit: number },
): Promise<CheckedPage> {
  const { actor, stored } = cursor;
  const page = await context.log.eventRows({
    shard,
    actor,
    from,
    limit: limit + overlap,
    bytesMax: pageBytesMax,
  });
  // After the events: it then covers every deletion that the page shows.
  const lastDeleted = seqOf(lastDeletedVector(await context.log.lastDeleted(shard)), actor);
  const rows = page.filter(({ seq }) => seq <= stored);
  const isFull =
    page.length === limit + overlap || page.reduce((sum, { bytes }) => sum + bytes.length, 0) >= pageBytesMax;
  const isEnd = !isFull || (page.at(-1)?.seq ?? 0) >= stored;
  const named = new Map([[stored, cursor.hash]]);
  const present = new Map<number, Pick<CheckedEvent, 'entity' | 'isIntact'>>();
  for (const row of rows.toReversed()) {
    const prev = previousHashOf(context, row, { shard, actor, seq: row.seq });
    const isIntact = prev !== undefined && (named.get(row.seq) ?? row.hash) === row.hash;
    if (isIntact) named.set(row.seq - 1, prev);
    present.set(row.seq, { entity: row.entity, isIntact });
  }
  const last = isEnd ? stored : (rows.at(-1 - overlap)?.seq ?? from);
  const events: CheckedEvent[] = [];
  let seq = from;
  for (; seq <= last && events.length < limit; seq += 1) {
    const { entity, isIntact = false } = present.get(seq) ?? {};
    if (entity || seq > lastDeleted)
      events.push({ dot: { actor, seq }, entity, isIntact, namedHash: named.get(seq) });
    else seq = Math.min(lastDeleted, (rows.find((row) => row.seq > seq)?.seq ?? Infinity) - 1);
  }
  return { events, next: seq };
}

/** @returns `undefined` if the bytes do not fit the other columns of the row */
function previousHashOf({ hashing }: RegionContext, row: EventRow, place: LogPlace): string | undefined {
  if (hashing.sha256Hex(row.bytes) !== row.hash) return undefined;
  const event = decodeStoredEvent(hashing.fromUtf8(row.bytes) ?? '');
  if (event?.shard !== place.shard || !sameDot(event.dot, place)) return undefined;
  // An earlier release may have stored an event that only this one can read.
  const isOfEntity = row.entity.type === unreadableType || entityKey(row.entity) === entityKey(event.entity);
  return isOfEntity ? event.prev : undefined;
}

const stateBytesAtOnce = 1024 * 1024;

/** Checks the next part of the log of this region: by shard, actor and sequence number. @throws LogUnavailable */
export async function checkChain(context: RegionContext, start: LogPlace): Promise<ChainResponse> {
  const { log, userTypes } = context;
  const streams = [...(await log.cursors())]
    .flatMap(([shard, cursors]) => cursors.map((cursor) => ({ shard, cursor })))
    .filter(
      ({ shard, cursor }) => shard > start.shard || (shard === start.shard && cursor.actor >= start.actor),
    )
    .sort((a, b) => a.shard - b.shard || (a.cursor.actor < b.cursor.actor ? -1 : 1));
  const damaged: ChainResponse['damaged'][number][] = [];
  const withoutRow = new Map<string, EntityRef>();
  const respond = (next?: LogPlace): ChainResponse => ({
    kind: 'chain',
    damaged,
    withoutRow: [...withoutRow.values()],
    ...(next && { next }),
  });
  let count = 0;
  for (const { shard, cursor } of streams) {
    const { actor } = cursor;
    let from = shard === start.shard && actor === start.actor ? Math.max(1, start.seq) : 1;
    while (from <= cursor.stored) {
      if (count >= responseEvents) return respond({ shard, actor, seq: from });
      const { events, next } = await checkStream(context, { shard, cursor, from, limit: pageEvents });
      const applied = events.flatMap(({ dot, entity, isIntact }) =>
        isIntact && entity && dot.seq <= cursor.applied && userTypes.has(entity.type) ? [entity] : [],
      );
      let unread = [...new Map(applied.map((entity) => [entityKey(entity), entity])).values()];
      while (unread.length > 0) {
        const rows = await log.states(unread, stateBytesAtOnce);
        for (const [at, entity] of unread.slice(0, rows.length).entries())
          if (rows[at]?.state === undefined) withoutRow.set(entityKey(entity), entity);
        unread = unread.slice(rows.length);
      }
      for (const { dot, entity } of events.filter(({ isIntact }) => !isIntact)) {
        if (damaged.length === suspectsMax) return respond({ shard, ...dot });
        damaged.push({ place: { shard, ...dot }, ...(entity && { entity }) });
      }
      from = next;
      count += events.length;
    }
  }
  return respond();
}
