import { setTimeout as pause } from 'node:timers/promises';
import type { Links } from '@atoll/adapters/memory/links.js';
import { MemoryClusters } from '@atoll/adapters/memory/memory-clusters.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryNetwork } from '@atoll/adapters/memory/memory-peers.js';
import type { Log } from '@atoll/adapters/metrics/json-log.js';
import { newActor } from '@atoll/adapters/system/new-actor.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { assert } from '@atoll/core/encoding/assert.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { messageOf } from '@atoll/core/errors.js';
import { serveControls } from '@atoll/devstack/control.js';
import { delayBetween } from '@atoll/devstack/delay-matrix.js';
import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { DevStackError, needsServers } from '@atoll/devstack/errors.js';
import {
  findLink,
  fromClients,
  startClientLink,
  startMemoryLink,
  type RegionLink,
} from '@atoll/devstack/faults/region-link.js';
import { pairsOf } from '@atoll/devstack/links.js';
import { settleAll } from '@atoll/devstack/system/settle-all.js';
import { serveRegionControls, type MemoryControls } from '@atoll/devstack/regions/region-controls.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import type { MemoryPlan } from '@atoll/devstack/regions/start-memory-regions.js';
import { loadSchema } from '../config/load-schema.js';
import { readSettings } from '../config/read-settings.js';
import type { Settings } from '../config/settings.js';
import { ageRegions } from './age-regions.js';
import { startMemoryProcess, type MemoryProcess } from './memory-process.js';
import { WriteWatcher } from './write-watcher.js';

export interface MemoryHost {
  /** The value of `ATOLL_TOKENS`. */
  readonly tokens: string | undefined;
  /** The value of `ATOLL_DEPLOYMENT`. */
  readonly deployment: string | undefined;
  readonly version: string;
  readonly logOf: (region: string) => Log;
}

/** The data and the keys of all regions. A reset replaces them. */
interface Deployment {
  readonly regions: ReadonlyMap<string, { readonly settings: Settings; readonly database: MemoryDatabase }>;
  readonly clusters: MemoryClusters;
  readonly network: MemoryNetwork;
}

/** Only a test reads the published records, so they must not fill the memory of `atoll dev`. */
const publishedRecordsMax = 10_000;
const readyMillisMax = 60_000;
const readyPollMillis = 5;

/**
 * Opens the links, and the ports by which `atoll` and the test kit control the stack. The regions start with
 * their first schema.
 */
export async function serveMemoryStack({ descriptor, delays }: MemoryPlan, host: MemoryHost): Promise<void> {
  const { regions } = descriptor;
  const links = await Promise.all([
    ...pairsOf(descriptor).map(([from, to]) =>
      startMemoryLink({ from, to, delay: delayBetween(delays, from, to) }),
    ),
    ...regions.map(({ region, ports }) =>
      startClientLink(region, { port: ports.clients, target: { host: '127.0.0.1', port: ports.http } }),
    ),
  ]);
  const link = (from: string, to: string): RegionLink => findLink(links, from, to);
  const stack: RunningStack = { descriptor, regions, link };
  const writes = new WriteWatcher();
  const memory = new MemoryProcesses({ stack, link, host, writes }, await emptyDeployment(stack, link, host));
  const controls: MemoryControls = {
    kill: (region) => memory.kill(region),
    pause: () => Promise.reject(needsServers('pause')),
    start: (region) => memory.start(region),
    reset: () => memory.reset(),
    restartWith: (schemaPath) => memory.restartWith(schemaPath),
    findUnreadable: (schemaPath) => memory.findUnreadable(schemaPath),
    age: (hours) => memory.age(hours),
    published: async (region, type) => memory.published(region, type),
    watchWrites: async (toLose, later) => writes.start(toLose, later),
    stopWatching: async () => writes.stop(),
  };
  await Promise.all([serveControls(stack), serveRegionControls(stack, controls)]);
}

type FindLink = (from: string, to: string) => RegionLink;

async function emptyDeployment(
  stack: RunningStack,
  link: FindLink,
  { tokens, deployment }: MemoryHost,
): Promise<Deployment> {
  const names = stack.regions.map(({ region }) => region);
  const keys = createRegionKeys(names);
  const addressesOf = (regions: readonly string[]): string =>
    regions.map((name) => `${name}=memory:1`).join(';');
  const regions = await Promise.all(
    stack.regions.map(async ({ region, ports }) => {
      const settings = await readSettings({
        ATOLL_REGION: region,
        ATOLL_HTTP: `127.0.0.1:${ports.http}`,
        ATOLL_GRPC: `127.0.0.1:${ports.grpc}`,
        ATOLL_ADVERTISE_HTTP: 'none',
        ATOLL_TOKENS: tokens,
        ATOLL_DEPLOYMENT: deployment,
        ...keyEnvironment(region, keys),
        ATOLL_TRUST_NETWORK: 'true',
        // These are required. Only the names of the regions in them are used.
        ATOLL_CONFIG: 'memory',
        ATOLL_POSTGRES_URL: 'postgres://memory/atoll',
        ATOLL_KAFKA: addressesOf(names),
        ATOLL_PEERS: addressesOf(names.filter((name) => name !== region)),
      });
      const { shards } = settings;
      const database = new MemoryDatabase({ region, actor: newActor(region), shards, nowMillis: Date.now });
      return [region, { settings, database }] as const;
    }),
  );
  const links: Links = {
    delivery: (from, to, bytes = 0) => ({
      kind: 'arrives',
      afterMillis: from === to ? 0 : link(from, to).travelMillis(bytes),
    }),
    isHolding: (from, to) => from !== to && link(from, to).isCut(),
  };
  const shards = regions[0]?.[1].settings.shards ?? 0;
  return {
    regions: new Map(regions),
    clusters: new MemoryClusters({
      regions: names,
      shards,
      clock: systemClock,
      links,
      dropsConsumed: true,
      publishedRecordsMax,
    }),
    network: new MemoryNetwork({ regions: names, clock: systemClock, links }),
  };
}

interface MemoryProcessesParts {
  readonly stack: RunningStack;
  readonly link: FindLink;
  readonly host: MemoryHost;
  readonly writes: WriteWatcher;
}

/** Starts and kills the regions, one change after another. `MemoryControls` describes the operations. */
class MemoryProcesses {
  private readonly names: readonly string[];
  private readonly processes = new Map<string, MemoryProcess>();
  /** They stay stopped when the schema changes. */
  private readonly killed = new Set<string>();
  private types: EntityTypes = new Map();
  private lastChange: Promise<unknown> = Promise.resolve();

  /** @param deployment is not among the parts, so that a reset frees its data */
  constructor(
    private readonly parts: MemoryProcessesParts,
    private deployment: Deployment,
  ) {
    this.names = parts.stack.regions.map(({ region }) => region);
  }

  kill(region: string): Promise<void> {
    return this.change(async () => {
      this.killed.add(region);
      await this.stopProcesses([region]);
      return [];
    });
  }

  start(region: string): Promise<void> {
    return this.change(async () => {
      this.killed.delete(region);
      return [region];
    });
  }

  reset(): Promise<void> {
    const { stack, link, host } = this.parts;
    return this.change(async () => {
      await this.stopProcesses(this.names);
      this.deployment = await emptyDeployment(stack, link, host);
      this.killed.clear();
      return this.names;
    });
  }

  restartWith(schemaPath: string): Promise<void> {
    return this.change(async () => {
      const { entityTypes } = await loadSchema(schemaPath);
      await this.stopProcesses(this.names);
      this.types = entityTypes;
      return this.names.filter((region) => !this.killed.has(region));
    });
  }

  async findUnreadable(schemaPath: string): Promise<readonly string[]> {
    const { entityTypes } = await loadSchema(schemaPath);
    return [...this.deployment.regions.values()].flatMap(({ database }) =>
      database.findUnreadable(entityTypes),
    );
  }

  async age(hours: number): Promise<void> {
    const { stack, link } = this.parts;
    const regions = [...this.deployment.regions].flatMap(([region, { database }]) => {
      const expiry = this.processes.get(region)?.expiry;
      return expiry ? [{ database, expiry }] : [];
    });
    if (
      regions.length < this.names.length ||
      pairsOf(stack.descriptor).some(([from, to]) => link(from, to).isCut())
    )
      throw new DevStackError(
        'bad_option',
        'writes do not age while a region is away: heal and start all regions first',
      );
    await ageRegions(regions, hours);
  }

  published(region: string, type: string): readonly unknown[] {
    const records = this.deployment.clusters.cluster(region).published.get(type) ?? [];
    if (records.length === publishedRecordsMax)
      throw needsServers(`reading ${publishedRecordsMax} or more published records`);
    return records;
  }

  /**
   * Runs `prepare` after all earlier changes, starts the regions that it returns, and waits until they are
   * ready or need a join.
   *
   * @throws DevStackError `start_failed`
   */
  private async change(prepare: () => Promise<readonly string[]>): Promise<void> {
    const changed = this.lastChange.then(async () => {
      const regions = await prepare();
      await settleAll(regions.map((region) => this.startProcess(region)));
      return regions;
    });
    this.lastChange = changed.catch(() => undefined);
    const deadline = performance.now() + readyMillisMax;
    for (const region of await changed) {
      while (!this.killed.has(region) && (await this.processes.get(region)?.isReady()) !== true) {
        if (this.deployment.regions.get(region)?.database.loss !== undefined) break;
        if (performance.now() > deadline)
          throw new DevStackError(
            'start_failed',
            `region ${region} was not ready after ${readyMillisMax / 1000} s`,
          );
        await pause(readyPollMillis);
      }
    }
  }

  private async startProcess(region: string): Promise<void> {
    if (this.processes.has(region)) return;
    const { writes } = this.parts;
    const { version, logOf } = this.parts.host;
    const {
      types,
      deployment: { regions, clusters, network },
    } = this;
    const own = regions.get(region);
    assert(own !== undefined, `there is no region ${region}`);
    const log = logOf(region);
    try {
      const unreadable = own.database.findUnreadable(types);
      if (unreadable.length > 0)
        throw new Error(
          `the schema cannot read events that this region stores:\n  ${unreadable.join('\n  ')}`,
        );
      const host = { log, version, restart: () => this.startAgain(region, log) };
      this.processes.set(
        region,
        await startMemoryProcess({ ...own, types, host, clusters, network, writes }),
      );
    } catch (cause) {
      throw new DevStackError('start_failed', `region ${region} did not start: ${messageOf(cause)}`, {
        cause,
      });
    }
    await this.parts.link(fromClients, region).listen(true);
  }

  /** The engine has asked for a new process, for example after `atoll region join`. */
  private startAgain(region: string, log: Log): void {
    const asking = this.processes.get(region);
    this.change(async () => {
      if (this.killed.has(region) || (asking !== undefined && this.processes.get(region) !== asking))
        return [];
      await this.stopProcesses([region]);
      return [region];
    }).catch((error: unknown) => log('error', 'the region did not start again', { error }));
  }

  private async stopProcesses(regions: readonly string[]): Promise<void> {
    await Promise.all(
      regions.map(async (region) => {
        const running = this.processes.get(region);
        this.processes.delete(region);
        await Promise.all([running?.kill(), this.parts.link(fromClients, region).listen(false)]);
      }),
    );
  }
}
