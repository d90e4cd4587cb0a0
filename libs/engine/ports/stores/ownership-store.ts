import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';

/**
 * Expected state of a shard's owner row. Every transaction on the shard compares it first and fails if
 * another process has taken the shard over (PROTOCOL §1).
 */
export interface Fence {
  /** A counter that grows with every change of the owner. */
  readonly ownerEpoch: number;
  /** A counter that grows with every committed batch. */
  readonly batch: number;
  /** Sequence number of the last event that this region created in the shard. */
  readonly lastSeq: number;
}

/**
 * A claim to own a shard. A write that carries it has no effect if the shard has another owner. Retention,
 * compaction and erasures also write nothing while a start of the database server is not checked. Any start
 * could be a restore from a backup, so the region first checks that no commits were lost.
 */
export interface OwnedShard {
  readonly shard: number;
  readonly ownerEpoch: number;
}

export interface ShardOwner {
  readonly shard: number;
  /** Process id; '' if the shard never had an owner. */
  readonly owner: string;
  /** gRPC address for other processes of the region. */
  readonly address: string;
  readonly ownerEpoch: number;
  /** See `Fence`. */
  readonly batch: number;
  readonly leaseRemainingMillis: number;
  /** Which databases of the regions have joined the shard, were replaced or were removed. */
  readonly actors: ShardActors;
}

export interface ProcessRow {
  readonly id: string;
  readonly address: string;
  /** See `RegionProcessConfig`. */
  readonly clientAddress?: string | undefined;
  /** The time since the process last renewed its lease. */
  readonly ageMillis: number;
}

export interface Renewal {
  readonly renewals: number;
  /** An opaque value that differs after each start of the database server. */
  readonly serverStart: string;
  readonly isServerChecked: boolean;
  /** See `StoredProtocol.inUse`. */
  readonly protocolInUse: number;
}

/**
 * The processes of the region, and their leases on shards (PROTOCOL §1).
 *
 * One process at a time writes to a shard. Its lease says when another process may take over. A paused
 * process may not notice that its lease has ended, so safety comes from `ownerEpoch`, a fencing token that
 * the database compares.
 */
export interface OwnershipStore {
  /**
   * Takes a shard whose lease has expired by the database's clock, or that this process owns already.
   * Increments `ownerEpoch`. After a start of the server, all shards are held until `RegionDatabase.confirm`.
   * For a process below the protocol version in use, they are always held.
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
  /**
   * Registers the process, and extends its lease. `shards` are all that it serves. Returns those that have
   * another owner.
   */
  renew(
    process: Omit<ProcessRow, 'ageMillis'>,
    shards: readonly OwnedShard[],
    leaseMillis: number,
  ): Promise<readonly number[]>;
  /**
   * Adds one to the number of lease renewals of this database. Other regions remember it, so that they
   * recognize a database that was restored (PROTOCOL §9).
   *
   * @returns `undefined` if the region uses another database now, or a later protocol version than this
   *   process has. `isServerChecked` is false after a start of the database server, until it is certain that
   *   no commits were lost. The number does not grow then: it would hide the loss
   */
  countRenewal(): Promise<Renewal | undefined>;
  /**
   * Ends the leases of shards at once, so that other processes can take them over.
   *
   * @param stoppedProcess the id of the calling process, if it stops. `processes` does not list it any more
   */
  release(shards: readonly OwnedShard[], stoppedProcess?: string): Promise<void>;
  /** Returns those of the shards that this process still owns at the given epoch. */
  stillOwned(shards: readonly OwnedShard[]): Promise<readonly number[]>;
  owners(): Promise<readonly ShardOwner[]>;
  processes(): Promise<readonly ProcessRow[]>;
  /**
   * Stores which databases take part in a shard.
   *
   * @returns `false` if this process does not own it at this epoch
   */
  saveActors(shard: number, ownerEpoch: number, actors: ShardActors): Promise<boolean>;
  /**
   * Whether an operator has drained the escrow of this region. It then requests no shares of bounded
   * counters.
   */
  isDrained(): Promise<boolean>;
  setDrained(isDrained: boolean): Promise<void>;
}
