import { expect, it, onTestFinished, vi } from 'vitest';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { ConflictIndex } from '@atoll/core/conflicts/conflict-index.js';
import { counter, lastWriterWins, multiValue } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryEventLog } from '@atoll/simulation/memory-event-log.js';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import { BatchLoader } from './batch-loader.js';
import type { Command } from '../ports/service.js';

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
const limits = { checkpointEvents: 32, rebuildEventsMax: 100, tailEventsMax: 64 };

const started = (): Promise<MemoryWorld> => MemoryWorld.started({ regions, types, limits });

function set(field: string, value: string, more: Partial<Command> = {}): Command {
  return { entity, kind: 'update', operations: [{ field, op: 'set', value }], ...more };
}

async function like(world: MemoryWorld, region: string, times: number): Promise<void> {
  const command = () => world.incrementCommand(entity.type, entity.id, 1);
  for (let done = 0; done < times; done += 50)
    await world.run(
      Promise.all(Array.from({ length: 50 }, () => world.region(region).submit(command(), wait))),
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
  const { seen: version } = await world.run(world.region('us').submit(set('draft', 'a'), wait));
  await world.run(world.region('us').submit(set('draft', 'b', { observed: version as VersionVector }), wait));
  await like(world, 'us', 400);
  await world.converged();
  await world.clock.advance(2_000);
  const before = eventsRead(world);
  await world.run(world.region('us').submit(set('draft', 'c', { observed: version as VersionVector }), wait));
  await world.converged();
  expect(eventsRead(world) - before).toBe(0);
  for (const { conflicts } of world.databases.values())
    expect([...conflicts.values()].map(({ field }) => field)).toEqual(['draft']);
});

it('does not decide a batch again for each conflict of entities that are not in memory', async () => {
  const pair = ['us', 'eu'];
  const world = await MemoryWorld.started({ regions: pair, shards: 1, types, limits: { cacheBytesMax: 1 } });
  const ids = Array.from({ length: 300 }, (_, index) => `${index}`);
  const writeAll = (region: string): Promise<unknown> => {
    const commands = ids.map((id) => set('title', region, { entity: { ...entity, id } }));
    return world.run(Promise.all(commands.map((command) => world.region(region).submit(command, wait))));
  };
  await writeAll('us');
  await world.converged();
  world.links.isolate('us', ['eu']);
  for (const region of pair) await writeAll(region);
  const loads = vi.spyOn(BatchLoader.prototype, 'loadMissing');
  onTestFinished(() => loads.mockRestore());
  world.links.healAll();
  await world.converged();
  for (const { conflicts } of world.databases.values()) expect(conflicts.size).toBe(ids.length);
  expect(loads.mock.calls.length, 'to find the conflicts').toBeLessThan(50);

  loads.mockClear();
  await writeAll('us');
  await world.converged();
  expect(loads.mock.calls.length, 'to resolve them').toBeLessThan(50);
});

/** The conflicts of a region, as all regions must have them. */
function conflictsIn(world: MemoryWorld, region: string): readonly string[] {
  const rows = [...(world.databases.get(region)?.conflicts.values() ?? [])];
  return rows
    .map(({ id, field, lowChange, highChange, resolutions }) =>
      JSON.stringify([field, id, lowChange, highChange, [...resolutions]]),
    )
    .sort();
}

/** The conflicts of all regions, after a check that they are the same. */
function conflictsOfAll(world: MemoryWorld): readonly string[] {
  const [first = [], ...others] = regions.map((region) => conflictsIn(world, region));
  for (const other of others) expect(other).toEqual(first);
  return first;
}

const submitTo = (world: MemoryWorld) => (region: string, command: Command) =>
  world.run(world.region(region).submit(command, wait));

/** Runs the writes while eu and us do not reach each other. ap reaches us. */
async function apart(world: MemoryWorld, writes: () => Promise<unknown>): Promise<void> {
  await world.converged();
  world.links.isolate('eu', ['us', 'ap']);
  await writes();
}

it('applies other events while an old delete is compared with a long history', async () => {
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
  const { value } = await world.run(world.region('us').read(entity, wait));
  expect(value?.count).toBe(401);
  const expected = conflictsOfAll(world);
  expect(expected).toHaveLength(1);
});

it('never reads a long history at once to find the conflicts of an old write', async () => {
  const reads = vi.spyOn(MemoryEventLog.prototype, 'entityEvents');
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await apart(world, async () => {
    await submit('us', set('title', 'us'));
    await like(world, 'us', 400);
    await submit('eu', set('title', 'eu'));
  });
  await world.clock.advance(2_000);
  reads.mockClear();
  world.links.healAll();
  await world.converged();
  const lengths = await Promise.all(reads.mock.results.map(async ({ value }) => (await value).length));
  reads.mockRestore();
  expect(Math.max(...lengths)).toBeLessThanOrEqual(2 * limits.rebuildEventsMax);
  const expected = conflictsOfAll(world);
  expect(expected).toEqual([expect.stringContaining('title')]);
});

it('compares a long history without its values in memory, and stores them in the conflicts', async () => {
  const world = await started();
  const compared = vi.spyOn(ConflictIndex.prototype, 'addTail');
  const submit = submitTo(world);
  await apart(world, async () => {
    for (let at = 0; at < 200; at += 1) await submit('us', set('title', `us ${at}`.padEnd(5_000)));
    await submit('eu', set('title', 'eu'.padEnd(5_000)));
  });
  world.links.healAll();
  await world.converged();
  await world.clock.advance(5_000);
  const histories = compared.mock.calls.map(([events]) => events).filter(({ length }) => length > 150);
  compared.mockRestore();
  expect(histories.length).toBeGreaterThan(0);
  for (const events of histories) expect(JSON.stringify(events).length / events.length).toBeLessThan(1_000);
  const expected = conflictsOfAll(world);
  for (const conflict of expected) expect(conflict.length).toBeGreaterThan(10_000);
});

it('reads only a part of a long history with large values at once', async () => {
  const reads = vi.spyOn(MemoryEventLog.prototype, 'entityEvents');
  const world = await MemoryWorld.started({ regions, types, limits: { ...limits, checkpointEvents: 512 } });
  await apart(world, async () => {
    for (let at = 0; at < 300; at += 1)
      await world.run(world.region('us').submit(set('title', `${at}`.padEnd(100_000)), wait));
    await world.run(world.region('eu').submit(set('title', 'eu'), wait));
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
  const submit = (region: string, command: Command) => world.region(region).submit(command, wait);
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
  // The region goes on writing while it compares the old events.
  world.links.healAll();
  for (let round = 0; round < 40; round += 1) {
    for (const region of ['us', 'ap']) void submit(region, set('title', `${region} later ${round}`));
    await world.clock.advance(20);
  }
  await world.converged();
  await world.clock.advance(5_000);
  const expected = conflictsOfAll(world);
  expect(expected.length).toBeGreaterThan(100);
  expect(expected.length).toBeLessThan(400);
});

it('compares an old event also with what the region creates while it reads the history', async () => {
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await apart(world, async () => {
    await like(world, 'us', 400);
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
  const rows = [...(world.databases.get('us')?.conflicts.values() ?? [])];
  expect(rows.map(({ field }) => field).sort()).toEqual(['*', 'draft', 'title']);
  conflictsOfAll(world);
});

it('moves the conflict of a new write with an unread value, if another event of its command becomes the canonical one', async () => {
  const world = await started();
  const submit = submitTo(world);
  await like(world, 'us', 50);
  await world.converged();
  const { seen: version } = await world.run(world.region('us').read(entity, wait));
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
    for (let written = 0; written < 60; written += 1) await submit('eu', set('title', `eu ${written}`));
  });
  await world.clock.advance(2_000);
  const before = eventsRead(world);
  world.links.healAll();
  await world.converged();
  expect(eventsRead(world) - before).toBeLessThanOrEqual(10 * 500);
  const expected = conflictsOfAll(world);
  expect(expected).toHaveLength(60);
});
