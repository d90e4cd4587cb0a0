/**
 * A background job has no caller that sees its errors, and retries them. But an error that looks transient
 * can repeat for ever, such as the timeout of a statement on a large table. So the jobs pass their results to
 * this class.
 *
 *               fails                fails for a minute
 *     healthy ─────────► logged ──────────────────────────► reported (status, alert)
 *        ▲                  │                                   │
 *        └──────────────────┴───────────────────────────────────┘
 *                    succeeds, or is no longer attempted
 *
 * A job can have parts that fail independently, such as types or shards. The success of one part does not
 * hide the failure of another. A network partition and an outage of the whole database have their own alerts,
 * and are not reported again for each job.
 */
import { OperatingError } from '@atoll/core/errors.js';
import { ReadRejected, ServerUnchecked } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { RegionPorts } from '../ports/region-ports.js';
import { isStorageError, isTransient } from './errors.js';

/** A failure is reported when it has lasted this long. Its reason is then updated at the same interval. */
const lastingMillis = 60_000;
/**
 * A failure that is not repeated for this time has ended, for example because its shard has moved. Each job
 * retries sooner.
 */
const forgottenMillis = 15 * 60_000;
/** The number of failing parts that are remembered for each job. The status shows only the first. */
const partsMax = 100;

interface Failure {
  /** The time from which a further failure is reported, in monotonic milliseconds. */
  reportAtMillis: number;
  lastMillis: number;
  /** The text in the status, once the failure is reported. */
  problem?: string;
}

/** Logs, counts and reports the failures of the background jobs of a process. */
export class JobFailures {
  /** The failing parts of each job. No inner map is empty. */
  private readonly byJob = new Map<string, Map<string, Failure>>();

  constructor(private readonly ports: Pick<RegionPorts, 'clock' | 'telemetry'>) {}

  /**
   * Runs one attempt of a job, and notes its result. It rejects only for a bug.
   *
   * @param job a constant, because it is the label of a metric
   * @returns `undefined` if the attempt has failed
   */
  async attempt<T>(job: string, work: () => Promise<T>, part = ''): Promise<T | undefined> {
    try {
      const result = await work();
      this.succeeded(job, part);
      return result;
    } catch (error) {
      this.failed(job, error, part);
      return undefined;
    }
  }

  succeeded(job: string, part = ''): void {
    if (this.byJob.size === 0) return;
    this.forget(job, part);
    // Some job succeeds every few seconds, so old failures need no timer.
    const oldMillis = this.ports.clock.monotonicMillis() - forgottenMillis;
    for (const [failingJob, parts] of this.byJob)
      for (const [failingPart, { lastMillis }] of parts)
        if (lastMillis < oldMillis) this.forget(failingJob, failingPart);
  }

  /** @throws the given error if it is a bug */
  failed(job: string, thrown: unknown, part = ''): void {
    const { clock, telemetry } = this.ports;
    // `toClientError` wraps a storage error and hides its message, so unwrap it.
    const error = thrown instanceof OperatingError && isStorageError(thrown.cause) ? thrown.cause : thrown;
    if (!isTransient(error) && !(error instanceof ReadRejected)) throw error;
    if (isReportedElsewhere(error)) return;
    telemetry.count('job_failures_total', { name: job });
    const parts = this.byJob.get(job) ?? new Map<string, Failure>();
    if (parts.size === 0) {
      // A single rejection can be harmless: the job may have lost a race with a client.
      const level = error instanceof OperatingError ? 'info' : 'warn';
      const details = { job, ...(part && { part }), reason: error.message };
      telemetry.log(level, 'a background job failed, and will be retried', details);
    }
    const nowMillis = clock.monotonicMillis();
    const failure = parts.get(part) ?? { reportAtMillis: nowMillis + lastingMillis, lastMillis: nowMillis };
    if (parts.size < partsMax) this.byJob.set(job, parts.set(part, failure));
    failure.lastMillis = nowMillis;
    if (nowMillis < failure.reportAtMillis) return;
    failure.reportAtMillis = nowMillis + lastingMillis;
    failure.problem = `the job '${job}' keeps failing${part && ` for ${part}`}: ${error.message}`;
    this.report(job);
  }

  /** Delays new reports, because the whole database fails. Call it repeatedly during the outage. */
  noteOutage(): void {
    const reportAtMillis = this.ports.clock.monotonicMillis() + lastingMillis;
    for (const parts of this.byJob.values())
      for (const failure of parts.values()) failure.reportAtMillis = reportAtMillis;
  }

  private forget(job: string, part: string): void {
    const parts = this.byJob.get(job);
    if (!parts?.delete(part)) return;
    if (parts.size === 0) this.byJob.delete(job);
    this.report(job);
  }

  private report(job: string): void {
    const [problem] = [...(this.byJob.get(job)?.values() ?? [])].flatMap((failure) => failure.problem ?? []);
    const remedy = 'follow the runbook atoll-deployment-problem. The job is retried';
    this.ports.telemetry.report(
      `job ${job}`,
      problem === undefined ? [] : [{ subject: 'background jobs', severity: 'warning', problem, remedy }],
    );
  }
}

/**
 * Whether the job only waits for something that has its own alert: another region, a leader, or a ready
 * process.
 */
function isReportedElsewhere(error: Error): boolean {
  if (error instanceof OperatingError) return error.retryable;
  return error instanceof PeerUnavailable || error instanceof ServerUnchecked;
}
