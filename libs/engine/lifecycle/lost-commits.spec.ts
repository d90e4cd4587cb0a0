import { describe, expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { WriteOutcome } from '../ports/commands.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import { encodeNotification } from '../protocol/messages.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';

const regions = ['us', 'eu', 'ap'];

const write = (world: MemoryWorld, region = 'us'): Promise<WriteOutcome> =>
  world.run(
    world.region(region).commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 }),
  );

async function started(writes: number): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, shards: 1 });
  for (let count = 0; count < writes; count += 1) await write(world);
  await world.converged();
  return world;
}

const stopped = (dot: string): object => ({
  code: 'database_replaced',
  retryable: true,
  message: expect.stringContaining(dot) as unknown,
});

describe('a region whose volume was restored from a snapshot', () => {
  it('stops, and names an event that it has lost (INV-8)', async () => {
    const world = await started(1);
    const snapshot = world.databases.get('us')!.copy();
    for (let count = 0; count < 4; count += 1) await write(world);
    await world.converged();
    await world.restore('us', snapshot);
    await world.clock.advance(1_000);
    await expect(write(world)).rejects.toMatchObject(stopped('us~1:0:5'));
    expect(await world.region('us').readiness.whyNotReady()).toMatchObject(stopped('us~1:0:5'));
    const read = world.region('eu').reader.read({ type: 'likes', id: 'a' }, { maxWaitMillis: 1_000 });
    expect((await world.run(read)).value).toMatchObject({ count: 5 });
    expect(world.count('forks_total')).toBe(0);
  });

  it('stops also if it has written as many events again before the others responded', async () => {
    const world = await started(1);
    const snapshot = world.databases.get('us')!.copy();
    for (let count = 0; count < 4; count += 1) await write(world);
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await world.restore('us', snapshot);
    for (let count = 0; count < 6; count += 1) await write(world);
    world.links.reconnect('us', ['eu', 'ap']);
    await world.clock.advance(10_000);
    await expect(write(world)).rejects.toMatchObject(stopped('us~1:0:5'));
  });

  it('stops also if the others receive the lost events only after it has written again', async () => {
    const world = await started(1);
    const snapshot = world.databases.get('us')!.copy();
    const resume = ['eu', 'ap'].map((region) => world.pauseDeliveries(region));
    for (let count = 0; count < 4; count += 1) await write(world);
    await world.restore('us', snapshot);
    await world.clock.advance(1_000);
    for (let count = 0; count < 6; count += 1) await write(world);
    for (const one of resume) one();
    await world.clock.advance(10_000);
    await expect(write(world)).rejects.toMatchObject(stopped('us~1:0:'));
  });

  it('continues if the snapshot has all of its events', async () => {
    const world = await started(3);
    await world.restore('us', world.databases.get('us')!.copy());
    await world.clock.advance(10_000);
    await write(world);
    await world.converged();
  });
});

describe('a region that claims to have more events of another region', () => {
  it('cannot stop it without an event that it has signed', async () => {
    const world = await started(3);
    const [eu] = world.network.of('eu');
    const handlers = world.region('eu').handlers as { fetch: PeerHandlers['fetch'] };
    const { fetch } = handlers;
    let claims = 0;
    // It has real events of us with their proofs, and can change them.
    const answers: readonly PeerHandlers['fetch'][] = [
      (range) => fetch({ ...range, from: 3 }),
      async (range) => {
        const { events, proof } = await fetch({ ...range, from: 3 });
        return {
          events: events.map((bytes) => Buffer.from(Buffer.from(bytes).toString().replaceAll(':3', ':9'))),
          proof,
        };
      },
      () => Promise.resolve({ events: [], proof: new Uint8Array() }),
    ];
    handlers.fetch = (range) => answers[(claims += 1) % answers.length]!(range);
    for (let number = 1; number <= 100; number += 1) {
      const shards = [{ shard: 0, stored: new Map([['us~1', 9]]), applied: new Map(), lastSeq: 0 }];
      const sender = { region: 'eu', actor: 'eu~1', process: 'eu-2', number };
      const heartbeat = { ...sender, echoes: [], shards };
      eu?.notify('us', encodeNotification({ kind: 'heartbeat', heartbeat }, testHashing));
      await world.clock.advance(250);
    }
    expect(claims).toBeGreaterThan(3);
    await write(world);
    expect(await world.region('us').readiness.whyNotReady()).toBeUndefined();
  });
});
