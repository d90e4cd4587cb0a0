import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { feedClientsMax, pageSizeMax } from '@atoll/api/limits.js';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import type { ReaderParts } from '@atoll/engine/reads/reader.js';
import { MemoryWorld } from '../../simulation/harness/memory-world.js';
import { like } from '../../simulation/harness/world-steps.js';
import { useFastClock } from '../../fast-clock.js';
import { invalidRequests, type InvalidRequest } from '../invalid-requests.js';
import { openFeed } from '../feed-client.js';
import { furtherPropertiesOf, sendRequest, type TestResponse } from '../http-client.js';
import apiSchema from '../schema.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

useFastClock();

const tokens = [{ role: 'read', name: 'reader', token: 'the-token-of-a-reader-only' }] as const;
const payment = entity({ fields: { state: counter() }, consistency: 'strong' });
const account = entity({
  fields: { balance: counter() },
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
});
const bench = entity({ fields: { left: counter() }, indexes: { byLeft: { orderBy: 'left' } } });
const carts = defineAtoll({
  entities: {
    ...apiSchema.entities,
    payment,
    account,
    bench,
    memo: entity({ fields: bench.fields }),
  },
});
/** us has another delete rule for `memo`, so it quarantines the memos of eu. */
const otherCarts = defineAtoll({
  entities: {
    cart: apiSchema.entities.cart,
    memo: entity({ fields: bench.fields, onDelete: 'delete-wins' }),
    payment,
    account,
  },
});

let apiServers: MemoryApiServers;
let guarded: MemoryApiServers;
const base = { us: '', eu: '', guarded: '' };
beforeAll(async () => {
  apiServers = await MemoryApiServers.started([], { us: carts, eu: otherCarts });
  guarded = await MemoryApiServers.started(tokens);
  for (const region of ['us', 'eu'] as const) base[region] = (await apiServers.listen(region)).base;
  base.guarded = (await guarded.listen('us')).base;
}, apiServerStartMillisMax);
afterAll(async () => {
  await apiServers.stop();
  await guarded.stop();
}, apiServerStartMillisMax);

type RequestOptions = Parameters<typeof sendRequest>[1];
/** All requests of this suite, with their responses. */
const exchanges: (readonly [RequestOptions, TestResponse])[] = [];
async function send(from: string, request: RequestOptions): Promise<TestResponse> {
  const response = await sendRequest(from, request);
  exchanges.push([request, response]);
  if (response.status >= 400) {
    const code: ErrorCode = response.body.code;
    const unlisted = furtherPropertiesOf(response.body).filter(
      (name) => !errorCatalogue[code].properties?.includes(name),
    );
    expect(unlisted, `properties of ${code} that libs/api/error-catalogue.ts must list`).toEqual([]);
  }
  return response;
}

const get = (url: string, headers = {}) => send(base.us, { method: 'GET', url, headers });
const patch = (id: string, value: object, headers = {}) =>
  send(base.us, { method: 'PATCH', url: `/v1/entities/cart/${id}`, body: JSON.stringify(value), headers });

/** An entity in a shard that no other test writes to. */
const quarantined = ((): string => {
  const written = ['reused', 'late', 'siblings', 'alone', 'early'].map((id) =>
    hashToShard({ type: 'cart', id }, 4),
  );
  for (let count = 0; ; count += 1) {
    if (!written.includes(hashToShard({ type: 'memo', id: `quarantined-${count}` }, 4)))
      return `quarantined-${count}`;
  }
})();
const stock = (id: string, operation: object, headers = {}) =>
  send(base.us, {
    url: `/v1/entities/stock/${id}/changes`,
    body: JSON.stringify({ operations: [{ field: 'units', ...operation }] }),
    headers,
  });

const counted = (from: string, type: string, operation: object, headers: Record<string, string>) =>
  send(from, {
    url: `/v1/entities/${type}/one/changes`,
    body: JSON.stringify({ operations: [{ field: 'left', ...operation }] }),
    headers,
  });

/** Produces each error that depends on the state of the regions. */
const scenarios: Partial<Record<ErrorCode, () => Promise<TestResponse>>> = {
  not_found: () => get('/v1/entities/cart/none'),
  wrong_region: () => get('/v1/entities/cart/none', { 'atoll-expect-region': 'eu' }),
  event_not_found: () => get('/v1/entities/cart/none/point-in-time?before=us~1:0:1'),
  async entity_damaged() {
    const { body } = await patch('damaged', { coupon: 'C' });
    const entity = { type: 'cart', id: 'damaged' };
    const { baseSnapshots, entities } = apiServers.databases.get('us')!;
    const { shard } = entities.get('cart/damaged')!;
    baseSnapshots.set('cart/damaged', { entity, shard, events: 1, state: 'damaged' });
    return get(`/v1/entities/cart/damaged/point-in-time?before=${body.dot}`).finally(() =>
      baseSnapshots.clear(),
    );
  },
  async history_compacted() {
    const { body } = await patch('reused', { coupon: 'C' });
    const entity = { type: 'cart', id: 'reused' };
    const { baseSnapshots, entities } = apiServers.databases.get('us')!;
    const { shard, state } = entities.get('cart/reused')!;
    baseSnapshots.set('cart/reused', {
      entity,
      shard,
      events: 1,
      state: `{"known":${JSON.stringify(body.seen)},"state":${state},"untilMillis":1}`,
    });
    return get(`/v1/entities/cart/reused/point-in-time?before=${body.dot}`).finally(() =>
      baseSnapshots.clear(),
    );
  },
  position_expired() {
    const { lastCompacted } = apiServers.databases.get('us')!.shard(0);
    lastCompacted.set('', { shard: 0, type: 'cart', dot: { actor: 'us~1', seq: 1 }, untilMillis: 1 });
    return get('/v1/changes?after=beginning').finally(() => lastCompacted.clear());
  },
  page_of_other_region: () => get('/v1/entities/cart/1/history?after=eu.1'),
  index_not_ready() {
    const database = apiServers.databases.get('us')!;
    database.indexBuildStep = 0;
    database.indexes.clear();
    const headers = { 'atoll-max-wait': '0' };
    return send(base.us, { url: '/v1/entities/bench/query', body: '{"index":"byLeft"}', headers });
  },
  write_not_found: () => get('/v1/writes/none'),
  barrier_not_found: () => get('/v1/barriers/none'),
  unauthenticated: () => send(base.guarded, { method: 'GET', url: '/v1/entities/cart' }),
  permission_denied: () =>
    send(base.guarded, {
      method: 'DELETE',
      url: '/v1/entities/cart/1',
      headers: { authorization: `Bearer ${tokens[0].token}` },
    }),
  async mutation_reused() {
    await patch('reused', { coupon: 'A' }, { 'idempotency-key': 'one' });
    return patch('reused', { coupon: 'B' }, { 'idempotency-key': 'one' });
  },
  deadline_exceeded: () => patch('late', { coupon: 'A' }, { 'atoll-max-wait': '0' }),
  async observed_required() {
    const operations = [{ field: 'slot', op: 'set', value: 'noon' }];
    const blind = JSON.stringify({ operations, observed: '-' });
    await patch('siblings', { slot: 'one' });
    await send(base.us, { url: '/v1/entities/cart/siblings/changes', body: blind });
    return patch('siblings', { slot: 'two' });
  },
  async entity_quarantined() {
    const operations = [{ field: 'left', op: 'increment', by: 1 }];
    const { body } = await send(base.eu, {
      url: `/v1/entities/memo/${quarantined}/changes`,
      body: JSON.stringify({ operations }),
    });
    return get(`/v1/entities/memo/${quarantined}`, {
      'atoll-session': body.session,
      'atoll-max-wait': '8000',
    });
  },
  async acks_incomplete() {
    apiServers.cut();
    const response = await patch('alone', { coupon: 'A' }, { 'atoll-acks': '1', 'atoll-max-wait': '100' });
    apiServers.heal();
    expect(response.body).toMatchObject({ confirmed: [], unconfirmed: ['eu'], retryable: true });
    expect((await get('/v1/entities/cart/alone')).body.version).toBe(response.body.version);
    return response;
  },
  async no_quorum() {
    apiServers.cut();
    const headers = { 'atoll-consistency': 'quorum', 'atoll-max-wait': '100' };
    const response = await get('/v1/entities/cart/alone', headers);
    apiServers.heal();
    return response;
  },
  too_stale: () => staleRead('reject', 'too_stale'),
  async read_redirected() {
    const response = await staleRead('redirect', 'read_redirected');
    expect(response.body.regions).toEqual(['eu']);
    return response;
  },
  duplicate_entity() {
    const twice = { type: 'account', id: 'k:a', operations: [{ field: 'balance', op: 'increment', by: 1 }] };
    return send(base.us, { url: '/v1/transactions', body: JSON.stringify({ changes: [twice, twice] }) });
  },
  not_leader: () => partitionedStrongRead('not_leader'),
  no_majority: () => partitionedStrongRead('no_majority'),
  async type_moving() {
    // The move waits until eu has closed the phase.
    const admin = (url: string, body: object): Promise<TestResponse> =>
      send(base.us, { url: `/v1/admin/${url}`, body: JSON.stringify(body) });
    const shard = hashToShard({ type: 'bench', id: 'one' }, 4);
    await admin(`shards/${shard}/handover`, { to: 'us', dryRun: false });
    apiServers.links.delay('eu', 'us', 500);
    const moved = admin('types/bench/move', { to: 'strong', dryRun: false });
    const response = await vi.waitFor(
      async () => {
        const response = await counted(
          base.us,
          'bench',
          { op: 'increment', by: 1 },
          { 'atoll-max-wait': '50' },
        );
        expect(response.status).toBe(503);
        return response;
      },
      { timeout: apiServerStartMillisMax, interval: 1 },
    );
    apiServers.links.delay('eu', 'us', 0);
    await moved;
    return response;
  },
  async insufficient_escrow() {
    await stock('sold-out', { op: 'increment', by: 2 });
    return stock('sold-out', { op: 'spend', by: 3 });
  },
  async not_yet_stable() {
    // eu cannot confirm the delete.
    apiServers.cut();
    await stock('deleted', { op: 'increment', by: 2 });
    await send(base.us, { method: 'DELETE', url: '/v1/entities/stock/deleted' });
    const response = await stock('deleted', { op: 'increment', by: 2 }, { 'atoll-max-wait': '100' });
    apiServers.heal();
    return response;
  },
  async reservation_not_found() {
    const { body } = await stock('reserved', { op: 'increment', by: 2 });
    return stock('reserved', { op: 'confirm', reservation: body.dot });
  },
  reservation_in_other_region: () => stock('reserved', { op: 'cancel', reservation: 'eu~1:0:1' }),
  async clock_out_of_bounds() {
    apiServers.wallAheadMillis = 3_600_000;
    const response = await patch('early', { coupon: 'A' });
    apiServers.wallAheadMillis = 0;
    expect((await patch('early', { coupon: 'A' })).status).toBe(200);
    return response;
  },
  async overloaded() {
    // One by one: a busy machine would shed a burst.
    const feeds = [];
    while (feeds.length < feedClientsMax) feeds.push(await openFeed(`${base.us}/v1/changes`));
    const rejected = await get('/v1/changes');
    for (const feed of feeds) feed.close();
    return rejected;
  },
  async internal() {
    const { process, reported } = apiServers.at('us');
    const { readLocal } = process.status;
    process.status.readLocal = () => Promise.reject(new TypeError('an internal detail'));
    const response = await get('/v1/admin/shards');
    process.status.readLocal = readLocal;
    expect(reported.splice(0)).toMatchObject([{ message: 'an internal detail' }]);
    expect(JSON.stringify(response.body)).not.toContain('internal detail');
    return response;
  },
};

/**
 * Of two disconnected regions, the leader of the shard has no majority, and the other region finds no leader.
 */
async function partitionedStrongRead(code: ErrorCode): Promise<TestResponse> {
  const read = (from: string, millis: number): Promise<TestResponse> =>
    send(from, {
      method: 'GET',
      url: '/v1/entities/payment/1',
      headers: { 'atoll-consistency': 'strong', 'atoll-max-wait': String(millis) },
    });
  const partition = async (): Promise<void> => {
    apiServers.heal();
    await vi.waitFor(async () => expect((await read(base.us, 5_000)).body.code).toBe('not_found'), {
      timeout: apiServerStartMillisMax,
    });
    apiServers.cut();
  };
  await partition();
  // While heartbeats are not missing yet, the leader may only be slow: `deadline_exceeded`.
  const found = await vi.waitFor(
    async () => {
      const responses = await Promise.all([read(base.us, 300), read(base.eu, 300)]);
      const response = responses.find(({ body }) => body.code === code);
      // A follower answers `not_leader` only until it knows that it has no majority.
      if (!response && responses.every(({ body }) => body.code === 'no_majority')) await partition();
      expect(response, responses.map(({ body }) => String(body.code)).join()).toBeDefined();
      return response as TestResponse;
    },
    { timeout: apiServerStartMillisMax },
  );
  apiServers.heal();
  return found;
}

/**
 * Reads an entity with a quarantined event: its staleness here is the age of that event. The origin must be
 * fresh enough, so the read is retried in case a busy machine delays its heartbeats.
 */
async function staleRead(fallback: string, code: ErrorCode): Promise<TestResponse> {
  await scenarios.entity_quarantined?.();
  const headers = { 'atoll-consistency': `bounded;max=1500ms;else=${fallback}` };
  for (;;) {
    const response = await get(`/v1/entities/memo/${quarantined}`, headers);
    if (response.body.code === code) return response;
  }
}

describe('the error codes', () => {
  it.each(Object.entries(scenarios) as [ErrorCode, () => Promise<TestResponse>][])(
    'include %s',
    async (code, provoke) => {
      const { status, body } = await provoke();
      expect([status, body.code]).toEqual([errorCatalogue[code].httpStatus, code]);
    },
  );

  it('include owner_moved and unavailable, when the shards have no owner and the region is not ready', async () => {
    // With a simulated clock: if this process pauses until the deadline, the error is `deadline_exceeded`.
    const world = await MemoryWorld.started({ regions: ['us'], shards: 1 });
    await world.run(world.region('us').stop());
    await expect(like(world, 'us')).rejects.toMatchObject({ code: 'owner_moved' });

    const { process } = guarded.at('us');
    await process.stop();
    process.readiness.whyNotReady = () =>
      Promise.resolve(new OperatingError('unavailable', 'A shard has no owner.'));
    const { body } = await send(base.guarded, { method: 'GET', url: '/readyz' });
    expect(body.code).toBe('unavailable');
  });

  // With regions of its own: the process really stops when it notices this state.
  it('include database_replaced, when the region does not serve with an empty database', async (test) => {
    const servers = await MemoryApiServers.started([]);
    test.onTestFinished(() => servers.stop());
    const { base: us } = await servers.listen('us');
    servers.at('us').process.lifecycle.note({ kind: 'loss-found', loss: 'it is empty' });
    const { status, body } = await send(us, { method: 'GET', url: '/v1/entities/cart/1' });
    const ready = await send(us, { method: 'GET', url: '/readyz' });
    expect(ready.body).toMatchObject({ code: 'database_replaced', state: 'stopped' });
    expect([status, body.code]).toEqual([503, 'database_replaced']);
  });

  it('include session_lost_writes, with a token that the client can continue with', async () => {
    const { body } = await patch('lost', { coupon: 'A' });
    const { shard, dot } = parseDot(String(body.dot))!;
    const { parts } = apiServers.at('us').process.reader as unknown as { parts: ReaderParts };
    const state = parts.ownedShards.stateOf(shard)!;
    const { actors } = state;
    state.actors = { ...actors, lastSeqs: new Map([[dot.actor, dot.seq - 1]]) };
    const rejected = await get('/v1/entities/cart/lost', { 'atoll-session': body.session });
    expect([rejected.status, rejected.body.code]).toEqual([409, 'session_lost_writes']);
    expect(rejected.body.lostWrites).toMatchObject([{ region: 'us', last: body.dot }]);
    const { status } = await get('/v1/entities/cart/lost', { 'atoll-session': rejected.body.session });
    state.actors = actors;
    expect(status).toBe(200);
  });

  it('all occur in this suite', () => {
    const covered = [
      ...invalidRequests.map(({ code }) => code),
      ...Object.keys(scenarios),
      'owner_moved',
      'unavailable',
      'database_replaced',
      'session_lost_writes',
    ];
    expect(Object.keys(errorCatalogue).filter((code) => !covered.includes(code))).toEqual([]);
  });
});

const long = 'x'.repeat(513);
const read = (name: string, url: string, code: ErrorCode): InvalidRequest => ({
  name,
  method: 'GET',
  url,
  code,
});
const nulInIds = JSON.stringify({ ids: ['a\u0000b'] });
const nulInBatch = JSON.stringify({ changes: [{ type: 'cart', id: 'a\u0000b', kind: 'delete' }] });
const nearlyNothing = '{"operations":[{"field":"views","op":"increment","by":1e-400}]}';
const formatErrors: readonly InvalidRequest[] = [
  {
    name: 'a number that underflows',
    url: '/v1/entities/cart/1/changes',
    body: nearlyNothing,
    code: 'out_of_range',
  },
  read('a page that is too long', `/v1/entities/cart?limit=${pageSizeMax + 1}`, 'out_of_range'),
  read('a history that is too long', `/v1/entities/cart/1/history?limit=${pageSizeMax + 1}`, 'out_of_range'),
  read('a list of conflicts that is too long', `/v1/conflicts?limit=${pageSizeMax + 1}`, 'out_of_range'),
  read('a quarantine that is too long', `/v1/admin/quarantine?limit=${pageSizeMax + 1}`, 'out_of_range'),
  read('an id that is too long', `/v1/entities/cart/${long}`, 'too_large'),
  read('a list position that is too long', `/v1/entities/cart?after=${long}`, 'too_large'),
  read('a mutation id that is too long', `/v1/writes/${long}`, 'too_large'),
  read('a barrier token that is too long', `/v1/barriers/${'x'.repeat(49_153)}`, 'too_large'),
  {
    name: 'U+0000 in one of several ids',
    url: '/v1/entities/cart/get',
    body: nulInIds,
    code: 'invalid_value',
  },
  { name: 'U+0000 in an id of a batch', url: '/v1/batch', body: nulInBatch, code: 'invalid_value' },
  {
    name: 'a body that is too large for an operation without a body',
    url: '/v1/barriers',
    body: `"${'x'.repeat(1024 * 1024)}"`,
    code: 'too_large',
  },
  {
    ...read('acks of an operation that writes nothing', '/v1/entities/cart/1/history', 'acks_not_available'),
    headers: { 'atoll-acks': 'all' },
  },
  {
    name: 'a shard that cannot exist',
    url: '/v1/admin/shards/1024/handover',
    body: '{"to":"eu"}',
    code: 'out_of_range',
  },
];

type Described = Readonly<
  Record<string, { readonly responses: Readonly<Record<string, { description: string }>> }>
>;

describe('the OpenAPI description lists the status and code of', () => {
  it.each(formatErrors)('$name ($code)', async ({ code, ...request }) => {
    const { status, body } = await send(base.us, request);
    expect([status, body.code]).toEqual([errorCatalogue[code].httpStatus, code]);
  });

  it('every response in this suite', async () => {
    for (const { code: _code, path: _path, ...request } of invalidRequests) await send(base.us, request);
    const { body } = await get('/openapi.json');
    const paths = Object.entries(body.paths as Readonly<Record<string, Described>>);
    const matching = paths.map(
      ([path, methods]) => [new RegExp(`^${path.replaceAll(/{\w+}/g, '[^/]+')}$`), methods] as const,
    );
    const undeclared = new Set<string>();
    for (const [{ method = 'POST', url }, { status, body: problem }] of exchanges) {
      const [place = ''] = url.split('?');
      const key = method.toLowerCase();
      const found = matching.find(([pattern, methods]) => pattern.test(place) && methods[key]);
      const description = found?.[1][key]?.responses[status]?.description ?? '';
      const isDescribed = status < 400 ? description !== '' : description.includes(`\`${problem.code}\``);
      if (!isDescribed) undeclared.add(`${method} ${place.slice(0, 60)}: ${status} ${problem.code ?? ''}`);
    }
    expect(exchanges.length).toBeGreaterThan(invalidRequests.length + formatErrors.length);
    expect([...undeclared]).toEqual(['GET /v2/entities: 404 route_not_found', 'GET /openapi.json: 200 ']);
  });
});
