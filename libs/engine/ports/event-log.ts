import type { Actor, Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef, Event, EventBytes, StoredEvent } from '@atoll/core/events/event.js';
import type { TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import type { ConflictIndexes } from './conflicts.js';
import type { EntityIndexes } from './entity-indexes.js';
import type { EntityRow, FoundState, ListedRow } from './entity-row.js';
import type { RetentionLog, StreamPart } from './retention-log.js';
import type { EventRow, PageSize, VerificationLog } from './verification.js';
import type { BootstrapSource } from './region-database.js';

/** Identity of this region's database, fixed when the database was created. */
export interface RegionIdentity {
  /** The name of the deployment to which the region belongs. */
  readonly deployment: string;
  readonly region: string;
  /** Under this name the region numbers its events. */
  readonly actor: Actor;
  /** Number of shards; the same in every region. */
  readonly shards: number;
}

/**
 * Expected state of a shard's owner row. Every transaction on the shard compares it first and fails if
 * another process has taken the shard over (PROTOCOL §1).
 */
export interface Fence {
  /** Grows with every change of the owner. */
  readonly ownerEpoch: number;
  /** Grows with every committed batch. */
  readonly batch: number;
  /** Sequence number of the last event that this region created in the shard. */
  readonly lastSeq: number;
}

/** How far the stream of one actor is stored and applied in one shard. */
export interface CursorRow {
  readonly actor: Actor;
  /** All events up to this sequence number are stored. */
  readonly stored: number;
  /** SHA-256 of the event at `stored`, the head of the hash chain. */
  readonly hash: string;
  /** All events up to this sequence number are applied. */
  readonly applied: number;
}

/** A committed cursor, as read by a process that does not own the shard. */
export interface RegionCursorRow extends CursorRow {
  /**
   * All events up to this sequence number are stored and none of them is pending. Dependencies are checked
   * against it.
   */
  readonly causal: number;
}

/** The merge state without the columns that follow from it. */
export type StateRow = Pick<EntityRow, 'entity' | 'shard' | 'state'>;

/**
 * The state of an entity after its oldest events, so that it can be rebuilt without them. It can be deleted at any time:
 * the base snapshot of the entity and the events above it remain.
 */
export interface CheckpointRow extends StateRow {
  /** Number of events in the state. */
  readonly events: number;
}

/** Record of an executed command, by which a retry is recognized. One per event. */
export interface MutationRow {
  /** Mutation id of the command. */
  readonly id: string;
  /** Name of the access token that sent the command; empty if the region itself did. Each name has mutation ids of its own. */
  readonly caller: string;
  /** Hash of the command's content. A retry must have the same content. */
  readonly digest: string;
  readonly entity: EntityRef;
  readonly shard: number;
  readonly dot: Dot;
  /** Position of the event in its atomic group; 0 without a group. */
  readonly groupIndex: number;
  /**
   * When the client created the command, from the mutation id, or else when it was stored here. Milliseconds
   * since 1970.
   */
  readonly createdMillis: number;
}

/** An event is unapplied for this reason until it is decided or discarded. */
export const undecidedReason = 'undecided';

/** An event that is stored but not applied. `pending-rows.ts` writes and reads why a pending one waits. */
export interface UnappliedRow {
  readonly dot: Dot;
  readonly entity: EntityRef;
  readonly state: 'pending' | 'quarantined';
  readonly waitsFor?: Dot;
  readonly waitsForShard?: number;
  /** Of a quarantined event: a `QuarantinedReason`. */
  readonly reason?: string;
}

/** A strong event that a new leader excluded, or an event that had seen a lost one. It is kept for operators and never applied (INV-11). */
export interface DiscardedRow {
  readonly dot: Dot;
  readonly entity: EntityRef;
  readonly epoch: string;
  readonly mutationId: string;
}

export interface BatchRead {
  readonly entities: readonly EntityRef[];
  /** Mutation ids. */
  readonly mutations: readonly string[];
  /** Of the states together. Absent: no limit. */
  readonly bytesMax?: number;
}

export interface BatchRows {
  readonly entities: readonly StateRow[];
  readonly mutations: readonly MutationRow[];
  /** The states have more than `bytesMax`, and `entities` is empty. */
  readonly isTooLarge?: true;
}

/** Everything that one batch writes to one shard. It commits completely or not at all (INV-1). */
export interface ShardCommit {
  readonly shard: number;
  /** Expected before the commit. */
  readonly fence: Fence;
  /** Value after the commit; `batch` grows by 1. */
  readonly lastSeq: number;
  /** Highest timestamp created or received in this shard. The clock of the next owner starts above it. */
  readonly hybridFloorMillis: number;
  readonly events: readonly StoredEvent[];
  readonly entities: readonly EntityRow[];
  readonly cursors: readonly CursorRow[];
  readonly mutations: readonly MutationRow[];
  /**
   * Records of received events with a plain idempotency key. Their region may have accepted the key before, so each replaces the
   * record with the same id, caller, group index and actor.
   */
  readonly receivedKeys: readonly MutationRow[];
  /** Events that are stored with this batch and not applied, or whose state has changed. */
  readonly unapplied: readonly UnappliedRow[];
  /** Events that were unapplied until this batch. */
  readonly newlyApplied: readonly Dot[];
  /** The epoch that this region promises from now on. Absent: unchanged. */
  readonly promised?: string;
  readonly discarded: readonly DiscardedRow[];
  /** Records of commands whose events were discarded; the commands may be executed again. */
  readonly discardedMutations: readonly MutationRow[];
  /** The erasures that the batch applies. Absent: none. */
  readonly erasures?: readonly Event[];
}

/** Committed state of a shard, as its new owner loads it. */
export interface ShardImage {
  readonly fence: Fence;
  /** Highest epoch that this region has promised in the shard; '' for none. */
  readonly promised: string;
  readonly hybridFloorMillis: number;
  readonly cursors: readonly CursorRow[];
  readonly unapplied: readonly UnappliedRow[];
  /** Per cluster (by region name): this region's events up to this sequence number are known to be published there. */
  readonly publishedOffsets: ReadonlyMap<string, number>;
  readonly actors: ShardActors;
}

export interface ShardOwner {
  readonly shard: number;
  /** Process id; '' if the shard never had an owner. */
  readonly owner: string;
  /** gRPC address for other processes of the region. */
  readonly address: string;
  readonly ownerEpoch: number;
  readonly leaseRemainingMillis: number;
  readonly actors: ShardActors;
}

export interface ProcessRow {
  readonly id: string;
  readonly address: string;
  /** See `RegionProcessConfig`. */
  readonly clientAddress?: string | undefined;
  readonly ageMillis: number;
}

/** The batch was not committed, and the same rows would fail again, for example because of a unique key. */
export class CommitRejected extends Error {
  override readonly name = 'CommitRejected';
}
/** The batch may or may not have been committed: the connection was lost or timed out. */
export class CommitUnknown extends Error {
  override readonly name = 'CommitUnknown';
}
/** The database rejected a read, possibly because of a single row. Each row may succeed when read alone. */
export class ReadRejected extends Error {
  override readonly name = 'ReadRejected';
}
/** The database cannot be reached or reports an operating error. The call has written nothing. */
export class LogUnavailable extends Error {
  override readonly name: string = 'LogUnavailable';
}
/** The database cancelled the commit at its time limit. A smaller batch may succeed. */
export class CommitTimedOut extends LogUnavailable {
  override readonly name = 'CommitTimedOut';
}

/** The server has started, and its database may be missing commits (PROTOCOL §9). No entity is read from it until that is checked. */
export class ServerUnchecked extends LogUnavailable {
  override readonly name = 'ServerUnchecked';

  constructor() {
    super('Postgres has started, and the region is checking that its database has lost no commits');
  }
}

/**
 * Part of one actor's stream in one shard: at most `limit` events from `from` on, with about `bytesMax` bytes
 * in total, but at least one event.
 */
export interface EventRange {
  readonly shard: number;
  readonly actor: Actor;
  readonly from: number;
  readonly limit: number;
  readonly bytesMax: number;
}

/** The first `limit` events of one entity and actor among the sequence numbers `from` to `to`. */
export interface EntityEventRange extends StreamPart {
  readonly entity: EntityRef;
  readonly limit: number;
}

export interface RowOfRange extends EventRow {
  /** The index of its range in the request. */
  readonly range: number;
}

/** A stored event with its place in the order in which the events of its shard arrived. */
export interface ArrivedRow extends EventRow {
  readonly arrival: number;
}

/** A page of events, the latest arrival first. New events do not move the others to another page. */
export interface ArrivalPage {
  readonly limit: number;
  /** The page ends when it has so many bytes, but has at least one event. */
  readonly bytesMax?: number;
  /** `arrival` of the last event on the previous page. Absent: the first page. */
  readonly before?: number;
}

/**
 * The region's database: event log, entity states and shard ownership. One instance per process; safe for
 * concurrent use.
 *
 * Unless stated otherwise, methods throw `LogUnavailable`. Those that read states or events of entities throw `ServerUnchecked`
 * between a start of the server and `RegionDatabase.confirm`.
 */
export interface EventLog extends EntityIndexes, ConflictIndexes, VerificationLog, RetentionLog {
  readonly identity: RegionIdentity;
  readonly bootstrapSource: BootstrapSource;

  /**
   * Takes a shard whose lease has expired by the database's clock, or that this process owns already.
   * Increments `ownerEpoch`. After a start of the server, all shards are held until `RegionDatabase.confirm`.
   */
  takeOver(
    shard: number,
    process: { readonly id: string; readonly address: string },
    leaseMillis: number,
  ): Promise<
    | { readonly kind: 'taken'; readonly ownerEpoch: number }
    | { readonly kind: 'held'; readonly by: ShardOwner }
  >;
  /**
   * Increments the owner epoch of a shard that this process owns. Afterwards a commit with unknown outcome
   * has either happened or can no longer happen (PROTOCOL §2).
   */
  raiseOwnerEpoch(
    shard: number,
    ownerEpoch: number,
  ): Promise<{ readonly kind: 'kept'; readonly fence: Fence } | { readonly kind: 'lost' }>;
  /** Extends leases and registers the process. Returns the shards that have another owner. */
  renew(
    process: Omit<ProcessRow, 'ageMillis'>,
    shards: readonly { readonly shard: number; readonly ownerEpoch: number }[],
    leaseMillis: number,
  ): Promise<readonly number[]>;
  /**
   * Adds one to the number of lease renewals of this database. Other regions remember it, so that they recognize a database that
   * was restored (PROTOCOL §9).
   *
   * @returns `undefined` if the region uses another database now. `isServerChecked` is false after a start of the database server,
   * until it is certain that no commits were lost. The number does not grow then: it would hide the loss
   */
  countRenewal(): Promise<{ readonly renewals: number; readonly isServerChecked: boolean } | undefined>;
  /**
   * Ends the leases of shards at once, so that other processes can take them over.
   *
   * @param stoppedProcess the id of the calling process, if it stops. `processes` does not list it any more
   */
  release(
    shards: readonly { readonly shard: number; readonly ownerEpoch: number }[],
    stoppedProcess?: string,
  ): Promise<void>;
  /** Returns those of the shards that this process still owns at the given epoch. */
  stillOwned(
    shards: readonly { readonly shard: number; readonly ownerEpoch: number }[],
  ): Promise<readonly number[]>;
  owners(): Promise<readonly ShardOwner[]>;
  processes(): Promise<readonly ProcessRow[]>;

  /** Call it after `takeOver` has committed, in a transaction of its own. */
  loadShard(shard: number): Promise<ShardImage>;
  /** Stores which databases take part in a shard. @returns `false` if this process does not own it at this epoch */
  saveActors(shard: number, ownerEpoch: number, actors: ShardActors): Promise<boolean>;

  /**
   * Commits all parts in one transaction. Parts whose fence does not match are left out and returned in
   * `fenced`.
   *
   * @param isAllOrNone whether the parts depend on each other. If one fence does not match, all parts are left out.
   * @throws CommitRejected, CommitTimedOut, CommitUnknown, LogUnavailable
   */
  commit(
    shards: readonly ShardCommit[],
    isAllOrNone?: boolean,
  ): Promise<{ readonly fenced: readonly number[] }>;

  /**
   * Reads the entity states and mutation records that a batch needs and that are not in memory, in one round trip.
   * Entities that were never written are absent from the result.
   */
  prepare(wanted: BatchRead): Promise<BatchRows>;

  /**
   * The first of the entities, in their order, from one snapshot. The list ends with the state that reaches `bytesMax` together with
   * those before it.
   *
   * @throws ReadRejected, LogUnavailable
   */
  states(entities: readonly EntityRef[], bytesMax: number): Promise<readonly FoundState[]>;

  /**
   * Events of entities that are applied or wait to be applied, in the order of the ranges and then by sequence number. Only `EntityLog`
   * calls it.
   *
   * Discarded and undecided events are left out, and do not count for the limits. A version vector cannot tell them from applied
   * ones: it includes them as soon as a later event of their actor is applied (INV-11).
   */
  entityEventRows(ranges: readonly EntityEventRange[], size: PageSize): Promise<readonly RowOfRange[]>;
  checkpoint(entity: EntityRef): Promise<CheckpointRow | undefined>;
  /** Replaces the entity's checkpoint, unless that has more events, or a start of the server is not checked yet. */
  saveCheckpoint(checkpoint: CheckpointRow): Promise<void>;
  /** For users: the stored events of an entity that `above` does not include, also discarded ones, the latest arrival first. */
  entityHistory(
    entity: EntityRef,
    shard: number,
    page: ArrivalPage,
    above?: VersionVector,
  ): Promise<readonly ArrivedRow[]>;
  /** Committed events of one actor in one shard, in order. Compacted ones leave gaps. */
  range(range: EventRange): Promise<readonly StoredEvent[]>;
  /** The same as encoded bytes, to pass them on. They end before the first gap, so there are none if the event `from` is missing. */
  rangeBytes(range: EventRange): Promise<readonly EventBytes[]>;

  /**
   * Adds the fields and statuses that only these descriptions have to the stored ones. Where both describe a field, the stored
   * policy stays.
   *
   * @returns all stored descriptions, one per type
   */
  learnTypes(descriptions: readonly TypeDescription[]): Promise<readonly TypeDescription[]>;

  /**
   * Committed cursors of all shards.
   *
   * @param isOnlyChecked throws `ServerUnchecked` too. For a caller that promises that the region has no later events
   */
  cursors(isOnlyChecked?: boolean): Promise<ReadonlyMap<number, readonly RegionCursorRow[]>>;
  unapplied(query: {
    readonly shard?: number;
    readonly entity?: EntityRef;
    /** Leaves out pending events. Not with `entity`. */
    readonly isQuarantined?: true;
    readonly limit: number;
  }): Promise<readonly (UnappliedRow & { readonly shard: number })[]>;
  /** The unapplied events of a type that the cursors cover, ordered by shard, actor and sequence number. */
  unappliedOfType(
    type: string,
    within: SessionCursors,
    limit: number,
  ): Promise<readonly (UnappliedRow & { readonly shard: number })[]>;
  /**
   * Entities of a type in id order, after the id `after`. Ends at `limit` entities, or when their states have `bytesMax` bytes, but
   * returns at least one.
   */
  listEntities(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax?: number,
    withDeleted?: boolean,
  ): Promise<readonly ListedRow[]>;
  /** As `listEntities`, but only the states, and also those of entities that do not exist, such as deleted ones. */
  listStates(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax?: number,
  ): Promise<readonly StateRow[]>;
  /**
   * Discarded events of the whole region or of the given commands, ordered by shard, actor and
   * sequence number.
   */
  discarded(query: {
    readonly mutationIds?: readonly string[];
    readonly limit: number;
  }): Promise<readonly (DiscardedRow & { readonly shard: number })[]>;

  /** May lag behind: an offset that is too low only causes events to be published twice. */
  savePublishedOffsets(
    marks: readonly { readonly shard: number; readonly cluster: string; readonly seq: number }[],
  ): Promise<void>;

  /**
   * Deletes mutation records created at or before the horizon whose events are stable, and raises the stored
   * horizon. Deletes none while a start of the server is not checked. Returns the number of deleted records.
   */
  dropMutations(horizonMillis: number, stable: ReadonlyMap<number, VersionVector>): Promise<number>;
  /** Records of commands created at or before this time may have been deleted. Milliseconds since 1970. */
  mutationHorizonMillis(): Promise<number>;
  /**
   * Per region, the latest creation time of a mutation record whose id names the region: `-Infinity` if there
   * is none, `Infinity` if unknown. Includes everything committed before the call.
   */
  newestMutationMillis(regions: readonly string[]): Promise<ReadonlyMap<string, number>>;

  /** Stores a large row and removes it again: the disk may be full although reads and leases work. @throws LogUnavailable */
  checkWritable(): Promise<void>;

  /** Wall clock of the database, read after the call started. Milliseconds since 1970. */
  nowMillis(): Promise<number>;
}
