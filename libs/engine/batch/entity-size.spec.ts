import { describe, expect, it, vi } from 'vitest';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { addWinsMap as counterMap, counter } from '@atoll/core/crdt/policies.js';
import { addWinsMap, flag, removeWinsSet } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryShardStore } from '@atoll/adapters/memory/stores/memory-shard-store.js';
import { like, likedPost, postOf, userId, view } from '@atoll/test/properties/large-posts.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { startPostWorld } from '@atoll/test/properties/post-world.js';
import type { FieldOperation } from '../ports/commands.js';

it('does not let an entity grow beyond its limit, but deletes it', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits: { entityBytesMax: 1_000 } });
  const entity = { type: 'likes', id: 'large' };
  const submit = (command: object) =>
    world.run(
      world
        .region('us')
        .commands.handle({ entity, kind: 'update', operations: [], ...command }, { maxWaitMillis: 5_000 }),
    );
  const increment = { operations: [{ field: 'count', op: 'increment', by: 1 }] };
  await submit(increment);
  await submit({ operations: [{ field: 'title', op: 'set', value: 'x'.repeat(1_000) }] });
  await expect(submit(increment)).rejects.toMatchObject({
    code: 'too_large',
    message: expect.not.stringContaining('attempts'),
  });
  await submit({ kind: 'delete' });
  await submit(increment);
  await world.converged();
  const { value } = await world.run(world.region('eu').reader.read(entity, { maxWaitMillis: 5_000 }));
  expect(value).toEqual({ count: 1, title: null });
});

it('names commands that ran in several regions as the cause of a full entity, which an erasure frees', async () => {
  const regions = ['us', 'eu'];
  const world = await MemoryWorld.started({ regions, limits: { entityBytesMax: 1_000 } });
  const entity = { type: 'likes', id: 'job' };
  const submit = (region: string, command: object) =>
    world.run(
      world
        .region(region)
        .commands.handle({ entity, kind: 'update', operations: [], ...command }, { maxWaitMillis: 5_000 }),
    );
  const increment = { operations: [{ field: 'count', op: 'increment', by: 1 }] };
  world.links.isolate('us', ['eu']);
  for (let key = 0; key < 60; key += 1)
    for (const region of regions) await submit(region, { ...increment, mutationId: `job-${key}` });
  world.links.healAll();
  await world.converged();
  const full = {
    code: 'too_large',
    message: expect.stringMatching(/120 attempts.*idempotency key.*atoll erase/),
  };
  await expect(submit('us', increment)).rejects.toMatchObject(full);
  await submit('us', { kind: 'delete' });
  await expect(submit('us', increment)).rejects.toMatchObject(full);

  await submit('us', { kind: 'erase', note: 'full' });
  await world.converged();
  for (const region of regions) await submit(region, { ...increment, isRestoring: true });
  await world.converged();
  const { value } = await world.run(world.region('eu').reader.read(entity, { maxWaitMillis: 5_000 }));
  expect(value).toEqual({ count: 2, title: null });
});

it('rejects a delete whose totals do not fit into an event, until keys are removed', async () => {
  const type = entityTypeOf({ lines: counterMap(counter()) }, 'update-wins');
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    types: new Map([[type.name, type]]),
    limits: { eventBytesMax: 1_500 },
  });
  const entity = { type: type.name, id: 'large' };
  const submit = (region: string, kind: 'update' | 'delete', ...operations: FieldOperation[]) =>
    world.run(world.region(region).commands.handle({ entity, kind, operations }, { maxWaitMillis: 5_000 }));
  const lines = Array.from({ length: 30 }, (_, at) => ({ field: 'lines', key: `${at}`.padEnd(50) }));
  for (const line of lines)
    await submit('eu', 'update', { ...line, op: 'at', then: { op: 'increment', by: 1 } });
  await world.converged();
  await expect(submit('us', 'delete')).rejects.toMatchObject({
    code: 'too_large',
    message: expect.stringContaining('remove keys of its maps first'),
  });
  for (const line of lines.slice(5)) await submit('us', 'update', { ...line, op: 'remove' });
  await expect(submit('us', 'delete')).resolves.toMatchObject({ changed: true });
});

it.each([
  ['in memory', {}],
  ['only in the database', { cacheBytesMax: 1 }],
])('splits a batch of small changes whose entities are large together, and %s', async (_, cache) => {
  const [count, bytesEach, batchBytesMax] = [48, 10_000, 100_000];
  const limits = { ...cache, batchBytesMax };
  const world = await MemoryWorld.started({ regions: ['us'], shards: 2, limits });
  const changeAll = (operation: FieldOperation) => {
    const change = (id: number) =>
      world
        .region('us')
        .commands.handle(
          { entity: { type: 'likes', id: `${id}` }, kind: 'update', operations: [operation] },
          { maxWaitMillis: 5_000 },
        );
    return world.run(Promise.all(Array.from({ length: count }, (_, id) => change(id))));
  };
  await changeAll({ field: 'title', op: 'set', value: 'x'.repeat(bytesEach) });
  const commits = vi.spyOn(MemoryShardStore.prototype, 'commit');
  await changeAll({ field: 'count', op: 'increment', by: 1 });
  const sizes = commits.mock.calls.map(([shards]) => shards.flatMap(({ entities }) => entities).length);
  commits.mockRestore();
  expect(sizes.reduce((sum, size) => sum + size, 0)).toBe(count);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(batchBytesMax / bytesEach);
});

const entityBytesMax = 20_000;
const tooLarge = { code: 'too_large' };
const unlike = (number: number) => ({ ...like(userId(number)), op: 'remove' });
const startWithLimit = () =>
  startPostWorld(
    { limits: { entityBytesMax } },
    {
      members: removeWinsSet(),
      teams: addWinsMap(removeWinsSet()),
      switches: addWinsMap(flag({ concurrent: 'disable-wins' })),
    },
  );

describe('an entity above its limit', () => {
  it('lets its text be shortened, also by one character, and then accepts text again', async () => {
    const { world } = await startWithLimit();
    const { reader, commands } = world.region('us');
    const entity = { type: 'post', id: 'a' };
    const wait = { maxWaitMillis: 5_000 };
    const splice = async (index: number, count: number, insert = '') => {
      const { seen: observed } = await world.run(reader.read(entity, wait));
      const operations = [{ field: 'body', op: 'splice', index, delete: count, insert }];
      return world.run(commands.handle({ entity, kind: 'update', operations, observed }, wait));
    };
    await splice(0, 0, 'x'.repeat(entityBytesMax));
    await expect(splice(5, 0, 'y')).rejects.toMatchObject(tooLarge);
    await splice(5, 1);
    await splice(5, entityBytesMax / 2, 'shorter');
    await splice(5, 0, 'y');
  });

  it('accepts a shorter value of a register', async () => {
    const { write } = await startWithLimit();
    const set = (length: number) => write('a', { field: 'board', op: 'set', value: 'x'.repeat(length) });
    await set(entityBytesMax);
    await expect(set(entityBytesMax + 1)).rejects.toMatchObject(tooLarge);
    await set(1);
  });

  it.each<[string, (key: string) => FieldOperation]>([
    ['a remove-wins set', (element) => ({ field: 'members', op: 'remove', element })],
    ['such sets in a map', (key) => ({ field: 'teams', op: 'at', key, then: { op: 'remove', element: 1 } })],
    ['disable-wins flags in a map', (key) => ({ field: 'switches', op: 'at', key, then: { op: 'disable' } })],
  ])('does not grow by removals from %s', async (_, removal) => {
    const { write, fill } = await startWithLimit();
    const member = { field: 'members', element: 'ada' };
    await write('a', { ...member, op: 'add' });
    const post = postOf(500, (number) => removal(userId(number)));
    await fill('a', post);
    await expect(write('a', post.next())).rejects.toMatchObject(tooLarge);
    await expect(write('a', { ...member, op: 'remove' }, post.next())).rejects.toMatchObject(tooLarge);
    await write('a', { ...member, op: 'remove' });
    await write('a', unlike(0));
  });

  it('rejects the later commands of the batch that has filled it', async () => {
    const { world, send, stateLength } = await startWithLimit();
    await world.run(Promise.allSettled(likedPost(5_000).filling.map((operations) => send('a', operations))));
    expect(stateLength('a')).toBeGreaterThan(entityBytesMax);
    expect(stateLength('a')).toBeLessThan(2 * entityBytesMax);
  });

  it('is decoded once for all commands that it rejects', async () => {
    const { world, write, fill } = await startWithLimit();
    await fill('a', likedPost(500));
    await world.restart('us');
    const decode = vi.spyOn(policyOf('likedBy:awset'), 'decode');
    for (let count = 0; count < 5; count += 1) await expect(write('a', view)).rejects.toMatchObject(tooLarge);
    expect(decode).toHaveBeenCalledOnce();
    decode.mockRestore();
  });
});

describe('the status', () => {
  it('names the costliest entities of all processes', async () => {
    const { world, write, fill, stateLength } = await startPostWorld({
      shards: 4,
      regionsWithTwoProcesses: ['us'],
    });
    await world.clock.advance(10_000);
    for (const likes of [10, 200, 250, 300, 350, 400, 450]) await fill(`${likes}`, likedPost(likes));
    for (let count = 0; count < 9; count += 1) await write('200', view);
    for (const process of ['us', 'us#2']) {
      const { largeEntities } = await world.run(world.region(process).status.read());
      expect(largeEntities.map(({ id }) => id)).toEqual(['200', '450', '400', '350', '300']);
      expect(largeEntities[0]).toEqual({
        type: 'post',
        id: '200',
        bytes: stateLength('200'),
        batchesPerMinute: 10,
      });
    }
  });

  it('warns of an entity near its limit, until it is smaller', async () => {
    const { world, write, fill } = await startWithLimit();
    const problems = async () => (await world.run(world.region('us').status.read())).problems;
    await fill('a', likedPost(320));
    expect(await problems()).toMatchObject([
      { severity: 'warning', problem: expect.stringMatching(/^post\/a has 8\d%/) },
    ]);
    await write('a', ...Array.from({ length: 50 }, (_, number) => unlike(number)));
    expect(await problems()).toEqual([]);
  });
});
