import type { Metadata } from '@grpc/grpc-js';
import { randomUUID } from 'node:crypto';
import { type CallHeaders, type CallTicket, type ServiceRules } from '@atoll/adapters/grpc/call-guard.js';
import { messageBytesMax } from '@atoll/api/limits.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import { memoryOf } from '@atoll/engine/runtime/memory-size.js';
import type { Admission, AdmittedRequest, RequestClass } from '@atoll/engine/writes/admission.js';
import { addressOfPeer, type AuthenticationFailures } from '../operations/authentication-failures.js';
import type { BearerTokens, Caller } from '../operations/bearer-tokens.js';
import { checkAddressee, type Addressee } from '../operations/request-context.js';
import { grpcStatusOf } from './error-status.js';
import { methodRoles, type ClientRole } from './methods.js';

const callers = new WeakMap<Metadata, Caller>();
const tickets = new WeakMap<Metadata, AdmittedRequest>();

/** The caller with these metadata. `clientRules` have checked its token and its role. */
export function callerOf(metadata: Metadata): Caller {
  const caller = callers.get(metadata);
  assert(caller !== undefined, 'the gRPC server has a call guard');
  return caller;
}

/**
 * Counts the memory of a call's message, and of the body that was parsed from its JSON texts. grpc-js also keeps the bytes.
 *
 * @returns the body
 * @throws OperatingError overloaded
 */
export function admitBody<Body>(
  { metadata, request }: { readonly metadata: Metadata; readonly request: unknown },
  body: Body,
): Body {
  tickets.get(metadata)?.addDecoded(memoryOf(request) + memoryOf(body));
  return body;
}

const requestClasses: Readonly<Record<ClientRole, RequestClass>> = {
  read: 'read',
  write: 'write',
  observe: 'operate',
  admin: 'operate',
};

export interface ClientRulesOptions extends Addressee {
  readonly tokens: BearerTokens;
  readonly failures: AuthenticationFailures;
  readonly admission: Admission;
  /** Gets each call while it is in progress. */
  readonly inProgress: Set<CallTicket>;
}

/** Rules of `atoll.v1.Atoll`: a token with the role of the method, and the same limits as for HTTP. */
export function clientRules({
  deployment,
  region,
  tokens,
  failures,
  admission,
  inProgress,
}: ClientRulesOptions): ServiceRules {
  const identify = ({ metadata, peer }: CallHeaders): Caller => {
    try {
      return tokens.identify(textOf(metadata, 'authorization'));
    } catch (error) {
      failures.record('grpc', addressOfPeer(peer), (error as Error).message);
      throw error;
    }
  };
  return {
    accept: (headers) => {
      const { path, metadata } = headers;
      checkAddressee({ deployment, region }, (name) => textOf(metadata, name));
      const caller = identify(headers);
      const role = methodRoles.get(path.slice(path.lastIndexOf('/') + 1));
      if (role === undefined) throw new OperatingError('permission_denied', `No role may call ${path}.`);
      tokens.authorize(caller, role);
      callers.set(metadata, caller);
      const admitted = admission.admitRequest(requestClasses[role], caller.name);
      tickets.set(metadata, admitted);
      const ticket: CallTicket = {
        addBytes: (bytes) => admitted.addBytes(bytes),
        bodyReceived: () => admitted.bodyReceived(),
        end() {
          inProgress.delete(ticket);
          admitted.end();
        },
      };
      inProgress.add(ticket);
      return { ticket, messageBytesMax };
    },
    statusOf: (error) => grpcStatusOf(error, region, randomUUID()),
  };
}

/** The value of a key; repeated values are joined, as in HTTP. */
export function textOf(metadata: Metadata, name: string): string | undefined {
  const values = metadata.get(name).filter((value) => typeof value === 'string');
  return values.length === 0 ? undefined : values.join(', ');
}
