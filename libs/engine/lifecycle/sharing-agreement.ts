import { covers, union } from '@atoll/core/clocks/version-vector.js';
import { mayServe } from '@atoll/core/lifecycle/join-state.js';
import type { ShardActors, Sharing, StoredShard } from '@atoll/core/lifecycle/shard-actors.js';
import { proposeSharing, sharingOf, type Settings } from '@atoll/core/lifecycle/sharing.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { ResponseTo } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { BackgroundWork } from '../runtime/background-work.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { Signal } from '../runtime/signal.js';
import { settledVector, storedVector, type ShardState } from '../shard/shard-state.js';
import type { ActorChanges } from './actor-changes.js';

export interface SharingAgreementParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: Pick<WorkQueue, 'betweenBatches'>;
  readonly actorChanges: ActorChanges;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly peerTracker: Pick<PeerTracker, 'isAlive' | 'joiningActorOf'>;
}

const pauseMillis = 250;
/** The time limit for the responses of one round, and then for the events that they report. */
const waitMillisMax = 2_000;

/**
 * Agrees with the other regions on who gets a share when a bounded counter is created. It sends requests only
 * after a change. `libs/core/lifecycle/sharing.ts` has the rules.
 */
export class SharingAgreement {
  private readonly background = new BackgroundWork();
  private readonly due = new Signal();
  /** The shards whose round is in progress. */
  private readonly agreeing = new Set<ShardState>();
  private readonly settings: Settings;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: SharingAgreementParts,
  ) {
    this.settings = { region: context.identity.region, allRegions: context.allRegions };
  }

  start(): void {
    this.background.repeat(this.context.clock, pauseMillis, () => this.startRounds(), this.due);
  }

  async stop(): Promise<void> {
    const stopped = this.background.stop();
    this.context.progress.notify();
    await stopped;
  }

  /** Call it when a shard has joined. */
  wake(): void {
    this.due.notify();
  }

  /**
   * Responds to another region. The response includes each creation that has used an earlier list.
   *
   * @throws OperatingError, LogUnavailable
   */
  async report(state: ShardState, asked: readonly string[]): Promise<ResponseTo<'sharing'>> {
    const sharing = mayServe(state.joinState) ? await this.propose(state) : undefined;
    const isSame = sharing?.regions.join() === asked.join();
    return { kind: 'shared', isSame, stored: storedVector(state) };
  }

  private startRounds(): void {
    const { ownedShards } = this.parts;
    for (const state of ownedShards.numbers().flatMap((shard) => ownedShards.stateOf(shard) ?? [])) {
      if (!mayServe(state.joinState) || this.agreeing.has(state)) continue;
      if (sharingOf(this.proposal(state), this.settings)?.isAgreed) continue;
      this.agreeing.add(state);
      const round = this.agree(state).catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      });
      this.background.add(round.finally(() => this.agreeing.delete(state)));
    }
  }

  private async agree(state: ShardState): Promise<void> {
    const { clock, identity, progress } = this.context;
    const { actorChanges, peerRequests, peerTracker } = this.parts;
    const isProposed = this.proposal(state) === state.actors;
    const sharing = isProposed ? state.actors.sharing : await this.propose(state);
    if (!sharing || sharing.isAgreed) return;
    const { regions } = sharing;
    const others = regions.filter((region) => region !== identity.region);
    if (!others.every((region) => peerTracker.isAlive(region))) return;
    const request = { kind: 'sharing', shard: state.shard, regions } as const;
    const reports = await Promise.all(
      others.map((other) => peerRequests.send(other, request, waitMillisMax)),
    );
    if (!reports.every(({ isSame }) => isSame)) return;
    const required = reports.reduce((all, { stored }) => union(all, stored), storedVector(state));
    const isApplied = (): boolean => covers(settledVector(state), required);
    await progress.until(
      () => this.background.isStopping || isApplied(),
      clock.monotonicMillis() + waitMillisMax,
    );
    if (!isApplied()) return;
    await actorChanges.save(state, ({ actors }) =>
      actors.sharing === sharing ? { ...actors, sharing: { regions, isAgreed: true } } : actors,
    );
  }

  /** Saves the proposal between two batches, because a batch in progress may have used the earlier list. */
  private async propose(state: ShardState): Promise<Sharing | undefined> {
    const { actorChanges, workQueue } = this.parts;
    await workQueue.betweenBatches(state.shard, async () => {
      await actorChanges.save(state, (shard) => this.proposal(shard));
    });
    return sharingOf(state.actors, this.settings);
  }

  private proposal(shard: StoredShard): ShardActors {
    const { peerTracker } = this.parts;
    const joined = this.context.peers.regions.filter(
      (region) => peerTracker.isAlive(region) && peerTracker.joiningActorOf(region) === undefined,
    );
    return proposeSharing(shard, this.settings, joined);
  }
}
