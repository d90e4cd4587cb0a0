import { Server, ServerCredentials, status, type sendUnaryData } from '@grpc/grpc-js';
import { promisify } from 'node:util';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { freePort } from '@atoll/test/api/free-port.js';
import { startPeerServer } from '@atoll/test/contracts/start-peer-server.js';
import type { KeyFingerprints } from '../system/key-fingerprints.js';
import { checkPeer, type Caller } from './check-peer.js';
import { CallAuthenticator, type CallSecrets } from './peer-authentication.js';
import { notSigned, peerServiceDefinition } from './peer-definition.js';
import { methodOf } from './peer-endpoint.js';
import { TlsCertificates } from './tls-certificates.js';

let authority: CertificateAuthority;
let otherAuthority: CertificateAuthority;
beforeAll(async () => {
  authority = await CertificateAuthority.create();
  otherAuthority = await CertificateAuthority.create('Other CA');
});

const secretsOf = (byte: number): CallSecrets => ({
  regions: new Map(['us', 'eu', 'ap'].map((region) => [region, [Buffer.alloc(32, byte)]])),
  processes: [Buffer.alloc(32)],
});

const fingerprintsOf = (own: string, keys: Readonly<Record<string, string>>): readonly KeyFingerprints[] =>
  Object.entries(keys).map(([region, key]) => ({
    setting: 'ATOLL_PEER_KEYS',
    region,
    accepted: [key],
    used: region === own ? key : null,
  }));

async function side(region: string, changes: Partial<Caller> = {}): Promise<Caller> {
  const fingerprints = fingerprintsOf(region, { us: 'a', eu: 'b' });
  return {
    region,
    secrets: secretsOf(1),
    fingerprints,
    certificates: await authority.issue(region),
    ...changes,
  };
}

async function serve({ region, secrets, fingerprints, certificates }: Caller): Promise<string> {
  const server = await startPeerServer('127.0.0.1:0', {
    region,
    certificates: certificates && new TlsCertificates(certificates),
    calls: new CallAuthenticator(region, () => secrets),
    fingerprints: () => fingerprints,
    handlers: {} as PeerHandlers,
  });
  onTestFinished(() => server.close());
  return server.address;
}

const plain = { certificates: undefined };

it('finds no problem with a region that accepts this region, and reads its clock', async () => {
  const [us, address] = [await side('us'), await serve(await side('eu'))];
  const before = Date.now();
  const report = await checkPeer(us, 'eu', address);
  expect(report).toMatchObject({ kind: 'responded', problems: [] });
  const { shownMillis } = report.kind === 'responded' ? report.clock : { shownMillis: NaN };
  expect(shownMillis).toBeGreaterThanOrEqual(before);
  expect(shownMillis).toBeLessThanOrEqual(Date.now());
});

it.for<readonly [string, () => readonly [Promise<Caller>, Promise<Caller>], RegExp]>([
  [
    'another signing key',
    () => [side('us'), side('eu', { secrets: secretsOf(2) })],
    /not accept the signature of us/,
  ],
  ['another region', () => [side('us', plain), side('ap', plain)], /not accept the signature.*leads to eu/],
  ['another region with TLS', () => [side('us'), side('ap')], /ALTNAME_INVALID.*leads to eu/],
  ['TLS only here', () => [side('us'), side('eu', plain)], /does not use TLS/],
  ['TLS only there', () => [side('us', plain), side('eu')], /uses TLS, and this region does not/],
  [
    'an expired certificate',
    () => [side('us'), authority.issue('eu', -1).then((certificates) => side('eu', { certificates }))],
    /CERT_HAS_EXPIRED/,
  ],
  [
    'a certificate of another CA',
    () => [side('us'), otherAuthority.issue('eu').then((certificates) => side('eu', { certificates }))],
    /has a certificate that this region does not accept/,
  ],
  [
    'a region that does not have our CA',
    () => [
      otherAuthority
        .issue('us')
        .then((files) => side('us', { certificates: { ...files, ca: files.ca + '\n' + authority.cert } })),
      side('eu'),
    ],
    /does not accept the certificate of us/,
  ],
  [
    'other keys for tokens',
    () => [side('us'), side('eu', { fingerprints: fingerprintsOf('eu', { us: 'c', eu: 'b' }) })],
    /same ATOLL_PEER_KEYS/,
  ],
])('names the cause for %s', async ([, sides, expected]) => {
  const [us, there] = await Promise.all(sides());
  const { kind, problems } = await checkPeer(us, 'eu', await serve(there));
  expect(problems.map(({ problem, remedy }) => `${problem}; ${remedy}`)).toEqual([
    expect.stringMatching(expected),
  ]);
  expect(kind).not.toBe('silent');
});

it('tells another gRPC service from a port that is closed', async () => {
  const [us, address] = [await side('us', plain), `127.0.0.1:${await freePort()}`];
  expect(await checkPeer(us, 'eu', address)).toMatchObject({
    kind: 'silent',
    problems: [{ subject: 'region eu', problem: `${address} cannot be reached: ECONNREFUSED` }],
  });
  const server = new Server();
  onTestFinished(() => server.forceShutdown());
  await promisify(server.bindAsync.bind(server))(address, ServerCredentials.createInsecure());
  expect(await checkPeer(us, 'eu', address)).toMatchObject({
    kind: 'rejected',
    problems: [{ problem: expect.stringContaining('not as an Atoll region') }],
  });
});

it.for([
  ['is incompatible', 98, { code: status.UNAUTHENTICATED }, 'runs an incompatible version'],
  ['has other methods', 1, { code: status.UNIMPLEMENTED }, 'cannot read the calls of us'],
  [
    'signs messages differently',
    1,
    { code: status.PERMISSION_DENIED, details: notSigned },
    'cannot read the calls of us',
  ],
  ['signs calls differently', 1, { code: status.UNAUTHENTICATED }, 'the builds sign calls differently'],
] as const)('names both versions for a later build that %s', async ([, oldest, rejection, cause]) => {
  const stated = { challenge: 'c', protocolVersion: 99, oldestProtocolVersion: oldest };
  const server = new Server();
  onTestFinished(() => server.forceShutdown());
  server.addService(peerServiceDefinition(), {
    getChallenge: (_call: unknown, respond: sendUnaryData<Buffer>) =>
      respond(null, methodOf('GetChallenge').responseSerialize(stated)),
    describe: (_call: unknown, respond: sendUnaryData<Buffer>) => respond(rejection),
  });
  const port = await promisify(server.bindAsync.bind(server))(
    '127.0.0.1:0',
    ServerCredentials.createInsecure(),
  );
  const { problems } = await checkPeer(await side('us', plain), 'eu', `127.0.0.1:${port}`);
  expect(problems.map(({ problem, remedy }) => `${problem}; ${remedy}`)).toEqual([
    expect.stringMatching(
      `${cause}: us has protocol version ${ownProtocol.version} .* eu has protocol version 99`,
    ),
  ]);
});
