import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { buildCli } from '@atoll/cli/cli.js';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import type { EntityQuery, FieldOperation, JsonObject } from '@atoll/api/types.js';
import { addWinsSet, counter, defineAtoll, entity, flag, lastWriterWins } from '@atoll/schema';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const order = entity({
  fields: {
    customer: lastWriterWins(z.string()),
    placedAt: lastWriterWins(z.string()),
    speed: lastWriterWins(z.string(), { default: 'normal' }),
    archived: flag({ concurrent: 'enable-wins' }),
    tags: addWinsSet(),
    views: counter(),
    any: lastWriterWins(),
  },
  indexes: {
    byCustomer: { by: ['customer'], orderBy: 'placedAt' },
    bySpeed: { by: ['speed', 'archived'] },
    byTag: { by: ['tags'] },
    byViews: { orderBy: 'views' },
    byAny: { by: ['any'], orderBy: 'any' },
  },
});
const schema = defineAtoll({ entities: { order } });

let servers: MemoryApiServers;
let base: string;
let grpc: GrpcTestClient;
let client: RegionClient;
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  const listening = await servers.listen('us');
  base = listening.base;
  grpc = new GrpcTestClient(listening.grpc);
  client = createRegionClient({ region: 'us', url: base });
  const write = (id: string, values: JsonObject): Promise<unknown> => {
    const operations = Object.entries(values).map(([field, value]): FieldOperation =>
      field === 'tags' ? { field, op: 'add', element: value } : { field, op: 'set', value },
    );
    return client.change({ type: 'order', id }, { operations }, { mutationId: id });
  };
  await write('a', { customer: 'c17', placedAt: '2026-03', tags: 'gift' });
  await write('b', { customer: 'c17', placedAt: '2025-12', speed: 'fast' });
  await write('c', { customer: 'c17', placedAt: '2026-01', any: { x: 1, y: 2 } });
  await write('query', { placedAt: '2026-02' });
}, apiServerStartMillisMax);
afterAll(async () => {
  grpc?.close();
  client?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const c17 = { index: 'byCustomer', where: { customer: 'c17' } };

describe('a query', () => {
  it.each<[EntityQuery, string]>([
    [c17, 'b c a'],
    [{ ...c17, range: { gte: '2026-01' }, order: 'desc' }, 'a c'],
    [{ ...c17, range: { gt: '2025-12', lt: '2026-03' } }, 'c'],
    [{ index: 'byCustomer', where: { customer: null } }, 'query'],
    [{ index: 'bySpeed', where: { speed: 'normal', archived: false } }, 'a c query'],
    [{ index: 'byTag', where: { tags: 'gift' } }, 'a'],
    [{ index: 'byViews', range: { lte: 0 } }, 'a b c query'],
    [{ index: 'byAny', where: { any: { y: 2, x: 1 } } }, 'c'],
    [{ index: 'byAny', where: { any: null }, range: { lt: 'z' } }, ''],
  ])('%j finds %j', async (query, ids) => {
    const { entities, next } = await client.query('order', query);
    expect([entities.map(({ id }) => id).join(' '), next]).toEqual([ids, null]);
  });

  it('shows entities as a read does, and counts only on request', async () => {
    const page = await client.query('order', { index: 'byCustomer', where: { customer: null } });
    const { value, version } = await client.read({ type: 'order', id: 'query' });
    expect(page.entities).toMatchObject([{ value, version }]);
    expect(page).not.toHaveProperty('count');
    expect(await client.query('order', { ...c17, limit: 1, count: true })).toMatchObject({ count: 3 });
  });

  it('continues a page of HTTP over gRPC, at a level', async () => {
    const { next: after } = await client.query('order', { ...c17, order: 'desc', limit: 1 });
    const request = { type: 'order', index: 'byCustomer', whereJson: '{"customer":"c17"}', order: 'desc' };
    const { message } = await grpc.call(
      'queryEntities',
      { ...request, rangeJson: '{"gte":"2026"}', after, count: true },
      { 'atoll-consistency': 'quorum' },
    );
    expect(message).toMatchObject({ entities: [{ id: 'c' }], count: 2, region: 'us' });
    const rejection = await grpc.errorOf('queryEntities', { ...request, whereJson: '[' });
    expect(rejection.code).toBe('invalid_request');
  });

  it.each([
    [{ index: 'byCustomer' }, 'invalid_request', '/where/customer'],
    [{ ...c17, where: { customer: 'c17', speed: 'fast' } }, 'invalid_request', '/where/speed'],
    [{ ...c17, where: ['c17'] }, 'invalid_request', '/where'],
    [{ ...c17, where: { customer: 17 } }, 'invalid_value', '/where/customer'],
    [{ index: 'bySpeed', where: { speed: 'fast', archived: 'false' } }, 'invalid_value', '/where/archived'],
    [{ index: 'byTag', where: { tags: ['gift'] } }, 'invalid_value', '/where/tags'],
    [{ index: 'byTag', where: { tags: 'gift' }, range: { gt: 1 } }, 'invalid_request', '/range'],
    [{ index: 'byViews', range: { gt: '1' } }, 'invalid_value', '/range/gt'],
    [{ index: 'byAny', where: { any: 1 }, range: { gt: 1, lt: 'z' } }, 'invalid_value', '/range'],
    [{ ...c17, range: { gt: 'a', gte: 'a' } }, 'invalid_request', '/range'],
    [{ ...c17, range: { gt: null } }, 'invalid_request', '/range/gt'],
    [{ ...c17, range: { lt: 'ä'.repeat(128) } }, 'invalid_value', '/range/lt'],
    [{ ...c17, after: 'a' }, 'invalid_request', '/after'],
    [{ ...c17, after: '!' }, 'invalid_request', '/after'],
    [{ ...c17, limit: 0 }, 'invalid_request', '/limit'],
    [{ ...c17, orderBy: 'views' }, 'invalid_request', '/orderBy'],
  ])('is rejected for %j', async (query, code, path) => {
    const { body } = await sendRequest(base, {
      url: '/v1/entities/order/query',
      body: JSON.stringify(query),
    });
    expect(body).toMatchObject({ code, errors: [{ path }] });
  });
});

describe('the indexes of a type', () => {
  it('are in the list of types', async () => {
    const [{ indexes } = { indexes: {} }] = await client.types();
    expect(indexes).toMatchObject({
      byCustomer: { by: ['customer'], orderBy: 'placedAt' },
      byTag: { by: ['tags'], orderBy: null },
    });
    const { message } = await grpc.call('describeTypes', {});
    expect(JSON.parse(message.types[0].indexesJson)).toEqual(indexes);
  });

  it('are in `atoll status` while they are built', async () => {
    const status = async (): Promise<string> => {
      let out = '';
      const write = (text: string): void => void (out += text);
      const context = {
        streams: { out: write, err: write },
        signalExitCode: () => undefined,
        onExit: () => undefined,
      };
      await buildCli(context).parseAsync(['status', '--endpoint', `us=${base}`], { from: 'user' });
      return out;
    };
    const database = servers.databases.get('us')!;
    database.indexBuildStep = 0;
    for (const record of database.indexes.values()) record.progress = { isReady: false, done: 1, total: 4 };
    await expect(client.query('order', c17, { maxWaitMillis: 0 })).rejects.toMatchObject({
      problem: { status: 503, code: 'index_not_ready', retryable: true, progress: { done: 1, total: 4 } },
    });
    expect(await status()).toContain('us is building the index byCustomer of order: 1 of 4 entities');
    database.indexBuildStep = 1;
    await client.query('order', c17, { maxWaitMillis: 30_000 });
    expect(await status()).not.toContain('byCustomer');
  });
});
