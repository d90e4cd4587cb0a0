import { expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { appliedOtherwise, likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command } from '../ports/commands.js';

const account: EntityType = {
  name: 'account',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
  fields: new Map([['balance', { policy: counter() }]]),
};
const refs = ['acme:a', 'acme:b', 'acme:c'].map((id) => ({ type: 'account', id }));
const options = { maxWaitMillis: 5_000 };

function transfer(from: number, to: number): Command {
  const part = (at: number, by: number) =>
    ({ entity: refs[at]!, kind: 'update', operations: [{ field: 'balance', op: 'increment', by }] }) as const;
  return { ...part(from, -1), also: [part(to, 1)] };
}

it('shows an atomic change completely or not at all while Postgres has it and the memory of the process does not', async () => {
  let lagMillis = 0;
  const world: MemoryWorld = await MemoryWorld.started({
    regions: ['us'],
    shards: 1,
    types: new Map([['account', account]]),
    observe: (_region, ports) => {
      const commit = ports.log.shards.commit.bind(ports.log.shards);
      ports.log.shards.commit = async (...args) => {
        const result = await commit(...args);
        if (lagMillis > 0) await new Promise<void>((resolve) => world.clock.after(lagMillis, resolve));
        return result;
      };
      return ports;
    },
  });
  await world.clock.advance(5_000);
  await world.run(world.region('us').commands.handle(transfer(1, 2), options));
  await world.restart('us');
  await world.clock.advance(5_000);
  // Only a and b are in memory now.
  await world.run(world.region('us').commands.handle(transfer(0, 1), options));
  await world.clock.advance(1_000);
  lagMillis = 40;
  const change = world.region('us').commands.handle(transfer(1, 2), options);
  for (let step = 0; step < 15; step += 1) {
    await world.clock.advance(7);
    const read = await world.run(
      world.region('us').reader.readMany(refs, { ...options, level: { kind: 'eventual' } }),
    );
    expect(read.reduce((sum, { value }) => sum + Number(value?.balance), 0)).toBe(0);
  }
  await world.run(change);
});

it('does not delay reads while an event of another entity cannot be applied', async () => {
  const releases = new Map([['eu', appliedOtherwise(likes, 'likes')]]);
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1, releases });
  const increment = (region: string, id: string) =>
    world.run(world.region(region).commands.handle(world.incrementCommand('likes', id, 1), options));
  await increment('eu', 'mine');
  await increment('us', 'quarantined');
  await world.run(
    world
      .region('us')
      .commands.handle({ entity: { type: 'likes', id: 'deleted' }, kind: 'delete', operations: [] }, options),
  );
  await world.clock.until(() => world.storedOf('eu', 'us', 'likes', 'deleted') === 2, 'eu stores both');
  await world.clock.advance(5_000);
  await world.restart('eu');
  await world.clock.advance(5_000);
  const began = world.clock.monotonicMillis();
  for (const id of ['mine', 'deleted'])
    await world.run(
      world.region('eu').reader.readMany(
        [
          { type: 'likes', id },
          { type: 'likes', id: 'other' },
        ],
        options,
      ),
    );
  expect(world.clock.monotonicMillis() - began).toBeLessThan(50);
});
