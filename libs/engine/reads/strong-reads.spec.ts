import { describe, expect, it } from 'vitest';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { ReadOutcome } from './read-result.js';

const shards = 4;
const regions = ['us', 'eu', 'ap'];
const types: EntityTypes = new Map([
  ['payment', strongType('payment')],
  ['account', { ...strongType('account'), partitionBy: { idBefore: ':' } }],
]);
const entities = Array.from({ length: 24 }, (_, at): EntityRef => ({ type: 'payment', id: `p${at}` }));
/** They share their partition key, so one command can change several of them. */
const accounts = entities.map(({ id }): EntityRef => ({ type: 'account', id: `bank:${id}` }));
const strong = { level: { kind: 'strong' }, maxWaitMillis: 3_000 } as const;

/** All entities are written. The leader of shard n is `leaders[n]`. */
async function withLeaders(
  leaders: readonly string[],
  {
    length = 1,
    written = entities,
    ...options
  }: Partial<MemoryWorldOptions> & { readonly length?: number; readonly written?: readonly EntityRef[] } = {},
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, shards, ...options });
  const writes = written.map((entity) => {
    const value = entity.id.padEnd(length, 'x');
    const operations = [{ field: 'state', op: 'set', value }];
    return world
      .region('us')
      .commands.handle({ entity, kind: 'update', operations }, { maxWaitMillis: 20_000 });
  });
  await world.run(Promise.all(writes));
  for (const [shard, leader] of leaders.entries())
    await world.run(world.region(leader).leaderAdmin.handover(shard, leader, false));
  await world.converged();
  world.requests.length = 0;
  return world;
}

function readAll(world: MemoryWorld, region: string, maxWaitMillis = 3_000): Promise<readonly ReadOutcome[]> {
  return world.run(world.region(region).reader.readMany(entities, { ...strong, maxWaitMillis }));
}

const readsOf = (world: MemoryWorld): readonly string[] =>
  world.requests.filter(({ request }) => request.kind === 'read').map(({ from, to }) => `${from} > ${to}`);
const idsOf = (outcomes: readonly ReadOutcome[]): readonly unknown[] =>
  outcomes.map(({ value }) => String(value?.state).replace(/x+$/, ''));
const ids = entities.map(({ id }) => id);

describe('strong reads of many entities in one request', () => {
  it('need one request to each leader region and one confirmation per shard', async () => {
    const world = await withLeaders(['us', 'eu', 'us', 'eu']);
    const checksBefore = world.count('leadership_checks_total');
    expect(idsOf(await readAll(world, 'ap'))).toEqual(ids);
    expect([...readsOf(world)].sort()).toEqual(['ap > eu', 'ap > us']);
    expect(world.count('leadership_checks_total') - checksBefore).toBe(shards);
  });

  it('share a request also if several processes of a region own the shards', async () => {
    const options = { regionsWithTwoProcesses: ['us', 'ap'] };
    const world = await withLeaders(['us', 'us', 'us', 'us'], options);
    const checksBefore = world.count('leadership_checks_total');
    for (const process of ['ap', 'ap#2']) expect(idsOf(await readAll(world, process))).toEqual(ids);
    // One from each process of the region that owns shards.
    expect(readsOf(world)).toHaveLength(4);
    expect(world.count('leadership_checks_total') - checksBefore).toBe(2 * shards);
  });

  it('are divided into responses of about a megabyte', async () => {
    const world = await withLeaders(['us', 'us', 'us', 'us'], { length: 100_000 });
    expect(idsOf(await readAll(world, 'ap'))).toEqual(ids);
    expect(readsOf(world)).toHaveLength(3);
  });

  it('request again only what had no leader', async () => {
    const world = await withLeaders(['us', 'eu', 'us', 'eu']);
    world.links.isolate('eu', ['us', 'ap']);
    expect(idsOf(await readAll(world, 'ap', 20_000))).toEqual(ids);
    const requestedShards = world.requests.flatMap(({ from, request }) =>
      from === 'ap' && request.kind === 'read' ? request.reads.map(({ shard }) => shard) : [],
    );
    expect(requestedShards.filter((shard) => shard === 0 || shard === 2)).toEqual([0, 2]);
  });
});

describe('a strong read at the leader', () => {
  it('waits until acknowledged writes are applied', async () => {
    const world = await withLeaders(['us', 'us', 'us', 'us']);
    const [entity] = entities as [EntityRef];
    const operations = [{ field: 'state', op: 'set', value: 'new' }];
    // A write is acknowledged when it is decided. The next batch applies it.
    let resume = (): void => undefined;
    const writing = world
      .region('us')
      .commands.handle({ entity, kind: 'update', operations }, { maxWaitMillis: 5_000 })
      .then(() => {
        resume = world.pauseReads('us');
      });
    await world.run(writing);
    const reading = world.region('us').reader.read(entity, strong);
    await world.clock.advance(500);
    resume();
    expect((await world.run(reading)).value).toEqual({ state: 'new' });
  });
});

describe('strong reads of entities with one partition key', () => {
  const allLead = ['us', 'us', 'us', 'us'];
  const read = (world: MemoryWorld): Promise<readonly ReadOutcome[]> =>
    world.run(world.region('ap').reader.readMany(accounts, strong));

  it('need one request, because the leader reads them at one moment', async () => {
    const world = await withLeaders(allLead, { written: accounts });
    expect(idsOf(await read(world))).toEqual(accounts.map(({ id }) => id));
    expect(readsOf(world)).toEqual(['ap > us']);
  });

  it('are retried if they do not fit into one response', async () => {
    const limits = { undecidedBytesMax: 8_000_000 };
    const world = await withLeaders(allLead, { written: accounts, length: 100_000, limits });
    expect(idsOf(await read(world))).toEqual(accounts.map(({ id }) => id));
    expect(readsOf(world)).toHaveLength(6);
  });
});

describe('a strong read that runs out of time', () => {
  const [entity] = entities as [EntityRef];

  it('does not report a missing leader if the leader works', async () => {
    const world = await withLeaders(['us', 'us', 'us', 'us'], { linkMillis: 40 });
    const reading = world.region('ap').reader.read(entity, { ...strong, maxWaitMillis: 60 });
    await expect(world.run(reading)).rejects.toMatchObject({
      code: 'deadline_exceeded',
      message: expect.stringContaining('region us'),
    });
  });

  it('allows more time for the next response, because a large value takes many round trips', async () => {
    const timing = new Map(regions.map((region) => [region, { consensusRequestMillisMax: 100 }]));
    const world = await withLeaders(['us', 'us', 'us', 'us'], { linkMillis: 40, timing });
    expect((await world.run(world.region('ap').reader.read(entity, strong))).value).toEqual({ state: 'p0' });
    expect(readsOf(world)).toHaveLength(2);
  });

  it('does not report a missing majority if the majority works', async () => {
    const world = await withLeaders(['us', 'us', 'us', 'us'], { linkMillis: 40 });
    const reading = world.region('us').reader.read(entity, { ...strong, maxWaitMillis: 60 });
    await expect(world.run(reading)).rejects.toMatchObject({ code: 'deadline_exceeded' });
  });

  it('names the region of a leader that is lost', async () => {
    const world = await withLeaders(['us', 'us', 'us', 'us']);
    world.links.isolate('us', ['eu', 'ap']);
    const reading = world.region('ap').reader.read(entity, { ...strong, maxWaitMillis: 1_000 });
    await expect(world.run(reading)).rejects.toMatchObject({
      code: 'not_leader',
      message: expect.stringContaining('region us'),
    });
  });
});
