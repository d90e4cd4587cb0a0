import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { findStack, serversOf } from '@atoll/devstack/control.js';
import { loadDelayMatrix } from '@atoll/devstack/delay-matrix.js';
import { databaseFaultsBy, type StackRegion } from '@atoll/devstack/dev-stack.js';
import { stackFaults } from '@atoll/devstack/stack-faults.js';
import type { Standbys } from '@atoll/devstack/stack-options.js';
import { attachMemoryRegions, attachRegions } from '@atoll/devstack/regions/region-controls.js';
import { atollCli } from './programs.js';
import { readPublicTopic } from './read-public-topic.js';
import { RecentLines, StartFailed, type StartedRegions } from './regions.js';

export interface LocalSettings {
  /** Absolute path of the schema. Absent: the CLI looks for it. */
  readonly config: string | undefined;
  readonly servers: boolean;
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
  const cli = startCli(settings);
  const exited = once(cli, 'exit');
  const lines = new RecentLines();
  createInterface({ input: cli.stderr }).on('line', (line) => {
    settings.onProgress(line);
    lines.add(line);
  });
  const stack = findStack(await readPortBase(cli, lines));
  let isStopping = false;
  // The test itself sees only that the regions do not respond.
  cli.once('close', () => {
    if (!isStopping) process.stderr.write(`the regions of the test have ended:\n${lines}\n`);
  });
  // Until `stop`, the CLI does not keep this process running.
  cli.unref();
  for (const stream of [cli.stdin, cli.stderr] as unknown as Socket[]) stream.unref();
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
      ? (region, type) => readPublicTopic(brokers[region] ?? [], type)
      : attachMemoryRegions(stack).published,
    controls: {
      ...faults,
      ...databaseFaultsBy(async (fault, region) => serversOf(stack, fault)[fault](region)),
      async stop() {
        isStopping = true;
        cli.ref();
        cli.stdin.end();
        await exited;
      },
    },
  };
}

/** A record whose values are made when they are read. So only a test that reads one gets its error. */
function lazyRecord<T>(keys: readonly string[], valueOf: (key: string) => T): Readonly<Record<string, T>> {
  const properties = keys.map((key) => [key, { enumerable: true, get: () => valueOf(key) }] as const);
  return Object.defineProperties({}, Object.fromEntries(properties));
}

type CliProcess = ChildProcessByStdio<Writable, Readable, Readable>;

function startCli(settings: LocalSettings): CliProcess {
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
  return spawn(file, args, { env: { ...env, ATOLL_DEV_TOKENS: tokens }, stdio: ['pipe', 'pipe', 'pipe'] });
}

/** The CLI prints one document: the addresses when all regions are ready, or the error before it exits. */
async function readPortBase(cli: CliProcess, lines: RecentLines): Promise<number> {
  let text = '';
  for await (const chunk of cli.stdout.setEncoding('utf8')) {
    text += chunk as string;
    if (text.endsWith('\n}\n')) break;
  }
  const { portBase, error } = (text === '' ? {} : parseJson(text)) as {
    readonly portBase?: number;
    readonly error?: { readonly message: string };
  };
  if (portBase !== undefined) return portBase;
  throw new StartFailed(error?.message ?? String(lines));
}
