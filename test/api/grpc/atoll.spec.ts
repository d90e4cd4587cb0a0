import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import { errorCatalogue, grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { messageBytesMax } from '@atoll/api/limits.js';
import { invalidRequests } from '../invalid-requests.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';
import { asGrpcRequest } from '../as-grpc-request.js';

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
const get = async (url: string) => (await sendRequest(base, { method: 'GET', url })).body;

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

  it('writes and reads the same entities as HTTP', async () => {
    const operations = [
      operation('coupon', 'set', { value: 'A' }),
      operation('lines', 'at', { key: 'k', then: { op: 'increment', by: 2 } }),
    ];
    const write = await us.call(
      'changeEntity',
      { type: 'cart', id: 'g-1', operations },
      { 'idempotency-key': 'g-key' },
    );
    expect(write.message).toMatchObject({
      type: 'cart',
      id: 'g-1',
      mutationId: 'g-key',
      replayed: false,
      region: 'us',
    });
    expect(write.metadata).toMatchObject({
      'atoll-region': 'us',
      etag: `"${write.message.version}"`,
      'atoll-session': write.message.session,
    });

    const overHttp = await get('/v1/entities/cart/g-1');
    const { message } = await us.call('getEntity', { type: 'cart', id: 'g-1' });
    const { valueJson, seen, stalenessMs: _age, texts: _texts, ...rest } = message;
    const numbers = Object.fromEntries(Object.entries(seen).map(([actor, seq]) => [actor, Number(seq)]));
    const { session: _session, stalenessMs: _ageThere, ...same } = { ...overHttp };
    expect({ ...rest, seen: numbers, value: JSON.parse(valueJson), session: undefined }).toEqual({
      ...same,
      session: undefined,
    });
    expect(Object.values(seen)).toEqual([expect.any(String)]);
    const again = await us.call(
      'changeEntity',
      { type: 'cart', id: 'g-1', operations },
      { 'idempotency-key': 'g-key' },
    );
    expect(again.message).toMatchObject({ replayed: true, dot: write.message.dot });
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

  it('patches, deletes, lists, batches and returns histories', async () => {
    await us.call('patchEntity', { type: 'record', id: 'g-2', fieldsJson: '{"value":{"a":[1,null]}}' });
    const listed = await us.call('listEntities', { type: 'record', limit: 1 });
    expect(listed.message.entities).toMatchObject([{ id: 'g-2', valueJson: '{"value":{"a":[1,null]}}' }]);
    expect(listed.message.next).toBe('g-2');
    const batch = await us.call('batch', {
      changes: [
        {
          type: 'record',
          id: 'g-3',
          operations: [operation('value', 'set', { value: 1 })],
          mutationId: 'g-b',
        },
        { type: 'record', id: 'g-3', operations: [operation('size', 'set', { value: 1 })] },
        { type: 'record', id: 'g-2', kind: 'delete' },
      ],
    });
    expect(batch.message.outcomes).toMatchObject([
      { ok: true, write: { id: 'g-3', mutationId: 'g-b' } },
      { ok: false, error: { code: 'unknown_field', errors: [{ path: '/changes/1/operations/0/field' }] } },
      { ok: true, write: { id: 'g-2' } },
    ]);
    const many = await us.call('getEntities', { type: 'record', ids: ['g-2', 'g-3'] });
    expect(many.message.entities.map(({ valueJson }: { valueJson: string }) => valueJson)).toEqual([
      'null',
      '{"value":1}',
    ]);
    const history = await us.call('getHistory', { type: 'record', id: 'g-2' });
    expect(history.message.entries.map(({ kind }: { kind: string }) => kind)).toEqual(['delete', 'update']);
    expect(history.message.entries[1].changes).toMatchObject([
      { field: 'value', changeJson: '{"value":{"a":[1,null]}}' },
    ]);
  });

  it('returns write states, barriers and operator reports', async () => {
    const write = await us.call('deleteEntity', { type: 'record', id: 'g-4' }, { 'idempotency-key': 'g-d' });
    const status = await us.call('getWrite', { mutationId: 'g-d' });
    expect(status.message).toMatchObject({
      type: 'record',
      id: 'g-4',
      attempts: [{ dot: write.message.dot, region: 'us' }],
    });
    const barrier = await us.call('createBarrier', {});
    expect((await us.call('awaitBarrier', { token: barrier.message.token })).message).toMatchObject({
      reached: true,
      missing: [],
    });
    expect((await us.call('listConflicts', { type: 'cart' })).message).toMatchObject({
      conflicts: [],
      region: 'us',
    });
  });

  it('has the sides of a conflict, its place in a read, and the write that met it', async () => {
    const cart = { type: 'cart', id: 'both' };
    const eu = await apiServers.listen('eu');
    const setCoupon = () =>
      us.call('changeEntity', { ...cart, operations: [operation('coupon', 'set', { value: 'TEN' })] });
    apiServers.cut();
    await setCoupon();
    const { body: deleted } = await sendRequest(eu.base, { method: 'DELETE', url: '/v1/entities/cart/both' });
    apiServers.heal();
    await expect
      .poll(async () => (await us.call('getEntity', cart)).message, { timeout: apiServerStartMillisMax })
      .toMatchObject({ conflicts: [{ field: '*', path: [] }] });
    const changes = [{ field: 'coupon', changeJson: '{"value":"TEN"}' }];
    const sides = [
      { kept: true, changes, valueJson: expect.stringContaining('TEN') },
      { kept: false, kind: 'delete' },
    ];
    expect((await us.call('listConflicts', cart)).message).toMatchObject({
      conflicts: [{ decision: 'user', sides, removedJson: 'null' }],
    });
    await setCoupon();
    expect((await us.call('listConflicts', { ...cart, state: 'past' })).message).toMatchObject({
      conflicts: [{ metBy: expect.stringMatching(/^us/) }],
    });
    expect((await us.call('getHistory', { ...cart, limit: 1 })).message).toMatchObject({
      entries: [{ met: [{ field: '*', lost: [deleted.dot] }] }],
    });
  });

  it.each([
    ['getEntity', { type: 'cart', id: 'none' }, 'not_found'],
    ['getWrite', { mutationId: 'none' }, 'write_not_found'],
    ['awaitBarrier', { token: 'none' }, 'barrier_not_found'],
  ] as const)('returns error details when %s finds nothing', async (method, request, code) => {
    const problem = await us.errorOf(method, request);
    expect(problem).toMatchObject({
      code,
      status: grpcStatusNumbers[errorCatalogue[code].grpcStatus],
      metadata: { retryable: 'false', requestId: expect.any(String), region: 'us' },
    });
    if (code === 'not_found') expect(problem.metadata).toMatchObject({ seen: '{}', version: '-' });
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
