import { expect, it } from 'vitest';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { randomBelow } from '@atoll/test/properties/entity-histories.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import type { Command } from '../ports/commands.js';

// us and eu compact their logs, and ap keeps its whole log. All three store checkpoints.

const regions = ['us', 'eu', 'ap'];
const cart = { type: 'cart', id: 'a' };
const wait = { maxWaitMillis: 10_000 };
const watermarkMillis = 500;
/** Longer than 7 watermarks. */
const historyMillis = 6_000;

type Change = Omit<Command, 'entity'>;
const update = (...operations: Command['operations']): Change => ({ kind: 'update', operations });
const tea = (by: number) => update({ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by } });
const coupon = (value: number) => update({ field: 'coupon', op: 'set', value });
const removal = update({ field: 'lines', op: 'remove', key: 'tea' });
const deletion: Change = { kind: 'delete', operations: [] };
const erasure: Change = { kind: 'erase', operations: [] };

async function start(onDelete: 'update-wins' | 'delete-wins' = 'update-wins') {
  const fields = { lines: addWinsMap(counter()), coupon: lastWriterWins() };
  const release = (options = {}) =>
    defineAtoll({ entities: { cart: entity({ fields, onDelete, ...options }) } }).entityTypes;
  const short = { retentionCheckMillis: 250, watermarkMillis, historyDayMillis: watermarkMillis };
  const world = await MemoryWorld.started({
    regions,
    shards: 1,
    types: release({ historyDays: 7 }),
    releases: new Map([['ap', release()]]),
    timing: new Map(regions.map((region) => [region, short])),
    limits: { checkpointEvents: 2 },
  });
  const databaseOf = (region: string) => world.databases.get(region)!;
  return {
    world,
    databaseOf,
    /** Its updates bring a deleted or erased cart back. */
    send: (region: string, change: Change, mutationId = world.newMutationId(region)) =>
      world.run(
        world
          .region(region)
          .commands.handle({ entity: cart, ...change, mutationId, isRestoring: true }, wait),
      ),
    valueAt: async (region: string, atMillis: number) =>
      (await world.run(world.region(region).pointInTime.read(cart, { atMillis }, wait))).value,
    compactedIn: (region: string) => databaseOf(region).baseSnapshots.get('cart/a')?.events ?? 0,
    async expectVerified(message?: string) {
      expect((await verifyIn(world, 'us', { isDeep: true })).found, message).toEqual({});
    },
  };
}

/** us adds 1 tea, and then 2. The client retries the 2 in eu, some watermarks later. */
async function withAttemptsAroundWatermark() {
  const started = await start();
  const { world, send } = started;
  await send('us', tea(1));
  await world.clock.advance(2 * watermarkMillis);
  const mutationId = world.newMutationId('us');
  world.links.isolate('us', ['eu', 'ap']);
  await send('us', tea(2), mutationId);
  await world.clock.advance(2 * watermarkMillis);
  const betweenMillis = world.clock.wallMillis();
  await world.clock.advance(10);
  await send('eu', tea(2), mutationId);
  world.links.healAll();
  await world.converged();
  return { ...started, betweenMillis };
}

it('compacts the attempts of a command together, although a watermark lies between them', async () => {
  const { world, send, valueAt, compactedIn, expectVerified } = await withAttemptsAroundWatermark();
  const afterMillis = world.clock.wallMillis();
  await world.clock.advance(historyMillis / 2);
  await send('us', tea(10));
  const sizes = new Set<number>();
  for (let step = 0; compactedIn('us') < 3 && step < 40; step += 1) {
    await world.clock.advance(watermarkMillis / 2);
    expect(await valueAt('us', afterMillis)).toMatchObject({ lines: { tea: 3 } });
    await expectVerified();
    sizes.add(compactedIn('us'));
  }
  expect([...sizes].filter((size) => size > 0)).toEqual([1, 3]);
});

it('reads a command once at a time between its attempts, also after a later checkpoint', async () => {
  const { world, databaseOf, send, valueAt, betweenMillis } = await withAttemptsAroundWatermark();
  await send('us', tea(10));
  await world.clock.until(() => (databaseOf('ap').checkpoints.get('cart/a')?.events ?? 0) >= 3, 'checkpoint');
  expect(await valueAt('ap', betweenMillis)).toMatchObject({ lines: { tea: 3 } });
});

it('deletes both attempts after an erasure that is later than the watermark between them', async () => {
  const { world, databaseOf, send, compactedIn, expectVerified } = await withAttemptsAroundWatermark();
  await world.clock.until(() => compactedIn('us') === 1, 'the first event is compacted');
  await send('eu', erasure);
  await send('eu', tea(10));
  for (let millis = 0; millis < historyMillis; millis += watermarkMillis) {
    await world.clock.advance(watermarkMillis);
    await expectVerified();
  }
  for (const region of regions)
    expect(JSON.parse(databaseOf(region).entities.get('cart/a')!.value!)).toMatchObject({
      'lines:map(counter)': { tea: 10 },
    });
  expect(databaseOf('us').shard(0).histories.get('cart/a')).toHaveLength(1);
});

it.each([1, 2, 3, 4, 5, 6])(
  'gives the same states with and without compaction for generated retries, seed %i',
  async (seed) => {
    const { world, databaseOf, send, valueAt, compactedIn, expectVerified } = await start(
      seed % 2 === 0 ? 'update-wins' : 'delete-wins',
    );
    const random = randomBelow(seed);
    const draw = (): Change => [removal, deletion, coupon(random(9))][random(7)] ?? tea(1 + random(9));
    for (let round = 0; round < 8; round += 1) {
      const [alone, ...others] = [...regions.slice(round % 3), ...regions.slice(0, round % 3)];
      world.links.isolate(alone!, others);
      const commands = [draw(), draw(), draw()].map((change, at) => ({ change, key: `${round}-${at}` }));
      for (const { change, key } of commands) await send(alone!, change, key);
      await world.clock.advance(random(3) * watermarkMillis);
      const betweenMillis = world.clock.wallMillis() - 1;
      for (const { change, key } of random(2) === 0 ? commands : commands.toReversed())
        await send(others[random(2)]!, random(4) === 0 ? draw() : change, key);
      if (seed > 3 && round === 4) await send(others[0]!, erasure);
      world.links.healAll();
      await world.converged();
      await world.clock.advance(random(4) * watermarkMillis);
      for (const region of ['us', 'eu'])
        expect(await valueAt(region, betweenMillis)).toEqual(await valueAt('ap', betweenMillis));
      await expectVerified(`round ${round}`);
    }
    await world.clock.advance(historyMillis);
    await expectVerified();
    const { events } = JSON.parse(databaseOf('ap').entities.get('cart/a')!.state) as { events: number };
    expect([compactedIn('us'), compactedIn('eu')]).toEqual([events, events]);
  },
);
