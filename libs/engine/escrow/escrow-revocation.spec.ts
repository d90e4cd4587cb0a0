import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryEntityStore } from '@atoll/adapters/memory/stores/memory-entity-store.js';
import { removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { FieldOperation, WriteOutcome } from '../ports/commands.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

const leaseMillis = 1_000;
const stock: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map<string, Field>([
    ['units', { policy: boundedCounter({ min: 0 }, { leaseMillis }) }],
    ['name', { policy: lastWriterWins() }],
  ]),
};
const plain: EntityType = {
  ...stock,
  name: 'plain',
  fields: new Map<string, Field>([['units', { policy: boundedCounter({ min: 0 }) }]]),
};
const types = new Map([
  ['stock', stock],
  ['plain', plain],
]);
const entity = { type: 'stock', id: 's' };
const regions = ['eu', 'us', 'ap'];

/** us has an escrow of 50, which is stable. */
async function started(limits: MemoryWorldOptions['limits'] = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, limits });
  await world.clock.advance(1_000);
  await change(world, 'us', { op: 'increment', by: 50 });
  await world.converged();
  return world;
}

function submit(
  world: MemoryWorld,
  region: string,
  operation: Operation & { readonly mutationId?: string },
  maxWaitMillis = 4_000,
): Promise<WriteOutcome> {
  const { mutationId, ...rest } = operation;
  const command = { entity, kind: 'update' as const, operations: [{ field: 'units', ...rest }] };
  return world
    .region(region)
    .commands.handle({ ...command, ...(mutationId !== undefined && { mutationId }) }, { maxWaitMillis });
}

const change = (...args: Parameters<typeof submit>): Promise<WriteOutcome> => args[0].run(submit(...args));

async function read(world: MemoryWorld, region: string): Promise<unknown> {
  const { value } = await world.run(world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
  return value?.['units'];
}

const revocations = (world: MemoryWorld): number => world.count('escrow_revocations_total');

describe('escrow with a lease', () => {
  it('can be spent while a majority is connected, even if one region is down', async () => {
    const world = await started();
    world.links.isolate('ap', ['eu', 'us']);
    await world.clock.advance(5_000);
    await change(world, 'us', { op: 'spend', by: 10 });
    expect(await read(world, 'us')).toMatchObject({ value: 40 });
  });

  it('cannot be spent by a region that had no contact with a majority within the lease', async () => {
    const world = await started();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(leaseMillis + 500);
    const rejected = change(world, 'us', { op: 'spend', by: 1 }, 300);
    await expect(rejected).rejects.toMatchObject({ code: 'escrow_lapsed', retryable: true });
    expect(await read(world, 'us')).toMatchObject({ value: 50 });
  });

  it('INV-12: is revoked after the lease, and discards what its holder spent alone', async () => {
    const world = await started();
    const mutationId = world.newMutationId('us');
    world.links.isolate('us', ['eu', 'ap']);
    // The lease is still valid, but no majority stores the change, so it is not acknowledged.
    const alone = submit(world, 'us', { op: 'spend', by: 10, mutationId }, 400);
    await expect(world.run(alone)).rejects.toMatchObject({ code: 'escrow_lapsed' });
    expect(await read(world, 'us')).toMatchObject({ value: 40 });
    await change(world, 'eu', { op: 'spend', by: 50 }, 10_000);
    expect(revocations(world)).toBe(1);
    world.links.reconnect('us', ['eu', 'ap']);
    await world.converged();
    for (const region of regions)
      expect(await read(world, region)).toMatchObject({ value: 0, escrowHere: 0 });
    const { history } = world.region('us');
    const status = await world.run(history.writeStatus(mutationId));
    const lost = (await world.run(history.ofEntity(entity, { limit: 20 }))).filter((entry) => entry.lost);
    expect([status?.state, lost.map(({ event }) => event.mutation.id)]).toEqual(['discarded', [mutationId]]);
    const again = change(world, 'us', { op: 'spend', by: 10, mutationId });
    await expect(again).rejects.toMatchObject({ code: 'escrow_revoked', retryable: false });
    await expect(change(world, 'us', { op: 'spend', by: 1 }, 500)).rejects.toMatchObject({
      code: 'insufficient_escrow',
    });
  });

  it('INV-9: does not acknowledge a retry in a region that has voted, and then receives the first attempt', async () => {
    const world = await started();
    const sale = { op: 'spend', by: 10, mutationId: world.newMutationId('us') };
    world.links.isolate('us', ['eu', 'ap']);
    await expect(change(world, 'us', sale, 400)).rejects.toMatchObject({ code: 'escrow_lapsed' });
    const short = submit(world, 'eu', { op: 'spend', by: 50 }, 20_000);
    await world.clock.until(() => world.storedOf('eu', 'ap', 'stock', 's') === 1, 'eu has the vote of ap');
    // The link is cut while eu asks what ap stores. So the revocation does not reach ap, but the sale does.
    world.links.delay('ap', 'eu', 600);
    await world.clock.advance(2 * leaseMillis + 300);
    world.links.cut('eu', 'ap');
    await world.clock.until(() => world.storedOf('eu', 'eu', 'stock', 's') === 2, 'eu has revoked');
    world.links.reconnect('us', ['ap']);
    await world.clock.until(() => world.storedOf('ap', 'us', 'stock', 's') === 2, 'ap stores the sale');
    await expect(change(world, 'ap', sale, 500)).rejects.toMatchObject({ code: 'escrow_lapsed' });
    world.links.delay('ap', 'eu', 10);
    world.links.healAll();
    await world.run(short);
    await world.converged();
    await expect(change(world, 'ap', sale)).rejects.toMatchObject({ code: 'escrow_revoked' });
  });

  it('acknowledges a retry in another region that has the first attempt, while its holder is silent', async () => {
    const world = await started();
    const sale = { op: 'spend', by: 10, mutationId: world.newMutationId('us') };
    await change(world, 'us', sale);
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(5 * leaseMillis);
    await expect(change(world, 'ap', sale)).resolves.toMatchObject({ replayed: true });
  });

  it('keeps the changes of its holder that a majority stores when it is revoked', async () => {
    const world = await started();
    world.links.cut('us', 'eu');
    world.links.cut('eu', 'us');
    // Only ap has received the change before us is partitioned.
    await change(world, 'us', { op: 'spend', by: 10 });
    world.links.isolate('us', ['ap']);
    await change(world, 'eu', { op: 'spend', by: 40 }, 10_000);
    expect(await read(world, 'eu')).toMatchObject({ value: 0 });
    const more = change(world, 'eu', { op: 'spend', by: 1 }, 6_000);
    await expect(more).rejects.toMatchObject({ code: 'insufficient_escrow' });
  });

  it('is not revoked from a region that is in contact with another region', async () => {
    const world = await started();
    world.links.isolate('us', ['eu']);
    const short = change(world, 'eu', { op: 'spend', by: 50 }, 12_000);
    await expect(short).rejects.toMatchObject({ code: 'insufficient_escrow' });
    expect(revocations(world)).toBe(0);
    await change(world, 'us', { op: 'spend', by: 50 });
  });

  it('can be spent again if its holder reconnects before it is revoked', async () => {
    const world = await started();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(2 * leaseMillis + 500);
    const short = submit(world, 'eu', { op: 'spend', by: 50 }, 500);
    await expect(world.run(short)).rejects.toMatchObject({ code: 'insufficient_escrow' });
    world.links.reconnect('us', ['eu', 'ap']);
    await change(world, 'us', { op: 'spend', by: 50 }, 8_000);
    expect(revocations(world)).toBe(0);
  });

  it('is revoked once if two regions need it', async () => {
    const world = await started();
    world.links.isolate('us', ['eu', 'ap']);
    const both = [
      submit(world, 'eu', { op: 'spend', by: 20 }, 20_000),
      submit(world, 'ap', { op: 'spend', by: 30 }, 20_000),
    ];
    await world.run(Promise.all(both));
    expect(revocations(world)).toBe(1);
    expect(await read(world, 'ap')).toMatchObject({ value: 0 });
  });

  it('is transferred while a third region is down', async () => {
    const world = await started();
    world.links.isolate('ap', ['eu', 'us']);
    await change(world, 'eu', { op: 'spend', by: 30 });
    expect(await read(world, 'eu')).toMatchObject({ value: 20 });
  });

  it("cannot be spent by a command with another region's mutation id, or together with other fields", async () => {
    const world = await started();
    const mutationId = world.newMutationId('eu');
    const foreign = change(world, 'us', { op: 'spend', by: 1, mutationId });
    await expect(foreign).rejects.toMatchObject({ code: 'mutation_id_of_other_region' });
    const operations: readonly FieldOperation[] = [
      { field: 'units', op: 'spend', by: 1 },
      { field: 'name', op: 'set', value: 'tea' },
    ];
    const mixed = world
      .region('us')
      .commands.handle({ entity, kind: 'update', operations }, { maxWaitMillis: 500 });
    await expect(world.run(mixed)).rejects.toMatchObject({ code: 'invalid_value' });
  });
});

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
    expect(dry).toMatchObject({ isExecuted: false, found: 1, counters: [{ spend: 50, done: false }] });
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
      return (await world.run(world.region('us').escrowAdmin.drain('eu', false))).found;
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

  it('is revoked from a destroyed region if all other regions agree', async () => {
    const world = await filled();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(silenceMillisMax + 1_000);
    await removeIn(world, ['eu', 'ap'], 'us');
    world.links.isolate('ap', ['eu']);
    const rejected = await world.run(world.region('eu').escrowAdmin.revoke('us', true));
    expect(rejected.counters).toMatchObject([{ done: false }]);
    world.links.reconnect('ap', ['eu']);
    const run = await world.run(world.region('eu').escrowAdmin.revoke('us', true));
    expect(run.counters).toMatchObject([{ entity: counter, actor: 'us~1', spend: 50, done: true }]);
    await on(world, 'eu', 'spend', 50);
    expect(await value(world, 'eu')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('is not revoked from a region that sends heartbeats, to whichever region', async () => {
    const world = await filled();
    await world.clock.advance(1_000);
    const revoke = () => world.run(world.region('eu').escrowAdmin.revoke('us', true));
    await expect(revoke()).rejects.toMatchObject({
      code: 'precondition_failed',
      message: expect.stringContaining('region us is alive') as unknown,
    });
    world.links.isolate('us', ['eu']);
    await world.clock.advance(silenceMillisMax);
    await expect(revoke(), 'ap receives heartbeats').rejects.toMatchObject({ code: 'precondition_failed' });
    world.links.reconnect('us', ['eu']);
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
    await world.run(world.region('eu').escrowAdmin.revoke('us', true));
    await on(world, 'eu', 'spend', 50);
    world.links.reconnect('us', ['eu', 'ap']);
    await world.clock.advance(10_000);
    for (const region of ['eu', 'ap'])
      expect(await value(world, region)).toEqual({ value: 0, escrowHere: 0 });
  });
});

it.each([
  [2 ** 24, { value: { units: { value: 119 } } }],
  [2 ** 14, { code: 'too_large' }],
])(
  'a point-in-time read after a revocation needs all events (memory: %i)',
  async (historyBytesMax, result) => {
    const world = await started({ historyBytesMax });
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(10_000);
    await change(world, 'eu', { op: 'spend', by: 1 }, 20_000);
    for (let count = 0; count < 70; count += 1) await change(world, 'eu', { op: 'increment', by: 1 });
    const before = await change(world, 'eu', { op: 'increment', by: 1 });
    const read = world.run(world.region('eu').pointInTime.read(entity, { before }, { maxWaitMillis: 5_000 }));
    expect(await read.catch((error: unknown) => error)).toMatchObject(result);
  },
);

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
          { entity: { ...entity, id }, kind: 'update', operations: [operation] },
          { maxWaitMillis: 5_000 },
        ),
      );
  const reads = vi.spyOn(MemoryEntityStore.prototype, 'listStates');
  onTestFinished(() => reads.mockRestore());
  expect((await world.run(us.escrowAdmin.drain('eu', false))).found).toBe(4);
  expect(Math.max(...reads.mock.settledResults.map(({ value }) => value.length))).toBe(2);
});
