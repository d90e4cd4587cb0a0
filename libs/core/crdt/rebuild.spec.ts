import { expect, it } from 'vitest';
import { eventOf } from '@atoll/test/properties/make-event.js';
import type { Dot } from '../clocks/dot.js';
import { stampChange, stampOfEvent } from './duplicates.js';
import { findRemoved } from './rebuild.js';

it('compares a contribution with one removal per actor, however long a partition was', () => {
  let comparisons = 0;
  const changesOf = (region: string) =>
    Array.from({ length: 201 }, (_, before) => {
      const event = eventOf(`${region}:${before + 1}`, { context: before > 0 ? `${region}:${before}` : '' });
      const stamp = stampOfEvent(event, new Map());
      const covers = (dot: Dot): boolean => {
        comparisons += 1;
        return stamp.covers(dot);
      };
      return stampChange({ ...stamp, covers }, before % 2 === 0 ? 'add' : 'remove', 'canonical');
    });
  const log = [...changesOf('us'), ...changesOf('eu')];
  const removed = findRemoved(log, (change) => change === 'remove');
  expect(removed.filter(Boolean)).toHaveLength(200);
  expect(comparisons).toBeLessThanOrEqual(2 * 202);
});
