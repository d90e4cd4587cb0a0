import { once } from 'node:events';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import type { RegionAddress, RunningRegions } from '@atoll/devstack/regions/running-regions.js';
import { raiseSignal } from '@atoll/devstack/system/signals.js';
import { portBaseDefault } from '../commands/running-stack.js';
import { serveConsole } from '../console/console-server.js';
import { CommittedSnapshot } from '../schema/committed-snapshot.js';
import { exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { DevSnapshot } from './dev-snapshot.js';
import { findSchema, loadSchema, requireSchema, type Schema } from './schema.js';
import { SourceFiles } from './source-files.js';
import {
  checkStackFlags,
  startDevStack,
  type StartedStack,
  type ServerAddresses,
  type StackFlags,
} from './start-dev-stack.js';
import { suggestChange } from './suggestions.js';
import { StackLinks } from './visitor-links.js';
import { watchSchema } from './watch-schema.js';

/** The flags of `addDevOptions`. */
export interface DevFlags extends StackFlags {
  readonly config?: string;
  readonly watch: boolean;
  readonly untilStdinEnds?: boolean;
  readonly once?: boolean;
}

/** Regions that run on this machine, each with a client for its first process, or for its admin address. */
export interface DevRegions extends RunningRegions {
  readonly clients: readonly RegionClient[];
}

export interface DevContext {
  readonly output: Output;
  /** Path of the schema that is used without `--config`. */
  readonly defaultSchema?: string | undefined;
  /**
   * Starts servers if this machine has them or can install them, unless `--servers` or `--no-servers`
   * decides.
   */
  readonly prefersServers?: boolean;
  /** Runs when all regions are ready. Returns whether it succeeded. */
  readonly onReady?: (regions: DevRegions, startSeconds: number) => Promise<boolean>;
  /**
   * Asks for Enter before `onReady`, if there is a terminal and the CLI goes on afterwards. The text says
   * what will happen.
   */
  readonly askBefore?: string | undefined;
  /**
   * Commands that show something in the data, without the CLI's name. Default: a change of a declared type,
   * and its read.
   */
  readonly examples?: readonly string[] | undefined;
  /** See `ServerRegionsOptions`. The hint is printed last, after the name of the supervised process. */
  readonly supervisor?: { readonly program: string; readonly hint: string };
}

/**
 * Starts regions on this machine, prints their addresses, and runs until Ctrl-C or, with `--once`, until
 * `onReady` has finished.
 */
export async function runDev(flags: DevFlags, context: DevContext): Promise<number> {
  const { output, onReady } = context;
  // Wrong arguments are reported before anything is started.
  const stackFlags = checkStackFlags(flags, context);
  const config = flags.config ?? (findSchema(undefined) ? undefined : context.defaultSchema);
  const path = requireSchema(config);
  const files = new SourceFiles();
  const forDebugger = flags.inspect !== undefined;
  let loading: Promise<Schema> | undefined;
  const load = (): Promise<Schema> => (loading ??= loadSchema(path, { files, forDebugger }));

  if (flags.untilStdinEnds === true) stopWhenInputEnds();
  // With free ports, the command is known only after the start.
  const orCommand = flags.portBase === 0 ? '' : `, or run \`${stopCommand(flags.portBase)}\``;
  output.hint(`Process ${process.pid}. To stop everything, press Ctrl-C${orCommand}.`);
  const committed = new CommittedSnapshot(path, config);
  const { persist } = stackFlags;
  const terminal = process.stdin.isTTY ? process.stdin : undefined;
  const snapshotOfData = (regions: readonly RegionClient[]): DevSnapshot =>
    new DevSnapshot({ persist, committed, regions, terminal, output });
  // Nothing runs yet, so Ctrl-C ends the process.
  if (persist !== undefined)
    await snapshotOfData([]).checkRetention((await load()).types, new AbortController().signal);
  const startedAt = performance.now();
  const print = (step: string, millis: number): void => output.say(stepLine(startedAt, step, millis));
  const supervisor = context.supervisor?.program;
  const dev = await startDevStack(stackFlags, { schema: load, supervisor, output, onStep: print });
  const { running } = dev;
  const schema = await load();
  const regions: DevRegions = { ...running, clients: connect(running) };
  try {
    const snapshot = snapshotOfData(regions.clients);
    // After the start, because only the regions know which types have events.
    snapshot.keep(await snapshot.check(schema.types, running.stopping));
    const startSeconds = (performance.now() - startedAt) / 1000;
    const links = new StackLinks(running.stack);
    const consoleServer = await serveConsole({
      port: running.stack.descriptor.portBase,
      regions: regions.clients,
      links,
      cliName: output.cliName,
      // Even the default is named: ATOLL_ENDPOINTS would otherwise send a command to deployed regions.
      commandOptions: `--port-base ${running.stack.descriptor.portBase}`,
      processes: running.processes.map(({ region, name, httpUrl, grpcAddress }) => {
        const servers = dev.serverAddressesOf(region);
        if (servers === undefined) return { name, httpUrl, grpcAddress };
        // Without user and password: every user of this machine can open the console.
        const { host, pathname } = new URL(servers.postgresUrl);
        return { name, httpUrl, grpcAddress, postgres: `${host}${pathname}`, kafka: servers.kafkaBrokers };
      }),
    });
    print('all regions are ready', 0);
    const addresses = addressesOf(dev, consoleServer.url, flags);
    const show = (): void => showAddresses(addresses, output);
    if (onReady === undefined) output.answer(addresses, show);
    else show();
    if (flags.watch && flags.once !== true) {
      void watchSchema({
        path,
        forDebugger,
        first: { schema, files },
        dev,
        snapshot,
        committedPath: committed.path,
        output,
        onRestarted: consoleServer.typesChanged,
      });
    }
    const runOnReady = async (): Promise<boolean | undefined> => {
      if (onReady === undefined) return undefined;
      if (context.askBefore !== undefined && flags.once !== true)
        await askForEnter(context.askBefore, output);
      const release = await links.reserve('The tour runs in the terminal, and cuts the links itself.');
      const passed = await onReady(regions, startSeconds).catch((error: unknown) => {
        if (flags.once === true || regions.stopping.aborted) throw error;
        // A breakpoint or a changed schema interrupts the tour. The regions continue.
        output.warn(`\nThe tour ended early: ${String(error)}`);
        return false;
      });
      await release();
      return passed;
    };
    const passed = await Promise.race([runOnReady(), dev.failed]);
    if (passed instanceof Error) throw passed;
    if (flags.once !== true) {
      const names = running.stack.regions.map(({ region }) => region);
      showSuggestions(regions, context, context.examples ?? (await suggestChange(schema.types, names)));
      if (context.supervisor) output.say(`${running.processes[0]?.name} ${context.supervisor.hint}`);
      // A signal stops the stack and ends this process.
      throw await dev.failed;
    }
    if (addresses.inMemory) output.say('The regions ran in memory, without Postgres and Kafka.');
    await consoleServer.close();
    return passed === false ? exitCodes.failedCheck : exitCodes.ok;
  } finally {
    for (const client of regions.clients) client.close();
    await running.stop();
  }
}

function connect({ stack }: RunningRegions): readonly RegionClient[] {
  return stack.regions.map(({ region, ports }) =>
    createRegionClient({ region, url: `http://127.0.0.1:${ports.http}` }),
  );
}

function stepLine(startedAt: number, step: string, millis: number): string {
  const at = ((performance.now() - startedAt) / 1000).toFixed(1).padStart(6);
  return millis === 0 ? `${at} s  ${step}` : `${at} s  ${step} (${(millis / 1000).toFixed(1)} s)`;
}

/**
 * Stops like Ctrl-C when the input ends, also while the regions start. Input ends when the process that holds
 * the other end of the pipe has died.
 */
function stopWhenInputEnds(): void {
  process.stdin.once('close', () => raiseSignal('SIGTERM')).resume();
}

/** Returns at once without a terminal. */
async function askForEnter(what: string, output: Output): Promise<void> {
  if (!process.stdin.isTTY) return;
  output.say(`\n${what}`);
  await once(process.stdin, 'data');
  process.stdin.pause();
}

interface Addresses {
  readonly portBase: number;
  readonly inMemory: boolean;
  /** One entry per process. */
  readonly regions: readonly (RegionAddress & Partial<ServerAddresses>)[];
  /** The two base URLs of each region, with `--load-balancer`. */
  readonly loadBalancers: readonly {
    readonly region: string;
    readonly clientUrl: string;
    readonly adminUrl: string;
  }[];
  readonly console: string;
  readonly logDirectory: string;
}

function addressesOf(
  { running, serverAddressesOf }: StartedStack,
  console: string,
  flags: DevFlags,
): Addresses {
  const { stack, processes } = running;
  const { portBase, logDirectory, hasServers } = stack.descriptor;
  const regions = processes.map(({ region, name, httpUrl, grpcAddress, inspector }) => ({
    region,
    name,
    httpUrl,
    grpcAddress,
    inspector,
    ...serverAddressesOf(region),
  }));
  const loadBalancers = (flags.loadBalancer === true ? stack.regions : []).map(({ region, ports }) => ({
    region,
    clientUrl: `http://127.0.0.1:${ports.readyHttp}`,
    adminUrl: `http://127.0.0.1:${ports.http}`,
  }));
  return { portBase, inMemory: !hasServers, regions, loadBalancers, console, logDirectory };
}

function showAddresses(addresses: Addresses, output: Output): void {
  const { inMemory, regions, loadBalancers, console, logDirectory } = addresses;
  output.say();
  output.table({
    columns: ['region', 'HTTP', 'gRPC', ...(inMemory ? [] : ['Postgres', 'Kafka'])],
    rows: regions.map(({ name, httpUrl, grpcAddress, postgresUrl, kafkaBrokers }) =>
      [name, httpUrl, grpcAddress, postgresUrl, kafkaBrokers].filter((cell) => cell !== undefined),
    ),
  });
  if (inMemory)
    output.say(
      '\nThe data is in memory, and is lost when the regions stop. --servers starts Postgres and Kafka.',
    );
  if (loadBalancers.length > 0) {
    output.say();
    output.table({
      columns: ['load balancer', 'client address', 'admin address'],
      rows: loadBalancers.map(({ region, clientUrl, adminUrl }) => [region, clientUrl, adminUrl]),
    });
  }
  output.say(`\nconsole  ${console}  look at the data, and cut the links between the regions`);
  output.say(`API      ${regions[0]?.httpUrl ?? ''}/docs`);
  output.say(`logs     ${logDirectory}`);
  for (const { name, inspector } of regions) {
    if (inspector !== undefined) output.say(`debug    ${inspector}  attach a Node debugger to ${name}`);
  }
}

function showSuggestions({ stack }: DevRegions, { output }: DevContext, examples: readonly string[]): void {
  const { portBase } = stack.descriptor;
  const options = portBaseOption(portBase);
  const first = stack.regions[0]?.region ?? '';
  const faults = [`link cut ${first}`, 'link heal', `region kill ${first}`, `region start ${first}`];
  output.say('\nTry in another terminal:');
  for (const command of ['status', 'watch', ...examples, ...faults]) {
    output.hint(`  atoll ${command}${options}`);
  }
  output.hint(`\nEverything runs until Ctrl-C, or \`${stopCommand(portBase)}\`.`);
}

function stopCommand(portBase: number): string {
  return `atoll dev stop${portBaseOption(portBase)}`;
}

function portBaseOption(portBase: number): string {
  return portBase === portBaseDefault ? '' : ` --port-base ${portBase}`;
}
