import { describe, expect, it } from 'vitest';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { boundedCounter } from '@atoll/core/crdt/policies.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { ReadOptions } from '../reads/reader.js';

const stock: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([['units', { policy: boundedCounter({ min: 0 }) }]]),
};
const wait = { maxWaitMillis: 5_000 };

/** Name of the process in `MemoryWorld`. */
const nameOf = (processId: string): string => (processId === 'us-1' ? 'us' : 'us#2');

it.each(['us-1', 'us-2'])(
  'escrow reaches process %s, although only one process receives heartbeats',
  async (processId) => {
    const world = await MemoryWorld.started({
      regions: ['eu', 'us', 'ap'],
      types: new Map([['stock', stock]]),
      shards: 2,
      regionsWithTwoProcesses: ['us'],
    });
    await world.clock.advance(10_000);
    const owners = await world.run(world.region('us').log.ownership.owners());
    const ids = Array.from({ length: 20 }, (_, count) => `s${count}`);
    const id = ids.find((one) => owners[world.shardOf('stock', one)]!.owner === processId)!;
    const change = async (region: string, op: string, by: number): Promise<string> => {
      const command = {
        entity: { type: 'stock', id },
        kind: 'update' as const,
        operations: [{ field: 'units', op, by }],
      };
      const writing = world.region(region).commands.handle(command, { maxWaitMillis: 4_000 });
      return world.run(
        writing.then(
          () => 'ok',
          (error: unknown) => String(error),
        ),
      );
    };
    expect(await change('eu', 'increment', 50)).toBe('ok');
    await world.converged();
    await world.clock.advance(5_000);
    expect(await change('us', 'spend', 10)).toBe('ok');
  },
);

describe.each(['owner', 'other'] as const)(
  'while the local cluster has undelivered records, the %s process',
  (at) => {
    async function harness() {
      const world = await MemoryWorld.started({
        regions: ['eu', 'us'],
        shards: 2,
        regionsWithTwoProcesses: ['us'],
      });
      await world.clock.advance(10_000);
      const owners = await world.run(world.region('us').log.ownership.owners());
      expect(new Set(owners.map(({ owner }) => owner)).size).toBe(2);
      const owner = nameOf(owners[world.shardOf('likes', 'a')]!.owner);
      const other = owner === 'us' ? 'us#2' : 'us';
      world.pauseDeliveries('us');
      const { session } = await world.run(
        world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait),
      );
      const read = async (options: Partial<ReadOptions>): Promise<unknown> => {
        const region = world.region(at === 'owner' ? owner : other);
        const reading = region.reader.read({ type: 'likes', id: 'a' }, { ...wait, ...options });
        return world.run(
          reading.then(
            ({ value }) => value,
            (error: unknown) => (error as { code?: string }).code,
          ),
        );
      };
      return { session, read };
    }

    it('serves a session in time', async () => {
      const { session, read } = await harness();
      expect(await read({ session })).toMatchObject({ count: 2 });
    });

    it('serves a quorum read in time', async () => {
      const { read } = await harness();
      expect(await read({ level: { kind: 'quorum' } })).toMatchObject({ count: 2 });
    });
  },
);

describe('a process that the other regions do not reach', () => {
  /** It is `us#2`. `ids` has an entity of each shard. */
  async function harness(shards: number) {
    const world = await MemoryWorld.started({
      regions: ['eu', 'us'],
      types: new Map([
        ...likes,
        ['stock', { ...stock, fields: new Map([['units', { policy: boundedCounter({ min: 0 }) }]]) }],
      ]),
      shards,
      regionsWithTwoProcesses: ['us'],
    });
    await world.clock.advance(10_000);
    const idsOf = (type: string): readonly string[] => [
      ...new Map(Array.from({ length: 50 }, (_, id) => [world.shardOf(type, `${id}`), `${id}`])).values(),
    ];
    return { world, hidden: world.region('us#2'), idsOf };
  }

  it.each([1, 2])('serves bounded reads of each of %i shards', async (shards) => {
    const { world, hidden, idsOf } = await harness(shards);
    const level = { kind: 'bounded', maxMillis: 2_000, otherwise: 'reject' } as const;
    for (const id of idsOf('likes'))
      await expect(
        world.run(hidden.reader.read({ type: 'likes', id }, { ...wait, level })),
      ).resolves.toBeDefined();
  });

  it('receives the acks for its writes, without a request for cursors', async () => {
    const { world, hidden, idsOf } = await harness(2);
    world.requests.length = 0;
    for (const id of idsOf('likes'))
      await world.run(
        hidden.commands.handle(world.incrementCommand('likes', id, 1), { ...wait, acks: 'all' }),
      );
    expect(world.requests.filter(({ request }) => request.kind === 'cursors')).toEqual([]);
  });

  it('removes no region that runs, also if it owns no shard', async () => {
    const { world, hidden } = await harness(1);
    await expect(
      world.run(hidden.removalAdmin.remove('eu', { apply: true, waitMillis: 1_000 })),
    ).rejects.toThrow(/is still running/);
  });

  it('drains the escrow that the region has received, in the shards of all processes', async () => {
    const { world, hidden, idsOf } = await harness(2);
    for (const id of idsOf('stock')) {
      const operations = [{ field: 'units', op: 'increment', by: 50 }];
      await world.run(
        world
          .region('eu')
          .commands.handle({ entity: { type: 'stock', id }, kind: 'update', operations }, wait),
      );
    }
    await world.clock.advance(5_000);
    const { counters } = await world.run(hidden.escrowAdmin.drain('eu', true));
    expect(counters).toMatchObject([{ done: true }, { done: true }]);
    expect(await world.run(hidden.escrowAdmin.drain('eu', false))).toMatchObject({ counters: [] });
  });
});
