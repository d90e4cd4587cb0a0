import { describe, expect, it, vi } from 'vitest';
import type { IncomingRecord } from '@atoll/engine/ports/transport.js';
import { DeliveryQueue } from './delivery-queue.js';

/** The default of 1 s is too short for a busy machine. */
const patient = { interval: 1, timeout: 60_000 };

const record = (name: string, bytes = 100): IncomingRecord => {
  return { origin: 'us', shard: 0, value: new Uint8Array(bytes), proof: undefined, offset: name };
};
const namesOf = (records: readonly IncomingRecord[]): string => records.map(({ offset }) => offset).join('');

/** A queue whose deliveries end when the test calls `end`. */
function startQueue(bytes: { readonly bufferedBytesMax: number; readonly deliverBytesMax: number }) {
  const delivered: string[] = [];
  const ends: ((error?: Error) => void)[] = [];
  const queue = new DeliveryQueue({
    ...bytes,
    redeliverMillis: 1,
    onFailure: () => undefined,
    deliver: (records) => {
      delivered.push(namesOf(records));
      return new Promise((resolve, reject) => ends.push((error) => (error ? reject(error) : resolve())));
    },
  });
  const end = async (error?: Error): Promise<void> => {
    await vi.waitUntil(() => ends.length > 0, patient);
    ends.shift()?.(error);
  };
  const settled = async (promise: Promise<void>): Promise<boolean> => {
    let done = false;
    void promise.then(() => (done = true));
    await new Promise((resolve) => setImmediate(resolve));
    return done;
  };
  return { queue, delivered, end, settled };
}

describe('DeliveryQueue', () => {
  const wide = { bufferedBytesMax: 1_000_000, deliverBytesMax: 1_000_000 };

  it('delivers records of one fetch together and collects the next batch meanwhile', async () => {
    const { queue, delivered, end } = startQueue(wide);
    await queue.push([record('a')]);
    await queue.push([record('b'), record('c')]);
    await vi.waitUntil(() => delivered.length === 1, patient);
    await queue.push([record('d')]);
    await queue.push([record('e')]);
    await end();
    await end();
    await vi.waitUntil(() => queue.bytes === 0, patient);
    expect(delivered).toEqual(['abc', 'de']);
  });

  it('makes push wait while it is full, including the records being delivered', async () => {
    const { queue, delivered, end, settled } = startQueue({ bufferedBytesMax: 1000, deliverBytesMax: 600 });
    expect(await settled(queue.push([record('a', 400)]))).toBe(true);
    const full = queue.push([record('b', 400)]);
    expect(await settled(full)).toBe(false);
    expect(delivered).toEqual(['a']);
    await end();
    await full;
    await end();
    await vi.waitUntil(() => queue.bytes === 0, patient);
    expect(delivered).toEqual(['a', 'b']);
  });

  it('delivers a record over the batch limit alone', async () => {
    const { queue, delivered, end } = startQueue({ bufferedBytesMax: 1_000_000, deliverBytesMax: 1000 });
    void queue.push([record('a'), record('b', 5000), record('c')]);
    for (let batch = 0; batch < 3; batch += 1) await end();
    await vi.waitUntil(() => queue.bytes === 0, patient);
    expect(delivered).toEqual(['a', 'b', 'c']);
  });

  it('lets other work run between two batches', async () => {
    const order: string[] = [];
    const queue = new DeliveryQueue({
      bufferedBytesMax: 1_000_000,
      deliverBytesMax: 1,
      redeliverMillis: 1,
      onFailure: () => undefined,
      deliver: (records) => {
        order.push(namesOf(records));
        setImmediate(() => order.push('other'));
        return Promise.resolve();
      },
    });
    await queue.push([record('a'), record('b')]);
    await vi.waitUntil(() => order.length === 4, patient);
    expect(order).toEqual(['a', 'other', 'b', 'other']);
  });

  it('delivers a failed batch again before any other', async () => {
    const { queue, delivered, end } = startQueue(wide);
    void queue.push([record('a')]);
    await vi.waitUntil(() => delivered.length === 1, patient);
    void queue.push([record('b')]);
    await end(new Error('not now'));
    await end(new Error('not now'));
    await end();
    await end();
    await vi.waitUntil(() => queue.bytes === 0, patient);
    expect(delivered).toEqual(['a', 'a', 'a', 'b']);
  });

  it('drops waiting records and a failed batch when it is cleared', async () => {
    const { queue, delivered, end } = startQueue(wide);
    void queue.push([record('a')]);
    await vi.waitUntil(() => delivered.length === 1, patient);
    void queue.push([record('b')]);
    queue.clear();
    void queue.push([record('c')]);
    await end(new Error('not now'));
    await end();
    await vi.waitUntil(() => queue.bytes === 0, patient);
    expect(delivered).toEqual(['a', 'c']);
  });

  it('closes after the current delivery and ignores later records', async () => {
    const { queue, delivered, end, settled } = startQueue({ bufferedBytesMax: 1, deliverBytesMax: 1 });
    const waiting = queue.push([record('a'), record('b')]);
    await vi.waitUntil(() => delivered.length === 1, patient);
    const closed = queue.close();
    expect(await settled(waiting)).toBe(true);
    expect(await settled(closed)).toBe(false);
    await end();
    await closed;
    await queue.push([record('c')]);
    expect(delivered).toEqual(['a']);
  });
});
