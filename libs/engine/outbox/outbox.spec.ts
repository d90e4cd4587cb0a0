import { describe, expect, it } from 'vitest';
import { boundedCounter, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryRegionDatabase } from '@atoll/adapters/memory/memory-region-database.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { expectCloudEvent } from '@atoll/test/api/events/expect-cloud-event.js';
import type { Command } from '../ports/commands.js';
import { LogUnavailable } from '../ports/event-log.js';
import { TransportUnavailable } from '../ports/transport.js';

const regions = ['us', 'eu', 'ap'];
const entity = { type: 'likes', id: 'a' };
const liked = { caller: 'shop', user: 'ada', domainEvent: { name: 'Liked', data: 'Ada' } };
const erasure = { kind: 'erase', operations: [] } as const;
const title = (value: string): Partial<Command> => ({ operations: [{ field: 'title', op: 'set', value }] });

function published(more: Partial<EntityType> = {}, extra?: AnyPolicy): EntityTypes {
  const policies = Object.entries({ count: counter(), title: lastWriterWins(), ...(extra && { extra }) });
  const type: EntityType = {
    ...likes.get('likes')!,
    fields: new Map(policies.map(([name, policy]) => [name, { policy }])),
    events: new Map([['Liked', { description: {}, check: (value) => ({ kind: 'valid', value }) }]]),
    publish: { fields: policies.map(([name]) => name), valueBytesMax: 100 },
    ...more,
  };
  return new Map([[type.name, type]]);
}

let world: MemoryWorld;

async function start(options: Partial<MemoryWorldOptions> = {}): Promise<void> {
  world = await MemoryWorld.started({ regions, shards: 1, types: published(), ...options });
  await world.clock.advance(1_000);
}

const kafkaOf = (region: string) => world.clusters.cluster(region);

/** The topic of a region, when its outbox is empty. */
async function topicIn(region: string) {
  const { shards } = world.databases.get(region)!;
  await world.clock.until(() => shards.every(({ outbox }) => outbox.length === 0), 'the outbox is empty');
  const records = kafkaOf(region).published.get('likes') ?? [];
  records.forEach(expectCloudEvent);
  return records.map(({ id, type, subject, data }) => ({ id, type, subject, ...data }));
}

const typesIn = async (region: string) => (await topicIn(region)).map(({ type }) => type);

/** The ids that a consumer in a region passes to the receiver of its side effects. */
const effectsIn = async (region: string, of = region) =>
  (await topicIn(region)).filter(({ type, origin }) => type === 'Liked' && origin === of).map(({ id }) => id);

async function likeAtOnce(ids: readonly string[]): Promise<void> {
  const commands = ids.map((id) => world.incrementCommand('likes', id, 1));
  await world.run(
    Promise.all(commands.map((one) => world.region('us').commands.handle(one, { maxWaitMillis: 1_000 }))),
  );
}

/** In us, the second attempt changes the title back. */
async function retryAroundAnotherWrite(): Promise<void> {
  const retried = { ...liked, ...title('retried'), mutationId: world.newMutationId('us') };
  world.links.isolate('us', ['eu', 'ap']);
  await like(world, 'us', 'a', retried);
  await world.clock.advance(10);
  await like(world, 'eu', 'a', title('between'));
  world.links.heal('eu', 'us');
  await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') === 1, 'us has the other write');
  expect(world.storedOf('eu', 'us', 'likes', 'a')).toBe(0);
  await like(world, 'eu', 'a', retried);
  world.links.healAll();
  await world.converged();
}

async function heal(): Promise<void> {
  world.links.healAll();
  await world.converged();
}

async function publishAll(region: string): Promise<readonly string[]> {
  const page = await world.run(world.region(region).publish({ type: 'likes', dryRun: false }));
  return page.damaged;
}

describe('a field that the type does not list', () => {
  const listing = (...fields: string[]) => ({
    types: published({ publish: { fields, valueBytesMax: 100 } }),
  });

  it('is in no write and no snapshot, and does not count for the size of the value', async () => {
    await start(listing('count'));
    await like(world, 'us', 'a', liked);
    await like(world, 'us', 'a', title('secret'));
    await like(world, 'us', 'a', title('secret'.repeat(100)));
    await publishAll('us');
    expect(
      (await topicIn('us')).map(({ cause, changedFields, value }) => [cause, changedFields, value]),
    ).toEqual([
      ['write', ['count'], { count: 1 }],
      ['write', [], { count: 1 }],
      ['write', [], { count: 1 }],
      ['snapshot', ['count'], { count: 1 }],
    ]);
  });

  it('causes no correction', async () => {
    await start(listing('count'));
    await retryAroundAnotherWrite();
    expect((await topicIn('us')).map(({ cause }) => cause)).toEqual(['write', 'write']);
  });

  it('leaves the value {} with an empty list, and null after a delete', async () => {
    await start({ types: published({ publish: { fields: [], valueBytesMax: 0 } }) });
    await like(world, 'us', 'a', title('secret'));
    await like(world, 'us', 'a', { kind: 'delete', operations: [] });
    expect((await topicIn('us')).map(({ changedFields, value }) => [changedFields, value])).toEqual([
      [[], {}],
      [[], null],
    ]);
  });
});

describe('a public topic', () => {
  it('has each write of each region, with the same id everywhere', async () => {
    await start();
    await like(world, 'us', 'a', { ...liked, metadata: { correlationId: '7' } });
    await world.converged();
    await like(world, 'eu', 'a', title('Plan'));
    await world.converged();
    await like(world, 'us', 'a', { kind: 'delete', operations: [] });
    await world.converged();
    const records = await topicIn('ap');
    expect(records).toMatchObject([
      {
        type: 'Liked',
        origin: 'us',
        caller: 'shop',
        user: 'ada',
        eventData: 'Ada',
        metadata: { correlationId: '7' },
        value: { count: 1, title: null },
      },
      { type: 'updated', origin: 'eu', changedFields: ['title'], seen: { 'us~1': 1, 'eu~1': 1 } },
      { type: 'deleted', value: null, actor: 'ap~1', sequence: 3 },
    ]);
    expect((await topicIn('us')).map(({ id }) => id)).toEqual(records.map(({ id }) => id));
  });

  it('gives two callers with the same key different ids', async () => {
    await start();
    for (const caller of ['shop', 'search'])
      await like(world, 'us', 'a', { ...liked, caller, mutationId: 'key' });
    expect(new Set(await effectsIn('us')).size).toBe(2);
  });

  it('names a retried command once per region, under one id, and corrects the value', async () => {
    await start();
    await retryAroundAnotherWrite();
    const records = await topicIn('us');
    expect(records).toMatchObject([
      { type: 'Liked' },
      { type: 'updated', value: { title: 'between' } },
      {
        type: 'updated',
        cause: 'correction',
        origin: null,
        changedFields: ['title'],
        value: { title: 'retried' },
      },
    ]);
    expect(new Set(records.map(({ id }) => id)).size).toBe(3);
    expect([await effectsIn('us'), await effectsIn('eu'), await effectsIn('ap')]).toEqual([
      [records[0]!.id],
      [records[0]!.id],
      [],
    ]);
    expect(await typesIn('eu')).toEqual(['updated', 'Liked']);
  });

  it('has no discarded strong write, and the retry that the next leader decides', async () => {
    await start({ types: published({ consistency: 'strong' }) });
    await world.clock.advance(5_000);
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    world.links.isolate('us', ['eu', 'ap']);
    const retried = { ...liked, mutationId: world.newMutationId('us') };
    await expect(like(world, 'us', 'a', retried)).rejects.toThrow();
    await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', true));
    await heal();
    expect(world.databases.get('us')!.shard(0).discarded.size).toBe(1);
    expect(await topicIn('us')).toEqual([]);
    await like(world, 'ap', 'a', { ...retried, metadata: { attempt: '2' } });
    await world.converged();
    expect(await topicIn('us')).toMatchObject([{ type: 'Liked', origin: 'eu', metadata: { attempt: '2' } }]);
  });

  it('has a quarantined write only when it is applied', async () => {
    const releases = new Map([['eu', published({ onDelete: 'delete-wins' })]]);
    await start({ releases });
    await like(world, 'us', 'a', liked);
    await world.clock.advance(1_000);
    expect(await typesIn('eu')).toEqual([]);
    releases.clear();
    await world.restart('eu');
    await world.converged();
    expect(await effectsIn('eu', 'us')).toHaveLength(1);
  });

  it('has no bookkeeping', async () => {
    await start({ types: published({}, boundedCounter({ min: 0 })) });
    const units = (op: string, by: number) => ({ operations: [{ field: 'extra', op, by }] });
    await like(world, 'us', 'a', units('increment', 60));
    await world.clock.advance(3_000);
    await like(world, 'eu', 'a', units('spend', 55));
    await heal();
    expect(await typesIn('eu')).toEqual(['updated', 'updated']);
    expect((await topicIn('us')).at(-1)).toMatchObject({ value: { extra: { value: 5 } } });
  });

  it('corrects a bounded counter when a reservation expires', async () => {
    await start({ types: published({}, boundedCounter({ min: 0 })) });
    await like(world, 'us', 'a', { operations: [{ field: 'extra', op: 'increment', by: 60 }] });
    await like(world, 'us', 'a', { operations: [{ field: 'extra', op: 'reserve', by: 1, forMillis: 500 }] });
    await world.clock.advance(10_000);
    expect(
      (await topicIn('us')).map(({ cause, value }) => [cause, (value as { extra: unknown }).extra]),
    ).toEqual([
      ['write', { value: 60 }],
      ['write', { value: 59, reserved: 1 }],
      ['correction', { value: 60 }],
    ]);
  });

  it('has the expiry of an entity', async () => {
    const days = { retentionCheckMillis: 50, watermarkMillis: 70, historyDayMillis: 50 };
    await start({
      regions: ['us'],
      types: published({ historyDays: 7, expires: true }),
      timing: new Map([['us', days]]),
    });
    await like(world, 'us');
    await world.clock.advance(5_000);
    expect(await typesIn('us')).toEqual(['updated', 'expired']);
  });

  it('has the value after a repair, with the same version and a higher sequence number', async () => {
    await start();
    await like(world, 'us', 'a', title('right'));
    await world.converged();
    const { entities } = world.databases.get('eu')!;
    const row = entities.get('likes/a')!;
    entities.set('likes/a', { ...row, state: row.state.replace('right', 'wrong') });
    await world.restart('eu');
    await world.clock.advance(1_000);
    await publishAll('eu');
    await world.run(world.region('eu').repair({ entity, events: [], from: undefined, dryRun: false }));
    expect((await topicIn('eu')).slice(1)).toMatchObject([
      { sequence: 2, seen: { 'us~1': 1 }, value: { title: 'wrong' } },
      { sequence: 3, seen: { 'us~1': 1 }, value: { title: 'right' }, cause: 'correction' },
    ]);
  });

  it('omits a value with more bytes than the limit', async () => {
    await start();
    for (const text of ['a'.repeat(60), 'ä'.repeat(60), 'a'.repeat(200)])
      await like(world, 'us', 'a', title(text));
    const shown = (await topicIn('us')).map((record) => ['value' in record, record.valueOmitted]);
    expect(shown).toEqual([
      [true, undefined],
      [false, true],
      [false, true],
    ]);
  });

  it('does not repeat values without a bound when one commit applies many writes in several shards', async () => {
    await start({
      regions: ['us'],
      shards: 16,
      types: published({ publish: { fields: ['count', 'title'], valueBytesMax: 250_000 } }),
    });
    const ids = [...'abcdef'];
    for (const id of ids) await like(world, 'us', id, title('a'.repeat(200_000)));
    await likeAtOnce(ids.flatMap((id) => Array<string>(25).fill(id)));
    const records = await topicIn('us');
    expect(records).toHaveLength(156);
    expect(records.filter(({ value }) => value).length).toBeLessThan(100);
    for (const id of ids)
      expect(records.findLast(({ subject }) => subject === id)).toMatchObject({ value: { count: 25 } });
  }, 30_000);

  it('gets the present states from the owners of all shards, except damaged ones', async () => {
    await start({ shards: 4, regionsWithTwoProcesses: ['us'] });
    await world.clock.advance(5_000);
    const ids = [...'abcdefgh'];
    for (const id of ids) await like(world, 'us', id);
    await like(world, 'us', 'a', { kind: 'delete', operations: [] });
    const damaged = {
      entity: { type: 'likes', id: 'x' },
      shard: world.shardOf('likes', 'x'),
      state: '{',
      value: null,
    };
    world.databases.get('us')!.entities.set('likes/x', damaged);
    expect(await publishAll('us')).toEqual(['x']);
    const snapshots = (await topicIn('us')).filter(({ cause }) => cause === 'snapshot');
    expect(snapshots.map(({ subject, value }) => [subject, value]).sort()).toEqual(
      ids.map((id) => [id, id === 'a' ? null : { count: 1, title: null }]),
    );
  });
});

describe('an erasure', () => {
  it('deletes the waiting records, and keeps concurrent writes out of the topic', async () => {
    await start();
    kafkaOf('us').crash();
    world.links.isolate('us', ['eu', 'ap']);
    for (const region of ['us', 'eu']) await like(world, region, 'a', liked);
    await like(world, 'us', 'a', erasure);
    await heal();
    kafkaOf('us').restart();
    expect(await topicIn('us')).toMatchObject([{ type: 'erased', value: null }]);
  });

  it('leaves the name to a retry that has seen it', async () => {
    await start();
    const retried = { ...liked, isRestoring: true, mutationId: world.newMutationId('us') };
    kafkaOf('us').crash();
    world.links.isolate('us', ['eu', 'ap']);
    await like(world, 'us', 'a', retried);
    await like(world, 'eu', 'a', erasure);
    await like(world, 'eu', 'a', retried);
    await heal();
    kafkaOf('us').restart();
    expect(await typesIn('us')).toEqual(['erased', 'Liked']);
  });

  it('reaches a restored outbox before that is sent', async () => {
    await start();
    kafkaOf('us').crash();
    for (const id of ['a', 'b']) await like(world, 'us', id, liked);
    await world.converged();
    const backup = snapshotOf(world, 'us');
    world.links.isolate('us', ['eu', 'ap']);
    await like(world, 'eu', 'a', erasure);
    await returnTo(world, backup);
    kafkaOf('us').restart();
    await world.clock.advance(3_000);
    await heal();
    expect(await topicIn('us')).toMatchObject([{ subject: 'b', actor: 'us~2' }, { type: 'erased' }]);
  });
});

describe('the outbox', () => {
  it('keeps the records while Kafka is down, also for a release that publishes nothing', async () => {
    const releases = new Map<string, EntityTypes>();
    await start({ releases });
    const status = () => world.run(world.region('us').status.read());
    kafkaOf('us').crash();
    for (const id of 'abc') await like(world, 'us', id);
    releases.set('us', likes);
    await world.restart('us');
    await like(world, 'us', 'd');
    await world.clock.advance(12_000);
    expect(await status()).toMatchObject({ outbox: { records: 3 }, problems: [{ subject: 'outbox' }] });
    kafkaOf('us').restart();
    expect((await topicIn('us')).map(({ subject }) => subject)).toEqual([...'abc']);
    expect(await status()).toMatchObject({ outbox: { records: 0, ageMillis: 0 }, problems: [] });
  });

  it('sends other types while one topic rejects its records', async () => {
    await start({
      types: new Map([...published({ name: 'denied' }), ...published()]),
      observe(_region, ports) {
        const write = ports.transport.writePublicRecords.bind(ports.transport);
        ports.transport.writePublicRecords = (type, ...request) =>
          type === 'denied'
            ? Promise.reject(new TransportUnavailable('no permission'))
            : write(type, ...request);
        return ports;
      },
    });
    await like(world, 'us', 'a', { entity: { type: 'denied', id: 'a' } });
    await like(world, 'us');
    await world.clock.advance(500);
    expect([...kafkaOf('us').published.keys()]).toEqual(['likes']);
  });

  it.each(['rejects', 'hangs'] as const)(
    'sends each record of the other shards once while a partition %s',
    async (fault) => {
      await start({ regions: ['us'], shards: 4 });
      const ids = [...'abcdefghijkl'];
      const healthy = ids.filter((id) => world.shardOf('likes', id) !== world.shardOf('likes', 'a'));
      const subjects = () =>
        (kafkaOf('us').published.get('likes') ?? []).map(({ subject }) => subject).sort();
      kafkaOf('us').failedPartitions.set(world.shardOf('likes', 'a'), fault);
      await likeAtOnce(ids);
      await world.clock.advance(40_000);
      expect(subjects()).toEqual(healthy);
      for (let round = 2; round <= 6; round += 1) {
        await likeAtOnce(ids);
        await world.clock.advance(200);
        expect(subjects()).toHaveLength(round * healthy.length);
      }
      expect(await world.run(world.region('us').status.read())).toMatchObject({
        outbox: { records: 6 * (ids.length - healthy.length) },
        problems: [{ subject: 'outbox' }],
      });
      kafkaOf('us').failedPartitions.clear();
      expect(await topicIn('us')).toHaveLength(6 * ids.length);
      await world.clock.advance(100);
      expect(await world.run(world.region('us').status.read())).toMatchObject({ problems: [] });
    },
  );

  it('sends no record again while Postgres rejects its deletion', async () => {
    let isLocked = true;
    await start({
      regions: ['us'],
      observe(_region, ports) {
        const remove = ports.log.outbox.remove.bind(ports.log.outbox);
        ports.log.outbox.remove = (...request) =>
          isLocked ? Promise.reject(new LogUnavailable('lock timeout')) : remove(...request);
        return ports;
      },
    });
    await like(world, 'us', 'a');
    await world.clock.advance(20_000);
    expect(kafkaOf('us').published.get('likes')).toHaveLength(1);
    expect(await world.run(world.region('us').status.read())).toMatchObject({
      problems: [{ subject: 'outbox', problem: expect.stringContaining('lock timeout') }],
    });
    await like(world, 'us', 'b');
    isLocked = false;
    expect((await topicIn('us')).map(({ subject }) => subject)).toEqual(['a', 'b']);
  });

  it('gives a busy shard more than its share of a request', async () => {
    let requests = 0;
    await start({
      regions: ['us'],
      shards: 16,
      observe(_region, ports) {
        const write = ports.transport.writePublicRecords.bind(ports.transport);
        ports.transport.writePublicRecords = (...request) =>
          write(...request).then(() => void (requests += 1));
        return ports;
      },
    });
    kafkaOf('us').crash();
    await likeAtOnce(Array.from({ length: 600 }, (_none, index) => (index < 50 ? `${index}` : 'busy')));
    await world.clock.advance(500);
    kafkaOf('us').restart();
    expect(await topicIn('us')).toHaveLength(600);
    expect(requests).toBe(2);
  }, 30_000);

  it('uses no sequence number twice after a restore that keeps the actor', async () => {
    await start();
    const backup = snapshotOf(world, 'us').restartServer();
    await like(world, 'eu');
    await world.converged();
    await publishAll('us');
    await topicIn('us');
    await new MemoryRegionDatabase(backup, () => 'unused').confirm(String(backup.serverStart), true, 0);
    await world.restore('us', backup);
    await world.converged();
    const [, before, after] = await topicIn('us');
    expect(after!.sequence).toBeGreaterThan(before!.sequence);
  });

  it('is lost with its database, and another region has the events of that origin', async () => {
    await start();
    await like(world, 'us', 'a', liked);
    const [sent] = await effectsIn('us');
    kafkaOf('us').crash();
    await like(world, 'us', 'b', liked);
    await world.converged();
    await world.takeOut('us');
    expect(kafkaOf('us').published.get('likes')).toHaveLength(1);
    expect(await effectsIn('eu')).toEqual([]);
    expect(await effectsIn('eu', 'us')).toEqual([sent, expect.not.stringContaining(sent!)]);
  });
});
