import { regionOf } from '@atoll/core/clocks/dot.js';
import type { LeaderTracker } from '../consensus/leader-tracker.js';
import type { EscrowTransfers } from '../escrow/escrow-transfers.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import { decodeLocalMessage, encodeResponse } from '../protocol/messages.js';
import type { PeerAccess } from '../protocol/peer-access.js';
import type { RequestRouter } from '../protocol/request-router.js';
import type { AckTracker } from '../replication/acks.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { CommandRouter } from '../writes/command-router.js';
import type { StatusReader } from './status-reader.js';

export interface PeerHandlersParts {
  readonly lifecycle: RegionLifecycle;
  readonly antiEntropy: Pick<PeerHandlers, 'fetch' | 'cursors' | 'relayHeartbeat'>;
  readonly transfers: EscrowTransfers;
  readonly peerAccess: PeerAccess;
  readonly router: RequestRouter;
  readonly commandRouter: CommandRouter;
  readonly status: StatusReader;
  readonly leaders: LeaderTracker;
  readonly owners: ShardOwners;
  readonly ackTracker: AckTracker;
}

/** Routes each call of another region, or of a peer process, to its component. */
export function buildPeerHandlers({ hashing }: RegionContext, parts: PeerHandlersParts): PeerHandlers {
  const { lifecycle, antiEntropy, transfers, router, commandRouter, status, leaders, owners, ackTracker } =
    parts;
  return {
    fetch: (request) =>
      parts.peerAccess.guardFetch(request.caller, request, () => antiEntropy.fetch(request)),
    cursors: async (shard) => {
      // The database may be missing what this region had confirmed to store, and a majority of regions relies on that.
      lifecycle.requireServing();
      return antiEntropy.cursors(shard);
    },
    grantEscrow: async (request) => {
      parts.peerAccess.admit(regionOf(request.to), 'escrow');
      return transfers.grant(request);
    },
    request: (region, payload) => router.handleRequest(region, payload),
    forward: async (payload) => {
      const message = decodeLocalMessage(payload, hashing);
      switch (message.kind) {
        case 'command':
          return commandRouter.handleForwarded(message);
        case 'request':
          return router.handleRelayed(message.request);
        case 'report':
          return encodeResponse({ kind: 'report', report: status.report() }, hashing);
        case 'notification':
          leaders.receive(message.region, message.notification, false);
          return new Uint8Array();
        case 'moved':
          owners.refresh();
          return new Uint8Array();
        case 'ack':
          ackTracker.receive(message.region, message);
          return new Uint8Array();
      }
    },
    relayHeartbeat: (heartbeat) => antiEntropy.relayHeartbeat(heartbeat),
  };
}
