import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import { errorCatalogue, grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { messageBytesMax } from '@atoll/api/limits.js';
import { useFastClock } from '../../fast-clock.js';
import { invalidRequests } from '../invalid-requests.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';
import { asGrpcRequest } from '../as-grpc-request.js';

useFastClock();

let apiServers: MemoryApiServers;
let base: string;
let us: GrpcTestClient;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  const listening = await apiServers.listen('us');
  base = listening.base;
  us = new GrpcTestClient(listening.grpc);
}, apiServerStartMillisMax);
afterAll(async () => {
  us.close();
  expect(apiServers.at('us').reported).toEqual([]);
  await apiServers.stop();
}, apiServerStartMillisMax);

const operation = (field: string, op: string, args: object) => ({
  field,
  op,
  argumentsJson: JSON.stringify(args),
});

describe('gRPC', () => {
  it('rejects a message over the limit', async () => {
    const argumentsJson = 'x'.repeat(1024 * 1024);
    const changes = Array.from({ length: 17 }, (_, at) => ({
      type: 'cart',
      id: `${at}`,
      operations: [{ field: 'coupon', op: 'set', argumentsJson }],
    }));
    expect(await us.errorOf('batch', { changes })).toMatchObject({
      status: 3,
      code: 'too_large',
      detail: expect.stringContaining(String(messageBytesMax)),
      metadata: { region: 'us', retryable: 'false' },
    });
  });

  it('reads the consistency level from metadata', async () => {
    const operations = [operation('coupon', 'set', { value: 'A' })];
    // Session tokens omit events that all regions have.
    apiServers.cut();
    const causal = { 'atoll-consistency': 'causal' };
    const post = await us.call('changeEntity', { type: 'cart', id: 'g-post', operations }, causal);
    const headers = { ...causal, 'atoll-session': post.message.session };
    await us.call('changeEntity', { type: 'cart', id: 'g-reply', operations }, headers);
    const { session } = (await us.call('getEntity', { type: 'cart', id: 'g-reply' }, causal)).message;
    const overHttp = await sendRequest(base, {
      method: 'GET',
      url: '/v1/entities/cart/g-reply',
      headers: causal,
    });
    expect(session).toBe(overHttp.body.session);
    const [actor, shard, seq] = String(post.message.dot).split(':');
    const { actors, cursors } = JSON.parse(Buffer.from(session.split('.')[0], 'base64url').toString());
    expect(cursors[shard ?? ''][actors.indexOf(actor)]).toBeGreaterThanOrEqual(Number(seq));
    apiServers.heal();
  });

  it.each(
    invalidRequests.flatMap((bad) => {
      const request = asGrpcRequest(bad);
      return request === undefined ? [] : [{ ...bad, ...request }];
    }),
  )('rejects like HTTP: $name ($code)', async ({ method, request, headers, code, path }) => {
    const problem = await us.errorOf(method, request, headers);
    expect([problem.code, problem.status]).toEqual([
      code,
      grpcStatusNumbers[errorCatalogue[code].grpcStatus],
    ]);
    if (path !== undefined) expect(problem.errors[0]?.path).toBe(path);
  });

  it.each([
    ['a value with U+0000', '{"value":"a\\u0000"}', 'invalid_value', '/operations/0/value'],
    ['arguments that are not an object', '[1]', 'invalid_request', '/operations/0'],
    ['arguments that rename the operation', '{"op":"clear"}', 'invalid_request', '/operations/0/op'],
    ['an error in the middle of a surrogate pair', '😀', 'invalid_request', undefined],
    ['100,000 levels', '['.repeat(100_000), 'too_deep', undefined],
    ['more than 1 MiB', `"${'x'.repeat(1_100_000)}"`, 'too_large', undefined],
  ])('rejects arguments with %s', async (_name, argumentsJson, code, path) => {
    const operations = [{ field: 'coupon', op: 'set', argumentsJson }];
    const problem = await us.errorOf('changeEntity', { type: 'cart', id: '1', operations });
    expect([problem.code, problem.errors[0]?.path]).toEqual([code, path]);
  });

  it('streams changes, and resumes', async () => {
    const stream = us.stream('followChanges', {});
    await once(stream, 'metadata');
    await us.call('patchEntity', { type: 'cart', id: 'g-s', fieldsJson: '{"coupon":"A"}' });
    const [first] = await once(stream, 'data');
    expect(first).toMatchObject({
      type: 'cart',
      id: 'g-s',
      cause: 'local',
      valueJson: expect.stringContaining('"coupon":"A"'),
    });
    stream.on('error', () => undefined).cancel();
    await us.call('patchEntity', { type: 'cart', id: 'g-s', fieldsJson: '{"coupon":"B"}' });
    const resumed = us.stream('followChanges', { after: first.position });
    const [second] = await once(resumed, 'data');
    expect(second.valueJson).toContain('"coupon":"B"');
    resumed.on('error', () => undefined).cancel();
    const rejected = us.stream('followChanges', { after: 'nonsense' });
    const [error] = await once(
      rejected.on('data', () => undefined),
      'error',
    ).catch((thrown: unknown) => [thrown]);
    expect(error).toMatchObject({ code: grpcStatusNumbers.INVALID_ARGUMENT });
  });

  it('serves health checks and reflection', async () => {
    const check = (service: string) =>
      new Promise((resolve) =>
        us.health.check!({ service }, (error: unknown, response: unknown) => resolve(error ?? response)),
      );
    expect(await check('')).toEqual({ status: 'SERVING' });
    expect(await check('atoll.v1.Atoll')).toEqual({ status: 'SERVING' });
    expect(await check('nothing')).toMatchObject({ code: grpcStatusNumbers.NOT_FOUND });
    expect(await us.reflectedServices()).toEqual(
      expect.arrayContaining(['atoll.v1.Atoll', 'grpc.health.v1.Health']),
    );
  });

  it('reflects messages with the names of the .proto files, so that grpcurl accepts them', async () => {
    const types = await us.reflectedTypes('atoll.v1.Entity');
    const entity = types.find(({ name }) => name === 'Entity');
    expect(entity.field.map(({ name }: { readonly name: string }) => name)).toContain('value_json');
    const entries = types.flatMap(({ nestedType }) =>
      nestedType.filter(({ options }: { readonly options: object }) => 'mapEntry' in (options ?? {})),
    );
    expect(entries.map(({ name }) => name)).toContain('SeenEntry');
    for (const { name } of entries) expect(name).toMatch(/^[A-Z]\w*Entry$/);
  });
});

describe('an overloaded region', () => {
  /** Simulates requests in progress. Returns a function that ends them. */
  function occupy(kind: 'read' | 'write', count: number, bytes = 0): () => void {
    const { admission } = apiServers.at('us').process;
    const tickets = Array.from({ length: count }, () => admission.admitRequest(kind, 'local'));
    for (const ticket of tickets) ticket.addBytes(bytes);
    return () => {
      for (const ticket of tickets) ticket.end();
    };
  }
  const operations = [operation('coupon', 'set', { value: 'A' })];
  const batch = { changes: [{ type: 'cart', id: 'g-full', operations }] };
  const overHttp = (url: string) => sendRequest(base, { method: 'GET', url });

  it('returns overloaded with a retry pause, over gRPC and HTTP, but still serves operators', async () => {
    const release = occupy('read', limitsDefault.requestsMax);
    for (const [method, request] of Object.entries({ batch, getEntity: { type: 'cart', id: 'g-1' } })) {
      const problem = await us.errorOf(method, request);
      expect(problem).toMatchObject({
        code: 'overloaded',
        status: grpcStatusNumbers.RESOURCE_EXHAUSTED,
        metadata: { retryable: 'true', region: 'us', requestId: expect.any(String) },
        trailers: {
          'retry-after': '1',
          'atoll-error-code': 'overloaded',
          'atoll-retryable': 'true',
        },
      });
    }
    const rejected = await overHttp('/v1/entities/cart/g-1');
    expect([rejected.status, rejected.body.code, rejected.headers.get('retry-after')]).toEqual([
      429,
      'overloaded',
      '1',
    ]);
    expect((await overHttp('/v1/admin/shards')).status).toBe(200);
    expect(await overHttp('/metrics')).toMatchObject({
      body: expect.stringContaining(`atoll_requests_in_flight ${limitsDefault.requestsMax}`),
    });
    release();
    await us.call('batch', batch);
  });

  it('stops reading a body at the limit, and releases everything when a request ends', async () => {
    const { admission } = apiServers.at('us').process;
    const room = 100_000;
    const release = occupy('read', 1, limitsDefault.requestBytesMax - room);
    const large = [operation('coupon', 'set', { value: 'x'.repeat(2 * room) })];
    expect((await us.errorOf('changeEntity', { type: 'cart', id: 'g-full', operations: large })).code).toBe(
      'overloaded',
    );
    await us.call('changeEntity', { type: 'cart', id: 'g-full', operations });
    const body = JSON.stringify({ coupon: 'x'.repeat(2 * room) });
    const overHttps = await sendRequest(base, { method: 'PATCH', url: '/v1/entities/cart/g-full', body });
    expect(overHttps.body.code).toBe('overloaded');
    release();
    await vi.waitFor(
      () => expect(admission.inProgress).toEqual({ requests: 0, bytes: 0, commands: 0, commandBytes: 0 }),
      apiServerStartMillisMax,
    );
  });

  it('rejects a message that is too large before it is complete', async () => {
    const large = [operation('coupon', 'set', { value: 'x'.repeat(10_000_000) })];
    const changes = [{ type: 'cart', id: 'g-full', operations: large }];
    expect((await us.errorOf('batch', { changes })).code).toBe('too_large');
  });

  it('returns its error before the deadline of the call', async () => {
    apiServers.cut();
    const acks = { 'atoll-acks': 'all' };
    const pending = us.errorOf('changeEntity', { type: 'cart', id: 'g-late', operations }, acks, 1_000);
    expect((await pending).code).toBe('acks_incomplete');
    apiServers.heal();
  });
});
