import { describe, expect, it } from 'vitest';
import { nextStreamState, recentHeartbeat, type StreamFact, type StreamState } from './stream-state.js';

const heartbeat = { region: 'us', now: 1, stalenessMs: 0 };
const receivedMillis = 50_000;
const unknown: StreamState = { name: 'unknown', failures: 0 };
const online = (failures: number): StreamState => ({ name: 'online', failures, heartbeat, receivedMillis });
const offline = (failures: number): StreamState => ({ name: 'offline', failures });
const denied = (failures: number): StreamState => ({ name: 'denied', failures });
const first: StreamFact = { kind: 'heartbeat', heartbeat, receivedMillis, isStable: false };

describe('the stream of a tab', () => {
  it.each<[string, StreamState, StreamFact, StreamState]>([
    ['is online after a heartbeat', unknown, first, online(0)],
    ['keeps its backoff at the first heartbeat', denied(3), first, online(3)],
    ['ends its backoff on a stable connection', online(3), { ...first, isStable: true }, online(0)],
    ['drops its heartbeat at a failure', online(3), { kind: 'failed', problem: 'offline' }, offline(4)],
    ['shows the latest problem', offline(1), { kind: 'failed', problem: 'denied' }, denied(2)],
    ['drops its heartbeat at a restart', online(3), { kind: 'restarted' }, unknown],
    ['stays offline at a restart, without a backoff', offline(3), { kind: 'restarted' }, offline(0)],
  ])('%s', (_name, state, fact, next) => {
    expect(nextStreamState(state, fact)).toEqual(next);
  });

  it('uses a heartbeat only within 10 s of its arrival, also if the clock jumps back', () => {
    const heartbeats = [40_000, 40_001, 59_999, 60_000].map((now) => recentHeartbeat(online(0), now));
    expect(heartbeats).toEqual([undefined, heartbeat, heartbeat, undefined]);
  });
});
