import { cachedStateJson, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { Event } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';

/** Of events that are as large as their entity. Those of counters are smaller, those of deleted entities may be larger. */
const bytesMax = 4 * 1024 * 1024;
const eventsMin = 64;

export interface KnownOfEntity {
  readonly state: EntityState;
  /** Some of its events, if any are in memory. */
  readonly events?: readonly Event[];
}

/** The number of events of each actor that can be read at once, at most `eventsMax`: fewer if they are probably large. */
export function eventsAtOnce({ state, events = [] }: KnownOfEntity, eventsMax: number): number {
  const { length } = cachedStateJson(state);
  const bytesEach = Math.max(length, bytesOf(events) / Math.max(1, events.length));
  return Math.min(eventsMax, Math.max(eventsMin, Math.floor(bytesMax / bytesEach)));
}

/** Changes that one turn of the event loop replays. An event can have 1,000. */
const replayedChangesMax = 10_000;
/** So many characters count as a further change. */
const changeLength = 256;

/** The work of replaying events, in turns of the event loop. The limits on numbers of events suit ordinary ones. */
export function turnsToReplay(events: readonly Event[]): number {
  const count = events.reduce((sum, { changes }) => sum + changes.length, 0);
  return (count + bytesOf(events) / changeLength) / replayedChangesMax;
}

/** The length of all strings in the changes of events. The rest of an event is small. */
function bytesOf(events: readonly Event[]): number {
  let bytes = 0;
  for (const { changes } of events) for (const { change } of changes) bytes += textLengthOf(change);
  return bytes;
}

function textLengthOf(json: Json): number {
  if (typeof json === 'string') return json.length;
  if (typeof json !== 'object' || json === null) return 0;
  let length = 0;
  for (const value of Object.values(json)) length += textLengthOf(value as Json);
  return length;
}
