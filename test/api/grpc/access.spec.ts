import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { roles } from '@atoll/api/operations/definition.js';
import { GrpcTestClient } from '../grpc-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const headersOf = (role: string) => ({ authorization: `Bearer the-${role}-token-of-this-suite` });

let apiServers: MemoryApiServers;
let us: GrpcTestClient;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started(
    roles.map((role) => ({ role, name: role, token: `the-${role}-token-of-this-suite` })),
  );
  us = new GrpcTestClient((await apiServers.listen('us')).grpc);
}, apiServerStartMillisMax);
afterAll(async () => {
  us?.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

describe('access over gRPC', () => {
  it.each([
    ['listEntities', { type: 'cart' }, ['read', 'observe', 'write', 'admin']],
    ['deleteEntity', { type: 'cart', id: '1' }, ['write', 'admin']],
  ] as const)('%s is allowed only for %2$j', async (method, request, allowed) => {
    for (const role of roles) {
      if ((allowed as readonly string[]).includes(role)) await us.call(method, request, headersOf(role));
      else expect((await us.errorOf(method, request, headersOf(role))).code).toBe('permission_denied');
    }
    const problem = await us.errorOf(method, request);
    expect([problem.code, problem.status]).toEqual(['unauthenticated', grpcStatusNumbers.UNAUTHENTICATED]);
  });

  it('rejects a call that names another region or deployment', async () => {
    const expecting = (region: string, deployment: string) => ({
      ...headersOf('read'),
      'atoll-expect-region': region,
      'atoll-expect-deployment': deployment,
    });
    await us.call('listEntities', { type: 'cart' }, expecting('us', 'default'));
    for (const headers of [expecting('eu', 'default'), expecting('us', 'staging')])
      expect((await us.errorOf('listEntities', { type: 'cart' }, headers)).code).toBe('wrong_region');
  });

  it('rejects a feed without a token', async () => {
    const stream = us.stream('followChanges', {});
    const error = await new Promise<{ code: number }>((resolve) =>
      stream.on('data', () => undefined).on('error', (thrown: Error & { code: number }) => resolve(thrown)),
    );
    expect(error.code).toBe(grpcStatusNumbers.UNAUTHENTICATED);
  });

  it('counts requests without a valid token', async () => {
    const metricOf = async () => {
      const metrics = await apiServers.at('us').telemetry.render();
      return Number(/authentication_failures_total{api="grpc"} (\d+)/.exec(metrics)?.[1] ?? 0);
    };
    const before = await metricOf();
    await us.errorOf('getEntity', { type: 'cart', id: '1' });
    await us.errorOf('getEntity', { type: 'cart', id: '1' }, { authorization: 'Bearer an-unknown-token' });
    await us.call('listEntities', { type: 'cart' }, headersOf('read'));
    expect(await metricOf()).toBe(before + 2);
  });
});
