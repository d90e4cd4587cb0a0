import { beforeEach, describe, expect, it, vi } from 'vitest';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import { counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import {
  CommitRejected,
  CommitTimedOut,
  CommitUnknown,
  LogUnavailable,
} from '@atoll/engine/ports/event-log.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { likesIn, removeIn } from '@atoll/test/simulation/harness/world-steps.js';

const wait = { maxWaitMillis: 2_000 };

describe('a command', () => {
  it('is rejected when its mutation id is older than the retention of mutation records', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const old = 'eu.00000000-0001-7000-8000-000000000001';
    const rejected = world.run(
      world
        .region('eu')
        .commands.handle({ ...world.incrementCommand('likes', 'a', 1), mutationId: old }, wait),
    );
    await expect(rejected).rejects.toMatchObject({ code: 'mutation_expired' });
    const read = await world.run(world.region('eu').reader.read({ type: 'likes', id: 'a' }, wait));
    expect(read.value).toBeUndefined();
  });

  it('is rejected when the record of its mutation id is deleted while it is queued', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const { mutationRetentionMillis, mutationLogCleanMillis } = timingDefault;
    const born = world.clock.wallMillis() - mutationRetentionMillis + mutationLogCleanMillis / 2;
    const birth = born.toString(16).padStart(12, '0');
    const mutationId = `eu.${birth.slice(0, 8)}-${birth.slice(8)}-7000-8000-000000000001`;
    // The database responds after the cleaner has run.
    const release = world.pauseReads('eu');
    const submitted = world
      .region('eu')
      .commands.handle(
        { ...world.incrementCommand('likes', 'a', 1), mutationId },
        { maxWaitMillis: 4 * mutationLogCleanMillis },
      );
    const rejected = expect(submitted).rejects.toMatchObject({ code: 'mutation_expired' });
    await world.clock.advance(2 * mutationLogCleanMillis);
    release();
    await world.clock.advance(mutationLogCleanMillis);
    await rejected;
  });

  it('creates one event when two attempts of it are in one batch', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
    const eu = world.region('eu');
    const [first, second] = await world.run(
      Promise.all([eu.commands.handle(command, wait), eu.commands.handle(command, wait)]),
    );
    expect(second.dot).toEqual(first.dot);
    const read = await world.run(eu.reader.read({ type: 'likes', id: 'a' }, wait));
    expect(read.value).toMatchObject({ count: 1 });
  });

  it('INV-2: is neither answered nor published before its batch commits', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 1 });
    await world.clock.advance(1_000);
    world.databases.get('eu')!.commit = () => {
      throw new CommitRejected('the row is rejected');
    };
    const write = world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
    );
    await expect(write).rejects.toThrow();
    await world.clock.advance(1_000);
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(0);
  });

  it.each(['before', 'after'])(
    'is stored once if the outcome of its commit is unknown, and the connection was lost %s the commit',
    async (moment) => {
      const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 1 });
      const database = world.databases.get('eu')!;
      const commit = database.commit.bind(database);
      database.commit = (parts) => {
        database.commit = commit;
        if (moment === 'after') commit(parts);
        throw new CommitUnknown('the connection was lost');
      };
      await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
      expect(world.count('commit_unknown_total')).toBe(1);
      expect(database.shard(0).events.get('eu~1') ?? []).toHaveLength(1);
    },
  );

  it('is not acknowledged, and ends no process, if an earlier state of the database returns during its commit', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 1 });
    const write = (): Promise<unknown> =>
      world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    const database = world.databases.get('eu')!;
    const snapshot = database.copy();
    await write();
    database.commit = () => {
      Object.assign(database.shard(0), snapshot.shard(0));
      throw new CommitUnknown('the connection was lost');
    };
    await expect(write()).rejects.toThrow('it is not known whether the command was stored');
  });

  it('fails alone when the database rejects it', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    // One mutation id for two entities in one batch: only the unique key of the database rejects it.
    const ids = Array.from({ length: 40 }, (_, index) => `e${index}`);
    const [one = '', ...others] = ids.filter((id) => world.shardOf('likes', id) === 0);
    const other = ids.find((id) => world.shardOf('likes', id) === 2) ?? '';
    const mutationId = world.newMutationId('eu');
    const outcomes = await world.run(
      Promise.allSettled([
        eu.commands.handle({ ...world.incrementCommand('likes', one, 1), mutationId }, wait),
        eu.commands.handle({ ...world.incrementCommand('likes', other, 1), mutationId }, wait),
        ...others.map((id) => eu.commands.handle(world.incrementCommand('likes', id, 1), wait)),
      ]),
    );
    const rejected = outcomes.filter((outcome) => outcome.status === 'rejected');
    expect(rejected.map(({ reason }) => (reason as { code: string }).code)).toEqual(['mutation_reused']);
    expect(world.count('batches_split_total')).toBeGreaterThan(0);
  });

  it('is rejected if it has a note, a caller or a trace whose event no region could read', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const long = 'x'.repeat(600);
    for (const part of [{ note: long }, { caller: long }, { trace: long }]) {
      const command = { ...world.incrementCommand('likes', 'a', 1), ...part };
      const rejected = world.run(world.region('eu').commands.handle(command, wait));
      await expect(rejected).rejects.toMatchObject({ code: 'invalid_value' });
    }
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.converged();
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(1);
  });

  it('is rejected when If-Match names another version', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const { seen } = await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.run(
      eu.commands.handle({ ...world.incrementCommand('likes', 'a', 1), ifMatch: [seen] }, wait),
    );
    const stale = world.run(
      eu.commands.handle({ ...world.incrementCommand('likes', 'a', 1), ifMatch: [seen] }, wait),
    );
    await expect(stale).rejects.toMatchObject({ code: 'precondition_failed' });
  });

  it('is rejected with the path of the operation that a policy rejects', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const operations = [
      { field: 'count', op: 'increment', by: 1 },
      { field: 'count', op: 'increment', by: 0.5 },
    ];
    const rejected = world.run(
      world
        .region('eu')
        .commands.handle({ entity: { type: 'likes', id: 'a' }, kind: 'update', operations }, wait),
    );
    await expect(rejected).rejects.toMatchObject({ fields: [{ path: '/operations/1/by' }] });
  });

  it('waits for the events that its session has seen, and fails if they do not arrive', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const { session } = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
    );
    const after = await world.run(
      world.region('us').commands.handle({ ...world.incrementCommand('likes', 'a', 1), session }, wait),
    );
    expect([...after.seen.keys()].sort()).toEqual(['eu~1', 'us~1']);
    world.links.cut('eu', 'us');
    world.links.cut('us', 'eu');
    const ahead = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
    );
    const late = world.run(
      world.region('us').reader.read({ type: 'likes', id: 'a' }, { ...wait, session: ahead.session }),
    );
    await expect(late).rejects.toMatchObject({ code: 'not_caught_up', retryable: true });
  });

  it('is rejected when its session token was modified', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const eu = world.region('eu');
    const { session } = await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    const [body = '', mac = ''] = session.split('.');
    const forged = `${Buffer.from(Buffer.from(body, 'base64url').toString().replace('[1]', '[9]')).toString('base64url')}.${mac}`;
    for (const token of [forged, 'nonsense', '', `${body}.`, `${session}.x`]) {
      await expect(
        world.run(eu.reader.read({ type: 'likes', id: 'a' }, { ...wait, session: token })),
      ).rejects.toMatchObject({ code: 'invalid_session' });
    }
  });
});

it('stores the events of a stream in order when a rejected batch is split and its first half fails', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1 });
  const write = (): Promise<unknown> =>
    world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 5_000 }),
    );
  await write();
  await world.converged();
  const database = world.databases.get('eu')!;
  const release = world.pauseDeliveries('eu');
  for (let more = 0; more < 4; more += 1) await write();
  const commit = database.commit.bind(database);
  const faults = [new CommitRejected('one row is rejected'), new LogUnavailable('the database restarts')];
  let hasBegun = false;
  database.commit = (parts) => {
    hasBegun ||= parts.some(({ events }) => events.length > 1);
    const fault = hasBegun ? faults.shift() : undefined;
    if (fault) throw fault;
    return commit(parts);
  };
  release();
  await world.clock.advance(20_000);
  expect(faults).toEqual([]);
  await write();
  await world.clock.advance(60_000);
  expect(world.storedOf('ap', 'us', 'likes', 'a')).toBe(6);
  expect(world.storedOf('eu', 'us', 'likes', 'a')).toBe(6);
});

describe('a commit that reaches the time limit of the database', () => {
  const ids = Array.from({ length: 12 }, (_, index) => `e${index}`);

  /** Two regions. The database of eu takes too long for a commit of these entities. */
  async function started(isTooSlow: (ids: readonly string[]) => boolean): Promise<MemoryWorld> {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 2 });
    const database = world.databases.get('eu')!;
    const commit = database.commit.bind(database);
    database.commit = (parts) => {
      if (isTooSlow(parts.flatMap(({ entities }) => entities.map(({ entity }) => entity.id))))
        throw new CommitTimedOut('canceling statement due to statement timeout');
      return commit(parts);
    };
    return world;
  }

  const like = (world: MemoryWorld, region: string, id: string): Promise<unknown> =>
    world.region(region).commands.handle(world.incrementCommand('likes', id, 1), wait);

  it('is split until its parts are fast enough, with commands and with received events', async () => {
    const world = await started(({ length }) => length > 2);
    const release = world.pauseDeliveries('eu');
    await world.run(Promise.all(ids.flatMap((id) => [like(world, 'eu', id), like(world, 'us', id)])));
    release();
    await world.converged();
    for (const id of ids) {
      const { value } = await world.run(world.region('eu').reader.read({ type: 'likes', id }, wait));
      expect(value).toMatchObject({ count: 2 });
    }
    expect(world.count('batches_split_total')).toBeGreaterThan(0);
  });

  it('is retried if it has a single command, until the deadline of the command', async () => {
    const world = await started((written) => written.includes('slow'));
    const other = ids.find((id) => world.shardOf('likes', id) !== world.shardOf('likes', 'slow'))!;
    const outcomes = await world.run(Promise.allSettled(['slow', other].map((id) => like(world, 'eu', id))));
    expect(outcomes).toMatchObject([{ reason: { code: 'deadline_exceeded' } }, { status: 'fulfilled' }]);
  });

  it('is retried if it has a single event, whose stream does not stop', async () => {
    let isSlow = true;
    const world = await started(() => isSlow);
    await world.run(like(world, 'us', 'a'));
    await world.clock.until(() => world.count('commits_failed_total') > 3, 'eu has tried several times');
    isSlow = false;
    await world.clock.until(() => world.storedOf('eu', 'us', 'likes', 'a') === 1, 'eu stores the event');
  });
});

describe('a bug in a merge policy', () => {
  /** The method that fails for a count of 7. */
  let broken: 'evolve' | 'encode' | undefined;
  const fails = (): never => {
    throw new TypeError('a bug');
  };
  const plain = counter();
  const policy: typeof plain = {
    ...plain,
    decide: (state, operation, stamp) =>
      operation.by === 13 ? fails() : plain.decide(state, operation, stamp),
  };
  beforeEach(() => {
    broken = undefined;
    const ofKey = policyOf('count:counter');
    const real: AnyPolicy = { ...ofKey };
    const checked = (method: typeof broken, state: unknown): unknown =>
      broken === method && real.value(state) === 7 ? fails() : state;
    const spies = [
      vi
        .spyOn(ofKey, 'evolve')
        .mockImplementation((state, write) => checked('evolve', real.evolve(state, write))),
      vi.spyOn(ofKey, 'encode').mockImplementation((state) => real.encode(checked('encode', state))),
    ];
    return () => spies.forEach((spy) => spy.mockRestore());
  });
  const likes: EntityType = {
    name: 'likes',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: new Map([['count', { policy }]]),
  };
  const started = (): Promise<MemoryWorld> =>
    MemoryWorld.started({ regions: ['eu', 'us'], types: new Map([['likes', likes]]) });

  it.each([
    ['decide', 13],
    ['evolve', 6],
  ])(
    'in %s rejects the command that it concerns, and no other one of the batch',
    async (_method, failing) => {
      const world = await started();
      broken = 'evolve';
      const eu = world.region('eu');
      const commands = [1, failing, 2].map((by) =>
        eu.commands.handle(world.incrementCommand('likes', 'a', by), wait),
      );
      const outcomes = await world.run(Promise.allSettled(commands));
      expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
      expect(outcomes[1]).toMatchObject({ reason: { code: 'internal' } });
      expect((await world.run(eu.reader.read({ type: 'likes', id: 'a' }, wait))).value).toEqual({ count: 3 });
      expect(world.count('unexpected_errors_total')).toBe(1);
    },
  );

  it('in evolve quarantines the event that it concerns, until a release without the bug starts', async () => {
    const world = await MemoryWorld.started({
      regions: ['eu', 'us'],
      shards: 1,
      types: new Map([['likes', likes]]),
    });
    const write = (id: string, by: number): Promise<unknown> =>
      world.run(world.region('us').commands.handle(world.incrementCommand('likes', id, by), wait));
    const inEu = async () => ({
      counts: [await likesIn(world, 'eu', 'a'), await likesIn(world, 'eu', 'b')],
      unapplied: [...world.databases.get('eu')!.shard(0).unapplied.values()].map(({ dot, reason }) => [
        dot.seq,
        reason,
      ]),
      stopped: (await world.region('eu').status.readLocal()).stoppedStreams,
    });
    const restart = () => world.restart('eu').then(() => world.clock.advance(4_000));
    const release = world.pauseDeliveries('eu');
    for (const by of [1, 6, 2]) await write('a', by);
    await write('b', 1);
    broken = 'evolve';
    release();
    await world.clock.advance(1_000);
    const quarantined = {
      counts: [1, 1],
      unapplied: [
        [2, 'merge_failed'],
        [3, 'quarantined'],
      ],
      stopped: [],
    };
    expect(await inEu()).toEqual(quarantined);
    expect(world.count('unexpected_errors_total')).toBe(1);
    await restart();
    expect(await inEu()).toEqual(quarantined);
    broken = undefined;
    await restart();
    expect(await inEu()).toEqual({ counts: [9, 1], unapplied: [], stopped: [] });
  });

  it('in encode ends the stream of the region whose event it concerns, in that shard', async () => {
    const world = await started();
    const write = (region: string, id: string): Promise<unknown> =>
      world.run(world.region(region).commands.handle(world.incrementCommand('likes', id, 7), wait));
    const release = world.pauseDeliveries('eu');
    await write('us', 'a');
    broken = 'encode';
    release();
    await world.clock.until(() => world.count('unexpected_errors_total') > 0, 'eu has received the event');
    broken = undefined;
    const { stoppedStreams } = await world.region('eu').status.readLocal();
    expect(stoppedStreams).toMatchObject([{ shard: world.shardOf('likes', 'a'), reason: 'rejected' }]);
    const other = ['b', 'c', 'd', 'e', 'f'].find(
      (id) => world.shardOf('likes', id) !== world.shardOf('likes', 'a'),
    )!;
    await write('us', other);
    await write('eu', 'a');
    await world.clock.until(() => world.storedOf('eu', 'us', 'likes', other) === 1, 'eu stores other shards');
  });

  it('loses no event if the stream is resumed before its lost region is removed', async () => {
    const world = await started();
    const release = world.pauseDeliveries('eu');
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 7), wait));
    broken = 'encode';
    release();
    await world.clock.advance(1_000);
    broken = undefined;
    world.links.isolate('us', ['eu']);
    await world.clock.advance(5_000);
    expect(await likesIn(world, 'eu')).toBeUndefined();
    // The last step of a repair.
    const { router } = world.region('eu').removalAdmin['parts'];
    const row = { shard: world.shardOf('likes', 'a'), type: 'likes', id: 'a' };
    await world.run(
      router.sendToOwner({ kind: 'rebuild', ...row, baseSnapshotBefore: testHashing.sha256OfText('') }),
    );
    await removeIn(world, ['eu'], 'us');
    expect(await likesIn(world, 'eu')).toBe(7);
  });
});

it('reports the events of each transaction once, however many shards it has', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const eu = world.region('eu');
  const database = world.databases.get('eu')!;
  const commit = database.commit.bind(database);
  const transactions: number[] = [];
  database.commit = (parts) => {
    transactions.push(parts.reduce((events, part) => events + part.events.length, 0));
    return commit(parts);
  };
  const before = world.telemetry.get('eu')!.histograms.get('batch_events') ?? { count: 0, sum: 0 };
  const ids = Array.from({ length: 12 }, (_, index) => `e${index}`);
  await world.run(
    Promise.all(ids.map((id) => eu.commands.handle(world.incrementCommand('likes', id, 1), wait))),
  );
  expect(transactions.length).toBeLessThan(4);
  expect(world.telemetry.get('eu')!.histograms.get('batch_events')).toEqual({
    count: before.count + transactions.length,
    sum: before.sum + 12,
  });
});
