import {
  chooseFirstVoters,
  describeVoters,
  findRecord,
  regionsWithOtherVoters,
  type FirstVoters,
  type FirstVotersChoice,
} from '@atoll/core/consensus/first-voters.js';
import { mayVote } from '@atoll/core/lifecycle/join-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import { readHeartbeatRecord } from '../anti-entropy/heartbeat-sender.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import { TransportUnavailable, type IncomingRecord } from '../ports/transport.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { withTimeout } from '../runtime/with-timeout.js';
import type { ShardState } from '../shard/shard-state.js';
import type { KnownMemberships } from './known-memberships.js';
import type { LeaderTracker } from './leader-tracker.js';

export interface FirstVotersAgreementParts {
  readonly ownedShards: OwnedShards;
  readonly leaders: Pick<LeaderTracker, 'needsLeader'>;
  readonly memberships: KnownMemberships;
  readonly peerRequests: Pick<PeerRequests, 'sendToAll'>;
}

type Wait = Exclude<FirstVotersChoice, { readonly kind: 'record' }>;
type Reports = Map<string, FirstVoters>;
type Explanation = Pick<DeploymentProblem, 'problem' | 'remedy'>;

/**
 * A wait is reported after this many election timeouts, because regions start and restart one after another.
 * Records are compared at the same interval.
 */
const reportTimeouts = 5;

/**
 * Records the first voters of strong shards as soon as a shard needs a leader, and reports regions that have
 * other ones. `libs/core/consensus/first-voters.ts` has the rules.
 */
export class FirstVotersAgreement {
  private readonly background = new BackgroundWork();
  /** The latest record of each other region. A record never changes, so equal ones are not compared again. */
  private readonly records: Reports = new Map();
  /** The silent regions whose Kafka cluster has a heartbeat of them. */
  private readonly haveRun = new Set<string>();
  private waitingSinceMillis: number | undefined;
  private compareAtMillis = -Infinity;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: FirstVotersAgreementParts,
  ) {}

  start(): void {
    const { clock, timing, jobFailures } = this.context;
    this.background.repeat(clock, timing.heartbeatMillis, () =>
      jobFailures.attempt('voters check', () => this.check()),
    );
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  /**
   * Records the first voters if necessary, for a campaign that an operator has asked for.
   *
   * @param stopped a voter that an operator declared as lost. It need not respond
   * @throws OperatingError no_majority; LogUnavailable
   */
  async require(state: ShardState, stopped?: string): Promise<void> {
    const wait = await this.record(state, stopped);
    if (!wait) return;
    const { problem, remedy } = explain(wait);
    throw new OperatingError('no_majority', `${problem}; ${remedy}`);
  }

  /**
   * Lets a joining database take the record of the other regions, before it votes.
   *
   * @returns false if a region that has accepted the database has not responded now, and may have a record
   * @throws LogUnavailable
   */
  async learn(state: ShardState): Promise<boolean> {
    const { log } = this.context;
    const { memberships } = this.parts;
    if ((await memberships.readFirst()).isRecorded) return true;
    const { excused, reports: accepting } = state.joinState;
    if (excused.length > 0) await log.shards.storeVoters('excused', { voters: excused, witnesses: [] });
    const regions = [...accepting.keys()];
    const isEnough = (reports: Reports): boolean =>
      findRecord(reports) !== undefined || regions.every((region) => reports.has(region));
    const reports = await this.ask(state, 'read', isEnough);
    const recorded = findRecord(reports);
    if (recorded) await memberships.recordFirst(recorded);
    return isEnough(reports);
  }

  private async check(): Promise<void> {
    const { clock, timing } = this.context;
    const { ownedShards, leaders, memberships } = this.parts;
    const state = ownedShards
      .numbers()
      .flatMap((shard) => ownedShards.stateOf(shard) ?? [])
      .find((owned) => mayVote(owned.joinState) && leaders.needsLeader(owned));
    // Decided memberships include the first one, and replace each record.
    if (!state || memberships.latest.number > 1) return this.report(undefined);
    const wait = await this.record(state);
    const nowMillis = clock.monotonicMillis();
    const reportMillis = reportTimeouts * timing.electionMillis;
    if (wait) {
      this.waitingSinceMillis ??= nowMillis;
      const isLasting = nowMillis - this.waitingSinceMillis >= reportMillis;
      // The status reports a lost majority anyway.
      this.report(isLasting && wait.kind !== 'no-majority' ? explain(wait) : undefined);
    } else if (nowMillis >= this.compareAtMillis) {
      this.compareAtMillis = nowMillis + reportMillis;
      await this.compareRecords(state);
    }
  }

  /** @returns `undefined` if the first voters are recorded now */
  private async record(state: ShardState, stopped?: string): Promise<Wait | undefined> {
    const { identity, telemetry } = this.context;
    const { memberships } = this.parts;
    // After an upgrade, the database may have decided memberships instead of a record.
    if (!(await memberships.readFirst()).isRecorded) await memberships.refresh();
    const own = await memberships.proposeFirst();
    if (own.isRecorded) return undefined;
    const reports = await this.ask(state, 'propose', (some) => findRecord(some) !== undefined);
    reports.set(identity.region, own);
    if (stopped !== undefined && !reports.has(stopped)) reports.set(stopped, own);
    let choice = chooseFirstVoters(own, reports);
    // An election without a record in reach shows that a silent region has run.
    if (choice.kind === 'needs-response' && state.strong.hasNoElectionYet)
      choice = chooseFirstVoters(own, reports, await this.findNeverRun(choice.regions));
    if (choice.kind !== 'record') return choice;
    await memberships.recordFirst(choice.voters);
    const voters = describeVoters(memberships.first);
    telemetry.log('info', 'recorded the first voters of strong shards', { voters });
    return undefined;
  }

  /** The regions whose own Kafka cluster responds, and has no heartbeat of them. */
  private async findNeverRun(regions: readonly string[]): Promise<readonly string[]> {
    const { clock, timing, transport } = this.context;
    const neverRun: string[] = [];
    const check = async (region: string): Promise<void> => {
      const isOfRegion = (record: IncomingRecord): boolean =>
        readHeartbeatRecord(record, this.context, region) !== undefined;
      try {
        const heartbeat = await withTimeout(clock, transport.lastControlRecord(isOfRegion, region), {
          deadlineMillis: clock.monotonicMillis() + timing.electionMillis,
          timeoutError: () =>
            new OperatingError('deadline_exceeded', `the cluster of ${region} does not respond`),
        });
        if (heartbeat) this.haveRun.add(region);
        else neverRun.push(region);
      } catch (error) {
        if (!(error instanceof TransportUnavailable || error instanceof OperatingError)) throw error;
      }
    };
    const unknown = regions.filter(
      (region) => this.context.peers.regions.includes(region) && !this.haveRun.has(region),
    );
    await Promise.all(unknown.map(check));
    return neverRun;
  }

  private async compareRecords(state: ShardState): Promise<void> {
    const { peers, identity } = this.context;
    const own = this.parts.memberships.first;
    const areEqual =
      this.records.size === peers.regions.length && regionsWithOtherVoters(own, this.records).length === 0;
    if (!areEqual)
      for (const [region, report] of await this.ask(state, 'read', () => false))
        if (report.isRecorded) this.records.set(region, report);
    const differing = regionsWithOtherVoters(own, this.records);
    if (differing.length === 0) return this.report(undefined);
    const lists = [...new Map(this.records).set(identity.region, own)]
      .map(([region, record]) => `${region} has ${describeVoters(record)}`)
      .sort();
    this.report({
      problem: `the regions have different voters, so strong writes can be lost: ${lists.join('; ')}`,
      remedy: 'keep the region whose strong writes matter most, and clone it: follow the runbook atoll-fork',
    });
  }

  /** Collects the reports of the other regions, until they are enough or the requests have ended. */
  private async ask(
    { shard }: ShardState,
    purpose: 'read' | 'propose',
    isEnough: (reports: Reports) => boolean,
  ): Promise<Reports> {
    const reports: Reports = new Map();
    if (isEnough(reports)) return reports;
    await this.parts.peerRequests.sendToAll(
      { kind: 'status', shard, firstVoters: purpose },
      this.context.timing.consensusRequestMillisMax,
      (region, { firstVoters }) => firstVoters !== undefined && isEnough(reports.set(region, firstVoters)),
    );
    return reports;
  }

  private report(found: Explanation | undefined): void {
    this.context.telemetry.report(
      'voters',
      found ? [{ subject: 'voters', severity: 'error', ...found }] : [],
    );
  }
}

function explain({ kind, regions }: Wait): Explanation {
  const names = regions.join(', ');
  const effect = 'strong types have no leader yet';
  switch (kind) {
    case 'other-settings':
      return {
        problem: `${effect}, because the settings of ${names} list different voters`,
        remedy: 'use the same regions and the same ATOLL_VOTERS everywhere',
      };
    case 'needs-response':
      return {
        problem: `${effect}, because ${names} does not respond, and may have elected one already`,
        remedy: `start or connect ${names}. For a region that has never run, it is enough to start its Kafka, or to leave it out of ATOLL_VOTERS`,
      };
    case 'no-majority':
      return { problem: `${effect}, because no majority responds`, remedy: `start or connect ${names}` };
  }
}
