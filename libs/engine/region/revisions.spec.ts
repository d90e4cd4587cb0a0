import { beforeEach, describe, expect, it } from 'vitest';
import {
  addWinsSet,
  boundedCounter,
  counter,
  custom,
  lastWriterWins,
  multiValue,
} from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import type { Command } from '../ports/service.js';

const regions = ['us', 'eu', 'ap'];
const note = { type: 'note', id: '1' };
const wait = { maxWaitMillis: 5_000 };
const addRed = { field: 'tags', op: 'add', element: 'red' };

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
  return world.run(world.region(region).submit({ entity: note, kind: 'update', operations }, wait));
}

/** What each region reads, and what its database has for SQL views. */
async function expectTags(tags: unknown): Promise<void> {
  await world.clock.advance(3_000);
  for (const region of regions) {
    const { value } = await world.run(world.region(region).read(note, wait));
    expect(value?.tags, region).toEqual(tags);
    const stored = world.databases.get(region)!.entities.get('note/1')!.value;
    expect(JSON.parse(stored ?? 'null'), region).toEqual(value ?? null);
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
      (await world.run(world.region('us').read(note, wait))).value?.tags;
    expect(await tags()).toEqual({ value: 0, escrowHere: 0, reserved: 5 });
    await world.clock.advance(reserve.forMillis);
    expect(await tags()).toEqual({ value: 5, escrowHere: 5 });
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
      const conflicts = await world.run(world.region(region).conflicts({ entity: note, limit: 9 }));
      expect(
        conflicts.map(({ policy }) => policy),
        region,
      ).toEqual([multiValue().name]);
    }
  });
});

it('a region holds back only the entity if a custom policy that it lacks has replaced an applied one', async () => {
  const longest = custom({
    name: 'longest',
    version: 1,
    operations: ['write'],
    initial: '',
    decide: () => ({ change: 'x' }),
    apply: (value: string, change: string) => (change.length > value.length ? change : value),
  });
  await deploy('us', counter());
  await write('us', { field: 'tags', op: 'increment', by: 1 });
  await deploy('eu', longest);
  await deploy('us', longest);
  await write('us', { field: 'title', op: 'set', value: 'held back' });
  const other = { type: 'note', id: '2' };
  const operations = [{ field: 'title', op: 'set', value: 'free' }];
  await world.run(world.region('us').submit({ entity: other, kind: 'update', operations }, wait));
  await world.clock.advance(3_000);
  expect((await world.run(world.region('ap').read(other, wait))).value).toMatchObject({ title: 'free' });
  expect(world.count('unexpected_errors_total')).toBe(0);
  await deploy('ap', longest);
  await world.converged();
  for (const region of regions)
    expect((await world.run(world.region(region).read(note, wait))).value).toMatchObject({
      title: 'held back',
    });
});
