import type { Dot } from '@atoll/core/clocks/dot.js';
import type { ClockCheck } from '@atoll/core/clocks/clock-check.js';
import type { HybridTimestamp } from '@atoll/core/clocks/hybrid-timestamp.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { Acks } from '@atoll/core/sessions/acks.js';
import type { Level } from '@atoll/core/sessions/level.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import type { EntityRef, Event, Place } from '@atoll/core/events/event.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import type { KeyRange } from '@atoll/core/entity/index-definition.js';
import type { RegionStanding } from '@atoll/core/lifecycle/region-state.js';
import type { Epoch } from '@atoll/core/consensus/epoch.js';
import type { FormerVoter, VoterChange, Membership } from '@atoll/core/consensus/membership.js';
import type { Consistency } from '@atoll/core/consensus/type-moves.js';
import type { ConflictPage, ConflictQuery, FieldConflicts } from './conflicts.js';
import type { ArrivalPage, DiscardedRow, ShardOwner, UnappliedRow } from './event-log.js';
import type {
  RepairRequest,
  RepairResult,
  VerificationRequest,
  VerificationResults,
  VerificationStep,
} from './verification.js';
import type { DeploymentProblem } from './deployment-problems.js';
import type { IndexProgress } from './entity-indexes.js';
import type { ChangedPage, ChangedQuery, Moment } from './point-in-time.js';
import type { ErasureRow } from './retention-log.js';
import type { UnfinishedOperation } from './unfinished-operation.js';

/** `{ field, op, … }` as the client sent it. The API server has checked its size, not its meaning. */
export interface FieldOperation {
  readonly field: string;
  readonly op: string;
  readonly [argument: string]: Json;
}

/** The command fails unless the entity's `seen` equals one of these versions, the entity exists, or it does not exist. */
export type Precondition = readonly VersionVector[] | 'exists' | 'absent';

/** A change of one entity. */
export interface CommandPart {
  readonly entity: EntityRef;
  /** `erase`: a delete that also takes the effect from concurrent changes, and ends the history (PROTOCOL §17). */
  readonly kind: 'update' | 'delete' | 'erase';
  readonly operations: readonly FieldOperation[];
  /**
   * The version that the client had read, from an ETag. A write to a multi-value field replaces only siblings
   * within it.
   */
  readonly observed?: VersionVector;
  readonly ifMatch?: Precondition;
}

/** An atomic change of one entity, or of several strong entities with the same partition key. */
export interface Command extends CommandPart {
  /** Changes of further entities; all of them are made or none (PROTOCOL §8). */
  readonly also?: readonly CommandPart[];
  /** Makes a retry safe: a command with the same id is executed once. Absent: the service creates one. */
  readonly mutationId?: string;
  /** Session token as the client sent it. */
  readonly session?: string;
  /**
   * Every region applies the event only after the events that the session token covers (PROTOCOL §3). Absent:
   * only the client's own session is kept consistent.
   */
  readonly consistency?: 'causal';
  /** W3C `traceparent` of the request. */
  readonly trace?: string;
  /** Name of the access token that the request was sent with; its events carry it. Absent: the region itself sends the command. */
  readonly caller?: string;
  /** Why the client makes the change; its events carry it. */
  readonly note?: string;
}

export interface CallOptions {
  /** How long the caller waits, from now. */
  readonly maxWaitMillis: number;
}

export interface WriteOptions extends CallOptions {
  /**
   * Number of other regions that must store the write before the call returns. Absent: none, or a majority
   * for a strong type.
   */
  readonly acks?: Acks | undefined;
}

/** Result of a write for one entity. */
export interface PartOutcome {
  readonly dot: Dot;
  /** The version of the entity after the write. */
  readonly seen: VersionVector;
  /** False if the entity had the same values before. */
  readonly changed: boolean;
}

export interface WriteOutcome extends PartOutcome {
  readonly mutationId: string;
  readonly shard: number;
  /** The version covers concurrent values that the client has not read. */
  readonly hasUnread?: boolean;
  /** Results for `Command.also`, in the same order. */
  readonly also?: readonly PartOutcome[];
  /** Epoch of the leader that decided the write. Strong types only. */
  readonly epoch?: Epoch;
  /** Everything that a client which knows of this write depends on. */
  readonly after: SessionCursors;
  /** Session token that covers `after`. */
  readonly session: string;
  /** True if the command had been executed before; the result is that of the first execution. */
  readonly replayed: boolean;
  /**
   * Regions other than the origin that are known to store the write durably. Complete only up to the number
   * that `acks` asked for.
   */
  readonly confirmed: readonly string[];
}

/** The write is stored, as `outcome` says, but fewer regions than requested have confirmed it in time. */
export class AcksIncomplete extends OperatingError {
  constructor(
    readonly outcome: WriteOutcome,
    /** Regions without a confirmation. They receive the write later, unless the origin is lost first. */
    readonly unconfirmed: readonly string[],
  ) {
    const regions = unconfirmed.join(', ');
    super('acks_incomplete', `the write is stored, but ${regions} did not confirm it in time`);
  }
}

/**
 * A bounded read that this region cannot answer: its data is too old, and the wait was not allowed or not
 * long enough.
 */
export class TooStale extends OperatingError {
  constructor(
    code: 'too_stale' | 'read_redirected',
    detail: string,
    readonly freshness: {
      /** Upper bound on the age of the data here; `null` if unknown. */
      readonly stalenessMillis: number | null;
      /** Regions that have just reported that they are fresh enough. */
      readonly regions: readonly string[];
    },
  ) {
    super(code, detail);
  }
}

export interface EntityPage {
  readonly outcomes: readonly ReadOutcome[];
  /** False if there may be more entities. */
  readonly isLast: boolean;
}

/** A query as the client sent it. The API server has checked its form, not its meaning. */
export interface EntityQuery {
  /** Name of the index. */
  readonly index: string;
  readonly where?: JsonObject | undefined;
  readonly range?: KeyRange | undefined;
  /** Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  readonly limit: number;
  /** The page ends when it takes about so many bytes, but has at least one entity. */
  readonly bytesMax?: number | undefined;
  /** Also counts the entities of all pages, up to this number. */
  readonly countMax?: number | undefined;
}

export interface QueryOutcome {
  readonly outcomes: readonly ReadOutcome[];
  /** `undefined` after the last page. */
  readonly next: string | undefined;
  /** `undefined` without `countMax`. */
  readonly count: number | undefined;
  /** Covers the session of the request, and every event that was applied when the page was read. */
  readonly session: string;
  /** Upper bound on the age of anything that the page is missing, in whole milliseconds; `null` if unknown. */
  readonly stalenessMillis: number | null;
}

/** An index that the process declares. */
export interface IndexStatus extends IndexProgress {
  readonly type: string;
  readonly name: string;
}

export interface ReadOutcome {
  readonly entity: EntityRef;
  /** `undefined` if the entity was never written or is deleted. */
  readonly value: JsonObject | undefined;
  readonly seen: VersionVector;
  /** The states of the fields that have changes. Absent for strong reads and point-in-time reads. */
  readonly fields?: ReadonlyMap<string, unknown>;
  /** The last erasure of each actor. Absent if there is none, and for strong reads and point-in-time reads. */
  readonly erasures?: VersionVector | undefined;
  /** What the client knows after this read. */
  readonly after: SessionCursors;
  /** Session token that covers `after`. */
  readonly session: string;
  /**
   * The first places of the open conflicts that a user decides, from the same state as `value`: of fields that keep concurrent
   * values, and between a delete and an update that brought the entity back.
   */
  readonly conflicts: readonly Place[];
  /** True if an event of the entity is quarantined, so that `value` does not have it. */
  readonly quarantined: boolean;
  /** Upper bound on the age of anything that the value is missing, in whole milliseconds; `null` if unknown. */
  readonly stalenessMillis: number | null;
  /** Epoch of the leader that answered. Strong reads only. */
  readonly epoch?: Epoch;
  /** Results with the same object are of one moment if they share their partition key. */
  readonly snapshot?: object | undefined;
}

export interface ReadOptions extends CallOptions {
  readonly session?: string;
  /** Absent: `session` if a session is given, else `eventual`. */
  readonly level?: Level;
}

export interface HistoryEntry {
  /** Place in the order of arrival in this region. */
  readonly arrival: number;
  readonly event: Event;
  readonly hash: string;
  readonly bytes: number;
  /** How this region treated the event. */
  readonly state: 'applied' | 'pending' | 'quarantined' | 'duplicate' | 'discarded' | 'erased';
  /** Why it is quarantined. */
  readonly reason?: string;
  /** True if a concurrent delete or removal took the effect from the event, or from one of its changes. */
  readonly lost: boolean;
}

export type WriteState =
  | 'stored'
  | 'pending'
  | 'quarantined'
  | 'applied'
  | 'superseded'
  | 'duplicate'
  | 'discarded'
  | 'erased'
  | 'converged';

export interface WriteStatus {
  readonly mutationId: string;
  readonly state: WriteState;
  readonly attempts: readonly { readonly dot: string; readonly region: string; readonly state: WriteState }[];
  readonly entity: EntityRef;
  /** The note of the command, if it had one. */
  readonly note?: string;
}

export interface ErasureStatus extends ErasureRow {
  /** Whether a present key of the event's region has signed it. */
  readonly isSigned: boolean;
}

export interface RunningFeed {
  stop(): void;
  /** Resolves with the position from which the feed delivers, before the first notification; rejects if the feed cannot start. */
  readonly started: Promise<string>;
  /** Rejects if the feed ends with an error. */
  readonly ended: Promise<void>;
}

export interface ChangeNotification {
  /** A feed that resumes from here, in any region, continues after this notification. */
  readonly position: string;
  readonly entity: EntityRef;
  /** `undefined` after a delete. */
  readonly value: JsonObject | undefined;
  readonly seen: VersionVector;
  /** Names of the fields that the event changed, sorted; empty for a delete. `value` may also contain later changes. */
  readonly changedFields: readonly string[];
  readonly cause: 'local' | 'remote' | 'deleted';
  /** True if the event is an erasure. */
  readonly isErasure: boolean;
  readonly dot: string;
  readonly time: HybridTimestamp;
}

export interface BarrierState {
  readonly reached: boolean;
  /** Dots of the barrier that are not applied here yet: at most one per shard and actor. */
  readonly missing: readonly string[];
  /** Events of the barrier that are stored here and need an operator. Nothing waits for them. */
  readonly quarantined: readonly string[];
}

/** A count is `null` while it is unknown. */
export interface LinkStatus {
  readonly region: string;
  /** Whether an operator has removed the other region in a shard, which then ignores its heartbeats. */
  readonly removed: boolean;
  readonly lastHeartbeatMillisAgo: number | null;
  /** Why the last call to the other region failed; `null` if it succeeded. */
  readonly failure: string | null;
  /** Streams of the other region, one per shard, of which nothing more is stored here until an operator acts. */
  readonly blockedStreams: number;
  /** Events that the other region stores and this region has not committed. Unknown without recent heartbeats about each shard. */
  readonly behindHere: number | null;
  /** Events of this region that the other one has not confirmed. Unknown before its first heartbeat about each shard. */
  readonly behindThere: number | null;
  /** Events that the Kafka cluster of the other region has not acknowledged yet. */
  readonly publishBacklog: number | null;
  /** Types and fields that the two regions declare differently, as `cart` or `cart.note`. */
  readonly incompatibleTypes: readonly string[];
  /** Names the protocol versions of both regions, if they do not work together. */
  readonly incompatibleVersion: string | null;
}

/** A stream of another region of which nothing more is stored until an operator acts (INV-8). */
export interface StoppedStream {
  /** The first event that was not stored. */
  readonly dot: Dot;
  /**
   * `fork`: the origin signed two different events for one dot. `rejected`: the database rejects the event, or a bug keeps it
   * from being applied. `unreadable`: not even the place of the event in its stream can be read.
   */
  readonly reason: 'fork' | 'rejected' | 'unreadable';
}

/** A difference between the histories of the regions that stops no stream (PROTOCOL §9). */
export type Fork = { readonly shard: number; readonly dot: Dot } &
  /** `region` stores another event under this dot. */
  (
    | { readonly kind: 'other-event'; readonly region: string }
    /** This region has applied a strong event that the decided log excludes. */
    | { readonly kind: 'applied-discarded' }
    /** The epoch of this term start has a second one. */
    | { readonly kind: 'two-leaders' }
  );

/** What an operator states with `atoll region join`. */
export interface JoinStatement {
  /** The database has all commits that it ever had. A region that waits for evidence of that continues under its actor. */
  readonly notRestored?: boolean | undefined;
}

/** What is missing in a region that has to join with its database (PROTOCOL §9). */
export interface JoinReport {
  /**
   * `stopped`: it waits for an operator, or for evidence. `removed`: it runs, but another region has removed it. `joining`: it fetches what it is missing,
   * or is about to. `joined`: it needs nothing.
   */
  readonly state: 'stopped' | 'removed' | 'joining' | 'joined';
  /** Whether the request has changed anything. */
  readonly isApplied: boolean;
  readonly reason: string | null;
  /** Events of this region that others have and its database is missing, and the reverse. 0 unless the state was `stopped` or `removed`. */
  readonly missing: number;
  readonly onlyHere: number;
}

/** What a region knows about the removal of another region (PROTOCOL §9). */
export interface RemovalReport {
  /**
   * `running`: the region sends heartbeats, so it cannot be removed. `removing`: this region waits for the other regions. `removed`:
   * nothing waits for the removed region any more.
   */
  readonly state: 'running' | 'not_removed' | 'removing' | 'removed';
  /** Whether the request was more than a dry run. */
  readonly isApplied: boolean;
}

/** What only one process knows: its own state, and that of its shards. */
export interface ProcessReport {
  readonly process: string;
  readonly uptimeMillis: number;
  /** The shards whose lease it holds. */
  readonly owned: readonly number[];
  /** Why it stores no writes. */
  readonly problem: string | null;
  /** True while the local Kafka cluster cannot be read; `null` while the process does not replicate, or has just started. */
  readonly isolated: boolean | null;
  /**
   * Comparison of this process's wall clock with those of Postgres and the peers. While it is not trusted,
   * the process accepts no writes.
   */
  readonly clock: ClockCheck;
  readonly pending: number;
  readonly quarantined: number;
  /** Streams of other regions, in shards of this process, of which nothing more is stored (INV-8). */
  readonly stoppedStreams: readonly (StoppedStream & { readonly shard: number })[];
  /** Of the last search. */
  readonly forks: readonly Fork[];
  readonly problems: readonly DeploymentProblem[];
  readonly links: readonly LinkStatus[];
}

/** What a process knows without asking another process. */
export interface LocalStatus extends ProcessReport {
  readonly region: string;
  readonly actor: string;
  readonly shards: number;
  readonly indexes: readonly IndexStatus[];
  /** Per shard and actor, the sequence numbers up to which events are stored and applied. */
  readonly cursors: ReadonlyMap<
    number,
    ReadonlyMap<string, { readonly stored: number; readonly applied: number }>
  >;
}

/** A process of the region, as another process sees it. */
export interface ProcessStatus extends Pick<ProcessReport, 'owned' | 'problem'> {
  readonly id: string;
  readonly address: string;
  /** `silent`: it renews its leases, and does not respond. `lost`: it has ended without a stop, and none has started since. */
  readonly state: 'running' | 'silent' | 'lost';
}

/** Of all processes of the region. Only `process`, `uptimeMillis`, `owned` and `problem` are of the one that reads it. */
export interface RegionStatus extends Omit<LocalStatus, 'pending' | 'quarantined'> {
  /** Shards whose owner has responded. Unless these are all, the counts of events are `null`. */
  readonly servedShards: number;
  /** `null` while the region does not replicate, or its database does not respond. */
  readonly processes: readonly ProcessStatus[] | null;
  readonly pending: number | null;
  readonly quarantined: number | null;
}

export interface ServiceStatus extends RegionStatus {
  readonly operations: readonly UnfinishedOperation[];
}

/** The consensus state of a strong shard, as its owner in a region knows it. */
export interface ShardStatus {
  readonly promised: Epoch;
  /** The latest epoch whose term start is decided. */
  readonly decided: Epoch;
  readonly leader: string | undefined;
}

/** Voters of strong shards, and the state of each shard, as far as this region knows. */
export interface VoterStatus {
  readonly membership: Membership;
  readonly former: readonly FormerVoter[];
  /** A shard is absent if its owner did not respond. */
  readonly shards: readonly (ShardStatus & { readonly shard: number })[];
}

/** An operator's request to change how a type is replicated. */
export interface TypeMove {
  readonly type: string;
  readonly to: Consistency;
  /** Cancels the move to `to` that is in progress. If that move has completed, the type is moved back. */
  readonly isAbort: boolean;
  readonly dryRun: boolean;
}

/** How a type is replicated in one shard, as reported by the shard's owner in this region. */
export interface ShardMode {
  readonly shard: number;
  /** `closing`: moving to strong. `unknown`: the owner does not respond. */
  readonly mode: Consistency | 'closing' | 'unknown';
  /** Number of moves and aborts of this type so far. */
  readonly phase: number;
  /** Regions that have ended eventual writes in this phase, during a move to strong. */
  readonly closed: readonly string[];
  /** Why the move could not start in time. */
  readonly failure?: ErrorCode;
}

/** How a type is declared, and how each shard replicates it now. */
export interface TypeModes {
  readonly type: string;
  readonly declared: Consistency;
  readonly shards: readonly ShardMode[];
}

export interface TypeMoveResult {
  readonly type: string;
  /** The mode that all shards are moving to. */
  readonly goal: Consistency;
  /** False after a dry run. */
  readonly isApplied: boolean;
  /** True if all shards are known to have reached the goal. */
  readonly isDone: boolean;
  readonly shards: readonly ShardMode[];
}

export interface MembershipChangeResult {
  readonly before: Membership;
  /** Equal to `before` if nothing had to change. */
  readonly after: Membership;
  readonly isApplied: boolean;
}

/** Escrow that a region holds in all bounded counters of one entity. */
export interface EscrowHolding {
  readonly entity: EntityRef;
  /** A database of the region that has events or transfers of the counter. */
  readonly actor: string;
  readonly region: string;
  /** Units that it may subtract. */
  readonly spend: number;
  /** Units that it may add below the maximum. */
  readonly increment: number;
}

/** Result of draining or revoking escrow. */
export interface EscrowOperationResult {
  /** False after a dry run. */
  readonly isExecuted: boolean;
  /** Number of entities with escrow to move. One request handles the first of them; repeat it until this is 0. */
  readonly found: number;
  readonly counters: readonly (EscrowHolding & {
    /** True if the transfer had completed when the call returned. */
    readonly done: boolean;
  })[];
}

export interface ProcessRoute {
  readonly id: string;
  /** `host:port` of its HTTP server. */
  readonly address: string;
  readonly shards: readonly number[];
}

/**
 * One process of a region, as the HTTP and gRPC servers and the simulation use it. Expected failures are
 * thrown as `OperatingError`, with a code from the error catalogue.
 */
export interface RegionService {
  start(): Promise<void>;
  /** Finishes commits in progress, releases the shards and stops all loops. */
  stop(): Promise<void>;
  /** Compares this database with those of the regions that respond, and with the decided strong logs. */
  forks(): Promise<readonly Fork[]>;
  /** The state of the region in this process, and what it waits for. */
  standing(): RegionStanding;
  /** Why the process cannot serve clients: the region is in another state than `serving`, the database stores nothing, the clock is wrong, or a shard has no owner. */
  whyNotReady(): Promise<OperatingError | undefined>;

  /** Executes a command. @throws AcksIncomplete if the write is stored but not confirmed in time */
  submit(command: Command, options: WriteOptions): Promise<WriteOutcome>;
  read(entity: EntityRef, options: ReadOptions): Promise<ReadOutcome>;
  /** Reads several entities in one session; an atomic change of several of them is visible completely or not at all. */
  readMany(entities: readonly EntityRef[], options: ReadOptions): Promise<readonly ReadOutcome[]>;
  /**
   * Entities of a type in id order, after the id `after`, read locally at level `eventual`. A page ends at `limit` entities, or when
   * it takes about `bytesMax` bytes, but has at least one.
   */
  list(
    type: string,
    after: string | undefined,
    page: { readonly limit: number; readonly bytesMax?: number; readonly withDeleted?: boolean },
  ): Promise<EntityPage>;
  /**
   * Waits until this region has applied the events of a type that a session token covers.
   *
   * @throws OperatingError not_caught_up, entity_quarantined
   */
  awaitSession(type: string, session: string, options: CallOptions): Promise<void>;
  /** Waits as a `query` of the type does at this level. @throws OperatingError as `query` */
  awaitLevel(type: string, options: ReadOptions): Promise<void>;
  /**
   * One page of an index, from one snapshot of the region's database.
   *
   * @throws OperatingError unknown_index, invalid_request, invalid_value, index_not_ready, level_not_available, and as `read`
   */
  query(type: string, query: EntityQuery, options: ReadOptions): Promise<QueryOutcome>;
  /**
   * An entity as it was. The session and the staleness are those of a read of its present value.
   *
   * @throws OperatingError as `read`; event_not_found; level_not_available for `strong`; deadline_exceeded and too_large for very
   *   long histories
   */
  readAt(entity: EntityRef, moment: Moment, options: ReadOptions): Promise<ReadOutcome>;
  /** Entities of a type that were changed or deleted in a period, from local data. */
  changedEntities(query: ChangedQuery, options: CallOptions): Promise<ChangedPage>;
  /** Stored events of an entity, the newest first. */
  history(entity: EntityRef, page: ArrivalPage): Promise<readonly HistoryEntry[]>;
  /** Up to this time, `history` may be missing events that were compacted or erased. `undefined` if it has all. */
  compactedUntilMillis(entity: EntityRef): Promise<number | undefined>;
  /** The erasures of an entity that this region has applied. */
  erasures(entity: EntityRef): Promise<readonly ErasureStatus[]>;
  /**
   * One page of the open or past conflicts, from local data.
   *
   * @throws OperatingError unknown_type; invalid_request for another `after` than a `next`; internal if the query names a damaged entity
   */
  conflicts(query: ConflictQuery): Promise<ConflictPage>;
  /**
   * The fields with open conflicts, those with the most entities first.
   *
   * @param entitiesMax entities that are counted per type and decision
   */
  conflictSummary(entitiesMax: number): Promise<readonly FieldConflicts[]>;
  /**
   * The state of a command, for clients that lost the response; `undefined` for an unknown command.
   *
   * @param caller the access token that sent the command. Absent: any
   */
  writeStatus(mutationId: string, caller?: string): Promise<WriteStatus | undefined>;
  /** A token that covers everything stored in this region now. */
  barrier(): Promise<string>;
  /** Waits until this region has applied everything that the token covers, except for quarantined events. */
  awaitBarrier(token: string, options: CallOptions): Promise<BarrierState>;
  /**
   * Delivers change notifications after a position (absent: from now on) until `stop` is called. A slow consumer
   * does not delay others.
   */
  changes(
    query: { readonly type?: string; readonly id?: string; readonly after?: string },
    deliver: (notification: ChangeNotification) => Promise<void>,
  ): RunningFeed;
  /** One session token that covers all of the given ones. @throws OperatingError invalid_session */
  combineSessions(sessions: Iterable<string | SessionCursors>): string;
  /** Asks the other regions. One that has just become silent delays the result by half a second. */
  status(): Promise<ServiceStatus>;
  /** Asks the other processes of this region. One that does not respond delays the result by a second. */
  regionStatus(): Promise<RegionStatus>;
  /** Also sets the gauges that nothing else keeps current. */
  localStatus(): Promise<LocalStatus>;
  /** By shard of this process: upper bound on the age of anything that it has not applied, in milliseconds; `null` if unknown. */
  stalenessOfShards(): ReadonlyMap<number, number | null>;
  owners(): Promise<readonly ShardOwner[]>;
  /** This process, and the number of shards of its region. */
  readonly identity: { readonly processId: string; readonly shards: number };
  /**
   * The processes that clients can call directly; none if the region has only one. It is the same array until the owners are read
   * again, and a shard may have moved since.
   */
  routes(): readonly ProcessRoute[];
  /** Known leader and epoch of each strong shard that this process owns. */
  leaders(): ReadonlyMap<number, { readonly region: string; readonly epoch: Epoch }>;
  /**
   * Makes another region the leader of a shard. `force` does it without the consent of the current leader
   * (PROTOCOL §8).
   */
  handover(
    shard: number,
    to: string,
    force: boolean,
  ): Promise<{ readonly region: string; readonly epoch: Epoch }>;
  /** Voters of strong shards, and the state of each shard, as far as this region knows. */
  voters(): Promise<VoterStatus>;
  /** Adds or removes a voter of strong shards (PROTOCOL §8). */
  changeVoters(
    change: VoterChange,
    options: CallOptions & { readonly dryRun: boolean },
  ): Promise<MembershipChangeResult>;
  /** How each type is replicated in each shard, as far as this region knows. */
  typeModes(): Promise<readonly TypeModes[]>;
  /** Changes a type between strong and eventual while it is in use, or cancels such a move (PROTOCOL §8). */
  moveType(move: TypeMove, options: CallOptions): Promise<TypeMoveResult>;
  /** Lets this region continue without another region (PROTOCOL §9). */
  removeRegion(region: string, apply: boolean, waitMillis: number): Promise<RemovalReport>;
  /** Transfers all escrow of this region to another region, before this region is taken down. */
  drainEscrow(to: string, execute: boolean): Promise<EscrowOperationResult>;
  /**
   * Takes over the escrow of a region whose database is destroyed (PROTOCOL §8).
   *
   * @throws OperatingError precondition_failed unless that region is removed
   */
  revokeEscrow(from: string, execute: boolean): Promise<EscrowOperationResult>;
  /** The next step of a comparison of all regions (PROTOCOL §18). @throws OperatingError unknown_type, invalid_request */
  verify(request: VerificationRequest): Promise<VerificationStep>;
  verificationResults(): Promise<VerificationResults>;
  /** Repairs a finding in this region. @throws OperatingError invalid_request, unknown_type, owner_moved */
  repair(request: RepairRequest): Promise<RepairResult>;
  /** Strong events that a new leader excluded. They are kept for operators. */
  discarded(limit: number): Promise<readonly (DiscardedRow & { readonly shard: number })[]>;
  /** Quarantined events. */
  quarantine(limit: number): Promise<readonly (UnappliedRow & { readonly shard: number })[]>;
}
