import type {
  FetchedRange,
  Heartbeat,
  EscrowResponse,
  EscrowRequest,
  ProvenEvents,
  ShardCursors,
} from './peers.js';

/**
 * Requests that a process receives from other regions and from other processes of its region: the server side
 * of `Peers` and `LocalProcesses`.
 */
export interface PeerHandlers {
  /**
   * Events within the limits of the range, up to the last one whose origin this region can prove; empty if there is none.
   *
   * @param request `caller` is the region that the transport has authenticated
   */
  fetch(request: FetchedRange & { readonly caller: string }): Promise<ProvenEvents>;
  /** Cursors of a shard, read after the request arrived. */
  cursors(shard: number): Promise<ShardCursors>;
  /** Another region requests escrow of a bounded counter. `request.to` is an actor of that region. */
  grantEscrow(request: EscrowRequest): Promise<EscrowResponse>;
  /**
   * Executes a command that another process of the region forwarded to the owner of its shard. The response
   * also carries rejections.
   *
   * @throws OperatingError which the caller receives with its code. Any other error reaches it as
   * `PeerUnavailable`, with unknown outcome
   */
  forward(payload: Uint8Array): Promise<Uint8Array>;
  /** A consensus request of another region, or a strong operation. The response also carries rejections. */
  request(region: string, payload: Uint8Array): Promise<Uint8Array>;
  /** A heartbeat of another region, which another process has received. It is not relayed again. */
  relayHeartbeat(heartbeat: Heartbeat): void;
}
