import { serversOf } from '@atoll/devstack/control.js';
import { loadDelayMatrix } from '@atoll/devstack/delay-matrix.js';
import { databaseFaultsBy, type StackRegion } from '@atoll/devstack/dev-stack.js';
import { stackFaults } from '@atoll/devstack/stack-faults.js';
import type { Standbys } from '@atoll/devstack/stack-options.js';
import { attachMemoryRegions, attachRegions } from '@atoll/devstack/regions/region-controls.js';
import { atollCli, type Program } from './programs.js';
import { readPublicTopic } from './read-public-topic.js';
import type { StartedRegions } from './regions.js';
import { spawnStack } from './spawn-stack.js';

export interface LocalSettings {
  /** Absolute path of the schema. Absent: the CLI looks for it. */
  readonly config: string | undefined;
  readonly deployment?: string;
  readonly servers: boolean;
  /**
   * The result of `externalEnvironment`, if the regions share servers. Without it, `servers` gives them their
   * own.
   */
  readonly sharedServers?: Readonly<Record<string, string>> | undefined;
  readonly regions: readonly string[];
  /** The value of `ATOLL_TOKENS`. Empty if the regions require no token. */
  readonly tokens: string;
  readonly latency: string;
  readonly standbys: Standbys;
  readonly processes: number;
  readonly loadBalancer: boolean;
  /** Called with each line of text that `atoll dev` prints. */
  readonly onProgress: (line: string) => void;
}

/**
 * Starts regions on this machine, in memory or with servers, with `atoll dev`.
 *
 * The CLI runs in a process of its own. It stops everything when this process ends, even by SIGKILL.
 *
 * @throws StartFailed
 */
export async function startLocalRegions(settings: LocalSettings): Promise<StartedRegions> {
  const { stack, stop } = await spawnStack(devCommand(settings), settings.onProgress);
  const delays = loadDelayMatrix(settings.latency);
  const urlsAt = (port: 'http' | 'readyHttp' | 'clients'): Readonly<Record<string, string>> =>
    Object.fromEntries(stack.regions.map(({ region, ports }) => [region, `http://127.0.0.1:${ports[port]}`]));
  const ofServers = <T>(subject: string, read: (region: StackRegion) => T): Readonly<Record<string, T>> =>
    lazyRecord(settings.regions, (region) => read(serversOf(stack, subject).region(region)));
  const brokers = ofServers('`brokers`', ({ kafkaBrokers }) => [...kafkaBrokers]);
  const regions = attachRegions(stack);
  const faults = stackFaults(stack, regions, () => delays);
  return {
    urls: urlsAt(settings.loadBalancer ? 'readyHttp' : 'http'),
    adminUrls: urlsAt('http'),
    clientUrls: urlsAt('clients'),
    brokers,
    postgresUrls: ofServers('`postgresUrls`', ({ postgresUrl }) => postgresUrl),
    async reset() {
      await faults.heal();
      await regions.reset();
    },
    readTopic: stack.descriptor.hasServers
      ? (region, type) => readPublicTopic(brokers[region] ?? [], type, settings.deployment)
      : attachMemoryRegions(stack).published,
    writes: stack.descriptor.hasServers ? undefined : attachMemoryRegions(stack),
    age: stack.descriptor.hasServers ? undefined : attachMemoryRegions(stack).age,
    controls: {
      ...faults,
      ...databaseFaultsBy(async (fault, region) => serversOf(stack, fault)[fault](region)),
      async cloneDatabase(region, source) {
        const servers = serversOf(stack, 'cloneDatabase');
        await regions.kill(region);
        await servers.cloneDatabase(region, source);
      },
      stop,
    },
  };
}

/** A record whose values are made when they are read. So only a test that reads one gets its error. */
function lazyRecord<T>(keys: readonly string[], valueOf: (key: string) => T): Readonly<Record<string, T>> {
  const properties = keys.map((key) => [key, { enumerable: true, get: () => valueOf(key) }] as const);
  return Object.defineProperties({}, Object.fromEntries(properties));
}

function devCommand(settings: LocalSettings): Program {
  const { config, servers, regions, tokens, latency, standbys, processes, loadBalancer } = settings;
  const { file, args, env } = atollCli([
    ...['--output', 'json', 'dev', '--until-stdin-ends', '--no-watch', '--port-base', '0'],
    ...[
      '--regions',
      regions.join(),
      '--latency',
      latency,
      '--standbys',
      standbys,
      '--processes',
      String(processes),
    ],
    ...(config === undefined ? [] : ['--config', config]),
    ...(servers ? ['--servers'] : []),
    ...(loadBalancer ? ['--load-balancer'] : []),
  ]);
  const own = { ATOLL_DEV_TOKENS: tokens, ATOLL_DEV_DEPLOYMENT: settings.deployment };
  return { file, args, env: { ...env, ...own, ...settings.sharedServers } };
}
