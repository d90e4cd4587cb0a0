import { formatDot, regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import { renewalsInRecord } from '../anti-entropy/heartbeat-sender.js';
import type { LostCommits } from './lost-commits.js';
import { sleep, type Clock } from '../ports/clock.js';
import type { EventLog, RegionIdentity } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { Hashing, RecordAuth } from '../ports/record-auth.js';
import type { DatabaseState, RegionDatabase } from '../ports/region-database.js';
import type { Telemetry } from '../ports/telemetry.js';
import { TransportUnavailable, type IncomingRecord } from '../ports/transport.js';
import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { isSignedRenewals, isSignedSuccession, namedActors } from '../protocol/succession.js';
import { OriginProofs } from '../replication/origin-proofs.js';
import { isStorageError } from '../runtime/errors.js';
import { Signal } from '../runtime/signal.js';

export interface DatabaseGuardParts {
  readonly identity: RegionIdentity;
  readonly database: RegionDatabase;
  readonly log: Pick<EventLog, 'cursors'>;
  readonly lostCommits: Pick<LostCommits, 'isSameEvent'>;
  /** All other regions. */
  readonly regions: readonly string[];
  readonly requests: Pick<PeerRequests, 'one'>;
  /** The last record of each partition of this region's own topic in its own cluster. @throws TransportUnavailable */
  readonly lastOwnRecords: () => Promise<readonly IncomingRecord[]>;
  /** The last record of the control topic in that cluster. @throws TransportUnavailable */
  readonly lastControlRecord: () => Promise<IncomingRecord | undefined>;
  /** The most renewals of this database that this process has seen. */
  readonly renewals: () => number;
  readonly auth: RecordAuth;
  readonly hashing: Hashing;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** Starts to replicate and to serve. */
  readonly start: () => Promise<void>;
  /** Ends both. */
  readonly stop: () => Promise<void>;
  /** Starts the process again: the region uses another actor now, or its components could not start. */
  readonly restart: () => void;
}

/** The check of a database that is new, or whose server was started, perhaps with earlier data. */
interface Check {
  /** The start of the server that is checked. */
  readonly serverStart: string;
  /** The database has never served, and may have replaced the real one. */
  readonly isFirst: boolean;
  readonly beganMillis: number;
  readonly silent: Set<string>;
  isKafkaRead: boolean;
  /** The most renewals of this database that another region or Kafka remembers. */
  renewals: number;
}

/** How long regions that do not respond delay the first start of a region. */
const firstStartMillisMax = 10_000;
/** How long they delay a region whose database server was started. */
const restartMillisMax = 2_000;
const roundMillis = 250;
/** Pause between two questions whether this database was replaced. */
const watchMillis = 5_000;
const requestMillisMax = 2_000;
/** After this silence it is believed that a region was removed. */
const goneMillis = 60_000;
/** A region that has joined with another database learns it before this one serves, if another region responds in this time. */
const firstQuestionMillisMax = 1_000;

const starting = (): OperatingError =>
  new OperatingError(
    'unavailable',
    'This region starts when it is certain that its database lacks nothing. It asks the other regions and its Kafka cluster.',
  );

/**
 * Keeps a region from serving with a database that lacks commits (PROTOCOL §9, INV-8): one that is empty although the region had
 * data, or that was restored, copied, or promoted from a standby that lags behind.
 *
 * Such a region would use the numbers of its lost events again, forget its votes, and answer as if its data had never existed. So
 * it stops until an operator confirms with `atoll region join` that the old database is gone (`JoinCommand`).
 */
export class DatabaseGuard {
  private refusal: OperatingError | undefined = starting();
  private isCheckDue = false;
  private check: Check | undefined;
  /** While the database is not confirmed: the regions that have not said yet whether they know an earlier one. */
  private unheard: Set<string> | undefined;
  private askedAllMillis = -Infinity;
  /** By region: its last response, and whom an operator had removed there. */
  private readonly responded = new Map<
    string,
    { readonly atMillis: number; readonly removed: DatabaseResponse['removed'] }
  >();
  private isServing = false;
  private isStopping = false;
  private readonly wake = new Signal();
  private running: Promise<void> | undefined;

  constructor(private readonly parts: DatabaseGuardParts) {}

  /** Why the region does not serve; `undefined` if it may. */
  get reason(): OperatingError | undefined {
    return this.refusal;
  }

  /** Resolves before the region serves, if that is not certain yet. @throws LogUnavailable */
  async start(): Promise<void> {
    const state = await this.parts.database.read();
    if (!state.isConfirmed) this.unheard = new Set(this.parts.regions);
    if (state.loss !== undefined) await this.refuse(state.loss);
    else if (state.isServerChecked && !hasNeverServed(state)) {
      await Promise.race([this.askAll(), sleep(this.parts.clock, firstQuestionMillisMax)]);
      await this.startServing();
    } else this.serverRestarted(true);
    this.running = this.run();
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    this.wake.notify();
    await this.running;
    await this.stopServing();
  }

  /**
   * The database server was started while this process was running.
   *
   * @param isUncertain the process does not know the state of all shards, so nothing is served until the check has ended
   */
  serverRestarted(isUncertain: boolean): void {
    if (isUncertain) this.refusal ??= starting();
    if (this.isCheckDue) return;
    this.isCheckDue = true;
    this.wake.notify();
  }

  /** The database cannot be used any more: it lacks commits, or was replaced. */
  async refuse(loss: string): Promise<void> {
    if (this.isRefused) return;
    const { identity, telemetry, database } = this.parts;
    const { region } = identity;
    this.refusal = new OperatingError(
      'database_replaced',
      `Region '${region}' has stopped: ${loss}. Check ATOLL_POSTGRES_URL and the volume of Postgres. If the earlier database is ` +
        `lost, switch its server off, and run: atoll region join ${region}`,
    );
    telemetry.gauge('writes_failing', 1);
    telemetry.log('error', this.refusal.message, { actor: identity.actor });
    // The other processes learn it from the database, also if this one takes long to stop.
    await Promise.all([this.stopServing(), ignoreStorageErrors(() => database.recordLoss(loss))]);
  }

  private get isRefused(): boolean {
    return this.refusal?.code === 'database_replaced';
  }

  private async run(): Promise<void> {
    const { clock, database, identity } = this.parts;
    while (!this.isStopping) {
      const isWaiting = this.isCheckDue || this.refusal !== undefined || this.unheard !== undefined;
      await this.wake.wait(clock, isWaiting ? roundMillis : watchMillis);
      if (this.isStopping) return;
      await ignoreStorageErrors(async () => {
        if (!this.isRefused) await (this.isCheckDue ? this.continueCheck() : this.watch());
        else if ((await database.read()).actor !== identity.actor) this.parts.restart();
      });
    }
  }

  /** Asks whether the database was replaced or removed. Confirms it when all regions have responded once. */
  private async watch(): Promise<void> {
    const { clock, database } = this.parts;
    if (!this.unheard || clock.monotonicMillis() - this.askedAllMillis >= watchMillis) await this.askAll();
    else await Promise.all([...this.unheard].map((region) => this.ask(region)));
    if (this.unheard?.size !== 0 || this.isRefused) return;
    const { isServerChecked, serverStart } = await database.read();
    if (isServerChecked) await this.confirm(serverStart);
  }

  private async askAll(): Promise<void> {
    this.askedAllMillis = this.parts.clock.monotonicMillis();
    await Promise.all(this.parts.regions.map((region) => this.ask(region)));
    await this.refuseIfRemoved();
  }

  /** One faulty region of several cannot stop this one. Regions that were removed too, and are silent, do not count. */
  private async refuseIfRemoved(): Promise<void> {
    const { clock, identity, regions } = this.parts;
    const removing = [...this.responded.values()].filter(({ removed }) =>
      removed.some(([, actors]) => actors.includes(identity.actor)),
    );
    const isGone = (region: string): boolean =>
      clock.monotonicMillis() - (this.responded.get(region)?.atMillis ?? -Infinity) > goneMillis &&
      removing.every(({ removed }) => removed.some(([one]) => one === region));
    if (removing.length > regions.filter((region) => !isGone(region)).length / 2)
      await this.refuse('it was removed, and the other regions continue without its database');
  }

  private async continueCheck(): Promise<void> {
    const { clock, database, regions } = this.parts;
    const check = (this.check ??= this.newCheck(await database.read()));
    check.isKafkaRead ||= await this.readKafka(check);
    await Promise.all([...check.silent].map((region) => this.ask(region, check)));
    await this.refuseIfRemoved();
    if (this.isRefused) return;
    const renewals = Math.max(check.renewals, this.parts.renewals());
    // Read after the responses, which can only name renewals that this database has had.
    const state = await database.read();
    // Another process of this region has noticed it.
    if (state.loss !== undefined) return this.refuse(state.loss);
    if (renewals > state.renewals)
      return this.refuse('a later state of its database is known, so that was restored, or is a copy');
    if (state.serverStart !== check.serverStart) return void (this.check = this.newCheck(state));
    const isComplete = check.isKafkaRead && check.silent.size === 0;
    const waitedMillis = clock.monotonicMillis() - check.beganMillis;
    const hasResponse = check.isKafkaRead || check.silent.size < regions.length || regions.length === 0;
    const isEnough = check.isFirst
      ? check.isKafkaRead && waitedMillis >= firstStartMillisMax
      : hasResponse && waitedMillis >= restartMillisMax;
    if (!isComplete && !isEnough) return;
    await this.confirm(check.serverStart);
    this.check = undefined;
    this.isCheckDue = false;
    await this.startServing();
  }

  private newCheck(state: DatabaseState): Check {
    const { clock, regions } = this.parts;
    return {
      serverStart: state.serverStart,
      isFirst: hasNeverServed(state),
      beganMillis: clock.monotonicMillis(),
      silent: new Set(regions),
      isKafkaRead: false,
      renewals: 0,
    };
  }

  private async confirm(serverStart: string): Promise<void> {
    const isConfirmed = (this.unheard?.size ?? 0) === 0;
    await this.parts.database.confirm(serverStart, isConfirmed);
    if (isConfirmed) this.unheard = undefined;
  }

  /** Compares the database with the last records that this region wrote to its Kafka. @returns whether the cluster has responded */
  private async readKafka(check: Check): Promise<boolean> {
    const { identity, hashing, lastControlRecord, lastOwnRecords, log } = this.parts;
    const { region, actor } = identity;
    const proofs = new OriginProofs({ ...this.parts, region });
    let records: readonly IncomingRecord[];
    let heartbeat: IncomingRecord | undefined;
    try {
      [records, heartbeat] = await Promise.all([
        lastOwnRecords(),
        check.isFirst ? undefined : lastControlRecord(),
      ]);
    } catch (error) {
      if (error instanceof TransportUnavailable) return false;
      throw error;
    }
    if (heartbeat) check.renewals = Math.max(check.renewals, renewalsInRecord(heartbeat, this.parts));
    const cursors = await log.cursors();
    for (const { value, proof } of records) {
      const bytes = unpackEvents(value)?.at(-1);
      // Records that were signed with other keys belong to another deployment.
      if (!bytes || !proof || !proofs.isProven(region, hashing.sha256Hex(bytes), proof)) continue;
      const text = hashing.fromUtf8(bytes);
      const event = text === undefined ? undefined : decodeStoredEvent(text);
      if (!event) continue;
      const { dot, shard } = event;
      const stored = cursors.get(shard)?.find((row) => row.actor === actor)?.stored ?? 0;
      if (this.unheard) await this.refuseIfEarlier(dot.actor, 'its Kafka topic');
      if (dot.actor === actor && dot.seq > stored)
        await this.refuse(`its database lacks ${formatDot(dot, shard)}, which its Kafka topic has`);
    }
    return true;
  }

  /** Asks a region what it knows about the databases of this one. */
  private async ask(region: string, check?: Check): Promise<void> {
    const { clock, identity, requests } = this.parts;
    const expected = { kind: 'database', millisMax: requestMillisMax } as const;
    try {
      const response = await requests.one(region, { kind: 'database' }, expected);
      const { streams, renewals, succession, removed } = response;
      if (succession?.replaces.includes(identity.actor) && isSignedSuccession(succession, this.parts))
        return await this.refuse('it has joined with another database in the meantime');
      this.responded.set(region, { atMillis: clock.monotonicMillis(), removed });
      // Only the first response of each region counts, so none can stop this one later without a signature.
      if (this.unheard?.has(region) === true) {
        for (const actor of namedActors(response, this.parts))
          await this.refuseIfEarlier(actor, `region '${region}'`);
        this.unheard?.delete(region);
      }
      if (!check) return;
      if (renewals?.actor === identity.actor && isSignedRenewals(renewals, this.parts))
        check.renewals = Math.max(check.renewals, renewals.count);
      await this.compare(region, streams);
      check.silent.delete(region);
    } catch (error) {
      // A region with an earlier release refuses the question.
      if (!(error instanceof PeerUnavailable) && !(error instanceof OperatingError)) throw error;
    }
  }

  /** A region may have forgotten the renewals, and still have events that this database lacks. */
  private async compare(region: string, streams: DatabaseResponse['streams']): Promise<void> {
    const { identity, log, lostCommits } = this.parts;
    const cursors = await log.cursors();
    // Each comparison is a request, and the region waits for all of them: one per shard, whatever the response lists.
    const own = streams.filter(({ shard, actor }) => actor === identity.actor && shard < identity.shards);
    for (const { shard, actor, seq } of new Map(own.map((stream) => [stream.shard, stream])).values()) {
      const stored = cursors.get(shard)?.find((row) => row.actor === actor)?.stored ?? 0;
      if (seq <= stored) continue;
      if ((await lostCommits.isSameEvent(region, shard, seq)) === false)
        return this.refuse(
          `its database lacks ${formatDot({ actor, seq }, shard)}, which region '${region}' has`,
        );
    }
  }

  private async refuseIfEarlier(actor: Actor, where: string): Promise<void> {
    const { identity } = this.parts;
    if (regionOf(actor) !== identity.region || actor === identity.actor) return;
    await this.refuse(`its database is new, but ${where} knows an earlier one (${actor})`);
  }

  private async startServing(): Promise<void> {
    if (!this.isServing && !this.isRefused) {
      try {
        await this.parts.start();
      } catch (error) {
        // The components cannot be started twice.
        if (isStorageError(error)) return this.parts.restart();
        throw error;
      }
      this.isServing = true;
    }
    // A loss may have become known while the components started.
    if (this.isRefused) await this.stopServing();
    else this.refusal = undefined;
  }

  private async stopServing(): Promise<void> {
    if (!this.isServing) return;
    this.isServing = false;
    await this.parts.stop();
  }
}

/** Only a database that has passed its first check renews leases. */
function hasNeverServed({ isConfirmed, renewals }: DatabaseState): boolean {
  return !isConfirmed && renewals === 0;
}

/** What failed is tried again in the next round. */
async function ignoreStorageErrors(work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (!isStorageError(error)) throw error;
  }
}
