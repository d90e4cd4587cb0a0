import { assert, describe, expect, it } from 'vitest';
import { z } from 'zod';
import type { FieldOperation } from '@atoll/api/types.js';
import type { ConflictSide, EntityApi } from '@atoll/client';
import {
  addWinsMap,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  multiValue,
  removeWinsSet,
  text,
  type EntityOperation,
} from '@atoll/schema';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';
import { keepPresent, restoreSide } from './restore-side.js';

const fields = {
  title: lastWriterWins(z.string()),
  slot: multiValue(z.string()),
  cells: addWinsMap(addWinsMap(lastWriterWins(z.string()))),
  tags: removeWinsSet(z.string()),
  shared: flag({ concurrent: 'disable-wins' }),
  views: counter(),
  sums: addWinsMap(addWinsMap(counter())),
  body: text(),
  units: boundedCounter({ min: 0 }),
};
const draft = entity({ fields });
const schema = defineAtoll({
  entities: {
    draft,
    table: entity({ fields: { sums: fields.sums } }),
    record: entity({ fields, onDelete: 'delete-wins' }),
  },
});
type Operation = EntityOperation<typeof draft>;
/** The regions that execute the same `RetriedWrite` use one mutation id. */
interface RetriedWrite {
  readonly key: string;
  readonly operations: readonly Operation[];
}
type Write = readonly Operation[] | RetriedWrite | 'delete';
type Region = 'us' | 'eu';

const tokenOf = (user: string): string => `the-access-token-of-${user}`;
const { servers, doors, client, regionOf, everywhere } = useTwoRegions(
  schema,
  ['ada', 'ben'].map((name) => ({ role: 'admin', name, token: tokenOf(name) })),
);

const title = (value: string): Operation => ({ field: 'title', op: 'set', value });
const slot = (value: string): Operation => ({ field: 'slot', op: 'set', value });
const cell = (key: string, value: string): Operation => ({
  field: 'cells',
  op: 'at',
  key: 'row',
  then: { op: 'at', key, then: { op: 'set', value } },
});
const tag = (op: 'add' | 'remove', element: string): Operation => ({ field: 'tags', op, element });
const views = (by: number): Operation => ({ field: 'views', op: 'increment', by });
const sum = (key: string, by: number): Operation => ({
  field: 'sums',
  op: 'at',
  key: 'row',
  then: { op: 'at', key, then: { op: 'increment', by } },
});
const insert = (index: number, added: string): Operation => ({
  field: 'body',
  op: 'splice',
  index,
  delete: 0,
  insert: added,
});
const isLost = ({ kept }: ConflictSide): boolean => !kept;
const isEdit = ({ kind }: ConflictSide): boolean => kind === 'update';
const isDelete = ({ kind }: ConflictSide): boolean => kind === 'delete';

let ids = 0;

/** An entity that both regions have written during a network partition, which has healed. */
async function conflicting(
  type: 'draft' | 'record',
  writes: Readonly<Record<Region, readonly Write[]>>,
  start: Write = [title('Plan'), views(5)],
) {
  const id = String((ids += 1));
  const at = (region: Region, user = 'ada'): EntityApi<typeof draft> =>
    client(region, { connectMillis: 60_000 }, tokenOf(user)).session()[type];
  // A plain update does not bring back a deleted record.
  const options = { restoring: type === 'record' };
  const write = (region: Region, one: Write) => {
    if (one === 'delete') return at(region).delete(id);
    if (!('key' in one)) return at(region).change(id, one, options);
    const operations = one.operations as readonly FieldOperation[];
    return regionOf(client(region), region).change(
      { type, id },
      { operations, ...options },
      { mutationId: `${id}-${one.key}` },
    );
  };
  const heal = () => {
    servers.heal();
    return everywhere(async (session) => ({
      value: (await session[type].read(id)).value,
      open: (await session[type].conflicts({ id })).conflicts,
    }));
  };
  await write('us', start);
  await heal();
  servers.cut();
  for (const region of ['us', 'eu'] as const) for (const one of writes[region]) await write(region, one);
  await heal();

  /** Reads what a user sees, and returns the action that restores the chosen side. */
  async function choose(isChosen: typeof isLost, state: 'open' | 'past' = 'open', region: Region = 'us') {
    const basedOn = await at(region).read(id);
    const conflict = (await at(region).conflicts({ id, state })).conflicts[0]!;
    const side = conflict.sides.find(isChosen)!;
    return {
      conflict,
      side,
      basedOn,
      restore: (user?: string) => at(region, user).restore(conflict, side, { basedOn }),
    };
  }

  return {
    id,
    at,
    write,
    heal,
    choose,
    restore: async (...choice: Parameters<typeof choose>) => (await choose(...choice)).restore(),
    async expectResolved(value: object | null) {
      expect(await heal()).toMatchObject([
        { value, open: [] },
        { value, open: [] },
      ]);
    },
  };
}

describe('restoring a side of a conflict in a field', () => {
  it('brings back a lost value, without the other changes of its write', async () => {
    const doc = await conflicting('draft', { us: [[title('us'), views(1)]], eu: [[title('eu'), views(1)]] });
    const { side, restore } = await doc.choose(isLost);
    await restore();
    await doc.expectResolved({ title: side.region, views: 7 });
  });

  it('brings back a value in nested maps, and leaves the other keys', async () => {
    const clear: Operation = { field: 'cells', op: 'remove', key: 'row' };
    const writesOf = (region: Region) => [
      [clear, cell('a', region), cell(region, 'old')],
      [cell(region, 'new')],
    ];
    const doc = await conflicting('draft', { us: writesOf('us'), eu: writesOf('eu') });
    const { conflict, side, restore } = await doc.choose(isLost);
    expect(conflict).toMatchObject({ field: 'cells', path: ['row', 'a'] });
    await restore();
    await doc.expectResolved({ cells: { row: { a: side.region, us: 'new', eu: 'new' } } });
  });

  it.each<[string, Operation, Operation, Region, object]>([
    ['chooses a sibling', slot('us'), slot('eu'), 'eu', { slot: 'eu' }],
    ['adds a lost element again', tag('remove', 'a'), tag('add', 'a'), 'eu', { tags: ['a'] }],
    ['accepts the removal of an element', tag('remove', 'a'), tag('add', 'a'), 'us', { tags: [] }],
    [
      'enables a flag again',
      { field: 'shared', op: 'disable' },
      { field: 'shared', op: 'enable' },
      'eu',
      { shared: true },
    ],
  ])('%s', async (_name, inUs, inEu, chosen, value) => {
    const doc = await conflicting('draft', { us: [[inUs]], eu: [[inEu]] });
    await doc.restore(({ region }) => region === chosen);
    await doc.expectResolved(value);
  });

  it.each(['read', 'conflict'])('succeeds if escrow has moved since its %s', async (older) => {
    const start = [{ field: 'units', op: 'increment', by: 1 }] as const;
    const doc = await conflicting('draft', { us: [[title('us')]], eu: [[title('eu')]] }, start);
    const before = await doc.choose(isLost);
    await doc.write('us', [{ field: 'units', op: 'transfer', to: 'eu', by: 1 }]);
    const after = await doc.choose(isLost);
    const [{ basedOn }, { conflict, side }] = older === 'read' ? [before, after] : [after, before];
    await doc.at('us').restore(conflict, side, { basedOn });
    await doc.expectResolved({ title: side.region });
  });

  it.each([title, slot])('succeeds while another field is busy', async (set) => {
    const doc = await conflicting('draft', { us: [[set('us')]], eu: [[set('eu')]] });
    const { basedOn } = await doc.choose(isLost);
    await doc.write('us', [views(1)]);
    const { conflict, side } = await doc.choose(({ region }) => region === 'us');
    await doc.write('us', [views(1)]);
    await doc.at('us').restore(conflict, side, { basedOn });
    await doc.expectResolved({ [conflict.field]: 'us', views: 7 });
  });

  it('does not replace the decision of a colleague that only the written region has', async () => {
    const doc = await conflicting('draft', { us: [[title('us')]], eu: [[title('eu')]] });
    const { conflict, side, basedOn } = await doc.choose(isLost);
    servers.cut();
    await doc.restore(({ kept }) => kept, 'open', 'eu');
    await expect(doc.at('us').restore(conflict, side, { basedOn, region: 'eu' })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    await doc.expectResolved({ title: basedOn.value?.title });
  });

  it('does not replace a side that the user has not seen', async () => {
    const doc = await conflicting('draft', { us: [[title('us')]], eu: [[title('eu')]] });
    const { conflict, side } = await doc.choose(isLost);
    servers.cut();
    for (const region of ['us', 'eu'] as const) await doc.write(region, [title(region)]);
    await doc.heal();
    const basedOn = await doc.at('us').read(doc.id);
    await expect(doc.at('us').restore(conflict, side, { basedOn })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
  });

  it('succeeds if another key of the map is written before each attempt', async () => {
    const doc = await conflicting('draft', { us: [[cell('日', 'us')]], eu: [[cell('日', 'eu')]] });
    const { conflict, side, basedOn } = await doc.choose(isLost);
    const atoll = client('us', { connectMillis: 60_000 });
    const us = regionOf(atoll, 'us');
    const { change } = us;
    us.change = (...call) => doc.write('us', [cell('b', 'busy')]).then(() => change(...call));
    await atoll.session().draft.restore(conflict, side, { basedOn });
    await doc.expectResolved({ cells: { row: { 日: side.region, b: 'busy' } } });
  });

  it('replaces a newer value of a past conflict only if the read has it', async () => {
    const doc = await conflicting('draft', { us: [[title('us')]], eu: [[title('eu')]] });
    await doc.write('us', [title('newer')]);
    const outdated = await doc.choose(isLost, 'past');
    await doc.write('us', [title('newest')]);
    await expect(outdated.restore()).rejects.toMatchObject({ code: 'precondition_failed' });
    const { side, restore } = await doc.choose(isLost, 'past');
    await doc.write('us', [views(1)]);
    await restore();
    await doc.expectResolved({ title: side.region });
  });

  it('replaces a newer value only from the past conflict, with a read that has the value', async () => {
    const doc = await conflicting('draft', { us: [[title('us')]], eu: [[title('eu')]] });
    const { conflict, side, restore } = await doc.choose(isLost);
    await doc.write('us', [title('newer')]);
    const rejected = { code: 'precondition_failed' };
    await expect(restore()).rejects.toMatchObject(rejected);
    const basedOn = await doc.at('us').read(doc.id);
    await expect(doc.at('us').restore(conflict, side, { basedOn })).rejects.toMatchObject(rejected);
    await doc.restore(isLost, 'past');
    await doc.expectResolved({ title: side.region });
  });
});

describe.each([
  ['update-wins', 'draft'],
  ['delete-wins', 'record'],
] as const)('restoring a side of a conflict with a delete, under %s,', (_rule, type) => {
  const edited = () => conflicting(type, { us: ['delete'], eu: [[views(2), slot('noon')]] });

  it('brings back the entity with all edits, and names what it leaves out', async () => {
    const doc = await conflicting(
      type,
      {
        us: ['delete'],
        eu: [
          [views(1), tag('remove', 'a'), slot('noon')],
          [views(2), insert(5, ' you')],
        ],
      },
      [
        title('Plan'),
        views(5),
        tag('add', 'a'),
        tag('add', 'b'),
        cell('a', 'x'),
        insert(0, 'Hello'),
        { field: 'units', op: 'increment', by: 1 },
      ],
    );
    expect((await doc.restore(isEdit)).left).toEqual([{ field: 'units', reason: 'it is a bounded counter' }]);
    await doc.expectResolved({
      title: 'Plan',
      views: 8,
      tags: ['b'],
      slot: 'noon',
      cells: { row: { a: 'x' } },
      body: 'Hello you',
    });
  });

  it('accepts the delete, after which the past conflict still has the edit', async () => {
    const doc = await edited();
    await doc.restore(isDelete);
    await doc.expectResolved(null);
    await doc.restore(isEdit, 'past');
    await doc.expectResolved({ views: 2, slot: 'noon' });
  });

  it('brings back the edit of a past conflict while another field is busy, but replaces no unread value', async () => {
    const doc = await conflicting(type, { us: ['delete'], eu: [[title('edit')]] });
    await doc.write('us', [title('newer')]);
    const outdated = await doc.choose(isEdit, 'past');
    await doc.write('us', [title('newest')]);
    await expect(outdated.restore()).rejects.toMatchObject({ code: 'precondition_failed' });
    const { restore } = await doc.choose(isEdit, 'past');
    await doc.write('us', [views(1)]);
    await restore();
    await doc.expectResolved({ title: 'edit', views: 1 });
  });

  it('does not bring back what the author removed after the edit', async () => {
    const shared = (op: 'enable' | 'disable'): Operation => ({ field: 'shared', op });
    const eu = [[tag('add', 'a')], [tag('remove', 'a')], [shared('disable')]];
    const doc = await conflicting(type, { us: ['delete'], eu }, [title('Plan'), shared('enable')]);
    await doc.write('eu', [tag('remove', 'b')]); // This removal has seen the delete.
    await doc.heal();
    await doc.restore(isEdit);
    await doc.expectResolved({ title: 'Plan', tags: [], shared: false });
  });

  it('brings back an entity that was deleted twice', async () => {
    const doc = await conflicting(type, { us: ['delete', 'delete'], eu: [[views(2)]] });
    await doc.restore(isEdit);
    await doc.expectResolved({ title: 'Plan', views: 7 });
  });

  it('brings back the keys of a map that have their initial value', async () => {
    const doc = await conflicting(type, { us: ['delete'], eu: [[sum('a', 2)]] }, [sum('a', 3), sum('b', 0)]);
    await doc.restore(isEdit);
    await doc.expectResolved({ sums: { row: { a: 5, b: 0 } } });
  });

  it('counts once if both regions do it', async () => {
    const doc = await edited();
    servers.cut();
    for (const region of ['us', 'eu'] as const) await doc.restore(isEdit, 'open', region);
    await doc.expectResolved({ title: 'Plan', views: 7 });
  });

  it.each([
    ['a counter', views(5), { views: 5 }],
    ['a text', insert(0, 'Hello'), { body: 'Hello' }],
  ])('brings back %s once if two users do it in two regions', async (_name, start, value) => {
    const doc = await conflicting(type, { us: ['delete'], eu: [[slot('noon')]] }, [start]);
    servers.cut();
    const [inUs, inEu] = [await doc.choose(isEdit), await doc.choose(isEdit, 'open', 'eu')];
    await inEu.restore('ben');
    await expect(inUs.restore('ada')).rejects.toMatchObject({ code: 'precondition_failed' });
    await doc.expectResolved(value);
  });

  it('counts once if two regions restore different sides', async () => {
    const doc = await conflicting(type, { us: [], eu: [] });
    servers.cut();
    await doc.write('us', 'delete');
    await doc.write('eu', [views(1)]);
    const versionIn = async (region: Region) => (await doc.at(region).read(doc.id)).version;
    async function deliverTo(region: Region) {
      const before = await versionIn(region);
      servers.healTowards(region);
      await expect.poll(() => versionIn(region), { timeout: 20_000 }).not.toBe(before);
      servers.cut();
    }
    await deliverTo('us');
    await doc.write('eu', [views(2)]);
    await deliverTo('eu');
    const [inUs, inEu] = [await doc.choose(isEdit), await doc.choose(isEdit, 'open', 'eu')];
    expect(inUs.side.dot).not.toBe(inEu.side.dot);
    await inUs.restore();
    await expect(inEu.restore()).rejects.toMatchObject({ code: 'precondition_failed' });
    const value = { views: type === 'draft' ? 8 : 6 };
    expect(await doc.heal()).toMatchObject([{ value }, { value }]);
  });

  it('counts the edit of a past conflict once if both regions restore it', async () => {
    const doc = await edited();
    await doc.restore(isDelete);
    await doc.heal();
    servers.cut();
    await doc.restore(isEdit, 'past');
    await expect(doc.restore(isEdit, 'past', 'eu')).rejects.toMatchObject({ code: 'precondition_failed' });
    await doc.expectResolved({ views: 2 });
  });

  it('needs no other region for registers', async () => {
    const doc = await conflicting(type, { us: ['delete'], eu: [[slot('noon')]] }, [title('Plan')]);
    await doors.us.close();
    expect((await doc.restore(isEdit, 'open', 'eu')).dot).toMatch(/^eu/);
  });

  it('writes in a named region, which the client must have', async () => {
    const doc = await edited();
    const { conflict, side, basedOn } = await doc.choose(isEdit);
    const restoreIn = (region: string) => doc.at('us').restore(conflict, side, { basedOn, region });
    await expect(restoreIn('ap')).rejects.toThrow('must go to the region ap');
    expect((await restoreIn('eu')).dot).toMatch(/^eu/);
  });

  it('leaves out the increment of a past conflict', async () => {
    const doc = await edited();
    await doc.restore(isEdit);
    expect((await doc.restore(isEdit, 'past')).left).toMatchObject([{ field: 'views' }]);
    await doc.expectResolved({ views: 7 });
  });

  it('adds only the edit to an entity that was written again after the delete', async () => {
    const doc = await conflicting(type, { us: ['delete', [title('Newer'), views(5)]], eu: [[views(2)]] });
    await doc.restore(isEdit);
    await doc.expectResolved({ title: 'Newer', views: 7 });
  });
});

it('"Keep only the edit" leaves 5 as 5 in a map of maps of counters', async () => {
  const [us, eu] = [regionOf(client('us'), 'us'), regionOf(client('eu'), 'eu')];
  const table = { type: 'table', id: '1' };
  const converged = () =>
    everywhere(async (session) => ({
      value: (await session.table.read('1')).value,
      open: (await session.table.conflicts({ id: '1' })).conflicts.length,
    }));
  await us.change(table, { operations: [sum('a', 3) as FieldOperation] }, { mutationId: 'create' });
  await converged();
  servers.cut();
  await us.remove(table, { mutationId: 'delete' });
  await eu.change(table, { operations: [sum('a', 5) as FieldOperation] }, { mutationId: 'edit' });
  servers.heal();
  const value = { sums: { row: { a: 5 } } };
  expect(await converged()).toEqual(Array(2).fill({ value, open: 1 }));

  const type = (await us.types()).find(({ name }) => name === 'table')!;
  const conflict = (await us.conflicts(table)).conflicts[0]!;
  const kept = keepPresent(type, await us.read(table));
  assert(kept.kind === 'update');
  await us.change(table, { operations: kept.operations }, { mutationId: 'keep' });
  expect(await converged()).toEqual(Array(2).fill({ value, open: 0 }));
  expect(restoreSide(type, conflict, conflict.sides[0]!, await us.read(table)).kind).toBe('outdated');
});

it('accepting a delete that has won keeps an entity that was created after it', async () => {
  const doc = await conflicting('record', { us: ['delete', [title('Newer')]], eu: [[views(2)]] });
  const { entries } = await doc.at('us').history(doc.id);
  expect(entries.filter(({ lost }) => lost)).toMatchObject([{ origin: 'eu' }]);
  await doc.restore(isDelete);
  await doc.expectResolved({ title: 'Newer', views: 0 });
});

it('does not bring back again what one region has restored while the other deleted the entity', async () => {
  const doc = await conflicting('draft', { us: ['delete', [views(5)]], eu: ['delete', [slot('noon')]] });
  const { conflict, restore } = await doc.choose(isEdit);
  expect(conflict.removed).toBeNull();
  await restore();
  await doc.expectResolved({ views: 5, slot: 'noon' });
});

it('restores only the edit after 5,000 events, and a point-in-time read has the rest', async () => {
  const doc = await conflicting('record', { us: [], eu: [] });
  const record = client('us', { connectMillis: 60_000 }).session().record;
  for (let round = 0; round < 51; round += 1)
    await Promise.all(Array.from({ length: 100 }, () => record.change(doc.id, [views(1)])));
  await doc.heal();
  servers.cut();
  const { dot } = await record.delete(doc.id);
  await doc.write('eu', [slot('noon')]);
  await doc.heal();
  const { conflict, restore } = await doc.choose(isEdit);
  expect(conflict.removed).toBeNull();
  expect((await restore()).left).toEqual([{ field: '*', reason: expect.stringContaining('point-in-time') }]);
  await doc.expectResolved({ title: null, views: 0, slot: 'noon' });
  expect((await record.readAt(doc.id, { before: dot! })).value).toMatchObject({
    title: 'Plan',
    views: 5_105,
  });
}, 120_000);

describe('restoring a side of a conflict between a delete and retried writes', () => {
  const two: Write = { key: 'two', operations: [views(2)] };
  const three: Write = { key: 'three', operations: [views(3), title('Retried')] };
  const start = [title('Plan'), views(100)];

  it.each([
    ['the edit', isEdit],
    ['the delete', isDelete],
  ])('keeps the writes that followed the delete in one region, for %s', async (_name, isChosen) => {
    const doc = await conflicting('record', { eu: ['delete', two, three], us: [three, two] }, start);
    const { conflict, basedOn, restore } = await doc.choose(isChosen);
    expect(basedOn.value).toMatchObject({ views: 5 });
    expect(conflict.sides.filter(isLost)).toEqual([]);
    expect((await doc.at('us').history(doc.id)).entries.filter(({ lost }) => lost)).toEqual([]);
    await restore();
    await doc.expectResolved({ views: 5 });
    await expect(doc.restore(isEdit, 'past')).rejects.toThrow('could count twice');
  });

  it('adds only a further write that was not retried', async () => {
    const us = [three, two, [views(10)]];
    const doc = await conflicting('record', { eu: ['delete', two, three], us }, start);
    await doc.restore(isLost);
    await doc.expectResolved({ views: 15 });
  });

  it('brings back a write once that both regions executed after their own deletes', async () => {
    const doc = await conflicting('record', { eu: ['delete', two], us: ['delete', two] }, start);
    await doc.restore(isLost);
    await doc.expectResolved({ views: 2 });
  });

  describe.each([
    ['update-wins', 'draft'],
    ['delete-wins', 'record'],
  ] as const)('under %s', (_rule, type) => {
    it('has no conflict if the delete had seen the only write', async () => {
      const doc = await conflicting(type, { eu: [two, 'delete'], us: [two] }, start);
      await doc.expectResolved(null);
    });

    it('counts a deleted write once if it comes back with the entity', async () => {
      const doc = await conflicting(type, { eu: [two, 'delete'], us: [[views(10)], two] }, start);
      await doc.restore(isEdit);
      await doc.expectResolved({ title: 'Plan', views: 112 });
    });

    it('does not write deleted writes into an entity that was created again', async () => {
      const eu: Write[] = [three, two, 'delete', [title('Newer'), views(1)]];
      const doc = await conflicting(type, { eu, us: [two, three] }, start);
      if (type === 'record') await expect(doc.restore(isEdit)).rejects.toThrow('no change');
      await doc.restore(({ kept }) => kept);
      await expect(doc.restore(isEdit, 'past')).rejects.toThrow('no change');
      await doc.expectResolved({ title: 'Newer', views: 1 });
    });
  });

  it('has no conflict under update-wins if the delete had seen all writes in another order', async () => {
    const doc = await conflicting('draft', { eu: [three, two, 'delete'], us: [two, three] }, start);
    await doc.expectResolved(null);
  });

  it('counts each write once under delete-wins if the delete had seen all in another order', async () => {
    const doc = await conflicting('record', { eu: [three, two, 'delete'], us: [two, three] }, start);
    await doc.restore(isEdit);
    await doc.expectResolved({ title: 'Retried', views: 105 });
  });
});
