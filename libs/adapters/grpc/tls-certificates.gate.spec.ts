import { afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { Door } from '@atoll/test/api/door.js';
import { startPeerServer } from '@atoll/test/contracts/start-peer-server.js';
import { GrpcPeers } from './grpc-peers.js';
import { CallAuthenticator } from './peer-authentication.js';
import { rejectedMillisMax } from './peer-definition.js';
import { TlsCertificates, type CertificateFiles } from './tls-certificates.js';

const secrets = {
  regions: new Map(['us', 'eu', 'ap'].map((region) => [region, [Buffer.alloc(32, 1)]])),
  processes: [Buffer.from('secret of the processes of us')],
};
const callMillisMax = 20_000;

let authority: CertificateAuthority;
let otherAuthority: CertificateAuthority;
let [us, eu, ap]: CertificateFiles[] = [];
beforeAll(async () => {
  authority = await CertificateAuthority.create();
  otherAuthority = await CertificateAuthority.create('Other CA');
  [us, eu, ap] = await Promise.all(['us', 'eu', 'ap'].map((region) => authority.issue(region)));
});

const closers: (() => void)[] = [];
afterEach(() => closers.splice(0).forEach((close) => close()));

/** Starts a server of region us. Returns its address, and what it has received and rejected. */
async function startUs(certificates: TlsCertificates | undefined) {
  const [received, rejected]: string[][] = [[], []];
  const respond = (payload: Uint8Array): Promise<Uint8Array> => {
    received!.push(Buffer.from(payload).toString());
    return Promise.resolve(payload);
  };
  const handlers = { request: (_caller: string, payload: Uint8Array) => respond(payload), forward: respond };
  const server = await startPeerServer('127.0.0.1:0', {
    region: 'us',
    certificates,
    calls: new CallAuthenticator('us', () => secrets),
    handlers: handlers as unknown as PeerHandlers,
    onRejected: (reason) => rejected!.push(reason),
  });
  closers.push(() => server.close());
  return { address: server.address, received: received!, rejected: rejected! };
}

function connect(region: string, files: CertificateFiles | undefined, address: string): GrpcPeers {
  const peers = new GrpcPeers({
    region,
    secrets: () => secrets,
    certificates: files && new TlsCertificates(files),
    endpoints: new Map(region === 'us' ? [] : [['us', [address]]]),
  });
  closers.push(() => peers.close());
  return peers;
}

const request = (peers: GrpcPeers, text = 'ping'): Promise<Uint8Array> =>
  peers.request('us', Buffer.from(text), callMillisMax);

describe('peers over TLS', () => {
  it('serve other regions and processes of the same region with certificates of their regions', async () => {
    const { address } = await startUs(new TlsCertificates(us!));
    expect(await request(connect('eu', eu, address))).toEqual(Uint8Array.from(Buffer.from('ping')));
    const peerProcess = connect('us', us, address);
    expect(await peerProcess.forward(address, Uint8Array.of(1))).toEqual(Uint8Array.of(1));
  });

  it('reject callers without a valid certificate of their region, even if they have its secret', async () => {
    const { address, received, rejected } = await startUs(new TlsCertificates(us!));
    const strangers = [
      ap!,
      { ...(await authority.issue('eu', -1)), ca: authority.cert },
      { ...(await otherAuthority.issue('eu')), ca: authority.cert },
    ];
    for (const files of strangers)
      await expect(request(connect('eu', files, address))).rejects.toThrow(
        /PERMISSION_DENIED .*no valid certificate for eu\.atoll\.internal/,
      );
    await expect(connect('us', eu, address).forward(address, Uint8Array.of(1))).rejects.toThrow(
      /no valid certificate for us\.atoll\.internal/,
    );
    expect(received).toEqual([]);
    expect(rejected).toHaveLength(strangers.length + 1);
  });

  it('send nothing to a server without a valid certificate of the called region', async () => {
    const expired = await authority.issue('us', -1);
    const foreign = await otherAuthority.issue('us');
    for (const [files, reason] of [
      [ap!, /us\.atoll\.internal. is not in the cert's altnames/],
      [expired, /certificate has expired/],
      [foreign, /unable to verify the first certificate|self-signed certificate/],
    ] as const) {
      const { address, received } = await startUs(new TlsCertificates(files));
      await expect(request(connect('eu', eu, address))).rejects.toThrow(reason);
      expect(received).toEqual([]);
    }
  });

  it('reject connections between a process with TLS and one without', async () => {
    const withTls = await startUs(new TlsCertificates(us!));
    const withoutTls = await startUs(undefined);
    await expect(request(connect('eu', undefined, withTls.address))).rejects.toThrow(/UNAVAILABLE/);
    await expect(request(connect('eu', eu, withoutTls.address))).rejects.toThrow(/UNAVAILABLE/);
    expect([...withTls.received, ...withoutTls.received]).toEqual([]);
  });

  it('lose no call while all certificates are replaced by those of another CA', async () => {
    const both = `${authority.cert}\n${otherAuthority.cert}`;
    const [nextUs, nextEu] = [await otherAuthority.issue('us'), await otherAuthority.issue('eu')];
    const server = new TlsCertificates({ ...us!, ca: both });
    const { address, received } = await startUs(server);
    const client = new TlsCertificates({ ...eu!, ca: both });
    const peers = (): GrpcPeers => {
      const connected = new GrpcPeers({
        region: 'eu',
        secrets: () => secrets,
        certificates: client,
        endpoints: new Map([['us', [address]]]),
      });
      closers.push(() => connected.close());
      return connected;
    };
    const lasting = peers();
    const calls: Promise<unknown>[] = [];
    // Each round uses an existing connection and a new one.
    const callBoth = (): void => void calls.push(request(lasting), request(peers()));
    for (const replace of [
      () => server.replace({ ...nextUs, ca: both }),
      () => client.replace({ ...nextEu, ca: both }),
      () => server.replace(nextUs),
      () => client.replace(nextEu),
    ]) {
      callBoth();
      replace();
      callBoth();
      await Promise.all(calls);
    }
    expect(received).toHaveLength(calls.length);
    await expect(request(connect('eu', eu, address))).rejects.toThrow();
  });
});

describe('a connection whose certificate is rejected', () => {
  const range = { shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 1 };

  /**
   * eu calls us through a proxy that counts the connections. Only the test moves the clock of the backoff.
   */
  async function startBoth(ofEu: CertificateFiles, ofUs = us!) {
    const [client, server] = [new TlsCertificates(ofEu), new TlsCertificates(ofUs)];
    const seen = { connections: 0, rejections: 0, notifications: 0, requests: 0 };
    const slow = Promise.withResolvers<Uint8Array>();
    const handlers: PeerHandlers = {
      fetch: () => Promise.resolve({ events: [], proof: Uint8Array.of(1) }),
      forward: (payload) => Promise.resolve(payload),
      notify: () => void (seen.notifications += 1),
      async request(_caller, payload) {
        seen.requests += 1;
        const text = Buffer.from(payload).toString();
        if (text === 'forbidden') throw new OperatingError('permission_denied', 'not for this region');
        return text === 'slow' ? slow.promise : payload;
      },
    };
    const started = await startPeerServer('127.0.0.1:0', {
      region: 'us',
      certificates: server,
      calls: new CallAuthenticator('us', () => secrets),
      handlers,
      onRejected: () => void (seen.rejections += 1),
    });
    closers.push(() => started.close());
    const door = new Door(Number(started.address.split(':')[1]));
    door.onConnection = () => void (seen.connections += 1);
    await door.open();
    onTestFinished(() => door.close());
    const endpoints = new Map([['us', [new URL(door.url).host]]]);
    const peers = new GrpcPeers({ region: 'eu', secrets: () => secrets, certificates: client, endpoints });
    closers.push(() => peers.close());
    vi.useFakeTimers({ toFake: ['performance'] });
    onTestFinished(() => void vi.useRealTimers());
    return { client, server, peers, seen, slow, door };
  }

  const expired = () => authority.issue('eu', -1);

  it.each<[string, () => Promise<CertificateFiles | undefined>]>([
    ['has expired', expired],
    ['has the name of another region', async () => ap],
    ['is of another CA', async () => ({ ...(await otherAuthority.issue('eu')), ca: authority.cert })],
  ])('is replaced when the caller gets a valid one in place of one that %s', async (_case, issue) => {
    const { client, peers } = await startBoth((await issue())!);
    await expect(request(peers)).rejects.toThrow(/no valid certificate/);
    await expect(peers.fetch('us', range)).rejects.toThrow(/no valid certificate/);
    client.replace(eu!);
    vi.advanceTimersByTime(rejectedMillisMax);
    await request(peers);
    await peers.fetch('us', range);
  });

  it('is replaced when the called region gets the CA of the caller', async () => {
    const { server, peers } = await startBoth({ ...(await otherAuthority.issue('eu')), ca: authority.cert });
    await expect(request(peers)).rejects.toThrow(/no valid certificate/);
    server.replace({ ...us!, ca: `${authority.cert}\n${otherAuthority.cert}` });
    vi.advanceTimersByTime(rejectedMillisMax);
    await request(peers);
  });

  it('is replaced if it carries only streams', async () => {
    const { client, peers, seen } = await startBoth(await expired());
    const notifyUntil = (condition: () => boolean) =>
      vi.waitUntil(() => (peers.notify('us', Uint8Array.of(1), 'heartbeats'), condition()), callMillisMax);
    await notifyUntil(() => seen.rejections > 0);
    client.replace(eu!);
    await notifyUntil(() => seen.notifications > 0);
  });

  it('is replaced after pauses that double, and not after the repair', async () => {
    const { client, peers, seen } = await startBoth(await expired());
    const callForSeconds = async (seconds: number): Promise<number> => {
      const before = seen.connections;
      for (let step = 0; step < 4 * seconds; step += 1) {
        await Promise.allSettled([request(peers), request(peers)]);
        vi.advanceTimersByTime(250);
      }
      return seen.connections - before;
    };
    // At 0, 0.25, 0.75, 1.75, 3.75, 7.75 and 11.75 s.
    expect(await callForSeconds(12)).toBe(7);
    client.replace(eu!);
    expect(await callForSeconds(12)).toBe(1);
    expect(seen.requests).toBeGreaterThan(0);
  });

  it('is kept if it has reconnected by itself, and works', async () => {
    const { client, peers, seen, door } = await startBoth(await expired());
    await expect(request(peers)).rejects.toThrow(/no valid certificate/);
    client.replace(eu!);
    door.breakConnections();
    await request(peers);
    vi.advanceTimersByTime(rejectedMillisMax);
    await request(peers);
    expect(seen.connections).toBe(2);
  });

  it('is not confused with one on which a handler denies a permission', async () => {
    const { peers, seen, slow } = await startBoth(eu!);
    const inFlight = request(peers, 'slow');
    for (let round = 0; round < 3; round += 1) {
      await expect(request(peers, 'forbidden')).rejects.toThrow(/PERMISSION_DENIED not for this region/);
      vi.advanceTimersByTime(rejectedMillisMax);
    }
    slow.resolve(Uint8Array.of(7));
    expect(await inFlight).toEqual(Uint8Array.of(7));
    expect(seen.connections).toBe(1);
  });

  it('by the caller is opened again when the called region gets a valid one, or the caller its CA', async () => {
    const { client, server, peers } = await startBoth(eu!, await authority.issue('us', -1));
    const eventually = (check: () => Promise<unknown>) => vi.waitFor(check, callMillisMax);
    await expect(request(peers)).rejects.toThrow(/certificate has expired/);
    server.replace({ ...(await otherAuthority.issue('us')), ca: authority.cert });
    await eventually(() => expect(request(peers)).rejects.toThrow(/unable to verify|self-signed/));
    client.replace({ ...eu!, ca: `${authority.cert}\n${otherAuthority.cert}` });
    await eventually(() => request(peers));
  });

  it('by a process of the same region is replaced', async () => {
    const { address } = await startUs(new TlsCertificates(us!));
    const certificates = new TlsCertificates(await authority.issue('us', -1));
    const peers = new GrpcPeers({ region: 'us', secrets: () => secrets, certificates, endpoints: new Map() });
    closers.push(() => peers.close());
    await expect(peers.forward(address, Uint8Array.of(1))).rejects.toThrow(/no valid certificate/);
    certificates.replace(us!);
    await vi.waitFor(() => peers.forward(address, Uint8Array.of(1)), callMillisMax);
  });
});
