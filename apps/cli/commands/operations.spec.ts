import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { describeType } from '@atoll/core/entity/describe-type.js';
import {
  addWinsMap,
  addWinsSet,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  removeWinsSet,
} from '@atoll/schema';
import { readOperations, type OperationFlags } from './operations.js';

const { entityTypes } = defineAtoll({
  entities: {
    book: entity({
      fields: {
        title: lastWriterWins(z.string()),
        subtitle: lastWriterWins(z.string().nullable()),
        format: multiValue(z.enum(['1', '2'])),
        pages: lastWriterWins(z.int()),
        notes: lastWriterWins(),
        tags: addWinsSet(),
        years: removeWinsSet(z.int()),
        names: addWinsMap(lastWriterWins(z.string())),
        tagsOf: addWinsMap(addWinsSet()),
      },
    }),
  },
});
const book = describeType(entityTypes.get('book')!);

const read = (flags: OperationFlags) => readOperations(flags, async () => book);
const valuesOf = async (flags: OperationFlags): Promise<unknown[]> =>
  (await read(flags)).map(({ value, element }) => value ?? element ?? null);

describe('a value on the command line', () => {
  it('is text for a field that is declared to hold text, whatever it looks like', async () => {
    const set = ['title=2024', 'title=true', 'title=null', 'title={"a":1}', 'title=12345678901234567890'];
    expect(await valuesOf({ set })).toEqual(['2024', 'true', 'null', '{"a":1}', '12345678901234567890']);
    expect(await valuesOf({ set: ['format=2', 'names/ada=007'], add: ['tags=1', 'tagsOf/a/b=2'] })).toEqual([
      '2',
      null,
      '1',
      null,
    ]);
  });

  it('is JSON for a field that is declared to hold another type, or any', async () => {
    expect(await valuesOf({ set: ['pages=36', 'notes=36', 'notes=["a"]', 'subtitle=null'] })).toEqual([
      36,
      36,
      ['a'],
      null,
    ]);
    expect(await valuesOf({ add: ['years=1984'], remove: ['years=1984', 'tags=1984'] })).toEqual([
      1984,
      1984,
      '1984',
    ]);
  });

  it('is text if it is not JSON, and a string if it is JSON in quotes, without a question to the region', async () => {
    const set = ['title=Ada', 'notes=Ada', 'notes="36"', 'title="36"', 'notes='];
    const operations = await readOperations({ set }, () => Promise.reject(new Error('not needed')));
    expect(operations.map(({ value }) => value)).toEqual(['Ada', 'Ada', '36', '36', '']);
  });

  it('is JSON or text for a type that the region does not know', async () => {
    const operations = await readOperations({ set: ['name=36'] }, async () => undefined);
    expect(operations).toEqual([{ field: 'name', op: 'set', value: 36 }]);
  });
});

describe('operations on the command line', () => {
  it('increment a field, or a key of a map that may contain a slash', async () => {
    expect(await read({ increment: ['sold=-2', 'lines/a/b=1'] })).toEqual([
      { field: 'sold', op: 'increment', by: -2 },
      { field: 'lines', op: 'at', key: 'a/b', then: { op: 'increment', by: 1 } },
    ]);
  });

  it('reach the entries of a map', async () => {
    const flags = { set: ['names/ada=007'], add: ['tagsOf/x=1'], remove: ['tagsOf/x=2'], enable: ['on/x'] };
    expect(await read(flags)).toEqual([
      { field: 'names', op: 'at', key: 'ada', then: { op: 'set', value: '007' } },
      { field: 'tagsOf', op: 'at', key: 'x', then: { op: 'add', element: '1' } },
      { field: 'tagsOf', op: 'at', key: 'x', then: { op: 'remove', element: '2' } },
      { field: 'on', op: 'at', key: 'x', then: { op: 'enable' } },
    ]);
  });

  it('add and remove elements and keys, enable and disable flags, and accept any operation as JSON', async () => {
    expect(await read({ clear: ['name', 'notes/x'] })).toEqual([
      { field: 'name', op: 'set', value: null },
      { field: 'notes', op: 'at', key: 'x', then: { op: 'set', value: null } },
    ]);
    const flags = { add: ['tags=x'], remove: ['tags=y', 'lines/z'], enable: ['on'], disable: ['off'] };
    expect(await read({ ...flags, op: ['{"field":"state","op":"advance","to":"sent"}'] })).toEqual([
      { field: 'tags', op: 'add', element: 'x' },
      { field: 'tags', op: 'remove', element: 'y' },
      { field: 'lines', op: 'remove', key: 'z' },
      { field: 'on', op: 'enable' },
      { field: 'off', op: 'disable' },
      { field: 'state', op: 'advance', to: 'sent' },
    ]);
  });

  it.each([
    [{}, 'there is nothing to change'],
    [{ set: ['name'] }, 'expected field=value'],
    [{ increment: ['sold=much'] }, 'expected a number'],
    [{ increment: ['lines/a=1e400'] }, 'a number is too large'],
    [{ set: ['notes=[{"x":-1e999}]'] }, 'a number is too large'],
    [{ op: ['{"field":"sold","op":"increment","by":1e400}'] }, 'a number is too large'],
    [{ remove: ['tags'] }, 'expected field=element or field/key'],
    [{ set: ['price=99999999999999.99'] }, 'more digits than can be kept'],
    [{ op: ['{'] }, '--op takes JSON'],
    [{ op: ['{"op":"set"}'] }, '--op needs "field"'],
  ])('are rejected with a reason: %j', async (flags, message) => {
    await expect(read(flags)).rejects.toThrow(message);
  });
});
