import { createHook } from 'node:async_hooks';
import { describe, expect, it, vi } from 'vitest';
import type { OperatingError } from '@atoll/core/errors.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';

const wait = { maxWaitMillis: 2_000 };

describe('a simple write', () => {
  it('returns a session token that another region reads by', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const first = await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    const second = await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    expect(first).toMatchObject({ replayed: false, confirmed: [], dot: { actor: 'eu~1' } });
    expect([...second.seen]).toEqual([['eu~1', second.dot.seq]]);
    const { session } = second;
    const read = await world.run(
      world.region('us').reader.read({ type: 'likes', id: 'a' }, { ...wait, session }),
    );
    expect(read.value).toMatchObject({ count: 2 });
  });

  it('returns the stored outcome to a retry', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
    const first = await world.run(eu.commands.handle(command, wait));
    const again = await world.run(eu.commands.handle(command, wait));
    expect(again).toMatchObject({ dot: first.dot, replayed: true });
    expect([...again.seen]).toEqual([...first.seen]);
    expect(world.count('commands_total')).toBe(2);
  });

  it('says whether it changed anything, and says the same to a retry', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const add = (by: number) => ({
      ...world.incrementCommand('likes', 'a', by),
      mutationId: world.newMutationId('eu'),
    });
    const [first, nothing] = [add(1), add(0)];
    expect(await world.run(eu.commands.handle(first, wait))).toMatchObject({ changed: true });
    expect(await world.run(eu.commands.handle(nothing, wait))).toMatchObject({ changed: false });
    expect(await world.run(eu.commands.handle(first, wait))).toMatchObject({ replayed: true, changed: true });
    await world.clock.advance(1_000);
    const us = world.region('us');
    expect(await world.run(us.commands.handle(nothing, wait))).toMatchObject({
      replayed: true,
      changed: false,
    });
  });

  it('fails once at its deadline, although it is stored later', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const release = world.pauseReads('eu');
    const late = world.run(
      eu.commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 100 }),
    );
    await expect(late).rejects.toMatchObject({ code: 'deadline_exceeded' });
    release();
    await world.clock.advance(1_000);
    const read = await world.run(eu.reader.read({ type: 'likes', id: 'a' }, wait));
    expect(read.value).toMatchObject({ count: 1 });
    expect(world.count('commands_total')).toBe(1);
    expect(eu.admission.inProgress.commands).toBe(0);
  });

  it('is rejected above the limit of commands in progress, and frees its place when it ends', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], limits: { commandsMax: 2 } });
    const eu = world.region('eu');
    const ids = ['a', 'b', 'c'];
    const outcomes = await world.run(
      Promise.allSettled(ids.map((id) => eu.commands.handle(world.incrementCommand('likes', id, 1), wait))),
    );
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected']);
    expect(outcomes[2]).toMatchObject({ reason: { code: 'overloaded' } });
    const next = world.run(eu.commands.handle(world.incrementCommand('likes', 'c', 1), wait));
    await expect(next).resolves.toMatchObject({ replayed: false });
  });

  it('is decided again, and counts once, after its shard had another owner', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    const lease = world.databases.get('eu')!.shard(world.shardOf('likes', 'a'));
    lease.ownerEpoch += 1;
    lease.leaseUntilMillis = -Infinity;
    const write = world.run(
      eu.commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 20_000 }),
    );
    await expect(write).resolves.toMatchObject({ replayed: false });
    const { seen } = await write;
    expect(world.count('batches_fenced_total')).toBe(1);
    expect([...seen.keys()]).toEqual(['eu~1']);
    const read = await world.run(eu.reader.read({ type: 'likes', id: 'a' }, wait));
    expect(read.value).toMatchObject({ count: 2 });
  });

  it('waits for one promise', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    let promises = 0;
    const hook = createHook({ init: (_id, type) => void (promises += type === 'PROMISE' ? 1 : 0) });
    const promisesOf = async (writes: number): Promise<number> => {
      const commands = Array.from({ length: writes }, () => world.incrementCommand('likes', 'a', 1));
      promises = 0;
      hook.enable();
      const answers = commands.map((command) => eu.commands.handle(command, wait));
      await world.run(Promise.resolve(answers.at(-1)));
      hook.disable();
      return promises;
    };
    await promisesOf(1);
    // Whatever else the process does creates a few dozen promises in both cases.
    const [few, many] = [await promisesOf(1), await promisesOf(401)];
    expect(Math.round((many - few) / 400)).toBe(1);
  });
});

it('counts commands by their outcome', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const eu = world.region('eu');
  const counted = vi.spyOn(world.telemetry.get('eu')!, 'count');
  const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
  await world.run(eu.commands.handle(command, wait));
  await world.run(eu.commands.handle(command, wait));
  const reused = { ...world.incrementCommand('likes', 'a', 2), mutationId: command.mutationId };
  await expect(world.run(eu.commands.handle(reused, wait))).rejects.toMatchObject({
    code: 'mutation_reused',
  });
  const labels = counted.mock.calls.flatMap(([name, label]) => (name === 'commands_total' ? [label] : []));
  expect(labels).toEqual([
    { type: 'likes', outcome: 'executed', code: '' },
    { type: 'likes', outcome: 'replayed', code: '' },
    { type: 'likes', outcome: 'failed', code: 'mutation_reused' },
  ]);
});

it('a retried batch of commands reads their outcomes with two statements per shard', async () => {
  let statements = 0;
  const world = await MemoryWorld.started({
    regions: ['us'],
    shards: 2,
    observe(_region, ports) {
      const eventRows = ports.log.events.eventRows.bind(ports.log.events);
      ports.log.events.eventRows = (query) => ((statements += 1), eventRows(query));
      return ports;
    },
  });
  const commands = Array.from({ length: 200 }, (_, id) => ({
    ...world.incrementCommand('likes', `${id}`, 1),
    mutationId: world.newMutationId('us'),
  }));
  const submitAll = async () => {
    const writes = commands.map((command) =>
      world.region('us').commands.handle(command, { maxWaitMillis: 5_000 }),
    );
    return (await world.run(Promise.all(writes))).map(({ dot, seen, changed }) => ({ dot, seen, changed }));
  };
  const first = await submitAll();
  statements = 0;
  expect(await submitAll()).toEqual(first);
  expect(statements).toBeLessThanOrEqual(4);
});

it('lets a strong write continue in a shard that is behind its session, but no eventual write', async () => {
  const note = { ...strongType('note'), consistency: 'eventual' } as const;
  const types = new Map([note, strongType('payment')].map((type) => [type.name, type]));
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], types, shards: 1 });
  const write = (region: string, type: string, session?: string) => {
    const command = { entity: { type, id: 'a' }, kind: 'delete', operations: [] } as const;
    const { commands } = world.region(region);
    return world.run(commands.handle({ ...command, ...(session && { session }) }, { maxWaitMillis: 10_000 }));
  };
  const errorOf = (sent: Promise<unknown>) =>
    sent.catch((error: unknown) => error) as Promise<OperatingError>;
  world.links.isolate('eu', ['us', 'ap']);
  const { session } = await write('eu', 'note');

  const eventual = await errorOf(write('us', 'note', session));
  expect([eventual.code, eventual.properties]).toEqual(['not_caught_up', {}]);
  const strong = await errorOf(write('us', 'payment', session));
  expect(strong).toMatchObject({
    code: 'not_caught_up',
    properties: { caughtUpSession: expect.any(String) },
  });
  await write('us', 'payment', strong.properties['caughtUpSession'] as string);
});
