import { OperatingError } from '@atoll/core/errors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { VerificationResults } from '../ports/verification.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Runnable } from '../runtime/runnable.js';
import { Signal } from '../runtime/signal.js';
import type { VerificationRuns } from './verification-runs.js';

export interface BackgroundVerificationParts {
  readonly runs: VerificationRuns;
  readonly ownedShards: OwnedShards;
  readonly lifecycle: Pick<RegionLifecycle, 'rejection'>;
}

/** Interval at which each process reads the results for its gauges. */
const checkMillis = 60_000;
/** Delay of the first step. A process that has just started is busy with catching up. */
const startDelayMillis = 15 * 60_000;
/** The longest pause after a run that was incomplete or has found differences. */
const repeatMillis = 3_600_000;
/** A step that skips something is retried for so long. A restart of a region must not cost a run of several days. */
const patienceMillis = 10 * 60_000;
/** The pause after a step is so many times as long as the step. */
const restFactor = 9;

/**
 * Compares the regions periodically, so that damage in rarely read data is found while another region can still repair
 * it.
 *
 * The run is deep (it also checks and replays the logs), and pauses between its steps. It never repairs. Only the owner
 * of shard 0 takes steps, so a region has one run. The database has its position, so the next owner continues it.
 */
export class BackgroundVerification implements Runnable {
  private readonly wake = new Signal();
  private isStopping = false;
  /** The time since which steps have been skipping something, such as an unreachable region. */
  private skipsSinceMillis: number | undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: BackgroundVerificationParts,
  ) {}

  start(): void {
    void this.run();
  }

  /**
   * Does not wait for a step, which can wait long for a silent region. A step writes only its results and its position,
   * each by compare-and-set. If it is interrupted, the next owner repeats it.
   */
  stop(): void {
    this.isStopping = true;
    this.wake.notify();
  }

  private async run(): Promise<void> {
    const { clock, timing } = this.context;
    const idleMillis = Math.min(checkMillis, timing.verifyMillis || Infinity);
    const notBeforeMillis = clock.monotonicMillis() + Math.min(startDelayMillis, timing.verifyMillis);
    for (let pauseMillis = idleMillis; ;) {
      await this.wake.wait(clock, pauseMillis);
      if (this.isStopping) return;
      const beganMillis = clock.monotonicMillis();
      try {
        const results = await this.parts.runs.results();
        const hasAdvanced = beganMillis >= notBeforeMillis && (await this.advance(results));
        pauseMillis = hasAdvanced ? restFactor * (clock.monotonicMillis() - beganMillis) : idleMillis;
        this.context.jobs.succeeded('verification');
      } catch (error) {
        this.context.jobs.failed('verification', error);
        pauseMillis = idleMillis;
      }
    }
  }

  /**
   * Takes the next step, if a run is due or in progress.
   *
   * @returns whether a further step should follow soon
   */
  private async advance(results: VerificationResults): Promise<boolean> {
    const { log, clock, timing, telemetry } = this.context;
    const { runs, ownedShards, lifecycle } = this.parts;
    if (timing.verifyMillis === 0 || !ownedShards.stateOf(0) || lifecycle.rejection) return false;
    // The token of the next step, or the time at which the last run has ended.
    const record = await log.verification.verificationRecord('background');
    const stored = record ?? '0';
    const endedMillis = Number(stored);
    const isClean =
      results.last?.isComplete === true && Object.values(results.differences).every((count) => count === 0);
    const pauseMillis = Math.min(timing.verifyMillis, isClean ? Infinity : repeatMillis);
    // For a token, `endedMillis` is NaN and the run continues. `abs` keeps a time far in the future from stopping all
    // runs.
    if (Math.abs(clock.wallMillis() - endedMillis) < pauseMillis) return false;
    const after = Number.isNaN(endedMillis) ? stored : undefined;
    const { findings, skipped, next } = await runs
      .step({ isDeep: true, after })
      .catch(async (error: unknown) => {
        // The stored token can become invalid: the keys or the release have changed, or the database is a clone. '0'
        // starts a new run.
        if (error instanceof OperatingError && !lifecycle.rejection)
          await log.verification.replaceVerificationRecord('background', record, '0');
        throw error;
      });
    if (skipped.length === 0) this.skipsSinceMillis = undefined;
    else {
      this.skipsSinceMillis ??= clock.monotonicMillis();
      const waitedMillis = clock.monotonicMillis() - this.skipsSinceMillis;
      // The position is not saved, so the next call repeats this step.
      if (waitedMillis < Math.min(patienceMillis, timing.verifyMillis)) return false;
      telemetry.log('warn', 'the verification is incomplete', { reason: skipped[0] });
    }
    for (const finding of findings)
      telemetry.log('error', 'the verification has found a difference', { ...finding });
    await log.verification.replaceVerificationRecord(
      'background',
      record,
      next ?? String(Math.round(clock.wallMillis())),
    );
    return next !== undefined;
  }
}
