import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { OperatingError } from '@atoll/core/errors.js';
import { notifications, requests, responses } from '@atoll/test/compatibility/example-messages.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import { LeaderTracker } from '../consensus/leader-tracker.js';
import { PeerUnavailable } from '../ports/peers.js';
import { AckTracker } from '../replication/acks.js';
import {
  decodeResponse,
  encodeNotification,
  encodeRequest,
  encodeResponse,
  type Request,
} from './messages.js';

/*
 * The examples have one message of eu for each row. The expected rules are listed here, so that a wrong row
 * fails.
 */
const openToAnyRegion = ['database', 'join'];
const onlyInsideRegion = ['revoke', 'drain', 'remove', 'give-up', 'rebuild', 'publish'];
const namingTheirSender = ['prevote', 'confirm', 'escrow', 'join', 'heartbeat', 'voter-ack'];

/**
 * us receives. eu and ap are its peers, `newer` is a peer with an incompatible build, and `closed` only has a
 * key.
 */
async function started() {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu', 'ap', 'newer'],
    shards: 1,
    protocols: new Map([['newer', { version: 101, oldest: 100 }]]),
  });
  await world.clock.advance(1_000);
  const { handlers } = world.region('us');
  const outcomeOf = (request: Request, sender: string, named = sender): Promise<string> =>
    world.run(
      handlers
        .request(sender, inNameOf(named, encodeRequest(request, testHashing)))
        .then((response) => decodeResponse(response, testHashing).kind)
        .catch(({ code, message }: OperatingError) => `${code}: ${message}`),
    );
  return { world, handlers, outcomeOf };
}

function inNameOf(region: string, payload: Uint8Array): Uint8Array {
  return Buffer.from(Buffer.from(payload).toString().replaceAll('"eu', `"${region}`));
}

describe('each row of the table checks the sender and its version', () => {
  it.for(Object.values(requests))('request $kind', async (request) => {
    const { outcomeOf } = await started();
    const isDenied = async (sender: string, named?: string) =>
      /^permission_denied: .*(ATOLL_PEERS|can send|in the name of)/.test(
        await outcomeOf(request, sender, named),
      );
    const isInternal = onlyInsideRegion.includes(request.kind);
    // Its response tells a region of the switch.
    const isForAnyVersion = request.kind === 'database';
    expect(await outcomeOf(request, 'newer')).toMatch(
      isForAnyVersion ? /^database$/ : /^unavailable: .*newer has protocol version 101/,
    );
    expect(await isDenied('closed')).toBe(!openToAnyRegion.includes(request.kind));
    expect(await isDenied('ap', 'eu')).toBe(isInternal || namingTheirSender.includes(request.kind));
    expect(await isDenied('eu')).toBe(isInternal);
  });

  it.for(Object.values(notifications))('notification $kind', async (notification) => {
    const { handlers } = await started();
    const receivers = [
      vi.spyOn(AntiEntropy.prototype, 'receiveHeartbeat'),
      vi.spyOn(AckTracker.prototype, 'receive'),
      vi.spyOn(LeaderTracker.prototype, 'receive'),
    ];
    onTestFinished(() => void vi.restoreAllMocks());
    const isHandled = (sender: string, named = sender): boolean => {
      vi.clearAllMocks();
      handlers.notify(sender, inNameOf(named, encodeNotification(notification, testHashing)));
      return receivers.some(({ mock }) => mock.calls.length > 0);
    };
    expect(isHandled('eu')).toBe(true);
    expect(isHandled('closed')).toBe(false);
    expect(isHandled('newer')).toBe(notification.kind === 'heartbeat');
    if (namingTheirSender.includes(notification.kind))
      expect(() => isHandled('ap', 'eu')).toThrow('in the name of');
  });
});

it('gives no events to a region with an incompatible version', async () => {
  const { world, handlers } = await started();
  const range = { caller: 'newer', shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 1 };
  await expect(world.run(handlers.fetch(range))).rejects.toThrow('protocol version 101');
});

it('fails a call with failover from an incompatible version, so that an upgraded process can answer it', async () => {
  const { world, handlers } = await started();
  for (const request of [requests.cursors, requests.escrow]) {
    const payload = inNameOf('newer', encodeRequest(request, testHashing));
    await expect(world.run(handlers.request('newer', payload))).rejects.toThrow('protocol version 101');
  }
});

it('explains an unreadable request with the incompatible version of its sender', async () => {
  const { world, handlers } = await started();
  const response = await world.run(handlers.request('newer', Buffer.from('{"kind":"status"}')));
  expect(() => decodeResponse(response, testHashing)).toThrow('protocol version 101');
});

it('rejects a heartbeat whose region or actor alone is that of another region', async () => {
  const { handlers } = await started();
  for (const fault of [{ region: 'ap' }, { actor: 'ap~1' }]) {
    const heartbeat = { ...notifications.heartbeat.heartbeat, ...fault };
    const payload = encodeNotification({ kind: 'heartbeat', heartbeat }, testHashing);
    expect(() => handlers.notify('eu', payload)).toThrow('in the name of');
  }
});

it('rejects a response of another row, or in the name of another region', async () => {
  const { world } = await started();
  for (const response of [responses.status, responses.cursors]) {
    world.changedResponses.set('ap', () => encodeResponse(response, testHashing));
    const sent = world.region('us').peerRequests.send('ap', requests.cursors, 1_000);
    await expect(world.run(sent)).rejects.toThrow(PeerUnavailable);
  }
});

it('rejects a request for escrow that names what no client could', async () => {
  const { outcomeOf } = await started();
  const long = 'x'.repeat(600);
  const faults: Partial<typeof requests.escrow>[] = [
    { entity: { type: long, id: 'a' } },
    { entity: { type: 'stock', id: long } },
    { entity: { type: 'stock', id: '\u0000' } },
    { fieldKey: `${long}:lww` },
    { to: `eu~${long}` },
    { mutationId: long },
    { need: 0, want: 0 },
    { need: 3 },
  ];
  for (const fault of faults)
    expect(await outcomeOf({ ...requests.escrow, ...fault }, 'eu')).toMatch(/^invalid_request/);
});
