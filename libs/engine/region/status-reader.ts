import { isPurged } from '@atoll/core/entity/lifetime.js';
import { regionOf } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { OutboxRelay } from '../outbox/outbox-relay.js';
import type { Admission } from '../writes/admission.js';
import type { LeaderTracker } from '../consensus/leader-tracker.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { Publisher } from '../replication/publisher.js';
import type { Receiver } from '../replication/receiver.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { Staleness } from '../anti-entropy/staleness.js';
import type { CommitHealth } from '../executor/commit-health.js';
import type { Forks } from '../lifecycle/forks.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import { isTransient } from '../runtime/errors.js';
import { withTimeout } from '../runtime/with-timeout.js';
import {
  combineStatus,
  type AskedProcess,
  type LocalStatus,
  type RegionStatus,
  type ServiceStatus,
} from './region-status.js';
import type { IndexBuilder } from '../queries/index-builder.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import type { Handover } from '../consensus/elections.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { ProcessRow } from '../ports/stores/ownership-store.js';
import type { LinkStatus, ProcessReport } from '../protocol/process-report.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { OperationsReader } from './operations-reader.js';
import { withReportedWait } from './unfinished-operations.js';
import type { ProtocolVersions } from '../protocol/protocol-versions.js';
import type { LargeEntities } from '../shard/large-entities.js';

export interface StatusReaderParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly receiver: Pick<Receiver, 'blockingEvents'>;
  readonly publisher: Publisher;
  readonly outboxRelay: Pick<OutboxRelay, 'backlog'>;
  readonly antiEntropy: AntiEntropy;
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly cursors: RegionCursors;
  readonly admission: Pick<Admission, 'inProgress'>;
  readonly leaders: Pick<LeaderTracker, 'hasLeaderWithMajority' | 'needsLeader' | 'leaderOf'>;
  readonly owners: Pick<ShardOwners, 'isDatabaseFailing' | 'peerProcesses'>;
  readonly indexBuilder: Pick<IndexBuilder, 'status'>;
  readonly operationsReader: OperationsReader;
  readonly protocolVersions: Pick<ProtocolVersions, 'rejectionOf'>;
  readonly staleness: Pick<Staleness, 'age' | 'since'>;
  readonly processRequests: Pick<ProcessRequests, 'send'>;
  readonly lifecycle: Pick<RegionLifecycle, 'isStopped' | 'state' | 'rejection'>;
  readonly forks: Pick<Forks, 'lastFound'>;
  readonly largeEntities: Pick<LargeEntities, 'refresh'>;
  readonly commitHealth: Pick<CommitHealth, 'problem'>;
}

/** The time limit for each response of the database, or of a peer process. */
const waitMillisMax = 1_000;
/** The time that a new process has to connect to its Kafka, before it is reported as isolated. */
const connectMillisMax = 10_000;

/**
 * Reads the status for operators. Each method reaches further than the one before: `report` uses memory,
 * `readLocal` the database, `readRegion` the peer processes, and `read` the other regions.
 *
 * Operators need the status most during a failure. So the last two limit each wait, and report missing parts
 * as unknown.
 */
export class StatusReader {
  private readonly startedMillis: number;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: StatusReaderParts,
  ) {
    this.startedMillis = context.clock.monotonicMillis();
  }

  /**
   * Reads the status of the region, with its unfinished operations. Another region that has just become
   * silent delays the result by half a second.
   */
  async read(): Promise<ServiceStatus> {
    const readingOperations = this.parts.operationsReader.read(this.report().links);
    const backlog = this.orErrorIfSlow(this.parts.outboxRelay.backlog());
    const [status, operations, outbox, drain] = await Promise.all([
      this.readRegion(),
      readingOperations,
      backlog,
      this.drainWarnings(),
    ]);
    return {
      ...status,
      operations: operations.map((operation) => withReportedWait(operation, status)),
      protocolVersion: this.context.protocol.range.oldest,
      hasExpiringTypes: [...this.context.userTypes.values()].some(isPurged),
      outbox: outbox instanceof Error ? null : outbox,
      problems: [...status.problems, ...drain],
    };
  }

  /** Asks the other processes of this region. One that does not respond delays the result by a second. */
  async readRegion(): Promise<RegionStatus> {
    const processes = await this.askProcesses();
    return combineStatus(this.localStatus(), processes);
  }

  /** Reads the status of this process. It also sets the gauges that nothing else keeps current. */
  async readLocal(): Promise<LocalStatus> {
    // Set the gauges first, because the queries may fail.
    this.setGauges(this.report());
    await Promise.all([this.parts.cursors.readUnownedShards(0), this.parts.outboxRelay.backlog()]);
    return this.localStatus();
  }

  /** Builds the report of this process from memory, without I/O. */
  report(): ProcessReport {
    const { clock, peers, processId, telemetry, version } = this.context;
    const { ownedShards, lifecycle, commitHealth, clockGuard, forks } = this.parts;
    const nowMillis = clock.monotonicMillis();
    const states = ownedShards.numbers().flatMap((shard) => ownedShards.stateOf(shard) ?? []);
    const stoppedStreams = states.flatMap(({ shard }) => this.stoppedStreams(shard));
    const { isTrusted, disagreements } = clockGuard.reading();
    const largeEntities = this.parts.largeEntities.refresh();
    return {
      process: processId,
      version,
      uptimeMillis: Math.round(nowMillis - this.startedMillis),
      owned: states.filter(({ leaseUntilMillis }) => leaseUntilMillis > nowMillis).map(({ shard }) => shard),
      problem: (lifecycle.rejection ?? commitHealth.problem)?.message ?? null,
      isolated: this.isIsolated(),
      clock: { isTrusted, disagreements },
      pending: states.reduce((sum, { unapplied }) => sum + unapplied.pending, 0),
      quarantined: states.reduce((sum, { unapplied }) => sum + unapplied.quarantined, 0),
      stoppedStreams,
      forks: forks.lastFound,
      largeEntities,
      problems: telemetry.problems(),
      links: peers.regions.map((peer) => this.linkStatus(peer, stoppedStreams)),
    };
  }

  /**
   * Whether the database fails for this process, while another process of the region has a valid lease. The
   * fault is then in this process or its network, and not in Postgres.
   */
  async hasLostDatabaseAlone(): Promise<boolean> {
    const { lifecycle, owners, processRequests } = this.parts;
    if (!owners.isDatabaseFailing || lifecycle.rejection) return false;
    const responses = await Promise.all(
      owners.peerProcesses.map((address) =>
        this.orErrorIfSlow(processRequests.send(address, { kind: 'report' })),
      ),
    );
    return responses.some(
      (one) => !(one instanceof Error) && one.kind === 'report' && one.report.owned.length > 0,
    );
  }

  /** Known leader and epoch of each strong shard that this process owns. */
  leaders(): ReadonlyMap<number, Handover> {
    const { ownedShards, leaders } = this.parts;
    const known = new Map<number, Handover>();
    for (const shard of ownedShards.numbers()) {
      const state = ownedShards.stateOf(shard);
      const region = state && leaders.leaderOf(state);
      if (state && region !== undefined) known.set(shard, { region, epoch: state.strong.consensus.promised });
    }
    return known;
  }

  /**
   * The staleness of each owned shard: an upper bound on the age of any event that it has not applied, in
   * milliseconds; `null` if unknown.
   */
  stalenessOfShards(): ReadonlyMap<number, number | null> {
    const { ownedShards, staleness } = this.parts;
    return new Map(
      ownedShards.numbers().map((shard) => [shard, staleness.age(staleness.since(shard, 'applied'))]),
    );
  }

  /**
   * Warns while this region has given away its escrow (a drain). A drain lasts until an operator ends it,
   * which is easy to forget.
   */
  private async drainWarnings(): Promise<RegionStatus['problems']> {
    const { log, identity } = this.context;
    if ((await this.orErrorIfSlow(log.ownership.isDrained())) !== true) return [];
    const problem = 'it is drained, so it gets no units to sell during a network partition';
    const remedy = `after the maintenance, run atoll escrow resume --region ${identity.region} --apply`;
    return [{ subject: 'escrow', severity: 'warning', problem, remedy }];
  }

  /**
   * Whether the components run. They wait for the first check of the database, but keep running during a
   * later check.
   */
  private get isReplicating(): boolean {
    const { state } = this.parts.lifecycle;
    return state.name === 'checking' ? state.isRunning : !this.parts.lifecycle.isStopped;
  }

  /**
   * Whether the process has no connection to its own Kafka; `null` if it does not need one now, or has only
   * just started.
   */
  private isIsolated(): boolean | null {
    const { clock, transport } = this.context;
    if (!this.isReplicating) return null;
    if (transport.isConnected()) return false;
    return clock.monotonicMillis() - this.startedMillis < connectMillisMax ? null : true;
  }

  private localStatus(): LocalStatus {
    const { region, actor, shards } = this.context.identity;
    const indexes = this.parts.indexBuilder.status();
    return { ...this.report(), region, actor, shards, indexes, cursors: this.cursorMap(shards) };
  }

  /**
   * Asks each peer process for its report. The leases in the database list the processes.
   *
   * @returns `undefined` if the database does not respond, or the region does not replicate and so renews no
   *   leases
   */
  private async askProcesses(): Promise<readonly AskedProcess[] | undefined> {
    if (!this.isReplicating) return undefined;
    const rows = await this.orErrorIfSlow(this.context.log.ownership.processes());
    return rows instanceof Error ? undefined : Promise.all(rows.map((row) => this.ask(row)));
  }

  private async ask(row: ProcessRow): Promise<AskedProcess> {
    const { processId, timing } = this.context;
    // The caller adds the report of this process. A process whose lease has ended is probably dead, so it is
    // not asked.
    if (row.id === processId || row.ageMillis >= timing.leaseMillis) return row;
    const response = await this.orErrorIfSlow(
      this.parts.processRequests.send(row.address, { kind: 'report' }),
    );
    if (response instanceof Error) return { ...row, answer: response };
    // After a restart, a new process has the address of the one that ended.
    const isSameProcess = response.kind === 'report' && response.report.process === row.id;
    return isSameProcess ? { ...row, answer: response.report } : row;
  }

  /** @returns the error if the work fails with a transient error, or takes too long */
  private async orErrorIfSlow<T>(work: Promise<T>): Promise<T | Error> {
    const { clock } = this.context;
    const deadlineMillis = clock.monotonicMillis() + waitMillisMax;
    const timeoutError = (): OperatingError =>
      new OperatingError('deadline_exceeded', `no response within ${waitMillisMax} ms`);
    try {
      return await withTimeout(clock, work, { deadlineMillis, timeoutError });
    } catch (error) {
      if (!isTransient(error)) throw error;
      return error;
    }
  }

  /**
   * Sets the gauges of this process. An unknown value is NaN, so that a sum over the processes is unknown
   * too.
   */
  private setGauges({ owned, isolated, pending, quarantined, links }: ProcessReport): void {
    const { identity, telemetry, version } = this.context;
    const { ownedShards, workQueue, admission } = this.parts;
    const { requests, bytes, commands } = admission.inProgress;
    telemetry.gauge('info', 1, { deployment: identity.deployment, version });
    telemetry.gauge('requests_in_flight', requests);
    telemetry.gauge('request_bytes_in_flight', bytes);
    telemetry.gauge('commands_in_flight', commands);
    telemetry.gauge('command_queue', workQueue.depths.commands);
    telemetry.gauge('apply_queue_bytes', workQueue.depths.eventBytes);
    telemetry.gauge('owned_shards', owned.length);
    const known = (value: number | null): number => (this.isReplicating ? (value ?? NaN) : NaN);
    telemetry.gauge('isolated', known(isolated === null ? null : Number(isolated)));
    telemetry.gauge('pending_events', known(pending));
    telemetry.gauge('quarantined_events', known(quarantined));
    for (const { region, blockedStreams, behindHere, publishBacklog } of links) {
      telemetry.gauge('blocked_streams', known(blockedStreams), { from: region });
      telemetry.gauge('missing_events', known(behindHere), { from: region });
      telemetry.gauge('publish_backlog', known(publishBacklog), { to: region });
    }
    this.setLeaderGauges(ownedShards.numbers());
  }

  private stoppedStreams(shard: number): LocalStatus['stoppedStreams'] {
    const { receiver, ownedShards } = this.parts;
    const stopped = [...(ownedShards.stateOf(shard)?.stoppedStreams.values() ?? [])];
    const blocked = receiver.blockingEvents(shard).map((dot) => ({ dot, reason: 'unreadable' as const }));
    return [...stopped, ...blocked].map((stream) => ({ shard, ...stream }));
  }

  /** Sets the gauge of every region, so that a former leader does not keep its last value. */
  private setLeaderGauges(owned: readonly number[]): void {
    const { log, peers, telemetry } = this.context;
    const { ownedShards, leaders } = this.parts;
    const counts = new Map([log.identity.region, ...peers.regions, 'none'].map((leader) => [leader, 0]));
    for (const shard of owned) {
      const state = ownedShards.stateOf(shard);
      // A shard without strong types needs no leader, and must not count under `none`.
      if (!state || !leaders.needsLeader(state)) continue;
      const leader = (leaders.hasLeaderWithMajority(state) ? leaders.leaderOf(state) : undefined) ?? 'none';
      counts.set(leader, (counts.get(leader) ?? 0) + 1);
    }
    for (const [leader, count] of counts) telemetry.gauge('strong_shards', count, { leader });
  }

  private linkStatus(region: string, stoppedStreams: LocalStatus['stoppedStreams']): LinkStatus {
    const { antiEntropy, publisher, ownedShards } = this.parts;
    const removals = ownedShards
      .numbers()
      .map((shard) => ownedShards.stateOf(shard)?.actors.removed.has(region));
    const { lastHeartbeatMillisAgo, behindHere, behindThere } = antiEntropy.linkProgress(region);
    const blockedStreams = stoppedStreams.filter(({ dot }) => regionOf(dot.actor) === region).length;
    return {
      region,
      removed: removals.includes(true),
      lastHeartbeatMillisAgo,
      failure: this.context.peers.failureOf?.(region) ?? null,
      blockedStreams,
      behindHere,
      behindThere,
      publishBacklog: publisher.backlog(region),
      incompatibleVersion: this.parts.protocolVersions.rejectionOf(region) ?? null,
    };
  }

  private cursorMap(shards: number): LocalStatus['cursors'] {
    const map = new Map<number, Map<string, { readonly stored: number; readonly applied: number }>>();
    for (let shard = 0; shard < shards; shard += 1) {
      const stored = this.parts.cursors.vector(shard, 'stored');
      const applied = this.parts.cursors.vector(shard, 'applied');
      map.set(
        shard,
        new Map(
          [...stored].map(([actor, seq]) => [actor, { stored: seq, applied: applied.get(actor) ?? 0 }]),
        ),
      );
    }
    return map;
  }
}
