import type { Actor, Dot } from '@atoll/core/clocks/dot.js';
import { emptyVector, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';

/** A write with it has no effect if the shard has another owner, or a start of the database server is not checked yet. */
export interface OwnedShard {
  readonly shard: number;
  readonly ownerEpoch: number;
}

/** A new base snapshot of an entity, which replaces its oldest events (PROTOCOL §16). */
export interface BaseSnapshotChange {
  readonly entity: EntityRef;
  /** Canonical JSON. */
  readonly baseSnapshot: string;
  /** Number of events in the base snapshot. */
  readonly events: number;
  /** Number of events in the base snapshot that it replaces; 0 for the first one. */
  readonly eventsBefore: number;
  /** The events in the base snapshot. */
  readonly upTo: VersionVector;
  /** Those of them that stay in the log. */
  readonly kept: readonly Dot[];
  /** See `BaseSnapshot`. */
  readonly untilMillis: number;
}

/** The last event of a type in one stream that may be compacted. All later ones of the type are stored. */
export interface LastCompacted {
  readonly shard: number;
  readonly type: string;
  readonly dot: Dot;
  /** The latest `untilMillis` of the base snapshots that have raised it. */
  readonly untilMillis: number;
}

/** The stored cursors of a shard, at a time when its previous watermark was stable. */
export interface Watermark {
  readonly cursors: VersionVector;
  /** By the clock of the process that made it. Milliseconds since 1970. */
  readonly createdMillis: number;
}

/** The events `from` to `to` of one stream. */
export interface StreamPart {
  readonly shard: number;
  readonly actor: Actor;
  readonly from: number;
  readonly to: number;
}

/** The audit entry of an applied erasure (PROTOCOL §17). It stays for ever. Times are milliseconds since 1970. */
export interface ErasureRow {
  readonly event: Event;
  readonly appliedMillis: number;
  /** When the erased events were deleted; `null` while they are stored. */
  readonly completedMillis: number | null;
}

/** The part of `EventLog` that compacts the log. Methods throw `LogUnavailable`, and `OperatingError` internal for a damaged watermark or audit entry. */
export interface RetentionLog {
  /** As `EventLog.states`, for base snapshots. `undefined` for an entity that has all its events. */
  baseSnapshots(entities: readonly EntityRef[], bytesMax: number): Promise<readonly (string | undefined)[]>;
  /**
   * Stores base snapshots of different entities. With each it deletes its events and a checkpoint that is not
   * ahead of it, and raises the last compacted numbers. A change has no effect if the stored base snapshot is neither the earlier nor the new one.
   *
   * Very many events are deleted in several transactions, of which the first one stores the base snapshots.
   *
   * @returns the number of deleted events
   */
  compactEvents(owner: OwnedShard, changes: readonly BaseSnapshotChange[]): Promise<number>;
  /** Deletes the discarded events of a type or of one entity within a vector. @returns their number */
  deleteDiscarded(
    owner: OwnedShard,
    of: { readonly type: string; readonly id?: string },
    upTo: VersionVector,
  ): Promise<number>;
  /** Ordered by shard, actor and type. @param shard absent: of all shards */
  lastCompacted(shard?: number): Promise<readonly LastCompacted[]>;

  /** @param ages 0 is the newest watermark. @returns in their order; `undefined` where the shard has fewer watermarks */
  watermarks(shard: number, ages: readonly number[]): Promise<readonly (Watermark | undefined)[]>;
  /** Adds the newest watermark, and deletes those that are older than `ageMax` then. */
  addWatermark(owner: OwnedShard, watermark: Watermark, ageMax: number): Promise<void>;

  /** The ids of the entities of a type that have stored events in a part of a stream, in id order. */
  entitiesIn(part: StreamPart, type: string): Promise<readonly string[]>;
  /** By type: the events that retention has passed. Progress that is too low only causes events to be read again. */
  retentionProgress(shard: number): Promise<ReadonlyMap<string, VersionVector>>;
  saveRetentionProgress(owner: OwnedShard, type: string, passed: VersionVector): Promise<void>;

  /** The erasures of an entity, ordered by actor and sequence number. */
  erasuresOf(entity: EntityRef): Promise<readonly ErasureRow[]>;
  /** The next erasures of a stream that are not completed, in order. */
  openErasures(part: StreamPart, limit: number): Promise<readonly ErasureRow[]>;
  completeErasure(owner: OwnedShard, dot: Dot): Promise<void>;
}

/** Above this vector, the streams of the rows have no gaps. @param rows of one shard */
export function lastCompactedVector(rows: readonly LastCompacted[]): VersionVector {
  return rows.reduce((vector, { dot }) => withDot(vector, dot), emptyVector);
}
