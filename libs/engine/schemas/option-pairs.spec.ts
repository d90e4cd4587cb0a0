import { expect, it } from 'vitest';
import type { Operation } from '@atoll/core/crdt/policy.js';
import type { Json } from '@atoll/core/encoding/json.js';
import * as schema from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command } from '../ports/commands.js';

type Case = readonly [field: schema.FieldSchema, operation: Operation, value: Json];
type Indexes = Readonly<Record<string, { readonly by?: readonly string[]; readonly orderBy?: string }>>;

const set = { op: 'set', value: 'a' };
const increment = { op: 'increment', by: 2 };
const add = { op: 'add', element: 'a' };

const inMap = ([field, then, value]: Case): Case => [
  schema.addWinsMap(field),
  { op: 'at', key: 'k', then },
  { k: value },
];

/** The values are those after the operation was sent twice. */
const nestable: readonly Case[] = [
  [schema.lastWriterWins(), set, 'a'],
  [schema.multiValue(), set, 'a'],
  [schema.counter(), increment, 4],
  [schema.growOnlyCounter(), increment, 4],
  [schema.addWinsSet(), add, ['a']],
  [schema.removeWinsSet(), add, ['a']],
  [schema.flag({ concurrent: 'disable-wins' }), { op: 'enable' }, true],
  [schema.maxRegister(), { op: 'raise', value: 1 }, 1],
  [schema.minRegister(), { op: 'lower', value: 1 }, 1],
  [schema.orderedStatus(['open', 'paid']), { op: 'advance', to: 'paid' }, 'paid'],
  [schema.text(), { op: 'splice', index: 0, delete: 0, insert: 'a' }, 'aa'],
  [schema.multiValue(undefined, { merge: ([first]) => first ?? null }), set, 'a'],
  inMap([schema.counter(), increment, 4]),
];
const cases: readonly Case[] = [
  ...nestable,
  ...nestable.map(inMap),
  [schema.lastWriterWins(undefined, { default: 'b' }), set, 'a'],
  [schema.boundedCounter({ min: -5 }), { op: 'spend', by: 2 }, { value: -4 }],
  [schema.boundedCounter({ min: 1, max: 9 }), increment, { value: 5 }],
];

/** Together they have each policy that an index accepts. Field `fN` is case N. */
const indexes: Indexes = {
  a: { by: ['f0', 'f1', 'f2', 'f3'], orderBy: 'f27' },
  b: { by: ['f6', 'f7', 'f8', 'f9'], orderBy: 'f2' },
  c: { by: ['f4'] },
  d: { by: ['f5'] },
  e: { by: ['f26'], orderBy: 'f7' },
  f: { orderBy: 'f26' },
};

const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 8_000 };
const short = { retentionCheckMillis: 500, watermarkMillis: 1_000, historyDayMillis: 1_000 };

it.each(
  (['update-wins', 'delete-wins'] as const).flatMap((onDelete) => [
    ['eventual', onDelete, {}] as const,
    ['strong', onDelete, { consistency: 'strong', acks: 'local' }] as const,
  ]),
)(
  'creates, changes, finds, deletes and expires an entity with all options (%s, %s)',
  async (kind, onDelete, options) => {
    const fields = Object.fromEntries(cases.map(([field], at) => [`f${at}`, field]));
    const operations = cases.map(([, operation], at) => ({ ...operation, field: `f${at}` }));
    const values = Object.fromEntries(cases.map(([, , value], at) => [`f${at}`, value]));
    const item = schema.entity({
      fields,
      indexes: indexes as never,
      onDelete,
      partitionBy: { idBefore: ':' },
      historyDays: 7,
      expires: true,
      schemaVersion: 2,
      ...options,
    });
    const { entityTypes: types } = schema.defineAtoll({ entities: { item } });
    const timing = new Map(regions.map((region) => [region, short]));
    const world = await MemoryWorld.started({ regions, types, shards: 1, timing });
    const entity = { type: 'item', id: 'p:1' };
    const read = (region: string) => world.run(world.region(region).reader.read(entity, wait));
    const send = async (region: string, command: Partial<Command>) => {
      const { seen: observed } = await read(region);
      await world.run(
        world
          .region(region)
          .commands.handle({ entity, kind: 'update', operations, observed, ...command }, wait),
      );
      await world.clock.advance(1_000);
    };
    const expectFound = async (count: number) => {
      for (const [index, { by = [] }] of Object.entries(indexes)) {
        const where = Object.fromEntries(
          by.map((name) => [name, Array.isArray(values[name]) ? add.element : values[name]!]),
        );
        const page = await world.run(
          world.region('ap').queries.query('item', { index, where, limit: 2 }, wait),
        );
        expect(page.outcomes, index).toHaveLength(count);
      }
    };

    await send('ap', { ifMatch: 'absent' });
    await send('eu', { kind: 'delete', operations: [] });
    await send('us', { ifMatch: 'absent' });
    if (kind === 'strong') await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', false));
    await send('eu', { ifMatch: [(await read('eu')).seen] });
    expect((await read('ap')).value).toMatchObject(values);
    await expectFound(1);
    await world.clock.advance(15_000);
    expect((await read('ap')).value).toBeUndefined();
    await expectFound(0);
  },
);
