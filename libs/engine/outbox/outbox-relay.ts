import { getOrPut } from '@atoll/core/encoding/collections.js';
import { serves } from '@atoll/core/lifecycle/join-state.js';
import { cloudEventOf } from '../batch/outbox-records.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { sleep } from '../ports/clock.js';
import type { OutboxRecord } from '../ports/stores/outbox-store.js';
import { TransportUnavailable } from '../ports/transport.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { Signal } from '../runtime/signal.js';

/** Of all processes of a region. */
export interface OutboxBacklog {
  /** At most `countedRecordsMax`. */
  readonly records: number;
  /** Of the oldest record; 0 without one. */
  readonly ageMillis: number;
}

const countedRecordsMax = 100_000;

/** The limits of one request, which is all that a process holds in memory (INV-15). */
const requestRecordsMax = 2_048;
const requestBytesMax = 2 * 1024 * 1024;
const requestShardsMax = 32;

/** A request costs two statements and a round trip to Kafka, however few records it has. */
const pauseMillis = 20;

/** Interval of the search for records that no commit of this process has announced, such as those of a repair. */
const searchMillis = 5_000;

/** The restart of a broker is no problem for an operator. */
const reportedFailuresMin = 10;

/** The progress of one type. Each has its own, so that a topic that rejects records does not hold back the others. */
interface Progress {
  /** The shards that may have records, in the order of their turns. */
  readonly due: Set<number>;
  /** By shard: no record up to this one waits. Postgres need not pass the deleted rows again. */
  readonly after: Map<number, number>;
  failures: number;
  retryAtMillis: number;
}

/** Sends the records of this process's shards from the outbox to Kafka, and then deletes them (PROTOCOL §19). */
export class OutboxRelay {
  private readonly byType = new Map<string, Progress>();
  private readonly wake = new Signal();
  private readonly hasPublishedTypes: boolean;
  private searchAtMillis = Infinity;
  private running: Promise<void> | undefined;
  private stopping = false;

  constructor(
    private readonly context: RegionContext,
    private readonly workQueue: Pick<WorkQueue, 'stateOf'>,
  ) {
    this.hasPublishedTypes = [...context.userTypes.values()].some(({ publish }) => publish);
  }

  start(): void {
    this.running = this.run();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    this.wake.notify();
    await this.running;
  }

  /** The last owner of the shard may have left records, also of types that this release does not publish. */
  acquired(): void {
    this.searchAtMillis = -Infinity;
    this.wake.notify();
  }

  committed(shard: number, records: readonly OutboxRecord[]): void {
    for (const { entity } of records) this.progressOf(entity.type).due.add(shard);
    if (records.length > 0) this.wake.notify();
  }

  /** Also sets the gauges. @throws LogUnavailable */
  async backlog(): Promise<OutboxBacklog> {
    const { log, telemetry } = this.context;
    const heads = this.isInUse ? await log.outbox.heads() : [];
    const records = heads.length > 0 ? await log.outbox.count(countedRecordsMax) : 0;
    const ageMillis = heads.reduce((oldest, head) => Math.max(oldest, head.ageMillis), 0);
    telemetry.gauge('outbox_records', records);
    telemetry.gauge('outbox_age_millis', ageMillis);
    return { records, ageMillis };
  }

  private get isInUse(): boolean {
    return this.hasPublishedTypes || this.byType.size > 0;
  }

  private progressOf(type: string): Progress {
    return getOrPut(this.byType, type, () => ({
      due: new Set(),
      after: new Map(),
      failures: 0,
      retryAtMillis: -Infinity,
    }));
  }

  private async run(): Promise<void> {
    const { clock } = this.context;
    while (!this.stopping) {
      if (clock.monotonicMillis() >= this.searchAtMillis) await this.search();
      const due = [...this.byType].filter(([, progress]) => progress.due.size > 0);
      for (const [type, progress] of due)
        if (!this.stopping && clock.monotonicMillis() >= progress.retryAtMillis)
          await this.attempt(type, progress);
      if (due.length > 0) await sleep(clock, pauseMillis);
      else await this.wake.wait(clock, this.searchAtMillis === Infinity ? undefined : searchMillis);
    }
  }

  private async search(): Promise<void> {
    const { clock, log } = this.context;
    const nextMillis = clock.monotonicMillis() + searchMillis;
    this.searchAtMillis = Infinity;
    try {
      for (const { type, shard, sequence } of await log.outbox.heads()) {
        const { due, after } = this.progressOf(type);
        if (this.workQueue.stateOf(shard)) due.add(shard);
        after.set(shard, sequence - 1);
      }
      if (!this.isInUse) return;
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
    this.searchAtMillis = Math.min(this.searchAtMillis, nextMillis);
  }

  private async attempt(type: string, progress: Progress): Promise<void> {
    const { clock, telemetry, timing } = this.context;
    const shards = [...progress.due].slice(0, requestShardsMax);
    for (const shard of shards) progress.due.delete(shard);
    try {
      const behind = await this.send(type, progress, shards);
      // These get a request of their own. Otherwise quiet shards would limit a busy one to its equal share.
      for (const shard of await this.send(type, progress, behind)) progress.due.add(shard);
      if (progress.failures > 0) telemetry.report(`outbox ${type}`, []);
      progress.failures = 0;
    } catch (error) {
      if (!(error instanceof TransportUnavailable) && !isStorageError(error)) throw error;
      for (const shard of shards) progress.due.add(shard);
      progress.failures += 1;
      progress.retryAtMillis =
        clock.monotonicMillis() +
        Math.min(timing.retryMillis * 2 ** progress.failures, timing.retryMillisMax);
      if (progress.failures < reportedFailuresMin) return;
      const problem = `the changes of ${type} cannot be published: ${error.message}`;
      const remedy = 'follow the runbook atoll-isolated. The records wait in Postgres';
      telemetry.report(`outbox ${type}`, [{ subject: 'outbox', severity: 'warning', problem, remedy }]);
    }
  }

  /**
   * Each attempt reads the records again, because an erasure may have deleted some.
   *
   * @returns the shards that have filled their share of the request
   * @throws LogUnavailable, TransportUnavailable
   */
  private async send(
    type: string,
    progress: Progress,
    shards: readonly number[],
  ): Promise<readonly number[]> {
    const { log, transport, hashing, identity, telemetry } = this.context;
    const positions = shards.flatMap((shard) => {
      const state = this.workQueue.stateOf(shard);
      // A restored database has to receive the erasures first.
      if (!state || !serves(state.joinState)) return [];
      // Reads from memory do not show a later batch yet, and a consumer may read the entity.
      return { shard, after: progress.after.get(shard) ?? 0, batch: state.fence.batch };
    });
    if (positions.length === 0) return [];
    const limit = Math.ceil(requestRecordsMax / positions.length);
    const bytesMax = Math.ceil(requestBytesMax / positions.length);
    const rows = await log.outbox.read(type, positions, { limit, bytesMax });
    if (rows.length === 0) return [];
    const records = rows.map((row) => ({
      shard: row.shard,
      key: row.entity.id,
      value: hashing.utf8(cloudEventOf(row, identity)),
    }));
    await transport.writePublicRecords(type, records);
    telemetry.count('outbox_records_sent_total', { type }, rows.length);
    const last = new Map(rows.map(({ shard, sequence }) => [shard, sequence]));
    await log.outbox.remove(
      type,
      positions.map(({ shard, after }) => ({ shard, after, upTo: last.get(shard) ?? after })),
    );
    for (const [shard, sequence] of last) progress.after.set(shard, sequence);
    return [...Map.groupBy(records, ({ shard }) => shard)].flatMap(([shard, sent]) => {
      const bytes = sent.reduce((sum, { value }) => sum + value.length, 0);
      return sent.length === limit || bytes >= bytesMax ? shard : [];
    });
  }
}
