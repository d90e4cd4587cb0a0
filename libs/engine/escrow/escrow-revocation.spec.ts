import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryEntityStore } from '@atoll/adapters/memory/stores/memory-entity-store.js';
import { removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { FieldOperation, WriteOutcome } from '../ports/commands.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

const plain: EntityType = {
  name: 'plain',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map<string, Field>([
    ['units', { policy: boundedCounter({ min: 0 }) }],
    ['name', { policy: lastWriterWins() }],
  ]),
};
const types = new Map([['plain', plain]]);
const regions = ['eu', 'us', 'ap'];

describe('escrow moved by an operator', () => {
  const counter = { type: 'plain', id: 'p' };
  const on = (world: MemoryWorld, region: string, op: string, by: number): Promise<WriteOutcome> =>
    world.run(
      world
        .region(region)
        .commands.handle(
          { entity: counter, kind: 'update', operations: [{ field: 'units', op, by }] },
          { maxWaitMillis: 2_000 },
        ),
    );
  const value = async (world: MemoryWorld, region: string): Promise<unknown> =>
    (await world.run(world.region(region).reader.read(counter, { maxWaitMillis: 100 }))).value?.['units'];

  async function filled(): Promise<MemoryWorld> {
    const world = await MemoryWorld.started({ regions, types });
    await on(world, 'us', 'increment', 50);
    await world.converged();
    return world;
  }

  it('is drained from a region before it is removed', async () => {
    const world = await filled();
    const dry = await world.run(world.region('us').escrowAdmin.drain('eu', false));
    expect(dry).toMatchObject({ isExecuted: false, counters: [{ spend: 50, done: false }] });
    const run = await world.run(world.region('us').escrowAdmin.drain('eu', true));
    expect(run).toMatchObject({
      isExecuted: true,
      counters: [{ entity: counter, actor: 'us~1', done: true }],
    });
    await world.converged();
    expect(await value(world, 'eu')).toEqual({ value: 50, escrowHere: 50 });
  });

  it('does not come back to the region that it was drained from', async () => {
    const world = await filled();
    await world.clock.advance(3_000);
    const held = async (): Promise<number> => {
      await world.converged();
      await world.clock.advance(3_000);
      return (await world.run(world.region('us').escrowAdmin.drain('eu', false))).counters.length;
    };
    await world.run(world.region('us').escrowAdmin.drain('eu', true));
    expect(await held()).toBe(0);
    await on(world, 'eu', 'increment', 60);
    expect(await held()).toBe(0);
    // Its clients still get what they need, and no more.
    await on(world, 'us', 'spend', 2);
    expect(await held()).toBe(0);
    expect(await value(world, 'us')).toEqual({ value: 108, escrowHere: 0 });
    await world.run(world.region('us').escrowAdmin.resume(true));
    await on(world, 'us', 'spend', 2);
    expect(await held()).toBe(1);
  });

  it('is revoked from a destroyed region if all other regions respond', async () => {
    const world = await filled();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(silenceMillisMax + 1_000);
    await removeIn(world, ['eu', 'ap'], 'us');
    world.links.isolate('ap', ['eu']);
    const rejected = world.run(world.region('ap').escrowAdmin.revoke('us', true));
    await expect(rejected).rejects.toThrow('not known to be removed in eu');
    world.links.reconnect('ap', ['eu']);
    const run = await world.run(world.region('ap').escrowAdmin.revoke('us', true));
    expect(run.counters).toMatchObject([{ entity: counter, actor: 'us~1', spend: 50, done: true }]);
    await on(world, 'ap', 'spend', 50);
    expect(await value(world, 'ap')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('is not revoked from a region that sends heartbeats, to whichever region', async () => {
    const world = await filled();
    await world.clock.advance(1_000);
    const revoke = () => world.run(world.region('ap').escrowAdmin.revoke('us', true));
    await expect(revoke()).rejects.toMatchObject({
      code: 'precondition_failed',
      message: expect.stringContaining('region us is alive') as unknown,
    });
    world.links.isolate('us', ['ap']);
    await world.clock.advance(silenceMillisMax);
    await expect(revoke(), 'eu receives heartbeats').rejects.toMatchObject({ code: 'precondition_failed' });
    world.links.reconnect('us', ['ap']);
    await world.clock.advance(1_000);
    await on(world, 'us', 'spend', 50);
    await world.converged();
    expect(await value(world, 'eu')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('INV-12: is never spent twice, even if the region was not destroyed', async () => {
    const world = await filled();
    world.links.isolate('us', ['eu', 'ap']);
    await on(world, 'us', 'spend', 30);
    await world.clock.advance(silenceMillisMax + 1_000);
    await removeIn(world, ['eu', 'ap'], 'us');
    await world.run(world.region('ap').escrowAdmin.revoke('us', true));
    await on(world, 'ap', 'spend', 50);
    world.links.reconnect('us', ['eu', 'ap']);
    await world.clock.advance(10_000);
    for (const region of ['eu', 'ap'])
      expect(await value(world, region)).toEqual({ value: 0, escrowHere: 0 });
  });
});

it('an operator finds the escrow in large entities without reading them all at once', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], types });
  await world.clock.advance(1_000);
  const us = world.region('us');
  const operations: FieldOperation[] = [
    { field: 'units', op: 'increment', by: 1 },
    { field: 'name', op: 'set', value: 'x'.repeat(600_000) },
  ];
  for (const id of 'abcd')
    for (const operation of operations)
      await world.run(
        us.commands.handle(
          { entity: { type: 'plain', id }, kind: 'update', operations: [operation] },
          { maxWaitMillis: 5_000 },
        ),
      );
  const reads = vi.spyOn(MemoryEntityStore.prototype, 'listStates');
  onTestFinished(() => reads.mockRestore());
  expect((await world.run(us.escrowAdmin.drain('eu', false))).counters).toHaveLength(4);
  expect(Math.max(...reads.mock.settledResults.map(({ value }) => value.length))).toBe(2);
});
