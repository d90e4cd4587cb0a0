import { describe, expect, it } from 'vitest';
import { driftMillisMax } from '@atoll/core/clocks/hybrid-timestamp.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { Command } from '../ports/commands.js';

const wait = { maxWaitMillis: 60_000 };
const regions = ['us', 'eu', 'ap'];
const entity = { type: 'likes', id: 'viral' };

/** Small, so that a short history is a long one. */
const limits = { checkpointEvents: 32, rebuildEventsMax: 100 };

/** Increments an entity many times in one region, and waits until every region knows that the increments are stable. */
async function worldWithHistory(increments: number): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, limits });
  for (let done = 0; done < increments; done += 50)
    await world.run(
      Promise.all(
        Array.from({ length: 50 }, () => world.region('us').commands.handle(increment(world), wait)),
      ),
    );
  await settled(world);
  return world;
}

async function settled(world: MemoryWorld): Promise<void> {
  await world.converged();
  await world.clock.advance(2_000);
}

function increment(world: MemoryWorld) {
  return world.incrementCommand(entity.type, entity.id, 1);
}

/** Sends one command to two regions at once, as a client does that got no answer in time. */
async function retriedIncrement(world: MemoryWorld): Promise<void> {
  await world.run(sendTwice(world));
}

function sendTwice(world: MemoryWorld): Promise<unknown> {
  const command = { ...increment(world), mutationId: world.newMutationId('us') };
  return Promise.all(['us', 'eu'].map((region) => world.region(region).commands.handle(command, wait)));
}

/** The most events that one region read for the operation. */
async function eventsReadBy(world: MemoryWorld, operation: () => Promise<unknown>): Promise<number> {
  const read = (region: string): number =>
    world.telemetry.get(region)?.counts.get('rebuild_events_read_total') ?? 0;
  const before = regions.map(read);
  await operation();
  await settled(world);
  return Math.max(...regions.map((region, at) => read(region) - (before[at] ?? 0)));
}

it('reads no log for a delete that has seen everything, also after a retried command', async () => {
  const world = await worldWithHistory(100);
  await retriedIncrement(world);
  await settled(world);
  const remove = () =>
    world.run(world.region('us').commands.handle({ entity, kind: 'delete', operations: [] }, wait));
  expect(await eventsReadBy(world, remove)).toBe(0);
});

it('applies an event that needs a long history after its quarantine', async () => {
  const skewMillis = new Map([['eu', driftMillisMax + 5_000]]);
  const world = await MemoryWorld.started({ regions, limits, skewMillis });
  const quarantined = () =>
    world.run(world.region('us').log.shards.unapplied({ limit: 9, isQuarantined: true }));
  await retriedIncrement(world);
  await world.run(
    Promise.all(
      Array.from({ length: 150 }, () => world.region('us').commands.handle(increment(world), wait)),
    ),
  );
  await world.clock.advance(6_000);
  expect(await quarantined()).toMatchObject([{ reason: 'beyond_drift' }]);

  await world.restart('us');
  await world.clock.advance(2_000);
  expect(await quarantined()).toEqual([]);
  expect(world.cursorOf('us', 'eu', entity.type, entity.id).applied).toBe(1);
  expect((await world.run(world.region('us').reader.read(entity, wait))).value).toMatchObject({ count: 151 });
});

it('reads only recent events for retries, deletes and writes of an entity with a long history', async () => {
  const world = await worldWithHistory(400);
  await retriedIncrement(world);
  await settled(world);
  const read = {
    retry: await eventsReadBy(world, () => retriedIncrement(world)),
    delete: await eventsReadBy(world, () =>
      world.run(
        Promise.all([
          world.region('us').commands.handle({ entity, kind: 'delete', operations: [] }, wait),
          world.region('eu').commands.handle(increment(world), wait),
        ]),
      ),
    ),
    write: await eventsReadBy(world, () =>
      world.run(world.region('us').commands.handle(increment(world), wait)),
    ),
  };
  expect(Math.max(read.retry, read.delete, read.write), JSON.stringify(read)).toBeLessThanOrEqual(100);
});

describe('while the long history of one entity is still read', () => {
  const writers = ['us', 'eu'];

  async function readingHistory() {
    const world = await MemoryWorld.started({ regions, limits });
    world.links.isolate('ap', writers);
    const submitTwice = (id: string): Promise<unknown> => {
      const command = {
        ...world.incrementCommand(entity.type, id, 1),
        mutationId: world.newMutationId('us'),
      };
      return Promise.all(writers.map((region) => world.region(region).commands.handle(command, wait)));
    };
    const counts = (id: string): Promise<unknown> =>
      world.run(Promise.all(writers.map((region) => likesIn(world, region, id))));
    const pendingInEu = () =>
      world.databases.get('eu')?.shards.flatMap((shard) => [...shard.unapplied.values()]);
    for (const id of [entity.id, 'other'])
      for (let written = 0; written < 150; written += 1) await like(world, 'us', id);
    await world.clock.advance(1_000);
    const resume = writers.map((region) => world.pauseHistories(region, entity.id));
    await world.run(submitTwice(entity.id));
    await world.clock.advance(1_000);
    const finishReading = async (): Promise<void> => {
      for (const resumeHistories of resume) resumeHistories();
      await world.clock.advance(5_000);
    };
    return { world, submitTwice, counts, pendingInEu, finishReading };
  }

  it('rebuilds another entity', async () => {
    const { world, submitTwice, counts, pendingInEu, finishReading } = await readingHistory();
    await world.run(submitTwice('other'));
    await world.clock.advance(5_000);
    expect(pendingInEu()).toEqual([expect.objectContaining({ entity, reason: 'rebuilding' })]);
    expect(await counts('other')).toEqual([151, 151]);
    await finishReading();
    expect(await counts(entity.id)).toEqual([151, 151]);
  });

  it('begins no second rebuild while commands wait long for their batch', async () => {
    const { world, submitTwice, counts, pendingInEu, finishReading } = await readingHistory();
    const resumeBatches = world.pauseReads('eu');
    const ahead = world.region('eu').commands.handle(world.incrementCommand(entity.type, 'new', 1), wait);
    await world.clock.advance(10);
    const delayed = submitTwice('other');
    await world.clock.advance(100);
    resumeBatches();
    await world.run(Promise.all([ahead, delayed]));
    await world.clock.advance(500);
    expect(pendingInEu()).toHaveLength(2);
    await world.clock.advance(5_000);
    expect(await counts('other')).toEqual([151, 151]);
    await finishReading();
  });
});

it('applies other events while a long history is read, also while a region is away', async () => {
  const world = await MemoryWorld.started({ regions, limits });
  for (const region of ['us', 'eu']) {
    world.links.cut(region, 'ap');
    world.links.cut('ap', region);
  }
  const write = (region: string, id: string, options = {}) =>
    world.run(
      world
        .region(region)
        .commands.handle({ ...world.incrementCommand(entity.type, id, 1), ...options }, wait),
    );
  const countIn = async (region: string, id: string): Promise<unknown> =>
    (await world.run(world.region(region).reader.read({ type: entity.type, id }, wait))).value?.count;
  for (let written = 0; written < 200; written += 1) await write('us', entity.id);
  await world.clock.advance(1_000);
  const ids = Array.from({ length: 100 }, (_, at) => `other${at}`);
  const isInSameShard = (id: string): boolean =>
    world.shardOf(entity.type, id) === world.shardOf(entity.type, entity.id);
  const sameShard = ids.find(isInSameShard) as string;
  const elsewhere = ids.find((id) => !isInSameShard(id)) as string;

  const resume = [world.pauseHistories('us'), world.pauseHistories('eu')];
  await retriedIncrement(world);
  await write('us', sameShard);
  await write('eu', entity.id);
  await world.clock.advance(5_000);
  // An event that waits for another shard stays behind the retried one.
  const resumeDeliveries = world.pauseDeliveries('eu');
  world.links.heal('ap', 'eu');
  const { session } = await write('ap', elsewhere);
  await write('ap', entity.id, { session, consistency: 'causal' });
  resumeDeliveries();
  await world.clock.advance(5_000);
  expect([await countIn('eu', sameShard), await countIn('eu', elsewhere)]).toEqual([1, 1]);
  const pending = [
    ...(world.databases.get('eu')?.shard(world.shardOf(entity.type, entity.id)).unapplied.values() ?? []),
  ];
  const rebuilding = expect.objectContaining({ entity, state: 'pending', reason: 'rebuilding' });
  expect(pending).toEqual([rebuilding, rebuilding]);

  for (const resumeHistories of resume) resumeHistories();
  await world.clock.advance(5_000);
  expect([await countIn('us', entity.id), await countIn('eu', entity.id)]).toEqual([203, 203]);
});

it('does not apply an event of another shard whose cause waits until a long history is read', async () => {
  const world = await MemoryWorld.started({ regions, limits });
  world.links.isolate('ap', ['us', 'eu']);
  for (let written = 0; written < 200; written += 1)
    await world.run(world.region('us').commands.handle(increment(world), wait));
  await world.clock.advance(1_000);
  const shard = world.shardOf(entity.type, entity.id);
  const ids = Array.from({ length: 100 }, (_, at) => `other${at}`);
  const elsewhere = ids.find((id) => world.shardOf(entity.type, id) !== shard) as string;
  const countInEu = async (): Promise<unknown> =>
    (await world.run(world.region('eu').reader.read({ type: entity.type, id: elsewhere }, wait))).value
      ?.count;

  const resumeHistories = world.pauseHistories('eu');
  const resumeDeliveries = world.pauseDeliveries('eu');
  const command = { ...increment(world), mutationId: world.newMutationId('us') };
  await world.run(world.region('eu').commands.handle(command, wait));
  const { session } = await world.run(world.region('us').commands.handle(command, wait));
  const effect = { ...world.incrementCommand(entity.type, elsewhere, 1), session };
  await world.run(world.region('us').commands.handle({ ...effect, consistency: 'causal' }, wait));
  // While another batch is being decided, both events arrive, and get into the next one.
  const resumeReads = world.pauseReads('eu');
  const other = world.region('eu').commands.handle(world.incrementCommand(entity.type, 'new', 1), wait);
  await world.clock.advance(0);
  resumeDeliveries();
  await world.clock.advance(1_000);
  resumeReads();
  await world.run(other);
  await world.clock.advance(5_000);
  expect(await countInEu()).toBeUndefined();
  resumeHistories();
  await world.clock.advance(5_000);
  expect(await countInEu()).toBe(1);
});

it('does not apply an event before its cause when a write arrives while the long history of its entity is read', async () => {
  const world = await MemoryWorld.started({ regions, limits });
  world.links.isolate('ap', ['us', 'eu']);
  const write = (region: string, id: string, more: Partial<Command> = {}) =>
    world.run(
      world.region(region).commands.handle({ ...world.incrementCommand(entity.type, id, 1), ...more }, wait),
    );
  const countInEu = async () => (await world.run(world.region('eu').reader.read(entity, wait))).value?.count;
  for (const id of ['cause', entity.id]) for (let count = 0; count < 200; count += 1) await write('us', id);
  await world.clock.advance(1_000);

  world.links.isolate('eu', ['us']);
  const writeTwice = async (id: string) => {
    const { mutationId } = await write('eu', id);
    return write('us', id, { mutationId });
  };
  const { session } = await writeTwice('cause');
  await writeTwice(entity.id);
  await write('us', entity.id, { session, consistency: 'causal' });
  const resumeCause = world.pauseHistories('eu', 'cause');
  const resumeEffect = world.pauseHistories('eu', entity.id);
  world.links.heal('us', 'eu');
  world.links.heal('eu', 'us');
  await world.clock.advance(5_000);
  await write('eu', entity.id);
  resumeEffect();
  await world.clock.advance(5_000);
  expect(await countInEu()).toBe(202);
  resumeCause();
  await world.clock.advance(5_000);
  expect(await countInEu()).toBe(203);
});

it('reads only recent events for retries and deletes while two regions write an entity all the time', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits, linkMillis: 100 });
  const read = (): number => world.telemetry.get('us')?.counts.get('rebuild_events_read_total') ?? 0;
  /** A round takes less time than the link, so no event has seen all earlier ones. */
  const writeRounds = async (rounds: number, also: (round: number) => void = () => undefined) => {
    for (let round = 0; round < rounds; round += 1) {
      for (const region of ['us', 'eu']) void world.region(region).commands.handle(increment(world), wait);
      also(round);
      await world.clock.advance(50);
    }
  };
  const rounds = 300;
  await writeRounds(rounds);
  expect(read(), 'the checkpoints').toBeLessThanOrEqual(4 * rounds);
  const before = read();
  await writeRounds(20, (round) => {
    if (round === 10) void sendTwice(world);
  });
  expect(read() - before, 'a retried increment').toBeLessThanOrEqual(200);
  await world.converged();
  const { value } = await world.run(world.region('eu').reader.read(entity, wait));
  expect(value?.count).toBe(2 * (rounds + 20) + 1);
});

it('rebuilds an entity once for many retried commands', async () => {
  const world = await worldWithHistory(150);
  const rebuilds = (): number => world.telemetry.get('us')?.counts.get('rebuilds_total') ?? 0;
  await world.run(Promise.all(Array.from({ length: 40 }, () => sendTwice(world))));
  await settled(world);
  expect(rebuilds()).toBeLessThanOrEqual(1);
  const { value } = await world.run(world.region('us').reader.read(entity, wait));
  expect(value?.count).toBe(190);
});

it('makes a checkpoint of all stable events, also of those written while earlier ones became stable', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits, linkMillis: 100 });
  const increments = 800;
  for (let written = 0; written < increments; written += 20) {
    for (let at = 0; at < 20; at += 1) void world.region('us').commands.handle(increment(world), wait);
    await world.clock.advance(50);
  }
  await world.converged();
  await world.clock.advance(5_000);
  for (const region of ['us', 'eu']) {
    const checkpoint = world.databases.get(region)?.checkpoints.get(`${entity.type}/${entity.id}`);
    expect(checkpoint?.events, region).toBeGreaterThan(increments - 2 * limits.checkpointEvents);
  }
});
