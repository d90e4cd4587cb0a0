import { describe, expect, it, vi } from 'vitest';
import { decodeEvent, encodeEvent } from '@atoll/core/events/event-codec.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import { emptyCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import type { ProvenEvents } from '../ports/peers.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';

const wait = { maxWaitMillis: 5_000 };

/** us writes 2 and 3 to a counter. Its events reach eu, and ap can only get them from eu. */
async function writtenInUs(): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'] });
  await world.clock.advance(1_000);
  world.links.isolate('us', ['ap']);
  for (const by of [2, 3])
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', by), wait));
  await world.clock.until(() => world.storedOf('eu', 'us', 'likes', 'a') === 2, 'eu stores the events');
  return world;
}

/** eu changes the events that it passes on. */
function forgeIn(world: MemoryWorld, forge: (fetched: ProvenEvents) => ProvenEvents): void {
  const handlers = world.region('eu').handlers as { fetch: PeerHandlers['fetch'] };
  const { fetch } = handlers;
  handlers.fetch = async (range) => forge(await fetch(range));
}

/** The same event, as the deletion of its entity. */
function deletion(bytes: Uint8Array = new Uint8Array()): Uint8Array {
  const event = decodeEvent(Buffer.from(bytes).toString());
  if (!event) throw new Error('the bytes are an event');
  return Buffer.from(encodeEvent({ ...event, kind: 'delete', changes: [] }));
}

describe('events that a third region passes on', () => {
  it('are stored while their origin cannot be reached', async () => {
    const world = await writtenInUs();
    await world.clock.until(() => world.storedOf('ap', 'us', 'likes', 'a') === 2, 'ap stores the events');
  });

  it('are stored at the first fetch if the new database of their origin cannot deliver them', async () => {
    const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, hasGuards: true });
    const rebuild = async (region: string): Promise<void> => {
      const reaches = (state: string) =>
        world.clock.until(() => world.region(region).lifecycle.standing.state === state, state);
      emptyCluster(world.clusters.cluster(region));
      await world.restore(region, world.emptyDatabase(region));
      await reaches('stopped');
      await world.run(world.guarded(region).join(true));
      await reaches('serving');
    };
    for (const region of ['us', 'ap']) await like(world, region);
    await world.converged();
    await rebuild('us');
    // As after a compaction. eu delivers only after us was asked.
    const inUs = vi
      .spyOn(world.region('us').handlers, 'fetch')
      .mockResolvedValue({ events: [], proof: new Uint8Array() });
    let deliveries = 0;
    forgeIn(world, (fetched) => {
      if (inUs.mock.calls.length === 0) return { ...fetched, events: [] };
      deliveries += fetched.events.length;
      return fetched;
    });
    await rebuild('ap');
    expect(await likesIn(world, 'ap')).toBe(2);
    expect(deliveries).toBe(2);
  });

  it('are passed on further, by a region that fetched them itself', async () => {
    const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap', 'sa'] });
    await world.clock.advance(1_000);
    world.links.isolate('us', ['ap', 'sa']);
    world.links.isolate('eu', ['sa']);
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.until(() => world.storedOf('sa', 'us', 'likes', 'a') === 1, 'sa stores the event');
  });

  it('are passed on although that region has a proof only far behind the first one', async () => {
    const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], limits: { fetchEventsMax: 2 } });
    await world.clock.advance(1_000);
    world.links.isolate('ap', ['us', 'eu']);
    const shard = world.shardOf('likes', 'a');
    for (let by = 2; by < 7; by += 1)
      await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', by), wait));
    await world.clock.until(() => world.storedOf('eu', 'us', 'likes', 'a') === 5, 'eu stores the events');
    // As after eu has stored only the first part of a range, and later fetched the rest.
    const stored = world.databases.get('eu')?.shard(shard).events.get('us~1') ?? [];
    for (const record of stored.slice(0, -1)) delete (record as { proof?: Uint8Array }).proof;
    world.links.reconnect('ap', ['eu']);
    const isStored = world.clock.until(
      () => world.storedOf('ap', 'us', 'likes', 'a') === 5,
      'ap stores the events',
    );
    await expect(isStored).resolves.toBeUndefined();
  });

  it.each([
    ['has changed them', (events: readonly Uint8Array[]) => events.map((event) => deletion(event))],
    ['has changed one of them', ([first, ...rest]: readonly Uint8Array[]) => [deletion(first), ...rest]],
    ['has left out the last one', (events: readonly Uint8Array[]) => events.slice(0, -1)],
  ])('are rejected if that region %s', async (_, forge) => {
    const world = await writtenInUs();
    let responses = 0;
    forgeIn(world, ({ events, proof }) => {
      responses += 1;
      return { events: forge(events), proof };
    });
    await world.clock.until(() => responses > 0, 'ap fetches the events');
    await world.clock.advance(2_000);
    expect(world.storedOf('ap', 'us', 'likes', 'a')).toBe(0);
    expect(world.count('records_rejected_total')).toBeGreaterThan(0);
  });
});

it.each([
  { source: 'us', hasWriters: true, starts: [1, 129, 257] },
  { source: 'us', hasWriters: false, starts: [1] },
  { source: 'eu', hasWriters: true, starts: [1] },
])(
  'fetches a backlog of us from $source in ranges from $starts; with writers: $hasWriters',
  async ({ source, hasWriters, starts }) => {
    const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1 });
    const like = (region: string) =>
      world.region(region).commands.handle(world.incrementCommand('likes', region, 1), wait);
    await world.clock.advance(1_000);
    world.links.isolate('ap', ['us', 'eu']);
    world.loseRecordsTo('ap', true);
    await world.run(Promise.all(Array.from({ length: 300 }, () => like('us'))));
    await world.clock.advance(1_000);
    const fetch = vi.spyOn(world.region(source).handlers, 'fetch');
    world.links.reconnect('ap', [source]);
    for (let step = 0; step < 50; step += 1) {
      if (hasWriters) await world.run(like('ap'));
      await world.clock.advance(100);
    }
    const ofUs = fetch.mock.calls.filter(([{ actor }]) => actor === 'us~1');
    expect(ofUs.map(([{ from }]) => from)).toEqual(starts);
  },
);

it('fetches from a third region without the timeout of a fetch that a network partition has interrupted', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1 });
  await world.clock.advance(1_000);
  world.loseRecordsTo('ap', true);
  world.links.isolate('ap', ['eu']);
  const fetch = vi.spyOn(world.region('us').handlers, 'fetch').mockReturnValue(new Promise(() => undefined));
  await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
  await world.clock.until(() => fetch.mock.calls.length > 0, 'ap fetches from us');
  world.links.isolate('us', ['ap', 'eu']);
  world.links.reconnect('ap', ['eu']);
  await world.clock.advance(2_500);
  expect(world.storedOf('ap', 'us', 'likes', 'a')).toBe(1);
});

it.each([
  { isSilent: true, withinMillis: 2_000 },
  { isSilent: false, withinMillis: 12_000 },
])('fetches from one region while the fetches from another hang: %j', async ({ isSilent, withinMillis }) => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 8 });
  const write = (region: string, id: string) =>
    world.region(region).commands.handle(world.incrementCommand('likes', id, 1), wait);
  await world.clock.advance(1_000);
  world.loseRecordsTo('ap', true);
  world.links.isolate('us', ['eu']);
  const { handlers } = world.region('us');
  const fetch = vi.spyOn(handlers, 'fetch').mockReturnValue(new Promise(() => undefined));
  await world.run(Promise.all(Array.from({ length: 40 }, (_, at) => write('us', `${at}`))));
  await world.clock.until(() => fetch.mock.calls.length >= 4, 'ap fetches from us');
  if (isSilent) world.links.isolate('us', ['ap']);
  // Also after the first fetches have timed out, and others have begun.
  for (let count = 1; count <= 4; count += 1) {
    await world.run(write('eu', 'a'));
    await world.clock.advance(withinMillis);
    expect(world.storedOf('ap', 'eu', 'likes', 'a')).toBe(count);
  }
});
