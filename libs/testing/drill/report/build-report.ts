import { versionsOf, type Topology } from '@atoll/client/admin';
import { rpoMillisOf, type LostWrite } from '../data-loss.js';
import type { HealthMonitor } from '../health-monitor.js';
import { hideSecrets } from '../hide-secrets.js';
import { count } from './html.js';
import { findNonLinearizable } from '../linearizability.js';
import type { Load } from '../load.js';
import type { WriteAtRisk } from '../lost-writes.js';
import {
  haveRecovered,
  measure,
  measureOperations,
  timelineOf,
  type Measured,
  type Period,
} from '../measure.js';
import {
  compare,
  describeFailure,
  locate,
  type DrillReport,
  type Expectations,
  type Results,
  type StepReport,
} from './report.js';
import type { EndedStep } from '../steps.js';
import type { Symptoms } from '../symptoms.js';
import { findUntested } from './untested.js';

/** The part of a load that does not depend on the schema. */
export type AnyLoad = Pick<Load<unknown>, keyof Load<unknown>>;

/** Everything that one run of a drill has recorded. */
export interface Recording {
  /** The status of each region before the first step. */
  readonly topologies: readonly Topology[];
  readonly startedAt: string;
  /** From the end of the warm-up to the end of the load. */
  readonly period: Period;
  readonly load: AnyLoad;
  readonly monitor: HealthMonitor;
  readonly symptoms: Symptoms;
  readonly steps: readonly (EndedStep & { readonly writesAtRisk: readonly WriteAtRisk[] })[];
  /** A sentence if a step failed, or if the regions did not converge. */
  readonly end: NonNullable<DrillReport['end']> | string;
}

/** Compares a recording with the limits. No text of the report has the token, or a password in a URL. */
export function buildReport(
  {
    name,
    expect,
    token,
  }: { readonly name: string; readonly expect: Expectations; readonly token: string | undefined },
  recording: Recording,
): DrillReport {
  const { topologies, startedAt, period, load, monitor, end } = recording;
  const hide = (text: string): string => hideSecrets(text, token);
  // A timer can fire early, so the last request can be due just after the period.
  const afterWarmUp = { ...period, untilMillis: Infinity };
  const total = measure(load.samples, afterWarmUp);
  const operations = measureOperations(load.samples, afterWarmUp);
  const before = { ...period, untilMillis: recording.steps[0]?.fromMillis ?? period.untilMillis };
  const steps = reportSteps(recording, hide);
  const results = resultsOf(recording);
  const ofAll = results(total);
  const ofEach = Object.entries(operations).map(
    ([operation, one]) => [operation, results(one, operation)] as const,
  );
  const checks = compare(expect, ofAll, Object.fromEntries(ofEach)).map((check) => locate(check, steps));
  const broken =
    typeof end === 'string' ? [] : end.lostWrites.filter(({ cause }) => cause === 'broken-promise');
  const failures = [
    ...(typeof end === 'string' ? [hide(end)] : []),
    ...(broken.length > 0
      ? [`${count(broken.length, 'lost write')} should have survived this failure, regardless of the limits`]
      : []),
    ...(load.hasTestedMove
      ? []
      : [
          'no user who moved had a missing write: partition their region before you stop it, and check that `before` succeeds and that `after` uses its session',
        ]),
    ...checks.filter(({ passed }) => !passed).map(describeFailure),
  ];
  const { rpoMillis, lostWrites = 0, rtoMillis } = ofAll.values;
  const hasWrites = lostWrites > 0 || ofAll.untested?.rpoMillis === undefined;
  return {
    name,
    deployment: topologies[0]?.deployment ?? '',
    versions: [...new Set(topologies.flatMap(versionsOf))].sort(),
    startedAt,
    tookMillis: Math.round(period.untilMillis - period.fromMillis),
    rpo: rpoMillis !== undefined && hasWrites ? { millis: rpoMillis, writes: lostWrites } : null,
    rto: rtoMillis !== undefined && ofAll.untested?.rtoMillis === undefined ? { millis: rtoMillis } : null,
    passed: failures.length === 0,
    failures,
    checks,
    total,
    operations,
    warmUp: measure(load.samples, { fromMillis: -Infinity, untilMillis: period.fromMillis }),
    beforeSteps: { ...measure(load.samples, before), operations: measureOperations(load.samples, before) },
    steps,
    errors: countErrors(load, hide),
    end: typeof end === 'string' ? null : end,
    timeline: timelineOf(monitor.regions, { samples: load.samples, lags: monitor.lags }, period),
  };
}

function reportSteps(
  { period, load, symptoms, steps }: Recording,
  hide: (text: string) => string,
): readonly StepReport[] {
  return steps.map(({ name, commands, fromMillis, tookMillis, mayGoUnnoticed, writesAtRisk }, index) => {
    const own = { fromMillis, untilMillis: steps[index + 1]?.fromMillis ?? period.untilMillis };
    const onset = symptoms.firstIn(own);
    return {
      name,
      commands: commands.map(hide),
      mayGoUnnoticed,
      atMillis: Math.round(fromMillis - period.fromMillis),
      tookMillis,
      detected: onset
        ? { afterMillis: Math.round(onset.atMillis - fromMillis), problem: hide(onset.text) }
        : null,
      ...measure(load.samples, own),
      operations: measureOperations(load.samples, own),
      writesAtRisk,
    };
  });
}

/** Returns a function that gives the results of one operation, or of all. */
function resultsOf({ period, load, end }: Recording): (measured: Measured, operation?: string) => Results {
  const unordered = findNonLinearizable(load.observations);
  const observed = load.observations.filter(({ sentMillis }) => sentMillis >= period.fromMillis);
  return (measured, operation) => {
    const isOwn = (one: Pick<LostWrite, 'operation'>): boolean =>
      operation === undefined || one.operation === operation;
    const atEnd = typeof end !== 'string' && {
      ...end,
      lostWrites: end.lostWrites.filter(isOwn).length,
      rpoMillis: rpoMillisOf(end.lostWrites.filter(isOwn)),
      differences: end.differences?.length,
      // After a failed step, the load stops before a fault can show its effect.
      rtoMillis: measured.longestPauseMillis,
    };
    return {
      values: {
        ...measured,
        ...atEnd,
        nonLinearizable: unordered.filter(isOwn).length,
      },
      untested: {
        ...findUntested(measured, { own: observed.filter(isOwn), all: load.observations }),
        ...(!haveRecovered(load.samples.filter(isOwn)) && {
          rtoMillis: 'the load ended before the clients had recovered: add a step that waits',
        }),
      },
    };
  };
}

const errorsMax = 20;

/** The number of failed requests by message. */
export function countErrors(
  { samples }: AnyLoad,
  hide = (text: string): string => text,
): Readonly<Record<string, number>> {
  const counts = new Map<string, number>();
  for (const { error } of samples) {
    if (error === undefined) continue;
    const message = hide(error);
    const key = counts.has(message) || counts.size < errorsMax ? message : 'others';
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return Object.fromEntries(counts);
}
