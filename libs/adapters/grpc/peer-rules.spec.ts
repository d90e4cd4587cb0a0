import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Metadata } from '@grpc/grpc-js';
import { grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { requestReceiveMillisMax } from '@atoll/api/limits.js';
import { OperatingError } from '@atoll/core/errors.js';
import { messageStart, RawGrpcClient, type RawCall } from '@atoll/test/api/raw-grpc-client.js';
import { startPeerServer, type PeerServer } from '@atoll/test/contracts/start-peer-server.js';
import { GrpcPeers } from './grpc-peers.js';
import { CallAuthenticator, signCall, type CallKey } from './peer-authentication.js';
import { peerMessageBytesMax, peerMethods } from './peer-definition.js';

const secrets = {
  regions: new Map(['us', 'eu', 'ap'].map((region, index) => [region, [Buffer.alloc(32, index)]])),
  processes: [Buffer.from('of us')],
};
const callsToUs = new CallAuthenticator('us', () => secrets);
const pathOf = (method: string) => `/atoll.peer.v1.Peer/${method}`;

/** The headers of a call from eu, and the key for its messages. */
function callOfEu(method: string): { readonly headers: Record<string, string>; readonly key: CallKey } {
  const metadata = new Metadata();
  const call = { caller: 'eu', callee: 'us', path: pathOf(method), challenge: callsToUs.challenge() };
  const key = signCall(secrets.regions.get('eu')!, call, metadata);
  return { headers: metadata.getMap() as Record<string, string>, key };
}
const range = { shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 1 };

const heartbeats: number[] = [];
let server: PeerServer;
let ap: GrpcPeers;
let raw: RawGrpcClient;
beforeAll(async () => {
  server = await startPeerServer('127.0.0.1:0', {
    region: 'us',
    calls: callsToUs,
    handlers: {
      fetch: () => Promise.resolve({ events: [Uint8Array.of(1)], proof: Uint8Array.of(2) }),
      forward: (payload) => Promise.resolve(payload),
      request: (_region, payload) => Promise.resolve(payload),
      notify(_region, payload) {
        if (payload.length !== 1)
          throw new OperatingError('invalid_request', 'the notification cannot be read');
        heartbeats.push(...payload);
      },
    },
  });
  ap = new GrpcPeers({
    region: 'ap',
    secrets: () => ({ regions: new Map([['us', secrets.regions.get('ap')!]]), processes: [] }),
    endpoints: new Map([['us', [server.address]]]),
    fetchMillisMax: 20_000,
  });
});
afterAll(() => {
  ap?.close();
  server?.close();
});
beforeEach(() => void (raw = new RawGrpcClient(server.address)));
afterEach(() => raw.close());

const expectServed = async () => expect((await ap.fetch('us', range)).events).toHaveLength(1);

/** Opens calls that send all of a message but its last byte. */
function openUnfinished(count: number, method: string): RawCall[] {
  return Array.from({ length: count }, () => {
    const call = raw.open(pathOf(method), callOfEu(method).headers);
    call.stream.write(messageStart(peerMessageBytesMax, peerMessageBytesMax - 1));
    return call;
  });
}

describe('the peer service', () => {
  it.each(['Request', 'Forward', 'StreamHeartbeats', 'StreamAcks', 'StreamNotifications'])(
    'rejects %s without a token when the headers arrive',
    async (method) => {
      const calls = Array.from({ length: 100 }, () => raw.open(pathOf(method)));
      for (const { stream } of calls) stream.write(messageStart(peerMessageBytesMax, 1_000));
      const statuses = new Set(await Promise.all(calls.map(({ status }) => status)));
      expect([...statuses]).toEqual([grpcStatusNumbers.UNAUTHENTICATED]);
      await expectServed();
    },
  );

  it('serves all calls that use an expired challenge, after one request for a new one', async () => {
    await expectServed();
    const now = Date.now() + 3 * 3_600_000;
    const clock = vi.spyOn(Date, 'now').mockImplementation(() => now);
    const requested = vi.spyOn(callsToUs, 'challenge');
    try {
      const calls = Array.from({ length: 100 }, () => ap.fetch('us', range));
      await expect(Promise.all(calls)).resolves.toHaveLength(100);
      expect(requested).toHaveBeenCalledTimes(1);
    } finally {
      clock.mockRestore();
      requested.mockRestore();
    }
  });

  it('rejects a challenge for this hour that no process of the region has made', async () => {
    const stranger = new CallAuthenticator('us', () => ({ ...secrets, processes: [Buffer.from('guessed')] }));
    const path = pathOf('Request');
    const resultWith = (challenge: string): unknown => {
      const metadata = new Metadata();
      signCall(secrets.regions.get('eu')!, { caller: 'eu', callee: 'us', path, challenge }, metadata);
      return callsToUs.authenticate(path, metadata);
    };
    expect(resultWith(callsToUs.challenge())).toMatchObject({ caller: 'eu' });
    for (const challenge of [stranger.challenge(), stranger.challenge().split('.')[0]!, '', 'x.y'])
      expect(resultWith(challenge)).toBe('expired');
  });

  it('ends a stream with a notification that the engine cannot read, and nothing else', async () => {
    const { headers, key } = callOfEu('StreamNotifications');
    const call = raw.open(pathOf('StreamNotifications'), headers);
    const payload = { payload: Buffer.from('null') };
    const message = key.sign(0, peerMethods()['StreamNotifications']!.requestSerialize(payload));
    call.stream.write(Buffer.concat([messageStart(message.length, 0), message]));
    expect(await call.status).toBe(grpcStatusNumbers.INVALID_ARGUMENT);
    await expectServed();
  });

  it('serves all calls of a region that knows two keys of this region, whichever is in use', async () => {
    const inUse = secrets.regions.get('eu')![0]!;
    for (const known of [
      [Buffer.alloc(32, 99), inUse],
      [inUse, Buffer.alloc(32, 99)],
    ]) {
      const eu = new GrpcPeers({
        region: 'eu',
        secrets: () => ({ regions: new Map([['us', known]]), processes: [] }),
        endpoints: new Map([['us', [server.address]]]),
        fetchMillisMax: 20_000,
      });
      const calls = Array.from({ length: 20 }, () => eu.fetch('us', range));
      await expect(Promise.all(calls).finally(() => eu.close())).resolves.toHaveLength(calls.length);
    }
  });

  it('ends the streams that a key has opened when that key is removed', async () => {
    const [oldKey, newKey] = [secrets.regions.get('eu')![0]!, Buffer.alloc(32, 99)];
    onTestFinished(() => void secrets.regions.set('eu', [oldKey]));
    const openWith = (known: readonly Uint8Array[]) => {
      const [metadata, path] = [new Metadata(), pathOf('StreamHeartbeats')];
      const key = signCall(
        known,
        { caller: 'eu', callee: 'us', path, challenge: callsToUs.challenge() },
        metadata,
      );
      const { stream, status } = raw.open(path, metadata.getMap() as Record<string, string>);
      let index = 0;
      const send = (number: number): void => {
        const payload = Buffer.of(number);
        const message = key.sign(index++, peerMethods()['StreamHeartbeats']!.requestSerialize({ payload }));
        stream.write(Buffer.concat([messageStart(message.length, 0), message]));
      };
      return { send, status };
    };
    const received = (number: number) => vi.waitUntil(() => heartbeats.includes(number), 20_000);
    secrets.regions.set('eu', [oldKey, newKey]);
    const [stolen, rotated] = [openWith([oldKey]), openWith([oldKey, newKey])];
    stolen.send(11);
    rotated.send(12);
    await Promise.all([received(11), received(12)]);
    secrets.regions.set('eu', [newKey]);
    stolen.send(13);
    rotated.send(14);
    await received(14);
    expect(heartbeats).not.toContain(13);
    expect(await stolen.status).toBe(grpcStatusNumbers.UNAUTHENTICATED);
  });

  it('limits the incomplete messages of a region, and serves the others', async () => {
    const calls = openUnfinished(6, 'Request');
    // Four messages fit.
    const rejected = await Promise.race(calls.map(({ status }) => status));
    expect(rejected).toBe(grpcStatusNumbers.RESOURCE_EXHAUSTED);
    await expectServed();
  });

  it('ends a stream that stops within a message, but not one that stops between two', async () => {
    const { requestSerialize } = peerMethods()['StreamHeartbeats']!;
    const idleCall = callOfEu('StreamHeartbeats');
    const send = ({ stream }: RawCall, number: number): void => {
      const message = idleCall.key.sign(number - 1, requestSerialize({ payload: Buffer.of(number) }));
      stream.write(Buffer.concat([messageStart(message.length, 0), message]));
    };
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    try {
      const idle = raw.open(pathOf('StreamHeartbeats'), idleCall.headers);
      const stalled = raw.open(pathOf('StreamHeartbeats'), callOfEu('StreamHeartbeats').headers);
      send(idle, 1);
      stalled.stream.write(messageStart(100, 10));
      send(idle, 2);
      await vi.waitUntil(() => heartbeats.includes(2), { timeout: 20_000 });
      vi.advanceTimersByTime(requestReceiveMillisMax);
      expect(await stalled.status).toBe(grpcStatusNumbers.DEADLINE_EXCEEDED);
      send(idle, 3);
      await vi.waitUntil(() => heartbeats.includes(3), { timeout: 20_000 });
    } finally {
      vi.useRealTimers();
    }
  });
});
