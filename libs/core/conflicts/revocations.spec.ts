import { describe, expect, it } from 'vitest';
import { judgeConflicts } from '@atoll/test/properties/conflict-promise.js';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { boundedCounter } from '../crdt/escrow/bounded-counter.js';
import { LostWrites } from './lost-writes.js';
import { effectsOf } from './unseen-effects.js';

describe('a revocation of escrow is not the removal of a client', () => {
  const type = entityTypeOf({ units: boundedCounter({ min: 0 }) });
  const delivery = { set: { 'units:bounded(0,)': { kind: 'increment', by: 5 } } };
  const revocation = eventOf('eu:2', {
    context: 'us:1 eu:1',
    set: {
      'units:bounded(0,)': { kind: 'revoke', proposal: ['eu~1', 1], holder: 'us~1', spend: 5, increment: 0 },
    },
  });
  const ofThirdRegion = eventOf('ap:1', delivery);
  const events = [
    eventOf('us:1', delivery),
    eventOf('eu:1', {
      context: 'us:1',
      set: { 'units:bounded(0,)': { kind: 'propose', holder: 'us~1', isHolderLost: false } },
    }),
    revocation,
    ofThirdRegion,
  ];

  it('for the checker of conflicts', () => {
    const { writes } = judgeConflicts(type, events, { open: [], past: [] });
    expect(writes.map(({ fate }) => fate)).toEqual(['shown', 'shown']);
  });

  it('for a concurrent write of a third region', () => {
    const lost = new LostWrites(type, new Map());
    for (const event of events) lost.add(event);
    expect(lost.isLost(ofThirdRegion)).toBe(false);
  });

  it('for the queued changes of browsers', () => {
    expect(effectsOf(type, revocation)).toEqual([]);
  });
});
