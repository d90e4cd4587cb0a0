import { isDeepStrictEqual } from 'node:util';
import {
  decodeJwt,
  errors,
  jwtVerify,
  type JWTPayload,
  type JWTVerifyGetKey,
  type JWTVerifyOptions,
} from 'jose';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { isUserId } from '@atoll/core/events/event.js';
import { messageOf, OperatingError } from '@atoll/core/errors.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import type { Issuer, Issuers, JwtEntry } from '../config/access-settings.js';
import { claimAt, hasClaims, textOf } from '../config/claims.js';
import { hasAccessEnded, revocableCaller, type Caller, type RevocableCaller } from './caller.js';
import { IssuerKeys, keyProblems } from './issuer-keys.js';

/** The accepted algorithms are all asymmetric: with a shared secret, each region could issue tokens. */
const algorithms = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');
/** The clock of an issuer can be ahead, so a new token may begin in the future. Its end has no tolerance. */
const notBeforeToleranceSeconds = 30;
const cachedTokensMax = 10_000;
/** Signatures are verified in the thread pool, which files and DNS need too. */
const runningChecksMax = 64;
/** Requests that wait for the check of their token. Admission control does not count them yet. */
export const waitingRequestsMax = 2_000;

/** All tokens of an entry share its permissions, and are revoked together. */
interface KnownEntry extends RevocableCaller {
  readonly entry: JwtEntry;
}

/**
 * Verifies JWTs, and finds their entries. A signature takes longer than a read, so verified tokens are
 * cached.
 */
export class JwtVerifier {
  private known: readonly KnownEntry[] = [];
  private issuers: Issuers = new Map();
  private readonly keys = new Map<string, IssuerKeys>();
  /** The callers of verified tokens, by the hash of the token, oldest first. */
  private readonly verified = new Map<string, Caller>();
  private readonly pending = new Map<string, Promise<Caller>>();
  private readonly waitingChecks: (() => void)[] = [];
  private runningChecks = 0;
  private waitingRequests = 0;

  constructor(private readonly telemetry: Pick<Telemetry, 'report'> | undefined) {}

  /**
   * Revokes the tokens of an entry that has changed, or has a further entry before it, which may match them
   * too.
   */
  replace(entries: readonly JwtEntry[], issuers: Issuers): void {
    const before = this.known;
    let lastPlace = -1;
    this.known = entries.map((entry) => {
      const place = before.findIndex((one) => isDeepStrictEqual(one.entry, entry));
      const kept = place > lastPlace ? before[place] : undefined;
      lastPlace = place < 0 ? Infinity : Math.max(lastPlace, place);
      return kept ?? knownEntry(entry);
    });
    for (const one of before) if (!this.known.includes(one)) one.revoke();
    if (!isDeepStrictEqual(issuers, this.issuers)) this.replaceIssuers(issuers);
  }

  /** An issuer keeps the keys that were fetched from the same URL, because it may be down. */
  private replaceIssuers(issuers: Issuers): void {
    this.issuers = issuers;
    for (const [name, keys] of this.keys) {
      if (keys.source === issuers.get(name)?.keys) continue;
      keys.close();
      this.keys.delete(name);
      this.telemetry?.report(`issuer ${name}`, []);
    }
    for (const [name, { keys }] of issuers) {
      if (this.keys.has(name)) continue;
      const onFetched = (failure: string | undefined): void => this.report(name, failure);
      this.keys.set(name, new IssuerKeys(keys, { onWithdrawn: () => this.revokeAll(), onFetched }));
      if (typeof keys !== 'string') this.report(name, undefined);
    }
    this.revokeAll();
  }

  /**
   * @returns `undefined` if the token is no JWT, or no entry is for JWTs
   * @throws OperatingError unauthenticated; unavailable without the keys of its issuer; overloaded
   */
  identify(token: string, hash: string): Caller | Promise<Caller> | undefined {
    const cached = this.verified.get(hash);
    if (cached !== undefined && !hasAccessEnded(cached)) return cached;
    const claims = this.known.length > 0 ? claimsOf(token) : undefined;
    if (claims === undefined) return undefined;
    if (this.waitingRequests >= waitingRequestsMax)
      throw new OperatingError('overloaded', 'Too many requests are waiting for token verification.');
    this.waitingRequests += 1;
    const check = () => this.check(token, hash, claims).finally(() => this.pending.delete(hash));
    return getOrPut(this.pending, hash, check).finally(() => (this.waitingRequests -= 1));
  }

  /** @param claims not verified yet */
  private async check(token: string, hash: string, claims: JWTPayload): Promise<Caller> {
    const { exp } = claims;
    if (typeof exp !== 'number') throw rejection('it has no expiry (exp)');
    const expiresMillis = exp * 1000;
    if (Date.now() >= expiresMillis) throw rejection('it has expired');
    const { known } = this;
    const signers = await this.signersOf(token, claims);
    // Settings or keys have changed meanwhile.
    if (this.known !== known) return this.check(token, hash, claims);
    const match = known.find(
      ({ entry }) => signers.includes(entry.issuer) && hasClaims(claims, entry.claims),
    );
    if (match === undefined) throw rejection('no entry in the settings matches its claims');
    const caller = { ...match.caller, user: userOf(match.entry, claims), expiresMillis };
    const [oldest = ''] = this.verified.keys();
    if (this.verified.size >= cachedTokensMax) this.verified.delete(oldest);
    this.verified.set(hash, caller);
    return caller;
  }

  /**
   * The names of the issuers that accept the token. Several can have the same `issuer`, as clusters of
   * Kubernetes often do.
   */
  private async signersOf(token: string, claims: JWTPayload): Promise<readonly string[]> {
    // The access tokens of Amazon Cognito have no `aud`.
    const audiences = claims.aud === undefined ? [claims['client_id']] : [claims.aud].flat();
    const named = [...this.issuers].filter(
      ([, one]) => one.issuer === claims.iss && audiences.includes(one.audience),
    );
    if (named.length === 0)
      throw rejection('its issuer (iss) and audience (aud, or else client_id) are not in the settings');
    const verifyAll = () => Promise.all(named.map(([name, issuer]) => this.verify(token, name, issuer)));
    let verdicts = await verifyAll();
    if (!verdicts.includes('valid') && verdicts.includes('unknown key')) {
      await Promise.all(named.map(async ([name]) => this.keys.get(name)?.search()));
      verdicts = await verifyAll();
    }
    const namesWith = (verdict: Verdict) =>
      named.filter((_, at) => verdicts[at] === verdict).map(([name]) => name);
    if (verdicts.includes('valid')) return namesWith('valid');
    // Another region may reach the issuer.
    if (namesWith('unknown key').some((name) => this.keys.get(name)?.hasFailed))
      throw new OperatingError(
        'unavailable',
        'This region cannot fetch the key of the token from its issuer.',
      );
    throw (
      verdicts.find((one) => one instanceof OperatingError) ??
      rejection('no key of its issuer matches its signature')
    );
  }

  /** The caller has checked the audience, and the signature covers it. */
  private async verify(token: string, name: string, { issuer }: Issuer): Promise<Verdict> {
    const findKey = this.keys.get(name)?.findKey;
    if (findKey === undefined) return 'unknown key';
    if (this.runningChecks < runningChecksMax) this.runningChecks += 1;
    else await new Promise<void>((start) => this.waitingChecks.push(start));
    try {
      const isSigned = await isSignedByOneOf(token, findKey, {
        issuer,
        algorithms,
        clockTolerance: notBeforeToleranceSeconds,
      });
      return isSigned ? 'valid' : 'unknown key';
    } catch (error) {
      // The message can quote the header of the token.
      return rejection(messageOf(error).slice(0, 200).toWellFormed());
    } finally {
      const startNext = this.waitingChecks.shift();
      if (startNext) startNext();
      else this.runningChecks -= 1;
    }
  }

  private revokeAll(): void {
    for (const { revoke } of this.known) revoke();
    this.known = this.known.map(({ entry }) => knownEntry(entry));
  }

  private report(name: string, failure: string | undefined): void {
    const hasKeys = this.keys.get(name)?.hasKeys === true;
    this.telemetry?.report(`issuer ${name}`, keyProblems(name, failure, hasKeys));
  }
}

type Verdict = 'valid' | 'unknown key' | OperatingError;

/**
 * A key id does not identify a key: an issuer can use it again, give it to several keys, or leave it out.
 *
 * @throws if the token is invalid for another reason than its key
 */
async function isSignedByOneOf(
  token: string,
  findKey: JWTVerifyGetKey,
  options: JWTVerifyOptions,
): Promise<boolean> {
  try {
    await jwtVerify(token, findKey, options);
    return true;
  } catch (error) {
    if (error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed)
      return false;
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
    for await (const key of error) if (await isSignedByOneOf(token, () => key, options)) return true;
    return false;
  }
}

function knownEntry(entry: JwtEntry): KnownEntry {
  return { ...revocableCaller(entry), entry };
}

function claimsOf(token: string): JWTPayload | undefined {
  try {
    return decodeJwt(token);
  } catch {
    return undefined;
  }
}

/** Without the claim, the caller could name any user in a header. */
function userOf({ user: claim }: JwtEntry, claims: JWTPayload): string | undefined {
  if (claim === undefined) return undefined;
  const user = textOf(claimAt(claims, claim)) ?? '';
  if (isUserId(user)) return user;
  throw rejection(`its claim '${claim}' is not the id of a user`);
}

function rejection(reason: string): OperatingError {
  return new OperatingError('unauthenticated', `The JWT is rejected: ${reason}.`);
}
