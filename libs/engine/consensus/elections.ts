import type { Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { isAbove, nextEpoch, sameEpoch, type Epoch } from '@atoll/core/consensus/epoch.js';
import { isMajority, mayLead, withoutVoter } from '@atoll/core/consensus/membership.js';
import {
  electionResult,
  preVote,
  type ElectionResult,
  type PromiseResult,
} from '@atoll/core/consensus/promises.js';
import { positionOf, reaches, type Position } from '@atoll/core/consensus/strong-log.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import { mayServe, mayVote } from '@atoll/core/lifecycle/join-state.js';
import { hasStrongType } from '@atoll/core/entity/entity-type.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { type ShardState, storedVector } from '../shard/shard-state.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { LeaderTracker, TrackedShard } from './leader-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { FirstVotersAgreement } from './first-voters-agreement.js';
import type { KnownMemberships } from './known-memberships.js';
import type { Response } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface ElectionsParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly leaders: LeaderTracker;
  readonly peerRequests: PeerRequests;
  readonly memberships: KnownMemberships;
  readonly firstVoters: Pick<FirstVotersAgreement, 'require'>;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchUpTo'>;
}

/**
 * The limit of attempts in one election. A candidate that is preempted by a higher epoch tries again with an
 * epoch above that.
 */
const campaignAttemptsMax = 4;

/**
 * Time for a candidate to fetch the log that it is missing, and to get its term start decided, in election
 * timeouts.
 */
const termStartTimeouts = 3;

/**
 * A region that joins with a new database leads only if no other one can, after so many election timeouts.
 */
const joiningTimeouts = 2;

/** The random part of the timeout in the first election of a shard, in election timeouts. */
const firstElectionJitter = 0.25;

/** The membership is read again every 4 heartbeats, in case no other region mentions a new one. */
const membershipRefreshTicks = 4;

/** Time for another region to become the leader. It may have to fetch a part of the log first. */
const handoverMillisMax = 10_000;
/** Time for the leader's last events to be decided before a planned handover. */
const drainMillisMax = 3_000;

const nothingToLoad = (): readonly never[] => [];

/** The leader of a shard after a handover. */
export interface Handover {
  readonly region: string;
  readonly epoch: Epoch;
}

/** The regions that have promised an epoch, each with the end of its strong log at that time. */
type Promises = ReadonlyMap<string, Position>;

/**
 * Decides which region leads each strong shard (PROTOCOL §8). This is Raft's leader election: an epoch is a
 * term, a promise is a vote, "decided" means committed, and the term start entry is the entry that a new
 * leader writes first.
 *
 *     follower
 *        │  no heartbeat for an election timeout
 *     pre-vote
 *        │  a majority would promise its epoch
 *     candidate
 *        │  a majority has promised its epoch
 *     leader
 *        │  a majority has stored its term start entry
 *     serving leader: executes commands and answers reads
 *
 * A region that learns of a higher epoch becomes a follower again. Unlike in Raft, a candidate with a shorter
 * log can win: it fetches the missing entries from its voters before it starts its term. A membership is a
 * numbered list of the voters.
 *
 * The rules are pure functions in `libs/core/consensus/promises.ts`: `preVote`, `requestPromise`,
 * `electionResult`, `mayStartTerm` and `isServing`. This class runs them for the shards that this process
 * owns, sends the requests, and answers other candidates.
 */
export class Elections {
  private readonly background = new BackgroundWork();
  private tickCount = 0;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ElectionsParts,
  ) {}

  start(): void {
    this.background.repeat(this.context.clock, this.context.timing.heartbeatMillis, () => this.tick());
  }

  async stop(): Promise<void> {
    const stopped = this.background.stop();
    this.context.progress.notify();
    await stopped;
    await this.parts.memberships.stop();
  }

  private tick(): void {
    this.parts.leaders.sendHeartbeats();
    this.refreshMemberships();
    for (const shard of this.parts.ownedShards.numbers()) this.checkLeader(shard);
  }

  /** Reads the membership at once if another region has used a later one, and from time to time otherwise. */
  private refreshMemberships(): void {
    const { ownedShards, memberships } = this.parts;
    this.tickCount += 1;
    const { number } = memberships.latest;
    const isBehind = ownedShards
      .numbers()
      .some((shard) => (ownedShards.stateOf(shard)?.strong.highestEpoch.membership ?? 0) > number);
    if (isBehind || this.tickCount % membershipRefreshTicks === 1) memberships.refreshSoon();
  }

  /** Starts a campaign if the shard has no leader, or its leader belongs to an earlier membership. */
  private checkLeader(shard: number): void {
    const { clock, log, timing } = this.context;
    const { ownedShards, leaders, memberships } = this.parts;
    const state = ownedShards.stateOf(shard);
    const tracked = leaders.trackedOf(shard);
    // A new database may vote only after it has recovered what its region had promised and stored.
    if (!state || !mayVote(state.joinState) || !tracked || tracked.isCampaigning) return;
    if (!hasStrongType(this.context.userTypes) && state.strong.hasNoElectionYet) return;
    const now = clock.monotonicMillis();
    if (!memberships.first.isRecorded) {
      // Only the timeout of the first candidate may end meanwhile, or all would campaign at the same moment.
      const earliestMillis = now - timing.electionMillis * firstElectionJitter;
      tracked.leaderlessSinceMillis = Math.max(tracked.leaderlessSinceMillis, earliestMillis);
      return;
    }
    const { latest } = memberships;
    const isOutdated = state.strong.consensus.promised.membership < latest.number;
    if (isOutdated && state.strong.isServing(log.identity.actor)) {
      this.startCampaign(tracked, () => this.moveToLatestMembership(state));
      return;
    }
    if (leaders.hasActiveLeader(state, latest.number)) {
      tracked.leaderlessSinceMillis = now - leaders.silenceMillis(state);
      tracked.electionTimeoutMillis = undefined;
      return;
    }
    // A witness is a voter that never leads.
    if (!mayLead(latest, log.identity.region)) return;
    tracked.electionTimeoutMillis ??= this.drawElectionTimeout(state);
    if (now - tracked.leaderlessSinceMillis < tracked.electionTimeoutMillis) return;
    this.startCampaign(tracked, () => this.campaignAfterPreVote(state));
  }

  private startCampaign(tracked: TrackedShard, work: () => Promise<void>): void {
    tracked.isCampaigning = true;
    this.restartTimer(tracked);
    const running = work()
      .catch((error: unknown) => {
        if (!isTransient(error)) throw error;
        this.context.telemetry.log('info', 'election failed', { reason: error.message });
      })
      .finally(() => {
        tracked.isCampaigning = false;
      });
    this.background.add(running);
  }

  /**
   * Restarts the election timer. As in Raft, this happens when a campaign begins and at a promise. It also
   * happens at a granted pre-vote: that candidate needs time to store its own promise, and a campaign in that
   * time would split the votes.
   */
  private restartTimer(tracked: TrackedShard | undefined): void {
    if (!tracked) return;
    tracked.leaderlessSinceMillis = this.context.clock.monotonicMillis();
    tracked.electionTimeoutMillis = undefined;
  }

  /**
   * A leader of an earlier membership starts a new term in the latest one, or hands over if it may not lead
   * there.
   */
  private async moveToLatestMembership(state: ShardState): Promise<void> {
    const { log } = this.context;
    const { memberships } = this.parts;
    if (mayLead(memberships.latest, log.identity.region)) {
      await this.runElection(state);
      return;
    }
    const [to] = this.candidatesFor(state.shard);
    if (to !== undefined) await this.handOver(state, to, { force: false });
  }

  /** The regions that may lead a shard. The first one differs from shard to shard, to spread the leaders. */
  candidatesFor(shard: number): readonly string[] {
    const { latest } = this.parts.memberships;
    const order = latest.voters.filter((region) => mayLead(latest, region));
    const first = shard % order.length;
    return [...order.slice(first), ...order.slice(0, first)];
  }

  /**
   * Chooses the election timeout. It is random, as in Raft. For the first election of a shard the order of
   * candidates decides instead.
   */
  private drawElectionTimeout({ shard, strong, joinState }: ShardState): number {
    const { timing, random, log } = this.context;
    // A region that is still joining waits longer, because it would accept no commands as the leader.
    if (!mayServe(joinState)) return timing.electionMillis * joiningTimeouts * (1 + random.fraction());
    if (!strong.hasNoElectionYet) return timing.electionMillis * (1 + random.fraction());
    const rank = this.candidatesFor(shard).indexOf(log.identity.region);
    return timing.electionMillis * (rank + random.fraction() * firstElectionJitter);
  }

  /**
   * Runs an election only if a majority would vote for this region. Otherwise a partitioned region, which
   * receives no heartbeats, would depose a healthy leader.
   */
  private async campaignAfterPreVote(state: ShardState): Promise<void> {
    const { timing, log } = this.context;
    const { peerRequests, memberships } = this.parts;
    const epoch = await this.nextEpochFor(state);
    const voters = memberships.votersIn(epoch.membership);
    const supporters = new Set<string>();
    if (preVote(state.strong.consensus, epoch, { hasLeader: false })) supporters.add(log.identity.region);
    const hasMajority = (): boolean => isMajority(voters, (region) => supporters.has(region));
    const request = { kind: 'prevote', shard: state.shard, epoch, candidate: log.identity.region } as const;
    if (!hasMajority())
      await peerRequests.sendToAll(request, timing.consensusRequestMillisMax, (region, vote) => {
        memberships.observe(state, vote.promised);
        if (vote.granted) supporters.add(region);
        return hasMajority();
      });
    // Make only one attempt. If this region loses, a second attempt with a higher epoch would depose the
    // winner.
    if (hasMajority()) await this.runElection(state, 1);
  }

  /**
   * Makes this region the leader, even if there is another leader.
   *
   * @param stopped a voter that an operator declared as lost. No promise of it is needed (PROTOCOL §8)
   * @returns the new epoch
   * @throws OperatingError no_majority, not_leader, invalid_request
   */
  async campaign(state: ShardState, stopped?: string): Promise<Epoch> {
    const { log } = this.context;
    const { leaders, memberships, firstVoters } = this.parts;
    if (mayServe(state.joinState)) await firstVoters.require(state, stopped);
    if (!mayLead(memberships.latest, log.identity.region))
      throw new OperatingError(
        'invalid_request',
        `${log.identity.region} is not a voter that may lead shards`,
      );
    if (!mayServe(state.joinState))
      throw new OperatingError(
        'not_leader',
        `${log.identity.region} is joining with a new database, and cannot lead yet`,
      );
    const { number } = memberships.latest;
    state.strong.excludedVoter = stopped === undefined ? undefined : { region: stopped, membership: number };
    const tracked = leaders.trackedOf(state.shard);
    if (tracked) tracked.isCampaigning = true;
    try {
      return await this.runElection(state);
    } finally {
      if (tracked) tracked.isCampaigning = false;
    }
  }

  /**
   * Runs an election: chooses an epoch, collects promises of a majority, and starts the term.
   *
   * @throws OperatingError no_majority
   */
  private async runElection(state: ShardState, attemptsMax = campaignAttemptsMax): Promise<Epoch> {
    const { telemetry } = this.context;
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const epoch = await this.nextEpochFor(state);
      const promises = await this.requestPromises(state, epoch);
      const result = this.electionResultOf(state, epoch, promises);
      if (result.kind !== 'chosen') continue;
      if (!(await this.startTerm(state, { epoch, adopted: result.position }))) continue;
      telemetry.count('elections_won_total');
      return epoch;
    }
    throw new OperatingError(
      'no_majority',
      `no majority of the voters promised an epoch to ${this.context.log.identity.region}`,
    );
  }

  private electionResultOf(
    { strong }: ShardState,
    { membership }: Epoch,
    promises: Promises,
  ): ElectionResult {
    const { all } = this.parts.memberships;
    const { excludedVoter: excluded } = strong;
    const isExcluded = excluded?.membership === membership;
    return electionResult(promises, isExcluded ? withoutVoter(all, excluded.region) : all, membership);
  }

  /**
   * Collects promises, of this region first, until they are enough for a result of the election, or the
   * requests have ended.
   */
  private async requestPromises(state: ShardState, epoch: Epoch): Promise<Promises> {
    const { log, timing } = this.context;
    const { workQueue, peerRequests, memberships } = this.parts;
    const promises = new Map<string, Position>();
    const { shard } = state;
    const own = await workQueue.task(shard, (batch) => batch.strong.promise(epoch), nothingToLoad);
    if (own.kind === 'rejected') {
      state.strong.observeEpoch(own.promised);
      return promises;
    }
    promises.set(log.identity.region, own.position);
    const hasResult = (): boolean => this.electionResultOf(state, epoch, promises).kind !== 'waiting';
    if (hasResult()) return promises;
    const request = { kind: 'promise', shard, epoch } as const;
    await peerRequests.sendToAll(
      request,
      timing.consensusRequestMillisMax,
      (region, { promised, granted, position, stored, actor }) => {
        memberships.observe(state, promised);
        // An earlier database of a region does not know what the present one has promised and stored.
        if (!granted || isReplaced(state.actors, actor)) return false;
        promises.set(region, position);
        if (!reaches(this.positionOf(state), position))
          this.parts.antiEntropy.fetchUpTo(region, shard, stored);
        return hasResult();
      },
    );
    return promises;
  }

  /**
   * Waits until this region stores the log up to `adopted`, the position that the election has chosen from
   * the logs of the voters. Then writes the term start entry, and waits until that is decided.
   *
   * @returns false if another candidate preempted it, or the time was too short
   */
  private async startTerm(
    state: ShardState,
    election: { readonly epoch: Epoch; readonly adopted: Position },
  ): Promise<boolean> {
    const { clock, timing, progress } = this.context;
    const { ownedShards, workQueue, leaders } = this.parts;
    const deadlineMillis = clock.monotonicMillis() + termStartTimeouts * timing.electionMillis;
    const leftMillis = (): number => deadlineMillis - clock.monotonicMillis();
    const mayContinue = (): boolean =>
      !this.background.isStopping &&
      leftMillis() > 0 &&
      ownedShards.stateOf(state.shard) === state &&
      sameEpoch(state.strong.consensus.promised, election.epoch);
    while (mayContinue() && !reaches(this.positionOf(state), election.adopted))
      await progress.next(leftMillis());
    if (!mayContinue()) return false;
    const termStart = await workQueue.task(
      state.shard,
      (batch) => batch.strong.startTerm(election),
      nothingToLoad,
    );
    if (!termStart) return false;
    leaders.sendHeartbeats();
    while (mayContinue() && !state.strong.isServing(termStart.leader)) await progress.next(leftMillis());
    return state.strong.isServing(termStart.leader);
  }

  /** Answers a candidate. The response is sent after the promise was stored. */
  async handlePromise(
    state: ShardState,
    epoch: Epoch,
  ): Promise<Extract<Response, { readonly kind: 'promised' }>> {
    const { progress } = this.context;
    const { workQueue, leaders, memberships } = this.parts;
    // A new database may have forgotten a promise until it has caught up (`mayVote`). An epoch of an unknown
    // membership is rejected too. That membership may not exist, and then no region could ever campaign with
    // a higher epoch.
    const mayPromise = mayVote(state.joinState) && (await memberships.observeWhenStored(state, epoch));
    const result: PromiseResult = mayPromise
      ? await workQueue.task(state.shard, (batch) => batch.strong.promise(epoch), nothingToLoad)
      : { kind: 'rejected', promised: state.strong.consensus.promised };
    progress.notify();
    const granted = result.kind === 'granted';
    // The request does not identify the database of the candidate. So a replaced database can get this vote,
    // which delays the election.
    if (granted) this.restartTimer(leaders.trackedOf(state.shard));
    const position = granted ? result.position : this.positionOf(state);
    const promised = granted ? epoch : result.promised;
    state.strong.observeEpoch(promised);
    const { actor } = this.context.identity;
    return { kind: 'promised', granted, promised, position, stored: storedVector(state), actor };
  }

  handlePreVote(
    state: ShardState,
    epoch: Epoch,
    candidate: string,
  ): Extract<Response, { readonly kind: 'prevoted' }> {
    const { consensus } = state.strong;
    const hasLeader = this.parts.leaders.hasActiveLeader(state, epoch.membership);
    // Without its database, this region cannot promise anything.
    const hasLease = this.context.clock.monotonicMillis() < state.leaseUntilMillis;
    const granted =
      hasLease &&
      mayVote(state.joinState) &&
      preVote(consensus, epoch, { hasLeader }) &&
      !this.hasPriorityOver(state, epoch, candidate);
    if (granted) this.restartTimer(this.parts.leaders.trackedOf(state.shard));
    return { kind: 'prevoted', granted, promised: consensus.promised };
  }

  /**
   * Breaks the tie between two candidates. If they granted each other's pre-vote, each would promise its own
   * epoch, and neither would get a majority. This region has priority if it campaigns too, its epoch is not
   * lower, and it comes first in `candidatesFor`.
   */
  private hasPriorityOver({ shard, strong }: ShardState, epoch: Epoch, candidate: string): boolean {
    const { log } = this.context;
    const { leaders, memberships } = this.parts;
    if (leaders.trackedOf(shard)?.isCampaigning !== true) return false;
    const ownEpoch = nextEpoch(strong.highestEpoch, memberships.latest.number);
    if (!ownEpoch || isAbove(epoch, ownEpoch)) return false;
    const order = this.candidatesFor(shard);
    return order.indexOf(log.identity.region) < order.indexOf(candidate);
  }

  /**
   * An epoch above all that this region knows of.
   *
   * @throws OperatingError not_leader
   */
  private async nextEpochFor({ strong }: ShardState): Promise<Epoch> {
    const { memberships } = this.parts;
    const highest = strong.highestEpoch;
    if (highest.membership > memberships.latest.number) await memberships.refresh();
    const next = nextEpoch(highest, memberships.latest.number);
    if (next) return next;
    throw new OperatingError(
      'not_leader',
      `this region has not received membership ${highest.membership} yet`,
    );
  }

  private positionOf({ strong, cursors }: ShardState): Position {
    const stored = (actor: Actor): number => cursors.get(actor)?.stored ?? 0;
    return positionOf(strong.consensus.termStarts, stored);
  }

  /**
   * Makes a region the leader of a shard that this process owns. Planned: the leader stops taking commands,
   * waits until its last one is decided, and asks the region to campaign. Forced: the region campaigns at
   * once.
   *
   * @throws OperatingError not_leader, no_majority, PeerUnavailable
   */
  async handOver(state: ShardState, to: string, { force }: { readonly force: boolean }): Promise<Handover> {
    const { log } = this.context;
    const { leaders } = this.parts;
    const here = log.identity.region;
    const leader = leaders.leaderOf(state);
    const { shard } = state;
    // `to` leads already, so there is nothing to do. But if `to` is this region and its term start is not
    // decided, it campaigns again.
    if (leader === to && !force && (to !== here || state.strong.isServing(log.identity.actor)))
      return { region: to, epoch: state.strong.consensus.promised };
    if (force || leader === undefined) return this.campaignIn(state, to);
    if (leader !== here) {
      const request = { kind: 'handover', shard, to, force } as const;
      return this.parts.peerRequests.send(leader, request, handoverMillisMax);
    }
    await this.drain(state);
    try {
      return await this.campaignIn(state, to);
    } finally {
      state.strong.isDraining = false;
    }
  }

  private async campaignIn(state: ShardState, to: string): Promise<Handover> {
    const { log } = this.context;
    const { peerRequests } = this.parts;
    const { shard } = state;
    if (to === log.identity.region) return { region: to, epoch: await this.campaign(state) };
    return peerRequests.send(to, { kind: 'campaign', shard }, handoverMillisMax);
  }

  /**
   * Stops accepting commands, and waits until all accepted ones are decided.
   *
   * @throws OperatingError no_majority
   */
  private async drain(state: ShardState): Promise<void> {
    const { clock, progress } = this.context;
    const { workQueue } = this.parts;
    const { strong } = state;
    const deadlineMillis = clock.monotonicMillis() + drainMillisMax;
    strong.isDraining = true;
    try {
      // An empty task: it runs after the batch that is being decided now.
      await workQueue.task(state.shard, () => undefined, nothingToLoad);
      const hasUndecided = (): boolean =>
        [...strong.undecided.values()].some(({ dot }) => strong.statusOf(dot) === 'undecided');
      while (hasUndecided()) {
        const leftMillis = deadlineMillis - clock.monotonicMillis();
        if (leftMillis <= 0)
          throw new OperatingError('no_majority', "the leader's last commands were not decided in time");
        await progress.next(leftMillis);
      }
    } catch (error) {
      strong.isDraining = false;
      throw error;
    }
  }
}
