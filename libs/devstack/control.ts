import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { call, serveCalls, type Call } from './control-socket.js';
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
import { runDirectoryOfHolder } from './processes/stack-resources.js';
import { lockPaths, portBaseDefault } from './ports.js';

/** The file in a stack's run directory from which other processes learn its addresses. */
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
  return serveCalls(stack.descriptor.controlSocket, (call) => execute(stack, call));
}

/** Lets `findStack` find the stack. */
export function writeDescriptor(descriptor: StackAddresses): void {
  const path = join(dirname(descriptor.controlSocket), descriptorFile);
  writeFileSync(path, JSON.stringify(descriptor), { mode: 0o600 });
}

function callsTo({ controlSocket }: StackAddresses) {
  const request = (method: Method, ...args: unknown[]) => call(controlSocket, { method, args });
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
export function findStack(portBase: number = portBaseDefault): RunningStack {
  const directory = runDirectoryOfHolder(lockPaths(portBase)[0] ?? '');
  if (directory !== undefined) {
    try {
      const descriptor = parseJson(readFileSync(join(directory, descriptorFile), 'utf8')) as StackAddresses;
      if (descriptor.portBase === portBase) return attachLinks(descriptor);
    } catch {
      // It is starting or stopping.
    }
  }
  throw new DevStackError('not_found', `no development stack runs with port base ${portBase}`);
}
