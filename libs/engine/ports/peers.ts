import type { Actor } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EventRange } from './stores/event-store.js';

/** Committed state of one shard, as its owner reports it (PROTOCOL §6). */
export interface ShardHeartbeat {
  readonly shard: number;
  readonly stored: VersionVector;
  readonly applied: VersionVector;
  /** Sequence number of the last event that the sender's region created. */
  readonly lastSeq: number;
  /**
   * The database of the sender has not joined yet: it may be missing what the region had reported before
   * (PROTOCOL §9).
   */
  readonly isJoining?: boolean;
  /** The sender has created no event in the shard since its Postgres started (PROTOCOL §9). */
  readonly mayHaveLostEvents?: boolean;
}

export interface FetchedRange extends EventRange {
  /** The caller compares the events with its own, and does not store them. */
  readonly isComparison?: boolean;
}

/**
 * The number of lease renewals of a database, signed by its region. Other regions use it to recognize a
 * restored database.
 */
export interface SignedRenewals {
  readonly actor: Actor;
  readonly count: number;
  /** The signature, as base64url. */
  readonly signature: string;
}

/**
 * The last heartbeat received from one process of another region. Its sender uses it to measure staleness and
 * round-trip time.
 */
export interface Echo {
  readonly region: string;
  readonly process: string;
  readonly number: number;
  /** Time from the heartbeat's arrival to this echo, by the clock of the process that echoes it. */
  readonly delayMillis: number;
}

/**
 * The version of the protocol that a build of Atoll has, and the oldest one that it works with
 * (PROTOCOL §12).
 */
export interface ProtocolRange {
  readonly version: number;
  readonly oldest: number;
}

export interface Heartbeat {
  readonly region: string;
  readonly actor: Actor;
  readonly process: string;
  /** Increments per sending process. */
  readonly number: number;
  /** Heartbeats that the sender received before it read the state in `shards`. */
  readonly echoes: readonly Echo[];
  readonly shards: readonly ShardHeartbeat[];
  /**
   * The sender's wall clock, read after the echoed heartbeats had arrived. Absent if the sender does not
   * trust its clock.
   */
  readonly wallMillis?: number;
  /** Absent before the first renewal. */
  readonly renewals?: SignedRenewals;
  /** Absent in the response to a cursor request, which a process relays as a heartbeat. */
  readonly protocol?: ProtocolRange;
  /** Why the sender cannot publish to the Kafka cluster of the receiver, for operators. */
  readonly publishFailure?: string;
}

export const publishFailureLengthMax = 500;

/**
 * Confirms to an event's origin that this region has committed all events of `actor` up to `stored`. Sent
 * directly after the commit.
 */
export interface Ack {
  readonly shard: number;
  /** An actor of the region that receives the ack. */
  readonly actor: Actor;
  readonly stored: number;
}

/** The region or process cannot be reached at the moment. */
export class PeerUnavailable extends Error {
  override readonly name = 'PeerUnavailable';
}

/** Consecutive events of one stream, with the proof that its region created them. */
export interface ProvenEvents {
  /** Encoded events in order. */
  readonly events: readonly Uint8Array[];
  /**
   * Proves the origin of the last event, and so of all before it, see `OriginProofs`. Empty without events.
   */
  readonly proof: Uint8Array;
  /** True if there are no events because the region stores them without a proof. */
  readonly isUnproven?: boolean;
}

/**
 * How a request reaches the processes of a region if any of them can answer it. The first successful response
 * wins.
 *
 * - `in-turn`: the next process is called when one fails. Each has the whole time limit.
 * - `at-once`: all are called together, so one that hangs causes no delay.
 */
export type Failover = 'in-turn' | 'at-once';

/** Notifications wait for the network in separate buffers, so a burst of acks cannot displace a heartbeat. */
export type NotificationBuffer = 'heartbeats' | 'acks' | 'consensus';

/**
 * Other regions, over authenticated gRPC. Stored events can name a region that is not configured any more:
 * calls to it fail with `PeerUnavailable`, and what is sent to it is dropped.
 *
 * An address may be a load balancer: each call can reach another process, and what is sent reaches only one
 * of them. The adapters do not read payloads: `protocol/messages.ts` declares and encodes them.
 */
export interface Peers {
  /** All other regions. */
  readonly regions: readonly string[];
  /**
   * Why the last `request` without `failover` to a region failed, for operators; `undefined` if it succeeded.
   */
  failureOf?(region: string): string | undefined;
  /**
   * Events from any process of that region; empty if it stores none of them, or cannot prove their origin.
   *
   * @throws PeerUnavailable
   */
  fetch(region: string, range: FetchedRange): Promise<ProvenEvents>;
  /**
   * Sends a request to a region. Without `failover`, its processes are called one after the other, and share
   * `millisMax`.
   *
   * @throws PeerUnavailable if no handler returns a response in time. The outcome is unknown
   */
  request(region: string, payload: Uint8Array, millisMax: number, failover?: Failover): Promise<Uint8Array>;
  /**
   * Sends a message without a response to every address of a region. Each buffer keeps its order. The message
   * is dropped if the region cannot be reached or the buffer is full.
   */
  notify(region: string, payload: Uint8Array, buffer: NotificationBuffer): void;
}

/** Other processes of the same region. */
export interface LocalProcesses {
  /**
   * Sends a request, such as a command for the owner of its shard. The payload is encoded by
   * `protocol/messages.ts`. Requests of the same moment begin in their order, and none waits for another.
   *
   * @throws PeerUnavailable if the outcome is unknown
   * @throws OperatingError of the handler; overloaded or too_large if the request was not sent
   */
  forward(address: string, payload: Uint8Array): Promise<Uint8Array>;
  /** The same without a response. Dropped if the process cannot be reached or its buffer is full. */
  relay(address: string, payload: Uint8Array): void;
}
