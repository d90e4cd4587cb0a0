import type { OwnedShards } from '../executor/build-executor.js';
import type { Replication } from '../replication/build-replication.js';
import type { LinkDelays } from '../runtime/link-delays.js';
import type { RegionContext } from '../runtime/region-context.js';
import { AntiEntropy } from './anti-entropy.js';
import { DependencyWatch } from './dependency-watch.js';
import { EscrowKnowledge } from './escrow-knowledge.js';
import { HeartbeatSender } from './heartbeat-sender.js';
import { LostCommits } from '../lifecycle/lost-commits.js';
import { MutationLogCleaner } from '../history/mutation-log-cleaner.js';
import type { PolicyAgreement } from '../declarations/policy-agreement.js';
import { RegionCursors } from './region-cursors.js';
import { Staleness } from './staleness.js';

export type AntiEntropyComponents = ReturnType<typeof buildAntiEntropy>;

/** Compares this region with the others by heartbeats, and fetches what it lacks. */
export function buildAntiEntropy(
  context: RegionContext,
  {
    owned: { workQueue, owners, horizon, clockGuard },
    replication: { missing, peerTracker, proofs, receiver, stable },
    agreement,
    links,
  }: {
    readonly owned: OwnedShards;
    readonly replication: Replication;
    readonly agreement: PolicyAgreement;
    readonly links: LinkDelays;
  },
) {
  const cursors = new RegionCursors(context, { workQueue, missing, owners });
  const staleness = new Staleness(context, { links, cursors });
  cursors.onReading((reading) => staleness.readFromDatabase(reading));
  const heartbeatSender = new HeartbeatSender(context, {
    workQueue,
    cursors,
    staleness,
    agreement,
    clockGuard,
    owners,
  });
  const lostCommits = new LostCommits(context, { proofs });
  const antiEntropy = new AntiEntropy(context, {
    lostCommits,
    workQueue,
    receiver,
    agreement,
    heartbeatSender,
    staleness,
    clockGuard,
    missing,
    peerTracker,
    owners,
  });
  const dependencies = new DependencyWatch(context, { workQueue, cursors, antiEntropy });
  return {
    cursors,
    staleness,
    antiEntropy,
    lostCommits,
    dependencies,
    mutationLogCleaner: new MutationLogCleaner(context, { workQueue, stable, horizon }),
    escrowKnowledge: new EscrowKnowledge(context, { staleness }),
  };
}
