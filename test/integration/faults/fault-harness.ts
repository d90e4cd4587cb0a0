import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createRegionClient, type RegionClient } from '@atoll/client';
import { readLinks, readQuarantine, readTopology } from '@atoll/client/admin';
import { healAll, pairsOf } from '@atoll/devstack/links.js';
import { regionProgram } from '@atoll/cli/dev/programs.js';
import { build } from '../../build.js';
import { compiledModule } from '../../paths.js';
import { startRegionProcess, type RegionProcess } from '@atoll/devstack/regions/region-process.js';
import { processPorts, type ProcessPorts } from '@atoll/devstack/regions/region-environment.js';
import { createRegionKeys, type RegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { delayBetween, loadDelayMatrix, type Latency } from '@atoll/devstack/delay-matrix.js';
import { attachStack, type DevStack, type StackDescriptor } from '@atoll/devstack/stack.js';
import { OwnDatabase } from '../own-database.js';

export interface FaultHarnessOptions {
  /** Regions of the shared stack. */
  readonly regions: readonly string[];
  /** Delay of the links until the harness is closed. */
  readonly latency: Latency;
  /** Number of service processes by region. Default: 1. */
  readonly processes?: Readonly<Record<string, number>>;
  /** Path of the compiled declaration. Default: `test/integration/faults/declaration.ts`. */
  readonly declaration?: string;
}

/** Real regions whose services, servers and links a test can stop. */
export interface FaultHarness {
  readonly stack: DevStack;
  readonly regions: readonly string[];
  readonly keys: RegionKeys;
  databaseUrl(region: string): string;
  /** One client per service process of a region. */
  clientsOf(region: string): readonly RegionClient[];
  /** Client of the first process of a region. */
  client(region: string): RegionClient;
  /** Client of the first process of each region. */
  readonly clients: readonly RegionClient[];
  service(region: string, index?: number): RegionProcess;
  /** Kills a service process and waits until it has ended. */
  killService(region: string, index?: number): Promise<void>;
  /** Starts a killed service process and waits until it is ready. */
  startService(region: string, index?: number): Promise<void>;
  /** Data directory of a region's servers. */
  dataDirectory(region: string): string;
  /** Sum of a counter over the processes of a region. */
  counter(region: string, name: string): Promise<number>;
  /** Changes the delay of all links. */
  setLatency(latency: Latency): Promise<void>;
  /** Status and last log lines of every region, for error messages. */
  diagnosis(): Promise<string>;
  /** Stops the services, restarts killed servers and heals all links. */
  close(): Promise<void>;
}

/** Starts services on the shared stack. They use new databases and keys, so that they ignore the events of other suites. */
export async function openFaultHarness(
  descriptor: StackDescriptor,
  options: FaultHarnessOptions,
): Promise<FaultHarness> {
  await build();
  const { regions } = options;
  const stack = attachStack(descriptor);
  const harness = new Harness(stack, options, await createDatabases(descriptor, regions));
  try {
    await harness.setLatency(options.latency);
    await Promise.all(regions.map((region) => stack.grpcTarget(region, stack.region(region).ports.grpc)));
    const processes = regions.flatMap((region) =>
      harness.clientsOf(region).map((_, index) => ({ region, index })),
    );
    await Promise.all(processes.map(({ region, index }) => harness.startService(region, index)));
    return harness;
  } catch (error) {
    await harness.close();
    throw error;
  }
}

type Databases = ReadonlyMap<string, OwnDatabase>;

async function createDatabases(descriptor: StackDescriptor, regions: readonly string[]): Promise<Databases> {
  const created = regions.map(
    async (region) => [region, await OwnDatabase.create(descriptor, region)] as const,
  );
  return new Map(await Promise.all(created));
}

class Harness implements FaultHarness {
  readonly regions: readonly string[];
  readonly clients: readonly RegionClient[];
  readonly keys: RegionKeys;
  readonly #running = new Map<string, RegionProcess>();
  readonly #clients: ReadonlyMap<string, readonly RegionClient[]>;
  readonly #declaration: string;
  readonly #run = randomBytes(3).toString('hex');

  constructor(
    readonly stack: DevStack,
    options: FaultHarnessOptions,
    private readonly databases: Databases,
  ) {
    this.regions = options.regions;
    this.#declaration = options.declaration ?? declarationDefault;
    this.keys = createRegionKeys(options.regions);
    this.#clients = new Map(
      options.regions.map((region) => [
        region,
        Array.from({ length: options.processes?.[region] ?? 1 }, (_, index) =>
          createRegionClient({
            region,
            url: `http://127.0.0.1:${this.#portsOf(region, index).http}`,
            timeoutMillis: 4_000,
          }),
        ),
      ]),
    );
    this.clients = options.regions.map((region) => this.client(region));
  }

  databaseUrl(region: string): string {
    const database = this.databases.get(region);
    if (database === undefined) throw new Error(`the harness has no region ${region}`);
    return database.url;
  }

  clientsOf(region: string): readonly RegionClient[] {
    return this.#clients.get(region) ?? [];
  }

  client(region: string): RegionClient {
    const [client] = this.clientsOf(region);
    if (client === undefined) throw new Error(`the harness has no region ${region}`);
    return client;
  }

  service(region: string, index = 0): RegionProcess {
    const found = this.#running.get(nameOf(region, index));
    if (found === undefined) throw new Error(`${nameOf(region, index)} has not been started`);
    return found;
  }

  async killService(region: string, index = 0): Promise<void> {
    await this.service(region, index).kill();
  }

  async startService(region: string, index = 0): Promise<void> {
    const name = nameOf(region, index);
    const { stack, keys, regions } = this;
    const started = await startRegionProcess({
      stack,
      region,
      keys,
      name,
      ports: this.#portsOf(region, index),
      members: regions,
      declaration: this.#declaration,
      program: regionProgram,
      readyMillisMax: 60_000,
      logFile: join(stack.descriptor.logDirectory, `faults-${this.#run}-${name}.log`),
      environment: { ATOLL_POSTGRES_URL: this.databaseUrl(region) },
    });
    this.#running.set(name, started);
  }

  dataDirectory(region: string): string {
    return join(dirname(this.stack.descriptor.controlSocket), 'data', region);
  }

  async counter(region: string, name: string): Promise<number> {
    const texts = await Promise.all(this.clientsOf(region).map((client) => client.text('/metrics')));
    return texts.reduce((sum, text) => sum + sumOf(text, `atoll_${name}`), 0);
  }

  async setLatency(latency: Latency): Promise<void> {
    const matrix = loadDelayMatrix(latency);
    for (const [from, to] of pairsOf(this.stack))
      await this.stack.link(from, to).setDelay(delayBetween(matrix, from, to));
  }

  async diagnosis(): Promise<string> {
    const parts = this.regions.map(async (region) => {
      const client = this.client(region);
      const status = await Promise.all([
        readTopology(client),
        readLinks(client),
        readQuarantine(client),
      ]).catch((error: unknown) => String(error));
      const logs = [...this.#running.values()]
        .filter((one) => one.region === region)
        .map(({ logFile }) =>
          readFileSync(logFile, 'utf8').trim().split('\n').slice(-logLinesShown).join('\n'),
        );
      return `${region}: ${JSON.stringify(status)}\n${logs.join('\n')}`;
    });
    return (await Promise.all(parts)).join('\n\n');
  }

  async close(): Promise<void> {
    for (const clients of this.#clients.values()) for (const client of clients) client.close();
    for (const one of this.#running.values()) if (one.isRunning()) one.signal('SIGCONT');
    await Promise.all([...this.#running.values()].map((one) => one.stop(500)));
    await healAll(this.stack);
    await this.setLatency('none');
    for (const region of this.regions) {
      for (const part of ['postgres', 'kafka'] as const) await this.stack.start(region, part);
    }
    await Promise.all([...this.databases.values()].map((database) => database.drop()));
  }

  #portsOf(region: string, index: number): ProcessPorts {
    const ports = processPorts(this.stack, region, index);
    if (ports === undefined) throw new Error(`no ports for process ${index} of ${region}`);
    return ports;
  }
}

const logLinesShown = 12;
const declarationDefault = compiledModule('integration/faults/declaration.js');

function nameOf(region: string, index: number): string {
  return `${region}-${index + 1}`;
}

/** Sums all series of a metric in the Prometheus text format. */
export function sumOf(text: string, name: string): number {
  return text
    .split('\n')
    .filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `))
    .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' ') + 1)), 0);
}
