import { expect, test } from 'vitest';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { cart, cursorRow, entityRow, otherActor, storedEvent, Writer } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

export function verificationContract(opened: Opened): void {
  test('lists rows from an id on, within the limits', async () => {
    const { log } = opened();
    const rows = [entityRow(cart('a')), { ...entityRow(cart('b')), value: null }, entityRow(cart('c'))];
    await (await Writer.of(log)).write({ entities: [...rows, entityRow({ type: 'profile', id: 'b' })] });
    expect(await log.entityRows('cart', 'b', 10, 1_000)).toEqual(rows.slice(1));
    expect(await log.entityRows('cart', '', 2, 1_000)).toEqual(rows.slice(0, 2));
    expect(await log.entityRows('cart', '', 10, 1)).toEqual(rows.slice(0, 1));
  });

  test('reads events after a gap, and restores a missing and a damaged one', async () => {
    const { log } = opened();
    const eventAt = (seq: number, id = '1') =>
      storedEvent({ dot: { actor: otherActor, seq }, entity: cart(id) });
    const events = [eventAt(1, 'wrong'), eventAt(3)];
    await (await Writer.of(log)).write({ events, cursors: [cursorRow(otherActor, 3)] });
    const range = { shard: 0, actor: otherActor, from: 1, limit: 10, bytesMax: 100_000 };
    expect((await log.eventRows(range)).map(({ seq }) => seq)).toEqual([1, 3]);
    for (const seq of [2, 1]) await log.restoreEvent(eventAt(seq));
    const hashes = [1, 2, 3].map((seq) => eventAt(seq).hash);
    expect((await log.eventRows(range)).map(({ hash }) => hash)).toEqual(hashes);
    expect((await log.entityEvents(cart('1'), 0, new Map())).map(({ hash }) => hash)).toEqual(hashes);
    expect(await log.entityEvents(cart('wrong'), 0, new Map())).toEqual([]);
  });

  test('replaces row and base only at the expected fence and base, and deletes the checkpoint', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const entity = cart('1');
    await writer.write({ entities: [entityRow(entity)] });
    await log.saveCheckpoint({ entity, shard: 0, events: 1, state: '{}' });
    const { fence } = writer.next({});
    const row = { state: '{"state":2}', value: null };
    const change = {
      entity,
      shard: 0,
      fence,
      row,
      baseBefore: undefined,
      base: { state: '{"base":1}', events: 1 },
    };
    expect(await log.replaceEntity({ ...change, fence: { ...fence, batch: fence.batch - 1 } })).toBe(false);
    expect(await log.replaceEntity({ ...change, baseBefore: '{}' })).toBe(false);
    expect(await log.entityRows('cart', '', 10, 1_000)).toEqual([entityRow(entity)]);
    expect(await log.replaceEntity(change)).toBe(true);
    expect(await log.entityRows('cart', '', 10, 1_000)).toEqual([{ entity, shard: 0, ...row }]);
    expect(await log.checkpoint(entity)).toBeUndefined();
    expect(
      await log.replaceEntity({ ...change, row: undefined, baseBefore: '{"base":1}', base: undefined }),
    ).toBe(true);
    expect(await log.entityRows('cart', '', 10, 1_000)).toEqual([
      { entity, shard: 0, state: '', value: null },
    ]);
  });

  test('keeps the records of verifications for all processes', async () => {
    const { log, other } = opened();
    for (const text of ['first', 'second']) await log.saveVerificationRecord('results', text);
    expect(await other.verificationRecord('results')).toBe('second');
    expect(await other.verificationRecord('background')).toBeUndefined();
  });
}
