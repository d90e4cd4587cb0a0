import { hash, timingSafeEqual } from 'node:crypto';
import { isIPv4 } from 'node:net';
import type { RequiredRole, Role } from '@atoll/api/operations/definition.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RequestClass } from '@atoll/engine/writes/admission.js';
import { hashedTokenPrefix, type AccessToken } from '../config/settings.js';

/** Owner of an access token. */
export interface Caller {
  readonly name: string;
  readonly role: Role;
}

const includes: Readonly<Record<Role, readonly Role[]>> = {
  metrics: ['metrics'],
  read: ['metrics', 'read'],
  observe: ['metrics', 'read', 'observe'],
  write: ['metrics', 'read', 'write'],
  admin: ['metrics', 'read', 'observe', 'write', 'admin'],
};

/** Class of a request for admission control. Metrics belong to the operators, who need them most during an overload. */
export function requestClassOf(needed: RequiredRole): RequestClass {
  return needed === 'read' || needed === 'write' ? needed : 'operate';
}

/** Caller of every request if no tokens are configured, which is allowed only on loopback. */
const localCaller: Caller = { name: 'local', role: 'admin' };

/** Authenticates bearer tokens, and checks their roles. */
export class BearerTokens {
  private digests: readonly { readonly digest: Buffer; readonly caller: Caller }[] = [];

  constructor(tokens: readonly AccessToken[]) {
    this.replace(tokens);
  }

  /** From now on, these tokens are valid and no others. Without any, clients need no token. */
  replace(tokens: readonly AccessToken[]): void {
    this.digests = tokens.map(({ token, name, role }) => ({
      digest: token.startsWith(hashedTokenPrefix)
        ? Buffer.from(token.slice(hashedTokenPrefix.length))
        : digestOf(token),
      caller: { name, role },
    }));
  }

  /** @param host `Host` header of a caller that could be a browser @throws OperatingError unauthenticated */
  identify(authorization: string | undefined, host = 'localhost'): Caller {
    if (this.digests.length > 0) return this.callerOf(authorization);
    if (!isPublicName(host)) return localCaller;
    throw new OperatingError(
      'unauthenticated',
      `This region has no access tokens, so it serves only localhost, not '${host}'.`,
    );
  }

  /** @throws OperatingError permission_denied if the caller does not have the role */
  authorize(caller: Caller, needed: Role): void {
    if (includes[caller.role].includes(needed)) return;
    throw new OperatingError(
      'permission_denied',
      `The operation needs the role '${needed}'; the token '${caller.name}' has the role '${caller.role}'.`,
    );
  }

  private callerOf(authorization: string | undefined): Caller {
    const [, token] = /^Bearer +(\S+)$/i.exec(authorization ?? '') ?? [];
    if (token === undefined) {
      throw new OperatingError(
        'unauthenticated',
        'The request needs an Authorization header with a bearer token.',
      );
    }
    const digest = digestOf(token);
    let found: Caller | undefined;
    // Compares all tokens in constant time, so that the response time reveals nothing about them.
    for (const { digest: other, caller } of this.digests) if (timingSafeEqual(digest, other)) found = caller;
    if (found !== undefined) return found;
    throw new OperatingError('unauthenticated', 'This region does not know the bearer token.');
  }
}

/**
 * Whether anyone could have registered the name. A web page can make its own name point to this machine (DNS rebinding), and
 * then send requests that the browser takes for its own.
 */
function isPublicName(host: string): boolean {
  const name = host.replace(/:\d*$/, '').replace(/\.$/, '').toLowerCase();
  const isAddress = name.startsWith('[') || isIPv4(name);
  return !isAddress && name.includes('.') && !/\.(localhost|local|internal|test)$/.test(name);
}

/** As a string of bytes: `hash` returns a Buffer much more slowly than a string. */
function digestOf(token: string): Buffer {
  return Buffer.from(hash('sha256', token));
}
