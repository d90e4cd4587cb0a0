import { OperatingError } from '@atoll/core/errors.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import type { EscrowRevocation } from './escrow-revocation.js';
import type { EscrowTransfers } from './escrow-transfers.js';

/** The requests that revoke and drain escrow. A transfer that a region asks for has a call of its own: `PeerHandlers.grantEscrow`. */
export function escrowHandlers(
  revocation: Pick<EscrowRevocation, 'handleVote' | 'handleWithdraw' | 'revoke'>,
  transfers: Pick<EscrowTransfers, 'drain'>,
) {
  return {
    vote: { execute: (request) => revocation.handleVote(request) },
    withdraw: { execute: (request) => revocation.handleWithdraw(request) },
    revoke: {
      action: ({ shard, holder }) => ({ action: 'RevokeEscrow', target: { shard, from: holder } }),
      authorize() {
        throw new OperatingError('permission_denied', 'only an operator of this region can revoke escrow');
      },
      async execute({ type, id, shard, holder }) {
        const isRevoked = await revocation.revoke({
          entity: { type, id },
          shard,
          holder,
          isHolderLost: true,
        });
        return { kind: 'revoked', isRevoked };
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
