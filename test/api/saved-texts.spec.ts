import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { addWinsMap, defineAtoll, entity, text } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    note: entity({ fields: { body: text() } }),
    book: entity({ fields: { pages: addWinsMap(text()) } }),
    page: entity({ fields: { body: text() } }),
  },
});
const { client, servers, everywhere, atoll, regionOf } = useTwoRegions(schema);
const sessionIn = (region: 'us' | 'eu') => client(region, { connectMillis: 60_000 }).session();

async function saveInBoth(us: string, eu: string, type: 'note' | 'page' = 'note') {
  const id = randomUUID();
  await sessionIn('us')[type].create(id, { body: '三千元' });
  const [read] = await everywhere((session) => session[type].read(id));
  servers.cut();
  await sessionIn('us')[type].update(id, { body: us }, { basedOn: read! });
  await sessionIn('eu')[type].update(id, { body: eu }, { basedOn: read! });
  servers.heal();
  const bodies = async () =>
    (await everywhere((session) => session[type].read(id))).map(({ value }) => value?.body);
  return { id, bodies, merged: await bodies(), notes: sessionIn('us')[type] };
}

describe('a conflict between two saves of a text', { timeout: 60_000 }, () => {
  it.each([
    ['五千元', '三万元', 0],
    ['五千元', '三万元', 1],
    ['五千元', '六千元', 0],
    ['五千元', '六千元', 1],
  ])('of %s and %s shows both texts, and restores side %i', async (us, eu, at) => {
    const { id, notes, bodies } = await saveInBoth(us, eu);
    const read = await notes.read(id);
    expect(read.conflicts).toEqual([{ field: 'body', path: [] }]);
    const [conflict] = (await notes.conflicts({ id, decision: 'user' })).conflicts;
    expect((await notes.conflicts({ id, decision: 'rule' })).conflicts).toEqual([]);
    const sides = ['us', 'eu'].map((region) => conflict!.sides.find((side) => side.region === region)!);
    expect(sides.map(({ value }) => value)).toEqual([{ body: us }, { body: eu }]);
    await notes.restore(conflict!, sides[at]!, { basedOn: read });
    expect(await bodies()).toEqual(Array(2).fill([us, eu][at]));
    expect((await notes.read(id)).conflicts).toEqual([]);
  });

  it('can be restored after a later save', async () => {
    const { id, notes, bodies } = await saveInBoth('五千元', '六千元');
    await notes.update(id, { body: '七千元' }, { basedOn: await notes.read(id) });
    const [conflict] = (await notes.conflicts({ id, state: 'past', decision: 'user' })).conflicts;
    const side = conflict!.sides.find(({ region }) => region === 'us')!;
    await notes.restore(conflict!, side, { basedOn: await notes.read(id) });
    expect(await bodies()).toEqual(['五千元', '五千元']);
  });

  it('is restored at its key of a map', async () => {
    const [id, { book }] = [randomUUID(), sessionIn('us')];
    await book.create(id, { pages: { set: { one: 'ten', two: 'same' } } });
    const [read] = await everywhere((session) => session.book.read(id));
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      await sessionIn(region).book.update(id, { pages: { at: { one: region } } }, { basedOn: read! });
    servers.heal();
    await everywhere((session) => session.book.read(id));
    const [conflict] = (await book.conflicts({ id })).conflicts;
    const lost = conflict!.sides.find(({ kept }) => !kept)!;
    await book.restore(conflict!, lost, { basedOn: await book.read(id) });
    expect(await book.read(id)).toMatchObject({
      value: { pages: { one: lost.region, two: 'same' } },
      conflicts: [],
    });
  });

  it('brings back a retried save whose second attempt found its words in the read', async () => {
    const [id, key] = [randomUUID(), randomUUID()];
    await sessionIn('us').note.create(id, { body: 'a\n\n\nz' });
    const [read] = await everywhere((session) => session.note.read(id));
    servers.cut();
    await sessionIn('eu').note.update(id, { body: 'a b\n\n\ny' }, { basedOn: read! });
    for (const region of ['us', 'eu'] as const) {
      const { note } = client(region, { connectMillis: 60_000 }).session({
        request: { key, user: 'ann', content: ['PUT', id] },
      });
      await note.update(id, { body: 'a b\n\n\nz' }, { basedOn: await note.read(id) });
    }
    servers.heal();
    await everywhere((session) => session.note.read(id));
    const { note } = sessionIn('us');
    const [conflict] = (await note.conflicts({ id })).conflicts;
    await note.restore(conflict!, conflict!.sides[0]!, { basedOn: await note.read(id) });
    expect(await note.read(id)).toMatchObject({ value: { body: 'a b\n\n\nz' }, conflicts: [] });
  });

  it('is counted for users, and one of creations for a rule', async () => {
    const { id, notes } = await saveInBoth('五千元', '三万元', 'page');
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      await sessionIn(region).page.create('created', { body: region });
    servers.heal();
    await everywhere((session) => session.page.read(id));
    const idsOf = async (decision: 'user' | 'rule') =>
      (await notes.conflicts({ decision })).conflicts.map(({ entityId }) => entityId);
    expect([await idsOf('user'), await idsOf('rule')]).toEqual([[id], ['created']]);
    const fields = await regionOf(client('us'), 'us').conflictSummary();
    expect(fields.filter(({ type }) => type === 'page')).toMatchObject([
      { decision: 'user', entities: 1 },
      { decision: 'rule', entities: 1 },
    ]);
    expect(JSON.stringify(await atoll('conflicts', 'show', 'page', id))).toContain('三万元');
  });
});
