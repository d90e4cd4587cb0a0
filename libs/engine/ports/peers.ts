import type { Actor, Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { ErrorCode } from '@atoll/core/errors.js';
import type { EntityRef, FieldKey } from '@atoll/core/events/event.js';
import type { EscrowSide } from '@atoll/core/crdt/escrow/counter-change.js';
import type { EventRange } from './stores/event-store.js';

/** Committed state of one shard, as its owner reports it (PROTOCOL §6). */
export interface ShardHeartbeat {
  readonly shard: number;
  readonly stored: VersionVector;
  readonly applied: VersionVector;
  /** Sequence number of the last event that the sender's region created. */
  readonly lastSeq: number;
  /** The database of the sender has not joined yet: it may be missing what the region had reported before (PROTOCOL §9). */
  readonly isJoining?: boolean;
  /** The sender has created no event in the shard since its Postgres started (PROTOCOL §9). */
  readonly mayHaveLostEvents?: boolean;
}

export interface FetchedRange extends EventRange {
  /** The caller compares the events with its own, and does not store them. */
  readonly isComparison?: boolean;
}

/** How often a database has renewed its leases, signed by its region. */
export interface SignedRenewals {
  readonly actor: Actor;
  readonly count: number;
  /** As base64url. */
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

/** The version of the protocol that a build of Atoll has, and the oldest one that it works with (PROTOCOL §12). */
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
  /** Absent: version 1. */
  readonly protocol?: ProtocolRange;
  /** Why the sender cannot publish to the Kafka cluster of the receiver, for operators. */
  readonly publishFailure?: string;
}

export const publishFailureLengthMax = 500;

/** What a region stores of a shard, read after the request arrived (PROTOCOL §1). */
export interface ShardCursors {
  /** The region's own actor, and the sequence number of the last event that it created in the shard. */
  readonly actor: Actor;
  readonly lastSeq: number;
  readonly stored: VersionVector;
  readonly applied: VersionVector;
  /** Upper bound on the age of a read of the shard in that region, in whole milliseconds; `null` if unknown. */
  readonly stalenessMillis: number | null;
}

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
/** A region requests escrow for a bounded counter from another region. A retried request transfers nothing twice. */
export interface EscrowRequest {
  readonly entity: EntityRef;
  readonly fieldKey: FieldKey;
  readonly side: EscrowSide;
  /** Actor of the requesting region. */
  readonly to: Actor;
  /** Units that the requester needs for waiting commands; 0 in a request for a share. */
  readonly need: number;
  /** Units that the requester would like to have. Beyond `need`, the other region keeps half of its escrow. */
  readonly want: number;
  /** Identifies the transfer. Its prefix names the region that receives the request. */
  readonly mutationId: string;
}

/** The event that made the transfer, or the reason for a rejection. */
export type EscrowResponse =
  { readonly kind: 'granted'; readonly dot: Dot } | { readonly kind: 'rejected'; readonly reason: ErrorCode };

/** The region or process cannot be reached at the moment. */
export class PeerUnavailable extends Error {
  override readonly name = 'PeerUnavailable';
}

/** Consecutive events of one stream, with the proof that its region created them. */
export interface ProvenEvents {
  /** Encoded events in order. */
  readonly events: readonly Uint8Array[];
  /** Proves the origin of the last event, and so of all before it, see `OriginProofs`. Empty without events. */
  readonly proof: Uint8Array;
}

/**
 * Other regions, over authenticated gRPC. Stored events can name a region that is not configured any more: calls to it fail
 * with `PeerUnavailable`, and what is sent to it is dropped.
 *
 * An address may be a load balancer: each call can reach another process, and what is sent reaches only one of them.
 */
export interface Peers extends ConsensusPeers {
  /** All other regions. */
  readonly regions: readonly string[];
  /** Why the last `request` to a region failed, for operators; `undefined` if it succeeded. */
  failureOf?(region: string): string | undefined;
  /**
   * Events from any process of that region; empty if it stores none of them, or cannot prove their origin.
   *
   * @throws PeerUnavailable
   */
  fetch(region: string, range: FetchedRange): Promise<ProvenEvents>;
  /**
   * Sends the request to any process of that region. After an error it is unknown whether the transfer was
   * made; retry the same request.
   *
   * @throws PeerUnavailable
   */
  requestEscrow(region: string, request: EscrowRequest): Promise<EscrowResponse>;
  /** Sends without confirmation. Dropped if the peer cannot be reached or its buffer is full. */
  sendHeartbeat(region: string, heartbeat: Heartbeat): void;
  /** Registers the handler of heartbeats that arrive at this process from other regions. */
  onHeartbeat(handler: (heartbeat: Heartbeat) => void): void;
  /**
   * Cursors of a shard, read after the request arrived. The first process of that region to respond wins.
   *
   * @throws PeerUnavailable, at the latest after `millisMax`
   */
  cursors(region: string, shard: number, millisMax: number): Promise<ShardCursors>;
  /**
   * Sends to every address of a region, without confirmation. Dropped if it cannot be reached or its buffer
   * is full.
   */
  sendAck(region: string, ack: Ack): void;
  /** Registers the handler of acks. `region` is the authenticated sender. */
  onAck(handler: (region: string, ack: Ack) => void): void;
}

/** Messages of the consensus protocol of strong shards. Payloads are encoded by `protocol/messages.ts`. */
interface ConsensusPeers {
  /**
   * Sends a request to the processes of a region, one after the other until one responds.
   *
   * @throws PeerUnavailable, at the latest after `millisMax`
   */
  request(region: string, payload: Uint8Array, millisMax: number): Promise<Uint8Array>;
  /**
   * Sends a notification to every address of a region, in order. Dropped if it cannot be reached or its
   * buffer is full.
   */
  notify(region: string, payload: Uint8Array): void;
  /** Registers the handler of notifications. `region` is the authenticated sender. */
  onNotification(handler: (region: string, payload: Uint8Array) => void): void;
}

/** Other processes of the same region. */
export interface LocalProcesses {
  /**
   * Sends a request, such as a command for the owner of its shard. The payload is encoded by `protocol/messages.ts`. Requests of
   * the same moment begin in their order, and none waits for another.
   *
   * @throws PeerUnavailable if the outcome is unknown
   * @throws OperatingError of the handler; overloaded or too_large if the request was not sent
   */
  forward(address: string, payload: Uint8Array): Promise<Uint8Array>;
  /** The same without a response. Dropped if the process cannot be reached or its buffer is full. */
  relay(address: string, payload: Uint8Array): void;
  /** Passes on a heartbeat of another region, without confirmation. */
  relayHeartbeat(address: string, heartbeat: Heartbeat): void;
}
