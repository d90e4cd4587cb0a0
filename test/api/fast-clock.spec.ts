import { pbkdf2 } from 'node:crypto';
import { once } from 'node:events';
import { stat } from 'node:fs/promises';
import { connect, createServer, type AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { useFastClock } from '../fast-clock.js';

useFastClock();

/** As on a busy machine: the process does not run. */
const stall = (millis: number) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis);
const sleep = (millis: number) => new Promise((resolve) => setTimeout(resolve, millis));

it('gives requests the same time, even if the process stalls', async () => {
  const server = createServer({ noDelay: true }, (inbound) => inbound.pipe(inbound)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', noDelay: true });
  onTestFinished(() => {
    socket.destroy();
    server.close();
  });
  await once(socket, 'connect');

  async function millisOfRequests(stallMillis: number): Promise<number> {
    await sleep(1);
    const startMillis = Date.now();
    for (let request = 0; request < 20; request += 1) {
      socket.write('a');
      stall(stallMillis);
      await once(socket, 'data');
    }
    return Date.now() - startMillis;
  }

  await millisOfRequests(0);
  expect(await millisOfRequests(5)).toBe(await millisOfRequests(0));
});

it('fires no timeout while a file operation waits for the thread pool', async () => {
  const threads = Array.from({ length: 4 }, () => promisify(pbkdf2)('', '', 100_000, 32, 'sha256'));
  const read = stat(import.meta.filename).then(() => 'read');
  expect(await Promise.race([read, sleep(10).then(() => 'timeout')])).toBe('read');
  await Promise.all(threads);
});
