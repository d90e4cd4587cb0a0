import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import type { OperationName } from '@atoll/api/operations.js';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { errorCodes, type ErrorCode } from '@atoll/core/error-codes.js';
import type { RegionFact } from '@atoll/core/lifecycle/region-state.js';
import type { ReaderParts } from '@atoll/engine/reads/reader.js';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins, text } from '@atoll/schema';
import { useFastClock } from '../../fast-clock.js';
import { GrpcTestClient } from '../grpc-client.js';
import { furtherPropertiesOf } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';
import { startExpiring } from '../purged-regions.js';
import { grpcOperations } from './atoll-proto.js';
import { asJson, sendOverGrpc, sendOverHttp, type ApiRequest, type ApiResponse } from './both-protocols.js';

useFastClock();

const entities = {
  cart: entity({
    fields: { coupon: lastWriterWins(), views: counter(), wish: text() },
    indexes: { byCoupon: { by: ['coupon'], orderBy: 'views', totals: ['views'] } },
  }),
  account: entity({
    fields: { views: counter() },
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    publish: { fields: ['views'] },
  }),
  stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
  log: entity({ fields: { views: counter() } }),
};
const schema = defineAtoll({ entities });
/** The other regions have another delete rule for `log`, so they quarantine its events. */
const schemaOfEu = defineAtoll({
  entities: { ...entities, log: entity({ fields: { views: counter() }, onDelete: 'delete-wins' }) },
});

const cart = (id: string) => ({ type: 'cart', id });
const account = (id: string) => ({ type: 'account', id: `acme:${id}` });
const view = { operations: [{ field: 'views', op: 'increment', by: 1 }] };
const patiently = { 'atoll-max-wait': '15000' };
const everywhere = { ...patiently, 'atoll-acks': 'all' };
const strongly = { ...patiently, 'atoll-consistency': 'strong' };
/**
 * All attempts of a write have one mutation id. So a command that differs between the protocols fails with
 * `mutation_reused`.
 */
const once = (key: string) => ({ ...everywhere, 'idempotency-key': key });

interface Endpoints {
  readonly base: string;
  readonly grpc: GrpcTestClient;
}

async function listen(regions: MemoryApiServers): Promise<Endpoints> {
  const { base, grpc } = await regions.listen('us');
  return { base, grpc: new GrpcTestClient(grpc) };
}

let servers: MemoryApiServers;
let us: Endpoints;
let eu: string;

/** Sends a request that must succeed, to build a situation. */
async function prepare(
  name: OperationName,
  request: ApiRequest,
  base = us.base,
): Promise<ApiResponse['body']> {
  const { body } = await sendOverHttp(base, name, { headers: patiently, ...request });
  expect(body).not.toHaveProperty('code');
  return body;
}

beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schemaOfEu, ap: schema });
  us = await listen(servers);
  eu = (await servers.listen('eu')).base;
  const { dot } = await prepare('ChangeEntity', { path: account('a'), body: view });
  const shard = String(parseDot(dot)?.shard);
  await prepare('HandOver', { path: { shard }, body: { to: 'us', dryRun: false } });

  // Two carts get a conflict between an update and a delete. A later write meets one of them.
  servers.links.isolate('eu', ['us', 'ap']);
  for (const id of ['open', 'met']) {
    await prepare('PatchEntity', { path: cart(id), body: { coupon: 'TEN' } });
    await prepare('DeleteEntity', { path: cart(id) }, eu);
  }
  servers.links.healAll();
  const { token } = await prepare('CreateBarrier', {}, eu);
  await prepare('AwaitBarrier', { path: { token } });
  const operations = [{ field: 'wish', op: 'splice', index: 0, delete: 0, insert: 'tea' }];
  await prepare('ChangeEntity', {
    path: cart('met'),
    body: { operations, note: 'called' },
    headers: once('met'),
  });
  await prepare('ChangeEntity', { path: cart('met'), body: { ...view, observed: '-' } });
}, apiServerStartMillisMax);
afterEach(() => servers.links.healAll());
afterAll(async () => {
  us?.grpc.close();
  expect(servers.at('us').reported).toEqual([]);
  await servers.stop();
}, apiServerStartMillisMax);

/** Of the values that differ between any two responses, only the types remain. */
function comparable({ body, headers }: ApiResponse): object {
  const stable = JSON.stringify(body, (name, value) => {
    if (['requestId', 'stalenessMs', 'expiredForMs'].includes(name)) return typeof value;
    return name === 'detail' ? value.replace(/\d+ ms/g, 'N ms') : value;
  });
  const names = ['atoll-region', 'atoll-session', 'etag', 'retry-after'];
  return {
    body: JSON.parse(stable),
    headers: Object.fromEntries(names.map((name) => [name, headers[name]])),
  };
}

/**
 * Sends a request over both protocols until the responses are equal, because the region can change between
 * the two.
 *
 * @param code the error that the request, or the first change of a batch, must have
 * @returns its problem
 */
function expectSame(
  name: OperationName,
  request: ApiRequest,
  code?: ErrorCode,
  { base, grpc } = us,
): Promise<object> {
  const compare = async (): Promise<object> => {
    const overGrpc = await sendOverGrpc(grpc, name, request);
    const overHttp = await sendOverHttp(base, name, request);
    const problem = overHttp.body.outcomes?.[0].error ?? overHttp.body;
    expect(problem.code, problem.detail).toBe(code);
    expect(comparable({ ...overGrpc, body: asJson(overGrpc.body, overHttp.body) })).toEqual(
      comparable(overHttp),
    );
    return problem;
  };
  return vi.waitFor(compare, { timeout: 15_000 });
}

const type = { type: 'cart' };

/**
 * For each operation: requests that succeed, and whose responses together have as many properties as
 * possible.
 */
const requests: Partial<Record<OperationName, () => ApiRequest[] | Promise<ApiRequest[]>>> = {
  GetCaller: () => [{}],
  DescribeTypes: () => [{}],
  GetEntity: () => [{ path: cart('open') }, { path: account('a'), headers: strongly }],
  ListEntities: () => [
    { path: type, query: { limit: 1 } },
    { path: type, query: { after: 'met', removed: true, deleted: true } },
  ],
  GetEntities: () => [
    { path: type, body: { ids: ['open', 'none'] } },
    { path: type, body: { ids: ['met'], texts: { wish: '' } } },
    { path: type, body: { ids: ['none'], texts: { wish: '' } } },
  ],
  QueryEntities: () => [
    {
      path: type,
      body: { index: 'byCoupon', where: { coupon: 'TEN' }, order: 'desc', limit: 1, count: true },
    },
    { path: type, body: { index: 'byCoupon', where: { coupon: 'TEN' }, range: { gt: 0 } } },
    { path: type, body: { index: 'byCoupon', in: { coupon: ['TEN', null] }, select: [], count: true } },
    { path: type, body: { index: 'byCoupon', in: { coupon: ['TEN', null] }, limit: 0, totals: true } },
  ],
  GetEntityAt: async () => {
    const { entries } = await prepare('GetHistory', { path: cart('met') });
    return [{ path: cart('met'), query: { before: entries[0].dot } }];
  },
  ListChangedEntities: () => [{ path: type, body: { since: '2000-01-01T00:00:00Z' } }],
  GetHistory: () => [{ path: cart('met') }, { path: cart('met'), query: { limit: 1 } }],
  ChangeEntity: () =>
    [undefined, true, ['coupon']].map((returning) => ({
      path: cart('changed'),
      body: { ...view, note: 'seen', returning },
      headers: once('change'),
    })),
  PatchEntity: () => [{ path: cart('patched'), body: { coupon: { a: [1, null] } }, headers: once('patch') }],
  DeleteEntity: () => [{ path: account('deleted'), headers: once('delete') }],
  Batch: () => {
    const changes = [
      { ...cart('batch'), ...view, mutationId: 'batch-1', ifNoneMatch: '*' },
      { ...cart('batch'), operations: [{ field: 'size', op: 'set', value: 1 }] },
      { ...cart('batch'), kind: 'delete', mutationId: 'batch-2' },
    ];
    return [{ body: { changes }, headers: everywhere }];
  },
  DryRun: () => {
    const entities = [
      { ...cart('dry'), changes: [{ ...view, restoring: true }, { kind: 'delete' }] },
      { ...cart('dry'), changes: [{ kind: 'delete' }] },
      { ...cart('dry'), changes: [view, { operations: [{ field: 'size', op: 'set', value: 1 }] }] },
    ];
    return [{ body: { entities } }];
  },
  Transact: () => {
    const changes = ['a', 'b'].map((id) => ({ ...account(id), ...view }));
    const absent = { ...account('absent'), version: '-' };
    const run = { partitionKey: absent.id.split(':')[0], reads: [absent], result: '"first"' };
    return [
      { body: { changes, note: 'both' }, headers: once('transact') },
      { body: { changes: [], run }, headers: once('function') },
      { body: { changes, run }, headers: once('function') },
      { body: { changes: [], run }, headers: once('function') },
    ];
  },
  FollowChanges: () => [
    { query: { ...cart('open'), after: 'beginning' } },
    { query: { ...cart('open'), after: 'beginning', values: false } },
  ],
  ListConflicts: () => [{}, { query: cart('open') }, { query: { ...cart('met'), state: 'past' } }],
  SummarizeConflicts: () => [{}],
  GetWrite: () => [{ path: { mutationId: 'met' } }],
  CreateBarrier: () => [{}],
  AwaitBarrier: async () => [{ path: { token: (await prepare('CreateBarrier', {})).token } }],
};

/** Expects the error of the case over both protocols. */
type Send = (name: OperationName, request: ApiRequest, to?: Endpoints) => Promise<void>;

/** Sends a change alone, and in a batch. */
async function sendChange(
  send: Send,
  path: { type: string; id: string },
  body: object,
  headers = {},
): Promise<void> {
  await send('ChangeEntity', { path, body, headers: { ...headers, 'idempotency-key': path.id } });
  await send('Batch', { body: { changes: [{ ...path, ...body, mutationId: path.id }] }, headers });
}

/** The staleness of an entity with a quarantined event is the age of that event. */
async function readStale(send: Send, fallback: string): Promise<void> {
  const path = { type: 'log', id: 'stale' };
  await prepare('ChangeEntity', { path, body: view }, eu);
  await send('GetEntity', { path, headers: { 'atoll-consistency': `bounded;max=1500ms;else=${fallback}` } });
}

/** It has regions of its own, because the region does not serve again. */
async function readAfter(send: Send, fact: RegionFact): Promise<void> {
  const regions = await MemoryApiServers.started();
  const stopped = await listen(regions);
  onTestFinished(() => regions.stop());
  onTestFinished(() => stopped.grpc.close());
  regions.at('us').process.lifecycle.note(fact);
  await send('GetEntity', { path: cart('1') }, stopped);
}

/** For each error with further properties: requests whose problems together have all of them. */
/** Regions that have purged the cart `gone`, and a position from before its delete. */
async function afterPurge() {
  const { servers: regions, purgeAll } = await startExpiring(schema, 'cart');
  onTestFinished(() => regions.stop());
  const { base } = await regions.listen('us');
  await prepare('ChangeEntity', { path: cart('gone'), body: view }, base);
  const { position } = await prepare('FollowChanges', { query: { ...type, after: 'beginning' } }, base);
  await purgeAll();
  const purged = await listen(regions);
  onTestFinished(() => purged.grpc.close());
  return { purged, position };
}

const errors: Partial<Record<ErrorCode, (send: Send) => Promise<void>>> = {
  async not_found(send) {
    await prepare('EraseEntity', { body: { ...cart('erased'), reason: 'ticket 17', dryRun: false } });
    await send('GetEntity', { path: cart('erased') });
    await send('GetEntity', { path: cart('none') });
    await send('GetEntity', { path: account('none'), headers: strongly });
    await send('GetEntity', { path: cart('gone') }, (await afterPurge()).purged);
  },
  async position_expired(send) {
    const { purged, position } = await afterPurge();
    await send('FollowChanges', { query: { ...type, after: position }, isRejected: true }, purged);
  },
  async insufficient_escrow(send) {
    const operations = [{ field: 'units', op: 'spend', by: 3 }];
    await sendChange(send, { type: 'stock', id: 'sold-out' }, { operations });
  },
  async precondition_failed(send) {
    for (const conditions of [{ seen: {} }, { unchanged: { fields: ['views'], digest: 'other' } }])
      for (const path of [cart('met'), account('a')])
        await send('DeleteEntity', { path, headers: { 'atoll-conditions': JSON.stringify(conditions) } });
  },
  async mutation_reused(send) {
    const numbered = (key: string) => ({ ...once(key), 'idempotency-numbers': `${'a'.repeat(22)}:1` });
    await prepare('ChangeEntity', { path: cart('holder'), body: view, headers: numbered('holder') });
    await send('ChangeEntity', { path: cart('substitute'), body: view, headers: numbered('substitute') });
  },
  // The id of the entity is also the key.
  mutation_expired: (send) => sendChange(send, cart('us.01000000-0000-7000-8000-000000000000'), view),
  page_of_other_region: (send) => send('GetHistory', { path: cart('met'), query: { after: 'eu.1' } }),
  async session_lost_writes(send) {
    // A session token omits the events that all regions have.
    servers.links.isolate('ap', ['us', 'eu']);
    const write = await prepare('ChangeEntity', { path: cart('lost'), body: view });
    const { shard, dot } = parseDot(write.dot)!;
    const { parts } = servers.at('us').process.reader as unknown as { parts: ReaderParts };
    const state = parts.ownedShards.stateOf(shard)!;
    const { actors } = state;
    state.actors = { ...actors, lastSeqs: new Map([[dot.actor, dot.seq - 1]]) };
    await sendChange(send, cart('lost'), view, { 'atoll-session': write.session });
    state.actors = actors;
  },
  async not_caught_up(send) {
    servers.links.isolate('eu', ['us', 'ap']);
    const { commands } = servers.at('eu').process;
    const write = { entity: cart('ahead'), kind: 'update', ...view } as const;
    const { session } = await commands.handle(write, { maxWaitMillis: 5_000 });
    await sendChange(send, cart('elsewhere'), view, { 'atoll-session': session, 'atoll-max-wait': '0' });
    // Without a maximum wait, the region gives up when it knows that eu is out of reach.
    await sendChange(send, cart('elsewhere'), view, { 'atoll-session': session });
  },
  async index_not_ready(send) {
    const database = servers.databases.get('us')!;
    database.indexBuildStep = 0;
    database.indexes.clear();
    const body = { index: 'byCoupon', where: { coupon: 'TEN' } };
    await send('QueryEntities', { path: type, body, headers: { 'atoll-max-wait': '0' } });
  },
  too_stale: (send) => readStale(send, 'reject'),
  read_redirected: (send) => readStale(send, 'redirect'),
  async acks_incomplete(send) {
    servers.links.isolate('ap', ['us', 'eu']);
    const headers = { 'atoll-acks': 'all', 'atoll-max-wait': '200' };
    await sendChange(send, cart('unconfirmed'), view, headers);
    const changes = [{ ...account('a'), ...view }];
    await send('Transact', { body: { changes }, headers: { ...headers, 'idempotency-key': 'partly' } });
  },
  async not_leader(send) {
    const { dot } = await prepare('ChangeEntity', { path: account('a'), body: view });
    const path = { shard: String(parseDot(dot)?.shard) };
    await prepare('HandOver', { path, body: { to: 'eu', dryRun: false } });
    servers.cut();
    const read = { path: account('a'), headers: strongly };
    await expect.poll(() => sendOverHttp(us.base, 'GetEntity', read)).toHaveProperty('body.leader');
    await send('GetEntity', read);
    servers.heal();
    await expect.poll(() => sendOverHttp(us.base, 'GetEntity', read)).toHaveProperty('body.value');
    await prepare('HandOver', { path, body: { to: 'us', dryRun: false } });
  },
  async no_majority(send) {
    servers.links.isolate('us', ['eu', 'ap']);
    const read = { path: account('a'), headers: { ...strongly, 'atoll-max-wait': '0' } };
    await expect.poll(() => sendOverHttp(us.base, 'GetEntity', read)).toHaveProperty('body.unreachable');
    await send('GetEntity', read);
    servers.links.healAll();
    await expect
      .poll(() => sendOverHttp(us.base, 'GetEntity', { ...read, headers: strongly }))
      .toHaveProperty('body.value');
  },
  async overloaded(send) {
    const regions = await MemoryApiServers.started([], { us: schema, eu: schema }, { requestsMax: 8 });
    const isolated = await listen(regions);
    onTestFinished(() => regions.stop());
    onTestFinished(() => isolated.grpc.close());
    regions.cut();
    const read = { path: cart('1'), headers: { ...patiently, 'atoll-consistency': 'quorum' } };
    const waiting = Array.from({ length: 4 }, () => sendOverHttp(isolated.base, 'GetEntity', read));
    await expect.poll(() => regions.at('us').process.admission.inProgress.requests).toBe(waiting.length);
    await send('GetEntity', read, isolated);
    await prepare('ChangeEntity', { path: cart('1'), body: view }, isolated.base);
    regions.heal();
    await Promise.all(waiting);
  },
  unavailable: (send) => readAfter(send, { kind: 'bootstrapping', bootstrap: {} }),
  database_replaced: (send) => readAfter(send, { kind: 'loss-found', loss: 'it is empty' }),
};

describe('gRPC returns the same as HTTP', { timeout: apiServerStartMillisMax }, () => {
  it.each(grpcOperations.map(([name]) => name as OperationName))('for %s', async (name) => {
    const cases = (await requests[name]?.()) ?? [];
    expect(cases, `Add ${name} to \`requests\` in this file`).not.toEqual([]);
    for (const request of cases) await expectSame(name, request);
  });

  it('for invalid fields', async () => {
    await expectSame('GetEntities', { path: type, body: { ids: ['', '..'] } }, 'invalid_request');
    await expectSame('GetEntities', { path: type, body: { ids: ['a\u0000'] } }, 'invalid_value');
    await expectSame('ListEntities', { path: type, query: { limit: 5_000 } }, 'out_of_range');
    const changes = Array.from({ length: 501 }, () => ({ ...cart('many'), ...view }));
    await expectSame('Batch', { body: { changes } }, 'too_large');
  });

  it.each(errorCodes.filter((code) => errorCatalogue[code].properties))('for the error %s', async (code) => {
    const compared = new Set<string>();
    await errors[code]?.(async (name, request, to) => {
      for (const property of furtherPropertiesOf(await expectSame(name, request, code, to)))
        compared.add(property);
    });
    const hint = `\`errors.${code}\` in this file must produce the properties that libs/api/error-catalogue.ts lists`;
    expect(compared, hint).toEqual(new Set(errorCatalogue[code].properties));
  });
});
