import { createPublicKey } from 'node:crypto';
import { SignJWT, type JWTPayload } from 'jose';
import { describe, expect, it } from 'vitest';
import { BearerTokens } from '@atoll/region/access/bearer-tokens.js';
import type { JwtEntry } from '@atoll/region/config/access-settings.js';
import { newSigningKey } from './oidc-issuer.js';

const { privateKey } = newSigningKey();
const keys = { keys: [{ ...createPublicKey(privateKey).export({ format: 'jwk' }), kty: 'EC' }] };
const issuers = new Map([['company', { issuer: 'company', audience: 'atoll', keys }]]);

async function identify(entry: Pick<JwtEntry, 'claims' | 'user'>, claims: JWTPayload) {
  const tokens = new BearerTokens([{ name: 'shop', issuer: 'company', role: 'write', ...entry }], issuers);
  const token = await new SignJWT({ iss: 'company', aud: 'atoll', ...claims })
    .setExpirationTime('10m')
    .setProtectedHeader({ alg: 'ES256' })
    .sign(privateKey);
  return tokens.identify(`Bearer ${token}`);
}

type Case = readonly [JwtEntry['claims'], JWTPayload];

describe('the claims of an entry', () => {
  it.each<Case>([
    [{ scope: 'atoll:write' }, { scope: 'openid atoll:write' }],
    [{ scp: 'atoll:write' }, { scp: 'atoll:write openid' }],
    [{ scp: 'atoll:write' }, { scp: ['openid', 'atoll:write'] }],
    [{ 'ext.scope': 'atoll:write' }, { ext: { scope: 'openid atoll:write' } }],
    [{ scope: 'b a' }, { scope: 'a openid b' }],
    [{ 'realm_access.roles': 'sre' }, { realm_access: { roles: ['all', 'sre'] } }],
    [
      { 'resource_access.my.shop.roles': 'sre' },
      { resource_access: { my: {}, 'my.shop': { roles: ['sre'] } } },
    ],
    [{ 'https://example.org/roles': 'sre' }, { 'https://example.org/roles': ['sre'] }],
    [{ 'kubernetes.io.namespace': 'shop' }, { 'kubernetes.io': { namespace: 'shop' } }],
    [{ groups: 'Site Admins' }, { groups: ['Site Admins'] }],
  ])('%j match %j', async (claims, payload) => {
    expect(await identify({ claims }, payload)).toMatchObject({ name: 'shop' });
  });

  it.each<Case>([
    [{ scope: 'atoll:write' }, { scope: 'openid atoll:write-all' }],
    [{ scope: 'a b' }, { scope: 'a' }],
    [{ sub: 'shop' }, { sub: 'not shop' }],
    [{ telescope: 'a' }, { telescope: 'a b' }],
    [{ groups: 'Admins' }, { groups: 'Former Admins' }],
    [{ 'realm_access.roles': 'sre' }, { realm_access: null, roles: ['sre'] }],
    [{ 'a.b': 'nested' }, { 'a.b': 'literal', a: { b: 'nested' } }],
    [{ 'groups.length': '1' }, { groups: ['sre'] }],
    [{ 'constructor.name': 'Object' }, {}],
  ])('%j do not match %j', async (claims, payload) => {
    await expect(identify({ claims }, payload)).rejects.toThrow('no entry');
  });

  it('name the user by a path too', async () => {
    const caller = await identify(
      { claims: { sub: 'shop' }, user: 'act.sub' },
      { sub: 'shop', act: { sub: 'ada' } },
    );
    expect(caller.user).toBe('ada');
  });
});
