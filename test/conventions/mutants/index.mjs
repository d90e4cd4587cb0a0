import { groupMutants } from './groups.mjs';
import { escrowMutants } from './escrow.mjs';
import { clientMutants } from './clients.mjs';
import { interfaceMutants } from './interfaces.mjs';
import { joiningMutants } from './joining.mjs';
import { membershipMutants } from './membership.mjs';
import { protectionMutants } from './protection.mjs';
import { readAndWriteMutants } from './reads-and-writes.mjs';
import { replicationMutants } from './replication.mjs';
import { strongMutants } from './strong.mjs';
import { typeMoveMutants } from './type-moves.mjs';

/**
 * Planted bugs. Each is a small change that breaks one rule, with the test that must fail because of it.
 *
 * `npm run mutants` applies them one at a time to a copy of the sources and counts how many are caught. `rule` is the
 * section of docs/PROTOCOL.md or the invariant that the bug breaks. `find` must occur exactly once in `file`.
 */
export const mutants = [
  ...replicationMutants,
  ...readAndWriteMutants,
  ...escrowMutants,
  ...strongMutants,
  ...membershipMutants,
  ...typeMoveMutants,
  ...groupMutants,
  ...interfaceMutants,
  ...clientMutants,
  ...protectionMutants,
  ...joiningMutants,
];
