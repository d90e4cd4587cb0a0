import { expect, test } from 'vitest';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { storedEventsOf } from '../../simulation/harness/stored-events.js';
import { cart, cursorRow, entityRow, otherActor, storedEvent, Writer } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

export function verificationContract(opened: Opened): void {
  test('lists rows from an id on, within the limits', async () => {
    const { log } = opened();
    const rows = [entityRow(cart('a')), { ...entityRow(cart('b')), value: null }, entityRow(cart('c'))];
    await (await Writer.of(log)).write({ entities: [...rows, entityRow({ type: 'profile', id: 'b' })] });
    expect(await log.verification.entityRows('cart', 'b', { limit: 10, bytesMax: 1_000 })).toEqual(
      rows.slice(1),
    );
    expect(await log.verification.entityRows('cart', '', { limit: 2, bytesMax: 1_000 })).toEqual(
      rows.slice(0, 2),
    );
    expect(await log.verification.entityRows('cart', '', { limit: 10, bytesMax: 1 })).toEqual(
      rows.slice(0, 1),
    );
    expect(await log.verification.hasRows([cart('c'), cart('d'), cart('b')])).toEqual([true, false, true]);
    // The statistics of Postgres can be late.
    expect(await log.verification.estimateEntities()).toBeGreaterThanOrEqual(0);
  });

  test('reads events after a gap, and restores a missing and a damaged one', async () => {
    const { log } = opened();
    const eventAt = (seq: number, id = '1') =>
      storedEvent({ dot: { actor: otherActor, seq }, entity: cart(id), hasMet: seq === 2 });
    const events = [eventAt(1, 'wrong'), eventAt(3)];
    await (await Writer.of(log)).write({ events, cursors: [cursorRow(otherActor, 3)] });
    const range = { shard: 0, actor: otherActor, from: 1, limit: 10, bytesMax: 100_000 };
    expect((await log.events.eventRows(range)).map(({ dot }) => dot.seq)).toEqual([1, 3]);
    for (const seq of [2, 1]) await log.verification.restoreEvent(eventAt(seq));
    const hashes = [1, 2, 3].map((seq) => eventAt(seq).hash);
    expect((await log.events.eventRows(range)).map(({ hash }) => hash)).toEqual(hashes);
    expect((await log.events.eventRows(range)).map(({ hasMet }) => hasMet)).toEqual([false, true, false]);
    expect(await storedEventsOf(log, cart('1'), 0)).toHaveLength(3);
    expect(await storedEventsOf(log, cart('wrong'), 0)).toEqual([]);
  });

  test('returns bytes that are no event as a row', async () => {
    const { log } = opened();
    const stored = storedEvent({ dot: { actor: otherActor, seq: 1 }, entity: cart('1') });
    await (await Writer.of(log)).write({ events: [stored], cursors: [cursorRow(otherActor, 1)] });
    await log.verification.restoreEvent({ ...stored, bytes: Buffer.from('damaged') });
    const range = { shard: 0, actor: otherActor, from: 1, limit: 1, bytesMax: 1 };
    expect(await log.events.eventRows(range)).toMatchObject([{ bytes: Buffer.from('damaged') }]);
  });

  test('replaces row and base snapshot only at the expected fence and base snapshot, and deletes the checkpoint', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const entity = cart('1');
    await writer.write({ entities: [entityRow(entity)] });
    await log.entities.saveCheckpoint({ entity, shard: 0, events: 1, state: '{}' });
    const { fence } = writer.next({});
    const row = { state: '{"state":2}', value: null };
    const change = {
      entity,
      shard: 0,
      fence,
      row,
      baseSnapshotBefore: undefined,
      baseSnapshot: { state: '{"baseSnapshot":1}', events: 1 },
    };
    expect(
      await log.verification.replaceEntity({ ...change, fence: { ...fence, batch: fence.batch - 1 } }),
    ).toBe(false);
    expect(await log.verification.replaceEntity({ ...change, baseSnapshotBefore: '{}' })).toBe(false);
    expect(await log.verification.entityRows('cart', '', { limit: 10, bytesMax: 1_000 })).toEqual([
      entityRow(entity),
    ]);
    expect(await log.verification.replaceEntity(change)).toBe(true);
    expect(await log.verification.entityRows('cart', '', { limit: 10, bytesMax: 1_000 })).toEqual([
      { entity, shard: 0, ...row },
    ]);
    expect(await log.entities.checkpoint(entity)).toBeUndefined();
    expect(
      await log.verification.replaceEntity({
        ...change,
        row: undefined,
        baseSnapshotBefore: '{"baseSnapshot":1}',
        baseSnapshot: undefined,
      }),
    ).toBe(true);
    expect(await log.verification.entityRows('cart', '', { limit: 10, bytesMax: 1_000 })).toEqual([
      { entity, shard: 0, state: '', value: null },
    ]);
  });

  test('keeps the records of verifications for all processes, and replaces only the expected one', async () => {
    const { log, other } = opened();
    expect(await log.verification.replaceVerificationRecord('results', undefined, 'first')).toBe(true);
    expect(await other.verification.replaceVerificationRecord('results', undefined, 'lost')).toBe(false);
    expect(await log.verification.replaceVerificationRecord('results', 'first', 'second')).toBe(true);
    expect(await other.verification.replaceVerificationRecord('results', 'first', 'lost')).toBe(false);
    expect(await other.verification.verificationRecord('results')).toBe('second');
    expect(await other.verification.verificationRecord('background')).toBeUndefined();
  });
}
