import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { EntityRow, FoundState, ListedRow } from '../entity-row.js';
import type { MutationRow } from './mutation-store.js';

/** The merge state without the columns that follow from it. */
export type StateRow = Pick<EntityRow, 'entity' | 'shard' | 'state'>;

/**
 * The state of an entity after its oldest events, so that a replay need not read them. It can be deleted at
 * any time: the base snapshot of the entity and the events above it remain.
 */
export interface CheckpointRow extends StateRow {
  /** Number of events in the state. */
  readonly events: number;
}

export interface BatchRead {
  readonly entities: readonly EntityRef[];
  /** Mutation ids. */
  readonly mutations: readonly string[];
  /** The size limit for all states together. Absent: no limit. */
  readonly bytesMax?: number;
}

/** The version of an entity according to the log. A row that disagrees with it is damaged. */
export interface LoggedVersion {
  /** The last applied event of each actor that is still stored. */
  readonly last: VersionVector;
  /**
   * The number of events in the base snapshot, the saved state that has replaced the entity's oldest events.
   */
  readonly snapshotEvents: number;
}

export interface BatchRows {
  readonly entities: readonly StateRow[];
  readonly mutations: readonly MutationRow[];
  /**
   * The versions in the log, by the key of the entity, from the same snapshot as the states. Entities without
   * applied events are absent.
   */
  readonly logged: ReadonlyMap<string, LoggedVersion>;
  /** Present if the states have more than `bytesMax`, and `entities` is empty. */
  readonly isTooLarge?: true;
}

export interface ListScope {
  /** `all` includes deleted entities. So does `conflicted`, which lists those with an open conflict. */
  readonly which?: 'live' | 'all' | 'conflicted';
  /** Only the ids that begin with it. */
  readonly prefix?: string | undefined;
}

/** The states of entities, and their checkpoints. */
export interface EntityStore {
  /**
   * Reads the entity states and mutation records that a batch needs and that are not in memory, in one round
   * trip. Entities that were never written are absent from the result.
   */
  readForBatch(wanted: BatchRead): Promise<BatchRows>;
  /**
   * The states of the entities, in their order, from one snapshot. The list can be shorter than `entities`:
   * it ends with the state at which the total size reaches `bytesMax`.
   *
   * @throws ReadRejected, LogUnavailable
   */
  states(entities: readonly EntityRef[], bytesMax: number): Promise<readonly FoundState[]>;
  /**
   * Entities of a type in id order, after the id `after`. Ends at `limit` entities, or when their states have
   * `bytesMax` bytes, but returns at least one.
   */
  listEntities(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax?: number,
    scope?: ListScope,
  ): Promise<readonly ListedRow[]>;
  /**
   * Lists states as `listEntities` lists rows, but includes entities that do not exist, such as deleted ones.
   */
  listStates(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax?: number,
  ): Promise<readonly StateRow[]>;
  checkpoint(entity: EntityRef): Promise<CheckpointRow | undefined>;
  /**
   * Replaces the entity's checkpoint, unless that has more events. It also does nothing after a start of
   * Postgres, until the region has checked that no commits were lost.
   *
   * @param version of the checkpoint. Nothing is stored if it belongs to a purged entity
   */
  saveCheckpoint(checkpoint: CheckpointRow, version?: VersionVector): Promise<void>;
}
