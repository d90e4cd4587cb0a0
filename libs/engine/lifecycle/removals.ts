import { regionOf } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { isTransient } from '../runtime/errors.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import { askAboutDatabases } from './ask-about-databases.js';
import { fetchWaitOf, silentRegionWait, type StreamFacts } from './describe-waits.js';
import type { ShardRemovals } from './shard-removals.js';
import { removalSubject, type Wait, type Waits } from './waits.js';

export interface RemovalsParts {
  readonly ownedShards: OwnedShards;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchUpTo'>;
  readonly shardRemovals: Pick<ShardRemovals, 'completeRemoval'>;
  readonly peerRequests: PeerRequests;
  readonly receiver: StreamFacts;
  readonly waits: Pick<Waits, 'note'>;
}

const pauseMillis = 500;
const requestMillisMax = 2_000;

/**
 * Completes the removal of a region that will not return with its data (PROTOCOL §9).
 *
 * An event is stable when all regions have applied it, and compaction and escrow wait for that. So a lost
 * region blocks them. It cannot simply be ignored: its last events may have reached only some regions, and
 * could still spread. A removal therefore has two steps in each shard:
 *
 * 1. An operator begins it in each remaining region. That region then takes the lost region's events only
 *    from the other remaining regions.
 * 2. This class polls those regions, and fetches these events. When all have done step 1 and nothing is left
 *    to fetch, the removal is complete. Nothing waits for the lost region any more.
 *
 * No command deletes a removal. If the region returns, it joins under a new database name (actor), and
 * accepting that ends the removal (ADR 0022).
 */
export class Removals {
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: RemovalsParts,
  ) {}

  start(): void {
    this.background.repeat(this.context.clock, pauseMillis, () => this.completeOpenRemovals());
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  private async completeOpenRemovals(): Promise<void> {
    const { ownedShards } = this.parts;
    const states = ownedShards.numbers().flatMap((shard) => ownedShards.stateOf(shard) ?? []);
    const open = states.filter(({ actors }) => [...actors.removed.values()].some((one) => !one.isComplete));
    if (open.length === 0 || (await this.hasRemovedRegionReturned(open))) return;
    for (const state of open) {
      for (const [region, { isComplete }] of state.actors.removed) {
        // Never complete the removal of this region itself, which a bootstrap or a clone can have copied.
        // That would end the stream of this database.
        if (region === this.context.identity.region) continue;
        if (isComplete || ownedShards.stateOf(state.shard) !== state || this.background.isStopping) continue;
        const attempt = async (): Promise<void> =>
          this.parts.waits.note(
            removalSubject(region),
            state.shard,
            'regions',
            await this.tryToComplete(state, region),
          );
        await this.context.jobFailures.attempt('removal', attempt, `${region} in shard ${state.shard}`);
      }
    }
  }

  /**
   * Whether a removed region responds again, while no other region remains.
   *
   * A region that has removed all others has none left to ask, so it would complete an old removal at once.
   * The removed region may have returned since, and be the only one with writes that it has confirmed. So
   * this region waits while one of them responds.
   */
  private async hasRemovedRegionReturned(states: readonly ShardState[]): Promise<boolean> {
    const { regions } = this.context.peers;
    const shardsWithoutPeers = states.filter(({ actors }) => regions.every((one) => actors.removed.has(one)));
    const beingRemoved = regions.filter((one) =>
      shardsWithoutPeers.some(({ actors }) => !actors.removed.get(one)?.isComplete),
    );
    return (await askAboutDatabases(this.parts.peerRequests, beingRemoved, requestMillisMax)).size > 0;
  }

  /**
   * Tries once to complete a removal in a shard.
   *
   * @returns what the shard waits for, unless that is a removal in another region: the status shows that as
   *   an unfinished operation
   */
  private async tryToComplete(state: ShardState, region: string): Promise<Wait | undefined> {
    const { peers } = this.context;
    const { antiEntropy, receiver, peerRequests, shardRemovals } = this.parts;
    const { shard, actors } = state;
    const others = peers.regions.filter((other) => !actors.removed.has(other));
    const skipped = peers.regions.filter((other) => actors.removed.has(other));
    const stored = new Map<string, VersionVector>();
    const request = { kind: 'removal', shard, region } as const;
    for (const other of others) {
      const response = await peerRequests.send(other, request, requestMillisMax).catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      });
      if (!response) return silentRegionWait(other);
      // The response is the same report as for a join. `isAccepted` means that the other region has done
      // step 1. If it lists the removal without accepting, its own database is new, and may still be missing
      // events.
      if (!response.isAccepted)
        return response.removed.some(([removed]) => removed === region)
          ? joiningRegionWait(other)
          : undefined;
      // Wait until `other` has also removed each skipped region. Otherwise a skipped region could still pass
      // further events to it.
      if (!skipped.every((one) => response.removed.some(([removed]) => removed === one))) return undefined;
      const ofRemoved = new Map([...response.stored].filter(([actor]) => regionOf(actor) === region));
      stored.set(other, ofRemoved);
      antiEntropy.fetchUpTo(other, shard, ofRemoved);
    }
    const wait = fetchWaitOf(state, stored, receiver);
    if (!wait) await shardRemovals.completeRemoval(state, region);
    return wait;
  }
}

function joiningRegionWait(region: string): Wait {
  return {
    problem: `it waits until the new database of ${region} has joined`,
    remedy: `apply the remedy that the status of ${region} shows`,
  };
}
