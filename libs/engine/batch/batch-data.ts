import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { entityKey, type Event } from '@atoll/core/events/event.js';
import type { LogFault } from '../entity-log/read-failures.js';
import type { MutationRow } from '../ports/stores/mutation-store.js';
import type { CachedEntity } from '../shard/entity-cache.js';

/**
 * Why an event that is ready cannot be applied: an earlier attempt of its command cannot be read, or `evolve`
 * has thrown for it.
 */
export type Obstacle = 'damaged' | 'merge_failed';

/**
 * The stored data that a batch may read in one shard. A batch does no I/O, so `BatchLoader` fills this object
 * first, and adds to it when the decision throws `DataNotLoaded`. It outlives the repeated decisions of the
 * batch.
 *
 * "Not loaded" differs from "does not exist". An absent key means the former. A key with `undefined` or an
 * empty list means the latter.
 */
export class BatchData {
  /** The received and unapplied events whose mutation records are loaded. The batch may apply them. */
  readonly expectedEvents = new Set<Event>();
  /**
   * Mutation ids of commands that were not looked up. They have no record in this shard, but may have one in
   * another shard.
   */
  readonly idsAssumedNew = new Set<string>();
  /** The loaded records of write numbers that have no holder any more (`findOrphans`). */
  readonly orphans = new Set<MutationRow>();
  /** The loaded records of write numbers whose holder may still be discarded (`findUndecided`). */
  readonly undecided = new Set<MutationRow>();
  private readonly entities = new Map<string, CachedEntity | undefined>();
  private readonly mutationRows = new Map<string, readonly MutationRow[]>();
  private readonly events = new Map<string, Event>();
  private readonly attempts = new Map<string, Event | undefined>();
  private readonly obstacles = new Map<string, Obstacle>();
  private readonly faults = new Map<string, LogFault>();

  /** @param buffered returns an unapplied event of the shard if it is in memory */
  constructor(private readonly buffered: (dot: Dot) => Event | undefined) {}

  addEntity(key: string, entity: CachedEntity | undefined): void {
    this.entities.set(key, entity);
  }

  /** Whether the entity was looked up, even if it has no row. */
  hasEntity(key: string): boolean {
    return this.entities.has(key);
  }

  /** The committed entity, or `undefined` if it has no row or was not loaded. */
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
  hasDataFor({ entity, mutation }: Event): boolean {
    return this.mutationRows.has(mutation.id) && this.entities.has(entityKey(entity));
  }

  addEvent(event: Event): void {
    this.events.set(dotKey(event.dot), event);
  }

  /** An event of the shard, if it was loaded, or is unapplied and in memory. */
  event(dot: Dot): Event | undefined {
    return this.buffered(dot) ?? this.events.get(dotKey(dot));
  }

  /** @param event `undefined` if it was compacted */
  addAttempt(dot: Dot, event: Event | undefined): void {
    this.attempts.set(dotKey(dot), event);
  }

  /** Whether the attempt with this dot was looked up, even if it was compacted. */
  hasAttempt(dot: Dot): boolean {
    return this.attempts.has(dotKey(dot));
  }

  /** An event that was applied before the batch, and whose command has another attempt in the batch. */
  attempt(dot: Dot): Event | undefined {
    return this.attempts.get(dotKey(dot));
  }

  addObstacle(dot: Dot, obstacle: Obstacle): void {
    this.obstacles.set(dotKey(dot), obstacle);
  }

  obstacleOf(dot: Dot): Obstacle | undefined {
    return this.obstacles.size > 0 ? this.obstacles.get(dotKey(dot)) : undefined;
  }

  /**
   * Marks an entity as damaged. It does not change in this batch: its received events stay pending, and its
   * commands are rejected.
   */
  addFault(key: string, fault: LogFault): void {
    this.faults.set(key, fault);
  }

  faultOf(key: string): LogFault | undefined {
    return this.faults.get(key);
  }
}
