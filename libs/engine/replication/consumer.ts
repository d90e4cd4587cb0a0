import { serves } from '@atoll/core/lifecycle/join-state.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import { sleep } from '../ports/clock.js';
import type { IncomingRecord, Subscription } from '../ports/transport.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import type { ConsumerOffsets } from './consumer-offsets.js';
import type { Receiver } from './receiver.js';

export interface ConsumerParts {
  readonly receiver: Pick<Receiver, 'receive'>;
  readonly consumerOffsets: ConsumerOffsets;
  readonly owners: Pick<ShardOwners, 'isReplacing'>;
}

/**
 * Reads the topics of the local cluster. A process skips the records of shards that it does not own, and fetches them when it takes
 * a shard over. That is not enough while a database replaces an earlier one: Kafka may have events that no region stores
 * (PROTOCOL §9). So the offsets are not saved in that time, and a process reads again from them after a takeover.
 */
export class Consumer {
  private subscription: Subscription | undefined;
  private repeating: Promise<void> | undefined;
  /** Shards that were taken over after their records may have been skipped. */
  private readonly skipped = new Set<number>();
  private isStarted = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ConsumerParts,
  ) {}

  /** @throws LogUnavailable */
  async start(): Promise<void> {
    this.isStarted = true;
    this.repeating = this.subscribe().finally(() => (this.repeating = undefined));
    await this.repeating;
    this.repeatIfSkipped();
  }

  async stop(): Promise<void> {
    this.isStarted = false;
    await this.repeating;
    await this.subscription?.stop();
  }

  /** Reads every topic again from its start. */
  async rewind(): Promise<void> {
    await this.subscription?.rewind();
  }

  /** This process has taken a shard over. */
  acquired({ shard, joinState }: ShardState): void {
    if (!this.isStarted || serves(joinState) || !this.isReplacing) return;
    this.skipped.add(shard);
    this.repeatIfSkipped();
  }

  /** Whether the cluster may have records of a region and shard that were not delivered. */
  isBehind(origin: string, shard: number): boolean {
    return this.skipped.has(shard) || this.context.transport.isBehind(origin, shard);
  }

  private get isReplacing(): boolean {
    return this.parts.owners.isReplacing(this.context.identity.region);
  }

  private repeatIfSkipped(): void {
    if (!this.isStarted || this.skipped.size === 0 || this.repeating) return;
    this.repeating = this.subscribeAgain().finally(() => {
      this.repeating = undefined;
      this.repeatIfSkipped();
    });
  }

  private async subscribeAgain(): Promise<void> {
    await this.subscription?.stop();
    this.subscription = undefined;
    const shards = [...this.skipped];
    try {
      await this.subscribe();
      for (const shard of shards) this.skipped.delete(shard);
    } catch (error) {
      if (!isStorageError(error)) throw error;
      await sleep(this.context.clock, this.context.timing.retryMillis);
    }
  }

  private async subscribe(): Promise<void> {
    const { log, transport } = this.context;
    const deliver = async (records: readonly IncomingRecord[]): Promise<void> => {
      await this.parts.receiver.receive(records);
      if (!this.isReplacing) this.parts.consumerOffsets.delivered(records);
    };
    this.subscription = await transport.subscribe(await log.consumerOffsets(), deliver, this.isReplacing);
  }
}
