import { expect, it } from 'vitest';
import type { BootstrapProgress } from '@atoll/core/lifecycle/bootstrap-progress.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { compactAppliedEvents } from '@atoll/test/contracts/compact-applied-events.js';
import { emptyCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import { decodeRequest, encodeResponse } from '../../protocol/messages.js';

const regions = ['us', 'eu', 'ap'];
const ids = [...'abcdefgh'];

/**
 * Each entity has the count 3. The events of its first two likes are compacted. `backup`: eu after the first.
 */
async function afterCompaction(options: Partial<MemoryWorldOptions> = {}) {
  const limits = { bootstrapPageBytesMax: 2_000 };
  const world = await MemoryWorld.started({ regions, shards: 2, hasGuards: true, limits, ...options });
  const likeAll = async (region: string): Promise<void> => {
    for (const id of ids) await like(world, region, id);
    await world.converged();
  };
  await likeAll('eu');
  const backup = snapshotOf(world, 'eu');
  await likeAll('us');
  // Until they are stable.
  await world.clock.advance(3_000);
  for (const database of world.databases.values())
    await compactAppliedEvents(new MemoryEventLog(database), 'likes');
  // Kafka keeps events for less long than the regions do.
  emptyCluster(world.clusters.cluster('eu'));
  await likeAll('ap');
  return { world, backup };
}

const reaches = (world: MemoryWorld, name: string, state: string): Promise<void> =>
  world.clock.until(() => world.region(name).lifecycle.standing.state === state, `${name} is ${state}`);

const progressOf = (world: MemoryWorld): BootstrapProgress | undefined =>
  world.databases.get('eu')?.bootstrapping?.progress;

async function loseDatabase(world: MemoryWorld, region = 'eu'): Promise<void> {
  await world.restore(region, world.emptyDatabase(region));
  await reaches(world, region, 'stopped');
  const report = await world.run(world.guarded(region).join(true));
  expect(report).toMatchObject({ state: 'joining', isApplied: true });
  expect(report.reason).toContain('bootstraps its database');
}

function untilTables(world: MemoryWorld): Promise<void> {
  return world.clock.until(() => {
    const stage = progressOf(world)?.stage;
    return stage?.name === 'tables' && stage.after !== undefined;
  }, 'eu has some pages of tables');
}

async function expectComplete(world: MemoryWorld, region = 'eu'): Promise<void> {
  await reaches(world, region, 'serving');
  await like(world, region, 'a');
  await world.converged();
  const counts = [];
  for (const id of ids) counts.push(await likesIn(world, region, id));
  expect(counts).toEqual([4, 3, 3, 3, 3, 3, 3, 3]);
  expect(await likesIn(world, 'us', 'a')).toBe(4);
}

const sent = (world: MemoryWorld, kind: string) =>
  world.requests.filter(({ request }) => request.kind === kind);

it('bootstraps only after the command, shows its progress, and can pass on the events of its source', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  expect(sent(world, 'bootstrap-events')).toEqual([]);
  await untilTables(world);
  expect(world.region('eu').lifecycle.standing).toEqual({
    state: 'joining',
    step: 'bootstrap',
    waitsFor: ['ap'],
  });
  expect(world.region('eu').lifecycle.rejection?.message).toMatch(
    /is bootstrapping its database from ap.*It has 8 events/,
  );
  expect(await world.run(world.guarded('eu').join(true))).toMatchObject({
    state: 'joining',
    isApplied: false,
  });
  await expectComplete(world);
  const range = { shard: world.shardOf('likes', 'a'), actor: 'ap~1', from: 1, limit: 100, bytesMax: 1e6 };
  expect((await world.run(world.region('eu').handlers.fetch({ ...range, caller: 'us' }))).events).not.toEqual(
    [],
  );
});

it('bootstraps at the first start of a new region, without a command', async () => {
  const { world } = await afterCompaction({ regions: [...regions, 'sa'], notStarted: ['sa'] });
  world.databases.set('sa', world.emptyDatabase('sa'));
  await world.start('sa');
  await expectComplete(world, 'sa');
});

it('does not end its own stream if it copies an unfinished removal of its region', async () => {
  const { world } = await afterCompaction();
  await world.run(world.guarded('eu').stop());
  // Neither region can complete the removal without the other.
  world.links.isolate('us', ['ap']);
  await world.clock.advance(4_000);
  for (const region of ['us', 'ap'])
    await world.run(world.region(region).removalAdmin.remove('eu', { apply: true, waitMillis: 1_000 }));
  await loseDatabase(world);
  await reaches(world, 'eu', 'serving');
  const { identity, shards } = world.databases.get('eu')!;
  expect(shards.map(({ actors }) => actors.lastSeqs.get(identity.actor))).toEqual([undefined, undefined]);
  world.links.healAll();
  await expectComplete(world);
});

it('keeps its events and takes another snapshot when the source restarts', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  await untilTables(world);
  await world.restart('ap');
  await expectComplete(world);
  expect(sent(world, 'open-snapshot')).toHaveLength(2);
});

it('continues with the same snapshot when it restarts itself', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  await untilTables(world);
  await world.restart('eu');
  await expectComplete(world);
  expect(sent(world, 'open-snapshot')).toHaveLength(1);
});

it('lets a second process watch, and requests each page of tables once', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  await untilTables(world);
  await world.start('eu', 2);
  await expectComplete(world);
  await reaches(world, 'eu#2', 'serving');
  const pages = sent(world, 'bootstrap-tables').map(({ request }) => JSON.stringify(request));
  expect(new Set(pages).size).toBe(pages.length);
});

it('begins again with another source when the first one loses its database too', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  await untilTables(world);
  await loseDatabase(world, 'ap');
  await reaches(world, 'ap', 'serving');
  await expectComplete(world);
});

it('rejects a backup that is missing compacted events, says what to do, and leaves it as it is', async () => {
  const { world, backup } = await afterCompaction();
  await world.restore('eu', backup.restartServer());
  await reaches(world, 'eu', 'stopped');
  await expect(world.run(world.guarded('eu').join(true))).rejects.toThrow(
    /too old.*Start the region with an empty database/,
  );
  expect(backup.identity.actor).toBe('eu~1');
});

it('stops a database that has begun to join before it learned of the compaction', async () => {
  const { world, backup } = await afterCompaction();
  await world.restore('eu', backup.withActor('eu~2', ['eu~1']));
  await reaches(world, 'eu', 'stopped');
  expect(world.region('eu').lifecycle.rejection?.message).toContain('too old');
});

it('gives up a page that its source never ends', async () => {
  const { world } = await afterCompaction();
  const { handlers } = world.region('ap');
  const { request } = handlers;
  const endless = { kind: 'copied-tables', rows: '', count: 0, next: undefined, isPartial: true } as const;
  handlers.request = async (region, payload) =>
    decodeRequest(payload, testHashing).kind === 'bootstrap-tables'
      ? encodeResponse(endless, testHashing)
      : request(region, payload);
  await loseDatabase(world);
  await world.clock.until(() => sent(world, 'bootstrap-tables').length > 2, 'eu has asked again');
  expect(world.region('eu').lifecycle.rejection?.message).toContain('a page that never ends');
});

it('gives up a removed source, although a region with an empty database does not know the removal', async () => {
  const { world } = await afterCompaction({ regions: [...regions, 'sa'] });
  await loseDatabase(world);
  await untilTables(world);
  await world.run(world.guarded('ap').stop());
  for (const peers of world.network.of('ap')) peers.crash();
  await world.restore('sa', world.emptyDatabase('sa'));
  await world.clock.advance(4_000);
  await world.run(world.region('us').removalAdmin.remove('ap', { apply: true, waitMillis: 15_000 }));
  await world.clock.until(() => progressOf(world)?.source === 'us~1', 'eu copies the database of us');
});

it('offers the removal of its source only after the steps have failed for a minute', async () => {
  const { world } = await afterCompaction();
  await loseDatabase(world);
  await untilTables(world);
  world.changedResponses.set('ap', () => encodeResponse({ kind: 'snapshot-closed' }, testHashing));
  const message = (): string => world.region('eu').lifecycle.rejection?.message ?? '';
  await world.clock.until(() => message().includes('The last step failed'), 'a step has failed');
  expect(message()).not.toContain('region remove');
  await world.clock.advance(62_000);
  expect(message()).toContain('atoll region remove ap');
});
