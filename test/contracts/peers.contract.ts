import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { PeerUnavailable, type NotificationBuffer, type ProvenEvents } from '@atoll/engine/ports/peers.js';
import type { EventRange } from '@atoll/engine/ports/stores/event-store.js';
import { PeersTest, type PeersHarness } from './peers-harness.js';

/** The tests that every implementation of `Peers` and `LocalProcesses` must pass. */
export function peersContract(name: string, open: () => Promise<PeersHarness>): void {
  describe(`peers: ${name}`, () => {
    const test = new PeersTest(open);
    beforeEach(() => test.start());
    afterEach(() => test.end());
    fetchesEvents(test);
    sendsRequests(test);
    for (const buffer of buffers) describe(`the buffer of ${buffer}`, () => sendsNotifications(test, buffer));
    forwardsCommands(test);
    knowsConfiguredRegionsOnly(test);
  });
}

const never = new Promise<never>(() => undefined);
const request: EventRange = { shard: 3, actor: 'ap~1', from: 7, limit: 10, bytesMax: 1000 };
const bytes = (...values: readonly number[]): Uint8Array => Uint8Array.from(values);
const provenEvents = (...events: readonly Uint8Array[]): ProvenEvents => ({ events, proof: bytes(7) });

const buffers: readonly NotificationBuffer[] = ['heartbeats', 'acks', 'consensus'];

function fetchesEvents(test: PeersTest): void {
  it('passes on that a region stores events without a proof', async () => {
    const eu = await test.join('eu', 0);
    await test.join('us', 0, {
      fetch: () => Promise.resolve({ events: [], proof: bytes(), isUnproven: true }),
    });
    expect(await test.harness.run(eu.peers.fetch('us', request))).toMatchObject({ isUnproven: true });
  });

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

function sendsRequests(test: PeersTest): void {
  const echo = (from: string, payload: Uint8Array) =>
    Promise.resolve(bytes(...Buffer.from(from), ...payload));
  const echoed = bytes(...Buffer.from('eu'), 7);
  const failovers = [undefined, 'in-turn', 'at-once'] as const;

  it.for(failovers)(
    'returns the response of the process that does not fail, with failover %s',
    async (failover) => {
      const eu = await test.join('eu', 0);
      await test.join('us', 0, {
        request: () => Promise.reject(new OperatingError('unavailable', 'stopped')),
      });
      await test.join('us', 1, { request: echo });
      expect(await test.harness.run(eu.peers.request('us', bytes(7), 50_000, failover))).toEqual(echoed);
    },
  );

  it('does not wait for a process that hangs, if all are asked at once', async () => {
    const eu = await test.join('eu', 0);
    await test.join('us', 0, { request: () => never });
    await test.join('us', 1, { request: echo });
    let response: Uint8Array | undefined;
    void eu.peers.request('us', bytes(7), 600_000, 'at-once').then((payload) => (response = payload));
    await test.harness.until(() => response !== undefined, 'the other process responds');
    expect(response).toEqual(echoed);
  });

  it.for(failovers)(
    'fails after the given time if no process responds, with failover %s',
    async (failover) => {
      await test.join('us', 0);
      const us = await test.join('us', 1, { request: () => never });
      const eu = await test.join('eu', 0);
      const ask = (region: string, millisMax: number) =>
        eu.peers.request(region, bytes(7), millisMax, failover);
      expect(await test.failureOf(ask('ap', 300))).toBeInstanceOf(PeerUnavailable);
      let hasPatientCallEnded = false;
      const patient = ask('us', 50_000)
        .catch((error: unknown) => error)
        .finally(() => (hasPatientCallEnded = true));
      const from = test.harness.elapsedMillis();
      expect(await test.failureOf(ask('us', 300))).toBeInstanceOf(PeerUnavailable);
      expect(test.harness.elapsedMillis() - from).toBeGreaterThanOrEqual(295);
      expect(hasPatientCallEnded).toBe(false);
      await test.harness.run(us.crash());
      expect(await test.harness.run(patient)).toBeInstanceOf(PeerUnavailable);
      expect(await test.failureOf(ask('us', 300))).toBeInstanceOf(PeerUnavailable);
    },
  );
}

function sendsNotifications(test: PeersTest, buffer: NotificationBuffer): void {
  async function listen(region: string, place: 0 | 1) {
    const numbers: number[] = [];
    const senders = new Set<string>();
    const { crash } = await test.join(region, place, {
      notify(from, payload) {
        senders.add(from);
        numbers.push(Number(Buffer.from(payload).toString()));
      },
    });
    return { numbers, senders, crash };
  }

  it('notifies every process of the given region in order, and no other', async () => {
    const eu = await test.join('eu', 0);
    const us = [await listen('us', 0), await listen('us', 1)];
    const others = [await listen('ap', 0), await listen('eu', 1)];
    let number = 0;
    const send = (): void => eu.peers.notify('us', Buffer.from(String(++number)), buffer);
    await test.harness.until(() => us.every(({ numbers }) => numbers.length >= 10), 'both have ten', send);
    for (const { numbers, senders } of us) {
      expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
      expect([...senders]).toEqual(['eu']);
    }
    expect(others.flatMap(({ numbers }) => numbers)).toEqual([]);
  });

  it('drops notifications to a process that is down and reaches it after each restart', async () => {
    const eu = await test.join('eu', 0);
    const send = (number: number): void => eu.peers.notify('us', Buffer.from(String(number)), buffer);
    for (let number = 1; number <= 100; number += 1) send(number);
    for (let number = 101; number <= 103; number += 1) {
      const us = await listen('us', 0);
      await test.harness.until(
        () => us.numbers.includes(number),
        'it arrives',
        () => send(number),
      );
      await test.harness.run(us.crash());
    }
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
      () => peers.request('former', bytes(1), 1_000, 'at-once'),
      () => peers.request('former', bytes(1), 1_000),
    ];
    for (const call of calls) expect(await test.failureOf(call())).toBeInstanceOf(PeerUnavailable);
    for (const buffer of buffers) peers.notify('former', bytes(1), buffer);
  });
}
