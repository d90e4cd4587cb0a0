import { hash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attachLinks, writeDescriptor } from '../control.js';
import type { DelayMatrix } from '../delay-matrix.js';
import type { StackAddresses } from '../dev-stack.js';
import { DevStackError } from '../errors.js';
import { inspectorPort } from '../ports.js';
import { reservePorts } from '../reserve-ports.js';
import { resolveStackOptions } from '../stack-options.js';
import { runOnce, stopAtSignals } from '../system/signals.js';
import { attachMemoryRegions } from './region-controls.js';
import {
  regionAddress,
  requireInspected,
  requireInspectorPort,
  type RegionsOptions,
  type RunningRegions,
} from './running-regions.js';
import { spawnMemoryProgram, type MemoryProgram } from './spawn-memory-program.js';

/**
 * The input of the program that runs the regions in memory. It is passed as JSON in the variable
 * `ATOLL_MEMORY_PLAN`.
 */
export interface MemoryPlan {
  readonly descriptor: StackAddresses;
  readonly delays: DelayMatrix;
}

export interface MemoryRegionsOptions extends RegionsOptions {
  /**
   * Makes the text of the JavaScript module that declares the entity types. It is called while the program
   * loads.
   */
  readonly schema: () => Promise<string>;
}

/** Regions whose data is in the memory of one child process. */
export interface MemoryRegions extends RunningRegions {
  /**
   * The changes by which a schema cannot read stored events.
   *
   * @param schema the text of its module
   */
  findUnreadable(schema: string): Promise<readonly string[]>;
  /** Resolves with the reason if the child process ends by itself. */
  readonly failed: Promise<DevStackError>;
}

/**
 * Starts regions without servers. One child process runs all of them and their links, and ends with this
 * process. After an error nothing is left running.
 *
 * SIGINT, SIGTERM and SIGHUP stop everything, at any time from the start on, and then end this process.
 *
 * @throws DevStackError, or the error of `schema`
 */
export async function startMemoryRegions(options: MemoryRegionsOptions): Promise<MemoryRegions> {
  requireInspected(options);
  const { regions, portBase, delays, progress } = resolveStackOptions({
    ...options,
    onProgress: options.onStep,
  });
  const { ports, controlToken, directory: runDirectory, release } = await reservePorts({ regions, portBase });
  const logDirectory = join(runDirectory, 'logs');
  const stopping = new AbortController();
  let child: MemoryProgram | undefined;
  const stop = runOnce(async () => {
    stopping.abort();
    await child?.stop();
    await release();
  });
  const removeHandlers = stopAtSignals(stop);
  // Node loads a path only once, so each schema has its own.
  const write = (schema: string): string => {
    const path = join(runDirectory, `atoll.config.${hash('sha256', schema).slice(0, 16)}.mjs`);
    writeFileSync(path, schema);
    return path;
  };
  try {
    mkdirSync(logDirectory);
    const descriptor: StackAddresses = {
      hasServers: false,
      pid: process.pid,
      portBase: ports.base,
      controlToken,
      runDirectory,
      logDirectory,
      regions: Object.entries(ports.regions).map(([region, own]) => ({ region, ports: own })),
    };
    const inspector = options.inspect && `127.0.0.1:${inspectorPort(ports.base, 0)}`;
    const processes = descriptor.regions.map(({ region, ports: own }) => ({
      ...regionAddress(region, region, own),
      inspector: region === options.inspect ? inspector : undefined,
    }));
    for (const address of processes) await requireInspectorPort(address);
    const stack = attachLinks(descriptor);
    const controls = attachMemoryRegions(stack);
    const plan: MemoryPlan = { descriptor, delays };
    const { ended, failure } = await progress.step('start the regions in memory', async () => {
      stopping.signal.throwIfAborted();
      child = spawnMemoryProgram({
        program: options.program,
        environment: { ...options.environment, ATOLL_MEMORY_PLAN: JSON.stringify(plan) },
        logFile: join(logDirectory, 'regions.log'),
        inspector,
      });
      const [schema] = await Promise.all([options.schema(), child.ready]);
      await controls.restartWith(write(schema));
      return child;
    });
    writeDescriptor(runDirectory, descriptor);
    const failed = Promise.withResolvers<DevStackError>();
    void ended.then(() => {
      if (stopping.signal.aborted) return;
      const cause = failure() ?? 'a signal';
      failed.resolve(
        new DevStackError('not_found', `the regions in memory ended with ${cause}, and their data is lost`),
      );
    });
    return {
      stack,
      processes,
      stopping: stopping.signal,
      restartWith: (schema) => controls.restartWith(write(schema)),
      findUnreadable: (schema) => controls.findUnreadable(write(schema)),
      failed: failed.promise,
      stop: () => stop().finally(removeHandlers),
    };
  } catch (error) {
    await stop().finally(removeHandlers);
    throw error;
  }
}
