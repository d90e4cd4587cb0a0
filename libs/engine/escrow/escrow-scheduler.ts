/**
 * Schedules the background work of bounded counters: cancelling expired reservations, and requesting units
 * for a region that runs low.
 *
 * No client triggers this work, and it must survive a crash. Yet no job is stored, because the state of an
 * entity shows what is due. For example, a commit adds a reservation for 60 s, which schedules a job. The job
 * cancels the reservation. That commit shows no further work, which deletes the job. A scan of the database
 * finds the jobs of a shard's former owner (ADR 0012).
 *
 * Invariants:
 *
 * - Each task has at most one job per entity, and at most `bookkeepingEntitiesMax` jobs. Dropping a job for
 *   space schedules a scan.
 * - A job reads the entity again before it acts, so an outdated job is harmless.
 * - An attempt does not end a job. The job is retried until the state shows no work, or the shard is lost.
 */
import { assert } from '@atoll/core/encoding/assert.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { CommittedBatch } from '../executor/shard-listener.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { StateRow } from '../ports/stores/entity-store.js';
import { BackgroundWork, backoffMillis } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { Signal } from '../runtime/signal.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import { boundedFields } from '../shard/escrow-fields.js';

/** The committed state of an entity with bounded counters, in a shard of this process. */
export interface CounterEntity {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly type: EntityType;
  readonly state: EntityState;
}

/** Work that follows from the state of an entity. It is done when the state no longer calls for it. */
export interface EscrowTask {
  /** The number of entities that the task works on at the same time. */
  readonly concurrency: number;
  /** The time until the work is due; `undefined` if there is none. */
  dueInMillis(counters: CounterEntity): number | undefined;
  /**
   * Tries the work once.
   *
   * @throws a transient error
   */
  attempt(counters: CounterEntity): Promise<void>;
}

export interface EscrowSchedulerParts {
  readonly ownedShards: OwnedShards;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly tasks: readonly EscrowTask[];
}

interface Job {
  readonly entity: EntityRef;
  readonly shard: number;
  /** The time of the next attempt (monotonic clock). */
  dueMillis: number;
  /** Attempts since the last change of the entity. */
  attempts: number;
}

interface Queue {
  readonly task: EscrowTask;
  /** The job of each entity, the oldest first. */
  readonly jobs: Map<string, Job>;
}

/** The scan of one type. The types take turns, so a large or failing one does not delay the others. */
interface Scan {
  /** Only the name, because the catalog replaces a type when it gets a field. */
  readonly type: string;
  /** The next page of the running scan: the id after which it begins, and its time (monotonic clock). */
  page: { readonly after: string; readonly dueMillis: number } | undefined;
  /** The earliest start of the next scan. */
  nextMillis: number;
}

function dueMillisOf({ page, nextMillis }: Scan): number {
  return page?.dueMillis ?? nextMillis;
}

const scanPageRows = 500;
const scanPageBytesMax = 1024 * 1024;
/** The first pause between attempts. It doubles up to `retryMillisMax`. */
const retryMillis = 100;
const retryMillisMax = 3_000;
/**
 * Added to `retryMillisMax` for each job in the queue, so that all retries together read at most 500 entities
 * per second.
 */
const retryMillisPerJob = 2;
/** A job is checked again after this time at the latest. */
const waitMillisMax = 600_000;
/**
 * Interval at which the wall clock is compared with the monotonic one, and the least difference that counts
 * as a jump.
 */
const jumpMillis = 5_000;

/** Runs the due jobs of all tasks, and the scans, in one loop. */
export class EscrowScheduler {
  private readonly queues: readonly Queue[];
  private readonly signal = new Signal();
  private readonly background = new BackgroundWork();
  /** In the order of their turns. */
  private readonly scans: Scan[] = [];
  /** No job is due before this time. */
  private nextJobMillis = Infinity;
  /** The wall clock minus the monotonic one, at its lowest since the last jump. */
  private clockOffsetMillis = Infinity;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EscrowSchedulerParts,
  ) {
    this.queues = parts.tasks
      .filter(({ concurrency }) => concurrency > 0)
      .map((task) => ({ task, jobs: new Map() }));
  }

  start(): void {
    this.background.add(this.run(), this.signal);
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  /**
   * Schedules a scan. Call it when this process has taken a shard over, or a shard has joined.
   *
   * The scan reads all entities of the types with a bounded counter, so each start and takeover has that
   * cost.
   */
  acquired(): void {
    this.scanWithin(0);
  }

  lost(shard: number): void {
    for (const { jobs } of this.queues)
      for (const [key, job] of jobs) if (job.shard === shard) jobs.delete(key);
  }

  committed(shard: number, changed: CommittedBatch['changed']): void {
    for (const { entity, state } of changed) {
      const type = this.context.userTypes.get(entity.type);
      if (!type || boundedFields(type).length === 0) continue;
      for (const queue of this.queues) this.schedule(queue, { entity, shard, type, state });
    }
  }

  private schedule({ task, jobs }: Queue, counters: CounterEntity): void {
    const { clock, limits } = this.context;
    const { entity, shard } = counters;
    const waitMillis = task.dueInMillis(counters);
    if (waitMillis === undefined) return void jobs.delete(entityKey(entity));
    this.followClockJump();
    const dueMillis = clock.monotonicMillis() + Math.min(waitMillis, waitMillisMax);
    jobs.set(entityKey(entity), { entity, shard, dueMillis, attempts: 0 });
    if (jobs.size > limits.bookkeepingEntitiesMax) {
      const [oldest = ''] = jobs.keys();
      jobs.delete(oldest);
      this.scanWithin(retryMillisMax + retryMillisPerJob * jobs.size);
    }
    assert(jobs.size <= limits.bookkeepingEntitiesMax, 'INV-15: the jobs of a task stay within their limit');
    if (dueMillis >= this.nextJobMillis) return;
    this.nextJobMillis = dueMillis;
    this.signal.notify();
  }

  private scanWithin(millis: number): void {
    const dueMillis = this.context.clock.monotonicMillis() + millis;
    // The catalog adds the types and counters of other releases while the process runs.
    const known = new Set(this.scans.map(({ type }) => type));
    for (const type of this.context.userTypes.values())
      if (!known.has(type.name) && boundedFields(type).length > 0)
        this.scans.push({ type: type.name, page: undefined, nextMillis: Infinity });
    for (const scan of this.scans) scan.nextMillis = Math.min(scan.nextMillis, dueMillis);
    this.signal.notify();
  }

  private async run(): Promise<void> {
    const { clock } = this.context;
    while (!this.background.isStopping) {
      this.followClockJump();
      const hasBacklog = await this.runDue();
      // Scan only without a backlog. `jobs` is bounded, so the jobs of a new page could evict jobs that have
      // not run yet.
      if (hasBacklog) continue;
      if (await this.scanPage()) continue;
      const waitMillis =
        Math.min(this.nextJobMillis, ...this.scans.map(dueMillisOf)) - clock.monotonicMillis();
      await this.signal.wait(clock, Math.max(1, Math.min(waitMillis, jumpMillis)));
    }
  }

  /**
   * Makes the jobs due earlier if the wall clock has jumped ahead. Jobs use the monotonic clock, but
   * reservations expire by the wall clock.
   */
  private followClockJump(): void {
    const { clock } = this.context;
    const offsetMillis = clock.wallMillis() - clock.monotonicMillis();
    const aheadMillis = offsetMillis - this.clockOffsetMillis;
    if (aheadMillis >= 0 && aheadMillis < jumpMillis) return;
    this.clockOffsetMillis = offsetMillis;
    // After a jump backwards, jobs only run too early, and `runJob` schedules them again.
    if (aheadMillis < 0) return;
    this.nextJobMillis -= aheadMillis;
    for (const { jobs } of this.queues) for (const job of jobs.values()) job.dueMillis -= aheadMillis;
  }

  /**
   * Runs the jobs of each task that have been due for longest.
   *
   * @returns whether more jobs were due than `concurrency` allows to run at once
   */
  private async runDue(): Promise<boolean> {
    const nowMillis = this.context.clock.monotonicMillis();
    if (nowMillis < this.nextJobMillis) return false;
    const backlogs = await Promise.all(
      this.queues.map(async (queue) => {
        const due = [...queue.jobs.values()].filter(({ dueMillis }) => dueMillis <= nowMillis);
        const first = due.sort((a, b) => a.dueMillis - b.dueMillis).slice(0, queue.task.concurrency);
        await Promise.all(first.map((job) => this.runJob(queue, job)));
        return due.length > first.length;
      }),
    );
    this.nextJobMillis = Infinity;
    for (const { jobs } of this.queues)
      for (const { dueMillis } of jobs.values()) this.nextJobMillis = Math.min(this.nextJobMillis, dueMillis);
    return backlogs.includes(true);
  }

  /**
   * Attempts a job, and schedules its retry. If the attempt succeeds, its commit ends or replaces the job.
   */
  private async runJob(queue: Queue, job: Job): Promise<void> {
    const { task, jobs } = queue;
    const { entity, shard } = job;
    try {
      const type = typeNamed(entity.type, this.context.userTypes);
      const counters = { entity, shard, type, state: await this.parts.entities.stateOf(entity) };
      // A commit during the read may have replaced or ended the job.
      if (jobs.get(entityKey(entity)) !== job || this.background.isStopping) return;
      const waitMillis = task.dueInMillis(counters);
      if (waitMillis === undefined || waitMillis > 0) this.schedule(queue, counters);
      else await task.attempt(counters);
      this.context.jobFailures.succeeded('escrow bookkeeping', entityKey(entity));
    } catch (error) {
      this.context.jobFailures.failed('escrow bookkeeping', error, entityKey(entity));
    }
    const pauses = { retryMillis, retryMillisMax: retryMillisMax + retryMillisPerJob * jobs.size };
    job.dueMillis = this.context.clock.monotonicMillis() + backoffMillis(pauses, job.attempts);
    job.attempts += 1;
  }

  /**
   * Reads the next page of one type. A page that fails is retried.
   *
   * @returns false if no page was due
   */
  private async scanPage(): Promise<boolean> {
    const { clock, log, limits, jobFailures, userTypes } = this.context;
    const scan = this.scans.find((one) => dueMillisOf(one) <= clock.monotonicMillis());
    if (!scan) return false;
    this.scans.splice(this.scans.indexOf(scan), 1);
    this.scans.push(scan);
    // A new scan begins, which serves all requests so far. A later request sets `nextMillis` again, and so
    // causes another full scan.
    if (!scan.page) scan.nextMillis = Infinity;
    const { type, page } = scan;
    const after = page?.after ?? '';
    const pageRows = Math.min(scanPageRows, limits.bookkeepingEntitiesMax);
    const read = () => log.entities.listStates(type, after, pageRows, scanPageBytesMax);
    const rows = await jobFailures.attempt('escrow scan', read, type);
    if (rows) {
      for (const row of rows) this.scheduleStored(typeNamed(type, userTypes), row);
      const last = rows.at(-1);
      scan.page = last && { after: last.entity.id, dueMillis: clock.monotonicMillis() };
    } else {
      scan.page = { after, dueMillis: clock.monotonicMillis() + retryMillisMax };
    }
    return true;
  }

  /** Schedules the work for a scanned row. An existing job stays, because it can be newer than the row. */
  private scheduleStored(type: EntityType, { entity, shard, state: text }: StateRow): void {
    if (this.parts.ownedShards.stateOf(shard) === undefined) return;
    let state: EntityState;
    try {
      state = decodeStoredState(entity, text);
    } catch {
      return; // Requests for the entity report the error.
    }
    for (const queue of this.queues)
      if (!queue.jobs.has(entityKey(entity))) this.schedule(queue, { entity, shard, type, state });
  }
}
