import { expect, test } from 'vitest';
import { advanced } from '@atoll/test/properties/checkpoint-checks.js';
import { entityTypeOf, eventOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import { includes } from '../clocks/version-vector.js';
import { emptyCheckpoint } from './checkpoint.js';
import { entityValue } from './declared-fields.js';
import { rebuildFromLog } from './rebuild-from-log.js';

test('considers an unread delete that had seen only a part of the checkpoint', () => {
  // A counter cannot remove one of several changes from its state.
  const { policy } = policyCases.counter as (typeof policyCases)[string];
  const type = entityTypeOf({ votes: policy });
  const set = { 'votes:counter': { by: 1 } };
  const log = [
    eventOf('eu:1', { set }),
    eventOf('us:1', { set }),
    eventOf('us:2', { context: 'us:1', set }),
    eventOf('us:3', { context: 'us:2', kind: 'delete' }),
    eventOf('us:4', { context: 'us:3 eu:1', set }),
  ];
  const target = { current: rebuildFromLog(type, log), pending: [], pageSize: 2 };
  const first = advanced(type, log, { ...target, from: emptyCheckpoint, upTo: vectorOf('eu:1') });
  expect(first.state.seen).toEqual(vectorOf('eu:1'));
  const { state } = advanced(type, log, { ...target, from: first, upTo: vectorOf('eu:1 us:4') });
  expect(entityValue(type, state)).toEqual({ votes: 2 });
});

test('ignores a stored event of an unknown policy while it looks for removals', () => {
  const { policy } = policyCases.counter as (typeof policyCases)[string];
  const type = entityTypeOf({ votes: policy });
  const set = { 'votes:counter': { by: 1 } };
  const applied = [
    eventOf('eu:1', { set }),
    eventOf('eu:2', { context: 'eu:1', set }),
    eventOf('eu:3', { context: 'eu:2', set }),
    ...[1, 2, 3, 4].map((seq) => eventOf(`us:${seq}`, { set, ...(seq > 1 && { context: `us:${seq - 1}` }) })),
  ];
  const quarantined = eventOf('us:5', { context: 'us:4', set: { 'votes:later': 1 } });
  const current = rebuildFromLog(type, applied);
  const target = { current, pending: [], pageSize: 2, from: emptyCheckpoint, upTo: current.seen };
  expect(advanced(type, [...applied, quarantined], target).state.seen).toEqual(current.seen);
});

test.each(['pending', 'applied'])(
  'counts a lost attempt of a command in the checkpoint once, when it is %s',
  (phase) => {
    const { policy } = policyCases.counter as (typeof policyCases)[string];
    const type = entityTypeOf({ likes: policy });
    const like = { set: { 'likes:counter': { by: 1 } }, mutation: 'retried' };
    const [stable, lost] = [eventOf('eu:1', like), eventOf('ap:1', like)];
    const before = {
      current: rebuildFromLog(type, [stable]),
      pending: [],
      pageSize: 2,
      upTo: vectorOf('eu:1'),
    };
    const from = advanced(type, [stable], { ...before, from: emptyCheckpoint });
    const whole = rebuildFromLog(type, [stable, lost]);
    const now = phase === 'pending' ? { pending: [lost] } : { current: whole, upTo: whole.seen };
    const { state } = advanced(type, [stable, lost], { ...before, ...now, from }, emptyCheckpoint);
    const above = [stable, lost].filter(({ dot }) => !includes(state.seen, dot));
    expect(entityValue(type, rebuildFromLog(type, above, state))).toEqual({ likes: 1 });
  },
);
