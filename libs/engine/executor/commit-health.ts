import { OperatingError } from '@atoll/core/errors.js';
import { isStorageError } from '../runtime/errors.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';

/** A failed commit is retried after 50 ms. Only a longer failure makes the process not ready. */
const notReadyAfterMillis = 1_000;
/**
 * Commands wait through a failure of this length, which is enough for a restart of Postgres. Afterwards they
 * are rejected at once.
 */
const rejectAfterMillis = 5_000;
const checkMillis = 1_000;
const logMillis = 60_000;

interface Failure {
  readonly error: Error;
  /** When the first failed batch began, or the time of the last success if that is later. */
  readonly sinceMillis: number;
  readonly lastMillis: number;
  readonly isLogged: boolean;
}

/**
 * Tracks whether the database stores what this process commits. A ping cannot show that: a database whose
 * disk is full or whose tables are locked still answers reads. So this class watches the real commits.
 *
 * When they have failed for 1 s, the process is not ready (`problem`). After 5 s, it also rejects new
 * commands (`rejection`). A commit that hangs for 5 s has both effects. One success ends a failure.
 */
export class CommitHealth {
  private failure: Failure | undefined;
  private succeededMillis = -Infinity;
  private loggedMillis = -Infinity;
  /** The start times of the commits in progress. */
  private readonly inProgress = new Set<{ readonly beganMillis: number }>();
  private readonly background = new BackgroundWork();

  constructor(private readonly context: Pick<RegionContext, 'log' | 'clock' | 'telemetry'>) {}

  start(): void {
    this.background.repeat(this.context.clock, checkMillis, () => this.check());
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  /** Runs a commit, and records its success. If it throws, the caller must call `failed`. */
  async observe<T>(commit: () => Promise<T>): Promise<T> {
    const began = { beganMillis: this.now };
    this.inProgress.add(began);
    try {
      const result = await commit();
      this.succeeded();
      return result;
    } finally {
      this.inProgress.delete(began);
    }
  }

  /** Records that the database has failed a batch that began at `beganMillis`. */
  failed(error: Error, beganMillis: number): void {
    const { telemetry } = this.context;
    const now = this.now;
    telemetry.count('commits_failed_total');
    const sinceMillis = this.failure?.sinceMillis ?? Math.max(beganMillis, this.succeededMillis);
    const wasLogged = this.failure?.isLogged ?? false;
    const isLogDue = now - this.loggedMillis >= logMillis;
    if (isLogDue) {
      telemetry.log('error', 'the database does not store writes', { reason: error.message });
      this.loggedMillis = now;
    }
    this.failure = { error, sinceMillis, lastMillis: now, isLogged: wasLogged || isLogDue };
  }

  /** The reason why this process is not ready, if commits fail. */
  get problem(): OperatingError | undefined {
    return this.problemFor(notReadyAfterMillis);
  }

  /** The error for new commands, if commits have failed for so long that waiting is useless. */
  get rejection(): OperatingError | undefined {
    return this.problemFor(rejectAfterMillis);
  }

  private problemFor(millisMin: number): OperatingError | undefined {
    const { failure, now } = this;
    // The duration ends at the last failed commit, and not now. Otherwise one brief failure would grow into a
    // long one while the process has nothing to commit.
    if (failure && failure.lastMillis - failure.sinceMillis >= millisMin)
      return new OperatingError(
        'unavailable',
        `the database of this region does not store writes: ${failure.error.message}`,
        { cause: failure.error },
      );
    for (const { beganMillis } of this.inProgress)
      if (now - beganMillis >= rejectAfterMillis)
        return new OperatingError(
          'unavailable',
          `the database of this region has not responded to a write for ${Math.round((now - beganMillis) / 1_000)} s`,
        );
    return undefined;
  }

  private succeeded(): void {
    const { failure, now } = this;
    this.failure = undefined;
    this.succeededMillis = now;
    if (failure?.isLogged !== true) return;
    const seconds = Math.round((now - failure.sinceMillis) / 1_000);
    this.context.telemetry.log('info', 'the database stores writes again', { afterSeconds: seconds });
  }

  /** Tries a write after a failure. Without work, no commit would show that the database has recovered. */
  private async check(): Promise<void> {
    this.context.telemetry.gauge('writes_failing', this.problem ? 1 : 0);
    if (!this.failure || this.inProgress.size > 0) return;
    if (this.now - this.failure.lastMillis < checkMillis) return;
    const began = this.now;
    await this.observe(() => this.context.log.health.checkWritable()).catch((error: unknown) => {
      if (!isStorageError(error)) throw error;
      this.failed(error, began);
    });
  }

  private get now(): number {
    return this.context.clock.monotonicMillis();
  }
}
