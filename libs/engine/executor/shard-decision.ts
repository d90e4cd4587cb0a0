import type { EntityRef } from '@atoll/core/events/event.js';
import type { ShardCommit, UnappliedRow } from '../ports/event-log.js';
import { Missing, type BatchContext } from '../batch/batch-context.js';
import type { CommandDecision } from '../batch/batch-result.js';
import { ShardBatch } from '../batch/shard-batch.js';
import type { BatchLoader } from './batch-loader.js';
import type { ShardWork } from './take-batch.js';
import type { CommandWork, TaskWork } from './work-items.js';

/** After so many histories of one type, the decision is probably missing most of them, and would be repeated for each one. */
const singleLoadsMax = 8;

/** The decision of a batch about one shard. When a step is missing data, it is loaded, and all steps are repeated. */
export class ShardDecision {
  readonly decisions = new Map<CommandWork, CommandDecision>();
  readonly results = new Map<TaskWork, unknown>();
  private readonly steps: ((batch: ShardBatch) => void)[];
  private current: ShardBatch;
  /** Number of steps that `current` has taken. */
  private taken = 0;
  /** By type. */
  private readonly loadedHistories = new Map<string, number>();

  constructor(
    readonly work: ShardWork,
    private readonly context: BatchContext,
    private readonly loader: BatchLoader,
  ) {
    this.current = new ShardBatch(work.queues.state, context);
    this.steps = [(batch) => this.decideItems(batch)];
  }

  get shard(): number {
    return this.work.queues.state.shard;
  }

  get batch(): ShardBatch {
    return this.current;
  }

  /** Entities whose rebuild has to be prepared before their pending events can be applied. */
  get postponed(): readonly EntityRef[] {
    return this.context.data.postponedEntities;
  }

  /** Decides the items of the shard. */
  decide(): Promise<void> {
    return this.complete(() => undefined);
  }

  /**
   * Checks a pending event again.
   *
   * @param causalVectorOf includes what the transaction applies in other shards
   * @returns the number of events that were applied because of it
   */
  retryDependent(row: UnappliedRow, causalVectorOf: BatchContext['causalVectorOf']): Promise<number> {
    const { applied } = this.current.counts;
    this.steps.push((batch) => batch.applier.retryDependent(row, causalVectorOf));
    return this.complete(({ counts }) => counts.applied - applied);
  }

  toCommit(): Promise<ShardCommit | undefined> {
    return this.complete((batch) => batch.toCommit());
  }

  /** Takes all steps that were not taken yet. */
  private async complete<T>(resultOf: (batch: ShardBatch) => T): Promise<T> {
    for (;;) {
      try {
        for (; this.taken < this.steps.length; this.taken += 1) this.steps[this.taken]?.(this.current);
        return resultOf(this.current);
      } catch (error) {
        if (!(error instanceof Missing)) throw error;
        await this.load(error.need);
        this.current = new ShardBatch(this.work.queues.state, this.context);
        this.taken = 0;
      }
    }
  }

  private async load(need: Missing['need']): Promise<void> {
    await this.loader.loadMissing(this.work, this.context.data, need);
    if (need.kind !== 'tail' && need.kind !== 'conflicts') return;
    const { type } = need.entity;
    const count = (this.loadedHistories.get(type) ?? 0) + 1;
    this.loadedHistories.set(type, count);
    if (count === singleLoadsMax) await this.loader.loadAhead(this.work, this.context, type);
  }

  private decideItems(batch: ShardBatch): void {
    for (const item of this.work.items) {
      if (item.kind === 'command') this.decisions.set(item, batch.decideCommand(item.command));
      else if (item.kind === 'event') batch.receiveEvents(item.stored, item.rest);
      else if (item.kind === 'replay') batch.applier.retryUnapplied(item.entity);
      else this.results.set(item, item.run(batch));
    }
  }
}
