import { assert } from '@atoll/core/encoding/assert.js';
import {
  restoredRecords,
  TransportUnavailable,
  type IncomingRecord,
  type OutgoingRecord,
  type Subscription,
  type Transport,
} from '@atoll/engine/ports/transport.js';
import type { MemoryCluster, MemoryClusters, MemoryPartition } from './memory-clusters.js';

type Deliver = (records: readonly IncomingRecord[]) => Promise<void>;
type Positions = Parameters<Transport['subscribe']>[0];

/** Limits of one `deliver` call. Smaller than those of a real client, so that tests see several batches. */
const batchRecordsMax = 100;
const batchBytesMax = 4 * 1024 * 1024;
/** Pause after the cluster could not be reached or `deliver` failed. */
const retryMillis = 200;

/** Transport of one process, on clusters in memory. */
export class MemoryTransport implements Transport {
  readonly #clusters: MemoryClusters;
  readonly #region: string;
  readonly #busy = new Set<string>();
  readonly #subscriptions = new Set<MemorySubscription>();
  #crashed = false;

  constructor(clusters: MemoryClusters, region: string) {
    this.#clusters = clusters;
    this.#region = region;
  }

  publish(cluster: string, connection: number, records: readonly OutgoingRecord[]): Promise<void> {
    if (this.#crashed) return new Promise(() => undefined);
    const key = `${cluster}/${connection}`;
    assert(!this.#busy.has(key), `a connection has at most one request in flight: ${key}`);
    this.#busy.add(key);
    return new Promise((resolve, reject) => {
      const cancel = this.#clusters.clock.after(this.#clusters.requestTimeoutMillis, () => settle('timeout'));
      let settled = false;
      const settle = (outcome: string): void => {
        // The promises of a crashed process never settle.
        if (settled || this.#crashed) return;
        settled = true;
        cancel();
        this.#busy.delete(key);
        if (outcome === 'appended') resolve();
        else reject(new TransportUnavailable(`cluster ${cluster}: ${outcome}`));
      };
      this.#send(cluster, records, settle);
    });
  }

  #send(cluster: string, records: readonly OutgoingRecord[], settle: (outcome: string) => void): void {
    const { clock, links } = this.#clusters;
    const target = this.#clusters.cluster(cluster);
    const request = links.delivery(this.#region, cluster);
    if (request.kind === 'lost') return;
    clock.after(request.afterMillis, () => {
      const served = request.kind === 'arrives' && target.isUp;
      const outcome = served ? this.#clusters.append(cluster, this.#region, records) : 'refused';
      const response = links.delivery(cluster, this.#region);
      if (response.kind === 'lost') return;
      const { incarnation } = target;
      clock.after(response.afterMillis, () => {
        settle(outcome === 'refused' || target.incarnation === incarnation ? outcome : 'connection lost');
      });
    });
  }

  subscribe(positions: Positions, deliver: Deliver, isRestored = false): Promise<Subscription> {
    const origins = this.#clusters.regions.filter((region) => isRestored || region !== this.#region);
    const subscription = new MemorySubscription({
      clusters: this.#clusters,
      cluster: this.#clusters.cluster(this.#region),
      origins,
      positions,
      isRestored,
      deliver,
      ended: () => this.#subscriptions.delete(subscription),
    });
    this.#subscriptions.add(subscription);
    subscription.wake();
    return Promise.resolve(subscription);
  }

  writeControlRecord(key: string, value: Uint8Array, signature: Uint8Array): Promise<void> {
    return this.#inCluster(this.#region, (cluster) =>
      cluster.writeControlRecord(key, { key, value: value.slice(), proof: signature.slice() }),
    );
  }

  lastOwnRecords(region: string): Promise<readonly IncomingRecord[]> {
    return this.#inCluster(region, (cluster) =>
      cluster.partitionsOf(this.#region).flatMap(({ origin, shard, start, records }) => {
        const last = records.at(-1);
        const offset = String(start + records.length - 1);
        return last ? [{ origin, shard, value: last.value, proof: last.proof, offset }] : [];
      }),
    );
  }

  lastControlRecord(): Promise<IncomingRecord | undefined> {
    return this.#inCluster(this.#region, ({ controlRecords, controlRecordsWritten }) => {
      const last = [...controlRecords.values()].at(-1);
      const offset = String(controlRecordsWritten - 1);
      return last && { origin: this.#region, shard: 0, value: last.value, proof: last.proof, offset };
    });
  }

  #inCluster<T>(region: string, action: (cluster: MemoryCluster) => T): Promise<T> {
    const { clock, links } = this.#clusters;
    const cluster = this.#clusters.cluster(region);
    const request = links.delivery(this.#region, region);
    return new Promise((resolve, reject) => {
      const arrives = request.kind === 'arrives';
      clock.after(arrives ? request.afterMillis : this.#clusters.requestTimeoutMillis, () => {
        if (this.#crashed) return;
        if (arrives && cluster.isUp) resolve(action(cluster));
        else reject(new TransportUnavailable('the cluster does not respond'));
      });
    });
  }

  isConnected(): boolean {
    const { links } = this.#clusters;
    return (
      this.#clusters.cluster(this.#region).isUp &&
      links.delivery(this.#region, this.#region).kind === 'arrives'
    );
  }

  isBehind(origin: string, shard: number): boolean {
    const subscriptions = [...this.#subscriptions];
    return subscriptions.length === 0 || subscriptions.some((one) => one.isBehind(origin, shard));
  }

  /**
   * The process dies: nothing is delivered to it and none of its promises settles. Requests on their way
   * still arrive.
   */
  crash(): void {
    this.#crashed = true;
    for (const subscription of this.#subscriptions) subscription.crash();
    this.#subscriptions.clear();
  }
}

interface SubscriptionOptions {
  readonly clusters: MemoryClusters;
  readonly cluster: MemoryCluster;
  readonly origins: readonly string[];
  readonly positions: Positions;
  readonly isRestored: boolean;
  readonly deliver: Deliver;
  readonly ended: () => void;
}

class MemorySubscription implements Subscription {
  readonly #options: SubscriptionOptions;
  readonly #next = new Map<MemoryPartition, number>();
  readonly #stopListening: () => void;
  /** Partitions whose records are being delivered. */
  readonly #inDelivery = new Set<MemoryPartition>();
  #turn = 0;
  #rewinds = 0;
  #cancelFetch: (() => void) | undefined;
  #delivery: Promise<void> | undefined;
  #stopped = false;

  constructor(options: SubscriptionOptions) {
    this.#options = options;
    const earlier = options.isRestored ? restoredRecords : 0;
    const given = new Map(
      options.positions.map((at) => [`${at.topic}/${at.partition}`, Number(at.offset) - earlier]),
    );
    for (const partition of this.#partitions()) {
      const end = partition.start + partition.records.length;
      const start = options.isRestored ? partition.start : end;
      this.#next.set(partition, given.get(`${partition.topic}/${partition.shard}`) ?? start);
    }
    this.#stopListening = options.cluster.onRecords(() => this.wake());
  }

  /** Schedules a fetch, unless one is scheduled or in progress. */
  wake(): void {
    if (this.#stopped || this.#cancelFetch !== undefined || this.#delivery !== undefined) return;
    const { clusters, cluster } = this.#options;
    if (!cluster.isUp) return; // its restart wakes all readers
    const response = clusters.links.delivery(cluster.region, cluster.region);
    const reached = response.kind === 'arrives';
    this.#cancelFetch = clusters.clock.after(reached ? response.afterMillis : retryMillis, () => {
      this.#cancelFetch = undefined;
      if (!reached) this.wake();
      else this.#fetch();
    });
  }

  #fetch(): void {
    if (!this.#options.cluster.isUp) return;
    const { batch, taken } = this.#take();
    if (batch.length === 0) return;
    const rewinds = this.#rewinds;
    this.#delivery = this.#options.deliver(batch).then(
      () => this.#delivered(0),
      () => {
        // `deliver` failed: deliver the same records again, unless a rewind repeats everything anyway.
        if (rewinds === this.#rewinds) for (const [partition, from] of taken) this.#next.set(partition, from);
        this.#delivered(retryMillis);
      },
    );
  }

  #delivered(pauseMillis: number): void {
    this.#delivery = undefined;
    this.#inDelivery.clear();
    if (pauseMillis === 0 || this.#stopped) return this.wake();
    this.#cancelFetch = this.#options.clusters.clock.after(pauseMillis, () => {
      this.#cancelFetch = undefined;
      this.wake();
    });
  }

  /** Takes records from the partitions in turn, starting with another one each time, so that none starves. */
  #take(): { readonly batch: IncomingRecord[]; readonly taken: Map<MemoryPartition, number> } {
    const batch: IncomingRecord[] = [];
    const taken = new Map<MemoryPartition, number>();
    const partitions = this.#partitions();
    this.#turn += 1;
    let bytes = 0;
    for (let i = 0; i < partitions.length; i += 1) {
      const partition = partitions[(i + this.#turn) % partitions.length];
      if (partition === undefined) continue;
      let at = this.#positionIn(partition);
      taken.set(partition, at);
      while (batch.length < batchRecordsMax && bytes < batchBytesMax) {
        const record = partition.records[at - partition.start];
        if (record === undefined) break;
        const { origin, shard } = partition;
        this.#inDelivery.add(partition);
        batch.push({ origin, shard, value: record.value, proof: record.proof, offset: String(at) });
        bytes += record.value.byteLength;
        at += 1;
      }
      this.#next.set(partition, at);
    }
    return { batch, taken };
  }

  /** The next offset to read. An offset that does not exist means the earliest record. */
  #positionIn(partition: MemoryPartition): number {
    const at = this.#next.get(partition) ?? 0;
    const end = partition.start + partition.records.length;
    return at >= partition.start && at <= end ? at : partition.start;
  }

  isBehind(origin: string, shard: number): boolean {
    const partition = this.#options.cluster.partitionsOf(origin)[shard];
    if (partition === undefined || !this.#next.has(partition)) return false;
    const end = partition.start + partition.records.length;
    return this.#inDelivery.has(partition) || this.#positionIn(partition) < end;
  }

  #partitions(): readonly MemoryPartition[] {
    return this.#options.origins.flatMap((origin) => this.#options.cluster.partitionsOf(origin));
  }

  async stop(): Promise<void> {
    this.crash();
    this.#options.ended();
    await this.#delivery;
  }

  rewind(): Promise<void> {
    this.#rewinds += 1;
    for (const partition of this.#partitions()) this.#next.set(partition, partition.start);
    this.wake();
    return Promise.resolve();
  }

  /** Stops at once, without waiting for a delivery in progress. */
  crash(): void {
    this.#stopped = true;
    this.#stopListening();
    this.#cancelFetch?.();
    this.#cancelFetch = undefined;
  }
}
