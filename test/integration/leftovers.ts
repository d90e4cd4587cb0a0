import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import type { DevStack, StackDescriptor } from '@atoll/devstack/dev-stack.js';
import { descendants, identify, isAlive, type ProcessIdentity } from '@atoll/devstack/processes/processes.js';
import { serverLockPath } from '@atoll/devstack/reserve-ports.js';
import { listStackDirectories } from '@atoll/devstack/stack-directories.js';

async function isListening(port: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = connect({ port, host: '127.0.0.1' });
  socket.once('connect', () => resolve(true)).once('error', () => resolve(false));
  const isOpen = await promise;
  socket.destroy();
  return isOpen;
}

function portsOf({ regions }: StackDescriptor): number[] {
  const links = regions.flatMap(({ kafkaBrokersFrom, grpcFrom }) =>
    [...Object.values(kafkaBrokersFrom).flat(), ...Object.values(grpcFrom)].map((address) =>
      Number(address.split(':')[1]),
    ),
  );
  const servers = regions.flatMap(({ ports }) => [
    ports.postgres,
    ports.kafka,
    ports.kafkaController,
    ...Object.values(ports.kafkaFromPeer),
  ]);
  return [...servers, ...links];
}

/** Lists the processes, open ports, lock files and directories that a stopped stack has left behind. */
export async function findLeftovers(
  descriptor: StackDescriptor,
  processes: readonly ProcessIdentity[],
): Promise<string[]> {
  const running = processes.filter(isAlive).map(({ pid }) => `process ${pid}`);
  const open: string[] = [];
  for (const port of portsOf(descriptor)) if (await isListening(port)) open.push(`port ${port}`);
  const { portBase, runDirectory } = descriptor;
  const files = [serverLockPath(portBase), runDirectory].filter((path) => existsSync(path));
  const directories = listStackDirectories().filter((directory) => directory.portBase === portBase);
  return [...running, ...open, ...files, ...directories.map(({ path }) => path)];
}

/** The servers of a stack and all their child processes. */
export async function processesOf(stack: {
  regions: DevStack['regions'];
  pid: DevStack['pid'];
}): Promise<ProcessIdentity[]> {
  const pids = await Promise.all(
    stack.regions.flatMap(({ region }) => [stack.pid(region, 'postgres'), stack.pid(region, 'kafka')]),
  );
  const servers = pids.flatMap((pid) => (pid === undefined ? [] : (identify(pid) ?? [])));
  return [...servers, ...descendants(servers)];
}
