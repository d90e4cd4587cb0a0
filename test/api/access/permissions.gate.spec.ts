import { once } from 'node:events';
import type { ServiceError } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { operations, type OperationName } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import type { Grant } from '@atoll/region/config/access-settings.js';
import { defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { useFastClock } from '../../fast-clock.js';
import { openFeed } from '../feed-client.js';
import { GrpcTestClient, problemOfStatus } from '../grpc-client.js';
import { grpcOperations } from '../grpc/atoll-proto.js';
import { sendOverGrpc, sendOverHttp, type ApiRequest, type ApiResponse } from '../grpc/both-protocols.js';
import { stateOf } from '../http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '../memory-api-servers.js';

useFastClock();

const marker = 'MARKER';

const fields = { value: lastWriterWins() };
const strong = entity({ fields, consistency: 'strong', partitionBy: { idBefore: ':' } });
const indexed = entity({
  fields: {
    ...fields,
    [`siblings${marker}`]: multiValue(),
  },
  indexes: { byValue: { by: ['value'] } },
  events: { revealed: z.string() },
  publish: { fields: ['value', `siblings${marker}`] },
});
const schema = defineAtoll({
  entities: { note: entity({ fields }), ledger: strong, secret: indexed, vault: strong },
});

const grants = {
  // The same name as the service, which therefore has the mutation ids of all writes.
  admin: { name: 'service', role: 'admin' },
  service: { name: 'service', role: 'write', types: { note: 'erase', ledger: 'write' } },
  search: { name: 'search', role: 'read', types: { note: 'read' } },
  onCall: { name: 'on call', role: 'observe', types: {} },
  reader: { name: 'reader', role: 'write', types: { secret: 'read', vault: 'read', ledger: 'erase' } },
} satisfies Record<string, Grant>;
type Owner = keyof typeof grants;
const tokens = Object.entries(grants).map(([token, grant]) => ({ ...grant, token }));
const headersOf = (owner: Owner) => ({ authorization: `Bearer ${owner}`, 'atoll-max-wait': '15000' });

const secret = { type: 'secret', id: '1' };
const note = (id: string) => ({ type: 'note', id });
const set = (value: string, field = 'value') => ({ operations: [{ field, op: 'set', value }] });

let servers: MemoryApiServers;
/** Two processes of one region. For each entity, one of them forwards. */
const processes: { readonly base: string; readonly grpc: GrpcTestClient }[] = [];
let eu: string;
let barrier: string;
let lastDot: string;

async function send(owner: Owner, name: OperationName, request: ApiRequest, base = processes[0]!.base) {
  const headers = { ...headersOf(owner), ...request.headers };
  return (await sendOverHttp(base, name, { ...request, headers })).body;
}

async function prepare(name: OperationName, request: ApiRequest, base?: string) {
  const body = await send('admin', name, request, base);
  expect(body).not.toHaveProperty('code');
  return body;
}

beforeAll(async () => {
  servers = await MemoryApiServers.started(tokens, { us: schema, eu: schema });
  await servers.addProcess('us#2', tokens, schema);
  for (const name of ['us', 'us#2']) {
    const { base, grpc } = await servers.listen(name);
    processes.push({ base, grpc: new GrpcTestClient(grpc) });
  }
  eu = (await servers.listen('eu')).base;
  const hasHalf = async () => (await prepare('GetTopology', {}, processes[1]!.base)).owned.length === 2;
  await vi.waitUntil(hasHalf, apiServerStartMillisMax);

  servers.cut();
  for (const base of [processes[0]!.base, eu]) {
    for (const field of ['value', `siblings${marker}`])
      await prepare('ChangeEntity', { path: secret, body: set(`${marker} ${base}`, field) }, base);
    await prepare('ChangeEntity', { path: note('conflict'), body: set(base) }, base);
  }
  servers.heal();
  barrier = (await prepare('CreateBarrier', {}, eu)).token;
  await prepare('AwaitBarrier', { path: { token: barrier } });
  const headers = { 'idempotency-key': 'last', 'atoll-user': marker };
  const annotations = { note: marker, event: { name: 'revealed', data: marker }, metadata: { marker } };
  lastDot = (
    await prepare('ChangeEntity', { path: secret, body: { ...set(marker), ...annotations }, headers })
  ).dot;
  await prepare('EraseEntity', { body: { ...secret, id: 'erased', reason: marker, dryRun: false } });
  await prepare('ChangeEntity', { path: { type: 'vault', id: 'a:1' }, body: set(marker) });
  await prepare('ChangeEntity', {
    path: { ...secret, id: 'replayed' },
    body: set(marker),
    headers: { 'atoll-acks': 'all' },
  });
  // A verification finds this row, which has the state of another entity.
  const { entities } = servers.databases.get('us')!;
  entities.set('secret/replayed', {
    ...entities.get('secret/replayed')!,
    state: entities.get('secret/1')!.state,
  });
});
afterAll(async () => {
  for (const { grpc } of processes) grpc.close();
  await servers?.stop();
});

const path = { type: 'secret' };
const apply = { dryRun: false };

/** Each returns the marker to a caller that may read it. */
const revealing = {
  GetEntity: () => [
    { path: secret },
    { path: { type: 'vault', id: 'a:1' }, headers: { 'atoll-consistency': 'strong' } },
  ],
  GetEntities: () => [{ path, body: { ids: ['1'], select: ['value'] } }],
  ListEntities: () => [{ path }, { path, query: { removed: true, deleted: true } }],
  QueryEntities: () => [
    { path, body: { index: 'byValue', where: { value: marker } } },
    { path, body: { index: 'byValue', in: { value: [marker] }, select: [], count: true } },
  ],
  GetHistory: () => [{ path: secret }],
  GetEntityAt: () => [{ path: secret, query: { before: lastDot } }],
  ListChangedEntities: () => [{ path, body: { since: '2000-01-01T00:00:00Z' } }],
  FollowChanges: () => [{ query: { ...secret, after: 'beginning' } }],
  ListConflicts: () => [{}, { query: secret }, { query: { state: 'past' } }],
  SummarizeConflicts: () => [{}],
  DescribeTypes: () => [{}],
  GetWrite: () => [{ path: { mutationId: 'last' } }],
  GetErasures: () => [{ query: { ...secret, id: 'erased' } }],
} satisfies Partial<Record<OperationName, () => ApiRequest[]>>;

const sharedCall = { path: secret, query: {}, headers: {}, body: '' };

const requests: Record<OperationName, () => ApiRequest[]> = {
  ...revealing,
  ChangeEntity: () => [
    { path: secret, body: set('x') },
    { path: secret, body: set('x', 'unknown') },
  ],
  PatchEntity: () => [
    { path: secret, body: { value: 'x' } },
    { path: secret, body: { unknown: 'x' } },
  ],
  DeleteEntity: () => [{ path: secret }],
  Batch: () => [
    {
      body: {
        changes: [
          { ...secret, ...set('x') },
          { ...secret, kind: 'delete' },
        ],
      },
    },
  ],
  DryRun: () => [{ body: { entities: [{ ...secret, changes: [set('x'), { kind: 'delete' }] }] } }],
  Transact: () => [
    { body: { changes: ['ledger', 'vault'].map((type) => ({ type, id: 'a:1', ...set('x') })) } },
  ],
  ReadCalls: () => [{ body: { calls: [{ ...sharedCall, route: 'GET /v1/entities/:type/:id' }] } }],
  WriteCalls: () => {
    const call = { route: 'POST /v1/entities/:type/:id/changes', body: JSON.stringify(set('x')) };
    return [{ body: { calls: [{ ...sharedCall, ...call }] } }];
  },
  EraseEntity: () => [{ body: { ...secret, reason: 'x', ...apply } }],
  EraseAll: () => [{ body: { type: secret.type, prefix: 'nobody:', reason: 'x', ...apply } }],
  Verify: () => [{ body: { ...secret, id: 'replayed', deep: true } }],
  Repair: () => [{ body: { entity: secret, ...apply } }],
  MoveType: () => [{ path, body: { to: 'strong', ...apply } }],
  PublishType: () => [{ path, body: apply }],
  HandOver: () => [{ path: { shard: '0' }, body: { to: 'eu', ...apply } }],
  ChangeVoters: () => [{ body: { change: 'remove', region: 'eu', ...apply } }],
  JoinRegion: () => [{ body: apply }],
  RemoveRegion: () => [{ body: { region: 'eu', ...apply } }],
  DrainEscrow: () => [{ body: { to: 'eu', ...apply } }],
  ResumeEscrow: () => [{ body: apply }],
  FinishUpgrade: () => [{ body: apply }],
  RevokeEscrow: () => [{ body: { from: 'eu', databaseIsDestroyed: true, ...apply } }],
  AwaitBarrier: () => [{ path: { token: barrier } }],
  CreateBarrier: () => [{}],
  GetCaller: () => [{}],
  GetRoutes: () => [{}],
  GetTopology: () => [{}],
  GetLinks: () => [{}],
  GetShards: () => [{}],
  GetQuarantine: () => [{}],
  GetDiscarded: () => [{}],
  GetVerification: () => [{}],
  GetSlo: () => [{}],
  GetVoters: () => [{}],
  GetTypes: () => [{}],
  GetMetrics: () => [{}],
  IsLive: () => [{}],
  IsReady: () => [{}],
};

/** The responses of both processes, over HTTP and gRPC, as JSON. */
async function sendEverywhere(owner: Owner, name: OperationName, given: ApiRequest): Promise<string[]> {
  const { authorization, ...ofCall } = headersOf(owner);
  const headers = { authorization, ...(!name.endsWith('Calls') && ofCall), ...given.headers };
  const request = { ...given, headers };
  const responses: (ApiResponse | string)[] = [];
  // Only a feed that is rejected throws.
  const problemOf = (error: ServiceError): string => {
    if (name !== 'FollowChanges') throw error;
    return error.metadata ? JSON.stringify(problemOfStatus(error)) : error.message;
  };
  for (const { base, grpc } of processes) {
    responses.push(await sendOverHttp(base, name, request).catch(problemOf));
    if (grpcOperations.some(([one]) => one === name))
      responses.push(await sendOverGrpc(grpc, name, request).catch(problemOf));
  }
  return responses.map((response) => JSON.stringify(response));
}

/** Without the cursors, which an election moves. */
async function storedEntities(): Promise<unknown> {
  return JSON.parse(await stateOf(processes[0]!.base, ['secret', 'vault', 'ledger'], headersOf('admin')))[0];
}

describe('a token with types', () => {
  it.each(Object.keys(operations) as OperationName[])(
    'gets and changes nothing of another type by %s',
    async (name) => {
      const before = await storedEntities();
      for (const request of requests[name]()) {
        if (name in revealing)
          for (const response of await sendEverywhere('admin', name, request))
            expect(response).toContain(marker);
        for (const owner of ['service', 'search', 'onCall'] as const)
          for (const response of await sendEverywhere(owner, name, request)) {
            expect(response, owner).not.toContain(marker);
            expect(response, owner).not.toContain('invalid_request');
          }
        await sendEverywhere('reader', name, request);
      }
      expect(await storedEntities()).toEqual(before);
    },
  );

  const withNamedTypes = Object.entries<OperationDefinition>(operations)
    .filter(([, { permission }]) => permission !== 'none' && permission.on !== 'items')
    .map(([name]) => name as OperationName);

  it.each(withNamedTypes)('is denied %s for another type, over each protocol', async (name) => {
    for (const request of requests[name]())
      for (const response of await sendEverywhere('service', name, request)) {
        expect.soft(response).toContain('permission_denied');
        // The check of the role lets this token pass, and has another message.
        expect.soft(response).toContain('does not have the permission');
      }
  });

  it('cannot meet an operation without a rule, because that does not compile', () => {
    expectTypeOf<Omit<OperationDefinition, 'permission'>>().not.toExtend<OperationDefinition>();
  });

  it('must name the type of a feed', async () => {
    for (const response of await sendEverywhere('search', 'FollowChanges', { query: { after: 'beginning' } }))
      expect(response).toContain('must name a type');
  });

  it('gets the conflicts of its own types, and no page that leads to others', async () => {
    const page = await send('search', 'ListConflicts', { query: { limit: 1 } });
    expect(page).toMatchObject({ conflicts: [{ type: 'note' }], next: null });
  });

  it('makes the changes of a batch that it may make', async () => {
    const changes = [secret, note('batch')].map((one) => ({ ...one, ...set('x') }));
    const { outcomes } = await send('service', 'Batch', { body: { changes } });
    expect(outcomes).toMatchObject([{ error: { code: 'permission_denied' } }, { ok: true }]);
  });

  it('needs the permission write for a dry run', async () => {
    const entities = [secret, note('dry')].map((one) => ({ ...one, changes: [set('x')] }));
    const { outcomes } = await send('service', 'DryRun', { body: { entities } });
    expect(outcomes).toMatchObject([{ error: { code: 'permission_denied' } }, { ok: true }]);
  });

  it('erases without the role admin, but not with the permission write', async () => {
    const erase = (target: object) =>
      send('service', 'EraseEntity', {
        body: { ...target, reason: 'ticket', ...apply },
        headers: { 'atoll-user': 'ada' },
      });
    expect(await erase({ type: 'ledger', id: 'a:1' })).toMatchObject({ code: 'permission_denied' });
    expect(await erase(note('erased'))).toMatchObject({ applied: true });
    expect(await send('service', 'GetErasures', { query: note('erased') })).toMatchObject({
      erasures: [{ reason: 'ticket' }],
    });
    expect(servers.at('us').audited.at(-1)).toMatchObject({ caller: 'service', role: 'write', user: 'ada' });
  });

  it('shows an operator the ids of all types', async () => {
    const response = await send('onCall', 'Verify', requests.Verify()[0]!);
    expect(JSON.stringify([response.findings, response.skipped])).toContain('replayed');
  });

  it('is counted when it is missing a role or a permission', async () => {
    await send('search', 'GetEntity', { path: secret }, eu);
    await send('search', 'DeleteEntity', { path: note('1') }, eu);
    expect(await send('admin', 'GetMetrics', {}, eu)).toContain(
      'permission_denials_total{caller="search"} 2',
    );
  });
});

describe('the user of a write', () => {
  const by = (user: string, more = {}) => ({ 'atoll-user': encodeURIComponent(user), ...more });
  const usersOf = async (path: ApiRequest['path'], base?: string) =>
    (await send('admin', 'GetHistory', { path }, base)).entries.map(({ user }: { user: unknown }) => user);

  it.each([
    ['PatchEntity', note('patched'), { path: note('patched'), body: { value: 'x' } }],
    ['Batch', note('in batch'), { body: { changes: [{ ...note('in batch'), ...set('x') }] } }],
    [
      'Transact',
      { type: 'ledger', id: 'b:2' },
      { body: { changes: ['b:1', 'b:2'].map((id) => ({ type: 'ledger', id, ...set('x') })) } },
    ],
  ] as const)('by %s is in the history of another region', async (name, target, request) => {
    await sendEverywhere('service', name, { ...request, headers: by('zoë 1') });
    await expect.poll(() => usersOf(target, eu)).toEqual(Array(4).fill('zoë 1'));
  });

  it('does not make a retry another command, and is gone after an erasure', async () => {
    const request = { path: note('retried'), body: set('x') };
    const write = (user: string) =>
      send('service', 'ChangeEntity', { ...request, headers: by(user, { 'idempotency-key': 'shared' }) });
    expect([await write('ada'), await write('bob')]).toMatchObject([{ replayed: false }, { replayed: true }]);
    expect(await usersOf(request.path)).toEqual(['ada']);
    await prepare('EraseEntity', {
      body: { ...request.path, reason: 'ticket', ...apply },
      headers: by('cleo'),
    });
    expect((await usersOf(request.path)).filter(Boolean)).toEqual(['cleo']);
  });

  it.each(['%', '%00', 'a, b', 'a'.repeat(256)])('is rejected if it is no id (%#)', async (user) => {
    const request = { path: note('1'), headers: { 'atoll-user': user } };
    expect(await send('service', 'DeleteEntity', request)).toMatchObject({ code: 'invalid_request' });
  });
});

describe('a feed', () => {
  const others = tokens.filter(({ token }) => token !== 'search');

  it.each([
    ['is removed', others],
    ['loses the type', [...others, { ...grants.search, token: 'search', types: {} }]],
  ])('ends without an error when its token %s, and other feeds continue', async (id, next) => {
    const { base, grpc } = processes[0]!;
    const open = (owner: Owner) => openFeed(`${base}/v1/changes?type=note`, headersOf(owner));
    const [ended, kept] = [await open('search'), await open('service')];
    const stream = grpc.stream('FollowChanges', { type: 'note' }, headersOf('search'));
    await once(stream, 'metadata');
    const first = Promise.race([once(stream, 'data'), once(stream, 'end')]).catch((error: unknown) => error);
    onTestFinished(() => servers.at('us').tokens.replace(tokens));
    servers.at('us').tokens.replace(structuredClone(next));
    await prepare('ChangeEntity', { path: note(id), body: set('later') });
    await expect(ended.next()).rejects.toThrow('the feed ended');
    expect(await first).toMatchObject({ code: grpcStatusNumbers.UNAVAILABLE });
    expect(await kept.next().finally(kept.close)).toMatchObject({ event: 'change' });
  });
});
