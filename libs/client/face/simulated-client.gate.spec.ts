/** Directed runs of the client's simulation. Each must pass all its checks. */
import { describe, expect, it } from 'vitest';
import { runScenario } from '@atoll/test/client-simulation/run-scenario.js';
import {
  crowdOf,
  quietScenario,
  type Caller,
  type Scenario,
} from '@atoll/test/client-simulation/scenario.js';

const steadyWrites: Caller = { atMillis: 0, chain: ['write'], count: 30, everyMillis: 100 };
const overload = {
  kind: 'overload',
  shareRequests: false,
  capacity: 200,
  callers: [{ atMillis: 0, chain: ['write'], count: 1_200, everyMillis: 2.5 }],
  closeAtMillis: 20_000,
} as const;

describe('the client', () => {
  it.each<[string, Partial<Scenario>]>([
    [
      'takes a call after a stall, while earlier calls wait for room',
      {
        shareRequests: false,
        callers: [
          { atMillis: 0, chain: ['write'], count: 600 },
          { atMillis: 300, chain: ['write'], count: 1 },
          { atMillis: 300, chain: ['read', 'write'], count: 1 },
        ],
        stalls: [{ atMillis: 1, millis: 700, turns: 1, phase: 'immediates' }],
      },
    ],
    [
      'takes the calls of a caller that computes after each response',
      {
        shareRequests: false,
        callers: [{ atMillis: 0, chain: ['write', 'write'], count: 800, workMillis: 2 }],
      },
    ],
    [
      'takes the calls of two fan-outs, whose queue is long but does not keep growing',
      {
        shareRequests: false,
        callers: [
          { atMillis: 0, chain: ['write', 'write'], count: 1_500, workMillis: 0.7 },
          { atMillis: 1_100, chain: ['write'], count: 1_000 },
        ],
      },
    ],
    [
      'stays in its region if it stalls during a health request',
      {
        handshakeTrips: 3,
        callers: [steadyWrites],
        stalls: [{ atMillis: 0, millis: 400, turns: 6, phase: 'immediates' }],
      },
    ],
    [
      'sheds calls for a slow region although its caller is always busy',
      {
        ...overload,
        // The region reports no queue.
        capacity: Infinity,
        stalls: [{ atMillis: 0, millis: 100, turns: 60, phase: 'immediates' }],
        troubles: [{ kind: 'slow', region: 'us', atMillis: 0, millis: 9_000, delayMillis: 600 }],
      },
    ],
    [
      'sheds a call of a busy caller behind a burst that a slow region has not taken',
      {
        ...overload,
        capacity: Infinity,
        callers: [
          { atMillis: 0, chain: ['write'], count: 1_200 },
          { atMillis: 4_000, chain: ['write'], count: 1 },
        ],
        stalls: [{ atMillis: 0, millis: 100, turns: 60, phase: 'immediates' }],
        troubles: [{ kind: 'slow', region: 'us', atMillis: 0, millis: 9_000, delayMillis: 600 }],
      },
    ],
    [
      'does not blame an idle region for a fan-out that computes, behind short stalls and a long one',
      {
        seed: 1799416136,
        handshakeTrips: 3,
        callers: [
          { atMillis: 47, chain: ['write'], count: 4 },
          { atMillis: 16, chain: ['delete', 'delete'], count: 1_383, workMillis: 2 },
          {
            atMillis: 10,
            chain: [
              'delete',
              'read',
              'write',
              'write',
              'delete',
              'write',
              'write',
              'cancelled write',
              'write',
              'cancelled write',
              'write',
            ],
            count: 3,
          },
        ],
        stalls: [
          { atMillis: 12, millis: 120, turns: 22, phase: 'immediates' },
          { atMillis: 35, millis: 600, turns: 1, phase: 'immediates' },
        ],
        feedCount: 1,
      },
    ],
    [
      'does not blame an idle region for a fan-out that computes, with a request for each call',
      {
        seed: 1799416141,
        direct: true,
        shareRequests: false,
        callers: [
          { atMillis: 42, chain: ['acked write'], count: 1 },
          { atMillis: 16, chain: ['delete', 'write'], count: 1_953, workMillis: 2 },
          {
            atMillis: 0,
            chain: ['write', 'write', 'acked write', 'cancelled write', 'write', 'read'],
            count: 3,
          },
        ],
        stalls: [
          { atMillis: 10, millis: 290, turns: 1, phase: 'timers' },
          { atMillis: 10, millis: 30, turns: 38, phase: 'immediates' },
        ],
        feedCount: 1,
      },
    ],
    ['leaves an overloaded region its throughput, as one of 40', crowdOf('write')],
    [
      'retries only a few calls, and in the same region, if that region is overloaded',
      { ...overload, troubles: [{ kind: 'overloaded', region: 'us', atMillis: 0, millis: 9_000 }] },
    ],
    [
      'sends local calls past those that wait for another region',
      {
        kind: 'partition',
        callers: [{ atMillis: 0, chain: ['acked write'], count: 600 }, steadyWrites],
        troubles: [{ kind: 'partitioned', region: 'ap', atMillis: 0, millis: 3_000 }],
      },
    ],
    [
      'returns to a region that was killed',
      {
        kind: 'trouble',
        callers: [steadyWrites],
        troubles: [{ kind: 'killed', region: 'us', atMillis: 500, millis: 2_000, catchUpMillis: 5_000 }],
      },
    ],
    [
      'keeps the tokens of a fan-out within their bound',
      { callers: [{ atMillis: 0, chain: ['write', 'write'], count: 500, sharesSession: true }] },
    ],
    [
      'ends feeds, pauses and calls when it closes, and says which writes may be stored',
      {
        kind: 'trouble',
        direct: true,
        feedCount: 1,
        callers: [steadyWrites, { atMillis: 0, chain: ['acked write'], count: 5 }],
        troubles: [{ kind: 'partitioned', region: 'ap', atMillis: 0, millis: 3_000 }],
        closeAtMillis: 1_550,
      },
    ],
  ])('%s', async (_, scenario) => {
    expect((await runScenario({ ...quietScenario, ...scenario })).violations).toEqual([]);
  });
});
