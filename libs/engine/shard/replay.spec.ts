import { expect, it } from 'vitest';
import { appliedOtherwise, likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import { PeerUnavailable } from '../ports/peers.js';

const wait = { maxWaitMillis: 5_000 };

it('quarantines a pending event if the policies of its type differ by the time its dependency arrives', async () => {
  const releases = new Map([['eu', likes]]);
  const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'], shards: 4, releases });
  await world.clock.advance(1_000);
  const ids = Array.from({ length: 20 }, (_, count) => `x${count}`);
  const elsewhere = ids.find((id) => world.shardOf('likes', id) !== world.shardOf('likes', 'x0'))!;
  world.links.isolate('ap', ['us']);
  const cause = await world.run(
    world.region('ap').commands.handle(world.incrementCommand('likes', 'x0', 1), wait),
  );
  const holdBack = (): (() => void) => {
    const handlers = world.region('eu').handlers as { fetch: PeerHandlers['fetch'] };
    const fetch = handlers.fetch;
    handlers.fetch = (range) =>
      range.shard === cause.shard ? Promise.reject(new PeerUnavailable('not now')) : fetch(range);
    return () => (handlers.fetch = fetch);
  };
  holdBack();
  const effect = {
    ...world.incrementCommand('likes', elsewhere, 1),
    consistency: 'causal' as const,
    session: cause.session,
  };
  await world.run(world.region('eu').commands.handle(effect, wait));
  await world.clock.until(() => world.storedOf('us', 'eu', 'likes', elsewhere) === 1, 'us stores the effect');
  releases.set('eu', appliedOtherwise(likes, 'likes'));
  await world.restart('eu');
  const deliver = holdBack();
  await world.clock.advance(2_000);
  deliver();
  await world.clock.until(
    () => world.storedOf('us', 'ap', 'likes', 'x0') === 1,
    'us stores the cause',
    20_000,
  );
  await world.clock.advance(5_000);
  const rows = [...world.databases.get('us')!.shard(world.shardOf('likes', elsewhere)).unapplied.values()];
  expect(rows).toMatchObject([{ state: 'quarantined', reason: 'policy_mismatch' }]);
});
