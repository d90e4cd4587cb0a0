/**
 * A missing argument must not remove a restriction. Each option gets `undefined` and each empty value, and
 * the tables state the results. A new option needs a row: for the API this test fails without one, and for
 * the libraries it does not compile.
 */
import { NestFactory } from '@nestjs/core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { operations, type OperationName } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { requestHeaders } from '@atoll/api/operations/request-headers.js';
import { AtollError, connectAtoll, type AtollClient, type AtollOptions, type EntityApi } from '@atoll/client';
import { connectLive, type LiveType } from '@atoll/client/live';
import { AtollModule, OnChange, type AtollDeploymentsOptions, type OnChangeOptions } from '@atoll/nestjs';
import { addWinsSet, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { GrpcTestClient } from './grpc-client.js';
import { sendOverGrpc, sendOverHttp, type ApiRequest } from './grpc/both-protocols.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';
import signUp from './sign-up-schema.js';

const empties = { undefined, null: null, "''": '', '[]': [], '{}': {} };
type Empty = keyof typeof empties;
/**
 * `default`: the same result as without the option. `applied`: another result. All other empty values are
 * rejected.
 */
type Results = Partial<Record<Empty, 'default' | 'applied'>>;
const restrictsNothing = 'restricts nothing';
type Row = Results | typeof restrictsNothing;
type Table = Readonly<Record<string, Row>>;

const rejected: Results = {};
const optional: Results = { undefined: 'default' };
/** An object without conditions says that there are none. */
const conditions: Results = { ...optional, '{}': 'default' };
const fields: Results = { ...optional, '[]': 'applied' };

const order = entity({
  fields: { owner: lastWriterWins(z.string()), tags: addWinsSet(z.string()) },
  indexes: { all: { orderBy: 'owner' }, byOwner: { by: ['owner'], totals: [] } },
});
const schema = defineAtoll({ entities: { ...signUp.entities, order, draft: order } });
const future = '2200-01-01T00:00:00Z';

useFastClock();
let servers: MemoryApiServers;
let base: string;
let grpc: GrpcTestClient;
let atoll: AtollClient<typeof schema>;
const patient = { nearest: 'us', connectMillis: 30_000, timeoutMillis: 60_000, direct: false };
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  const addresses = await servers.listen('us');
  base = addresses.base;
  grpc = new GrpcTestClient(addresses.grpc);
  atoll = connectAtoll({ regions: { us: base }, ...patient });
  const session = atoll.session();
  for (const owner of ['ada', 'bob']) await session.order.create(owner, { owner, tags: ['gift'] });
  // These calls wait for the leader and the indexes.
  await session.user.create('u:1', { email: 'ada' });
  await session.order.query('all');
  await session.order.query('byOwner', { where: { owner: 'ada' } });
}, apiServerStartMillisMax);
afterAll(async () => {
  atoll?.close();
  grpc?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

/** Only the ids and values of a result. */
function shown(result: unknown): string | undefined {
  return JSON.stringify(result, ['entities', 'entries', 'id', 'value', 'owner', 'tags', 'count']);
}

/** `a.b` is `{ a: { b: value } }`. */
function nested(path: string, value: unknown): never {
  return path.split('.').reduceRight((inner, name) => ({ [name]: inner }), value) as never;
}

async function expectResults(
  table: Table,
  call: (options: never) => unknown,
  tried = Object.keys(empties) as Empty[],
): Promise<void> {
  const usual = shown(await call({} as never));
  for (const [path, row] of Object.entries(table)) {
    if (row === restrictsNothing) continue;
    for (const empty of tried) {
      let result = 'rejected';
      try {
        result = shown(await call(nested(path, empties[empty]))) === usual ? 'default' : 'applied';
      } catch (error) {
        if (!(error instanceof AtollError) || error.retryable) result = String(error);
      }
      expect.soft(result, `${path}: ${empty}`).toBe(row[empty] ?? 'rejected');
    }
  }
}

async function firstOf(items: AsyncIterable<unknown>): Promise<unknown> {
  for await (const item of items) return item;
  return undefined;
}

type KeysOf<T> = T extends object ? keyof T : never;
/** A row for each property of the last parameter. */
type TableOf<Call> = Call extends (...given: infer Given) => unknown
  ? Required<Given> extends [...unknown[], infer Options]
    ? Table & Record<KeysOf<Options>, Row>
    : never
  : never;

/** The empty string is a value like any other. It is the least string, and a prefix of all strings. */
const bounds = (path: string): Table => ({
  [`${path}.gt`]: { "''": 'default' },
  [`${path}.gte`]: { "''": 'default' },
  [`${path}.lt`]: { "''": 'applied' },
  [`${path}.lte`]: { "''": 'applied' },
});
const emptyKey: Results = { null: 'applied', "''": 'applied' };
const selection = {
  where: conditions,
  'where.owner': rejected,
  in: optional,
  'in.owner': rejected,
  range: conditions,
  ...bounds('range'),
  'range.prefix': { "''": 'default' },
  order: optional,
  limit: optional,
  select: fields,
} as const;
const filter = {
  filter: conditions,
  'filter.owner': emptyKey,
  'filter.owner.eq': emptyKey,
  // Each order has an owner.
  'filter.owner.ne': { null: 'default', "''": 'default' },
  'filter.tags.contains': emptyKey,
  ...bounds('filter.owner'),
} as const;

describe('an empty option of the client', { timeout: 60_000 }, () => {
  const level = { consistency: optional, maxWaitMillis: restrictsNothing } as const;
  const read = { ...level, select: fields, include: restrictsNothing } as const;
  const page = { ...level, after: { ...optional, null: 'default' }, limit: optional } as const;
  const write = {
    ...level,
    acks: optional,
    note: restrictsNothing,
    purpose: restrictsNothing,
    event: restrictsNothing,
    metadata: restrictsNothing,
  } as const;
  const create = { ...write, returning: restrictsNothing } as const;
  const remove = { ...create, ifUnchanged: rejected, ifExists: rejected };
  const update = { ...remove, basedOn: rejected, restoring: optional };
  type Api = EntityApi<typeof order>;
  const tables = {
    read,
    readMany: read,
    readAt: { ...read, at: rejected, before: optional },
    list: { ...read, ...page, prefix: rejected },
    listAll: { ...read, pageSize: optional, prefix: rejected },
    query: { ...read, ...page, ...selection, ...filter, offset: optional, count: restrictsNothing },
    queryAll: { ...read, ...selection, ...filter, pageSize: optional },
    totals: { ...level, where: rejected, 'where.owner': emptyKey, in: optional },
    followQuery: { ...selection, limit: { ...optional, null: 'default' } },
    follow: { after: optional },
    history: page,
    conflicts: { ...page, state: optional, id: rejected, field: rejected, decision: rejected },
    create,
    update,
    change: update,
    delete: remove,
    eraseAll: { prefix: rejected, reason: rejected, dryRun: optional },
    restore: { ...write, basedOn: rejected, region: { ...optional, null: 'default' } },
  } as const satisfies { [Name in keyof Api]: TableOf<Api[Name]> };

  const orders = () => atoll.session().order;
  let drafts = 0;
  const onDraft =
    (call: (api: Api, id: string, options: object) => Promise<unknown>) => async (options: object) =>
      void (await call(atoll.session().draft, `d${(drafts += 1)}`, options));
  const calls: Record<keyof Api, (options: object) => unknown> = {
    read: (options) => orders().read('ada', options),
    readMany: (options) => orders().readMany(['ada'], options),
    readAt: (options) => orders().readAt('ada', { at: future, ...options }),
    list: (options) => orders().list(options),
    listAll: (options) => firstOf(orders().listAll(options)),
    query: (options) => orders().query('all', options),
    queryAll: (options) => firstOf(orders().queryAll('all', options)),
    totals: (options) => orders().totals('byOwner', { where: { owner: 'ada' }, ...options }),
    followQuery: (options) => firstOf(orders().followQuery('all', options)),
    follow: (options) => orders().follow('ada', options).return?.(),
    history: (options) => orders().history('ada', options),
    conflicts: (options) => orders().conflicts(options),
    create: onDraft((api, id, options) => api.create(id, { owner: id }, options)),
    update: onDraft((api, id, options) => api.update(id, { owner: id }, options)),
    change: onDraft((api, id, options) => api.change(id, { field: 'owner', op: 'set', value: id }, options)),
    delete: onDraft((api, id, options) => api.delete(id, options)),
    eraseAll: (options) => orders().eraseAll({ prefix: 'nobody:', reason: 'ticket 17', ...options }),
    restore: onDraft(async (api, id, options) => {
      const { version } = await api.create(id, { owner: 'first' });
      for (const owner of ['ada', 'bob']) await api.update(id, { owner }, { basedOn: { version } });
      const conflict = (await api.conflicts({ id })).conflicts[0]!;
      const lost = conflict.sides.find(({ kept }) => !kept)!;
      return api.restore(conflict, lost, { basedOn: await api.read(id), ...options });
    }),
  };

  it.each(Object.keys(tables) as (keyof Api)[])('has its stated result in %s', (name) =>
    expectResults(tables[name], calls[name]),
  );

  it('has its stated result for an index with `by`', async () => {
    const query = (usual: object) => (options: object) =>
      orders().query('byOwner', { ...usual, ...options } as never);
    await expectResults({ where: rejected, 'where.owner': emptyKey }, query({ where: { owner: 'ada' } }));
    await expectResults(
      { in: rejected, 'in.owner': { '[]': 'applied' }, 'where.owner': rejected },
      query({ in: { owner: ['ada'] } }),
    );
  });

  it('is rejected beside a condition that has its argument', async () => {
    const owner = { gte: 'a', lt: undefined };
    await expect(orders().query('all', { filter: { owner } })).rejects.toThrow(
      'filter.owner.lt is undefined',
    );
  });

  it('is rejected as the id of a feed, which can be left out', async () => {
    await expectResults({ id: rejected }, (options: { id?: never }) =>
      ('id' in options ? orders().follow(options.id!) : orders().follow()).return?.(),
    );
    // @ts-expect-error Only a literal `undefined` stands for the whole type.
    void ((id?: string) => orders().follow(id, { after: 'beginning' }));
  });

  it('has its stated result in connectAtoll', () =>
    expectResults(
      {
        deployment: optional,
        regions: restrictsNothing,
        nearest: restrictsNothing,
        token: restrictsNothing,
        connectMillis: restrictsNothing,
        timeoutMillis: restrictsNothing,
        direct: restrictsNothing,
        queueMillis: restrictsNothing,
        shareRequests: restrictsNothing,
      } satisfies Record<keyof AtollOptions, Row>,
      (options: object) => {
        const other = connectAtoll<typeof schema>({ regions: { us: base }, ...patient, ...options });
        return other
          .session()
          .order.read('ada')
          .finally(() => other.close());
      },
    ));
});

it('rejects `undefined` in a list of a browser, which the service would not receive', async () => {
  const live = connectLive<typeof schema>({ url: '/live', user: 'ada' });
  const table = selection satisfies TableOf<LiveType<typeof order>['list']>;
  await expectResults(table, (options: object) => live.order.list('all', options), ['undefined']);
  live.close();
});

describe('an empty option of the Nest module', { timeout: 60_000 }, () => {
  const deployments = { home: { regions: { us: 'http://127.0.0.1:1' }, nearest: 'us' } };
  it('is rejected in forRoot', () =>
    expectResults(
      { user: rejected, deployments: rejected, deploymentOf: rejected } satisfies Record<
        keyof AtollDeploymentsOptions,
        Row
      >,
      async (options: object) => {
        const module = AtollModule.forRoot({
          deployments,
          user: () => 'ada',
          deploymentOf: () => 'home',
          ...options,
        });
        await (
          await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false })
        ).close();
      },
    ));

  it('has its stated result in @OnChange', () =>
    expectResults(
      { from: optional, deployment: optional } satisfies Record<keyof OnChangeOptions, Row>,
      (options) => OnChange('order', options),
    ));
});

describe('an empty option of the API', { timeout: 60_000 }, () => {
  /** The optional properties of a request, also inside its objects and arrays. */
  function optionsOf(given: unknown): readonly string[] {
    if (given instanceof z.ZodOptional || given instanceof z.ZodDefault || given instanceof z.ZodArray)
      return optionsOf(given.unwrap());
    if (given instanceof z.ZodUnion) return given.options.flatMap(optionsOf);
    if (given instanceof z.ZodRecord) return optionsOf(given.valueType);
    if (!(given instanceof z.ZodObject)) return [];
    return Object.entries<z.ZodType>(given.shape).flatMap(([name, inner]) => [
      ...(inner.safeParse(undefined).success ? [name] : []),
      ...optionsOf(inner),
    ]);
  }

  /** JSON and URLs have no `undefined`. */
  const inJson: Empty[] = ['null', "''", '[]', '{}'];
  const none = (...names: string[]): Table =>
    Object.fromEntries(names.map((name) => [name, restrictsNothing]));
  const all = (...names: string[]): Table => Object.fromEntries(names.map((name) => [name, rejected]));
  const select: Results = { "''": 'applied' };
  const page = all('after', 'limit');
  const change = {
    ...all('kind', 'observed', 'restoring'),
    ...none('operations', 'note', 'event', 'data', 'metadata', 'returning'),
  };
  const part = { ...change, ...all('ifMatch', 'ifNoneMatch') };
  const [type, one] = [{ type: 'order' }, { type: 'order', id: 'ada' }];
  const draft = { type: 'draft', id: 'api' };
  const set = (field: string) => ({ operations: [{ field, op: 'set', value: 'ada' }] });

  const requests: Partial<Record<OperationName, readonly [Table, (options: object) => ApiRequest]>> = {
    GetEntity: [{ select }, (query) => ({ path: one, query })],
    GetEntityAt: [
      { select, ...all('at', 'before') },
      (query) => ({ path: one, query: { at: future, ...query } }),
    ],
    GetEntities: [
      { select: fields, ...none('texts'), ...all('erased') },
      (body) => ({ path: type, body: { ids: ['ada'], ...body } }),
    ],
    GetHistory: [page, (query) => ({ path: one, query })],
    ListEntities: [
      { ...page, select, ...all('prefix', 'removed', 'deleted') },
      (query) => ({ path: type, query }),
    ],
    ListChangedEntities: [
      { ...page, ...all('until', 'caller', 'id') },
      (body) => ({ path: type, body: { since: future, ...body } }),
    ],
    ListConflicts: [
      { ...page, ...all('state', 'type', 'id', 'field', 'decision') },
      (query) => ({ query: { ...type, ...query } }),
    ],
    QueryEntities: [
      { ...page, ...selection, ...filter, ...none('count', 'totals', 'withPositions') },
      (body) => ({ path: type, body: { index: 'all', ...body } }),
    ],
    ChangeEntity: [change, (body) => ({ path: draft, body: { ...set('owner'), ...body } })],
    Batch: [
      { ...part, ...all('mutationId', 'session') },
      (body) => ({ body: { changes: [{ ...draft, ...set('owner'), ...body }] } }),
    ],
    DryRun: [
      { ...part, conditions },
      (body) => ({ body: { entities: [{ ...draft, changes: [{ ...set('owner'), ...body }] }] } }),
    ],
    Transact: [
      { ...part, conditions, ...all('run') },
      ({ run, ...body }: { run?: unknown }) => ({
        headers: { 'atoll-max-wait': '15000' },
        body: {
          changes: [{ type: 'user', id: 'u:1', ...set('email'), ...body }],
          ...(run !== undefined && { run }),
        },
      }),
    ],
  };

  /** Feeds and the operations of operators are not sent. Their schemas must reject each empty value. */
  const validated: Partial<Record<OperationName, Table>> = {
    FollowChanges: all('type', 'id', 'after', 'values'),
    GetQuarantine: all('limit'),
    GetDiscarded: all('limit'),
    Verify: { ...all('type', 'id', 'deep'), ...none('after') },
    ChangeVoters: { ...all('dryRun'), ...none('witness', 'stopped') },
    HandOver: all('force', 'dryRun'),
    JoinRegion: all('notRestored', 'dryRun'),
    RemoveRegion: all('dryRun'),
    MoveType: all('abort', 'dryRun'),
    PublishType: all('after', 'dryRun', 'withoutPurged'),
    DrainEscrow: all('after', 'dryRun'),
    ResumeEscrow: all('dryRun'),
    FinishUpgrade: all('dryRun'),
    RevokeEscrow: all('after', 'dryRun'),
    Repair: { ...all('entity', 'from', 'dryRun'), ...none('events') },
    EraseEntity: all('dryRun'),
    EraseAll: all('after', 'dryRun'),
  };

  async function bodyOf(sending: ReturnType<typeof sendOverHttp>): Promise<unknown> {
    const { body } = await sending;
    const { code, detail } = body.outcomes?.[0].error ?? body;
    if (code) throw new AtollError(code, detail, { retryable: !String(code).startsWith('invalid_') });
    return JSON.stringify(
      body.entities?.map((entity: { valueJson?: string }) => entity.valueJson ?? shown(entity)) ??
        body.valueJson ??
        shown(body),
    );
  }

  it('has a row', () => {
    const missing = Object.entries<OperationDefinition>(operations).flatMap(([name, { query, body }]) => {
      const table = requests[name as OperationName]?.[0] ?? validated[name as OperationName] ?? {};
      const known = Object.keys(table).map((path) => path.split('.').at(-1));
      return [query, body]
        .flatMap(optionsOf)
        .flatMap((option) => (known.includes(option) ? [] : `${name} ${option}`));
    });
    expect(missing.join(', ')).toBe('');
  });

  it.each(Object.keys(requests) as OperationName[])('has its stated result in %s', async (name) => {
    const [table, requestOf] = requests[name]!;
    const tried: Empty[] = 'body' in operations[name] ? inJson : ["''"];
    await expectResults(table, (options) => bodyOf(sendOverHttp(base, name, requestOf(options))), tried);
    // A flag or a message of gRPC cannot be empty.
    const texts = Object.entries(table).filter(
      ([option]) => !['removed', 'deleted', 'erased', 'restoring', 'run'].includes(option),
    );
    await expectResults(
      Object.fromEntries(texts),
      (options) => bodyOf(sendOverGrpc(grpc, name, requestOf(options))),
      ["''"],
    );
  });

  it.each(Object.keys(validated) as OperationName[])('is rejected by the schema of %s', (name) => {
    const { query, body }: OperationDefinition = operations[name];
    const { shape } = (query ?? body) as z.ZodObject;
    for (const [option, row] of Object.entries(validated[name]!))
      if (row !== restrictsNothing)
        expect
          .soft(
            inJson.filter((empty) => shape[option].safeParse(empties[empty]).success),
            option,
          )
          .toEqual([]);
  });

  it.each(['where', 'in', 'range', 'filter', 'select'])('is rejected as %s_json of gRPC', async (name) => {
    const query = grpc.call('QueryEntities', { ...type, index: 'all', [`${name}Json`]: '' });
    await expect(query).rejects.toThrow('INVALID_ARGUMENT');
  });

  it('has its stated result as a header', async () => {
    const table: Table = {
      ...all(
        'Idempotency-Key',
        'Idempotency-Numbers',
        'Atoll-Consistency',
        'Atoll-Acks',
        'Atoll-Max-Wait',
        'Atoll-User',
        'If-Match',
        'If-None-Match',
        'Atoll-Conditions',
      ),
      // The first request of a session has no token.
      'Atoll-Session': { "''": 'default' },
      'Last-Event-ID': restrictsNothing,
      Prefer: restrictsNothing,
    };
    expect(Object.keys(table).sort()).toEqual(Object.keys(requestHeaders).sort());
    await expectResults(
      table,
      (headers) => bodyOf(sendOverHttp(base, 'ChangeEntity', { path: draft, body: set('owner'), headers })),
      ["''"],
    );
  });
});

it.each([
  ['--caller', ['undo', 'order', '--since', future, '--caller', '']],
  ['the argument id', ['undo', 'order', '', '--since', future]],
  ['the argument type', ['verify', '']],
  ['the argument id', ['verify', 'order', '']],
  ['the argument fields', ['clear', 'order', '']],
  ['--select', ['query', 'order', 'all', '--select', 'owner', '']],
])('rejects an unset variable as %s of the CLI: %j', { timeout: 60_000 }, async (name, args) => {
  const { code, err } = await runAtoll({ us: base }, args);
  expect([code, err]).toEqual([2, expect.stringContaining(`${name} is empty`)]);
});
