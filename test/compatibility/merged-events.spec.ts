/** Concurrent events with the forms of protocol versions 2 and 3, and what they merge to. */
import { describe, expect, it } from 'vitest';
import {
  addWinsMap,
  boundedCounter,
  growOnlyCounter,
  lastWriterWins,
  text,
} from '@atoll/core/crdt/policies.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import { decodeEntity, encodeEntity } from '@atoll/core/entity/entity-state.js';
import { decodeEvent, encodeEvent } from '@atoll/core/events/event-codec.js';
import type { Event } from '@atoll/core/events/event.js';
import { playCounterSteps } from '../properties/bounded-counter-histories.js';
import { playHistory, type HistoryStep } from '../properties/entity-histories.js';
import { entityTypeOf } from '../properties/make-event.js';
import { replayLog } from '../properties/replay-log.js';
import { advice, Fixture } from './fixtures.js';

const type = entityTypeOf({
  units: boundedCounter({ min: 0 }),
  views: growOnlyCounter(),
  byDay: addWinsMap(growOnlyCounter()),
  body: text(),
});

const save = (region: number, field: string, value: Json): HistoryStep => ({
  kind: 'change',
  region,
  origin: region,
  operations: [{ field, op: 'set', value }],
  observedLag: undefined,
});
const play = (...steps: HistoryStep[]) => playHistory(type, steps, 4);
const createUnits = (by: number, region: number) =>
  ({ kind: 'create', region, operations: [{ op: 'increment', by }] }) as const;
const sendToEu: HistoryStep = { kind: 'receive', from: 0, to: 1, count: 9 };
const sentence = 'We meet on Monday in room four, and Ada brings teh cake.';

const histories: Record<string, () => readonly Event[]> = {
  'created units': () => playCounterSteps(type, [40, 40, 60].map(createUnits)).events,
  'whole values': () =>
    play(save(0, 'views', 100), save(1, 'views', 50), save(2, 'byDay', { mon: 5 }), save(2, 'views', 70)),
  'created texts': () => play(save(0, 'body', 'Hello'), save(1, 'body', 'Hello'), save(2, 'body', 'Hi')),
  'saved texts': () =>
    play(
      save(0, 'body', sentence),
      sendToEu,
      save(0, 'body', sentence.replace('We', 'All of us').replace('teh', 'the')),
      save(1, 'body', sentence.replace('four', 'nine')),
    ),
  'a retried save': () =>
    play(save(0, 'body', sentence), sendToEu, save(0, 'body', `So ${sentence.replace('teh', 'the')}`), {
      kind: 'retry',
      region: 1,
      command: 1,
    }),
};

const withNotes = entityTypeOf({ notes: addWinsMap(lastWriterWins()) });
const note = (region: number, value: string, ageMillis: number): HistoryStep[] => [
  { kind: 'wait', region, millis: 9_000 },
  {
    kind: 'change',
    region,
    origin: region,
    operations: [{ field: 'notes', op: 'at', key: 'a', then: { op: 'set', value } }],
    observedLag: 9,
    ageMillis,
  },
];
const offlineSteps = [note(0, 'newest', 2_000), note(0, 'oldest', 15_000), note(1, 'between', 4_000)].flat();

const dose = 'Take 10 mg\ndaily\n\nwith food';
const saveDose = (region: number, from: string, to: string) => save(region, 'body', dose.replace(from, to));
const toAll = [0, 1, 2, 3].flatMap((from) =>
  [0, 1, 2, 3].map((to): HistoryStep => ({ kind: 'receive', from, to, count: 9 })),
);
const playSaves = (...steps: HistoryStep[]) =>
  playHistory(type, [save(0, 'body', dose), ...toAll, ...steps], 4, 3);
const saves: typeof histories = {
  'equal, different and distant edits': () =>
    playSaves(
      saveDose(0, '10', '20'),
      saveDose(1, '10', '20'),
      saveDose(2, '10', '30'),
      saveDose(3, 'food', 'tea'),
    ),
  'a retry beside a further save': () =>
    playSaves(saveDose(0, '10', '20'), save(0, 'body', dose.replace('10 mg', '20 g')), {
      kind: 'retry',
      region: 1,
      command: 1,
    }),
  'stable saves': () =>
    playSaves(saveDose(0, '10', '20'), ...toAll, saveDose(1, '10', '30'), ...toAll, {
      kind: 'delete',
      region: 2,
      origin: 2,
    }),
};

describe.each([
  ['saved-texts.json', type, saves],
  ['merged-events.json', type, histories],
  ['offline-changes.json', withNotes, { 'three ages': () => playHistory(withNotes, offlineSteps, 4) }],
] as const)('%s', (file, ofType, played: typeof histories) => {
  function merge(events: readonly Event[]) {
    const state = replayLog(ofType, events);
    return { events: events.map(encodeEvent), state: encodeEntity(state), value: entityValue(ofType, state) };
  }

  const merged = new Fixture(file, () =>
    Object.fromEntries(Object.entries(played).map(([name, history]) => [name, merge(history())])),
  );

  it('writes the recorded events', async () => {
    expect(await merged.produce(), advice.changed).toEqual(await merged.read());
  });

  it.for(merged.versions)('reads the events and the states of protocol version %s', async (version) => {
    for (const recorded of Object.values(await merged.read(version))) {
      expect(merge(recorded.events.map((event) => decodeEvent(event)!)), advice.unreadable).toEqual(recorded);
      expect(encodeEntity(decodeEntity(recorded.state)), advice.unreadable).toEqual(recorded.state);
    }
  });
});
