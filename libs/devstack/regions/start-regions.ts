import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DevStackError } from '../errors.js';
import { inspectorPort } from '../ports.js';
import { restartable, type Restartable } from '../processes/restartable.js';
import { progressTo } from '../progress.js';
import { settleAll } from '../system/settle-all.js';
import { runOnce } from '../system/signals.js';
import type { Standbys } from '../stack-options.js';
import { startStack, type OwnedDevStack } from '../stack.js';
import { startLoadBalancer, type LoadBalancer } from './load-balancer.js';
import { needsJoin } from './needs-join.js';
import { serveRegionControls, type RegionControls } from './region-controls.js';
import { processPorts, type ProcessPorts } from './region-environment.js';
import { createRegionKeys, regionKeysFor, type RegionKeys } from './region-keys.js';
import { startRegionProcess, type RegionProcess } from './region-process.js';
import {
  regionAddress,
  requireInspected,
  requireInspectorPort,
  type RegionAddress,
  type RegionsOptions,
  type RunningRegions,
} from './running-regions.js';

export interface ServerRegionsOptions extends RegionsOptions {
  /** Directory where the data is kept. Without it, the data is removed when the stack stops. */
  readonly persist?: string | undefined;
  /** Gives each Postgres a standby. */
  readonly standbys?: Standbys;
  readonly processesPerRegion: number;
  /**
   * Puts a load balancer before the processes of each region. Operators and other regions then reach them
   * only through it.
   */
  readonly hasLoadBalancers?: boolean;
  /** Options of Node for the region processes. */
  readonly nodeOptions?: readonly string[];
  /**
   * Path of a program that compiles, starts and restarts the first process of the first region. See
   * `isSupervisor`.
   */
  readonly supervisor?: string | undefined;
  /** The text of the JavaScript module that declares the entity types. */
  readonly schema: string;
}

/** A development stack with servers, and its region processes. */
export interface ServerRegions extends RunningRegions {
  readonly stack: OwnedDevStack;
  /**
   * Stops one process in order, such as `us-2`, and starts it with another build of the service.
   *
   * @param schema as in the options. It applies to each process that starts from now on
   * @throws DevStackError
   */
  replace(name: string, program: string, schema: string): Promise<void>;
  /** Suspends one process, or lets it continue. */
  signal(name: string, signal: 'SIGSTOP' | 'SIGCONT'): void;
}

const readyMillisMax = 60_000;
/** Time for a region process to finish its work before it is killed. Committed data is safe either way. */
const graceMillis = 1_500;
/**
 * The time that a replaced process gets to stop. It is longer than a process allows itself to hand its shards
 * over.
 */
const replaceGraceMillis = 6_000;

/** A process of a region, and how to start it again. */
interface Service extends RegionAddress {
  readonly ports: ProcessPorts;
  readonly process: Restartable<RegionProcess>;
  /** Stops the process in order, and kills it after `millisMax`. Its exit is not reported. */
  stop(millisMax?: number): Promise<void>;
  replace(program: string): Promise<void>;
}

/**
 * Starts Postgres, Kafka and links, then the region processes. After an error nothing is left running.
 *
 * SIGINT, SIGTERM and SIGHUP stop everything, at any time from the start on, and then end this process.
 *
 * @throws DevStackError
 */
export async function startRegions(options: ServerRegionsOptions): Promise<ServerRegions> {
  const { regions, latency, portBase, persist, standbys = 'none', onStep } = options;
  requireInspected(options);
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

async function startServices(stack: OwnedDevStack, options: ServerRegionsOptions): Promise<ServerRegions> {
  const stopping = new AbortController();
  const loadBalancers = new Map<string, LoadBalancer>();
  const keys = { current: regionKeysFor(options.regions, options.persist) };
  const services = planServices(stack, options, { stopping: stopping.signal, loadBalancers, keys });
  const processes = services.map(({ process }) => process);
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(name, () => {
      stopping.abort();
      // The stack's own signal handler kills every process that works in its directory; these get to stop in
      // order.
      for (const one of processes) one.running()?.signal('SIGTERM');
    });
  }
  const stopServices = async (): Promise<void> => {
    stopping.abort();
    await Promise.allSettled(services.map((one) => one.stop()));
    await Promise.all([...loadBalancers.values()].map((loadBalancer) => loadBalancer.close()));
  };
  const serviceNamed = (name: string): Service => {
    const service = services.find((one) => one.name === name);
    if (!service) throw new DevStackError('not_found', `there is no region process ${name}`);
    return service;
  };
  const killedRegions = new Set<string>();
  let lastRestart: Promise<unknown> = Promise.resolve();
  /**
   * Stops all processes, does the work, and starts those that are not killed. Restarts run one after another.
   */
  const restart = (millisMax: number, work: () => Promise<void>): Promise<void> => {
    const restarted = lastRestart.then(async () => {
      await Promise.allSettled(services.map((one) => one.stop(millisMax)));
      // A process that was starting has the earlier schema and keys.
      await Promise.allSettled(processes.map((one) => one.kill()));
      stopping.signal.throwIfAborted();
      await work();
      stopping.signal.throwIfAborted();
      await startAll(services.filter(({ region }) => !killedRegions.has(region)));
    });
    lastRestart = restarted.catch(() => undefined);
    return restarted;
  };
  const reset = (): Promise<void> =>
    restart(0, async () => {
      await stack.resetServers();
      // Regions then reject the session tokens and feed positions of the earlier data.
      keys.current = createRegionKeys(options.regions);
      killedRegions.clear();
    });
  try {
    for (const service of services) await requireInspectorPort(service);
    if (options.hasLoadBalancers === true)
      for (const region of options.regions) loadBalancers.set(region, await balance(stack, region, services));
    writeSchema(stack, options.schema);
    await startAll(services);
    const closeControls = await serveRegionControls(stack, { ...controlsOf(services, killedRegions), reset });
    const stop = runOnce(async () => {
      await Promise.all([closeControls(), stopServices()]);
      await stack.stop();
    });
    return {
      stack,
      processes: services,
      stopping: stopping.signal,
      restartWith: (schema) => restart(graceMillis, async () => writeSchema(stack, schema)),
      async replace(name, program, schema) {
        writeSchema(stack, schema);
        await serviceNamed(name).replace(program);
      },
      signal: (name, signal) => serviceNamed(name).process.running()?.signal(signal),
      stop,
    };
  } catch (error) {
    await stopServices();
    throw error;
  }
}

function balance(stack: OwnedDevStack, region: string, services: readonly Service[]): Promise<LoadBalancer> {
  const { http, grpc, readyHttp, readyGrpc } = stack.region(region).ports;
  stack.clientTarget(region, readyHttp);
  return startLoadBalancer({
    processes: services.filter((one) => one.region === region).map(({ ports }) => ports),
    client: { http: readyHttp, grpc: readyGrpc },
    admin: { http, grpc },
  });
}

async function startAll(services: readonly Service[]): Promise<void> {
  await settleAll(services.map(({ process }) => process.start()));
}

function schemaPath({ descriptor }: OwnedDevStack): string {
  return join(descriptor.runDirectory, 'atoll.config.mjs');
}

/** Replaces the schema file by a rename, because a process may read it at this moment. */
function writeSchema(stack: OwnedDevStack, text: string): void {
  const path = schemaPath(stack);
  writeFileSync(`${path}.new`, text);
  renameSync(`${path}.new`, path);
}

interface SharedByServices {
  readonly stopping: AbortSignal;
  readonly loadBalancers: ReadonlyMap<string, LoadBalancer>;
  /** Read at each start of a process. */
  readonly keys: { readonly current: RegionKeys };
}

/** @throws DevStackError `bad_option` if there are not enough ports */
function planServices(
  stack: OwnedDevStack,
  options: ServerRegionsOptions,
  { stopping, loadBalancers, keys }: SharedByServices,
): readonly Service[] {
  const { regions, processesPerRegion, hasLoadBalancers = false, inspect, onStep } = options;
  const environment = {
    ...(options.standbys === 'synchronous' && { ATOLL_STANDBY: 'synchronous' }),
    ...options.environment,
  };
  const plan = (region: string, index: number): Service => {
    // The admin address of a load balancer has the ports of the first process.
    const ports = processPorts(stack, region, hasLoadBalancers ? index + 1 : index);
    const isTargetOfClients = index === 0 && !hasLoadBalancers;
    if (ports === undefined) {
      throw new DevStackError(
        'bad_option',
        `there are not enough ports for ${processesPerRegion} processes in each of ${regions.length} regions`,
      );
    }
    const name = `${region}-${index + 1}`;
    const logFile = join(stack.descriptor.logDirectory, `${name}.log`);
    const inspector =
      region === inspect ? `127.0.0.1:${inspectorPort(stack.descriptor.portBase, index)}` : undefined;
    const supervisor = region === regions[0] && index === 0 ? options.supervisor : undefined;
    const address = regionAddress(region, name, ports);
    let { program } = options;
    let hasRun = false;
    let stopped: RegionProcess | undefined;
    let clientAddress: string | undefined;
    const launch = async (): Promise<RegionProcess> => {
      // `cutClients` must also disconnect the clients that call this process directly.
      clientAddress ??= processesPerRegion > 1 ? await stack.addClientAddress(region, ports.http) : 'none';
      const cloneOf = stack.cloneOf(region);
      const settings = {
        stack,
        region,
        ports,
        keys: keys.current,
        schema: schemaPath(stack),
        name,
        program: supervisor ?? program,
        nodeOptions: options.nodeOptions,
        isSupervisor: supervisor !== undefined,
        // A breakpoint can pause the start, and a supervisor waits until a compile error is fixed.
        readyMillisMax: (inspector ?? supervisor) === undefined ? readyMillisMax : undefined,
        // A fault can replace the database of a killed process. The first start must end with regions that
        // serve.
        waitsForOperator: hasRun ? () => needsJoin(address.httpUrl) : undefined,
        inspector,
        logFile,
        environment: {
          ATOLL_ADVERTISE_HTTP: clientAddress,
          ...(cloneOf !== undefined && { ATOLL_CLONE_OF: cloneOf }),
          ...environment,
        },
      };
      const started = await progressTo(onStep).step(`start region ${name}`, () =>
        startRegionProcess(settings),
      );
      hasRun = true;
      if (isTargetOfClients) await stack.serviceRuns(region, true);
      await loadBalancers.get(region)?.probe();
      void started.ended.then(() => {
        if (isTargetOfClients) void stack.serviceRuns(region, false);
        if (stopping.aborted || started === stopped) return;
        onStep(`region process ${name} has exited; its log is ${logFile}`, 0);
        const failure = started.failure();
        if (failure !== undefined) onStep(`region process ${name} has failed with ${failure}`, 0);
      });
      return started;
    };
    const process = restartable(launch);
    const stop = async (millisMax = graceMillis): Promise<void> => {
      stopped = process.running();
      await stopped?.stop(millisMax);
    };
    const replace = async (next: string): Promise<void> => {
      await stop(replaceGraceMillis);
      program = next;
      await process.start();
    };
    return { ...address, inspector, ports, process, stop, replace };
  };
  return regions.flatMap((region) =>
    Array.from({ length: processesPerRegion }, (_, index) => plan(region, index)),
  );
}

function controlsOf(services: readonly Service[], killedRegions: Set<string>): Omit<RegionControls, 'reset'> {
  const processesOf = (region: string): readonly Restartable<RegionProcess>[] =>
    services.filter((one) => one.region === region).map(({ process }) => process);
  return {
    async kill(region) {
      killedRegions.add(region);
      await Promise.all(processesOf(region).map((one) => one.kill()));
    },
    async pause(region) {
      const running = processesOf(region).flatMap((one) => one.running() ?? []);
      if (running.length === 0) throw new DevStackError('not_found', `region ${region} is not running`);
      for (const one of running) one.signal('SIGSTOP');
    },
    async start(region) {
      killedRegions.delete(region);
      const processes = processesOf(region);
      for (const one of processes) one.running()?.signal('SIGCONT');
      await Promise.all(processes.map((one) => one.start()));
    },
  };
}
