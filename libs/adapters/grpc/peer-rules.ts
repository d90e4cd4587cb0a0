import { status, type Metadata } from '@grpc/grpc-js';
import { certificateNameOf, isCertificateOf } from '@atoll/api/certificates.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import { plainStatus, type CallTicket, type ServiceRules } from './call-guard.js';
import type { AuthenticatedCall, CallAuthenticator } from './peer-authentication.js';
import { noCertificate, peerMessageBytesMax, peerMethods } from './peer-definition.js';
import type { Method, StreamMethod } from './peer-endpoint.js';
import { publicRules } from './public-rules.js';
import type { TlsCertificates } from './tls-certificates.js';

export interface PeerRulesOptions {
  /** The region of this process. */
  readonly region: string;
  readonly calls: CallAuthenticator;
  /** Present if the server uses TLS. Then callers also need a certificate of their region. */
  readonly certificates?: TlsCertificates | undefined;
  /** Called with the address of a caller that cannot prove to be a configured region. */
  readonly onUnauthenticated?: (peer: string) => void;
  /** Called with the reason for each other rejected call, for the log. */
  readonly onRejected?: (reason: string) => void;
}

/** Regions that may call a method: all regions, only the region of this process, or only the others. */
const allowedRegions: Readonly<Record<Method | StreamMethod, 'all' | 'own' | 'others'>> = {
  Describe: 'all',
  FetchEvents: 'all',
  Request: 'all',
  StreamHeartbeats: 'others',
  StreamAcks: 'others',
  StreamNotifications: 'others',
  Forward: 'own',
};

/** Calls in progress and incomplete messages of one region together: four of the largest messages. */
const heldBytesMax = 4 * peerMessageBytesMax;
/**
 * Counted for each call until it ends. Bounds their number without limiting the strong commands of a busy
 * region.
 */
const callBytes = 1024;

const authenticated = new WeakMap<Metadata, AuthenticatedCall>();

/** The call with these metadata, whose caller `peerRules` have authenticated. */
export function authenticatedCall(metadata: Metadata): AuthenticatedCall {
  const call = authenticated.get(metadata);
  assert(call !== undefined, 'the server of the peer service has a call guard');
  return call;
}

/** Who may call the peer service, and how much memory each region may use with incomplete messages. */
export function peerRules(options: PeerRulesOptions): ServiceRules {
  const { region, calls, certificates, onUnauthenticated, onRejected } = options;
  const held = new HeldBytes();
  const anonymous = publicRules();
  return {
    accept: (headers) => {
      const { path, metadata, peer } = headers;
      const method = path.slice(path.lastIndexOf('/') + 1) as Method | StreamMethod | 'GetChallenge';
      if (method === 'GetChallenge') return anonymous.accept(headers);
      const call = calls.authenticate(path, metadata);
      if (typeof call === 'string') {
        if (call === 'unproven') onUnauthenticated?.(peer);
        throw new OperatingError(
          'unauthenticated',
          'the caller could not authenticate as a configured region',
        );
      }
      const { caller } = call;
      const reject = (reason: string): never => {
        onRejected?.(`${path} from ${caller}: ${reason}`);
        throw new OperatingError('permission_denied', reason);
      };
      if (certificates !== undefined && !isCertificateOf(caller, headers.certificate()))
        reject(`${noCertificate} ${certificateNameOf(caller)}`);
      const allowed = allowedRegions[method];
      if (allowed !== 'all' && allowed !== (caller === region ? 'own' : 'others'))
        reject(`region ${caller} may not make this call`);
      const ticket = held.openCall(caller);
      authenticated.set(metadata, call);
      const mayPause = peerMethods()[method]?.requestStream === true;
      return { ticket, messageBytesMax: peerMessageBytesMax, mayPause };
    },
    // The code that grpc-js uses for a message over its limit.
    statusOf: (error) =>
      error.code === 'too_large'
        ? { code: status.RESOURCE_EXHAUSTED, details: error.message }
        : plainStatus(error),
  };
}

/** Counts the bytes that calls hold in memory, by calling region. */
class HeldBytes {
  private readonly bytesOf = new Map<string, number>();

  openCall(region: string): CallTicket {
    let messageBytes = 0;
    this.add(region, callBytes);
    const releaseMessage = (): void => {
      this.release(region, messageBytes);
      messageBytes = 0;
    };
    return {
      addBytes: (bytes) => {
        this.add(region, bytes);
        messageBytes += bytes;
      },
      bodyReceived: releaseMessage,
      end: () => {
        releaseMessage();
        this.release(region, callBytes);
      },
    };
  }

  private add(region: string, bytes: number): void {
    const sum = (this.bytesOf.get(region) ?? 0) + bytes;
    if (sum > heldBytesMax)
      throw new OperatingError('overloaded', `the calls of region ${region} take too much memory`);
    this.bytesOf.set(region, sum);
  }

  private release(region: string, bytes: number): void {
    this.bytesOf.set(region, (this.bytesOf.get(region) ?? 0) - bytes);
  }
}
