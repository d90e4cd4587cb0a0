import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import {
  emptyVector,
  includes,
  seqOf,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { emptyEntity } from '@atoll/core/entity/entity-state.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import type { EntityLog, LoggedEntity } from '../entity-log/entity-log.js';
import { errorOf } from '../entity-log/read-failures.js';
import type { HistoryLoader, Rebuilds } from './history-loader.js';
import type { BatchContext, Missing } from '../batch/batch-context.js';
import { BatchData, type PreparedRebuild } from '../batch/batch-data.js';
import type { BatchRows, StateRow } from '../ports/stores/entity-store.js';
import { causeOf } from '../ports/stores/pending-rows.js';
import type { ClockGuard } from './clock-guard.js';
import type { CachedEntity, EntityCache } from '../shard/entity-cache.js';
import type { BufferedEvents } from '../shard/buffered-events.js';
import type { MutationHorizon } from '../shard/known-mutations.js';
import type { ShardWork } from './take-batch.js';
import { partsOf } from '../shard/prepared-command.js';
import { isRevocable } from '../shard/escrow-fields.js';
import { eventsOf, middleOf, type Work } from './work-items.js';
import { hasAppliedAllOf, type ShardState } from '../shard/shard-state.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import type { RegionContext } from '../runtime/region-context.js';
import { TimeSlices } from '../runtime/time-slices.js';

export interface BatchLoaderParts {
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly cache: EntityCache;
  readonly entityLog: Pick<EntityLog, 'streamFrom' | 'checkRows'>;
  readonly histories: Pick<HistoryLoader, 'addPrepared'>;
  readonly rebuilds: Rebuilds;
  readonly bufferedEvents: BufferedEvents;
  readonly horizon: MutationHorizon;
  readonly knowledge: RegionKnowledge;
}

/** What this process knows of the whole deployment, and decisions depend on. */
export interface RegionKnowledge {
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

/** Unapplied events of one entity and actor whose mutation records are read at once. */
const mutationRecordsMax = 512;

/** A batch with so few entities is never too large. Splitting it would write the same states again and again. */
const unsplitEntitiesMax = 8;

/** Reads the states, mutation records and unapplied events that a batch needs, usually with one round trip before the decision. */
export class BatchLoader {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: BatchLoaderParts,
  ) {}

  /**
   * Loads what the items of a batch need, for each shard.
   *
   * @returns `too-large` if the batch can be split, and its states would take too much memory at once (INV-15)
   * @throws LogUnavailable
   */
  async load(work: readonly ShardWork[]): Promise<ReadonlyMap<ShardWork, BatchData> | 'too-large'> {
    const { bufferedEvents, histories } = this.parts;
    const loaded = new Map<ShardWork, BatchData>();
    const wanted: Wanted[] = [];
    const rebuilds = [];
    for (const one of work) {
      const { state } = one.queues;
      const data = new BatchData((dot) => bufferedEvents.get(state.shard, dot)?.event);
      loaded.set(one, data);
      for (const item of one.items) {
        if (item.kind === 'task' && item.before) await item.before();
        for (const subject of subjectsOf(item))
          wanted.push({ data, subject, isNew: isSurelyNew(state, item, subject) });
      }
      if (state.unapplied.isEmpty) continue;
      const prepared = this.takePrepared(one, data);
      for (const rebuild of prepared) rebuilds.push({ ...rebuild, data });
      for (const event of likelyReady(one, data, prepared)) wanted.push({ data, subject: subjectOf(event) });
    }
    const hasFewEntities = new Set(wanted.map(({ subject }) => subject.key)).size <= unsplitEntitiesMax;
    const canSplit = work.length > 1 || work.some(({ items }) => middleOf(items) !== undefined);
    const bytesMax = canSplit && !hasFewEntities ? this.context.limits.batchBytesMax : Infinity;
    if ((await this.loadSubjects(wanted, bytesMax)) === 'too-large') return 'too-large';
    if (rebuilds.length > 0) await histories.addPrepared(rebuilds);
    return loaded;
  }

  /** Adds the rebuilds to the data that are prepared for tasks of the batch. */
  private takePrepared({ items }: ShardWork, data: BatchData): readonly PreparedRebuild[] {
    return [...keysOf(items, 'task')].flatMap((key) => {
      const prepared = this.parts.rebuilds.prepared(key);
      if (prepared) data.addPrepared(key, prepared);
      return prepared ?? [];
    });
  }

  contextFor(shard: ShardState, data: BatchData): BatchContext {
    const { auth, hashing, types, limits, log } = this.context;
    const { clockGuard, knowledge } = this.parts;
    const { causal } = knowledge;
    const { nowMillis, isTrusted: isClockTrusted } = clockGuard.reading();
    assert(shard.shard < log.identity.shards, 'the shard exists');
    return {
      types,
      catalog: this.context.catalog.entries,
      ownActor: log.identity.actor,
      hashing,
      auth,
      nowMillis,
      isClockTrusted,
      limits,
      shardCount: log.identity.shards,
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
      hasBacklog: this.parts.rebuilds.hasBacklog(shard),
      data,
    };
  }

  /**
   * Loads what a decision needs for an event whose dependency it has applied, and for the later events of that entity. Otherwise each
   * event of a causal chain would repeat the decision.
   *
   * @throws LogUnavailable
   */
  async loadDependent(
    work: ShardWork,
    data: BatchData,
    { entity, dot }: Pick<Event, 'entity' | 'dot'>,
  ): Promise<void> {
    const event = data.event(dot);
    if (!event) return;
    const summary = work.queues.state.unapplied.summaryOf(entityKey(entity));
    const streams = [...summary.actors()].map((actor) => {
      const events: Event[] = [];
      for (const later of summary.dotsAbove(actor, seqOf(event.context, actor))) {
        const next = data.event(later);
        if (!next || events.length === unappliedEventsMin) break;
        events.push(next);
      }
      return events;
    });
    // The second half is read ahead, so that the next events of a chain need no statement.
    const soon = streams.flatMap((events) => events.slice(0, unappliedEventsMin / 2));
    if (soon.every((one) => data.hasSubjectOf(one))) return;
    const wanted = [...streams.flat(), ...this.nextPending(work, data)];
    await this.loadSubjects(wanted.map((one) => ({ data, subject: subjectOf(one) })));
  }

  /** Loads what a decision was missing, and the same for the events that it will probably reach next. @throws LogUnavailable */
  async loadMissing(work: ShardWork, data: BatchData, need: Missing['need']): Promise<void> {
    switch (need.kind) {
      case 'catalog':
        return this.context.catalog.addWritten(need.write);
      case 'event':
        return this.loadEvents(work, data, need);
      case 'mutations': {
        const keys = new Set([...keysOf(work.items, 'replay'), ...keysOf(work.items, 'event')]);
        const ofEntities = [...keys].flatMap((key) => nextOfEntity(work.queues.state, data, key));
        const pending = this.nextPending(
          work,
          data,
          ({ mutation }) => data.mutations(mutation.id) !== undefined,
        );
        const next = [...pending, ...ofEntities.slice(0, mutationRecordsMax)];
        return this.loadMutations(data, [need.id, ...next.map(({ mutation }) => mutation.id)]);
      }
      case 'entity': {
        const { entity } = need;
        const subjects = [{ key: entityKey(entity), entity }, ...this.nextPending(work, data).map(subjectOf)];
        await this.loadSubjects(subjects.map((subject) => ({ data, subject })));
      }
    }
  }

  /**
   * For how many unapplied events data is read at once. When the backlogs of two regions arrive at different speeds, each event of
   * the slower one ends the wait of about one event of the other.
   */
  private unappliedAtOnce({ items }: ShardWork): number {
    return Math.min(this.context.limits.fetchEventsMax, unappliedEventsMin + 2 * items.length);
  }

  /** The first pending events of each stream whose data is not loaded. The batch will probably apply them next. */
  private nextPending(
    work: ShardWork,
    data: BatchData,
    isLoaded = (event: Event): boolean => data.hasSubjectOf(event),
  ): readonly Event[] {
    const shard = work.queues.state;
    const count = this.unappliedAtOnce(work);
    const next: Event[] = [];
    for (const dot of shard.unapplied.pendingDots()) {
      const event = data.event(dot);
      if (!event || isLoaded(event)) continue;
      next.push(event);
      if (next.length === count) break;
    }
    return next;
  }

  /**
   * Reads entities that are not in memory, and mutation records, in one round trip.
   *
   * @param bytesMax of all states, as they are stored
   * @throws LogUnavailable
   */
  private async loadSubjects(
    wanted: readonly Wanted[],
    bytesMax = Infinity,
  ): Promise<'loaded' | 'too-large'> {
    const entities = new Map<string, EntityRef>();
    const ids = new Set<string>();
    for (const { data, subject, isNew } of wanted) {
      const { key, entity, mutationId } = subject;
      if (mutationId !== undefined && isNew !== true) ids.add(mutationId);
      if (data.hasEntity(key)) continue;
      const cached = this.parts.cache.get(key);
      if (cached) data.addEntity(key, cached);
      else entities.set(key, entity);
      bytesMax -= cached?.text.length ?? 0;
      // The cache may have to decode each further entity.
      if (bytesMax < 0) return 'too-large';
    }
    const isInMemory = entities.size === 0 && ids.size === 0;
    const found: BatchRows = isInMemory
      ? { entities: [], mutations: [], logged: new Map() }
      : await this.context.log.entities.prepare({
          entities: [...entities.values()],
          mutations: [...ids],
          bytesMax,
        });
    if (found.isTooLarge) return 'too-large';
    const slices = new TimeSlices(this.context.clock);
    const states = new Map(
      await slices.map(found.entities, (row) => [entityKey(row.entity), this.decode(row)] as const),
    );
    const rows = [...entities].flatMap(([key, entity]) =>
      states.has(key) || found.logged.has(key) ? this.rowToCheck(entity, states.get(key)) : [],
    );
    const faults = rows.length > 0 ? await this.parts.entityLog.checkRows(rows, found.logged) : undefined;
    const records = Map.groupBy(found.mutations, ({ id }) => id);
    for (const { data, subject } of wanted) {
      const { key, mutationId } = subject;
      if (!data.hasEntity(key)) data.addEntity(key, states.get(key));
      const fault = faults?.get(key);
      if (fault) data.addFault(key, fault);
      if (mutationId !== undefined) data.addMutations(mutationId, records.get(mutationId) ?? []);
    }
    return 'loaded';
  }

  /** None for the entities of the service itself: most have no row. */
  private rowToCheck(entity: EntityRef, found: CachedEntity | undefined): readonly LoggedEntity[] {
    const { userTypes: types, identity } = this.context;
    const type = types.get(entity.type);
    if (!type) return [];
    const shard = shardOfEntity(entity, { shards: identity.shards, types });
    return [{ type, entity, shard, present: found?.state ?? emptyEntity }];
  }

  /** @throws OperatingError if the batch needs a damaged event even without changing its entity, as the strong log does */
  private async loadEvents(
    work: ShardWork,
    data: BatchData,
    { entity, dot }: Pick<Event, 'entity' | 'dot'>,
  ): Promise<void> {
    const { shard } = work.queues.state;
    const size = { limit: this.unappliedAtOnce(work), bytesMax: this.context.limits.fetchBytesMax };
    const found = await this.parts.entityLog.streamFrom({ entity, shard }, dot, size);
    if (found.kind !== 'events') {
      if (data.faultOf(entityKey(entity))) throw errorOf(found);
      return data.addFault(entityKey(entity), found);
    }
    for (const { event } of found.events) data.addEvent(event);
    await this.loadMutations(
      data,
      found.events.map(({ event }) => event.mutation.id),
    );
  }

  private async loadMutations(data: BatchData, ids: readonly string[]): Promise<void> {
    const { mutations } = await this.context.log.entities.prepare({
      entities: [],
      mutations: [...new Set(ids)],
    });
    const found = Map.groupBy(mutations, ({ id }) => id);
    for (const id of ids) data.addMutations(id, found.get(id) ?? []);
  }

  private decode(row: StateRow): CachedEntity {
    const state = decodeStoredState(row.entity, row.state);
    const { entity, shard, state: text } = row;
    return { entity, shard, state, text };
  }
}

/** The unapplied events in memory that the items of a batch will probably apply. */
function likelyReady(
  { items, queues: { state } }: ShardWork,
  data: BatchData,
  rebuilds: readonly PreparedRebuild[],
): readonly Event[] {
  const arriving = new Map<string, VersionVector>();
  for (const { event } of items.flatMap((item) => (item.kind === 'event' ? eventsOf(item) : []))) {
    const key = entityKey(event.entity);
    if (state.unapplied.has(key)) arriving.set(key, withDot(arriving.get(key) ?? emptyVector, event.dot));
  }
  return [
    ...[...arriving].flatMap(([key, last]) => releasedBy(last, state, data, key)),
    ...[...keysOf(items, 'replay')].flatMap((key) => nextOfEntity(state, data, key)),
    ...rebuilds.flatMap(({ entity, unapplied }) => [
      ...unapplied,
      ...nextOfEntity(state, data, entityKey(entity)),
    ]),
  ];
}

/** The unapplied events of an entity that wait for arriving events, and for no later ones of these actors. */
function releasedBy(
  arriving: VersionVector,
  state: ShardState,
  data: BatchData,
  key: string,
): readonly Event[] {
  const summary = state.unapplied.summaryOf(key);
  const isAwaited = [...summary.actors()].some((actor) => {
    const [first] = summary.dotsAbove(actor, 0);
    const row = first && state.unapplied.byDot(key).get(dotKey(first));
    const cause = row && causeOf(row);
    return cause?.kind === 'predecessor' && includes(arriving, cause.dot);
  });
  if (!isAwaited) return [];
  return nextOfEntity(state, data, key).filter(({ context }) =>
    [...arriving].every(([actor, seq]) => seqOf(context, actor) <= seq),
  );
}

/** The next unapplied events of an entity that are in memory without their mutation records. None while it waits for a rebuild. */
function nextOfEntity({ unapplied }: ShardState, data: BatchData, key: string): readonly Event[] {
  const summary = unapplied.summaryOf(key);
  const prepared = data.prepared(key);
  if (summary.counts.rebuilding > 0 && !prepared) return [];
  return [...summary.actors()].flatMap((actor) => {
    const events: Event[] = [];
    for (const dot of summary.dotsAbove(actor, seqOf(prepared?.upTo ?? emptyVector, actor))) {
      const event = data.event(dot);
      if (!event || events.length === mutationRecordsMax) break;
      if (!data.mutations(event.mutation.id)) events.push(event);
    }
    return events;
  });
}

function keysOf(items: readonly Work[], kind: Work['kind']): ReadonlySet<string> {
  return new Set(items.flatMap((item) => (item.kind === kind ? subjectsOf(item) : [])).map(({ key }) => key));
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
