import { expect, it } from 'vitest';
import { eventOf, entityTypeOf } from '@atoll/test/properties/make-event.js';
import { applyEvent } from '../entity/apply-event.js';
import { emptyEntity, entityValue, type EntityState } from '../entity/entity-state.js';
import { rebuildFromLog } from '../entity/rebuild-from-log.js';
import { openConflicts } from '../conflicts/conflicts.js';
import { addWinsSet, lastWriterWins } from './policies.js';
import { replacing } from './replaced-policy.js';

const events = [
  eventOf('us:1', { changes: [['notes', { by: 1 }]] }),
  eventOf('us:2', { context: 'us:1', changes: [['notes', { value: 'fragile' }]] }),
  eventOf('eu:1', { changes: [['notes', { by: 2 }]] }),
  eventOf('eu:2', { context: 'eu:1', changes: [['notes', { add: 'red' }]] }),
];

it.each([
  ['a register', lastWriterWins(), 'fragile'],
  ['a set', addWinsSet(), ['red']],
])('%s ignores the changes of an earlier policy that it cannot read', (_what, policy, expected) => {
  const type = entityTypeOf({ notes: replacing(policy) });
  expect(entityValue(type, rebuildFromLog(type, events))).toEqual({ notes: expected });
  let state: EntityState = emptyEntity;
  for (const event of events) {
    const applied = applyEvent(type, state, event, []);
    if (applied.kind === 'applied') ({ state } = applied);
  }
  expect(entityValue(type, state)).toEqual({ notes: expected });
  expect(openConflicts(type, state)).toEqual([]);
});

it('an entity does not exist by a change without effect', () => {
  const type = entityTypeOf({ notes: replacing(addWinsSet()) });
  expect(entityValue(type, rebuildFromLog(type, events.slice(0, 1)))).toBeUndefined();
});
