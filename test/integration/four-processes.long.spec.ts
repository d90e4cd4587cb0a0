import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connectAtoll, newMutationId, type AtollClient } from '@atoll/client';
import { contextOf } from '@atoll/client/internal';
import { startLoadBalancer, type LoadBalancer } from '@atoll/devstack/regions/load-balancer.js';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { execute } from './own-database.js';
import { sharedStack } from './shared-stack.js';
import type schema from './strong/schema.js';
import { until } from './until.js';

const places = [0, 1, 2, 3];
const ids = Array.from({ length: 500 }, (_, at) => `${at}`);
const visit = { field: 'visits', op: 'increment', by: 1 } as const;
const portOf = (address: string): number => Number(address.split(':').at(-1));

let harness: FaultHarness;
let loadBalancer: LoadBalancer;
let atoll: AtollClient<typeof schema>;
beforeAll(async () => {
  harness = await openFaultHarness(sharedStack(), {
    regions: ['us'],
    processes: { us: places.length },
    schema: compiledModule('integration/strong/schema.js'),
  });
  const { readyHttp: http, readyGrpc: grpc } = harness.stack.region('us').ports;
  const processes = places
    .map((place) => harness.service('us', place))
    .map(({ httpUrl, grpcAddress }) => ({ http: portOf(httpUrl), grpc: portOf(grpcAddress) }));
  loadBalancer = await startLoadBalancer({ processes, client: { http, grpc } });
  await loadBalancer.probe();
  // A busy machine must not pass for a process that hangs.
  const patience = { connectMillis: 10_000, timeoutMillis: 60_000 };
  atoll = connectAtoll({ regions: { us: `http://127.0.0.1:${http}` }, nearest: 'us', ...patience });
});
afterAll(async () => {
  atoll?.close();
  await loadBalancer?.close();
  await harness?.close();
});

/** Waits until the processes have equal shares, and all of them and the client know that. */
function untilRouted(): Promise<void> {
  return until(async () => {
    await atoll.session().basket.read('0');
    const all = await Promise.all(
      harness.clientsOf('us').map((client) => client.request('GET /v1/routes', {})),
    );
    const shares = all.flatMap(({ processes }) => processes.map(({ shards }) => shards.length));
    if (shares.length !== places.length ** 2 || shares.some((share) => share !== 4)) return false;
    const groups = contextOf(atoll).failover.current.groupByOwner?.(ids, (id) => ({ type: 'basket', id }));
    return groups?.length === places.length && (await forwardedBy(() => visitAll('probe'))) === 0;
  });
}

async function visitAll(prefix: string): Promise<void> {
  const outcomes = await atoll
    .session()
    .batch(ids.map((id) => ({ type: 'basket', id: prefix + id, change: visit })));
  expect(outcomes.filter(({ ok }) => !ok)).toEqual([]);
}

async function forwardedBy(
  work: () => Promise<unknown>,
  counter = 'forwarded_commands_total',
): Promise<number> {
  const before = await harness.counter('us', counter);
  await work();
  return (await harness.counter('us', counter)) - before;
}

it('the library causes no forwarded commands after its first requests', async () => {
  await untilRouted();
  const some = ids.slice(0, 40);
  const forwarded = await forwardedBy(async () => {
    await Promise.all(some.map((id) => atoll.session().basket.change(`single${id}`, visit)));
    await Promise.all(some.map((id) => atoll.session().basket.delete(`single${id}`)));
    await visitAll('batch');
    const change = { field: 'balance', op: 'increment', by: 1 } as const;
    const accountsOf = (key: string) =>
      ['a', 'b'].map((id) => ({ type: 'account', id: `${key}:${id}`, change }) as const);
    await Promise.all(some.map((key) => atoll.session().transact(accountsOf(key))));
  });
  expect(forwarded).toBe(0);
});

it('a read that is split by owner keeps the order of the ids, also in its errors', async () => {
  await untilRouted();
  await atoll
    .session()
    .batch(ids.map((id) => ({ type: 'basket', id: `read${id}`, change: { ...visit, by: Number(id) + 1 } })));
  const asked = [...ids.slice(1), '7'];
  const reads = await atoll.session().basket.readMany(asked.map((id) => `read${id}`));
  expect(reads.map(({ value }) => value?.visits)).toEqual(asked.map((id) => Number(id) + 1));
  const invalid = atoll.session().basket.readMany(ids.with(499, '..'));
  await expect(invalid).rejects.toThrow('/ids/499');
});

/** The statements with the table of entities that Postgres logs during the work. */
async function entityStatementsOf(work: () => Promise<unknown>): Promise<number> {
  const run = (statement: string) => execute(superuserUrl(harness.databaseUrl('us')), statement);
  const readLog = () => readFileSync(join(harness.stack.descriptor.logDirectory, 'us-postgres.log'), 'utf8');
  const configure = async (change: string): Promise<void> => {
    await run(`alter system ${change}`);
    await run('select pg_reload_conf()');
  };
  const from = readLog().length;
  await configure(`set log_statement = 'all'`);
  try {
    await until(() => readLog().includes('execute', from));
    await work();
  } finally {
    await configure('reset log_statement');
  }
  const entries = readLog().slice(from).split(' LOG: ');
  return entries.filter((entry) => /\batoll\.entity\b/.test(entry)).length;
}

it.each(['the library', 'one process'])(
  'a read of 500 entities that are not in memory causes at most 16 statements, through %s',
  async (way) => {
    await untilRouted();
    const unknown = ids.map((id) => `${way} ${id}`);
    const statements = await entityStatementsOf(() =>
      way === 'the library'
        ? atoll.session().basket.readMany(unknown)
        : harness.client('us').readMany('basket', unknown),
    );
    console.info(`${statements} statements through ${way}`);
    expect(statements).toBeGreaterThan(0);
    expect(statements).toBeLessThanOrEqual(16);
  },
);

it('a write stores its event, its entity, its mutation id, and two rows of its shard', async () => {
  const select = (statement: string) => execute(harness.databaseUrl('us'), statement);
  await atoll.session().basket.change('rows', visit);
  const tables = await select(`select tablename from pg_tables where schemaname = 'atoll'`);
  const rows = (tables as { readonly tablename: string }[]).map(
    ({ tablename }) => `select '${tablename}' as name, xmin from atoll.${tablename}`,
  );
  const written = await select(`
    select name from (${rows.join(' union all ')}) as stored
    where xmin = (select xmin from atoll.entity where id = 'rows') order by name`);
  const names = (written as { readonly name: string }[]).map(({ name }) => name);
  // A later transaction may have written the rows of the shard again.
  const ofShard = ['cursor', 'shard_owner'];
  expect(names.filter((name) => !ofShard.includes(name))).toEqual(['entity', 'event', 'mutation']);
  expect(names.length).toBeLessThanOrEqual(5);
});

it('no request fails and no write counts twice while a process is killed and another is added', async () => {
  await untilRouted();
  const counted = ids.slice(0, 50).map((id) => `load${id}`);
  const failures: unknown[] = [];
  let visits = 0;
  let isRunning = true;
  const work = async (_: unknown, worker: number): Promise<void> => {
    for (let turn = worker; isRunning; turn += 1) {
      const session = atoll.session();
      const id = counted[turn % counted.length] as string;
      if (worker === 0) {
        const outcomes = await session.batch(
          counted.map((one) => ({ type: 'basket', id: one, change: visit })),
          { settled: true },
        );
        failures.push(...outcomes.filter(({ ok }) => !ok));
        visits += counted.length;
      } else {
        await session.basket.change(id, visit);
        visits += 1;
        await session.basket.read(id);
      }
    }
  };
  const workers = Array.from({ length: 6 }, (...args) =>
    work(...args).catch((error) => failures.push(error)),
  );
  const moreVisits = (): Promise<void> => {
    const before = visits;
    return until(() => visits > before + 300 || failures.length > 0);
  };
  try {
    await moreVisits();
    await harness.service('us', 1).kill();
    await moreVisits();
    await harness.start('us');
    await untilRouted();
    await moreVisits();
  } finally {
    isRunning = false;
    await Promise.all(workers);
  }
  expect(failures).toEqual([]);
  const reads = await atoll.session().basket.readMany(counted, { consistency: 'quorum' });
  expect(reads.reduce((sum, { value }) => sum + (value?.visits ?? 0), 0)).toBe(visits);
});

it('a batch of 500 at one process causes one call to each other process', async () => {
  await untilRouted();
  const send = async (): Promise<void> => {
    const changes = ids.map((id) => ({
      type: 'basket',
      id: `plain${id}`,
      operations: [visit],
      mutationId: newMutationId('us'),
    }));
    const { outcomes } = await harness.client('us').batch(changes);
    expect(outcomes.filter(({ ok }) => !ok)).toEqual([]);
  };
  // The first batch opens the streams between the processes.
  await send();
  expect(await forwardedBy(send, 'forwarded_messages_total')).toBe(places.length - 1);
});
