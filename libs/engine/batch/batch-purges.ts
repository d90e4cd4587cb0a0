/**
 * The rules of a batch for types with a floor. `core/retention/floor.ts` has the idea. No rule here reads
 * `expires`, so regions and releases may differ in it.
 */
import type { Dot } from '@atoll/core/clocks/dot.js';
import { covers, firstMissing, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { WaitCause } from '@atoll/core/entity/readiness.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { isFloorStable, readClosing, withClosing, type TypeFloor } from '@atoll/core/retention/floor.js';
import { entriesOf, type PurgeRows } from '../ports/stores/purge-store.js';
import type { ShardState } from '../shard/shard-state.js';
import type { BatchContext } from './batch-context.js';
import type { BatchEntities } from './batch-entities.js';
import { reject, type RejectedDecision } from './batch-result.js';
import type { BatchUnapplied } from './batch-unapplied.js';
import type { WorkingEntity } from './working-entity.js';

export interface BatchPurgesParts {
  readonly entities: BatchEntities;
  readonly unapplied: BatchUnapplied;
  /** The events of this shard that satisfy causal dependencies, including those of this batch. */
  readonly causalVector: () => VersionVector;
}

export class BatchPurges {
  /** The floors that this batch has changed. */
  private readonly floors = new Map<string, TypeFloor>();

  constructor(
    private readonly committed: ShardState,
    private readonly context: BatchContext,
    private readonly parts: BatchPurgesParts,
  ) {}

  /** False if no type of the shard has a floor. */
  get isActive(): boolean {
    return this.committed.floors.size + this.floors.size > 0;
  }

  /** Applies a closing record of any region. An invalid one has no effect. */
  applyRecord(event: Event): void {
    const closing = readClosing(event);
    if (closing) this.floors.set(closing.type, withClosing(this.ofType(closing.type), closing, event));
  }

  /** The floor of an entity. One without events takes the floor of its type. */
  floorOf({ entity, state }: WorkingEntity): VersionVector | undefined {
    const floor = state.events === 0 ? this.ofType(entity.type)?.upTo : state.floor;
    return floor?.size ? floor : undefined;
  }

  /**
   * Purges the entity if it is closed, and that is safe.
   *
   * @returns false if it is closed, and stays
   */
  purgeIfClosed(entity: EntityRef): boolean {
    const { entities, unapplied } = this.parts;
    const floor = this.ofType(entity.type);
    if (!floor || !entities.of(entity).isClosed(floor.upTo)) return true;
    // A record can be stable before a concurrent write of this region is decided, or one of a removed region
    // has left the quarantine.
    if (unapplied.firstRowsOf(entityKey(entity), () => true).length > 0) return false;
    // After a start of Postgres, a write on the tombstone may have been lost, and still arrive from Kafka.
    const isSafe = isFloorStable(floor, this.context.stable) && !this.context.awaitsRestartRecord();
    return isSafe && entities.purge(entity, floor.untilMillis);
  }

  /** Call it before a command reads or writes the entity. */
  checkCommand(entity: EntityRef): RejectedDecision | undefined {
    // The command has its own error for damage.
    if (this.context.data.faultOf(entityKey(entity))) return undefined;
    if (!this.purgeIfClosed(entity)) {
      const detail = `the regions are purging the deleted ${entityKey(entity)}; retry. A purge needs all regions, so if this error lasts, run atoll status`;
      return reject('not_yet_stable', detail);
    }
    // A missing row does not show a purge while this region is missing earlier events of the entity.
    const working = this.parts.entities.of(entity);
    const floor = working.state.events === 0 && this.floorOf(working);
    if (floor && (!covers(this.parts.causalVector(), floor) || this.unappliedIn(entity, floor)))
      return reject('not_caught_up', 'this region has not applied all events before the last purge');
    return undefined;
  }

  /**
   * Call it before an event with a floor is applied. Its region has purged the entity if that floor closes
   * it, so this region does the same. It cannot wait for its own sweep: the record may become stable only
   * after this event is applied.
   *
   * @returns why the event has to wait
   */
  prepareFor(entity: EntityRef, floor: VersionVector): WaitCause | undefined {
    const { entities, causalVector } = this.parts;
    const missing = firstMissing({ wanted: floor, have: causalVector() });
    if (missing) return { kind: 'dependency', dot: missing, shard: this.committed.shard };
    const unapplied = this.unappliedIn(entity, floor);
    if (unapplied) return { kind: 'predecessor', dot: unapplied };
    if (!entities.of(entity).isClosed(floor)) return undefined;
    const untilMillis = this.ofType(entity.type)?.untilMillis ?? 0;
    return entities.purge(entity, untilMillis) ? undefined : { kind: 'damaged' };
  }

  /** The rows for the commit; `undefined` if there are none. */
  rows(): PurgeRows | undefined {
    const { entities } = this.parts;
    if (!this.isActive && entities.purged.length === 0) return undefined;
    const tombstones = entities
      .changed()
      .filter((changed) => this.ofType(changed.entity.type) && changed.isTombstone)
      .flatMap(({ shard, entity, seen }) => entriesOf(shard, entity, seen));
    const { floors } = this;
    const { purged } = entities;
    return floors.size + tombstones.length + purged.length > 0 ? { floors, tombstones, purged } : undefined;
  }

  afterCommit(): void {
    for (const [type, floor] of this.floors) this.committed.floors.set(type, floor);
  }

  private ofType(type: string): TypeFloor | undefined {
    return this.floors.get(type) ?? this.committed.floors.get(type);
  }

  /** A quarantined or undecided event of the entity. The causal vector passes those. */
  private unappliedIn(entity: EntityRef, floor: VersionVector): Dot | undefined {
    const rows = this.parts.unapplied.firstRowsOf(entityKey(entity), () => true);
    return rows.find(({ dot }) => includes(floor, dot))?.dot;
  }
}
