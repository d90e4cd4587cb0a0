import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins, text } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { runAtoll } from '@atoll/test/api/run-atoll.js';
import { readText } from '@atoll/test/conventions/repository.js';
import { codeBlocksOf } from '@atoll/test/docs/code-blocks.js';
import { useFastClock } from '@atoll/test/fast-clock.js';

useFastClock();

const schema = defineAtoll({
  entities: {
    item: entity({
      fields: {
        name: lastWriterWins(z.string()),
        price: lastWriterWins(z.number()),
        active: lastWriterWins(z.boolean()),
        seenAt: lastWriterWins(z.iso.datetime()),
        localAt: lastWriterWins(z.iso.datetime({ offset: true })),
        millisAt: lastWriterWins(z.iso.datetime({ precision: 3 })),
        day: lastWriterWins(z.iso.date()),
        any: lastWriterWins(),
        sold: counter(),
        tags: addWinsSet(),
        note: text(),
      },
    }),
    pair: entity({ fields: { url: lastWriterWins(), uRL: lastWriterWins() } }),
    issue: entity({ fields: { title: lastWriterWins(), owner: lastWriterWins(), votes: counter() } }),
  },
});

const directory = mkdtempSync(join(tmpdir(), 'atoll-input-'));
const [inputPath, rejectedPath] = [join(directory, 'input'), join(directory, 'rejected')];
let servers: MemoryApiServers;
let us: RegionClient;
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  us = createRegionClient({ region: 'us', url: (await servers.listen('us')).base });
}, apiServerStartMillisMax);
afterEach(() => void vi.restoreAllMocks());
afterAll(async () => {
  rmSync(directory, { recursive: true });
  us.close();
  await servers.stop();
}, apiServerStartMillisMax);

let imports = 0;

/** Each `@` in the input becomes a prefix for ids that no other import has used. */
async function importItems(input: string, ...flags: string[]) {
  const prefix = `i${(imports += 1)}-`;
  writeFileSync(inputPath, input.replaceAll('@', prefix));
  const args = ['import', 'item', inputPath, '--rejected', rejectedPath, ...flags];
  const result = await runAtoll({ us: us.url }, args);
  return {
    ...result,
    rejected: readFileSync(rejectedPath, 'utf8').replaceAll(prefix, '@'),
    valueOf: async (id: string) => (await us.read({ type: 'item', id: prefix + id })).value,
  };
}

function importPiped(chunks: Iterable<string>, ...args: string[]) {
  const stream = Readable.from(chunks, { objectMode: false, highWaterMark: 1 });
  vi.spyOn(process, 'stdin', 'get').mockReturnValue(stream as typeof process.stdin);
  return runAtoll({ us: us.url }, ['import', ...args]);
}

/** Imports one cell, and returns its stored value or the error. */
async function cellOf(separator: string, field: string, cell: string, flags = '') {
  const input = `id${separator}${field}\n@1${separator}${cell}\n`;
  const { code, err, valueOf } = await importItems(input, '--csv', ...(flags ? flags.split(' ') : []));
  const value = await valueOf('1');
  expect(value === null).toBe(code !== 0);
  return value ? value[field] : err;
}

describe('a line with the id of an earlier one', () => {
  const variants = 'id,name,price\n@mug,Blue mug,9\n@cap,Red cap,15\n@mug,,11\n@cap,Red cap,15.0\n';

  it.each([[[]], [['--update']]])('is rejected and not saved if its values differ: %j', async (flags) => {
    const { code, out, err, rejected, valueOf } = await importItems(variants, '--csv', ...flags);
    expect(await valueOf('mug')).toMatchObject({ name: 'Blue mug', price: 9 });
    expect([code, out]).toEqual([1, '4 lines: 2 created, 0 changed, 1 unchanged, 1 rejected\n']);
    expect(err).toMatch(/^line 4: line 2 has the id ".*mug" with different values/);
    expect(err).not.toContain('--update');
    expect(rejected).toBe('id,name,price\n');
  });

  it('does not take the place of a rejected line', async () => {
    const { rejected, valueOf } = await importItems(
      'id,name,sold\n@a,Jam,1.000\n@a,,2\n',
      '--csv',
      '--update',
    );
    expect([await valueOf('a'), rejected]).toEqual([null, 'id,name,sold\n@a,Jam,1.000\n']);
  });

  it('is found in a pipe, after many sorted ids', async () => {
    const lines = Array.from({ length: 1_200 }, (_, at) => `{"id":"s${1_000 + at}","name":"first"}\n`);
    const { err } = await importPiped([...lines, '{"id":"s1000","name":null}\n'], 'item', '--update');
    expect(err).toContain('line 1201: line 1 has the id "s1000"');
    expect((await us.read({ type: 'item', id: 's1000' })).value).toMatchObject({ name: 'first' });
  });
});

describe('a cell', () => {
  it.each([
    [',', 'name', '\\N', "--null '\\N'", '--null \\N', null],
    [',', 'name', 'NULL', '--null empty', '--null empty', 'NULL'],
    [',', 'price', 'NULL', "--null 'NULL'", '--null NULL', null],
    [',', 'sold', '7.000', '--decimal', '--decimal comma', 7_000],
    [',', 'sold', '7.000', '--decimal', '--decimal point', 7],
    [',', 'price', '"2,500"', '--decimal', '--decimal point', 2_500],
    [';', 'price', '1.250', '--decimal', '--decimal comma', 1_250],
    ['\t', 'price', '-1.250', '--decimal', '--decimal point', -1.25],
    [';', 'any', '1.250', '--decimal', '--decimal comma', 1_250],
    ['\t', 'name', 'C:\\new', '--backslash', '--backslash literal', 'C:\\new'],
    ['\t', 'name', '"a"\\n\\\\n', '--backslash', '--backslash escape', '"a"\n\\n'],
    ['\t', 'name', '\\N', '--null', '--backslash escape', null],
    [',', 'day', '05/06/2026', '--dates', '--dates day-first', '2026-06-05'],
    [';', 'seenAt', '5.6.2026 08:00 UTC', '--dates', '--dates month-first', '2026-05-06T08:00:00.000Z'],
  ])('is ambiguous beside %j: %s %s', async (separator, field, cell, advice, flags, value) => {
    const error = await cellOf(separator, field, cell);
    expect(error).toMatch(/^line 2: .* is ambiguous/);
    expect(error).toContain(advice);
    expect(await cellOf(separator, field, cell, flags)).toEqual(value);
  });

  it.each([
    [',', 'name', '"\\N"', '\\N'],
    [',', 'name', 'C:\\new', 'C:\\new'],
    ['\t', 'name', '5" nail', '5" nail'],
    [';', 'name', '3,50', '3,50'],
    [';', 'any', '3,50', '3,50'],
    [',', 'price', '1.250', 1.25],
    [';', 'price', '0.250', 0.25],
    [';', 'price', '4,75', 4.75],
    [';', 'price', '-1.234,5', -1_234.5],
    [',', 'price', '"1,234.5"', 1_234.5],
    [';', 'price', '1\u00a0234,5', 1_234.5],
    [',', 'price', '+.5', 0.5],
    [';', 'sold', '1.234.567', 1_234_567],
    [',', 'sold', '4.0', 4],
    [',', 'active', 'TRUE', true],
    [',', 'active', 'F', false],
    [',', 'seenAt', '""', null],
    [',', 'day', '28.02.2026', '2026-02-28'],
    [',', 'day', '2/28/2026', '2026-02-28'],
    [',', 'day', '3/3/2026', '2026-03-03'],
    [',', 'day', '2026-02-03 00:00:00', '2026-02-03'],
    [',', 'seenAt', 'Tue Feb 03 2026 13:05:09 GMT+0100 (CET)', '2026-02-03T12:05:09.000Z'],
    [',', 'day', '"Feb 3, 2026"', '2026-02-03'],
    [',', 'seenAt', '27.02.2026 00:30:00 +02:00', '2026-02-26T22:30:00.000Z'],
    [',', 'seenAt', '2/27/2026 12:05 AM GMT+1', '2026-02-26T23:05:00.000Z'],
    [',', 'seenAt', '"Tue, 03 Feb 2026 13:05:09 GMT"', '2026-02-03T13:05:09.000Z'],
    [',', 'seenAt', '2026-02-03 13:05:09.25 +0100 CET', '2026-02-03T12:05:09.250Z'],
  ])('has one reading beside %j: %s %s', async (separator, field, cell, value) => {
    expect(await cellOf(separator, field, cell)).toEqual(value);
  });

  it.each([
    ['price', '3.5', '--decimal comma', 'expected a number with a decimal comma'],
    ['price', '1.23.4', '', 'expected number'],
    ['sold', '4,5', '', 'expected a whole number'],
    ['seenAt', '27.02.2026 10:00', '', 'with a zone'],
    ['seenAt', '27.02.2026 10:00 CET', '', 'with a zone'],
    ['day', '27.02.26', '', 'expected a valid date'],
    ['day', '27.02.2026', '--dates month-first', 'expected a valid date'],
  ])('is rejected: %s %s %s', async (field, cell, flags, message) => {
    expect(await cellOf(';', field, cell, flags)).toContain(message);
  });

  it('is an empty string without quotes if another cell means no value', async () => {
    expect(await cellOf(',', 'name', '', '--null \\N')).toBe('');
  });
});

describe('a file as another program saves it', () => {
  it.each([
    ['semicolons', '\ufeffid;name;sold\r\n@1;Jam, red;4\r\n'],
    ['tabs', 'id\tname\tsold\n@1\tJam, red\t4'],
    ['carriage returns', 'id,name,sold\r@1,"Jam, red",4\r'],
    ['mixed line ends', 'id,name,sold\n\r\n@1,"Jam, red",4\r@2,b,1\r\n'],
    ['a title', 'Stock; all "shops", May\n\nsep=;\n"id";"name";"sold"\n@1;Jam, red;4\n'],
    ['empty rows and columns', ',,,,\n,id,name,sold,\n,,,,\n,@1,"Jam, red",4,\n \n,,\n'],
    ['another letter case', ' Id,NAME ,Sold\n@1,"Jam, red",4\n'],
    ['a space after each comma', 'id, name, sold\n@1, "Jam, red", 4\n'],
  ])('is read with %s', async (_, input) => {
    const { code, err, valueOf } = await importItems(input, '--csv');
    expect(code, err).toBe(0);
    expect(await valueOf('1')).toMatchObject({ name: 'Jam, red', sold: 4 });
  });

  it('has no value in an empty cell if it quotes every cell, unless an option says otherwise', async () => {
    const input = '"id","name"\n"@1",""\n';
    expect(await (await importItems(input, '--csv')).valueOf('1')).toMatchObject({ name: null });
    expect(await (await importItems(input, '--csv', '--null', 'empty')).valueOf('1')).toMatchObject({
      name: '',
    });
  });

  it.each([
    ['id\tname\n@1\t"open\n@2\tnail 5"\n', [], 'quotes of cell 2 are ambiguous'],
    ['id\tname\n@1\t"a ""b"" c" d\n', [], 'quotes of cell 2 are ambiguous'],
    ['id\tname\n@1\tNULL\n', ['--backslash', 'escape'], "--null 'NULL'"],
    ['"id","name"\n"@1",NA\n', [], "--null 'NA'"],
    ['id,price\n@1,1.250\n@2,"3,5"\n', [], 'line 2: field "price": "1.250" is ambiguous'],
    ['id,seenAt\n@1,2026-02-03 10:15.5Z\n', [], 'expected a valid time'],
    ['id,day\n@1,mar apr 2026\n', [], 'expected a valid date'],
    ['id,price\n@1,x\n@1,x\n', [], 'line 3: the line is a duplicate of a rejected line'],
    ['id,name\n--,----\n1.23457E+12,a\n', [], 'line 3: the id "1.23457E+12" looks like'],
  ])('stores no guess for %j', async (input, flags, message) => {
    const { err, valueOf } = await importItems(input, '--csv', ...flags);
    expect(err).toContain(message);
    expect(await valueOf('1')).toBeNull();
  });

  it.each([
    ['id,Name,name\n@1,b,a\n', ['--csv', '--ignore', 'Name']],
    ['{"id":"@1","name":"a"}\n{"id":"@2","Name":"b"}\n', ['--ignore', 'Name']],
    ['id;name;Seller, ID\n@1;a;b\n', ['--csv', '--ignore', '#3']],
    ['id , name ,\n@1 , a ,\n', ['--csv']],
  ])('has the right columns in %j', async (input, flags) => {
    expect(await (await importItems(input, ...flags)).valueOf('1')).toMatchObject({ name: 'a' });
  });

  it('has its row of sums rejected', async () => {
    const { out, rejected } = await importItems('id,sold\n@1,2\n"Sum",2\nTotal,4\n', '--csv');
    expect([out, rejected]).toEqual([expect.stringContaining('2 created'), 'id,sold\nTotal,4\n']);
  });

  it('is read as JSON with any line end and letter case, and after a concatenation', async () => {
    const { err, valueOf } = await importItems(
      '{"ID":"@1","Name":"a"}\r\ufeff{"id":"@2"}\r\n\r{"id":"@3","x":1}',
    );
    expect([await valueOf('1'), await valueOf('2')]).toMatchObject([{ name: 'a' }, { sold: 0 }]);
    expect(err).toMatch(/^line 4: field "x"/);
  });

  it('has the same line numbers if a chunk ends within a line break', async () => {
    const { err } = await importPiped(['{"id":"c1"}\r', '\n{"id":"c2"}\r', '{"id":"c3","x":1}\r'], 'item');
    expect(err).toMatch(/^line 3: field "x"/);
  });

  it('has its title named, and its rejected rows saved with their bytes', async () => {
    const bad = '@2;"a""\r\nb";many\r\n';
    const { err, rejected } = await importItems(
      `May\r\n\r\n;;\r\nid;name;sold\r\n@1;"a\r\nb";1\r\n\r\n${bad}`,
      '--csv',
    );
    expect(err).toMatch(/^skipped lines 1 to 3 before the header: "May.*\nline 8: field "sold"/);
    expect(rejected).toBe(`id;name;sold\r\n${bad}`);
  });

  it.each([
    [',id,name\n0,@1,a\n', 'column 1 has no name, but line 2 has the value "0"', ['#1']],
    [',id,name\n0,@1,a\n', "add --ignore '#1'", ['#1,price']],
    ['id,name,NAME\n@1,a,b\n', `has the column "name" twice; remove one, or add --ignore '#3'`, ['#3']],
    ['id,name,"Price, gross"\n@1,a,1\n', 'has no field "Price, gross"', ['Price, gross']],
    ['id,name,X,y,z\n@1,a,1,2,3\n', 'has no field "X"', ['x, y', 'z']],
  ])('needs --ignore for %j', async (input, message, names) => {
    const refused = await importItems(input, '--csv');
    expect([refused.code, await refused.valueOf('1')]).toEqual([2, null]);
    expect(refused.err).toContain(message);
    const { valueOf } = await importItems(input, '--csv', ...names.flatMap((name) => ['--ignore', name]));
    expect(await valueOf('1')).toMatchObject({ name: 'a', price: null });
  });

  it.each([
    ['sku;name\n1;a\n', ['--csv'], 'The first row is "sku;name"'],
    [`${'title\n'.repeat(10)}id\n@1\n`, ['--csv'], 'none of the first 10 rows'],
    ['{"Item":{"id":{"S":"1"}}}\n', [], 'there is no id; the keys are ["Item"]'],
    ['{"id":{"S":"1"}}\n', [], 'got {"S":"1"}'],
    ['[{"id":"@1"}]', [], "jq -c '.[]'"],
    ['ID;name\n', [], 'add --csv'],
  ])('gets an error that says what was found: %j', async (input, flags, message) => {
    expect((await importItems(input, ...flags)).err).toContain(message);
  });

  it('must spell fields exactly that differ only in their case', async () => {
    expect((await importPiped(['id,URL\n1,a\n'], 'pair', '--csv')).err).toContain('"URL" can mean');
    await importPiped(['id,uRL,url\n1,a,b\n'], 'pair', '--csv');
    expect((await us.read({ type: 'pair', id: '1' })).value).toEqual({ uRL: 'a', url: 'b' });
  });
});

it('converts a time only if its field would reject it, and keeps the digits that the field accepts', async () => {
  const time = '2026-02-03T13:05:09.123456-08:00';
  const { valueOf } = await importItems(
    JSON.stringify({ id: '@1', localAt: time, seenAt: time, millisAt: time }),
  );
  expect(await valueOf('1')).toMatchObject({
    localAt: time,
    seenAt: '2026-02-03T21:05:09.123456Z',
    millisAt: '2026-02-03T21:05:09.123Z',
  });
});

it('resets in a mirror the fields that one line omits and another has, and keeps those that none has', async () => {
  const full = ['1', '2', '3'].map((id) => `{"id":"${id}","title":"t","owner":"ann","votes":2}\n`);
  const lines = [
    '{"id":"1","title":"t"}\n',
    '{"id":"2","title":"t"}\n',
    '{"id":"3","title":"t","owner":"ann"}\n',
  ];
  const first = async () => (await us.read({ type: 'issue', id: '1' })).value;
  await importPiped(full, 'issue');
  await importPiped(lines, 'issue', '--update');
  const { out } = await importPiped(lines, 'issue', '--mirror');
  expect(out).toContain('owner: reset in 2 entities, whose line omits it\nvotes: kept in 3 entities');
  expect(await first()).toEqual({ title: 't', owner: 'ann', votes: 2 });
  await importPiped(lines, 'issue', '--mirror', '--apply', '--expect-rows', '3');
  expect(await first()).toEqual({ title: 't', owner: null, votes: 2 });
});

describe('an endless line in a pipe', () => {
  it.each([
    ['x', 'id\n', '--csv', 'line 2 has more than'],
    [',', 'id\n', '--csv', 'line 2: the row has more than 20000 cells'],
    ['x', '', '--mirror', 'line 1 has more than'],
  ])('of %j after %j is refused with %s', async (character, start, flag, message) => {
    let mebibytes = 0;
    function* chunks() {
      yield start;
      for (; mebibytes < 64; mebibytes += 1) yield character.repeat(1024 * 1024);
    }
    expect((await importPiped(chunks(), 'item', flag)).err).toContain(message);
    expect(mebibytes).toBeLessThan(20);
  });
});

it('does not parse JSON that nests too deeply', async () => {
  const parse = vi.spyOn(JSON, 'parse');
  const { err } = await importItems(`{"id":"@1","any":${'['.repeat(100_000)}${']'.repeat(100_000)}}`);
  expect(err).toContain('line 1: JSON must not nest more than 64 levels deep');
  expect(parse.mock.calls.filter(([json]) => json.length > 100_000)).toHaveLength(0);
});

describe('the recipes of the guide', () => {
  const recipes = codeBlocksOf(readText('docs/guides/moving-in-and-out.md')).map(({ code }) => code);

  it.each([
    [
      'items.json',
      '{"Item":{"id":{"S":"@01"},"name":{"S":"Jam"},"sold":{"N":"4"},"tags":{"SS":["red"]},"active":{"BOOL":false},"day":{"NULL":true},"any":{"M":{"a":{"L":[{"N":"1.5"},{"NS":["2"]}]}}}}}',
      { name: 'Jam', sold: 4, tags: ['red'], active: false, day: null, any: { a: [1.5, [2]] } },
    ],
    [
      'documents.json',
      '{"_id":{"$oid":"@01"},"name":"Jam","sold":4,"active":false,"seenAt":{"$date":"2026-02-03T13:05:09Z"},"any":[{"$date":"2026-02-03T13:05:09.25Z"}]}',
      {
        name: 'Jam',
        sold: 4,
        active: false,
        seenAt: '2026-02-03T13:05:09.000Z',
        any: ['2026-02-03T13:05:09.25Z'],
      },
    ],
  ])('convert %s', async (file, line, value) => {
    writeFileSync(join(directory, file), line);
    const [command = ''] = recipes.find((code) => code.includes(file))!.split(/\|\s+atoll import/);
    const converted = execFileSync('sh', ['-c', command], { cwd: directory, encoding: 'utf8' });
    const { code, valueOf } = await importItems(converted);
    expect([code, await valueOf('01')]).toMatchObject([0, value]);
  });
});
