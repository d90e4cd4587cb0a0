import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { systemClock } from '../base/clock.js';
import { Failover } from '../failover/failover.js';
import { createRegionClient, type RegionClient } from '../region/region-client.js';

const server = createServer();
let client: RegionClient;
beforeEach(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  client = createRegionClient({ region: 'eu', url });
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
});
afterEach(async () => {
  vi.useRealTimers();
  client.close();
  await once(server.close(), 'close');
});

async function nextResponse(): Promise<ServerResponse> {
  const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
  await once(request.resume(), 'end');
  return response;
}

/** Resolves when the client has read the part. */
async function send(response: ServerResponse, part: string): Promise<void> {
  await new Promise((resolve) => response.write(part, resolve));
  for (let turn = 0; turn < 3; turn += 1) await nextTurn();
}

const outcomeOf = (call: Promise<unknown>) => call.catch((error: Error) => error.message);

it('waits for a response as long as its parts arrive', async () => {
  const outcome = outcomeOf(client.text('/metrics'));
  const response = await nextResponse();
  for (const part of 'a long response') {
    await send(response, part);
    vi.advanceTimersByTime(4_000);
  }
  response.end();
  expect(await outcome).toBe('a long response');
});

it('does not count a region as down while a response fills the link, and delays the health request', async () => {
  const failover = new Failover([client], { connectMillis: 300, timeoutMillis: 15_000 }, systemClock);
  const outcome = outcomeOf(client.text('/metrics'));
  const response = await nextResponse();
  const serves = failover.check(client);
  await nextResponse();
  await send(response, 'a');
  vi.advanceTimersByTime(300);
  expect(await serves).toBe(true);
  response.end();
  await outcome;
});

it('gives up a response that has stopped', async () => {
  const outcome = outcomeOf(client.text('/metrics'));
  await send(await nextResponse(), 'a');
  vi.advanceTimersByTime(10_000);
  expect(await outcome).toContain('the response stalled for 10000 ms');
});

it('gives a large request the time that a slow link needs', async () => {
  const operations = [{ field: 'body', op: 'set', value: 'a'.repeat(1_000_000) }];
  const outcome = outcomeOf(client.batch([{ type: 'post', id: '1', operations } as never]));
  const response = await nextResponse();
  await nextTurn();
  vi.advanceTimersByTime(200_000);
  response.end('{"outcomes":[]}');
  expect(await outcome).toMatchObject({ outcomes: [] });
});

it('gives a large request no further time if the process does not begin to read it', async () => {
  const operations = [{ field: 'body', op: 'set', value: 'a'.repeat(1_000_000) }];
  const outcome = outcomeOf(client.batch([{ type: 'post', id: '1', operations } as never]));
  // A listener for `checkContinue` keeps Node from responding.
  const ended = new AbortController();
  await Promise.race(['checkContinue', 'request'].map((event) => once(server, event, ended)));
  ended.abort();
  vi.advanceTimersByTime(10_000);
  server.closeAllConnections();
  expect(await outcome).toContain('no response within 10000 ms');
});

/** The result of a health request with a limit of 300 ms, whose response takes this time. */
async function isReadyAfter(millis: number): Promise<boolean | undefined> {
  const isReady = client.isReady(300);
  const response = await nextResponse();
  const closed = once(
    response.req.socket.on('error', () => undefined),
    'close',
  ).catch(() => undefined);
  vi.advanceTimersByTime(millis);
  response.writeHead(200, { 'atoll-region': 'eu' }).flushHeaders();
  await closed;
  return isReady;
}

it('learns from a late health response how long a connection to a distant region takes', async () => {
  expect(await isReadyAfter(3 * 350)).toBeUndefined();
  expect(await isReadyAfter(3 * 350)).toBe(true);
  expect(await isReadyAfter(1_600)).toBeUndefined();
});

it('gives a health request no further time if the region has once responded fast', async () => {
  expect(await isReadyAfter(5)).toBe(true);
  expect(await isReadyAfter(299)).toBe(true);
  expect(await isReadyAfter(300)).toBeUndefined();
});

it('leaves a health request time to connect after calls over an open connection', async () => {
  for (const millis of [3 * 220, 220]) {
    const outcome = client.text('/metrics');
    const response = await nextResponse();
    vi.advanceTimersByTime(millis);
    response.writeHead(200, { 'atoll-region': 'eu' }).end();
    await outcome;
    await nextTurn();
  }
  expect(await isReadyAfter(3 * 220)).toBe(true);
});
