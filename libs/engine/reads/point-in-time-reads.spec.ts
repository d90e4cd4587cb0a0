import { afterEach, describe, expect, it, vi } from 'vitest';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import type { Event } from '@atoll/core/events/event.js';
import { addWinsMap, counter, defineAtoll, entity as entityOf, lastWriterWins, text } from '@atoll/schema';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { SeededRandom } from '@atoll/test/simulation/harness/seeded-random.js';
import { storedEventsOf } from '@atoll/test/simulation/harness/stored-events.js';
import { MemoryEventStore } from '@atoll/adapters/memory/stores/memory-event-store.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import type { Moment } from '../ports/point-in-time.js';

const fields = { count: counter(), title: lastWriterWins(), lines: addWinsMap(counter()), body: text() };
const { entityTypes: types } = defineAtoll({
  entities: { note: entityOf({ fields }), page: entityOf({ fields, onDelete: 'delete-wins' }) },
});
const wait = { maxWaitMillis: 60_000 };
const regions = ['us', 'eu'];
const note = { type: 'note', id: 'a' };
const increment: Command = {
  entity: note,
  kind: 'update',
  operations: [{ field: 'count', op: 'increment', by: 1 }],
  caller: 'shop',
};

afterEach(() => void vi.restoreAllMocks());

/** Small limits, so that a short history is a long one. */
const start = (options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, types, limits: { checkpointEvents: 8 }, ...options });

async function valueAt(world: MemoryWorld, moment: Moment, entity = note, options = wait) {
  return (await world.run(world.region('us').pointInTime.read(entity, moment, options))).value;
}

/** Two regions write, delete and retry commands, while their link fails and returns. */
async function writeRandomly(world: MemoryWorld, type: string, random: SeededRandom): Promise<void> {
  for (let step = 0; step < 120; step += 1) {
    if (step % 10 === 0) {
      const fault = random.pick(['cut', 'heal'] as const);
      world.links[fault]('us', 'eu');
      world.links[fault]('eu', 'us');
      await world.clock.advance(1_500);
    }
    const operation = random.pick<FieldOperation>([
      { field: 'count', op: 'increment', by: 1 },
      { field: 'title', op: 'set', value: step },
      { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } },
      { field: 'lines', op: 'remove', key: 'tea' },
      { field: 'body', op: 'splice', index: 0, delete: 0, insert: `${step} ` },
    ]);
    const change = random.chance(0.04)
      ? { kind: 'delete' as const, operations: [] }
      : { operations: [operation], isRestoring: true };
    const command = {
      ...increment,
      ...change,
      entity: { type, id: 'a' },
      mutationId: world.newMutationId('us'),
    };
    for (const region of random.pick([['us'], ['us'], ['eu'], ['eu'], ['us', 'eu'], ['eu', 'us']])) {
      await world.run(world.region(region).commands.handle(command, wait));
      await world.clock.advance(3);
    }
  }
  world.links.heal('us', 'eu');
  world.links.heal('eu', 'us');
  await world.converged();
}

describe('a point-in-time read', () => {
  it.each([
    ['note', 1],
    ['note', 2],
    ['page', 3],
  ])('equals a replay of the earlier events of a %s (seed %i)', async (name, seed) => {
    const world = await start();
    await writeRandomly(world, name, new SeededRandom(seed));
    const entity = { type: name, id: 'a' };
    const shard = world.shardOf(name, 'a');
    const log = new MemoryEventLog(world.databases.get('us')!);
    const events = await storedEventsOf(log, entity, shard);
    const type = types.get(name)!;
    const replay = (isEarlier: (event: Event) => boolean) =>
      entityValue(type, replayLog(type, events.filter(isEarlier)));
    expect(events.length).toBeGreaterThan(120);
    for (const { dot, context, time } of events.filter((_, index) => index % 9 === 0)) {
      const atMillis = time.wallMillis;
      expect(await valueAt(world, { atMillis }, entity)).toEqual(
        replay((one) => one.time.wallMillis <= atMillis),
      );
      expect(await valueAt(world, { before: { dot, shard } }, entity)).toEqual(
        replay((one) => includes(context, one.dot)),
      );
    }
  });

  it('reads a long history in pages, starts from a checkpoint if it can, and ends at the deadline', async () => {
    const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
    const world = await start();
    const written = [];
    for (let count = 0; count < 400; count += 1)
      written.push(await world.run(world.region('us').commands.handle(increment, wait)));
    await world.converged();
    await world.clock.advance(3_000);
    const last = await world.run(
      world.region('us').commands.handle({ ...increment, kind: 'delete', operations: [] }, wait),
    );
    reads.mockClear();
    const pageSizes = (): number[] => reads.mock.settledResults.map(({ value }) => value.length);

    expect(await valueAt(world, { before: last })).toMatchObject({ count: 400 });
    expect(pageSizes().reduce((sum, size) => sum + size)).toBeLessThan(100);
    expect(await valueAt(world, { before: written[300]! })).toMatchObject({ count: 300 });
    // Twice the events between two checkpoints.
    expect(Math.max(...pageSizes())).toBe(16);

    const hurried = valueAt(world, { before: written[300]! }, note, { maxWaitMillis: 0 });
    await expect(hurried).rejects.toMatchObject({ code: 'deadline_exceeded' });
  });

  it('reads a text whose writers used the same ids, over several pages', async () => {
    const world = await start({ limits: { checkpointEvents: 8 } });
    // An update of yjs in which the client 1 inserts one character.
    const typing = (character: string): Command => {
      const update = btoa(`\x01\x01\x01\x00\x04\x01\x04text\x01${character}\x00`);
      return { ...increment, operations: [{ field: 'body', op: 'update', update }] };
    };
    await world.run(
      Promise.all([
        world.region('us').commands.handle(typing('a'), wait),
        world.region('eu').commands.handle(typing('b'), wait),
      ]),
    );
    await world.converged();
    for (let count = 0; count < 70; count += 1)
      await world.run(world.region('us').commands.handle(increment, wait));
    const last = await world.run(world.region('us').commands.handle(increment, wait));
    expect(await valueAt(world, { before: last })).toMatchObject({ count: 70, body: '\ufffd' });
  });
});

describe('the list of changed entities', () => {
  const changedSince = (world: MemoryWorld, sinceMillis: number, options = wait) =>
    world.run(
      world
        .region('us')
        .pointInTime.changed(
          { type: 'note', period: { sinceMillis, untilMillis: Infinity }, limit: 100, bytesMax: 1e6 },
          options,
        ),
    );

  it('searches each stream once, and reads no log of an unchanged entity', async () => {
    const logs = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
    const probes = vi.spyOn(MemoryEventStore.prototype, 'eventRows');
    const world = await start({ shards: 1 });
    const write = (id: number) =>
      world.run(
        world.region('us').commands.handle({ ...increment, entity: { type: 'note', id: `${id}` } }, wait),
      );
    for (let id = 100; id < 300; id += 1) await write(id);
    await world.converged();
    await world.clock.advance(10);
    const since = world.clock.wallMillis();
    await write(250);
    vi.clearAllMocks();
    expect((await changedSince(world, since)).entities).toMatchObject([
      { entity: { id: '250' }, value: { count: 2 }, inPeriod: { value: { count: 1 } } },
    ]);
    const ranges = logs.mock.calls.flatMap(([ofCall]) => ofCall);
    expect(new Set(ranges.map(({ entity }) => entity.id))).toEqual(new Set(['250']));
    expect(probes.mock.calls.filter(([{ limit }]) => limit === 1).length).toBeLessThanOrEqual(1 + 8);
  });

  it('names an entity whose history is too long, and goes on', async () => {
    const world = await start();
    const since = world.clock.wallMillis();
    for (let count = 0; count < 70; count += 1)
      await world.run(world.region('us').commands.handle(increment, wait));
    await world.run(
      world.region('us').commands.handle({ ...increment, entity: { type: 'note', id: 'b' } }, wait),
    );
    expect((await changedSince(world, since, { maxWaitMillis: 0 })).entities).toMatchObject([
      { entity: { id: 'a' }, inPeriod: { code: 'deadline_exceeded' } },
      { entity: { id: 'b' }, inPeriod: { value: undefined } },
    ]);
  });
});

it('returns a session token that covers an event which arrived during the read', async () => {
  const world = await start();
  world.links.isolate('us', ['eu']);
  const { reader, commands, pointInTime, sessions } = world.region('us');
  const read = reader.read.bind(reader);
  vi.spyOn(reader, 'read').mockImplementationOnce(async (...args) => {
    const outcome = await read(...args);
    await commands.handle(increment, wait);
    return outcome;
  });
  const moment = { atMillis: world.clock.wallMillis() + 1_000 };
  const { value, seen, session } = await world.run(pointInTime.read(note, moment, wait));
  expect([value?.count, ...sessions.read(session).values()]).toEqual([1, seen]);
});
