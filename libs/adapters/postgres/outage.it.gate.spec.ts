import { setImmediate as nextTurn } from 'node:timers/promises';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import pg from 'pg';
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  test,
  vi,
  type TestContext,
} from 'vitest';
import {
  CommitTimedOut,
  CommitUnknown,
  LogUnavailable,
  ServerUnchecked,
} from '@atoll/engine/ports/event-log.js';
import {
  cart,
  entityRow,
  longLeaseMillis,
  owned,
  part,
  processA,
  storedEvent,
  Writer,
} from '@atoll/test/contracts/event-log/fixtures.js';
import { indexedCart } from '@atoll/test/contracts/event-log/index-fixtures.js';
import { lastWriterWins } from '@atoll/schema';
import { startPgBouncer } from '@atoll/test/integration/pg-bouncer.js';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { startStack, type OwnedDevStack } from '@atoll/devstack/stack.js';
import {
  openPostgresEventLog,
  type PostgresEventLog,
  type PostgresEventLogOptions,
} from './postgres-event-log.js';

/** Long enough for a busy machine. */
const patient = { timeout: 60_000 };

let stack: OwnedDevStack;
let sql: pg.Client;
const logs: PostgresEventLog[] = [];

async function open(changes: Partial<PostgresEventLogOptions> = {}): Promise<PostgresEventLog> {
  const log = await openPostgresEventLog({
    trustStorage: true,
    url: stack.region('eu').postgresUrl,
    region: 'eu',
    shards: 4,
    ...changes,
  });
  logs.push(log);
  return log;
}

/** The URL of the database behind PgBouncer in transaction mode. */
async function pooled(context: TestContext): Promise<string> {
  const pooler = await startPgBouncer(context, stack.region('eu').postgresUrl);
  context.onTestFinished(() => pooler.stop());
  return pooler.url;
}

/** Changes a setting of the server until the test ends. */
async function setInServer(context: TestContext, name: string, value: string): Promise<void> {
  const shown = async (client: pg.Client): Promise<string> =>
    (await client.query(`show ${name}`)).rows[0][name];
  const apply = async (change: string, expected: string): Promise<void> => {
    const client = await administer();
    await client.query(`alter system ${change}`);
    await client.query('select pg_reload_conf()');
    await vi.waitFor(async () => expect(await shown(client)).toBe(expected), patient);
    await client.end();
  };
  const before = await shown(sql);
  context.onTestFinished(() => apply(`reset ${name}`, before));
  await apply(`set ${name} = '${value}'`, value);
}

async function administer(): Promise<pg.Client> {
  const client = new pg.Client({
    connectionString: superuserUrl(stack.region('eu').postgresUrl),
    application_name: 'outage-spec',
  });
  client.on('error', () => {});
  await client.connect();
  return client;
}

/** Waits until `count` backends of Atoll wait for a lock. Returns their process ids. */
async function blocked(count: number): Promise<readonly number[]> {
  const waiting = async (): Promise<readonly number[]> =>
    (
      await sql.query(
        `select pid from pg_stat_activity where application_name = 'atoll' and wait_event_type = 'Lock'`,
      )
    ).rows.map(({ pid }) => pid);
  await expect.poll(async () => (await waiting()).length, patient).toBe(count);
  return waiting();
}

beforeAll(async () => {
  const external = { eu: { kafkaBrokers: ['127.0.0.1:1'] } };
  // The tests kill Postgres, but not the machine: the cache of the file system keeps each commit.
  const postgresSettings = { fsync: 'off' };
  stack = await startStack({ regions: ['eu'], portBase: 0, latency: 'none', external, postgresSettings });
});
beforeEach(async () => {
  sql = await administer();
});
afterEach(async () => {
  await Promise.all(logs.splice(0).map((log) => log.close()));
  await sql.end();
  sql = await administer();
  await sql.query('drop schema if exists atoll cascade');
  await sql.end();
});
afterAll(() => stack?.stop());

describe('a change of a fence row that a commit waits for', () => {
  const changes = [
    ['does not affect the commit if only the lease changed', 'lease_until = clock_timestamp()', []],
    ['fences the commit if the epoch changed (INV-1)', 'owner_epoch = owner_epoch + 1', [0]],
  ] as const;

  test.each(changes)('%s', async (_sentence, change, fenced) => {
    const log = await open();
    const fences = [await owned(log, 0), await owned(log, 1)];
    const holder = await administer();
    await holder.query(`begin; update atoll.shard_owner set ${change} where shard = 0`);
    const rows = [cart('0'), cart('1')].map((entity, shard) => entityRow(entity, shard));
    const commit = log.shards.commit(
      rows.map((row, shard) => part(fences[shard]!, { shard, entities: [row] })),
    );
    await blocked(1);
    await holder.query('commit');
    await holder.end();
    expect(await commit).toEqual({ fenced });
    const { entities } = await log.entities.readForBatch({
      entities: rows.map(({ entity }) => entity),
      mutations: [],
    });
    expect(entities).toHaveLength(2 - fenced.length);
  });
});

describe('a backend that terminates', () => {
  test('between two calls does not affect the next one', async () => {
    const log = await open();
    const writer = await Writer.of(log);
    await sql.query(
      `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'atoll'`,
    );
    await expect
      .poll(
        async () =>
          (await sql.query(`select pid from pg_stat_activity where application_name = 'atoll'`)).rowCount,
        patient,
      )
      .toBe(0);
    // Everything that Postgres has sent before is read by then, also the end of the connections.
    await nextTurn();
    await writer.write({ entities: [entityRow(cart('1'))] });
    expect((await log.entities.readForBatch({ entities: [cart('1')], mutations: [] })).entities).toHaveLength(
      1,
    );
  });

  test('and is replaced by another database gets no writes (INV-8)', async () => {
    const log = await open({ acquireMillisMax: 1_000 });
    const fence = await owned(log);
    await sql.query(`update atoll.region_identity set actor = 'eu~another'`);
    await sql.query(
      `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'atoll'`,
    );
    const rejected = expect.poll(
      () => log.shards.commit([part(fence)]).catch((error: unknown) => error),
      patient,
    );
    await rejected.toMatchObject({ name: 'LogUnavailable', message: expect.stringContaining('eu~another') });
  });

  test('during a commit leaves its outcome unknown until the owner epoch is raised', async () => {
    const log = await open();
    const fence = await owned(log);
    const holder = await administer();
    await holder.query('begin; select from atoll.shard_owner where shard = 0 for update');
    const commit = log.shards.commit([part(fence, { entities: [entityRow(cart('1'))], lastSeq: 1 })]);
    const outcome = expect(commit).rejects.toBeInstanceOf(CommitUnknown);
    const [pid] = await blocked(1);
    await sql.query('select pg_terminate_backend($1)', [pid]);
    await outcome;
    await holder.query('rollback');
    await holder.end();

    expect(await log.ownership.raiseOwnerEpoch(0, 1)).toEqual({
      kind: 'kept',
      fence: { ownerEpoch: 2, batch: 0, lastSeq: 0 },
    });
    expect(await log.shards.commit([part(fence)])).toEqual({ fenced: [0] });
    expect((await log.entities.readForBatch({ entities: [cart('1')], mutations: [] })).entities).toEqual([]);
  });

  test('during a read or a takeover causes an error that can be retried', async () => {
    const log = await open();
    const holder = await administer();
    await holder.query(
      'begin; lock table atoll.entity; select from atoll.shard_owner where shard = 1 for update',
    );
    const calls = [
      log.entities.listEntities('cart', undefined, 1),
      log.ownership.takeOver(1, processA, longLeaseMillis),
    ];
    const outcomes = calls.map((call) => expect(call).rejects.toBeInstanceOf(LogUnavailable));
    for (const pid of await blocked(2)) await sql.query('select pg_terminate_backend($1)', [pid]);
    await Promise.all(outcomes);
    await holder.query('rollback');
    await holder.end();
    expect(await log.entities.listEntities('cart', undefined, 1)).toEqual([]);
    expect(await log.ownership.takeOver(1, processA, longLeaseMillis)).toMatchObject({ kind: 'taken' });
  });
});

describe('a server that was promoted', () => {
  /** Ends a recovery of the server, which starts a new timeline as the promotion of a standby does. */
  async function promote(): Promise<void> {
    const { rows } = await sql.query<{ data_directory: string }>('show data_directory');
    await sql.query(`alter system set restore_command = 'false'`);
    await sql.end();
    writeFileSync(join(rows[0]?.data_directory ?? '', 'recovery.signal'), '');
    await stack.kill('eu', 'postgres');
    await stack.start('eu', 'postgres');
    sql = await administer();
    const isRecovering = async (): Promise<unknown> =>
      (await sql.query('select pg_is_in_recovery()')).rows[0];
    await expect.poll(isRecovering, patient).toEqual({ pg_is_in_recovery: false });
  }

  test('needs another actor, unless the setting says that it has every commit (INV-8)', async () => {
    const { identity } = await open();
    await promote();
    const synchronous = await open({ standby: 'synchronous' });
    expect(synchronous.identity).toEqual(identity);
    expect(await synchronous.database.read()).toMatchObject({ loss: undefined, isServerChecked: false });
    await promote();
    const reason = expect.stringMatching(/promoted from a standby.*ATOLL_STANDBY=synchronous/) as unknown;
    expect(await (await open()).database.read()).toMatchObject({ loss: reason });
  });

  test('continues the region in a running process if the standby was synchronous', async () => {
    let isReported = false;
    const onOtherDatabase = (): void => void (isReported = true);
    const [careful, trusting] = [
      await open({ acquireMillisMax: 1_000, onOtherDatabase }),
      await open({ standby: 'synchronous' }),
    ];
    const fence = await owned(trusting);
    await promote();
    await expect
      .poll(() => trusting.shards.commit([part(fence)]).catch(String), patient)
      .toEqual({ fenced: [] });
    await expect(careful.ownership.owners()).rejects.toThrow(/another database/);
    expect(isReported).toBe(true);
  });

  test('gets no statement over a connection that a pooler has kept open (INV-8)', async (context) => {
    const log = await open({ url: await pooled(context) });
    const fence = await owned(log);
    await promote();
    const outcome = () => log.shards.commit([part(fence)]).catch(String);
    await expect.poll(outcome, patient).toMatch(/another database/);
    expect((await sql.query('select batch from atoll.shard_owner where shard = 0')).rows).toEqual([
      { batch: '0' },
    ]);
  });

  test('was rejected as long as it was a standby', async () => {
    const running = await open({ standby: 'synchronous', acquireMillisMax: 0 });
    const { rows } = await sql.query<{ data_directory: string }>('show data_directory');
    writeFileSync(join(rows[0]?.data_directory ?? '', 'standby.signal'), '');
    await stack.kill('eu', 'postgres');
    await stack.start('eu', 'postgres');
    sql = await administer();
    try {
      const remedy = expect.stringMatching(
        /is a standby.*point ATOLL_POSTGRES_URL at the primary/,
      ) as unknown;
      await expect(open()).rejects.toMatchObject({ name: 'DatabaseRejected', message: remedy });
      await expect(running.database.read()).rejects.toMatchObject({
        name: 'LogUnavailable',
        message: remedy,
      });
    } finally {
      await sql.query('select pg_promote()');
    }
    expect(await running.database.read()).toMatchObject({ loss: undefined });
  });
});

describe('a synchronous standby that is not connected', () => {
  test('lets a start wait, and is named', async (context) => {
    await setInServer(context, 'synchronous_standby_names', 'gone');
    const opening = open();
    await expect(opening).rejects.toBeInstanceOf(LogUnavailable);
    await expect(opening).rejects.toThrow(/waits for a synchronous standby.*start the standby/);
  });
});

describe('a full disk', () => {
  test('fails commits and the check with the error of Postgres, and neither reads nor leases', async () => {
    const log = await open();
    const writer = await Writer.of(log);
    await log.health.checkWritable();
    // Stands for the error of a real disk: it occurs at the next write that needs a new page.
    await sql.query(`
      create function atoll.full_disk() returns trigger language plpgsql as $$
      begin raise exception 'No space left on device' using errcode = 'disk_full'; end $$;
      create trigger full_disk before insert on atoll.event for each row execute function atoll.full_disk()`);
    const error = { name: 'LogUnavailable', message: expect.stringMatching(/No space left.*53100/) };
    await expect(
      writer.write({
        events: [storedEvent({ dot: { actor: log.identity.actor, seq: 1 }, entity: cart('1') })],
        lastSeq: 1,
      }),
    ).rejects.toMatchObject(error);
    await expect(log.health.checkWritable()).rejects.toMatchObject(error);
    expect(await log.ownership.renew(processA, [{ shard: 0, ownerEpoch: 1 }], longLeaseMillis)).toEqual([]);
    await sql.query('drop trigger full_disk on atoll.event');
    await log.health.checkWritable();
    expect((await sql.query('select from atoll.event')).rowCount).toBe(0);
  });
});

describe('long reads', () => {
  test('delay neither leases nor commits', async () => {
    // Two of the reads wait for a connection until the test releases its lock.
    const log = await open({ readConnections: 2, acquireMillisMax: patient.timeout });
    const fence = await owned(log);
    const holder = await administer();
    await holder.query('begin; lock table atoll.watermark');
    const reads = [1, 2, 3, 4].map(() => log.retention.watermarks(0, [0]));
    await blocked(2);
    expect(await log.ownership.renew(processA, [{ shard: 0, ownerEpoch: 1 }], longLeaseMillis)).toEqual([]);
    expect(await log.shards.commit([part(fence)])).toEqual({ fenced: [] });
    await holder.query('rollback');
    await holder.end();
    expect(await Promise.all(reads)).toEqual(reads.map(() => [undefined]));
  });
});

describe('a statement over the time limit', () => {
  test('is cancelled by Postgres without a commit', async () => {
    const fence = await owned(await open());
    const log = await open({ statementMillisMax: 1_000 });
    const holder = await administer();
    await holder.query('begin; select from atoll.shard_owner where shard = 0 for update');
    await expect(log.shards.commit([part(fence)])).rejects.toBeInstanceOf(CommitTimedOut);
    await holder.query('rollback');
    await holder.end();
    // On a busy machine, a commit that waits for no lock can also exceed the limit.
    const commit = () => log.shards.commit([part(fence)]).catch((error: unknown) => error);
    let outcome = await commit();
    while (outcome instanceof CommitTimedOut) outcome = await commit();
    expect(outcome).toEqual({ fenced: [] });
  });
});

describe('a restart of Postgres after a crash', () => {
  async function confirm({ database }: PostgresEventLog): Promise<void> {
    await database.confirm((await database.read()).serverStart, true, 0);
  }

  test('keeps all commits, which the event log reads when the server is checked', async () => {
    const log = await open({ acquireMillisMax: 60_000 });
    const impatient = await open({ acquireMillisMax: 100 });
    const writer = await Writer.of(log);
    const rows = Array.from({ length: 50 }, (_, index) => entityRow(cart(String(index))));
    for (const row of rows.slice(0, 25)) await writer.write({ entities: [row] });
    await stack.kill('eu', 'postgres');
    await expect(impatient.shards.cursors()).rejects.toBeInstanceOf(LogUnavailable);
    const health = expect(log.ownership.owners(), 'a health request does not wait').rejects.toThrow(
      LogUnavailable,
    );

    const wanted = { entities: rows.map(({ entity }) => entity), mutations: [] };
    const waiting = expect(log.entities.readForBatch(wanted)).rejects.toBeInstanceOf(ServerUnchecked);
    await stack.start('eu', 'postgres');
    await waiting;
    await expect(log.entities.states([cart('0')], Infinity)).rejects.toBeInstanceOf(ServerUnchecked);
    await expect(log.shards.cursors('checked-server')).rejects.toBeInstanceOf(ServerUnchecked);
    const { index } = indexedCart({ owner: lastWriterWins() }, { by: ['owner'] });
    const reads = {
      queryIndex: () => log.indexes.queryIndex({ index, where: ['ann'], order: 'asc', limit: 1 }),
      listStates: () => log.entities.listStates('cart', undefined, 1),
      entityEventRows: () => log.events.entityEventRows([], { limit: 1, bytesMax: 1 }),
      entityHistory: () => log.events.entityHistory(cart('0'), 0, { limit: 1 }),
    };
    for (const [name, read] of Object.entries(reads))
      await expect(read(), name).rejects.toBeInstanceOf(ServerUnchecked);
    await confirm(log);
    expect((await log.entities.readForBatch(wanted)).entities).toHaveLength(25);
    await health;
    for (const row of rows.slice(25)) await writer.write({ entities: [row] });
    expect(await log.entities.listEntities('cart', undefined, 100)).toHaveLength(50);
  });

  test('keeps all commits behind a pooler, although the server does not wait for its log by default', async (context) => {
    await setInServer(context, 'synchronous_commit', 'off');
    await setInServer(context, 'wal_writer_delay', '10s');
    const log = await open({ url: await pooled(context), acquireMillisMax: 60_000 });
    const writer = await Writer.of(log);
    for (let id = 0; id < 25; id += 1) await writer.write({ entities: [entityRow(cart(String(id)))] });
    await stack.kill('eu', 'postgres');
    await stack.start('eu', 'postgres');
    // Over a new connection, which waits until the pooler has noticed the restart.
    await log.database.read();
    await writer.write({ entities: [entityRow(cart('later'))] });
    await expect(log.entities.listEntities('cart', undefined, 100)).rejects.toBeInstanceOf(ServerUnchecked);
    await confirm(log);
    expect(await log.entities.listEntities('cart', undefined, 100)).toHaveLength(26);
  });

  test('leaves each commit in progress either complete or absent', async () => {
    const log = await open({ acquireMillisMax: 60_000 });
    let fence = await owned(log);
    let acknowledged = 0;
    let stopping = false;
    const commitRepeatedly = async (): Promise<void> => {
      while (!stopping) {
        const next = part(fence, {
          entities: [entityRow(cart(String(fence.batch)))],
          lastSeq: fence.lastSeq + 1,
        });
        await log.shards.commit([next]);
        fence = { ...fence, batch: fence.batch + 1, lastSeq: next.lastSeq };
        acknowledged = fence.batch;
      }
    };
    const ended = commitRepeatedly().catch((error: unknown) => error);
    await expect.poll(() => acknowledged, patient).toBeGreaterThan(20);
    await stack.kill('eu', 'postgres');
    await stack.start('eu', 'postgres');
    stopping = true;
    const error = await ended;
    if (error !== undefined) expect(error).toBeInstanceOf(CommitUnknown);

    const outcome = await log.ownership.raiseOwnerEpoch(0, fence.ownerEpoch);
    if (outcome.kind !== 'kept') throw new Error('another process owns the shard');
    const { batch, lastSeq } = outcome.fence;
    expect([acknowledged, acknowledged + (error === undefined ? 0 : 1)]).toContain(batch);
    expect(lastSeq).toBe(batch);
    await confirm(log);
    expect(await log.entities.listEntities('cart', undefined, 1_000_000)).toHaveLength(batch);
  });
});

describe('a network that drops all packets', () => {
  let relay: Relay;

  beforeEach(async () => {
    relay = await Relay.to(Number(new URL(stack.region('eu').postgresUrl).port));
  });
  afterEach(() => relay.close());

  function through(): string {
    const url = new URL(stack.region('eu').postgresUrl);
    url.port = String(relay.port);
    return url.href;
  }

  test('leaves the outcome of a commit unknown within the time limit', async () => {
    const log = await open({
      url: through(),
      statementMillisMax: 1_500,
      responseGraceMillis: 500,
      acquireMillisMax: 500,
    });
    const fence = await owned(log);
    relay.freeze();
    await expect(log.shards.commit([part(fence)])).rejects.toBeInstanceOf(CommitUnknown);
    relay.thaw();
    expect(await log.ownership.raiseOwnerEpoch(0, 1)).toMatchObject({ kind: 'kept' });
    expect(await log.ownership.stillOwned([{ shard: 0, ownerEpoch: 2 }])).toEqual([0]);
  });

  test('causes LogUnavailable for calls without a connection', async () => {
    const log = await open({ url: through(), acquireMillisMax: 500 });
    const fence = await owned(log);
    relay.cut();
    await expect
      .poll(() => log.shards.commit([part(fence)]).catch((error: unknown) => error), patient)
      .toBeInstanceOf(LogUnavailable);
    await expect(log.ownership.owners()).rejects.toBeInstanceOf(LogUnavailable);
    relay.thaw();
    expect(await log.ownership.owners()).toHaveLength(4);
  });
});

/** A TCP proxy to Postgres that can close its connections (`cut`) or drop all data (`freeze`). */
class Relay {
  private readonly server: Server;
  private readonly sockets = new Set<Socket>();
  private state: 'open' | 'frozen' | 'cut' = 'open';

  private constructor(target: number) {
    this.server = createServer((near) => {
      if (this.state === 'cut') return void near.destroy();
      const far = connect(target, '127.0.0.1');
      for (const [from, to] of [
        [near, far],
        [far, near],
      ] as const) {
        this.sockets.add(from);
        from.on('data', (data) => this.state === 'open' && to.write(data));
        from.on('error', () => {});
        from.on('close', () => to.destroy());
      }
    });
  }

  static async to(target: number): Promise<Relay> {
    const relay = new Relay(target);
    relay.server.listen(0, '127.0.0.1');
    await once(relay.server, 'listening');
    return relay;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  freeze(): void {
    this.state = 'frozen';
  }

  cut(): void {
    this.state = 'cut';
    for (const socket of this.sockets) socket.destroy();
  }

  thaw(): void {
    this.state = 'open';
  }

  close(): void {
    this.cut();
    this.server.close();
  }
}
