import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

it('writes that wait for acks of the same stream share their cursor requests', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1 });
  await world.clock.advance(1_000);
  const release = world.pauseReads('ap');
  const writes = Array.from({ length: 500 }, async (_, count) => {
    const options = { maxWaitMillis: 4_000, acks: 'all' as const };
    const writing = world
      .region('us')
      .commands.handle(world.incrementCommand('likes', `x${count}`, 1), options);
    return writing.then(
      () => 'confirmed',
      (error: unknown) => (error as { code?: string }).code,
    );
  });
  const outcomes = new Set(await world.run(Promise.all(writes)));
  release();
  expect([...outcomes]).toEqual(['acks_incomplete']);
  const requests = world.requests.filter(
    ({ to, request }) => to === 'ap' && request.kind === 'cursors',
  ).length;
  expect(requests).toBeGreaterThan(0);
  expect(requests).toBeLessThan(100);
});
