import { status, type ServiceError } from '@grpc/grpc-js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import type { EventRange } from '@atoll/engine/ports/event-log.js';
import {
  PeerUnavailable,
  type Ack,
  type EscrowRequest,
  type EscrowResponse,
  type Heartbeat,
  type Peers,
  type ProvenEvents,
  type ShardCursors,
  type LocalProcesses,
} from '@atoll/engine/ports/peers.js';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { MessageStream } from './message-stream.js';
import {
  decodeCursors,
  decodeEscrowResponse,
  encodeEscrowRequest,
  encodeHeartbeat,
  type CursorsMessage,
  type EscrowResponseMessage,
} from './peer-codec.js';
import type { CallSecrets } from './peer-authentication.js';
import { errorCodeKey } from './peer-definition.js';
import { PeerEndpoint, type EndpointUse, type Method } from './peer-endpoint.js';
import type { TlsCertificates } from './tls-certificates.js';

export interface GrpcPeersOptions {
  /** The region of this process. */
  readonly region: string;
  /** Called for each call, because the secrets can change. */
  readonly secrets: () => CallSecrets;
  /** Absent: connections without TLS. */
  readonly certificates?: TlsCertificates | undefined;
  /** Per other region: `host:port` of its processes or of a balancer before them, as this process reaches them. */
  readonly endpoints: ReadonlyMap<string, readonly string[]>;
  readonly fetchMillisMax?: number;
  readonly escrowMillisMax?: number;
  readonly forwardMillisMax?: number;
}

interface Peer {
  /** One per address. The one that responded last comes first. */
  readonly endpoints: PeerEndpoint[];
  /** The same addresses, over connections that only fetch events. */
  readonly fetchEndpoints: PeerEndpoint[];
  readonly heartbeats: readonly MessageStream[];
  readonly acks: readonly MessageStream[];
  readonly notifications: readonly MessageStream[];
}

const fetchMillisMax = 5000;
/** A transfer takes one commit and one round trip. Short, so that a lost link does not delay the request to another region. */
const escrowMillisMax = 1500;
/** Longer than the deadline of any command, because the error of the command says more than this timeout. */
const forwardMillisMax = 65_000;
const relayMillisMax = 2000;
/** Connections to processes of the same region. Bounded, because addresses change with each restart. */
const siblingsMax = 64;
/** Few, because each heartbeat supersedes the one before. */
const bufferedHeartbeatsMax = 2;
/** About 100 KB. A write that waits for a dropped ack requests the cursors of the region instead. */
const bufferedAcksMax = 2000;
/** Lost notifications are repeated with the next heartbeat. */
const bufferedNotificationsMax = 2000;
/** Concurrent relays to one process: a heartbeat of each process of the other regions. Later ones contain the same information. */
const relaysInFlightMax = 64;
/** How often an address is tried. Behind a balancer, the next attempt reaches another process. */
const roundsMax = 3;
/** Any server at the address chooses the text of its error. */
const failureLengthMax = 500;

/** Other regions, and other processes of this region, over gRPC. Each connection opens with its first call. */
export class GrpcPeers implements Peers, LocalProcesses {
  readonly regions: readonly string[];
  readonly #options: GrpcPeersOptions;
  readonly #peers = new Map<string, Peer>();
  readonly #failures = new Map<string, string>();
  readonly #siblings = new Map<string, PeerEndpoint>();
  readonly #relaysInFlight = new WeakMap<PeerEndpoint, number>();
  readonly #heartbeatHandlers: ((heartbeat: Heartbeat) => void)[] = [];
  readonly #ackHandlers: ((region: string, ack: Ack) => void)[] = [];
  readonly #notificationHandlers: ((region: string, payload: Uint8Array) => void)[] = [];

  constructor(options: GrpcPeersOptions) {
    assert(!options.endpoints.has(options.region), `${options.region} is not a peer of itself`);
    this.#options = options;
    this.regions = [...options.endpoints.keys()];
    for (const [region, addresses] of options.endpoints) {
      assert(addresses.length > 0, `the peer region ${region} has an endpoint`);
      const endpoints = addresses.map((address) => this.#endpoint(region, address, 'peer'));
      const fetchEndpoints = addresses.map((address) => this.#endpoint(region, address, 'fetch'));
      const heartbeats = endpoints.map(
        (endpoint) =>
          new MessageStream({ endpoint, method: 'StreamHeartbeats', bufferedMax: bufferedHeartbeatsMax }),
      );
      const acks = endpoints.map(
        (endpoint) => new MessageStream({ endpoint, method: 'StreamAcks', bufferedMax: bufferedAcksMax }),
      );
      const notifications = endpoints.map(
        (endpoint) =>
          new MessageStream({
            endpoint,
            method: 'StreamNotifications',
            bufferedMax: bufferedNotificationsMax,
          }),
      );
      this.#peers.set(region, { endpoints, fetchEndpoints, heartbeats, acks, notifications });
    }
  }

  async fetch(region: string, range: EventRange): Promise<ProvenEvents> {
    const { events, proof } = await callAny<ProvenEvents>(this.#peer(region).fetchEndpoints, {
      region,
      method: 'FetchEvents',
      request: range,
      millisMaxEach: this.#options.fetchMillisMax ?? fetchMillisMax,
    });
    // Copies, because a view would keep the whole response in memory.
    return { events: events.map((event) => Buffer.from(event)), proof: Buffer.from(proof) };
  }

  async requestEscrow(region: string, request: EscrowRequest): Promise<EscrowResponse> {
    const message = await callAny<EscrowResponseMessage>(this.#peer(region).endpoints, {
      region,
      method: 'TransferEscrow',
      request: encodeEscrowRequest(request),
      millisMaxEach: this.#options.escrowMillisMax ?? escrowMillisMax,
    });
    const response = decodeEscrowResponse(message);
    if (response === undefined) throw new PeerUnavailable(`${region}: invalid response to TransferEscrow`);
    return response;
  }

  sendHeartbeat(region: string, heartbeat: Heartbeat): void {
    const message = encodeHeartbeat(heartbeat);
    for (const stream of this.#peers.get(region)?.heartbeats ?? []) stream.send(message);
  }

  onHeartbeat(handler: (heartbeat: Heartbeat) => void): void {
    this.#heartbeatHandlers.push(handler);
  }

  /** Passes a heartbeat from the peer service to the handlers. */
  readonly receiveHeartbeat = (heartbeat: Heartbeat): void => {
    for (const handle of this.#heartbeatHandlers) handle(heartbeat);
  };

  /** Calls all processes of the region at once, so that one that is down does not delay the result. */
  async cursors(region: string, shard: number, millisMax: number): Promise<ShardCursors> {
    const responses = this.#peer(region).endpoints.map(async (endpoint) => {
      const message = await callAny<CursorsMessage>([endpoint], {
        region,
        method: 'GetCursors',
        request: { shard },
        millisMaxEach: millisMax,
        millisMax,
      });
      const cursors = decodeCursors(message, { region, shard });
      if (cursors === undefined) throw new PeerUnavailable(`${region}: invalid response to GetCursors`);
      return cursors;
    });
    try {
      return await Promise.any(responses);
    } catch (error) {
      throw (error as AggregateError).errors[0];
    }
  }

  sendAck(region: string, ack: Ack): void {
    for (const stream of this.#peers.get(region)?.acks ?? []) stream.send(ack);
  }

  onAck(handler: (region: string, ack: Ack) => void): void {
    this.#ackHandlers.push(handler);
  }

  /** Passes an ack from the peer service to the handlers. */
  readonly receiveAck = (region: string, ack: Ack): void => {
    for (const handle of this.#ackHandlers) handle(region, ack);
  };

  async request(region: string, payload: Uint8Array, millisMax: number): Promise<Uint8Array> {
    const response = await callAny<{ payload: Uint8Array }>(this.#peer(region).endpoints, {
      region,
      method: 'Request',
      request: { payload },
      millisMaxEach: millisMax,
      millisMax,
    }).catch((error: PeerUnavailable) => {
      this.#failures.set(region, error.message.slice(0, failureLengthMax));
      throw error;
    });
    this.#failures.delete(region);
    return Uint8Array.from(response.payload);
  }

  failureOf(region: string): string | undefined {
    return this.#failures.get(region);
  }

  notify(region: string, payload: Uint8Array): void {
    for (const stream of this.#peers.get(region)?.notifications ?? []) stream.send({ payload });
  }

  onNotification(handler: (region: string, payload: Uint8Array) => void): void {
    this.#notificationHandlers.push(handler);
  }

  /** Passes a notification from the peer service to the handlers. */
  readonly receiveNotification = (region: string, payload: Uint8Array): void => {
    for (const handle of this.#notificationHandlers) handle(region, payload);
  };

  async forward(address: string, payload: Uint8Array): Promise<Uint8Array> {
    const millisMax = this.#options.forwardMillisMax ?? forwardMillisMax;
    try {
      const response = await this.#sibling(address).call<{ payload: Uint8Array }>(
        'ForwardCommand',
        { payload },
        millisMax,
      );
      return Uint8Array.from(response.payload);
    } catch (error) {
      throw atollErrorOf(error) ?? unavailable(address, error);
    }
  }

  relayHeartbeat(address: string, heartbeat: Heartbeat): void {
    const sibling = this.#sibling(address);
    const relays = this.#relaysInFlight;
    if ((relays.get(sibling) ?? 0) >= relaysInFlightMax) return;
    const count = (by: number): void => void relays.set(sibling, (relays.get(sibling) ?? 0) + by);
    count(1);
    const ended = (): void => count(-1);
    sibling.call('RelayHeartbeat', encodeHeartbeat(heartbeat), relayMillisMax).then(ended, ended);
  }

  close(): void {
    for (const { endpoints, fetchEndpoints, heartbeats, acks, notifications } of this.#peers.values()) {
      for (const stream of [...heartbeats, ...acks, ...notifications]) stream.close();
      for (const endpoint of [...endpoints, ...fetchEndpoints]) endpoint.close();
    }
    for (const sibling of this.#siblings.values()) sibling.close();
    this.#siblings.clear();
  }

  /** Stored events can name a region that has been taken out of the settings. @throws PeerUnavailable */
  #peer(region: string): Peer {
    const peer = this.#peers.get(region);
    if (peer === undefined) throw new PeerUnavailable(`${region} is not in the settings of this region`);
    return peer;
  }

  /** The map is ordered by the last use: the least recently used connection is closed when there are too many. */
  #sibling(address: string): PeerEndpoint {
    const sibling = this.#siblings.get(address) ?? this.#endpoint(this.#options.region, address, 'sibling');
    this.#siblings.delete(address);
    this.#siblings.set(address, sibling);
    const [oldest] = this.#siblings;
    if (this.#siblings.size > siblingsMax && oldest !== undefined && oldest[1].callsInFlight === 0) {
      this.#siblings.delete(oldest[0]);
      oldest[1].close();
    }
    return sibling;
  }

  #endpoint(callee: string, address: string, use: EndpointUse): PeerEndpoint {
    const { region: caller, secrets, certificates } = this.#options;
    return new PeerEndpoint({ address, caller, callee, secrets, certificates, use });
  }
}

interface RegionCall {
  readonly region: string;
  readonly method: Method;
  readonly request: object;
  /** Time limit of the call to each process. */
  readonly millisMaxEach: number;
  /** Time limit of all calls together. */
  readonly millisMax?: number;
}

/**
 * Calls the addresses of a region one after the other until one responds. That address comes first in later calls. A call
 * that is refused or cut off is repeated, if it has not used up the time for one process.
 *
 * @throws PeerUnavailable
 */
async function callAny<Response>(
  endpoints: PeerEndpoint[],
  { region, method, request, millisMaxEach, millisMax = Infinity }: RegionCall,
): Promise<Response> {
  const beganAt = performance.now();
  const elapsedMillis = (): number => performance.now() - beganAt;
  let failure: unknown = new Error('no response in time');
  for (let round = 0; round < roundsMax; round += 1) {
    for (const endpoint of [...endpoints]) {
      const remainingMillis = Math.min(millisMaxEach, millisMax - elapsedMillis());
      if (remainingMillis <= 0) break;
      try {
        const response = await endpoint.call<Response>(method, request, remainingMillis);
        endpoints.sort((a, b) => Number(b === endpoint) - Number(a === endpoint));
        return response;
      } catch (error) {
        failure = error;
      }
    }
    const isCutOff = (failure as ServiceError).code === status.UNAVAILABLE && !atollErrorOf(failure);
    if (!isCutOff || elapsedMillis() >= millisMaxEach) break;
  }
  throw unavailable(region, failure);
}

/** The `OperatingError` that a handler threw; `undefined` for all other failures of a call. */
function atollErrorOf(error: unknown): OperatingError | undefined {
  const { details, metadata } = error as ServiceError;
  const [code] = metadata?.get(errorCodeKey) ?? [];
  if (typeof code !== 'string' || !Object.hasOwn(errorCatalogue, code)) return undefined;
  return new OperatingError(code as ErrorCode, details);
}

function unavailable(target: string, cause: unknown): PeerUnavailable {
  const { code, details } = cause as ServiceError;
  const reason = code === undefined ? String(cause) : `${status[code]} ${details}`;
  return new PeerUnavailable(`${target}: ${reason}`, { cause });
}
