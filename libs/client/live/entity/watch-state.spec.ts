import { describe, expect, it } from 'vitest';
import type { Seen } from '@atoll/api/types.js';
import { emptyRecord, type EntityRecord } from './record.js';
import {
  initialWatchState as unwatched,
  nextWatchState,
  type WatchFact,
  type WatchState,
} from './watch-state.js';

const older = { us: 1 };
const same = { us: 2 };
const record: EntityRecord = { ...emptyRecord({ type: 'item', id: '1' }), seen: same };
const watched = (reported: Seen): WatchState => ({ name: 'watched', reported });
const lagging = (heartbeats: number): WatchState => ({ name: 'lagging', reported: older, heartbeats });
const first = (seen: Seen): WatchFact => ({ kind: 'notified', seen, isFirst: true });
const later = (seen: Seen): WatchFact => ({ kind: 'notified', seen, isFirst: false });
const heartbeat: WatchFact = { kind: 'heartbeat' };

describe('a watched entity', () => {
  it.each<[string, WatchState, WatchFact, WatchState]>([
    ['takes the first notification', unwatched, first(same), watched(same)],
    ['combines the versions of one connection', watched(same), later({ eu: 1 }), watched({ us: 2, eu: 1 })],
    ['drops the version of an earlier connection', watched({ eu: 1 }), first(same), watched(same)],
    ['does not lag at the version of its record', watched(same), heartbeat, watched(same)],
    ['does not lag before a notification', unwatched, heartbeat, unwatched],
    ['waits for a late notification', watched(older), heartbeat, lagging(1)],
    ['waits longer after a refresh', lagging(2), heartbeat, lagging(3)],
    ['ends a lag at a notification', lagging(3), later(older), watched(older)],
    ['drops the version without a stream', lagging(1), { kind: 'unwatched' }, unwatched],
  ])('%s', (_name, state, fact, next) => {
    expect(nextWatchState(state, fact, record)).toEqual({ state: next, needsRefresh: false });
  });

  it.each<[string, WatchState, WatchFact, WatchState]>([
    ['a new connection is behind the record', watched(same), first(older), watched(older)],
    ['the loaded record is ahead', watched(older), { kind: 'record-loaded' }, watched(older)],
    ['a lag lasts for two heartbeats', lagging(1), heartbeat, lagging(2)],
    ['a lag lasts for four heartbeats', lagging(3), heartbeat, lagging(4)],
    ['the stream reports a denial', watched(same), { kind: 'denied' }, unwatched],
  ])('needs a refresh if %s', (_name, state, fact, next) => {
    expect(nextWatchState(state, fact, record)).toEqual({ state: next, needsRefresh: true });
  });

  it('that is denied needs a refresh only if the stream allows the read', () => {
    const denied: EntityRecord = { ...record, status: { name: 'denied', reason: 'Not yours.' } };
    expect(nextWatchState(unwatched, { kind: 'denied' }, denied).needsRefresh).toBe(false);
    expect(nextWatchState(unwatched, first(same), denied).needsRefresh).toBe(true);
  });
});
