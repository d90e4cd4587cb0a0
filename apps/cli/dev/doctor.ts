import { statfs } from 'node:fs/promises';
import { freemem, tmpdir } from 'node:os';
import { dirname } from 'node:path';
import { createRegionClient } from '@atoll/client/admin';
import { serversNeedWsl } from '@atoll/devstack/programs/stack-programs.js';
import { controlNames, controlPort, isFree, planPorts } from '@atoll/devstack/ports.js';
import { homeDirectory } from '@atoll/devstack/programs/cache-directory.js';
import { findCondaTool } from '@atoll/devstack/programs/conda-forge.js';
import { findProgram } from '@atoll/devstack/programs/find-programs.js';
import { programs } from '@atoll/devstack/programs/programs.js';
import { resolveStackOptions } from '@atoll/devstack/stack-options.js';
import { findStack } from '@atoll/devstack/control.js';
import { readNames } from '../commands/invocation.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { findSchema, loadSchema, namesOf } from './schema.js';

export interface DoctorFlags {
  readonly portBase: number;
  readonly regions: string;
  readonly config?: string;
}

interface Check {
  readonly name: string;
  /** `warning`: `atoll dev` may still work. */
  readonly result: 'ok' | 'warning' | 'failed';
  readonly found: string;
}

const gibibyte = 1024 ** 3;
/** Three brokers, three databases and three region processes use about 1.7 GiB. */
const memoryBytesMin = 2 * gibibyte;
const diskBytesMin = 3 * gibibyte;

/** Checks everything that `atoll dev` needs from this machine. */
export async function runDoctor(
  flags: DoctorFlags,
  output: Output,
  defaultSchema: string | undefined,
): Promise<number> {
  // Arguments that `dev` rejects are rejected here too.
  const { regions, portBase } = resolveStackOptions({
    regions: readNames(flags.regions),
    portBase: flags.portBase,
  });
  const stack = await checkStack(portBase);
  const checks = [
    checkNode(),
    ...(await checkPrograms()),
    checkMemory(),
    await checkDisk('temporary files', tmpdir()),
    await checkDisk('home', homeDirectory()),
    // A running stack uses the ports itself.
    ...(stack.result === 'ok' ? [] : [await checkPorts(regions, portBase)]),
    stack,
    await checkSchema(findSchema(flags.config) ?? defaultSchema),
  ];
  const healthy = checks.every(({ result }) => result !== 'failed');
  output.answer({ healthy, checks }, () =>
    output.table({
      columns: ['check', 'result', 'found'],
      rows: checks.map(({ name, result, found }) => [name, result, found]),
    }),
  );
  return healthy ? exitCodes.ok : exitCodes.failedCheck;
}

function checkNode(): Check {
  const { version } = process;
  return { name: 'Node', result: 'ok', found: `${version} in ${process.execPath}` };
}

/** Checks Java, Maven and Postgres, which only `--servers` needs. */
async function checkPrograms(): Promise<readonly Check[]> {
  if (process.platform === 'win32') return [{ name: 'servers', result: 'warning', found: serversNeedWsl }];
  const tool = findCondaTool();
  return Promise.all(
    (['java', 'maven', 'postgres'] as const).map(async (name): Promise<Check> => {
      const { title, oldest } = programs[name];
      const program = await findProgram(name);
      if ('path' in program) {
        return { name: title, result: 'ok', found: `${program.version} in ${dirname(program.path)}`.trim() };
      }
      const found = `${program.reason}${oldest === undefined ? '' : `; needs ${oldest} or newer`}`;
      const remedy = tool === undefined ? 'only --servers needs it' : `--servers installs it with ${tool}`;
      return { name: title, result: 'warning', found: `${found}; ${remedy}` };
    }),
  );
}

function checkMemory(): Check {
  const free = freemem();
  const result = free >= memoryBytesMin ? 'ok' : 'warning';
  return {
    name: 'memory',
    result,
    found: `${gibibytes(free)} GiB free; three regions with servers use about 1.7 GiB`,
  };
}

async function checkDisk(name: string, directory: string): Promise<Check> {
  const disk = await statfs(directory).catch((error: Error) => error);
  if (disk instanceof Error) return { name: `disk, ${name}`, result: 'warning', found: disk.message };
  const free = disk.bavail * disk.bsize;
  const result = free >= diskBytesMin ? 'ok' : 'warning';
  return { name: `disk, ${name}`, result, found: `${gibibytes(free)} GiB free in ${directory}` };
}

function gibibytes(bytes: number): string {
  return (bytes / gibibyte).toFixed(1);
}

async function checkPorts(regions: readonly string[], portBase: number): Promise<Check> {
  if (portBase === 0) return { name: 'ports', result: 'ok', found: 'a free range is chosen at the start' };
  const plan = planPorts(regions, portBase);
  const ports = [
    plan.console,
    ...controlNames.map((name) => controlPort(portBase, name)),
    ...Object.values(plan.regions).flatMap(
      ({ http, grpc, postgres, kafka, kafkaController, kafkaFromPeer }) => [
        ...[http, grpc, postgres, kafka, kafkaController],
        ...Object.values(kafkaFromPeer),
      ],
    ),
    ...plan.links.flatMap(({ kafka, grpc }) => [kafka, grpc]),
  ];
  const free = await Promise.all(ports.map(isFree));
  const busy = ports.filter((_, index) => free[index] === false);
  if (busy.length === 0)
    return { name: 'ports', result: 'ok', found: `all ${ports.length} ports from ${portBase} are free` };
  return {
    name: 'ports',
    result: 'failed',
    found: `already in use: ${busy.join(', ')}; choose another --port-base`,
  };
}

async function checkStack(portBase: number): Promise<Check> {
  const name = 'development stack';
  try {
    const clients = (await findStack(portBase)).regions.map(({ region, ports }) =>
      createRegionClient({ region, url: `http://127.0.0.1:${ports.http}` }),
    );
    const ready = await Promise.all(clients.map((client) => client.isReady()));
    const states = clients.map(
      ({ region }, index) => `${region} is ${ready[index] === true ? 'ready' : 'not ready'}`,
    );
    return { name, result: ready.every(Boolean) ? 'ok' : 'failed', found: states.join(', ') };
  } catch {
    return { name, result: 'warning', found: `not running with port base ${portBase}` };
  }
}

async function checkSchema(path: string | undefined): Promise<Check> {
  const name = 'entity types';
  if (path === undefined) {
    return { name, result: 'warning', found: `no atoll.config.ts in ${process.cwd()}, and no --config` };
  }
  try {
    return { name, result: 'ok', found: namesOf(await loadSchema(path)) };
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error;
    return { name, result: 'failed', found: error.message };
  }
}
