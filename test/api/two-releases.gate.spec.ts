import { randomUUID } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { operations, type OperationName } from '@atoll/api/operations.js';
import type { FieldOperation } from '@atoll/api/types.js';
import { connectAtoll } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import * as schema from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { GrpcTestClient } from './grpc-client.js';
import { grpcOperations } from './grpc/atoll-proto.js';
import { sendOverGrpc, sendOverHttp, type ApiRequest } from './grpc/both-protocols.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';

useFastClock();

const { addWinsSet, boundedCounter, counter, entity, lastWriterWins, multiValue, orderedStatus, text } =
  schema;
const address = z.object({ street: z.string() });
const common = {
  name: lastWriterWins(z.string()),
  tags: addWinsSet(),
  body: text(),
  units: boundedCounter({ min: 0 }),
  slots: multiValue(z.array(z.string()), { merge: (siblings) => siblings.flatMap((one) => one ?? []) }),
};
const options = { indexes: { byName: { by: ['name'] } }, publish: { fields: ['name'] } } as const;
const ledger = entity({ fields: { total: counter() }, consistency: 'strong' });
const older = schema.defineAtoll({
  entities: {
    ledger,
    order: entity({
      fields: { ...common, address: lastWriterWins(address), state: orderedStatus(['placed', 'shipped']) },
      ...options,
    }),
  },
});
const newer = schema.defineAtoll({
  entities: {
    ledger,
    order: entity({
      fields: {
        ...common,
        address: lastWriterWins(address.extend({ floor: z.int().optional() })),
        state: orderedStatus({ placed: 0, packed: 0.5, shipped: 1 }),
        remark: text(),
        gifts: boundedCounter({ min: 0 }),
      },
      ...options,
    }),
  },
});

/** us has the older release, eu the newer one. */
const regions = ['us', 'eu'] as const;
type Region = (typeof regions)[number];
let servers: MemoryApiServers;
const at = {} as Record<Region, RegionClient>;
const grpc = {} as Record<Region, GrpcTestClient>;

beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: older, eu: newer });
  for (const region of regions) {
    const addresses = await servers.listen(region);
    at[region] = createRegionClient({ region, url: addresses.base });
    grpc[region] = new GrpcTestClient(addresses.grpc);
    await vi.waitUntil(() => at[region].isReady(), apiServerStartMillisMax);
  }
}, apiServerStartMillisMax);
afterAll(async () => {
  for (const client of [...Object.values(at), ...Object.values(grpc)]) client.close();
  await servers?.stop();
});

const order = (id: string) => ({ type: 'order', id });
const set = (field: string, value: unknown) => ({ field, op: 'set', value }) as FieldOperation;
const converged = () => awaitConvergence([at.us, at.eu], apiServerStartMillisMax);
const change = (region: Region, id: string, ...operations: FieldOperation[]) =>
  at[region].change(order(id), { operations }, { mutationId: randomUUID() });
const atoll = (...args: string[]) => runAtoll({ us: at.us.url, eu: at.eu.url }, args);
const splice = (field: string) => ({ field, op: 'splice', index: 0, delete: 0, insert: 'Hi' });
const increment = (field: string) => ({ field, op: 'increment', by: 5 });
const home = { street: 'Main St', floor: 3 };

async function valuesOf(id: string) {
  await converged();
  return Promise.all(regions.map(async (region) => (await at[region].read(order(id))).value));
}

describe('a region with the older release', () => {
  it('keeps a new property everywhere when its client changes another property', async () => {
    await change('eu', 'street', set('address', home));
    const [read] = await valuesOf('street');
    await change('us', 'street', set('address', { ...(read?.address as object), street: 'High St' }));
    const moved = { address: { street: 'High St', floor: 3 } };
    expect(await valuesOf('street')).toMatchObject([moved, moved]);
  });

  it('rejects a value of the new property that is not stored', async () => {
    await expect(change('us', 'unstored', set('address', home))).rejects.toMatchObject({
      code: 'invalid_value',
      problem: { errors: [{ path: '/operations/0/value/floor' }] },
    });
  });

  it('shows a new status, accepts it back, and advances from it', async () => {
    await change('eu', 'status', set('state', 'packed'));
    expect(await valuesOf('status')).toMatchObject([{ state: 'packed' }, { state: 'packed' }]);
    expect(await change('us', 'status', set('state', 'packed'))).toMatchObject({ changed: false });
    await change('us', 'status', set('state', 'shipped'));
    expect(await valuesOf('status')).toMatchObject([{ state: 'shipped' }, { state: 'shipped' }]);
  });

  it('restores a new property with atoll undo', async () => {
    await change('eu', 'undo', set('address', home));
    await converged();
    const since = (await at.us.history(order('undo'), {})).entries[0]!.time.wallMillis + 1;
    await expect.poll(Date.now).toBeGreaterThan(since);
    await change('us', 'undo', set('address', { street: 'Wrong St' }));
    await atoll('undo', 'order', 'undo', '--since', new Date(since).toISOString(), '--apply');
    expect(await valuesOf('undo')).toMatchObject([{ address: home }, { address: home }]);
  });

  it('lists the new fields that atoll undo does not restore', async () => {
    await change('eu', 'hidden', set('address', home), splice('remark'));
    await converged();
    const since = (await at.us.history(order('hidden'), {})).entries[0]!.time.wallMillis + 1;
    await expect.poll(Date.now).toBeGreaterThan(since);
    const period = ['--since', new Date(since).toISOString()];
    const undo = async () => (await atoll('undo', 'order', 'hidden', ...period, '--apply')).out;
    await change('us', 'hidden', set('name', 'Wrong'));
    expect(await undo()).not.toContain('does not declare');
    await at.us.remove(order('hidden'), { mutationId: randomUUID() });
    expect((await undo()).match(/\w+\W+the release in this region does not declare it/g)).toEqual([
      expect.stringContaining('remark'),
    ]);
  });

  it('lists the new fields that the restore of a deleted entity leaves out', async () => {
    await change('eu', 'revived', set('address', home), splice('remark'));
    await converged();
    servers.cut();
    await at.eu.remove(order('revived'), { mutationId: randomUUID() });
    await change('us', 'revived', set('name', 'Ada'));
    servers.heal();
    await converged();
    const client = connectAtoll<typeof older>({ regions: { us: at.us.url }, nearest: 'us' });
    const orders = client.session().order;
    const [conflict] = (await orders.conflicts({ id: 'revived' })).conflicts;
    const edit = conflict!.sides.find(({ kind }) => kind === 'update')!;
    const { left } = await orders.restore(conflict!, edit, { basedOn: await orders.read('revived') });
    client.close();
    expect(left).toEqual([{ field: 'remark', reason: expect.stringContaining('does not declare') }]);
    expect((await valuesOf('revived'))[1]).toMatchObject({ name: 'Ada', address: home });
  });

  it('exports no new field, and imports a new property only with --restoring', async ({ onTestFinished }) => {
    await change('eu', 'exported', set('address', home), splice('remark'));
    await converged();
    const { out } = await atoll('export', 'order');
    expect(out).not.toContain('remark');
    const directory = await mkdtemp(join(tmpdir(), 'atoll-releases-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    const file = join(directory, 'orders.jsonl');
    await writeFile(
      file,
      out
        .split('\n')
        .find((line) => line.includes('exported'))!
        .replace('exported', 'copy'),
    );
    expect((await atoll('import', 'order', file)).err).toContain('would drop it');
    expect(await atoll('import', 'order', file, '--restoring')).toMatchObject({ code: 0 });
    expect(await valuesOf('copy')).toMatchObject([{ address: home }, { address: home }]);
  });

  it('merges siblings over gRPC as over HTTP', async () => {
    servers.cut();
    for (const region of regions) {
      const body = { operations: [set('slots', [region])], observed: '-' };
      await sendOverGrpc(grpc[region], 'ChangeEntity', { path: order('merged'), body });
    }
    servers.heal();
    expect(await valuesOf('merged')).toMatchObject([{ slots: ['eu', 'us'] }, { slots: ['eu', 'us'] }]);
    const { body } = await sendOverGrpc(grpc.us, 'GetEntity', { path: order('merged') });
    expect(JSON.parse(body.valueJson)).toMatchObject({ slots: ['eu', 'us'] });
  });

  it.each([{ select: ['remark'] }, { texts: { remark: 'AA==' } }])('rejects a read with %j', async (part) => {
    const request = { path: { type: 'order' }, body: { ids: ['exported'], ...part } };
    expect((await sendOverHttp(at.us.url, 'GetEntities', request)).body).toMatchObject({
      code: 'unknown_field',
      detail: expect.stringContaining("order has no field 'remark'") as string,
    });
  });
});

describe('the keys under which fields are stored', () => {
  const path = order('all');
  const type = { type: 'order' };
  const spend = { operations: [{ field: 'units', op: 'spend', by: 1_000 }] };
  const failing = [
    spend,
    { operations: [{ field: 'units', op: 'confirm', reservation: 'us~1:0:99' }] },
    { operations: [{ ...splice('body'), index: 99 }] },
    { operations: [set('slots', [])] },
    { operations: [{ field: 'gifts', op: 'clear' }, set('name', 1)] },
  ];
  const apply = { dryRun: false };
  const sharedCall = { route: 'POST /v1/entities/:type/:id/changes', path, query: {}, headers: {} };
  let barrier: string;

  /** Those that remove data come last. */
  const requests = (): Record<OperationName, ApiRequest[]> => ({
    GetEntity: [{ path }],
    GetEntities: [{ path: type, body: { ids: ['all'], texts: { body: 'AA==' } } }],
    ListEntities: [{ path: type, query: { removed: true, deleted: true } }],
    QueryEntities: [{ path: type, body: { index: 'byName', where: { name: 'Ann' }, limit: 1 } }],
    GetHistory: [{ path }, { path: order('deleted') }, { path, query: { limit: 1 } }],
    GetEntityAt: [{ path, query: { at: new Date().toISOString() } }],
    ListChangedEntities: [{ path: type, body: { since: '2000-01-01T00:00:00Z' } }],
    FollowChanges: [{ query: { ...path, after: 'beginning' } }],
    ListConflicts: [{}, { limit: 1 }, order('deleted'), { state: 'past' }, { state: 'past', limit: 1 }].map(
      (query) => ({ query }),
    ),
    SummarizeConflicts: [{}],
    DescribeTypes: [{}],
    ChangeEntity: [
      ...failing.map((body) => ({ path, body })),
      { path, body: { operations: [set('tags', [])] } },
      {
        path,
        body: { operations: [{ field: 'tags', op: 'remove', element: 'a' }] },
        headers: { 'atoll-conditions': '{"seen":{}}' },
      },
    ],
    PatchEntity: [{ path, body: { body: '' } }],
    Batch: [{ body: { changes: failing.map((one) => ({ ...path, ...one })) } }],
    DryRun: [{ body: { entities: failing.map((one) => ({ ...path, changes: [one] })) } }],
    Transact: [{ body: { changes: [{ type: 'ledger', id: '1', operations: [set('total', 'x')] }] } }],
    ReadCalls: [{ body: { calls: [{ ...sharedCall, route: 'GET /v1/entities/:type/:id', body: '' }] } }],
    WriteCalls: [{ body: { calls: failing.map((one) => ({ ...sharedCall, body: JSON.stringify(one) })) } }],
    GetWrite: [{ path: { mutationId: 'met' } }],
    Verify: [{ body: { ...path, deep: true } }],
    Repair: [{ body: { entity: path } }],
    MoveType: [{ path: type, body: { to: 'strong' } }],
    PublishType: [{ path: type, body: apply }],
    HandOver: [{ path: { shard: '0' }, body: { to: 'eu' } }],
    ChangeVoters: [{ body: { change: 'remove', region: 'eu' } }],
    JoinRegion: [{ body: {} }],
    RemoveRegion: [{ body: { region: 'eu' } }],
    DrainEscrow: [{ body: { to: 'eu' } }, { body: { to: 'us' } }],
    ResumeEscrow: [{ body: {} }],
    FinishUpgrade: [{ body: {} }],
    RevokeEscrow: [{ body: { from: 'eu', databaseIsDestroyed: true } }],
    CreateBarrier: [{}],
    AwaitBarrier: [{ path: { token: barrier } }],
    GetCaller: [{}],
    GetRoutes: [{}],
    GetTopology: [{}],
    GetLinks: [{}],
    GetShards: [{}],
    GetQuarantine: [{}],
    GetDiscarded: [{}],
    GetVerification: [{}],
    GetSlo: [{}],
    GetVoters: [{}],
    GetTypes: [{}],
    GetMetrics: [{}],
    IsLive: [{}],
    IsReady: [{}],
    DeleteEntity: [{ path: order('street') }],
    EraseAll: [{ body: { ...type, prefix: 'nobody:', reason: 'request', ...apply } }],
    EraseEntity: [{ body: { ...order('deleted'), reason: 'request', ...apply } }],
    GetErasures: [{ query: order('deleted') }],
  });

  it('are in no response, page token, published record, audit line or output of the CLI', async () => {
    await change('eu', 'deleted', set('name', 'Ann'), increment('units'), increment('gifts'));
    await converged();
    servers.cut();
    for (const region of regions) {
      const all = [
        set('name', region),
        set('address', { street: region }),
        splice('body'),
        increment('units'),
      ];
      await change(region, 'all', ...all, { field: 'tags', op: 'add', element: 'a' });
      await change(region, 'other', set('name', region));
    }
    await change('eu', 'all', splice('remark'), increment('gifts'));
    await change('eu', 'deleted', set('name', 'Bob'));
    await at.us.remove(order('deleted'), { mutationId: randomUUID() });
    servers.heal();
    await converged();
    const rewrite = [set('name', 'Ann'), set('address', { street: '' })];
    await at.us.change(path, { operations: rewrite }, { mutationId: 'met' });
    await change('us', 'also', set('name', 'Ann'));
    barrier = await at.us.barrier();

    const outputs = new Map<string, unknown[]>();
    for (const line of [
      'status',
      'conflicts list',
      'conflicts show order all',
      'trace met',
      'history order all',
      'clear order',
    ])
      outputs.set(line, [await atoll(...line.split(' '))]);
    for (const [name, all] of Object.entries(requests()) as [OperationName, ApiRequest[]][]) {
      const responses: unknown[] = [];
      for (const region of regions)
        for (const one of all) {
          const request = { ...one, headers: { ...one.headers, 'atoll-max-wait': '200' } };
          responses.push(await sendOverHttp(at[region].url, name, request));
          if (grpcOperations.some(([one]) => one === name))
            responses.push(await sendOverGrpc(grpc[region], name, request));
        }
      outputs.set(name, responses);
    }
    for (const region of regions) {
      const records = servers.clusters.cluster(region).published.get('order') ?? [];
      outputs.set(region, [servers.at(region).audited, servers.at(region).reported.map(String), records]);
    }

    const key = /\w(:|%3A)(lww|mv|status|counter|awset|text|bounded)\b.{0,60}/g;
    const found = [...outputs].flatMap(([name, output]) => {
      const json = JSON.stringify(output, (_, one) =>
        one?.type === 'Buffer' ? String(Buffer.from(one.data)) : one,
      );
      const decoded = (json.match(/[\w-]{12,}/g) ?? []).map((word) => Buffer.from(word, 'base64url'));
      return ([json, ...decoded].join(' ').match(key) ?? []).map((match) => `${name}: ${match}`);
    });
    expect(found).toEqual([]);
    expect([...outputs.keys()]).toEqual(expect.arrayContaining(Object.keys(operations)));
    expect(JSON.stringify(outputs.get('GetHistory'))).toMatch(/"met":\[\{"field":"address"/);
    expect(JSON.stringify(outputs.get('ChangeEntity'))).toContain('"unseen"');
  });
});
