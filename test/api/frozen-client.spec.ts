// @needs unix
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { repositoryRoot } from '../paths.js';
import { Door } from './door.js';

/** Longer than the client keeps an idle connection. */
const frozenMillis = 4_100;

/** Reads once for each message, and responds with the version. */
const program = `
  import { connectAtoll } from '@atoll/client';
  const atoll = connectAtoll({ regions: { eu: process.argv[1] }, nearest: 'eu', connectMillis: 60_000 });
  process.on('message', async () => process.send((await atoll.session().cart.read('1')).version));
`;

it('uses a new connection for the first call after SIGSTOP', async () => {
  const server = createServer({ keepAliveTimeout: 0 }, ({ socket }, response) =>
    response.end(JSON.stringify({ version: `port ${socket.remotePort}` })),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const firewall = new Door((server.address() as AddressInfo).port);
  await firewall.open();
  onTestFinished(() => firewall.close());
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program, firewall.url], {
    cwd: repositoryRoot,
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const read = async () => (child.send('read') && (await once(child, 'message'))[0]) as string;
  const before = await read();
  expect(await read()).toBe(before);

  let droppedBytes = 0;
  child.kill('SIGSTOP');
  firewall.stallOpenConnections((bytes) => (droppedBytes += bytes));
  // As in AWS Lambda, the next event is there before the process continues.
  await sleep(frozenMillis);
  const after = read();
  child.kill('SIGCONT');
  expect(await after).not.toBe(before);
  expect(droppedBytes).toBe(0);
}, 30_000);
