import { describe, expect, it } from 'vitest';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import { many } from '@atoll/test/properties/text-updates.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { encodeBase64 } from '../../encoding/base64.js';
import type { Json } from '../../encoding/json.js';
import { decideChange } from '../../entity/decide-change.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { Event } from '../../events/event.js';
import type { Operation } from '../policy.js';
import { text } from './text.js';

type Id = readonly [client: number, clock: number];

const root = [1, 4, ...new TextEncoder().encode('text')];

/** An update with one run of letters between the given origins. */
function typed(
  [client, clock]: Id,
  letters: string,
  origins: { readonly left?: Id; readonly right?: Id } = {},
): string {
  const { left, right } = origins;
  const info = 4 | (left ? 0x80 : 0) | (right ? 0x40 : 0);
  const place = left || right ? [...(left ?? []), ...(right ?? [])] : root;
  const characters = new TextEncoder().encode(letters);
  return encodeBase64(
    Uint8Array.from([1, 1, client, clock, info, ...place, characters.length, ...characters, 0]),
  );
}

const send = (update: string): Operation => ({ op: 'update', update });
const [a, b, c] = [
  [1, 0],
  [1, 1],
  [1, 2],
] as const satisfies Id[];

describe('an update with a misplaced item', () => {
  it.each([
    ['omits the left origin of its right neighbour', { right: b }],
    ['omits the right origin of its left neighbour', { left: [2, 0] as Id }],
    ['skips a character of a run', { left: a, right: c }],
    ['has its origins in reverse order', { left: b, right: a }],
    ['has the same character as both origins', { left: b, right: b }],
    ['skips the right origin of its left neighbour', { left: [2, 0] as Id, right: c }],
    ['skips the left origin of its right neighbour', { left: a, right: [3, 0] as Id }],
  ])('is rejected when the item %s', (_what, origins) => {
    scenario(text())
      .write('eu', send(typed([1, 0], 'abc')))
      .write('eu', send(typed([2, 0], 'X', { left: a, right: b })))
      .write('eu', send(typed([3, 0], 'Y', { left: b, right: c })))
      .write('eu', send(typed([9, 0], '!', origins)))
      .thenRejected('invalid_value', '/update')
      .heal()
      .thenEverywhere('aXbYc');
  });

  it('is not confused with one of a client that has not received all edits', () => {
    scenario(text())
      .write('eu', send(typed([1, 0], 'abc')))
      .write('eu', send(typed([2, 0], 'X', { left: a, right: b })))
      .write('eu', send(typed([3, 0], 'Y', { left: a, right: b })))
      .write('eu', send(typed([4, 0], '-', { left: [2, 0], right: b })))
      .write('eu', send(typed([5, 0], '+', { left: a, right: [3, 0] })))
      .heal()
      .thenEverywhere('aX-+Ybc');
  });

  const forged = ([client, clock]: Id, letters: string, origins: { left?: Id; right?: Id }): Json => ({
    update: typed([client, clock], letters, origins),
  });

  it('INV-4: converges when a faulty region accepted it, also after a restart', () => {
    const type = entityTypeOf({ body: text() });
    const first = eventOf('us:1', { changes: [['body:text', { update: typed([1, 0], 'ab') }]] });
    const x = eventOf('us:2', {
      context: 'us:1',
      changes: [['body:text', forged([10, 0], 'X', { right: b })]],
    });
    const y = eventOf('eu:1', {
      context: 'us:1',
      changes: [['body:text', forged([11, 0], 'Y', { left: a })]],
    });
    const after = (events: readonly Event[]) => events.reduce(receive, emptyReplica(type));
    const [one, other] = [after([first, x, y]), after([first, y, x])];
    expect(storedBytes(one)).toBe(storedBytes(other));
    for (const replica of [other, restart(one), restart(other)]) {
      expect(entityValue(type, replica.state)).toEqual(entityValue(type, one.state));
    }
  });
});

describe('a text in which two regions accepted different characters with the same id', () => {
  const type = entityTypeOf({ body: text() });
  const edit = (dot: string, context: string, update: string): Event =>
    eventOf(dot, { context, changes: [['body:text', { update }]] });
  const first = eventOf('us:1', { changes: [['body:text', { update: typed([1, 0], 'ab') }]] });
  const x = edit('us:2', 'us:1', typed([9, 0], 'X', { left: b }));
  const y = edit('eu:1', 'us:1', typed([9, 0], 'Y', { left: a, right: b }));

  it('INV-4: is the same after a replay from a checkpoint that has only one of them', () => {
    const fromCheckpoint = (within: Event, above: Event) =>
      entityValue(type, replayLog(type, [above], replayLog(type, [first, within])));
    expect(fromCheckpoint(x, y)).toEqual(fromCheckpoint(y, x));
    expect(fromCheckpoint(x, y)).toEqual({ body: 'ab\ufffd' });
  });

  it('applies further changes', () => {
    const later = many(5, (at) =>
      edit(`us:${3 + at}`, `us:${2 + at}`, typed([9, at + 1], '!', { left: [9, at] })),
    );
    const { state } = [first, x, y, ...later].reduce(receive, emptyReplica(type));
    expect(entityValue(type, state)).toEqual({ body: 'ab\ufffd!!!!!' });
  });

  it('accepts several operations in a command', () => {
    const { state } = [first, x, y].reduce(receive, emptyReplica(type));
    const operations = many(2, () => ({ field: 'body', op: 'splice', index: 0, delete: 1, insert: 'c' }));
    const { dot, time } = eventOf('us:3');
    const command = { kind: 'update', operations, hasObserved: true } as const;
    expect(decideChange(type, state, command, { dot, time, context: state.seen }).kind).toBe('accepted');
  });
});
