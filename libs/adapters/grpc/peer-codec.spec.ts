import { describe, expect, it } from 'vitest';
import type { EscrowRequest, Heartbeat } from '@atoll/engine/ports/peers.js';
import {
  decodeEscrowRequest,
  decodeHeartbeat,
  encodeHeartbeat,
  encodePayload,
  escrowRequest,
  type HeartbeatMessage,
} from './peer-codec.js';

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
  publishFailure: 'cluster us: timeout',
};

describe('encoding of heartbeats', () => {
  it('decodes what it encoded', () => {
    expect(decodeHeartbeat(encodeHeartbeat(heartbeat))).toEqual(heartbeat);
  });

  it('lists each actor once', () => {
    expect(encodeHeartbeat(heartbeat).actors).toEqual(['eu~2', 'us~1']);
  });

  it('rejects messages that no correct peer could have sent', () => {
    const good = encodeHeartbeat(heartbeat);
    const [shard] = good.shards;
    const cursor = shard!.cursors[0]!;
    const withCursor = (change: Partial<typeof cursor>): HeartbeatMessage => {
      return { ...good, shards: [{ ...shard!, cursors: [{ ...cursor, ...change }] }] };
    };
    const bad: HeartbeatMessage[] = [
      { ...good, region: '' },
      { ...good, process: '' },
      { ...good, actor: 'us~1' },
      { ...good, number: -1 },
      { ...good, wallMillis: -1 },
      { ...good, renewals: -1 },
      { ...good, renewalsSignature: 's'.repeat(101) },
      { ...good, wallMillis: NaN },
      { ...good, number: 2 ** 53 },
      { ...good, echoes: [{ region: 'us', process: 'q', number: -4, delayMillis: 0 }] },
      { ...good, echoes: [{ region: 'us', process: 'q', number: 4, delayMillis: NaN }] },
      { ...good, shards: [{ ...shard!, lastSeq: 2 ** 53 }] },
      withCursor({ actor: 2 }),
      withCursor({ stored: -1 }),
      withCursor({ applied: 2 ** 53 }),
    ];
    for (const message of bad) expect(decodeHeartbeat(message)).toBeUndefined();
  });
});

it('rejects a request for escrow that names what no client could', () => {
  const request: EscrowRequest = {
    entity: { type: 'stock', id: 'a' },
    fieldKey: 'units:bounded(0,)',
    side: 'spend',
    to: 'eu~1',
    need: 1,
    want: 2,
    mutationId: 'us.1',
  };
  const received = (sent: EscrowRequest) => decodeEscrowRequest(encodePayload(escrowRequest, sent), 'eu');
  expect(received(request)).toEqual(request);
  const long = 'x'.repeat(600);
  const faults: Partial<EscrowRequest>[] = [
    { entity: { type: long, id: 'a' } },
    { entity: { type: 'stock', id: long } },
    { entity: { type: 'stock', id: '\u0000' } },
    { fieldKey: `${long}:lww` },
    { to: `eu~${long}` },
    { to: 'ap~1' },
    { mutationId: long },
    { need: 0, want: 0 },
    { need: 3 },
  ];
  for (const fault of faults) expect(received({ ...request, ...fault })).toBeUndefined();
  expect(decodeEscrowRequest({ payload: Buffer.from('{') }, 'eu')).toBeUndefined();
});
