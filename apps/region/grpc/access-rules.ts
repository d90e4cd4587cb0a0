import type { Metadata } from '@grpc/grpc-js';
import { randomUUID } from 'node:crypto';
import { joinHeader } from '@atoll/api/header-values.js';
import { type AcceptedCall, type CallTicket, type ServiceRules } from '@atoll/adapters/grpc/call-guard.js';
import { messageBytesMax } from '@atoll/api/limits.js';
import { assert } from '@atoll/core/encoding/assert.js';
import type { Admission, AdmittedRequest } from '@atoll/engine/writes/admission.js';
import { addressOfPeer } from '../access/authentication-failures.js';
import type { Caller } from '../access/caller.js';
import { checkCaller, type CallerChecks } from '../access/check-caller.js';
import { requestClassOf } from '../access/permissions.js';
import { checkAddressee, type Addressee } from '../operations/request-context.js';
import { grpcStatusOf } from './error-status.js';
import { methodAt } from './methods.js';

interface AdmittedCall {
  readonly caller: Caller;
  readonly admitted: AdmittedRequest;
}

const admittedCalls = new WeakMap<Metadata, AdmittedCall>();

/** The call with these metadata. `clientRules` have checked its token and its role. */
export function admittedCall(metadata: Metadata): AdmittedCall {
  const call = admittedCalls.get(metadata);
  assert(call !== undefined, 'the gRPC server has a call guard');
  return call;
}

export interface ClientRulesOptions extends Addressee, CallerChecks {
  readonly admission: Admission;
  /** Gets each call while it is in progress. */
  readonly inProgress: Set<CallTicket>;
}

/** Rules of `atoll.v1.Atoll`: a token with the role of the operation, and the same limits as for HTTP. */
export function clientRules({
  deployment,
  region,
  tokens,
  failures,
  admission,
  inProgress,
}: ClientRulesOptions): ServiceRules {
  return {
    accept: ({ path, metadata, peer }) => {
      checkAddressee({ deployment, region }, (name) => textOf(metadata, name));
      const { operation } = methodAt(path);
      const admit = (caller: Caller): AcceptedCall => {
        const admitted = admission.admitRequest(requestClassOf(caller, operation.role), caller.name);
        admittedCalls.set(metadata, { caller, admitted });
        const ticket: CallTicket = {
          addBytes: (bytes) => admitted.addBytes(bytes),
          end() {
            inProgress.delete(ticket);
            admitted.end();
          },
        };
        inProgress.add(ticket);
        return { ticket, messageBytesMax };
      };
      const caller = checkCaller({ tokens, failures }, operation, {
        api: 'grpc',
        address: addressOfPeer(peer),
        authorization: textOf(metadata, 'authorization'),
      });
      return caller instanceof Promise ? caller.then(admit) : admit(caller);
    },
    statusOf: (error) => grpcStatusOf(error, region, randomUUID()),
  };
}

/** The value of a key; repeated values are joined, as in HTTP. */
export function textOf(metadata: Metadata, name: string): string | undefined {
  return joinHeader(metadata.get(name));
}
