import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { covers, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, Event, StoredEvent } from '@atoll/core/events/event.js';
import type { MutationRow } from '../ports/event-log.js';
import type { CachedEntity } from '../shard/entity-cache.js';
import type { PreparedConflicts } from './conflict-changes.js';

interface LoadedConflicts {
  readonly above: VersionVector;
  readonly conflicts: readonly TrackedConflict[];
}

interface Tail {
  readonly above: VersionVector;
  readonly events: readonly Event[];
}

/**
 * What a batch knows of one shard besides its own changes. `BatchLoader` fills it before the batch is decided, and adds what a
 * step of the batch was missing (it threw `Missing`). Kept until the batch is committed.
 */
export class BatchData {
  private readonly tails = new Map<string, Tail>();
  private readonly conflictRows = new Map<string, LoadedConflicts>();
  private readonly checkpoints = new Map<string, Checkpoint>();
  private readonly postponed = new Map<string, Pick<Event, 'entity' | 'dot'>>();
  private readonly baseSnapshots = new Map<string, Checkpoint>();
  private readonly unreadable = new Map<string, OperatingError>();
  private readonly events = new Map<string, StoredEvent>();
  private readonly entities = new Map<string, CachedEntity | undefined>();
  private readonly mutationRows = new Map<string, readonly MutationRow[]>();

  constructor(
    private readonly memory: {
      /** An unapplied event of the shard. */
      readonly event: (dot: Dot) => Pick<StoredEvent, 'event'> | undefined;
      /** Conflicts of pending events of an entity, found outside of batches. */
      readonly preparedConflicts: (key: string) => PreparedConflicts | undefined;
    },
  ) {}

  /** The events that were loaded last are those above this. */
  tailAbove(key: string): VersionVector | undefined {
    return this.tails.get(key)?.above;
  }

  addTail(key: string, above: VersionVector, events: readonly Event[]): void {
    this.tails.set(key, { above, events });
  }

  addConflicts(key: string, loaded: LoadedConflicts): void {
    this.conflictRows.set(key, loaded);
  }

  addCheckpoint(key: string, checkpoint: Checkpoint): void {
    this.checkpoints.set(key, checkpoint);
  }

  addBaseSnapshot(key: string, baseSnapshot: Checkpoint): void {
    this.baseSnapshots.set(key, baseSnapshot);
  }

  /** This event of the entity, and those received after it, stay pending until the rebuild is prepared. */
  postpone(key: string, from: Pick<Event, 'entity' | 'dot'>): void {
    this.postponed.set(key, from);
  }

  /**
   * The entity cannot be rebuilt: its log has a gap, or a later release has applied events that this release cannot read. Events that need
   * it stay pending, and its commands are rejected with the error.
   */
  markUnreadable(key: string, error: OperatingError): void {
    this.unreadable.set(key, error);
  }

  whyUnreadable(key: string): OperatingError | undefined {
    return this.unreadable.get(key);
  }

  isUnreadable(key: string): boolean {
    return this.unreadable.has(key);
  }

  addMutations(id: string, rows: readonly MutationRow[]): void {
    this.mutationRows.set(id, rows);
  }

  addEntity(key: string, entity: CachedEntity | undefined): void {
    this.entities.set(key, entity);
  }

  addEvent(stored: StoredEvent): void {
    this.events.set(dotKey(stored.event.dot), stored);
  }

  /** All applied events of the entity that `above` does not include, if they were loaded. */
  tail(key: string, above: VersionVector): Tail | undefined {
    const tail = this.tails.get(key);
    return tail && covers(above, tail.above) ? tail : undefined;
  }

  /** The conflicts of the entity that are unresolved or were resolved by an event above the vector, if they were loaded. */
  conflicts(key: string, above: VersionVector): readonly TrackedConflict[] | undefined {
    const loaded = this.conflictRows.get(key);
    return loaded && covers(above, loaded.above) ? loaded.conflicts : undefined;
  }

  checkpoint(key: string): Checkpoint | undefined {
    return this.checkpoints.get(key);
  }

  baseSnapshot(key: string): Checkpoint | undefined {
    return this.baseSnapshots.get(key);
  }

  postponedFrom(key: string): Dot | undefined {
    return this.postponed.get(key)?.dot;
  }

  /** Entities whose rebuild has to be prepared. */
  get postponedEntities(): readonly EntityRef[] {
    return [...this.postponed.values()].map(({ entity }) => entity);
  }

  /** All records of a mutation id, if they were loaded. */
  mutations(id: string): readonly MutationRow[] | undefined {
    return this.mutationRows.get(id);
  }

  /** Whether `entity` knows the entity. */
  hasEntity(key: string): boolean {
    return this.entities.has(key);
  }

  /** `undefined` if the entity has no events. */
  entity(key: string): CachedEntity | undefined {
    return this.entities.get(key);
  }

  /** An event of the shard, if it was loaded, or is unapplied and in memory. */
  event(dot: Dot): Pick<StoredEvent, 'event'> | undefined {
    return this.memory.event(dot) ?? this.events.get(dotKey(dot));
  }

  preparedConflicts(key: string): PreparedConflicts | undefined {
    return this.memory.preparedConflicts(key);
  }
}
