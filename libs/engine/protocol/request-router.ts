import { OperatingError } from '@atoll/core/errors.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { PeerUnavailable } from '../ports/peers.js';
import { audited, auditLog, type OperatorAction } from '../runtime/audited.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import {
  decodeNotification,
  decodeRequest,
  encodeRejection,
  encodeResponse,
  requestRows,
  type Notification,
  type NotificationOf,
  type Request,
  type RequestOf,
  type Response,
  type ResponseTo,
  type ShardRequest,
} from './messages.js';
import type { PeerAccess } from './peer-access.js';
import type { ProcessRequests } from './process-requests.js';

/** Handles a request about one shard. It comes from this region or from another. */
export interface ShardHandler<Kind extends Request['kind']> {
  /**
   * Executes the request in the process that owns the shard.
   *
   * @throws OperatingError
   */
  readonly execute: (
    request: RequestOf<Kind>,
    state: ShardState,
  ) => Promise<ResponseTo<Kind>> | ResponseTo<Kind>;
  /**
   * Rejects fields that another region must not set, although its row in `messages.ts` permits the request.
   * It is not called for requests of this region.
   *
   * @throws OperatingError
   */
  readonly authorize?: (request: RequestOf<Kind>) => void;
  /**
   * The action of an operator that another region performs with this request. It is audited here too, because
   * the audit of that region may be missing if an attacker controls it. `undefined` for the steps of a
   * protocol.
   */
  readonly action?: (request: RequestOf<Kind>) => Omit<OperatorAction, 'dryRun'> | undefined;
}

/** Handles a request that any process of the region can answer. */
export interface RegionHandler<Kind extends Request['kind']> {
  /**
   * Serves a request of another region.
   *
   * @throws OperatingError
   */
  readonly serve: (request: RequestOf<Kind>, region: string) => Promise<ResponseTo<Kind>>;
  /** Serves a request of another process of this region. Absent: processes do not send it to each other. */
  readonly serveRelayed?: (request: RequestOf<Kind>) => Promise<ResponseTo<Kind>>;
}

/**
 * Handles a notification. `isRelayed`: it came through another process of this region, and must not be
 * relayed again.
 */
type NotificationHandler<Kind> = (
  notification: NotificationOf<Kind>,
  from: { readonly region: string; readonly isRelayed: boolean },
) => void;

/** A handler for each kind of notification in `messages.ts`. */
export type NotificationTable = { readonly [Kind in Notification['kind']]: NotificationHandler<Kind> };

type ShardKind = ShardRequest['kind'];
type RegionKind = Exclude<Request['kind'], ShardKind>;
type ShardTable = { readonly [Kind in ShardKind]: ShardHandler<Kind> };
type RegionTable = { readonly [Kind in RegionKind]: RegionHandler<Kind> };

/**
 * A handler for each kind of request in `messages.ts`. `buildComponents` combines it from the handlers of the
 * folders.
 */
export type RequestTable = ShardTable & RegionTable;

/** The handlers of one folder. Use it with `satisfies`, which keeps the kinds in the type. */
export type RequestHandlers = Partial<RequestTable>;

export interface RequestRouterParts {
  readonly requestTable: RequestTable;
  readonly ownedShards: OwnedShards;
  readonly owners: Pick<ShardOwners, 'addressOf' | 'whileLeased'>;
  readonly processRequests: ProcessRequests;
  readonly peerAccess: PeerAccess;
  readonly notificationTable: NotificationTable;
}

/**
 * Brings each message to its handler. A request about a shard of another process is forwarded to that
 * process.
 */
export class RequestRouter {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: RequestRouterParts,
  ) {}

  /** Handles a request of another region. An error is part of the response, unless the row has `failover`. */
  async handleRequest(region: string, payload: Uint8Array): Promise<Uint8Array> {
    const { hashing } = this.context;
    let request: Request;
    try {
      request = decodeRequest(payload, hashing);
    } catch (error) {
      return this.respond(() => {
        // An incompatible version explains better why the request cannot be read.
        this.parts.peerAccess.checkVersion(region);
        throw error;
      });
    }
    // An encoded rejection is a successful call for the transport. Only a thrown error lets it use another
    // process.
    if (requestRows[request.kind].failover) return encodeResponse(await this.serve(region, request), hashing);
    return this.respond(() => this.serve(region, request));
  }

  /**
   * Handles a notification of another region.
   *
   * @throws OperatingError if no correct region could have sent it
   */
  handleNotification(region: string, payload: Uint8Array): void {
    const { peerAccess, notificationTable } = this.parts;
    const notification = decodeNotification(payload, this.context.hashing);
    if (!notification || !peerAccess.acceptsNotification(region, notification.kind)) return;
    peerAccess.checkKindAndClaims(region, notification);
    notificationHandler(notificationTable, notification.kind)(notification, { region, isRelayed: false });
  }

  /** Handles a notification of `region` that another process of this region has checked and relayed. */
  handleRelayedNotification(region: string, notification: Notification): void {
    notificationHandler(this.parts.notificationTable, notification.kind)(notification, {
      region,
      isRelayed: true,
    });
  }

  /** Handles a request that another process of this region relays. An error is part of the response. */
  handleRelayed(request: Request): Promise<Uint8Array> {
    return this.respond(() => {
      // A request is not forwarded twice, because processes that disagree about the owner would pass it in a
      // circle.
      if ('shard' in request) return this.execute(request);
      const { serveRelayed } = regionHandler(this.parts.requestTable, request.kind);
      if (serveRelayed) return serveRelayed(request);
      throw new OperatingError('invalid_request', 'processes of one region read this from their database');
    });
  }

  /**
   * Executes a request of this region, in the process that owns the shard.
   *
   * @throws OperatingError, PeerUnavailable
   */
  sendToOwner(request: ShardRequest): Promise<Response> {
    return this.parts.ownedShards.stateOf(request.shard)
      ? this.execute(request)
      : this.forwardToOwner(request);
  }

  /**
   * Checks the sender of a request from another region, and passes the request to its handler or to the
   * shard's owner.
   */
  private serve(region: string, request: Request): Promise<Response> {
    const { clock, telemetry } = this.context;
    const { requestTable, peerAccess } = this.parts;
    if (!requestRows[request.kind].allowsAnyVersion) peerAccess.checkVersion(region);
    peerAccess.checkAndAuditCaller(region, request.kind);
    if (!('shard' in request)) {
      peerAccess.checkKindAndClaims(region, request);
      return regionHandler(requestTable, request.kind).serve(request, region);
    }
    const handler = shardHandler(requestTable, request.kind);
    // The checks run inside the audit, so that it records a forbidden action too.
    const send = (): Promise<Response> => {
      peerAccess.checkKindAndClaims(region, request);
      handler.authorize?.(request);
      return this.sendToOwner(request);
    };
    const action = handler.action?.(request);
    if (!action) return send();
    const caller = { caller: region, role: 'region' };
    return audited({ audit: auditLog(telemetry), clock }, caller, { ...action, dryRun: false }, send);
  }

  private async execute(request: ShardRequest): Promise<Response> {
    const { requestTable, ownedShards } = this.parts;
    const state = ownedShards.stateOf(request.shard);
    if (!state) throw new OperatingError('owner_moved', 'this process does not own the shard');
    return shardHandler(requestTable, request.kind).execute(request, state);
  }

  private async forwardToOwner(request: ShardRequest): Promise<Response> {
    const { owners, processRequests } = this.parts;
    const address = owners.addressOf(request.shard);
    try {
      // A process that hangs keeps its connections open, so the wait ends when it loses its lease.
      return await owners.whileLeased(address, processRequests.send(address, { kind: 'request', request }));
    } catch (error) {
      if (!(error instanceof PeerUnavailable)) throw error;
      throw new OperatingError('owner_moved', `the owner of shard ${request.shard} does not respond`, {
        cause: error,
      });
    }
  }

  private async respond(work: () => Promise<Response>): Promise<Uint8Array> {
    const { hashing } = this.context;
    try {
      return encodeResponse(await work(), hashing);
    } catch (error) {
      if (error instanceof OperatingError) return encodeRejection(error, hashing);
      // The handler has called a further region, usually the leader. `PeerUnavailable` has no error code, so
      // it is sent as an error that the sender can retry.
      if (error instanceof PeerUnavailable)
        return encodeRejection(
          new OperatingError('not_leader', 'the leader of the shard does not respond'),
          hashing,
        );
      throw error;
    }
  }
}

/**
 * These functions are generic, because only then does the compiler relate a handler to the request of its
 * kind.
 */
function shardHandler<Kind extends ShardKind>(table: ShardTable, kind: Kind): ShardHandler<Kind> {
  return table[kind];
}

function regionHandler<Kind extends RegionKind>(table: RegionTable, kind: Kind): RegionHandler<Kind> {
  return table[kind];
}

function notificationHandler<Kind extends Notification['kind']>(
  table: NotificationTable,
  kind: Kind,
): NotificationHandler<Kind> {
  return table[kind];
}
