import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { startPeerServer } from '@atoll/test/contracts/start-peer-server.js';
import { GrpcPeers } from './grpc-peers.js';
import { payloadBytesMax } from './outbox.js';
import { CallAuthenticator } from './peer-authentication.js';
import {
  forwardStreamAgeMillisMax,
  forwardStreamUseMillis,
  pulseSilenceMillisMax,
} from './peer-definition.js';
import { unsentBytesMax, waitingRequestsMax } from './process-stream.js';

const secrets = () => ({ regions: new Map(), processes: [Buffer.from('of us')] });
const closers: (() => unknown)[] = [];
// No pulse arrives during a large response. On a busy machine, that can take so long that a real timer would
// end the stream.
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }));
afterEach(() => {
  for (const close of closers.splice(0)) close();
  // In this order, because a test spies on the fake `setTimeout`.
  vi.restoreAllMocks();
  vi.useRealTimers();
});

const echo: PeerHandlers['forward'] = (payload) => Promise.resolve(payload);
const never = new Promise<never>(() => undefined);
const failureOf = (work: Promise<unknown>): Promise<unknown> => work.catch((error: unknown) => error);

/** Two processes of a region. The test can change or hold back the bytes between them. */
async function startPeerProcesses(forward: PeerHandlers['forward'], forwardMillisMax = 600_000) {
  const counts = { messages: 0, connections: 0, closed: 0, bugs: 0 };
  const server = await startPeerServer('127.0.0.1:0', {
    region: 'us',
    calls: new CallAuthenticator('us', secrets),
    handlers: { forward } as PeerHandlers,
    onForwarded: () => (counts.messages += 1),
    onFailed: () => (counts.bugs += 1),
  });
  const link = { sockets: [] as Socket[], changeResponse: (bytes: Buffer): Buffer => bytes };
  const proxy = createServer({ noDelay: true }, (client) => {
    counts.connections += 1;
    const upstream = connect({
      port: Number(server.address.split(':')[1]),
      host: '127.0.0.1',
      noDelay: true,
    });
    link.sockets.push(client, upstream);
    client.on('data', (bytes) => upstream.write(bytes)).on('close', () => (counts.closed += 1));
    upstream.on('data', (bytes: Buffer) => client.write(link.changeResponse(bytes)));
    for (const socket of [client, upstream])
      socket.on('error', () => undefined).on('close', () => (client.destroy(), upstream.destroy()));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const peers = new GrpcPeers({ region: 'us', secrets, endpoints: new Map(), forwardMillisMax });
  closers.push(() => (peers.close(), server.close(), proxy.close()));
  closers.push(() => link.sockets.forEach((socket) => socket.destroy()));
  const send = (payload: Uint8Array | string): Promise<Uint8Array> =>
    peers.forward(address, typeof payload === 'string' ? Buffer.from(payload) : payload);
  return { counts, link, peers, address, send };
}

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
/** Retries a request until there is a stream again. */
const served = (send: (text: string) => Promise<Uint8Array>): Promise<unknown> =>
  vi.waitFor(() => send('again'), 20_000);

describe('the stream to another process of the region', () => {
  it('sends 500 requests of one moment in one message, and counts no relay', async () => {
    const { counts, peers, address, send } = await startPeerProcesses(echo);
    const texts = Array.from({ length: 500 }, (_, at) => `change ${at}`);
    for (const round of [1, 2]) {
      expect((await Promise.all(texts.map(send))).map(textOf)).toEqual(texts);
      expect(counts).toMatchObject({ messages: round, connections: 1 });
      peers.relay(address, Buffer.of(1));
      await new Promise(setImmediate);
    }
  });

  it('fails only the request that is too large, has too large a response, or meets a bug', async () => {
    const tooLarge = Buffer.alloc(payloadBytesMax + 1);
    const { counts, send } = await startPeerProcesses(async (payload) => {
      if (textOf(payload) === 'bug') throw new TypeError('a bug');
      return textOf(payload) === 'large' ? tooLarge : payload;
    });
    expect(await Promise.all([tooLarge, 'large', 'bug', ''].map((one) => failureOf(send(one))))).toEqual([
      expect.objectContaining({ code: 'too_large' }),
      expect.any(PeerUnavailable),
      expect.any(PeerUnavailable),
      new Uint8Array(),
    ]);
    expect(counts).toMatchObject({ bugs: 1, connections: 1 });
  });

  it('divides requests and responses that exceed one message together', async () => {
    const { counts, send } = await startPeerProcesses(echo);
    const sizes = [3_000_000, payloadBytesMax, 3_000_000, 1];
    const responses = await Promise.all(sizes.map((size) => send(Buffer.alloc(size))));
    expect(responses.map(({ length }) => length)).toEqual(sizes);
    expect(counts.messages).toBe(3);
  });

  it('rejects requests while too many wait, and accepts them again afterwards', async () => {
    const { promise: done, resolve } = Promise.withResolvers<Uint8Array>();
    const { send } = await startPeerProcesses(() => done);
    const waiting = Array.from({ length: waitingRequestsMax }, () => send(''));
    expect(await failureOf(send(''))).toMatchObject({ code: 'overloaded' });
    resolve(Uint8Array.of(1));
    await Promise.all(waiting);
    expect(await send('')).toEqual(Uint8Array.of(1));
  });

  it('rejects requests while too much is unsent, and lets a relay overtake them', async () => {
    const sizes: number[] = [];
    const { peers, address, send } = await startPeerProcesses(
      async ({ length }) => (sizes.push(length), Buffer.of()),
    );
    const part = Buffer.alloc(unsentBytesMax / 16);
    const waiting = Array.from({ length: 16 }, () => send(part));
    const rejected = failureOf(send(''));
    peers.relay(address, Buffer.of(1));
    expect(await rejected).toMatchObject({ code: 'overloaded' });
    await Promise.all(waiting);
    expect(sizes).toEqual([1, ...waiting.map(() => part.length)]);
  });

  it('fails a request without a response at its time limit, and keeps the stream', async () => {
    const { counts, send } = await startPeerProcesses(
      (payload) => (payload.length > 0 ? echo(payload) : never),
      1,
    );
    expect(await failureOf(send(''))).toMatchObject({
      message: expect.stringMatching(/no response in time/),
    });
    await served(send);
    expect(counts.connections).toBe(1);
  });

  it('fails the waiting requests when the connection breaks, and retries none of them', async () => {
    const received: string[] = [];
    const { link, send } = await startPeerProcesses((payload) => {
      received.push(textOf(payload));
      if (textOf(payload) === 'again') return echo(payload);
      for (const socket of link.sockets) socket.destroy();
      return never;
    });
    for (const failure of await Promise.all(['a', 'b'].map((text) => failureOf(send(text)))))
      expect(failure).toBeInstanceOf(PeerUnavailable);
    await served(send);
    expect(received).toEqual(['a', 'b', 'again']);
  });

  it('fails the waiting requests when the process hangs, and connects again', async () => {
    const { link, send } = await startPeerProcesses(echo);
    await send('first');
    for (const socket of link.sockets) socket.pause();
    const failure = failureOf(send('lost'));
    vi.advanceTimersByTime(pulseSilenceMillisMax);
    expect(await failure).toMatchObject({
      name: 'PeerUnavailable',
      message: expect.stringMatching(/no keepalive messages/),
    });
    await served(send);
  });

  it('does not believe a response that was changed', async () => {
    const { link, send } = await startPeerProcesses(echo);
    link.changeResponse = (bytes) =>
      Buffer.from(bytes.toString('latin1').replace('pending', 'granted'), 'latin1');
    expect(await failureOf(send('pending'))).toMatchObject({
      message: expect.stringMatching(/not from region us/),
    });
  });

  it('is replaced when it is old, without a failed request', async () => {
    const timers = vi.spyOn(globalThis, 'setTimeout');
    const { promise: done, resolve } = Promise.withResolvers<Uint8Array>();
    const { counts, send } = await startPeerProcesses((payload) =>
      payload.length > 0 ? echo(payload) : done,
    );
    const slow = send('');
    await send('first');
    const [retire] = timers.mock.calls.find(([, millis]) => millis === forwardStreamUseMillis)!;
    retire();
    await send('second');
    expect(counts).toMatchObject({ connections: 2, closed: 0 });
    resolve(Uint8Array.of(1));
    expect(await slow).toEqual(Uint8Array.of(1));
    await vi.waitUntil(() => counts.closed === 1, 20_000);
  });

  it('takes no message that was held back for long', async () => {
    const forward = vi.fn(echo);
    const { send } = await startPeerProcesses(forward, Infinity);
    await send('first');
    const late = performance.now() + forwardStreamAgeMillisMax;
    const failure = failureOf(send('late'));
    vi.spyOn(performance, 'now').mockReturnValue(late + 1);
    expect(await failure).toBeInstanceOf(PeerUnavailable);
    expect(forward).toHaveBeenCalledTimes(1);
  });
});
