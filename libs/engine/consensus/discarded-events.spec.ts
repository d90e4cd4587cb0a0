import { describe, expect, it } from 'vitest';
import { counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { like, likesIn, returnTo } from '@atoll/test/simulation/harness/world-steps.js';
import type { ChangeNotification } from '../feed/change-feed.js';
import type { Command } from '../ports/commands.js';
import { PeerUnavailable } from '../ports/peers.js';

const regions = ['us', 'eu', 'ap'];
const entity = { type: 'likes', id: 'a' };
const fields = { count: { policy: counter() }, title: { policy: lastWriterWins() } };
const types = new Map([['likes', strongType('likes', { fields })]]);
const wait = { maxWaitMillis: 10_000 };

const setTitle = (value: string): Pick<Command, 'operations'> => ({
  operations: [{ field: 'title', op: 'set', value }],
});

async function led(more: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, shards: 1, ...more });
  await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
  await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
  await world.converged();
  return world;
}

/** The leader us is partitioned and stores a write. The next leader discards it, and adds 1. */
async function discardWrite(world: MemoryWorld): Promise<void> {
  world.links.isolate('us', ['eu', 'ap']);
  const operations = [{ field: 'count', op: 'increment', by: 1_000 }, ...setTitle('discarded').operations];
  await expect(like(world, 'us', 'a', { operations })).rejects.toThrow();
  await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', true));
  await like(world, 'eu');
  world.links.healAll();
  await world.converged();
  expect(await world.run(world.region('eu').log.shards.discarded({ limit: 10 }))).toHaveLength(1);
}

/** The count is 3. The entity's version includes the discarded event, because us has written it again. */
async function movedToEventual(more: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const world = await led(more);
  await discardWrite(world);
  const move = { type: 'likes', to: 'eventual', isAbort: false, dryRun: false } as const;
  await world.run(world.region('eu').typeAdmin.move(move, { maxWaitMillis: 20_000 }));
  await world.clock.advance(2_000);
  await like(world, 'us');
  await world.converged();
  return world;
}

async function restartAll(world: MemoryWorld): Promise<void> {
  for (const region of regions) await world.restart(region);
  await world.clock.advance(5_000);
}

async function whilePartitioned(world: MemoryWorld, write: () => Promise<unknown>): Promise<void> {
  world.links.isolate('us', ['eu', 'ap']);
  await write();
  world.links.healAll();
  await world.converged();
}

function likeInTwoRegions(world: MemoryWorld): Promise<void> {
  const mutationId = world.newMutationId('us');
  return whilePartitioned(world, async () => {
    for (const region of ['us', 'eu']) await like(world, region, 'a', { mutationId });
  });
}

async function counts(world: MemoryWorld): Promise<readonly unknown[]> {
  return Promise.all(regions.map((region) => likesIn(world, region)));
}

describe('a discarded strong write', () => {
  it('has no effect after a retried command', async () => {
    const world = await movedToEventual();
    await restartAll(world);
    await likeInTwoRegions(world);
    expect(await counts(world)).toEqual([4, 4, 4]);
  });

  it('is in no checkpoint of its long history', async () => {
    const limits = { checkpointEvents: 4 };
    const world = await movedToEventual({ limits });
    for (let written = 0; written < 20; written += 1) await like(world, 'us');
    await world.clock.advance(5_000);
    await restartAll(world);
    await likeInTwoRegions(world);
    expect(await counts(world)).toEqual([24, 24, 24]);
    for (const { checkpoints } of world.databases.values()) expect(checkpoints.size).toBe(1);
  });

  it('is not in the value that a delete has removed', async () => {
    const world = await movedToEventual();
    await whilePartitioned(world, async () => {
      await like(world, 'us', 'a', { kind: 'delete', operations: [] });
      await like(world, 'eu');
    });
    for (const region of regions) {
      const { conflicts } = await world.run(
        world.region(region).conflicts.page({ state: 'open', ...entity, limit: 9 }),
      );
      expect(conflicts[0]?.removed).toEqual({
        count: 3,
        title: null,
      });
    }
  });

  it('is in no feed, whether that follows the changes or resumes later', async () => {
    const world = await led();
    const follow = (region: string, from: { readonly after?: string } = {}) => {
      const notifications: ChangeNotification[] = [];
      const feed = world
        .region(region)
        .feeds.follow(from, async (notification) => void notifications.push(notification));
      return { feed, notifications };
    };
    const following = regions.map((region) => follow(region));
    const after = await world.run(following[0]!.feed.started);
    await discardWrite(world);
    await world.clock.advance(2_000);
    await world.restart('ap');
    const resumed = regions.map((region) => follow(region, { after }));
    await world.clock.advance(2_000);
    for (const { notifications } of [...following, ...resumed])
      expect(notifications.map(({ changedFields }) => changedFields)).toEqual([['count']]);
  });

  it('does not quarantine a later write of its region where both arrive before the decision', async () => {
    let isHeld = false;
    const world = await movedToEventual({
      observe: (region, ports) => {
        const fetch = ports.peers.fetch.bind(ports.peers);
        ports.peers.fetch = (from, range) =>
          isHeld && region === 'ap' && range.actor !== 'us~1'
            ? Promise.reject(new PeerUnavailable(from))
            : fetch(from, range);
        return ports;
      },
    });
    isHeld = true;
    const resume = world.pauseDeliveries('ap');
    const nowMillis = (): number => world.clock.wallMillis();
    await returnTo(world, new MemoryDatabase({ region: 'ap', actor: 'ap~1', shards: 1, nowMillis }));
    const stored = (region: string): number => world.storedOf(region, 'us', 'likes', 'a');
    await world.clock.until(() => stored('ap') === stored('us'), 'ap stores the events of us');
    expect(
      await world.run(world.region('ap').log.shards.unapplied({ limit: 9, isQuarantined: true })),
    ).toEqual([]);
    isHeld = false;
    resume();
    await world.clock.until(() => world.region('ap').lifecycle.rejection === undefined, 'ap has joined');
    expect(await counts(world)).toEqual([3, 3, 3]);
  });
});
