import pg from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { FieldKey } from '@atoll/core/events/event.js';
import { defaultOptions } from '@atoll/core/events/type-options.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import {
  addWinsSet,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  type EntityOptions,
  type Fields,
} from '@atoll/schema';
import { cart, entityRow, Writer } from '@atoll/test/contracts/event-log/fixtures.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { checkTypes } from './catalog.js';
import { DatabaseRejected } from './failures.js';
import { openPostgresEventLog, type PostgresEventLog } from './postgres-event-log.js';
import { inspectDatabase } from './requirements/inspect-database.js';

let database: ScratchDatabase;
const logs: PostgresEventLog[] = [];

async function open(types?: EntityTypes): Promise<PostgresEventLog> {
  const settings = { url: database.url, region: 'eu', shards: 4, trustStorage: true };
  const log = await openPostgresEventLog(types ? { ...settings, types } : settings);
  logs.push(log);
  return log;
}

async function problemsOfDoctor(types: EntityTypes) {
  return (await inspectDatabase({ url: database.url, region: 'eu', shards: 4, types, trustStorage: true }))
    .problems;
}

const fields = { note: lastWriterWins(z.string()), tags: addWinsSet() };

function declared(
  options: Partial<Omit<EntityOptions<Fields>, 'publish' | 'unique' | 'expires'>> = {},
): EntityTypes {
  return defineAtoll({ entities: { cart: entity({ fields, ...options }) } }).entityTypes;
}

const withNote = (note: Fields[string]): Partial<EntityOptions<Fields>> => ({ fields: { ...fields, note } });

/** As before the first event with this key is applied. */
function writeNote(log: PostgresEventLog, key: FieldKey = 'note:lww'): Promise<void> {
  return log.catalog.addWritten({ type: 'cart', options: defaultOptions, fieldKeys: [key] });
}

beforeAll(async () => {
  database = await ScratchDatabase.create();
});
afterEach(async () => {
  await Promise.all(logs.splice(0).map((log) => log.close()));
  await database.sql.query('drop schema if exists atoll cascade');
});
afterAll(() => database?.drop());

describe('a changed schema', () => {
  test.each([
    [
      'changes the policy of a field with events',
      withNote(counter()),
      /cart\.note was last-writer-wins and is counter/,
    ],
    ['changes the delete rule', { onDelete: 'delete-wins' }, /onDelete was "update-wins"/],
    ['changes the partition key', { partitionBy: { idBefore: ':' } }, /partitionBy was null/],
  ] as [string, Partial<EntityOptions<Fields>>, RegExp][])(
    'is rejected if it %s; the previous one still works',
    async (_change, other, message) => {
      await writeNote(await open(declared()));
      expect((await checkTypes(database.url, declared(other))).join()).toMatch(message);
      expect(await problemsOfDoctor(declared(other))).toMatchObject([
        { severity: 'error', problem: expect.stringMatching(message) },
      ]);
      const opening = open(declared(other));
      await expect(opening).rejects.toBeInstanceOf(DatabaseRejected);
      await expect(opening).rejects.toThrow(message);
      await open(declared());
    },
  );

  test('is rejected with all incompatible changes in one message', async () => {
    const log = await open(declared());
    for (const key of ['note:lww', 'tags:awset'] as const) await writeNote(log, key);
    const other = declared({ fields: { note: counter(), tags: counter() } });
    await expect(open(other)).rejects.toThrow(/cart\.note was .*\n {2}cart\.tags was add-wins-set/);
  });

  test('can change the options of a type and the policy of a field until they are written', async () => {
    await open(declared({ onDelete: 'delete-wins' }));
    expect(await problemsOfDoctor(declared(withNote(counter())))).toEqual([]);
    await writeNote(await open(declared()));
    const log = await open(declared({ fields: { ...fields, tags: counter() } }));
    expect((await log.catalog.changedAfter(0)).map(({ entry }) => entry)).toEqual([
      {
        type: 'cart',
        options: defaultOptions,
        declared: ['note:lww', 'tags:awset', 'tags:counter'],
        written: ['note:lww'],
      },
    ]);
  });

  test('can be rolled back after a later release has written the field with another policy', async () => {
    await open(declared());
    await writeNote(await open(declared(withNote(counter()))), 'note:counter');
    await open(declared());
  });

  test('can change value schemas and schema versions in both directions', async () => {
    await writeNote(await open(declared()));
    await open(declared({ ...withNote(lastWriterWins(z.number())), schemaVersion: 2 }));
    await open(declared({ schemaVersion: 1 }));
  });

  test('can omit a type, but must declare it unchanged later', async () => {
    await writeNote(await open(declared()));
    await open(defineAtoll({ entities: { other: entity({ fields }) } }).entityTypes);
    await expect(open(declared(withNote(counter())))).rejects.toThrow(/cart\.note/);
    await open(declared());
  });

  test('is not checked without declared types', async () => {
    await writeNote(await open(declared()));
    await open();
  });
});

test('a process that is paused while it changes the catalog delays no commit, and soon loses its lock', async () => {
  const [paused, other] = [await open(), await open()];
  const [isLocked, pause] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const { query } = pg.Client.prototype;
  function pausing(this: pg.Client, ...args: unknown[]): unknown {
    const send = (): unknown => Reflect.apply(query, this, args);
    if (!JSON.stringify(args[1] ?? '').includes('paused:lww')) return send();
    isLocked.resolve();
    return pause.promise.then(send);
  }
  const spy = vi.spyOn(pg.Client.prototype, 'query').mockImplementation(pausing);
  onTestFinished(() => spy.mockRestore());
  const interrupted = writeNote(paused, 'paused:lww');
  await isLocked.promise;
  await (await Writer.of(other)).write({ entities: [entityRow(cart('1'))] });
  expect(await other.catalog.changedAfter(0)).toEqual([]);
  await Promise.all([writeNote(other), open(declared())]).finally(pause.resolve);
  await expect(interrupted).rejects.toBeInstanceOf(LogUnavailable);
  expect(await other.catalog.changedAfter(0)).toMatchObject([{ entry: { written: ['note:lww'] } }]);
});
