import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { z } from 'zod';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { describeType, type TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import {
  addWinsSet,
  counter,
  custom,
  defineAtoll,
  entity,
  lastWriterWins,
  orderedStatus,
  type EntityOptions,
  type Fields,
} from '@atoll/schema';
import { cart, otherActor, storedEvent, Writer } from '@atoll/test/contracts/event-log/fixtures.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { DatabaseRejected } from './failures.js';
import { openPostgresEventLog, type PostgresEventLog } from './postgres-event-log.js';

let database: ScratchDatabase;
const logs: PostgresEventLog[] = [];

async function open(types?: EntityTypes): Promise<PostgresEventLog> {
  const settings = { url: database.url, region: 'eu', shards: 4 };
  const log = await openPostgresEventLog(types ? { ...settings, types } : settings);
  logs.push(log);
  return log;
}

const fields = { note: lastWriterWins(z.string()), tags: addWinsSet() };

function declared(options: Partial<Omit<EntityOptions<Fields>, 'publish'>> = {}): EntityTypes {
  return defineAtoll({ entities: { cart: entity({ fields, ...options }) } }).entityTypes;
}

const withNote = (note: Fields[string]): Partial<EntityOptions<Fields>> => ({ fields: { ...fields, note } });
const longest = custom({
  name: 'longest',
  version: 1,
  initial: '',
  operations: ['write'],
  samples: [{ op: 'write' }],
  decide: () => ({ change: 'x' }),
  apply: (value: string, change: string) => (change.length > value.length ? change : value),
});

/** Writes an event that changes `note`. */
async function writeNote(log: PostgresEventLog): Promise<void> {
  const writer = await Writer.of(log);
  const dot = { actor: log.identity.actor, seq: 1 };
  await writer.write({ lastSeq: 1, events: [storedEvent({ dot, entity: cart('1'), padding: 'x' })] });
}

/** The stored description of carts. */
async function stored(log: PostgresEventLog): Promise<TypeDescription | undefined> {
  return (await log.types.learnTypes([])).find(({ name }) => name === 'cart');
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
      'adds a required field without a default',
      { fields: { ...fields, title: lastWriterWins(z.string(), { required: true }) } },
      /cart\.title is required/,
    ],
    [
      'changes the policy of a field with events',
      withNote(counter()),
      /cart\.note was last-writer-wins 1 and is counter/,
    ],
    ['changes the delete rule', { onDelete: 'delete-wins' }, /onDelete was 'update-wins'/],
    ['changes the partition key', { partitionBy: { idBefore: ':' } }, /partitionBy decides the shard/],
  ] as [string, Partial<EntityOptions<Fields>>, RegExp][])(
    'is rejected if it %s; the previous one still works',
    async (_change, other, message) => {
      await writeNote(await open(declared()));
      const opening = open(declared(other));
      await expect(opening).rejects.toBeInstanceOf(DatabaseRejected);
      await expect(opening).rejects.toThrow(message);
      await open(declared());
    },
  );

  test('is rejected with all incompatible changes in one message', async () => {
    await writeNote(await open(declared()));
    const other = declared({ ...withNote(counter()), onDelete: 'delete-wins' });
    await expect(open(other)).rejects.toThrow(/onDelete was .*\n {2}cart\.note was last-writer-wins/);
  });

  test('cannot drop a custom policy with events', async () => {
    await writeNote(await open(declared(withNote(longest))));
    const others = [
      declared({ fields: { tags: fields.tags } }),
      defineAtoll({ entities: { other: entity({ fields }) } }).entityTypes,
    ];
    for (const other of others)
      await expect(open(other)).rejects.toThrow(/cart\.note is no longer declared; .* custom policy/);
  });

  test('is accepted if no stored event is affected', async () => {
    await writeNote(await open(declared()));
    await open(declared({ fields: { ...fields, tags: counter() } }));
    const log = await open(declared());
    expect((await stored(log))?.fields.tags?.policy).toEqual({ name: 'add-wins-set', version: 1 });
  });

  test('can be that of another region, whose events this region has only quarantined', async () => {
    const writer = await Writer.of(await open(declared()));
    const received = storedEvent({ dot: { actor: otherActor, seq: 1 }, entity: cart('1') });
    const { dot, entity } = received.event;
    await writer.write({
      events: [received],
      unapplied: [{ dot, entity, state: 'quarantined', reason: 'policy_mismatch' }],
    });
    const log = await open(declared({ onDelete: 'delete-wins' }));
    expect((await stored(log))?.onDelete).toBe('delete-wins');
  });

  test('can change the policy of a field that only a discarded event has written', async () => {
    const writer = await Writer.of(await open(declared()));
    const received = storedEvent({ dot: { actor: otherActor, seq: 1 }, entity: cart('1') });
    const { dot, entity, mutation } = received.event;
    await writer.write({
      events: [received],
      discarded: [{ dot, entity, epoch: '1.1', mutationId: mutation.id }],
    });
    const log = await open(declared(withNote(counter())));
    expect((await stored(log))?.fields.note?.policy).toMatchObject({ name: 'counter' });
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

describe('the stored description of a type', () => {
  const state = (...statuses: readonly [string, ...string[]]): Partial<EntityOptions<Fields>> => ({
    fields: { ...fields, state: orderedStatus(statuses) },
  });

  test('keeps the fields and statuses of every release, whichever starts last', async () => {
    await open(declared(state('open', 'paid', 'sent')));
    const log = await open(
      declared({ fields: { tags: fields.tags, state: orderedStatus(['open', 'sent']) } }),
    );
    expect((await stored(log))?.fields).toEqual({
      note: { policy: { name: 'last-writer-wins', version: 1 }, fallback: null },
      tags: { policy: { name: 'add-wins-set', version: 1 }, fallback: null },
      state: {
        policy: { name: 'ordered-status', version: 1, statuses: ['open', 'paid', 'sent'] },
        fallback: null,
      },
    });
  });

  test('grows by what other regions declare, also at the same time', async () => {
    const log = await open(declared());
    const others = ['a', 'b', 'c', 'd'].map((field) => {
      const other = declared({ fields: { [field]: counter() } }).get('cart');
      if (!other) throw new Error('it is declared');
      return log.types.learnTypes([describeType(other)]);
    });
    await Promise.all(others);
    expect(Object.keys((await stored(log))?.fields ?? {}).sort()).toEqual([
      'a',
      'b',
      'c',
      'd',
      'note',
      'tags',
    ]);
  });
});
