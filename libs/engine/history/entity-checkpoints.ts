import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import {
  causalSize,
  covers,
  emptyVector,
  includes,
  intersection,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { isShortEvent, withoutLongValues } from '@atoll/core/conflicts/long-values.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import {
  advanceCheckpointOrBaseSnapshot,
  emptyCheckpoint,
  encodeCheckpoint,
  type Checkpoint,
  type CheckpointTarget,
} from '@atoll/core/entity/checkpoint.js';
import { erasuresAfter, isErased, withoutErased } from '@atoll/core/entity/erasure.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import {
  eventsToCompare,
  findConflictsAgain,
  mayChangeConflicts,
  type HistoryRequest,
  type PreparedConflicts,
} from '../batch/conflict-changes.js';
import { sleep } from '../ports/clock.js';
import { LogUnavailable } from '../ports/event-log.js';
import { causeOf } from '../ports/pending-rows.js';
import { isTransient } from '../runtime/errors.js';
import { Interval } from '../runtime/interval.js';
import type { CommittedEntities } from '../shard/committed-entities.js';
import { memoryOfEvents } from '../runtime/memory-size.js';
import { eventsAtOnce } from '../executor/events-at-once.js';
import { checkReadable } from '../executor/readable-history.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { KnownTypes } from '../schemas/known-types.js';
import type { Checkpoints } from '../executor/batch-loader.js';
import { eventPages, eventsOf, fromBaseSnapshot, storedCheckpoint } from './entity-events.js';

export interface EntityCheckpointsParts {
  readonly workQueue: Pick<WorkQueue, 'replay' | 'stateOf'>;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly stable: (shard: number) => VersionVector;
  readonly knownTypes: Pick<KnownTypes, 'hashOf'>;
}

interface Grown {
  readonly shard: number;
  readonly entity: EntityRef;
  /** The entity's version when it had grown. The checkpoint is written once these events are stable. */
  readonly seen: VersionVector;
}

interface TypedCheckpoint {
  /** By which the state was computed. A field may have another policy by now. */
  readonly type: EntityType;
  readonly checkpoint: Checkpoint;
}

/** How often it is checked which events have become stable, in milliseconds. */
const checkMillis = 1_000;

/** Entities that wait for their events to become stable. With more, the oldest is forgotten until it grows again. */
const grownMax = 10_000;

/** Prepared rebuilds that are kept in memory. */
const preparedMax = 32;

/** Events of one entity that are prepared together. A batch applies them at once. */
const pendingMax = 4_096;

/** Steps of a comparison without a pause. They take about a millisecond. */
const stepsMax = 500;

/** Rebuilds that are prepared at the same time. The others wait, because each has the history in memory that its events had not seen. */
const rebuildsMax = 8;

/**
 * Keeps checkpoints of entities with a long history, so that a batch rebuilds them from few events (PROTOCOL §4). All work
 * happens outside of batches, one page of events at a time, so that it delays nothing else.
 */
export class EntityCheckpoints implements Checkpoints {
  private readonly grownEntities = new Map<string, Grown>();
  private readonly waitingRebuilds = new Map<string, Omit<Grown, 'seen'>>();
  private readonly rebuilds = new Map<string, Promise<void>>();
  /** Checkpoints for the events that are stored now. Events that still arrive may not have seen them. */
  private readonly prepared = new Map<string, TypedCheckpoint>();
  private readonly preparedConflicts = new Map<string, PreparedConflicts>();
  private readonly checks: Interval;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EntityCheckpointsParts,
  ) {
    this.checks = new Interval(context.clock, checkMillis, () => this.saveStable());
  }

  start(): void {
    this.checks.start();
  }

  async stop(): Promise<void> {
    await this.checks.stop();
    await Promise.all(this.rebuilds.values());
  }

  lost(shard: number): void {
    for (const waiting of [this.grownEntities, this.waitingRebuilds])
      for (const [key, one] of waiting) if (one.shard === shard) waiting.delete(key);
    // Another owner may apply events meanwhile that were not compared.
    for (const [key, one] of this.preparedConflicts)
      if (one.shard === shard) this.preparedConflicts.delete(key);
  }

  /** The entity is repaired: what was computed from its damaged data must not be used. */
  forget(key: string): void {
    this.prepared.delete(key);
    this.preparedConflicts.delete(key);
  }

  /** An entity has enough new events for a checkpoint. */
  grown(shard: number, entity: EntityRef, { seen }: EntityState): void {
    const key = entityKey(entity);
    // The first version is kept, because that of a busy entity is never stable.
    if (!this.grownEntities.has(key)) putBounded(this.grownEntities, key, { shard, entity, seen }, grownMax);
  }

  /** Makes a checkpoint from which the pending events of an entity can be applied, and then replays them. */
  prepareRebuild(shard: number, entity: EntityRef): void {
    this.waitingRebuilds.set(entityKey(entity), { shard, entity });
    this.startRebuilds();
  }

  private startRebuilds(): void {
    for (const [key, { shard, entity }] of this.waitingRebuilds) {
      if (this.checks.isStopping || this.rebuilds.size === rebuildsMax) return;
      if (this.rebuilds.has(key)) continue;
      this.waitingRebuilds.delete(key);
      const ended = this.rebuild(shard, entity).finally(() => {
        this.rebuilds.delete(key);
        this.startRebuilds();
      });
      this.rebuilds.set(key, ended);
    }
  }

  /** @throws LogUnavailable */
  async latest(entity: EntityRef): Promise<Checkpoint> {
    const { knownTypes } = this.parts;
    const type = this.context.types.get(entity.type);
    if (!type) return emptyCheckpoint;
    const prepared = this.prepared.get(entityKey(entity));
    return prepared && knownTypes.hashOf(prepared.type) === knownTypes.hashOf(type)
      ? prepared.checkpoint
      : storedCheckpoint(this.context, { entity, type }, emptyCheckpoint);
  }

  /** The conflicts of the pending events of an entity, if a batch could not find them. */
  conflictsOf(key: string): PreparedConflicts | undefined {
    return this.preparedConflicts.get(key);
  }

  private async rebuild(shard: number, entity: EntityRef): Promise<void> {
    try {
      const current = await this.parts.entities.stateOf(entity);
      const pending = await this.pendingEvents(shard, entity, current);
      const advanced = await this.advance(shard, entity, { upTo: current.seen, current, pending });
      if (advanced) putBounded(this.prepared, entityKey(entity), advanced, preparedMax);
      const conflicts =
        conflictsBeforeErasure(shard, { current, pending }) ??
        (await this.findConflicts(shard, entity, {
          current,
          pending: withoutErased(pending, current.erased?.by),
        }));
      this.preparedConflicts.delete(entityKey(entity));
      if (conflicts) putBounded(this.preparedConflicts, entityKey(entity), conflicts, preparedMax);
      this.parts.workQueue.replay(shard, entity);
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.context.clock.after(checkMillis, () => {
        if (this.parts.workQueue.stateOf(shard)) this.prepareRebuild(shard, entity);
      });
    }
  }

  /** Drops conflicts whose events were applied. */
  private dropUsed(): void {
    for (const [key, { shard, added }] of this.preparedConflicts) {
      const unapplied = this.parts.workQueue.stateOf(shard)?.unapplied.byDot(key);
      if (![...added].some((dot) => unapplied?.has(dot))) this.preparedConflicts.delete(key);
    }
  }

  private async saveStable(): Promise<void> {
    this.dropUsed();
    for (const [key, { shard, entity, seen }] of this.grownEntities) {
      const upTo = this.parts.stable(shard);
      if (this.checks.isStopping) return;
      if (!covers(upTo, seen)) continue;
      this.grownEntities.delete(key);
      try {
        // Read after the stable events: it has everything that is concurrent with them.
        const current = await this.parts.entities.stateOf(entity);
        const advanced = await this.advance(shard, entity, { upTo, current, pending: [] });
        if (!advanced) continue;
        await this.save(shard, entity, advanced);
        this.prepared.delete(key);
        // It may have grown again while its first events became stable.
        const hasGrown =
          current.events - advanced.checkpoint.state.events >= this.context.limits.checkpointEvents;
        if (hasGrown && !covers(upTo, current.seen)) this.grown(shard, entity, current);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }

  /**
   * The events that wait for the rebuild, and those that can be applied after them, in causal order. A partitioned region
   * returns with many that have seen each other. All of them need the same history.
   */
  private async pendingEvents(
    shard: number,
    entity: EntityRef,
    { seen }: EntityState,
  ): Promise<readonly Event[]> {
    const key = entityKey(entity);
    const unapplied = this.parts.workQueue.stateOf(shard)?.unapplied.byDot(key) ?? new Map<string, never>();
    // Some that were prepared before could not be applied, for example because of the other events of their group.
    const isRepeated = [...(this.preparedConflicts.get(key)?.added ?? [])].some((dot) => unapplied.has(dot));
    const events: Event[] = [];
    const bytesMax = this.context.limits.historyBytesMax / 2 / rebuildsMax;
    for await (const page of this.pages(shard, entity, seen)) {
      for (const event of page) events.push(event);
      if (events.length >= pendingMax || memoryOfEvents(events) >= bytesMax) break;
    }
    const pending: Event[] = [];
    let known = seen;
    for (const event of events.toSorted((a, b) => causalSize(a.context) - causalSize(b.context))) {
      const row = unapplied.get(dotKey(event.dot));
      const cause = row && causeOf(row)?.kind;
      if (cause === undefined || pending.length === pendingMax) continue;
      const isNext = (cause === 'predecessor' || cause === 'policies') && !isRepeated;
      if (cause !== 'rebuilding' && !(isNext && covers(known, event.context))) continue;
      pending.push(event);
      known = withDot(known, event.dot);
    }
    return pending;
  }

  /** @returns `undefined` if the pending events have none, or the process stops */
  private async findConflicts(
    shard: number,
    entity: EntityRef,
    { current, pending }: Pick<CheckpointTarget, 'current' | 'pending'>,
  ): Promise<PreparedConflicts | undefined> {
    const { types, hashing, clock, log } = this.context;
    const type = types.get(entity.type);
    if (!type || pending.length === 0) return undefined;
    // The batch may apply them in another order, so each counts as the last. Otherwise it could postpone them again, for ever.
    const seen = pending.reduce((vector, { dot }) => withDot(vector, dot), current.seen);
    const deletes = [
      ...current.deletes,
      ...pending.flatMap(({ kind, dot }) => (kind === 'delete' ? dot : [])),
    ];
    if (!mayChangeConflicts(type, { ...current, seen, deletes }, pending)) return undefined;
    const shorten = (events: readonly Event[]): readonly Event[] =>
      withoutErased(events, current.erased?.by).map((event) =>
        withoutLongValues(type, event, { digest: (text) => hashing.sha256OfText(text) }),
      );
    const steps = findConflictsAgain({
      type,
      entity,
      shard,
      hashing,
      nowMillis: clock.wallMillis(),
      added: shorten(pending),
      attempts: current.attempts,
      finalResolvers: current.finalResolvers ?? emptyVector,
    });
    const pages = (above: VersionVector): AsyncIterable<readonly Event[]> => this.pages(shard, entity, above);
    const history = new EntityHistory(current.seen, { pages, shorten });
    let answer: unknown;
    for (let count = 1; !this.checks.isStopping; count += 1) {
      const { done, value } = steps.next(answer);
      if (done === true) {
        const { found, withdrawn, resolved, compared } = value;
        const added = new Set(pending.map(({ dot }) => dotKey(dot)));
        const compareWith: Event[] = [];
        for (const event of eventsToCompare(compared, log.identity.actor))
          compareWith.push(isShortEvent(event) ? await this.readEvent(shard, event.dot) : event);
        return { shard, through: current.seen, added, found, withdrawn, resolved, compareWith };
      }
      answer = value && (await this.answer(value, { shard, entity, history }));
      if (count % stepsMax === 0) await sleep(clock, 0);
    }
    return undefined;
  }

  private async answer(
    request: HistoryRequest,
    { shard, entity, history }: { shard: number; entity: EntityRef; history: EntityHistory },
  ): Promise<unknown> {
    const { log } = this.context;
    if (request.kind === 'events') return history.above(request.above);
    if (request.kind === 'conflicts') {
      const conflicts = await log.trackedConflicts(entity, request.above);
      // Those of events that this region has created meanwhile are not compared here.
      return conflicts.filter(({ low, high }) => history.has(low) && history.has(high));
    }
    return this.readEvent(shard, request.dot);
  }

  /** @throws LogUnavailable */
  private async readEvent(shard: number, { actor, seq }: Dot): Promise<Event> {
    const { log, limits } = this.context;
    const range = { shard, actor, from: seq, limit: 1, bytesMax: limits.fetchBytesMax };
    const [stored] = await log.range(range);
    if (stored?.event.dot.seq !== seq) throw new LogUnavailable(`event ${actor}:${seq} could not be read`);
    return stored.event;
  }

  private pages(shard: number, entity: EntityRef, above: VersionVector): AsyncIterable<readonly Event[]> {
    return eventPages(this.context, (from, limit) => this.read(shard, entity, from, limit), above);
  }

  /**
   * Moves the stored checkpoint forward.
   *
   * @returns `undefined` if entities of the type need none, or the process stops
   */
  private async advance(
    shard: number,
    entity: EntityRef,
    target: CheckpointTarget,
  ): Promise<TypedCheckpoint | undefined> {
    const { types, limits, clock } = this.context;
    const type = types.get(entity.type);
    // A type that was moved has eventual events, whatever it declares.
    const wasMoved = this.parts.workQueue.stateOf(shard)?.strong.moves.has(entity.type) === true;
    const isShort = target.current.events <= limits.replayEventsMax;
    if (!type || (type.consistency === 'strong' && !wasMoved && isShort)) return undefined;
    const pageSize = eventsAtOnce(
      type,
      { state: target.current, events: target.pending },
      2 * limits.checkpointEvents,
    );
    const logged = { type, entity, shard, present: target.current, deadlineMillis: Infinity };
    return fromBaseSnapshot(this.context, logged, async (baseSnapshot) => {
      const checkpoint = await storedCheckpoint(this.context, logged, baseSnapshot);
      const steps = advanceCheckpointOrBaseSnapshot(type, { checkpoint, baseSnapshot }, target, pageSize);
      for (let step = steps.next(); !this.checks.isStopping;) {
        if (step.done) return { type, checkpoint: step.value };
        const events = await eventsOf(this.context, logged)(step.value.above, step.value.limit);
        this.context.telemetry.count('rebuild_events_read_total', { type: entity.type }, events.length);
        checkReadable(
          type,
          entity,
          events.filter(({ dot }) => includes(target.current.seen, dot)),
          target.current,
        );
        step = steps.next(events);
        await sleep(clock, 0);
      }
      return undefined;
    });
  }

  private async read(
    shard: number,
    entity: EntityRef,
    above: VersionVector,
    limit: number,
  ): Promise<readonly Event[]> {
    const stored = await this.context.log.entityEvents(entity, shard, above, limit);
    this.context.telemetry.count('rebuild_events_read_total', { type: entity.type }, stored.length);
    return stored.map(({ event }) => event);
  }

  private save(shard: number, entity: EntityRef, { type, checkpoint }: TypedCheckpoint): Promise<void> {
    const state = canonicalText(encodeCheckpoint(type, checkpoint));
    return this.context.log.saveCheckpoint({ entity, shard, events: checkpoint.state.events, state });
  }
}

/** If an erasure is pending, the events that it erases have no conflicts. Later ones are prepared again if they need it. */
function conflictsBeforeErasure(
  shard: number,
  { current, pending }: Pick<CheckpointTarget, 'current' | 'pending'>,
): PreparedConflicts | undefined {
  const erasures = erasuresAfter(undefined, pending);
  if (erasures.size === 0) return undefined;
  const added = new Set(pending.flatMap((event) => (isErased(event, erasures) ? dotKey(event.dot) : [])));
  return { shard, through: current.seen, added, found: [], withdrawn: [], resolved: [], compareWith: [] };
}

/** The latest events of an entity, without their long values. Reads one page after another, and each event once. */
class EntityHistory {
  private readonly events: Event[] = [];
  private from: VersionVector;

  constructor(
    private readonly seen: VersionVector,
    private readonly source: {
      readonly pages: (above: VersionVector) => AsyncIterable<readonly Event[]>;
      readonly shorten: (events: readonly Event[]) => readonly Event[];
    },
  ) {
    this.from = seen;
  }

  has(dot: Dot): boolean {
    return includes(this.seen, dot);
  }

  async above(vector: VersionVector): Promise<readonly Event[]> {
    const from = intersection(vector, this.from);
    if (!covers(from, this.from)) {
      for await (const page of this.source.pages(from)) {
        const missing = page.filter(({ dot }) => includes(this.from, dot));
        if (missing.length === 0) break;
        for (const event of this.source.shorten(missing)) this.events.push(event);
      }
      this.from = from;
    }
    return this.events.filter(({ dot }) => !includes(vector, dot));
  }
}

function putBounded<T>(map: Map<string, T>, key: string, value: T, sizeMax: number): void {
  map.delete(key);
  map.set(key, value);
  const [oldest] = map.keys();
  if (map.size > sizeMax && oldest !== undefined) map.delete(oldest);
}
