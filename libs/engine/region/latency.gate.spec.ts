import { describe, expect, it } from 'vitest';
import type { Level } from '@atoll/core/sessions/level.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { sleep } from '../ports/clock.js';
import type { WriteOptions } from '../ports/commands.js';
import type { ReadOptions } from '../reads/reader.js';

// The clock is simulated, and only links take time. So a duration counts round trips, and is the same on
// every machine.

const regions = ['us', 'eu', 'ap'];
const leader = 'us';
/** No sum of some of them equals another round trip, so a duration shows which links were used. */
const roundTripMillis = { usEu: 80, usAp: 180, euAp: 230 };
const { usEu, usAp, euAp } = roundTripMillis;
/** Much less than the shortest round trip. */
const slackMillis = 5;

const types = new Map([
  ...likes,
  ['votes', strongType('votes', { fields: Object.fromEntries(likes.get('likes')!.fields) })],
]);
const strong: Level = { kind: 'strong' };

type Operation = (world: MemoryWorld, region: string, maxWaitMillis: number) => Promise<unknown>;

const write =
  (
    type: string,
    { session, ...options }: Partial<WriteOptions> & { readonly session?: string } = {},
  ): Operation =>
  (world, region, maxWaitMillis) =>
    world
      .region(region)
      .commands.handle(
        { ...world.incrementCommand(type, 'a', 1), ...(session && { session }) },
        { ...options, maxWaitMillis },
      );

const read =
  (type: string, options: Partial<ReadOptions> = {}): Operation =>
  (world, region, maxWaitMillis) =>
    world.region(region).reader.read({ type, id: 'a' }, { ...options, maxWaitMillis });

/** Three regions that have exchanged everything. `leader` leads the only shard. */
async function started(): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, shards: 1 });
  for (const [one, other, millis] of [
    ['us', 'eu', usEu],
    ['us', 'ap', usAp],
    ['eu', 'ap', euAp],
  ] as const) {
    world.links.delay(one, other, millis / 2);
    world.links.delay(other, one, millis / 2);
  }
  await world.run(write('votes')(world, leader, 20_000));
  await world.run(world.region(leader).leaderAdmin.handover(0, leader, false));
  await world.run(sleep(world.clock, 2_000));
  return world;
}

async function millisOf(world: MemoryWorld, work: () => Promise<unknown>): Promise<number> {
  const from = world.clock.monotonicMillis();
  return world.run(work().then(() => world.clock.monotonicMillis() - from));
}

describe('an operation takes only the required round trips', () => {
  it.each<readonly [string, Operation, { readonly us: number; readonly eu: number; readonly ap: number }]>([
    ['a local write', write('likes'), { us: 0, eu: 0, ap: 0 }],
    ['a write with acks=1', write('likes', { acks: '1' }), { us: usEu, eu: usEu, ap: usAp }],
    ['a write with acks=majority', write('likes', { acks: 'majority' }), { us: usEu, eu: usEu, ap: usAp }],
    ['a write with acks=all', write('likes', { acks: 'all' }), { us: usAp, eu: euAp, ap: euAp }],
    ['an eventual read', read('likes'), { us: 0, eu: 0, ap: 0 }],
    ['a quorum read', read('likes', { level: { kind: 'quorum' } }), { us: usEu, eu: usEu, ap: usAp }],
    ['a strong write', write('votes'), { us: usEu, eu: 2 * usEu, ap: usAp + usEu }],
    ['a strong read', read('votes', { level: strong }), { us: usEu, eu: 2 * usEu, ap: usAp + usEu }],
  ])('%s', async (_name, operation, required) => {
    const world = await started();
    for (const [region, requiredMillis] of Object.entries(required)) {
      const millis = await millisOf(world, () => operation(world, region, 5_000));
      expect(millis, region).toBeGreaterThanOrEqual(requiredMillis);
      expect(millis, region).toBeLessThanOrEqual(requiredMillis + slackMillis);
      await world.run(sleep(world.clock, 1_000));
    }
  });
});

describe('an operation that cannot be guaranteed fails within 50 ms of its maximum wait', () => {
  const lateMillisMax = 50;
  const bounded: Level = { kind: 'bounded', maxMillis: 90, otherwise: 'fetch' };
  const causal: Level = { kind: 'causal' };
  const withoutLeader = ['not_leader', 'deadline_exceeded'];
  const withoutMajority = ['no_majority', 'not_caught_up', ...withoutLeader];

  /** The operation gets a session with a write that its region is missing. */
  it.each<readonly [string, string, (session: string) => Operation, readonly string[]]>([
    ['a quorum read', 'ap', () => read('likes', { level: { kind: 'quorum' } }), ['no_quorum']],
    ['a bounded read', 'ap', () => read('likes', { level: bounded }), ['too_stale']],
    ['a read with a session', 'ap', (session) => read('likes', { session }), ['not_caught_up']],
    ['a causal read', 'ap', (session) => read('likes', { session, level: causal }), ['not_caught_up']],
    ['a write with a session', 'ap', (session) => write('likes', { session }), ['not_caught_up']],
    ['a write with acks=1', 'ap', () => write('likes', { acks: '1' }), ['acks_incomplete']],
    ['a write with acks=majority', 'ap', () => write('likes', { acks: 'majority' }), ['acks_incomplete']],
    ['a write with acks=all', 'ap', () => write('likes', { acks: 'all' }), ['acks_incomplete']],
    ['a strong read', 'ap', () => read('votes', { level: strong }), withoutLeader],
    ['a strong write', 'ap', () => write('votes'), withoutLeader],
    ['a strong read at the leader', leader, () => read('votes', { level: strong }), withoutMajority],
    ['a strong write at the leader', leader, () => write('votes'), withoutMajority],
  ])('%s', async (_name, region, operationWith, codes) => {
    const world = await started();
    world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
    const { session } = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 }),
    );
    await world.run(sleep(world.clock, 200));
    for (const maxWaitMillis of [100, 300, 700, 5_000]) {
      const millis = await millisOf(world, () =>
        expect(operationWith(session)(world, region, maxWaitMillis)).rejects.toMatchObject({
          code: expect.toBeOneOf([...codes]),
        }),
      );
      expect(millis).toBeLessThanOrEqual(maxWaitMillis + lateMillisMax);
    }
  });

  it('a write with acks=all, in the process that owns its shard and in one that forwards it', async () => {
    const world = await MemoryWorld.started({ regions, types, shards: 1, regionsWithTwoProcesses: ['us'] });
    await world.run(sleep(world.clock, 2_000));
    world.links.isolate('ap', ['us', 'eu']);
    for (const process of ['us', 'us#2']) {
      const millis = await millisOf(world, () =>
        expect(write('likes', { acks: 'all' })(world, process, 1_000)).rejects.toMatchObject({
          code: 'acks_incomplete',
          outcome: { confirmed: ['eu'] },
          unconfirmed: ['ap'],
        }),
      );
      expect(millis, process).toBeLessThanOrEqual(1_000 + lateMillisMax);
    }
  });
});

it('a planned handover interrupts strong writes for less than a second, and fails none', async () => {
  const world = await started();
  const successesMillis = [world.clock.monotonicMillis()];
  let isWriting = true;
  const writers = Promise.all(
    regions.map(async (region) => {
      while (isWriting) {
        await write('votes')(world, region, 5_000);
        successesMillis.push(world.clock.monotonicMillis());
      }
    }),
  );
  for (const to of ['eu', 'ap', 'us']) {
    expect(await world.run(world.region(to).leaderAdmin.handover(0, to, false))).toMatchObject({
      region: to,
    });
    await world.run(sleep(world.clock, 1_000));
  }
  isWriting = false;
  await world.run(writers);
  const gapsMillis = successesMillis.slice(1).map((millis, index) => millis - successesMillis[index]!);
  expect(Math.max(...gapsMillis)).toBeLessThan(1_000);
});
