import { afterEach, describe, expect, it, vi } from 'vitest';
import { resolvedBy } from '@atoll/core/conflicts/resolutions.js';
import { addWinsMap, addWinsSet, lastWriterWins, multiValue } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryEventLog } from '@atoll/simulation/memory-event-log.js';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import type { ConflictRow } from '../ports/event-log.js';
import type { Limits } from '../ports/limits.js';
import type { Command, FieldOperation, WriteOutcome } from '../ports/service.js';

const regions = ['ap', 'eu', 'us'] as const;
const wait = { maxWaitMillis: 5_000 };
const types: EntityTypes = new Map([
  [
    'doc',
    {
      name: 'doc',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([
        ['title', { policy: lastWriterWins() }],
        ['slot', { policy: multiValue() }],
        ['tags', { policy: addWinsSet() }],
        ['lines', { policy: addWinsMap(lastWriterWins()) }],
      ]),
    },
  ],
]);
const entity = { type: 'doc', id: 'a' };

function set(field: string, value: string): FieldOperation {
  return { field, op: 'set', value };
}

class Doc {
  private constructor(readonly world: MemoryWorld) {}

  static async open(limits: Partial<Limits> = {}): Promise<Doc> {
    return new Doc(await MemoryWorld.started({ regions: [...regions], types, shards: 1, limits }));
  }

  write(
    region: string,
    operations: readonly FieldOperation[],
    more?: Partial<Command>,
  ): Promise<WriteOutcome> {
    const command: Command = { entity, kind: 'update', operations, ...more };
    return this.world.run(this.world.region(region).submit(command, wait));
  }

  /** Runs the writes while no region reaches another. */
  async apart(writes: () => Promise<void>): Promise<void> {
    await this.world.converged();
    for (const region of regions)
      this.world.links.isolate(
        region,
        regions.filter((other) => other !== region),
      );
    await writes();
    this.world.links.healAll();
    await this.world.converged();
  }

  /** Drops the entity from the small caches, by writes to others. */
  async evict(): Promise<void> {
    for (const id of ['b', 'c', 'd'])
      await this.write('us', [set('title', id)], { entity: { type: 'doc', id } });
    await this.world.converged();
  }

  conflicts(region: string, onlyUnresolved = false): Promise<readonly ConflictRow[]> {
    return this.world.run(this.world.region(region).conflicts({ limit: 1_000, onlyUnresolved }));
  }

  /** Number of open conflicts, which must be the same in each region. */
  async open(): Promise<number> {
    await this.world.converged();
    const counts = await Promise.all(
      regions.map(async (region) => (await this.conflicts(region, true)).length),
    );
    expect(new Set(counts).size).toBe(1);
    return counts[0] ?? 0;
  }

  async value(region = 'us'): Promise<unknown> {
    return (await this.world.run(this.world.region(region).read(entity, wait))).value;
  }
}

afterEach(() => vi.restoreAllMocks());

describe('a conflict is resolved by a later write that had seen both sides', () => {
  it.each([
    ['an ordinary write of a last-writer-wins register', 'title', {}],
    ['a write with the observed version of a multi-value register', 'slot', 'observed'],
  ])('%s', async (_name, field, how) => {
    const doc = await Doc.open();
    await doc.apart(async () => {
      for (let count = 0; count < 5; count += 1)
        for (const region of ['eu', 'us']) await doc.write(region, [set(field, `${region} ${count}`)]);
    });
    expect(await doc.open()).toBe(9);
    const { seen } = await doc.world.run(doc.world.region('ap').read(entity, wait));
    await doc.write('ap', [set(field, 'decided')], how === 'observed' ? { observed: seen } : {});
    expect(await doc.open()).toBe(0);
    expect(await doc.value()).toMatchObject({ [field]: 'decided' });
    expect((await doc.world.run(doc.world.region('eu').read(entity, wait))).openConflicts).toEqual([]);
  });

  it('but not by a write with an observed version that is missing a side', async () => {
    const doc = await Doc.open();
    const { seen } = await doc.write('us', [set('title', 'old')]);
    await doc.apart(async () => {
      for (const region of ['eu', 'us']) await doc.write(region, [set('title', region)]);
    });
    await doc.write('us', [set('title', 'blind')], { observed: seen });
    expect(await doc.open()).toBe(1);
  });

  it('for each element of a set and each key of a map', async () => {
    const doc = await Doc.open();
    const line = (key: string, value: string): FieldOperation => ({
      field: 'lines',
      op: 'at',
      key,
      then: { op: 'set', value },
    });
    await doc.write('us', [{ field: 'tags', op: 'add', element: 'x' }]);
    await doc.apart(async () => {
      await doc.write('us', [line('a', 'us'), line('b', 'us'), { field: 'tags', op: 'add', element: 'x' }]);
      await doc.write('eu', [
        line('a', 'eu'),
        line('b', 'eu'),
        { field: 'tags', op: 'remove', element: 'x' },
      ]);
    });
    expect(await doc.open()).toBe(2);
    await doc.write('ap', [line('c', 'ap'), { field: 'tags', op: 'add', element: 'y' }]);
    expect(await doc.open()).toBe(2);
    await doc.write('ap', [line('a', 'ap')]);
    expect(await doc.open()).toBe(2);
    await doc.write('us', [{ field: 'lines', op: 'remove', key: 'b' }]);
    expect(await doc.open()).toBe(1);
    await doc.write('eu', [{ field: 'tags', op: 'remove', element: 'x' }]);
    expect(await doc.open()).toBe(0);
  });

  it('for a delete and an update, by any later change of the entity', async () => {
    const doc = await Doc.open();
    await doc.write('us', [set('title', 'old')]);
    await doc.apart(async () => {
      await doc.write('us', [], { kind: 'delete' });
      await doc.write('eu', [set('title', 'new')]);
    });
    expect(await doc.open()).toBe(1);
    await doc.write('ap', [{ field: 'tags', op: 'add', element: 'x' }]);
    expect(await doc.open()).toBe(0);
  });

  it('of several concurrent writes every region names the same', async () => {
    const doc = await Doc.open();
    await doc.apart(async () => {
      for (const region of ['eu', 'us']) await doc.write(region, [set('title', region)]);
    });
    await doc.apart(async () => {
      for (const region of regions) await doc.write(region, [set('title', `${region} decides`)]);
    });
    const [first] = (await doc.conflicts('ap')).filter(({ low, high }) => low.seq + high.seq === 2);
    const named = await Promise.all(
      regions.map(async (region) => (await doc.conflicts(region)).find(({ id }) => id === first?.id)),
    );
    const resolvers = named.map((row) => row && resolvedBy(row.resolutions)?.actor);
    expect(resolvers).toEqual(['ap~1', 'ap~1', 'ap~1']);
  });
});

it('an entity that was deleted here and edited there names the conflict, which shows and restores what was deleted', async () => {
  const doc = await Doc.open();
  await doc.write('us', [set('title', 'Plan'), { field: 'tags', op: 'add', element: 'x' }]);
  await doc.apart(async () => {
    await doc.write('us', [], { kind: 'delete' });
    await doc.write('eu', [set('slot', 'noon')]);
  });
  for (const region of regions) {
    const read = await doc.world.run(doc.world.region(region).read(entity, wait));
    expect(read.value).toEqual({ title: null, slot: 'noon', tags: [], lines: {} });
    const [conflict] = await doc.conflicts(region, true);
    expect(read.openConflicts).toEqual([conflict?.id]);
    expect(await doc.world.run(doc.world.region(region).removedValue(conflict!))).toEqual({
      title: 'Plan',
      slot: null,
      tags: ['x'],
      lines: {},
    });
  }
  const [conflict] = await doc.conflicts('ap', true);
  const operations = [set('title', 'Plan'), { field: 'tags', op: 'add', element: 'x' }];
  await doc.world.run(doc.world.region('ap').resolveConflict(conflict!.id, { operations }, wait));
  expect(await doc.open()).toBe(0);
  expect(await doc.value()).toEqual({ title: 'Plan', slot: 'noon', tags: ['x'], lines: {} });
  expect((await doc.world.run(doc.world.region('eu').read(entity, wait))).openConflicts).toEqual([]);
});

describe('the resolution of a conflict by its id', () => {
  const resolve = async (doc: Doc, command: Partial<Command>): Promise<WriteOutcome> => {
    const [newest] = await doc.conflicts('us', true);
    const operations = [set('slot', 'decided')];
    return doc.world.run(
      doc.world.region('us').resolveConflict(newest?.id ?? '', { operations, ...command }, wait),
    );
  };

  it('is rejected without a version if the field has further values, and lists them', async () => {
    const doc = await Doc.open();
    await doc.apart(async () => {
      for (const region of regions) await doc.write(region, [set('slot', region)]);
    });
    const [newest] = await doc.conflicts('us', true);
    const missing = regions.find((region) =>
      [newest?.low, newest?.high].every((side) => side?.actor !== `${region}~1`),
    );
    await expect(resolve(doc, {})).rejects.toMatchObject({
      code: 'observed_required',
      fields: [{ path: '/observed', detail: `the field slot also has the value "${missing}"` }],
    });
    const { seen } = await doc.world.run(doc.world.region('us').read(entity, wait));
    await resolve(doc, { observed: seen });
    expect(await doc.value()).toMatchObject({ slot: 'decided' });
    expect(await doc.open()).toBe(0);
  });

  it('without a version replaces both sides, and can be retried', async () => {
    const doc = await Doc.open();
    await doc.apart(async () => {
      for (const region of ['eu', 'us']) await doc.write(region, [set('slot', region)]);
    });
    const [{ id = '' } = {}] = await doc.conflicts('us', true);
    const command = { operations: [set('slot', 'decided')], mutationId: doc.world.newMutationId('us') };
    const first = await doc.world.run(doc.world.region('us').resolveConflict(id, command, wait));
    const again = await doc.world.run(doc.world.region('us').resolveConflict(id, command, wait));
    expect(again).toMatchObject({ dot: first.dot, replayed: true });
    expect(await doc.value()).toMatchObject({ slot: 'decided' });
    expect(await doc.open()).toBe(0);
  });

  it('is rejected if the write would not resolve the conflict', async () => {
    const doc = await Doc.open();
    const { seen } = await doc.write('us', [set('slot', 'old')]);
    await doc.apart(async () => {
      for (const region of ['eu', 'us']) await doc.write(region, [set('slot', region)], { observed: seen });
    });
    await expect(resolve(doc, { observed: seen })).rejects.toMatchObject({ code: 'precondition_failed' });
    await expect(resolve(doc, { operations: [set('title', 'x')] })).rejects.toMatchObject({
      code: 'invalid_value',
      fields: [{ path: '/operations' }],
    });
    expect(await doc.open()).toBe(1);
  });
});

it('writes to an entity without open conflicts do not read the conflicts', async () => {
  const doc = await Doc.open({ cacheBytesMax: 1 });
  const reads = vi.spyOn(MemoryEventLog.prototype, 'trackedConflicts');
  await doc.apart(async () => {
    for (const region of ['eu', 'us']) await doc.write(region, [set('title', region)]);
  });
  expect(reads).not.toHaveBeenCalled();
  await doc.evict();
  await doc.write('us', [set('title', 'decided')]);
  expect(reads).toHaveBeenCalledTimes(1);
  await doc.evict();
  reads.mockClear();
  for (const region of regions) {
    await doc.write(region, [set('title', `later in ${region}`)]);
    await doc.evict();
  }
  expect(reads).not.toHaveBeenCalled();
});
