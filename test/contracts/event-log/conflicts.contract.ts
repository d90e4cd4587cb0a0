import { expect, test } from 'vitest';
import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import type { OpenRange } from '@atoll/engine/ports/stores/conflict-store.js';
import { undecidedReason } from '@atoll/engine/ports/stores/shard-store.js';
import { allCarts, cart, conflictedRow, entityRow, otherActor, storedEvent, Writer } from './fixtures.js';

type Opened = () => { readonly log: EventLog };

const dotAt = (seq: number, actor = otherActor): Dot => ({ actor, seq });
const withMet = (dot: Dot, entity = cart('1')) => storedEvent({ dot, entity, hasMet: true });
const size = { limit: 9, bytesMax: 100_000 };

const rows: readonly EntityRow[] = [
  { ...conflictedRow(cart('😀'), { '*': 1, 'lines:map(lww)': 3 }), value: null },
  { ...conflictedRow(cart('b'), { 'lines:map(lww)': 2, 'name:mv': 1 }), needsDecision: true },
  conflictedRow(cart('B')),
  entityRow(cart('a')),
  conflictedRow({ type: 'profile', id: 'a' }),
];

async function idsIn(log: EventLog, range: Partial<OpenRange> = {}): Promise<readonly string[]> {
  return (await log.conflicts.entitiesWithConflicts({ ...allCarts, ...range })).map(({ id }) => id);
}

export function conflictsContract(opened: Opened): void {
  test('lists the entities of a type that have open conflicts, also deleted ones', async () => {
    const { log } = opened();
    await (await Writer.of(log)).write({ entities: rows });
    expect(await idsIn(log)).toEqual(['B', 'b', '😀']);
    expect(await idsIn(log, { from: 'b', limit: 1 })).toEqual(['b']);
    expect(await log.conflicts.entitiesWithConflicts({ ...allCarts, needsDecision: true })).toEqual([
      { id: 'b', fieldKeys: ['lines:map(lww)', 'name:mv'] },
    ]);
  });

  test('counts the open conflicts of each field in the first entities', async () => {
    const { log } = opened();
    await (await Writer.of(log)).write({ entities: rows });
    const counts = async (range: Partial<OpenRange>) =>
      (await log.conflicts.countConflicts({ ...allCarts, ...range }))
        .map(({ fieldKey, conflicts, entities }) => `${fieldKey} ${conflicts} in ${entities}`)
        .sort();
    expect(await counts({})).toEqual([
      '* 1 in 1',
      'lines:map(lww) 5 in 2',
      'name:mv 1 in 1',
      'note:lww 1 in 1',
    ]);
    expect(await counts({ limit: 1 })).toEqual(['note:lww 1 in 1']);
    expect(await counts({ limit: 1, needsDecision: true })).toEqual([
      'lines:map(lww) 2 in 1',
      'name:mv 1 in 1',
    ]);
  });

  test.each(['commit', 'repair'])('replaces the conflicts of a row with each %s', async (how) => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const entity = cart('1');
    const toDecide: EntityRow = { ...conflictedRow(entity), needsDecision: true };
    for (const row of [
      toDecide,
      conflictedRow(entity, { 'lines:map(lww)': 2 }),
      toDecide,
      entityRow(entity),
    ]) {
      const { fence } = writer.next({});
      if (how === 'commit') await writer.write({ entities: [row] });
      else
        await log.verification.replaceEntity({
          entity,
          shard: 0,
          fence,
          row,
          baseSnapshotBefore: undefined,
          baseSnapshot: undefined,
        });
      expect(await log.verification.entityRows('cart', '', size)).toEqual([row]);
      expect(await idsIn(log)).toEqual(row.conflicts ? ['1'] : []);
      expect(await idsIn(log, { needsDecision: true })).toEqual(row.needsDecision ? ['1'] : []);
    }
  });

  test('lists each entity once of which an event has `met`', async () => {
    const { log } = opened();
    const entities = [cart('c'), cart('b'), cart('b'), cart('d'), { type: 'profile', id: 'a' }];
    const events = entities.map((entity, at) => withMet(dotAt(at + 2), entity));
    await (
      await Writer.of(log)
    ).write({ events: [storedEvent({ dot: dotAt(1), entity: cart('a') }), ...events] });
    expect(await log.conflicts.entitiesWithMet(allCarts)).toEqual(['b', 'c', 'd']);
    expect(await log.conflicts.entitiesWithMet({ type: 'cart', from: 'c', limit: 1 })).toEqual(['c']);
    expect(await log.conflicts.hasMet(['d', 'a', 'x', 'b'].map(cart))).toEqual([true, false, false, true]);
  });

  test('orders the events with `met` by the name of their actor, whichever actor was stored first', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    await writer.write({
      events: [withMet(dotAt(1)), storedEvent({ dot: dotAt(2), entity: cart('1') }), withMet(dotAt(3))],
    });
    await writer.write({ events: [withMet(dotAt(1, 'ap~c'), cart('2')), withMet(dotAt(2, 'ap~c'))] });
    const read = async (limit: number, above = emptyVector) =>
      (await log.conflicts.dotsWithMet(cart('1'), above, limit)).map(dotKey);
    expect(await read(2)).toEqual(['ap~c:2', 'us~other:1']);
    expect(await read(9, new Map([[otherActor, 1]]))).toEqual(['ap~c:2', 'us~other:3']);
  });

  test('leaves out the `met` of discarded, undecided, pending and quarantined events', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const entity = cart('1');
    await writer.write({
      events: [1, 2, 3, 4, 5].map((seq) => withMet(dotAt(seq))),
      discarded: [{ dot: dotAt(1), entity, epoch: '1.1', mutationId: 'm' }],
      unapplied: [
        { dot: dotAt(2), entity, state: 'pending', reason: undecidedReason },
        { dot: dotAt(3), entity, state: 'pending' },
        { dot: dotAt(4), entity, state: 'quarantined' },
      ],
    });
    expect(await log.conflicts.dotsWithMet(entity, emptyVector, 1)).toEqual([dotAt(5)]);
    await writer.write({ newlyApplied: [dotAt(3)] });
    expect(await log.conflicts.dotsWithMet(entity, emptyVector, 9)).toEqual([dotAt(3), dotAt(5)]);
  });

  test('restores the flag of a damaged or missing event', async () => {
    const { log } = opened();
    const plain = (seq: number) => storedEvent({ dot: dotAt(seq), entity: cart('1') });
    await (await Writer.of(log)).write({ events: [plain(1), withMet(dotAt(2))] });
    for (const event of [withMet(dotAt(1)), plain(2), withMet(dotAt(3))])
      await log.verification.restoreEvent(event);
    const stored = await log.events.eventRows({ shard: 0, actor: otherActor, from: 1, ...size });
    expect(stored.map(({ hasMet }) => hasMet)).toEqual([true, false, true]);
  });
}
