/**
 * Escrow is the part of a bounded counter that one region may spend. An operator can give this region's escrow away
 * (`drain`), or take over that of a removed region (`revoke`). `EscrowAdmin` sends one such request per entity to the
 * process that owns its shard.
 */
import { OperatingError } from '@atoll/core/errors.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import type { EscrowTransfers } from './escrow-transfers.js';

/** The requests that revoke and drain escrow. A transfer that a region asks for has a call of its own: `PeerHandlers.grantEscrow`. */
export function escrowHandlers(transfers: Pick<EscrowTransfers, 'drain' | 'revoke'>) {
  return {
    revoke: {
      action: ({ shard, holder }) => ({ action: 'RevokeEscrow', target: { shard, from: holder } }),
      authorize() {
        throw new OperatingError('permission_denied', 'only an operator of this region can revoke escrow');
      },
      async execute({ type, id, holder }) {
        return { kind: 'revoked', isRevoked: await transfers.revoke({ type, id }, holder) };
      },
    },
    drain: {
      authorize() {
        throw new OperatingError('permission_denied', 'only an operator of this region can drain its escrow');
      },
      async execute({ type, id, shard, to }) {
        return { kind: 'drained', isDrained: await transfers.drain(shard, { type, id }, to) };
      },
    },
  } satisfies RequestHandlers;
}
