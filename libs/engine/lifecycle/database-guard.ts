/**
 * Keeps a region from serving with a database that is missing commits.
 *
 * A database can be empty by mistake, restored, cloned, or promoted from a standby that lags behind. The
 * region would then use the numbers of its lost events again, forget its votes, and respond as if its data
 * had never existed. The database cannot show this itself: a restored snapshot looks like a restart.
 *
 * So the guard compares it with witnesses outside of it: the other regions, the region's Kafka, and the
 * memory of this process. They can remember three things:
 *
 * - The actor, which is the name under which a database numbers its events. An earlier actor exposes an empty
 *   database.
 * - The last events of that actor.
 * - The count of lease renewals, which grows even without writes. If us remembers 900 and the database has
 *   700, it was restored.
 *
 * The guard checks a new database, and each start of Postgres. Afterwards it asks every 5 s whether the
 * database was replaced or removed. `libs/core/lifecycle/region-state.ts` draws the states, and decides which
 * evidence is enough (PROTOCOL §9, INV-8).
 *
 * Invariants:
 *
 * - The database is read after the witnesses. So a witness can be ahead of it only after a loss.
 * - A process that has found a loss never serves again. `JoinCommand` gives the database a new actor, and
 *   restarts the process.
 * - `awaitedRegions` only shrinks, and becomes `undefined` only after it is empty.
 * - `stopping` is set at most once, and only if `hasComponents` is true.
 */
import { formatDot, regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import {
  epochsToSkip,
  laterStateKnown,
  overdueCheck,
  type Check,
  type Findings,
  type LastHeartbeat,
  type RegionFact,
} from '@atoll/core/lifecycle/region-state.js';
import { readHeartbeatRecord } from '../anti-entropy/heartbeat-sender.js';
import type { Clock } from '../ports/clock.js';
import type { RegionIdentity } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { Hashing, Random, RecordAuth } from '../ports/record-auth.js';
import type { DatabaseState, RegionDatabase } from '../ports/region-database.js';
import type { OwnershipStore } from '../ports/stores/ownership-store.js';
import type { ShardStore } from '../ports/stores/shard-store.js';
import type { Telemetry } from '../ports/telemetry.js';
import type { Transport } from '../ports/transport.js';
import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import {
  isSignedRenewals,
  isSignedReplacementRecord,
  actorsInResponse,
} from '../protocol/replacement-record.js';
import { ignoreStorageErrors, isStorageError } from '../runtime/errors.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { JobFailures } from '../runtime/job-failures.js';
import {
  askAboutDatabases,
  disputesRemovals,
  hasGivenUp,
  hasRemoved,
  hasRemovedActor,
  hasIntactDatabase,
  type DatabaseResponses,
} from './ask-about-databases.js';
import type { DatabaseBootstrap } from './bootstrap/database-bootstrap.js';
import { describeGone, findMissingHistory } from './bootstrap/missing-history.js';
import { ForeignHeartbeats } from './foreign-heartbeats.js';
import type { Forks } from './forks.js';
import type { LostCommits } from './lost-commits.js';
import { readOwnRecord, unlessKafkaIsDown } from './own-topics.js';
import type { ProtocolSwitch } from './protocol-switch.js';
import type { RegionLifecycle } from './region-lifecycle.js';

export interface DatabaseGuardParts {
  readonly identity: RegionIdentity;
  readonly lifecycle: RegionLifecycle;
  readonly jobFailures: JobFailures;
  readonly database: Omit<RegionDatabase, 'bootstrap'>;
  readonly bootstrap: Pick<DatabaseBootstrap, 'begin' | 'resume' | 'stop'>;
  readonly log: {
    readonly shards: Pick<ShardStore, 'cursors'>;
    readonly ownership: Pick<OwnershipStore, 'owners' | 'processes'>;
  };
  readonly lostCommits: Pick<LostCommits, 'isSameEvent'>;
  readonly forks: Pick<Forks, 'check'>;
  readonly protocolSwitch: Pick<ProtocolSwitch, 'follow'>;
  /** The regions whose public keys the settings have. */
  readonly origins: readonly string[];
  /** All other regions. */
  readonly regions: readonly string[];
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly transport: Pick<Transport, 'lastOwnRecords' | 'lastControlRecord'>;
  /**
   * The highest count of lease renewals that this process has seen in the database; 0 before its first
   * renewal.
   */
  readonly renewals: () => number;
  readonly auth: RecordAuth;
  readonly hashing: Hashing;
  readonly random: Pick<Random, 'fraction'>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** Starts to replicate, and reports `components-started`. */
  readonly start: () => Promise<void>;
  readonly stop: () => Promise<void>;
  /** Starts the process again: the region uses another actor now, or its components could not start. */
  readonly restart: () => void;
}

/** The responses of the witnesses in one round. */
type Answers = Pick<Findings, 'responses' | 'incomplete' | 'isTopicRead' | 'heartbeat' | 'foreignHeartbeats'>;

const noAnswers: Answers = { responses: new Map(), incomplete: [], isTopicRead: false, heartbeat: undefined };

const roundMillis = 250;
/** How often the guard asks whether this database was replaced, while no check is in progress. */
const watchMillis = 5_000;
/**
 * The time limit of a request. The first request includes the connection: five round trips with TLS. A silent
 * region delays a start by this time.
 */
const requestMillisMax = 2_000;
/** The silence after which a region that others report as removed no longer counts for a majority. */
const goneMillis = 60_000;
const pauseCheckMillis = 500;
/** The length of a lease: other processes take over the shards of one that is paused for longer. */
const longPauseMillis = 3_000;

/**
 * Asks the witnesses, reports their responses to `RegionLifecycle`, and starts and stops the components of
 * the process.
 */
export class DatabaseGuard {
  /**
   * The regions that have not yet reported whether they know an earlier database of this region. It is
   * `undefined` once the database has stored that none does (it is confirmed).
   */
  private awaitedRegions: Set<string> | undefined;
  private askedAllMillis = -Infinity;
  /** The last response of each region. */
  private readonly lastResponses = new Map<string, DatabaseResponse & { readonly atMillis: number }>();
  private readonly background = new BackgroundWork();
  private pauseCheckedAtMillis = Infinity;
  /** The value of `parts.renewals()` when this process last noticed that it was paused. */
  private renewalsBeforePause = 0;
  private isLossStored = false;
  private hasComponents = false;
  private stopping: Promise<void> | undefined;
  private readonly foreignHeartbeats: ForeignHeartbeats;

  constructor(private readonly parts: DatabaseGuardParts) {
    this.foreignHeartbeats = new ForeignHeartbeats(parts);
  }

  /**
   * Starts the guard. If the database needs a check, this resolves before the region serves.
   *
   * @throws LogUnavailable
   */
  async start(): Promise<void> {
    const state = await this.parts.database.read();
    if (!state.isConfirmed) this.awaitedRegions = new Set(this.parts.regions);
    if (state.isBootstrapping) this.parts.bootstrap.resume();
    else if (state.loss !== undefined) this.noteLoss(state.loss);
    else if (state.isServerChecked && hasServed(state)) {
      // The region may have joined with another database since. Then this database must not accept a write.
      await this.askAll();
      await this.step({ kind: 'confirmed' });
    } else await this.step({ kind: 'server-started', ownsAllShards: false });
    const { clock, jobFailures, lifecycle } = this.parts;
    const round = (): Promise<void> => jobFailures.attempt('restore check', () => this.round());
    this.background.repeat(clock, pauseCheckMillis, () => this.detectPause());
    this.background.repeat(clock, () => this.millisUntilNextRound(), round, lifecycle.needsGuard);
  }

  async stop(): Promise<void> {
    this.parts.bootstrap.stop();
    await this.background.stop();
    await this.stopComponents();
  }

  /** Stops the region, also in its other processes. Resolves when this process has stopped. */
  async reject(loss: string): Promise<void> {
    this.noteLoss(loss);
    await Promise.all([this.stopComponents(), ignoreStorageErrors(() => this.stayStopped())]);
  }

  /** Checks a `database` response that any component of this process has received. */
  noteResponse(region: string, response: DatabaseResponse): void {
    void ignoreStorageErrors(() => this.stopIfRemovedIn(region, response));
  }

  /**
   * Stops this region if a response shows that it was removed. One such response is enough, because the other
   * regions may be silent, and further writes here would be lost. The exception is two regions that have
   * removed each other: both would stop, so there the majority decides. If both sides of a network partition
   * have removed each other, one side must join with empty databases (runbook unfinished-operation).
   *
   * @throws LogUnavailable
   */
  private async stopIfRemovedIn(region: string, response: DatabaseResponse): Promise<void> {
    const { clock, identity, lifecycle, log, regions } = this.parts;
    this.lastResponses.set(region, { ...response, atMillis: clock.monotonicMillis() });
    this.stopIfRemovedByMost(regions);
    if (lifecycle.isStopped || !this.removers().has(region)) return;
    const owners = await log.ownership.owners();
    if (owners.some(({ actors }) => disputesRemovals(actors, region, response))) return;
    const cause = hasGivenUp(response, identity.actor)
      ? `region '${region}' has given up its events`
      : `it was removed in region '${region}'`;
    this.noteLoss(`${cause}, so its further writes could be lost`);
  }

  private millisUntilNextRound(): number {
    const { isStopped, state } = this.parts.lifecycle;
    const isWaiting = isStopped || state.check !== undefined || this.awaitedRegions !== undefined;
    return isWaiting ? roundMillis : watchMillis;
  }

  private async round(): Promise<void> {
    const { lifecycle } = this.parts;
    // A check is `due` until the database was read once. It then becomes an object that collects the
    // evidence.
    if (lifecycle.state.check === 'due') await this.submitFindings(noAnswers);
    const { name, check } = lifecycle.state;
    if (name === 'stopped') await this.stayStopped();
    else if (name === 'bootstrapping') void this.stopComponents();
    else if (typeof check === 'object') await this.submitFindings(await this.askWitnesses(check));
    else if (!check) await this.watch();
  }

  /** Passes a fact to the state of the region, and does what follows. */
  private async step(fact: RegionFact): Promise<void> {
    const { lifecycle, random, telemetry } = this.parts;
    const action = lifecycle.note(fact);
    if (action?.kind === 'start') return this.startComponents();
    if (action?.kind !== 'confirm') return;
    const { check } = lifecycle.state;
    if (typeof check === 'object' && check.isFirst && !(await this.canCatchUp(check))) return;
    const { serverStart, evidence } = action;
    // With only Kafka as evidence, a silent region may know of votes that this database has forgotten.
    // Skipping election epochs avoids a second leader in one of them.
    await this.confirm(serverStart, evidence === 'kafka' ? epochsToSkip(random.fraction()) : 0);
    telemetry.log('info', 'the database has lost no commits', { evidence });
    await this.step({ kind: 'confirmed' });
  }

  /**
   * Whether a new database may continue to its join. If other regions have compacted events that it is
   * missing, it is bootstrapped or stops.
   */
  private async canCatchUp({ silent }: Check): Promise<boolean> {
    const { bootstrap, lifecycle, log } = this.parts;
    const missing = await findMissingHistory(log, this.lastResponses);
    if (missing?.isEmpty) {
      await bootstrap.begin();
      return false;
    }
    // A silent region may still have the compacted events.
    if (missing?.gone && silent.length === 0) this.noteLoss(describeGone(missing.gone));
    return !lifecycle.isStopped;
  }

  /**
   * Stops the region if it is missing events that it can no longer fetch. The first check does not rule that
   * out, because other regions can compact later, or were silent then. A region that already serves stops
   * only if most regions report this.
   */
  private async stopIfTooOld(responses: DatabaseResponses): Promise<void> {
    const { lifecycle, log } = this.parts;
    const gone = (await findMissingHistory(log, responses))?.gone;
    if (!gone) return;
    const regions = await this.remainingRegions();
    if (!regions.every((region) => responses.has(region))) return;
    if (lifecycle.state.name === 'joining' || this.isMajorityForStop(gone.compactedIn, regions))
      this.noteLoss(describeGone(gone));
  }

  private noteLoss(loss: string): void {
    this.parts.lifecycle.note({ kind: 'loss-found', loss });
    void this.stopComponents();
  }

  /**
   * Stores the loss for the other processes, and waits for `atoll region join`. It stores it only once,
   * because an operator may connect the original database again while this process runs.
   */
  private async stayStopped(): Promise<void> {
    const { database, identity, lifecycle, restart } = this.parts;
    void this.stopComponents();
    const { actor, loss, isBootstrapping } = await database.read();
    const { state } = lifecycle;
    // `atoll region join` has run, perhaps in another process.
    if (actor !== identity.actor) return restart();
    if (isBootstrapping) return this.parts.bootstrap.resume();
    if (state.name !== 'stopped' || this.isLossStored) return;
    if (loss === undefined) await database.recordLoss(state.loss);
    this.isLossStored = true;
  }

  private async askWitnesses(check: Check): Promise<Answers> {
    const renewalsByRegion = new Map<string, number>();
    const incomplete: string[] = [];
    const ask = async (region: string): Promise<void> => {
      const response = await this.ask(region);
      // A stopped or joining region may be missing commits too, so its response is no evidence. That of a
      // region that only checks its database is evidence. Otherwise all regions would wait for each other
      // after a power failure.
      if (response?.isStopped === true || response?.isJoining === true) incomplete.push(region);
      if (response && check.silent.includes(region) && (await this.hasNoLaterEvent(region, response)))
        renewalsByRegion.set(region, this.renewalsIn(response));
    };
    // A new database needs this region's last heartbeat from Kafka only if the check is overdue, as when
    // regions are silent.
    const needsHeartbeat = check.heartbeat === undefined && (!check.isFirst || check.isOverdue);
    const [isTopicRead, heartbeat, foreignHeartbeats] = await Promise.all([
      check.isTopicRead || unlessKafkaIsDown(() => this.compareTopic()),
      needsHeartbeat ? unlessKafkaIsDown(() => this.readHeartbeat()) : undefined,
      check.isFirst ? this.foreignHeartbeats.check() : undefined,
      // A new database asks only the silent regions. Any other asks all again: a region that has responded
      // may have noticed its own loss since.
      Promise.all((check.isFirst ? check.silent : this.parts.regions).map(ask)),
    ]);
    this.stopIfRemovedByRemaining();
    return {
      responses: renewalsByRegion,
      incomplete,
      isTopicRead: isTopicRead === true,
      heartbeat,
      foreignHeartbeats,
    };
  }

  /**
   * Passes the findings of a round to the state machine. It reads the database last, so an intact database
   * has at least the renewals in `answers`.
   */
  private async submitFindings(answers: Answers): Promise<void> {
    const { clock, database, lifecycle, log, telemetry } = this.parts;
    this.detectPause();
    const renewals = this.parts.renewals();
    const process = { renewals, wasPaused: renewals === this.renewalsBeforePause };
    const regions = await this.remainingRegions();
    // Count the processes that renewed a lease within 3 s of the latest renewal. They share one counter, so
    // with more processes an up-to-date witness can be further behind.
    const ages = (await log.ownership.processes()).map(({ ageMillis }) => ageMillis);
    const processes = ages.filter((age) => age - Math.min(...ages) < longPauseMillis).length;
    const state = await database.read();
    // An operator has let another process of this region join.
    if (state.actor !== this.parts.identity.actor) return this.parts.restart();
    if (state.isBootstrapping) return this.parts.bootstrap.resume();
    // Another process of this region has found a loss, and stored it.
    if (state.loss !== undefined) return this.noteLoss(state.loss);
    const wasOverdue = overdueCheck(lifecycle.state) !== undefined;
    const databaseFacts = { ...state, hasServed: hasServed(state), processes };
    const findings = {
      ...answers,
      nowMillis: clock.monotonicMillis(),
      regions,
      process,
      database: databaseFacts,
    };
    await this.step({ kind: 'asked', findings });
    const check = overdueCheck(lifecycle.state);
    if (check && !check.isFirst && !wasOverdue) telemetry.log('error', lifecycle.rejection?.message ?? '');
  }

  /**
   * Detects that this process was paused. Others may have continued meanwhile, so its count of renewals is no
   * evidence then.
   */
  private detectPause(): void {
    const nowMillis = this.parts.clock.monotonicMillis();
    if (nowMillis - this.pauseCheckedAtMillis > longPauseMillis)
      this.renewalsBeforePause = this.parts.renewals();
    this.pauseCheckedAtMillis = nowMillis;
  }

  /**
   * The other regions that are not removed. A region counts as removed only if this database and all intact
   * responding regions have removed it. This database may be a backup from before the region returned. And a
   * region that only the others have removed may still have events for this region.
   */
  private async remainingRegions(): Promise<readonly string[]> {
    const owners = await this.parts.log.ownership.owners();
    const intact = [...this.lastResponses.values()].filter(hasIntactDatabase);
    const isRemoved = (region: string): boolean =>
      intact.length > 0 &&
      intact.every((response) => hasRemoved(response, region)) &&
      owners.every(({ actors }) => actors.removed.get(region)?.isComplete === true);
    return this.parts.regions.filter((region) => !isRemoved(region));
  }

  /**
   * Asks whether the database was replaced, removed or restored. When all regions have responded once, it
   * stores that the database replaces no earlier one.
   */
  private async watch(): Promise<void> {
    const { clock, database, lifecycle } = this.parts;
    if (!this.awaitedRegions || clock.monotonicMillis() - this.askedAllMillis >= watchMillis)
      await this.checkForLossOrFork(await this.askAll());
    else await Promise.all([...this.awaitedRegions].map((region) => this.ask(region)));
    const isReadyToConfirm = this.awaitedRegions?.size === 0;
    if (!isReadyToConfirm || lifecycle.isStopped) return;
    const { isServerChecked, serverStart } = await database.read();
    if (isServerChecked) await this.confirm(serverStart, 0);
  }

  private async askAll(): Promise<DatabaseResponses> {
    this.askedAllMillis = this.parts.clock.monotonicMillis();
    const responses = new Map<string, DatabaseResponse>();
    const ask = async (region: string): Promise<void> => {
      const response = await this.ask(region);
      if (response) responses.set(region, response);
    };
    await Promise.all(this.parts.regions.map(ask));
    this.stopIfRemovedByRemaining();
    return responses;
  }

  /**
   * Looks for a loss or a fork after the check has passed. A region that was silent during the check may
   * remember more renewals than the database has counted since.
   */
  private async checkForLossOrFork(responses: DatabaseResponses): Promise<void> {
    const { database, forks, renewals } = this.parts;
    const remembered = Math.max(0, ...[...responses.values()].map((response) => this.renewalsIn(response)));
    if (remembered > renewals() && remembered > (await database.read()).renewals)
      this.noteLoss(laterStateKnown);
    else await forks.check(responses);
    await this.stopIfTooOld(responses);
  }

  /**
   * Stops the region if most others have removed it. Regions that are silent and were removed too do not
   * count, so call this only after all were asked.
   */
  private stopIfRemovedByRemaining(): void {
    const { clock, regions } = this.parts;
    const removers = [...this.removers().values()];
    const isGone = (region: string): boolean =>
      clock.monotonicMillis() - (this.lastResponses.get(region)?.atMillis ?? -Infinity) > goneMillis &&
      removers.every((response) => hasRemoved(response, region));
    this.stopIfRemovedByMost(regions.filter((region) => !isGone(region)));
  }

  private stopIfRemovedByMost(regions: readonly string[]): void {
    if (this.isMajorityForStop([...this.removers().keys()], regions))
      this.noteLoss('it was removed, and the other regions continue without its database');
  }

  /** The last responses that name this database as removed. Giving up its events has the same effect. */
  private removers(): DatabaseResponses {
    const { actor } = this.parts.identity;
    return new Map(
      [...this.lastResponses].filter(
        ([, response]) => hasRemovedActor(response, actor) || hasGivenUp(response, actor),
      ),
    );
  }

  /**
   * Whether more than half of `regions` give a reason to stop, so one faulty region of several cannot stop
   * this region. A region whose own database may have lost commits is left out of the total unless it agrees,
   * because it may have forgotten the reason.
   */
  private isMajorityForStop(agreeing: readonly string[], regions: readonly string[]): boolean {
    const counts = (region: string): boolean => {
      const response = this.lastResponses.get(region);
      return !response || hasIntactDatabase(response) || agreeing.includes(region);
    };
    return agreeing.length > regions.filter(counts).length / 2;
  }

  private async confirm(serverStart: string, skippedEpochs: number): Promise<void> {
    const isConfirmed = !this.awaitedRegions || this.awaitedRegions.size === 0;
    await this.parts.database.confirm(serverStart, isConfirmed, skippedEpochs);
    if (isConfirmed) this.awaitedRegions = undefined;
  }

  /**
   * Compares the database with the last events that this region wrote to its Kafka.
   *
   * @throws TransportUnavailable
   */
  private async compareTopic(): Promise<true> {
    const { identity, transport, log } = this.parts;
    const { actor } = identity;
    const records = await transport.lastOwnRecords(
      identity.region,
      (record) => readOwnRecord(record, this.parts) !== undefined,
    );
    const cursors = await log.shards.cursors();
    for (const record of records) {
      const event = readOwnRecord(record, this.parts);
      // Records that were signed with other keys belong to another deployment.
      if (!event) continue;
      const { dot, shard } = event;
      const stored = cursors.get(shard)?.find((row) => row.actor === actor)?.stored ?? 0;
      if (this.awaitedRegions) this.stopIfEarlierActor(dot.actor, 'its Kafka topic');
      if (dot.actor === actor && dot.seq > stored)
        this.noteLoss(`its database is missing ${formatDot(dot, shard)}, which its Kafka topic has`);
    }
    return true;
  }

  /** @throws TransportUnavailable */
  private async readHeartbeat(): Promise<LastHeartbeat> {
    const record = await this.parts.transport.lastControlRecord();
    const heartbeat = record && readHeartbeatRecord(record, this.parts);
    if (!heartbeat) return 'none';
    return heartbeat.actor === this.parts.identity.actor ? heartbeat.renewals : 'of-another-database';
  }

  /**
   * Asks a region what it knows about the databases of this region.
   *
   * @returns `undefined` if it does not respond
   */
  private async ask(region: string): Promise<DatabaseResponse | undefined> {
    const { identity, peerRequests } = this.parts;
    const response = (await askAboutDatabases(peerRequests, [region], requestMillisMax)).get(region);
    if (!response) return undefined;
    const { replacementRecord } = response;
    if (
      replacementRecord?.replaces.includes(identity.actor) &&
      isSignedReplacementRecord(replacementRecord, this.parts)
    )
      this.noteLoss('it has joined with another database in the meantime');
    await this.stopIfRemovedIn(region, response);
    await this.parts.protocolSwitch.follow(response);
    // Only the first response of each region counts, because these names have no signature.
    if (this.awaitedRegions?.delete(region) === true)
      for (const actor of actorsInResponse(response, this.parts))
        this.stopIfEarlierActor(actor, `region '${region}'`);
    return response;
  }

  /** How many renewals of this database a region remembers; 0 if it cannot prove them. */
  private renewalsIn({ renewals }: DatabaseResponse): number {
    const isProven = renewals?.actor === this.parts.identity.actor && isSignedRenewals(renewals, this.parts);
    return isProven ? renewals.count : 0;
  }

  /**
   * Whether this database has all of its own events that another region stores. A region may have forgotten
   * the renewals, and still have events that this database is missing.
   *
   * @returns false also if the region reports a later event without its signature. This region then does not
   *   stop, but the response does not count as evidence
   */
  private async hasNoLaterEvent(region: string, { streams }: DatabaseResponse): Promise<boolean> {
    const { clock, identity, log, lostCommits } = this.parts;
    const cursors = await log.shards.cursors();
    // Compare at most one event per shard, whatever the response lists. Each comparison is a request that
    // delays the check.
    const own = streams.filter(({ shard, actor }) => actor === identity.actor && shard < identity.shards);
    const untilMillis = clock.monotonicMillis() + requestMillisMax;
    let isProven = true;
    for (const { shard, actor, seq } of new Map(own.map((stream) => [stream.shard, stream])).values()) {
      if (seq <= (cursors.get(shard)?.find((row) => row.actor === actor)?.stored ?? 0)) continue;
      // A faulty region can delay each comparison until its timeout.
      if (clock.monotonicMillis() > untilMillis) return false;
      const isSame = await unlessSilent(() => lostCommits.isSameEvent(region, shard, { actor, seq }));
      if (isSame === false) {
        const dot = formatDot({ actor, seq }, shard);
        this.noteLoss(`its database is missing ${dot}, which region '${region}' has`);
        return false;
      }
      if (isSame === undefined) isProven = false;
    }
    return isProven;
  }

  private stopIfEarlierActor(actor: Actor, where: string): void {
    const { identity } = this.parts;
    if (regionOf(actor) === identity.region && actor !== identity.actor)
      this.noteLoss(`its database is new, but ${where} knows an earlier one (${actor})`);
  }

  private async startComponents(): Promise<void> {
    try {
      await this.parts.start();
      this.hasComponents = true;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      // The components cannot be started twice.
      this.parts.restart();
    }
  }

  private async stopComponents(): Promise<void> {
    if (this.hasComponents) await (this.stopping ??= this.parts.stop());
  }
}

/** Whether the database was ever in use. Only a database that has passed its first check renews leases. */
function hasServed({ isConfirmed, renewals }: DatabaseState): boolean {
  return isConfirmed || renewals > 0;
}

async function unlessSilent<T>(ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask();
  } catch (error) {
    if (error instanceof PeerUnavailable || error instanceof OperatingError) return undefined;
    throw error;
  }
}
