import { expect, test } from 'vitest';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive, storedBytes, type Replica } from '@atoll/test/properties/replica.js';
import { dotKey } from '../clocks/dot.js';
import { counter } from '../crdt/policies.js';
import { entityValue } from '../entity/declared-fields.js';
import { emptyEntity } from '../entity/entity-state.js';
import type { Event } from '../events/event.js';
import { outlineOf, Replay } from './replay.js';

const type = entityTypeOf({ likes: counter() });
const like = (by: number) => ({ set: { 'likes:counter': { by } } });
const replicaWith = (...events: readonly Event[]): Replica => events.reduce(receive, emptyReplica(type));

function replayOf({ log, state }: Replica, afterEvent: (replay: Replay) => void = () => {}): Replay {
  const replay = new Replay({ type, outline: outlineOf(state), start: emptyEntity, upTo: state.seen });
  const known = new Map(log.map((event) => [dotKey(event.dot), event]));
  for (const event of replay.addPage(log, Infinity)) {
    replay.apply(event, known);
    afterEvent(replay);
  }
  return replay;
}

test('a snapshot has no attempt of a command until it has all', () => {
  const replica = replicaWith(
    eventOf('ap:1', like(1)),
    eventOf('eu:1', { ...like(2), mutation: 'm' }),
    eventOf('us:1', like(4)),
    eventOf('us:2', { ...like(2), mutation: 'm', context: 'us:1' }),
  );
  const eventsInSnapshot: number[] = [];
  replayOf(replica, ({ snapshot }) => eventsInSnapshot.push(snapshot.events));
  expect(eventsInSnapshot).toEqual([1, 1, 1, 4]);
});

test('a wrong total with a concurrent delete makes regions differ, and their replays agree', () => {
  const first = eventOf('ap:1', like(2));
  const second = eventOf('ap:2', { ...like(3), context: 'ap:1' });
  const own = eventOf('us:1', like(1));
  const wrongDelete: Event = {
    ...eventOf('us:2', { kind: 'delete', context: 'ap:1 us:1' }),
    carried: { 'likes:counter': { 'ap~1': [1, 50] } },
  };
  const regions = [
    replicaWith(own, first, wrongDelete, second),
    replicaWith(first, second, own, wrongDelete),
  ];
  expect(regions.map(({ state }) => entityValue(type, state))).toEqual([{ likes: 3 }, { likes: -45 }]);
  const [one, other] = regions.map((region) => storedBytes({ ...region, state: replayOf(region).state }));
  expect(one).toBe(other);
});
