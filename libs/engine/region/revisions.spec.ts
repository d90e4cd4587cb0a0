import { beforeEach, describe, expect, it } from 'vitest';
import {
  addWinsSet,
  boundedCounter,
  counter,
  custom,
  lastWriterWins,
  multiValue,
  removeWinsSet,
} from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { unwrittenValue } from '@atoll/core/entity/entity-state.js';
import { withDescriptions } from '@atoll/core/entity/known-types.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import type { Command } from '../ports/commands.js';
import { CommitRejected } from '../ports/event-log.js';

const regions = ['us', 'eu', 'ap'];
const note = { type: 'note', id: '1' };
const wait = { maxWaitMillis: 5_000 };
const addRed = { field: 'tags', op: 'add', element: 'red' };
const increment = { field: 'tags', op: 'increment', by: 1 };

function release(tags?: AnyPolicy): EntityTypes {
  const fields = new Map([['title', { policy: lastWriterWins() as AnyPolicy }]]);
  if (tags) fields.set('tags', { policy: tags });
  const type = { name: 'note', schemaVersion: 1, onDelete: 'update-wins', consistency: 'eventual' } as const;
  return new Map([['note', { ...type, fields }]]);
}

let releases: Map<string, EntityTypes>;
let world: MemoryWorld;

beforeEach(async () => {
  releases = new Map(regions.map((region) => [region, release()]));
  world = await MemoryWorld.started({ regions, shards: 1, releases });
});

async function deploy(region: string, tags: AnyPolicy): Promise<void> {
  releases.set(region, release(tags));
  await world.restart(region);
  await world.clock.advance(3_000);
}

function write(region: string, ...operations: Command['operations']): Promise<unknown> {
  return world.run(world.region(region).commands.handle({ entity: note, kind: 'update', operations }, wait));
}

const conflictsIn = async (region: string, state: 'open' | 'past' = 'open') =>
  (await world.run(world.region(region).conflicts.page({ state, limit: 9 }))).conflicts;

/** What each region reads, and what its database has for SQL views. */
async function expectTags(tags: unknown): Promise<void> {
  await world.clock.advance(3_000);
  for (const region of world.databases.keys()) {
    expect(
      await world.run(world.region(region).log.shards.unapplied({ limit: 9, isQuarantined: true })),
      region,
    ).toEqual([]);
    const { value } = await world.run(world.region(region).reader.read(note, wait));
    expect(value?.tags, region).toEqual(tags);
    const database = world.databases.get(region)!;
    const { fields } = withDescriptions(new Map(), [...database.types.values()]).get('note')!;
    const unwritten = Object.fromEntries([...fields].map(([name, field]) => [name, unwrittenValue(field)]));
    const stored = database.entities.get('note/1')!.value;
    expect(stored && { ...unwritten, ...JSON.parse(stored) }, region).toEqual(value ?? null);
  }
}

/** us and ap have applied a write to the set, which eu declares as a counter. */
async function dispute(): Promise<void> {
  world.links.isolate('eu', regions);
  await deploy('us', addWinsSet());
  await deploy('eu', counter());
  await write('us', addRed);
  world.links.healAll();
  await world.clock.advance(5_000);
}

describe('after a revision of a field, without a further write', () => {
  it('a state is computed again whose first commit the database has rejected', async () => {
    await dispute();
    const database = world.databases.get('ap')!;
    const commit = database.commit.bind(database);
    database.commit = () => {
      throw new CommitRejected('a trigger fails');
    };
    await deploy('eu', addWinsSet());
    await world.clock.advance(3_000);
    database.commit = commit;
    await world.clock.advance(10_000);
    await expectTags(['red']);
  });

  it('all regions store the value that the policy gives', async () => {
    await dispute();
    await deploy('eu', addWinsSet());
    await expectTags(['red']);
  });

  it('an entity exists again whose only change the policy before could not read', async () => {
    await dispute();
    await deploy('us', counter());
    await expectTags(undefined);
    await deploy('ap', addWinsSet());
    for (const region of ['us', 'eu']) await deploy(region, addWinsSet());
    await expectTags(['red']);
  });

  it('a reservation of a bounded counter expires', async () => {
    world.links.isolate('eu', regions);
    await deploy('us', boundedCounter({ min: 0 }));
    await deploy('eu', counter());
    const reserve = { field: 'tags', op: 'reserve', by: 5, forMillis: 20_000 };
    await write('us', { field: 'tags', op: 'increment', by: 5 }, reserve);
    world.links.healAll();
    await world.clock.advance(5_000);
    await deploy('eu', boundedCounter({ min: 0 }));
    const tags = async (): Promise<unknown> =>
      (await world.run(world.region('us').reader.read(note, wait))).value?.tags;
    expect(await tags()).toEqual({ value: 0, escrowHere: 0, reserved: 5 });
    await world.clock.advance(reserve.forMillis);
    await world.clock.advance(1_000);
    // eu has requested its share of the returned units.
    expect(await tags()).toEqual({ value: 5, escrowHere: 4 });
  });

  it('all regions name the new policy in a conflict', async () => {
    world.links.isolate('eu', regions);
    await deploy('eu', multiValue());
    for (const region of ['us', 'ap']) await deploy(region, lastWriterWins());
    await Promise.all(
      ['us', 'ap'].map((region) => write(region, { field: 'tags', op: 'set', value: region })),
    );
    world.links.healAll();
    await world.clock.advance(5_000);
    for (const region of ['us', 'ap']) await deploy(region, multiValue());
    await world.converged();
    for (const region of regions) {
      const conflicts = await conflictsIn(region);
      expect(
        conflicts.map(({ policy }) => policy),
        region,
      ).toEqual([multiValue().name]);
      expect(await world.run(world.region(region).conflicts.summary(9))).toMatchObject([
        { field: 'tags', decision: 'user' },
      ]);
    }
  });

  it('a past conflict stays, with changes that the new policy cannot read', async () => {
    world.links.isolate('eu', regions);
    await deploy('eu', counter());
    for (const region of ['us', 'ap']) await deploy(region, lastWriterWins());
    for (const round of [1, 2]) {
      await Promise.all(
        ['us', 'ap'].map((region) =>
          write(region, { field: 'tags', op: 'set', value: `${region} ${round}` }),
        ),
      );
      await world.clock.advance(1_000);
    }
    const sides = (await conflictsIn('us', 'past')).map((conflict) => conflict.sides);
    expect(sides.flat().flatMap(({ changes }) => changes)).toHaveLength(4);
    world.links.healAll();
    await world.clock.advance(5_000);
    for (const region of ['us', 'ap']) await deploy(region, counter());
    await world.converged();
    for (const region of regions) {
      expect(await world.run(world.region(region).conflicts.summary(9))).toEqual([]);
      expect((await conflictsIn(region, 'past')).map((conflict) => conflict.sides)).toEqual(sides);
    }
  });

  it.each([
    ['a delete has no conflict with a change that the policy cannot read', counter()],
    [
      'an entity is computed again although a delete has removed the field from its state',
      boundedCounter({ min: 0 }),
    ],
  ])('%s', async (_name, rival) => {
    await write('us', { field: 'title', op: 'set', value: 'first' });
    await world.converged();
    world.links.isolate('eu', regions);
    await deploy('us', addWinsSet());
    await deploy('eu', rival);
    await write('eu', increment);
    await world.run(
      world.region('us').commands.handle({ entity: note, kind: 'delete', operations: [] }, wait),
    );
    world.links.healAll();
    await world.clock.advance(5_000);
    expect(await conflictsIn('eu')).toHaveLength(1);
    await deploy('eu', addWinsSet());
    await expectTags(undefined);
    for (const region of regions) expect(await conflictsIn(region), region).toEqual([]);
  });

  it('a write that had not read a value of a multi-value register has no conflict under another policy', async () => {
    world.links.isolate('eu', regions);
    await deploy('eu', multiValue());
    await deploy('us', lastWriterWins());
    await write('eu', { field: 'title', op: 'set', value: 'read' });
    const { seen: observed } = await world.run(world.region('eu').reader.read(note, wait));
    await write('eu', { field: 'tags', op: 'set', value: 'not read' });
    const operations = [{ field: 'tags', op: 'set', value: 'last' }];
    await world.run(
      world.region('eu').commands.handle({ entity: note, kind: 'update', operations, observed }, wait),
    );
    expect(await conflictsIn('eu')).toHaveLength(1);
    world.links.healAll();
    await world.clock.advance(5_000);
    await deploy('eu', lastWriterWins());
    await expectTags('last');
    for (const region of regions) expect(await conflictsIn(region), region).toEqual([]);
  });
});

it('a region that learns a field together with its revision stores the same state of a deleted entity', async () => {
  await write('us', { field: 'title', op: 'set', value: 'first' });
  await world.run(world.region('us').commands.handle({ entity: note, kind: 'delete', operations: [] }, wait));
  await world.converged();
  for (const region of ['eu', 'ap']) world.links.isolate(region, ['us']);
  world.links.isolate('ap', ['eu']);
  await deploy('us', addWinsSet());
  await deploy('eu', counter());
  world.links.reconnect('eu', ['us']);
  await world.clock.advance(5_000);
  await deploy('eu', addWinsSet());
  world.links.healAll();
  await world.clock.advance(10_000);
  expect(revisions()).toEqual([1, 1, 1]);
  const stateIn = (region: string) => world.databases.get(region)!.entities.get('note/1')!.state;
  expect(stateIn('ap')).toBe(stateIn('us'));
});

const revisions = (): readonly unknown[] =>
  [...world.databases.values()].map(({ types }) => types.get('note')?.fields['tags']?.revision);

describe('when only eu has another policy, and has written the field', () => {
  /** @returns a function that restores the database of eu from before, and starts it with this policy */
  async function writeInEu(tags: AnyPolicy, operation: Command['operations'][number]) {
    const snapshot = snapshotOf(world, 'eu');
    world.links.isolate('eu', regions);
    for (const region of ['us', 'ap']) await deploy(region, addWinsSet());
    await deploy('eu', tags);
    await write('eu', operation, { field: 'title', op: 'set', value: 'by eu' });
    await write('us', addRed);
    world.links.healAll();
    await world.clock.advance(10_000);
    return async (next?: AnyPolicy): Promise<void> => {
      releases.set('eu', release(next));
      await returnTo(world, snapshot);
      await world.clock.until(() => !world.region('eu').lifecycle.rejection, 'eu has joined');
    };
  }

  it('its events stay quarantined while it declares that policy, also with a restored database', async () => {
    const restore = await writeInEu(counter(), increment);
    await restore(counter());
    await deploy('us', addWinsSet());
    expect(
      await world.run(world.region('us').log.shards.unapplied({ limit: 9, isQuarantined: true })),
    ).toHaveLength(1);
    expect(revisions()).toEqual([undefined, undefined, undefined]);
  });

  it('its events are applied when it returns with a restored database and the policy of the others', async () => {
    const restore = await writeInEu(counter(), increment);
    await restore(addWinsSet());
    await expectTags(['red']);
    expect((await world.run(world.region('us').reader.read(note, wait))).value?.title).toBe('by eu');
    expect(revisions()).toEqual([1, 1, 1]);
  });

  it('a change counts then if the policy of the others can read it', async () => {
    const restore = await writeInEu(removeWinsSet(), { ...addRed, element: 'blue' });
    await restore(addWinsSet());
    await expectTags(['blue', 'red']);
  });

  it('its events are applied when it is taken out of the settings', async () => {
    await writeInEu(counter(), increment);
    await world.takeOut('eu');
    await expectTags(['red']);
    expect((await world.run(world.region('us').reader.read(note, wait))).value?.title).toBe('by eu');
  });
});

describe('a region that starts with another policy than it has learned, and knows of no other region with it', () => {
  beforeEach(async () => {
    await deploy('us', counter());
    for (const region of ['eu', 'ap']) world.links.isolate(region, regions);
    for (const region of ['eu', 'ap']) await deploy(region, addWinsSet());
  });

  it('takes its own when it learns that no region declares the learned one any more', async () => {
    await deploy('us', addWinsSet());
    world.links.healAll();
    await world.clock.advance(5_000);
    await write('ap', addRed);
    await expectTags(['red']);
  });

  it('keeps the learned one while a region declares it', async () => {
    world.links.healAll();
    await world.clock.advance(5_000);
    await write('us', { field: 'title', op: 'set', value: 'goes on' });
    await expectTags(0);
  });
});

it('a region holds back only the entity if an unknown custom policy has replaced an applied one', async () => {
  const longest = custom({
    name: 'longest',
    version: 1,
    operations: ['write'],
    initial: '',
    decide: () => ({ change: 'x' }),
    apply: (value: string, change: string) => (change.length > value.length ? change : value),
  });
  await deploy('us', counter());
  await write('us', increment);
  await deploy('eu', longest);
  await deploy('us', longest);
  await write('us', { field: 'title', op: 'set', value: 'held back' });
  const other = { type: 'note', id: '2' };
  const operations = [{ field: 'title', op: 'set', value: 'free' }];
  await world.run(world.region('us').commands.handle({ entity: other, kind: 'update', operations }, wait));
  await world.clock.advance(3_000);
  expect((await world.run(world.region('ap').reader.read(other, wait))).value).toMatchObject({
    title: 'free',
  });
  expect(world.count('unexpected_errors_total')).toBe(0);
  await deploy('ap', longest);
  await world.converged();
  for (const region of regions)
    expect((await world.run(world.region(region).reader.read(note, wait))).value).toMatchObject({
      title: 'held back',
    });
});
