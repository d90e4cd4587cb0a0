import type pg from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { z } from 'zod';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { declaredField, entityValue } from '@atoll/core/entity/declared-fields.js';
import { encodeEntity, storedValue } from '@atoll/core/entity/entity-state.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  flag,
  lastWriterWins,
  maxRegister,
  multiValue,
  orderedStatus,
  text,
} from '@atoll/schema';
import {
  byKeys,
  cart,
  entityRow,
  longLeaseMillis,
  owned,
  part,
  processA,
  storedEvent,
  typeWith,
  Writer,
} from '@atoll/test/contracts/event-log/fixtures.js';
import { execute } from '@atoll/test/integration/own-database.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { DatabaseRejected } from './failures.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { migrate } from './migrate.js';
import { migrations } from './migrations.js';
import {
  openPostgresEventLog,
  type PostgresEventLog,
  type PostgresEventLogOptions,
} from './postgres-event-log.js';

let database: ScratchDatabase;
let sql: pg.Client;
const logs: PostgresEventLog[] = [];

async function open(changes: Partial<PostgresEventLogOptions> = {}): Promise<PostgresEventLog> {
  const log = await openPostgresEventLog({
    trustStorage: true,
    url: database.url,
    region: 'eu',
    shards: 4,
    ...changes,
  });
  logs.push(log);
  return log;
}

beforeAll(async () => {
  database = await ScratchDatabase.create();
  ({ sql } = database);
});
afterEach(async () => {
  await Promise.all(logs.splice(0).map((log) => log.close()));
  await sql.query('drop schema if exists atoll, atoll_data, reports cascade');
});
afterAll(() => database?.drop());

describe('the identity of a region', () => {
  test('is created once when several processes start at the same time', async () => {
    const opened = await Promise.all([open(), open(), open()]);
    expect(new Set(opened.map(({ identity }) => identity.actor)).size).toBe(1);
    expect(opened[0]?.identity.actor).toMatch(/^eu~[0-9a-z]{3}[0-9A-Za-z_-]{11}$/);
    expect((await open()).identity).toEqual(opened[0]?.identity);
  });

  test('is new when the database is created again', async () => {
    const first = await open();
    await first.close();
    await sql.query('drop schema atoll cascade');
    expect((await open()).identity.actor).not.toBe(first.identity.actor);
  });

  test('rejects another number of shards and names both', async () => {
    await open();
    const opening = open({ shards: 8 });
    await expect(opening).rejects.toBeInstanceOf(DatabaseRejected);
    await expect(opening).rejects.toThrow(/4 shards.* 8/);
  });

  test('rejects another region and names both', async () => {
    await open();
    await expect(open({ region: 'us' })).rejects.toThrow(/'eu'.*'us'/);
  });

  test('rejects another deployment, unless the database is a clone and the setting names its deployment', async () => {
    const original = await open({ deployment: 'production' });
    await expect(open({ deployment: 'staging' })).rejects.toThrow(
      /'production'.*'staging'.*=production\/eu$/,
    );
    await expect(open({ deployment: 'staging', cloneOf: 'eu' })).rejects.toThrow(/belongs to deployment/);
    const asClone = { deployment: 'staging', cloneOf: 'production/eu' };
    await expect(open(asClone)).rejects.toThrow(/itself, not a clone/);

    await sql.query('update atoll.region_identity set database_oid = 1');
    const { identity } = await open(asClone);
    expect(identity).toMatchObject({ deployment: 'staging', region: 'eu' });
    expect(identity.actor).not.toBe(original.identity.actor);
    expect((await open(asClone)).identity).toEqual(identity);
  });

  test.each(['none', 'synchronous'] as const)(
    'needs another actor in a database that was restored or cloned, with standby %s (INV-8)',
    async (standby) => {
      await open();
      await sql.query('update atoll.region_identity set system_identifier = 42');
      const { database } = await open({ standby });
      expect(await database.read()).toMatchObject({ loss: expect.stringMatching(/restored from a backup/) });
    },
  );
});

test('needs another actor in a clone on the same server (INV-8)', async () => {
  await open();
  await sql.query('update atoll.region_identity set database_oid = 1');
  expect(await (await open()).database.read()).toMatchObject({ loss: expect.stringMatching(/is a clone/) });
});

test('no shard is taken over before a server that was started is checked (INV-8)', async () => {
  const log = await open();
  const process = { id: 'p', address: '' };
  await sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  expect(await log.ownership.takeOver(0, process, 1_000)).toMatchObject({ kind: 'held' });
  await log.database.confirm((await log.database.read()).serverStart, true, 0);
  expect(await log.ownership.takeOver(0, process, 1_000)).toMatchObject({ kind: 'taken' });
});

test('a restored database keeps its outbox and uses no number twice, and a clone has no outbox', async () => {
  const log = await open();
  const writer = await Writer.of(log);
  const outbox = [{ entity: cart('1'), id: undefined, body: '{}' }];
  await writer.write({ outbox });
  await sql.query(`select setval('atoll.outbox_sequence', 1, false)`);
  await sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  await log.database.confirm((await log.database.read()).serverStart, true, 0);
  await writer.write({ outbox });
  await log.database.replaceActor([log.identity.actor]);
  expect(await (await open()).outbox.count(9)).toBe(2);

  await sql.query('update atoll.region_identity set database_oid = 1');
  expect(await (await open({ region: 'us', cloneOf: 'eu' })).outbox.count(9)).toBe(0);
});

test('a clone keeps the first voters, unless it starts another deployment', async () => {
  const voters = { voters: ['eu'], witnesses: [] };
  await (await open({ deployment: 'production' })).shards.storeVoters('first', voters);
  await sql.query('update atoll.region_identity set database_oid = 1');
  const added = await open({ deployment: 'production', region: 'us', cloneOf: 'eu' });
  expect(await added.shards.voters('first')).toEqual(voters);
  await sql.query('update atoll.region_identity set database_oid = 1');
  const staging = await open({ deployment: 'staging', region: 'us', cloneOf: 'production/us' });
  expect(await staging.shards.voters('first')).toBeUndefined();
});

test('the clone of a drained region is not drained', async () => {
  await (await open()).ownership.setDrained(true);
  await sql.query('update atoll.region_identity set database_oid = 1');
  expect(await (await open({ region: 'us', cloneOf: 'eu' })).ownership.isDrained()).toBe(false);
});

test('no checkpoint is saved before a server that was started is checked', async () => {
  const log = await open();
  const checkpoint = { entity: { type: 'cart', id: '1' }, shard: 0, events: 1, state: '{}' };
  await sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  await log.entities.saveCheckpoint(checkpoint);
  expect(await log.entities.checkpoint(checkpoint.entity)).toBeUndefined();
  await log.database.confirm((await log.database.read()).serverStart, true, 0);
  await log.entities.saveCheckpoint(checkpoint);
  expect(await log.entities.checkpoint(checkpoint.entity)).toEqual(checkpoint);
});

test('skips epochs once for each start of the server, in the shards that have one', async () => {
  const log = await open();
  await sql.query(`update atoll.shard_owner set promised_epoch = '2.7' where shard = 0`);
  await sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  const { serverStart } = await log.database.read();
  await log.database.confirm(serverStart, true, 100);
  await log.database.confirm(serverStart, true, 100);
  expect([(await log.shards.loadShard(0)).promised, (await log.shards.loadShard(1)).promised]).toEqual([
    '2.107',
    '',
  ]);
});

test('remembers the last own event of each shard at a start of the server, until it has another actor', async () => {
  const log = await open();
  const restartSeqs = (of = log) =>
    Promise.all([0, 1].map(async (shard) => (await of.shards.loadShard(shard)).restartSeq));
  const confirm = async () => log.database.confirm((await log.database.read()).serverStart, true, 0);
  await confirm();
  expect(await restartSeqs()).toEqual([undefined, undefined]);
  await sql.query('update atoll.shard_owner set last_seq = 7 where shard = 1');
  await sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  await confirm();
  await sql.query('update atoll.shard_owner set last_seq = 8');
  await confirm();
  expect(await restartSeqs()).toEqual([0, 7]);
  await log.database.replaceActor([log.identity.actor]);
  expect(await restartSeqs(await open())).toEqual([undefined, undefined]);
});

describe('another actor for the same database', () => {
  test('ends the work of all processes, and has to join in all shards', async () => {
    const [log, other] = [await open(), await open()];
    const before = await owned(log);
    await other.ownership.countRenewal();
    const { actor } = log.identity;
    await log.database.recordLoss('it was restored');
    await log.database.recordLoss('another reason');
    expect(await log.database.read()).toMatchObject({ actor, loss: 'it was restored' });

    expect(await log.database.replaceActor([actor, 'eu~0'])).toBe(true);
    await expect(other.database.replaceActor([actor])).rejects.toThrow(/another database/);
    expect(await log.shards.commit([part(before)])).toEqual({ fenced: [0] });
    expect(await other.ownership.countRenewal()).toBeUndefined();
    await expect(other.shards.loadShard(0)).rejects.toThrow(/another (actor|database)/);

    const next = await open();
    const state = await next.database.read();
    expect(state).toMatchObject({ isConfirmed: true, isServerChecked: true, loss: undefined });
    expect(next.identity.actor).toBe(state.actor);
    expect(next.identity.actor).not.toBe(actor);
    const own = { actor: state.actor, replaces: [actor, 'eu~0'], signature: '' };
    for (const { actors } of await next.ownership.owners())
      expect(actors).toEqual({
        isJoined: false,
        replacementRecords: new Map([['eu', own]]),
        removed: new Map(),
        lastSeqs: new Map(),
      });
    expect((await next.shards.loadShard(0)).fence.lastSeq).toBe(0);
  });
});

describe('migrations', () => {
  const addLaterStep = (oldest: number) =>
    sql.query(
      `insert into atoll.migration (number, name, oldest_protocol_version) values (99, 'later', ${oldest})`,
    );

  test('reject a database that an incompatible build has migrated', async () => {
    await open();
    await addLaterStep(98);
    await expect(open()).rejects.toThrow(/needs at least protocol version 98, but this build has \d+/);
  });

  test('accept a database that a compatible build has migrated, but not as the source of a bootstrap', async () => {
    await open();
    await addLaterStep(ownProtocol.version);
    const { bootstrapSource } = await open();
    await expect(bootstrapSource.read(undefined, (reader) => reader.heads())).rejects.toThrow(
      'both regions need that version',
    );
  });

  test('reject a database while an incompatible process uses it, and name both versions', async () => {
    const { ownership } = await open();
    await ownership.renew({ id: 'eu-1', address: '' }, [], 1_000);
    await open();
    await sql.query(
      `update atoll.process set protocol_version = 99, oldest_protocol_version = 98, last_seen = now() + interval '1 hour'`,
    );
    await expect(open()).rejects.toThrow(
      /this build has protocol version \d+ .* process eu-1 has protocol version 99 and needs at least 98/,
    );
    await sql.query(`update atoll.process set last_seen = now() - interval '1 minute'`);
    await open();
  });

  test.for([
    { steps: 1, inUse: 1 },
    { steps: 3, inUse: 1 },
    { steps: 3, inUse: 2 },
  ])('give a database with $steps steps and protocol $inUse the version 2', async ({ steps, inUse }) => {
    await sql.query('begin');
    await migrate(sql, migrations.slice(0, steps));
    await sql.query(`update atoll.migration set oldest_protocol_version = ${inUse}; commit`);
    expect(await (await open()).protocol.read()).toEqual({ inUse: 2, isSwitched: false });
  });

  test('make a running process restart if a restore has undone one', async () => {
    let restarts = 0;
    const log = await open({ onOtherDatabase: () => (restarts += 1) });
    await sql.query('delete from atoll.migration where number > 1');
    await expect(log.database.read()).rejects.toThrow('before the last upgrade');
    expect(restarts).toBeGreaterThan(0);
  });

  test('skip a takeover of version 1 that has waited for the switch', async () => {
    const { protocol } = await open();
    await protocol.lowerTo(1);
    const takeOver = (shard: number) =>
      sql.query(`update atoll.shard_owner set owner = 'old' where shard = ${shard}`);
    expect((await takeOver(0)).rowCount).toBe(1);
    const { superuser } = database;
    const waiting = async () => (await superuser.query('select from pg_locks where not granted')).rowCount;
    // The switch locks the shards in order, so it waits for the last one, and holds the others.
    await superuser.query('begin; select from atoll.shard_owner where shard = 3 for update');
    const switched = protocol.switchTo(2);
    await expect.poll(waiting).toBe(1);
    const late = takeOver(1);
    await expect.poll(waiting).toBe(2);
    await superuser.query('commit');
    expect([await switched, (await late).rowCount]).toEqual([true, 0]);
    expect((await sql.query(`select from atoll.shard_owner where owner <> ''`)).rowCount).toBe(0);
  });

  test('do not keep commits waiting behind a long reader', async () => {
    await open();
    const step = { number: 90, name: 'a', sql: 'alter table atoll.entity add a text' };
    await database.superuser.query('begin; select from atoll.entity');
    await sql.query('begin');
    const failure = await migrate(sql, [...migrations, step]).catch(String);
    for (const client of [sql, database.superuser]) await client.query('rollback');
    expect(failure).toContain('migration 90 needs a table that another session uses');
  });

  test('reject a database of a build that stores data in another format', async () => {
    await open();
    await sql.query(`update atoll.migration set name = 'initial schema' where number = 1`);
    await expect(open()).rejects.toThrow(
      /created by another build.*atoll export.*atoll import into new databases/,
    );
  });

  test('apply each step once, and none if one fails', async () => {
    const steps = [...migrations, { number: 90, name: 'a', sql: 'create table atoll.a ()' }];
    const broken = [...steps, { number: 91, name: 'b', sql: 'create table atoll.b (); select 1 / 0' }];
    const apply = async (applied: typeof steps): Promise<void> => {
      await sql.query('begin');
      try {
        await migrate(sql, applied);
        await sql.query('commit');
      } catch (error) {
        await sql.query('rollback');
        throw error;
      }
    };
    await expect(apply(broken)).rejects.toThrow(/division by zero/);
    expect((await sql.query(`select to_regclass('atoll.a') as a`)).rows).toEqual([{ a: null }]);
    await apply(steps);
    await apply(steps);
    const { rows } = await sql.query('select number from atoll.migration order by number desc limit 1');
    expect(rows).toEqual([{ number: 90 }]);
  });
});

test('the statistics of Postgres keep no copy of stored values, which an erasure would miss', async () => {
  const log = await open();
  const writer = await Writer.of(log);
  const entities = [cart('1'), cart('2')];
  await writer.write({
    lastSeq: 2,
    events: entities.map((entity, index) =>
      storedEvent({ dot: { actor: log.identity.actor, seq: index + 1 }, entity, padding: 'Ada' }),
    ),
    entities: entities.map((entity) => entityRow(entity, 0, '{"name":"Ada"}')),
  });
  await sql.query(`insert into atoll.index_entry values ('Ada', '1'), ('Ada', '2')`);
  await sql.query('analyze atoll.event, atoll.entity, atoll.index_entry');
  const { rows } = await sql.query<{ name: string; copies: string }>(
    `select tablename || '.' || attname as name, concat(most_common_vals, histogram_bounds) as copies
     from pg_stats where schemaname = 'atoll'`,
  );
  const columnsWith = (value: string) =>
    rows.filter(({ copies }) => copies.includes(value)).map(({ name }) => name);
  expect(columnsWith('cart')).toContain('entity.type');
  expect(columnsWith(Buffer.from('{"name":"Ada"}').toString('hex'))).toEqual([]);
  expect(rows.map(({ name }) => name).filter((name) => /\.(body|key)$/.test(name))).toEqual([]);
});

describe('SQL views', () => {
  /** Fields that are declared without a value schema. */
  const withRegisters = (type: string, ...names: string[]) =>
    typeWith(type, Object.fromEntries(names.map((name) => [name, lastWriterWins()])));
  const value = (json: unknown): string => JSON.stringify(json);

  test('show events, entities and unapplied events as JSON and reject writes', async () => {
    const log = await open();
    const writer = await Writer.of(log);
    const stored = storedEvent({
      dot: { actor: log.identity.actor, seq: 1 },
      entity: cart('1'),
      padding: 'ä',
    });
    await writer.write({
      lastSeq: 1,
      events: [stored],
      entities: [entityRow(cart('1'))],
      unapplied: [{ dot: stored.event.dot, entity: cart('1'), state: 'quarantined', reason: 'drift' }],
    });
    const { actor } = log.identity;
    const event = (await sql.query('select * from atoll.event_view')).rows[0];
    expect(event).toMatchObject({
      shard: 0,
      actor,
      seq: '1',
      entity_type: 'cart',
      entity_id: '1',
      hash: stored.hash,
    });
    expect(event.event).toMatchObject({ actor, seq: 1, changes: [['note:lww', 'ä']] });
    expect((await sql.query('select * from atoll.entity_view')).rows).toEqual([
      { type: 'cart', id: '1', shard: 0, state: { state: 1 }, value: { of: { state: 1 } } },
    ]);
    expect((await sql.query('select actor, reason from atoll.unapplied_event_view')).rows).toEqual([
      { actor, reason: 'drift' },
    ]);
    await expect(sql.query('delete from atoll.event_view')).rejects.toThrow('atoll.event_view is read-only');
    await expect(sql.query(`update atoll.entity_view set id = '2'`)).rejects.toThrow('read-only');
  });

  test('of types reject a reader unless the region serves, and is as fresh as the reader asks', async () => {
    const log = await open();
    await log.createTypeViews([typeWith('cart')]);
    const read = (accepted = '') =>
      execute(database.url, `set atoll.max_staleness = '${accepted}'; select from atoll_data.cart`);
    const staleSeconds = async (): Promise<unknown> =>
      (await sql.query('select extract(epoch from atoll_data.staleness())::int as seconds')).rows[0].seconds;
    await expect(read()).rejects.toThrow('region eu has no running process');
    await sql.query(`insert into atoll.process (last_seen, id, address, protocol_version, oldest_protocol_version)
      values (now() + interval '1 hour', 'eu-1', '', 1, 1)`);
    await expect(read()).rejects.toThrow('has not joined');
    await sql.query(`update atoll.shard_owner set actors = actors::jsonb || '{"isJoined": true}'`);
    await read();

    await log.saveStaleness(
      new Map([
        [0, 0],
        [1, 0],
        [2, 3_600_000],
        [3, null],
      ]),
    );
    expect(await staleSeconds()).toBeNull();
    await expect(read('1 day')).rejects.toThrow('staleness of unknown length');
    await log.saveStaleness(
      new Map([
        [2, null],
        [3, 0],
      ]),
    );
    expect(await staleSeconds()).toBeGreaterThanOrEqual(3_600);
    await expect(read('1 minute')).rejects.toMatchObject({ code: '55000' });
    await read('1 day');

    await log.database.recordLoss('it was restored');
    await expect(read('1 day')).rejects.toThrow('has stopped: it was restored');
    await read('any');
  });

  test('show the existing entities of a type with a column per declared field, and reject writes', async () => {
    const log = await open();
    const writer = await Writer.of(log);
    const undeclared = { 'phone:lww': '1', 'total:counter': 9 };
    await writer.write({
      entities: [
        {
          ...entityRow(cart('1')),
          value: value({ 'total:lww': 3, 'select:lww': [true], 'id:lww': 'inner' }),
        },
        { ...entityRow(cart('2')), value: value(undeclared) },
        { ...entityRow(cart('gone')), value: null },
        entityRow({ type: 'other', id: '1' }),
      ],
    });
    const type = withRegisters('cart', 'total', 'select', 'id', 'value', 'neverSet');
    expect(await log.createTypeViews([type])).toEqual({ created: ['cart'], kept: [] });
    const { rows } = await sql.query('select * from atoll_data.cart order by id');
    const nulls = { total: null, select: null, id: null, value: null, neverSet: null };
    const shown = { ...nulls, total: 3, select: [true] };
    expect(rows).toEqual([
      { ...shown, id: '1', value: { ...shown, id: 'inner' } },
      { ...nulls, id: '2', value: nulls },
    ]);
    await expect(sql.query(`delete from atoll_data.cart where id = '1'`)).rejects.toThrow(
      'atoll_data.cart is read-only',
    );
    await expect(sql.query(`insert into atoll_data.cart (id) values ('3')`)).rejects.toThrow('read-only');
  });

  test('show more fields than a function of Postgres takes arguments', async () => {
    const log = await open();
    const shown = Object.fromEntries(Array.from({ length: 101 }, (_, at) => [`f${at}`, at]));
    const type = withRegisters('cart', ...Object.keys(shown));
    const entities = [{ ...entityRow(cart('1')), value: value(byKeys(type, shown)) }];
    await (await Writer.of(log)).write({ entities });
    await log.createTypeViews([type]);
    expect((await sql.query('select * from atoll_data.cart')).rows).toEqual([
      { id: '1', ...shown, value: shown },
    ]);
  });

  test('have columns of the declared types, which need no casts', async () => {
    const log = await open();
    const fields = {
      owner: lastWriterWins(z.string().nullable()),
      paid: lastWriterWins(z.boolean()),
      cents: lastWriterWins(z.int()),
      weight: lastWriterWins(z.number()),
      views: counter(),
      units: boundedCounter({ min: 0 }),
      gift: flag({ concurrent: 'enable-wins' }),
      best: maxRegister(),
      state: orderedStatus(['open', 'sent']),
      body: text(),
      lines: addWinsMap(counter()),
      tags: addWinsSet(),
      any: lastWriterWins(),
    };
    const type = typeWith('cart', fields);
    await log.createTypeViews([type]);
    const row = {
      owner: 'ada',
      paid: true,
      cents: 250,
      weight: 0.1,
      views: 7,
      units: { value: 3, escrow: {} },
      gift: false,
      best: 2.5,
      state: 'open',
      body: 'a\nb',
      lines: { tea: 2 },
      tags: ['x'],
      any: [1],
    };
    const writer = await Writer.of(log);
    await writer.write({
      entities: [
        { ...entityRow(cart('1')), value: value(byKeys(type, row)) },
        {
          ...entityRow(cart('2')),
          value: value(byKeys(type, { ...row, cents: 50, weight: 0.2, tags: ['x', 'y'] })),
        },
        // Written under an earlier schema version, or never.
        {
          ...entityRow(cart('3')),
          value: value(byKeys(type, { owner: null, paid: 'yes', cents: 'two', weight: {}, any: null })),
        },
      ],
    });
    const { rows: columns } = await sql.query(`
      select string_agg(column_name || ' ' || data_type, ', ' order by ordinal_position) as types
      from information_schema.columns where table_schema = 'atoll_data'`);
    expect(columns[0].types).toBe(
      'id text, owner text, paid boolean, cents bigint, weight numeric, views bigint, units bigint, gift boolean, ' +
        'best numeric, state text, body text, lines jsonb, tags jsonb, any jsonb, value jsonb',
    );
    const query = async (statement: string): Promise<unknown> => (await sql.query(statement)).rows;
    expect(
      await query(`
        select owner, sum(cents) as cents, sum(weight) as weight, sum(units) as units from atoll_data.cart
        where paid and not gift and state = 'open' and tags @> '["x"]' and cents > 9
        group by owner order by owner`),
    ).toEqual([{ owner: 'ada', cents: '300', weight: '0.3', units: '6' }]);
    expect(await query('select id from atoll_data.cart order by cents')).toEqual([
      { id: '2' },
      { id: '1' },
      { id: '3' },
    ]);
    expect(
      await query(
        'select a.id from atoll_data.cart a join atoll_data.cart b on a.views = b.units + 4 and a.id = b.id',
      ),
    ).toHaveLength(2);
    expect(
      await query('select id from atoll_data.cart where owner is null and paid is null and "any" is null'),
    ).toEqual([{ id: '3' }]);
  });

  test('show what reads show after a release that adds fields and changes a default', async () => {
    const before = typeWith('cart', {
      priority: lastWriterWins(z.string(), { default: 'normal' }),
      note: multiValue(),
    });
    const now = typeWith('cart', {
      priority: lastWriterWins(z.string(), { default: `low'); --\\` }),
      note: multiValue(z.string(), { default: 'none' }),
      archived: flag({ concurrent: 'enable-wins' }),
      units: boundedCounter({ min: 2 }),
      tags: addWinsSet(),
    });
    const set = (dot: string, field: string, value: Json, context = '') => ({
      ...eventOf(dot, { context }),
      changes: [{ fieldKey: declaredField(before, field)!.fieldKey, change: { value } }],
    });
    const states = [
      [eventOf('us:1')],
      [set('us:1', 'priority', 'normal')],
      [set('us:1', 'priority', 'high'), set('us:2', 'priority', null, 'us:1')],
      [set('us:1', 'note', null)],
      [set('us:1', 'note', 'a'), set('eu:1', 'note', null)],
    ].map((events) => replayLog(before, events));
    const entities = states.map((state, id) => ({
      ...entityRow(cart(`${id}`)),
      state: value(encodeEntity(state)),
      value: value(storedValue(state)),
    }));
    const log = await open();
    await (await Writer.of(log)).write({ entities });

    await log.createTypeViews([now]);
    const { rows } = await sql.query('select * from atoll_data.cart order by id');
    expect(rows.map((row) => row.value)).toEqual(states.map((state) => entityValue(now, state)));
    expect(rows[0]).toMatchObject({ priority: `low'); --\\`, archived: false, units: '2', tags: [] });
  });

  test('show U+FFFD for U+0000 and lone surrogates, and null for NaN', async () => {
    const log = await open();
    const odd = { 'key\0': ['\0\0', '\ud800x\udfff', '\\\0', '\\u0000', '\u0001😀'], average: NaN };
    const writer = await Writer.of(log);
    await writer.write({ entities: [{ ...entityRow(cart('1')), value: canonicalText({ 'odd:lww': odd }) }] });
    await log.createTypeViews([withRegisters('cart', 'odd')]);
    const shown = ['\ufffd\ufffd', '\ufffdx\ufffd', '\\\ufffd', '\\u0000', '\u0001😀'];
    expect((await sql.query('select odd from atoll_data.cart')).rows).toEqual([
      { odd: { 'key\ufffd': shown, average: null } },
    ]);
  });

  test('get a new default although a view of a user depends on them', async () => {
    const log = await open();
    await (await Writer.of(log)).write({ entities: [entityRow(cart('1'))] });
    const withDefault = (x: number) => [typeWith('cart', { x: lastWriterWins(z.int(), { default: x }) })];
    await log.createTypeViews(withDefault(1));
    await sql.query('create schema reports; create view reports.mine as select x from atoll_data.cart');
    expect(await log.createTypeViews(withDefault(2))).toEqual({ created: ['cart'], kept: [] });
    expect((await sql.query('select x from reports.mine')).rows).toEqual([{ x: '2' }]);
  });

  test('change with the schema of their type and are dropped with it', async () => {
    const log = await open();
    const [a, b] = [withRegisters('a', 'x'), typeWith('b')];
    expect((await log.createTypeViews([a, b])).created).toEqual(['a', 'b']);
    expect(await log.createTypeViews([a, b])).toEqual({ created: [], kept: [] });
    expect((await log.createTypeViews([withRegisters('a', 'y', 'x')])).created).toEqual(['a']);
    const { rows } = await sql.query(`select viewname from pg_views where schemaname = 'atoll_data'`);
    expect(rows).toEqual([{ viewname: 'a' }]);
    expect((await sql.query('select * from atoll_data.a')).fields.map(({ name }) => name)).toEqual([
      'id',
      'y',
      'x',
      'value',
    ]);
  });

  test('lose the column of a new field in a rollback, and show its values when the release returns', async () => {
    const log = await open();
    const entities = [{ ...entityRow(cart('1')), value: value({ 'x:lww': 1, 'y:lww': 2 }) }];
    await (await Writer.of(log)).write({ entities });
    const rowsWith = async (...fields: string[]): Promise<unknown> => {
      await log.createTypeViews([withRegisters('cart', ...fields)]);
      return (await sql.query('select * from atoll_data.cart')).rows;
    };
    const withY = [{ id: '1', x: 1, y: 2, value: { x: 1, y: 2 } }];
    expect(await rowsWith('x', 'y')).toEqual(withY);
    expect(await rowsWith('x')).toEqual([{ id: '1', x: 1, value: { x: 1 } }]);
    expect(await rowsWith('x', 'y')).toEqual(withY);
  });

  test('keep the privileges of a read-only role when their type changes', async () => {
    const log = await open();
    await log.createTypeViews([withRegisters('a', 'x', 'gone')]);
    const [reader, other] = [await database.createRole(), await database.createRole()];
    await sql.query(`
      grant usage on schema atoll_data to ${reader.name}, ${other.name};
      grant select on atoll_data.a to ${reader.name};
      grant select (id, gone) on atoll_data.a to ${other.name}`);
    const result = await log.createTypeViews([withRegisters('a', 'x', 'y')]);
    expect(result).toEqual({ created: ['a'], kept: [] });
    await expect(execute(reader.url, 'select x, y from atoll_data.a')).resolves.toEqual([]);
    expect(await execute(other.url, 'select id from atoll_data.a')).toEqual([]);
    await expect(execute(other.url, 'select y from atoll_data.a')).rejects.toThrow('permission denied');
    await expect(execute(reader.url, 'select from atoll.event')).rejects.toThrow('permission denied');
  });

  test('stay unchanged if a view of a user depends on them', async () => {
    const log = await open();
    await log.createTypeViews([withRegisters('a', 'x')]);
    await sql.query('create schema reports; create view reports.mine as select x from atoll_data.a');
    const result = await log.createTypeViews([withRegisters('a', 'y'), typeWith('b')]);
    expect(result).toMatchObject({
      created: ['b'],
      kept: [
        { view: 'a', reason: expect.stringContaining('view reports.mine depends on view atoll_data.a') },
      ],
    });
    expect((await sql.query('select * from reports.mine')).rows).toEqual([]);
  });

  test('stay unchanged while an open transaction has read them, and others can read them', async () => {
    const log = await open();
    await log.createTypeViews([withRegisters('a', 'x')]);
    await sql.query('begin; select * from atoll_data.a');
    const changed = [withRegisters('a', 'y')];
    expect(await log.createTypeViews(changed)).toEqual({
      created: [],
      kept: [{ view: 'a', reason: expect.stringContaining('lock timeout'), isInUse: true }],
    });
    await sql.query('commit');
    expect(await log.createTypeViews(changed)).toEqual({ created: ['a'], kept: [] });
  });

  test('have different names for types whose long names begin alike', async () => {
    const log = await open();
    const names = ['x'.repeat(63) + 'a', 'x'.repeat(63) + 'b'];
    const { created } = await log.createTypeViews(names.map((name) => typeWith(name)));
    expect(new Set(created).size).toBe(2);
    expect((await log.createTypeViews(names.map((name) => typeWith(name)))).created).toEqual([]);
  });
});

test('a renewal of the lease writes no row of a shard', async () => {
  const log = await open();
  const { ownerEpoch } = await owned(log);
  const versions = async () =>
    (await sql.query('select xmin, xmax from atoll.shard_owner order by shard')).rows;
  const before = await versions();
  expect(await log.ownership.renew(processA, [{ shard: 0, ownerEpoch }], longLeaseMillis)).toEqual([]);
  expect(await versions()).toEqual(before);
});

test('reports a backlog while many reads wait for a connection', async () => {
  // On a busy machine, the last read can wait longer than the default limit.
  const log = await open({ acquireMillisMax: 60_000 });
  const reads = Array.from({ length: 100 }, () => log.entities.listEntities('cart', undefined, 1));
  await Promise.race(reads);
  expect(log.hasReadBacklog?.()).toBe(true);
  await Promise.all(reads);
  expect(log.hasReadBacklog?.()).toBe(false);
});

test('a start with an unchanged schema runs no DDL, and replaces a function of another version', async () => {
  const start = async (): Promise<void> => void (await (await open()).createTypeViews([typeWith('note')]));
  await start();
  await database.superuser.query(`
    create table public.ddl (tag text);
    create function public.note_ddl() returns event_trigger language plpgsql security definer
      as 'begin insert into public.ddl values (tg_tag); end';
    create event trigger note_ddl on ddl_command_start execute function public.note_ddl()`);
  const takeStatements = async () =>
    (await database.superuser.query('delete from public.ddl returning tag')).rows;
  await start();
  expect(await takeStatements()).toEqual([]);

  await sql.query(
    `create or replace function atoll_data.staleness() returns interval language sql as $$select interval '1 day'$$`,
  );
  await start();
  expect((await sql.query('select atoll_data.staleness()')).rows).toEqual([{ staleness: null }]);
});
