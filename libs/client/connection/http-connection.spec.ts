import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { collectGarbage } from '@atoll/test/collect-garbage.js';
import { NoResponse, RequestRejected } from '../base/errors.js';
import { connectTimed } from './timed-connection.js';

/** Responds with the path, as region us of the deployment that the first part of the path names. */
const server = createServer(({ url = '' }, response) => {
  response.writeHead(200, { 'atoll-region': 'us', 'atoll-deployment': url.split('/')[1] }).end(url);
});
let port: number;
beforeAll(async () => {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  ({ port } = server.address() as AddressInfo);
});
afterAll(() => server.close());

const connect = (url: string, token?: string) => connectTimed({ url, name: url }, token);
const call = { method: 'GET', path: '/v1/entities/cart/42', timeoutMillis: 5_000 } as const;

describe('connectHttp', () => {
  it.each([
    ['', '/v1/entities/cart/42'],
    ['/', '/v1/entities/cart/42'],
    ['/prefix', '/prefix/v1/entities/cart/42'],
    ['/two/parts/', '/two/parts/v1/entities/cart/42'],
  ])('puts the path of its URL before the path of a request: "%s"', async (prefix, expected) => {
    const connection = connect(`http://127.0.0.1:${port}${prefix}`);
    expect((await connection.call(call)).text).toBe(expected);
    connection.close();
  });

  it('keeps to the deployment that responds first, and to its region', async () => {
    const deployment = {};
    const callAs = (region: string, name: string) => {
      const connection = connectTimed({
        url: `http://127.0.0.1:${port}/${name}`,
        name,
        expected: { region, deployment },
      });
      return connection.call(call).finally(() => connection.close());
    };
    await expect(callAs('eu', 'staging')).rejects.toMatchObject({ code: 'wrong_region' });
    await callAs('us', 'production');
    await expect(callAs('us', 'staging')).rejects.toThrow(
      "of deployment 'staging', not of deployment 'production'",
    );
  });

  it('does not keep the request that has opened an idle connection', async () => {
    const connection = connect(`http://127.0.0.1:${port}`);
    onTestFinished(() => connection.close());
    const body = new WeakRef({ text: 'large' });
    await connection.call({ ...call, method: 'POST', body: body.deref() });
    await collectGarbage();
    expect(body.deref()).toBeUndefined();
  });

  it('accepts an IPv6 address in brackets', async () => {
    const failed = connect('http://[::1]:1').call(call);
    await expect(failed).rejects.toThrow(NoResponse);
    await expect(failed).rejects.not.toThrow('ENOTFOUND');
  });

  it.each([
    ['atoll-session', 'invalid_session'],
    ['idempotency-key', 'invalid_mutation_id'],
    ['if-match', 'invalid_request'],
  ])('rejects a value that HTTP cannot carry in %s, and sends nothing', async (name, code) => {
    const connection = connect(`http://127.0.0.1:${port}`);
    for (const value of ['€', 'a\nb']) {
      const headers = { [name]: value };
      const rejected = connection.call({ ...call, headers });
      await expect(rejected).rejects.toThrow(RequestRejected);
      await expect(rejected).rejects.toMatchObject({ code, retryable: false });
      await expect(connection.open({ ...call, headers })).rejects.toMatchObject({ code });
    }
    connection.close();
  });

  it('rejects a token that HTTP cannot carry, without repeating it', async () => {
    const rejected = connect(`http://127.0.0.1:${port}`, 'sécret€').call(call);
    await expect(rejected).rejects.toThrow(/^invalid_request: the bearer token has characters/);
    await expect(rejected).rejects.not.toThrow('sécret');
  });
});
