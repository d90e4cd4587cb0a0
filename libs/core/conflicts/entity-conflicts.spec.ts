import { expect, test } from 'vitest';
import { entityTypeOf, eventOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, IncrementalResolutions, receive } from '@atoll/test/properties/replica.js';
import { lastWriterWins } from '../crdt/policies.js';

const type = entityTypeOf({ name: lastWriterWins() });
const write = (dot: string, value: string, context = '') =>
  eventOf(dot, { context, changes: [['name', { value }]] });

test('an event that returns after an unnoticed restore resolves a conflict as if it had arrived in time', () => {
  const sides = [write('eu:1', 'tea'), write('us:1', 'coffee')];
  const [lost, resolver] = [write('ap:1', 'milk', 'eu:1 us:1'), write('us:2', 'milk', 'eu:1 us:1')];
  const conflicts = new IncrementalResolutions();
  let replica = emptyReplica(type);
  for (const event of [...sides, resolver]) {
    conflicts.apply(replica, event, vectorOf(event === resolver ? 'eu:1 us:2' : ''), false);
    replica = receive(replica, event);
  }
  expect(conflicts.texts()).toEqual(['eu~1:0:1|us~1:0:1|name us~1:2']);
  // Of concurrent resolvers with equal contexts, all regions must name the one with the lowest dot.
  conflicts.apply(replica, lost, vectorOf('eu:1 us:2'), false);
  expect(conflicts.texts()).toEqual(['eu~1:0:1|us~1:0:1|name ap~1:1']);
});
