import { awaitConvergence, newMutationId, retryWrite, type RegionClient } from '@atoll/client';
import { openRecorder } from '@atoll/checkers/history/history-recorder.js';
import { checkRun } from '@atoll/checkers/history/check-run.js';
import type { RunResult } from '@atoll/checkers/history/run-result.js';
import {
  finalValues,
  loggedEvents,
  readAll,
  readHistories,
  touchedBy,
} from '@atoll/checkers/workload/evidence.js';
import { paceOf } from '@atoll/checkers/workload/progress.js';
import { readRetailFile } from '@atoll/checkers/workload/retail-file.js';
import { commandsOf } from '@atoll/checkers/workload/retail-plan.js';
import { createWorkload, recordWrite, partOf, type Workload } from '@atoll/checkers/workload/workload.js';
import { readBefore } from '@atoll/demo/tour/replay-step.js';
import { retailFileDefault } from '@atoll/demo/tour/tour-files.js';
import type { FaultHarness } from './fault-harness.js';

export interface SteadyLoad {
  readonly workload: Workload;
  /** Values of the counters before the load. Several loads of one harness write to the same entities. */
  readonly before: ReadonlyMap<string, number>;
  /** Number of commands with a result so far. */
  done(): number;
  /** Sends no more commands, and waits until each has a result or its retries have ended. */
  stop(): Promise<void>;
}

export interface SteadyLoadOptions {
  readonly perSecond: number;
  readonly clientsPerRegion: number;
  /** How long a command is retried. */
  readonly patienceMillis?: number;
  /** Regions that clients write to. Default: all. */
  readonly regions?: readonly string[];
}

/**
 * Replays the retail data set again and again at a constant rate. After an error a client retries at the other processes of
 * its region and then in the other regions, always with the same mutation id.
 */
export async function startSteadyLoad(
  harness: FaultHarness,
  options: SteadyLoadOptions,
): Promise<SteadyLoad> {
  const { perSecond, clientsPerRegion, patienceMillis = 60_000 } = options;
  const lines = await readRetailFile(retailFileDefault);
  const commands = lines.flatMap((line) => commandsOf(line));
  const before = await readBefore(harness.clients, lines);
  const recorder = await openRecorder('faults', undefined);
  const workload = createWorkload(recorder, harness.clients, patienceMillis);
  const pace = paceOf(perSecond);
  let next = 0;
  let done = 0;
  let isStopped = false;
  const targetRegions = options.regions ?? harness.regions;
  const client = async (region: string): Promise<void> => {
    const process = workload.nextProcess();
    const targets = targetsOf(harness, region, targetRegions);
    while (!isStopped) {
      await pace.take(1);
      if (isStopped) return;
      const command = commands[next % commands.length];
      next += 1;
      if (command === undefined) return;
      const { entity, operation } = command;
      const mutationId = newMutationId(region);
      const invoked = recorder.nanoseconds();
      const end = await retryWrite(
        targets,
        (target) => target.change(entity, { operations: [operation] }, { mutationId, maxWaitMillis: 2_000 }),
        { timeoutMillis: patienceMillis, triesPerRegion: 2 },
      );
      recordWrite(workload, {
        process,
        sessionName: null,
        region,
        parts: [partOf(entity, operation)],
        mutationId,
        invoked,
        end,
      });
      done += 1;
    }
  };
  const clients = targetRegions.flatMap((region) =>
    Array.from({ length: clientsPerRegion }, () => client(region)),
  );
  return {
    workload,
    before,
    done: () => done,
    async stop() {
      isStopped = true;
      await Promise.all(clients);
    },
  };
}

/** All processes of the client's region, then those of the other regions. */
function targetsOf(
  harness: FaultHarness,
  region: string,
  targetRegions: readonly string[],
): readonly RegionClient[] {
  const others = targetRegions.filter((other) => other !== region);
  return [region, ...others].flatMap((name) => harness.clientsOf(name));
}

export interface CheckedLoad extends RunResult {
  /** Number of duplicate events in the log of the first region. */
  readonly duplicates: number;
}

/** Waits until the regions have applied the same events, then compares the recorded history with their logs and values. */
export async function convergeAndCheck(
  harness: FaultHarness,
  { workload: { recorder }, before }: Pick<SteadyLoad, 'workload' | 'before'>,
  {
    regions = harness.clients,
    millisMax = 60_000,
  }: { readonly regions?: readonly RegionClient[]; readonly millisMax?: number } = {},
): Promise<CheckedLoad> {
  await awaitConvergence(regions, millisMax).catch(async (error: unknown) => {
    throw new Error(`${String(error)}\n${await harness.diagnosis()}`, { cause: error });
  });
  const touched = touchedBy(recorder.operations);
  const evidence = await Promise.all(
    regions.map(async (client) => {
      const [entities, histories] = [await readAll(client, touched), await readHistories(client, touched)];
      const { region } = client;
      return {
        logs: loggedEvents(region, histories),
        finals: finalValues(region, entities, recorder.operations),
      };
    }),
  );
  const logs = evidence.flatMap((one) => one.logs);
  const result = checkRun({
    operations: recorder.operations,
    regions: regions.map(({ region }) => region),
    logs,
    finals: evidence.flatMap((one) => one.finals),
    before,
  });
  const [first] = regions;
  return {
    ...result,
    duplicates: logs.filter(({ duplicate, region }) => duplicate && region === first?.region).length,
  };
}
