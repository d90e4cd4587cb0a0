import { describe, expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { sleep } from '../ports/clock.js';
import type { Command } from '../ports/commands.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { TypeMove } from './type-admin.js';

const account: EntityType = {
  name: 'account',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
  fields: new Map([['count', { policy: counter() }]]),
};
const wait = { maxWaitMillis: 20_000 };
const [a, b] = ['acme:a', 'acme:b'];

/**
 * The region us leads. The region sa lags: it fetches no missing events until the test calls `allowFetching`.
 */
async function started(shards: number) {
  let canFetch = (_shard: number): boolean => false;
  const world = await MemoryWorld.started({
    regions: ['us', 'eu', 'ap', 'sa'],
    types: new Map([['account', account]]),
    shards,
    observe: (region, ports) => {
      if (region !== 'sa') return ports;
      const { peers, log, clock } = ports;
      const [fetch, commit] = [peers.fetch.bind(peers), log.shards.commit.bind(log.shards)];
      peers.fetch = (from, range) =>
        canFetch(range.shard)
          ? fetch(from, range)
          : Promise.reject(new PeerUnavailable('the fetch is blocked'));
      // Without a duration, an endless loop of commits would stop the simulated clock.
      log.shards.commit = (...args) => sleep(clock, 5).then(() => commit(...args));
      return ports;
    },
  });
  for (let shard = 0; shard < shards; shard += 1)
    await world.run(world.region('us').leaderAdmin.handover(shard, 'us', false));
  const add = (id: string, by = 1): Command => world.incrementCommand('account', id, by);
  return {
    world,
    add,
    transfer: { ...add(a, -10), also: [add(b, 10)] },
    write: (region: string, command: Command) =>
      world.run(world.region(region).commands.handle(command, wait)),
    move: (region: string, to: TypeMove['to']) =>
      world.run(
        world.region(region).typeAdmin.move({ type: 'account', to, isAbort: false, dryRun: false }, wait),
      ),
    allowFetching: (isAllowed: typeof canFetch): void => void (canFetch = isAllowed),
  };
}

const idInOtherShard = (world: MemoryWorld): string =>
  ['p:1', 'q:1', 'r:1', 's:1'].find((id) => world.shardOf('account', id) !== world.shardOf('account', a))!;

async function countsInSa(world: MemoryWorld): Promise<readonly unknown[]> {
  const reads = [a, b].map((id) => world.region('sa').reader.read({ type: 'account', id }, wait));
  return (await world.run(Promise.all(reads))).map(({ value }) => value?.count);
}

describe('an atomic change that arrives before earlier events of its entities', () => {
  it.each([
    ['eu', 'ap'],
    ['ap', 'eu'],
  ])('is applied when the last of its entities is ready: %s arrives before %s', async (first, last) => {
    const { world, add, transfer, write, move } = await started(1);
    await move('us', 'eventual');
    await world.converged();
    for (const region of [first, last]) world.links.cut(region, 'sa');
    await write(first, add(b));
    await write(first, add(a));
    await write(last, add(b));
    await move('us', 'strong');
    await write('us', transfer);

    world.links.heal(first, 'sa');
    await world.clock.advance(10_000);
    expect(await countsInSa(world)).toEqual([1, 1]);
    world.links.heal(last, 'sa');
    await world.clock.advance(10_000);
    expect(await countsInSa(world)).toEqual([-9, 12]);
  });

  it('is applied also if the first entity waits for a shard of a peer process, after a restart', async () => {
    const { world, add, transfer, write, move, allowFetching } = await started(2);
    await move('us', 'eventual');
    await world.converged();
    const cause = idInOtherShard(world);
    world.loseRecordsTo('sa', true);
    const [forB, forA] = [await write('eu', add(cause)), await write('eu', add(cause))];
    await world.clock.advance(100);
    world.loseRecordsTo('sa', false);
    // Each cause triggers the replay of an entity. That of b comes first, while the transfer still waits for
    // a.
    await write('eu', { ...add(b), consistency: 'causal', session: forB.session });
    await write('eu', { ...add(a), consistency: 'causal', session: forA.session });
    await world.clock.advance(100);
    world.loseRecordsTo('sa', true);
    await write('ap', add(b));
    await world.clock.advance(100);
    world.loseRecordsTo('sa', false);
    await move('us', 'strong');
    await write('us', transfer);
    await world.clock.advance(2_000);
    await world.restart('sa');
    await world.start('sa', 2);
    await world.clock.advance(5_000);
    const { unapplied, cursors } = world.databases.get('sa')!.shard(world.shardOf('account', a));
    const waitForOtherShard = [...unapplied.values()].filter((row) => row.waitsForShard !== undefined);
    expect(waitForOtherShard.map(({ entity }) => entity.id)).toEqual([b, a]);
    expect(unapplied.size, 'the transfer is stored too').toBe(4);

    allowFetching((shard) => shard === world.shardOf('account', cause));
    await world.clock.advance(10_000);
    expect(await countsInSa(world)).toEqual([1, 1]);
    expect(cursors.get('ap~1')?.stored ?? 0, 'the write of ap is missing').toBe(0);
    allowFetching(() => true);
    await world.clock.advance(10_000);
    expect(await countsInSa(world)).toEqual([-9, 12]);
  });

  it('causes no commits while an event of a removed region waits for another shard', async () => {
    const { world, add, transfer, write, move, allowFetching } = await started(2);
    const shard = world.shardOf('account', a);
    await move('us', 'eventual');
    await world.converged();
    allowFetching((one) => one === shard);
    world.links.cut('eu', 'sa');
    const { session } = await write('eu', add(idInOtherShard(world)));
    await write('eu', { ...add(a), consistency: 'causal', session });
    await move('us', 'strong');
    await write('us', transfer);
    world.links.isolate('eu', ['us', 'ap', 'sa']);
    await world.clock.advance(4_000);
    for (const region of ['us', 'ap', 'sa'])
      await world.run(world.region(region).removalAdmin.remove('eu', { apply: true, waitMillis: 1_000 }));
    await world.clock.advance(5_000);
    const table = world.databases.get('sa')!.shard(shard);
    expect(table.actors.lastSeqs.has('eu~1'), 'the stream has ended').toBe(true);
    expect(table.unapplied.size).toBe(3);

    const { batch } = table;
    await world.clock.advance(1_000);
    expect(table.batch - batch, 'commits').toBe(0);
    allowFetching(() => true);
    await world.clock.advance(10_000);
    expect(await countsInSa(world)).toEqual([-9, 10]);
  });
});

it('lets a client retry an atomic change in a region that is missing the events from before a move to eventual', async () => {
  const { world, transfer, write, move } = await started(1);
  await world.converged();
  world.links.cut('us', 'sa');
  const command = { ...transfer, mutationId: world.newMutationId('us') };
  const { dot } = await write('us', command);
  await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', false));
  await move('eu', 'eventual');
  await world.clock.advance(2_000);

  await expect(write('sa', command)).rejects.toMatchObject({ code: 'type_moving' });
  world.links.healAll();
  expect(await write('sa', command)).toMatchObject({ dot, replayed: true });
});

describe('the session token covers the causes of an entity', () => {
  async function withCause() {
    const { world, add, transfer, write } = await started(2);
    world.loseRecordsTo('sa', true);
    const { session } = await write('us', add(idInOtherShard(world)));
    await write('us', { ...add(b), consistency: 'causal', session });
    await world.clock.advance(1_000);
    const shardsOf = (token: string) => [...world.region('us').sessions.read(token).keys()].sort();
    return { world, transfer, write, shardsOf };
  }

  it.each(['causal', 'quorum', 'strong'] as const)('after a %s read', async (kind) => {
    const { world, shardsOf } = await withCause();
    const read = world.region('eu').reader.read({ type: 'account', id: b }, { ...wait, level: { kind } });
    expect(shardsOf((await world.run(read)).session)).toEqual([0, 1]);
  });

  it('after a causal transaction that changes it second, and after its retry', async () => {
    const { transfer, write, shardsOf } = await withCause();
    const command = { ...transfer, consistency: 'causal' } as const;
    const first = await write('us', command);
    const retry = await write('us', { ...command, mutationId: first.mutationId });
    for (const { session } of [first, retry]) expect(shardsOf(session)).toEqual([0, 1]);
  });
});
