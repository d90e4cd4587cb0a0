import { expect, test } from 'vitest';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import type { BaseSnapshotChange } from '@atoll/engine/ports/stores/compaction-store.js';
import { cart, storedEvent, Writer } from './fixtures.js';

type Opened = () => { readonly log: EventLog };

/** Events 1, 3 and 5 are of cart 1, and 2 and 4 of cart 2. The change replaces 1 and 3. */
async function withEvents(log: EventLog) {
  const { actor } = log.identity;
  const events = [1, 2, 3, 4, 5].map((seq) =>
    storedEvent({ dot: { actor, seq }, entity: cart(seq % 2 === 1 ? '1' : '2') }),
  );
  const writer = await Writer.of(log);
  await writer.write({ events });
  const owner = { shard: 0, ownerEpoch: (await log.shards.loadShard(0)).fence.ownerEpoch };
  const upTo = new Map([[actor, 3]]);
  const entity = cart('1');
  const change: BaseSnapshotChange = {
    entity,
    baseSnapshot: '"ä"',
    events: 2,
    eventsBefore: 0,
    upTo,
    kept: [],
    untilMillis: 7,
  };
  const range = { shard: 0, actor, from: 1, limit: 10, bytesMax: 1e9 };
  const stored = async () => (await log.events.eventRows(range)).map(({ dot }) => dot.seq);
  return { actor, writer, owner, change, range, stored };
}

/** Base snapshots replace events, and only the owner of a shard writes them. */
export function retentionContract(opened: Opened): void {
  test('replaces events by a base snapshot, and passes on no range with a gap', async () => {
    const { log } = opened();
    const { actor, owner, change, range, stored } = await withEvents(log);
    await log.entities.saveCheckpoint({ entity: cart('1'), shard: 0, events: 2, state: '{}' });
    expect(await log.compaction.compactEvents(owner, [change])).toBe(2);
    expect(await stored()).toEqual([2, 4, 5]);
    expect(await log.compaction.baseSnapshots([cart('2'), cart('1')], Infinity)).toEqual([undefined, '"ä"']);
    expect(await log.compaction.baseSnapshots([cart('1'), cart('2')], 1)).toEqual(['"ä"']);
    expect(await log.entities.checkpoint(cart('1'))).toBeUndefined();
    expect(await log.compaction.lastCompacted()).toEqual([
      { shard: 0, type: 'cart', dot: { actor, seq: 3 }, untilMillis: 7 },
    ]);
    expect(await log.compaction.lastCompacted(1)).toEqual([]);
    expect(await log.events.rangeBytes(range)).toHaveLength(0);
    expect(await log.events.rangeBytes({ ...range, from: 2 })).toHaveLength(1);
    expect(await log.retention.entitiesIn({ shard: 0, actor, from: 1, to: 4 }, 'cart')).toEqual(['2']);
  });

  test('keeps the audit entry of an erasure, which only the owner completes', async () => {
    const { log } = opened();
    const { actor, writer, owner } = await withEvents(log);
    const dot = { actor, seq: 6 };
    const { event: change } = storedEvent({ dot, entity: cart('1') });
    const event = { ...change, kind: 'delete', changes: [], erasure: 'signature', note: 'ä' } as const;
    await writer.write({ erasures: [event] });
    const part = { shard: 0, actor, from: 1, to: 6 };
    await log.erasures.completeErasure({ ...owner, ownerEpoch: owner.ownerEpoch + 1 }, dot);
    expect(await log.erasures.openErasures(part, 9)).toMatchObject([{ event, completedMillis: null }]);
    expect(await log.erasures.openErasures({ ...part, to: 5 }, 9)).toEqual([]);
    await log.erasures.completeErasure(owner, dot);
    expect(await log.erasures.openErasures(part, 9)).toEqual([]);
    expect(await log.erasures.erasuresOf(cart('1'))).toMatchObject([
      { event, completedMillis: expect.any(Number) },
    ]);
    expect(await log.erasures.erasuresOf(cart('2'))).toEqual([]);
    expect(await log.erasures.erasedIds('cart', ['2', '1', '"ü\\'])).toEqual(new Set(['1']));
    expect(await log.erasures.erasedIds('order', ['1'])).toEqual(new Set());
  });

  test('leaves kept events until a later base snapshot, and a checkpoint that is ahead', async () => {
    const { log } = opened();
    const { actor, owner, change, stored } = await withEvents(log);
    await log.entities.saveCheckpoint({ entity: cart('1'), shard: 0, events: 3, state: '{}' });
    await log.compaction.compactEvents(owner, [{ ...change, kept: [{ actor, seq: 1 }] }]);
    expect(await stored()).toEqual([1, 2, 4, 5]);
    expect(await log.entities.checkpoint(cart('1'))).toBeDefined();
    await log.compaction.compactEvents(owner, [
      { ...change, events: 3, eventsBefore: 2, upTo: new Map([[actor, 5]]) },
    ]);
    expect(await stored()).toEqual([2, 4]);
  });

  test('compacts nothing for a former owner, or after another base snapshot than the expected one', async () => {
    const { log } = opened();
    const { actor, owner, change, stored } = await withEvents(log);
    expect(await log.compaction.compactEvents({ ...owner, ownerEpoch: owner.ownerEpoch - 1 }, [change])).toBe(
      0,
    );
    expect(await log.compaction.compactEvents(owner, [{ ...change, eventsBefore: 1 }])).toBe(0);
    expect(await log.compaction.lastCompacted()).toEqual([]);
    await log.compaction.compactEvents(owner, [change]);
    expect(
      await log.compaction.compactEvents(owner, [{ ...change, events: 3, upTo: new Map([[actor, 5]]) }]),
    ).toBe(0);
    expect(await stored()).toEqual([2, 4, 5]);
  });

  test('deletes discarded events within a vector', async () => {
    const { log } = opened();
    const { actor, writer, owner, change, stored } = await withEvents(log);
    const row = { entity: cart('2'), epoch: '1.1', mutationId: 'm' };
    await writer.write({ discarded: [2, 4].map((seq) => ({ ...row, dot: { actor, seq } })) });
    expect(await log.compaction.deleteDiscarded(owner, cart('1'), change.upTo)).toBe(0);
    expect(await log.compaction.deleteDiscarded(owner, { type: 'cart' }, change.upTo)).toBe(1);
    expect(await stored()).toEqual([1, 3, 4, 5]);
    expect(await log.shards.discarded({ limit: 10 })).toMatchObject([{ dot: { seq: 4 } }]);
    expect(await log.compaction.lastCompacted(0)).toMatchObject([{ dot: { seq: 2 } }]);
  });

  test('keeps the newest watermarks, and the progress of each type', async () => {
    const { log } = opened();
    const { owner, change } = await withEvents(log);
    const watermark = (createdMillis: number) => ({ cursors: change.upTo, createdMillis });
    for (const millis of [1, 2, 3]) await log.retention.addWatermark(owner, watermark(millis), 1);
    await log.retention.addWatermark({ ...owner, ownerEpoch: owner.ownerEpoch - 1 }, watermark(4), 1);
    expect(await log.retention.watermarks(0, [1, 0, 2])).toEqual([watermark(2), watermark(3), undefined]);
    for (const passed of [emptyVector, change.upTo])
      await log.retention.saveRetentionProgress(owner, 'cart', passed);
    expect(await log.retention.retentionProgress(0)).toEqual(new Map([['cart', change.upTo]]));
  });
}
