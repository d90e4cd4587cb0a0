import { expect, test } from 'vitest';
import { dotOf, eventOf, vectorOf } from '@atoll/test/properties/make-event.js';
import type { Dot } from '../clocks/dot.js';
import type { Event } from '../events/event.js';
import { canonicalDotOf, commandKey, includesAttemptOf, isEarlierAttempt, withAttempts } from './attempts.js';

const mutationFrom = (region: string): string => `${region}.01900000-0000-7000-8000-000000000001`;

/** The attempt that each of the attempts takes for the canonical one. */
function canonicalDots(attempts: readonly Event[]): ReadonlySet<Dot> {
  const index = withAttempts(new Map(), attempts);
  return new Set(attempts.map(({ dot }) => canonicalDotOf(dot, index)));
}

test('the event from the origin region of the mutation id is canonical, whatever its dot', () => {
  const attempts = ['ap:1', 'us:4', 'eu:2'].map((dot) => eventOf(dot, { mutation: mutationFrom('us') }));
  expect(canonicalDots(attempts)).toEqual(new Set([dotOf('us:4')]));
});

test('without an event from the origin region, the event with the lowest dot is canonical', () => {
  for (const mutation of [mutationFrom('sa'), 'a bare key']) {
    const attempts = [eventOf('us:1', { mutation }), eventOf('eu:9', { mutation })];
    expect(canonicalDots(attempts)).toEqual(new Set([dotOf('eu:9')]));
  }
});

test('events of one mutation with different group indexes are different commands', () => {
  const first = eventOf('us:1', { mutation: 'm', group: { index: 0, size: 2 } });
  const second = eventOf('eu:2', { mutation: 'm', group: { index: 1, size: 2 } });
  expect(isEarlierAttempt(first, second)).toBe(false);
  expect(commandKey(first)).not.toBe(commandKey(eventOf('us:3', { mutation: '0/m' })));
});

test('events of one mutation id of two access tokens are different commands', () => {
  const [cart, billing] = [eventOf('us:1', { mutation: 'm' }), eventOf('eu:1', { mutation: 'm' })];
  expect(isEarlierAttempt({ ...cart, caller: 'cart-service' }, { ...billing, caller: 'billing' })).toBe(
    false,
  );
  expect(isEarlierAttempt(cart, billing)).toBe(true);
});

test('an event that has seen an event with its idempotency key is a new command', () => {
  const first = eventOf('us:1', { mutation: 'm' });
  expect(isEarlierAttempt(first, eventOf('eu:1', { mutation: 'm', context: 'us:1' }))).toBe(false);
});

test('a vector includes a command if it has any attempt', () => {
  const index = withAttempts(new Map(), [
    eventOf('us:2', { mutation: 'x' }),
    eventOf('eu:1', { mutation: 'x' }),
  ]);
  expect(includesAttemptOf(vectorOf('eu:1'), dotOf('us:2'), index)).toBe(true);
  expect(includesAttemptOf(vectorOf('us:1'), dotOf('us:2'), index)).toBe(false);
  expect(includesAttemptOf(vectorOf('eu:1'), dotOf('us:1'), index)).toBe(false);
});
