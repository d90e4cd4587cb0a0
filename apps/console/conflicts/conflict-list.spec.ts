import { afterEach, expect, it, vi } from 'vitest';
import { ConflictList } from './conflict-list.js';

afterEach(() => vi.unstubAllGlobals());

it('stops to grow by itself while new conflicts keep coming, and still grows on request', async () => {
  let count = 0;
  vi.stubGlobal('fetch', () => {
    const conflicts = Array.from({ length: 50 }, () => {
      count += 1;
      return { id: `c${count}`, type: 'cart', entityId: String(count), field: 'coupon' };
    });
    return Promise.resolve(Response.json({ conflicts, next: String(count) }));
  });
  const list = new ConflictList('us', {});
  for (let poll = 0; poll < 30; poll += 1) await list.readNewest();
  expect(list.subjects.value).toHaveLength(500);
  await list.readMore();
  expect(list.subjects.value).toHaveLength(550);
});
