import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import {
  causalSize,
  covers,
  includes,
  emptyVector,
  union,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { combineDependencies, type Dependencies } from '@atoll/core/sessions/dependencies.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import {
  indexOfTail,
  mayConflict,
  type ConflictIndex,
  type EntityTail,
} from '@atoll/core/conflicts/conflict-index.js';
import { findConflicts, type ConflictPair } from '@atoll/core/conflicts/conflicts.js';
import {
  EntityConflicts,
  missedFinalResolver,
  withConflicts,
} from '@atoll/core/conflicts/entity-conflicts.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import type { AttemptsByDot } from '@atoll/core/crdt/duplicates.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import {
  canRebuildFrom,
  canStartFrom,
  emptyCheckpoint,
  type Checkpoint,
} from '@atoll/core/entity/checkpoint.js';
import { encodeEntity, type EntityState, emptyEntity, storedValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { applyErased, isErased, withoutErased } from '@atoll/core/entity/erasure.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { EntityRow } from '../ports/entity-row.js';
import type { ConflictRow } from '../ports/event-log.js';
import { Missing, type BatchContext } from './batch-context.js';
import {
  applyPrepared,
  conflictRow,
  findConflictsAgain,
  mayChangeConflicts,
  type AllConflicts,
  type ConflictChanges,
  type ConflictSubject,
  type HistoryRequest,
  type PreparedConflicts,
} from './conflict-changes.js';
import { memoryOfEvent, memoryOfEvents } from '../runtime/memory-size.js';
import { ReusableIndex, withoutStable, type CachedEntity } from '../shard/entity-cache.js';

const nothingChanged: ConflictChanges = { found: [], withdrawn: [], resolved: [] };

/**
 * An entity that a batch changes. It applies events, finds their conflicts, and rebuilds the entity from its log where
 * the state alone does not hold enough detail.
 */
export class WorkingEntity {
  state: EntityState;
  /** All applied events, also those that are not in `state` yet. */
  seen: VersionVector;
  /**
   * Applied events that are not in `state` yet: the first one that needs a rebuild, and all after it. One rebuild serves them
   * all, also those of many retried commands.
   */
  private waiting: Event[] = [];
  /** `cachedEvents` holds all applied events that this vector does not include. */
  private tailAbove: VersionVector;
  private cachedEvents: readonly Event[];
  private readonly cachedBytes: number;
  private newEvents: Event[] = [];
  private comparisonCount = 0;
  private index: ConflictIndex | undefined;
  /** Left by the batch before. Unusable once more of the log was loaded. */
  private previousIndex: ReusableIndex | undefined;
  /** What this batch changes in the conflicts of the database, by id. `undefined`: withdrawn. */
  private readonly changedConflicts = new Map<string, TrackedConflict | undefined>();
  private readonly conflicts: EntityConflicts;
  private readonly prepared: PreparedConflicts | undefined;
  private readonly eventsBefore: number;
  /** Length of its stored state before the batch, as text. */
  readonly textLength: number;
  /** Whether the stored state has to be replaced: see `EntityState`. */
  readonly isOutdated: boolean;
  /** Set until an outdated entity is rebuilt. */
  private outdatedStart: Checkpoint | undefined;

  constructor(
    readonly entity: EntityRef,
    readonly key: string,
    private readonly shard: number,
    private readonly context: BatchContext,
    cached: CachedEntity | undefined,
  ) {
    const stored = cached?.state ?? emptyEntity;
    this.eventsBefore = stored.events;
    this.seen = stored.seen;
    // An entity that cannot be rebuilt does not change in this batch.
    this.isOutdated = stored.isOutdated === true && !context.data.isUnreadable(key);
    this.state = stored;
    this.textLength = cached?.textLength ?? 0;
    const loaded = context.data.tail(this.key, cached?.tailAbove ?? stored.seen);
    this.tailAbove = loaded?.above ?? cached?.tailAbove ?? emptyVector;
    this.cachedEvents = loaded?.events ?? cached?.tail ?? [];
    this.cachedBytes = loaded ? memoryOfEvents(loaded.events) : (cached?.tailBytes ?? 0);
    this.previousIndex = loaded ? undefined : cached?.index;
    this.prepared = this.isOutdated ? undefined : context.data.preparedConflicts(this.key);
    if (this.isOutdated) {
      // Everything above the base snapshot is applied again.
      const { baseSnapshot, events } = this.wholeLog();
      this.outdatedStart = baseSnapshot;
      this.state = this.outdatedStart.state;
      const erasures = stored.erased?.by;
      this.addErased(events.filter((event) => isErased(event, erasures)));
      this.waiting = withoutErased(events, erasures).toSorted(
        (a, b) => causalSize(a.context) - causalSize(b.context),
      );
      this.cachedEvents = [];
      this.tailAbove = emptyVector;
      // All its events are in the base snapshot, or erased.
      if (!this.needsRebuild) this.endRebuild();
    }
    this.conflicts = new EntityConflicts({
      summary: stored.conflicts,
      conflicts: cached?.conflicts ?? context.data.conflicts(this.key, stored.finalResolvers ?? emptyVector),
      finalResolvers: stored.finalResolvers,
    });
  }

  /** The last applied erasure of each actor. Erasures and erased events never wait for a rebuild. */
  get erasures(): VersionVector | undefined {
    return this.state.erased?.by;
  }

  /** Whether `rebuild` has to be called before the state is used. */
  get needsRebuild(): boolean {
    return this.waiting.length > 0;
  }

  /**
   * Applies an event that is ready.
   *
   * @param duplicates dots of the other events of its command
   * @throws Missing
   */
  apply(type: EntityType, event: Event, duplicates: readonly Dot[]): ConflictChanges {
    if (event.erasure !== undefined) return this.erase(type, event);
    if (isErased(event, this.erasures)) {
      this.addErased([event]);
      return nothingChanged;
    }
    const mustWait = this.needsRebuild || this.prepared?.added.has(dotKey(event.dot)) === true;
    const applied = mustWait ? undefined : applyEvent(type, this.state, event, duplicates);
    if (applied?.kind !== 'applied') {
      this.waiting.push(event);
      this.seen = withDot(this.seen, event.dot);
      return nothingChanged;
    }
    const { dependencies } = this.state;
    const changes = this.updateDirectly(type, event, applied.state);
    this.updateDependencies(dependencies, [event]);
    this.seen = this.state.seen;
    this.newEvents.push(event);
    return this.recorded(changes);
  }

  /** No applied event has seen the erasure. So all conflicts are withdrawn, and no rebuild is needed any more. @throws Missing */
  private erase(type: EntityType, erasure: Event): ConflictChanges {
    const withdrawn = this.conflictsAbove(emptyVector).map(({ id }) => id);
    this.addErased([...this.waiting, erasure]);
    this.conflicts.replace(type, this.state.attempts, []);
    this.endRebuild();
    return this.recorded({ ...nothingChanged, withdrawn });
  }

  private addErased(events: readonly Event[]): void {
    const { dependencies } = this.state;
    this.state = applyErased(this.state, events);
    this.updateDependencies(dependencies, events);
    this.seen = union(this.seen, this.state.seen);
    for (const event of events) this.newEvents.push(event);
  }

  /** Applies the events that need the log, and those after them (PROTOCOL §4). @throws Missing */
  rebuild(type: EntityType): ConflictChanges {
    const { waiting } = this;
    const { dependencies } = this.state;
    const { start, events } = this.eventsToRebuild(type, waiting);
    const state = rebuildFromLog(type, events, start);
    const before = withConflicts(this.state, this.conflicts.known(this.context.stable));
    const changes =
      this.isOutdated || mayChangeConflicts(type, before, waiting)
        ? this.findConflictsAgain(type, waiting, state.attempts)
        : nothingChanged;
    this.state = state;
    this.updateDependencies(dependencies, waiting);
    this.newEvents.push(...waiting);
    this.endRebuild();
    return this.recorded(changes);
  }

  private endRebuild(): void {
    this.waiting = [];
    this.outdatedStart = undefined;
    this.index = undefined;
    this.previousIndex = undefined;
  }

  private recorded(changes: ConflictChanges): ConflictChanges {
    for (const id of changes.withdrawn) this.changedConflicts.set(id, undefined);
    for (const conflict of [...changes.found, ...changes.resolved])
      this.changedConflicts.set(conflict.id, conflict);
    return changes;
  }

  /**
   * Starts from the dependencies before the events, because a rebuild from the log adds those that are stable by now.
   */
  private updateDependencies(before: Dependencies | undefined, events: readonly Event[]): void {
    let dependencies = before;
    for (const event of events)
      if (dependencies !== undefined || event.dependencies !== undefined)
        dependencies = combineDependencies(dependencies, event.dependencies, this.context.stableVectorOf);
    if (dependencies !== this.state.dependencies) this.state = { ...this.state, dependencies };
  }

  private updateDirectly(type: EntityType, event: Event, state: EntityState): ConflictChanges {
    const resolved = this.resolveConflicts(type, event);
    const found = this.findConflicts(type, event);
    this.state = state;
    return found.length + resolved.length === 0 ? nothingChanged : { found, withdrawn: [], resolved };
  }

  /** The conflicts that the event resolves. @throws Missing */
  private resolveConflicts(type: EntityType, event: Event): readonly TrackedConflict[] {
    if (missedFinalResolver(this.conflicts, event))
      this.conflicts.replace(type, this.state.attempts, this.conflictsAbove(emptyVector));
    const resolved = this.conflicts.apply(type, this.state.attempts, event);
    if (resolved) return resolved;
    throw new Missing({ kind: 'conflicts', entity: this.entity, above: this.conflicts.finalResolvers });
  }

  private findConflicts(type: EntityType, event: Event): readonly ConflictRow[] {
    const isCompared = mayConflict(type, event, this.state);
    if (!this.index && !isCompared && !event.unread) return [];
    const self = { above: this.tailAbove, cachedEvents: this.cachedEvents, newEvents: this.newEvents };
    const { erasures } = this;
    const tail = {
      above: self.above,
      /** A getter, because most events are not concurrent with any other and do not need it. */
      get events(): readonly Event[] {
        const all =
          self.newEvents.length === 0 ? self.cachedEvents : [...self.cachedEvents, ...self.newEvents];
        return withoutErased(all, erasures);
      },
    };
    const index = this.indexFor(type, isCompared, tail);
    const found = findConflicts({ type, event, state: this.state, tail, ...(index && { index }) });
    if (found.kind === 'incomplete') throw this.missingTail(found.above, event);
    if (found.pairs.length === 0) return [];
    const rows = this.rowsOf(type, found.pairs, [...found.partners, event]);
    this.conflicts.add(type, this.state.attempts, rows);
    return rows;
  }

  /**
   * An index is worth building from the second concurrent event of a batch on. After a network partition there are
   * many; the index is then reused by the next batch.
   */
  private indexFor(type: EntityType, isCompared: boolean, tail: EntityTail): ConflictIndex | undefined {
    if (this.index) return this.index;
    if (!isCompared) return undefined;
    this.comparisonCount += 1;
    this.index = this.previousIndex?.take();
    if (this.index) for (const event of withoutErased(this.newEvents, this.erasures)) this.index.add(event);
    else if (this.comparisonCount > 1) this.index = indexOfTail(type, tail, this.state.attempts);
    return this.index;
  }

  /** The changes of conflicts by events that need the log, and by those after them. @throws Missing */
  private findConflictsAgain(
    type: EntityType,
    added: readonly Event[],
    attempts: AttemptsByDot,
  ): ConflictChanges {
    const first = added.find((event) => this.isReceived(event));
    const { isOutdated, state, context } = this;
    const seen = context.data.entity(this.key)?.state.seen ?? emptyVector;
    const baseSnapshot = this.outdatedStart && { ...this.outdatedStart, applied: seen };
    const before = {
      isOutdated,
      baseSnapshot,
      attempts: state.attempts,
      finalResolvers: this.conflicts.finalResolvers,
    };
    const input = { ...this.subject(type), ...before, added };
    const changes =
      this.preparedChanges(type, added, attempts) ?? this.answer(findConflictsAgain(input), first);
    this.conflicts.replace(type, attempts, changes.conflicts);
    return changes;
  }

  /** @returns `undefined` if the conflicts of these events were not prepared, or are outdated @throws Missing */
  private preparedChanges(
    type: EntityType,
    added: readonly Event[],
    attempts: AttemptsByDot,
  ): AllConflicts | undefined {
    const { prepared } = this;
    const isPrepared = ({ dot }: Event): boolean => prepared?.added.has(dotKey(dot)) === true;
    if (!prepared || !added.some(isPrepared)) return undefined;
    const other = added.find((event) => this.isReceived(event) && !isPrepared(event));
    if (other) throw new Missing({ kind: 'rebuild', entity: this.entity, dot: other.dot });
    if (added.length !== prepared.added.size) return undefined;
    const { ownActor } = this.context;
    const { finalResolvers } = this.conflicts;
    return this.answer(
      applyPrepared({ ...this.subject(type), ownActor, attempts, finalResolvers }, prepared),
    );
  }

  private isReceived({ dot }: Event): boolean {
    return dot.actor !== this.context.ownActor;
  }

  /**
   * Runs a computation with the history that it requests.
   *
   * @param first can be postponed, with all received after it, if the history is too long for a batch
   * @throws Missing
   */
  private answer<T>(steps: Generator<HistoryRequest | undefined, T, unknown>, first?: Event): T {
    for (let step = steps.next(); ; step = steps.next(step.value && this.historyFor(step.value, first)))
      if (step.done) return step.value;
  }

  /** @throws Missing */
  private historyFor(request: HistoryRequest, first: Event | undefined): unknown {
    if (request.kind === 'events')
      return withoutErased(this.eventsAbove(request.above, first), this.erasures);
    if (request.kind === 'event') return this.sideOf(request.dot);
    return this.conflictsAbove(request.above);
  }

  /** The conflicts before the events that are applied now. @throws Missing */
  private conflictsAbove(above: VersionVector): readonly TrackedConflict[] {
    const known = this.context.data.conflicts(this.key, above);
    if (!known) throw new Missing({ kind: 'conflicts', entity: this.entity, above });
    const conflicts = new Map(known.map((conflict) => [conflict.id, conflict]));
    for (const [id, changed] of this.changedConflicts) {
      if (changed) conflicts.set(id, changed);
      else conflicts.delete(id);
    }
    return [...conflicts.values()];
  }

  private subject(type: EntityType): ConflictSubject {
    const { hashing, nowMillis } = this.context;
    return { type, entity: this.entity, shard: this.shard, hashing, nowMillis };
  }

  /**
   * Where a rebuild starts, and all later events of the entity, with the added ones last.
   *
   * @throws Missing
   */
  private eventsToRebuild(
    type: EntityType,
    added: readonly Event[],
  ): { readonly start: EntityState; readonly events: readonly Event[] } {
    if (this.outdatedStart) return { start: this.state, events: added };
    // Events that have seen everything make the current state a checkpoint.
    if (
      canRebuildFrom(type, { state: this.state, known: this.state.seen }, added) &&
      canStartFrom(type, this.state)
    )
      return { start: this.state, events: added };
    const checkpoint = this.checkpoint();
    const { state: start, known } = checkpoint;
    const unprepared = added.find(({ dot }) => dot.actor !== this.context.ownActor && !includes(known, dot));
    const prepare = (eventCount: number): void => {
      if (unprepared && eventCount > this.context.limits.rebuildEventsMax)
        throw new Missing({ kind: 'rebuild', entity: this.entity, dot: unprepared.dot });
    };
    prepare(this.state.events - start.events);
    const above = this.eventsAbove(start.seen);
    const events = [...above, ...added];
    if (this.isComplete(start, above) && canRebuildFrom(type, checkpoint, events)) return { start, events };
    prepare(this.state.events);
    const { baseSnapshot, events: logged } = this.wholeLog();
    return { start: baseSnapshot.state, events: [...logged, ...added] };
  }

  /** The base snapshot, and the applied events above it. The base snapshot is read last: it has the events that were compacted meanwhile. @throws Missing */
  private wholeLog(): { readonly baseSnapshot: Checkpoint; readonly events: readonly Event[] } {
    const isWhole = this.isComplete(emptyEntity, this.eventsAbove(emptyVector));
    const baseSnapshot = isWhole ? emptyCheckpoint : this.context.data.baseSnapshot(this.key);
    if (!baseSnapshot) throw new Missing({ kind: 'base-snapshot', entity: this.entity });
    const events = this.eventsAbove(baseSnapshot.state.seen);
    if (!this.isComplete(baseSnapshot.state, events))
      throw new Missing({ kind: 'lost', entity: this.entity });
    return { baseSnapshot, events };
  }

  private isComplete(start: EntityState, above: readonly Event[]): boolean {
    return start.events + above.length >= this.state.events;
  }

  /** @throws Missing */
  private checkpoint(): Checkpoint {
    const { data, limits } = this.context;
    // Small entities are rebuilt from their first event.
    if (this.state.events <= limits.rebuildEventsMax) return emptyCheckpoint;
    const checkpoint = data.checkpoint(this.key);
    if (!checkpoint) throw new Missing({ kind: 'checkpoint', entity: this.entity });
    return checkpoint;
  }

  /**
   * The applied events that a vector does not include.
   *
   * @param postponable see `missingTail`
   * @throws Missing
   */
  private eventsAbove(above: VersionVector, postponable?: Event): readonly Event[] {
    if (!covers(above, this.tailAbove)) throw this.missingTail(above, postponable);
    return [...this.cachedEvents, ...this.newEvents].filter(({ dot }) => !includes(above, dot));
  }

  /** @param event a received one stays pending, with all received after it, if the tail is too long for a batch */
  private missingTail(above: VersionVector, event?: Event): Missing {
    const { entity } = this;
    if (!event || event.dot.actor === this.context.ownActor)
      return new Missing({ kind: 'tail', entity, above });
    return new Missing({ kind: 'tail', entity, above, postponable: event.dot });
  }

  private rowsOf(
    type: EntityType,
    pairs: readonly ConflictPair[],
    events: readonly Event[],
  ): readonly ConflictRow[] {
    const byDot = new Map(events.map((event) => [dotKey(event.dot), event]));
    const side = (dot: Dot): Event => byDot.get(dotKey(dot)) ?? this.sideOf(dot);
    const subject = this.subject(type);
    return pairs.flatMap((pair) => conflictRow(subject, pair, [side(pair.low), side(pair.high)]) ?? []);
  }

  /** A value that a client had not read. It can be much older than the events in memory. @throws Missing */
  private sideOf(dot: Dot): Event {
    const isIt = (event: Event): boolean => sameDot(event.dot, dot);
    const known = this.newEvents.find(isIt) ?? this.cachedEvents.find(isIt);
    const event = known ?? this.context.data.event(dot)?.event;
    if (!event) throw new Missing({ kind: 'side', entity: this.entity, dot });
    return event;
  }

  /** The state and the value, both as canonical JSON: equal states are equal texts. */
  toRow(): EntityRow {
    const type = this.context.types.get(this.entity.type);
    assert(type !== undefined, 'an entity with applied events has a known type');
    const value = storedValue(type, this.state);
    const state = withConflicts(this.state, this.conflicts.known(this.context.stable));
    return {
      entity: this.entity,
      shard: this.shard,
      state: canonicalText(encodeEntity(type, state)),
      value: value === undefined ? null : canonicalText(value),
    };
  }

  /** Whether the number of its events has reached a multiple of `step` in this batch. */
  hasGrown(step: number): boolean {
    return Math.floor(this.state.events / step) > Math.floor(this.eventsBefore / step);
  }

  /** For the cache. */
  toCached(): CachedEntity {
    const { entity, shard, context } = this;
    const known = this.conflicts.known(context.stable);
    const state = withConflicts(this.state, known);
    const tail = this.tailToKeep(state);
    const index = this.reusableIndex(tail.tail.length);
    return { entity, shard, state, ...tail, conflicts: known.conflicts, ...(index && { index }) };
  }

  /** Beyond `tailEventsMax` or `tailBytesMax`, the oldest events are dropped, until half of the limit is left. */
  private tailToKeep(state: EntityState): Pick<CachedEntity, 'tail' | 'tailAbove' | 'tailBytes'> {
    const { context, cachedEvents, newEvents } = this;
    const { tailEventsMax, tailBytesMax } = context.limits;
    const applied = newEvents.length === 0 ? cachedEvents : [...cachedEvents, ...newEvents];
    let { tail, tailAbove } = withoutStable(
      { state, tail: applied, tailAbove: this.tailAbove },
      context.stable,
    );
    let tailBytes = tail === applied ? this.cachedBytes + memoryOfEvents(newEvents) : memoryOfEvents(tail);
    if (tail.length <= tailEventsMax && tailBytes <= tailBytesMax) return { tail, tailAbove, tailBytes };
    let dropped = 0;
    for (const event of tail) {
      if (tail.length - dropped <= tailEventsMax / 2 && tailBytes <= tailBytesMax / 2) break;
      tailAbove = withDot(tailAbove, event.dot);
      tailBytes -= memoryOfEvent(event);
      dropped += 1;
    }
    tail = tail.slice(dropped);
    return { tail, tailAbove, tailBytes };
  }

  /** None if most of its events were dropped from the tail: building a new one is cheaper then. */
  private reusableIndex(tailLength: number): ReusableIndex | undefined {
    if (!this.index || this.state.attempts.size > 0 || this.index.size > 2 * tailLength) return undefined;
    return new ReusableIndex(this.index);
  }
}
