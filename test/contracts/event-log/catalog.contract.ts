import { expect, test } from 'vitest';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import type { CatalogWrite } from '@atoll/core/entity/catalog.js';
import type { FieldKey } from '@atoll/core/events/event.js';
import { defaultOptions } from '@atoll/core/events/type-options.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';

function writeOf(type: string, ...fieldKeys: FieldKey[]): CatalogWrite {
  return { type, options: defaultOptions, fieldKeys };
}

export function catalogContract(opened: () => { readonly log: EventLog; readonly other: EventLog }): void {
  const changedAfter = (version: number) => opened().other.catalog.changedAfter(version);
  const lastVersion = async (): Promise<number> => (await changedAfter(0)).at(-1)?.version ?? 0;

  test('returns the entries that have changed after a version, in the order of their changes', async () => {
    const { catalog } = opened().log;
    for (const type of ['a', 'b', 'c']) await catalog.addWritten(writeOf(type, 'x:lww'));
    const version = await lastVersion();
    expect(await changedAfter(version)).toEqual([]);
    await catalog.addWritten(writeOf('d'));
    await catalog.addWritten(writeOf('a', 'units:bounded(0,)'));
    expect((await changedAfter(version)).map(({ entry }) => entry)).toEqual([
      { type: 'd', options: defaultOptions, declared: [], written: [] },
      { type: 'a', options: defaultOptions, declared: [], written: ['units:bounded(0,)', 'x:lww'] },
    ]);
    expect((await changedAfter(0)).map(({ entry }) => entry.type)).toEqual(['b', 'c', 'd', 'a']);
  });

  test('does not change for a known key, or for a write with other options', async () => {
    const { catalog } = opened().log;
    const options = {
      onDelete: 'delete-wins',
      consistency: 'strong',
      partitionBy: { idBefore: ':' },
    } as const;
    await catalog.addWritten({ ...writeOf('cart', 'x:lww'), options });
    const before = await changedAfter(0);
    await catalog.addWritten({ ...writeOf('cart', 'x:lww'), options });
    await catalog.addWritten(writeOf('cart', 'y:lww'));
    expect(await changedAfter(0)).toEqual(before);
    expect(before).toMatchObject([{ entry: { options, written: ['x:lww'] } }]);
  });

  test('keeps the keys of concurrent writers, and a reader that follows the versions misses none', async () => {
    const { log, other } = opened();
    const keys = Array.from({ length: 8 }, (_, at): FieldKey => `f${at}:lww`);
    const types = ['a', 'b', 'c'];
    const followed = new Map<string, unknown>();
    let version = 0;
    for (const pair of chunksOf(keys, 2)) {
      const writes = pair.flatMap((key, at) =>
        types.map(async (type) => {
          await (at === 0 ? log : other).catalog.addWritten(writeOf(type, key));
          for (const row of await changedAfter(version))
            if (row.version > version) {
              ({ version } = row);
              followed.set(row.entry.type, row.entry.written);
            }
        }),
      );
      await Promise.all(writes);
    }
    expect(followed).toEqual(new Map(types.map((type) => [type, keys])));
    expect(version).toBe(keys.length * types.length);
  });

  test('gives a type the options of only one of two concurrent first writes', async () => {
    const { log, other } = opened();
    const deleteWins = { ...defaultOptions, onDelete: 'delete-wins' } as const;
    await Promise.all([
      log.catalog.addWritten(writeOf('cart', 'x:lww')),
      other.catalog.addWritten({ ...writeOf('cart', 'y:lww'), options: deleteWins }),
    ]);
    const stored = (await changedAfter(0)).map(({ entry }) => [entry.options, entry.written]);
    expect([[[defaultOptions, ['x:lww']]], [[deleteWins, ['y:lww']]]]).toContainEqual(stored);
  });
}
