import { createPublicKey } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { SignJWT, UnsecuredJWT, type JWTPayload } from 'jose';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll, newMutationId, type AtollOptions } from '@atoll/client';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { BearerTokens } from '@atoll/region/access/bearer-tokens.js';
import { waitingRequestsMax } from '@atoll/region/access/jwt-verifier.js';
import { parseKeySet, type Issuer, type JwtEntry } from '@atoll/region/config/access-settings.js';
import { openFeed } from '../feed-client.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendOverGrpc, sendOverHttp } from '../grpc/both-protocols.js';
import { MemoryApiServers, type MemoryApiServer } from '../memory-api-servers.js';
import type { apiSchema } from '../schema.js';
import { newSigningKey, OidcIssuer } from './oidc-issuer.js';

const audience = 'urn:atoll';
const key = newSigningKey();
const entries: readonly JwtEntry[] = [
  {
    name: 'staff',
    issuer: 'company',
    claims: { groups: 'sre', verified: 'true' },
    role: 'write',
    user: 'sub',
  },
  { name: 'shop', issuer: 'company', claims: { sub: 'shop' }, role: 'write', types: { record: 'write' } },
];
const staff = { groups: ['all', 'sre'], verified: true };

let servers: MemoryApiServers;
let us: MemoryApiServer;
let base: string;
let grpc: GrpcTestClient;
let issuer: OidcIssuer;
let issuers: Map<string, Issuer>;

beforeAll(async () => {
  servers = await MemoryApiServers.started();
  us = servers.at('us');
  const addresses = await servers.listen('us');
  base = addresses.base;
  grpc = new GrpcTestClient(addresses.grpc);
});
beforeEach(async () => {
  // Each provider warns that it stores nothing on disk.
  vi.spyOn(console, 'warn').mockReturnValue();
  issuer = await OidcIssuer.started(key);
  issuers = new Map([['company', { issuer: issuer.url, audience, keys: `${issuer.url}/jwks` }]]);
});
afterEach(() => {
  vi.restoreAllMocks();
  us.tokens.close();
  issuer.close();
});
afterAll(async () => {
  grpc?.close();
  await servers?.stop();
  expect(us.reported).toEqual([]);
});

const trustIssuer = (): void => us.tokens.replace(entries, issuers);
/** On a busy machine, the region can have other problems for a moment. */
const issuerProblems = () => us.telemetry.problems().filter(({ subject }) => subject.startsWith('issuer '));
const inSeconds = (seconds: number): number => Date.now() / 1000 + seconds;
const claims = (changes: JWTPayload = {}) => ({
  iss: issuer.url,
  aud: audience,
  sub: 'shop',
  exp: inSeconds(600),
  ...changes,
});
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

/** For tokens that the issuer does not give out. */
function sign(changes: JWTPayload = {}, { kid, privateKey } = key): Promise<string> {
  return new SignJWT(claims(changes)).setProtectedHeader({ alg: 'ES256', kid }).sign(privateKey);
}

function jwkOf({ kid, privateKey } = key) {
  return { ...createPublicKey(privateKey).export({ format: 'jwk' }), kty: 'EC', kid };
}

/** The name of the caller, or the error code. Both protocols must agree. */
async function callerOf(token: string | undefined): Promise<string> {
  const sent = { headers: token === undefined ? {} : bearer(token) };
  const responses = await Promise.all([
    sendOverGrpc(grpc, 'GetCaller', sent),
    sendOverHttp(base, 'GetCaller', sent),
  ]);
  const [overGrpc, overHttp] = responses.map(({ body }) => body.name ?? body.code);
  expect(overGrpc).toBe(overHttp);
  return overHttp;
}

function connect(token: AtollOptions['token']) {
  const atoll = connectAtoll<typeof apiSchema>({ regions: { us: base }, nearest: 'us', token });
  onTestFinished(() => atoll.close());
  return atoll;
}

describe('a region with only entries for JWTs', () => {
  beforeEach(trustIssuer);

  it.each<[string, () => Promise<string> | string | undefined]>([
    ['no token', () => undefined],
    ['a token that is no JWT', () => 'a.b.c'],
    ['another audience', () => issuer.issue('urn:other')],
    ['another client of the issuer', () => issuer.issue(audience, 'stranger')],
    ['another issuer', () => sign({ iss: 'https://example.org' })],
    ['no audience', () => sign({ aud: undefined })],
    ['no audience, and another client', () => sign({ aud: undefined, client_id: 'urn:other' })],
    ['the audience only as its client', () => sign({ aud: 'urn:other', client_id: audience })],
    ['an empty list of audiences', () => sign({ aud: [], client_id: audience })],
    ['no expiry', () => sign({ exp: undefined })],
    ['an expired token', () => sign({ exp: inSeconds(-1) })],
    ['a token for later', () => sign({ nbf: inSeconds(300) })],
    ['a claim that only begins with the value', () => sign({ sub: 'shop-2' })],
    ['only one of the claims', () => sign({ ...staff, sub: 'ada', verified: false })],
    ['no claim for the user', () => sign({ ...staff, sub: undefined })],
    ['an unknown key', () => sign({}, newSigningKey())],
    ['another key under a known id', () => sign({}, { ...newSigningKey(), kid: key.kid })],
    ['no signature', () => new UnsecuredJWT(claims()).encode()],
    [
      'the public key as a shared secret',
      () =>
        new SignJWT(claims())
          .setProtectedHeader({ alg: 'HS256', kid: key.kid })
          .sign(Buffer.from(createPublicKey(key.privateKey).export({ format: 'pem', type: 'spki' }))),
    ],
  ])('rejects %s', async (_case, create) => {
    expect(await callerOf(await create())).toBe('unauthenticated');
  });

  it('takes the first entry that matches, also if the clock of the issuer is ahead', async () => {
    expect(await callerOf(await issuer.issue(audience))).toBe('shop');
    expect(await callerOf(await sign({ ...staff, aud: ['urn:other', audience], nbf: inSeconds(10) }))).toBe(
      'staff',
    );
  });

  it('takes the client of a token without an audience, as Amazon Cognito issues it', async () => {
    expect(await callerOf(await sign({ aud: undefined, client_id: audience }))).toBe('shop');
  });

  it('applies the types of the entry', async () => {
    const reading = connect(await sign())
      .session()
      .cart.read('1');
    await expect(reading).rejects.toMatchObject({ code: 'permission_denied' });
  });

  it('records the user of the claim, whatever the header says', async () => {
    const { cart } = connect(await sign({ ...staff, sub: 'ada' })).session({ user: 'bob' });
    await cart.change('1', { field: 'coupon', op: 'set', value: 'A' });
    expect((await cart.history('1')).entries).toMatchObject([{ caller: 'staff', user: 'ada' }]);
  });

  it('verifies a token once, and fetches keys once for many unknown ones', async () => {
    const verify = vi.spyOn(crypto.subtle, 'verify');
    const token = await sign();
    for (let count = 0; count < 5; count += 1) {
      await callerOf(token);
      await callerOf(await sign({}, newSigningKey()));
    }
    expect([verify.mock.calls.length, issuer.keyRequests]).toEqual([1, 2]);
  });

  it.each<[string, number, () => unknown]>([
    ['expires', 3, () => undefined],
    ['has no entry any more', 600, () => us.tokens.replace(entries.slice(0, 1), issuers)],
    [
      'has a key that was withdrawn',
      600,
      async () => {
        issuer.useKeys(newSigningKey());
        expect(await callerOf(await issuer.issue(audience))).toBe('shop');
      },
    ],
  ])('ends a feed and rejects its token when that %s', async (_case, seconds, change) => {
    const token = await sign({ exp: inSeconds(seconds) });
    const feed = await openFeed(`${base}/v1/changes?type=record`, bearer(token));
    await change();
    await expect(feed.next()).rejects.toThrow('the feed ended');
    // A timer can fire a millisecond before the wall clock has reached its time.
    await expect.poll(() => callerOf(token)).toBe('unauthenticated');
  });

  it('revokes a token for a new entry before its own, and not for other entries', async () => {
    const token = await sign();
    const { revoked } = await us.tokens.identify(`Bearer ${token}`);
    const shop = entries[1]!;
    const added = { ...shop, name: 'added' };
    us.tokens.replace([{ ...shop }, added], issuers);
    expect(revoked.aborted).toBe(false);
    us.tokens.replace([added, shop], issuers);
    expect([revoked.aborted, await callerOf(token)]).toEqual([true, 'added']);
  });

  it('fails no request and loses no change while keys rotate, tokens expire and the issuer goes down', async () => {
    let issued = 0;
    const token = (): Promise<string> => {
      issued += 1;
      if (issued === 3) issuer.useKeys(newSigningKey(), key);
      issuer.tokenSeconds = issued <= 3 ? 3 : 600;
      return issuer.issue(audience);
    };
    const atoll = connect(token);
    // Unlike a session, it retries nothing but a rejected token.
    const region = createRegionClient({ region: 'us', url: base, token });
    onTestFinished(() => region.close());
    const changes = atoll.session().record.follow(undefined, { after: await atoll.barrier() });
    const followed = new Set<string>();
    const following = (async () => {
      for await (const { id } of changes) followed.add(id);
    })();
    let written = 0;
    const writeUntil = (isDone: () => boolean) =>
      Promise.all(
        Array.from({ length: 4 }, async () => {
          const change = { operations: [{ field: 'value', op: 'set', value: 1 }] };
          while (!isDone())
            await region.change({ type: 'record', id: String((written += 1)) }, change, {
              mutationId: newMutationId('us'),
              acks: 'all',
            });
        }),
      );
    await writeUntil(() => issued === 4);
    issuer.isDown = true;
    // After a change of its entry, the token is verified again, with the last keys.
    us.tokens.replace(
      entries.map((entry) => ({ ...entry, user: 'sub' })),
      issuers,
    );
    const total = written + 50;
    await writeUntil(() => written >= total);
    await expect.poll(() => followed.size).toBe(total);
    expect(issued).toBe(4);
    await changes.return?.();
    await following;
  });

  it('serves a client whose function for the token has failed, and rejects a second wrong token', async () => {
    const token = vi.fn(async () => `${await sign()}\n`).mockRejectedValueOnce(new Error('no file'));
    await connect(token).barrier();
    const wrong = vi.fn(() => 'wrong');
    await expect(connect(wrong).barrier()).rejects.toMatchObject({ code: 'unauthenticated' });
    expect([token.mock.calls.length, wrong.mock.calls.length]).toEqual([2, 2]);
  });

  it.each<[string, (region: RegionClient) => Promise<unknown>]>([
    ['a read', (region) => region.read({ type: 'cart', id: '1' })],
    ['a feed', async (region) => (await region.changes({ type: 'cart' })).stop()],
  ])('serves %s when the function returns a token with the missing permission', async (_case, call) => {
    const token = vi.fn(() => sign());
    const region = createRegionClient({ region: 'us', url: base, token });
    onTestFinished(() => region.close());
    const now = vi.spyOn(performance, 'now').mockReturnValue(performance.now());
    for (let count = 0; count < 5; count += 1)
      await expect(call(region)).rejects.toMatchObject({ code: 'permission_denied' });
    token.mockImplementation(() => sign({ ...staff, sub: 'ada' }));
    now.mockReturnValue(performance.now() + 6_000);
    await vi.waitFor(() => call(region), 10_000);
    // For the first call, for the first denial, and after the pause.
    expect(token).toHaveBeenCalledTimes(3);
  });

  const operations = [{ field: 'coupon', op: 'set' as const, value: 'A' }];

  it.each<[string, (region: RegionClient) => Promise<{ readonly outcomes: readonly object[] }>]>([
    [
      'a batch',
      (region) => region.batch([{ type: 'cart', id: 'batch', mutationId: newMutationId('us'), operations }]),
    ],
    ['a dry run', (region) => region.dryRun([{ type: 'cart', id: 'dry', changes: [{ operations }] }])],
  ])('asks the function again when a change of %s is denied', async (_case, call) => {
    const token = vi.fn(() => sign({ ...staff, sub: 'ada' })).mockResolvedValueOnce(await sign());
    const region = createRegionClient({ region: 'us', url: base, token });
    onTestFinished(() => region.close());
    expect((await call(region)).outcomes).toMatchObject([{ error: { code: 'permission_denied' } }]);
    expect(token).toHaveBeenCalledTimes(2);
    await expect.poll(async () => (await call(region)).outcomes).toMatchObject([{ ok: true }]);
  });

  it('serves permitted calls after a denied one, while the function for the token hangs', async () => {
    const token = vi.fn(() => new Promise<string>(() => undefined)).mockResolvedValueOnce(await sign());
    const region = createRegionClient({ region: 'us', url: base, token });
    onTestFinished(() => region.close());
    await expect(region.read({ type: 'cart', id: '1' })).rejects.toMatchObject({ code: 'permission_denied' });
    await region.read({ type: 'record', id: 'permitted' });
    expect(token).toHaveBeenCalledTimes(2);
  });
});

describe('the keys of an issuer', () => {
  it('are missing: its tokens get `unavailable`, and the status says why', async () => {
    issuer.isDown = true;
    trustIssuer();
    expect(await callerOf(await sign())).toBe('unavailable');
    expect(issuerProblems()).toMatchObject([{ subject: 'issuer company', severity: 'error' }]);
    issuer.isDown = false;
    await connect(await sign()).barrier();
    expect(issuerProblems()).toEqual([]);
  });

  it('are fetched every five minutes, and stay in use if that fails', async () => {
    const timers = vi.spyOn(globalThis, 'setTimeout');
    trustIssuer();
    await callerOf(await sign());
    issuer.isDown = true;
    const [refresh] = timers.mock.calls.find(([, millis]) => millis === 300_000)!;
    refresh();
    await expect.poll(issuerProblems).toMatchObject([{ severity: 'warning' }]);
    expect(await callerOf(await sign())).toBe('shop');
  });

  /** Trusts the issuer. @returns a function that starts the fetch that is due after five minutes */
  async function fetchedOnce(): Promise<() => void> {
    const timers = vi.spyOn(globalThis, 'setTimeout');
    trustIssuer();
    // Not over gRPC: a new connection has a timer of the same length.
    await us.tokens.identify(`Bearer ${await sign()}`);
    return timers.mock.calls.find(([, millis]) => millis === 300_000)![0];
  }

  it.each([
    ['no key', []],
    ['null for its keys', null],
    ['no property', undefined],
    ['only a shared secret', [{ kty: 'oct', k: 'c2VjcmV0' }]],
    ['the private key', [{ ...key.privateKey.export({ format: 'jwk' }), kid: key.kid }]],
  ])('are withdrawn by a set with %s, also from open feeds and verified tokens', async (_case, keys) => {
    const refresh = await fetchedOnce();
    const token = await sign();
    const feed = await openFeed(`${base}/v1/changes?type=record`, bearer(token));
    issuer.answer({ keys });
    refresh();
    await expect.poll(() => callerOf(token)).toBe('unauthenticated');
    expect(await callerOf(await sign())).toBe('unauthenticated');
    await expect(feed.next()).rejects.toThrow('the feed ended');
    expect(issuerProblems()).toMatchObject([{ problem: expect.stringContaining('no public key') }]);
  });

  it.each([
    [503, { keys: [] }],
    [404, {}],
    [200, { error: 'maintenance' }],
  ])('stay in use if the issuer answers %i with %j', async (status, body) => {
    const refresh = await fetchedOnce();
    issuer.answer(body, status);
    refresh();
    await expect.poll(issuerProblems).toMatchObject([{ severity: 'warning' }]);
    expect(await callerOf(await sign())).toBe('shop');
  });

  it('are fetched for a new key under a known id, once for many wrong signatures', async () => {
    await fetchedOnce();
    const another = () => ({ ...newSigningKey(), kid: key.kid });
    const next = another();
    issuer.useKeys(next);
    expect(await callerOf(await sign({}, next))).toBe('shop');
    for (const wrong of [key, another()])
      expect(await callerOf(await sign({}, wrong))).toBe('unauthenticated');
    expect(issuer.keyRequests).toBe(2);
  });

  it('are all tried if they share an id, or the token names none', async () => {
    const next = { ...newSigningKey(), kid: key.kid };
    issuer.answer({ keys: [jwkOf(key), { note: 'no key' }, jwkOf(next)] });
    trustIssuer();
    const unnamed = new SignJWT(claims()).setProtectedHeader({ alg: 'ES256' }).sign(next.privateKey);
    for (const token of [sign(), sign({}, next), unnamed]) expect(await callerOf(await token)).toBe('shop');
    expect(await callerOf(await sign({}, { ...newSigningKey(), kid: key.kid }))).toBe('unauthenticated');
  });

  it('are withdrawn by a file without keys', async () => {
    const useFile = (keys: readonly object[]): void => {
      const file = parseKeySet(JSON.stringify({ keys }));
      expect(file).toBeDefined();
      us.tokens.replace(entries, new Map([['company', { issuer: issuer.url, audience, keys: file! }]]));
    };
    const token = await sign();
    useFile([jwkOf()]);
    expect(await callerOf(token)).toBe('shop');
    useFile([]);
    expect(await callerOf(token)).toBe('unauthenticated');
    expect(issuerProblems()).toMatchObject([{ problem: expect.stringContaining('no public key') }]);
  });

  it('open only its own entries, also if another issuer has the same name in its tokens', async () => {
    const other = newSigningKey();
    issuers.set('cluster', { issuer: issuer.url, audience, keys: { keys: [jwkOf(other)] } });
    us.tokens.replace(
      [...entries, { name: 'pod', issuer: 'cluster', claims: { sub: 'shop' }, role: 'read' }],
      issuers,
    );
    expect([await callerOf(await sign()), await callerOf(await sign({}, other))]).toEqual(['shop', 'pod']);
  });
});

describe('while a token is being verified', () => {
  it('a call that ends keeps no place in admission control', async () => {
    const headers = bearer(await sign());
    const release = issuer.hold();
    trustIssuer();
    const identify = vi.spyOn(us.tokens, 'identify');
    const { admission } = us.process;
    const admit = admission.admitRequest.bind(admission);
    const open = new Set<object>();
    vi.spyOn(admission, 'admitRequest').mockImplementation((...given) => {
      const ticket = admit(...given);
      open.add(ticket);
      return { ...ticket, end: () => void (open.delete(ticket) && ticket.end()) };
    });
    const arriving = once(us.app.getHttpServer(), 'request') as Promise<[IncomingMessage]>;
    const overHttp = request(`${base}/v1/caller`, { headers })
      .on('error', () => undefined)
      .end();
    const overGrpc = grpc.stream('FollowChanges', { type: 'record' }, headers).on('error', () => undefined);
    await expect.poll(() => identify.mock.calls.length).toBe(2);
    const [{ socket }] = await arriving;
    overHttp.destroy();
    overGrpc.cancel();
    await new Promise((resolve) => socket.once('close', resolve));
    await callerOf(undefined);
    release();
    await connect(await sign()).barrier();
    await expect.poll(() => open.size, { timeout: 10_000 }).toBe(0);
  });

  it('its entry can be removed', async () => {
    const token = await sign();
    trustIssuer();
    const checking = us.tokens.identify(`Bearer ${token}`);
    us.tokens.replace(entries.slice(0, 1), issuers);
    await expect(checking).rejects.toThrow('no entry');
  });

  it('a limited number of requests wait, also with the same token, and known tokens do not', async () => {
    const tokens = new BearerTokens(entries, issuers);
    onTestFinished(() => tokens.close());
    const identify = async (token: string) => (await tokens.identify(`Bearer ${token}`)).name;
    const known = await sign();
    await identify(known);
    const unknown = await Promise.all(Array.from({ length: 100 }, () => sign()));
    const others = Array.from({ length: waitingRequestsMax + 1 }, (_, at) => unknown[at % unknown.length]!);
    const names = await Promise.all(
      [...others, known].map((token) => identify(token).catch(({ code }) => code)),
    );
    expect(names).toEqual([...Array(waitingRequestsMax).fill('shop'), 'overloaded', 'shop']);
    expect(await identify(await sign())).toBe('shop');
  });
});
