import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation, JsonObject } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { combineRegions, retryCall } from '@atoll/client/internal';
import { OperatingError } from '@atoll/core/errors.js';
import * as schema from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from '@atoll/test/api/memory-api-servers.js';
import { useFastClock } from '@atoll/test/fast-clock.js';
import { buildCli } from '../cli.js';
import type { UndoneEntity } from './undo-changes.js';
import { ValueWriter } from './value-writer.js';

useFastClock();

const { addWinsSet, boundedCounter, counter, entity, lastWriterWins } = schema;
const fields = { title: lastWriterWins(), tags: addWinsSet(), votes: counter(), body: schema.text() };
const partitioned = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
let today = '2026-01-01';
const futureDay = z.iso.date().refine((day) => day > today);
const releaseWith = (size: z.ZodType<string, string>) =>
  schema.defineAtoll({
    entities: {
      shirt: entity({
        fields: {
          title: lastWriterWins(),
          size: lastWriterWins(size),
          tags: addWinsSet(size),
          byUser: schema.addWinsMap(schema.multiValue(size)),
        },
      }),
      booking: entity({
        fields: { title: lastWriterWins(futureDay, { required: true }), votes: counter() },
        consistency: 'strong',
      }),
      coat: entity({ fields: { title: lastWriterWins(size, { required: true }), votes: counter() } }),
      card: entity({ fields }),
      user: entity({
        ...partitioned,
        fields: { title: lastWriterWins(z.string(), { required: true }), votes: counter() },
        unique: { fields: ['title'], claims: 'claim' },
      }),
      claim: entity({ ...partitioned, fields: { owner: lastWriterWins() } }),
      task: entity({ fields: { title: lastWriterWins(z.string(), { required: true }), votes: counter() } }),
      quota: entity({ fields: { units: boundedCounter({ min: 0, max: 10 }) } }),
      page: entity({ fields, onDelete: 'delete-wins' }),
      account: entity({
        fields: { title: lastWriterWins(), tags: addWinsSet(), votes: counter() },
        consistency: 'strong',
      }),
      stock: entity({
        fields: {
          title: lastWriterWins(),
          units: boundedCounter({ min: 0 }),
          best: schema.maxRegister(),
        },
      }),
    },
  });
const callers = ['app', 'script', 'operator'] as const;
type Caller = (typeof callers)[number];
type Region = 'us' | 'eu';
const tokenOf = (caller: Caller): string => `the-access-token-of-${caller}`;
const waitMillis = apiServerStartMillisMax;

let servers: MemoryApiServers;
const clients = new Map<string, RegionClient>();
const client = (caller: Caller, region: Region = 'us'): RegionClient => clients.get(`${caller} ${region}`)!;
beforeAll(async () => {
  const tokens = callers.map((name) => ({ name, role: 'write', token: tokenOf(name) }) as const);
  servers = await MemoryApiServers.started(tokens, {
    us: releaseWith(z.enum(['S'])),
    eu: releaseWith(z.enum(['S', 'XL'])),
  });
  for (const region of ['us', 'eu']) {
    const { base: url } = await servers.listen(region);
    for (const { name, token } of tokens)
      clients.set(`${name} ${region}`, createRegionClient({ region, url, token }));
  }
}, waitMillis);
afterEach(() => {
  servers.heal();
  vi.restoreAllMocks();
});
afterAll(async () => {
  for (const one of clients.values()) one.close();
  await servers?.stop();
}, waitMillis);

async function atoll(line: string, region: Region = 'us') {
  let code: number | undefined;
  const printed = { out: '', err: '' };
  const cli = buildCli({
    streams: { out: (text) => (printed.out += text), err: (text) => (printed.err += text) },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  const target = [
    '--endpoint',
    `${region}=${client('operator', region).url}`,
    '--token',
    tokenOf('operator'),
  ];
  await cli.parseAsync([...line.split(' '), ...target], { from: 'user' });
  return { code, ...printed };
}

/** The entities that `atoll undo` lists, by id. */
async function undo(line: string): Promise<Record<string, UndoneEntity>> {
  const { code, out, err } = await atoll(`undo ${line} --output json`);
  expect([0, 1], err).toContain(code);
  const listed = out.split('\n').flatMap((text) => (text === '' ? [] : (JSON.parse(text) as UndoneEntity)));
  return Object.fromEntries(listed.map((one) => [one.id, one]));
}

const resultsOf = async (line: string) =>
  Object.fromEntries(Object.values(await undo(line)).map(({ id, result }) => [id, result]));

/** @param path `type/id` */
function write(
  by: RegionClient,
  path: string,
  change: readonly FieldOperation[] | 'delete',
  mutationId = newMutationId(by.region),
) {
  const [type = '', id = ''] = path.split('/');
  return retryCall(
    () =>
      change === 'delete'
        ? by.remove({ type, id }, { mutationId })
        : by.change({ type, id }, { operations: change }, { mutationId }),
    { timeoutMillis: waitMillis },
  );
}

const converged = () => awaitConvergence([client('app'), client('app', 'eu')], waitMillis);

/** The value in eu, which receives the changes of the undo from us. */
async function valueOf(path: string): Promise<JsonObject | null> {
  const [type = '', id = ''] = path.split('/');
  await converged();
  return (await client('app', 'eu').read({ type, id })).value;
}

/** A time after all writes so far, and before all later ones. */
async function now(): Promise<string> {
  const millis = Date.now() + 2;
  await vi.waitUntil(() => Date.now() > millis, { interval: 1, timeout: waitMillis });
  return new Date(millis).toISOString();
}

const title = (value: string): FieldOperation => ({ field: 'title', op: 'set', value });
const tag = (element: string): FieldOperation => ({ field: 'tags', op: 'add', element });
const vote: FieldOperation = { field: 'votes', op: 'increment', by: 1 };
const units = (op: string, by: number): FieldOperation => ({ field: 'units', op, by });
const best = (value: number): FieldOperation => ({ field: 'best', op: 'raise', value });

describe('atoll undo', () => {
  it('restores a required date that has passed', async () => {
    await write(client('app'), 'booking/1', [title('2026-02-01'), vote]);
    const since = await now();
    await write(client('script'), 'booking/1', 'delete');
    today = '2026-03-01';
    expect(await undo(`booking --since ${since} --apply`)).toMatchObject({
      1: { result: 'restored', left: [] },
    });
    expect(await valueOf('booking/1')).toEqual({ title: '2026-02-01', votes: 1 });
  });

  it('does not restore an entity without the value of a required field', async () => {
    await write(client('app', 'eu'), 'coat/1', [title('XL'), vote]);
    const since = await now();
    await write(client('script', 'eu'), 'coat/1', 'delete');
    expect(await undo(`coat --since ${since} --apply`)).toMatchObject({
      1: { result: 'skipped', reason: expect.stringContaining('"XL"') as string },
    });
    expect(await valueOf('coat/1')).toBeNull();
  });

  it.each(['card', 'page', 'account'])(
    'restores, reverts and deletes a %s, and only with --apply',
    async (type) => {
      const typing = (insert: string) =>
        type === 'account' ? [] : [{ field: 'body', op: 'splice', index: 0, delete: 0, insert }];
      for (const id of ['gone', 'spoiled', 'untouched'])
        await write(client('app'), `${type}/${id}`, [title(id), tag('a'), vote, ...typing('text')]);
      const values = () =>
        Promise.all(['gone', 'spoiled', 'untouched', 'new'].map((id) => valueOf(`${type}/${id}`)));
      const before = await values();
      const since = await now();
      const script = client('script', 'eu');
      await write(script, `${type}/gone`, [vote]);
      await write(script, `${type}/gone`, 'delete');
      await write(script, `${type}/spoiled`, [title('x'), tag('x'), vote, ...typing('x')]);
      await write(script, `${type}/new`, [title('x')]);
      const spoiled = await values();

      const results = { gone: 'restored', new: 'deleted', spoiled: 'reverted' };
      expect(await resultsOf(`${type} --since ${since}`)).toEqual(results);
      expect(await values()).toEqual(spoiled);
      expect(await resultsOf(`${type} --since ${since} --apply`)).toEqual(results);
      expect(await values()).toEqual(before);
      expect(await atoll(`undo ${type} --since ${since} --caller script --apply`)).toMatchObject({
        code: 0,
        out: '3 entities: 0 restored, 0 reverted, 0 deleted, 3 unchanged, 0 skipped\n',
      });
      expect(await values()).toEqual(before);
    },
  );

  it('skips what another caller changed later, and what was changed after --until', async () => {
    const ids = ['other', 'same', 'no-effect', 'earlier', 'only-other'];
    for (const id of ids) await write(client('app'), `card/${id}`, [title('correct')]);
    const since = await now();
    for (const id of ['earlier', 'only-other']) await write(client('app'), `card/${id}`, [vote]);
    for (const id of ids.slice(0, 4)) await write(client('script'), `card/${id}`, [title('wrong')]);
    await write(client('app'), 'card/other', [vote]);
    await write(client('app'), 'card/no-effect', [title('wrong')]);
    const until = await now();
    await write(client('script'), 'card/same', [vote]);

    expect(await resultsOf(`card other --since ${since}`)).toEqual({ other: 'skipped' });
    const { code, out } = await atoll(`undo card --since ${since} --until ${until} --caller script --apply`);
    expect(code).toBe(1);
    expect(out.replaceAll(/ at \S+Z/g, '').split('\n')).toEqual([
      'reverted  "earlier": first changed by script',
      'reverted  "no-effect": first changed by script',
      'skipped   "other": changed later, by app',
      'skipped   "same": changed later, by script',
      '4 entities: 0 restored, 2 reverted, 0 deleted, 0 unchanged, 2 skipped',
      '',
    ]);
    expect(await valueOf('card/earlier')).toMatchObject({ title: 'correct', votes: 1 });
    for (const id of ['other', 'same'])
      expect(await valueOf(`card/${id}`)).toMatchObject({ title: 'wrong', votes: 1 });
  });

  it('skips an entity that another caller changes during the undo', async () => {
    const since = await now();
    await write(client('script'), 'card/raced', [title('wrong')]);
    vi.spyOn(ValueWriter.prototype, 'write').mockImplementationOnce(async function (
      this: ValueWriter,
      targets,
    ) {
      await write(client('app'), 'card/raced', [vote]);
      return this.write(targets);
    });
    expect(await resultsOf(`card --since ${since} --apply`)).toEqual({ raced: 'skipped' });
    expect(await valueOf('card/raced')).toMatchObject({ votes: 1 });
  });

  it('waits for a partitioned region, keeps its earlier change, and counts a retried command once', async () => {
    const since = await now();
    servers.cut();
    const [legitimate, mistaken] = [newMutationId('eu'), newMutationId('us')];
    await write(client('app', 'eu'), 'card/cut', [tag('kept')]);
    await write(client('app', 'eu'), 'card/cut', [vote], legitimate);
    await now();
    await write(client('script'), 'card/cut', [title('wrong'), vote], mistaken);
    await write(client('app'), 'card/cut', [vote], legitimate);
    const until = await now();
    await write(client('script', 'eu'), 'card/cut', [title('wrong'), vote], mistaken);

    const line = `card --since ${since} --until ${until} --caller script --apply`;
    const rejected = await atoll(`undo ${line} --max-wait 200`);
    expect(rejected).toMatchObject({ code: 5, out: '', err: expect.stringContaining('--alone') });
    servers.heal();
    expect(await resultsOf(line)).toEqual({ cut: 'reverted' });
    expect(await valueOf('card/cut')).toMatchObject({ title: null, tags: ['kept'], votes: 1 });
  });

  it('continues an entity that an interrupted run has restored in part, and can itself be undone', async () => {
    const tags = (from: number) => Array.from({ length: 600 }, (_, index) => tag(`${from + index}`));
    for (const from of [0, 600]) await write(client('app'), 'card/large', tags(from));
    const before = await valueOf('card/large');
    const since = await now();
    await write(client('script'), 'card/large', 'delete');
    const undone = await now();
    const { commands } = servers.at('us').process;
    const handle = commands.handle.bind(commands);
    let isStopped = false;
    vi.spyOn(commands, 'handle').mockImplementation(async (command, ...rest) => {
      const outcome = await handle(command, ...rest);
      isStopped ||= command.entity.id === 'large' && !command.isDryRun;
      return outcome;
    });
    vi.spyOn(servers.at('us'), 'beforeOperation').mockImplementation((name) => {
      if (isStopped && name === 'Batch')
        throw new OperatingError('permission_denied', 'The token was removed.');
    });
    const line = `card --since ${since} --caller script --apply`;
    expect((await atoll(`undo ${line}`)).code).toBe(4);
    vi.restoreAllMocks();
    // One operation of the first change sets the counter.
    expect((await valueOf('card/large'))?.tags).toHaveLength(999);

    expect(await resultsOf(line)).toEqual({ large: 'reverted' });
    expect(await valueOf('card/large')).toEqual(before);
    expect(await resultsOf(`card --since ${undone} --until ${await now()} --apply`)).toEqual({
      large: 'deleted',
    });
  });

  describe.each(['script', 'operator'] as const)('after an undo of two mistakes by the %s', (caller) => {
    /** Writes both mistakes, and returns the times around them. */
    async function makeMistakes(id: string) {
      await write(client('app'), `card/${id}`, [title('correct')]);
      const start = await now();
      await write(client(caller), `card/${id}`, [title('wrong')]);
      const middle = await now();
      await write(client(caller), `card/${id}`, [title('worse')]);
      return { start, middle, end: await now() };
    }
    const run = async (id: string, period: string) => (await undo(`card ${id} ${period} --apply`))[id];
    const titleOf = async (id: string) => (await valueOf(`card/${id}`))?.title;

    it('brings no mistake back for a part of the period', async () => {
      const id = `part-${caller}`;
      const { start, middle, end } = await makeMistakes(id);
      expect(await run(id, `--since ${start}`)).toMatchObject({ result: 'reverted' });
      for (const until of ['', ` --until ${end}`, ` --until ${await now()}`])
        for (const by of ['', ` --caller ${caller}`]) {
          const period = `--since ${middle}${until}${by}`;
          expect(await run(id, period), period).toMatchObject({ result: 'skipped' });
          expect((await atoll(`undo card ${id} --since ${start}${until}${by} --apply`)).out).toContain(
            '1 unchanged',
          );
        }
      expect(await titleOf(id)).toBe('correct');
    });

    it('does not revert that undo for a period without an end', async () => {
      const id = `open-${caller}`;
      const { start, end } = await makeMistakes(id);
      await run(id, `--since ${start}`);
      for (const by of ['', ' --caller operator'])
        expect(await run(id, `--since ${end}${by}`)).toMatchObject({
          result: 'skipped',
          reason: expect.stringContaining('--until') as string,
        });
      expect(await titleOf(id)).toBe('correct');
    });

    it('undoes a part of the period once that undo is reverted, and then the rest', async () => {
      const id = `narrower-${caller}`;
      const { start, middle, end } = await makeMistakes(id);
      await run(id, `--since ${start}`);
      await run(id, `--since ${end} --until ${await now()}`);
      expect(await titleOf(id)).toBe('worse');
      await run(id, `--since ${middle}`);
      expect(await titleOf(id)).toBe('wrong');
      await run(id, `--since ${start}`);
      expect(await run(id, `--since ${middle}`)).toMatchObject({ result: 'skipped' });
      expect(await titleOf(id)).toBe('correct');
    });

    it('brings no mistake back for a period that overlaps a further undo', async () => {
      const id = `overlap-${caller}`;
      const { start, middle } = await makeMistakes(id);
      await run(id, `--since ${start}`);
      const again = await now();
      await write(client(caller), `card/${id}`, [title('worst')]);
      expect(await run(id, `--since ${again}`)).toMatchObject({ result: 'reverted' });
      expect(await run(id, `--since ${middle}`)).toMatchObject({ result: 'skipped' });
      expect(await titleOf(id)).toBe('correct');
    });
  });

  it('keeps an earlier undo that the next mistake had not seen', async () => {
    await write(client('app'), 'card/unseen', [title('correct')]);
    const since = await now();
    await write(client('app'), 'card/unseen', [title('wrong')]);
    await converged();
    servers.cut();
    await undo(`card unseen --since ${since} --apply --alone`);
    await now();
    await write(client('script', 'eu'), 'card/unseen', [vote]);
    servers.heal();
    expect(await resultsOf(`card unseen --since ${since} --caller script --apply`)).toEqual({
      unseen: 'reverted',
    });
    expect(await valueOf('card/unseen')).toMatchObject({ title: 'correct', votes: 0 });
  });

  it('leaves bounded counters and one-way fields, unless a delete has emptied them', async () => {
    const ids = ['changed', 'deleted', 'filled-again', 'sold-out'];
    for (const id of ids)
      await write(client('app'), `stock/${id}`, [title('correct'), units('increment', 10), best(5)]);
    await write(client('app'), 'stock/deleted', [{ ...units('reserve', 2), forMillis: 600_000 }]);
    const since = await now();
    const script = client('script');
    await write(script, 'stock/changed', [title('wrong'), units('spend', 3), best(9)]);
    await write(script, 'stock/sold-out', [units('spend', 10)]);
    await write(script, 'stock/filled-again', 'delete');
    await write(script, 'stock/filled-again', [units('increment', 1)]);
    servers.cut();
    await write(script, 'stock/deleted', 'delete');
    // A bounded counter can be written again when every region has the delete.
    const early = await atoll(`undo stock deleted --since ${since} --apply --alone --max-wait 200`);
    expect(early).toMatchObject({
      code: 5,
      err: expect.stringContaining('not every region has confirmed the delete'),
    });
    servers.heal();

    const listed = Object.values(await undo(`stock --since ${since} --apply`));
    expect(listed.map(({ id, result, left }) => [id, result, left.map(({ field }) => field).sort()])).toEqual(
      [
        ['changed', 'reverted', ['best', 'units']],
        ['deleted', 'restored', ['units']],
        ['filled-again', 'reverted', ['units']],
        ['sold-out', 'unchanged', ['units']],
      ],
    );
    expect(await Promise.all(ids.map((id) => valueOf(`stock/${id}`)))).toMatchObject([
      { title: 'correct', units: { value: 7 }, best: 9 },
      { title: 'correct', units: { value: 8 }, best: 5 },
      { title: 'correct', units: { value: 1 }, best: 5 },
      { units: { value: 0 } },
    ]);
  });

  it('restores the units that the delete has removed, and never sold ones', async () => {
    const script = client('script');
    await write(client('app'), 'stock/tea', [units('increment', 10)]);
    const line = `stock tea --since ${await now()} --apply`;
    const afterUndo = async (...changes: readonly (number | 'delete' | 'rename')[]) => {
      for (const one of changes)
        await write(
          script,
          'stock/tea',
          one === 'delete' ? one : [one === 'rename' ? title('x') : units('spend', one)],
        );
      expect((await undo(line))['tea']?.left).toContainEqual(expect.objectContaining({ field: 'units' }));
      return ((await valueOf('stock/tea'))!.units as JsonObject).value;
    };
    expect(await afterUndo(3, 'delete')).toBe(7);
    expect(await afterUndo(2, 'delete', 'delete', 'rename', 'delete')).toBe(5);
    expect(await afterUndo(5)).toBe(0);
  });

  it('does not restore units that were sold concurrently with the delete', async () => {
    await write(client('app'), 'stock/cup', [units('increment', 10)]);
    await converged();
    const since = await now();
    servers.cut();
    await write(client('script', 'eu'), 'stock/cup', 'delete');
    await write(client('script'), 'stock/cup', [units('spend', 1)]);
    servers.heal();
    await undo(`stock cup --since ${since} --apply`);
    expect(await valueOf('stock/cup')).toMatchObject({ units: { value: 9 } });
  });

  it('restores all but the values that the release rejects, and the dry run says the same', async () => {
    const sizeOf = (key: string, value: string) => ({
      field: 'byUser',
      op: 'at',
      key,
      then: { op: 'set', value },
    });
    const size = { field: 'size', op: 'set', value: 'XL' };
    await write(client('app', 'eu'), 'shirt/1', [
      title('Polo'),
      size,
      tag('S'),
      tag('XL'),
      sizeOf('ann', 'S'),
      sizeOf('bob', 'XL'),
    ]);
    const since = await now();
    await write(client('script', 'eu'), 'shirt/1', 'delete');
    const planned = await undo(`shirt --since ${since}`);
    expect(await undo(`shirt --since ${since} --apply`)).toEqual(planned);
    expect(planned['1']).toMatchObject({
      result: 'restored',
      left: ['byUser', 'size', 'tags'].map((field) => ({ field, reason: expect.stringContaining('"XL"') })),
    });
    expect(await valueOf('shirt/1')).toEqual({
      title: 'Polo',
      size: null,
      tags: ['S'],
      byUser: { ann: 'S' },
    });
  });

  it('restores an entity that has lost a required field to a concurrent delete', async () => {
    await write(client('app'), 'task/1', [title('Plan')]);
    await converged();
    servers.cut();
    await write(client('app'), 'task/1', 'delete');
    await write(client('app', 'eu'), 'task/1', [vote]);
    servers.heal();
    expect(await valueOf('task/1')).toEqual({ title: null, votes: 1 });
    for (const mistake of ['delete', [title('x')]] as const) {
      const since = await now();
      await write(client('script'), 'task/1', mistake);
      const planned = await undo(`task --since ${since}`);
      expect(await undo(`task --since ${since} --apply`)).toEqual(planned);
      expect(await valueOf('task/1')).toEqual({ title: null, votes: 1 });
    }
  });

  it('shows in a dry run that the region rejects a change', async () => {
    // Concurrent writes can take an entity beyond its size limit.
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      for (const letter of 'abcdef')
        await write(client('app', region), 'card/large', [tag(region + letter.repeat(190_000))]);
    servers.heal();
    await converged();
    const since = await now();
    await write(client('script'), 'card/large', 'delete');
    const skipped = { large: { result: 'skipped', reason: expect.stringContaining('the entity has') } };
    expect(await undo(`card large --since ${since}`)).toMatchObject(skipped);
    expect(await undo(`card large --since ${since} --apply`)).toMatchObject(skipped);
  });

  it('restores a counter whose escrow has to be claimed first, and the dry run says the same', async () => {
    await write(client('app'), 'quota/1', [units('increment', 7)]);
    const since = await now();
    await write(client('script'), 'quota/1', 'delete');
    const planned = await undo(`quota --since ${since}`);
    expect(planned['1']?.result).toBe('restored');
    expect(await undo(`quota --since ${since} --apply`)).toEqual(planned);
  });

  it('restores an expired entity, which a feed tells from one that a client has deleted', async () => {
    const [expired, deleted] = [
      { type: 'page', id: 'expired' },
      { type: 'page', id: 'deleted' },
    ];
    for (const { id } of [expired, deleted]) await write(client('app'), `page/${id}`, [title(id)]);
    await converged();
    const since = await now();
    const feed = await client('app', 'eu').changes({ type: 'page' });
    const deletion = { kind: 'delete', operations: [], note: 'expired' } as const;
    for (const command of [{ entity: expired }, { entity: deleted, caller: 'script' }])
      await servers.at('us').process.commands.handle({ ...deletion, ...command }, { maxWaitMillis: 5_000 });
    const notified = new Map<string, unknown>();
    for await (const one of feed) if (notified.set(one.id, one.expired).size === 2) break;
    expect(await resultsOf(`page --since ${since}`)).toEqual({ expired: 'restored', deleted: 'restored' });
    expect(Object.fromEntries(notified)).toEqual({ expired: true, deleted: undefined });
    expect(await resultsOf(`page --since ${since} --caller atoll.expiry --apply`)).toEqual({
      expired: 'restored',
    });
    expect(await valueOf('page/expired')).toMatchObject({ title: 'expired' });
  });

  it.each([
    [
      'card',
      [vote, { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'a' }],
      { votes: 1, body: 'a' },
    ],
    ['stock', [units('increment', 10)], { units: { value: 10 } }],
  ])('restores a %s once if it runs in two regions at once', async (type, operations, value) => {
    await write(client('app'), `${type}/twice`, operations);
    await converged();
    const since = await now();
    await write(client('script'), `${type}/twice`, 'delete');
    await converged();
    // A bounded counter needs a stable delete. Session tokens omit stable events.
    for (const region of ['us', 'eu'] as const) {
      const sessionOf = async (id: string) => (await client('app', region).read({ type, id })).session;
      await expect.poll(() => sessionOf('twice'), { timeout: waitMillis }).toBe(await sessionOf('unwritten'));
    }
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      expect(
        (await atoll(`undo ${type} --since ${since} --apply --alone --output json`, region)).out,
      ).toContain('"restored"');
    servers.heal();
    expect(await valueOf(`${type}/twice`)).toMatchObject(value);
  });

  it('reverts a counter once if two regions undo different versions of it', async () => {
    await write(client('app'), 'card/versions', [vote, vote]);
    const since = await now();
    await write(client('script'), 'card/versions', [vote, vote, vote]);
    await converged();
    servers.cut();
    await write(client('script', 'eu'), 'card/versions', [vote]);
    for (const region of ['us', 'eu'] as const)
      expect((await atoll(`undo card versions --since ${since} --apply --alone`, region)).out).toContain(
        '1 reverted',
      );
    servers.heal();
    expect(await valueOf('card/versions')).toMatchObject({ votes: 2 });
  });

  it('rejects times without a zone, and a period that ends before it begins', async () => {
    for (const time of ['15m', '2026-03-01', '2026-03-01T14:30', '2026-02-30T14:30Z', '2026-03-01T25:00Z'])
      await expect(atoll(`undo card --since ${time}`)).rejects.toThrow('a time with a zone');
    expect((await atoll('undo card --since 2026-03-01T14:30Z --until 2026-03-01T15:00+01:00')).code).toBe(2);
  });
});

it('atoll get reads an entity as it was', async () => {
  await write(client('app'), 'card/read', [title('first')]);
  const at = await now();
  const { dot } = await write(client('app'), 'card/read', 'delete');
  for (const moment of [`--at ${at}`, `--before ${dot}`])
    expect(await atoll(`get card read ${moment}`)).toMatchObject({
      code: 0,
      out: expect.stringContaining('"first"'),
    });
});

it('leaves unique fields and their claims alone', { timeout: 60_000 }, async () => {
  const usersOf = (caller: Caller) =>
    combineRegions<ReturnType<typeof releaseWith>>([client(caller)], {
      nearest: 'us',
      timeoutMillis: waitMillis,
    })
      .session()
      .unique({ type: 'user', fields: ['title'], claims: 'claim', prefix: 'u:', secret: 's'.repeat(32) });
  for (const id of ['u:1', 'u:2']) await usersOf('app').create(id, { title: id });
  await usersOf('script').update('u:1', { title: 'renamed', votes: { increment: 1 } });
  await usersOf('script').delete('u:2');
  await converged();
  const selection = '--since 2020-01-01T00:00Z --caller script --apply';
  expect(await undo(`user ${selection}`)).toMatchObject({
    'u:1': { result: 'reverted', left: [{ field: 'title', reason: expect.stringContaining('is unique') }] },
    'u:2': { result: 'skipped', reason: expect.stringContaining('required and unique') },
  });
  expect([await valueOf('user/u:1'), await valueOf('user/u:2')]).toEqual([
    { title: 'renamed', votes: 0 },
    null,
  ]);
  expect(await atoll(`undo claim ${selection}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('claims of the unique fields of user'),
  });
});
