import { assert } from '@atoll/core/encoding/assert.js';
import type { Dot } from '@atoll/core/clocks/dot.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { ConflictRow, ShardCommit } from '../ports/event-log.js';
import type { BatchContext } from './batch-context.js';
import type { BatchCounts } from './batch-result.js';
import type { ConflictChanges } from './conflict-changes.js';
import { WorkingEntity } from './working-entity.js';

/** The entities that a batch reads and changes. */
export class BatchEntities {
  /** The erasures that the batch has applied. */
  readonly erasures: Event[] = [];
  private readonly working = new Map<string, WorkingEntity>();
  /** Keys of the entities that have changed, in the order of their first change. */
  private readonly changedKeys = new Set<string>();
  private readonly conflicts = new BatchConflicts();

  constructor(
    private readonly shard: number,
    private readonly context: BatchContext,
    private readonly counts: BatchCounts,
  ) {}

  of(entity: EntityRef, key = entityKey(entity)): WorkingEntity {
    const known = this.working.get(key);
    if (known) return known;
    const created = new WorkingEntity(entity, key, this.shard, this.context, this.context.data.entity(key));
    this.working.set(key, created);
    return created;
  }

  /** The entity with a complete state. @throws Missing */
  rebuilt(ref: EntityRef, key = entityKey(ref)): WorkingEntity {
    const entity = this.of(ref, key);
    if (!entity.needsRebuild) return entity;
    const type = this.context.types.get(ref.type);
    assert(type !== undefined, 'an entity with applied events has a known type');
    this.addConflicts(entity.rebuild(type));
    // Also if only a rejected command needed it: the conflicts of an outdated entity are stored together with its state.
    this.changedKeys.add(key);
    this.counts.rebuilds.push(ref.type);
    return entity;
  }

  /** Applies an event that is ready. @param duplicates other events of its command @throws Missing */
  apply(event: Event, duplicates: readonly Dot[]): void {
    const { counts } = this;
    const entity = this.of(event.entity);
    const type = this.context.types.get(event.entity.type);
    assert(type !== undefined, 'an event that is ready has a known type');
    this.addConflicts(entity.apply(type, event, duplicates));
    this.changedKeys.add(entity.key);
    counts.applied += 1;
    if (event.erasure !== undefined) this.erasures.push(event);
    if (duplicates.length > 0) counts.duplicates += 1;
  }

  /** Replaces the stored state of an entity if a field of it has another policy now. @throws Missing */
  refresh(ref: EntityRef): void {
    const entity = this.of(ref);
    if (entity.isOutdated) this.changedKeys.add(entity.key);
  }

  /** In the order of their first change. @throws Missing */
  changed(): readonly WorkingEntity[] {
    return [...this.changedKeys].map((key) => {
      const entity = this.working.get(key);
      assert(entity !== undefined, 'a changed entity is one of the batch');
      return this.rebuilt(entity.entity, key);
    });
  }

  conflictRows(): Pick<ShardCommit, 'conflicts' | 'withdrawnConflicts' | 'resolvedConflicts'> {
    return this.conflicts.rows();
  }

  private addConflicts(changes: ConflictChanges): void {
    this.conflicts.add(changes);
    this.counts.conflicts.push(...changes.found);
  }
}

/** The conflicts that a batch finds, withdraws and resolves, in all its entities. */
class BatchConflicts {
  private readonly found = new Map<string, ConflictRow>();
  private readonly withdrawn = new Set<string>();
  /** Conflicts of earlier batches. */
  private readonly resolved = new Map<string, TrackedConflict>();

  add(changes: ConflictChanges): void {
    for (const id of changes.withdrawn) {
      this.resolved.delete(id);
      // Also one that this batch has found: those of an outdated entity are stored already.
      this.found.delete(id);
      this.withdrawn.add(id);
    }
    for (const row of changes.found) {
      this.withdrawn.delete(row.id);
      this.found.set(row.id, row);
    }
    for (const conflict of changes.resolved) {
      const { id, resolutions } = conflict;
      const found = this.found.get(id);
      if (found) this.found.set(id, { ...found, resolutions });
      else this.resolved.set(id, conflict);
    }
  }

  rows(): Pick<ShardCommit, 'conflicts' | 'withdrawnConflicts' | 'resolvedConflicts'> {
    return {
      conflicts: [...this.found.values()],
      withdrawnConflicts: [...this.withdrawn],
      resolvedConflicts: [...this.resolved.values()].map(({ id, resolutions }) => ({ id, resolutions })),
    };
  }
}
