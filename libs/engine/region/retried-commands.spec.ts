import { expect, it } from 'vitest';
import { addWinsSet, counter, lastWriterWins, removeWinsSet, text } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { FieldOperation } from '../ports/commands.js';

const type: EntityType = {
  name: 'doc',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([
    ['name', { policy: lastWriterWins() }],
    ['body', { policy: text() }],
    ['tags', { policy: addWinsSet() }],
    ['guests', { policy: removeWinsSet() }],
    ['likes', { policy: counter() }],
  ]),
};
const entity = { type: 'doc', id: '1' };
const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 2_000 };

const name = (value: string): FieldOperation => ({ field: 'name', op: 'set', value });
const tag = (op: 'add' | 'remove'): FieldOperation => ({ field: 'tags', op, element: 'red' });
const splice = (remove: number, insert: string): FieldOperation => ({
  field: 'body',
  op: 'splice',
  index: 0,
  delete: remove,
  insert,
});

it.each<readonly [string, string, Json, FieldOperation, readonly (FieldOperation | 'retry')[]]>([
  ['a register', 'name', 'new', name('new'), [name('old'), 'retry']],
  ['a text', 'body', 'Hello', splice(0, 'Oops'), ['retry', splice(4, 'Hello')]],
  ['a set', 'tags', [], tag('remove'), [tag('add'), 'retry']],
])(
  'keeps what the client of a retried command was told, after the region of its first attempt returns: %s',
  async (_name, field, expected, retried, inEu) => {
    const world = await MemoryWorld.started({ regions, types: new Map([['doc', type]]), shards: 1 });
    const mutationId = world.newMutationId('us');
    const send = async (region: string, operation: FieldOperation | 'retry'): Promise<unknown> => {
      await world.clock.advance(50);
      const { seen } = await world.run(world.region(region).reader.read(entity, wait));
      const isRetried = operation === 'retry';
      const command = { entity, kind: 'update', operations: [isRetried ? retried : operation] } as const;
      return world.run(
        world
          .region(region)
          .commands.handle({ ...command, ...(isRetried ? { mutationId } : { ifMatch: [seen] }) }, wait),
      );
    };
    const shown = async (region: string): Promise<Json | undefined> =>
      (await world.run(world.region(region).reader.read(entity, wait))).value?.[field];

    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await send('us', 'retry');
    for (const operation of inEu) await send('eu', operation);
    expect(await shown('eu')).toEqual(expected);

    world.links.healAll();
    await world.converged();
    for (const region of regions) {
      expect([region, await shown(region)]).toEqual([region, expected]);
      const open = await world.run(world.region(region).conflicts.page({ state: 'open', limit: 10 }));
      expect(open.conflicts, 'the retried command had seen what it replaced').toEqual([]);
    }
  },
);

const commands = {
  like: { field: 'likes', op: 'increment', by: 1 },
  add: tag('add'),
  remove: tag('remove'),
  removeAgain: tag('remove'),
  invite: { field: 'guests', op: 'add', element: 'ann' },
  ban: { field: 'guests', op: 'remove', element: 'ann' },
  delete: undefined,
} as const;
type Order = readonly (keyof typeof commands)[];

it.each<readonly [string, EntityType['onDelete'], Order, Order, Json]>([
  [
    'a removed element stays removed',
    'update-wins',
    ['like', 'add', 'remove'],
    ['add', 'remove', 'like'],
    { tags: [] },
  ],
  [
    'an element stays removed if the regions removed it by different commands',
    'update-wins',
    ['remove', 'add', 'removeAgain'],
    ['removeAgain', 'add', 'remove'],
    { tags: [] },
  ],
  [
    'an element stays removed if only one region had its add',
    'update-wins',
    ['like', 'add', 'remove'],
    ['remove', 'like'],
    { tags: [] },
  ],
  [
    'a remove-wins set keeps an add after a removal',
    'update-wins',
    ['like', 'ban', 'invite'],
    ['ban', 'invite', 'like'],
    { guests: ['ann'] },
  ],
  [
    'a delete removes what it had seen',
    'update-wins',
    ['invite', 'add', 'delete', 'like'],
    ['add', 'delete', 'like', 'invite'],
    { tags: [], likes: 1 },
  ],
  [
    'delete-wins keeps a change after a delete',
    'delete-wins',
    ['like', 'delete', 'add'],
    ['delete', 'add', 'like'],
    { tags: ['red'] },
  ],
])(
  'after two regions executed commands in different orders, %s',
  async (_name, onDelete, inEu, inUs, expected) => {
    const types = new Map([['doc', { ...type, onDelete }]]);
    const world = await MemoryWorld.started({ regions, types, shards: 1 });
    const ids = new Map(Object.keys(commands).map((command) => [command, world.newMutationId('eu')]));
    const execute = async (region: string, order: Order): Promise<void> => {
      for (const command of order) {
        const operation = commands[command];
        const change = operation
          ? ({ kind: 'update', operations: [operation], isRestoring: true } as const)
          : ({ kind: 'delete', operations: [] } as const);
        await world.run(
          world
            .region(region)
            .commands.handle({ entity, mutationId: ids.get(command) as string, ...change }, wait),
        );
      }
    };
    const shown = async (region: string): Promise<unknown> =>
      (await world.run(world.region(region).reader.read(entity, wait))).value;

    await world.run(
      world.region('eu').commands.handle({ entity, kind: 'update', operations: [name('list')] }, wait),
    );
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await execute('eu', inEu);
    await execute('us', inUs);
    const before = { eu: await shown('eu'), us: await shown('us') };
    expect(before, 'before healing').toMatchObject({ eu: expected, us: expected });

    world.links.healAll();
    await world.converged();
    const after = { eu: await shown('eu'), us: await shown('us'), ap: await shown('ap') };
    expect(after, 'after healing').toMatchObject({ eu: expected, us: expected, ap: expected });
  },
);

it.each([
  ['update-wins', 'us', 1],
  ['update-wins', 'eu', 1],
  ['delete-wins', 'us', undefined],
  ['delete-wins', 'eu', undefined],
] as const)(
  '%s: a delete and an update with one mutation id of %s are two commands',
  async (onDelete, origin, likes) => {
    const world = await MemoryWorld.started({
      regions,
      types: new Map([['doc', { ...type, onDelete }]]),
      shards: 1,
    });
    const like = { entity, kind: 'update', operations: [commands.like] } as const;
    await world.run(world.region('us').commands.handle(like, wait));
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    const mutationId = world.newMutationId(origin);
    await world.run(
      world.region('us').commands.handle({ entity, kind: 'delete', operations: [], mutationId }, wait),
    );
    await world.run(world.region('eu').commands.handle({ ...like, mutationId }, wait));
    world.links.healAll();
    await world.converged();
    for (const region of regions) {
      expect((await world.run(world.region(region).reader.read(entity, wait))).value?.['likes']).toBe(likes);
      const open = await world.run(world.region(region).conflicts.page({ state: 'open', limit: 10 }));
      expect(open.conflicts).toMatchObject([{ field: '*' }]);
    }
  },
);
