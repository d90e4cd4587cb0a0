import { describe, expect, it } from 'vitest';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { sleep } from '../ports/clock.js';
import type { WriteOutcome } from '../ports/commands.js';
import { LogUnavailable } from '../ports/event-log.js';
import { CommitHealth } from './commit-health.js';

const started = (): Promise<MemoryWorld> => MemoryWorld.started({ regions: ['eu', 'us', 'ap'], shards: 1 });

const like = (world: MemoryWorld, region: string, maxWaitMillis = 2_000): Promise<WriteOutcome> =>
  world.run(world.region(region).commands.handle(world.incrementCommand('likes', '1', 1), { maxWaitMillis }));

const problemOf = async (world: MemoryWorld, region: string): Promise<string | undefined> =>
  (await world.run(world.region(region).readiness.whyNotReady()))?.message;

describe('a region whose database stores nothing', () => {
  it('is not ready, and names and counts the error', async () => {
    const world = await started();
    world.fullDisks.add('eu');
    await expect(like(world, 'eu')).rejects.toMatchObject({ code: 'deadline_exceeded' });
    expect(await problemOf(world, 'eu')).toContain('No space left on device');
    const { counts, lines } = world.telemetry.get('eu')!;
    expect(counts.get('commits_failed_total')).toBeGreaterThan(0);
    expect(lines).toEqual([
      {
        level: 'error',
        message: 'the database does not store writes',
        details: { reason: 'No space left on device [53100]' },
      },
    ]);
  });

  it('rejects commands at once after a while, and reads still work', async () => {
    const world = await started();
    await like(world, 'eu');
    world.fullDisks.add('eu');
    await expect(like(world, 'eu', 6_000)).rejects.toMatchObject({ code: 'deadline_exceeded' });
    const began = world.clock.monotonicMillis();
    await expect(like(world, 'eu', 6_000)).rejects.toMatchObject({
      code: 'unavailable',
      retryable: true,
      message: expect.stringContaining('No space left on device') as unknown,
    });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(100);
    const { value } = await world.run(
      world.region('eu').reader.read({ type: 'likes', id: '1' }, { maxWaitMillis: 100 }),
    );
    expect(value).toMatchObject({ count: 1 });
  });

  it('is ready again soon after the disk has room, without any request', async () => {
    const world = await started();
    world.fullDisks.add('eu');
    await expect(like(world, 'eu', 6_000)).rejects.toMatchObject({ code: 'deadline_exceeded' });
    await world.clock.advance(60_000);
    expect(await problemOf(world, 'eu')).toBeDefined();
    world.fullDisks.delete('eu');
    await world.clock.advance(3_000);
    expect(await problemOf(world, 'eu')).toBeUndefined();
    await like(world, 'eu');
  });

  it('is not noticed for a short failure', async () => {
    const world = await started();
    world.fullDisks.add('eu');
    const liked = like(world, 'eu');
    world.clock.after(500, () => world.fullDisks.delete('eu'));
    await liked;
    expect(await problemOf(world, 'eu')).toBeUndefined();
  });

  it('is not noticed for a short failure without a later write', async () => {
    const world = await started();
    world.fullDisks.add('eu');
    await expect(like(world, 'eu', 300)).rejects.toMatchObject({ code: 'deadline_exceeded' });
    await world.clock.advance(100);
    world.fullDisks.delete('eu');
    for (let count = 0; count < 30; count += 1) {
      await world.clock.advance(100);
      expect(await problemOf(world, 'eu')).toBeUndefined();
    }
  });

  it('stays not ready when a write fails that was not answered for a while', async () => {
    const { clock, telemetry } = await started();
    const health = new CommitHealth({ log: undefined as never, clock, telemetry: telemetry.get('eu')! });
    const began = clock.monotonicMillis();
    const error = new LogUnavailable('canceling statement due to lock timeout');
    const commit = health.observe(() => sleep(clock, 8_000).then(() => Promise.reject(error)));
    const failed = commit.catch(() => health.failed(error, began));
    await clock.advance(6_000);
    expect(health.problem?.message).toContain('has not responded to a write for 6 s');
    await clock.advance(2_000);
    await failed;
    expect(health.problem?.message).toContain('lock timeout');
  });

  it('loses the lead of its strong shards, which the others continue', async () => {
    const payment = strongType('payment', { fields: { state: { policy: lastWriterWins() } } });
    const types = new Map([['payment', payment]]);
    const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'], types, shards: 1 });
    const pay = (region: string, value: string): Promise<WriteOutcome> =>
      world.run(
        world.region(region).commands.handle(
          {
            entity: { type: 'payment', id: '1' },
            kind: 'update',
            operations: [{ field: 'state', op: 'set', value }],
          },
          { maxWaitMillis: 20_000 },
        ),
      );
    await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', false));
    await pay('us', 'open');
    world.fullDisks.add('eu');
    await expect(pay('us', 'paid')).resolves.toMatchObject({ replayed: false });
    expect(world.region('us').status.leaders().get(0)?.region).not.toBe('eu');
  });
});
