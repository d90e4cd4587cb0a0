import type { OwnedShards } from '../executor/owned-shards.js';
import type { IncomingRecord, Subscription } from '../ports/transport.js';
import type { RegionContext } from '../runtime/region-context.js';
import { isReplacing, type ShardState } from '../shard/shard-state.js';
import type { Receiver } from './receiver.js';

export interface ConsumerParts {
  readonly receiver: Pick<Receiver, 'receive' | 'isMissing'>;
  readonly ownedShards: OwnedShards;
}

/**
 * Reads the partitions of this process's shards from the local cluster, each from the first record that the
 * shard is missing (PROTOCOL §13). A database that replaces an earlier one also reads the topic of its own
 * region, which may have events that no region stores (PROTOCOL §9).
 *
 * No Kafka offsets are committed. The database already says which events it stores, so the transport searches
 * each partition with `isMissing`.
 */
export class Consumer {
  private subscription: Subscription | undefined;
  /** The offset of the latest record that was delivered or searched, by origin and shard. */
  private readonly offsets = new Map<string, string>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ConsumerParts,
  ) {}

  start(): void {
    const { receiver, ownedShards } = this.parts;
    this.subscription = this.context.transport.subscribe({
      deliver: (records) => {
        for (const record of records) this.noteOffset(record);
        return receiver.receive(records);
      },
      isMissing: (record) => {
        this.noteOffset(record);
        return receiver.isMissing(record);
      },
    });
    for (const shard of ownedShards.numbers()) {
      const state = ownedShards.stateOf(shard);
      if (state) this.acquired(state);
    }
  }

  async stop(): Promise<void> {
    await this.subscription?.stop();
  }

  /**
   * The latest offset seen in a partition. A caller compares two results to see whether the reader advances.
   */
  offsetOf(origin: string, shard: number): string | undefined {
    return this.offsets.get(`${origin} ${shard}`);
  }

  private noteOffset({ origin, shard, offset }: IncomingRecord): void {
    this.offsets.set(`${origin} ${shard}`, offset);
  }

  /** Reads every partition again from its start. */
  async rewind(): Promise<void> {
    await this.subscription?.rewind();
  }

  /** Starts to read the partitions of a shard that this process has taken over. */
  acquired(state: ShardState): void {
    const { allRegions, limits } = this.context;
    // A publisher's requests can overtake each other, so a missing record can lie before a stored one. The
    // search overlaps by as many records as can be in flight. A skipped record cannot be fetched if its
    // database is lost.
    // The search runs backwards, and stops after this many records in a row that the shard has (64 by
    // default). So after a restart or a takeover, the shard can silently skip an earlier record. It then
    // fetches the event, which is lost only if every database that has it is lost too. A complete search
    // would make each join read all that Kafka retains.
    const requestRecords = Math.ceil(limits.publishRequestEventsMax / limits.recordEventsMax);
    for (const origin of allRegions) this.read(state, origin, limits.publishSlots * requestRecords);
  }

  /**
   * Reads a partition again. The search begins at its start, because any number of stored records can follow
   * a dropped one.
   */
  readAgain(state: ShardState, origin: string): void {
    this.read(state, origin, Infinity);
  }

  private read(state: ShardState, origin: string, overlapRecords: number): void {
    const { allRegions, identity } = this.context;
    const isNeeded = origin === identity.region ? isReplacing(state, origin) : allRegions.includes(origin);
    if (isNeeded) this.subscription?.add(origin, state.shard, overlapRecords);
  }

  /**
   * Stops reading the own region's topic, because the shard has recovered the events of the earlier database.
   */
  joined(shard: number): void {
    this.subscription?.remove(this.context.identity.region, shard);
  }

  /** Stops reading a shard that this process no longer owns. */
  lost(shard: number): void {
    for (const origin of this.context.allRegions) this.subscription?.remove(origin, shard);
  }
}
