import { z } from 'zod';
import { permissions, roles, type Permission, type Role } from '@atoll/api/operations/definition.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { callerLengthMax } from '@atoll/core/events/event.js';
import { hasClaims, isClaimPath, type RequiredClaims } from './claims.js';

/** In the settings, this prefix is followed by the hash of the real token, in hexadecimal. */
export const hashedTokenPrefix = 'sha256:';
/** 128 bits in base64. */
const tokenLengthMin = 22;

/** The access that an entry of `tokens` grants. */
export interface Grant {
  /**
   * Name of the owner, for logs, the audit and the history of entities. Tokens with the same name share the
   * limits and the mutation ids of one client.
   */
  readonly name: string;
  readonly role: Role;
  /** Absent: the role applies to all types. */
  readonly types?: Readonly<Record<string, Permission>> | undefined;
}

export interface StaticToken extends Grant {
  readonly token: string;
}

/** Stands for the JWTs of an issuer that have all of the claims. */
export interface JwtEntry extends Grant {
  /** A name in `issuers`. */
  readonly issuer: string;
  readonly claims: RequiredClaims;
  /** The claim that has the id of the user. */
  readonly user?: string | undefined;
}

export type AccessToken = StaticToken | JwtEntry;

export interface Issuer {
  readonly issuer: string;
  readonly audience: string;
  /** The content of the file, or a URL. */
  readonly keys: KeySet | string;
}

export type Issuers = ReadonlyMap<string, Issuer>;

const text = z.string().min(1);

const pathAdvice = 'a name or a path with dots, such as realm_access.roles';
const claimValue = z
  .string(`must be one value, and its claim ${pathAdvice}`)
  .regex(/\S/, 'must not be blank');

const entry = z
  .strictObject({
    // Events carry the name, and an event with a lone surrogate could not be decoded.
    name: z
      .string()
      .max(callerLengthMax, `must have at most ${callerLengthMax} characters`)
      .regex(/^[\p{L}\p{M}\p{N}\p{P}\p{S} ]+$/u, 'must be letters, digits, punctuation and spaces'),
    role: z.enum(roles),
    types: z.record(text, z.enum(permissions)).optional(),
    token: z
      .string()
      .min(tokenLengthMin, `must have at least ${tokenLengthMin} characters`)
      .regex(/^[\x21-\x7e]+$/, 'must be printable ASCII without spaces')
      .regex(/^(?!sha256:)|^sha256:[0-9a-f]{64}$/, 'must have 64 lowercase hexadecimal digits after sha256:')
      .optional(),
    issuer: text.optional(),
    claims: z
      .record(text, claimValue)
      .refine((claims) => Object.keys(claims).every(isClaimPath), `must each be ${pathAdvice}`)
      .optional(),
    user: text.refine(isClaimPath, `must be ${pathAdvice}`).optional(),
  })
  .refine(
    ({ role, types }) => role !== 'admin' || types === undefined,
    'has the role admin, which takes no types',
  )
  .refine(
    ({ role, types = {} }) => role === 'write' || Object.values(types).every((one) => one === 'read'),
    'needs the role write for the permissions write and erase',
  )
  .transform(({ token, issuer, claims, user, ...grant }, context): AccessToken => {
    if (token !== undefined && (issuer ?? claims ?? user) === undefined) return { ...grant, token };
    // Without a claim, the entry would admit every account of the issuer.
    if (token === undefined && issuer !== undefined && claims && Object.keys(claims).length > 0)
      return { ...grant, issuer, claims, user };
    context.addIssue('needs either a token, or an issuer and at least one entry in claims');
    return z.NEVER;
  });

export const tokenList = z.array(entry).refine((list) => {
  const tokens = list.flatMap((one) => ('token' in one ? [one.token] : []));
  return new Set(tokens).size === tokens.length;
}, 'contains the same token twice');

/** Why no token can get this entry, if that is so. */
export function whyNeverMatched(
  entry: JwtEntry,
  all: readonly AccessToken[],
  { issuer }: Issuer,
): string | undefined {
  if ((entry.claims.iss ?? issuer) !== issuer) return 'its claim iss differs from that of its issuer';
  const earlier = all
    .slice(0, all.indexOf(entry))
    .find((one) => 'issuer' in one && one.issuer === entry.issuer && hasClaims(entry.claims, one.claims));
  return earlier && `'${earlier.name}' before it matches all of its tokens; change their order`;
}

export function isUrl(keys: string): boolean {
  return keys.includes('://');
}

/**
 * Without TLS, an attacker on the network could answer with other keys. The status shows errors, which can
 * quote a password.
 */
function isSafeUrl(keys: string): boolean {
  const { protocol, hostname = '', username, password } = URL.parse(keys) ?? {};
  const isLocal = protocol === 'http:' && ['localhost', '127.0.0.1', '[::1]'].includes(hostname);
  return (protocol === 'https:' || isLocal) && !username && !password;
}

export const issuerList = z
  .record(
    text,
    z.strictObject({
      issuer: text,
      audience: text,
      keys: text.refine(
        (keys) => !isUrl(keys) || isSafeUrl(keys),
        'must be a file, or an https URL without a user',
      ),
    }),
  )
  .transform((record) => new Map(Object.entries(record)));

/** `d` is part of a private key, and `k` is a shared secret. */
const publicKey = z.looseObject({ kty: text }).refine((key) => !('d' in key || 'k' in key));
/**
 * An issuer withdraws all of its keys with an empty list, which Go writes as `null` or omits. An object with
 * only other properties can be an error message.
 */
const keySet = z
  .object({ keys: z.array(z.unknown()).nullable() })
  .or(z.strictObject({ keys: z.undefined().optional() }));

/** A JSON Web Key Set (RFC 7517). */
export interface KeySet {
  readonly keys: z.output<typeof publicKey>[];
}

/** @param others what happens to elements that are no public keys */
export function parseKeySet(json: string, others: 'reject' | 'skip' = 'reject'): KeySet | undefined {
  try {
    const all = keySet.parse(parseJson(json)).keys ?? [];
    const keys = all.flatMap((key) => publicKey.safeParse(key).data ?? []);
    return others === 'skip' || keys.length === all.length ? { keys } : undefined;
  } catch {
    return undefined;
  }
}
