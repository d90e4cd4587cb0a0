import { describe, expect, it } from 'vitest';
import { boundedCounter, counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { like, likesIn, removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { OperatorStep, UnfinishedOperation } from '../ports/unfinished-operation.js';
import { decodeRequest, encodeLocalMessage } from '../protocol/messages.js';

const regions = ['ap', 'eu', 'us'];
const wait = { maxWaitMillis: 10_000 };
/** Longer than the silence after which a region counts as stopped. */
const silenceMillis = 4_000;
const withSeats = new Map([
  ...likes,
  ['seats', strongType('seats', { fields: { count: { policy: counter() } } })],
]);

async function started(options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, shards: 2, hasGuards: true, ...options });
  await world.clock.advance(1_000);
  return world;
}

async function operationsIn(world: MemoryWorld, region: string): Promise<readonly UnfinishedOperation[]> {
  return (await world.run(world.region(region).status.read())).operations;
}

async function stop(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.guarded(region).stop());
  for (const peers of world.network.of(region)) peers.crash();
  await world.clock.advance(silenceMillis);
}

const remove = (world: MemoryWorld, region: string, from: string): Promise<unknown> =>
  world.run(world.region(from).removalAdmin.remove(region, { apply: true, waitMillis: wait.maxWaitMillis }));

/** What is left of a request to remove eu whose process ends after the first shard. */
async function removeInOneShard(world: MemoryWorld, from: string): Promise<void> {
  const request = { kind: 'remove', shard: 0, region: 'eu', actors: ['eu~1'] } as const;
  const payload = encodeLocalMessage({ kind: 'request', request }, testHashing);
  while (!world.databases.get(from)!.shard(0).actors.removed.has('eu')) {
    await world.run(world.region(from).handlers.forward(payload));
    await world.clock.advance(500);
  }
}

/** Does the steps as an operator would, who sends requests to us if they concern no particular region. */
async function follow(world: MemoryWorld, steps: readonly OperatorStep[]): Promise<void> {
  for (const step of steps) {
    const us = world.region('us');
    if (step.action === 'move') await world.run(us.typeAdmin.move({ ...step, dryRun: false }, wait));
    else if (step.action === 'change-voters')
      await world.run(us.membershipAdmin.change(step.change, { dryRun: false, ...wait }));
    else if (step.action === 'start') await world.start(step.region);
    else if (step.action === 'stop') await stop(world, step.region);
    else if (step.action === 'take-out') await world.takeOut(step.region);
    else if (step.action === 'join') await world.run(world.guarded(step.region).join(true));
    else if (step.action === 'revoke')
      await world.run(world.region(step.successor).escrowAdmin.revoke(step.region, true));
    else if (step.action === 'remove')
      for (const from of regions.filter((one) => one !== step.region)) await remove(world, step.region, from);
    else throw new Error('the test deploys by itself');
  }
  await world.clock.advance(10_000);
}

/** Whether a new write of a region becomes stable: a session token names only events that are not. */
async function becomesStable(world: MemoryWorld, region: string): Promise<boolean> {
  await like(world, region, 'probe');
  await world.clock.advance(3_000);
  const { session } = await world.run(world.region(region).reader.read({ type: 'likes', id: 'probe' }, wait));
  const body = Buffer.from(session.split('.')[0]!, 'base64url').toString();
  return (JSON.parse(body) as { actors: string[] }).actors.length === 0;
}

/** Entities in both shards. */
const ids = ['a', 'b', 'c', 'd', 'e', 'f'];

async function expectLikes(world: MemoryWorld, where: readonly string[], count: number): Promise<void> {
  for (const region of where) for (const id of ids) expect(await likesIn(world, region, id)).toBe(count);
}

describe.each([
  { reach: 'only one region', begin: (world: MemoryWorld) => remove(world, 'eu', 'us'), doneInUs: ['us'] },
  {
    reach: 'only one shard of one region',
    begin: (world: MemoryWorld) => removeInOneShard(world, 'us'),
    doneInUs: [],
  },
])('a removal that has reached $reach', ({ begin, doneInUs }) => {
  /**
   * eu writes once before the removal, and once after its return, with a confirmation. Then it reaches us,
   * and stops.
   */
  async function returned(beforeStop?: (world: MemoryWorld) => Promise<void>): Promise<MemoryWorld> {
    const world = await started();
    expect(new Set(ids.map((id) => world.shardOf('likes', id))).size).toBe(2);
    for (const id of ids) await like(world, 'eu', id);
    await stop(world, 'eu');
    await begin(world);
    world.links.isolate('eu', ['us']);
    await world.start('eu');
    await world.clock.advance(2_000);
    for (const id of ids) {
      const command = world.incrementCommand('likes', id, 1);
      await world.run(world.region('eu').commands.handle(command, { ...wait, acks: 'majority' }));
    }
    await beforeStop?.(world);
    world.links.healAll();
    await world.clock.until(() => world.region('eu').lifecycle.isStopped, 'eu has stopped');
    return world;
  }

  it('shows in the status of every region, with the way forward and the way back', async () => {
    const world = await returned();
    expect(await becomesStable(world, 'us')).toBe(false);
    for (const region of regions)
      expect(await operationsIn(world, region)).toMatchObject([
        {
          operation: 'remove-region',
          subject: 'eu',
          doneIn: region === 'us' ? doneInUs : ['us'],
          pendingIn: expect.arrayContaining(['ap']) as unknown,
          isHarmful: true,
          forward: [
            { action: 'stop', region: 'eu' },
            { action: 'remove', region: 'eu' },
          ],
          back: [{ action: 'join', region: 'eu' }],
        },
      ]);
  });

  it('can be finished after the region has returned, and keeps the confirmed writes', async () => {
    const world = await returned();
    const [{ forward }] = (await operationsIn(world, 'us')) as [UnfinishedOperation];
    await follow(world, forward);
    await expectLikes(world, ['us', 'ap'], 2);
    for (const region of ['us', 'ap']) {
      expect(await becomesStable(world, region)).toBe(true);
      expect(await operationsIn(world, region)).toMatchObject([
        { operation: 'close-region', isHarmful: false },
      ]);
    }
  });

  it('can be taken back, and keeps all writes', async () => {
    const world = await returned(async (running) => {
      running.links.isolate('eu', ['ap']);
      for (const id of ids) await like(running, 'eu', id);
    });
    const [{ back }] = (await operationsIn(world, 'ap')) as [UnfinishedOperation];
    expect(await world.run(world.guarded('eu').join(false))).toMatchObject({ state: 'stopped' });
    await follow(world, back);
    await expectLikes(world, regions, 3);
    for (const region of regions) {
      expect(await becomesStable(world, region)).toBe(true);
      expect(await operationsIn(world, region)).toEqual([]);
    }
  });
});

describe('a removal', () => {
  it('is taken back in all processes of a region that is still stopped', async () => {
    const world = await started();
    await stop(world, 'eu');
    await remove(world, 'eu', 'us');
    const [{ back }] = (await operationsIn(world, 'us')) as [UnfinishedOperation];
    expect(back.map(({ action }) => action)).toEqual(['start', 'join']);
    await world.start('eu', 2);
    await follow(world, back);
    expect(await becomesStable(world, 'us')).toBe(true);
    for (const name of [...regions, 'eu#2']) expect(await operationsIn(world, name)).toEqual([]);
  });

  it('does not show in a process without shards while the region joins with a new database', async () => {
    const world = await started({ shards: 1, regionsWithTwoProcesses: ['ap'] });
    await like(world, 'eu');
    await stop(world, 'eu');
    await removeIn(world, ['ap', 'us'], 'eu');
    await follow(world, [{ action: 'start', region: 'eu' }]);
    await world.run(world.guarded('eu').join(true));
    await world.clock.advance(1_000);
    expect(world.databases.get('ap')!.shard(0).actors.removed.has('eu')).toBe(true);
    for (const name of ['ap', 'ap#2'])
      expect(
        (await operationsIn(world, name)).filter(({ operation }) => operation !== 'join-region'),
      ).toEqual([]);
  });

  it('shows also if the settings do not name the region any more', async () => {
    const world = await started();
    await like(world, 'eu');
    await world.converged();
    await world.takeOut('eu');
    await world.clock.advance(silenceMillis);
    await remove(world, 'eu', 'us');
    const operations = await operationsIn(world, 'us');
    expect(operations).toMatchObject([
      { operation: 'remove-region', pendingIn: ['ap'], isHarmful: false, back: [] },
    ]);
    await follow(world, operations[0]!.forward);
    expect(await operationsIn(world, 'us')).toEqual([]);
  });

  it('has no way back when it is complete in one shard', async () => {
    const world = await started();
    await like(world, 'eu');
    await stop(world, 'eu');
    for (const from of ['us', 'ap']) await removeInOneShard(world, from);
    await world.clock.advance(2_000);
    const operations = await operationsIn(world, 'us');
    expect(operations).toMatchObject([{ operation: 'remove-region', pendingShards: [1], back: [] }]);
    await follow(world, operations[0]!.forward.slice(1));
    expect(await becomesStable(world, 'us')).toBe(true);
  });

  it('is not taken back while a region is silent', async () => {
    const world = await started();
    await stop(world, 'eu');
    await remove(world, 'eu', 'us');
    await world.start('eu');
    await stop(world, 'ap');
    await expect(world.run(world.guarded('eu').join(true))).rejects.toThrow("'ap' does not respond");
    expect(world.region('eu').lifecycle.isStopped).toBe(true);
    expect((await operationsIn(world, 'us'))[0]?.back).toEqual([
      { action: 'start', region: 'ap' },
      { action: 'join', region: 'eu' },
    ]);
  });

  it('of a region that has returned is not completed by the removal of the last other one', async () => {
    const world = await started();
    await stop(world, 'eu');
    await remove(world, 'eu', 'us');
    world.links.isolate('eu', ['us']);
    await world.start('eu');
    await stop(world, 'ap');
    await like(world, 'eu');
    world.links.healAll();
    await remove(world, 'ap', 'us');
    await world.clock.advance(10_000);
    const removal = (await operationsIn(world, 'us')).find(({ subject }) => subject === 'eu');
    expect(removal?.back).toEqual([{ action: 'join', region: 'eu' }]);
    await follow(world, removal!.back);
    expect(await likesIn(world, 'us')).toBe(1);
    expect(await becomesStable(world, 'us')).toBe(true);
  });

  it('that is complete in one region takes nothing from the returned region in another', async () => {
    const world = await started();
    await like(world, 'eu');
    await world.converged();
    // The others learn of the second write by heartbeats, and cannot fetch it.
    for (const other of ['us', 'ap']) {
      world.loseRecordsTo(other, true);
      world.links.cut(other, 'eu');
    }
    await like(world, 'eu');
    await world.clock.advance(1_000);
    await stop(world, 'eu');
    // ap cannot complete the removal.
    world.changedResponses.set('us', (request, response) =>
      decodeRequest(request, testHashing).kind === 'removal' ? new Uint8Array() : response,
    );
    await follow(world, [{ action: 'remove', region: 'eu' }]);
    expect(await operationsIn(world, 'us')).toMatchObject([{ operation: 'close-region' }]);
    world.links.healAll();
    await follow(world, [{ action: 'start', region: 'eu' }]);
    world.changedResponses.clear();
    await world.clock.advance(5_000);
    for (const region of ['us', 'ap']) expect(await likesIn(world, region)).toBe(1);
    expect(await becomesStable(world, 'ap')).toBe(true);
  });

  it('does not skip a region that only this region has removed', async () => {
    const world = await started({ regions: [...regions, 'sa'] });
    await like(world, 'sa');
    await stop(world, 'eu');
    await remove(world, 'eu', 'us');
    world.links.isolate('eu', ['us']);
    await world.start('eu');
    // Only eu gets the second write of sa, and passes it on when sa is removed.
    world.links.isolate('sa', ['us', 'ap']);
    world.links.isolate('eu', ['us', 'ap']);
    await like(world, 'sa');
    await world.clock.advance(1_000);
    await stop(world, 'sa');
    for (const from of ['us', 'ap', 'eu']) await remove(world, 'sa', from);
    await world.clock.advance(5_000);
    const removal = await world.run(
      world.region('us').removalAdmin.remove('sa', { apply: false, waitMillis: wait.maxWaitMillis }),
    );
    expect(removal.state).toBe('removing');
    world.links.reconnect('eu', ['us', 'ap']);
    await follow(world, [{ action: 'join', region: 'eu' }]);
    for (const region of regions) expect(await likesIn(world, region)).toBe(2);
  });
});

describe('a database that has missed the return of a region that it had removed', () => {
  /** ap removes eu and is removed itself. eu joins again. Then ap starts with its old database, and stops. */
  async function outdated(): Promise<MemoryWorld> {
    const world = await started();
    for (const region of regions) await like(world, region);
    await world.converged();
    await stop(world, 'eu');
    await removeIn(world, ['ap', 'us'], 'eu');
    await stop(world, 'ap');
    await removeIn(world, ['us'], 'ap');
    await follow(world, [{ action: 'start', region: 'eu' }]);
    await follow(world, [{ action: 'join', region: 'eu' }]);
    await like(world, 'eu');
    await follow(world, [{ action: 'start', region: 'ap' }]);
    return world;
  }

  async function expectNothingToDoForEu(world: MemoryWorld): Promise<void> {
    for (const region of regions)
      expect.soft((await operationsIn(world, region)).filter(({ subject }) => subject === 'eu')).toEqual([]);
    expect.soft(await world.run(world.guarded('eu').join(false))).toMatchObject({ state: 'joined' });
  }

  it('does not make that region look removed while it is stopped', async () => {
    await expectNothingToDoForEu(await outdated());
  });

  it('does not make that region look removed while it joins, and then forgets the removal', async () => {
    const world = await outdated();
    // ap learns nothing from the other regions.
    for (const region of ['eu', 'us'])
      world.changedResponses.set(region, (request, response) =>
        decodeRequest(request, testHashing).kind === 'join' ? new Uint8Array() : response,
      );
    await follow(world, [{ action: 'join', region: 'ap' }]);
    await expectNothingToDoForEu(world);
    world.changedResponses.clear();
    await world.clock.advance(10_000);
    for (const region of regions) {
      expect(await operationsIn(world, region)).toEqual([]);
      expect(await likesIn(world, region)).toBe(4);
      expect(await becomesStable(world, region)).toBe(true);
    }
  });

  it('asks for the start of that region if the join waits for it', async () => {
    const world = await outdated();
    await world.run(world.guarded('ap').join(true));
    await stop(world, 'eu');
    await world.clock.advance(10_000);
    for (const region of ['ap', 'us'])
      expect(await operationsIn(world, region)).toMatchObject([
        { operation: 'join-region', subject: 'ap', forward: [{ action: 'start', region: 'eu' }] },
      ]);
  });
});

it('a removed region shows until its units are revoked and the settings do not name it', async () => {
  const stock: EntityType = {
    ...likes.get('likes')!,
    name: 'stock',
    fields: new Map([['count', { policy: boundedCounter({ min: 0 }) }]]),
  };
  const world = await started({
    types: new Map([...withSeats, ['stock', stock]]),
    limits: { escrowSharesMax: 0 },
  });
  await world.run(world.region('eu').commands.handle(world.incrementCommand('stock', '1', 5), wait));
  await world.converged();
  await follow(world, [
    { action: 'stop', region: 'eu' },
    { action: 'remove', region: 'eu' },
  ]);
  const operations = await operationsIn(world, 'us');
  expect(operations).toMatchObject([
    { operation: 'close-region', forward: [{ action: 'change-voters' }, { action: 'take-out' }] },
    { operation: 'revoke-escrow', subject: 'eu', back: [] },
  ]);
  await follow(world, operations[0]!.forward);
  expect(await operationsIn(world, 'ap')).toMatchObject([{ operation: 'revoke-escrow' }]);
  await follow(world, operations[1]!.forward);
  for (const region of ['us', 'ap']) expect(await operationsIn(world, region)).toEqual([]);
});

it('a join names the region that it waits for, in the region that joins and in the others', async () => {
  const world = await started();
  await like(world, 'eu');
  await world.converged();
  await world.restore('eu', world.emptyDatabase('eu'));
  await world.clock.until(
    () => world.guarded('eu').process.lifecycle.rejection?.code === 'database_replaced',
    'eu stops',
  );
  expect(await operationsIn(world, 'eu')).toEqual([]);
  await world.run(world.guarded('eu').join(true));
  await stop(world, 'ap');
  const join = { operation: 'join-region', subject: 'eu', doneIn: ['us'], back: [] };
  const forward = [{ action: 'start', region: 'ap' }] as const;
  expect(await operationsIn(world, 'eu')).toEqual([
    { ...join, pendingIn: ['ap', 'eu'], pendingShards: [0, 1], isHarmful: true, forward },
  ]);
  expect(await operationsIn(world, 'us')).toMatchObject([{ ...join, forward }]);
  await follow(world, forward);
  for (const region of regions) expect(await operationsIn(world, region)).toEqual([]);
});

it('a change of the voters shows until every shard has a leader of the new ones', async () => {
  const world = await started({ types: withSeats, shards: 8 });
  await world.clock.advance(5_000);
  const change = { kind: 'remove', region: 'eu', isStopped: false } as const;
  await world.run(world.region('us').membershipAdmin.change(change, { dryRun: false, ...wait }));
  world.links.isolate('us', ['ap', 'eu']);
  await world.clock.advance(silenceMillis);
  expect(await operationsIn(world, 'us')).toMatchObject([
    {
      operation: 'change-voters',
      subject: 'eu',
      forward: [{ region: 'ap' }, { region: 'eu' }],
      back: [{}, {}, { action: 'change-voters', change: { kind: 'add', region: 'eu', isWitness: false } }],
    },
  ]);
  world.links.healAll();
  await world.clock.advance(15_000);
  for (const region of regions) expect(await operationsIn(world, region)).toEqual([]);
});

describe.each([
  { way: 'forward', strong: 'strong', eventual: 'eventual' },
  { way: 'back', strong: 'eventual', eventual: 'strong' },
] as const)('a move of a type, on its way $way,', ({ way, ...ends }) => {
  async function expectEnd(world: MemoryWorld, type: string, mode: string): Promise<void> {
    await follow(world, (await operationsIn(world, 'us'))[0]![way]);
    const modes = await world.run(world.region('us').typeAdmin.show());
    expect(modes.find((one) => one.type === type)?.shards).toMatchObject([{ mode }, { mode }]);
    expect(await operationsIn(world, 'ap')).toEqual([]);
  }

  it('ends after it has waited for a region', async () => {
    const world = await started({ types: withSeats });
    await stop(world, 'eu');
    await follow(world, [{ action: 'move', type: 'likes', to: 'strong', isAbort: false }]);
    expect(await operationsIn(world, 'ap')).toMatchObject([
      { operation: 'move-type', subject: 'likes', doneIn: ['ap', 'us'], pendingIn: ['eu'], isHarmful: true },
    ]);
    await expectEnd(world, 'likes', ends.strong);
  });

  it('ends after it has reached only one shard', async () => {
    const world = await started({ types: withSeats });
    await world.clock.advance(5_000);
    const move = { kind: 'move', shard: 0, type: 'seats', to: 'eventual', phase: 0 } as const;
    const request = { ...move, isAbort: false, mayForward: true };
    await world.run(
      world.region('us').handlers.forward(encodeLocalMessage({ kind: 'request', request }, testHashing)),
    );
    await world.clock.advance(2_000);
    expect(await operationsIn(world, 'eu')).toMatchObject([{ operation: 'move-type', pendingShards: [1] }]);
    await expectEnd(world, 'seats', ends.eventual);
  });
});

it('a deploy shows the region with the lower version while the releases do not work together', async () => {
  const protocols = new Map([['us', { version: 101, oldest: 100 }]]);
  const world = await started({ protocols });
  await world.clock.advance(2_000);
  const differences = (await operationsIn(world, 'ap')).map(({ subject, pendingIn }) => [
    subject,
    ...pendingIn,
  ]);
  expect(differences).toEqual([['the protocol version', 'ap']]);
});

it('does not wait for a removed region in a further removal because an empty database does not know the first one', async () => {
  const world = await started({ regions: [...regions, 'sa'] });
  await stop(world, 'sa');
  await removeIn(world, regions, 'sa');
  await stop(world, 'eu');
  await remove(world, 'eu', 'us');
  await world.restore('ap', world.emptyDatabase('ap'));
  const removal = (await operationsIn(world, 'us')).find(({ subject }) => subject === 'eu');
  expect(removal).toMatchObject({ operation: 'remove-region', pendingIn: ['ap'] });
});
