import { describe, expect, it, vi } from 'vitest';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { counter } from '@atoll/core/crdt/policies.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import type { Command } from '../ports/commands.js';

const types: EntityTypes = new Map([
  ['payment', strongType('payment')],
  [
    'note',
    {
      name: 'note',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([['count', { policy: counter() }]]),
    },
  ],
]);
const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 10_000 };

function set(value: string, more: Partial<Command> = {}): Command {
  const operations = [{ field: 'state', op: 'set', value }];
  return { entity: { type: 'payment', id: 'p1' }, kind: 'update', operations, ...more };
}

/** A world in which `leader` leads shard 0. By default, that is the only shard. */
async function worldLedBy(
  leader: string,
  options: {
    readonly linkMillis?: number;
    readonly regionsWithTwoProcesses?: readonly string[];
    readonly shards?: number;
  } = {},
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, shards: 1, ...options });
  await world.run(world.region(leader).commands.handle(set('first'), wait));
  await world.run(world.region(leader).leaderAdmin.handover(0, leader, false));
  await world.converged();
  return world;
}

/** Moves the shard to the other process of a region. Both notice it at the next renewal of their leases. */
function moveShard(world: MemoryWorld, region: string): void {
  const table = world.databases.get(region)!.shard(0);
  const place = table.owner === `${region}-1` ? 2 : 1;
  table.owner = `${region}-${place}`;
  table.address = `${region}:${place}`;
  table.ownerEpoch += 1;
  table.leaseUntilMillis = world.clock.wallMillis() + 3_000;
}

/** The name in `MemoryWorld` of the process that owns the shard, or of the other one. */
function processOf(world: MemoryWorld, region: string, role: 'owner' | 'other'): string {
  const isFirst = world.databases.get(region)!.shard(0).owner === `${region}-1`;
  return isFirst === (role === 'owner') ? region : `${region}#2`;
}

function failureOf(work: Promise<unknown>): Promise<unknown> {
  return work.then(
    () => 'no error',
    (error: unknown) => error,
  );
}

describe.each(['owner', 'other'] as const)('a strong write to the %s process', (role) => {
  it('reaches the new owner of its shard, which moved while the old leader had the write', async () => {
    const world = await worldLedBy('us', { regionsWithTwoProcesses: ['ap'] });
    world.links.delay('ap', 'us', 900);
    const writing = world.region(processOf(world, 'ap', role)).commands.handle(set('second'), wait);
    await world.clock.advance(10);
    moveShard(world, 'ap');
    await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', true));
    await expect(world.run(writing)).resolves.toMatchObject({ dot: { actor: 'eu~1' } });
  });

  it('reaches the new owner of its shard, which moved while the response of the leader was missing', async () => {
    // The former owner keeps a lease for another shard, so the forwarding process waits for its response.
    const world = await worldLedBy('us', { regionsWithTwoProcesses: ['ap'], shards: 4 });
    const entity = [...'abcdefghij']
      .map((id) => ({ type: 'payment', id }))
      .find((one) => shardOfEntity(one, { shards: 4, types }) === 0)!;
    await world.clock.advance(3_000);
    world.links.cut('us', 'ap');
    const command = set('second', { entity, mutationId: world.newMutationId('ap') });
    const writing = world.region(processOf(world, 'ap', role)).commands.handle(command, wait);
    await world.clock.advance(10);
    moveShard(world, 'ap');
    await world.clock.advance(2_500);
    world.links.healAll();
    await expect(world.run(writing)).resolves.toMatchObject({ dot: { actor: 'us~1' } });
  });

  it('reaches the new owner of its shard, which moved before the term of the leader started', async () => {
    const world = await worldLedBy('eu', { regionsWithTwoProcesses: ['us'] });
    const owner = world.region(processOf(world, 'us', 'owner'));
    const handover = failureOf(world.region('us').leaderAdmin.handover(0, 'us', true));
    await world.clock.until(() => owner.status.leaders().get(0)?.region === 'us', 'us wins the election');
    world.links.isolate('us', ['eu', 'ap']);
    const writing = world.region(processOf(world, 'us', role)).commands.handle(set('second'), wait);
    await world.clock.advance(10);
    moveShard(world, 'us');
    await world.clock.advance(1_000);
    world.links.healAll();
    await expect(world.run(writing)).resolves.toMatchObject({ replayed: false });
    await world.run(handover);
  });
});

it('the event of a forwarded command names the caller', async () => {
  const world = await worldLedBy('us', { regionsWithTwoProcesses: ['us'] });
  const entity = { type: 'note', id: 'n1' };
  const operations = [{ field: 'count', op: 'increment', by: 1 }];
  const command = { entity, kind: 'update', operations, caller: 'cart-service' } as const;
  await world.run(world.region(processOf(world, 'us', 'other')).commands.handle(command, wait));
  const history = await world.run(world.region('us').history.ofEntity(entity, { limit: 1 }));
  expect(history[0]?.event.caller).toBe('cart-service');
});

describe('a strong write', () => {
  it('keeps the reason of its rejection at the deadline, although an earlier attempt got no answer', async () => {
    const world = await worldLedBy('eu');
    const mutationId = world.newMutationId('us');
    await world.run(world.region('us').commands.handle(set('second', { mutationId }), wait));
    world.links.cut('us', 'eu');
    const deadlineMillis = world.clock.monotonicMillis() + 3_000;
    const failure = failureOf(
      world.region('us').commands.handle(set('third', { mutationId }), { maxWaitMillis: 3_000 }),
    );
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', true));
    // The next attempt is decided here, in the last milliseconds.
    const release = world.pauseReads('us');
    await world.clock.advance(deadlineMillis - 5 - world.clock.monotonicMillis());
    release();
    expect(await world.run(failure)).toMatchObject({ code: 'mutation_reused' });
  });

  it('is rejected by the leader in time, without an attempt in the last milliseconds', async () => {
    const world = await worldLedBy('us', { linkMillis: 1 });
    const note: Command = {
      entity: { type: 'note', id: 'n' },
      kind: 'update',
      operations: [{ field: 'count', op: 'increment', by: 1 }],
    };
    await world.run(world.region('us').commands.handle(note, wait));
    await world.converged();
    const entity = { type: 'payment', id: 'p2' };
    world.links.isolate('eu', ['us', 'ap']);
    world.pauseReads('ap');
    const undecided = failureOf(world.region('us').commands.handle(set('undecided', { entity }), wait));
    const { unapplied } = world.databases.get('us')!.shard(0);
    await world.clock.until(() => unapplied.size === 1, 'us stores the event', 1_000);
    const failure = failureOf(
      world.region('ap').commands.handle(set('next', { entity }), { maxWaitMillis: 1_000 }),
    );
    await world.clock.advance(985);
    // The commit of `note` wakes the waiting command, and another attempt would not end before the deadline.
    world.pauseReads('us');
    await world.run(world.region('us').commands.handle(note, wait));
    expect(await world.run(failure)).toMatchObject({ code: 'not_caught_up' });
    await world.run(undecided);
  });

  it('reaches the new leader if the batch that rejected it here ended the leadership', async () => {
    const actors = new Set<string>();
    // The old leader receives the new term start before or after a notification of the new epoch.
    for (let laterMillis = 0; laterMillis < 250; laterMillis += 100) {
      const world = await worldLedBy('us');
      const us = world.region('us');
      const entity = { type: 'payment', id: 'p2' };
      const { unapplied } = world.databases.get('us')!.shard(0);
      world.links.isolate('us', ['eu', 'ap']);
      const undecided = failureOf(us.commands.handle(set('undecided', { entity }), wait));
      await world.clock.until(() => unapplied.size === 1, 'us stores the event', 1_000);
      await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', true));
      await world.clock.advance(100 + laterMillis);
      const release = world.pauseReads('us');
      const before = us.commands.handle(set('before', { entity: { type: 'payment', id: 'p3' } }), wait);
      await world.clock.advance(1);
      const writing = us.commands.handle(set('next', { entity }), wait);
      world.links.reconnect('us', ['ap']);
      // Fetches the new term start from ap.
      const reading = failureOf(us.reader.read(entity, { ...wait, level: { kind: 'quorum' } }));
      await world.clock.advance(100);
      release();
      await world.clock.advance(100);
      world.links.healAll();
      actors.add((await world.run(writing)).dot.actor);
      await world.run(Promise.all([undecided, before, reading]));
    }
    expect([...actors]).toEqual(['eu~1']);
  });
});

describe.each(['owner', 'other'] as const)('without a majority, the %s process', (role) => {
  it.each(['us', 'eu'])('of %s rejects strong requests, unless they wait for one', async (region) => {
    const world = await worldLedBy('us', { regionsWithTwoProcesses: [region] });
    world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
    await world.clock.advance(2_500);
    const { commands, reader } = world.region(processOf(world, region, role));
    const fast = { ...wait, failsFast: true };
    const rejected = [
      commands.handle(set('rejected'), fast),
      reader.read(set('').entity, { ...fast, level: { kind: 'strong' } }),
    ].map(failureOf);
    const waiting = commands.handle(set('waiting'), wait);
    await world.clock.advance(600);
    world.links.healAll();
    const afterHealing = commands.handle(set('after the healing'), fast);
    expect(await world.run(Promise.all(rejected))).toMatchObject([
      { code: 'no_majority', properties: { unreachable: { length: 2 } } },
      { code: 'no_majority' },
    ]);
    await world.run(Promise.all([waiting, afterHealing]));
  });
});

it('a region that reaches only the leader of five voters accepts strong writes', async () => {
  const world = await MemoryWorld.started({ regions: [...regions, 'sa', 'af'], types, shards: 1 });
  await world.run(world.region('us').commands.handle(set('first'), wait));
  await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
  world.links.isolate('eu', ['ap', 'sa', 'af']);
  await world.clock.advance(2_500);
  const writing = world.region('eu').commands.handle(set('second'), { ...wait, failsFast: true });
  expect(await world.run(writing)).toMatchObject({ replayed: false });
});

describe('a strong write that fails fast', () => {
  const writeIn = (world: MemoryWorld, region: string) =>
    world.region(region).commands.handle(set('fast'), { ...wait, failsFast: true });

  it('is rejected in each of four regions that are split in halves', async () => {
    const all = [...regions, 'sa'];
    const world = await MemoryWorld.started({ regions: all, types, shards: 1 });
    await world.run(writeIn(world, 'us'));
    await world.clock.advance(500);
    for (const region of ['us', 'eu']) world.links.isolate(region, ['ap', 'sa']);
    await world.clock.advance(2_500);
    const failures = await world.run(Promise.all(all.map((region) => failureOf(writeIn(world, region)))));
    expect(failures).toMatchObject(all.map(() => ({ properties: { unreachable: { length: 2 } } })));
  });

  it('waits for the first heartbeats after a start', async () => {
    const world = await worldLedBy('us');
    world.links.isolate('eu', ['us', 'ap']);
    await world.restart('eu');
    await world.clock.advance(2_500);
    world.clock.after(1_500, () => world.links.healAll());
    await world.run(writeIn(world, 'eu'));
  });

  it('survives pauses of its process', async () => {
    const world = await worldLedBy('us');
    const now = world.clock.monotonicMillis.bind(world.clock);
    let pausedMillis = 2_100;
    vi.spyOn(world.clock, 'monotonicMillis').mockImplementation(() => now() + pausedMillis);
    world.links.isolate('eu', ['us', 'ap']);
    world.clock.after(10, () => (pausedMillis += 600));
    world.clock.after(100, () => world.links.healAll());
    await world.run(writeIn(world, 'eu'));
  });
});
