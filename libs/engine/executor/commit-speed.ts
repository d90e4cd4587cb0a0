import { slowCommitsSubject, type DeploymentProblem } from '../ports/deployment-problems.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';

/** A healthy disk needs a few milliseconds for a small commit. */
const slowMillis = 250;
const tickMillis = 25;
/** A stalled commit adds a sample at this interval, so that the report does not wait for its end. */
const stalledMillis = 1_500;
/** The problem begins when so many of the last `samplesMax` samples are slow, and ends when none is. */
const slowSamplesMin = 4;
const samplesMax = 6;

interface Sample {
  readonly isSlow: boolean;
  readonly millis: number;
}

/** A commit in progress. */
interface Measurement {
  readonly beganMillis: number;
  ticks: number;
  /** Whether the database has answered a read while the commit waited. */
  isStalled: boolean;
  hasEnded: boolean;
}

/**
 * Reports a database that commits slowly, usually because of its disk. Nothing fails then, but the strong
 * writes of all regions wait for this one if it leads.
 *
 * Batches are a bad measure: an idle region has none, and a large one is slow on a healthy disk. So this
 * class measures the renewals of the lease, which are small and regular commits.
 *
 * A busy event loop also delays the response. So a commit is slow only if a short timer has fired often
 * enough while it waited. A long turn of the event loop fires that timer only once.
 */
export class CommitSpeed {
  private samples: readonly Sample[] = [];
  private state: 'normal' | 'slow' = 'normal';

  constructor(private readonly context: Pick<RegionContext, 'log' | 'clock' | 'telemetry'>) {}

  get isSlow(): boolean {
    return this.state === 'slow';
  }

  /** Runs a small commit, and measures it. */
  async measure<T>(commit: () => Promise<T>): Promise<T> {
    const { clock } = this.context;
    const measurement = { beganMillis: clock.monotonicMillis(), ticks: 0, isStalled: false, hasEnded: false };
    const tick = (): void => {
      measurement.ticks += 1;
      if (measurement.ticks % (stalledMillis / tickMillis) === 0) void this.checkStall(measurement);
      cancelTick = clock.after(tickMillis, tick);
    };
    let cancelTick = clock.after(tickMillis, tick);
    try {
      const result = await commit();
      this.addSample(measurement);
      return result;
    } catch (error) {
      // A stalled commit ends with a timeout. Any other failure is an outage, which has its own report.
      if (!measurement.isStalled) this.reset();
      throw error;
    } finally {
      measurement.hasEnded = true;
      cancelTick();
    }
  }

  /** Forgets the samples, and ends the problem. */
  reset(): void {
    this.update([]);
  }

  /**
   * A commit also waits if the database is unreachable. It is stalled only if the database answers a read.
   */
  private async checkStall(measurement: Measurement): Promise<void> {
    const askedAtTick = measurement.ticks;
    try {
      await this.context.log.health.nowMillis();
    } catch (error) {
      if (!isStorageError(error)) throw error;
      return;
    }
    // Ignore a read that was slow itself. It has waited through an outage, and does not show a stalled
    // commit.
    const isLate = (measurement.ticks - askedAtTick) * tickMillis >= stalledMillis;
    if (measurement.hasEnded || isLate) return;
    measurement.isStalled = true;
    this.addSample(measurement);
  }

  private addSample({ beganMillis, ticks }: Measurement): void {
    const millis = this.context.clock.monotonicMillis() - beganMillis;
    this.update([...this.samples, { isSlow: ticks * tickMillis >= slowMillis, millis }].slice(-samplesMax));
  }

  private update(samples: readonly Sample[]): void {
    const wasSlow = this.isSlow;
    const slow = samples.filter(({ isSlow }) => isSlow).map(({ millis }) => millis);
    this.samples = samples;
    this.state = slow.length >= (wasSlow ? 1 : slowSamplesMin) ? 'slow' : 'normal';
    if (wasSlow || this.isSlow)
      this.context.telemetry.report('commit speed', this.isSlow ? [slowCommits(Math.max(...slow))] : []);
  }
}

function slowCommits(millis: number): DeploymentProblem {
  return {
    subject: slowCommitsSubject,
    severity: 'error',
    problem: `Postgres needs up to ${Math.round(millis)} ms for a small commit`,
    remedy:
      'move the leaders to a healthy region (atoll handover --all --to REGION --apply), and check the disk of Postgres (runbook atoll-slow-commits)',
  };
}
