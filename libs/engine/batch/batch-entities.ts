import type { Dot } from '@atoll/core/clocks/dot.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { CachedEntity } from '../shard/entity-cache.js';
import type { BatchContext } from './batch-context.js';
import type { MissingHistory } from './batch-data.js';
import type { BatchCounts } from './batch-result.js';
import { WorkingEntity } from './working-entity.js';

/** The entities that a batch reads and changes. */
export class BatchEntities {
  /** The erasures that the batch has applied. */
  readonly erasures: Event[] = [];
  private readonly working = new Map<string, WorkingEntity>();
  private readonly changedEntities = new Set<WorkingEntity>();
  private readonly missingForCommands: Map<WorkingEntity, MissingHistory>;

  /** @param outer for a dry run: the entities of its batch, which load the histories that are missing here */
  constructor(
    private readonly shard: number,
    private readonly context: BatchContext,
    private readonly counts: BatchCounts,
    outer?: BatchEntities,
  ) {
    this.missingForCommands = outer?.missingForCommands ?? new Map();
  }

  of(entity: EntityRef, key = entityKey(entity)): WorkingEntity {
    const known = this.working.get(key);
    if (known) return known;
    const created = new WorkingEntity(entity, key, this.shard, this.context, this.counts);
    this.working.set(key, created);
    return created;
  }

  /**
   * The entity with a complete state, for a command.
   *
   * @returns `undefined` if its history is not loaded. The batch continues, to find all missing histories, and is decided again
   */
  rebuilt(ref: EntityRef, key = entityKey(ref)): WorkingEntity | undefined {
    const entity = this.of(ref, key);
    if (!entity.needsRebuild) return entity;
    this.changedEntities.add(entity);
    const missing = entity.rebuild();
    if (!missing) return entity;
    this.missingForCommands.set(entity, { ...missing, added: [...missing.added] });
    return undefined;
  }

  /** Whether a command could not be decided. */
  get hasSkippedCommands(): boolean {
    return this.missingForCommands.size > 0;
  }

  /** The entities that need `rebuild`. */
  toRebuild(): readonly WorkingEntity[] {
    const changed = this.changed().filter(({ needsRebuild }) => needsRebuild);
    return [...new Set([...changed, ...this.missingForCommands.keys()])];
  }

  /** @returns the history that is missing for the rebuild, or for a command */
  rebuild(entity: WorkingEntity): MissingHistory | undefined {
    return this.missingForCommands.get(entity) ?? entity.rebuild();
  }

  /** Applies an event that is ready. @param duplicates other events of its command */
  apply(event: Event, duplicates: readonly Dot[]): void {
    const { counts } = this;
    const entity = this.of(event.entity);
    entity.apply(event, duplicates);
    this.changedEntities.add(entity);
    counts.applied += 1;
    if (event.erasure !== undefined) this.erasures.push(event);
    if (duplicates.length > 0) counts.duplicates += 1;
  }

  /** Writes the row of an entity without a patch. */
  writeWhole(ref: EntityRef): void {
    const entity = this.of(ref);
    entity.isWrittenWhole = true;
    if (entity.stored && !this.isFaulty(entity)) this.changedEntities.add(entity);
  }

  /** Publishes the state of an entity after this batch. @returns false if the entity is damaged */
  publishSnapshot(ref: EntityRef): boolean {
    const entity = this.of(ref);
    entity.needsSnapshot = !this.isFaulty(entity);
    return entity.needsSnapshot;
  }

  /** The entities that may have records for their public topics. */
  published(): readonly WorkingEntity[] {
    return [...this.working.values()].filter(
      (entity) => entity.needsSnapshot || (this.changedEntities.has(entity) && entity.isPublished),
    );
  }

  /** The large entities that the batch has only read, for example to reject a command. */
  largeUnchanged(): readonly CachedEntity[] {
    const found: CachedEntity[] = [];
    for (const entity of this.working.values()) {
      const { stored } = entity;
      if (!stored || this.changedEntities.has(entity)) continue;
      if (stored.text.length > this.context.limits.largeEntityBytes && !this.isFaulty(entity))
        found.push(stored);
    }
    return found;
  }

  /** Its row must not enter the cache: only rows from the database are checked. */
  private isFaulty({ key }: WorkingEntity): boolean {
    return this.context.data.faultOf(key) !== undefined;
  }

  /** In the order of their first change. */
  changed(): readonly WorkingEntity[] {
    return [...this.changedEntities];
  }

  /** Entities whose rebuild has to be prepared before their pending events can be applied. */
  postponed(): readonly EntityRef[] {
    return [...this.working.values()].filter(({ isPostponed }) => isPostponed).map(({ entity }) => entity);
  }
}
