import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { roles } from '@atoll/api/operations/definition.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const tokenOf = (role: string) => ({ authorization: `Bearer the-${role}-token-of-this-suite` });

const tokensOfRoles = roles.map((role) => ({ role, name: role, token: `the-${role}-token-of-this-suite` }));

let apiServers: MemoryApiServers;
let base: string;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started(tokensOfRoles);
  await apiServers.at('us').app.listen(0, '127.0.0.1');
  base = await apiServers.at('us').app.getUrl();
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);

describe('access', () => {
  it.each([
    ['/livez', 200],
    ['/readyz', 200],
    ['/openapi.json', 200],
    ['/docs', 200],
    ['/docs/viewer.js', 200],
    ['/docs/package.json', 404],
    ['/docs/..%2Fpackage.json', 404],
    ['/metrics', 401],
    ['/v1/entities/cart', 401],
    ['/v1/changes', 401],
    ['/v1/admin/topology', 401],
    ['/nowhere', 404],
  ])('GET %s without a token returns %i', async (url, status) => {
    const response = await sendRequest(base, { method: 'GET', url });
    expect(response.status).toBe(status);
    if (status === 401) expect(response.headers.get('www-authenticate')).toBe('Bearer realm="atoll"');
    if (status >= 400)
      expect(response.body.code).toBe(status === 401 ? 'unauthenticated' : 'route_not_found');
  });

  it.each([
    ['GET', '/v1/entities/cart', undefined, ['read', 'observe', 'write', 'admin']],
    ['POST', '/v1/entities/cart/get', '{"ids":["1"]}', ['read', 'observe', 'write', 'admin']],
    ['GET', '/v1/conflicts', undefined, ['read', 'observe', 'write', 'admin']],
    ['POST', '/v1/barriers', undefined, ['read', 'observe', 'write', 'admin']],
    ['GET', '/metrics', undefined, ['metrics', 'read', 'observe', 'write', 'admin']],
    ['PATCH', '/v1/entities/cart/1', '{"coupon":"A"}', ['write', 'admin']],
    ['POST', '/v1/batch', '{"changes":[{"type":"cart","id":"1","kind":"delete"}]}', ['write', 'admin']],
    ['DELETE', '/v1/entities/cart/1', undefined, ['write', 'admin']],
    ['GET', '/v1/admin/topology', undefined, ['observe', 'admin']],
    ['GET', '/v1/admin/links', undefined, ['observe', 'admin']],
    ['GET', '/v1/admin/shards', undefined, ['observe', 'admin']],
    ['GET', '/v1/admin/quarantine', undefined, ['observe', 'admin']],
    ['GET', '/v1/admin/slo', undefined, ['observe', 'admin']],
    ['GET', '/v1/admin/verification', undefined, ['observe', 'admin']],
    ['POST', '/v1/admin/verify', '{}', ['observe', 'admin']],
    ['POST', '/v1/admin/repair', '{"entity":{"type":"cart","id":"1"}}', ['admin']],
    ['POST', '/v1/admin/escrow/drain', '{"to":"eu"}', ['admin']],
    ['POST', '/v1/admin/erase', '{"type":"cart","id":"1","reason":"test"}', ['admin']],
    ['POST', '/v1/admin/escrow/resume', '{}', ['admin']],
    ['POST', '/v1/admin/upgrade/finish', '{}', ['admin']],
    ['POST', '/v1/admin/escrow/revoke', '{"from":"eu","databaseIsDestroyed":true}', ['admin']],
  ] as const)('%s %s is allowed only for %4$j', async (method, url, body, allowed) => {
    for (const role of roles) {
      const { status, body: problem } = await sendRequest(base, {
        method,
        url,
        body,
        headers: tokenOf(role),
      });
      if ((allowed as readonly string[]).includes(role)) expect([role, status]).toEqual([role, 200]);
      else expect([role, status, problem.code]).toEqual([role, 403, 'permission_denied']);
    }
  });

  it('tells each caller its name and role', async () => {
    for (const role of ['read', 'observe', 'write', 'admin']) {
      const { body } = await sendRequest(base, { method: 'GET', url: '/v1/caller', headers: tokenOf(role) });
      expect(body).toEqual({ name: role, role, region: 'us', deployment: 'default' });
    }
  });

  it('lets only operators see the writes of other tokens', async () => {
    const headers = { ...tokenOf('write'), 'idempotency-key': 'secret-write' };
    await sendRequest(base, { method: 'DELETE', url: '/v1/entities/cart/1', headers });
    const seenBy = async (role: string) =>
      (await sendRequest(base, { method: 'GET', url: '/v1/writes/secret-write', headers: tokenOf(role) }))
        .status;
    const statuses = await Promise.all(['write', 'read', 'observe', 'admin'].map(seenBy));
    expect(statuses).toEqual([200, 404, 200, 200]);
  });

  it('is not given to web pages while there are no tokens', async () => {
    const { app, tokens } = apiServers.at('us');
    tokens.replace([]);
    const statusFor = async (host: string) =>
      (await app.inject({ url: '/v1/entities/cart', headers: { host } })).statusCode;
    const statuses = [await statusFor('localhost:7410'), await statusFor('evil.example:7410')];
    tokens.replace(tokensOfRoles);
    expect(statuses).toEqual([200, 401]);
  });

  it('writes the name of the token to the audit', async () => {
    const { audited } = apiServers.at('us');
    audited.splice(0);
    const drain = { url: '/v1/admin/escrow/drain', body: '{"to":"eu","dryRun":false}' };
    const { headers } = await sendRequest(base, { ...drain, headers: tokenOf('admin') });
    const requestId = headers.get('atoll-request-id');
    const line = { action: 'DrainEscrow', target: { to: 'eu' }, caller: 'admin', role: 'admin', requestId };
    expect(audited).toMatchObject([
      { ...line, dryRun: false, outcome: 'requested' },
      { ...line, dryRun: false, outcome: 'done' },
    ]);
  });

  it('writes dry runs and rejected commands of operators to the audit', async () => {
    const { audited } = apiServers.at('us');
    audited.splice(0);
    const post = async (path: string, body: object) =>
      (
        await sendRequest(base, {
          url: `/v1/admin/${path}`,
          body: JSON.stringify(body),
          headers: tokenOf('admin'),
        })
      ).body;
    expect((await post('voters', { change: 'add', region: 'mars' })).detail).toMatch(
      /not a configured region/,
    );
    expect(await post('types/cart/move', { to: 'strong' })).toMatchObject({
      goal: 'strong',
      applied: false,
      done: false,
    });
    expect((await post('types/stock/move', { to: 'strong' })).code).toBe('level_not_available');
    const dry = { region: 'us', applied: false, counters: [], next: null };
    expect(await post('escrow/drain', { to: 'eu' })).toEqual(dry);
    expect(await post('escrow/revoke', { from: 'eu', databaseIsDestroyed: true })).toEqual(dry);
    expect((await post('escrow/revoke', { from: 'eu' })).code).toBe('invalid_request');
    expect(audited).toMatchObject([
      { action: 'ChangeVoters', dryRun: true, outcome: 'rejected', code: 'invalid_request' },
      { action: 'MoveType', target: { type: 'cart', to: 'strong', abort: false }, outcome: 'done' },
      { action: 'MoveType', outcome: 'rejected', code: 'level_not_available' },
      { action: 'DrainEscrow', dryRun: true, outcome: 'done' },
      { action: 'RevokeEscrow', target: { from: 'eu' }, outcome: 'done' },
    ]);
  });

  it('rejects an unknown token before it reads the body', async () => {
    const headers = { authorization: 'Bearer an-unknown-token' };
    const { body } = await sendRequest(base, { url: '/v1/batch', body: '{"changes":', headers });
    expect(body.code).toBe('unauthenticated');
  });

  it('counts requests without a valid token', async () => {
    const metricOf = async () => {
      const { body } = await sendRequest(base, { method: 'GET', url: '/metrics', headers: tokenOf('read') });
      return Number(/authentication_failures_total{api="http"} (\d+)/.exec(body)?.[1] ?? 0);
    };
    const before = await metricOf();
    for (const headers of [{}, { authorization: 'Bearer an-unknown-token' }, tokenOf('read')])
      await sendRequest(base, { method: 'GET', url: '/v1/entities/cart', headers });
    expect(await metricOf()).toBe(before + 2);
  });
});
