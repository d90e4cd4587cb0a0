import { expect, test } from 'vitest';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive, storedBytes } from '@atoll/test/properties/replica.js';
import { lastWriterWins } from '../crdt/policies.js';
import { encodeEvent } from '../events/event-codec.js';

/** The entry of one more region in a version vector. */
const entryBytes = '"eu~1":1,'.length;

test('an event and a state grow by one entry of a version vector for each further region that has written', () => {
  let replica = emptyReplica(entityTypeOf({ body: lastWriterWins() }));
  const dots = ['us:1', 'eu:1', 'ap:1', 'sa:1', 'af:1'];
  const sizes = dots.map((dot, at) => {
    const event = eventOf(dot, {
      context: dots.slice(0, at).join(' '),
      set: { 'body:lww': { value: 'a value' } },
    });
    replica = receive(replica, event);
    return { event: encodeEvent(event).length, state: storedBytes(replica).length };
  });
  for (const part of ['event', 'state'] as const) {
    const growth = sizes.slice(1).map((size, at) => size[part] - (sizes[at]?.[part] ?? NaN));
    expect(Math.max(...growth), part).toBe(entryBytes);
  }
});
