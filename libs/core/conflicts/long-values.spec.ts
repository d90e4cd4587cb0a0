import { createHash } from 'node:crypto';
import { expect, it } from 'vitest';
import type { Json } from '../encoding/json.js';
import { addWinsMap, counter, lastWriterWins } from '../crdt/policies.js';
import type { EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { isShortEvent, withoutLongValues } from './long-values.js';

const type: EntityType = {
  name: 'page',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([
    ['title', { policy: lastWriterWins() }],
    ['parts', { policy: addWinsMap(lastWriterWins()) }],
    ['views', { policy: counter() }],
  ]),
};
const digest = (text: string): string => createHash('sha256').update(text).digest('base64url');

/** The event after its long values were replaced. Only its changes matter here. */
const shortened = (...changes: readonly (readonly [field: string, change: Json])[]): Event =>
  withoutLongValues(
    type,
    { changes: changes.map(([field, change]) => ({ field, change })) } as unknown as Event,
    { digest },
  );

it('replaces long values of registers and maps, and nothing else', () => {
  const long = 'x'.repeat(1_000);
  const event = shortened(
    ['title', { value: long }],
    ['parts', { at: 'a', then: { value: [long] } }],
    ['parts', { at: long, then: { value: 1 } }],
    ['views', 2],
  );
  expect(isShortEvent(event)).toBe(true);
  expect(event.changes.map(({ change }) => change)).toEqual([
    { value: `sha256:${digest(JSON.stringify(long))}` },
    { at: 'a', then: { value: `sha256:${digest(JSON.stringify([long]))}` } },
    { at: long, then: { value: 1 } },
    2,
  ]);
});

it('keeps a value different from the digest of another value', () => {
  const long = 'x'.repeat(1_000);
  const [replaced] = shortened(['title', { value: long }]).changes;
  const imitation = shortened(['title', replaced!.change]);
  expect(imitation.changes[0]?.change).not.toEqual(replaced?.change);
});

it('drops a description, without making the event one that has to be read again', () => {
  const event = { changes: [{ field: 'views', change: 2 }] } as unknown as Event;
  expect(withoutLongValues(type, { ...event, description: 'long' }, { digest })).toEqual(event);
});
