import { beforeEach, describe, expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { ProtocolRange } from '../ports/peers.js';
import { decodeResponse, encodeRequest } from '../protocol/messages.js';

const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 5_000 };
const seats: EntityType = {
  name: 'seats',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  fields: new Map([['count', { policy: counter() }]]),
};

const first = { version: 1, oldest: 1 };
const second = { version: 2, oldest: 1 };
const third = { version: 3, oldest: 2 };

let protocols: Map<string, ProtocolRange>;
let world: MemoryWorld;

beforeEach(async () => {
  protocols = new Map(regions.map((region) => [region, first]));
  world = await MemoryWorld.started({
    regions,
    shards: 2,
    types: new Map([...likes, ['seats', seats]]),
    protocols,
  });
  await world.clock.advance(1_000);
});

async function upgrade(region: string, protocol: ProtocolRange): Promise<void> {
  protocols.set(region, protocol);
  await world.restart(region);
  await world.clock.advance(1_000);
}

const increment = (region: string, type: string): Promise<unknown> =>
  world.run(world.region(region).commands.handle(world.incrementCommand(type, '1', 1), wait));

/** The likes that each region shows after one more like in every region. */
async function likeEverywhere(): Promise<readonly unknown[]> {
  for (const region of regions) await increment(region, 'likes');
  await world.clock.advance(15_000);
  const reads = regions.map((region) => world.region(region).reader.read({ type: 'likes', id: '1' }, wait));
  return (await world.run(Promise.all(reads))).map(({ value }) => value?.count);
}

async function rejectionsOf(region: string): Promise<readonly (string | null)[]> {
  const { links } = await world.run(world.region(region).status.readLocal());
  return links.map(({ incompatibleVersion }) => incompatibleVersion);
}

it('regions replicate while one after the other gets the next version', async () => {
  await upgrade('us', second);
  expect(await likeEverywhere()).toEqual([3, 3, 3]);
  for (const region of ['eu', 'ap']) await upgrade(region, second);
  await upgrade('us', third);
  expect(await likeEverywhere()).toEqual([6, 6, 6]);
  expect(await rejectionsOf('us')).toEqual([null, null]);
});

describe('a region that skips a version', () => {
  const reason =
    'eu has protocol version 1 and needs at least 1, but us has protocol version 3 and needs at least 2';

  it('is rejected with an error that names both versions', async () => {
    await upgrade('us', third);
    expect(await rejectionsOf('eu')).toEqual([reason, null]);
    const { handlers } = world.region('eu');
    const request = encodeRequest({ kind: 'status', shard: 0 }, testHashing);
    const response = await world.run(handlers.request('us', request));
    expect(() => decodeResponse(response, testHashing)).toThrow(reason);
  });

  it('exchanges no events with the others, and loses none when it goes back', async () => {
    await upgrade('us', third);
    expect(await likeEverywhere()).toEqual([1, 2, 2]);
    await upgrade('us', first);
    expect(await likeEverywhere()).toEqual([6, 6, 6]);
    expect(await rejectionsOf('eu')).toEqual([null, null]);
  });

  it('stays rejected although a third region works with both versions', async () => {
    await upgrade('ap', second);
    await upgrade('us', third);
    expect(await likeEverywhere()).toEqual([2, 2, 3]);
  });

  it('stays rejected, also when it has stopped', async () => {
    await upgrade('us', third);
    await increment('us', 'likes');
    await world.clock.advance(1_000);
    await world.run(world.region('us').stop());
    await world.clock.advance(15_000);
    expect(world.cursorOf('eu', 'us', 'likes', '1').applied).toBe(0);
  });

  it('does not keep the others from writing strong types', async () => {
    await world.clock.advance(5_000);
    await world.run(world.region('us').leaderAdmin.handover(world.shardOf('seats', '1'), 'us', false));
    await upgrade('us', third);
    await world.clock.advance(10_000);
    await increment('eu', 'seats');
    await expect(increment('us', 'seats')).rejects.toMatchObject({ retryable: true });
  });

  it('is rejected as long as one of its processes has that version', async () => {
    protocols.set('us#2', third);
    await world.start('us', 2);
    await world.clock.advance(5_000);
    for (let checks = 0; checks < 10; checks += 1) {
      await world.clock.advance(35);
      expect(await rejectionsOf('eu')).toEqual([reason, null]);
    }
    await world.run(world.region('us#2').stop());
    await world.clock.advance(5_000);
    expect(await rejectionsOf('eu')).toEqual([null, null]);
  });
});
