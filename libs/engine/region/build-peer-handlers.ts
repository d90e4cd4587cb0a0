import type { ShardOwners } from '../executor/shard-owners.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import { decodeLocalMessage, encodeResponse } from '../protocol/messages.js';
import type { PeerAccess } from '../protocol/peer-access.js';
import type { RequestRouter } from '../protocol/request-router.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { CommandRouter } from '../writes/command-router.js';
import type { StatusReader } from './status-reader.js';

export interface PeerHandlersParts {
  readonly antiEntropy: Pick<PeerHandlers, 'fetch'>;
  readonly peerAccess: PeerAccess;
  readonly router: RequestRouter;
  readonly commandRouter: CommandRouter;
  readonly status: StatusReader;
  readonly owners: ShardOwners;
}

/** Routes each call of another region, or of a peer process, to its component. */
export function buildPeerHandlers({ hashing }: RegionContext, parts: PeerHandlersParts): PeerHandlers {
  const { antiEntropy, router, commandRouter, status, owners } = parts;
  return {
    fetch: (request) =>
      parts.peerAccess.guardFetch(request.caller, request, () => antiEntropy.fetch(request)),
    notify: (region, payload) => router.handleNotification(region, payload),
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
          router.handleRelayedNotification(message.region, message.notification);
          return new Uint8Array();
        case 'moved':
          owners.refresh();
          return new Uint8Array();
      }
    },
  };
}
