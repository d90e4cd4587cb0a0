import { beforeEach, describe, expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { ownProtocol as current } from '../ports/own-protocol.js';
import type { ProtocolRange } from '../ports/peers.js';

const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 5_000 };
const old = { version: 2, oldest: 1 };

let protocols: Map<string, ProtocolRange>;
let world: MemoryWorld;

async function start(notStarted: readonly string[] = []) {
  protocols = new Map(regions.map((region) => [region, old]));
  world = await MemoryWorld.started({ regions, shards: 2, protocols, hasGuards: true, notStarted });
  await world.clock.advance(5_000);
  for (const region of regions) if (!notStarted.includes(region)) await like(region);
}

async function install(protocol: ProtocolRange, where = regions) {
  for (const region of where) {
    protocols.set(region, protocol);
    await world.restart(region);
  }
  await world.clock.advance(5_000);
}

const like = (region: string) =>
  world.run(world.region(region).commands.handle(world.incrementCommand('likes', '1', 1), wait));
const likesIn = async (region: string) =>
  (await world.run(world.region(region).reader.read({ type: 'likes', id: '1' }, wait))).value?.count;
const finish = (apply = true) =>
  world.run(world.region('us').protocolSwitch.finish({ apply, waitMillis: 20_000 }));
const writingNewForms = () => regions.filter((region) => world.region(region).protocol.mayWrite(3));
const operationsIn = async (region: string) =>
  (await world.run(world.region(region).status.read())).operations;

describe('an upgrade', () => {
  beforeEach(() => start());

  it('writes in the previous version until the switch, and can be rolled back', async () => {
    await install(current);
    await world.clock.advance(60_000);
    expect(writingNewForms()).toEqual([]);
    await install(old);
    await like('eu');
    await world.converged();
    expect(await likesIn('ap')).toBe(4);
  });

  it('shows in the status, with the regions that are left', async () => {
    await install(current, ['us', 'eu']);
    expect(await operationsIn('us')).toMatchObject([
      {
        operation: 'upgrade',
        isHarmful: false,
        pendingIn: ['ap', 'eu', 'us'],
        forward: [{ action: 'upgrade', region: 'ap' }, { action: 'finish-upgrade' }],
        back: [{ action: 'roll-back' }],
      },
    ]);
  });

  it('is finished in all regions by one command', async () => {
    await install(current);
    expect(await finish(false)).toMatchObject({ doneIn: [], pendingIn: ['ap', 'eu', 'us'] });
    await world.clock.advance(10_000);
    expect(writingNewForms()).toEqual([]);
    expect(await finish()).toMatchObject({ doneIn: ['ap', 'eu', 'us'], pendingIn: [] });
    expect(writingNewForms()).toEqual(regions);
    expect(await operationsIn('eu')).toEqual([]);
    expect(await finish()).toMatchObject({ pendingIn: [] });
  });

  it('is not finished while a region runs the previous version', async () => {
    await install(current, ['us', 'eu']);
    await expect(finish()).rejects.toThrow('an earlier version of Atoll still runs in ap');
  });

  it.for(['us', 'eu'])('is not finished while a second process of %s is older', async (region) => {
    await install(current);
    protocols.set(`${region}#2`, old);
    await world.start(region, 2);
    await expect(finish()).rejects.toThrow(`an earlier version of Atoll still runs in ${region}`);
    expect(world.databases.get('us')!.protocol.inUse).toBe(2);
  });

  it('is not finished while a region does not respond', async () => {
    await install(current);
    world.links.isolate('ap', ['us', 'eu']);
    await expect(finish()).rejects.toThrow("region 'ap' does not respond");
    expect(world.databases.get('us')!.protocol.inUse).toBe(2);
  });

  it('is not finished while a region has stopped', async () => {
    await install(current);
    await world.restore('ap', world.emptyDatabase('ap'));
    await world.clock.advance(5_000);
    await expect(finish()).rejects.toThrow("region 'ap' does not serve");
  });

  it('reaches a region that was cut off during the switch, even if an old process runs there by then', async () => {
    await install(current);
    const finished = world.region('us').protocolSwitch.finish({ apply: true, waitMillis: 20_000 });
    await world.clock.until(() => world.databases.get('us')!.protocol.isSwitched, 'us has switched');
    world.links.isolate('ap', ['us', 'eu']);
    expect(await world.run(finished)).toMatchObject({ doneIn: ['eu', 'us'], pendingIn: ['ap'] });
    expect(await finish()).toMatchObject({ pendingIn: ['ap'] });
    expect(await operationsIn('ap')).toMatchObject([{ operation: 'upgrade', pendingIn: ['ap'], back: [] }]);
    // As an old process that was paused during the check.
    protocols.set('ap#2', old);
    await world.start('ap', 2);
    world.links.healAll();
    await world.clock.until(() => world.databases.get('ap')!.protocol.isSwitched, 'ap has switched');
    expect(world.databases.get('ap')!.shards.map(({ owner }) => owner)).not.toContain('ap-2');
    await world.run(world.region('ap#2').stop());
    await world.clock.advance(10_000);
    expect(writingNewForms()).toEqual(regions);
  });

  it('tells a region of the previous version in its heartbeats that the two do not work together', async () => {
    await install(current);
    const before = world.databases.get('ap')!.protocol;
    await finish();
    await world.run(world.region('ap').stop());
    world.databases.get('ap')!.protocol = before;
    await install(old, ['ap']);
    expect(world.region('ap').status.report().links[0]?.incompatibleVersion).toContain(
      'has protocol version 3 and needs at least 3',
    );
  });

  it('names the region that was rolled back after the switch, and no way back', async () => {
    await install(current);
    const before = world.databases.get('ap')!.protocol;
    await finish();
    await world.run(world.region('ap').stop());
    world.databases.get('ap')!.protocol = before;
    await install(old, ['ap']);
    for (const region of regions)
      expect((await operationsIn(region)).find(({ operation }) => operation === 'deploy')).toMatchObject({
        pendingIn: ['ap'],
        forward: [{ action: 'upgrade', region: 'ap' }],
        back: [],
      });
  });

  it('ends the upgrade before it, if the other regions have not finished that', async () => {
    for (const region of ['eu', 'ap'])
      world.databases.get(region)!.protocol = { inUse: 1, isSwitched: false };
    await install(current, ['us']);
    await world.clock.advance(10_000);
    expect(regions.map((region) => world.databases.get(region)!.protocol.inUse)).toEqual([2, 2, 2]);
  });

  it('lets a backup from before the switch join, and switches it', async () => {
    const backup = world.databases.get('eu')!.copy();
    await install(current);
    await finish();
    await like('eu');
    await world.converged();
    await world.restore('eu', backup.restartServer());
    await world.clock.advance(5_000);
    await world.run(world.guarded('eu').join(true));
    await world.clock.advance(15_000);
    expect(await likesIn('eu')).toBe(4);
    expect(writingNewForms()).toEqual(regions);
  });
});

it('keeps the version of a region that has only received events, if an old region is added', async () => {
  protocols = new Map([['ap', old]]);
  world = await MemoryWorld.started({ regions, shards: 2, protocols, hasGuards: true, notStarted: ['ap'] });
  await like('us');
  await world.clock.advance(5_000);
  await world.start('ap');
  await world.clock.advance(15_000);
  expect(writingNewForms()).toEqual(['us', 'eu']);
});

describe('an empty database', () => {
  async function startEmpty() {
    protocols.set('ap', current);
    world.databases.set('ap', world.emptyDatabase('ap'));
    await world.start('ap');
    await world.clock.advance(30_000);
  }

  beforeEach(() => start(['ap']));

  it('takes the version of the regions that respond', async () => {
    await startEmpty();
    await like('ap');
    await world.converged();
    expect([await likesIn('us'), writingNewForms()]).toEqual([3, []]);
  });

  it('takes the version of upgraded regions that have made only the switch before', async () => {
    for (const region of ['us', 'eu']) world.databases.get(region)!.protocol = { inUse: 2, isSwitched: true };
    await install(current, ['us', 'eu']);
    await startEmpty();
    await like('ap');
    expect(writingNewForms()).toEqual([]);
  });

  it('takes the newest version while no region responds, and theirs when they do', async () => {
    world.links.isolate('ap', ['us', 'eu']);
    await startEmpty();
    expect(writingNewForms()).toEqual(['ap']);
    world.links.healAll();
    await world.clock.advance(15_000);
    expect([await likesIn('ap'), writingNewForms()]).toEqual([2, []]);
  });

  it('does not switch the regions that have data, even if it has written in the newest version', async () => {
    await install(current, ['us', 'eu']);
    world.links.isolate('ap', ['us', 'eu']);
    await startEmpty();
    await like('ap');
    world.links.healAll();
    await world.clock.advance(30_000);
    expect(writingNewForms()).toEqual(['ap']);
    expect(await operationsIn('us')).toMatchObject([{ operation: 'upgrade', doneIn: ['ap'], back: [] }]);
    await finish();
    expect(writingNewForms()).toEqual(regions);
  });
});
