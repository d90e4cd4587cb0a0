import { randomUUID } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation } from '@atoll/api/types.js';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { combineRegions, retryCall } from '@atoll/client/internal';
import { addWinsMap, addWinsSet, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';

useFastClock();

const lowerCase = z.string().toLowerCase();
const login = entity({
  fields: {
    name: lastWriterWins(lowerCase),
    tags: addWinsSet(lowerCase),
    byApp: addWinsMap(addWinsSet(lowerCase)),
  },
});
const common = { name: lastWriterWins(z.string()), visits: counter() };
const releaseWith = (fields: typeof common) =>
  defineAtoll({
    entities: { login, user: entity({ fields }), guest: entity({ fields, onDelete: 'delete-wins' }) },
  });
const withPhone = { ...common, phone: lastWriterWins(z.string()) };
const releases = { us: releaseWith(common), eu: releaseWith(withPhone) };

type Region = keyof typeof releases;
let servers: MemoryApiServers;
const at = {} as Record<Region, RegionClient>;

beforeAll(async () => {
  servers = await MemoryApiServers.started([], releases);
  for (const region of ['us', 'eu'] as const) {
    at[region] = createRegionClient({ region, url: (await servers.listen(region)).base });
    await vi.waitUntil(() => at[region].isReady(), apiServerStartMillisMax);
  }
  await write('us', 'user', 'ann', set('name', 'Ann'));
  await converged();
}, apiServerStartMillisMax);
afterAll(async () => {
  for (const client of Object.values(at)) client.close();
  await servers?.stop();
});

const set = (field: string, value: string): FieldOperation => ({ field, op: 'set', value });
const converged = () => awaitConvergence([at.us, at.eu], apiServerStartMillisMax);
const atoll = (line: string, ...more: string[]) =>
  runAtoll({ us: at.us.url, eu: at.eu.url }, [...line.split(' '), ...more]);

/** Without operations, it deletes. */
function write(region: Region, type: string, id: string, ...operations: FieldOperation[]) {
  const options = { mutationId: randomUUID() };
  return retryCall(() =>
    operations.length > 0
      ? at[region].change({ type, id }, { operations }, options)
      : at[region].remove({ type, id }, options),
  );
}

async function fileWith(text: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'atoll-input-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, 'input'), text);
  return join(directory, 'input');
}

describe('a command that cannot do what it was asked for', () => {
  it.each([
    ['clear user phnoe --apply', 2, "no field 'phnoe'"],
    ['clear user phnoe', 2, "no field 'phnoe'"],
    ['clear user name --apply', 1, 'user.name is still declared'],
    ['clear usre --apply', 2, 'usre'],
    ['erase user nan --reason ticket --apply', 4, 'user/nan was never written'],
    ['erase usre ann --reason ticket --apply', 2, 'usre'],
    ['undo user nan --since 2020-01-01T00:00Z --apply', 1, 'no change matches'],
    ['undo user --since 2020-01-01T00:00Z --caller nobody --apply', 1, 'no change matches'],
    ['verify user nan', 4, 'user/nan was never written'],
    ['verify usre', 2, 'usre'],
    ['export usre', 2, 'usre'],
    ['publish usre', 2, 'usre'],
    ['query user byNaem', 2, 'byNaem'],
    ['conflicts list --type user --field naem', 2, 'naem'],
    ['type move usre --to strong --apply', 2, 'usre'],
    ['region remove ue --apply', 2, "'ue'"],
    ['escrow drain --region us --to ue --apply', 2, "'ue'"],
  ])('fails: atoll %s', async (line, code, message) => {
    expect(await atoll(line)).toMatchObject({ code, err: expect.stringContaining(message) });
  });

  it('fails if it has no endpoint of a region that it must ask', async () => {
    expect(await runAtoll({ us: at.us.url }, ['wait', '--converged'])).toMatchObject({
      code: 5,
      out: expect.stringContaining('eu: not asked'),
    });
  });

  it('fails if no region is there to remove another region', async () => {
    const result = await runAtoll({ eu: 'http://127.0.0.1:1' }, ['region', 'remove', 'eu', '--apply']);
    expect(result.code).toBe(2);
  });

  it.each([
    ['--csv --update', 'id,name\nann,x\n'],
    ['--update', '{"id":"ann","name":"x"}\n'],
  ])('fails for a mistyped --ignore, and imports nothing, with %s', async (flags, text) => {
    const result = await atoll(`import user ${flags} --ignore naem`, await fileWith(text));
    expect(result).toMatchObject({ code: 2, err: expect.stringContaining('"naem"') });
    expect((await at.us.read({ type: 'user', id: 'ann' })).value).toMatchObject({ name: 'Ann' });
  });
});

it('an import ignores a key that only a later line has', async () => {
  const file = await fileWith('{"id":"a","name":"a"}\n{"id":"b","name":"b","old":1}\n');
  expect(await atoll('import user --ignore old,visits', file)).toMatchObject({ code: 0 });
});

it.each([
  ['erase', 'erase user erase --reason ticket --apply'],
  ['undo', 'undo user undo --since 2020-01-01T00:00Z --apply'],
])('a retried %s succeeds, and the entity can be verified', async (id, line) => {
  await write('us', 'user', id, set('name', 'Ann'));
  for (const command of [line, line, 'wait --converged', `verify user ${id}`])
    expect(await atoll(command), command).toMatchObject({ code: 0 });
});

it.each([
  ['a register', { name: 'Ann' }],
  ['a set', { tags: ['Ann', 'b'] }],
  ['a map', { byApp: { shop: ['Ann'] } }],
  ['a set that needs two changes', { tags: Array.from({ length: 501 }, (_, index) => `Tag${index}`) }],
])('a second import of %s writes no event, although the value schema transforms it', async (_name, value) => {
  const id = randomUUID();
  const file = await fileWith(JSON.stringify({ id, ...value }));
  const mirror = () => atoll('import login --mirror --apply --expect-rows 1', file);
  expect((await mirror()).out).toContain('1 created');
  expect((await mirror()).out).toContain('1 unchanged');
  expect((await at.us.history({ type: 'login', id }, {})).entries).toHaveLength(1);
});

describe.each(['user', 'guest'] as const)('the restore of a %s that the older region has deleted', (type) => {
  async function conflicting() {
    const id = randomUUID();
    await write('eu', type, id, set('phone', '555'), { field: 'visits', op: 'increment', by: 3 });
    await converged();
    servers.cut();
    await write('us', type, id);
    const { dot } = await write('eu', type, id, set('name', 'Bob'));
    servers.heal();
    await converged();
    return { id, dot };
  }

  it.each([
    ['--region us', 1, [{ field: 'phone' }], null],
    ['--region eu', 1, [{ field: 'phone' }], null],
    ['--region eu --write-in eu', 0, [], '555'],
  ])('lists the fields that do not come back, with %s', async (flags, code, left, phone) => {
    const { id, dot } = await conflicting();
    const { version } = await at.eu.read({ type, id });
    const result = await atoll(
      `conflicts resolve ${type} ${id} --keep ${dot} --observed ${version} --output json ${flags}`,
    );
    expect([result.code, JSON.parse(result.out || 'null')], result.err).toMatchObject([code, { left }]);
    await converged();
    expect((await at.eu.read({ type, id })).value).toEqual({ name: 'Bob', visits: 3, phone });
  });

  it.each(['us', 'eu'] as const)('lists them for a client in %s', async (region) => {
    const { id, dot } = await conflicting();
    const regions = Object.values(at).map((one) => createRegionClient({ region: one.region, url: one.url }));
    const client = combineRegions<typeof releases.us>(regions, { nearest: region, connectMillis: 60_000 });
    onTestFinished(() => client.close());
    const entities = client.session()[type];
    const basedOn = await entities.read(id);
    const [conflict] = (await entities.conflicts({ id })).conflicts;
    const side = conflict!.sides.find((one) => one.dot === dot)!;
    expect((await entities.restore(conflict!, side, { basedOn })).left).toMatchObject([{ field: 'phone' }]);
  });
});
