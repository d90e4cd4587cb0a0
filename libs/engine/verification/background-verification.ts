import type { Actor } from '@atoll/core/clocks/dot.js';
import { emptyVector, seqOf } from '@atoll/core/clocks/version-vector.js';
import { count, flag, object, optional, text, type TypeOf } from '@atoll/core/encoding/codec.js';
import { vectorOf } from '../anti-entropy/region-cursors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { VerificationResults } from '../ports/verification.js';
import { cut } from '../protocol/verification-messages.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Runnable } from '../runtime/runnable.js';
import { decodeOrNothing } from './stored-results.js';
import { newRun, runCodec, type VerificationRuns } from './verification-runs.js';

export interface BackgroundVerificationParts {
  readonly verificationRuns: VerificationRuns;
  readonly ownedShards: OwnedShards;
  readonly lifecycle: Pick<RegionLifecycle, 'rejection'>;
}

/** Interval at which each process reads the results for its gauges. */
const checkMillis = 60_000;
/** Delay of a new run. A process that has just started is busy with catching up. */
const startDelayMillis = 15 * 60_000;
/** The longest pause after a run that was incomplete or has found differences. */
const uncleanPauseMillisMax = 3_600_000;
/** A step that skips something is retried at least for so long, which covers the restart of a region. */
const retrySkippedMillisMin = 10 * 60_000;
/** The pause after a step is so many times as long as the step. */
const pauseFactor = 9;

const activeRun = object({
  run: runCodec,
  beganMillis: count(),
  /** The events that were stored when the run began. It checks no later ones, so it ends under any load. */
  upTo: cut,
  /** The time since which steps have been skipping something, such as an unreachable region. */
  skipsSinceMillis: optional(count()),
});
type ActiveRun = TypeOf<typeof activeRun>;

export const backgroundState = object({
  /** The database that has stored the state. A clone or a restored database has another actor. */
  actor: text(200),
  /** The events that earlier runs have checked. */
  checked: cut,
  previous: optional(object({ endedMillis: count(), isComplete: flag })),
  /** Absent between two runs. */
  active: optional(activeRun),
});
type BackgroundState = TypeOf<typeof backgroundState>;

/**
 * The state of the database with this actor. After a clone, a bootstrap or a restore, only the checked events
 * remain. A new run begins, because the stored one has compared the rows of another database, perhaps weeks
 * ago.
 */
function decodeState(json: string | undefined, actor: Actor): BackgroundState {
  const stored = decodeOrNothing(backgroundState, json);
  return stored?.actor === actor ? stored : { actor, checked: stored?.checked ?? [] };
}

/**
 * Compares the regions periodically, so that damage in rarely read data is found while another region can
 * still repair it.
 *
 * The log grows for ever, so a run checks only the events that this region has stored since the run before.
 * It then compares the rows of all regions. It pauses between its steps, and never repairs.
 *
 * A run can take days. Only the owner of shard 0 takes steps, and the database has the state, so the next
 * owner continues.
 */
export class BackgroundVerification implements Runnable {
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: BackgroundVerificationParts,
  ) {}

  start(): void {
    this.background.add(this.run());
  }

  /**
   * Does not wait for a step, which can wait long for a silent region. A step writes only its results and its
   * position, each by compare-and-set. If it is interrupted, the next owner repeats it.
   */
  stop(): void {
    void this.background.stop();
  }

  private async run(): Promise<void> {
    const { clock, timing } = this.context;
    const idleMillis = Math.min(checkMillis, timing.verifyMillis || Infinity);
    const notBeforeMillis = clock.monotonicMillis() + Math.min(startDelayMillis, timing.verifyMillis);
    for (let pauseMillis = idleMillis; ;) {
      await this.background.sleep(clock, pauseMillis);
      if (this.background.isStopping) return;
      const beganMillis = clock.monotonicMillis();
      try {
        const results = await this.parts.verificationRuns.results();
        const hasAdvanced = await this.advance(results, beganMillis >= notBeforeMillis);
        pauseMillis = hasAdvanced ? pauseFactor * (clock.monotonicMillis() - beganMillis) : idleMillis;
        this.context.jobFailures.succeeded('verification');
      } catch (error) {
        this.context.jobFailures.failed('verification', error);
        pauseMillis = idleMillis;
      }
    }
  }

  /**
   * Takes the next step, if a run is due or in progress.
   *
   * @returns whether a further step should follow soon
   */
  private async advance(results: VerificationResults, mayBegin: boolean): Promise<boolean> {
    const { log, timing, identity } = this.context;
    const { ownedShards, lifecycle } = this.parts;
    if (timing.verifyMillis === 0 || !ownedShards.stateOf(0) || lifecycle.rejection) return false;
    const record = await log.verification.verificationRecord('background');
    const before = decodeState(record, identity.actor);
    const hasWork = before.active !== undefined || (mayBegin && this.isDue(before, results));
    if (!hasWork) return false;
    const active = before.active ?? (await this.begin());
    const after = await this.step(before, active);
    await log.verification.replaceVerificationRecord(
      'background',
      record,
      JSON.stringify(backgroundState.encode(after)),
    );
    return after.active !== undefined && after.active.run !== active.run;
  }

  private isDue({ previous }: BackgroundState, { differences }: VerificationResults): boolean {
    const { clock, timing } = this.context;
    if (!previous) return true;
    const isClean = previous.isComplete && Object.values(differences).every((found) => found === 0);
    const pauseMillis = Math.min(timing.verifyMillis, isClean ? Infinity : uncleanPauseMillisMax);
    // `abs` keeps a time far in the future from stopping all runs.
    return Math.abs(clock.wallMillis() - previous.endedMillis) >= pauseMillis;
  }

  private async begin(): Promise<ActiveRun> {
    const { log, clock, identity } = this.context;
    const cursors = await log.shards.cursors();
    const upTo = Array.from({ length: identity.shards }, (_, shard) =>
      vectorOf(cursors.get(shard) ?? [], 'stored'),
    );
    return { run: newRun, beganMillis: Math.round(clock.wallMillis()), upTo };
  }

  /** @returns the next state. It has the same `run` if the step must be repeated */
  private async step(state: BackgroundState, active: ActiveRun): Promise<BackgroundState> {
    const { clock, telemetry } = this.context;
    const { verificationRuns } = this.parts;
    const { beganMillis, upTo } = active;
    const request = { isDeep: false, newEvents: { above: state.checked, upTo } };
    const { run, findings, skipped, isFull, regions } = await verificationRuns.advance(request, active.run);
    this.reportJobResult(active, regions.errorOfOwnRegion);
    const nowMillis = Math.round(clock.wallMillis());
    const { skipsSinceMillis = nowMillis } = active;
    const hasSkipped = skipped.length > 0;
    const mustRepeat = hasSkipped && !isFull && this.isWorthWaiting(active, skipsSinceMillis);
    // A step can be repeated for hours. Only its first and its last attempt are logged.
    const hasSkippedBefore = active.skipsSinceMillis !== undefined;
    const beginsToWait = mustRepeat && !hasSkippedBefore;
    if (beginsToWait || !mustRepeat)
      for (const finding of findings)
        telemetry.log('error', 'the verification has found a difference', { ...finding });
    if (beginsToWait)
      telemetry.log('warn', 'the verification waits, and retries a step', { reason: skipped[0] });
    if (mustRepeat) return { ...state, active: { ...active, skipsSinceMillis } };
    if (hasSkipped) telemetry.log('warn', 'the verification is incomplete', { reason: skipped[0] });
    // Recent progress suppresses the alert during a long run. Do not report progress after an incomplete run:
    // runs that always skip something near their end would suppress the alert for ever.
    if (run.isComplete && state.previous?.isComplete !== false)
      telemetry.gauge('verification_progress_timestamp_seconds', nowMillis / 1_000);
    // A run checks the events first, and then the entities. Without a position it has ended, and with
    // `isFull` it has ended early, perhaps among the events.
    const hasPassedEvents = run.position ? run.position.kind === 'entities' : !isFull;
    if (hasPassedEvents && active.run.position?.kind !== 'entities')
      await this.warnIfCompactedUnchecked(state);
    const checked = hasPassedEvents ? upTo : state.checked;
    if (run.position)
      return {
        ...state,
        checked,
        active: { run, beganMillis, upTo, ...(hasSkipped && { skipsSinceMillis }) },
      };
    await verificationRuns.finish(request, run);
    const seconds = Math.round((nowMillis - beganMillis) / 1_000);
    telemetry.log('info', 'the background verification has ended', { entities: run.entities, seconds });
    return { actor: state.actor, checked, previous: { endedMillis: nowMillis, isComplete: run.isComplete } };
  }

  /**
   * Compaction does not record which events it deletes. Below the last of them, only a replay of each entity
   * reveals a lost event. Compacted events are at least a week old, so an earlier run has usually checked
   * them. Otherwise a lost event can look compacted. The region then only logs this warning. A run of
   * `atoll verify --deep` finds the entity.
   */
  private async warnIfCompactedUnchecked({ checked }: BackgroundState): Promise<void> {
    const { log, telemetry } = this.context;
    const compacted = await log.compaction.lastCompacted();
    if (compacted.some(({ shard, dot }) => dot.seq > seqOf(checked[shard] ?? emptyVector, dot.actor)))
      telemetry.log('warn', 'events were compacted before their verification', {
        remedy: 'run atoll verify --deep, which also finds a lost event between compacted ones',
      });
  }

  /**
   * Reports to `jobFailures` whether this region could read its rows of the step's type. If not, for example
   * after a checksum error of Postgres, the step does not throw: the run skips the type, and continues with
   * the next.
   */
  private reportJobResult({ run: { position } }: ActiveRun, error: Error | undefined): void {
    const { jobFailures } = this.context;
    if (position?.kind !== 'entities') return;
    if (error) jobFailures.failed('verification', error, position.type);
    else jobFailures.succeeded('verification', position.type);
  }

  /**
   * Whether to repeat a step that has skipped something. An outage of an hour must not cost a run of three
   * days. So a run that can still be complete waits as long as it has lasted, but not longer than the pause
   * between two runs.
   */
  private isWorthWaiting({ run, beganMillis }: ActiveRun, sinceMillis: number): boolean {
    const { clock, timing } = this.context;
    const millisMax = Math.max(retrySkippedMillisMin, run.isComplete ? sinceMillis - beganMillis : 0);
    return Math.abs(clock.wallMillis() - sinceMillis) < Math.min(millisMax, timing.verifyMillis);
  }
}
