import { describe, expect, it } from 'vitest';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { sleep } from '../ports/clock.js';
import { timingDefault } from '../ports/limits.js';

it('a process that starts after another process has stopped takes over all shards during its start', async () => {
  const world = await MemoryWorld.started({ regions: ['eu'], shards: 4 });
  await world.run(world.region('eu').stop());
  await world.start('eu', 2);
  const next = world.region('eu#2');
  expect(world.telemetry.get('eu#2')?.counts.get('shards_taken_over_total')).toBe(4);
  expect(await world.run(next.readiness.whyNotReady())).toBeUndefined();
});

it('keeps a shard whose lease has lapsed after a slow renewal, and the commands in its queue', async () => {
  let isSlow = false;
  const world: MemoryWorld = await MemoryWorld.started({
    regions: ['eu'],
    shards: 1,
    observe(_region, ports) {
      const owners = ports.log.ownership.owners.bind(ports.log.ownership);
      ports.log.ownership.owners = async () => {
        if (isSlow) await sleep(ports.clock, timingDefault.leaseMillis);
        return owners();
      };
      return ports;
    },
  });
  const write = () =>
    world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 30_000 });
  const resume = world.pauseReads('eu');
  const inBatch = write();
  await world.clock.advance(10);
  const queued = write();

  isSlow = true;
  await world.clock.advance(2 * timingDefault.leaseMillis);
  isSlow = false;
  resume();

  expect(world.count('shards_taken_over_total')).toBe(1);
  expect(await world.run(Promise.all([inBatch, queued]))).toHaveLength(2);
});

describe('with several processes', () => {
  async function started() {
    const world = await MemoryWorld.started({ regions: ['eu'], shards: 4 });
    const owners = async (): Promise<readonly string[]> =>
      (await world.run(world.region('eu').log.ownership.owners())).map(({ owner, leaseRemainingMillis }) =>
        leaseRemainingMillis > 0 ? owner : 'none',
      );
    expect(await world.run(world.region('eu').readiness.whyNotReady())).toBeUndefined();
    return { world, owners };
  }

  /** A process that has renewed its leases, and is then killed. */
  async function leaveLeases(world: MemoryWorld): Promise<void> {
    const log = new MemoryEventLog(world.databases.get('eu')!);
    const killed = { id: 'killed', address: 'eu:2' };
    for (let shard = 0; shard < 4; shard += 1)
      await world.run(log.ownership.takeOver(shard, killed, timingDefault.leaseMillis));
  }

  it('a process stays ready while shards wait for their next owner, but not for ever', async () => {
    const { world, owners } = await started();
    const log = new MemoryEventLog(world.databases.get('eu')!);
    const problemAfter = async (seconds: number): Promise<string | undefined> => {
      for (let second = 0; second < seconds; second += 1) {
        await world.run(log.ownership.renew({ id: 'slow', address: 'eu:2' }, [], timingDefault.leaseMillis));
        await world.clock.advance(1_000);
      }
      expect(await owners()).toContain('none');
      return (await world.run(world.region('eu').readiness.whyNotReady()))?.message;
    };
    expect(await problemAfter(3)).toBeUndefined();
    expect(await problemAfter(7)).toMatch(/2 of 4 shards/);
  });

  it('a process is not ready on the leases of the killed one that it replaces', async () => {
    const { world } = await started();
    await world.run(world.region('eu').stop());
    await leaveLeases(world);
    await world.clock.advance(1_000);
    await world.start('eu', 2);
    expect((await world.run(world.region('eu#2').readiness.whyNotReady()))?.message).toMatch(/4 of 4 shards/);
    await world.clock.advance(timingDefault.leaseMillis);
    expect(await world.run(world.region('eu#2').readiness.whyNotReady())).toBeUndefined();
  });

  it('two processes with one address are reported', async () => {
    const { world } = await started();
    await world.clock.advance(1_000);
    const log = new MemoryEventLog(world.databases.get('eu')!);
    await world.run(log.ownership.renew({ id: 'duplicate', address: 'eu:1' }, [], timingDefault.leaseMillis));
    await world.clock.advance(1_000);
    const problems = () => world.telemetry.get('eu')?.problems();
    expect(problems()).toMatchObject([{ remedy: expect.stringContaining('ATOLL_ADVERTISE') as string }]);
    await world.clock.advance(timingDefault.leaseMillis);
    expect(problems()).toEqual([]);
  });

  it.each([
    ['one leaves, the other takes its shards', ['eu']],
    ['both leave, one keeps all shards', ['eu', 'eu#2']],
  ])('when %s, and both execute commands', async (_case, leaving) => {
    const { world, owners } = await started();
    await world.start('eu', 2);
    await world.clock.advance(5_000);
    for (const name of leaving) await world.run(world.region(name).executor.leave());
    for (const name of ['eu', 'eu#2'])
      for (const id of 'abcdefgh')
        await world.run(
          world.region(name).commands.handle(world.incrementCommand('likes', id, 1), { maxWaitMillis: 200 }),
        );
    await world.clock.advance(5_000);
    expect(new Set(await owners())).toEqual(new Set(['eu-2']));
  });
});
