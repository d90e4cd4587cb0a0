import { connect } from 'node:tls';
import { status, type ServiceError } from '@grpc/grpc-js';
import { certificateNameOf } from '@atoll/api/certificates.js';
import type { ClockSample } from '@atoll/core/clocks/clock-check.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import type { ProtocolRange } from '@atoll/engine/ports/peers.js';
import { areCompatible, describeProtocol, ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import type { KeyFingerprints } from '../system/key-fingerprints.js';
import type { CallSecrets } from './peer-authentication.js';
import { notSigned } from './peer-definition.js';
import { PeerEndpoint } from './peer-endpoint.js';
import { TlsCertificates, type CertificateFiles } from './tls-certificates.js';

/** The region that checks. */
export interface Caller {
  readonly region: string;
  readonly secrets: CallSecrets;
  readonly fingerprints: readonly KeyFingerprints[];
  /** Absent: connections without TLS. */
  readonly certificates: CertificateFiles | undefined;
}

export type PeerReport = { readonly problems: readonly DeploymentProblem[] } &
  /** Both regions accept each other's calls. `clock` is relative to `performance.now()`. */
  (
    | { readonly kind: 'responded'; readonly clock: ClockSample }
    /**
     * `rejected`: the settings of one side are wrong. `silent`: the region may be down or partitioned, or may
     * not have started yet.
     */
    | { readonly kind: 'rejected' | 'silent' }
  );

/** `DescribeResponse` of peer.proto. */
export interface PeerDescription {
  readonly wallMillis: number;
  readonly usedPeerKey: string;
  readonly acceptedPeerKeys: readonly string[];
}

/** Builds the response of a region with these fingerprints to `Describe`. */
export function describeTo(caller: string, fingerprints: readonly KeyFingerprints[]): PeerDescription {
  const peerKeys = fingerprints.filter(({ setting }) => setting === 'ATOLL_PEER_KEYS');
  return {
    wallMillis: Date.now(),
    usedPeerKey: peerKeys.find(({ used }) => used !== null)?.used ?? '',
    acceptedPeerKeys: peerKeys.find(({ region }) => region === caller)?.accepted ?? [],
  };
}

/** The time limit of each of the two calls, and of the connection that explains their failure. */
const stepMillisMax = 5_000;

/**
 * Calls one address of another region over a new connection, as replication does. It changes nothing, and
 * never rejects.
 */
export async function checkPeer(caller: Caller, region: string, address: string): Promise<PeerReport> {
  const problemOf = ({ problem, remedy }: Cause): DeploymentProblem => ({
    subject: `region ${region}`,
    severity: 'error',
    problem: `${address} ${problem}`,
    remedy,
  });
  const endpoint = new PeerEndpoint({
    address,
    caller: caller.region,
    callee: region,
    secrets: () => caller.secrets,
    certificates: caller.certificates && new TlsCertificates(caller.certificates),
    use: 'peer',
    isPatient: true,
  });
  try {
    // The first call includes the time to connect, so the second one reads the clock more precisely.
    await endpoint.call('Describe', {}, stepMillisMax);
    const notBeforeMillis = performance.now();
    const theirs = await endpoint.call<PeerDescription>('Describe', {}, stepMillisMax);
    const clock = { shownMillis: theirs.wallMillis, notBeforeMillis, notAfterMillis: performance.now() };
    const ours = describeTo(region, caller.fingerprints);
    const haveSameKeys =
      theirs.acceptedPeerKeys.includes(ours.usedPeerKey) &&
      ours.acceptedPeerKeys.includes(theirs.usedPeerKey);
    const cause =
      incompatibilityOf(caller.region, region, endpoint.statedProtocol) ??
      (haveSameKeys ? undefined : otherPeerKeys);
    return { kind: 'responded', clock, problems: cause ? [problemOf(cause)] : [] };
  } catch (error) {
    const { statedProtocol } = endpoint;
    const cause =
      incompatibilityOf(caller.region, region, statedProtocol) ??
      rejectionOf(error, caller.region, region, statedProtocol) ??
      (await probe(caller, region, address));
    return { kind: cause.isSilent === true ? 'silent' : 'rejected', problems: [problemOf(cause)] };
  } finally {
    endpoint.close();
  }
}

interface Cause {
  /** Follows the address. */
  readonly problem: string;
  readonly remedy: string;
  readonly isSilent?: boolean;
}

const otherPeerKeys: Cause = {
  problem:
    'has different keys for session tokens, so a client cannot take its session from one region to the other',
  remedy: 'give all regions the same ATOLL_PEER_KEYS',
};

const installCompatible = 'install versions of Atoll that work together (docs/operating/compatibility.md)';

function bothVersions(caller: string, region: string, stated: ProtocolRange): string {
  return `${describeProtocol(caller, ownProtocol)}, and ${describeProtocol(region, stated)}`;
}

function incompatibilityOf(
  caller: string,
  region: string,
  stated: ProtocolRange | undefined,
): Cause | undefined {
  if (!stated || areCompatible(ownProtocol, stated)) return undefined;
  return {
    problem: `runs an incompatible version: ${bothVersions(caller, region, stated)}`,
    remedy: installCompatible,
  };
}

/** @param stated `undefined` if the address has sent no challenge */
function rejectionOf(
  error: unknown,
  caller: string,
  region: string,
  stated: ProtocolRange | undefined,
): Cause | undefined {
  const { code, details } = error as Partial<ServiceError>;
  const versions = stated && bothVersions(caller, region, stated);
  if (versions && (code === status.UNIMPLEMENTED || details === notSigned))
    return {
      problem: `runs a build that cannot read the calls of ${caller}: ${versions}`,
      remedy: installCompatible,
    };
  const otherBuild = versions
    ? `. If all of that is correct, the builds sign calls differently: ${versions}`
    : '';
  switch (code) {
    case status.UNAUTHENTICATED:
      return {
        problem: `does not accept the signature of ${caller}`,
        remedy: `check that this address in ATOLL_PEERS leads to ${region}, and that both regions have the same ATOLL_DEPLOYMENT and each other's key in ATOLL_PUBLIC_KEYS${otherBuild}`,
      };
    case status.PERMISSION_DENIED:
      return {
        problem: `does not accept the certificate of ${caller}`,
        remedy: `renew it if it has expired, add the CA of ${caller} to the file ca in ATOLL_TLS of ${region}, and let load balancers pass TLS through`,
      };
    case status.UNIMPLEMENTED:
      return {
        problem: 'responds, but not as an Atoll region',
        remedy: `use the gRPC port of ${region} in ATOLL_PEERS, by default 7420`,
      };
    default:
      return undefined;
  }
}

/** gRPC reports all failures of a connection as one status. A connection of its own shows the cause. */
async function probe({ certificates }: Caller, region: string, address: string): Promise<Cause> {
  const found = await handshake(address, certificateNameOf(region), certificates);
  const sameTls = `set ATOLL_TLS in all regions or in none, and use the gRPC port of ${region} in ATOLL_PEERS`;
  if (found.kind === 'unresolved')
    return {
      problem: `cannot be reached: ${found.reason}`,
      remedy: 'check the DNS record and the name servers of this host name, and its spelling in ATOLL_PEERS',
      isSilent: true,
    };
  if (found.kind === 'tls' && !certificates)
    return { problem: 'uses TLS, and this region does not', remedy: sameTls };
  if (found.kind === 'plain' && certificates)
    return { problem: 'does not use TLS, and this region does', remedy: sameTls };
  if (found.kind === 'tls' && found.distrust !== undefined)
    return {
      problem: `has a certificate that this region does not accept: ${found.distrust}`,
      remedy: `${region} needs a valid certificate for ${certificateNameOf(region)}, signed by a CA in the file ca in ATOLL_TLS of this region. Also check that the address leads to ${region}`,
    };
  return {
    problem:
      found.kind === 'none'
        ? `cannot be reached: ${found.reason}`
        : 'accepts connections, but no process responds',
    remedy: `check that ${region} runs, that ATOLL_PEERS has its gRPC port, and that no firewall blocks it`,
    isSilent: true,
  };
}

type Handshake =
  /** `distrust`: why the certificate of the server is not valid. */
  | { readonly kind: 'tls'; readonly distrust: string | undefined }
  | { readonly kind: 'plain' }
  | { readonly kind: 'none' | 'unresolved'; readonly reason: string };

/** Begins TLS, whatever the settings say, and sends nothing after the handshake. */
function handshake(
  address: string,
  servername: string,
  files: CertificateFiles | undefined,
): Promise<Handshake> {
  const cut = address.lastIndexOf(':');
  const [host, port] = [address.slice(0, cut).replace(/^\[|\]$/g, ''), Number(address.slice(cut + 1))];
  const socket = connect({
    host,
    port,
    servername,
    ...files,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: false,
  });
  const timer = setTimeout(() => socket.destroy(new Error('no response in time')), stepMillisMax);
  return new Promise<Handshake>((resolve) => {
    socket.once('secureConnect', () =>
      resolve({ kind: 'tls', distrust: socket.authorized ? undefined : String(socket.authorizationError) }),
    );
    socket.on('error', ({ code, message, syscall }: NodeJS.ErrnoException) => {
      if (syscall === 'getaddrinfo') resolve({ kind: 'unresolved', reason: message });
      else if (code?.startsWith('ERR_SSL_') === true) resolve({ kind: 'plain' });
      else resolve({ kind: 'none', reason: code ?? message });
    });
  }).finally(() => {
    clearTimeout(timer);
    socket.destroy();
  });
}
