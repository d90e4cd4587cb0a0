import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { IndexProgress } from '../ports/stores/index-store.js';
import { BackgroundWork, backoffMillis } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { Signal } from '../runtime/signal.js';

/** An index that the process declares. */
export interface IndexStatus extends IndexProgress {
  readonly type: string;
  readonly name: string;
  readonly waitsForSwitch?: true;
}

/**
 * How long an index is kept after the last process has declared it. A rollback within this time need not
 * build it again.
 */
const unusedIndexMillis = 24 * 3_600_000;
const declareIntervalMillis = 600_000;
const switchPollMillis = 200;
/**
 * Pause between the steps of a build. It is about as long as a step, so a build uses half of one connection.
 */
const stepPauseMillis = 10;
/** A repair or a verification waits this long for a recount, which is enough for a small type. */
const recountWaitMillis = 500;

interface DeclaredIndex {
  readonly type: string;
  readonly name: string;
  readonly definition: IndexDefinition;
}

const unknownProgress: IndexProgress = { isReady: false, done: 0, total: 0 };

/**
 * Stores and builds the indexes that this process declares, and removes those that no process declares any
 * more (PROTOCOL §14).
 *
 * Commits maintain an index once its definition is stored. The build adds the entities that existed before,
 * in short steps while writes continue. The database has the progress, so any process can take the next step.
 */
export class IndexBuilder {
  private readonly declared: readonly DeclaredIndex[];
  /** The progress that the database has reported last, by `indexIdentity`. */
  private readonly progress = new Map<string, IndexProgress>();
  private readonly background = new BackgroundWork();
  private readonly wake = new Signal();
  private readonly wakeCleanup = new Signal();

  constructor(private readonly context: RegionContext) {
    this.declared = [...context.userTypes.values()].flatMap(({ name: type, indexes = [] }) =>
      [...indexes].map(([name, definition]) => ({ type, name, definition })),
    );
  }

  start(): void {
    const cleanUp = () =>
      this.context.jobFailures.attempt('index cleanup', async () => {
        await this.removeUnused();
        await this.findAbandonedRecounts();
      });
    this.background.repeat(this.context.clock, declareIntervalMillis, cleanUp, this.wakeCleanup);
    this.background.add(this.build(), this.wake);
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  status(): readonly IndexStatus[] {
    return this.declared.map(({ type, name, definition }) => ({
      type,
      name,
      ...this.progressOf(definition),
      ...(this.waitsForSwitch(definition) && { waitsForSwitch: true }),
    }));
  }

  progressOf(index: IndexDefinition): IndexProgress {
    return this.progress.get(indexIdentity(index)) ?? unknownProgress;
  }

  /**
   * A query has found that the index is not ready. If it was ready before, another process has removed it,
   * and it is built again.
   */
  noteNotReady(index: IndexDefinition, progress: IndexProgress): void {
    if (!this.progressOf(index).isReady) return;
    this.progress.set(indexIdentity(index), progress);
    this.wake.notify();
  }

  /** A process of protocol version 2 does not know totals, and would write a trigger without them. */
  waitsForSwitch(index: IndexDefinition): boolean {
    return index.totals !== undefined && !this.context.protocol.mayWrite(3);
  }

  /**
   * Counts the totals of a type again, in the background.
   *
   * @throws LogUnavailable
   */
  async recount(type: string): Promise<void> {
    const { log, clock, progress } = this.context;
    const indexes = this.definitions().filter((index) => index.type === type && index.totals);
    if (indexes.length === 0) return;
    await log.indexes.recountTotals(type);
    for (const index of indexes) this.noteNotReady(index, unknownProgress);
    const areReady = (): boolean => indexes.every((index) => this.progressOf(index).isReady);
    await progress.until(areReady, clock.monotonicMillis() + recountWaitMillis);
  }

  private async build(): Promise<void> {
    const { clock, timing } = this.context;
    let stalls = 0;
    let hasAdvanced = false;
    while (!this.background.isStopping) {
      const unfinished = this.definitions().filter((index) => !this.progressOf(index).isReady);
      if (unfinished.length === 0) {
        [hasAdvanced, stalls] = [false, 0];
        const isAnyWaiting = this.declared.some(({ definition }) => this.waitsForSwitch(definition));
        await (isAnyWaiting ? this.wake.wait(clock, switchPollMillis) : this.wake.wait());
        continue;
      }
      hasAdvanced = await this.step(unfinished, { mayBeUnstored: !hasAdvanced });
      stalls = hasAdvanced ? 0 : stalls + 1;
      await this.wake.wait(clock, hasAdvanced ? stepPauseMillis : backoffMillis(timing, stalls - 1));
    }
  }

  /**
   * Does one step for each index.
   *
   * @returns whether a build has advanced
   */
  private async step(
    unfinished: readonly IndexDefinition[],
    { mayBeUnstored }: { readonly mayBeUnstored: boolean },
  ): Promise<boolean> {
    const { log, jobFailures } = this.context;
    // `declareIndexes` gives up silently if other transactions block it. So repeat it until a build advances.
    if (mayBeUnstored) await jobFailures.attempt('index build', () => log.indexes.declareIndexes(unfinished));
    let hasAdvanced = false;
    for (const index of unfinished) {
      if (this.background.isStopping) break;
      const name = this.declared.find(({ definition }) => definition === index)?.name;
      if (await jobFailures.attempt('index build', () => this.advance(index), `${index.type}.${name}`))
        hasAdvanced = true;
    }
    return hasAdvanced;
  }

  /**
   * Does one step for an index, and returns whether its build has advanced.
   *
   * @throws LogUnavailable; OperatingError precondition_failed if the build could not begin
   */
  private async advance(index: IndexDefinition): Promise<boolean> {
    const before = this.progressOf(index);
    const after = await this.context.log.indexes.buildIndex(index);
    this.progress.set(indexIdentity(index), after);
    // A recount leaves the replaced entries and totals, which no erasure reaches.
    if (after.isReady && index.totals) this.wakeCleanup.notify();
    if (after.isReady) this.context.progress.notify();
    else if (after.done === 0)
      throw new OperatingError(
        'precondition_failed',
        'the build cannot begin. Another transaction may lock atoll.entity',
      );
    return after.isReady || after.done > before.done;
  }

  /**
   * Marks the indexes of this process as still declared, and then removes those that no process has marked
   * for a day.
   */
  private async removeUnused(): Promise<void> {
    const { log, clock } = this.context;
    if (this.declared.length > 0) await log.indexes.declareIndexes(this.definitions());
    while (!this.background.isStopping && (await log.indexes.removeUnusedIndexes(unusedIndexMillis)))
      await this.background.sleep(clock, stepPauseMillis);
  }

  /** The process that began a recount may have stopped. */
  private async findAbandonedRecounts(): Promise<void> {
    for (const index of this.definitions().filter((one) => one.totals && this.progressOf(one).isReady)) {
      const progress = await this.context.log.indexes.buildIndex(index);
      if (!progress.isReady) this.noteNotReady(index, progress);
    }
  }

  /** The indexes that may be stored now. */
  private definitions(): readonly IndexDefinition[] {
    return this.declared.map(({ definition }) => definition).filter((index) => !this.waitsForSwitch(index));
  }
}
