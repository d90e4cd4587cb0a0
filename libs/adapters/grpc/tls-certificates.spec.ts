import { afterEach, beforeAll, describe, expect, it } from 'vitest';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { startPeerServer } from '@atoll/test/contracts/start-peer-server.js';
import { GrpcPeers } from './grpc-peers.js';
import { CallAuthenticator } from './peer-authentication.js';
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
