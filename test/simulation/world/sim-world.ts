import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import { isStorageError } from '@atoll/engine/runtime/errors.js';
import { timingDefault, type Timing } from '@atoll/engine/ports/limits.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { DeploymentProblems } from '@atoll/engine/ports/deployment-problems.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { ManualClock } from '../harness/manual-clock.js';
import { MemoryClusters } from '@atoll/adapters/memory/memory-clusters.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryNetwork } from '@atoll/adapters/memory/memory-peers.js';
import { MemoryTelemetry } from '../harness/memory-telemetry.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { BrokenInvariant } from '../checks/commit-checks.js';
import { Observer } from '../checks/observer.js';
import { releases, typesOfRelease, withPublishing, type Release } from './entity-types.js';
import type { LyingRegion } from './lying-region.js';
import { SimLinks } from './sim-links.js';
import { noCommitFaults, type SimDatabase } from './sim-log.js';
import { SimProcess } from './sim-process.js';
import { lifetimeOf } from './lifetimes.js';
import { beforeUpgrade, SimUpgrade } from './sim-upgrade.js';
import type { Shape } from './swarm.js';

/** Shorter than in production, so that a run of a few seconds has many leases, heartbeats and retries. */
const simTiming: Timing = {
  ...timingDefault,
  leaseMillis: 800,
  renewMillis: 200,
  heartbeatMillis: 100,
  heartbeatRecordMillis: 300,
  gapFetchDelayMillis: 120,
  gapFetchDelayMillisMax: 1_000,
  fallbackCheckMillis: 300,
  offsetsSaveMillis: 300,
  electionMillis: 400,
  consensusRequestMillisMax: 300,
  leaderReturnMillis: 1_000,
  escrowPlacedMillis: 1_000,
  // No run is so long.
  retentionCheckMillis: 3_600_000,
};

/**
 * Each process draws one at each start. The longest is half of the delay before a fetch, as in production.
 */
const publishIntervalsMillis = [5, 20, 20, 60];

/** The shortest history has 5 watermarks, which follow each other as soon as they are stable. */
const retentionTiming: Timing = {
  ...simTiming,
  retentionCheckMillis: 50,
  watermarkMillis: 70,
  restartRecordMillis: 300,
  historyDayMillis: 50,
};

function withHistoryDays(
  types: EntityTypes,
  { expires, hasDeadlines, keepsSomeEvents, shards }: Shape,
): EntityTypes {
  const withHistory = (type: EntityType, index: number): EntityType => {
    if (hasDeadlines && type.name === 'login') return { ...type, historyDays: 7, deadlineField: 'score' };
    if (keepsSomeEvents && (index + shards) % 2 === 0) return type;
    // Types with different histories leave gaps in a stream.
    const historyDays = index % 3 === 2 ? 14 : 7;
    return { ...type, historyDays, ...(expires && type.consistency === 'eventual' && lifetimeOf(type.name)) };
  };
  return new Map([...types].map(([name, type], index) => [name, withHistory(type, index)]));
}

/** Longest time until a crashed process is restarted. */
const restartMillisMax = 1_500;

/** What runs in one region. */
interface Site {
  readonly database: SimDatabase;
  /** Names of its processes. */
  readonly slots: readonly string[];
  /** The release of each later start. Absent: each start draws one. */
  deployed?: Release;
  /** The regions in the settings of each later start. */
  configured: readonly string[];
  /** Number of reasons why no process starts. */
  holds: number;
  brokerOutages: number;
  actors: number;
}

/**
 * The machines of a simulation: processes, databases, Kafka clusters and links. Faults and operators change
 * them.
 */
export class SimWorld {
  readonly clock = new ManualClock();
  readonly regions: readonly string[];
  readonly shards: number;
  readonly links: SimLinks;
  readonly clusters: MemoryClusters;
  readonly telemetry = new MemoryTelemetry();
  readonly observer: Observer;
  readonly upgrade: SimUpgrade;
  readonly trace: string[] = [];
  /** How often each situation occurred. */
  readonly situations = new Map<string, number>();
  /** The databases that come from a backup. */
  readonly restored = new WeakSet<MemoryDatabase>();
  isGrowing: boolean;
  failure: Error | undefined;
  /** Probability that a cluster loses or duplicates a record. */
  recordLoss = 0;
  recordDuplication = 0;
  /** The region that invents events of others, if the run has one. */
  liar: LyingRegion | undefined;
  /** Changes what regions respond to each other. */
  changeResponse: ((region: string, payload: Uint8Array) => Uint8Array) | undefined;
  private readonly sites = new Map<string, Site>();
  private readonly network: MemoryNetwork;
  private readonly processes = new Map<string, SimProcess>();
  private readonly startedReleases = new WeakMap<MemoryDatabase, readonly Release[]>();
  private mutationCount = 0;
  private processCount = 0;

  constructor(
    readonly shape: Shape,
    private readonly random: SeededRandom,
  ) {
    const { regions, shards } = shape;
    const { clock } = this;
    this.regions = regions;
    this.shards = shards;
    this.isGrowing = shape.grows === true;
    this.observer = new Observer(this);
    this.upgrade = new SimUpgrade(this, random.branch('upgrade'));
    const links = (this.links = new SimLinks(random.branch('links')));
    const recordFaults = random.branch('records');
    const copies = (): number =>
      recordFaults.chance(this.recordLoss) ? 0 : recordFaults.chance(this.recordDuplication) ? 2 : 1;
    this.clusters = new MemoryClusters({ regions, shards, clock, links, requestTimeoutMillis: 700, copies });
    this.network = new MemoryNetwork({ regions, clock, links, callTimeoutMillis: 900 });
    for (const region of regions) this.sites.set(region, this.createSite(region));
  }

  /** Starts all processes, and waits until they serve. */
  async start(): Promise<void> {
    const { late, grows } = this.shape;
    if (late) this.clock.after(late.afterMillis, this.switchOff(late.region));
    if (late && grows) this.clock.after(late.afterMillis, () => void this.grow(late.region).catch(this.fail));
    for (const [region, { slots }] of this.sites) for (const slot of slots) this.spawn(slot, region);
    const areServing = (): boolean =>
      [...this.processes.values()].every(({ engine }) => !engine.process.lifecycle.rejection);
    assert(await this.step(areServing, 30_000), 'the regions start');
  }

  /**
   * Advances time until the condition holds; returns false if it does not within `millisMax`.
   *
   * @throws the first violated invariant
   */
  async step(condition: () => boolean, millisMax: number): Promise<boolean> {
    const held = await this.clock.runUntil(() => this.failure !== undefined || condition(), millisMax);
    if (this.failure) throw this.failure;
    return held;
  }

  /** Ends the run at the next step. */
  readonly fail = (error: unknown): void => {
    this.failure ??= error instanceof Error ? error : new Error(String(error));
  };

  get now(): number {
    return this.clock.monotonicMillis();
  }

  note(line: string): void {
    this.trace.push(`${this.now.toFixed(3).padStart(11)} ${line}`);
  }

  readonly tally = (situation: string, by = 1): void => {
    this.situations.set(situation, (this.situations.get(situation) ?? 0) + by);
  };

  pause(millis: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(millis, resolve));
  }

  /**
   * The result of a request, or its rejection; `undefined` after `millis`. Any other error than a typed one
   * is thrown.
   */
  respond<T>(request: Promise<T>, millis: number): Promise<T | OperatingError | undefined> {
    return new Promise((resolve, reject) => {
      const cancel = this.clock.after(millis, () => resolve(undefined));
      request.catch(toRejection).then(resolve, reject).finally(cancel);
    });
  }

  mutationId(region: string): string {
    const millis = this.clock.wallMillis().toString(16).padStart(12, '0');
    this.mutationCount += 1;
    return `${region}.${millis.slice(0, 8)}-${millis.slice(8)}-7000-8000-${this.mutationCount.toString(16).padStart(12, '0')}`;
  }

  others(region: string): readonly string[] {
    return this.regions.filter((other) => other !== region);
  }

  database(region: string): SimDatabase {
    return this.site(region).database;
  }

  get databases(): readonly MemoryDatabase[] {
    return this.regions.map((region) => this.database(region).memory);
  }

  process(slot: string): SimProcess | undefined {
    return this.processes.get(slot);
  }

  /** The running processes of a region. */
  processesOf(region: string): readonly SimProcess[] {
    return [...this.processes.values()].filter((one) => one.region === region && one.life.isAlive);
  }

  /** A random running process of the region, as a load balancer would pick it. */
  anyProcess(region: string): SimProcess | undefined {
    const living = this.processesOf(region);
    return living.length === 0 ? undefined : this.random.pick(living);
  }

  /** The release that the clients of a region expect: that of one of its processes. */
  releaseOf(region: string): Release {
    const { slots, deployed = 'first' } = this.site(region);
    return this.processes.get(this.random.pick(slots))?.release ?? deployed;
  }

  /** The types of the processes of a region, if all of them run one release. */
  declaredIn(region: string): EntityTypes | undefined {
    const [release, other] = new Set(this.processesOf(region).map((process) => process.release));
    return release && !other ? typesOfRelease[release] : undefined;
  }

  /** Restarts the processes of a region that run another release. The region keeps this one from now on. */
  async deploy(region: string, release: Release): Promise<void> {
    this.site(region).deployed = release;
    for (const process of this.processesOf(region)) if (process.release !== release) await process.stop();
  }

  /** `undefined` if all processes run. */
  whyNotStarted(): string | undefined {
    const ended = [...this.processes.values()].find(({ life }) => !life.isAlive);
    return ended && `${ended.id} has not started again`;
  }

  async restart(region: string): Promise<void> {
    for (const process of this.processesOf(region)) await process.stop();
  }

  /** Adds a region to the settings of the others, one process at a time. The new region does not wait. */
  private async grow(added: string): Promise<void> {
    if (this.databases.some(({ voters }) => voters.first)) this.tally('growth after the first election');
    for (const region of this.others(added)) {
      this.site(region).configured = this.regions;
      this.note(`${region} gets ${added} into its settings`);
      for (const process of this.processesOf(region)) {
        await process.stop();
        await this.pause(this.random.between(0, 400));
      }
    }
    this.isGrowing = false;
  }

  /** Kills the processes of a region. @returns a function that lets them start again */
  switchOff(region: string): () => void {
    const site = this.site(region);
    site.holds += 1;
    for (const process of this.processesOf(region)) process.crash();
    return () => {
      site.holds -= 1;
      for (const slot of site.slots) this.spawn(slot, region);
    };
  }

  /** Kills the Postgres server of a region. @returns a function that lets it start again */
  stopPostgres(region: string): () => void {
    const database = this.database(region);
    database.outages += 1;
    return () => {
      database.outages -= 1;
      database.memory.restartServer();
    };
  }

  /** Kills the Kafka cluster of a region. @returns a function that lets it start again */
  stopKafka(region: string): () => void {
    const site = this.site(region);
    site.brokerOutages += 1;
    this.clusters.cluster(region).crash();
    return () => {
      site.brokerOutages -= 1;
      if (site.brokerOutages === 0) this.clusters.cluster(region).restart();
    };
  }

  /** Replaces the volume of a Postgres server. Absent `snapshot`: by an empty one. */
  replaceVolume(region: string, snapshot?: MemoryDatabase): void {
    const database = this.database(region);
    const before = database.memory;
    database.memory =
      snapshot ??
      MemoryDatabase.created({ ...before.identity, actor: database.newActor(), nowMillis: before.nowMillis });
    if (snapshot) this.restored.add(snapshot);
    if (snapshot) snapshot.serverStart = Math.max(snapshot.serverStart, before.serverStart) + 1;
    this.note(
      `${region} has ${snapshot ? 'a restored' : 'an empty'} database, ${database.memory.identity.actor}`,
    );
    this.observer.volumeReplaced(before, database.memory);
  }

  /** Gives a region that is switched off a clone in place of its empty database, if the source has joined. */
  cloneVolume(source: string, region: string): void {
    const database = this.database(region);
    const clone = this.database(source).memory.copy();
    if (!clone.shards.every(({ actors }) => actors.isJoined)) return;
    const { identity, serverStart } = database.memory;
    Object.assign(clone, { identity, serverStart, renewals: 0, isDrained: false });
    for (const table of clone.shards) table.outbox = [];
    clone.replaceActor(identity.actor, undefined);
    database.memory = clone;
    this.note(`${region} has a clone of the database of ${source}, ${identity.actor}`);
    this.observer.databaseCopied(region, 'cloned');
  }

  private site(region: string): Site {
    const site = this.sites.get(region);
    assert(site !== undefined, `${region} is a region`);
    return site;
  }

  private spawn(slot: string, region: string): void {
    const site = this.site(region);
    const { database } = site;
    if (site.holds > 0 || this.processes.get(slot)?.life.isAlive) return;
    if (database.outages > 0) return this.spawnLater(slot, region);
    const release = site.deployed ?? this.drawRelease(slot, database.memory);
    const released = typesOfRelease[release];
    const declared = this.shape.publishes ? withPublishing(released) : released;
    const hasHistory = this.shape.compactsEvents === true && region !== this.shape.archive;
    const types = hasHistory ? withHistoryDays(declared, this.shape) : declared;
    database.memory.declareTypes(types);
    const protocol = this.upgrade.drawProtocol(database.memory);
    this.processCount += 1;
    const id = `${slot}.${this.processCount}`;
    const process = new SimProcess({
      id,
      region,
      regions: site.configured,
      address: id,
      release,
      protocol,
      types,
      clock: this.clock,
      skewMillis: this.random.between(-40, 40),
      originMillis: this.random.between(0, 1_000_000),
      rate: 1 + (2 * this.random.fraction() - 1) * (this.shape.driftPart ?? 0),
      database,
      clusters: this.clusters,
      network: this.network,
      liar: () => (this.liar?.region === region ? this.liar : undefined),
      changeResponse: (payload) => this.changeResponse?.(region, payload) ?? payload,
      telemetry: this.telemetryOf(id),
      timing: {
        ...(this.shape.compactsEvents ? retentionTiming : simTiming),
        ...(this.shape.verifies && { verifyMillis: 1_000 }),
        publishIntervalMillis: this.random.pick(publishIntervalsMillis),
      },
      limits: this.shape.limits,
      mutationId: (of) => this.mutationId(of),
      onAck: (ack) => this.observer.ackSent(region, ack),
      fraction: () => this.random.fraction(),
      onCrash: () => {
        this.note(`end of ${id}`);
        this.spawnLater(slot, region);
      },
    });
    this.processes.set(slot, process);
    this.note(
      `start of ${id} with the release ${release} and protocol version ${protocol.version} as ${database.memory.identity.actor}`,
    );
    // A process exits if its database is down at its start.
    process.engine
      .start()
      .catch((error: unknown) => (isStorageError(error) ? process.crash() : this.fail(error)));
  }

  /**
   * Any release that can start on the database. The first is the most frequent, because it hides the most.
   */
  private drawRelease(slot: string, memory: MemoryDatabase): Release {
    const possible = releases.filter((one) => memory.findUnreadable(typesOfRelease[one]).length === 0);
    const earlier = this.startedReleases.get(memory) ?? [];
    const rejected = earlier.find((one) => !possible.includes(one));
    if (rejected) this.fail(new BrokenInvariant(`§12: ${slot} cannot roll back to the release ${rejected}`));
    const release = this.random.chance(0.25) ? 'first' : this.random.pick(possible);
    this.startedReleases.set(memory, [...earlier, release]);
    const before = this.processes.get(slot)?.release ?? release;
    if (releases.indexOf(release) < releases.indexOf(before)) this.tally('rollback');
    if (this.processesOf(memory.identity.region).some((other) => other.release !== release))
      this.tally('two releases in one region');
    return release;
  }

  private spawnLater(slot: string, region: string): void {
    const millis = this.random.between(50, this.random.chance(0.5) ? 200 : restartMillisMax);
    this.clock.after(millis, () => this.spawn(slot, region));
  }

  /** Errors and warnings are part of the trace. */
  private telemetryOf(id: string): Telemetry {
    const { telemetry } = this;
    const log: Telemetry['log'] = (level, message, details) => {
      telemetry.log(level, message, details);
      if (level !== 'debug')
        this.note(`${id} ${level}: ${message} ${JSON.stringify(details ?? {}, withErrors)}`);
    };
    const problems = new DeploymentProblems(log);
    return {
      count: (...args) => telemetry.count(...args),
      gauge: () => undefined,
      observe: () => undefined,
      log,
      report: (check, found) => {
        if (check === 'fallback' && found.length > 0) this.tally('fallback reported');
        problems.report(check, found);
      },
      problems: () => problems.current,
    };
  }

  private createSite(region: string): Site {
    const options = {
      region,
      actor: `${region}~1`,
      shards: this.shards,
      nowMillis: () => this.clock.wallMillis(),
    };
    const { isFirstStart, late, grows, upgrades } = this.shape;
    const isEmpty = isFirstStart === true || region === late?.region;
    const site: Site = {
      slots: this.shape.regionsWithTwoProcesses.includes(region)
        ? [`${region}-a`, `${region}-b`]
        : [`${region}-a`],
      ...(!this.shape.mixesReleases && { deployed: 'first' }),
      configured: late && grows && region !== late.region ? this.others(late.region) : this.regions,
      holds: 0,
      brokerOutages: 0,
      actors: 1,
      database: {
        memory: isEmpty ? MemoryDatabase.created(options) : new MemoryDatabase(options),
        clock: this.clock,
        random: this.random.branch(`database ${region}`),
        outages: 0,
        faults: noCommitFaults,
        tally: this.tally,
        newActor: () => `${region}~${(site.actors += 1)}`,
        committed: (memory, parts, rowsBefore) => {
          this.upgrade.committed(memory, parts);
          this.observer.committed(memory, parts, rowsBefore);
        },
        confirmed: () => this.observer.databaseConfirmed(region),
        compacted: (memory, compaction) => this.observer.eventsCompacted(memory, compaction),
        stopped: (memory, reason) => this.observer.lossRecorded(memory, reason),
        bootstrapped: () => this.observer.databaseCopied(region, 'bootstrapped'),
      },
    };
    const { memory } = site.database;
    if (upgrades) memory.protocol = beforeUpgrade;
    // The state that a join would have left.
    const sharing = {
      regions: this.regions.filter((one) => one !== late?.region).sort(),
      isAgreed: !upgrades,
    };
    if (!isEmpty) for (const table of memory.shards) table.actors = { ...table.actors, sharing };
    return site;
  }
}

/** The response of the API server to an error. @throws any error that it would report as internal */
export function toRejection(error: unknown): OperatingError {
  if (error instanceof OperatingError) return error;
  if (isStorageError(error) || error instanceof PeerUnavailable)
    return new OperatingError('unavailable', error.message);
  throw error;
}

const withErrors = (_key: string, value: unknown): unknown =>
  value instanceof Error ? value.message : value;
