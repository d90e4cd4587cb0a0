import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { compareDots, dotKey, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef, type EventBytes, type StoredEvent } from '@atoll/core/events/event.js';
import { latestCreatedMillis } from '@atoll/core/events/mutation-id.js';
import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import type { ConflictCount, ConflictedEntity, IdRange, OpenRange } from '@atoll/engine/ports/conflicts.js';
import type { IndexProgress, IndexQuery } from '@atoll/engine/ports/entity-indexes.js';
import type { EntityRow, FoundState, ListedRow } from '@atoll/engine/ports/entity-row.js';
import {
  type BatchRead,
  type BatchRows,
  ServerUnchecked,
  undecidedReason,
  type ArrivalPage,
  type ArrivedRow,
  type EntityEventRange,
  type RowOfRange,
  type CheckpointRow,
  type CursorRow,
  type DiscardedRow,
  type EventLog,
  type EventRange,
  type Fence,
  type ProcessRow,
  type RegionCursorRow,
  type RegionIdentity,
  type ShardCommit,
  type ShardImage,
  type ShardOwner,
  type StateRow,
  type UnappliedRow,
} from '@atoll/engine/ports/event-log.js';
import type { OwnedShard } from '@atoll/engine/ports/retention-log.js';
import {
  damagedEvent,
  type EntityReplacement,
  type EventRow,
  type PageSize,
} from '@atoll/engine/ports/verification.js';
import { MemoryBootstrapSource } from './memory-bootstrap.js';
import {
  compareMutations,
  findSeq,
  type EventRecord,
  type MemoryDatabase,
  type ShardTable,
} from './memory-database.js';
import { MemoryRetention, removeEvents } from './memory-retention.js';
import { comparePositions, scanIndex } from './scan-index.js';

const utf8 = new TextDecoder();

interface ProcessAddress {
  readonly id: string;
  readonly address: string;
}

const notStored: IndexProgress = { isReady: false, done: 0, total: 0 };

/** How long a process stays listed after its last renewal. */
const processForgottenMillis = 3_600_000;

interface OrderedEntity {
  readonly key: string;
  readonly entity: EntityRef;
  readonly order: string;
}

/** A string that `<` orders as `compareUtf8` orders the id, and much faster. */
const orderOf = (id: string): string => Buffer.from(id).toString('latin1');

/**
 * The event log in memory. It passes the same contract tests as the Postgres adapter.
 *
 * Every method does its work synchronously and resolves at once, so that the simulation alone decides about
 * delays and lost responses.
 */
export class MemoryEventLog extends MemoryRetention implements EventLog {
  readonly identity: RegionIdentity;
  readonly bootstrapSource: MemoryBootstrapSource;
  private sorted = { keys: [] as readonly string[], entities: [] as readonly OrderedEntity[] };

  constructor(database: MemoryDatabase) {
    super(database);
    this.identity = database.identity;
    this.bootstrapSource = new MemoryBootstrapSource(database);
  }

  async takeOver(
    shard: number,
    process: ProcessAddress,
    leaseMillis: number,
  ): Promise<
    | { readonly kind: 'taken'; readonly ownerEpoch: number }
    | { readonly kind: 'held'; readonly by: ShardOwner }
  > {
    const table = this.database.shard(shard);
    const now = this.database.nowMillis();
    if (!this.database.isServerChecked || (table.owner !== process.id && table.leaseUntilMillis >= now))
      return { kind: 'held', by: this.ownerOf(shard, table) };
    table.owner = process.id;
    table.address = process.address;
    table.ownerEpoch += 1;
    table.leaseUntilMillis = now + leaseMillis;
    return { kind: 'taken', ownerEpoch: table.ownerEpoch };
  }

  async raiseOwnerEpoch(
    shard: number,
    ownerEpoch: number,
  ): Promise<{ readonly kind: 'kept'; readonly fence: Fence } | { readonly kind: 'lost' }> {
    const table = this.database.shard(shard);
    if (table.ownerEpoch !== ownerEpoch) return { kind: 'lost' };
    table.ownerEpoch += 1;
    return { kind: 'kept', fence: fenceOf(table) };
  }

  async renew(
    process: Omit<ProcessRow, 'ageMillis'>,
    shards: readonly OwnedShard[],
    leaseMillis: number,
  ): Promise<readonly number[]> {
    const now = this.database.nowMillis();
    const { processes } = this.database;
    processes.set(process.id, { ...process, lastSeenMillis: now });
    for (const [id, row] of processes)
      if (now - row.lastSeenMillis > processForgottenMillis) processes.delete(id);

    const lost: number[] = [];
    for (const { shard, ownerEpoch } of shards) {
      const table = this.database.shard(shard);
      if (table.ownerEpoch === ownerEpoch) table.leaseUntilMillis = now + leaseMillis;
      else lost.push(shard);
    }
    return lost.sort((a, b) => a - b);
  }

  async release(shards: readonly OwnedShard[], stoppedProcess?: string): Promise<void> {
    if (stoppedProcess !== undefined) this.database.processes.delete(stoppedProcess);
    for (const { shard, ownerEpoch } of shards) {
      const table = this.database.shard(shard);
      if (table.ownerEpoch === ownerEpoch) table.leaseUntilMillis = -Infinity;
    }
  }

  async stillOwned(shards: readonly OwnedShard[]): Promise<readonly number[]> {
    return shards
      .filter(({ shard, ownerEpoch }) => this.database.shard(shard).ownerEpoch === ownerEpoch)
      .map(({ shard }) => shard)
      .sort((a, b) => a - b);
  }

  async owners(): Promise<readonly ShardOwner[]> {
    return this.database.shards.map((table, shard) => this.ownerOf(shard, table));
  }

  async processes(): Promise<readonly ProcessRow[]> {
    const now = this.database.nowMillis();
    return [...this.database.processes]
      .map(([id, { lastSeenMillis, ...row }]) => ({ ...row, id, ageMillis: now - lastSeenMillis }))
      .sort((a, b) => compareBytes(a.id, b.id));
  }

  async loadShard(shard: number): Promise<ShardImage> {
    const table = this.database.shard(shard);
    return {
      fence: fenceOf(table),
      promised: table.promised,
      hybridFloorMillis: table.hybridFloorMillis,
      cursors: cursorsOf(table),
      unapplied: unappliedOf(table),
      publishedOffsets: new Map(table.publishedOffsets),
      actors: table.actors,
    };
  }

  async saveActors(shard: number, ownerEpoch: number, actors: ShardActors): Promise<boolean> {
    const table = this.database.shard(shard);
    if (table.ownerEpoch !== ownerEpoch) return false;
    table.actors = actors;
    return true;
  }

  async countRenewal(): ReturnType<EventLog['countRenewal']> {
    const { database } = this;
    if (database.identity.actor !== this.identity.actor) return undefined;
    if (database.isServerChecked) database.renewals += 1;
    return {
      renewals: database.renewals,
      isServerChecked: database.isServerChecked && database.loss === undefined,
    };
  }

  async commit(
    shards: readonly ShardCommit[],
    isAllOrNone = false,
  ): Promise<{ readonly fenced: readonly number[] }> {
    return { fenced: this.database.commit(shards, isAllOrNone) };
  }

  async prepare(wanted: BatchRead): Promise<BatchRows> {
    this.requireCheckedServer();
    const entities = new Map<string, StateRow>();
    for (const ref of wanted.entities) {
      const row = this.database.entities.get(entityKey(ref));
      if (row === undefined) continue;
      const { entity, shard, state } = row;
      entities.set(entityKey(ref), { entity, shard, state });
    }
    const mutations = [...new Set(wanted.mutations)].flatMap((id) => [
      ...(this.database.mutations.get(id)?.values() ?? []),
    ]);
    mutations.sort(compareMutations);
    const bytes = [...entities.values()].reduce((sum, { state }) => sum + Buffer.byteLength(state), 0);
    if (bytes > (wanted.bytesMax ?? Infinity)) return { entities: [], mutations, isTooLarge: true };
    return { entities: [...entities.values()], mutations };
  }

  async states(entities: readonly EntityRef[], bytesMax: number): Promise<readonly FoundState[]> {
    this.requireCheckedServer();
    const unapplied = new Set<string>();
    for (const table of this.database.shards)
      for (const { entity } of table.unapplied.values()) unapplied.add(entityKey(entity));
    const found: FoundState[] = [];
    let bytes = 0;
    for (const key of entities.map(entityKey)) {
      const state = this.database.entities.get(key)?.state;
      found.push({ state, hasUnapplied: unapplied.has(key) });
      bytes += Buffer.byteLength(state ?? '');
      if (bytes >= bytesMax) break;
    }
    return found;
  }

  async entityEventRows(
    ranges: readonly EntityEventRange[],
    { limit, bytesMax }: PageSize,
  ): Promise<readonly RowOfRange[]> {
    this.requireCheckedServer();
    const rows = ranges.flatMap((one, range) =>
      this.recordsOf(one).map((record) => ({ ...toEventRow(record), range })),
    );
    return firstBytes(rows.slice(0, limit), bytesMax, ({ bytes }) => bytes.length);
  }

  private recordsOf({ entity, shard, actor, from, to, limit }: EntityEventRange): readonly EventRecord[] {
    const { discarded, unapplied } = this.database.shard(shard);
    const counts = (key: string): boolean =>
      !discarded.has(key) && unapplied.get(key)?.reason !== undecidedReason;
    return this.historyOf(entity, shard)
      .filter((one) => one.actor === actor && one.seq >= from && one.seq <= to && counts(dotKey(one)))
      .sort(compareDots)
      .slice(0, limit);
  }

  async checkpoint(entity: EntityRef): Promise<CheckpointRow | undefined> {
    return this.database.checkpoints.get(entityKey(entity));
  }

  async saveCheckpoint(checkpoint: CheckpointRow): Promise<void> {
    const { checkpoints, isServerChecked } = this.database;
    if (!isServerChecked) return;
    const key = entityKey(checkpoint.entity);
    if (checkpoint.events >= (checkpoints.get(key)?.events ?? 0)) checkpoints.set(key, checkpoint);
  }

  async entityHistory(
    entity: EntityRef,
    shard: number,
    { limit, before = Infinity, bytesMax = Infinity }: ArrivalPage,
    above = emptyVector,
  ): Promise<readonly ArrivedRow[]> {
    this.requireCheckedServer();
    const page = this.historyOf(entity, shard)
      .filter((record) => !includes(above, record))
      .map((record) => ({ ...toEventRow(record), arrival: record.arrival }))
      .filter(({ arrival }) => arrival < before)
      .reverse()
      .slice(0, limit);
    return firstBytes(page, bytesMax, ({ bytes }) => bytes.length);
  }

  async range(range: EventRange): Promise<readonly StoredEvent[]> {
    return this.recordsIn(range).map(read);
  }

  async rangeBytes(range: EventRange): Promise<readonly EventBytes[]> {
    return this.recordsIn(range)
      .filter(({ seq }, index) => seq === range.from + index)
      .map(({ entity, bytes, hash, proof }) => ({ event: { entity }, bytes, hash, ...(proof && { proof }) }));
  }

  private recordsIn({ shard, actor, from, limit, bytesMax }: EventRange): readonly EventRecord[] {
    const stream = this.database.shard(shard).events.get(actor) ?? [];
    const start = findSeq(stream, from).at;
    return firstBytes(stream.slice(start, start + limit), bytesMax, ({ bytes }) => bytes.length);
  }

  async cursors(isOnlyChecked = false): Promise<ReadonlyMap<number, readonly RegionCursorRow[]>> {
    if (isOnlyChecked) this.requireCheckedServer();
    return new Map(this.database.shards.map((table, shard) => [shard, regionCursorsOf(table)]));
  }

  async unapplied(query: {
    readonly shard?: number;
    readonly entity?: EntityRef;
    readonly isQuarantined?: true;
    readonly limit: number;
  }): Promise<readonly (UnappliedRow & { readonly shard: number })[]> {
    const { shard: only, entity } = query;
    return this.database.shards
      .flatMap((table, shard) => unappliedOf(table).map((row) => ({ ...row, shard })))
      .filter((row) => only === undefined || row.shard === only)
      .filter((row) => entity === undefined || entityKey(row.entity) === entityKey(entity))
      .filter((row) => !query.isQuarantined || row.state === 'quarantined')
      .slice(0, query.limit);
  }

  async unappliedOfType(
    type: string,
    within: SessionCursors,
    limit: number,
  ): ReturnType<EventLog['unapplied']> {
    return (await this.unapplied({ limit: Infinity }))
      .filter(
        ({ entity, shard, dot }) => entity.type === type && includes(within.get(shard) ?? emptyVector, dot),
      )
      .slice(0, limit);
  }

  async listEntities(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Infinity,
    withDeleted = false,
  ): Promise<readonly ListedRow[]> {
    this.requireCheckedServer();
    const page = this.entitiesOf(type, withDeleted)
      .filter((row) => after === undefined || compareBytes(row.entity.id, after) > 0)
      .sort((a, b) => compareBytes(a.entity.id, b.entity.id))
      .slice(0, limit);
    return this.listed(page, bytesMax);
  }

  async declareIndexes(indexes: readonly IndexDefinition[]): Promise<void> {
    const declaredMillis = this.database.nowMillis();
    for (const index of indexes) {
      const identity = indexIdentity(index);
      const total = this.entitiesOf(index.type).length;
      const progress = this.database.indexes.get(identity)?.progress ?? { ...notStored, total };
      this.database.indexes.set(identity, { declaredMillis, progress });
    }
  }

  async buildIndex(index: IndexDefinition): Promise<IndexProgress> {
    const record = this.database.indexes.get(indexIdentity(index));
    if (record?.progress.isReady === false) {
      const { done, total } = record.progress;
      const reached = done + this.database.indexBuildStep;
      record.progress = { isReady: reached > total, done: Math.min(reached, total), total };
    }
    return record?.progress ?? notStored;
  }

  async removeUnusedIndexes(unusedMillis: number): Promise<boolean> {
    const { indexes, nowMillis } = this.database;
    for (const [identity, { declaredMillis }] of indexes)
      if (nowMillis() - declaredMillis >= unusedMillis) indexes.delete(identity);
    return false;
  }

  async queryIndex(query: IndexQuery): ReturnType<EventLog['queryIndex']> {
    this.requireCheckedServer();
    const { index, after, order, limit, bytesMax = Infinity, countMax } = query;
    const progress = this.database.indexes.get(indexIdentity(index))?.progress ?? notStored;
    if (!progress.isReady) return { kind: 'not-ready', progress };
    const matches = scanIndex(this.entitiesOf(index.type), query);
    const rest = matches.filter(({ position }) => !after || comparePositions(after, position, order) < 0);
    const rows = this.listed(
      rest.slice(0, limit).map(({ row }) => row),
      bytesMax,
    );
    const lastApplied = this.database.shards.map((table, shard) => [shard, lastAppliedOf(table)] as const);
    return {
      kind: 'page',
      rows,
      next: rest.length > rows.length ? rest[rows.length - 1]?.position : undefined,
      count: countMax === undefined ? undefined : Math.min(matches.length, countMax),
      lastApplied: new Map(lastApplied.filter(([, vector]) => vector.size > 0)),
    };
  }

  async listStates(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Infinity,
  ): Promise<readonly StateRow[]> {
    this.requireCheckedServer();
    const page = [...this.database.entities.values()]
      .filter(({ entity }) => entity.type === type && compareBytes(entity.id, after ?? '') > 0)
      .sort((a, b) => compareBytes(a.entity.id, b.entity.id))
      .slice(0, limit)
      .map(({ entity, shard, state }) => ({ entity, shard, state }));
    return firstBytes(page, bytesMax, ({ state }) => Buffer.byteLength(state));
  }

  async entityRows(type: string, from: string, { limit, bytesMax }: PageSize): Promise<readonly EntityRow[]> {
    const page: EntityRow[] = [];
    const first = orderOf(from);
    for (const { key, entity, order } of this.entitiesInOrder()) {
      if (page.length === limit) break;
      if (order >= first && entity.type === type)
        page.push(this.database.entities.get(key) ?? { entity, shard: 0, state: '', value: null });
    }
    return firstBytes(page, bytesMax, ({ state }) => Buffer.byteLength(state));
  }

  /** Sorts again only if the keys have changed. A verification of 100,000 entities reads thousands of pages. */
  private entitiesInOrder(): readonly OrderedEntity[] {
    const { entities, baseSnapshots } = this.database;
    const keys = [...entities.keys(), ...baseSnapshots.keys()];
    if (keys.length !== this.sorted.keys.length || keys.some((key, at) => key !== this.sorted.keys[at])) {
      const all = [...new Set(keys)].map((key) => {
        const { entity } = entities.get(key) ?? baseSnapshots.get(key)!;
        return { key, entity, order: orderOf(entity.id) };
      });
      this.sorted = { keys, entities: all.sort((a, b) => compareUtf8(a.entity.id, b.entity.id)) };
    }
    return this.sorted.entities;
  }

  async hasRows(entities: readonly EntityRef[]): Promise<readonly boolean[]> {
    return entities.map((entity) => this.database.entities.has(entityKey(entity)));
  }

  async eventRows(range: EventRange): ReturnType<EventLog['eventRows']> {
    return this.recordsIn(range).map((record) => ({ ...toEventRow(record), hasMet: record.hasMet }));
  }

  async restoreEvent({ event, bytes, hash }: StoredEvent): Promise<void> {
    const { entity, dot } = event;
    const table = this.database.shard(event.shard);
    const stream = getOrPut(table.events, dot.actor, () => []);
    const { at, found } = findSeq(stream, dot.seq);
    const damaged = found ? stream[at] : undefined;
    if (damaged) removeEvents(table, damaged.entity, (one) => dotKey(one) === dotKey(dot));
    const record = {
      arrival: (stream[at - 1]?.arrival ?? -1) + 1,
      ...damaged,
      ...dot,
      entity,
      bytes,
      hash,
      hasMet: event.met !== undefined,
    };
    stream.splice(at, 0, record);
    const history = getOrPut(table.histories, entityKey(entity), () => []);
    history.push(record);
    history.sort((a, b) => a.arrival - b.arrival);
  }

  async replaceEntity({
    entity,
    shard,
    fence,
    row,
    baseSnapshotBefore,
    baseSnapshot,
  }: EntityReplacement): Promise<boolean> {
    const { entities, baseSnapshots, checkpoints } = this.database;
    const { ownerEpoch, batch } = this.database.shard(shard);
    const key = entityKey(entity);
    if (
      ownerEpoch !== fence.ownerEpoch ||
      batch !== fence.batch ||
      baseSnapshots.get(key)?.state !== baseSnapshotBefore
    )
      return false;
    if (baseSnapshot) baseSnapshots.set(key, { entity, shard, ...baseSnapshot });
    checkpoints.delete(key);
    if (row) entities.set(key, { entity, shard, ...row });
    else entities.delete(key);
    return true;
  }

  async verificationRecord(name: string): Promise<string | undefined> {
    return this.database.verificationRecords.get(name);
  }

  async replaceVerificationRecord(name: string, before: string | undefined, text: string): Promise<boolean> {
    const { verificationRecords } = this.database;
    if (verificationRecords.get(name) !== before) return false;
    verificationRecords.set(name, text);
    return true;
  }

  async discarded(query: {
    readonly mutationIds?: readonly string[];
    readonly limit: number;
  }): Promise<readonly (DiscardedRow & { readonly shard: number })[]> {
    return this.database.shards
      .flatMap((table, shard) =>
        [...table.discarded.values()]
          .sort((a, b) => compareDots(a.dot, b.dot))
          .map((row) => ({ ...row, shard })),
      )
      .filter(({ mutationId }) => query.mutationIds?.includes(mutationId) ?? true)
      .slice(0, query.limit);
  }

  async entitiesWithConflicts(range: OpenRange): Promise<readonly ConflictedEntity[]> {
    return this.conflictedRows(range).map((row) => ({
      id: row.entity.id,
      fields: Object.keys(countsOf(row)),
    }));
  }

  async countConflicts(range: OpenRange): Promise<readonly ConflictCount[]> {
    const counts = this.conflictedRows(range).flatMap((row) => Object.entries(countsOf(row)));
    return [...Map.groupBy(counts, ([field]) => field)].map(([field, ofField]) => ({
      field,
      conflicts: ofField.reduce((sum, [, count]) => sum + count, 0),
      entities: ofField.length,
    }));
  }

  private conflictedRows(range: OpenRange): readonly EntityRow[] {
    const rows = [...this.database.entities.values()].filter(({ conflicts, needsDecision }) =>
      range.needsDecision ? needsDecision : conflicts !== undefined,
    );
    return inRange(rows, range);
  }

  async entitiesWithMet(range: IdRange): Promise<readonly string[]> {
    const histories = this.database.shards.flatMap((table) => [...table.histories.values()]);
    const records = histories.flatMap((history) => history.find(({ hasMet }) => hasMet) ?? []);
    return inRange(records, range).map(({ entity }) => entity.id);
  }

  async hasMet(entities: readonly EntityRef[]): Promise<readonly boolean[]> {
    return entities.map((entity) =>
      this.database.shards.some((_table, shard) =>
        this.historyOf(entity, shard).some(({ hasMet }) => hasMet),
      ),
    );
  }

  async dotsWithMet(entity: EntityRef, above: VersionVector, limit: number): Promise<readonly Dot[]> {
    return this.database.shards
      .flatMap(({ discarded, unapplied }, shard) =>
        this.historyOf(entity, shard)
          .filter((record) => record.hasMet && !includes(above, record))
          .filter((record) => !discarded.has(dotKey(record)) && !unapplied.has(dotKey(record))),
      )
      .sort(compareDots)
      .slice(0, limit)
      .map(({ actor, seq }) => ({ actor, seq }));
  }

  async savePublishedOffsets(
    marks: readonly { readonly shard: number; readonly cluster: string; readonly seq: number }[],
  ): Promise<void> {
    for (const { shard, cluster, seq } of marks)
      this.database.shard(shard).publishedOffsets.set(cluster, seq);
  }

  async dropMutations(horizonMillis: number, stable: ReadonlyMap<number, VersionVector>): Promise<number> {
    const { database } = this;
    database.mutationHorizonMillis = Math.max(database.mutationHorizonMillis, horizonMillis);
    if (!database.isServerChecked) return 0;
    let dropped = 0;
    for (const [id, attempts] of database.mutations) {
      for (const [key, row] of attempts) {
        if (row.createdMillis > horizonMillis || !includes(stable.get(row.shard) ?? emptyVector, row.dot))
          continue;
        attempts.delete(key);
        dropped += 1;
      }
      if (attempts.size === 0) database.mutations.delete(id);
    }
    return dropped;
  }

  async newestMutationMillis(regions: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const latest = new Map<string, string>();
    for (const id of this.database.mutations.keys()) {
      const region = regions.find((one) => id >= `${one}.` && id < `${one}.g`);
      if (region === undefined) continue;
      const before = latest.get(region);
      if (before === undefined || id > before) latest.set(region, id);
    }
    return new Map(regions.map((region) => [region, latestCreatedMillis(latest.get(region))]));
  }

  async mutationHorizonMillis(): Promise<number> {
    return this.database.mutationHorizonMillis;
  }

  async learnTypes(descriptions: readonly TypeDescription[]): Promise<readonly TypeDescription[]> {
    return this.database.learnTypes(descriptions);
  }

  async checkWritable(): Promise<void> {}

  async nowMillis(): Promise<number> {
    return this.database.nowMillis();
  }

  /** The entities of a type that exist. */
  private entitiesOf(type: string, withDeleted = false): readonly EntityRow[] {
    return [...this.database.entities.values()].filter(
      (row) => row.entity.type === type && (withDeleted || row.value !== null),
    );
  }

  private listed(rows: readonly EntityRow[], bytesMax: number): readonly ListedRow[] {
    return firstBytes(rows, bytesMax, ({ state }) => Buffer.byteLength(state)).map((row) => ({
      entity: row.entity,
      shard: row.shard,
      state: row.state,
      value: row.value,
      isQuarantined: unappliedOf(this.database.shard(row.shard)).some(
        ({ state, entity }) => state === 'quarantined' && entityKey(entity) === entityKey(row.entity),
      ),
    }));
  }

  private requireCheckedServer(): void {
    if (!this.database.isServerChecked) throw new ServerUnchecked();
  }

  private historyOf(entity: EntityRef, shard: number): readonly EventRecord[] {
    return this.database.shard(shard).histories.get(entityKey(entity)) ?? [];
  }

  private ownerOf(shard: number, table: ShardTable): ShardOwner {
    const { owner, address, ownerEpoch, actors } = table;
    const leaseRemainingMillis = Math.max(0, table.leaseUntilMillis - this.database.nowMillis());
    return { shard, owner, address, ownerEpoch, leaseRemainingMillis, actors };
  }
}

function fenceOf(table: ShardTable): Fence {
  return { ownerEpoch: table.ownerEpoch, batch: table.batch, lastSeq: table.lastSeq };
}

function cursorsOf(table: ShardTable): readonly CursorRow[] {
  return [...table.cursors.values()].sort((a, b) => compareBytes(a.actor, b.actor));
}

function regionCursorsOf(table: ShardTable): readonly RegionCursorRow[] {
  return cursorsOf(table).map((row) => {
    const pending = [...table.unapplied.values()]
      .filter(({ dot, state }) => state === 'pending' && dot.actor === row.actor)
      .map(({ dot }) => dot.seq);
    return { ...row, causal: Math.min(row.stored, ...pending.map((seq) => seq - 1)) };
  });
}

function lastAppliedOf(table: ShardTable): VersionVector {
  const vector = new Map<Actor, number>();
  for (const { actor, stored } of cursorsOf(table)) {
    let seq = stored;
    while (table.unapplied.has(dotKey({ actor, seq }))) seq -= 1;
    if (seq > 0) vector.set(actor, seq);
  }
  return vector;
}

function unappliedOf(table: ShardTable): readonly UnappliedRow[] {
  return [...table.unapplied.values()].sort((a, b) => compareDots(a.dot, b.dot));
}

function read(record: EventRecord): StoredEvent {
  const event = decodeStoredEvent(utf8.decode(record.bytes));
  if (!event) throw damagedEvent();
  const { bytes, hash, proof } = record;
  return { event, bytes, hash, ...(proof && { proof }) };
}

/** Order of Postgres' collation "C": by UTF-8 bytes. */
function compareBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

function inRange<Row extends { readonly entity: EntityRef }>(
  rows: readonly Row[],
  { type, from, limit }: IdRange,
): readonly Row[] {
  return rows
    .filter(({ entity }) => entity.type === type && compareUtf8(entity.id, from) >= 0)
    .sort((a, b) => compareUtf8(a.entity.id, b.entity.id))
    .slice(0, limit);
}

function countsOf({ conflicts = '{}' }: EntityRow): Readonly<Record<string, number>> {
  return parseJson(conflicts) as Record<string, number>;
}

/** The first rows with `bytesMax` bytes together, but at least one. */
function firstBytes<Row>(
  rows: readonly Row[],
  bytesMax: number,
  bytesOf: (row: Row) => number,
): readonly Row[] {
  let bytes = 0;
  const end = rows.findIndex((row, index) => {
    const isFull = index > 0 && bytes >= bytesMax;
    bytes += bytesOf(row);
    return isFull;
  });
  return end < 0 ? rows : rows.slice(0, end);
}

function toEventRow({ actor, seq, entity, bytes, hash }: EventRecord): EventRow {
  return { dot: { actor, seq }, entity, bytes, hash };
}
