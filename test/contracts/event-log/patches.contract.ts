import { expect, test } from 'vitest';
import type { EntityRow, WrittenRow } from '@atoll/engine/ports/entity-row.js';
import { CommitRejected, type EventLog } from '@atoll/engine/ports/event-log.js';
import { lastWriterWins } from '@atoll/schema';
import { patchedRow, wholeRow, Writer } from './fixtures.js';
import { build, indexedCart, pageOf, pagesOf, rowAfter, set } from './index-fixtures.js';

const { type, index } = indexedCart({ board: lastWriterWins(), note: lastWriterWins() }, { by: ['board'] });
const filler = Array.from({ length: 1_000 }, (_, at) => `é${at}🦀`).join();
const rowOf = (id: string, board: string, note = '😀'): EntityRow =>
  rowAfter(type, id, set('board', board), set('note', `${filler}${note}${filler}`));

async function expectStored(log: EventLog, row: EntityRow): Promise<void> {
  const { entity, state } = row;
  expect((await log.entities.readForBatch({ entities: [entity], mutations: [] })).entities).toMatchObject([
    { state },
  ]);
  expect(await log.entities.states([entity], 1e6)).toMatchObject([{ state }]);
  expect(await log.entities.listStates('cart', undefined, 9)).toMatchObject([{ state }]);
  expect(await log.entities.listEntities('cart', undefined, 9, 1e6, { which: 'all' })).toMatchObject([row]);
  expect(await log.verification.entityRows('cart', '', { limit: 9, bytesMax: 1e6 })).toEqual([row]);
}

/** Rows of large entities (ADR 0053). */
export function patchesContract(opened: () => { readonly log: EventLog }): void {
  const first = rowOf('a', 'old');

  test('all readers get the present row after each way to write it', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const deleted = { ...first, value: null };
    for (const written of [
      wholeRow(first),
      patchedRow(first, rowOf('a', 'new', '😁\t\n\\101"€')),
      patchedRow(first, rowOf('a', 'old', '')),
      wholeRow(deleted),
      patchedRow(deleted, { ...rowOf('a', 'new'), value: null }),
      first,
    ]) {
      const { whole: _whole, patch, ...row }: WrittenRow = written;
      await writer.write({ entities: [written] });
      await expectStored(log, row);
      expect((await log.entities.states([row.entity], 1))[0]?.isPatched).toBe(patch && true);
    }
  });

  test('rejects a patch unless its whole row is stored', async () => {
    const writer = await Writer.of(opened().log);
    const another = { ...first, whole: { ...first, events: 2, patchesLength: 0 } };
    for (const entities of [[], [first], [another]]) {
      await writer.write({ entities });
      await expect(writer.write({ entities: [patchedRow(first, first)] })).rejects.toThrow(CommitRejected);
    }
  });

  test('pages count the whole size of patched rows', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const rows = ['a', 'b', 'c'].map((id) => rowOf(id, 'old'));
    await writer.write({ entities: rows.map(wholeRow) });
    await writer.write({ entities: rows.map((row) => patchedRow(row, row)) });
    await build(log, index);
    const entities = rows.map(({ entity }) => entity);
    const bytesMax = 5_000;
    expect(await log.entities.readForBatch({ entities, mutations: [], bytesMax })).toMatchObject({
      isTooLarge: true,
    });
    const pages = [
      await log.entities.states(entities, bytesMax),
      await log.entities.listStates('cart', undefined, 9, bytesMax),
      await log.entities.listEntities('cart', undefined, 9, bytesMax),
      await log.verification.entityRows('cart', '', { limit: 9, bytesMax }),
      (await pageOf(log, { index, where: ['old'], bytesMax })).rows,
    ];
    expect(pages.map(({ length }) => length)).toEqual([1, 1, 1, 1, 1]);
  });

  test('an index is built from a patched row, and follows its patches and its repair', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const expectOnlyOn = async (present: string): Promise<void> => {
      for (const board of ['old', 'built', 'moved'])
        expect(await pagesOf(log, { index, where: [board] })).toEqual([board === present ? ['a'] : []]);
    };
    await writer.write({ entities: [wholeRow(first)] });
    await writer.write({ entities: [patchedRow(first, rowOf('a', 'built'), ['board:lww'])] });
    await build(log, index);
    await expectOnlyOn('built');
    await writer.write({
      entities: [patchedRow(first, rowOf('a', 'moved', '1'), ['note:lww', 'board:lww'])],
    });
    await writer.write({ entities: [patchedRow(first, rowOf('a', 'moved', '2'), ['note:lww'])] });
    await expectOnlyOn('moved');
    expect((await pageOf(log, { index, where: ['moved'] })).rows).toMatchObject([rowOf('a', 'moved', '2')]);
    const { fence } = writer.next({});
    await log.verification.replaceEntity({
      entity: first.entity,
      shard: 0,
      fence,
      row: first,
      baseSnapshotBefore: undefined,
      baseSnapshot: undefined,
    });
    await expectOnlyOn('old');
    await expectStored(log, first);
  });
}
