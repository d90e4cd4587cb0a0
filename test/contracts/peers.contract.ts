import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import {
  PeerUnavailable,
  type Ack,
  type EscrowRequest,
  type Heartbeat,
  type ProvenEvents,
  type ShardCursors,
} from '@atoll/engine/ports/peers.js';
import type { EventRange } from '@atoll/engine/ports/stores/event-store.js';
import { sized } from '../scenario-size.js';
import { PeersTest, type PeersHarness } from './peers-harness.js';

/** The tests that every implementation of `Peers` and `LocalProcesses` must pass. */
export function peersContract(name: string, open: () => Promise<PeersHarness>): void {
  describe(`peers: ${name}`, () => {
    const test = new PeersTest(open);
    beforeEach(() => test.start());
    afterEach(() => test.end());
    fetchesEvents(test);
    transfersEscrow(test);
    sendsHeartbeats(test);
    returnsCursors(test);
    sendsAcks(test);
    forwardsCommands(test);
    knowsConfiguredRegionsOnly(test);
  });
}

const never = new Promise<never>(() => undefined);
const request: EventRange = { shard: 3, actor: 'ap~1', from: 7, limit: 10, bytesMax: 1000 };
const bytes = (...values: readonly number[]): Uint8Array => Uint8Array.from(values);
const provenEvents = (...events: readonly Uint8Array[]): ProvenEvents => ({ events, proof: bytes(7) });

/** A heartbeat that uses every field. */
function heartbeatOf(region: string, number: number): Heartbeat {
  return {
    region,
    actor: `${region}~2`,
    process: `${region}-process`,
    number,
    echoes: [
      { region: 'ap', process: 'ap-process', number: 12, delayMillis: 0 },
      { region: 'ap', process: 'ap-other', number: 1, delayMillis: 17.25 },
    ],
    shards: [
      { shard: 0, stored: new Map(), applied: new Map(), lastSeq: 0 },
      {
        shard: 15,
        stored: new Map([
          [`${region}~2`, Number.MAX_SAFE_INTEGER],
          ['ap~1', 40],
        ]),
        applied: new Map([['ap~1', 39]]),
        lastSeq: Number.MAX_SAFE_INTEGER,
      },
    ],
    protocol: { version: 3, oldest: 2 },
    publishFailure: 'the login has failed',
    wallMillis: 1_700_000_000_000.5,
  };
}

function fetchesEvents(test: PeersTest): void {
  it('fetches events as bytes and in order from the given region', async () => {
    const requests: EventRange[] = [];
    const events = [bytes(0, 255, 128), bytes(), Uint8Array.from({ length: 300_000 }, (_, i) => i & 0xff)];
    const eu = await test.join('eu', 0);
    await test.join('ap', 0);
    const fetch = (given: EventRange): Promise<ProvenEvents> => {
      requests.push(given);
      return Promise.resolve({ events, proof: bytes(7) });
    };
    await test.join('us', 0, { fetch });
    const fetched = await test.harness.run(eu.peers.fetch('us', request));
    expect(fetched.events.map((event) => Uint8Array.from(event))).toEqual(events);
    expect(Uint8Array.from(fetched.proof)).toEqual(bytes(7));
    await test.harness.run(eu.peers.fetch('us', { ...request, isComparison: true }));
    expect(requests).toEqual([
      { ...request, caller: 'eu' },
      { ...request, caller: 'eu', isComparison: true },
    ]);
  });

  it('fetches nothing if the region stores none of the events', async () => {
    const eu = await test.join('eu', 0);
    await test.join('us', 0, { fetch: () => Promise.resolve(provenEvents()) });
    expect((await test.harness.run(eu.peers.fetch('us', request))).events).toEqual([]);
  });

  it('calls another process of the region if one is down or fails', async () => {
    const eu = await test.join('eu', 0);
    const first = await test.join('us', 0, { fetch: () => Promise.resolve(provenEvents(bytes(1))) });
    await test.harness.run(first.crash());
    await test.join('us', 1, { fetch: () => Promise.resolve(provenEvents(bytes(2))) });
    const fetched = async (): Promise<readonly Uint8Array[]> =>
      (await test.harness.run(eu.peers.fetch('us', request))).events.map((event) => Uint8Array.from(event));
    expect(await fetched()).toEqual([bytes(2)]);
    await test.join('us', 0);
    expect(await fetched()).toEqual([bytes(2)]);
  });

  it('reports a region as unavailable if none of its processes responds', async () => {
    const eu = await test.join('eu', 0);
    expect(await test.failureOf(eu.peers.fetch('us', request))).toBeInstanceOf(PeerUnavailable);
    await test.join('us', 0, { fetch: () => Promise.reject(new Error('broken')) });
    expect(await test.failureOf(eu.peers.fetch('us', request))).toBeInstanceOf(PeerUnavailable);
  });

  it('fails after the time limit if there is no response', async () => {
    test.harness.shortenTimeLimits?.();
    const eu = await test.join('eu', 0);
    await test.join('us', 0, { fetch: () => never });
    expect(await test.failureOf(eu.peers.fetch('us', request))).toBeInstanceOf(PeerUnavailable);
  });

  it('lists all other regions', async () => {
    const eu = await test.join('eu', 0);
    expect([...eu.peers.regions].sort()).toEqual(['ap', 'us']);
  });
}

function transfersEscrow(test: PeersTest): void {
  const escrowRequest: EscrowRequest = {
    entity: { type: 'stock', id: 'a/b' },
    fieldKey: 'units:bounded(0,)',
    side: 'increment',
    to: 'eu~1',
    need: 3,
    want: Number.MAX_SAFE_INTEGER,
    mutationId: 'us.01900000-0000-7000-8000-000000000001',
  };

  it('sends an escrow request and returns the event of the transfer', async () => {
    const requests: EscrowRequest[] = [];
    const eu = await test.join('eu', 0);
    await test.join('us', 0, {
      grantEscrow(request) {
        requests.push(request);
        return Promise.resolve({ kind: 'granted', dot: { actor: 'us~1', seq: 7 } });
      },
    });
    const response = await test.harness.run(eu.peers.requestEscrow('us', escrowRequest));
    expect(response).toEqual({ kind: 'granted', dot: { actor: 'us~1', seq: 7 } });
    expect(requests).toEqual([escrowRequest]);
  });

  it('returns the reason for a rejected escrow request', async () => {
    const eu = await test.join('eu', 0);
    const response = { kind: 'rejected', reason: 'insufficient_escrow' } as const;
    await test.join('us', 0, { grantEscrow: () => Promise.resolve(response) });
    expect(await test.harness.run(eu.peers.requestEscrow('us', escrowRequest))).toEqual(response);
  });

  it('fails if an escrow request gets no response, with unknown outcome', async () => {
    test.harness.shortenTimeLimits?.();
    const eu = await test.join('eu', 0);
    expect(await test.failureOf(eu.peers.requestEscrow('us', escrowRequest))).toBeInstanceOf(PeerUnavailable);
    await test.join('us', 0, { grantEscrow: () => never });
    expect(await test.failureOf(eu.peers.requestEscrow('us', escrowRequest))).toBeInstanceOf(PeerUnavailable);
  });
}

function sendsHeartbeats(test: PeersTest): void {
  it('sends a heartbeat to every process of the given region and to no other', async () => {
    const eu = await test.join('eu', 0);
    const received = new Map<string, Heartbeat[]>();
    for (const [region, place] of [
      ['us', 0],
      ['us', 1],
      ['ap', 0],
      ['eu', 1],
    ] as const) {
      const joined = await test.join(region, place);
      const list: Heartbeat[] = [];
      received.set(`${region}/${place}`, list);
      joined.peers.onHeartbeat((one) => list.push(one));
    }
    const heartbeat = heartbeatOf('eu', 5);
    const both = (): boolean => received.get('us/0')?.length !== 0 && received.get('us/1')?.length !== 0;
    await test.harness.until(both, 'both processes have a heartbeat', () =>
      eu.peers.sendHeartbeat('us', heartbeat),
    );
    expect(received.get('us/0')?.[0]).toEqual(heartbeat);
    expect(received.get('us/1')?.[0]).toEqual(heartbeat);
    expect(received.get('ap/0')).toEqual([]);
    expect(received.get('eu/1')).toEqual([]);
  });

  it('delivers heartbeats in the order of sending', async () => {
    const eu = await test.join('eu', 0);
    const us = await test.join('us', 0);
    const received: number[] = [];
    us.peers.onHeartbeat((heartbeat) => received.push(heartbeat.number));
    let number = 0;
    const send = (): void => eu.peers.sendHeartbeat('us', heartbeatOf('eu', ++number));
    await test.harness.until(() => received.length >= 10, 'ten heartbeats have arrived', send);
    expect(received).toEqual([...received].sort((a, b) => a - b));
  });

  it('drops heartbeats to a process that is down and reaches it after each restart', async () => {
    const eu = await test.join('eu', 0);
    for (let number = 1; number <= 100; number += 1) eu.peers.sendHeartbeat('us', heartbeatOf('eu', number));
    for (let restart = 1; restart <= 3; restart += 1) {
      const us = await test.join('us', 0);
      const received: number[] = [];
      us.peers.onHeartbeat((heartbeat) => received.push(heartbeat.number));
      const send = (): void => eu.peers.sendHeartbeat('us', heartbeatOf('eu', 100 + restart));
      await test.harness.until(
        () => received.includes(100 + restart),
        'the restarted process has the heartbeat',
        send,
      );
      await test.harness.run(us.crash());
    }
  });

  it('relays a heartbeat to one process of the same region', async () => {
    const one = await test.join('eu', 0);
    const relayed: Heartbeat[] = [];
    const received: Heartbeat[] = [];
    const other = await test.join('eu', 1, { relayHeartbeat: (heartbeat) => relayed.push(heartbeat) });
    other.peers.onHeartbeat((heartbeat) => received.push(heartbeat));
    const heartbeat = heartbeatOf('us', 9);
    const send = (): void => one.peers.relayHeartbeat(test.harness.address('eu', 1), heartbeat);
    await test.harness.until(() => relayed.length > 0, 'the heartbeat is relayed', send);
    expect(relayed[0]).toEqual(heartbeat);
    expect(received).toEqual([]);
    one.peers.relayHeartbeat('127.0.0.1:1', heartbeat); // no process there: no error
  });
}

function returnsCursors(test: PeersTest): void {
  const usCursors: ShardCursors = {
    actor: 'us~2',
    lastSeq: 9,
    stored: new Map([
      ['us~2', 9],
      ['ap~1', Number.MAX_SAFE_INTEGER],
    ]),
    applied: new Map([['us~2', 8]]),
    stalenessMillis: 12.5,
  };

  it('returns the cursors of a shard from any process of the region', async () => {
    const requestedShards: number[] = [];
    const cursors = (shard: number): Promise<ShardCursors> => {
      requestedShards.push(shard);
      return Promise.resolve(usCursors);
    };
    const eu = await test.join('eu', 0);
    const first = await test.join('us', 0, { cursors });
    const millisMax = sized({ short: 50_000, full: 1000 });
    expect(await test.harness.run(eu.peers.cursors('us', 15, millisMax))).toEqual(usCursors);
    await test.harness.run(first.crash());
    const empty = { ...usCursors, lastSeq: 0, stored: new Map(), applied: new Map(), stalenessMillis: null };
    await test.join('us', 1, { cursors: () => Promise.resolve(empty) });
    // After a failed call, the client reconnects with a delay.
    let response: ShardCursors | undefined;
    const requestCursors = (): void =>
      void eu.peers.cursors('us', 0, 1000).then(
        (cursors) => (response = cursors),
        () => undefined,
      );
    await test.harness.until(() => response !== undefined, 'the other process responds', requestCursors);
    expect(response).toEqual(empty);
    expect(requestedShards).toEqual([15]);
  });

  it('fails after the given time if no process returns cursors', async () => {
    await test.join('us', 0);
    const us = await test.join('us', 1, { cursors: () => never });
    const eu = await test.join('eu', 0);
    expect(await test.failureOf(eu.peers.cursors('ap', 0, 300))).toBeInstanceOf(PeerUnavailable);
    let hasPatientCallEnded = false;
    const patient = test
      .failureOf(eu.peers.cursors('us', 0, 50_000))
      .finally(() => (hasPatientCallEnded = true));
    const from = test.harness.elapsedMillis();
    expect(await test.failureOf(eu.peers.cursors('us', 0, 300))).toBeInstanceOf(PeerUnavailable);
    expect(test.harness.elapsedMillis() - from).toBeGreaterThanOrEqual(295);
    expect(hasPatientCallEnded).toBe(false);
    await test.harness.run(us.crash());
    expect(await patient).toBeInstanceOf(PeerUnavailable);
    expect(await test.failureOf(eu.peers.cursors('us', 0, 300))).toBeInstanceOf(PeerUnavailable);
  });
}

function sendsAcks(test: PeersTest): void {
  it('sends acks to every process of the origin in order, with the sending region', async () => {
    const eu = await test.join('eu', 0);
    const received = new Map<string, [string, Ack][]>();
    for (const [region, place] of [
      ['us', 0],
      ['us', 1],
      ['ap', 0],
    ] as const) {
      const joined = await test.join(region, place);
      const list: [string, Ack][] = [];
      received.set(`${region}/${place}`, list);
      joined.peers.onAck((from, ack) => list.push([from, ack]));
    }
    let stored = 0;
    const send = (): void => eu.peers.sendAck('us', { shard: 3, actor: 'us~2', stored: ++stored });
    const both = (): boolean => ['us/0', 'us/1'].every((place) => (received.get(place)?.length ?? 0) >= 10);
    await test.harness.until(both, 'both processes have ten acks', send);
    for (const place of ['us/0', 'us/1']) {
      const list = received.get(place) ?? [];
      expect(list[0]?.[0]).toBe('eu');
      expect(list[0]?.[1]).toMatchObject({ shard: 3, actor: 'us~2' });
      const seqs = list.map(([, ack]) => ack.stored);
      expect(seqs).toEqual([...seqs].sort((a, b) => a - b));
    }
    expect(received.get('ap/0')).toEqual([]);
  });

  it('drops acks to a process that is down and reaches it after its start', async () => {
    const eu = await test.join('eu', 0);
    eu.peers.sendAck('us', { shard: 0, actor: 'us~1', stored: 1 });
    const us = await test.join('us', 0);
    const received: number[] = [];
    us.peers.onAck((_from, ack) => received.push(ack.stored));
    const send = (): void => eu.peers.sendAck('us', { shard: 0, actor: 'us~1', stored: 2 });
    await test.harness.until(() => received.includes(2), 'the ack arrives', send);
  });
}

function forwardsCommands(test: PeersTest): void {
  it('forwards a command and returns the response', async () => {
    const one = await test.join('eu', 0);
    const reverse = (payload: Uint8Array): Promise<Uint8Array> =>
      Promise.resolve(Uint8Array.from(payload).reverse());
    await test.join('eu', 1, { forward: reverse });
    const response = await test.harness.run(
      one.peers.forward(test.harness.address('eu', 1), bytes(1, 0, 255)),
    );
    expect(Uint8Array.from(response)).toEqual(bytes(255, 0, 1));
  });

  it('begins requests in their order, and responds to each when it is done', async () => {
    const one = await test.join('eu', 0);
    const begun: unknown[] = [];
    const forward = (payload: Uint8Array): Promise<Uint8Array> => {
      begun.push(payload[0]);
      return payload[0] === 1 ? never : Promise.resolve(payload);
    };
    await test.join('eu', 1, { forward });
    const [slow, ...others] = [1, 2, 3].map((n) =>
      one.peers.forward(test.harness.address('eu', 1), bytes(n)),
    );
    slow?.catch(() => undefined);
    expect((await test.harness.run(Promise.all(others))).map(([n]) => n)).toEqual([2, 3]);
    expect(begun).toEqual([1, 2, 3]);
  });

  it('relays a message without a response', async () => {
    const one = await test.join('eu', 0);
    const relayed: unknown[] = [];
    await test.join('eu', 1, { forward: (payload) => (relayed.push(...payload), Promise.resolve(payload)) });
    one.peers.relay(test.harness.address('eu', 1), bytes(7));
    one.peers.relay('127.0.0.1:1', bytes(8)); // no process there: no error
    await test.harness.until(() => relayed.length > 0, 'the message is relayed');
    expect(relayed).toEqual([7]);
  });

  it('returns a typed error with its code', async () => {
    const one = await test.join('eu', 0);
    const reject = (): Promise<never> =>
      Promise.reject(new OperatingError('owner_moved', 'shard 3 has another owner: é'));
    await test.join('eu', 1, { forward: reject });
    const error = await test.failureOf(one.peers.forward(test.harness.address('eu', 1), bytes(1)));
    expect(error).toBeInstanceOf(OperatingError);
    expect(error).toMatchObject({
      code: 'owner_moved',
      message: 'shard 3 has another owner: é',
      retryable: true,
    });
  });

  it('reports a process as unavailable if it fails, has crashed or was never started', async () => {
    const one = await test.join('eu', 0);
    const address = test.harness.address('eu', 1);
    expect(await test.failureOf(one.peers.forward(address, bytes(1)))).toBeInstanceOf(PeerUnavailable);
    const other = await test.join('eu', 1);
    expect(await test.failureOf(one.peers.forward(address, bytes(1)))).toBeInstanceOf(PeerUnavailable);
    await test.harness.run(other.crash());
    expect(await test.failureOf(one.peers.forward(address, bytes(1)))).toBeInstanceOf(PeerUnavailable);
  });

  it('fails if the process crashes while it executes a command', async () => {
    const one = await test.join('eu', 0);
    let hasArrived = false;
    const hang = (): Promise<never> => {
      hasArrived = true;
      return never;
    };
    const other = await test.join('eu', 1, { forward: hang });
    const failure = one.peers
      .forward(test.harness.address('eu', 1), bytes(1))
      .catch((error: unknown) => error);
    await test.harness.until(() => hasArrived, 'the command has arrived');
    await test.harness.run(other.crash());
    expect(await test.harness.run(failure)).toBeInstanceOf(PeerUnavailable);
  });
}

/** Stored events name regions that have been taken out of the settings since. */
function knowsConfiguredRegionsOnly(test: PeersTest): void {
  it('reports a region that is not configured as unavailable, and drops what is sent to it', async () => {
    const { peers } = await test.join('eu', 0);
    const calls = [
      () => peers.fetch('former', request),
      () => peers.cursors('former', 0, 1_000),
      () => peers.request('former', bytes(1), 1_000),
      () =>
        peers.requestEscrow('former', {
          entity: { type: 'stock', id: 'a' },
          fieldKey: 'units:bounded(0,)',
          side: 'spend',
          to: 'eu~1',
          need: 1,
          want: 1,
          mutationId: 'former.01900000-0000-7000-8000-000000000001',
        }),
    ];
    for (const call of calls) expect(await test.failureOf(call())).toBeInstanceOf(PeerUnavailable);
    peers.sendHeartbeat('former', heartbeatOf('eu', 1));
    peers.sendAck('former', { shard: 0, actor: 'former~1', stored: 1 });
    peers.notify('former', bytes(1));
  });
}
