import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import * as zod from 'zod';
import type { Session } from '@atoll/client';
import * as atollSchema from '@atoll/schema';
import { guideFiles } from '../docs/guide-files.js';
import { useTwoRegions } from './two-regions.js';

const { addWinsMap, addWinsSet, defineAtoll, entity, flag, lastWriterWins } = atollSchema;
const { maxRegister, minRegister, multiValue, orderedStatus, removeWinsSet } = atollSchema;
const load = guideFiles('writing', { '@atoll/schema': atollSchema, zod });

const fields = {
  name: lastWriterWins(zod.string()),
  email: lastWriterWins(zod.string(), { default: 'none' }),
  place: lastWriterWins(zod.object({ x: zod.int() })),
  nick: multiValue(zod.string()),
  visits: multiValue(zod.int(), { merge: (siblings) => Math.max(...siblings.map(Number)) }),
  subscribed: flag({ concurrent: 'disable-wins' }),
  locked: flag({ concurrent: 'enable-wins' }),
  status: orderedStatus(['new', 'verified', 'closed']),
  best: maxRegister(),
  fastest: minRegister(),
  tags: addWinsSet(),
  bans: removeWinsSet(),
  links: addWinsMap(lastWriterWins(zod.string())),
};
const schema = defineAtoll({
  entities: {
    ...load<{ default: atollSchema.Atoll }>('./atoll.config.js').default.entities,
    profile: entity({ fields }),
    account: entity({ fields, consistency: 'strong', partitionBy: { idBefore: ':' } }),
  },
});
const { client, servers, everywhere } = useTwoRegions(schema);
const sessionIn = (region: 'us' | 'eu') => client(region, { connectMillis: 60_000 }).session();
const outdated = { code: 'precondition_failed' };

const first = {
  name: 'Ada',
  place: { set: { x: 1 } },
  nick: 'ada',
  subscribed: true,
  locked: false,
  best: 5,
  fastest: 5,
  tags: ['old'],
  bans: ['eve'],
  links: { set: { home: 'a', work: 'b' } },
};

/** A clerk in us opens the form of a profile that both regions have. */
async function openProfile() {
  const [id, { profile }] = [randomUUID(), sessionIn('us')];
  await profile.create(id, first);
  await everywhere((session) => session.profile.read(id));
  const read = await profile.read(id);
  const form = (changes: object) =>
    Object.fromEntries(Object.entries({ ...read.value, ...changes }).map(([field, set]) => [field, { set }]));
  const save = (changes: object, condition: object = { basedOn: read }) =>
    profile.update(id, form(changes) as never, condition);
  const valueOf = async () => (await everywhere((session) => session.profile.read(id)))[0]!.value;
  return { id, read, profile, save, valueOf };
}

describe('a form that sends back all that it has read', { timeout: 60_000 }, () => {
  it.each<object>([
    { subscribed: false },
    { locked: true },
    { email: 'ada@example.org' },
    { place: null },
    { nick: 'countess' },
    { status: 'verified' },
    { best: 9 },
    { fastest: 1 },
  ])('fails after another user has written %j', async (change) => {
    const { id, profile, save, valueOf } = await openProfile();
    await profile.update(id, change);
    await expect(save({ name: 'Ada L.' })).rejects.toMatchObject({
      ...outdated,
      message: expect.stringContaining(`Field '${Object.keys(change)[0]}': It has changed since your read`),
    });
    expect(await valueOf()).toMatchObject({ ...change, name: 'Ada' });
  });

  it('keeps what others have added, and wins with a conflict in a register that both have changed', async () => {
    const { id, profile, save, valueOf } = await openProfile();
    await profile.update(id, { name: 'Augusta', tags: { add: ['new'] }, links: { at: { home: 'c' } } });
    await save({ name: 'Ada L.' });
    expect(await valueOf()).toMatchObject({ name: 'Ada L.', tags: ['new', 'old'], links: { home: 'c' } });
    expect((await profile.conflicts({ id })).conflicts).toMatchObject([{ field: 'name' }]);
  });

  it.each(['basedOn', 'ifUnchanged'])('leaves its flags to another region, with %s', async (option) => {
    const { id, read: stale, profile, valueOf } = await openProfile();
    await profile.update(id, { subscribed: false, locked: true });
    await valueOf();
    const read = await profile.read(id);
    servers.cut();
    await sessionIn('eu').profile.update(id, { subscribed: stale.value!.subscribed, locked: false });
    await profile.update(id, { name: 'Ada L.', subscribed: false, locked: true }, { [option]: read });
    servers.heal();
    expect(await valueOf()).toMatchObject({ name: 'Ada L.', subscribed: true, locked: false });
  });

  it('keeps what another region has written to the fields that it has not touched', async () => {
    const { id, profile, save, valueOf } = await openProfile();
    servers.cut();
    const theirs = { email: 'ada@example.org', nick: 'countess', place: null };
    await sessionIn('eu').profile.update(id, theirs);
    await save({ name: 'Ada L.' });
    servers.heal();
    expect(await valueOf()).toMatchObject({ ...theirs, name: 'Ada L.' });
    expect((await profile.conflicts({ id })).conflicts).toEqual([]);
  });

  it('ends a conflict with the value that it has shown', async () => {
    const { id, profile, save } = await openProfile();
    await profile.update(id, { name: 'Augusta' });
    await save({ name: 'Ada L.' });
    await profile.update(id, { name: 'Ada L.' }, { basedOn: await profile.read(id) });
    expect((await profile.conflicts({ id })).conflicts).toEqual([]);
  });

  it.each<[string, object, object]>([
    ['a key of a map', { links: { at: { work: 'c' } } }, { links: { home: 'a' } }],
    ['an element that was added again', { tags: { add: ['old'] } }, { tags: [] }],
    ['a removal that wins', { bans: { remove: ['bob'] } }, { bans: ['bob', 'eve'] }],
  ])('does not undo %s', async (_, change, edit) => {
    const { id, profile, save, valueOf } = await openProfile();
    await profile.update(id, change);
    const before = await valueOf();
    await expect(save(edit)).rejects.toMatchObject(outdated);
    expect(await valueOf()).toEqual(before);
  });

  it('takes the result of `merge` for the value that it has read', async () => {
    const { id, profile, valueOf } = await openProfile();
    servers.cut();
    for (const [visits, region] of (['us', 'eu'] as const).entries())
      await sessionIn(region).profile.update(
        id,
        { visits },
        { basedOn: await sessionIn(region).profile.read(id) },
      );
    servers.heal();
    await valueOf();
    const read = await profile.read(id);
    await profile.update(id, { best: 9 });
    await profile.update(id, { name: 'Ada L.', visits: read.value!.visits }, { basedOn: read });
    expect(await valueOf()).toMatchObject({ name: 'Ada L.', visits: 1 });
  });

  it('does not subscribe a customer again if it has kept only the version', async () => {
    const { id, read, profile } = await openProfile();
    await profile.update(id, { subscribed: false });
    const saving = profile.update(
      id,
      { name: 'Ada L.', subscribed: true },
      { basedOn: { version: read.version } },
    );
    await expect(saving).rejects.toMatchObject(outdated);
  });
});

it('a transaction can switch a flag, and switch it back', { timeout: 60_000 }, async () => {
  const [id, session] = [`a:${randomUUID()}`, sessionIn('us')];
  await session.account.create(id, { subscribed: true });
  await session.transact('a', 'toggle', async (tx) => {
    await tx.account.read(id);
    for (const subscribed of [false, true]) tx.account.update(id, { subscribed });
  });
  expect((await session.account.read(id, { consistency: 'strong' })).value?.subscribed).toBe(true);
});

it(
  'a lower number for a maximum is rejected with the operator that accepts it',
  { timeout: 60_000 },
  async () => {
    const { id, profile } = await openProfile();
    await expect(profile.update(id, { best: 3 })).rejects.toThrow('{ raise: 3 }');
    await expect(profile.update(id, { fastest: 7 })).rejects.toThrow('{ lower: 7 }');
  },
);

it("the guide's form saves line ends as \\n, and undoes no change", { timeout: 60_000 }, async () => {
  type Form = { value: object; read: object };
  const { openForm, saveForm } = load<{
    openForm: (session: unknown, id: string) => Promise<Form>;
    saveForm: (session: unknown, id: string, body: unknown) => Promise<Form>;
  }>('./card-form.js');
  const session = sessionIn('us');
  const cards = (session as unknown as Session<atollSchema.Atoll>).entities('card');
  const edited = ({ value, read }: Form, changes: object) =>
    JSON.parse(JSON.stringify({ value: { ...value, ...changes }, read })) as unknown;
  await cards.create('1', { title: 'Plan', isPublic: true } as never);
  const form = await saveForm(session, '1', edited(await openForm(session, '1'), { notes: 'a\r\nb' }));
  expect(form.value).toEqual({ title: 'Plan', isPublic: true, notes: 'a\nb' });
  const stale = await openForm(session, '1');
  await saveForm(session, '1', edited(stale, { notes: 'c' }));
  expect((await saveForm(session, '1', edited(stale, { title: 'Do' }))).value).toMatchObject({
    title: 'Do',
    notes: 'c',
  });
  await cards.create('long', { title: 'Plan', notes: 'word '.repeat(120_000) } as never);
  await saveForm(session, 'long', edited(await openForm(session, 'long'), { title: 'Ship' }));
  await cards.update('1', { isPublic: false } as never);
  await expect(saveForm(session, '1', edited(form, { title: 'Ship' }))).rejects.toMatchObject(outdated);
});
