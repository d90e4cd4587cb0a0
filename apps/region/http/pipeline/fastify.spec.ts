import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { FastifyInstance } from 'fastify';
import { expect, it, onTestFinished, vi } from 'vitest';
import { requestReceiveMillisMax } from '@atoll/api/limits.js';
import { createFastifyAdapter } from './fastify.js';

/**
 * Sends a body in four parts, each followed by the time limit of a request. Returns the status of the
 * response.
 */
async function statusOfUpload(partBytes: number): Promise<string> {
  const fastify = createFastifyAdapter('us', false).getInstance() as unknown as FastifyInstance;
  fastify.post('/', () => 'received');
  await fastify.listen({ port: 0, host: '127.0.0.1' });
  const socket = connect((fastify.server.address() as AddressInfo).port, '127.0.0.1');
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(async () => {
    vi.useRealTimers();
    socket.destroy();
    await fastify.close();
  });
  const response = text(socket);
  const head = `POST / HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: ${4 * partBytes}\r\n\r\n`;
  socket.write(head);
  const [{ socket: received }] = (await once(fastify.server, 'request')) as [IncomingMessage];
  for (let parts = 1; parts <= 4 && received.writable; parts += 1) {
    socket.write('a'.repeat(partBytes));
    await vi.waitUntil(() => received.bytesRead === head.length + parts * partBytes, 20_000);
    if (parts < 4) vi.advanceTimersByTime(requestReceiveMillisMax);
  }
  // Fake timers do not move the clock of Node's own limit.
  expect(fastify.server.requestTimeout).toBeGreaterThan(3 * requestReceiveMillisMax);
  return (await response).slice(9, 12);
}

it('receives a large body for as long as a slow link needs', async () => {
  expect(await statusOfUpload(100_000)).toBe('200');
});

it('rejects a body that arrives slower than any link', async () => {
  expect(await statusOfUpload(100)).toBe('504');
});

it('keeps an idle connection for longer than the 600 s of a load balancer of Google Cloud', async () => {
  const fastify = createFastifyAdapter('us', false).getInstance() as unknown as FastifyInstance;
  fastify.get('/', () => 'served');
  const url = await fastify.listen({ port: 0, host: '127.0.0.1' });
  onTestFinished(() => fastify.close());
  const connected = once(fastify.server, 'connection');
  await (await fetch(url)).text();
  const [socket] = await connected;
  expect(socket.timeout).toBeGreaterThan(600_000);
});
