import { expect, test } from 'vitest';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { Resolutions } from '@atoll/core/conflicts/resolutions.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { changeBytes } from '@atoll/simulation/memory-event-log.js';
import { cart, conflictRow, mutationRow, otherActor, resolutionBy, Writer } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

/** Conflicts, Kafka offsets and mutations. */
export function bookkeepingContract(opened: Opened): void {
  test('finds conflicts by id, entity, type and resolution, newest first', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const rows = [
      conflictRow('b', { detectedMillis: 20, resolutions: resolutionBy({ actor: otherActor, seq: 3 }) }),
      conflictRow('a', {
        detectedMillis: 30,
        field: '*',
        lowChange: 'x\u0000y',
        highChange: { ['__proto__']: 1 },
      }),
      conflictRow('c', { detectedMillis: 20, entity: cart('2') }),
      conflictRow('d', { detectedMillis: 4, entity: { type: 'profile', id: '1' } }),
    ];
    const [b, a, c, d] = rows;
    await writer.write({ conflicts: rows });
    expect(await log.conflicts({ limit: 10 })).toEqual([a, c, b, d]);
    expect(await log.conflicts({ limit: 2, after: a! })).toEqual([c, b]);
    expect(await log.conflicts({ limit: 10, after: c! })).toEqual([b, d]);
    expect(await log.conflicts({ limit: 10, after: { detectedMillis: 20, id: 'bb' } })).toEqual([b, d]);
    expect(await log.conflicts({ limit: 10, type: 'cart' })).toEqual([a, c, b]);
    const bytesMax = changeBytes(a!) + 1;
    expect(await log.conflicts({ limit: 10, bytesMax })).toEqual([a, c]);
    expect(await log.conflicts({ limit: 10, bytesMax: bytesMax - 1 })).toEqual([a]);
    expect(await log.conflicts({ limit: 10, bytesMax: 1, after: c! })).toEqual([b]);
    const entity = cart('1');
    expect(await log.conflicts({ limit: 10, entity })).toEqual([a, b]);
    expect(await log.conflicts({ limit: 10, entity, after: a! })).toEqual([b]);
    expect(await log.conflicts({ limit: 10, entity, fields: ['*', 'other'] })).toEqual([a]);
    expect(await log.conflicts({ limit: 10, entity, fields: [] })).toEqual([]);
    expect(await log.conflicts({ limit: 10, entity, onlyUnresolved: true })).toEqual([a]);
    expect(await log.conflicts({ limit: 10, onlyUnresolved: true, after: a! })).toEqual([c, d]);
    await writer.write({ conflicts: [conflictRow('e', { detectedMillis: 31 })] });
    const fields = ['*', conflictRow('e').field];
    expect(await log.openConflicts(entity, fields, 10)).toEqual(['e', 'a']);
    expect(await log.openConflicts(entity, fields, 1)).toEqual(['e']);
    expect(await log.openConflicts(entity, ['*'], 10)).toEqual(['a']);
    expect(await log.openConflicts(cart('3'), fields, 10)).toEqual([]);
    expect(await log.conflict('c')).toEqual(c);
    expect(await log.conflict('f')).toBeUndefined();
  });

  test('counts the open conflicts of fields, and lists only those', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const open = (id: string, detectedMillis: number, entityId: string, field = 'note') =>
      conflictRow(id, { detectedMillis, field, entity: cart(entityId) });
    const [a, b, c, d] = [
      open('a', 1, '1'),
      open('b', 2, '1'),
      open('c', 3, '2'),
      open('d', 4, '1', 'other'),
    ] as const;
    const resolved = resolutionBy({ actor: otherActor, seq: 3 });
    const others = [
      conflictRow('e', { detectedMillis: 5, resolutions: resolved }),
      conflictRow('f', { detectedMillis: 6, entity: { type: 'profile', id: '1' } }),
    ];
    await writer.write({ conflicts: [a, b, c, d, ...others] });
    const [note, other, none] = ['note', 'other', 'none'].map((field) => ({ type: 'cart', field }));
    const found = await log.countConflicts([none!, other!, note!], 10);
    expect(found).toHaveLength(2);
    expect(found).toEqual(
      expect.arrayContaining([
        { ...note, conflicts: 3, entities: 2, newestMillis: 3 },
        { ...other, conflicts: 1, entities: 1, newestMillis: 4 },
      ]),
    );
    expect(await log.countConflicts([note!], 2)).toMatchObject([{ conflicts: 2, newestMillis: 3 }]);

    const inFields = [note!, other!];
    expect(await log.conflicts({ limit: 10, openIn: inFields })).toEqual([d, c, b, a]);
    expect(await log.conflicts({ limit: 2, openIn: inFields })).toEqual([d, c]);
    expect(await log.conflicts({ limit: 10, openIn: inFields, after: c })).toEqual([b, a]);
    expect(await log.conflicts({ limit: 10, openIn: [note!], bytesMax: 1 })).toEqual([c]);
    expect(await log.conflicts({ limit: 10, openIn: [] })).toEqual([]);
  });

  test('withdraws conflicts', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    await writer.write({ conflicts: [conflictRow('a'), conflictRow('b')] });
    await writer.write({ withdrawnConflicts: ['a', 'never-recorded'] });
    expect((await log.conflicts({ limit: 10 })).map(({ id }) => id)).toEqual(['b']);
  });

  test('records the resolutions of a conflict, also of one that is recorded again', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const by = { actor: otherActor, seq: 3 };
    const resolutions: Resolutions = new Map([
      ['"tea"', { dot: by, contextSize: 7 }],
      ['__proto__', null],
    ]);
    await writer.write({ conflicts: [conflictRow('a', { detectedMillis: 5 }), conflictRow('b')] });
    await writer.write({
      resolvedConflicts: [
        { id: 'a', resolutions },
        { id: 'b', resolutions: resolutionBy(by) },
        { id: 'unknown', resolutions },
      ],
    });
    expect(await log.conflict('a')).toEqual(conflictRow('a', { resolutions, detectedMillis: 5 }));
    expect(await log.conflicts({ limit: 10, onlyUnresolved: true })).toEqual([await log.conflict('a')]);
    const again = conflictRow('a', { policy: 'revised', lowChange: 'fuller', resolutions: resolutionBy(by) });
    await writer.write({
      conflicts: [again],
      resolvedConflicts: [{ id: 'b', resolutions: resolutionBy(null) }],
    });
    expect(await log.conflict('a')).toEqual({ ...again, detectedMillis: 5 });
    expect(await log.conflict('b')).toEqual(conflictRow('b'));
  });

  test('finds the conflicts of an entity that are unresolved or were resolved above a vector', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const rows = [
      conflictRow('a'),
      conflictRow('b', { resolutions: resolutionBy({ actor: otherActor, seq: 3 }) }),
      conflictRow('c', { resolutions: resolutionBy({ actor: 'ap~z', seq: 9 }) }),
      conflictRow('d', { entity: cart('2') }),
    ];
    await writer.write({ conflicts: rows });
    const found = async (above: VersionVector): Promise<string> =>
      (await log.trackedConflicts(cart('1'), above)).map(({ id }) => id).join('');
    expect(await found(emptyVector)).toBe('abc');
    expect(await found(new Map([[otherActor, 2]]))).toBe('abc');
    expect(await found(new Map([[otherActor, 3]]))).toBe('ac');
    expect(
      await found(
        new Map([
          ['never-seen', 1],
          [otherActor, 3],
          ['ap~z', 10],
        ]),
      ),
    ).toBe('a');
    const { id, field, low, high, resolutions } = rows[1]!;
    expect((await log.trackedConflicts(cart('1'), emptyVector))[1]).toEqual({
      id,
      field,
      low,
      high,
      resolutions,
    });
  });

  test('replaces the record of an idempotency key when its region used the key again', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const first = mutationRow({ actor: otherActor, seq: 1 }, { id: 'k' });
    const second = mutationRow(
      { actor: otherActor, seq: 9 },
      { id: 'k', entity: cart('2'), digest: 'other' },
    );
    await writer.write({ receivedKeys: [first] });
    await writer.write({ receivedKeys: [second] });
    const { mutations } = await log.prepare({ entities: [], mutations: ['k'] });
    expect(mutations).toEqual([second]);
  });

  test('stores a published offset per shard and cluster, which may decrease', async () => {
    const { log } = opened();
    await log.savePublishedOffsets([
      { shard: 0, cluster: 'eu', seq: 5 },
      { shard: 0, cluster: 'us', seq: 7 },
      { shard: 1, cluster: 'eu', seq: 1 },
    ]);
    await log.savePublishedOffsets([{ shard: 0, cluster: 'us', seq: 3 }]);
    await log.savePublishedOffsets([]);
    expect((await log.loadShard(0)).publishedOffsets).toEqual(
      new Map([
        ['eu', 5],
        ['us', 3],
      ]),
    );
    expect((await log.loadShard(1)).publishedOffsets).toEqual(new Map([['eu', 1]]));
    expect((await log.loadShard(2)).publishedOffsets).toEqual(new Map());
  });

  test('drops only mutations that are both old and stable, and stores the horizon', async () => {
    const { log, other } = opened();
    const writer = await Writer.of(log);
    const { actor } = log.identity;
    const records = [
      mutationRow({ actor, seq: 1 }, { id: 'old', createdMillis: 100 }),
      mutationRow({ actor, seq: 2 }, { id: 'on-horizon', createdMillis: 200 }),
      mutationRow({ actor, seq: 3 }, { id: 'young', createdMillis: 201 }),
      mutationRow({ actor, seq: 4 }, { id: 'not-stable', createdMillis: 100 }),
      mutationRow({ actor: otherActor, seq: 1 }, { id: 'of-other', createdMillis: 100 }),
    ];
    await writer.write({ mutations: records });
    expect(await log.mutationHorizonMillis()).toBe(0);
    expect(await log.dropMutations(200, new Map([[0, new Map([[actor, 3]])]]))).toBe(2);
    const left = await log.prepare({ entities: [], mutations: records.map(({ id }) => id) });
    expect(left.mutations.map(({ id }) => id).sort()).toEqual(['not-stable', 'of-other', 'young']);
    expect(await other.mutationHorizonMillis()).toBe(200);

    expect(await log.dropMutations(50, new Map())).toBe(0);
    expect(await log.mutationHorizonMillis()).toBe(200);
  });

  test('returns the clock of the database to all processes', async () => {
    const { log, other } = opened();
    const before = Date.now();
    const first = await log.nowMillis();
    const second = await other.nowMillis();
    // The tests and the database use the clock of the same machine, with different rounding.
    expect(first).toBeGreaterThan(before - 1_000);
    expect(second).toBeGreaterThanOrEqual(first);
    expect(second).toBeLessThan(Date.now() + 1_000);
  });

  test('returns the latest creation time of a mutation per region', async () => {
    const { log, other } = opened();
    const writer = await Writer.of(log);
    const idOf = (region: string, millis: string): string => `${region}.${millis}-7000-8000-0123456789ab`;
    expect(await log.newestMutationMillis([])).toEqual(new Map());
    const ids = [
      ...[idOf('eu', '00000000-0002'), idOf('eu', '00000000-0001'), idOf('eu-b', '00000000-0009')],
      ...['eu.late-key', 'us.0-key', 'order-17'],
    ];
    const { actor } = log.identity;
    await writer.write({ mutations: ids.map((id, at) => mutationRow({ actor, seq: at + 1 }, { id })) });
    expect(await other.newestMutationMillis(['eu', 'us', 'ap', 'eu-b'])).toEqual(
      new Map([
        ['eu', 2],
        ['us', Infinity],
        ['ap', -Infinity],
        ['eu-b', 9],
      ]),
    );
  });
}
