/**
 * Lets a new database of this region catch up before it serves.
 *
 * The region's earlier database may have written events and voted in elections. The new one has a new name
 * (actor), and may remember none of that. So each shard recovers both from the other regions:
 *
 *     accept        It asks them to accept the new actor in place of the earlier ones. They report which
 *                   events they store.
 *     read-kafka    It reads what its own Kafka cluster has.
 *     fetch         It fetches the reported events. A clone also fetches the signatures that it is missing.
 *     end-streams   It records where the events of each earlier actor (its stream) end. The requests of the
 *                   next `accept` send these ends to the other regions, which the status shows as `report`.
 *     promise       It learns the first voters. It promises the highest reported epoch (Raft's term), so it
 *                   cannot vote a second time in an earlier one.
 *     membership    It learns the voters of that epoch.
 *     apply         It applies the events.
 *     save          It saves that it has joined.
 *
 * A step that cannot finish ends the round. The next round begins at the top, so each step must be safe to
 * repeat. `libs/core/lifecycle/join-state.ts` chooses the next step. `doStep` in this file does its I/O
 * (PROTOCOL §9).
 */
import { formatDot } from '@atoll/core/clocks/dot.js';
import { covers, seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { isAbove } from '@atoll/core/consensus/epoch.js';
import {
  awaitedRegions,
  joinSteps,
  requiredEpoch,
  requiredVector,
  mayServe,
  type JoinAction,
  type JoinFact,
} from '@atoll/core/lifecycle/join-state.js';
import type { JoinProgress } from '@atoll/core/lifecycle/region-state.js';
import { removedByAll } from '@atoll/core/lifecycle/removals.js';
import { storedLostEvents, type ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import type { ShardReport } from '@atoll/core/lifecycle/shard-report.js';
import {
  earlierActors,
  endEarlierStreams,
  learnFromReports,
} from '@atoll/core/lifecycle/replacement-records.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { FirstVotersAgreement } from '../consensus/first-voters-agreement.js';
import type { KnownMemberships } from '../consensus/known-memberships.js';
import type { LeaderTracker } from '../consensus/leader-tracker.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { signReplacementRecord } from '../protocol/replacement-record.js';
import type { AcceptedActors } from '../replication/accepted-actors.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { StoredProofs } from '../replication/stored-proofs.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { noteJoinFact, settledVector, storedVector, type ShardState } from '../shard/shard-state.js';
import type { ActorChanges } from './actor-changes.js';
import { joinWaitOf, silentRegionWait, type StreamFacts } from './describe-waits.js';
import type { KafkaBacklog } from './kafka-backlog.js';
import { isValidReplacementRecord } from './replacement-records.js';
import { joinSubject, type Waits } from './waits.js';

export interface JoiningParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly owners: ShardOwners;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchUpTo'>;
  readonly acceptedActors: Pick<AcceptedActors, 'reported'>;
  readonly storedProofs: Pick<StoredProofs, 'fetchProofsOfLastEvents'>;
  readonly actorChanges: ActorChanges;
  readonly kafkaBacklog: KafkaBacklog;
  readonly receiver: StreamFacts;
  readonly waits: Pick<Waits, 'note'>;
  readonly peerRequests: PeerRequests;
  readonly memberships: KnownMemberships;
  readonly firstVoters: Pick<FirstVotersAgreement, 'learn'>;
  readonly leaders: Pick<LeaderTracker, 'ackOf' | 'learnDecided'>;
  readonly peerTracker: Pick<PeerTracker, 'lastHeartbeatMillisAgo'>;
  /** Notifies other components that a shard has joined. */
  readonly onJoined: (shard: number) => void;
}

/** One pass through the steps. */
interface Round {
  /** The signed statement of which earlier databases this database replaces. */
  readonly claim: ReplacementRecord;
  /**
   * The number of a list of voters (a membership) that was decided before this round. So the responses
   * include its record.
   */
  readonly decidedMembership: number;
  /** The time at which the step `accept` ended (monotonic clock). */
  respondedMillis: number;
}

/** Pause between two rounds. */
const pauseMillis = 250;
const requestMillisMax = 3_000;
/** How long a process waits after its start for a region that may never have been started. */
const silenceMillisMax = 10_000;
/**
 * The time limit of a round. After it, the other regions are asked again, because one of them may have lost
 * what it had reported.
 */
const roundMillisMax = 5_000;

const postponed: JoinFact = { kind: 'postponed' };
const nothingToLoad = (): readonly never[] => [];

/**
 * Runs one join loop for each owned shard that has not joined. The region serves when all of its shards have
 * joined.
 */
export class Joining {
  /** The shards that join in this process. */
  private readonly joiningShards = new Set<ShardState>();
  private readonly startedMillis: number;
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: JoiningParts,
  ) {
    this.startedMillis = context.clock.monotonicMillis();
  }

  /** Starts the join of a shard that this process has taken over, unless it has joined already. */
  acquired(state: ShardState): void {
    if (mayServe(state.joinState)) return;
    this.background.add(this.joinShard(state).finally(() => this.joiningShards.delete(state)));
    this.joiningShards.add(state);
  }

  async stop(): Promise<void> {
    const stopped = this.background.stop();
    this.context.progress.notify();
    await stopped;
  }

  /** The progress of the shards of this process; `undefined` once all shards of the region have joined. */
  get progress(): JoinProgress | undefined {
    if (this.joiningShards.size === 0 && this.parts.owners.areAllJoined) return undefined;
    const order = ({ joinState }: ShardState): number => joinSteps.indexOf(joinState.step);
    const shards = [...this.joiningShards].toSorted((a, b) => order(a) - order(b));
    const step = shards[0]?.joinState.step;
    const regions = shards
      .filter(({ joinState }) => joinState.step === step)
      .flatMap((state) => awaitedRegions(state.joinState, this.context.peers.regions, storedVector(state)));
    const [lostEvent] = shards.flatMap((state) =>
      storedLostEvents(state).map((dot) => formatDot(dot, state.shard)),
    );
    const isPartial = this.parts.ownedShards.count < this.context.identity.shards;
    return { step, waitsFor: [...new Set(regions)].sort(), missing: this.missing, isPartial, lostEvent };
  }

  /** Number of events that the other regions have and this process is missing, in its own shards. */
  get missing(): number {
    let missing = 0;
    for (const state of this.joiningShards) {
      const settled = settledVector(state);
      for (const [actor, seq] of requiredVector(state.joinState))
        missing += Math.max(0, seq - seqOf(settled, actor));
    }
    return missing;
  }

  /** Whether this process still owns the shard with this state, and is not stopping. */
  private isCurrent(state: ShardState): boolean {
    return !this.background.isStopping && this.parts.ownedShards.stateOf(state.shard) === state;
  }

  private async joinShard(state: ShardState): Promise<void> {
    const { clock, telemetry } = this.context;
    while (this.isCurrent(state)) {
      await this.context.jobFailures.attempt('join', () => this.runRound(state), `shard ${state.shard}`);
      this.noteWait(state);
      if (mayServe(state.joinState)) break;
      if (this.isCurrent(state)) await this.background.sleep(clock, pauseMillis);
    }
    if (!mayServe(state.joinState)) return;
    telemetry.log('info', 'a shard has joined with a new database', { shard: state.shard });
    this.parts.onJoined(state.shard);
    this.parts.owners.refresh();
  }

  private noteWait(state: ShardState): void {
    const { clock, identity, peers } = this.context;
    const { memberships, receiver, waits } = this.parts;
    // At a first start, the other regions may not run yet.
    const isEarly = clock.monotonicMillis() - this.startedMillis < silenceMillisMax;
    const isWaiting = !isEarly && !mayServe(state.joinState) && this.isCurrent(state);
    const wait = isWaiting ? joinWaitOf(state, peers.regions, receiver, memberships) : undefined;
    waits.note(joinSubject(identity.region), state.shard, 'regions', wait);
  }

  /** Does the steps of one round, until the shard has joined or has to pause. */
  private async runRound(state: ShardState): Promise<void> {
    const { identity, progress } = this.context;
    const { actor } = identity;
    const round: Round = {
      claim: signReplacementRecord({ actor, replaces: earlierActors(state, actor) }, this.context),
      decidedMembership: state.strong.consensus.promised.membership,
      respondedMillis: -Infinity,
    };
    let action = noteJoinFact(state, { kind: 'round-began' });
    while (action !== 'pause' && action !== 'none' && this.isCurrent(state)) {
      const { stage } = state.joinState;
      action = noteJoinFact(state, await this.doStep(action, state, round));
      if (state.joinState.stage !== stage) progress.notify();
    }
  }

  private async doStep(
    step: Exclude<JoinAction, 'pause' | 'none'>,
    state: ShardState,
    round: Round,
  ): Promise<JoinFact> {
    const { actorChanges, antiEntropy, kafkaBacklog } = this.parts;
    const { claim } = round;
    const { reports } = state.joinState;
    switch (step) {
      case 'accept':
        return this.askToAccept(state, round);
      case 'read-kafka':
        return { kind: 'kafka-checked', isRead: kafkaBacklog.isReadForReplacement(state, claim) };
      case 'fetch':
        for (const [region, { stored }] of reports) antiEntropy.fetchUpTo(region, state.shard, stored);
        await this.untilCovered(state, storedVector, round);
        if (!(await this.fetchProofs(state))) return postponed;
        return { kind: 'fetched', claim, shard: state, stored: storedVector(state) };
      case 'end-streams': {
        const removed = removedByAll(reports);
        const ended = [...claim.replaces, ...[...removed.values()].flat()];
        const isSaved = await actorChanges.save(
          state,
          (shard) => endEarlierStreams(shard, claim, removed),
          ended,
        );
        return isSaved ? { kind: 'streams-ended', claim, actors: state.actors } : postponed;
      }
      case 'promise':
        return this.promiseEpoch(state);
      case 'membership':
        return this.applyNextMembership(state, round.decidedMembership);
      case 'apply': {
        await this.untilCovered(state, settledVector, round);
        // Wait until the removal of each region that the join has skipped (`excused`) is complete. Until
        // then, that region can return with a revocation of this region's escrow (ADR 0012).
        if (state.joinState.excused.some((region) => state.actors.removed.get(region)?.isComplete === false))
          return postponed;
        // The other regions keep writing. If their reports are too old by now, the shard is not up to date,
        // and needs another round.
        const ageMillis = this.context.clock.monotonicMillis() - round.respondedMillis;
        return { kind: 'applied', settled: settledVector(state), ageMillis };
      }
      case 'save': {
        const sharing = {
          regions: [this.context.identity.region, ...reports.keys()].sort(),
          isAgreed: false,
        };
        await actorChanges.save(state, ({ actors }) => ({ ...actors, isJoined: true, sharing }));
        return { kind: 'saved' };
      }
    }
  }

  /**
   * Asks all other regions to accept this database, and saves what their responses say about other databases.
   */
  private async askToAccept(state: ShardState, round: Round): Promise<JoinFact> {
    const { clock, peers } = this.context;
    const { actorChanges, kafkaBacklog, peerTracker, peerRequests } = this.parts;
    const { claim } = round;
    const { shard, joinState } = state;
    const request = { kind: 'join', shard, replacementRecord: claim, lastSeqs: joinState.ends } as const;
    const reports = new Map<string, ShardReport>();
    await peerRequests.sendToAll(request, requestMillisMax, (from, response) => {
      const replacementRecords = response.replacementRecords.filter((one) =>
        isValidReplacementRecord(one, this.context),
      );
      reports.set(from, { ...response, replacementRecords });
      return false;
    });
    this.parts.acceptedActors.reported(state, reports);
    await actorChanges.save(state, (stored) => learnFromReports(stored, claim.actor, reports));
    round.respondedMillis = clock.monotonicMillis();
    // The join need not wait for a region that is removed, or that may never have been started. The state
    // machine decides that from these facts.
    const hasWaited = round.respondedMillis - this.startedMillis >= silenceMillisMax;
    const others = peers.regions.map((region) => ({
      region,
      isSilent: hasWaited && peerTracker.lastHeartbeatMillisAgo(region) === null,
      isRemoving: state.actors.removed.has(region) || kafkaBacklog.isReadingForRemoval(state, region),
    }));
    return { kind: 'responded', claim, shard: state, reports, others };
  }

  /**
   * Fetches the signature (proof) of the last event of each stream, where it is missing. A clone needs them
   * to pass on the events of its source, which may be lost as soon as this region serves.
   *
   * @returns false while a region that may have a proof is silent, or events are still missing: those bring
   *   their own proofs
   */
  private async fetchProofs(state: ShardState): Promise<boolean> {
    const { storedProofs, waits } = this.parts;
    if (!covers(storedVector(state), requiredVector(state.joinState))) return false;
    const silent = await storedProofs.fetchProofsOfLastEvents(state);
    const wait = silent === undefined ? undefined : silentRegionWait(silent);
    waits.note(joinSubject(this.context.identity.region), state.shard, 'proofs', wait);
    return silent === undefined;
  }

  /** Waits until a vector of the shard covers what the other regions had stored, or the round is over. */
  private async untilCovered(
    state: ShardState,
    vectorOf: (state: ShardState) => VersionVector,
    { respondedMillis }: Round,
  ): Promise<void> {
    const required = requiredVector(state.joinState);
    const isDone = (): boolean => !this.isCurrent(state) || covers(vectorOf(state), required);
    await this.context.progress.until(isDone, respondedMillis + roundMillisMax);
  }

  /**
   * Promises the highest reported epoch. An epoch refers to a list of voters (a membership), so the promise
   * waits until this region stores that list.
   *
   * If a fork has discarded that list here while another region uses it, the join waits forever. The status
   * then says which regions to rebuild. `forks.gate.spec.ts` tests that with three regions, but not with a
   * clone or a bootstrap. The simulation can reach this wait after a restore of all five regions, and no
   * directed test covers that.
   */
  private async promiseEpoch(state: ShardState): Promise<JoinFact> {
    const { firstVoters, memberships, workQueue } = this.parts;
    if (!(await firstVoters.learn(state))) return postponed;
    const epoch = requiredEpoch(state.joinState);
    if (isAbove(epoch, state.strong.consensus.promised)) {
      if (!(await memberships.observeWhenStored(state, epoch))) return postponed;
      await workQueue.task(state.shard, (batch) => batch.strong.promise(epoch), nothingToLoad);
    }
    return { kind: 'promised' };
  }

  /**
   * Applies the next change of the voters (a membership record) without a leader.
   *
   * Usually a leader reports what is decided. If all regions that may lead have new databases, there is none,
   * and they cannot campaign before they know the membership of the epoch that they have promised. So each
   * round applies one record.
   *
   * @param decided number of a membership that was decided before the other regions responded
   */
  private async applyNextMembership(state: ShardState, decided: number): Promise<JoinFact> {
    const { leaders, memberships } = this.parts;
    const known: JoinFact = { kind: 'membership-known' };
    if (state.shard !== memberships.membershipShard || decided <= memberships.latest.number) return known;
    // The region stores what all others stored, so its log has every event that was decided then.
    const record = await memberships.nextRecord(state, leaders.ackOf(state).position);
    // Refresh after the search. If a record was applied meanwhile, the search may have found a later one,
    // which need not be decided.
    await memberships.refresh();
    if (!record || decided <= memberships.latest.number) return known;
    leaders.learnDecided(state, record);
    return postponed;
  }
}
