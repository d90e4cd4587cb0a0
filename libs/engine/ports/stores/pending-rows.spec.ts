import { expect, it } from 'vitest';
import type { WaitCause } from '@atoll/core/entity/readiness.js';
import { causeOf, hasCause, pendingRow } from './pending-rows.js';
import type { UnappliedRow } from './shard-store.js';

const event = { dot: { actor: 'eu~1', seq: 5 }, entity: { type: 'likes', id: 'a' } };
const other = { actor: 'us~1', seq: 2 };

/** Databases hold rows with these columns. */
const stored: readonly (readonly [WaitCause, Partial<UnappliedRow>])[] = [
  [{ kind: 'predecessor', dot: other }, { waitsFor: other }],
  [{ kind: 'predecessor', dot: { ...other, seq: 3 } }, { waitsFor: { ...other, seq: 3 } }],
  [
    { kind: 'dependency', dot: other, shard: 0 },
    { waitsFor: other, waitsForShard: 0 },
  ],
  [
    { kind: 'dependency', dot: other, shard: 1 },
    { waitsFor: other, waitsForShard: 1 },
  ],
  // Each shard numbers its events, so a dependency can have the dot of the event itself.
  [
    { kind: 'dependency', dot: event.dot, shard: 1 },
    { waitsFor: event.dot, waitsForShard: 1 },
  ],
  [{ kind: 'undecided' }, { reason: 'undecided' }],
  [{ kind: 'type_moving' }, { reason: 'type_moving' }],
  [{ kind: 'damaged' }, { reason: 'damaged' }],
];

it.each(stored)('stores the cause %j, and reads it as no other one', (cause, columns) => {
  const row = pendingRow(event, cause);
  expect(row).toStrictEqual({ ...event, state: 'pending', ...columns });
  expect(causeOf(row)).toEqual(cause);
  expect(stored.map(([one]) => one).filter((one) => hasCause(row, one))).toEqual([cause]);
});

it('finds no cause for a quarantined event', () => {
  expect(causeOf({ ...event, state: 'quarantined', reason: 'unknown_policy' })).toBeUndefined();
});
