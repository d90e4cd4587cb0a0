/** The regions respond at once, and the caller computes. Both use real sockets and real time. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Worker } from 'node:worker_threads';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { sessionLengthMax } from '@atoll/api/limits.js';
import { linesMediaType } from '@atoll/api/shared-calls.js';
import type { apiSchema } from '@atoll/test/api/schema.js';
import { connectAtoll } from '../face/connect-atoll.js';
import type { AtollError } from '../base/errors.js';
import { createRegionClient } from '../region/region-client.js';
import { callHttp } from '../face/call-service.js';

/**
 * A thread, because a server in this event loop would stall with the caller. The first part of a path names
 * the region. Each response has a token of its own.
 */
const serverCode = `
  let tokenCount = 0;
  const respond = (region, { 'atoll-session': session = '' }) =>
    session.length > ${sessionLengthMax}
      ? [400, { code: 'invalid_session', retryable: false, errors: [] }]
      : [200, { region, session: ((tokenCount += 1) + '.').padEnd(250, 's'), seen: {} }];
  const server = require('node:http').createServer({ maxHeaderSize: 2 ** 20 }, async (request, response) => {
    const [, region, , operation] = request.url.split('/');
    const body = await require('node:stream/consumers').text(request);
    response.setHeader('atoll-region', region);
    if (operation !== 'calls') {
      const [status, result] = respond(region, request.headers);
      return response.writeHead(status).end(JSON.stringify(result));
    }
    const lineOf = ({ headers }, index) => JSON.stringify([index, ...respond(region, headers)]) + '\\n';
    response.setHeader('content-type', '${linesMediaType}').end(JSON.parse(body).calls.map(lineOf).join(''));
  });
  server.listen(0, '127.0.0.1', () => require('node:worker_threads').parentPort.postMessage(server.address().port));`;

let server: Worker;
let regions: Readonly<Record<'us' | 'eu', string>>;
beforeAll(async () => {
  server = new Worker(serverCode, { eval: true, execArgv: [] });
  const [port] = (await once(server, 'message')) as [number];
  regions = { us: `http://127.0.0.1:${port}/us`, eu: `http://127.0.0.1:${port}/eu` };
});
afterAll(async () => void (await server.terminate()));

function connect() {
  const atoll = connectAtoll<typeof apiSchema>({ regions, nearest: 'eu' });
  onTestFinished(() => atoll.close());
  return atoll;
}

function compute(millis: number): void {
  const endMillis = performance.now() + millis;
  while (performance.now() < endMillis);
}

/** Counts the calls by their region, or by the code of their error. */
async function outcomesOf(calls: readonly Promise<{ readonly region: string }>[]) {
  const counts: Record<string, number> = {};
  for (const result of await Promise.allSettled(calls)) {
    const outcome = result.status === 'fulfilled' ? result.value.region : (result.reason as AtollError).code;
    counts[outcome] = (counts[outcome] ?? 0) + 1;
  }
  return counts;
}

describe('a caller that computes', () => {
  it('can start a read 600 ms after three others', async () => {
    const { cart } = connect().session();
    const reads = ['1', '2', '3'].map((id) => cart.read(id));
    // The three reads reach their queue.
    for (let step = 0; step < 100; step += 1) await Promise.resolve();
    compute(600);
    expect(await outcomesOf([...reads, cart.read('4')])).toEqual({ eu: 4 });
  });

  it.each([
    [1_000, 0.7],
    [400, 2],
  ])('creates %i entities in the nearest region, each after %f ms of its own work', async (count, millis) => {
    const atoll = connect();
    const creates = Array.from({ length: count }, async (_, index) => {
      compute(millis);
      return atoll.session().cart.create(`${count}-${index}`, { coupon: 'A' });
    });
    expect(await outcomesOf(creates)).toEqual({ eu: count });
  });

  it('passes a health check that begins before a stall, even if its host name is new', async () => {
    const eu = createRegionClient({ region: 'eu', url: regions.eu.replace('127.0.0.1', 'localhost') });
    onTestFinished(() => eu.close());
    const isReady = eu.isReady(300);
    compute(700);
    expect(await isReady).toBe(true);
  });
});

it('a session joins the tokens that arrive while it joins others', async () => {
  const { cart } = connect().session();
  const chains = Array.from({ length: 500 }, async (_, index) => {
    await cart.update(`twice-${index}`, { views: { increment: 1 } });
    return cart.update(`twice-${index}`, { views: { increment: 1 } });
  });
  expect(await outcomesOf(chains)).toEqual({ eu: 500 });
});

it('a session with many parallel writes sends another service a token that fits into its headers', async () => {
  const service = createServer((_, response) => response.end());
  onTestFinished(() => void service.close());
  await once(service.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}`;
  const session = connect().session();
  const chains = Array.from({ length: 300 }, async (_, index) => {
    const written = await session.cart.update(`call-${index}`, { views: { increment: 1 } });
    await callHttp(session, `call ${index}`, url);
    return written;
  });
  expect(await outcomesOf(chains)).toEqual({ eu: 300 });
});
