import { expect, it } from 'vitest';
import { Malformed } from '@atoll/core/encoding/codec.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { Heartbeat } from '../ports/peers.js';
import { heartbeat as codec } from './heartbeat-codec.js';

const heartbeat: Heartbeat = {
  region: 'eu',
  actor: 'eu~2',
  process: 'p1',
  number: 3,
  echoes: [{ region: 'us', process: 'q', number: 4, delayMillis: 12.5 }],
  shards: [
    {
      shard: 0,
      lastSeq: 7,
      stored: new Map([
        ['eu~2', 7],
        ['us~1', 2],
      ]),
      applied: new Map([['eu~2', 7]]),
      isJoining: true,
      mayHaveLostEvents: true,
    },
    { shard: 1, lastSeq: 0, stored: new Map([['us~1', Number.MAX_SAFE_INTEGER]]), applied: new Map() },
  ],
  wallMillis: 1_700_000_000_000.25,
  renewals: { actor: 'eu~2', count: 5, signature: 's' },
  protocol: { version: 3, oldest: 2 },
  publishFailure: 'cluster us: \0\ud800',
};

const encoded = codec.encode(heartbeat) as JsonObject;
const withRow = (...numbers: readonly number[]) => ({ shards: { actors: ['eu~2'], rows: [[numbers, {}]] } });

it('decodes the heartbeat that it encoded', () => {
  expect(codec.decode(encoded)).toEqual(heartbeat);
});

it('lists each actor once', () => {
  expect(encoded).toMatchObject({ shards: { actors: ['eu~2', 'us~1'] } });
});

it.for<JsonObject>([
  { region: '' },
  { process: '' },
  { number: -1 },
  { number: 2 ** 53 },
  { wallMillis: -1 },
  { wallMillis: Infinity },
  { renewals: { count: -1, signature: 's' } },
  { renewals: { count: 1, signature: 's'.repeat(101) } },
  { echoes: [{ region: 'us', process: 'q', number: -4, delayMillis: 0 }] },
  { echoes: [{ region: 'us', process: 'q', number: 4, delayMillis: -1 }] },
  withRow(0),
  withRow(0, 2 ** 53),
  withRow(0, 1, 0, 1),
  withRow(0, 1, 1, 1, 1),
  withRow(0, 1, 0, -1, 1),
  withRow(0, 1, 0, 1, 2 ** 53),
])('rejects a heartbeat with %j', (fault) => {
  expect(() => codec.decode({ ...encoded, ...fault })).toThrow(Malformed);
});
