import type { Dot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  intersection,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import { LogUnavailable, type BatchRows, type StateRow } from '../ports/event-log.js';
import type { BatchContext, Missing } from '../batch/batch-context.js';
import { BatchData } from '../batch/batch-data.js';
import { entityQuarantined } from '../batch/batch-result.js';
import type { PreparedConflicts } from '../batch/conflict-changes.js';
import type { ClockGuard } from './clock-guard.js';
import type { CachedEntity, EntityCache } from '../shard/entity-cache.js';
import type { BufferedEvents } from '../shard/buffered-events.js';
import type { MutationHorizon } from '../shard/known-mutations.js';
import { eventsAtOnce } from './events-at-once.js';
import { hasUnreadable } from './readable-history.js';
import type { ShardWork } from './take-batch.js';
import { partsOf } from '../shard/prepared-command.js';
import { isRevocable } from '../shard/escrow-fields.js';
import { eventsOf, middleOf, type Work } from './work-items.js';
import { hasAppliedAllOf, type ShardState } from '../shard/shard-state.js';
import { typeNamed } from '../shard/committed-entities.js';
import { decodeStoredState, storedBaseSnapshot } from '../shard/decode-stored-state.js';
import { EventsMissing, reportGap } from '../runtime/log-gap.js';
import { memoryOfEvent } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface BatchLoaderParts {
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly cache: EntityCache;
  readonly checkpoints: Checkpoints;
  readonly bufferedEvents: BufferedEvents;
  readonly horizon: MutationHorizon;
  readonly knowledge: RegionKnowledge;
  readonly knownTypes: Pick<TypeLearning, 'learnFromEvent'>;
}

/** The part of `EntityCheckpoints` that batches need. */
export interface Checkpoints {
  /** @throws LogUnavailable */
  latest(entity: EntityRef): Promise<Checkpoint>;
  conflictsOf(key: string): PreparedConflicts | undefined;
  grown(shard: number, entity: EntityRef, state: EntityState): void;
  prepareRebuild(shard: number, entity: EntityRef): void;
}

/** The part of `KnownTypes` that keeps the types of this process up to date before it decides a batch. */
export interface TypeLearning {
  /** @throws LogUnavailable */
  readStored(): Promise<void>;
  /** @throws LogUnavailable */
  learnFromEvent(event: Event): Promise<void>;
}

/** What this process knows of the whole deployment, and decisions depend on. */
export interface RegionKnowledge {
  readonly hasPolicyMismatch: BatchContext['hasPolicyMismatch'];
  readonly arePoliciesCompared: BatchContext['arePoliciesCompared'];
  readonly actorOf: BatchContext['actorOf'];
  /** Cursors that satisfy dependencies, of any shard. */
  readonly causal: (shard: number) => VersionVector;
  /** The events of a shard that every region has applied. */
  readonly stable: (shard: number) => VersionVector;
  readonly escrow: EscrowView;
}

/** The part of `EscrowKnowledge` that a batch needs. */
export interface EscrowView {
  /** Whether the event can no longer be discarded, although not every region has applied it. */
  isFirm(shard: number, dot: Dot): boolean;
  /** Whether this region holds its escrow lease: a majority of regions, not counting `without`, has sent heartbeats within it. */
  hasMajority(shard: number, leaseMillis: number, without: readonly string[]): boolean;
}

/** Unapplied events for which data is read at once: they often waited for the same event. */
const unappliedEventsMin = 64;

/** Mutation records of the batch's entities that are read at once: after each load the batch is decided again. */
const mutationRecordsMax = 512;

/** Events per entity and actor that are read before a decision asks for them. */
const eventsAheadMax = 64;

/** A batch with so few entities is never too large. Splitting it would write the same states again and again. */
const unsplitEntitiesMax = 8;

/** The states of a batch's entities would take too much memory at once (INV-15). The batch has to be split. */
export class BatchTooLarge extends Error {
  override readonly name = 'BatchTooLarge';
}

/** Reads what a batch needs from the log: one round trip before the decision, and more only for concurrent events. */
export class BatchLoader {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: BatchLoaderParts,
  ) {}

  /** Loads what the items of a batch need, for each shard. @throws LogUnavailable; BatchTooLarge, only if it can be split */
  async load(work: readonly ShardWork[]): Promise<ReadonlyMap<ShardWork, BatchData>> {
    const data = new Map<ShardWork, BatchData>();
    const wanted: Wanted[] = [];
    for (const one of work) {
      const { state } = one.queues;
      const of = this.emptyData(state.shard);
      data.set(one, of);
      for (const item of one.items) {
        if (item.kind === 'task' && item.before) await item.before();
        // Before the events are stored: a database that has an event also has the description in it.
        if (item.kind === 'event')
          for (const { event } of eventsOf(item))
            if (event.description !== undefined) await this.parts.knownTypes.learnFromEvent(event);
        const subjects = subjectsOf(item);
        for (const subject of subjects)
          wanted.push({ data: of, subject, isNew: isSurelyNew(state, item, subject) });
        if (item.kind === 'replay')
          for (const event of this.bufferedOf(state, item.entity))
            wanted.push({ data: of, subject: subjectOf(event), isNew: false });
      }
    }
    const hasFewEntities = new Set(wanted.map(({ subject }) => subject.key)).size <= unsplitEntitiesMax;
    const canSplit = work.length > 1 || work.some(({ items }) => middleOf(items) !== undefined);
    await this.loadSubjects(
      wanted,
      canSplit && !hasFewEntities ? this.context.limits.batchBytesMax : Infinity,
    );
    return data;
  }

  private emptyData(shard: number): BatchData {
    return new BatchData({
      event: (dot) => this.parts.bufferedEvents.get(shard, dot),
      preparedConflicts: (key) => this.parts.checkpoints.conflictsOf(key),
    });
  }

  /** The unapplied events of an entity that are in memory. */
  private bufferedOf(state: ShardState, entity: EntityRef): readonly Event[] {
    return [...state.unapplied.ofEntity(entityKey(entity))].flatMap(
      ({ dot }) => this.parts.bufferedEvents.get(state.shard, dot)?.event ?? [],
    );
  }

  contextFor(shard: ShardState, data: BatchData): BatchContext {
    const { auth, hashing, types, limits, log } = this.context;
    const { clockGuard, knowledge } = this.parts;
    const { hasPolicyMismatch, arePoliciesCompared, causal } = knowledge;
    const { nowMillis, isTrusted: isClockTrusted } = clockGuard.reading();
    assert(shard.shard < log.identity.shards, 'the shard exists');
    return {
      types,
      ownActor: log.identity.actor,
      hashing,
      auth,
      nowMillis,
      isClockTrusted,
      limits,
      shardCount: log.identity.shards,
      hasPolicyMismatch,
      arePoliciesCompared,
      causalVectorOf: causal,
      actorOf: (region) => {
        const known = knowledge.actorOf(region);
        return known && (shard.actors.replacementRecords.get(region)?.actor ?? known);
      },
      isRemoved: (region) => isRevocable(shard.actors, region) && hasAppliedAllOf(shard, region),
      allRegions: this.context.allRegions,
      isFirm: (dot) => knowledge.escrow.isFirm(shard.shard, dot),
      lastSeqs: shard.actors.lastSeqs,
      hasRecentMajority: (leaseMillis, without) =>
        knowledge.escrow.hasMajority(shard.shard, leaseMillis, without),
      stable: knowledge.stable(shard.shard),
      mutationHorizonMillis: this.parts.horizon.millis,
      stableVectorOf: knowledge.stable,
      data,
    };
  }

  /** Loads what a decision was missing, before it is repeated. @throws LogUnavailable */
  async loadMissing(work: ShardWork, data: BatchData, need: Missing['need']): Promise<void> {
    const shard = work.queues.state;
    if (need.kind === 'side') {
      if ((await this.loadEvents(shard, data, need.dot, 1)).length > 0) return;
      return this.markDamaged(data, entityKey(need.entity));
    }
    if (need.kind === 'event') {
      const events = await this.loadEvents(shard, data, need.dot, this.unappliedAtOnce(work));
      if (events.length === 0)
        throw new LogUnavailable(`event ${need.dot.actor}:${need.dot.seq} could not be read`);
      const ids = events.map(({ mutation }) => mutation.id);
      return this.loadMutations(data, ids);
    }
    if (need.kind === 'mutations') return this.loadMutations(data, this.missingRecords(need.id, work, data));
    const key = entityKey(need.entity);
    if (need.kind === 'entity')
      return this.loadSubjects(
        [{ key, entity: need.entity }, ...this.nextPending(work, data).map(subjectOf)].map((subject) => ({
          data,
          subject,
        })),
      );
    if (need.kind === 'conflicts') {
      const { entity, above } = need;
      const conflicts = await this.context.log.trackedConflicts(entity, above);
      data.addConflicts(key, { above, conflicts });
      return;
    }
    if (need.kind === 'rebuild') return data.postpone(key, need);
    if (need.kind === 'checkpoint') {
      data.addCheckpoint(key, await this.parts.checkpoints.latest(need.entity));
      return;
    }
    if (need.kind === 'base-snapshot') {
      const baseSnapshot = await storedBaseSnapshot(
        this.context.log,
        need.entity,
        typeNamed(need.entity.type, this.context.types),
      );
      return baseSnapshot.state.isOutdated
        ? data.markUnreadable(key, entityQuarantined(need.entity))
        : data.addBaseSnapshot(key, baseSnapshot);
    }
    if (need.kind === 'lost') return this.markDamaged(data, key);
    const cached = data.entity(key);
    // The new tail replaces the one before, which other events of the batch need.
    const before = data.tailAbove(key) ?? cached?.tailAbove;
    const above = before ? intersection(need.above, before) : need.above;
    const { postponable } = need;
    const { state = emptyEntity } = cached ?? {};
    const type = this.context.types.get(need.entity.type);
    const limit = postponable && eventsAtOnce(type, { state }, this.context.limits.rebuildEventsMax) + 1;
    const stored = await this.context.log.entityEvents(need.entity, shard.shard, above, limit);
    this.context.telemetry.count('rebuild_events_read_total', { type: need.entity.type }, stored.length);
    const perActor = Map.groupBy(stored, ({ event }) => event.dot.actor);
    if (postponable && [...perActor.values()].some(({ length }) => length === limit))
      return data.postpone(key, { entity: need.entity, dot: postponable });
    const applied = appliedOf(
      stored.map(({ event }) => event),
      state.seen,
    );
    if (hasUnreadable(type, applied, state)) return data.markUnreadable(key, entityQuarantined(need.entity));
    data.addTail(key, above, applied);
  }

  /**
   * Loads what the items of a batch will probably need for the entities of a type, and what is not in memory: their conflicts, and
   * the events that are concurrent with received ones. After a long partition that concerns nearly every item.
   *
   * @throws LogUnavailable
   */
  async loadAhead({ items, queues }: ShardWork, { data }: BatchContext, type: string): Promise<void> {
    const { limits, log, telemetry, types } = this.context;
    const isOfType = ({ entity }: { readonly entity: EntityRef }): boolean => entity.type === type;
    for (const { key, entity } of items.flatMap(subjectsOf).filter(isOfType)) {
      const cached = data.entity(key);
      const above = cached?.state.finalResolvers ?? emptyVector;
      if (cached?.state.conflicts && !cached.conflicts && !data.conflicts(key, above))
        data.addConflicts(key, { above, conflicts: await log.trackedConflicts(entity, above) });
    }
    const received = items.flatMap((item) => this.receivedBy(queues.state, item)).filter(isOfType);
    let bytesLeft = limits.historyBytesMax / 2 / log.identity.shards;
    for (const [key, events] of Map.groupBy(received, ({ entity }) => entityKey(entity))) {
      if (bytesLeft <= 0) return;
      const cached = data.entity(key);
      if (!cached || data.tailAbove(key)) continue;
      const known = events.reduce((least, { context }) => intersection(least, context), cached.tailAbove);
      if (covers(known, cached.tailAbove)) continue;
      // The other side of a conflict can need earlier events.
      const above = cached.state.events < eventsAheadMax ? emptyVector : known;
      const stored = await log.entityEvents(cached.entity, cached.shard, above, eventsAheadMax);
      telemetry.count('rebuild_events_read_total', { type }, stored.length);
      for (const { event } of stored) bytesLeft -= memoryOfEvent(event);
      const applied = appliedOf(
        stored.map(({ event }) => event),
        cached.state.seen,
      );
      if (stored.length < eventsAheadMax && !hasUnreadable(types.get(type), applied, cached.state))
        data.addTail(key, above, applied);
    }
  }

  /** The events of other regions that an item may apply. */
  private receivedBy(state: ShardState, item: Work): readonly Event[] {
    if (item.kind === 'replay') return this.bufferedOf(state, item.entity);
    return item.kind === 'event' ? eventsOf(item).map(({ event }) => event) : [];
  }

  /**
   * For how many unapplied events data is read at once. When the backlogs of two regions arrive at different speeds, each event of
   * the slower one ends the wait of about one event of the other.
   */
  private unappliedAtOnce({ items }: ShardWork): number {
    return Math.min(this.context.limits.fetchEventsMax, unappliedEventsMin + 2 * items.length);
  }

  /** The first pending events of each stream whose mutation records are not loaded. The batch will probably apply them next. */
  private nextPending(work: ShardWork, data: BatchData): readonly Event[] {
    const shard = work.queues.state;
    const count = this.unappliedAtOnce(work);
    const next: Event[] = [];
    for (const dot of shard.unapplied.pendingDots()) {
      const event = this.parts.bufferedEvents.get(shard.shard, dot)?.event;
      if (!event || data.mutations(event.mutation.id)) continue;
      next.push(event);
      if (next.length === count) break;
    }
    return next;
  }

  /**
   * Reads entities that are not in memory, and mutation records, in one round trip.
   *
   * @param bytesMax of all states, as they are stored
   * @throws LogUnavailable, BatchTooLarge
   */
  private async loadSubjects(wanted: readonly Wanted[], bytesMax = Infinity): Promise<void> {
    const entities = new Map<string, EntityRef>();
    const ids = new Set<string>();
    for (const { data, subject, isNew } of wanted) {
      const { key, entity, mutationId } = subject;
      if (mutationId !== undefined && isNew !== true) ids.add(mutationId);
      if (data.hasEntity(key)) continue;
      const cached = this.parts.cache.get(key);
      if (cached) data.addEntity(key, cached);
      else entities.set(key, entity);
      bytesMax -= cached?.textLength ?? 0;
    }
    if (bytesMax < 0) throw new BatchTooLarge();
    const isInMemory = entities.size === 0 && ids.size === 0;
    const found: BatchRows = isInMemory
      ? { entities: [], mutations: [] }
      : await this.context.log.prepare({ entities: [...entities.values()], mutations: [...ids], bytesMax });
    if (found.isTooLarge) throw new BatchTooLarge();
    const states = new Map(found.entities.map((row) => [entityKey(row.entity), this.decode(row)]));
    const records = Map.groupBy(found.mutations, ({ id }) => id);
    for (const { data, subject } of wanted) {
      const { key, mutationId } = subject;
      if (!data.hasEntity(key)) data.addEntity(key, states.get(key));
      if (mutationId !== undefined) data.addMutations(mutationId, records.get(mutationId) ?? []);
    }
  }

  private markDamaged(data: BatchData, key: string): void {
    assert(!data.isUnreadable(key), 'an entity that cannot be read does not change');
    data.markUnreadable(key, reportGap(this.context.telemetry, new EventsMissing(`events of ${key}`)));
  }

  /** @returns none if the log is missing the first one */
  private async loadEvents(
    shard: ShardState,
    data: BatchData,
    dot: Dot,
    limit: number,
  ): Promise<readonly Event[]> {
    const found = await this.context.log.range({
      shard: shard.shard,
      actor: dot.actor,
      from: dot.seq,
      limit,
      bytesMax: this.context.limits.fetchBytesMax,
    });
    if (found[0]?.event.dot.seq !== dot.seq) return [];
    for (const stored of found) data.addEvent(stored);
    return found.map(({ event }) => event);
  }

  /** The mutation id, and those of other unapplied events that the batch may apply, if their records are not loaded yet. */
  private missingRecords(id: string, work: ShardWork, data: BatchData): readonly string[] {
    const { queues, items } = work;
    const ids = new Set([id]);
    for (const { mutation } of this.nextPending(work, data)) ids.add(mutation.id);
    const sizeMax = ids.size + mutationRecordsMax;
    const entities = new Map(
      items.flatMap((item) =>
        item.kind === 'task' ? [] : subjectsOf(item).map(({ key, entity }) => [key, entity]),
      ),
    );
    for (const entity of entities.values()) {
      for (const { mutation } of this.bufferedOf(queues.state, entity)) {
        if (ids.size === sizeMax) return [...ids];
        if (mutation.id && !data.mutations(mutation.id)) ids.add(mutation.id);
      }
    }
    return [...ids];
  }

  private async loadMutations(data: BatchData, ids: readonly string[]): Promise<void> {
    const { mutations } = await this.context.log.prepare({ entities: [], mutations: ids });
    const found = Map.groupBy(mutations, ({ id }) => id);
    for (const id of ids) data.addMutations(id, found.get(id) ?? []);
  }

  private decode(row: StateRow): CachedEntity | undefined {
    const type = this.context.types.get(row.entity.type);
    if (!type) return undefined;
    const state = decodeStoredState(type, row.entity, row.state);
    const { entity, shard, state: text } = row;
    return { entity, shard, state, textLength: text.length, tailAbove: state.seen, tail: [] };
  }
}

/** The applied ones among stored events. The events of an actor are applied in order, so `seen` has them. */
function appliedOf(events: readonly Event[], seen: VersionVector): readonly Event[] {
  return events.filter(({ dot }) => includes(seen, dot));
}

/** Whether the shard certainly has no record of the mutation id. */
function isSurelyNew({ mutations }: ShardState, item: Work, { mutationId }: Subject): boolean {
  return item.kind === 'event' && mutationId !== undefined && mutations.isCertainlyNew(mutationId);
}

/** What one item of a batch needs. */
interface Wanted {
  readonly data: BatchData;
  readonly subject: Subject;
  /** Whether the mutation id certainly has no records. */
  readonly isNew?: boolean;
}

interface Subject {
  readonly key: string;
  readonly entity: EntityRef;
  readonly mutationId?: string | undefined;
}

function subjectsOf(item: Work): readonly Subject[] {
  if (item.kind === 'task') return item.subjects().map((one) => ({ key: entityKey(one.entity), ...one }));
  if (item.kind === 'command') {
    const { command } = item;
    // An id that was created for this attempt has no record.
    const mutationId = command.isFirstTry ? undefined : command.mutationId;
    if (!command.also) return [{ key: command.key, entity: command.entity, mutationId }];
    return partsOf(command).map(({ key, entity }) => ({ key, entity, mutationId }));
  }
  if (item.kind === 'replay') return [{ key: entityKey(item.entity), entity: item.entity }];
  return eventsOf(item).map(({ event }) => subjectOf(event));
}

function subjectOf({ entity, mutation }: Event): Subject {
  return { key: entityKey(entity), entity, mutationId: mutation.id };
}
