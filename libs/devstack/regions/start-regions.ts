import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Latency } from '../delay-matrix.js';
import { DevStackError } from '../errors.js';
import { restartable, type Restartable } from '../processes/restartable.js';
import type { Standbys } from '../stack-options.js';
import { startStack, type OwnedDevStack } from '../stack.js';
import { serveRegionControls, type RegionControls } from './region-controls.js';
import { processPorts } from './region-environment.js';
import { regionKeysFor } from './region-keys.js';
import {
  regionAddress,
  startRegionProcess,
  type RegionAddress,
  type RegionProcess,
} from './region-process.js';

export interface RegionsOptions {
  readonly regions: readonly string[];
  readonly latency: Latency;
  readonly portBase?: number;
  /** Directory where the data is kept. Without it, the data is removed when the stack stops. */
  readonly persist?: string;
  /** Gives each Postgres a standby. */
  readonly standbys?: Standbys;
  readonly processesPerRegion: number;
  /** Path of the compiled program of a region process. */
  readonly program: string;
  /** The text of the JavaScript module that declares the entity types. */
  readonly declaration: string;
  /** Further environment variables of the region processes. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Called after each step with its duration; 0 for a note, also when a region process exits by itself. */
  readonly onStep: (step: string, millis: number) => void;
}

/** A development stack with its region processes. */
export interface RunningRegions {
  readonly stack: OwnedDevStack;
  /** In the order of the regions. */
  readonly processes: readonly RegionAddress[];
  /** Stops all processes and removes their temporary data. May be called more than once. */
  stop(): Promise<void>;
}

const readyMillisMax = 60_000;
/** Time for a region process to finish its work before it is killed. Committed data is safe either way. */
const graceMillis = 1_500;

/** A process of a region, and how to start it again. */
interface Service extends RegionAddress {
  readonly process: Restartable<RegionProcess>;
}

/**
 * Starts Postgres, Kafka and links, then the region processes. After an error nothing is left running.
 *
 * SIGINT, SIGTERM and SIGHUP stop everything, at any time from the start on, and then end this process.
 *
 * @throws DevStackError
 */
export async function startRegions(options: RegionsOptions): Promise<RunningRegions> {
  const { regions, latency, portBase, persist, standbys = 'none', onStep } = options;
  const stack = await startStack({
    regions,
    latency,
    ...(portBase === undefined ? {} : { portBase }),
    ...(persist === undefined ? {} : { persist }),
    standbys,
    onProgress: onStep,
    handleSignals: true,
  });
  try {
    return await startServices(stack, options);
  } catch (error) {
    await stack.stop();
    throw error;
  }
}

async function startServices(stack: OwnedDevStack, options: RegionsOptions): Promise<RunningRegions> {
  const stopping = new AbortController();
  const services = planServices(stack, options, stopping.signal);
  const processes = services.map(({ process }) => process);
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(name, () => {
      stopping.abort();
      // The stack's own signal handler kills every process that works in its directory; these get to stop in order.
      for (const one of processes) one.running()?.signal('SIGTERM');
    });
  }
  const stopServices = async (): Promise<void> => {
    stopping.abort();
    await Promise.allSettled(processes.map(async (one) => one.running()?.stop(graceMillis)));
  };
  try {
    const results = await Promise.allSettled(processes.map((one) => one.start()));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    const closeControls = await serveRegionControls(stack, controlsOf(services));
    let stopped: Promise<void> | undefined;
    const stop = async (): Promise<void> => {
      await Promise.all([closeControls(), stopServices()]);
      await stack.stop();
    };
    return { stack, processes: services, stop: () => (stopped ??= stop()) };
  } catch (error) {
    await stopServices();
    throw error;
  }
}

/** @throws DevStackError `bad_option` if there are not enough ports */
function planServices(
  stack: OwnedDevStack,
  options: RegionsOptions,
  stopping: AbortSignal,
): readonly Service[] {
  const { regions, persist, processesPerRegion, program, onStep } = options;
  const environment = {
    ...(options.standbys === 'synchronous' && { ATOLL_STANDBY: 'synchronous' }),
    ...options.environment,
  };
  const keys = regionKeysFor(regions, persist);
  const declaration = join(dirname(stack.descriptor.logDirectory), 'atoll.config.mjs');
  writeFileSync(declaration, options.declaration);
  const plan = (region: string, index: number): Service => {
    const ports = processPorts(stack, region, index);
    if (ports === undefined) {
      throw new DevStackError(
        'bad_option',
        `there are not enough ports for ${processesPerRegion} processes in each of ${regions.length} regions`,
      );
    }
    const name = `${region}-${index + 1}`;
    const logFile = join(stack.descriptor.logDirectory, `${name}.log`);
    const launch = async (): Promise<RegionProcess> => {
      const startedAt = performance.now();
      const started = await startRegionProcess({
        stack,
        region,
        ports,
        keys,
        declaration,
        name,
        program,
        readyMillisMax,
        logFile,
        environment,
      });
      onStep(`start region ${name}`, Math.round(performance.now() - startedAt));
      // The link for clients leads to the first process.
      if (index === 0) await stack.serviceRuns(region, true);
      void started.ended.then(() => {
        if (index === 0) void stack.serviceRuns(region, false);
        if (stopping.aborted) return;
        onStep(`region process ${name} has exited; its log is ${logFile}`, 0);
        const failure = started.failure();
        if (failure !== undefined) onStep(`region process ${name} has failed with ${failure}`, 0);
      });
      return started;
    };
    return { ...regionAddress(region, name, ports), process: restartable(launch) };
  };
  return regions.flatMap((region) =>
    Array.from({ length: processesPerRegion }, (_, index) => plan(region, index)),
  );
}

function controlsOf(services: readonly Service[]): RegionControls {
  const processesOf = (region: string): readonly Restartable<RegionProcess>[] =>
    services.filter((one) => one.region === region).map(({ process }) => process);
  return {
    async kill(region) {
      await Promise.all(processesOf(region).map((one) => one.kill()));
    },
    async pause(region) {
      const running = processesOf(region).flatMap((one) => one.running() ?? []);
      if (running.length === 0) throw new DevStackError('not_found', `region ${region} does not run`);
      for (const one of running) one.signal('SIGSTOP');
    },
    async start(region) {
      const processes = processesOf(region);
      for (const one of processes) one.running()?.signal('SIGCONT');
      await Promise.all(processes.map((one) => one.start()));
    },
  };
}
