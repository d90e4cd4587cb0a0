import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { call, serveCalls, type Call } from './control-calls.js';
import type { LinkControls, LinkStatus } from './faults/region-link.js';
import {
  databaseFaults,
  databaseFaultsBy,
  findRegion,
  regionsOf,
  type DatabaseFaults,
  type DevStack,
  type RunningStack,
  type StackAddresses,
  type StackDescriptor,
} from './dev-stack.js';
import { DevStackError, needsServers } from './errors.js';
import { controlPort, isFree } from './ports.js';
import { hasProcess } from './programs/has-process.js';
import { listStackDirectories } from './stack-directories.js';

/** The file in a stack's directory from which other processes learn its addresses. */
const descriptorFile = 'stack.json';

type Method = 'kill' | 'start' | 'pid' | 'grpcTarget' | 'link' | 'cloneDatabase' | keyof DatabaseFaults;

const linkMethods = new Set(['setDelay', 'setBandwidth', 'cut', 'heal', 'reset', 'status']);

async function execute(stack: RunningStack, { method, args }: Call): Promise<unknown> {
  if (method === 'link') {
    const [from, to, name, ...rest] = args as [string, string, keyof LinkControls, ...unknown[]];
    if (!linkMethods.has(name)) throw new DevStackError('not_found', `a link has no operation "${name}"`);
    const control = stack.link(from, to)[name] as (...given: unknown[]) => Promise<unknown>;
    return control(...rest);
  }
  const controls: readonly string[] = [
    'kill',
    'start',
    'pid',
    'grpcTarget',
    'cloneDatabase',
    ...databaseFaults,
  ];
  const control = controls.includes(method)
    ? ((stack as Partial<DevStack>)[method as keyof DevStack] as (
        ...given: readonly unknown[]
      ) => Promise<unknown>)
    : undefined;
  if (control === undefined) throw new DevStackError('not_found', `a stack has no operation "${method}"`);
  return control(...args);
}

/** Lets other processes of this user control the stack. Returns a function that ends this. */
export function serveControls(stack: RunningStack): Promise<() => Promise<void>> {
  return serveCalls(stack.descriptor, 'stack', (call) => execute(stack, call));
}

/** Lets `findStack` find the stack. The directory is that of its `Reservation`. */
export function writeDescriptor(directory: string, descriptor: StackAddresses): void {
  const path = join(directory, descriptorFile);
  writeFileSync(path, JSON.stringify(descriptor), { mode: 0o600 });
}

function callsTo(descriptor: StackAddresses) {
  const request = (method: Method, ...args: unknown[]) => call(descriptor, 'stack', { method, args });
  const run = async (method: Method, ...args: unknown[]): Promise<void> => {
    await request(method, ...args);
  };
  return { request, run };
}

/** The links of a stack that runs in another process. */
export function attachLinks(descriptor: StackAddresses): RunningStack {
  const { request, run } = callsTo(descriptor);
  return {
    descriptor,
    regions: descriptor.regions,
    link: (from, to) => ({
      from,
      to,
      setDelay: (delay) => run('link', from, to, 'setDelay', delay),
      // JSON would turn `undefined` into null.
      setBandwidth: (...limit) =>
        run('link', from, to, 'setBandwidth', ...limit.filter((one) => one !== undefined)),
      cut: (direction = 'both', options = {}) => run('link', from, to, 'cut', direction, options),
      heal: () => run('link', from, to, 'heal'),
      reset: () => run('link', from, to, 'reset'),
      status: async () => (await request('link', from, to, 'status')) as LinkStatus,
    }),
  };
}

/** A stack with servers that another process started. It can do everything but stop. */
export function attachStack(descriptor: StackDescriptor): DevStack {
  const regions = regionsOf(descriptor);
  const { request, run } = callsTo(descriptor);
  return {
    ...attachLinks(descriptor),
    descriptor,
    regions,
    region: (name) => findRegion(regions, name, descriptor),
    kill: (region, part) => run('kill', region, part),
    start: (region, part) => run('start', region, part),
    ...databaseFaultsBy((fault, region) => run(fault, region)),
    cloneDatabase: (region, source) => run('cloneDatabase', region, source),
    pid: async (region, part) => (await request('pid', region, part)) as number | undefined,
    grpcTarget: (region, port) => run('grpcTarget', region, port),
  };
}

/**
 * The same stack, with its servers.
 *
 * @param subject what needs them, for the error message
 * @throws DevStackError `needs_servers` if its regions run in memory
 */
export function serversOf({ descriptor }: RunningStack, subject = 'this operation'): DevStack {
  if (!descriptor.hasServers) throw needsServers(subject);
  return attachStack(descriptor as StackDescriptor);
}

/**
 * The running stack of this user with this port base.
 *
 * @throws DevStackError `not_found` if there is none
 */
export async function findStack(portBase: number): Promise<RunningStack> {
  for (const { path } of listStackDirectories().filter((directory) => directory.portBase === portBase)) {
    try {
      const descriptor = parseJson(readFileSync(join(path, descriptorFile), 'utf8')) as StackAddresses;
      // A killed stack leaves its directory. Another process can then have its pid, or its port.
      if (hasProcess(descriptor.pid) && !(await isFree(controlPort(portBase, 'owner'))))
        return attachLinks(descriptor);
    } catch {
      // It is starting or stopping.
    }
  }
  throw new DevStackError('not_found', `no development stack is running with port base ${portBase}`);
}

/** An ended process can keep its pid: in a container, often nothing collects its exit code. */
const exitMillisMax = 2_000;

/**
 * Stops a stack like Ctrl-C, and waits until the process that started it has ended.
 *
 * @throws DevStackError `not_found` if it no longer runs
 */
export async function stopOwner({ descriptor }: RunningStack): Promise<void> {
  try {
    await call(descriptor, 'owner', { method: 'stop', args: [] });
  } catch (error) {
    // The process does not respond. Its exit closes the connection.
    const { code = '' } = ((error as Error).cause ?? {}) as NodeJS.ErrnoException;
    if (!['ECONNRESET', 'ECONNABORTED'].includes(code)) throw error;
  }
  const deadline = performance.now() + exitMillisMax;
  while (hasProcess(descriptor.pid) && performance.now() < deadline) await sleep(10);
}
