import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { newMutationId, NoResponse } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import * as schema from '@atoll/schema';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryApiServers, apiServerStartMillisMax } from '@atoll/test/api/memory-api-servers.js';
import { compactAppliedEvents } from '@atoll/test/contracts/compact-applied-events.js';
import { useFastClock } from '@atoll/test/fast-clock.js';
import { buildCli } from '../cli.js';
import type { Streams } from '../terminal/output.js';
import { importEntities } from './import-entities.js';
import { ColumnNames } from './input/column-names.js';
import { readJsonLines } from './input/json-lines.js';
import { ValueWriter } from './value-writer.js';

useFastClock();

const { addWinsMap, addWinsSet, boundedCounter, counter, entity, flag, lastWriterWins, multiValue } = schema;
const types = schema.defineAtoll({
  entities: {
    card: entity({
      fields: {
        title: lastWriterWins(z.string().trim().max(20)),
        price: lastWriterWins(z.number()),
        paid: lastWriterWins(z.boolean()),
        extra: lastWriterWins(),
        done: flag({ concurrent: 'enable-wins' }),
        votes: counter(),
        tags: addWinsSet(),
        state: schema.orderedStatus(['open', 'closed']),
      },
    }),
    everything: entity({
      fields: {
        register: lastWriterWins(z.string(), { default: 'none' }),
        siblings: multiValue(z.string()),
        counter: counter(),
        grown: schema.growOnlyCounter(),
        units: boundedCounter({ min: 0 }),
        seats: boundedCounter({ min: -5, max: 100 }),
        addWins: addWinsSet(),
        removeWins: schema.removeWinsSet(z.int()),
        flag: flag({ concurrent: 'disable-wins' }),
        highest: schema.maxRegister(),
        lowest: schema.minRegister(),
        status: schema.orderedStatus(['open', 'paid', 'sent']),
        text: schema.text(),
        lines: addWinsMap(counter()),
        members: addWinsMap(addWinsSet(z.uuid())),
      },
    }),
    payment: entity({ fields: { cents: counter(), tags: addWinsSet() }, consistency: 'strong' }),
    ticket: entity({
      fields: {
        name: lastWriterWins(),
        left: boundedCounter({ min: 0, max: 9 }),
      },
    }),
    setting: entity({ fields: { value: lastWriterWins() } }),
    old: entity({ fields: { votes: counter(), units: boundedCounter({ min: 0 }) }, historyDays: 7 }),
    task: entity({ fields: { title: lastWriterWins(z.string(), { required: true }), votes: counter() } }),
    visit: entity({
      fields: {
        at: lastWriterWins(z.iso.datetime({ offset: true })),
        until: lastWriterWins(z.iso.datetime().nullable()),
        second: lastWriterWins(z.iso.datetime({ precision: 0 })),
        remark: lastWriterWins(z.string()),
      },
    }),
    row: entity({ fields: { name: lastWriterWins(z.string()), own: lastWriterWins(), sold: counter() } }),
    product: entity({
      fields: {
        counter: counter(),
        grown: schema.growOnlyCounter(),
        units: boundedCounter({ min: 0 }),
        text: schema.text(),
        lines: addWinsMap(counter()),
        siblings: multiValue(z.string()),
        addWins: addWinsSet(),
      },
    }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    room: entity({ fields: { units: boundedCounter({ min: 0, max: 9 }) } }),
    hit: entity({ fields: { count: counter() } }),
  },
});

/** Two regions in memory. */
interface Deployment {
  readonly servers: MemoryApiServers;
  readonly us: RegionClient;
  readonly eu: RegionClient;
}

async function startDeployment(limits = {}): Promise<Deployment> {
  const servers = await MemoryApiServers.started([], { us: types, eu: types }, limits);
  const connect = async (region: string): Promise<RegionClient> =>
    createRegionClient({ region, url: (await servers.listen(region)).base });
  return { servers, us: await connect('us'), eu: await connect('eu') };
}

async function stopDeployment({ servers, us, eu }: Deployment): Promise<void> {
  for (const client of [us, eu]) client.close();
  await servers.stop();
}

const directory = mkdtempSync(join(tmpdir(), 'atoll-transfer-'));
const [inputPath, rejectedPath] = [join(directory, 'input'), join(directory, 'rejected')];
let deployment: Deployment;
beforeAll(async () => {
  deployment = await startDeployment();
}, apiServerStartMillisMax);
afterEach(() => {
  deployment.servers.heal();
  vi.restoreAllMocks();
});
afterAll(async () => {
  rmSync(directory, { recursive: true });
  await stopDeployment(deployment);
}, apiServerStartMillisMax);

/** Runs `atoll …` with one endpoint. */
async function atoll(
  args: readonly string[],
  { region, url } = deployment.us,
  streams: Partial<Streams> = {},
) {
  let code: number | undefined;
  const printed = { out: '', err: '' };
  const cli = buildCli({
    streams: { out: (text) => (printed.out += text), err: (text) => (printed.err += text), ...streams },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  await cli.parseAsync([...args, '--endpoint', `${region}=${url}`], { from: 'user' });
  return { code, ...printed, bad: printed.err.split('\n').filter((line) => line.startsWith('line ')) };
}

const jsonLines = (lines: readonly Json[]): string =>
  lines.map((line) => `${JSON.stringify(line)}\n`).join('');

function importInto(
  type: string,
  input: string | Buffer | readonly Json[],
  flags = '',
  region = deployment.us,
) {
  writeFileSync(inputPath, typeof input === 'string' || Buffer.isBuffer(input) ? input : jsonLines(input));
  const args = ['import', type, inputPath, '--rejected', rejectedPath, ...flags.split(' ').filter(Boolean)];
  return atoll(args, region);
}

const valueOf = async (type: string, id: string, region = deployment.us): Promise<JsonObject | null> =>
  (await region.read({ type, id })).value;

function change(region: RegionClient, type: string, id: string, ...operations: FieldOperation[]) {
  const mutationId = newMutationId(region.region);
  return retryCall(() => region.change({ type, id }, { operations }, { mutationId }));
}

const converge = ({ us, eu } = deployment) => awaitConvergence([us, eu], apiServerStartMillisMax);
const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const summary = (created: number, changed: number, unchanged: number, rejected: number) =>
  expect.stringContaining(
    `: ${created} created, ${changed} changed, ${unchanged} unchanged, ${rejected} rejected`,
  );

/** More than one batch, so an import that does not check its input first stores some of them. */
const manyIds = numbers(501).map((at) => `early${at}`);

async function expectBroken(result: ReturnType<typeof atoll>, line: number): Promise<void> {
  const { code, err } = await result;
  for (const id of ['early0', 'nail', '12']) expect(await valueOf('card', id), id).toBeNull();
  expect([code, err]).toEqual([1, expect.stringContaining(`error: line ${line}: `)]);
}

function pipeIn(text: string): void {
  vi.spyOn(process, 'stdin', 'get').mockReturnValue(
    Readable.from([Buffer.from(text)]) as typeof process.stdin,
  );
}

describe('atoll import', () => {
  it('creates entities from exported and flat lines, and changes nothing when it is retried', async () => {
    const lines: Json[] = [
      { id: 'a', value: { votes: 5 } },
      { id: 17, votes: 2, tags: null },
      { id: 'empty' },
    ];
    expect(await importInto('card', lines)).toMatchObject({ code: 0, out: summary(3, 0, 0, 0) });
    expect(await importInto('card', lines)).toMatchObject({ code: 0, out: summary(0, 0, 3, 0) });
    const values = await Promise.all(['a', '17', 'empty'].map((id) => valueOf('card', id)));
    expect(values).toMatchObject([{ votes: 5 }, { votes: 2, tags: [] }, { votes: 0 }]);
  });

  it('writes an entity without its required fields only with --restoring', async () => {
    const lines = [
      { id: 'voted', value: { title: null, votes: 3 } },
      { id: 'empty', value: { title: null, votes: 0 } },
    ];
    expect(await importInto('task', lines)).toMatchObject({ out: summary(0, 0, 0, 2) });
    expect(await importInto('task', lines, '--restoring')).toMatchObject({ out: summary(2, 0, 0, 0) });
    for (const { id, value } of lines) expect(await valueOf('task', id)).toEqual(value);
  });

  it('reports each bad line, writes it to the rejected file, and imports the others', async () => {
    const bad: readonly (readonly [string, string])[] = [
      ['[1]', 'expected a JSON object, got [1]'],
      ['{"votes":1}', 'there is no id'],
      ['{"id":".."}', 'the id "..": An id cannot be'],
      ['{"id":1.0000000000000000001}', 'the id must be a string, or'],
      ['{"id":9007199254740993}', 'the id must be a string, or'],
      [
        '{"id":"b","colour":1,"constructor":1}',
        'field "colour": card has no such field; field "constructor"',
      ],
      ['{"id":"b4","votes":1,"title":7}', 'field "title": '],
      [JSON.stringify({ id: 'b5', tags: numbers(1_001), price: 'high' }), 'field "price": '],
      ['{"id":"b6","votes":"7"}', 'field "votes": expected a whole number'],
      ['{"id":"b7","price":1e999}', 'field "price": a number has more digits'],
      [
        '{"id":"b8","value":{"extra":[0.12345678901234567890123]}}',
        'field "extra": a number has more digits',
      ],
      ['{"id":"b2","votes":1,"title":"\\u0000"}', 'field "title": The string contains U+0000'],
      [
        `{"id":"b","extra":${'['.repeat(50_000)}${']'.repeat(50_000)}}`,
        'JSON must not nest more than 64 levels',
      ],
      [`{"id":"b3","extra":"${'x'.repeat(9_000_000)}"}`, 'a value has more than'],
    ];
    const badText = bad.map(([line]) => `${line}\n`).join('');
    const input = Buffer.from(`{"id":"before"}\r\n\n${badText}{"id":"after"}`, 'latin1');
    const result = await importInto('card', input);
    expect(result.bad).toEqual(bad.map(([, why], at) => expect.stringContaining(`line ${at + 3}: ${why}`)));
    expect(result).toMatchObject({ code: 1, out: summary(2, 0, 0, bad.length) });
    expect(readFileSync(rejectedPath, 'latin1') === badText).toBe(true);
    for (const id of ['b', ...numbers(8).map((at) => `b${at + 2}`)])
      expect(await valueOf('card', id)).toBeNull();
  });

  it.each([
    ['CSV', '\nvotes,"id"\r\n1,wrong\r\n', 'line 2 is a CSV header; add --csv'],
    ['an array', '[\n{"id":"first"},\n{"id":"wrong"}\n]\n', 'line 1 begins a JSON array'],
    ['UTF-16', Buffer.from('\ufeff{"id":"wrong"}\r\n', 'utf16le'), 'the input is UTF-16'],
  ])('ends at the first line of %s, and writes nothing', async (_, input, message) => {
    const result = await importInto('card', input);
    expect(result).toMatchObject({ code: 2, bad: [], err: expect.stringContaining(`error: ${message}`) });
    expect(result.err).not.toContain('retry the import');
    expect(await valueOf('card', 'wrong')).toBeNull();
  });

  it.each([
    ['{"id":"nail","extra":[\n{"id":"12"}\n]}\n', 1],
    ['{"id":"nail","extra":[\n1,\n\n{"id":"12"}\n]}\n', 1],
    ['{"id":"nail","extra":\r\n{"id":"12"}\r\n}\n', 1],
    ['{"id":"nail","extra":"text\n{"id":"12"}\nmore"}\n', 1],
    ['{"id":"nail","extra":"cut off\n{"id":"12"}\n', 1],
    ['{"id":"nail","extra":"\xe4\n{"id":"12"}\n', 1],
    ['{"id":"nail","extra":"seems complete"}\n{"id":"12"}\nmore"}\n', 3],
  ])('stores nothing of a file with an object that has line breaks: %j', async (text, line) => {
    const input = Buffer.from(jsonLines(manyIds.map((id) => ({ id }))) + text, 'latin1');
    await expectBroken(importInto('card', input), manyIds.length + line);
  });

  it('stops at the first line of standard input that is not JSON', async () => {
    pipeIn('{"id":"nail","extra":"cut off\n{"id":"12"}\n');
    await expectBroken(atoll(['import', 'card']), 1);
  });

  it.each(['{"id":"outer","votes":1,"id":"inner"}\n', '{"id":"inner","extra":[{"a":1,"\\u0061":2}]}\n'])(
    'stores nothing of an object with a repeated key: %j',
    async (text) => {
      const { out } = await importInto(
        'card',
        `${text}${jsonLines([{ id: crypto.randomUUID(), title: '":' }])}`,
      );
      expect([out, await valueOf('card', 'inner')]).toEqual([
        expect.stringContaining(': 1 created, 0 changed, 0 unchanged'),
        null,
      ]);
    },
  );

  it('changes an entity that has other values only with --update, and only in the named fields', async () => {
    await importInto('card', [{ id: 'u', title: 'Old', votes: 5, tags: ['a', 'b'], state: 'closed' }]);
    const lines = [{ id: 'u', votes: 3, tags: ['b', 'c'] }];
    expect((await importInto('card', lines)).bad).toEqual([
      'line 1: "u" exists with different values (votes, tags); add --update to change it',
    ]);
    expect(await importInto('card', lines, '--update')).toMatchObject({ code: 0, out: summary(0, 1, 0, 0) });
    expect((await importInto('card', [{ id: 'u', votes: 9, state: 'open' }], '--update')).bad).toEqual([
      'line 1: field "state": it only advances, and is "closed" now',
    ]);
    expect(await valueOf('card', 'u')).toMatchObject({ title: 'Old', votes: 3, tags: ['b', 'c'] });
  });

  it('keeps what a client has changed since an earlier run, and creates a deleted entity again', async () => {
    const lines = ['edited', 'deleted'].map((id) => ({ id, votes: 5 }));
    await importInto('card', lines);
    await change(deployment.us, 'card', 'edited', { field: 'votes', op: 'increment', by: -5 });
    await deployment.us.remove({ type: 'card', id: 'deleted' }, { mutationId: newMutationId('us') });
    expect(await importInto('card', lines)).toMatchObject({ code: 1, out: summary(1, 0, 0, 1) });
    expect(await valueOf('card', 'edited')).toMatchObject({ votes: 0 });
    expect(await valueOf('card', 'deleted')).toMatchObject({ votes: 5 });
  });

  it('keeps an entity whose events were compacted, and creates such a deleted one again', async () => {
    const { us, servers } = deployment;
    for (const id of ['kept', 'gone'])
      await change(us, 'old', id, { field: 'votes', op: 'increment', by: 1 });
    await us.remove({ type: 'old', id: 'gone' }, { mutationId: newMutationId('us') });
    await converge();
    await compactAppliedEvents(new MemoryEventLog(servers.databases.get('us')!), 'old');
    const lines: readonly (JsonObject & { id: string })[] = [
      { id: 'kept', votes: 5 },
      { id: 'gone', votes: 5, units: 3 },
    ];
    expect((await importInto('old', lines)).out).toEqual(summary(1, 0, 0, 1));
    expect(await valueOf('old', 'kept')).toMatchObject({ votes: 1 });
    for (const { id } of lines) expect((await atoll(['history', 'old', id])).out).toContain('were compacted');
  });

  it('keeps a write that has survived a concurrent delete', async () => {
    const { us, eu, servers } = deployment;
    await importInto('card', [{ id: 'survivor', votes: 5 }]);
    await converge();
    servers.cut();
    await change(us, 'card', 'survivor', { field: 'votes', op: 'increment', by: 1 });
    await eu.remove({ type: 'card', id: 'survivor' }, { mutationId: newMutationId('eu') });
    servers.heal();
    expect((await importInto('card', [{ id: 'survivor', votes: 5 }])).out).toEqual(summary(0, 0, 0, 1));
  });

  it('can be retried if the value schema changes a value', async () => {
    const lines = [{ id: 'trimmed', title: ' Tea ', votes: 1 }];
    await importInto('card', lines);
    expect(await importInto('card', lines)).toMatchObject({ code: 0, out: summary(0, 0, 1, 0) });
    expect(await valueOf('card', 'trimmed')).toMatchObject({ title: 'Tea', votes: 1 });
  });

  it('tells an exported line from a field with the name "value"', async () => {
    const cells: readonly Json[] = [{ on: true }, { value: 5 }, 5];
    await importInto(
      'setting',
      cells.map((value, id) => ({ id, value })),
    );
    for (const [id, value] of cells.entries()) expect(await valueOf('setting', `${id}`)).toEqual({ value });
    const { out } = await atoll(['export', 'setting']);
    expect((await importInto('setting', out, '--update')).out).toEqual(summary(0, 0, 3, 0));
  });

  it('rejects a line that may be an export from before the type had a field value', async () => {
    const [card, setting] = await Promise.all(
      ['card', 'setting'].map(async (wanted) =>
        (await deployment.us.types()).find(({ name }) => name === wanted)!,
      ),
    );
    const type = { ...card!, fields: { ...card!.fields, ...setting!.fields } };
    const line = { id: 'a', value: { title: 'A' } };
    const text = jsonLines([line, { ...line, $export: true }, { ...line, $export: false }]);
    const areAmbiguous: boolean[] = [];
    for await (const read of readJsonLines(Readable.from([Buffer.from(text)]), {
      type,
      names: new ColumnNames(type),
      spellings: {},
    }))
      areAmbiguous.push(JSON.stringify(read).includes('ambiguous'));
    expect(areAmbiguous).toEqual([true, false, false]);
  });

  it('creates no entity with --existing, also if another region deletes it during the import', async () => {
    const { servers, us: region, eu } = deployment;
    const lines = numbers(501).map((at) => ({ id: `renamed${at}`, title: 'New' }));
    await importInto('card', [{ id: 'renamed0' }, { id: 'renamed500' }]);
    async function* input(): AsyncGenerator<Buffer> {
      yield Buffer.from(jsonLines(lines.slice(0, 500)));
      await expect
        .poll(() => valueOf('card', 'renamed0', eu), { timeout: 20_000 })
        .toMatchObject({ title: 'New' });
      servers.cut();
      await eu.remove({ type: 'card', id: 'renamed500' }, { mutationId: newMutationId('eu') });
      const before = vi.spyOn(servers.at('us'), 'beforeOperation').mockImplementation((name) => {
        if (name !== 'GetEntities') return;
        before.mockRestore();
        servers.heal();
      });
      yield Buffer.from(jsonLines(lines.slice(500)));
    }
    // The command would read all lines before it writes the first.
    const type = (await region.types()).find(({ name }) => name === 'card')!;
    const counts = { created: 0, changed: 0, unchanged: 0, rejected: 0 };
    await importEntities(readJsonLines(input(), { type, names: new ColumnNames(type), spellings: {} }), {
      region,
      writer: new ValueWriter({ region, type, isAlone: false, maxWaitMillis: apiServerStartMillisMax }),
      updates: true,
      creates: false,
      counts,
      onHeader: () => Promise.resolve(),
      onRejected: () => Promise.resolve(),
    });
    await converge();
    expect(await valueOf('card', 'renamed500')).toBeNull();
    expect(counts).toEqual({ created: 0, changed: 1, unchanged: 500, rejected: 0 });
  });

  it.each(['us', 'eu'] as const)('writes a strong type in %s, also with several changes', async (name) => {
    const lines = numbers(8).map((at) => ({ id: `${name}${at}`, cents: 7, tags: numbers(at ? 1 : 2_100) }));
    const imported = () => importInto('payment', lines, '', deployment[name]);
    expect(await imported()).toMatchObject({ code: 0, out: summary(8, 0, 0, 0) });
    expect(await imported()).toMatchObject({ code: 0, out: summary(0, 0, 8, 0) });
  });

  it('writes a bounded counter together with another field', async () => {
    const imported = (left: number) => importInto('ticket', [{ id: 't', name: 'Gala', left }], '--update');
    expect(await imported(8)).toMatchObject({ bad: [], out: summary(1, 0, 0, 0) });
    expect(await imported(1)).toMatchObject({ bad: [], out: summary(0, 1, 0, 0) });
    expect(await valueOf('ticket', 't')).toMatchObject({ name: 'Gala', left: { value: 1 } });
  });

  it('writes a bounded counter again after a delete', async () => {
    const imported = () => importInto('ticket', [{ id: 'again', left: 4 }]);
    await imported();
    await deployment.us.remove({ type: 'ticket', id: 'again' }, { mutationId: newMutationId('us') });
    expect(await imported()).toMatchObject({ bad: [], out: summary(1, 0, 0, 0) });
    expect(await valueOf('ticket', 'again')).toMatchObject({ left: { value: 4 } });
  });

  it('counts once if another region has imported the line, and does not write while that is unknown', async () => {
    const lines = [{ id: 'both', votes: 5 }];
    await converge();
    deployment.servers.cut();
    expect((await importInto('card', lines, '--alone', deployment.eu)).code).toBe(0);
    expect(await importInto('card', lines, '--max-wait 100')).toMatchObject({
      code: 5,
      err: expect.stringMatching(/too_stale.* eu\b.*\n.*add --alone/),
    });
    deployment.servers.heal();
    expect(await importInto('card', lines)).toMatchObject({ code: 0, out: summary(0, 0, 1, 0) });
    expect(await valueOf('card', 'both')).toMatchObject({ votes: 5 });
  });

  it('reads standard input, and writes nothing before it has checked everything', async () => {
    const lines = Buffer.from(jsonLines(numbers(2_000).map((at) => ({ id: `in${at}`, votes: 1 }))));
    const pipe = (...chunks: Buffer[]) =>
      vi.spyOn(process, 'stdin', 'get').mockReturnValue(Readable.from(chunks) as typeof process.stdin);
    pipe(lines, Buffer.from('{"id":"\xe4"}', 'latin1'));
    expect((await atoll(['import', 'card'])).err).toContain('line 2001: the text is not UTF-8');
    pipe(lines, Buffer.from('{"id":'), Buffer.from('"in2000"}'));
    const { out } = await atoll(['--output', 'json', 'import', 'card']);
    expect(JSON.parse(out)).toEqual({ created: 2001, changed: 0, unchanged: 0, rejected: 0 });
  });

  it('stops at a line that has no end', async () => {
    const { code, err } = await importInto('card', `\n${'x'.repeat(17 * 1024 * 1024)}`);
    expect([code, err]).toEqual([1, expect.stringContaining('error: line 2 has more than')]);
  });

  it.each([
    [['cards', inputPath], 'there is no entity type cards; the types are'],
    [['card', join(directory, 'missing')], 'cannot read'],
    [['card', directory], 'it is a directory'],
    [['card', inputPath, '--rejected', join(inputPath, 'x')], 'cannot write'],
    [['card', inputPath, '--rejected', inputPath], '--rejected must not be the input file'],
  ])('rejects wrong arguments, and keeps the input (%#)', async (args, message) => {
    writeFileSync(inputPath, '{"id":"kept"}');
    expect(await atoll(['import', ...args])).toMatchObject({
      code: 2,
      err: expect.stringContaining(message),
    });
    expect(readFileSync(inputPath, 'utf8')).toBe('{"id":"kept"}');
  });
});

describe('one file that two regions import at once', () => {
  /** The network partition decides the race: each import reads before the write of the other arrives. */
  async function importInBoth(inUs: JsonObject, inEu = inUs, flags = '') {
    const { servers, us, eu } = deployment;
    await converge();
    servers.cut();
    for (const [region, line] of [
      [us, inUs],
      [eu, inEu],
    ] as const)
      expect(await importInto('product', [line], `--alone ${flags}`, region)).toMatchObject({
        code: 0,
        bad: [],
      });
    servers.heal();
    await converge();
    return Promise.all([us, eu].map((region) => valueOf('product', inUs.id as string, region)));
  }
  const tea = { counter: 10, grown: 10, text: 'Tea', lines: { cup: 1, pot: 2 } };

  it('takes effect once', async () => {
    const once = { ...tea, units: { value: 10 } };
    expect(await importInBoth({ id: 'once', ...tea, units: 10 })).toMatchObject([once, once]);
  });

  it('takes effect once if the keys have another order', async () => {
    const reordered = { lines: { pot: 2, cup: 1 }, text: 'Tea', grown: 10, counter: 10, id: 'order' };
    expect(await importInBoth({ id: 'order', ...tea }, reordered)).toMatchObject([tea, tea]);
  });

  it('takes effect once if a line needs several changes', async () => {
    const value = { ...tea, siblings: { siblings: ['a', 'b'] } };
    const once = { ...value, addWins: { length: 1_100 } };
    expect(await importInBoth({ id: 'several', ...value, addWins: numbers(1_100) })).toMatchObject([
      once,
      once,
    ]);
  });

  it.each([21, 0])('gives a counter the later value if the lines differ: %i', async (count) => {
    const later = { counter: count, lines: { cup: count } };
    const earlier = { id: `differs${count}`, counter: 11, lines: { cup: 3 } };
    expect(await importInBoth(earlier, { ...earlier, ...later })).toMatchObject([later, later]);
  });

  it('takes effect once with --update', async () => {
    await importInto('product', [{ id: 'updated', ...tea }]);
    const value = { counter: 4, grown: 15, text: 'Teapot', lines: { cup: 3 } };
    expect(await importInBoth({ id: 'updated', ...value }, undefined, '--update')).toMatchObject([
      value,
      value,
    ]);
  });
});

describe('one file that is imported again', () => {
  const type = 'card';
  it.each([
    ['an edit', (id: string) => change(deployment.us, type, id, { field: 'votes', op: 'increment', by: -5 })],
    ['a delete', (id: string) => deployment.us.remove({ type, id }, { mutationId: newMutationId('us') })],
  ])('writes after %s, each time', async (id, undo) => {
    for (const region of [deployment.us, deployment.eu, deployment.us]) {
      await importInto(type, [{ id, votes: 5 }], '--update', region);
      await converge();
      expect(await valueOf(type, id)).toMatchObject({ votes: 5 });
      await undo(id);
    }
  });
});

describe('imported stock', () => {
  it.each(['stock', 'room'])('can have no units: %s', async (type) => {
    expect(await importInto(type, [{ id: 'none', units: 0 }], '--max-wait 5000')).toMatchObject({
      code: 0,
      bad: [],
    });
    expect(await valueOf(type, 'none')).toMatchObject({ units: { value: 0 } });
  });

  it('is sold only when all regions have it, and the command says so', async () => {
    const { servers, us } = deployment;
    const imported = () => importInto('stock', [{ id: 'tea', units: 10 }], '--alone');
    servers.cut();
    expect((await imported()).err).toMatch(/stock\.units .* only when all regions .*unreachable/);
    expect(await valueOf('stock', 'tea')).toEqual({ units: { value: 10, escrowHere: 0 } });
    expect((await imported()).err).toBe('');
    servers.heal();
    await converge();
    await change(us, 'stock', 'tea', { field: 'units', op: 'spend', by: 10 });
  });
});

describe('atoll import --csv', () => {
  it('reads each cell by the type of its field', async () => {
    const rows = [
      '\ufeff"id",title,price,paid,extra,done,votes,tags,state,old',
      '007,2024,12.50,f,"{""a"": 1}",t,-3,"[""x""]",closed,1e999',
      'c2,"",,,plain,"",,,,',
      'c3,t,1e-07,true,,f,0,[],open,',
    ];
    expect(await importInto('card', rows.join('\r\n'), '--csv --ignore old')).toMatchObject({ code: 0 });
    expect(await Promise.all(['007', 'c2', 'c3'].map((id) => valueOf('card', id)))).toMatchObject([
      { title: '2024', price: 12.5, paid: false, extra: { a: 1 }, done: true, votes: -3, tags: ['x'] },
      { title: '', price: null, paid: null, extra: 'plain', done: false, votes: 0, tags: [] },
      { title: 't', price: 1e-7, paid: true, extra: null, state: 'open' },
    ]);
  });

  it('names the lines of the file, also after quoted line breaks, and writes rejected rows as CSV', async () => {
    const [header, good] = ['id,title,votes\n', 'l1,"a\r\n\n""b""\nc",1\n\n'];
    const bad = ['l2,"a\nb",many\n', 'l5,a,9007199254740993\n', ',a,1\n'];
    const result = await importInto('card', `${header}${good}${bad.join('')}l6,a,1\n`, '--csv');
    expect(result.bad).toEqual(
      [
        'line 7: field "votes": expected a whole number',
        'line 9: field "votes": a number has more digits',
        'line 10: there is no id',
      ].map((start) => expect.stringContaining(start)),
    );
    expect(result.out).toEqual(summary(2, 0, 0, 3));
    expect(readFileSync(rejectedPath, 'utf8')).toBe(header + bad.join(''));
    expect(await valueOf('card', 'l1')).toMatchObject({ title: 'a\r\n\n"b"\nc' });
  });

  it.each([
    ['a stray quote before a quoted line break', 'nail,5" nail,"Ship to\n12,Main Street,Springfield\nUSA"\n'],
    ['a stray quote after a quoted line break', 'nail,"a\nb",5" nail,"Ship to\n12,Main,Spring\nUSA"\n'],
    ['single quotes in a quoted cell', 'nail,"a 5" nail\n12,Main,Spring\nUSA",b\n'],
    ['a single quote at the end of a line', 'nail,a,"say "hi"\n12,Main,Spring\n\n"so" on\n12,a,b\nUSA"\n'],
    ['a single quote that seems to close its cell', 'nail,"size 5"\n12,Main,Spring\nUSA",b\n'],
    ['a backslash before a quote', 'nail,a,"5\\" nail\n12,Main,Spring\nUSA"\n'],
    ['a quote that the next row seems to close', 'nail,a,"open\nscrew,a,"Ship to\n12,Main,Spring\nUSA"\n'],
    ['a space before a quote', 'nail,x, "Ship to\n12,Main,Spring\nUSA"\n'],
    ['spaces around the quotes', 'nail, "Ship to\n12,Main,Spring\nUSA" ,b\n'],
    ['a line that looks like a row with a quoted cell', 'nail,"size 5"\n12,"Main",Spring\nUSA",b\n'],
    ['a line that looks like a row with an empty string', 'nail,"size 5"\n12,"",Spring\nUSA",b\n'],
    ['a cell of more than 4 MiB', `nail,x, "Ship to\n12,a,b\n${'x'.repeat(4 * 1024 * 1024)}\nUSA"\n`],
    ['a stray quote, and no end', 'nail,5" nail,"Ship to\n12,Main,Spring\n'],
    ['a quote that seems to close its cell, and no end', 'nail,"size 5"\n12,Main,Spring\n'],
    ['a line break without quotes', 'nail,Ship to\n12,Main,Spring\nUSA,b\n'],
  ])('stores nothing of a file whose row has %s', async (_, row) => {
    await expectBroken(importInto('card', `id,title,extra\n${row}`, '--csv'), 2);
  });

  it.each([
    ['a file', 'nail,a,"size 5"\n12,Main,Spring\nUSA"\n'],
    ['a file', 'nail,a,Ship to\n12,Main,Spring\nUSA\n'],
    ['standard input', 'nail,a,"size 5"\n12,Main,Spring\nUSA"\n'],
  ])('stores nothing of %s whose broken row begins like a complete one: %j', async (source, row) => {
    const text = `id,title,extra\n${manyIds.map((id) => `${id},a,b\n`).join('')}${row}`;
    pipeIn(text);
    const result =
      source === 'a file' ? importInto('card', text, '--csv') : atoll(['import', 'card', '--csv']);
    await expectBroken(result, manyIds.length + 4);
  });

  it('reads standard input', async () => {
    pipeIn('id,votes\npiped,3\n');
    expect(await atoll(['import', 'card', '--csv'])).toMatchObject({ code: 0, out: summary(1, 0, 0, 0) });
    expect(await valueOf('card', 'piped')).toMatchObject({ votes: 3 });
  });

  it.each([
    ['l3,12" pipe,1\n', 'line 2: a quote in cell 2 is misplaced'],
    ['l4,a\n', 'line 2: expected 3 cells, as in the header, got 2'],
    ['l7,"open,1\nl8,a,1\n', 'line 2: a quote in cell 2 is not closed'],
  ])('says what is wrong with the row %j, and what to do', async (row, message) => {
    const { err } = await importInto('card', `id,title,votes\n${row}`, '--csv');
    expect(err).toContain(message);
    expect(err).toContain('Correct the input, and run the command again');
  });

  it.each([
    ['a repeated header', 'id,title,extra\n'],
    ['the byte order mark of a second file', '\ufeff12,Main,Spring\n'],
    ['a repeated key in a cell', 'keys,a,"{""a"":1,""a"":2}"\n'],
  ])('stores nothing of a row with %s, and imports the rows after it', async (name, row) => {
    const header = 'id,title,extra\n';
    const result = await importInto('card', `${header}${row}${name} 1,a,b\n${name} 2,"a",b\n`, '--csv');
    expect(result.out).toEqual(summary(2, 0, 0, result.bad.length));
    expect(result.bad[0]).toContain('line 2: ');
    expect(readFileSync(rejectedPath, 'utf8')).toBe(header + row);
  });

  it.each([
    ['id,colour', 'card has no field "colour"; rename the column, or name it in --ignore'],
    ['key;votes', 'the header has no column "id": none of the first 10 rows has it'],
    ['id,votes,votes', 'the header has the column "votes" twice'],
  ])('rejects the header %s', async (header, message) => {
    const result = await importInto('card', `${header}\nh,1\n`, '--csv');
    expect(result).toMatchObject({ code: 2, err: expect.stringContaining(`error: ${message}`) });
  });
});

describe('times in an import', () => {
  it.each([
    ['2022-05-24 21:53:30+01', '2022-05-24T20:53:30.000Z'],
    ['2022-05-24 21:53:30.5+05:30', '2022-05-24T16:23:30.500Z'],
    ['1900-01-01 00:00:00+00:19:32', '1899-12-31T23:40:28.000Z'],
    ['2024-02-29 23:59:59.999999-03:30', '2024-03-01T03:29:59.999999Z'],
    ['0001-01-01 00:00:00Z', '0001-01-01T00:00:00.000Z'],
  ])('stores %s as %s, and finds it unchanged in CSV and JSON', async (id, stored) => {
    const csv = `id,at,until,remark\n${id},${id},${id},${id}\n`;
    expect(await importInto('visit', csv, '--csv')).toMatchObject({ bad: [], out: summary(1, 0, 0, 0) });
    expect(await valueOf('visit', id)).toMatchObject({ at: stored, until: stored, remark: id });
    expect((await importInto('visit', csv, '--csv --update')).out).toEqual(summary(0, 0, 1, 0));
    expect((await importInto('visit', [{ id, at: id, until: id }])).out).toEqual(summary(0, 0, 1, 0));
  });

  it.each([
    '2022-05-24 21:53:30',
    '2022-05-24',
    'infinity',
    '0044-03-15 12:00:00+00 BC',
    '2023-02-29 12:00:00+00',
    '2022-05-24 25:00:00+00',
    '2022-05-24 12:00:00+01:60',
    '9999-12-31 23:00:00-02',
  ])('rejects %s, and shows the expected form', async (until) => {
    expect((await importInto('visit', [{ id: 'bad', until }])).bad).toEqual([
      `line 1: field "until": expected a valid time with a zone, such as 2022-05-24 21:53:30+01 or 2022-05-24T20:53:30Z, got "${until}"`,
    ]);
  });

  it('keeps the form of a time in an export, and for a value schema that demands another form', async () => {
    const value = { at: '2022-05-24T21:53:30.123456+01:00', until: '2022-05-24T21:53:30Z' };
    const second = '2022-05-24T21:53:30Z';
    await importInto('visit', [
      { id: 'exported', value },
      { id: 'second', second },
    ]);
    expect(await valueOf('visit', 'exported')).toMatchObject(value);
    expect(await valueOf('visit', 'second')).toMatchObject({ second });
  });
});

describe('the errors of an import', () => {
  it('are grouped although their values differ, and the rejected file has every line', async () => {
    const lines = numbers(600).map((at): Json => {
      const text = `${'long'.repeat(6 + at)} "${at}"`;
      return at % 2 === 0 ? { id: `e${at}`, title: text } : { id: `e${at}`, votes: [text] };
    });
    const { bad, err } = await importInto('card', lines);
    expect(bad.map((line) => line.split(':')[0])).toEqual(numbers(6).map((at) => `line ${at + 1}`));
    expect(bad[0]).toMatch(/^line 1: field "title": Too big.*, got "(long){6} \\"0\\""$/);
    expect(err).toContain(`297 more like ${bad[0]}\n297 more like ${bad[1]}\n`);
    expect(readFileSync(rejectedPath, 'utf8')).toBe(jsonLines(lines));
  });

  it('are only counted after 100 groups', async () => {
    const lines = numbers(130).map((at) => ({ id: `e${at}`, [`key${at}`]: 1 }));
    const { bad, err } = await importInto('card', lines);
    expect([bad.length, err]).toEqual([100, expect.stringContaining('30 more with other errors')]);
  });
});

describe('atoll import --mirror', () => {
  const header = 'id,name,sold\n';
  const mirror = (rows: string, flags: string) => importInto('row', rows, `--csv --mirror ${flags}`);
  const exported = async () => (await atoll(['export', 'row', '--alone'])).out;
  let before: string;
  beforeEach(async () => {
    const lines = ['a', 'b', 'c'].map((id) => ({ id, name: id, own: id, sold: 1 }));
    expect(await importInto('row', lines, '--mirror --apply --expect-rows 3')).toMatchObject({ code: 0 });
    before = await exported();
  });

  it('clears empty cells, keeps other columns, and deletes the entities that the input does not have', async () => {
    const run = (flags: string) =>
      mirror('id,name,sold,own\na,,,x\nb,b,1,x\nd,d,4,x\n', `--ignore own ${flags}`);
    const result = {
      code: 0,
      out: expect.stringContaining('1 created, 1 changed, 1 unchanged, 0 rejected; 1 deleted'),
    };
    expect(await run('')).toMatchObject(result);
    expect(await exported()).toBe(before);
    expect(await run('--apply --expect-rows 3')).toMatchObject(result);
    expect(await Promise.all(['a', 'c', 'd'].map((id) => valueOf('row', id)))).toEqual([
      { name: null, own: 'a', sold: 0 },
      null,
      { name: 'd', own: null, sold: 4 },
    ]);
    expect((await run('--apply --expect-rows 3')).out).toContain('3 unchanged, 0 rejected; 0 deleted');
  });

  it('is not needed to clear a field: --update also does so', async () => {
    expect((await importInto('row', `${header}a,,1\n`, '--csv --update')).out).toEqual(summary(0, 1, 0, 0));
    expect(await valueOf('row', 'a')).toMatchObject({ name: null });
  });

  it.each([
    ['too few rows', `${header}a,a,1\n`, '--expect-rows 2', 1, '--expect-rows is 2, but the input has 1'],
    ['too many rows', `${header}a,a,1\n`, '--expect-rows 0', 1, '--expect-rows is 0, but the input has 1'],
    ['a rejected line', `${header}a,a,1\nb,b,many\n`, '--expect-rows 2', 1, 'a line was rejected'],
    ['a repeated id', `${header}a,a,1\na,b,1\n`, '--expect-rows 2', 1, 'line 3: line 2 has the id "a"'],
    ['a broken row', `${header}a,a,1\nb,b`, '--expect-rows 1', 1, 'expected 3 cells'],
    ['an empty input', '', '--expect-rows 0', 1, 'the input is empty'],
    ['no expected number', header, '', 2, '--apply needs --expect-rows'],
    ['--existing', header, '--expect-rows 0 --existing', 2, 'leave out --existing'],
  ])('deletes nothing with %s', async (_, rows, flags, code, message) => {
    expect(await mirror(rows, `--apply ${flags}`)).toMatchObject({
      code,
      err: expect.stringContaining(message),
    });
    expect(await exported()).toBe(before);
  });

  it('rejects a token on standard input, if the lines come from there too', async () => {
    const result = await atoll(['import', 'row', '--token', '-'], deployment.us);
    expect(result).toMatchObject({ code: 2, err: expect.stringContaining('both the token and the lines') });
  });

  it('rejects --expect-rows without --mirror, which would check nothing', async () => {
    expect(await importInto('row', header, '--csv --expect-rows 5')).toMatchObject({ code: 2 });
  });

  it('deletes more than a page, also the entities of another region, and waits for them', async () => {
    const { servers, eu } = deployment;
    await converge();
    servers.cut();
    await importInto(
      'row',
      numbers(1_100).map((id) => ({ id })),
      '--alone',
      eu,
    );
    expect((await mirror(header, '--apply --expect-rows 0 --max-wait 100')).code).toBe(5);
    expect(await exported()).toBe(before);
    servers.heal();
    expect((await mirror(header, '--apply --expect-rows 0')).out).toContain('; 1103 deleted');
    expect(await exported()).toBe('');
  });
});

describe('an import whose requests fail', () => {
  /** Imports one card through a client whose batches pass `around`. */
  async function importCard(line: JsonObject, around: (send: () => Promise<void>) => Promise<void>) {
    const region: RegionClient = {
      ...deployment.us,
      async batch(changes, options) {
        const sent = Promise.withResolvers<Awaited<ReturnType<RegionClient['batch']>>>();
        await around(async () => sent.resolve(await deployment.us.batch(changes, options)));
        return sent.promise;
      },
    };
    const type = (await region.types()).find(({ name }) => name === 'card')!;
    const counts = { created: 0, changed: 0, unchanged: 0, rejected: 0 };
    const input = Readable.from([Buffer.from(JSON.stringify(line))]);
    await importEntities(readJsonLines(input, { type, names: new ColumnNames(type), spellings: {} }), {
      region,
      writer: new ValueWriter({ region, type, isAlone: false, maxWaitMillis: apiServerStartMillisMax }),
      updates: false,
      creates: true,
      counts,
      onHeader: () => Promise.resolve(),
      onRejected: () => Promise.resolve(),
    });
    return counts;
  }

  it('compares later batches while it writes one, and writes none after a failure', async () => {
    const { us } = deployment;
    const type = (await us.types()).find(({ name }) => name === 'hit')!;
    const compared = Promise.withResolvers<void>();
    const requests = { reads: 0, writes: 0 };
    const region: RegionClient = {
      ...us,
      readMany: (...given) =>
        us.readMany(...given).finally(() => (requests.reads += 1) === 3 && compared.resolve()),
      async batch() {
        requests.writes += 1;
        await compared.promise;
        throw new Error('the first batch has failed');
      },
    };
    const lines = numbers(3_000).map((at) => ({ id: `never ${at}`, value: { count: 1 } }));
    const input = Readable.from([Buffer.from(jsonLines(lines))]);
    const imported = importEntities(
      readJsonLines(input, { type, names: new ColumnNames(type), spellings: {} }),
      {
        region,
        writer: new ValueWriter({ region, type, isAlone: true, maxWaitMillis: apiServerStartMillisMax }),
        updates: false,
        creates: true,
        counts: { created: 0, updated: 0, unchanged: 0, rejected: 0 } as never,
        onHeader: () => Promise.resolve(),
        onRejected: () => Promise.resolve(),
      },
    );
    await expect(imported).rejects.toThrow('the first batch has failed');
    expect(requests).toEqual({ reads: 3, writes: 1 });
  });

  it('counts once if a response is lost', async () => {
    let batches = 0;
    const counts = await importCard({ id: 'lost', votes: 5 }, async (send) => {
      await send();
      if ((batches += 1) === 1) throw new NoResponse('the connection was closed', true);
    });
    expect([counts.created, await valueOf('card', 'lost')]).toMatchObject([1, { votes: 5 }]);
  });

  it('does not write over a client that is faster', async () => {
    const counts = await importCard({ id: 'race', votes: 5 }, async (send) => {
      await change(deployment.us, 'card', 'race', { field: 'votes', op: 'increment', by: 1 });
      await send();
    });
    expect([counts.rejected, await valueOf('card', 'race')]).toMatchObject([1, { votes: 1 }]);
  });

  it('is completed by the next run if it ended between the changes of one entity', async () => {
    const line = { id: 'half', votes: 5, tags: numbers(1_500) };
    const killed = importCard(line, async (send) => {
      await send();
      throw new Error('killed');
    });
    await expect(killed).rejects.toThrow('killed');
    expect((await valueOf('card', 'half'))?.tags).toHaveLength(999);
    expect(await importInto('card', [line])).toMatchObject({ code: 0, out: summary(0, 1, 0, 0) });
    expect(await valueOf('card', 'half')).toMatchObject({ votes: 5, tags: { length: 1_500 } });
  });
});

describe('atoll export', () => {
  let empty: Deployment;
  beforeAll(async () => {
    empty = await startDeployment({ commandQueueMax: 50, commandQueueMin: 50 });
  }, apiServerStartMillisMax);
  afterAll(() => stopDeployment(empty), apiServerStartMillisMax);

  it('gives empty regions equal values for every built-in policy', async () => {
    const { us, eu, servers } = deployment;
    const member = { op: 'add', element: '018f0000-0000-7000-8000-000000000001' };
    await change(
      us,
      'everything',
      'full',
      { field: 'register', op: 'set', value: 'Ada\u0085\n' },
      { field: 'counter', op: 'increment', by: -7 },
      { field: 'grown', op: 'increment', by: 3 },
      { field: 'units', op: 'increment', by: 40 },
      { field: 'seats', op: 'spend', by: 2 },
      ...numbers(900).map((element) => ({ field: 'removeWins', op: 'add', element })),
      { field: 'flag', op: 'enable' },
      { field: 'highest', op: 'raise', value: -1.5 },
      { field: 'lowest', op: 'lower', value: 0 },
      { field: 'status', op: 'advance', to: 'paid' },
      { field: 'text', op: 'splice', index: 0, delete: 0, insert: 'Tea \u{1f375}' },
      { field: 'lines', op: 'at', key: 'none', then: { op: 'increment', by: 0 } },
      { field: 'members', op: 'at', key: 'left', then: member },
      { field: 'members', op: 'at', key: 'left', then: { ...member, op: 'remove' } },
    );
    const tags = numbers(900).map((at) => ({ field: 'addWins', op: 'add', element: `tag ${at}` }));
    await change(us, 'everything', 'full', ...tags);
    await change(us, 'everything', 'initial', { field: 'counter', op: 'increment', by: 0 });
    await change(us, 'everything', 'deleted', { field: 'flag', op: 'enable' });
    await us.remove({ type: 'everything', id: 'deleted' }, { mutationId: newMutationId('us') });
    servers.cut();
    for (const region of [us, eu])
      await change(region, 'everything', 'full', { field: 'siblings', op: 'set', value: region.region });
    servers.heal();
    await converge();

    const exported = await atoll(['export', 'everything']);
    expect(exported).toMatchObject({ code: 0, err: expect.stringContaining('exported 2 entities') });
    const [full] = exported.out.split('\n');
    expect(JSON.parse(full ?? '')).toMatchObject({
      id: 'full',
      value: { siblings: { siblings: ['eu', 'us'] }, seats: { value: -2 }, members: { left: [] } },
    });
    const imported = () => importInto('everything', exported.out, '', empty.eu);
    expect(await imported()).toMatchObject({ bad: [], out: summary(2, 0, 0, 0) });
    expect(await imported()).toMatchObject({ bad: [], out: summary(0, 0, 2, 0) });
    await converge(empty);
    for (const region of [empty.us, empty.eu])
      expect((await atoll(['export', 'everything'], region)).out).toBe(exported.out);
  });

  it('fails during a network partition, unless it may miss the writes of the other region', async () => {
    const { servers, eu } = deployment;
    await converge();
    servers.cut();
    await change(eu, 'hit', 'far', { field: 'count', op: 'increment', by: 1 });
    expect(await atoll(['export', 'hit', '--max-wait', '100'])).toMatchObject({
      code: 5,
      out: '',
      err: expect.stringMatching(/ eu\b.*\n.*add --alone/),
    });
    expect(await atoll(['export', 'hit', '--alone'])).toMatchObject({ code: 0, out: '' });
    servers.heal();
    expect((await atoll(['export', 'hit'])).out).toBe(jsonLines([{ id: 'far', value: { count: 1 } }]));
  });

  it('writes all pages of an import that overloaded the region, and stops when its reader is gone', async () => {
    const lines = numbers(1_100).map((at) => ({ id: String(10_000 + at), value: { count: at } }));
    expect(await importInto('hit', lines, '', empty.us)).toMatchObject({ code: 0 });
    expect(await empty.us.text('/metrics')).toMatch(/^atoll_requests_rejected_total\S* [1-9]/m);
    expect((await atoll(['export', 'hit'], empty.us)).out).toBe(jsonLines(lines));

    const reader = new AbortController();
    const flush = async (): Promise<void> => reader.abort();
    const { code, out } = await atoll(['export', 'hit'], empty.us, { flush, readerGone: reader.signal });
    expect([code, out]).toEqual([0, jsonLines(lines.slice(0, 1_000))]);
  });
});
