/**
 * Fills an empty database with a copy of the database of another region, the source.
 *
 * A new database usually fetches all events and replays them. After compaction that is impossible, because
 * old events are deleted. So it copies rows instead. Most events are copied first, which keeps the source's
 * snapshot short. The last events and the other tables then come from one snapshot, so they match each other.
 * `libs/core/lifecycle/bootstrap-progress.ts` has the stages (PROTOCOL §9).
 *
 * Each step stores one page together with the progress, so any process can continue after a crash.
 */
import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import {
  afterEvents,
  afterSnapshotEnded,
  initialBootstrapProgress,
  roundsWithoutSnapshot,
  type BootstrapProgress,
  type BootstrapStage,
  type EventStage,
} from '@atoll/core/lifecycle/bootstrap-progress.js';
import type { Clock } from '../../ports/clock.js';
import type { RegionIdentity } from '../../ports/event-log.js';
import type { Timing } from '../../ports/limits.js';
import type { Hashing, RecordAuth } from '../../ports/record-auth.js';
import { copiedPageBytesMax, type BootstrapStep, type BootstrapTarget } from '../../ports/region-database.js';
import type { Telemetry } from '../../ports/telemetry.js';
import type { DatabaseResponse, Request } from '../../protocol/messages.js';
import type { PeerRequests } from '../../protocol/peer-requests.js';
import { actorsInResponse } from '../../protocol/replacement-record.js';
import { isTransient } from '../../runtime/errors.js';
import { Signal } from '../../runtime/signal.js';
import { askAboutDatabases, haveAllRemoved, type DatabaseResponses } from '../ask-about-databases.js';
import type { RegionLifecycle } from '../region-lifecycle.js';

export interface DatabaseBootstrapParts {
  readonly identity: RegionIdentity;
  readonly target: BootstrapTarget;
  /** See `BootstrapSource.format`. */
  readonly format: string;
  readonly lifecycle: Pick<RegionLifecycle, 'note'>;
  /** All other regions. */
  readonly regions: readonly string[];
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly auth: RecordAuth;
  readonly hashing: Hashing;
  readonly clock: Clock;
  readonly timing: Pick<Timing, 'leaseMillis'>;
  readonly telemetry: Telemetry;
  /** Restarts the process, which is necessary because the copied database has a new identity. */
  readonly restart: () => void;
}

/**
 * The time limit for one request. A full response takes this long at 100 kB a second, and a larger page takes
 * several requests. The source keeps a snapshot for longer.
 */
const pageMillisMax = 45_000;
const shortRequestMillisMax = 2_000;
/** A process takes over when no other one has stored a step for this many lease periods. */
const idleLeasePeriods = 3;
/**
 * When the steps have failed for this long, the status suggests removing the source. A restart of the source
 * is shorter.
 */
const stalledMillis = 60_000;

/**
 * Runs in every process of the region. The process that has stored the last step does the next one, and the
 * others watch. If two do the same step, the database takes the first. A process holds one page in memory
 * (INV-15).
 *
 * It requests one page at a time, so a long round trip limits its speed.
 */
export class DatabaseBootstrap {
  private readonly stopped = new Signal();
  private state: 'idle' | 'running' | 'stopped' = 'idle';
  /** The number of stored steps, and from when on this process may do the next one (monotonic clock). */
  private turn = { steps: 0, fromMillis: -Infinity };
  /** The message of the last failure since the last stored step. */
  private problem: string | undefined;
  /** The time of the first failure since the last stored step (monotonic clock). */
  private failedMillis = 0;
  private sourcesTried = 0;

  constructor(private readonly parts: DatabaseBootstrapParts) {}

  /**
   * Begins a bootstrap, which continues in the background.
   *
   * @param replaces the earlier databases of this region, if an operator has stated that they are gone
   * @returns `false` if the database stores events, or its bootstrap has begun
   * @throws LogUnavailable
   */
  async begin(replaces?: readonly Actor[]): Promise<boolean> {
    const hasBegun = await this.parts.target.begin(initialBootstrapProgress(replaces));
    if (hasBegun) this.resume();
    return hasBegun;
  }

  /** Takes part in a bootstrap that this or another process has begun. */
  resume(): void {
    if (this.state !== 'idle') return;
    this.state = 'running';
    this.parts.lifecycle.note({ kind: 'bootstrapping', bootstrap: {} });
    void this.run();
  }

  /** Stops the loop. It does not wait for a page that is on its way. */
  stop(): void {
    this.state = 'stopped';
    this.stopped.notify();
  }

  private async run(): Promise<void> {
    const { clock, telemetry, timing } = this.parts;
    while (this.state === 'running') {
      try {
        if (await this.advance()) continue;
      } catch (error) {
        if (!isTransient(error)) throw error;
        if (error.message !== this.problem)
          telemetry.log('warn', 'a step of the bootstrap failed', { error });
        if (this.problem === undefined) this.failedMillis = clock.monotonicMillis();
        this.problem = error.message;
      }
      await this.stopped.wait(clock, timing.leaseMillis / 3);
    }
  }

  /** @returns whether this process has stored a step */
  private async advance(): Promise<boolean> {
    const { clock, lifecycle, target, timing } = this.parts;
    const stored = await target.read();
    // No progress is stored any more, so another process has finished the bootstrap.
    if (!stored) return this.restart();
    const { steps, progress } = stored;
    // Another process has stored a step. Leave the next one to it, unless it stays idle.
    if (steps !== this.turn.steps) {
      this.turn = { steps, fromMillis: clock.monotonicMillis() + idleLeasePeriods * timing.leaseMillis };
      this.problem = undefined;
    }
    const { problem } = this;
    const isStalled = problem !== undefined && clock.monotonicMillis() - this.failedMillis >= stalledMillis;
    lifecycle.note({ kind: 'bootstrapping', bootstrap: { progress, problem, isStalled } });
    if (clock.monotonicMillis() < this.turn.fromMillis) return false;
    if (progress.stage.name === 'complete') return this.finish(steps, progress);
    const step = await this.nextStep(progress, progress.stage);
    if (this.state !== 'running' || !(await target.store(steps, step))) return false;
    this.turn = { steps: steps + 1, fromMillis: -Infinity };
    this.problem = undefined;
    return true;
  }

  private async nextStep(
    progress: BootstrapProgress,
    stage: Exclude<BootstrapStage, { readonly name: 'complete' }>,
  ): Promise<BootstrapStep> {
    const { telemetry } = this.parts;
    const region = progress.source === undefined ? await this.chooseSource() : regionOf(progress.source);
    try {
      if (stage.name === 'tables') return await this.copyTables(region, progress, stage);
      if (stage.name === 'last-events' || stage.round < roundsWithoutSnapshot)
        return await this.copyEvents(region, progress, stage);
      const { id, rows } = await this.request(region, {
        kind: 'open-snapshot',
        ...this.sourceFields(progress),
      });
      const next = { name: 'last-events', snapshot: { id, rows }, shard: 0 } as const;
      // Rows from an earlier snapshot would not match this snapshot. Events never change, so they stay.
      return { progress: { ...progress, stage: next }, discards: 'tables' };
    } catch (error) {
      if (!isTransient(error)) throw error;
      const code = error instanceof OperatingError ? error.code : undefined;
      if (code === 'not_found') {
        telemetry.log('warn', 'the snapshot has ended, so the bootstrap takes another snapshot', {
          source: region,
        });
        return { progress: afterSnapshotEnded(progress) };
      }
      // A change of the source discards the whole copy. So retry the same source unless it is lost for good.
      if (progress.source === undefined || (code !== 'database_replaced' && !(await this.isGone(region))))
        throw new OperatingError('unavailable', `region '${region}': ${error.message}`, { cause: error });
      telemetry.log('warn', 'the source is gone, so the bootstrap begins again', { source: progress.source });
      return { progress: initialBootstrapProgress(progress.replaces), discards: 'all' };
    }
  }

  private async copyEvents(
    region: string,
    progress: BootstrapProgress,
    stage: EventStage,
  ): Promise<BootstrapStep> {
    const request = {
      kind: 'bootstrap-events',
      ...this.sourceFields(progress),
      snapshot: stage.name === 'last-events' ? stage.snapshot.id : undefined,
      heads: progress.heads,
      fromShard: stage.shard,
    } as const;
    const page = await this.request(region, request);
    if (regionOf(page.source) !== region)
      throw new OperatingError('invalid_request', `it responded as ${page.source}`);
    const events = page.parts.map(({ rows, proof }) => ({
      rows,
      proof: proof === undefined ? undefined : this.parts.hashing.fromBase64Url(proof),
    }));
    return { progress: afterEvents(progress, stage, page), events };
  }

  private async copyTables(
    region: string,
    progress: BootstrapProgress,
    stage: Extract<BootstrapStage, { readonly name: 'tables' }>,
  ): Promise<BootstrapStep> {
    const { snapshot, after } = stage;
    const request = {
      kind: 'bootstrap-tables',
      ...this.sourceFields(progress),
      snapshot: snapshot.id,
      after,
    } as const;
    // One large entity can make a page larger than a message. The page then arrives in pieces.
    let tables = '';
    for (;;) {
      const page = await this.request(region, { ...request, offset: tables.length });
      tables += page.rows;
      if (tables.length > copiedPageBytesMax || (page.isPartial && page.rows === ''))
        throw new OperatingError('too_large', 'it sent a page that never ends');
      if (page.isPartial) continue;
      const next: BootstrapStage =
        page.next === undefined
          ? { name: 'complete' }
          : { ...stage, after: page.next, rows: stage.rows + page.count };
      return { progress: { ...progress, stage: next }, tables };
    }
  }

  private async finish(steps: number, progress: BootstrapProgress): Promise<false> {
    const { identity, target, telemetry } = this.parts;
    const { source = '', replaces, events } = progress;
    const close = { kind: 'close-snapshot', ...this.sourceFields(progress) } as const;
    const [responses] = await Promise.all([
      this.askAll(),
      // A failure does no harm: the snapshot also ends by itself.
      this.request(regionOf(source), close, shortRequestMillisMax).catch(() => undefined),
    ]);
    // The operator has stated that the databases in `replaces` are gone. If another database of this region
    // has appeared since, it may be in use. The copy then replaces nothing, and is checked like any new
    // database.
    const areAllStatedAsGone = [...responses.values()]
      .flatMap((response) => [...actorsInResponse(response, this.parts)])
      .every((actor) => regionOf(actor) !== identity.region || replaces?.includes(actor));
    if (!(await target.finish(steps, areAllStatedAsGone ? replaces : undefined))) return false;
    telemetry.log('info', 'the database is bootstrapped; atoll verify compares it with all regions', {
      source,
      events,
    });
    return this.restart();
  }

  private restart(): false {
    if (this.state === 'running') this.parts.restart();
    this.stop();
    return false;
  }

  /**
   * Chooses the region to copy from. Successive calls take the suitable regions in turn.
   *
   * After the copy, this database must join: every other region that is not removed must accept it, and it
   * must fetch the events that they store. A region that has joined has done that already, so it is the best
   * source.
   *
   * If all other regions were restored, none can join before this region does. The source is then the one
   * that has compacted most. A copy of an older backup could be missing compacted events, which cannot be
   * fetched.
   *
   * @throws OperatingError unavailable
   */
  private async chooseSource(): Promise<string> {
    const responses = await this.askAll();
    const running = [...responses].filter(([, { isStopped }]) => isStopped !== true);
    const joined = running.filter(([, { isJoining }]) => isJoining !== true);
    // A bootstrap begins because some region has compacted events. If all responses count 0, that region is
    // silent. The minimum of 1 then matches no region, so the bootstrap waits. It also waits if only a
    // stopped region has the most.
    const compactedMost = Math.max(1, ...[...responses.values()].map(countCompacted));
    const usable =
      joined.length > 0 ? joined : running.filter(([, one]) => countCompacted(one) === compactedMost);
    const region = usable.map(([name]) => name).sort()[this.sourcesTried % usable.length];
    this.sourcesTried += 1;
    if (region !== undefined) return region;
    throw new OperatingError(
      'unavailable',
      'the regions that have the data are silent or have stopped. Start one, or let it join',
    );
  }

  /**
   * Whether the source will not return: it is no longer configured, or it is silent and removed. A source
   * that is only silent is awaited, because the join after the copy needs its response anyway.
   */
  private async isGone(region: string): Promise<boolean> {
    if (!this.parts.regions.includes(region)) return true;
    const responses = await this.askAll();
    return !responses.has(region) && haveAllRemoved(responses, region);
  }

  private askAll(): Promise<DatabaseResponses> {
    return askAboutDatabases(this.parts.peerRequests, this.parts.regions, shortRequestMillisMax);
  }

  /** The fields of every request, with which the source checks that it fits the pages copied so far. */
  private sourceFields({ source }: BootstrapProgress) {
    return { format: this.parts.format, source };
  }

  private request<R extends Request>(region: string, request: R, millisMax = pageMillisMax) {
    return this.parts.peerRequests.send(region, request, millisMax);
  }
}

/** Measures how far a region has compacted: the sum of the last compacted sequence numbers of its streams. */
function countCompacted({ compacted = [] }: DatabaseResponse): number {
  return compacted.reduce((sum, { seq }) => sum + seq, 0);
}
