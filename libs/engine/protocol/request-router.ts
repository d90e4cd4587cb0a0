import { OperatingError } from '@atoll/core/errors.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { PeerUnavailable } from '../ports/peers.js';
import { audited, auditLog, type OperatorAction } from '../runtime/audited.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import {
  decodeRequest,
  encodeRejection,
  encodeResponse,
  type Request,
  type Response,
  type ShardRequest,
} from './messages.js';
import type { PeerAccess } from './peer-access.js';
import type { ProcessRequests } from './process-requests.js';

/** Handles a request about one shard. It comes from this region or from another. */
export interface ShardHandler<R> {
  /** Called in the process that owns the shard. @throws OperatingError */
  readonly execute: (request: R, state: ShardState) => Promise<Response> | Response;
  /** Called first if another region sent the request. @throws OperatingError if that region must not send it */
  readonly authorize?: (request: R, region: string) => void;
  /**
   * The action of an operator that another region performs with this request. It is audited here too, because the audit of that
   * region may be missing if it was taken over. `undefined` for the steps of a protocol.
   */
  readonly action?: (request: R) => Omit<OperatorAction, 'dryRun'> | undefined;
}

/** Handles a request that any process of the region can answer. */
export interface RegionHandler<R> {
  /** @throws OperatingError */
  readonly serve: (request: R, region: string) => Promise<Response>;
  /** The same for a request of another process of this region. Absent: processes do not send it to each other. */
  readonly serveRelayed?: (request: R) => Promise<Response>;
}

type RequestOf<Kind> = Extract<Request, { readonly kind: Kind }>;
type ShardKind = ShardRequest['kind'];
type RegionKind = Exclude<Request['kind'], ShardKind>;
type ShardTable = { readonly [Kind in ShardKind]: ShardHandler<RequestOf<Kind>> };
type RegionTable = { readonly [Kind in RegionKind]: RegionHandler<RequestOf<Kind>> };

/** A handler for each kind of request in `messages.ts`. `buildComponents` combines it from the handlers of the folders. */
export type RequestTable = ShardTable & RegionTable;

/** The handlers of one folder. Use it with `satisfies`, which keeps the kinds in the type. */
export type RequestHandlers = Partial<RequestTable>;

export interface RequestRouterParts {
  readonly table: RequestTable;
  readonly ownedShards: OwnedShards;
  readonly owners: Pick<ShardOwners, 'addressOf' | 'whileLeased'>;
  readonly processRequests: ProcessRequests;
  readonly peerAccess: PeerAccess;
  readonly protocolVersions: {
    /** @throws OperatingError if this process does not work with the region */
    checkCompatible(region: string): void;
  };
}

/** Brings each request to its handler. One about a shard of another process is forwarded to that process. */
export class RequestRouter {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: RequestRouterParts,
  ) {}

  /** Handles a request of another region. An error is part of the response. */
  handleRequest(region: string, payload: Uint8Array): Promise<Uint8Array> {
    const { hashing, clock, telemetry } = this.context;
    const { table, peerAccess, protocolVersions } = this.parts;
    return this.respond(async () => {
      protocolVersions.checkCompatible(region);
      const request = decodeRequest(payload, hashing);
      peerAccess.admit(region, request.kind);
      if (!('shard' in request)) return regionHandler(table, request.kind).serve(request, region);
      const handler = shardHandler(table, request.kind);
      const send = (): Promise<Response> => {
        handler.authorize?.(request, region);
        return this.sendToOwner(request);
      };
      const action = handler.action?.(request);
      if (!action) return send();
      const caller = { caller: region, role: 'region' };
      return audited({ audit: auditLog(telemetry), clock }, caller, { ...action, dryRun: false }, send);
    });
  }

  /** Handles a request that another process of this region relays. An error is part of the response. */
  handleRelayed(request: Request): Promise<Uint8Array> {
    return this.respond(() => {
      if ('shard' in request) return this.execute(request);
      const { serveRelayed } = regionHandler(this.parts.table, request.kind);
      if (serveRelayed) return serveRelayed(request);
      throw new OperatingError('invalid_request', 'processes of one region read this from their database');
    });
  }

  /** Executes a request of this region, in the process that owns the shard. @throws OperatingError, PeerUnavailable */
  sendToOwner(request: ShardRequest): Promise<Response> {
    return this.parts.ownedShards.stateOf(request.shard)
      ? this.execute(request)
      : this.forwardToOwner(request);
  }

  private async execute(request: ShardRequest): Promise<Response> {
    const { table, ownedShards } = this.parts;
    const state = ownedShards.stateOf(request.shard);
    if (!state) throw new OperatingError('owner_moved', 'this process does not own the shard');
    return shardHandler(table, request.kind).execute(request, state);
  }

  private async forwardToOwner(request: ShardRequest): Promise<Response> {
    const { owners, processRequests } = this.parts;
    const address = owners.addressOf(request.shard);
    try {
      return await owners.whileLeased(address, processRequests.one(address, { kind: 'request', request }));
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
      if (error instanceof PeerUnavailable)
        return encodeRejection(
          new OperatingError('not_leader', 'the leader of the shard does not respond'),
          hashing,
        );
      throw error;
    }
  }
}

/** Generic, because only then does the compiler relate a handler to the request of its kind. */
function shardHandler<Kind extends ShardKind>(table: ShardTable, kind: Kind): ShardHandler<RequestOf<Kind>> {
  return table[kind];
}

function regionHandler<Kind extends RegionKind>(
  table: RegionTable,
  kind: Kind,
): RegionHandler<RequestOf<Kind>> {
  return table[kind];
}
