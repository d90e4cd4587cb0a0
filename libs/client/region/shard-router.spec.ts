import { once } from 'node:events';
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll, type AtollClient, type AtollOptions } from '../face/connect-atoll.js';

const servers: Server[] = [];
const clients: AtollClient[] = [];
afterEach(() => {
  for (const client of clients.splice(0)) client.close();
  for (const server of servers.splice(0)) server.close().closeAllConnections();
});

/** A server that records its requests. Without `respond` it never responds. */
async function serve(respond?: RequestListener) {
  const requests: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    requests.push(request);
    respond?.(request, response);
  });
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const sentTo = (path: string) => requests.filter(({ url }) => url === path);
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, requests, sentTo };
}

/** Responds as the process with this id, in a region whose only shard is at `address`. */
function asProcess(id: string, address = ''): RequestListener {
  const routes = {
    version: '1',
    shards: 1,
    partitionKeys: {},
    processes: [{ id: 'owner', address, shards: [0] }],
  };
  return ({ url }, response) =>
    response
      .writeHead(200, { 'atoll-routes': routes.version })
      .end(JSON.stringify(url === '/v1/routes' ? routes : { process: id, version: id }));
}

/** @returns a function that reads, and returns the id of the process that has responded */
async function clientOf(ownerAddress: string, options: Partial<AtollOptions> = {}) {
  const loadBalancer = await serve(asProcess('loadBalancer', ownerAddress));
  const regions = { eu: `http://${loadBalancer.address}` };
  const client = connectAtoll({ regions, nearest: 'eu', token: 'secret', connectMillis: 60_000, ...options });
  clients.push(client);
  const carts = client.session().entities('cart' as never);
  return { loadBalancer, read: async () => (await carts.read('1')).version };
}

describe('a client that is given the address of a process', () => {
  it('sends its token there only after the process has named itself', async () => {
    const owner = await serve(asProcess('owner'));
    const { read } = await clientOf(owner.address);
    await expect.poll(read).toBe('owner');
    const tokens = owner.requests.map(({ headers }) => headers.authorization);
    expect([tokens[0], tokens.at(-1)]).toEqual([undefined, 'Bearer secret']);
  });

  it.each<[string, RequestListener]>([
    ['another process', asProcess('other')],
    ['another program', (_request, response) => response.end('<html>')],
  ])('sends no token to %s at that address', async (_, respond) => {
    const stranger = await serve(respond);
    const { read } = await clientOf(stranger.address);
    while (stranger.sentTo('/livez').length < 3) expect(await read()).toBe('loadBalancer');
    expect(stranger.requests.filter(({ headers }) => 'authorization' in headers)).toEqual([]);
  });

  it('sends no token to a program that gets the address after the process has ended', async () => {
    let respond = asProcess('owner');
    const owner = await serve((request, response) => respond(request, response));
    const { read } = await clientOf(owner.address);
    await expect.poll(read).toBe('owner');
    const before = owner.requests.length;
    respond = asProcess('other');
    await Promise.all(owner.requests.map(({ socket }) => once(socket.end(), 'close')));
    while (owner.requests.length < before + 2) expect(await read()).toBe('loadBalancer');
    expect(owner.requests.slice(before).map(({ url }) => url)).not.toContain('/v1/entities/cart/1');
  });

  it('verifies a process again before it gets the token, if the last probe is old', async () => {
    let respond = asProcess('owner');
    const owner = await serve((request, response) => respond(request, response));
    const { read } = await clientOf(owner.address);
    await expect.poll(read).toBe('owner');
    const before = owner.requests.length;
    respond = asProcess('other');
    vi.setSystemTime(Date.now() + 5_000);
    onTestFinished(() => void vi.useRealTimers());
    while (owner.requests.length === before) expect(await read()).toBe('loadBalancer');
    expect(owner.requests[before]?.headers).not.toHaveProperty('authorization');
    respond = asProcess('owner');
    await expect.poll(read).toBe('owner');
  });

  it('keeps a process verified while it gets calls', async () => {
    const owner = await serve(asProcess('owner'));
    const { read } = await clientOf(owner.address);
    await expect.poll(read).toBe('owner');
    onTestFinished(() => void vi.useRealTimers());
    for (let round = 0; round < 3; round += 1) {
      vi.setSystemTime(Date.now() + 2_500);
      for (let reads = 0; reads < 3; reads += 1) expect(await read()).toBe('owner');
    }
  });

  it('does not wait for an address that never responds', async () => {
    const silent = await serve();
    const { read } = await clientOf(silent.address);
    while (silent.requests.length === 0) await read();
    expect(await read()).toBe('loadBalancer');
  });

  it('retries a call at the configured address when the process hangs', async () => {
    let hangs = false;
    const owner = await serve((request, response) => hangs || asProcess('owner')(request, response));
    const { read } = await clientOf(owner.address, { connectMillis: 100, timeoutMillis: 10_000 });
    await expect.poll(read).toBe('owner');
    hangs = true;
    expect(await read()).toBe('loadBalancer');
  });

  it('stays with a process whose response fills the link, and delays the probe', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    let respond = asProcess('owner');
    const owner = await serve((request, response) => respond(request, response));
    const { read } = await clientOf(owner.address, { connectMillis: 2_000 });
    await expect.poll(read).toBe('owner');
    const sendSlowly = async (response: ServerResponse): Promise<void> => {
      for (const part of '{"version":"slow"}') {
        await new Promise((resolve) => response.write(part, resolve));
        for (let turn = 0; turn < 3; turn += 1) await nextTurn();
        vi.advanceTimersByTime(2_000);
      }
      response.end();
    };
    respond = ({ url }, response) => void (url === '/livez' || sendSlowly(response));
    expect(await read()).toBe('slow');
  });

  it('leaves a process that is about to stop', async () => {
    let isStopping = false;
    const owner = await serve((request, response) =>
      asProcess('owner')(request, isStopping ? response.setHeader('connection', 'close') : response),
    );
    const { read } = await clientOf(owner.address);
    await expect.poll(read).toBe('owner');
    isStopping = true;
    await read();
    expect(await read()).toBe('loadBalancer');
  });

  it('asks for no routes with direct: false', async () => {
    const { loadBalancer, read } = await clientOf('127.0.0.1:1', { direct: false });
    for (let reads = 0; reads < 20; reads += 1) await read();
    expect(loadBalancer.sentTo('/v1/routes')).toEqual([]);
  });
});
