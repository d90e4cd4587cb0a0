import { expect, it } from 'vitest';
import { boundedCounter } from '@atoll/core/crdt/policies.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import {
  counterField,
  playCounterSteps,
  retriedSales,
} from '@atoll/test/properties/bounded-counter-histories.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { isDiscarded } from './escrow-fields.js';

it('reports both attempts of a retried sale as discarded if a revocation discards the canonical one', () => {
  const type = entityTypeOf({ [counterField]: boundedCounter({ min: 0 }) });
  const { events } = playCounterSteps(type, retriedSales.before);
  const state = rebuildFromLog(type, events);
  const discarded = events.filter(({ dot }) => isDiscarded(type, state, dot));
  expect(discarded.map(({ dot }) => dot.actor)).toEqual(['ap~1', 'us~1']);
});
