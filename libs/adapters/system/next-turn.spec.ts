import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { sleep } from '@atoll/engine/ports/clock.js';
import { systemClock } from './system-clock.js';

/**
 * A server that calls `onAccept` for each connection.
 *
 * @returns what opens one
 */
async function listen(onAccept: () => void): Promise<() => void> {
  const server = createServer((socket) => {
    socket.destroy();
    onAccept();
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return () => void connect(port, '127.0.0.1').on('error', () => undefined);
}

it('accepts many connections between two slices of work', async () => {
  let [accepted, slices] = [0, 0];
  const open = await listen(() => (accepted += 1));
  for (let at = 0; at < 100; at += 1) open();
  while (accepted < 100) {
    await sleep(systemClock, 0);
    if (accepted > 0) slices += 1;
  }
  expect(slices).toBeLessThan(20);
});

it('continues with the work while the connections do not end', async () => {
  let slices = 0;
  const open: () => void = await listen(() => slices < 3 && open());
  for (let at = 0; at < 10; at += 1) open();
  for (; slices < 3; slices += 1) await expect(sleep(systemClock, 0)).resolves.toBeUndefined();
});
