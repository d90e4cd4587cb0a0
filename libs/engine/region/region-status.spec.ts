import { expect, it, vi } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryOwnershipStore } from '@atoll/adapters/memory/stores/memory-ownership-store.js';
import type { RegionStatus } from './region-status.js';

const wait = { maxWaitMillis: 5_000 };
const writes = 20;

async function started(regionsWithTwoProcesses: readonly string[] = []): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    regionsWithTwoProcesses,
    hasGuards: true,
  });
  await world.clock.advance(10_000);
  return world;
}

const statusOf = (world: MemoryWorld, process: string): Promise<RegionStatus> =>
  world.run(world.region(process).status.readRegion());

/** To entities of all shards. */
async function writeInUs(world: MemoryWorld): Promise<void> {
  for (let id = 0; id < writes; id += 1)
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', String(id), 1), wait));
}

const unknownCounts = {
  pending: null,
  quarantined: null,
  links: [{ behindHere: null, behindThere: null, publishBacklog: null }],
};

it('is the same from both processes, with the counts and problems of the other one', async () => {
  const world = await started(['us']);
  const problem = { subject: 'Postgres', severity: 'error', problem: 'slow', remedy: 'tune it' } as const;
  world.telemetry.get('us#2')?.report('postgres', [problem]);
  world.links.isolate('us', ['eu']);
  await writeInUs(world);
  for (const process of ['us', 'us#2']) {
    const status = await statusOf(world, process);
    expect(status.owned).toHaveLength(2);
    expect(status).toMatchObject({
      servedShards: 4,
      processes: [{ state: 'running' }, { state: 'running' }],
      pending: 0,
      problems: [problem],
      links: [{ behindThere: writes, publishBacklog: writes }],
    });
  }
});

it('knows no counts while a process is silent, and lists it as lost until another process starts', async () => {
  const world = await started(['us']);
  // The database learns nothing of the end of a process that is killed.
  const release = vi.spyOn(MemoryOwnershipStore.prototype, 'release').mockResolvedValue();
  await world.run(world.guarded('us#2').stop());
  release.mockRestore();
  world.network.at('us:2')?.crash();
  expect(await statusOf(world, 'us')).toMatchObject({
    servedShards: 2,
    processes: [{ state: 'running' }, { state: 'silent' }],
    ...unknownCounts,
  });
  await world.clock.advance(10_000);
  expect(await statusOf(world, 'us')).toMatchObject({
    servedShards: 4,
    processes: [{ state: 'running' }, { id: 'us-2', state: 'lost' }],
    pending: 0,
  });
  await world.start('us', 3);
  await world.clock.advance(10_000);
  expect((await statusOf(world, 'us')).processes).toMatchObject([{ id: 'us-1' }, { id: 'us-3' }]);
});

it('counts events that were received and cannot be stored as missing', async () => {
  const world = await started();
  world.fullDisks.add('eu');
  await writeInUs(world);
  await world.clock.advance(2_000);
  expect((await statusOf(world, 'eu')).links).toMatchObject([{ behindHere: writes }]);
});

it('does not know what a region is missing during a partition', async () => {
  const world = await started();
  world.links.isolate('eu', ['us']);
  await writeInUs(world);
  await world.clock.advance(5_000);
  expect((await statusOf(world, 'eu')).links).toMatchObject([{ behindHere: null }]);
});

it('knows no counts in a region that has stopped, and neither do its gauges', async () => {
  const world = await started();
  await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', '1', 1), wait));
  await world.converged();
  await world.restore('eu', world.emptyDatabase('eu'));
  await world.clock.until(() => world.region('eu').lifecycle.standing.state === 'stopped', 'eu has stopped');
  const stopped = { servedShards: 0, processes: null, isolated: null };
  expect(await statusOf(world, 'eu')).toMatchObject({ ...stopped, ...unknownCounts });
  const gauge = vi.spyOn(world.telemetry.get('eu')!, 'gauge');
  await world.run(world.region('eu').status.readLocal());
  expect(gauge).toHaveBeenCalledWith('missing_events', NaN, { from: 'us' });
  expect(gauge).toHaveBeenCalledWith('pending_events', NaN);
});

it('logs no error or warning if the other region starts a minute later, and none at the stop', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], notStarted: ['eu'], hasGuards: true });
  await world.clock.advance(60_000);
  await world.start('eu');
  await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', '1', 1), wait));
  await world.converged();
  for (const region of ['us', 'eu']) await world.run(world.guarded(region).stop());
  expect([...world.telemetry.values()].flatMap(({ lines }) => lines)).toEqual([]);
});

it('logs a lost contact once, and its return once', async () => {
  const world = await started();
  const log = vi.spyOn(world.telemetry.get('us')!, 'log');
  const logged = () => log.mock.calls.filter(([, message]) => message.startsWith('contact with'));
  for (const round of [1, 2]) {
    world.links.isolate('us', ['eu']);
    await world.clock.advance(60_000);
    expect(logged().slice(2 * round - 2)).toMatchObject([
      ['warn', expect.stringContaining('lost'), { other: 'eu' }],
    ]);
    world.links.heal('us', 'eu');
    world.links.heal('eu', 'us');
    await world.clock.advance(10_000);
    expect(logged().slice(2 * round - 1)).toMatchObject([
      ['info', expect.stringContaining('restored'), { other: 'eu' }],
    ]);
  }
});
