import { compareDots, dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, emptyVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import type { EntityRef, EventBytes } from '@atoll/core/events/event.js';
import {
  type ArrivalPage,
  type ChangedIds,
  type IdPage,
  type StreamPart,
  type ArrivedRow,
  type EntityEventRange,
  type RowOfRange,
  type EventRange,
  type EventRow,
  type PageSize,
  type EventStore,
} from '@atoll/engine/ports/stores/event-store.js';
import { undecidedReason } from '@atoll/engine/ports/stores/shard-store.js';
import { findSeq, type EventRecord, type MemoryDatabase } from '../memory-database.js';
import { firstBytes, historyOf, requireCheckedServer } from './table-rows.js';

export class MemoryEventStore implements EventStore {
  constructor(private readonly database: MemoryDatabase) {}

  async entityEventRows(
    ranges: readonly EntityEventRange[],
    { limit, bytesMax }: PageSize,
  ): Promise<readonly RowOfRange[]> {
    requireCheckedServer(this.database);
    const rows = ranges.flatMap((one, range) =>
      this.recordsOf(one).map((record) => ({ ...toEventRow(record), range })),
    );
    return firstBytes(rows.slice(0, limit), bytesMax, ({ bytes }) => bytes.length);
  }

  async entityHistory(
    entity: EntityRef,
    shard: number,
    { limit, before = Infinity, bytesMax = Infinity }: ArrivalPage,
    above = emptyVector,
  ): Promise<readonly ArrivedRow[]> {
    requireCheckedServer(this.database);
    const rest = historyOf(this.database, entity, shard)
      .filter((record) => !includes(above, record))
      .map((record) => ({ ...toEventRow(record), arrival: record.arrival }))
      .filter(({ arrival }) => arrival < before)
      .reverse();
    const last = firstBytes(rest.slice(0, limit), bytesMax, ({ bytes }) => bytes.length).at(-1);
    return rest.filter(({ arrival }) => arrival >= (last?.arrival ?? Infinity));
  }

  async changedIds(
    { shard, actor, from, to }: StreamPart,
    { type, after = '', limit }: IdPage,
  ): Promise<ChangedIds> {
    requireCheckedServer(this.database);
    const stream = this.database.shard(shard).events.get(actor) ?? [];
    const part = stream.slice(findSeq(stream, from).at, findSeq(stream, to + 1).at);
    const ids = part.flatMap(({ entity }) =>
      entity.type === type && compareUtf8(entity.id, after) > 0 ? entity.id : [],
    );
    const confirmed = part.filter(({ entity, bytes }) => {
      const inBytes = decodeStoredEvent(new TextDecoder().decode(bytes))?.entity;
      return inBytes?.type === entity.type && inBytes.id === entity.id;
    });
    return { ids: [...new Set(ids)].sort(compareUtf8).slice(0, limit), events: confirmed.length };
  }

  async rangeBytes(range: EventRange): Promise<readonly EventBytes[]> {
    return this.recordsIn(range)
      .filter(({ seq }, index) => seq === range.from + index)
      .map(({ entity, bytes, hash, proof }) => ({ event: { entity }, bytes, hash, ...(proof && { proof }) }));
  }

  async saveProof(shard: number, { actor, seq }: Dot, proof: Uint8Array): Promise<void> {
    const [record] = this.recordsIn({ shard, actor, from: seq, limit: 1, bytesMax: Infinity });
    if (record?.seq === seq) Object.assign(record, { proof });
  }

  async eventRows(range: EventRange): ReturnType<EventStore['eventRows']> {
    return this.recordsIn(range).map((record) => ({ ...toEventRow(record), hasMet: record.hasMet }));
  }

  private recordsOf({ entity, shard, actor, from, to, limit }: EntityEventRange): readonly EventRecord[] {
    const { discarded, unapplied } = this.database.shard(shard);
    const counts = (key: string): boolean =>
      !discarded.has(key) && unapplied.get(key)?.reason !== undecidedReason;
    return historyOf(this.database, entity, shard)
      .filter((one) => one.actor === actor && one.seq >= from && one.seq <= to && counts(dotKey(one)))
      .sort(compareDots)
      .slice(0, limit);
  }

  private recordsIn({ shard, actor, from, limit, bytesMax }: EventRange): readonly EventRecord[] {
    const stream = this.database.shard(shard).events.get(actor) ?? [];
    const start = findSeq(stream, from).at;
    return firstBytes(stream.slice(start, start + limit), bytesMax, ({ bytes }) => bytes.length);
  }
}

function toEventRow({ actor, seq, entity, bytes, hash }: EventRecord): EventRow {
  return { dot: { actor, seq }, entity, bytes, hash };
}
