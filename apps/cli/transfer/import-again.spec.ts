import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { defineAtoll, entity, lastWriterWins, maxRegister } from '@atoll/schema';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';

const fields = { name: lastWriterWins(z.string().toLowerCase()) };
const schema = defineAtoll({
  entities: {
    customer: entity({ fields }),
    member: entity({ fields, onDelete: 'delete-wins' }),
    account: entity({ fields, consistency: 'strong' }),
    offer: entity({ fields, historyDays: 7, expires: '2d' }),
    cart: entity({ fields, historyDays: 7, expires: true }),
    login: entity({
      fields: { ...fields, endsAt: maxRegister() },
      historyDays: 7,
      onDelete: 'delete-wins',
      expires: { at: 'endsAt' },
    }),
  },
});
const { client, regionOf, everywhere, atoll } = useTwoRegions(schema);

const directory = mkdtempSync(join(tmpdir(), 'atoll-import-'));
afterAll(() => rmSync(directory, { recursive: true }));

function importInto(type: string, input: string | Buffer, ...flags: string[]) {
  const path = join(directory, 'input');
  writeFileSync(path, input);
  return atoll('import', type, path, ...(String(input).startsWith('{') ? [] : ['--csv']), ...flags);
}

describe.each(['customer', 'member', 'account'] as const)('an erased %s', (type) => {
  const listed = () =>
    everywhere(async (session) => (await session[type].list()).entities.map(({ id }) => id).join());
  const erase = async (id: string) =>
    expect(await atoll('erase', type, id, '--reason', 'asked', '--apply')).toMatchObject({ code: 0 });

  it('is skipped and named, while the mirror deletes the others', async () => {
    const erased = ['ada', 'ben', 'cy', 'di'];
    const lines = (ids: string[]) => `id,name\n${ids.map((id) => `${id},secret\n`).join('')}`;
    await importInto(type, lines([...erased, 'deleted', 'left']));
    for (const id of erased) await erase(id);
    await client('us').session()[type].delete('deleted');
    const rejected = join(directory, 'rejected');
    const flags = ['--mirror', '--apply', '--expect-rows', '6', '--rejected', rejected];
    const { code, out, err } = await importInto(type, lines([...erased, 'deleted', 'ada']), ...flags);
    expect([code, out]).toEqual([1, '6 lines: 1 created, 0 changed, 0 unchanged, 5 rejected; 1 deleted\n']);
    for (const [at, id] of erased.entries()) expect(err).toContain(`line ${at + 2}: "${id}" was erased`);
    expect(readFileSync(rejected, 'utf8')).toBe('id,name\n');
    expect(await importInto(type, lines(['ben']), '--existing')).toMatchObject({ code: 1 });
    expect(await importInto(type, lines(['ben']), '--existing', '--restoring')).toMatchObject({ code: 0 });
    expect(await listed()).toEqual(['deleted', 'deleted']);
  });

  it('is written and named with --restoring, and then follows the rule of a delete', async () => {
    const input = 'id,name\nada,back\n';
    expect(await importInto(type, input, '--restoring')).toMatchObject({
      code: 0,
      err: expect.stringContaining('line 2: "ada" was erased, and --restoring creates it again'),
    });
    await client('us').session()[type].delete('ada');
    expect(await importInto(type, input)).toMatchObject({ code: 0, err: '' });
    expect(await listed()).toEqual(['ada,deleted', 'ada,deleted']);
  });
});

describe('an equal line', () => {
  const writesOf = async (type: string, id: string) =>
    (await regionOf(client('us'), 'us').history({ type, id }, { limit: 9 })).entries.map(
      ({ changes }) => changes.length,
    );

  it.each([
    ['offer', ['--update'], [0, 1]],
    ['cart', ['--update', '--existing'], [0, 1]],
    ['offer', ['--mirror', '--apply', '--expect-rows', '2'], [0, 1]],
    ['offer', ['--mirror'], [1]],
    ['offer', [], [1]],
    ['customer', ['--update'], [1]],
  ])('of %s with %j leaves writes with %j changes', async (type, flags, writes) => {
    const ids = [`equal${flags.join('')}`, `transformed${flags.join('')}`];
    const input = `id,name\n${ids[0]},tea\n${ids[1]},TEA\n`;
    await importInto(type, input);
    expect(await importInto(type, input, ...flags)).toMatchObject({
      code: 0,
      out: expect.stringContaining('0 changed, 2 unchanged'),
    });
    for (const id of ids) expect(await writesOf(type, id)).toEqual(writes);
  });

  it('of an entity that has ended gets the reason', async () => {
    const line = (endsAt: number) => `{"id":"a","endsAt":${endsAt}}`;
    const endsAt = Date.now() + 500;
    await importInto('login', line(endsAt));
    await expect.poll(() => Date.now() > endsAt).toBe(true);
    const { code, err } = await importInto('login', line(endsAt + 60_000), '--update');
    expect([code, err]).toEqual([1, expect.stringMatching(/^line 1: .*deadline/m)]);
  });
});

describe('a file that is not UTF-8', () => {
  /** In GBK, the first name is also valid UTF-8, and the second is not. */
  const [valid, invalid] = ['\xd0\xbb\xd3\xa2', '\xcd\xf5\xce\xb0'];
  it.each([
    [`id,name\ngbk,${valid}\n2,${invalid}\n`, 3],
    [`${invalid}\nid,name\ngbk,${valid}\n`, 1],
    [`id,name,${invalid}\ngbk,${valid},\n`, 1],
    [`{"id":"gbk","name":"${valid}"}\n{"id":"2","name":"${invalid}"}\n`, 2],
  ])('stores nothing: %j', async (text, line) => {
    const { code, err } = await importInto('customer', Buffer.from(text, 'latin1'));
    expect(code).toBe(1);
    expect(err).toMatch(new RegExp(`line ${line}: the text is not UTF-8\n.*"CSV UTF-8".*iconv`));
    expect((await client('us').session().customer.read('gbk')).value).toBeNull();
  });
});
