import { describe, expect, it } from 'vitest';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { snapshotCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import type { Timing } from '../ports/limits.js';

const types = defineAtoll({
  entities: { likes: entity({ fields: { count: counter() }, historyDays: 7 }) },
}).entityTypes;
const shortHistory = {
  retentionCheckMillis: 250,
  watermarkMillis: 500,
  historyDayMillis: 500,
  restartRecordMillis: 500,
};
const shortRetries = { mutationRetentionMillis: 6_000, mutationLogCleanMillis: 500 };
/** Longer than 7 watermarks, the confirmation of a policy, and the record of a command. */
const historyMillis = 10_000;

async function start(
  timing: Readonly<Record<string, Partial<Timing>>>,
  options: Partial<MemoryWorldOptions> = {},
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    types,
    shards: 1,
    hasGuards: true,
    timing: new Map(Object.entries(timing)),
    ...options,
  });
  await world.clock.advance(2_000);
  return world;
}

const serves = (world: MemoryWorld, region: string): Promise<void> =>
  world.clock.until(() => world.region(region).lifecycle.state.name === 'serving', `${region} serves`);

const lastSeqsOf = (world: MemoryWorld, region: string): readonly number[] =>
  world.databases.get(region)!.shards.map(({ lastSeq }) => lastSeq);

const problemsOf = async (world: MemoryWorld, region: string): Promise<readonly string[]> =>
  (await world.run(world.region(region).status.read())).problems.map(({ problem }) => problem);

const isCompactedIn = (world: MemoryWorld, region: string): boolean =>
  world.databases.get(region)!.baseSnapshots.size > 0;

/**
 * eu executes a command, and loses it in a restore that it does not notice. The client retries in us. Only
 * the Kafka cluster of us has the first attempt.
 *
 * @returns delivers the first attempt
 */
async function loseAttempt(world: MemoryWorld): Promise<() => void> {
  const snapshot = snapshotOf(world, 'eu');
  const restoreKafka = snapshotCluster(world.clusters.cluster('eu'));
  const mutationId = world.newMutationId('eu');
  const deliver = world.pauseDeliveries('us');
  await like(world, 'eu', 'a', { mutationId });
  world.stoppedDatabases.add('eu');
  await world.clock.advance(100);
  restoreKafka();
  await world.run(world.guarded('eu').stop());
  world.stoppedDatabases.delete('eu');
  await world.restore('eu', snapshot.restartServer());
  await serves(world, 'eu');
  await like(world, 'us', 'a', { mutationId });
  return deliver;
}

describe('an attempt that returns after an unnoticed restore', () => {
  describe.each([
    ['without reads', [], []],
    ['also during quorum reads', ['us'], []],
    ['also during quorum reads in a second process', ['us#2'], ['us']],
  ])('%s', (_reads, readers, regionsWithTwoProcesses) => {
    it.each([
      ['history', shortHistory],
      ['record of its command', shortRetries],
    ])('counts once before the restart record, however old the %s is', async (_name, us) => {
      const world = await start({ us }, { regionsWithTwoProcesses });
      const deliver = await loseAttempt(world);
      const quorum = { level: { kind: 'quorum' }, maxWaitMillis: 1_000 } as const;
      for (let millis = 0; millis < historyMillis; millis += 50) {
        for (const reader of readers)
          await world.run(world.region(reader).reader.read({ type: 'likes', id: 'a' }, quorum));
        await world.clock.advance(50);
      }
      deliver();
      await world.clock.until(() => world.cursorOf('us', 'eu', 'likes', 'a').applied === 1, 'it is applied');
      expect(await likesIn(world, 'us')).toBe(1);
    });
  });

  it('is reported as a fork after the restart record, and does not count again', async () => {
    const world = await start({ us: shortHistory, eu: shortHistory });
    const deliver = await loseAttempt(world);
    // us leaves the restart record to its Kafka for 10 s, before it fetches it.
    await world.clock.advance(10_000 + historyMillis);
    expect(isCompactedIn(world, 'us')).toBe(true);
    deliver();
    await world.clock.advance(1_000);
    expect(await likesIn(world, 'us')).toBe(1);
    const { stoppedStreams } = await world.run(world.region('us').status.read());
    expect(stoppedStreams).toMatchObject([{ reason: 'fork', dot: { actor: 'eu~1', seq: 1 } }]);
  });
});

describe('after a start of Postgres', () => {
  it('each idle shard of both processes gets one restart record, and compaction continues', async () => {
    const timing = { us: shortHistory, eu: shortHistory };
    const world = await start(timing, { shards: 2, regionsWithTwoProcesses: ['eu'] });
    await like(world, 'us');
    world.databases.get('eu')!.restartServer();
    await world.clock.advance(historyMillis);
    await world.run(world.guarded('eu#2').stop());
    await world.clock.advance(historyMillis);
    expect(lastSeqsOf(world, 'eu')).toEqual([1, 1]);
    expect([isCompactedIn(world, 'us'), isCompactedIn(world, 'eu')]).toEqual([true, true]);
  });

  it('a write takes the place of the restart record', async () => {
    const world = await start({ us: { ...shortHistory, restartRecordMillis: historyMillis } });
    await like(world, 'us');
    await world.restore('eu', snapshotOf(world, 'eu').restartServer());
    await world.clock.advance(historyMillis);
    expect(isCompactedIn(world, 'us')).toBe(false);
    expect(await problemsOf(world, 'us')).toEqual([]);
    await like(world, 'eu');
    await world.clock.advance(historyMillis);
    expect(isCompactedIn(world, 'us')).toBe(true);
  });

  it('the status reports a restart record that is overdue', async () => {
    const world = await start({ us: shortHistory });
    await world.restore('eu', snapshotOf(world, 'eu').restartServer());
    await world.clock.advance(historyMillis);
    expect(await problemsOf(world, 'us')).toEqual([expect.stringContaining('waits for the restart record')]);
  });

  it('a shard gets a restart record also if another process has confirmed the start', async () => {
    const world = await start({ us: shortHistory, eu: shortHistory });
    const database = world.databases.get('eu')!.restartServer();
    database.checkedServerStart = database.serverStart;
    await world.clock.advance(historyMillis);
    expect(lastSeqsOf(world, 'eu')).toEqual([1]);
  });

  it('the restart record waits for a silent region, which may have lost events', async () => {
    const world = await start({ us: shortHistory, eu: shortHistory });
    world.links.isolate('us', ['eu']);
    await world.restore('eu', snapshotOf(world, 'eu').restartServer());
    await serves(world, 'eu');
    await world.clock.advance(historyMillis);
    expect(lastSeqsOf(world, 'eu')).toEqual([0]);
    world.links.healAll();
    await world.clock.advance(historyMillis);
    expect(lastSeqsOf(world, 'eu')).toEqual([1]);
  });
});
