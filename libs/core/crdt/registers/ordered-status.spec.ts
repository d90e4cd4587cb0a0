import { describe, expect, it } from 'vitest';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive } from '@atoll/test/properties/replica.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import type { Json } from '../../encoding/json.js';
import { entityValue } from '../../entity/declared-fields.js';
import { decideChange } from '../../entity/decide-change.js';
import type { Operation } from '../policy.js';
import { orderedStatus } from './ordered-status.js';

const order = orderedStatus(['created', 'authorised', 'captured']);
const advance = (to: string): Operation => ({ op: 'advance', to });

describe('ordered status', () => {
  it('starts with the first status', () => {
    expect(order.value(order.initial())).toBe('created');
  });

  it('is the furthest status of any region', () => {
    scenario(order)
      .write('eu', advance('captured'))
      .write('us', advance('authorised'))
      .heal()
      .thenEverywhere('captured')
      .thenConflicts();
  });

  it('accepts and ignores an earlier status', () => {
    scenario(order)
      .write('eu', advance('captured'))
      .write('eu', advance('created'))
      .heal()
      .thenEverywhere('captured');
  });

  it('falls back to the furthest status that a delete had not seen', () => {
    scenario(order)
      .write('eu', advance('captured'))
      .write('us', advance('authorised'))
      .delete('eu')
      .heal()
      .thenEverywhere('authorised');
  });

  it('rejects an undeclared status of a client', () => {
    scenario(order).write('eu', advance('refunded')).thenRejected('invalid_value', '/to');
  });

  it('reads no change of a peer without a rank or a name', () => {
    const changes: Json[] = [
      { to: 'a' },
      { rank: '1', to: 'a' },
      { rank: Infinity, to: 'a' },
      { rank: 1, to: '' },
    ];
    for (const change of changes) expect(order.readChange(change)).toBeUndefined();
  });
});

describe('a status of another release', () => {
  const type = entityTypeOf({ it: order });
  const written = (dot: string, rank: number, to: string) =>
    eventOf(dot, { set: { 'it:status': { rank, to } } });

  it.each([
    ['the greatest rank', [0.5, 'packed'], [1, 'authorised'], [-1, 'quoted'], 'authorised'],
    ['a rank that was inserted', [1.5, 'packed'], [1, 'authorised'], [0, 'created'], 'packed'],
    ['the greatest name of one rank', [3, 'lost'], [3, 'refunded'], [2, 'captured'], 'refunded'],
  ] as const)('in any order, the winner is %s', (_what, a, b, c, winner) => {
    const events = [written('eu:1', a[0], a[1]), written('us:1', b[0], b[1]), written('ap:1', c[0], c[1])];
    for (const first of [0, 1, 2]) {
      const rotated = [...events.slice(first), ...events.slice(0, first)];
      for (const log of [rotated, rotated.toReversed()])
        expect(entityValue(type, log.reduce(receive, emptyReplica(type)).state)).toEqual({ it: winner });
    }
  });

  it('can be sent back by a client that has read it, without effect', () => {
    const state = replayLog(type, [written('eu:1', 3, 'refunded')]);
    const operations = [{ field: 'it', ...advance('refunded') }];
    const stamp = eventOf('us:1', { context: 'eu:1' });
    expect(decideChange(type, state, { kind: 'update', operations, hasObserved: false }, stamp)).toEqual({
      kind: 'accepted',
      changes: [{ fieldKey: 'it:status', change: { rank: 3, to: 'refunded' } }],
      hasEffect: false,
    });
  });
});
