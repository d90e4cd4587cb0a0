/**
 * A `ShardBatch` does no I/O, but it can find halfway that it needs more data, and it cannot undo half a
 * step. So this class keeps the work as a list of steps. When a step throws `DataNotLoaded`, it loads the
 * data, drops the batch, and runs all steps again on a new one.
 *
 * Invariants:
 * - Between steps, `current` is the committed state with exactly the first `stepsTaken` steps.
 * - A restart keeps `context.data`, so the next run has more data.
 * - A command is never in both `decisions` and `deferred`. A deferred command stays deferred through
 *   restarts.
 */
import { entityKey } from '@atoll/core/events/event.js';
import { MergeFailed, DataNotLoaded, type BatchContext } from '../batch/batch-context.js';
import type { CommandDecision } from '../batch/batch-result.js';
import { ShardBatch } from '../batch/shard-batch.js';
import type { UnappliedRow } from '../ports/stores/shard-store.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { TimeSlices } from '../runtime/time-slices.js';
import type { BatchLoader } from './batch-loader.js';
import type { ShardWork } from './take-batch.js';
import type { CommandWork, TaskWork, Work } from './work-items.js';

/**
 * The time that the commands of one entity may take in a batch. Its further commands wait for the next batch,
 * so one costly entity does not delay the others.
 */
const entityMillisMax = 100;

interface DecisionParts extends Pick<RegionContext, 'clock' | 'telemetry'> {
  readonly batchLoader: BatchLoader;
  readonly slices: TimeSlices;
}

/** The decision of a batch about one shard, as steps that can be repeated. */
export class ShardDecision {
  readonly decisions = new Map<CommandWork, CommandDecision>();
  readonly results = new Map<TaskWork, unknown>();
  private readonly deferred = new Set<Work>();
  private readonly millisByEntity = new Map<string, number>();
  private readonly steps: ((batch: ShardBatch) => void)[];
  private current: ShardBatch;
  /** Number of steps that `current` has taken. */
  private stepsTaken = 0;

  constructor(
    readonly work: ShardWork,
    readonly context: BatchContext,
    private readonly parts: DecisionParts,
  ) {
    this.current = new ShardBatch(work.queues.state, context);
    this.steps = work.items.map((item) => (batch) => this.decideItem(batch, item));
  }

  get shard(): number {
    return this.work.queues.state.shard;
  }

  get batch(): ShardBatch {
    return this.current;
  }

  /** The commands that are left for the next batch. */
  get deferredWork(): readonly ShardWork[] {
    if (this.deferred.size === 0) return [];
    const { queues, items } = this.work;
    return [{ queues, items: items.filter((item) => this.deferred.has(item)), isDeferred: true }];
  }

  /** The mutation ids of rejected commands that were assumed to be new. No commit checks them. */
  get uncheckedIds(): readonly string[] {
    const ids: string[] = [];
    for (const [{ command }, { kind }] of this.decisions)
      if (kind === 'rejected' && this.context.data.idsAssumedNew.has(command.mutationId))
        ids.push(command.mutationId);
    return ids;
  }

  /**
   * Checks a pending event again.
   *
   * @param causalVectorOf includes what the transaction applies in other shards
   * @returns the number of events that were applied because of it
   */
  async retryDependent(row: UnappliedRow, causalVectorOf: BatchContext['causalVectorOf']): Promise<number> {
    await this.parts.batchLoader.loadDependent(this.work, this.context.data, row);
    const { applied } = this.current.counts;
    this.steps.push((batch) => batch.applier.retryDependent(row, causalVectorOf));
    await this.decide();
    return this.current.counts.applied - applied;
  }

  /**
   * Takes all steps that were not taken yet.
   *
   * @throws LogUnavailable
   */
  async decide(): Promise<void> {
    while (this.stepsTaken < this.steps.length) {
      try {
        const step = this.parts.slices.run(() => this.steps[this.stepsTaken]?.(this.current));
        if (step instanceof Promise) await step;
        this.stepsTaken += 1;
      } catch (error) {
        if (error instanceof MergeFailed) this.quarantineNextTime(error);
        else if (error instanceof DataNotLoaded)
          await this.parts.batchLoader.loadMissing(
            this.work,
            this.context.data,
            error.need,
            this.current.counts.applied,
          );
        else throw error;
        this.restart();
      }
    }
  }

  /**
   * Marks an event whose merge has thrown, so the next run quarantines it. A bug in the merge of one entity
   * must not stop the stream of its region.
   */
  private quarantineNextTime({ event: { entity, dot }, cause }: MergeFailed): void {
    const { telemetry } = this.parts;
    this.context.data.addObstacle(dot, 'merge_failed');
    telemetry.count('unexpected_errors_total', { during: 'event' });
    telemetry.log('error', 'an unexpected error caused an event to be quarantined', {
      entity: entityKey(entity),
      dot,
      error: cause,
    });
  }

  /** Forgets the results of all steps. */
  private restart(): void {
    this.parts.telemetry.count('batches_repeated_total');
    this.current = new ShardBatch(this.work.queues.state, this.context);
    this.stepsTaken = 0;
    this.millisByEntity.clear();
  }

  private decideItem(batch: ShardBatch, item: Work): void {
    if (item.kind === 'command') this.decideCommand(batch, item);
    else if (item.kind === 'event') batch.receiveEvents(item.stored, item.rest);
    else if (item.kind === 'replay') batch.applier.retryUnapplied(item.entity);
    else this.results.set(item, item.run(batch));
  }

  private decideCommand(batch: ShardBatch, item: CommandWork): void {
    const { clock } = this.parts;
    const { key } = item.command;
    const usedMillis = this.millisByEntity.get(key) ?? 0;
    if (usedMillis >= entityMillisMax || this.deferred.has(item)) {
      // Mark the entity's time as used up, even if this run was faster. Its later commands must wait behind
      // this one.
      this.millisByEntity.set(key, entityMillisMax);
      this.deferred.add(item);
      this.decisions.delete(item);
      return;
    }
    const began = clock.monotonicMillis();
    this.decisions.set(item, batch.decideCommand(item.command));
    this.millisByEntity.set(key, usedMillis + clock.monotonicMillis() - began);
  }
}
