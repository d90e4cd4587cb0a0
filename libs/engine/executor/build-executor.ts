import type { LinkDelays } from '../runtime/link-delays.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardMemory } from '../shard/build-shard-memory.js';
import { MutationHorizon } from '../shard/known-mutations.js';
import { BatchLoader, type RegionKnowledge } from './batch-loader.js';
import { ClockGuard } from './clock-guard.js';
import { CommitHealth } from './commit-health.js';
import type { EntityCheckpoints } from '../history/entity-checkpoints.js';
import { Executor } from './executor.js';
import { OutdatedEntities } from '../history/outdated-entities.js';
import { Ownership } from './ownership.js';
import type { ShardListener } from './shard-listener.js';
import { ShardOwners } from './shard-owners.js';
import { WorkQueue } from './work-queue.js';

export type OwnedShards = ReturnType<typeof buildOwnedShards>;

/** The shards of this process, and the work that waits for them. */
export function buildOwnedShards(context: RegionContext) {
  const commitHealth = new CommitHealth(context);
  const workQueue = new WorkQueue(context.limits, context.clock, commitHealth);
  return {
    owners: new ShardOwners(),
    horizon: new MutationHorizon(),
    commitHealth,
    workQueue,
    outdatedEntities: new OutdatedEntities(context, workQueue),
    clockGuard: new ClockGuard(context),
  };
}

/** Takes shards over, decides and commits what is queued for them, and notifies the listener. */
export function buildExecutor(
  context: RegionContext,
  {
    owned: { clockGuard, commitHealth, horizon, owners, workQueue },
    memory: { cache, bufferedEvents },
    checkpoints,
    links,
    knowledge,
  }: {
    readonly owned: OwnedShards;
    readonly memory: ShardMemory;
    readonly checkpoints: EntityCheckpoints;
    readonly links: LinkDelays;
    readonly knowledge: RegionKnowledge;
  },
  listener: ShardListener,
) {
  const loader = new BatchLoader(context, {
    cache,
    bufferedEvents,
    checkpoints,
    clockGuard,
    horizon,
    knowledge,
  });
  const { causal } = knowledge;
  return {
    executor: new Executor(context, {
      loader,
      cache,
      bufferedEvents,
      checkpoints,
      causal,
      links,
      workQueue,
      listener,
      health: commitHealth,
    }),
    ownership: new Ownership(context, { workQueue, owners, horizon, listener }),
  };
}
