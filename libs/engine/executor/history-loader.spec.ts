import { expect, it, onTestFinished, vi } from 'vitest';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { openConflicts } from '@atoll/core/conflicts/conflicts.js';
import type { Conflict } from '@atoll/core/events/event.js';
import { counter, lastWriterWins, multiValue } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryEventStore } from '@atoll/adapters/memory/stores/memory-event-store.js';
import type { Command } from '../ports/commands.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';

const wait = { maxWaitMillis: 60_000 };
const regions = ['us', 'eu', 'ap'];
const entity = { type: 'post', id: 'viral' };
const types: EntityTypes = new Map([
  [
    'post',
    {
      name: 'post',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([
        ['count', { policy: counter() }],
        ['title', { policy: lastWriterWins() }],
        ['draft', { policy: multiValue() }],
      ]),
    },
  ],
]);

/** Small, so that a short history is a long one. */
const limits = { checkpointEvents: 32, rebuildEventsMax: 100 };

const started = (): Promise<MemoryWorld> => MemoryWorld.started({ regions, types, limits });

function set(field: string, value: string, more: Partial<Command> = {}): Command {
  return { entity, kind: 'update', operations: [{ field, op: 'set', value }], ...more };
}

async function like(world: MemoryWorld, region: string, times: number): Promise<void> {
  const command = () => world.incrementCommand(entity.type, entity.id, 1);
  for (let done = 0; done < times; done += 50)
    await world.run(
      Promise.all(Array.from({ length: 50 }, () => world.region(region).commands.handle(command(), wait))),
    );
}

/** The most events of a log that one region read in or outside of batches. */
function eventsRead(world: MemoryWorld): number {
  const read = [...world.telemetry.values()].map(
    ({ counts }) => counts.get('rebuild_events_read_total') ?? 0,
  );
  return Math.max(...read);
}

it('reads no history for a write whose client had read a very old version', async () => {
  const world = await started();
  const { seen: version } = await world.run(world.region('us').commands.handle(set('draft', 'a'), wait));
  await world.run(
    world.region('us').commands.handle(set('draft', 'b', { observed: version as VersionVector }), wait),
  );
  await like(world, 'us', 400);
  await world.converged();
  await world.clock.advance(2_000);
  const before = eventsRead(world);
  await world.run(
    world.region('us').commands.handle(set('draft', 'c', { observed: version as VersionVector }), wait),
  );
  await world.converged();
  expect(eventsRead(world) - before).toBe(0);
  expect(conflictsOfAll(world)).toMatchObject([{ fieldKey: 'draft:mv' }]);
});

it('reads the histories of a batch with one statement, and does not decide it again', async () => {
  const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
  onTestFinished(() => reads.mockRestore());
  const pair = ['us', 'eu'];
  const world = await MemoryWorld.started({ regions: pair, shards: 1, types, limits: { cacheBytesMax: 1 } });
  const commands = Array.from({ length: 100 }, (_, id) => ({
    ...world.incrementCommand(entity.type, `${id}`, 1),
    mutationId: world.newMutationId('us'),
  }));
  await world.clock.advance(1_000);
  world.links.isolate('us', ['eu']);
  for (const region of pair)
    await world.run(
      Promise.all(commands.map((command) => world.region(region).commands.handle(command, wait))),
    );
  reads.mockClear();
  const repeated = world.count('batches_repeated_total');
  world.links.healAll();
  await world.converged();
  expect(world.count('rebuilds_total')).toBe(pair.length * commands.length);
  expect(reads).toHaveBeenCalledTimes(pair.length);
  expect(world.count('batches_repeated_total')).toBe(repeated);
});

/** The open conflicts of the entity, after a check that all regions have the same. */
function conflictsOfAll(world: MemoryWorld): readonly Conflict[] {
  const type = types.get(entity.type)!;
  const [first = [], ...others] = [...world.databases.values()].map(({ entities }) =>
    openConflicts(type, decodeStoredState(entity, entities.get('post/viral')!.state)),
  );
  for (const other of others) expect(other).toEqual(first);
  return first;
}

const submitTo = (world: MemoryWorld) => (region: string, command: Command) =>
  world.run(world.region(region).commands.handle(command, wait));

/** Runs the writes while eu and us do not reach each other. ap reaches us. */
async function apart(world: MemoryWorld, writes: () => Promise<unknown>): Promise<void> {
  await world.converged();
  world.links.isolate('eu', ['us', 'ap']);
  await writes();
}

it('applies other events while an old delete waits for a long history', async () => {
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await apart(world, async () => {
    await like(world, 'us', 400);
    await submit('eu', { entity, kind: 'delete', operations: [] });
  });
  await world.clock.advance(2_000);
  const ids = Array.from({ length: 100 }, (_, at) => `other${at}`);
  const shard = world.shardOf(entity.type, entity.id);
  const sameShard = ids.find((id) => world.shardOf(entity.type, id) === shard) as string;
  const resume = world.pauseHistories('us');
  world.links.healAll();
  await world.clock.advance(5_000);
  await submit('us', world.incrementCommand(entity.type, sameShard, 1));
  await submit('us', world.incrementCommand(entity.type, entity.id, 1));
  const unapplied = [...(world.databases.get('us')?.shard(shard).unapplied.values() ?? [])];
  expect(unapplied).toEqual([expect.objectContaining({ entity, reason: 'rebuilding' })]);
  resume();
  await world.converged();
  await world.clock.advance(5_000);
  const { value } = await world.run(world.region('us').reader.read(entity, wait));
  expect(value?.count).toBe(401);
  const expected = conflictsOfAll(world);
  expect(expected).toHaveLength(1);
});

it('never reads a long history at once for an old delete', async () => {
  const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await apart(world, async () => {
    await submit('us', set('title', 'us'));
    await like(world, 'us', 400);
    await submit('eu', { entity, kind: 'delete', operations: [] });
  });
  await world.clock.advance(2_000);
  reads.mockClear();
  world.links.healAll();
  await world.converged();
  const lengths = await Promise.all(reads.mock.results.map(async ({ value }) => (await value).length));
  reads.mockRestore();
  expect(Math.max(...lengths)).toBeLessThanOrEqual(2 * limits.rebuildEventsMax);
  const expected = conflictsOfAll(world);
  expect(expected).toMatchObject([{ fieldKey: '*' }]);
});

it('reads only a part of a long history with large values at once', async () => {
  const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
  const world = await MemoryWorld.started({ regions, types, limits: { ...limits, checkpointEvents: 512 } });
  const retried = set('title', 'retried', { mutationId: world.newMutationId('eu') });
  await apart(world, async () => {
    await submitTo(world)('us', retried);
    for (let at = 0; at < 300; at += 1)
      await world.run(world.region('us').commands.handle(set('title', `${at}`.padEnd(100_000)), wait));
    await submitTo(world)('eu', retried);
  });
  reads.mockClear();
  world.links.healAll();
  await world.converged();
  await world.clock.advance(5_000);
  const lengths = await Promise.all(reads.mock.results.map(async ({ value }) => (await value).length));
  reads.mockRestore();
  expect(lengths.reduce((sum, one) => sum + one, 0)).toBeGreaterThan(300);
  expect(Math.max(...lengths)).toBeLessThan(200);
});

it('finds the same conflicts in all regions, however long the history is that an event had not seen', async () => {
  const world = await started();
  const submit = (region: string, command: Command) => world.region(region).commands.handle(command, wait);
  const all = (commands: readonly Promise<unknown>[]) => world.run(Promise.all(commands));
  await like(world, 'us', 50);
  const retried = { ...set('title', 'retried'), mutationId: world.newMutationId('eu') };
  await apart(world, async () => {
    await all([submit('us', retried)]);
    for (let round = 0; round < 30; round += 1)
      await all(Array.from({ length: 10 }, (_, at) => submit('us', set('title', `us ${round} ${at}`))));
    await all([submit('eu', set('title', 'eu')), submit('eu', retried), submit('eu', set('draft', 'eu'))]);
    await all([submit('us', set('draft', 'us'))]);
  });
  // The region goes on writing while it reads the history.
  world.links.healAll();
  for (let round = 0; round < 40; round += 1) {
    for (const region of ['us', 'ap']) void submit(region, set('title', `${region} later ${round}`));
    await world.clock.advance(20);
  }
  await world.converged();
  await world.clock.advance(5_000);
  const expected = conflictsOfAll(world);
  expect(expected.map(({ fieldKey }) => fieldKey)).toContain('draft:mv');
});

it.each([120, 400])(
  'merges an old event also with what the region creates while it reads %i events',
  async (events) => {
    const world = await started();
    const submit = submitTo(world);
    await like(world, 'us', 50);
    await apart(world, async () => {
      await like(world, 'us', events);
      await submit('eu', { entity, kind: 'delete', operations: [] });
      await submit('eu', set('title', 'eu'));
      await submit('eu', set('draft', 'eu'));
    });
    await world.clock.advance(2_000);
    const resume = world.pauseHistories('us');
    world.links.healAll();
    await world.clock.advance(5_000);
    await submit('us', set('title', 'us'));
    await submit('us', set('draft', 'us'));
    resume();
    await world.converged();
    await world.clock.advance(5_000);
    expect(conflictsOfAll(world).map(({ fieldKey }) => fieldKey)).toEqual(['*', 'draft:mv', 'title:lww']);
  },
);

it('moves the conflict of a new write with an unread value, if another event of its command becomes the canonical one', async () => {
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await world.converged();
  const { seen: version } = await world.run(world.region('us').reader.read(entity, wait));
  const retried = { ...set('draft', 'retried'), mutationId: world.newMutationId('eu') };
  await apart(world, async () => {
    await submit('us', retried);
    await like(world, 'us', 400);
    await submit('eu', retried);
  });
  await world.clock.advance(2_000);
  const resume = world.pauseHistories('us');
  world.links.healAll();
  await world.clock.advance(5_000);
  await submit('us', set('draft', 'us', { observed: version }));
  resume();
  await world.converged();
  await world.clock.advance(5_000);
  const expected = conflictsOfAll(world);
  expect(expected).toHaveLength(1);
});

it('reads a long history only a few times for all writes of a region that returns', async () => {
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await apart(world, async () => {
    await submit('us', set('title', 'us'));
    await like(world, 'us', 400);
    await submit('eu', { entity, kind: 'delete', operations: [] });
    for (let written = 0; written < 60; written += 1) await submit('eu', set('title', `eu ${written}`));
  });
  await world.clock.advance(2_000);
  const before = eventsRead(world);
  world.links.healAll();
  await world.converged();
  expect(eventsRead(world) - before).toBeLessThanOrEqual(10 * 500);
  const expected = conflictsOfAll(world);
  expect(expected).toMatchObject([{ fieldKey: '*' }, { fieldKey: 'title:lww' }]);
});

it('applies postponed events although the rest of the backlog does not arrive', async () => {
  // The stream pauses while its pending events fill their index.
  const small = {
    unappliedBytesMax: 20_000,
    backlogEventsMin: 8,
    batchItemsMax: 16,
    recordEventsMax: 8,
    fetchEventsMax: 8,
    applyQueueBytesMax: 10_000,
  };
  const world = await MemoryWorld.started({ regions, types, shards: 1, limits: { ...limits, ...small } });
  await like(world, 'us', 100);
  await apart(world, async () => {
    await like(world, 'us', 50);
    await submitTo(world)('eu', { entity, kind: 'delete', operations: [] });
    await like(world, 'eu', 300);
  });
  // One delivery of Kafka could bring all events before the stream pauses.
  world.loseRecordsTo('us', true);
  world.links.healAll();
  await world.clock.advance(20_000);
  expect((await world.run(world.region('us').reader.read(entity, wait))).value?.count).toBe(350);
});

it('rebuilds an entity once for a backlog of many batches', async () => {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    types,
    shards: 1,
    limits: { backlogEventsMin: 8, batchItemsMax: 8, recordEventsMax: 8, fetchEventsMax: 8 },
  });
  await world.clock.advance(1_000);
  const resume = world.pauseDeliveries('us');
  world.links.isolate('us', ['eu']);
  for (let written = 0; written < 100; written += 1) {
    const retried = set('title', `${written}`, { mutationId: world.newMutationId('us') });
    for (const region of ['us', 'eu']) await submitTo(world)(region, retried);
  }
  world.links.healAll();
  // A heartbeat reports the backlog.
  await world.clock.advance(1_000);
  resume();
  await world.converged();
  expect(world.telemetry.get('us')?.counts.get('rebuilds_total')).toBe(1);
});
