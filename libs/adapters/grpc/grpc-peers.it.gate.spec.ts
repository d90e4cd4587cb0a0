import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import {
  credentials,
  makeClientConstructor,
  Metadata,
  Server,
  ServerCredentials,
  type handleUnaryCall,
  type sendUnaryData,
  type ServiceError,
} from '@grpc/grpc-js';
import { afterEach, beforeEach, describe, expect, it, vi, type TestContext } from 'vitest';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { startNginx } from '@atoll/test/api/nginx.js';
import { freePort } from '@atoll/test/api/free-port.js';
import type { JoinedProcess, PeersHarness } from '@atoll/test/contracts/peers-harness.js';
import { requiredProgram } from '@atoll/test/required-program.js';
import { peersContract } from '@atoll/test/contracts/peers.contract.js';
import { inSearch } from '@atoll/test/search.js';
import { startPeerServer, type PeerServer } from '@atoll/test/contracts/start-peer-server.js';
import { createRegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { startRegionLink, type RegionLink } from '@atoll/devstack/faults/region-link.js';
import { sharedSecrets } from '../system/shared-secrets.js';
import { GrpcPeers } from './grpc-peers.js';
import { CallAuthenticator, signCall, type CallSecrets } from './peer-authentication.js';
import { peerMessageBytesMax, peerMethods, peerServiceDefinition } from './peer-definition.js';

const regions = ['us', 'eu', 'ap'] as const;
const keys = createRegionKeys(regions);
const publicKeys = new Map(regions.map((region) => [region, [Buffer.from(keys[region]!.public, 'base64')]]));
/** Of a process in the region. */
function secretsOf(region: string): CallSecrets {
  const signingKey = Buffer.from(keys[region]!.signing, 'base64');
  return {
    regions: sharedSecrets({ signingKey, publicKeys }),
    processes: [Buffer.from(`secret of the processes of ${region}`)],
  };
}
/** The time limit of a call that must get a response. */
const responseMillisMax = 60_000;
/** Longer than a test: a call that fails has another reason. */
const forwardMillisMax = 600_000;

interface GrpcHarness extends PeersHarness {
  /** Like `join`, with other secrets or other endpoints. */
  joinAs(
    region: string,
    place: 0 | 1,
    handlers: PeerHandlers,
    changes: {
      readonly secrets?: () => CallSecrets;
      readonly endpoints?: ReadonlyMap<string, readonly string[]>;
    },
  ): Promise<JoinedProcess & { readonly server: PeerServer; readonly peers: GrpcPeers }>;
  readonly rejections: string[];
  readonly failures: unknown[];
}

async function openHarness(): Promise<GrpcHarness> {
  const ports = await Promise.all(Array.from({ length: regions.length * 2 }, freePort));
  const address = (region: string, place: number): string =>
    `127.0.0.1:${ports[regions.findIndex((known) => known === region) * 2 + place]}`;
  const all = new Map<string, readonly string[]>(
    regions.map((region) => [region, [address(region, 0), address(region, 1)]]),
  );
  const closers: (() => void)[] = [];
  const rejections: string[] = [];
  const failures: unknown[] = [];
  let callMillisMax = responseMillisMax;
  const joinAs: GrpcHarness['joinAs'] = async (region, place, handlers, changes) => {
    const endpoints = new Map(changes.endpoints ?? all);
    endpoints.delete(region);
    const ownSecrets = secretsOf(region);
    const secrets = changes.secrets ?? (() => ownSecrets);
    const peers = new GrpcPeers({
      region,
      endpoints,
      secrets,
      fetchMillisMax: callMillisMax,
      forwardMillisMax,
    });
    const server = await startPeerServer(address(region, place), {
      region,
      calls: new CallAuthenticator(region, secrets),
      handlers,
      onUnauthenticated: (peer) => rejections.push(peer),
      onRejected: (reason) => rejections.push(reason),
      onFailed: (_call, error) => failures.push(error),
    });
    const end = (): void => {
      peers.close();
      server.close();
    };
    closers.push(end);
    return { peers, server, crash: () => Promise.resolve(end()) };
  };
  return {
    rejections,
    failures,
    joinAs,
    join: (region, place, handlers) => joinAs(region, place, handlers, {}),
    address,
    shortenTimeLimits: () => void (callMillisMax = 300),
    run: (work) => work,
    async until(condition, _what, meanwhile) {
      while (!condition()) {
        meanwhile?.();
        await pause(5);
      }
    },
    elapsedMillis: () => performance.now(),
    close: () => Promise.resolve(closers.forEach((close) => close())),
  };
}

peersContract('over gRPC', openHarness);

const handlers: PeerHandlers = {
  fetch: () => Promise.resolve({ events: [Uint8Array.of(1)], proof: Uint8Array.of(2) }),
  forward: (payload) => Promise.resolve(payload),
  request: (_region, payload) => Promise.resolve(payload),
  notify: () => undefined,
};
const request = { shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 1 };

/**
 * Sends any bytes with any metadata, like a stranger with access to the port. Returns the response or the
 * error.
 */
function sendRaw(address: string, method: string, bytes: Buffer, metadata: Metadata): Promise<unknown> {
  const { path, requestStream } = peerServiceDefinition()[method]!;
  const Client = makeClientConstructor(peerServiceDefinition(), 'Peer');
  const client = new Client(address, credentials.createInsecure(), { 'grpc.max_send_message_length': -1 });
  const same = (message: Buffer): Buffer => message;
  return new Promise<unknown>((resolve) => {
    const onResponse = (error: ServiceError | null, response?: unknown): void => resolve(error ?? response);
    if (requestStream) client.makeClientStreamRequest(path, same, same, metadata, onResponse).write(bytes);
    else client.makeUnaryRequest(path, same, same, bytes, metadata, onResponse);
  }).finally(() => client.close());
}

async function challengeOf(address: string): Promise<string> {
  const response = await sendRaw(address, 'GetChallenge', Buffer.alloc(0), new Metadata());
  return (peerMethods()['GetChallenge']!.responseDeserialize(response as Buffer) as { challenge: string })
    .challenge;
}

interface Claim {
  readonly caller: string;
  readonly secret: Uint8Array;
}

/** Makes a call with the proof that belongs to `secret`. Returns the response or the error. */
async function callAs(address: string, method: string, message: object, claim: Claim): Promise<unknown> {
  const { path, requestSerialize, responseDeserialize } = peerMethods()[method]!;
  const metadata = new Metadata();
  const call = { caller: claim.caller, callee: 'us', path, challenge: await challengeOf(address) };
  const key = signCall([claim.secret], call, metadata);
  const response = await sendRaw(address, method, key.sign(0, requestSerialize(message)), metadata);
  if (!Buffer.isBuffer(response)) return response;
  const bytes = key.verify('response', response);
  return bytes === undefined ? 'unsigned response' : responseDeserialize(Buffer.from(bytes));
}

interface RecordedCall {
  readonly metadata: Metadata;
  readonly message: Buffer;
}

/** Answers every unary call with what it received. It passes the challenge of the real server on. */
async function startWrongServer(address: string, challenge: () => Promise<string>) {
  const calls: RecordedCall[] = [];
  const server = new Server();
  const answer: handleUnaryCall<Buffer, Buffer> = ({ metadata, request: message }, callback) => {
    calls.push({ metadata, message });
    callback(null, message);
  };
  server.addService(peerServiceDefinition(), {
    getChallenge: (_call: unknown, callback: sendUnaryData<Buffer>) =>
      void challenge().then((text) =>
        callback(null, peerMethods()['GetChallenge']!.responseSerialize({ challenge: text })),
      ),
    fetchEvents: answer,
    request: answer,
  });
  await promisify(server.bindAsync.bind(server))(address, ServerCredentials.createInsecure());
  return { calls, close: () => server.forceShutdown() };
}

/** Accepts connections, and sends nothing. */
async function hangAt({ onTestFinished }: TestContext, address: string) {
  const server = createServer((socket) => socket.on('error', () => undefined).unref());
  onTestFinished(() => void server.close());
  await once(server.listen(Number(address.split(':')[1]), '127.0.0.1'), 'listening');
  return server;
}

describe('peers over gRPC', () => {
  let harness: GrpcHarness;
  beforeEach(async () => void (harness = await openHarness()));
  afterEach(() => harness.close());

  /** A call to `us`. */
  const region = (caller: string): Claim => ({ caller, secret: secretsOf(caller).regions.get('us')![0]! });
  const localProcess: Claim = { caller: 'us', secret: secretsOf('us').processes[0]! };

  it('serves only callers that prove their region', async () => {
    await harness.join('us', 0, handlers);
    const address = harness.address('us', 0);
    const claims: Claim[] = [
      { caller: 'eu', secret: Buffer.from('wrong') },
      { caller: 'eu', secret: region('ap').secret },
      { caller: 'nowhere', secret: region('eu').secret },
      { caller: '', secret: region('eu').secret },
    ];
    const methods = [
      ['FetchEvents', request],
      ['StreamHeartbeats', {}],
      ['Forward', { items: [{ id: 1, payload: Buffer.of(1) }] }],
    ] as const;
    for (const [method, message] of methods) {
      expect(await sendRaw(address, method, Buffer.alloc(0), new Metadata())).toMatchObject({ code: 16 });
      for (const claim of claims)
        expect(await callAs(address, method, message, claim)).toMatchObject({ code: 16 });
    }
    expect(await callAs(address, 'FetchEvents', request, region('eu'))).toMatchObject({
      events: [Buffer.of(1)],
    });
    expect(harness.rejections.length).toBe((claims.length + 1) * methods.length);
  });

  it('accepts forwarded commands and relayed heartbeats only with the secret of its own region', async () => {
    await harness.join('us', 0, handlers);
    const address = harness.address('us', 0);
    const message = { items: [{ id: 1, payload: Buffer.of(1) }] };
    expect(await callAs(address, 'Forward', message, region('eu'))).toMatchObject({ code: 7 });
    expect(await callAs(address, 'Forward', message, { ...region('eu'), caller: 'us' })).toMatchObject({
      code: 16,
    });
    const { peers } = await harness.join('us', 1, handlers);
    expect(await peers.forward(address, Buffer.of(1))).toEqual(Uint8Array.of(1));
  });

  it('gives a wrong server at the address of a region nothing that it can use, and does not believe it', async () => {
    const received: Uint8Array[] = [];
    await harness.join('us', 0, {
      ...handlers,
      request: (_caller, payload) => (received.push(payload), Promise.resolve(payload)),
    });
    const address = harness.address('us', 0);
    const wrong = await startWrongServer(harness.address('us', 1), () => challengeOf(address));
    const endpoints = new Map([['us', [harness.address('us', 1)]]]);
    const eu = await harness.joinAs('eu', 0, handlers, { endpoints });

    await expect(eu.peers.request('us', Buffer.of(1), responseMillisMax)).rejects.toThrow(
      /not from region us/,
    );
    await expect(eu.peers.fetch('us', request)).rejects.toThrow(/not from region us/);
    const [call] = wrong.calls;
    const command = peerMethods()['Request']!.requestSerialize({ payload: Buffer.of(2) });
    const misuses = [
      await sendRaw(address, 'Request', command, call!.metadata),
      await sendRaw(address, 'Request', Buffer.concat([command, call!.message]), call!.metadata),
      await sendRaw(address, 'FetchEvents', call!.message, call!.metadata),
    ];
    wrong.close();
    expect(misuses).toMatchObject([{ code: 7 }, { code: 7 }, { code: 16 }]);
    expect(received).toEqual([]);
  });

  it('continues when the other process has been restarted', async () => {
    const first = await harness.joinAs('us', 0, handlers, {});
    const eu = await harness.joinAs('eu', 0, handlers, {
      endpoints: new Map([['us', [harness.address('us', 0)]]]),
    });
    expect(await eu.peers.request('us', Buffer.of(1), responseMillisMax)).toEqual(Uint8Array.of(1));
    await first.crash();
    await harness.join('us', 0, handlers);
    // The first attempts can fail while the connection is lost; a rejection would last.
    await vi.waitFor(async () => {
      expect(await eu.peers.request('us', Buffer.of(2), 2000)).toEqual(Uint8Array.of(2));
    }, 20_000);
    expect(harness.rejections).toEqual([]);
  });

  it('calls the next address after one that hangs', async (context) => {
    await hangAt(context, harness.address('us', 0));
    await harness.join('us', 1, handlers);
    const { peers } = await harness.join('eu', 0, handlers);
    await peers.request('us', Uint8Array.of(7), 100).catch(() => undefined);
    expect(await peers.request('us', Uint8Array.of(7), responseMillisMax)).toEqual(Uint8Array.of(7));
  });

  it('connects again after a handshake that hangs', async (context) => {
    const hanging = await hangAt(context, harness.address('us', 0));
    const { peers } = await harness.join('eu', 0, handlers);
    const call = () => peers.request('us', Uint8Array.of(7), 500);
    await Promise.all([once(hanging, 'connection'), expect(call()).rejects.toThrow(PeerUnavailable)]);
    // As at a load balancer, the connection stays open, and the next one reaches another process.
    hanging.close();
    await harness.join('us', 0, handlers);
    await expect.poll(call).toEqual(Uint8Array.of(7));
  });

  it('sends a call over a second connection if the first one gets no response', async (context) => {
    const address = harness.address('us', 0);
    const hanging = await hangAt(context, address);
    const { peers } = await harness.joinAs('eu', 0, handlers, { endpoints: new Map([['us', [address]]]) });
    const response = peers.request('us', Uint8Array.of(7), 60_000);
    await once(hanging, 'connection');
    hanging.close();
    await harness.join('us', 0, handlers);
    expect(await response).toEqual(Uint8Array.of(7));
  });

  it('keeps a slow handshake while it tries a second connection', async (context) => {
    await harness.join('us', 0, handlers);
    const address = harness.address('us', 1);
    const link = await hangAt(context, address);
    const { peers } = await harness.joinAs('eu', 0, handlers, { endpoints: new Map([['us', [address]]]) });
    const response = peers.request('us', Uint8Array.of(7), 60_000);
    const [first] = (await once(link, 'connection')) as [Socket];
    await once(link, 'connection');
    const toServer = connect(Number(harness.address('us', 0).split(':')[1]), '127.0.0.1');
    context.onTestFinished(() => void toServer.destroy());
    first.pipe(toServer.on('error', () => undefined)).pipe(first);
    expect(await response).toEqual(Uint8Array.of(7));
  });

  it('loses no call while a region replaces its signing key', async () => {
    const [oldSecret, newSecret] = [Buffer.alloc(32, 8), Buffer.alloc(32, 9)];
    const secrets = { us: [oldSecret], eu: [oldSecret] };
    const current = (of: 'us' | 'eu') => (): CallSecrets => ({
      regions: new Map([[of === 'us' ? 'eu' : 'us', secrets[of]]]),
      processes: secretsOf(of).processes,
    });
    await harness.joinAs('us', 0, handlers, { secrets: current('us') });
    const eu = await harness.joinAs('eu', 0, handlers, {
      endpoints: new Map([['us', [harness.address('us', 0)]]]),
      secrets: current('eu'),
    });
    const callSome = (): Promise<unknown> =>
      Promise.all(Array.from({ length: 20 }, () => eu.peers.request('us', Buffer.of(1), 20_000)));
    // One region after the other reads its settings, with calls in progress all the time.
    for (const [region, next] of [
      ['eu', [oldSecret, newSecret]],
      ['us', [newSecret]],
      ['eu', [newSecret]],
    ] as const) {
      const calls = callSome();
      secrets[region] = [...next];
      await Promise.all([calls, callSome()]);
    }
    secrets.eu = [oldSecret];
    await expect(eu.peers.request('us', Buffer.of(1), 5000)).rejects.toThrow(PeerUnavailable);
  });

  it('rejects a message with too many fields', async () => {
    await harness.join('us', 0, handlers);
    const message = { items: Array.from({ length: 1_000_001 }, () => ({})) };
    expect(await callAs(harness.address('us', 0), 'Forward', message, localProcess)).toMatchObject({
      code: 3,
    });
  });

  it('ends a stream of messages when its handler fails, and goes on with the others', async () => {
    const received: string[] = [];
    await harness.join('us', 0, {
      ...handlers,
      notify(region, payload) {
        if (payload.length === 0) throw new TypeError('a bug');
        received.push(region);
      },
    });
    const send = (payload: Uint8Array): Promise<unknown> =>
      callAs(harness.address('us', 0), 'StreamNotifications', { payload }, region('eu'));
    expect(await send(Buffer.of())).toMatchObject({ code: 13 });
    expect(harness.failures).toEqual([expect.any(TypeError)]);
    void send(Buffer.of(1));
    await expect.poll(() => received).toEqual(['eu']);
  });

  it('rejects a message over the size limit and an invalid range', async () => {
    await harness.join('us', 0, handlers);
    const address = harness.address('us', 0);
    const huge = { items: [{ id: 1, payload: Buffer.alloc(peerMessageBytesMax + 1) }] };
    expect(await callAs(address, 'Forward', huge, localProcess)).toMatchObject({
      code: 8,
    });
    for (const change of [{ actor: '' }, { from: 0 }, { from: 2 ** 60 }, { limit: 0 }, { bytesMax: 0 }]) {
      const response = await callAs(address, 'FetchEvents', { ...request, ...change }, region('eu'));
      expect(response).toMatchObject({ code: 3 });
    }
  });

  it('relays heartbeats while many forwarded commands wait', async () => {
    const relayed: number[] = [];
    const forward = ([first]: Uint8Array): Promise<Uint8Array> => {
      if (first === 7) relayed.push(first);
      return new Promise(() => undefined);
    };
    await harness.join('us', 1, {
      ...handlers,
      forward,
    });
    const { peers } = await harness.joinAs('us', 0, handlers, {});
    const peerProcess = harness.address('us', 1);
    for (let count = 0; count < 100; count += 1)
      peers.forward(peerProcess, Buffer.of(1)).catch(() => undefined);
    peers.relay(peerProcess, Buffer.of(7));
    await expect.poll(() => relayed).toEqual([7]);
  });

  it('does not deadlock when both ends send more than the socket buffers hold', async () => {
    await harness.join('eu', 1, handlers);
    const eu = await harness.joinAs('eu', 0, handlers, {});
    const payload = Buffer.alloc(32 * 1024, 7);
    const caller = async (): Promise<void> => {
      for (let call = 0; call < 5; call += 1)
        expect(await eu.peers.forward(harness.address('eu', 1), payload)).toHaveLength(payload.length);
    };
    // On a busy machine, the answer to a ping can be late, which ends a connection. A deadlock ends every
    // connection.
    await vi.waitFor(() => Promise.all(Array.from({ length: 400 }, caller)), 100_000);
  });
});

describe('two processes behind nginx, which balances each call', () => {
  let harness: GrpcHarness;
  beforeEach(async () => void (harness = await openHarness()));
  afterEach(() => harness.close());

  /** Region eu, which reaches the two addresses of us through nginx. */
  async function joinThroughNginx(context: TestContext, secrets = () => secretsOf('eu')): Promise<GrpcPeers> {
    const processes = [harness.address('us', 0), harness.address('us', 1)];
    const nginx = await startNginx(await requiredProgram(context, 'nginx'), processes);
    context.onTestFinished(nginx.stop);
    const endpoints = new Map([['us', [nginx.address]]]);
    return (await harness.joinAs('eu', 0, handlers, { endpoints, secrets })).peers;
  }

  const respondingWith = (place: number): PeerHandlers => ({
    ...handlers,
    request: () => Promise.resolve(Uint8Array.of(place)),
  });

  /** How many of 20 calls each process has served. */
  async function served(eu: GrpcPeers): Promise<readonly number[]> {
    const places: unknown[] = [];
    while (places.length < 20) places.push(...(await eu.request('us', Buffer.of(1), 60_000)));
    return [0, 1].map((place) => places.filter((one) => one === place).length);
  }

  it('serve every call', async (context) => {
    for (const place of [0, 1] as const) await harness.join('us', place, respondingWith(place));
    expect(await served(await joinThroughNginx(context))).toEqual([10, 10]);
  });

  it('serve every call while one has new secrets, and the other not yet', async (context) => {
    const [older, newer] = [Buffer.alloc(32, 8), Buffer.alloc(32, 9)];
    for (const [place, processes] of [[older], [older, newer]].entries()) {
      const secrets = () => ({ regions: new Map([['eu', processes.slice(-1)]]), processes });
      await harness.joinAs('us', place as 0 | 1, respondingWith(place), { secrets });
    }
    const ofEu = { ...secretsOf('eu'), regions: new Map([['us', [older, newer]]]) };
    expect(await served(await joinThroughNginx(context, () => ofEu))).toEqual([10, 10]);
  });

  it('serve every call while one does not listen', async (context) => {
    await harness.join('us', 1, respondingWith(1));
    expect(await served(await joinThroughNginx(context))).toEqual([0, 20]);
  });

  it('receive heartbeats again after the stream has gone to one that hangs', async (context) => {
    let received = 0;
    await harness.join('us', 0, { ...handlers, notify: () => (received += 1) });
    let hangingCalls = 0;
    const hanging = createServer((socket) => void ((hangingCalls += 1), socket.on('error', () => undefined)));
    await once(hanging.listen(Number(harness.address('us', 1).split(':')[1]), '127.0.0.1'), 'listening');
    context.onTestFinished(() => void hanging.close());
    // The request for the challenge goes to the first process, and the stream to the second.
    const eu = await joinThroughNginx(context);
    const send = (): void => eu.notify('us', Buffer.of(1), 'heartbeats');
    await harness.until(() => received > 0, 'a heartbeat arrives', send);
    expect(hangingCalls).toBeGreaterThan(0);
    inSearch(() => expect(hangingCalls).toBe(1));
  });
});

describe('peers behind a slow link', () => {
  let harness: GrpcHarness;
  let link: RegionLink;

  beforeEach(async () => {
    harness = await openHarness();
    const [kafka, grpc] = [await freePort(), await freePort()];
    const target = { host: '127.0.0.1', port: Number(harness.address('us', 0).split(':')[1]) };
    link = await startRegionLink({
      from: 'eu',
      to: 'us',
      kafka: { port: kafka, target },
      grpc: { port: grpc, target },
      delay: { oneWayMillis: 20 },
    });
    endpoints = new Map([['us', [`127.0.0.1:${grpc}`]]]);
  });
  let endpoints: ReadonlyMap<string, readonly string[]>;
  afterEach(async () => {
    await harness.close();
    await link.close();
  });

  it('fetches events over a separate connection', async () => {
    const eu = await harness.joinAs('eu', 0, handlers, { endpoints });
    await harness.join('us', 0, handlers);
    expect(await eu.peers.request('us', Uint8Array.of(7), responseMillisMax)).toEqual(Uint8Array.of(7));
    expect((await link.status()).connections).toBe(1);
    expect((await eu.peers.fetch('us', request)).events).toEqual([Buffer.of(1)]);
    expect((await link.status()).connections).toBe(2);
  });

  it('detects a link that drops all packets and recovers after it heals', async () => {
    const eu = await harness.joinAs('eu', 0, handlers, { endpoints });
    let lastReceived = 0;
    await harness.join('us', 0, {
      ...handlers,
      notify: (_region, payload) => (lastReceived = Number(Buffer.from(payload).toString())),
    });
    let number = 0;
    const send = (): void => eu.peers.notify('us', Buffer.from(String(++number)), 'heartbeats');
    await harness.until(() => lastReceived > 0, 'the first heartbeat arrives', send);

    await link.cut();
    await expect(eu.peers.fetch('us', request)).rejects.toBeInstanceOf(PeerUnavailable);
    const beforeHeal = number;
    await harness.until(() => number > beforeHeal + 1000, 'many heartbeats are lost', send);

    await link.heal();
    const goal = number + 1;
    await harness.until(() => lastReceived >= goal, 'a new heartbeat arrives', send);
    expect((await eu.peers.fetch('us', request)).events).toEqual([Buffer.of(1)]);
  });
});
