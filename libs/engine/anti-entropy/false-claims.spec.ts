import { describe, expect, it } from 'vitest';
import { decodeEvent, encodeEvent } from '@atoll/core/events/event-codec.js';
import type { Event } from '@atoll/core/events/event.js';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import type { ShardTable } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import { encodeNotification } from '../protocol/messages.js';
import { OriginProofs } from '../replication/origin-proofs.js';

const wait = { maxWaitMillis: 5_000 };
const regions = ['us', 'eu', 'ap'];

/** For `millis`, eu claims four times a second that it stores `upTo` events of each of the actors. */
async function claim(
  world: MemoryWorld,
  {
    actors,
    upTo,
    millis,
  }: { readonly actors: readonly string[]; readonly upTo: number; readonly millis: number },
): Promise<void> {
  const [eu] = world.network.of('eu');
  const stored = new Map(actors.map((actor) => [actor, upTo]));
  for (let number = 1; number <= millis / 250; number += 1) {
    const shards = [{ shard: world.shardOf('likes', 'a'), stored, applied: stored, lastSeq: 0 }];
    const sender = { region: 'eu', actor: 'eu~1', process: 'eu-2', number };
    const heartbeat = { ...sender, echoes: [], shards };
    eu?.notify('ap', encodeNotification({ kind: 'heartbeat', heartbeat }, testHashing));
    await world.clock.advance(250);
  }
}

/** Counts the requests for events that a region receives. */
function countFetches(world: MemoryWorld, region: string): { requests: number } {
  const count = { requests: 0 };
  const handlers = world.region(region).handlers as { fetch: PeerHandlers['fetch'] };
  const { fetch } = handlers;
  handlers.fetch = (range) => ((count.requests += 1), fetch(range));
  return count;
}

describe('a false claim to store events of another region', () => {
  it('is ignored while that region reports its own events', async () => {
    const world = await MemoryWorld.started({ regions });
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.converged();
    // us compares its own stream with the others once.
    await world.clock.advance(1_000);
    const fetches = regions.map((region) => countFetches(world, region));
    await claim(world, { actors: ['us~1', 'us~2'], upTo: 2 ** 50, millis: 10_000 });
    expect(fetches.map(({ requests }) => requests)).toEqual([0, 0, 0]);
  });

  it('is ignored for longer and longer while that region cannot be reached', async () => {
    const world = await MemoryWorld.started({ regions });
    await world.clock.advance(1_000);
    world.links.isolate('us', ['eu', 'ap']);
    const fetches = countFetches(world, 'eu');
    await claim(world, { actors: ['us~1'], upTo: 2 ** 50, millis: 120_000 });
    expect(fetches.requests).toBeGreaterThan(0);
    expect(fetches.requests).toBeLessThan(15);
  });

  it('does not keep events from arriving that the region really stores', async () => {
    const world = await MemoryWorld.started({ regions });
    await world.clock.advance(1_000);
    world.links.isolate('us', ['ap']);
    await claim(world, { actors: ['us~1'], upTo: 2 ** 50, millis: 5_000 });
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.until(
      () => world.storedOf('ap', 'us', 'likes', 'a') === 1,
      'ap stores the event',
      90_000,
    );
  });

  it('about many actors leads to few requests', async () => {
    const world = await MemoryWorld.started({ regions });
    await world.clock.advance(1_000);
    world.links.isolate('us', ['eu', 'ap']);
    const fetches = countFetches(world, 'eu');
    for (let turn = 0; turn < 20; turn += 1) {
      const actors = Array.from({ length: 16 }, (_, number) => `us~${turn}x${number}`);
      await claim(world, { actors, upTo: 1, millis: 1_000 });
    }
    expect(fetches.requests).toBeLessThan(50);
  });

  it('is ignored with its whole heartbeat if there are more actors than regions can have', async () => {
    const world = await MemoryWorld.started({ regions });
    await world.clock.advance(1_000);
    const actors = Array.from({ length: 2_000 }, (_, number) => `us~x${number}`);
    await claim(world, { actors, upTo: 1, millis: 1_000 });
    expect(world.count('heartbeats_rejected_total')).toBe(4);
  });
});

describe('the events of a region', () => {
  /** eu signs 100 events that `change` has made from a real one. Returns the tables of us for the shard. */
  async function received(change: (event: Event, number: number) => Event): Promise<ShardTable> {
    const world = await MemoryWorld.started({ regions: ['us', 'eu'] });
    await world.clock.advance(1_000);
    const shard = world.shardOf('likes', 'a');
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.converged();
    const cluster = world.clusters.cluster('us');
    const proofs = new OriginProofs({ region: 'eu', auth: testAuth('eu'), hashing: testHashing });
    let bytes = cluster.partition('eu', shard).records[0]?.value ?? new Uint8Array();
    for (let number = 0; number < 100; number += 1) {
      const event = decodeEvent(Buffer.from(bytes).toString());
      if (!event) throw new Error('the record is an event');
      bytes = Buffer.from(encodeEvent(change({ ...event, prev: testHashing.sha256Hex(bytes) }, number)));
      const [proof] = proofs.create([testHashing.sha256Hex(bytes)]);
      injectRecord(cluster, 'eu', shard, { key: 'likes/a', value: bytes, proof });
    }
    await world.clock.advance(2_000);
    const table = world.databases.get('us')?.shard(shard);
    if (!table) throw new Error('us has a database');
    return table;
  }

  it('can have a limited number of actors', async () => {
    const { cursors } = await received((event, number) => ({
      ...event,
      prev: '',
      dot: { actor: `eu~x${number}`, seq: 1 },
    }));
    expect(cursors.size).toBe(16);
  });

  it('can name a limited number of actors in their contexts', async () => {
    const { unapplied } = await received((event, number) => ({
      ...event,
      dot: { actor: event.dot.actor, seq: event.dot.seq + 1 },
      mutation: { ...event.mutation, id: `m${number}` },
      context: new Map([[`us~x${number}`, 1]]),
    }));
    expect(unapplied.size).toBe(31);
  });
});
