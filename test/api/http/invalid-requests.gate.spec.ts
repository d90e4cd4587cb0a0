import { connect } from 'node:net';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { invalidRequests } from '../invalid-requests.js';
import { sendRequest, stateOf } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

let apiServers: MemoryApiServers;
let base: string;
let before: string;

beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  await apiServers.at('us').app.listen(0, '127.0.0.1');
  base = await apiServers.at('us').app.getUrl();
  await sendRequest(base, { method: 'PATCH', url: '/v1/entities/cart/bad', body: '{"coupon":"START"}' });
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);
beforeEach(async () => {
  before = await stateOf(base, ['cart', 'record']);
});
afterEach(async () => {
  expect(await stateOf(base, ['cart', 'record'])).toBe(before);
  expect(apiServers.at('us').reported).toEqual([]);
});

describe('an invalid request fails with its code and changes nothing:', () => {
  it.each(invalidRequests)('$name ($code)', async ({ code, path, ...request }) => {
    const { status, headers, body } = await sendRequest(base, request);
    expect(body).toMatchObject({
      code,
      status: errorCatalogue[code].httpStatus,
      title: errorCatalogue[code].title,
      region: 'us',
      requestId: expect.stringMatching(/^[0-9a-f-]{36}$/),
    });
    expect(status).toBe(errorCatalogue[code].httpStatus);
    expect(headers.get('content-type')).toMatch(/^application\/problem\+json/);
    if (path !== undefined) expect(body.errors[0]?.path).toBe(path);
  });

  it.each([
    [
      'headers over their limit',
      `GET /livez HTTP/1.1\r\nhost: x\r\na: ${'x'.repeat(70_000)}\r\n\r\n`,
      413,
      'too_large',
    ],
    ['the method CONNECT', 'CONNECT x:80 HTTP/1.1\r\nhost: x\r\n\r\n', 404, 'route_not_found'],
    [
      'an unsupported Expect header',
      'GET /livez HTTP/1.1\r\nhost: x\r\nexpect: wonders\r\nconnection: close\r\n\r\n',
      400,
      'invalid_request',
    ],
    [
      'a request without a Host header',
      'GET /v1/entities/none/1 HTTP/1.1\r\nconnection: close\r\n\r\n',
      404,
      'unknown_type',
    ],
    [
      'an unknown method',
      'FOO /livez HTTP/1.1\r\nhost: x\r\n\r\n',
      400,
      'invalid_request',
      'The method must be GET, HEAD, POST, PATCH or DELETE.',
    ],
    [
      'an unknown HTTP version',
      'GET /livez HTTP/7.1\r\n\r\n',
      400,
      'invalid_request',
      'The request is not valid HTTP/1.1.',
    ],
    ['text that is not HTTP', 'hello\r\n\r\n', 400, 'invalid_request'],
  ])('%s', async (_name, text, status, code, detail = '') => {
    const response = await new Promise<string>((resolve, reject) => {
      let received = '';
      const socket = connect(Number(new URL(base).port), '127.0.0.1', () => socket.write(text));
      socket.setEncoding('utf8').on('data', (chunk: string) => (received += chunk));
      socket.on('close', () => resolve(received)).on('error', reject);
    });
    const [head = '', body = ''] = response.split('\r\n\r\n');
    expect(head).toMatch(new RegExp(`^HTTP/1.1 ${status} `));
    expect(JSON.parse(body)).toMatchObject({ code, region: 'us', detail: expect.stringContaining(detail) });
  });
});
