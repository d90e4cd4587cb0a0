import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  createRegionClient,
  readLinks,
  readQuarantine,
  readTopology,
  type ExpectedDeployment,
  type RegionClient,
} from '@atoll/client/admin';
import { regionProgram } from '@atoll/cli/dev/programs.js';
import { delayBetween, loadDelayMatrix, type Latency } from '@atoll/devstack/delay-matrix.js';
import { pairsOf } from '@atoll/devstack/links.js';
import {
  processPorts,
  regionEnvironment,
  type RegionProcessSettings,
} from '@atoll/devstack/regions/region-environment.js';
import { createRegionKeys, type RegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { startRegionProcess, type RegionProcess } from '@atoll/devstack/regions/region-process.js';
import { stackFaults, type StackFaults } from '@atoll/devstack/stack-faults.js';
import { attachStack, DevStackError, type DevStack, type StackDescriptor } from '@atoll/devstack/stack.js';
import { build } from '../../build.js';
import { compiledModule } from '../../paths.js';
import { isSearch } from '../../search.js';
import { OwnDatabase } from '../own-database.js';
import { deployments } from '../side-stack.js';
import { until } from '../until.js';

type Environment = Readonly<Record<string, string>>;

/** What a region process reads when it starts. */
interface RegionSettings {
  /** Path of the compiled schema, or one for each process. Default: `test/integration/faults/schema.ts`. */
  readonly schema?: string | readonly string[];
  /** The regions that replicate with each other. Default: all regions of the harness. */
  readonly configured?: readonly string[];
  /** Further environment variables. */
  readonly environment?: Environment;
  /** By region: the files of the setting `tls`. This process must trust their CA. */
  readonly tls?: Readonly<Record<string, Readonly<Record<'cert' | 'key' | 'ca', string>>>>;
}

export interface FaultHarnessOptions extends RegionSettings {
  /** Regions of the stack. */
  readonly regions: readonly string[];
  /** Regions that only the test starts. */
  readonly later?: readonly string[];
  /** Delay of the links until the harness is closed. Default: none. */
  readonly latency?: Latency;
  /** Number of service processes by region. Default: 1. */
  readonly processes?: Readonly<Record<string, number>>;
  /** Default: new ones. */
  readonly keys?: RegionKeys;
}

/**
 * Region processes on servers that already run. It has the faults of the test kit (`cut`, `heal`, `kill`,
 * `pause`, `start`), and what the kit hides from its users: single processes, settings, keys and databases.
 */
export interface FaultHarness extends StackFaults {
  readonly stack: DevStack;
  readonly regions: readonly string[];
  readonly keys: RegionKeys;
  /** Base URL of the first process of a region. */
  url(region: string): string;
  databaseUrl(region: string): string;
  /** One client per service process of a region. */
  clientsOf(region: string): readonly RegionClient[];
  /** Client of the first process of a region. */
  client(region: string): RegionClient;
  /** Client of the first process of each region. */
  readonly clients: readonly RegionClient[];
  service(region: string, index?: number): RegionProcess;
  /** Stops the processes of a region in order, with SIGTERM. */
  shutDown(region: string): Promise<void>;
  /**
   * Stops the processes of a region if they run, and starts them. Resolves when they listen, which can be
   * long before they are ready.
   *
   * @param settings replace the earlier ones, also for later starts
   */
  restart(region: string, settings?: RegionSettings): Promise<void>;
  /** Waits until the processes of a region are ready. */
  ready(region: string): Promise<void>;
  /** Stops a region, and gives it a new database: an empty one, or a clone of the one at a URL. */
  replaceDatabase(region: string, cloneOf?: string): Promise<void>;
  /**
   * Stops a region for good, and restarts the others with settings that do not name it. Resolves when they
   * are ready.
   */
  takeOut(region: string): Promise<void>;
  /** The environment variables of the first process of a region. */
  environmentOf(region: string): Environment;
  /** Data directory of a region's servers. */
  dataDirectory(region: string): string;
  /** Sum of a counter over the processes of a region. */
  counter(region: string, name: string): Promise<number>;
  /** Changes the delay of all links. */
  setLatency(latency: Latency): Promise<void>;
  /** Everything that the processes have logged. */
  logLines(): readonly string[];
  /** Status and last log lines of every region, for error messages. */
  diagnosis(): Promise<string>;
  /**
   * Ends the services, restarts killed servers and heals all links.
   *
   * @throws if a process has crashed at any time
   */
  close(): Promise<void>;
}

interface Region {
  database: OwnDatabase;
  settings: RegionSettings;
  readonly services: readonly Service[];
}

/** A process of a region, over all its starts. */
interface Service {
  readonly region: string;
  readonly name: string;
  readonly ports: RegionProcessSettings['ports'];
  /** Of the client. */
  readonly deployment: ExpectedDeployment;
  readonly client: RegionClient;
  readonly logFile: string;
  latest?: RegionProcess;
}

const readyMillisMax = 60_000;
/** Each poll opens a connection, and takes CPU time from the processes that start. */
const pollMillis = 75;
/** Longer than a process allows itself. */
const graceMillis = 6_000;
const logLinesShown = 12;
const schemaDefault = compiledModule('integration/faults/schema.js');

/**
 * Starts regions, and waits until they are ready. They use new databases and keys, so they ignore the events
 * of other suites.
 */
export async function openFaultHarness(
  descriptor: StackDescriptor,
  options: FaultHarnessOptions,
): Promise<FaultHarness> {
  await build();
  const { regions, later = [], latency = 'none' } = options;
  const stack = attachStack(descriptor);
  const planned = regions.map(async (region) => [region, await planRegion(stack, region, options)] as const);
  const harness = createHarness(stack, new Map(await Promise.all(planned)), options.keys);
  try {
    await harness.setLatency(latency);
    // The benchmarks lead the links to other ports.
    for (const region of regions) await stack.grpcTarget(region, stack.region(region).ports.grpc);
    await Promise.all(regions.filter((one) => !later.includes(one)).map((region) => harness.start(region)));
    return harness;
  } catch (error) {
    await harness.close();
    throw error;
  }
}

async function planRegion(stack: DevStack, region: string, options: FaultHarnessOptions): Promise<Region> {
  const services = Array.from({ length: options.processes?.[region] ?? 1 }, (_, index): Service => {
    const ports = processPorts(stack, region, index);
    if (ports === undefined) throw new Error(`no ports for process ${index} of ${region}`);
    const name = `${region}-${index + 1}`;
    const deployment = {};
    const client = createRegionClient({
      region,
      deployment,
      url: `${options.tls ? 'https' : 'http'}://127.0.0.1:${ports.http}`,
      timeoutMillis: 4_000,
      // With the default, a call fails if its process gets no CPU for half a second, as beside cold brokers.
      queueMillis: isSearch ? undefined : 60_000,
    });
    const logFile = join(stack.descriptor.logDirectory, `${name}-${randomBytes(3).toString('hex')}.log`);
    return { region, name, ports, deployment, client, logFile };
  });
  return { database: await OwnDatabase.create(stack.descriptor, region), settings: options, services };
}

function createHarness(
  stack: DevStack,
  byName: ReadonlyMap<string, Region>,
  keys = createRegionKeys([...byName.keys()]),
): FaultHarness {
  const regions = [...byName.keys()];
  const services = [...byName.values()].flatMap((region) => region.services);
  const crashes: string[] = [];
  let delays = loadDelayMatrix('none');

  function regionOf(name: string): Region {
    const found = byName.get(name);
    if (found === undefined) throw new Error(`the harness has no region ${name}`);
    return found;
  }

  function serviceOf(region: string, index = 0): Service {
    const found = regionOf(region).services[index];
    if (found === undefined) throw new Error(`${region} has no process ${index}`);
    return found;
  }

  async function each(region: string, work: (service: Service) => unknown): Promise<void> {
    await Promise.all(regionOf(region).services.map(work));
  }

  function settingsOf(service: Service): RegionProcessSettings {
    const { region, ports } = service;
    const { database, settings, services: ofRegion } = regionOf(region);
    const { schema: given, configured = regions } = settings;
    const schema = (typeof given === 'object' ? given[ofRegion.indexOf(service)] : given) ?? schemaDefault;
    const tls = settings.tls && { ATOLL_TLS: JSON.stringify(settings.tls[region]) };
    // A new database would wait while a deployment with the same name uses its Kafka.
    const name = deployments[1].some((one) => one === region) && { ATOLL_DEPLOYMENT: 'second' };
    const environment = { ATOLL_POSTGRES_URL: database.url, ...tls, ...name, ...settings.environment };
    return { stack, region, keys, ports, configured, schema, environment };
  }

  /** Starts a process, or continues it if it is paused. */
  async function launch(service: Service): Promise<void> {
    if (service.latest?.isRunning()) return service.latest.signal('SIGCONT');
    const { name, logFile } = service;
    // New settings can name another deployment.
    service.deployment.name = undefined;
    const started = await startRegionProcess({
      ...settingsOf(service),
      name,
      logFile,
      program: regionProgram,
      readyMillisMax,
      returnsAtOnce: true,
    });
    service.latest = started;
    void started.ended.then(() => {
      const failure = started.failure();
      // A busy machine can make a stop late.
      if (failure !== undefined && !/stopping took too long.*$/.test(failure))
        crashes.push(`${name} has failed with ${failure}`);
    });
  }

  async function start(service: Service): Promise<void> {
    await launch(service);
    await untilReady(service);
  }

  const shutDown = (region: string): Promise<void> => each(region, ({ latest }) => latest?.stop(graceMillis));

  async function restart(name: string, settings: RegionSettings = {}): Promise<void> {
    const region = regionOf(name);
    region.settings = { ...region.settings, ...settings };
    await shutDown(name);
    await each(name, launch);
    await each(name, untilListening);
  }

  const faults = stackFaults(
    stack,
    {
      kill: (region) => each(region, ({ latest }) => latest?.kill()),
      pause: (region) => each(region, ({ latest }) => latest?.signal('SIGSTOP')),
      start: (region) => each(region, start),
    },
    () => delays,
  );

  return {
    ...faults,
    stack,
    regions,
    keys,
    url: (region) => serviceOf(region).client.url,
    databaseUrl: (region) => regionOf(region).database.url,
    clientsOf: (region) => regionOf(region).services.map(({ client }) => client),
    client: (region) => serviceOf(region).client,
    clients: regions.map((region) => serviceOf(region).client),
    service(region, index) {
      const { latest, name } = serviceOf(region, index);
      if (latest === undefined) throw new Error(`${name} has not been started`);
      return latest;
    },
    shutDown,
    restart,
    ready: (region) => each(region, untilReady),
    async replaceDatabase(name, cloneOf) {
      const region = regionOf(name);
      await shutDown(name);
      await region.database.drop();
      region.database = await OwnDatabase.create(stack.descriptor, name);
      if (cloneOf !== undefined) await region.database.copyFrom(cloneOf);
    },
    async takeOut(region) {
      await shutDown(region);
      const configured = regions.filter((other) => other !== region);
      await Promise.all(configured.map((other) => restart(other, { configured })));
      await Promise.all(configured.map((other) => each(other, untilReady)));
    },
    environmentOf: (region) => regionEnvironment(settingsOf(serviceOf(region))),
    dataDirectory: (region) => join(stack.descriptor.runDirectory, 'data', region),
    async counter(region, name) {
      const texts = await Promise.all(regionOf(region).services.map(({ client }) => client.text('/metrics')));
      return texts.reduce((sum, text) => sum + sumOf(text, `atoll_${name}`), 0);
    },
    async setLatency(latency) {
      delays = loadDelayMatrix(latency);
      for (const [from, to] of pairsOf(stack))
        await stack.link(from, to).setDelay(delayBetween(delays, from, to));
    },
    logLines: () => services.flatMap(logOf),
    diagnosis: async () => (await Promise.all(services.map(diagnosisOf))).join('\n\n'),
    async close() {
      for (const { client } of services) client.close();
      await Promise.all(regions.map((region) => faults.kill(region)));
      delays = loadDelayMatrix('none');
      await faults.heal();
      for (const region of regions)
        for (const server of ['postgres', 'kafka'] as const)
          await faults.start(region, server).catch(ignoreExternal);
      await Promise.all([...byName.values()].map(({ database }) => database.drop()));
      if (crashes.length > 0) throw new Error(crashes.join('\n\n'));
    },
  };
}

/** A stack does not start a server that is not its own. */
function ignoreExternal(error: unknown): void {
  if (!(error instanceof DevStackError) || error.code !== 'bad_option') throw error;
}

const untilReady = (service: Service): Promise<void> =>
  untilService(service, async () => (await service.client.isReady()) === true);

const untilListening = (service: Service): Promise<void> =>
  untilService(service, async () => (await service.client.isReady()) !== undefined);

/** @throws with the end of the log, if the process exits first or needs too long */
function untilService(service: Service, condition: () => Promise<boolean>): Promise<void> {
  const diagnosis = (): Promise<string> => diagnosisOf(service);
  const isMet = async (): Promise<boolean> => {
    if (!service.latest?.isRunning()) throw new Error(`${service.name} does not run\n${await diagnosis()}`);
    return condition();
  };
  return until(isMet, { millisMax: readyMillisMax, pollMillis, diagnosis });
}

function logOf({ logFile }: Service): readonly string[] {
  return existsSync(logFile) ? readFileSync(logFile, 'utf8').trim().split('\n') : [];
}

async function diagnosisOf(service: Service): Promise<string> {
  const { name, client } = service;
  const status = await Promise.all([readTopology(client), readLinks(client), readQuarantine(client)]).catch(
    String,
  );
  return [`${name}: ${JSON.stringify(status)}`, ...logOf(service).slice(-logLinesShown)].join('\n');
}

/** Sums all series of a metric in the Prometheus text format. */
export function sumOf(text: string, name: string): number {
  return text
    .split('\n')
    .filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `))
    .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' ') + 1)), 0);
}
