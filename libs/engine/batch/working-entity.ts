import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { conflictWithSide, everyField } from '@atoll/core/conflicts/conflicts.js';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { applyEvent, type Applied, type Rebuild } from '@atoll/core/entity/apply-event.js';
import { canRebuildFrom } from '@atoll/core/entity/checkpoint.js';
import {
  cachedStateJson,
  cachedValueJson,
  emptyEntity,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { applyErased, isErased } from '@atoll/core/entity/erasure.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import { combineDependencies } from '@atoll/core/sessions/dependencies.js';
import { entityRow, type WrittenRow } from '../ports/entity-row.js';
import type { OutboxRecord } from '../ports/stores/outbox-store.js';
import { memoryOfEvents } from '../runtime/memory-size.js';
import type { CachedEntity } from '../shard/entity-cache.js';
import type { BatchContext } from './batch-context.js';
import { checkpointEventsMin, fitsHistory, type MissingHistory } from './batch-data.js';
import type { BatchCounts } from './batch-result.js';
import { largeRow } from './large-row.js';
import { outboxRecords, type RepeatedValues } from './outbox-records.js';

/** The part of `entityBytesMax` by which a batch can grow an entity unnoticed. */
const unmeasuredShare = 1 / 16;

/**
 * An entity that a batch changes. An event that is ready takes one of three ways (PROTOCOL §4):
 *
 *     the state has enough detail ───────► it is merged into the state
 *     it needs the history ──────────────► it waits, with all after it, for one rebuild in this batch
 *     and that costs too much now ───────► it is postponed: it stays pending until `PostponedRebuilds` has read the history
 *
 * Only a second attempt of a retried command, and some concurrent removals and deletes need the history. A conflict never does.
 */
export class WorkingEntity {
  state: EntityState;
  /** All applied events, also those that are not in `state` yet. */
  seen: VersionVector;
  /** Whether received events stay pending from now on. */
  isPostponed = false;
  /** Whether its row must not be a patch. */
  isWrittenWhole = false;
  /** Whether its state is published even without a change. */
  needsSnapshot = false;
  /** As it was before the batch; `undefined` if it had no row. */
  readonly stored: CachedEntity | undefined;
  /** The length of the state when it was last encoded, and the memory of the events since then, up to `countedEvents`. */
  private measuredLength: number;
  private unmeasuredBytes = 0;
  private countedEvents = 0;
  /** Of the value in the result of `toRow`. */
  private valueLength: number | undefined;
  private readonly committed: EntityState;
  /** The events that this batch has applied. */
  private readonly added: Event[] = [];
  /** Those that are not in `state` yet. */
  private waiting: Event[] = [];
  /** See `RebuiltEntity`. */
  private duplicates: Map<string, readonly Dot[]> | undefined;
  /** See `PublishedChanges`. */
  private laterAttempts: Set<Event> | undefined;
  /** The result of `mustPostpone`, which `apply` does not compute again. */
  private tried: { readonly event: Event; readonly result: Applied | Rebuild } | undefined;
  /** Committed events that the last rebuild has replayed. */
  private replayedEvents = 0;

  constructor(
    readonly entity: EntityRef,
    readonly key: string,
    readonly shard: number,
    private readonly context: BatchContext,
    private readonly counts: BatchCounts,
  ) {
    this.stored = context.data.entity(key);
    this.committed = this.stored?.state ?? emptyEntity;
    this.state = this.committed;
    this.seen = this.committed.seen;
    this.measuredLength = this.stored?.text.length ?? 0;
  }

  private get type(): EntityType {
    const type = this.context.types.get(this.entity.type);
    assert(type !== undefined, 'an entity with applied events has a known type');
    return type;
  }

  /** The last applied erasure of each actor. Erasures and erased events never wait for a rebuild. */
  get erasures(): VersionVector | undefined {
    return this.state.erased?.by;
  }

  /** Whether `rebuild` has to succeed before the state is used. */
  get needsRebuild(): boolean {
    return this.waiting.length > 0;
  }

  /** Whether an event that is ready has to stay pending. @param duplicates dots of the other events of its command */
  mustPostpone(event: Event, duplicates: readonly Dot[]): boolean {
    if (event.erasure !== undefined || !this.isPostponable(event)) return false;
    if (this.isPostponed || !this.isRebuildExpensive(event)) return this.isPostponed;
    this.tried = this.needsRebuild
      ? undefined
      : { event, result: applyEvent(this.type, this.state, event, duplicates) };
    this.isPostponed = this.tried?.result.kind !== 'applied';
    return this.isPostponed;
  }

  /** A client waits for an own or a strong event. */
  private isPostponable({ dot, epoch }: Event): boolean {
    const { ownActor, data } = this.context;
    if (dot.actor === ownActor || epoch !== undefined) return false;
    const prepared = data.prepared(this.key);
    return !prepared || !includes(prepared.upTo, dot);
  }

  /**
   * During a backlog, each batch would replay the same history again. A causal event does not wait for the end of the backlog,
   * because the later events of its session would wait too.
   */
  private isRebuildExpensive({ dependencies }: Event): boolean {
    const { data, hasBacklog, limits } = this.context;
    if (data.isTooLong(this.key)) return true;
    return hasBacklog && dependencies === undefined && this.committed.events > limits.backlogRebuildEventsMax;
  }

  /** Applies an event that is ready. @param duplicates dots of the other events of its command */
  apply(event: Event, duplicates: readonly Dot[]): void {
    this.added.push(event);
    if (duplicates.length > 0) (this.duplicates ??= new Map()).set(dotKey(event.dot), duplicates);
    if (duplicates.some((dot) => this.isEarlierAttempt(dot, event)))
      (this.laterAttempts ??= new Set()).add(event);
    this.seen = withDot(this.seen, event.dot);
    if (event.erasure !== undefined || isErased(event, this.erasures)) {
      // No waiting event has seen the erasure, so none needs a rebuild any more.
      const erased = event.erasure === undefined ? [event] : [...this.waiting.splice(0), event];
      return this.advance(applyErased(this.state, erased), erased);
    }
    const tried = this.tried?.event === event ? this.tried.result : undefined;
    const result = this.needsRebuild
      ? undefined
      : (tried ?? applyEvent(this.type, this.state, event, duplicates));
    if (result?.kind === 'applied') this.advance(result.state, [event]);
    else this.waiting.push(event);
  }

  /** An erased attempt does not count, unless the command is the erasure (PROTOCOL §17). */
  private isEarlierAttempt(dot: Dot, { erasure }: Event): boolean {
    const erased = erasure === undefined ? this.state.erased?.events : undefined;
    return includes(this.seen, dot) && !(erased && includes(erased, dot));
  }

  /** Brings the waiting events into the state. @returns the history that it needs first, if that is not loaded */
  rebuild(): MissingHistory | undefined {
    if (!this.needsRebuild) return undefined;
    const { type, entity, shard, state, waiting, added } = this;
    const haveSeenAll = canRebuildFrom({ state, known: state.seen }, waiting);
    if (haveSeenAll) this.advance(rebuildFromLog(type, waiting, state), waiting);
    else {
      const rebuilt = {
        type,
        entity,
        shard,
        present: this.committed,
        added,
        duplicates: this.duplicates ?? new Map(),
      };
      const history = this.context.data.histories(this.key).find((one) => fitsHistory(rebuilt, one));
      if (!history) return { ...rebuilt, isPostponable: waiting.some((event) => this.isPostponable(event)) };
      const later = added.filter(({ dot }) => !includes(history.start.state.seen, dot));
      this.advance(rebuildFromLog(type, [...history.events, ...later], history.start.state), waiting);
      this.replayedEvents = history.events.length;
    }
    this.waiting = [];
    this.counts.rebuilds.push(type.name);
    return undefined;
  }

  /** Takes the state after further events. A rebuild does not know which dependencies are stable, so those before it count. */
  private advance(state: EntityState, events: readonly Event[]): void {
    const { type } = this;
    let { dependencies } = this.state;
    for (const event of events) {
      if (dependencies !== undefined || event.dependencies !== undefined)
        dependencies = combineDependencies(dependencies, event.dependencies, this.context.stableVectorOf);
      const fieldKey = conflictWithSide(type, state, event)?.fieldKey;
      if (fieldKey === undefined) continue;
      const policy = fieldKey === everyField ? 'delete' : policyOf(fieldKey).name;
      this.counts.conflicts.push({ type: type.name, policy });
    }
    this.state = dependencies === state.dependencies ? state : { ...state, dependencies };
    this.tried = undefined;
  }

  /** The length of the encoded state. It is encoded again only if the events of this batch may have taken it beyond its limit. */
  stateLength(): number {
    if (this.countedEvents === this.added.length) return this.measuredLength;
    const { entityBytesMax } = this.context.limits;
    this.unmeasuredBytes += memoryOfEvents(this.added.slice(this.countedEvents));
    this.countedEvents = this.added.length;
    if (
      this.unmeasuredBytes > Math.max(entityBytesMax - this.measuredLength, entityBytesMax * unmeasuredShare)
    ) {
      this.measuredLength = cachedStateJson(this.state).length;
      this.unmeasuredBytes = 0;
    }
    return this.measuredLength;
  }

  toRow(): WrittenRow {
    assert(!this.needsRebuild, 'INV-4: a stored state has all applied events');
    const { type, state } = this;
    const { largeEntityBytes } = this.context.limits;
    const json =
      this.measuredLength > largeEntityBytes
        ? { state: cachedStateJson(state), value: cachedValueJson(state) ?? null }
        : undefined;
    const row = entityRow(type, this.entity, this.shard, state, json);
    this.valueLength = row.value?.length;
    if (row.state.length <= largeEntityBytes) return row;
    return largeRow(row, state, this.isWrittenWhole ? undefined : this.stored);
  }

  get isPublished(): boolean {
    return this.type.publish !== undefined;
  }

  toRecords(repeated: RepeatedValues): readonly OutboxRecord[] {
    const {
      entity,
      type,
      state,
      valueLength,
      committed: before,
      added: applied,
      laterAttempts,
      needsSnapshot,
    } = this;
    const changes = { entity, type, state, valueLength, before, applied, laterAttempts, needsSnapshot };
    return outboxRecords(changes, repeated, this.context);
  }

  /** After each `checkpointEvents` events, and earlier for an entity that batches rebuild. */
  get needsCheckpoint(): boolean {
    const { limits, data } = this.context;
    const stepOf = ({ events }: EntityState): number => Math.floor(events / limits.checkpointEvents);
    if (stepOf(this.state) > stepOf(this.committed)) return true;
    return this.replayedEvents > checkpointEventsMin(limits) && !data.prepared(this.key);
  }
}
