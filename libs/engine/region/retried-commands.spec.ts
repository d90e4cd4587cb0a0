import { expect, it } from 'vitest';
import { addWinsSet, lastWriterWins, text } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import type { FieldOperation } from '../ports/service.js';

const type: EntityType = {
  name: 'doc',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([
    ['name', { policy: lastWriterWins() }],
    ['body', { policy: text() }],
    ['tags', { policy: addWinsSet() }],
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
  'keeps what the client of a repeated command was told, after the region of its first copy returns: %s',
  async (_name, field, expected, retried, inEu) => {
    const world = await MemoryWorld.started({ regions, types: new Map([['doc', type]]), shards: 1 });
    const mutationId = world.newMutationId('us');
    const send = async (region: string, operation: FieldOperation | 'retry'): Promise<unknown> => {
      await world.clock.advance(50);
      const isRetried = operation === 'retry';
      const command = { entity, kind: 'update', operations: [isRetried ? retried : operation] } as const;
      return world.run(world.region(region).submit({ ...command, ...(isRetried && { mutationId }) }, wait));
    };
    const shown = async (region: string): Promise<Json | undefined> =>
      (await world.run(world.region(region).read(entity, wait))).value?.[field];

    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await send('us', 'retry');
    for (const operation of inEu) await send('eu', operation);
    expect(await shown('eu')).toEqual(expected);

    world.links.healAll();
    await world.converged();
    for (const region of regions) {
      expect([region, await shown(region)]).toEqual([region, expected]);
      const open = await world.run(world.region(region).conflicts({ limit: 10, onlyUnresolved: true }));
      expect(open, 'the repeated command had seen what it replaced').toEqual([]);
    }
  },
);
