import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { WebSocket } from 'ws';
import type { LinksState } from '@atoll/cli/console/console-api.js';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import type { RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

const token = 'the-write-token-of-the-console';

let servers: MemoryApiServers;
let server: ConsoleServer;
let base: string;
beforeAll(async () => {
  servers = await MemoryApiServers.started([
    { role: 'write', name: 'console', token },
    { role: 'observe', name: 'on call', token: observer },
  ]);
  ({ base } = await servers.listen('us'));
  server = await serveConsole({
    port: 0,
    regions: [
      { region: 'us', url: base, token },
      { region: 'eu', url: 'http://127.0.0.1:1' },
    ],
  });
}, apiServerStartMillisMax);
afterAll(async () => {
  await server?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const observer = 'the-token-of-an-operator-on-call';

/** `fetch` does not send a chosen `Host`, and changes the path. */
async function send(
  path: string,
  {
    headers = {},
    body,
  }: { readonly headers?: Readonly<Record<string, string>>; readonly body?: string } = {},
): Promise<{ readonly status: number; readonly headers: IncomingMessage['headers']; readonly text: string }> {
  const method = body === undefined ? 'GET' : 'POST';
  const outgoing = request(server.url, { path, method, headers });
  outgoing.end(body);
  const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
  return { status: response.statusCode ?? 0, headers: response.headers, text: await text(response) };
}

/** The status with which the console responds to the request for a WebSocket. */
function statusOfUpgrade(
  url: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<number | undefined> {
  const tab = new WebSocket(url, { headers }).on('error', () => undefined);
  return new Promise<number | undefined>((resolve) => {
    tab.on('upgrade', ({ statusCode }) => resolve(statusCode));
    tab.on('unexpected-response', (_request, { statusCode }) => resolve(statusCode));
  }).finally(() => tab.terminate());
}

describe('the console', () => {
  it('forwards requests to the region that the browser names, with its token', async () => {
    const body = '{"operations":[{"field":"coupon","op":"set","value":"MAY"}]}';
    const written = await send('/api/regions/us/v1/entities/cart/1/changes', { body });
    expect(written).toMatchObject({ status: 200 });
    const read = await send('/api/regions/us/v1/entities/cart/1');
    expect(JSON.parse(read.text)).toMatchObject({ value: { coupon: 'MAY' } });
    const history = await send('/api/regions/us/v1/entities/cart/1/history');
    expect(JSON.parse(history.text)).toMatchObject({ entries: [{ caller: 'console' }] });
    for (const response of [written, read, history]) expect(JSON.stringify(response)).not.toContain(token);
  });

  it('forwards the condition of a restore', async () => {
    const headers = { 'atoll-conditions': '{"open":{"field":"coupon","path":[]}}' };
    const body = '{"operations":[{"field":"coupon","op":"set","value":"MAY"}],"observed":"-"}';
    const written = await send('/api/regions/us/v1/entities/cart/decided/changes', { headers, body });
    expect(JSON.parse(written.text)).toMatchObject({ status: 412, errors: [{ path: '/conditions/open' }] });
  });

  it('reads the state of regions with the role observe, and changes nothing', async () => {
    const onCall = await serveConsole({ port: 0, regions: [{ region: 'us', url: base, token: observer }] });
    try {
      const path = `${onCall.url}/api/regions/us/v1`;
      for (const read of ['admin/topology', 'admin/links', 'admin/shards', 'entities/cart', 'types']) {
        expect((await fetch(`${path}/${read}`)).status, read).toBe(200);
      }
      const body = '{"operations":[{"field":"coupon","op":"set","value":"MAY"}]}';
      const written = await fetch(`${path}/entities/cart/1/changes`, { method: 'POST', body });
      expect(written.status).toBe(403);
      const drained = await fetch(`${path}/admin/escrow/drain`, { method: 'POST', body: '{"to":"eu"}' });
      expect(drained.status).toBe(403);
    } finally {
      await onCall.close();
    }
  });

  it('lends its token only to a browser that has opened the address with the key', async () => {
    const locked = await serveConsole({ port: 0, regions: [{ region: 'us', url: base, token }], key: 'k3y' });
    try {
      const types = `${locked.url}/api/regions/us/v1/types`;
      const opened = await fetch(`${locked.url}/?key=k3y`, { redirect: 'manual' });
      // A browser would send a cookie to every port of this machine.
      expect(opened.headers.getSetCookie()).toEqual([]);
      expect((await fetch(types, { headers: { 'console-key': 'k3y' } })).status).toBe(200);
      expect((await fetch(types, { headers: { 'console-key': 'k3yx' } })).status).toBe(401);
      for (const url of [types, `${locked.url}/api/info`]) expect((await fetch(url)).status, url).toBe(401);
      expect(await statusOfUpgrade(`${locked.url}/api/changes?key=guess`)).toBe(401);
      expect(await statusOfUpgrade(`${locked.url}/api/changes?entity=cart/1&key=k3y`)).toBe(101);
    } finally {
      await locked.close();
    }
  });

  it('passes on the rejection of a region, and says that another region does not respond', async () => {
    const rejected = await send('/api/regions/us/v1/admin/topology');
    expect(rejected.status).toBe(403);
    expect(JSON.parse(rejected.text)).toMatchObject({ code: 'permission_denied' });
    const lost = await send('/api/regions/eu/v1/types');
    expect(lost.status).toBe(502);
    expect(JSON.parse(lost.text)).toMatchObject({
      code: 'unavailable',
      detail: expect.stringContaining('eu at'),
    });
  });

  it('says that an interrupted admin command may have been executed', async () => {
    const stopping = createServer((socket) => socket.once('data', () => socket.destroy()));
    await once(stopping.listen(0, '127.0.0.1'), 'listening');
    const url = `http://127.0.0.1:${(stopping.address() as AddressInfo).port}`;
    const partial = await serveConsole({ port: 0, regions: [{ region: 'ap', url }] });
    try {
      const command = {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{"dryRun":false}',
      };
      const response = await fetch(`${partial.url}/api/regions/ap/v1/admin/upgrade/finish`, command);
      expect(await response.json()).toMatchObject({
        detail: expect.stringContaining('may have been executed'),
      });
    } finally {
      await partial.close();
      stopping.close();
    }
  });

  it('ends a request to a region that accepts connections and does not respond', async () => {
    const silent = createServer().listen(0, '127.0.0.1');
    await once(silent, 'listening');
    const url = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const partial = await serveConsole({ port: 0, regions: [{ region: 'ap', url }] });
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    try {
      const response = fetch(`${partial.url}/api/regions/ap/v1/types`);
      await once(silent, 'connection');
      await vi.advanceTimersByTimeAsync(10_000);
      expect((await response).status).toBe(502);
    } finally {
      vi.useRealTimers();
      await partial.close();
      silent.close();
    }
  });

  it.each([
    ['another name that leads here', { host: 'example.org' }, '/'],
    ['a web page of another site', { origin: 'https://example.org' }, '/api/info'],
    ['a web page on another port', { origin: 'http://127.0.0.1:1' }, '/api/info'],
    ['an image of another site', { 'sec-fetch-site': 'cross-site' }, '/api/regions/us/v1/entities/cart'],
    ['an image with a path that only becomes /api', { 'sec-fetch-site': 'cross-site' }, '/x/../api/info'],
    ['an image with a path that begins like a host', { 'sec-fetch-site': 'cross-site' }, '//x/api/info'],
    ['an image of a web page on another port', { 'sec-fetch-site': 'same-site' }, '/api/info'],
  ])('rejects a request of %s', async (_case, headers, path) => {
    const { status, text: answer } = await send(path, { headers });
    expect(status).toBe(403);
    expect(JSON.parse(answer)).toMatchObject({ code: 'permission_denied' });
  });

  it('answers its own screens, also through a tunnel from another port', async () => {
    const headers = {
      host: 'localhost:9000',
      origin: 'http://localhost:9000',
      'sec-fetch-site': 'same-origin',
    };
    const { status, text: answer } = await send('/api/info', { headers });
    expect(status).toBe(200);
    expect(JSON.parse(answer)).toEqual({
      regions: ['us', 'eu'],
      isDevelopment: false,
      terminal: { cliName: 'atoll', platform: process.platform },
      pid: process.pid,
      processes: [],
    });
  });

  it.each([
    ['/api/nowhere', undefined, 404],
    ['/api/regions/ap/v1/types', undefined, 404],
    ['/api/regions/us/metrics', undefined, 404],
    // A forwarded request would get 502: this region does not respond.
    ['/api/regions/eu/v1/../metrics', undefined, 404],
    ['/api/regions/us/v1/entities/cart/1/changes', '{', 400],
    ['/api/links', '{"isCut":true}', 404],
    ['/api/links', '{"isCut":1}', 400],
  ])('rejects %s %s', async (path, body, status) => {
    expect(await send(path, body === undefined ? {} : { body })).toMatchObject({ status });
  });

  it.each([
    ['/api/changes', { origin: 'https://example.org' }, 403],
    ['/api/changes', { origin: 'http://127.0.0.1:1' }, 403],
    ['/api/changes', { host: 'example.org' }, 403],
    ['/api/changes?entity=cart', {}, 400],
    ['/api/info', {}, 404],
  ])('rejects a WebSocket at %s with the headers %j', async (path, headers, status) => {
    expect(await statusOfUpgrade(server.url + path, headers)).toBe(status);
  });

  it('ends its feeds in the regions when the browser is closed', async () => {
    const follow = vi.spyOn(servers.at('us').feeds, 'follow');
    const browser = new WebSocket(`${server.url}/api/changes?entity=cart/1`);
    await once(browser, 'open');
    const feed = await vi.waitUntil(() => follow.mock.results[0], { timeout: apiServerStartMillisMax });
    follow.mockRestore();
    browser.close();
    await expect((feed.value as RunningFeed).ended).resolves.toBeUndefined();
  });

  it('disconnects a browser that does not read its changes', async () => {
    const state = { links: [], isSlow: false, inUse: 'x'.repeat(100_000) };
    let isWatched = true;
    const watch = (listen: (state: LinksState) => void): (() => void) => {
      // More than the buffers of a connection take.
      const send = (left: number): void => {
        listen(state);
        if (left > 0 && isWatched) setImmediate(send, left - 1);
      };
      send(1_000);
      return () => {
        isWatched = false;
      };
    };
    const links = { watch, change: () => Promise.resolve() };
    const flooding = await serveConsole({ port: 0, regions: [{ region: 'us', url: base, token }], links });
    const browser = new WebSocket(`${flooding.url}/api/changes?entity=cart/1`).on('error', () => undefined);
    try {
      await once(browser, 'open');
      browser.pause();
      await vi.waitUntil(() => !isWatched, { timeout: apiServerStartMillisMax });
    } finally {
      browser.terminate();
      await flooding.close();
    }
  });
});

it('shows nothing of a region under the name of another region', async () => {
  const misdirected = await serveConsole({ port: 0, regions: [{ region: 'eu', url: base, token }] });
  const response = await fetch(`${misdirected.url}/api/regions/eu/v1/types`);
  expect([response.status, await response.json()]).toMatchObject([
    421,
    { code: 'wrong_region', region: 'us' },
  ]);
  await misdirected.close();
});
