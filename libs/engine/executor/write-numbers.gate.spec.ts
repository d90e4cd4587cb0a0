import { describe, expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { wrapStores } from '@atoll/test/simulation/harness/wrap-stores.js';
import { checkOf, type Command } from '../ports/commands.js';
import { CommitRejected } from '../ports/event-log.js';
import type { ShardStore } from '../ports/stores/shard-store.js';
import { recordIdOf } from '../shard/write-numbers.js';

const account = {
  ...strongType('account', { fields: { count: { policy: counter() } } }),
  partitionBy: { idBefore: ':' },
};
const types = new Map([...likes, ['account', account]]);
const regions = ['us', 'eu', 'ap'];
const first = `${'r'.repeat(22)}:1`;
const second = `${'r'.repeat(22)}:2`;
const ids = Array.from({ length: 40 }, (_, index) => `e${index}`);

async function start(options: Partial<MemoryWorldOptions> = {}) {
  const world = await MemoryWorld.started({ regions, types, shards: 4, ...options });
  await world.clock.advance(10_000);
  const send = (region: string, command: Command, maxWaitMillis = 10_000) =>
    world.region(region).commands.handle(command, { maxWaitMillis });
  return {
    world,
    send,
    write: (...args: Parameters<typeof send>) => world.run(send(...args)),
    /** A command with a new mutation id, and the first number. */
    numbered: (type: string, id: string) => ({
      ...world.incrementCommand(type, id, 1),
      mutationId: world.newMutationId('us'),
      caller: 'shop',
      writeNumber: first,
    }),
    statusIn: (region: string, caller = 'shop') =>
      world.run(world.region(region).history.writeStatus(first, caller)),
    recordsIn: (region: string) => world.databases.get(region)?.mutations.get(recordIdOf(first))?.size ?? 0,
    inShard: (type: string, shard: number) => ids.find((id) => world.shardOf(type, id) === shard) ?? '',
  };
}

const takenBy = ({ mutationId, entity }: Command) => ({
  code: 'mutation_reused',
  retryable: false,
  properties: { holder: { mutationId, ...entity } },
});

describe.each(['likes', 'account'])('the number of a write to %s', (type) => {
  it('rejects another write in each region, process and shard, and names its holder', async () => {
    const { world, write, numbered, statusIn, inShard } = await start({ regionsWithTwoProcesses: regions });
    const holder = numbered(type, 'a');
    expect(await statusIn('us')).toBeUndefined();
    await write('eu', holder);
    await world.converged();
    for (const region of regions) {
      expect(await statusIn(region)).toMatchObject({ mutationId: holder.mutationId, entity: holder.entity });
      for (const other of ['likes', 'account'])
        for (const shard of [0, 1, 2, 3])
          await expect(write(region, numbered(other, inShard(other, shard)))).rejects.toMatchObject(
            takenBy(holder),
          );
    }
  });

  it.each([[[]], [regions]])(
    'goes to one of four simultaneous writes, with two processes in %j',
    async (regionsWithTwoProcesses) => {
      const { world, send, numbered, inShard } = await start({ regionsWithTwoProcesses });
      for (const shard of [0, 1, 3])
        await world.run(world.region('us').leaderAdmin.handover(shard, 'us', false));
      const commands = [0, 0, 1, 3].map((shard) => numbered(type, inShard(type, shard)));
      const outcomes = await world.run(Promise.allSettled(commands.map((command) => send('us', command))));
      const holder = commands[outcomes.findIndex(({ status }) => status === 'fulfilled')]!;
      expect(outcomes.filter((_, index) => commands[index] !== holder)).toMatchObject(
        Array(3).fill({ reason: takenBy(holder) }),
      );
    },
  );

  it('does not affect a replay, another number or another caller', async () => {
    const { write, numbered, statusIn } = await start();
    const [one, two] = [numbered(type, 'a'), { ...numbered(type, 'b'), writeNumber: second }];
    for (const command of [one, two]) expect(await write('us', command)).toMatchObject({ replayed: false });
    for (const writeNumber of [first, second, undefined])
      expect(await write('us', { ...one, writeNumber })).toMatchObject({ replayed: true });
    expect(await statusIn('us', 'mailer')).toBeUndefined();
    expect(await write('us', { ...numbered(type, 'c'), caller: 'mailer' })).toMatchObject({
      replayed: false,
    });
  });

  it('stays free after a rejection and a dry run, and is checked before a condition', async () => {
    const { write, numbered } = await start();
    const failing = (): Command => ({ ...numbered(type, 'a'), ifMatch: 'exists' });
    await expect(write('us', failing())).rejects.toMatchObject({ code: 'precondition_failed' });
    await write('us', { ...numbered(type, 'a'), isDryRun: true });
    const holder = numbered(type, 'b');
    await write('us', holder);
    await expect(write('us', failing())).rejects.toMatchObject(takenBy(holder));
  });
});

it('a write number has nothing to do with a mutation id of the same text', async () => {
  const { write, numbered } = await start();
  await write('us', { ...numbered('likes', 'a'), mutationId: second, writeNumber: undefined });
  await write('us', { ...numbered('likes', 'b'), mutationId: first });
  expect(await write('us', { ...numbered('likes', 'c'), writeNumber: second })).toMatchObject({
    replayed: false,
  });
});

it('a write that loses its number during the second try of its commit gets the holder too', async () => {
  /** What happens before the next commits of a write. */
  const hindrances: (() => Promise<unknown>)[] = [];
  const hinder = <Store extends object>(store: Store, subject: string): Store => {
    if (subject !== 'shards') return store;
    const shards = store as ShardStore;
    const commit: ShardStore['commit'] = async (commits, isLinked) => {
      if (commits.some(({ mutations }) => mutations.length > 0)) await hindrances.shift()?.();
      return shards.commit(commits, isLinked);
    };
    return Object.assign(Object.create(store) as Store, { commit });
  };
  const { world, send, write, numbered, inShard } = await start({
    regionsWithTwoProcesses: ['us'],
    observe: (_, ports) => ({ ...ports, log: wrapStores(ports.log, hinder) }),
  });
  const owners = world.databases.get('us')!.shards.map(({ owner }) => owner);
  const holder = numbered(
    'likes',
    inShard(
      'likes',
      owners.findIndex((owner) => owner !== owners[0]),
    ),
  );
  hindrances.push(
    () => Promise.reject(new CommitRejected('another command of the batch has reused a mutation id')),
    () => send('us', holder),
  );
  await expect(write('us', numbered('likes', inShard('likes', 0)))).rejects.toMatchObject(takenBy(holder));
});

it('both sides of a partition can give out a number, and keep both writes', async () => {
  const { world, write, numbered } = await start();
  world.links.isolate('us', ['eu', 'ap']);
  const [inUs, inEu] = [numbered('likes', 'a'), numbered('likes', 'a')];
  await write('us', inUs);
  await write('eu', inEu);
  world.links.reconnect('us', regions);
  await world.converged();
  for (const region of regions) {
    for (const command of [inUs, inEu])
      expect(await write(region, command)).toMatchObject({ replayed: true });
    await expect(write(region, numbered('likes', 'b'))).rejects.toMatchObject({ code: 'mutation_reused' });
  }
});

it('a transaction has one number, and a run that writes nothing only meets its holder', async () => {
  const { world, write, numbered, recordsIn } = await start();
  const also = ['p:b', 'p:c'].map((id) => world.incrementCommand('account', id, 1));
  const holder = { ...numbered('account', 'p:a'), also };
  for (const region of regions) await write(region, holder);
  await world.converged();
  expect(regions.map(recordsIn)).toEqual([1, 1, 1]);
  await expect(write('ap', { ...numbered('account', 'p:d'), also })).rejects.toMatchObject(takenBy(holder));
  const check = { ...numbered('account', 'p:a'), ...checkOf({ partitionKey: 'p', reads: [] }) };
  await expect(write('ap', check)).rejects.toMatchObject(takenBy(holder));
  const ofOther = { ...check, writeNumber: `${check.writeNumber}0` };
  expect(await write('ap', ofOther)).toMatchObject({ replayed: false });
  await world.converged();
  expect(regions.map(recordsIn)).toEqual([1, 1, 1]);
});

it('a number expires with the record of its mutation id', async () => {
  const timing = { mutationRetentionMillis: 20_000, mutationLogCleanMillis: 5_000 };
  const { world, write, numbered, statusIn, recordsIn } = await start({
    timing: new Map(regions.map((region) => [region, timing])),
  });
  await write('us', numbered('likes', 'a'));
  await world.clock.advance(15_000);
  expect(regions.map(recordsIn)).toEqual([1, 1, 1]);
  await world.clock.advance(15_000);
  expect(regions.map(recordsIn)).toEqual([0, 0, 0]);
  expect(await statusIn('us')).toBeUndefined();
});

it('a write keeps its number when its entity is erased', async () => {
  const { world, write, numbered, statusIn } = await start();
  const holder = numbered('likes', 'a');
  await write('us', holder);
  await write('us', { entity: holder.entity, kind: 'erase', operations: [] });
  await world.converged();
  expect(await statusIn('eu')).toMatchObject({ state: 'erased' });
  await expect(write('eu', numbered('likes', 'b'))).rejects.toMatchObject(takenBy(holder));
});

describe('a strong write of a partitioned leader', () => {
  async function startWithUndecided() {
    const started = await start();
    const { world, write, numbered } = started;
    const shard = world.shardOf('account', 'p:a');
    await write('us', world.incrementCommand('account', 'p:a', 1));
    await world.run(world.region('us').leaderAdmin.handover(shard, 'us', false));
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    const lost = { ...numbered('account', 'p:a'), also: [world.incrementCommand('account', 'p:b', 1)] };
    await expect(write('us', lost, 200)).rejects.toMatchObject({ code: 'deadline_exceeded' });
    const discard = async (): Promise<void> => {
      await world.run(world.region('eu').leaderAdmin.handover(shard, 'eu', true));
      world.links.reconnect('us', regions);
      await world.converged();
    };
    return { ...started, shard, lost, discard };
  }

  it('frees its number when a new leader discards it', async () => {
    const { world, write, numbered, statusIn, recordsIn, discard } = await startWithUndecided();
    expect(recordsIn('us')).toBe(1);
    await discard();
    expect(regions.map(recordsIn)).toEqual([0, 0, 0]);
    for (const region of regions) expect(await statusIn(region)).toBeUndefined();
    const next = numbered('account', 'p:c');
    expect(await write('us', next)).toMatchObject({ replayed: false });
    await world.converged();
    for (const region of regions) expect(await statusIn(region)).toMatchObject({ entity: next.entity });
  });

  it('makes another write with its number wait, because it may never take effect', async () => {
    const { world, send, write, numbered, inShard, discard } = await startWithUndecided();
    for (const shard of [0, 1, 2, 3])
      await expect(write('us', numbered('likes', inShard('likes', shard)), 100)).rejects.toMatchObject({
        retryable: true,
      });
    const waiting = send('us', numbered('likes', 'a'), 30_000);
    await discard();
    expect(await world.run(waiting)).toMatchObject({ replayed: false });
  });

  it.each(['its retry', 'another write'])(
    'frees its number for %s, even if version 0.1 has discarded it',
    async (next) => {
      const { world, write, numbered, statusIn, shard, inShard, lost, discard } = await startWithUndecided();
      const { mutations } = world.databases.get('us')!;
      const records = new Map(mutations.get(recordIdOf(first)));
      await discard();
      await world.run(world.region('us').leaderAdmin.handover(shard, 'us', false));
      // That version deletes only the record of the mutation id.
      mutations.set(recordIdOf(first), records);
      expect(await statusIn('us')).toBeUndefined();
      const command = next === 'its retry' ? lost : numbered('likes', inShard('likes', (shard + 1) % 4));
      expect(await write('us', command, 1_000)).toMatchObject({ replayed: false });
      await expect(write('us', numbered('likes', 'b'))).rejects.toMatchObject(takenBy(command));
    },
  );
});
