import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { covers, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { canRebuildFrom, lastOf } from '@atoll/core/entity/checkpoint.js';
import { entityKey, type Event } from '@atoll/core/events/event.js';
import type { History, LoggedEntity } from '../entity-log/entity-log.js';
import type { LogFault } from '../entity-log/read-failures.js';
import type { Limits } from '../ports/limits.js';
import type { MutationRow } from '../ports/stores/mutation-store.js';
import type { CachedEntity } from '../shard/entity-cache.js';

/** A committed entity, and the events that a rebuild adds to it. */
export interface RebuiltEntity extends LoggedEntity {
  readonly added: readonly Event[];
  /** The other attempts of each added event that has any, by its dot. Without them, fewer checkpoints fit. */
  readonly duplicates?: ReadonlyMap<string, readonly Dot[]> | undefined;
}

export interface MissingHistory extends RebuiltEntity {
  /** Whether the events that need it can stay pending if it is long. */
  readonly isPostponable: boolean;
}

/** What was read outside of batches for the pending events of an entity. */
export interface PreparedRebuild extends LoggedEntity {
  /** The first unapplied events of each actor. */
  readonly unapplied: readonly Event[];
  /** The version after those that the history was chosen for. They are not postponed again. */
  readonly upTo: VersionVector;
  readonly history: History | LogFault;
  /** Whether a batch could not have read the history itself. */
  readonly isLong: boolean;
}

/** Whether a rebuild can begin at the start of a history, which may contain added events. */
export function fitsHistory(
  { present, added, duplicates }: RebuiltEntity,
  { start, baseSnapshot, events }: History,
): boolean {
  if (start === baseSnapshot) return true;
  const isApplied = covers(lastOf(added, present.seen), start.state.seen);
  const attemptsOf =
    duplicates && ((dot: Dot) => duplicates.get(dotKey(dot)) ?? present.attempts.get(dotKey(dot)) ?? []);
  return isApplied && canRebuildFrom(start, [...events, ...added], attemptsOf);
}

/** Reading so many events costs about as much as keeping and reading a checkpoint. */
export function checkpointEventsMin({ checkpointEvents }: Limits): number {
  return checkpointEvents / 4;
}

/**
 * What a batch knows of one shard besides its own changes. `BatchLoader` fills it before the batch is decided, and adds what the
 * decision was missing. Kept until the batch is committed.
 */
export class BatchData {
  private readonly entities = new Map<string, CachedEntity | undefined>();
  private readonly mutationRows = new Map<string, readonly MutationRow[]>();
  private readonly events = new Map<string, Event>();
  private readonly loadedHistories = new Map<string, History[]>();
  private readonly preparedRebuilds = new Map<string, PreparedRebuild>();
  private readonly tooLong = new Set<string>();
  private readonly faults = new Map<string, LogFault>();

  /** @param buffered returns an unapplied event of the shard if it is in memory */
  constructor(private readonly buffered: (dot: Dot) => Event | undefined) {}

  addEntity(key: string, entity: CachedEntity | undefined): void {
    this.entities.set(key, entity);
  }

  /** Whether `entity` knows the entity. */
  hasEntity(key: string): boolean {
    return this.entities.has(key);
  }

  /** `undefined` if the entity has no events. */
  entity(key: string): CachedEntity | undefined {
    return this.entities.get(key);
  }

  addMutations(id: string, rows: readonly MutationRow[]): void {
    this.mutationRows.set(id, rows);
  }

  /** All records of a mutation id, if they were loaded. */
  mutations(id: string): readonly MutationRow[] | undefined {
    return this.mutationRows.get(id);
  }

  /** Whether the state and the mutation records are loaded that an event needs. */
  hasSubjectOf({ entity, mutation }: Event): boolean {
    return this.mutationRows.has(mutation.id) && this.entities.has(entityKey(entity));
  }

  addEvent(event: Event): void {
    this.events.set(dotKey(event.dot), event);
  }

  /** An event of the shard, if it was loaded, or is unapplied and in memory. */
  event(dot: Dot): Event | undefined {
    return this.buffered(dot) ?? this.events.get(dotKey(dot));
  }

  addHistory(key: string, history: History): void {
    getOrPut(this.loadedHistories, key, () => []).push(history);
  }

  /** Each ends at the committed state. There are several if an event has not seen the start of the first. */
  histories(key: string): readonly History[] {
    return this.loadedHistories.get(key) ?? [];
  }

  addPrepared(key: string, prepared: PreparedRebuild): void {
    this.preparedRebuilds.set(key, prepared);
    for (const event of prepared.unapplied) this.addEvent(event);
    if (prepared.isLong) this.markTooLong(key);
  }

  prepared(key: string): PreparedRebuild | undefined {
    return this.preparedRebuilds.get(key);
  }

  /** Received events that need the history of the entity are postponed. */
  markTooLong(key: string): void {
    this.tooLong.add(key);
  }

  isTooLong(key: string): boolean {
    return this.tooLong.has(key);
  }

  /** The entity does not change in this batch: its received events stay pending, and its commands are rejected. */
  addFault(key: string, fault: LogFault): void {
    this.faults.set(key, fault);
  }

  faultOf(key: string): LogFault | undefined {
    return this.faults.get(key);
  }
}
