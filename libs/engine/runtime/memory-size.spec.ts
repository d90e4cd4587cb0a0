import { expect, it } from 'vitest';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { StoredEventMemory } from './memory-size.js';

it('INV-15: counts a whole buffer once, while any event is a view of it', () => {
  const record = new Uint8Array(1024 * 1024);
  const view = (seq: number) => ({ event: eventOf(`us:${seq}`), bytes: record.subarray(0, 100), hash: '' });
  const [first, second] = [view(1), view(2)];
  const memory = new StoredEventMemory();
  memory.add(first);
  memory.add(second);
  expect(memory.bytes).toBeLessThan(2 * record.length);
  memory.remove(first);
  expect(memory.bytes).toBeGreaterThan(record.length);
  memory.remove(second);
  expect(memory.bytes).toBe(0);
});
