import { afterEach, describe, expect, it, vi } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { LogUnavailable } from '../ports/event-log.js';
import { sleep } from '../ports/clock.js';
import { CommitHealth } from '../executor/commit-health.js';

const wait = { maxWaitMillis: 5_000 };

describe('regions', () => {
  it('replicate a write', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const written = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait),
    );
    expect(written.replayed).toBe(false);
    const seen = await world.run(
      world.region('us').reader.read({ type: 'likes', id: 'a' }, { ...wait, session: written.session }),
    );
    expect(seen.value).toMatchObject({ count: 2 });
  });

  it('INV-5: create no event when they apply one', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') > 0, 'us has the event');
    expect(world.storedOf('us', 'us', 'likes', 'a')).toBe(0);
  });

  it('keep concurrent increments, and count a command once that was retried in another region', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'] });
    world.links.cut('eu', 'us');
    world.links.cut('us', 'eu');
    const command = { ...world.incrementCommand('likes', 'a', 5), mutationId: world.newMutationId('eu') };
    await world.run(world.region('eu').commands.handle(command, wait));
    const retried = await world.run(world.region('us').commands.handle(command, wait));
    expect(retried.replayed).toBe(false);
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    world.links.heal('eu', 'us');
    world.links.heal('us', 'eu');
    await world.converged();
    for (const region of ['eu', 'us', 'ap']) {
      const read = await world.run(world.region(region).reader.read({ type: 'likes', id: 'a' }, wait));
      expect(read.value).toMatchObject({ count: 6 });
    }
    expect(world.count('duplicate_events_total')).toBeGreaterThan(0);
  });

  it('reject an entity id that is too long for an event, and accept the next command', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 1 });
    const long = world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', '😀'.repeat(257), 1), wait),
    );
    await expect(long).rejects.toMatchObject({ code: 'too_large' });
    const { session } = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', '😀'.repeat(256), 1), wait),
    );
    const read = world
      .region('us')
      .reader.read({ type: 'likes', id: '😀'.repeat(256) }, { ...wait, session });
    expect((await world.run(read)).value).toMatchObject({ count: 1 });
  });

  it('return the first outcome to a retry in the same region', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const command = { ...world.incrementCommand('likes', 'a', 5), mutationId: world.newMutationId('eu') };
    const first = await world.run(world.region('eu').commands.handle(command, wait));
    const again = await world.run(world.region('eu').commands.handle(command, wait));
    expect(again).toMatchObject({ dot: first.dot, seen: first.seen, replayed: true });
    const other = world.run(
      world
        .region('eu')
        .commands.handle(
          { ...world.incrementCommand('likes', 'a', 6), mutationId: command.mutationId },
          wait,
        ),
    );
    await expect(other).rejects.toMatchObject({ code: 'mutation_reused' });
  });
});

afterEach(() => vi.restoreAllMocks());

describe('a process that stops', () => {
  it('releases the leases of its shards, although its database is slow', async () => {
    const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 4 });
    await world.clock.advance(2_000);
    vi.spyOn(CommitHealth.prototype, 'stop').mockImplementation(() => sleep(world.clock, 800));
    await world.run(world.region('us').stop());
    const leases = world.databases.get('us')!.shards.map(({ leaseUntilMillis }) => leaseUntilMillis);
    expect(leases).toEqual([-Infinity, -Infinity, -Infinity, -Infinity]);
  });

  it('ends although the database is unreachable and received events fill the queue', async () => {
    const limits = { applyQueueBytesMax: 1_000, batchItemsMax: 2 };
    const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1, limits });
    const write = (): Promise<unknown> =>
      world.run(
        world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 5_000 }),
      );
    await write();
    await world.converged();
    world.databases.get('eu')!.commit = () => {
      throw new LogUnavailable('the database is away');
    };
    for (let more = 0; more < 20; more += 1) await write();
    await world.clock.advance(2_000);
    let hasStopped = false;
    const stopping = world.region('eu').stop();
    void stopping.then(() => (hasStopped = true));
    await world.clock.advance(120_000);
    expect(hasStopped).toBe(true);
  });
});
