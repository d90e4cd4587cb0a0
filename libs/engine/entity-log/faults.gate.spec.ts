import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { shardEntity } from '@atoll/core/consensus/records.js';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { removeEvents } from '@atoll/adapters/memory/memory-database.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import { raiseIncrement } from '@atoll/test/simulation/verification/damage.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import { sleep } from '../ports/clock.js';
import type { Command } from '../ports/commands.js';
import { faultyEntitiesMax } from './faulty-entities.js';

// Each caller of `EntityLog` meets each fault in the database of us. Then an operator removes the fault.

const regions = ['us', 'eu'];
const entity = { type: 'likes', id: 'a' };
const wait = { maxWaitMillis: 5_000 };
/** Marks the event that gets the fault. */
const note = 'victim';
const deletion = { kind: 'delete', operations: [] } as const;
const title = (value: string) => ({ operations: [{ field: 'title', op: 'set', value }] });
const likesWith = (more: Partial<EntityType>) => new Map([['likes', { ...likes.get('likes')!, ...more }]]);

const faults = ['altered', 'missing', 'unreadable'] as const;
type Fault = (typeof faults)[number];
const codeOf = (fault: Fault): string => (fault === 'unreadable' ? 'entity_quarantined' : 'entity_damaged');

async function start(options: Partial<MemoryWorldOptions> = {}) {
  let isRolledBack = false;
  // The bytes and their hash stay intact. The release of us finds a note that is longer than it allows.
  const fromUtf8 = (bytes: Uint8Array) =>
    testHashing.fromUtf8(bytes)?.replace(`"note":"${note}`, isRolledBack ? `$&${'x'.repeat(600)}` : '$&');
  const world = await MemoryWorld.started({
    regions,
    shards: 1,
    observe: (region, ports) =>
      region === 'us' ? { ...ports, hashing: { ...testHashing, fromUtf8 } } : ports,
    ...options,
  });
  const plant = (fault: Fault, of: EntityRef = entity): void => {
    const table = world.databases.get('us')!.shard(0);
    const record = table.histories
      .get(entityKey(of))!
      .find(({ bytes }) => Buffer.from(bytes).includes(note))!;
    const altered = raiseIncrement(Buffer.from(record.bytes).toString()).replace(note, 'altered');
    if (fault === 'altered') Object.assign(record, { bytes: Buffer.from(altered) });
    if (fault === 'missing') removeEvents(table, of, (one) => one === record);
    isRolledBack = fault === 'unreadable';
  };
  const remove = async (fault: Fault): Promise<void> => {
    if (fault !== 'unreadable') return expect(await repair(world)).toBe('repaired');
    isRolledBack = false;
    await restart(world);
  };
  return { world, plant, remove };
}

async function restart(world: MemoryWorld): Promise<void> {
  await world.restart('us');
  await world.clock.advance(4_000);
}

async function repair(world: MemoryWorld, more = {}): Promise<string> {
  const request = { entity, events: [], from: undefined, dryRun: false, ...more };
  return (await world.run(world.region('us').repair(request))).state;
}

async function problemsOf(world: MemoryWorld): Promise<readonly string[]> {
  const { problems } = await world.run(world.region('us').status.read());
  return problems.flatMap(({ subject, problem }) => (subject === 'log' ? problem : []));
}

function toCode(error: unknown): string {
  if (error instanceof OperatingError) return error.code;
  throw error;
}

/** The second like is the victim. */
async function countToFive(world: MemoryWorld, second: Partial<Command> = { note }): Promise<void> {
  for (let count = 1; count <= 5; count += 1) {
    await like(world, 'us', 'a', count === 2 ? second : { caller: 'shop' });
    await world.clock.advance(10);
  }
  await world.converged();
}

async function concurrently(world: MemoryWorld, us: Partial<Command>, eu = us): Promise<void> {
  world.links.isolate('us', ['eu']);
  await like(world, 'us', 'a', us);
  await like(world, 'eu', 'a', eu);
  world.links.healAll();
  await world.clock.advance(5_000);
}

/** The victim is the attempt of us, which does not receive the attempt of eu yet. */
async function retryApart(world: MemoryWorld): Promise<void> {
  await countToFive(world, { caller: 'shop' });
  const mutationId = world.newMutationId('us');
  world.links.cut('eu', 'us');
  await like(world, 'eu', 'a', { mutationId });
  await like(world, 'us', 'a', { mutationId, note });
  // A region that misses the last event of its own stream stops with `database_replaced`.
  await like(world, 'us', 'later');
  await world.clock.advance(1_000);
}

const countsAndPending = async (world: MemoryWorld) => ({
  us: await likesIn(world, 'us'),
  eu: await likesIn(world, 'eu'),
  pending: world.databases.get('us')!.shard(0).unapplied.size,
});

async function conflictIn(world: MemoryWorld, state: 'open' | 'past') {
  return (await world.run(world.region('us').conflicts.page({ state, ...entity, limit: 9 }))).conflicts[0];
}

const historyOf = (world: MemoryWorld, of = entity) =>
  world.run(world.region('us').history.ofEntity(of, { limit: 9 }));

/** Only us compacts its log, so eu can return the event. */
const shortDays = new Map([
  ['us', { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 }],
]);

async function isCompacted(world: MemoryWorld): Promise<boolean> {
  await world.clock.advance(8_000);
  return world.databases.get('us')!.baseSnapshots.has('likes/a');
}

interface Caller {
  readonly options?: Partial<MemoryWorldOptions>;
  /** Writes the victim. Default: `countToFive`. */
  readonly prepare?: (world: MemoryWorld) => Promise<unknown>;
  /** Runs once, with the fault. */
  readonly provoke?: (world: MemoryWorld) => Promise<unknown>;
  /** Runs with the fault, and after it. */
  readonly result: (world: MemoryWorld) => Promise<unknown>;
  /** Default: the error code of the fault. */
  readonly withFault?: (fault: Fault) => unknown;
  readonly afterwards: unknown;
}

const callers: Readonly<Record<string, Caller>> = {
  'a batch that applies a retried command': {
    prepare: retryApart,
    async provoke(world) {
      world.links.healAll();
      await world.clock.advance(5_000);
    },
    result: countsAndPending,
    withFault: () => ({ us: 6, eu: 6, pending: 1 }),
    afterwards: { us: 6, eu: 6, pending: 0 },
  },
  'a checkpoint': {
    options: { limits: { checkpointEvents: 6 } },
    async result(world) {
      for (let count = 0; count < 6; count += 1) await like(world, 'us');
      await world.clock.advance(5_000);
      return world.databases.get('us')!.checkpoints.has('likes/a');
    },
    withFault: () => false,
    afterwards: true,
  },
  'a read before an event': {
    async result(world) {
      const before = { shard: 0, dot: { actor: 'us~1', seq: 5 } };
      return (await world.run(world.region('us').pointInTime.read(entity, { before }, wait))).value?.[
        'count'
      ];
    },
    afterwards: 4,
  },
  'a read at the time of the event': {
    async result(world) {
      const history = await world.run(world.region('eu').history.ofEntity(entity, { limit: 9 }));
      const atMillis = history.find(({ event }) => event.note === note)!.event.time.wallMillis;
      return (await world.run(world.region('us').pointInTime.read(entity, { atMillis }, wait))).value?.[
        'count'
      ];
    },
    afterwards: 2,
  },
  'a search for changed entities': {
    async result(world) {
      const query = {
        type: 'likes',
        period: { sinceMillis: 1, untilMillis: Infinity },
        limit: 9,
        bytesMax: 1e6,
      };
      const { entities } = await world.run(world.region('us').pointInTime.changed(query, wait));
      return entities.map(({ inPeriod }) => (inPeriod instanceof OperatingError ? inPeriod.code : 'changed'));
    },
    withFault: (fault) => [codeOf(fault)],
    afterwards: ['changed'],
  },
  'the history': { result: async (world) => (await historyOf(world)).length, afterwards: 5 },
  'the value that a delete has removed': {
    prepare: (world) => countToFive(world).then(() => concurrently(world, deletion, {})),
    result: async (world) => (await conflictIn(world, 'open'))?.removed?.['count'],
    afterwards: 5,
  },
  'a side of an open conflict': {
    prepare: (world) => concurrently(world, { ...title('us'), note }, title('eu')),
    result: async (world) => (await conflictIn(world, 'open'))?.sides.length,
    afterwards: 2,
  },
  'a side of a past conflict': {
    async prepare(world) {
      await concurrently(world, { ...title('us'), note }, title('eu'));
      await like(world, 'us', 'a', title('both'));
      await world.converged();
    },
    result: async (world) => (await conflictIn(world, 'past'))?.sides.length,
    afterwards: 2,
  },
  compaction: {
    options: { types: likesWith({ historyDays: 7 }), timing: shortDays },
    result: isCompacted,
    withFault: () => false,
    afterwards: true,
  },
  'the deletion of erased events': {
    options: { timing: shortDays },
    provoke: (world) => like(world, 'us', 'a', { kind: 'erase', operations: [] }),
    result: isCompacted,
    withFault: () => false,
    afterwards: true,
  },
  'a verification': {
    async result(world) {
      const { found, skipped } = await verifyIn(world, 'eu', { isDeep: true });
      return { found, skipped };
    },
    withFault: (fault) =>
      fault === 'unreadable'
        ? { found: {}, skipped: [expect.stringContaining('only a later release')] }
        : { found: { 'us a': 'log' }, skipped: [] },
    afterwards: { found: {}, skipped: [] },
  },
  'a repair without the other region': {
    async result(world) {
      world.links.isolate('us', ['eu']);
      const state = await repair(world);
      world.links.healAll();
      await world.clock.advance(5_000);
      return [state, await repair(world, { dryRun: true }), await likesIn(world, 'us')];
    },
    withFault: (fault) => ['rejected', fault === 'unreadable' ? 'rejected' : 'repairable', 5],
    afterwards: ['rejected', 'sound', 5],
  },
};

for (const [name, caller] of Object.entries(callers)) {
  const { options, prepare = countToFive, provoke, result, withFault = codeOf, afterwards } = caller;

  it.each(faults)(`${name} uses no event that is %s, and the status names the entity`, async (fault) => {
    const { world, plant, remove } = await start(options);
    await prepare(world);
    plant(fault);
    await provoke?.(world);
    expect(await result(world).catch(toCode)).toEqual(withFault(fault));
    // The process checks meanwhile whether the fault remains.
    await world.clock.advance(6_000);
    const cause = fault === 'unreadable' ? 'only a later release' : `is ${fault}`;
    expect(await problemsOf(world)).toEqual([expect.stringMatching(`likes/a .*${cause}`)]);
    await like(world, 'us', 'another entity');

    await remove(fault);
    expect(await problemsOf(world)).toEqual([]);
    await world.clock.advance(1_000);
    expect(await result(world)).toEqual(afterwards);
  });
}

it.each(faults)(
  'a batch applies a retried command and a concurrent delete although an old event is %s',
  async (fault) => {
    const { world, plant } = await start();
    await countToFive(world);
    plant(fault);
    await concurrently(world, { mutationId: world.newMutationId('us') });
    expect(await countsAndPending(world)).toEqual({ us: 6, eu: 6, pending: 0 });
    await concurrently(world, {}, deletion);
    expect(await countsAndPending(world)).toEqual({ us: 1, eu: 1, pending: 0 });
  },
);

describe('a pending event', () => {
  it.each(['altered', 'missing'] as const)('that is %s is applied only after a repair', async (fault) => {
    const { world, plant } = await start();
    await retryApart(world);
    plant('altered');
    world.links.healAll();
    await like(world, 'eu', 'a', { note });
    await world.clock.advance(1_000);
    plant(fault);
    await restart(world);
    await repair(world, { entity: undefined, events: ['us~1:0:6'] });
    await world.clock.advance(1_000);
    await like(world, 'us', 'b');
    expect(await likesIn(world, 'us')).toBe(6);
    expect(await problemsOf(world)).toEqual([expect.stringMatching(`likes/a .*eu~1:0:2 is ${fault}`)]);
    expect(await repair(world, { events: ['eu~1:0:2'] })).toBe('repaired');
    await world.converged();
    expect([await likesIn(world, 'us'), await problemsOf(world)]).toEqual([7, []]);
  });
});

it.each(faults)('the status of a write shows no wrong note of an event that is %s', async (fault) => {
  const { world, plant } = await start();
  const mutationId = world.newMutationId('us');
  await like(world, 'us', 'a', { mutationId, note });
  await world.converged();
  plant(fault);
  const shown = await world
    .run(world.region('us').history.writeStatus(mutationId))
    .then((status) => status?.note, toCode);
  expect([shown, await problemsOf(world)]).toEqual([codeOf(fault), [expect.stringContaining('likes/a')]]);
});

it.each(['altered', 'missing', 'malformed', 'overwritten by another'] as const)(
  'a feed ends before an event that is %s, until its repair',
  async (fault) => {
    const { world, plant } = await start();
    await countToFive(world);
    const follow = async (): Promise<readonly string[]> => {
      const received: string[] = [];
      const feed = world
        .region('us')
        .feeds.follow({ after: 'beginning' }, async ({ dot }) => void received.push(dot));
      feed.ended.catch((error: unknown) => received.push(toCode(error)));
      await world.clock.advance(1_000);
      feed.stop();
      return received;
    };
    const [first, victim] = world.databases.get('us')!.shard(0).histories.get('likes/a')!;
    if (fault === 'altered' || fault === 'missing') plant(fault);
    else if (fault === 'malformed') Object.assign(victim!, { bytes: Buffer.from('no event') });
    else Object.assign(victim!, { bytes: first!.bytes, hash: first!.hash });
    expect(await follow()).toEqual(['us~1:0:1', 'internal']);
    expect(await repair(world)).toBe('repaired');
    expect(await follow()).toHaveLength(5);
  },
);

it.each(['before', 'during'])('a repair leaves no wrong checkpoint that was begun %s it', async (when) => {
  let [isSlow, isSaving] = [false, false];
  const { world } = await start({
    limits: { checkpointEvents: 5 },
    observe(region, ports) {
      if (region !== 'us') return ports;
      const { entities, verification } = ports.log;
      const save = entities.saveCheckpoint.bind(entities);
      const replace = verification.replaceEntity.bind(verification);
      entities.saveCheckpoint = async (row) => {
        isSaving = isSlow;
        if (isSlow) await sleep(ports.clock, 2_000);
        return save(row);
      };
      verification.replaceEntity = (row) =>
        sleep(ports.clock, when === 'during' ? 1_800 : 1).then(() => replace(row));
      return ports;
    },
  });
  const { checkpoints } = world.databases.get('us')!;
  await like(world, 'us', 'a', title('right'));
  await countToFive(world);
  await world.clock.until(() => checkpoints.size > 0, 'us has a checkpoint');
  const stored = checkpoints.get('likes/a')!;
  checkpoints.set('likes/a', { ...stored, state: stored.state.replaceAll('right', 'wrong') });
  isSlow = true;
  await countToFive(world);
  if (when === 'before') await world.clock.until(() => isSaving, 'us saves the next checkpoint');
  expect(await repair(world)).toBe('repaired');
  await world.clock.advance(10_000);
  expect(checkpoints.get('likes/a')?.state).toContain('right');
});

it.each(['older', 'missing'])('compaction waits for the repair of a row that is %s', async (how) => {
  const { world } = await start({ types: likesWith({ historyDays: 7 }), timing: shortDays });
  const { entities } = world.databases.get('us')!;
  const mutationId = world.newMutationId('us');
  world.links.isolate('us', ['eu']);
  for (const region of regions) await like(world, region, 'a', { mutationId });
  const older = entities.get('likes/a')!;
  world.links.healAll();
  await world.converged();
  if (how === 'older') entities.set('likes/a', older);
  else entities.delete('likes/a');
  const wasCompacted = await isCompacted(world);
  expect([wasCompacted, await repair(world), await isCompacted(world)]).toEqual([false, 'repaired', true]);
  expect(await likesIn(world, 'us')).toBe(1);
});

describe('a term start', () => {
  async function withFault(fault: 'altered' | 'missing') {
    const { world } = await start({ types: likesWith({ consistency: 'strong' }) });
    await countToFive(world);
    const table = world.databases.get('us')!.shard(0);
    const record = table.histories.get(entityKey(shardEntity(0)))![0]!;
    const altered = Buffer.from(record.bytes).toString().replace('"previousSeq":0', '"previousSeq":7');
    if (fault === 'altered') Object.assign(record, { bytes: Buffer.from(altered) });
    else removeEvents(table, shardEntity(0), (one) => one === record);
    return { world, named: { entity: shardEntity(0), events: [`${record.actor}:0:${record.seq}`] } };
  }

  it('that is altered is named by the search for forks, and prevents a takeover until its repair', async () => {
    const { world, named } = await withFault('altered');
    await world.run(world.region('us').forks.check(new Map()));
    expect(await problemsOf(world)).toEqual([expect.stringMatching('atoll.shard/0 .*is altered')]);
    await restart(world);
    expect(await problemsOf(world)).toContainEqual(expect.stringContaining('No process can own shard 0'));
    expect(await repair(world, named)).toBe('repaired');
    await like(world, 'eu');
    await world.clock.advance(1_000);
    expect([await likesIn(world, 'us'), await problemsOf(world)]).toEqual([6, []]);
  });

  it('that is missing changes no value at a takeover, and a verification names it', async () => {
    const { world } = await withFault('missing');
    await restart(world);
    expect(await likesIn(world, 'us')).toBe(5);
    expect((await verifyIn(world, 'eu', { isDeep: true })).found).toEqual({ 'us 0': 'log' });
  });
});

it('a policy that throws during a replay counts as no damage, and does not stop the process', async () => {
  const { world } = await start({ types: likesWith({ historyDays: 7 }), timing: shortDays });
  await countToFive(world);
  const evolve = vi.spyOn(policyOf('count:counter'), 'evolve').mockImplementation(() => {
    throw new TypeError('a bug');
  });
  onTestFinished(() => evolve.mockRestore());
  const failure = expect.stringContaining('The replay of likes/a has failed: a bug') as string;
  expect(await verifyIn(world, 'us', { isDeep: true })).toEqual({
    found: {},
    skipped: [failure, failure],
    entities: 1,
  });
  expect(await isCompacted(world)).toBe(false);
  const { problems } = await world.run(world.region('us').status.read());
  expect(problems).toMatchObject([{ subject: 'retention', problem: failure }]);
});

describe('the status', () => {
  it('names a bounded number of entities', async () => {
    const { world, plant } = await start();
    const entities = Array.from({ length: faultyEntitiesMax + 1 }, (_, at) => ({
      type: 'likes',
      id: `${at}`,
    }));
    for (const { id } of entities) await like(world, 'us', id, { note });
    await world.converged();
    for (const one of entities) {
      plant('altered', one);
      expect(await historyOf(world, one).catch(toCode)).toBe('entity_damaged');
    }
    expect(await problemsOf(world)).toHaveLength(faultyEntitiesMax);
  });

  it('stops naming an entity whose event another process has restored', async () => {
    const { world, plant } = await start();
    await countToFive(world);
    const record = world.databases.get('us')!.shard(0).histories.get('likes/a')![1]!;
    const { bytes } = record;
    plant('altered');
    expect(await historyOf(world).catch(toCode)).toBe('entity_damaged');
    Object.assign(record, { bytes });
    await world.clock.advance(6_000);
    expect(await problemsOf(world)).toEqual([]);
  });
});
