import { setTimeout as pause } from 'node:timers/promises';
import type { History } from '@atoll/checkers/history/history-line.js';
import { openRecorder, type HistoryRecorder } from '@atoll/checkers/history/history-recorder.js';
import { recordFinals } from '@atoll/checkers/workload/evidence.js';
import { createWorkload } from '@atoll/checkers/workload/workload.js';
import { awaitConvergence } from '@atoll/client';
import type { FaultHarness } from '../integration/faults/fault-harness.js';
import { FaultInjector } from './fault-injector.js';
import type { FaultStep } from './fault-plans.js';
import { startHistoryLoad, type HistoryLoad } from './history-clients.js';
import type { HistoryPlan } from './level-plans.js';

export interface HistoryRequest {
  readonly plan: HistoryPlan;
  /** Name of the run. Entity ids begin with it. */
  readonly run: string;
  readonly clients: number;
  readonly operations: number;
  /** The run continues after `millisMax` until this many operations are done. Default: 0. */
  readonly operationsMin?: number;
  readonly perSecond: number;
  /** File for the history. Default: only kept in memory. */
  readonly path?: string;
}

export interface RecordOptions {
  readonly harness: FaultHarness;
  readonly faults: readonly FaultStep[];
  readonly seed: number;
  /** The run ends after this time, even with fewer operations. */
  readonly millisMax: number;
  /** All faults are over after this time, even if clients make little progress. Default: `millisMax`. */
  readonly faultsEndAfterMillis?: number;
}

/** A write without a definite result is retried in all regions for this long. Then its outcome is unknown. */
const patienceMillis = 12_000;
const convergeMillisMax = 90_000;
const stepPollMillis = 25;

/**
 * Records a history for each request at the same time, under the same faults. After the faults it waits until all regions
 * have applied all events, and records the final value of each entity in each region.
 */
export async function recordHistories(
  requests: readonly HistoryRequest[],
  options: RecordOptions,
): Promise<readonly History[]> {
  const { harness, faults } = options;
  const recorders = await Promise.all(requests.map(({ run, path }) => openRecorder(run, path)));
  const loads = requests.map((request, index) =>
    startLoad(request, recorders[index] as HistoryRecorder, options),
  );
  await injectFaults(faults, new FaultInjector(harness, recorders), () =>
    Math.max(...loads.map((load) => load.progress())),
  );
  await Promise.all(loads.map(({ ended }) => ended));
  await awaitConvergence(harness.clients, convergeMillisMax).catch(async (error: unknown) => {
    throw new Error(`${String(error)}\n${await harness.diagnosis()}`, { cause: error });
  });
  for (const recorder of recorders) {
    await Promise.all(harness.clients.map((client) => recordFinals(client, recorder)));
    await recorder.close();
  }
  return recorders.map((recorder) => recorder.history());
}

function startLoad(
  { plan, run, clients, operations, operationsMin = 0, perSecond }: HistoryRequest,
  recorder: HistoryRecorder,
  { harness, seed, millisMax, faultsEndAfterMillis = millisMax }: RecordOptions,
): HistoryLoad {
  return startHistoryLoad({
    workload: createWorkload(recorder, harness.clients, patienceMillis),
    plan,
    regions: harness.regions,
    run,
    seed,
    clients,
    operations,
    operationsMin,
    perSecond,
    millisMax,
    progressMillisMax: faultsEndAfterMillis,
  });
}

/** Runs all steps, even if the loads end early, because later steps repair what earlier ones broke. */
async function injectFaults(
  steps: readonly FaultStep[],
  faults: FaultInjector,
  progress: () => number,
): Promise<void> {
  for (const { at, act } of steps) {
    while (progress() < at) await pause(stepPollMillis);
    await act(faults);
  }
}
