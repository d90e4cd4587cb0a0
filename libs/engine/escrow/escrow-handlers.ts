import { OperatingError } from '@atoll/core/errors.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import type { EscrowRevocation } from './escrow-revocation.js';

/** The requests about the revocation of escrow. A transfer has a call of its own: `PeerHandlers.grantEscrow`. */
export function escrowHandlers(
  revocation: Pick<EscrowRevocation, 'handleVote' | 'handleWithdraw' | 'revoke'>,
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
  } satisfies RequestHandlers;
}
