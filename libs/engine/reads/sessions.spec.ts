import { describe, expect, it } from 'vitest';
import { vectorOf } from '@atoll/test/properties/make-event.js';
import { testHashing, testTokenAuth } from '@atoll/test/simulation/harness/memory-auth.js';
import type { OperatingError } from '@atoll/core/errors.js';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import { limitsDefault } from '../ports/limits.js';
import type { TokenAuth } from '../ports/record-auth.js';
import { Sessions } from './sessions.js';

const regions = ['eu', 'us', 'ap'];

function sessionsOf(
  region: string,
  parts: {
    readonly stable?: (shard: number) => VersionVector;
    readonly all?: SessionCursors;
    readonly auth?: TokenAuth;
    readonly lastSeqs?: ReadonlyMap<string, number>;
  } = {},
): Sessions {
  return new Sessions({
    region,
    shards: 1024,
    auth: parts.auth ?? testTokenAuth(region),
    hashing: testHashing,
    limits: limitsDefault,
    stableVector: parts.stable ?? (() => emptyVector),
    allCursors: () => parts.all ?? new Map(),
    lastSeqsOf: () => parts.lastSeqs,
  });
}

const cursors = (given: Readonly<Record<number, string>>): SessionCursors =>
  new Map(Object.entries(given).map(([shard, vector]) => [Number(shard), vectorOf(vector)]));

describe('session tokens', () => {
  it('are valid in every region and contain the session', () => {
    const session = cursors({ 0: 'eu:3 us:1', 12: 'ap:9' });
    const token = sessionsOf('eu').issue(session);
    for (const region of regions) expect(sessionsOf(region).read(token)).toEqual(session);
    expect(sessionsOf('eu').read(undefined)).toEqual(new Map());
  });

  it('are signed with the new key after a rotation, even if they are empty', () => {
    let key = 'old';
    const sessions = sessionsOf('eu', { auth: { ...testTokenAuth('eu'), sign: () => key } });
    expect(sessions.issue(new Map())).toMatch(/\.old$/);
    key = 'new';
    expect(sessions.issue(new Map())).toMatch(/\.new$/);
  });

  it('that cover lost writes are rejected with a list of them and a token for the rest', () => {
    const token = sessionsOf('eu').issue(cursors({ 0: 'eu:3 us:1', 12: 'eu:7', 13: 'eu:2' }));
    const sessions = sessionsOf('us', { lastSeqs: vectorOf('eu:2') });
    let rejected: unknown;
    try {
      sessions.read(token);
    } catch (error) {
      rejected = error;
    }
    expect(rejected).toMatchObject({
      code: 'session_lost_writes',
      properties: {
        lostWrites: [
          { region: 'eu', first: 'eu~1:0:3', last: 'eu~1:0:3' },
          { region: 'eu', first: 'eu~1:12:3', last: 'eu~1:12:7' },
        ],
      },
    });
    const { session } = (rejected as OperatingError).properties;
    expect(sessions.read(String(session))).toEqual(cursors({ 0: 'eu:2 us:1', 12: 'eu:2', 13: 'eu:2' }));
  });

  it('can be combined: several, separated by commas, cover everything that any of them covers', () => {
    const one = sessionsOf('eu').issue(cursors({ 0: 'eu:3 us:1' }));
    const other = sessionsOf('us').issue(cursors({ 0: 'eu:2 us:7', 5: 'us:1' }));
    expect(sessionsOf('ap').read(`${one}, ${other}`)).toEqual(cursors({ 0: 'eu:3 us:7', 5: 'us:1' }));
    expect(() => sessionsOf('ap').read(`${one},x`)).toThrow('not issued by this deployment');
  });

  it('are verified once while they are in use, but forgeries every time', () => {
    let checks = 0;
    const auth: TokenAuth = {
      ...testTokenAuth('us'),
      verify(region, bytes, mac) {
        checks += 1;
        return testTokenAuth('us').verify(region, bytes, mac);
      },
    };
    const us = sessionsOf('us', { auth });
    const session = cursors({ 0: 'eu:3' });
    const token = sessionsOf('eu').issue(session);
    for (let again = 0; again < 3; again += 1) expect(us.read(token)).toEqual(session);
    expect(checks).toBe(1);
    expect(us.read(us.issue(session))).toEqual(session);
    expect(us.read(` ${token},${token}`)).toEqual(session);
    expect(checks).toBe(1);
    const forged = `${token.slice(0, -1)}${token.endsWith('A') ? 'E' : 'A'}`;
    for (let again = 0; again < 2; again += 1)
      expect(() => us.read(forged)).toThrow('not issued by this deployment');
    expect(checks).toBe(3);
  });

  it('omit events that all regions have applied', () => {
    const stable = (shard: number): VersionVector => (shard === 0 ? vectorOf('eu:3') : emptyVector);
    const eu = sessionsOf('eu', { stable });
    const token = eu.issue(cursors({ 0: 'eu:3 us:1', 1: 'eu:3' }));
    expect(eu.read(token)).toEqual(cursors({ 0: 'us:1', 1: 'eu:3' }));
    expect(eu.read(eu.issue(cursors({ 0: 'eu:2' })))).toEqual(new Map());
  });

  it('cover everything that the region stores if they would be too long', () => {
    const wide: SessionCursors = new Map(
      Array.from({ length: 200 }, (_, shard) => [shard, vectorOf(`eu:${shard + 1} us:${shard + 2}`)]),
    );
    const all = cursors({ 0: 'eu:900', 7: 'ap:4' });
    const eu = sessionsOf('eu', { all });
    const read = eu.read(eu.issue(wide));
    expect(read.get(0)).toEqual(vectorOf('eu:900 us:2'));
    expect(read.get(7)).toEqual(vectorOf('ap:4 eu:8 us:9'));
    expect(read.get(199)).toEqual(vectorOf('eu:200 us:201'));
  });

  it('of a whole region of usual size stay below the limit', () => {
    const actors = ['us', 'eu', 'ap'].map((region) => `${region}~01jd3x8k2m9qw7vz5t4r1b6c`);
    const all: SessionCursors = new Map(
      Array.from({ length: 16 }, (_, shard) => [
        shard,
        new Map(actors.map((actor, at) => [actor, 1_000_000 + shard + at])),
      ]),
    );
    const eu = sessionsOf('eu', { all: cursors({ 0: 'ap:1' }) });
    const token = eu.issue(all);
    expect(token.length).toBeLessThan(1_000);
    expect(eu.read(token)).toEqual(all);
  });

  it('of three regions with the maximum of shards fit into an HTTP header', () => {
    const actors = ['us', 'eu', 'ap'].map((region) => `${region}~01jd3x8k2m9qw7vz5t4r1b6c`);
    const all: SessionCursors = new Map(
      Array.from({ length: 1024 }, (_, shard) => [shard, new Map(actors.map((actor) => [actor, 100_000]))]),
    );
    expect(sessionsOf('eu').issue(all).length).toBeLessThan(48 * 1024);
  });

  it('are rejected in any other format', () => {
    const eu = sessionsOf('eu');
    const signed = (body: object): string => {
      const text = JSON.stringify(body);
      return `${Buffer.from(text).toString('base64url')}.${testTokenAuth('eu').sign(text)}`;
    };
    const fine = { actors: ['eu~1'], cursors: { 0: [3] }, region: 'eu', v: 2 };
    expect(eu.read(signed(fine))).toEqual(cursors({ 0: 'eu:3' }));
    for (const other of [
      { v: 1 },
      { actors: [1] },
      { actors: null },
      { cursors: { 0: [1, 2] } },
      { cursors: { 0: ['3'] } },
      { cursors: { 0: [-1] } },
      { cursors: [] },
      { region: 'no' },
    ])
      expect(() => eu.read(signed({ ...fine, ...other })), JSON.stringify(other)).toThrow(
        'not issued by this deployment',
      );
  });

  it('are rejected after any change', () => {
    const eu = sessionsOf('eu');
    const token = eu.issue(cursors({ 0: 'eu:3' }));
    const [body = '', mac = ''] = token.split('.');
    const bytes = Buffer.from(body, 'base64url').toString();
    const asBody = (text: string): string => Buffer.from(text).toString('base64url');
    const changed = [
      `${asBody(bytes.replace('[3]', '[2]'))}.${mac}`,
      `${asBody(bytes.replace('"region":"eu"', '"region":"us"'))}.${mac}`,
      `${asBody(bytes.replace('"region":"eu"', '"region":"elsewhere"'))}.${mac}`,
      `${body}.${mac.slice(0, -2)}`,
      `${body}.`,
      body,
      '',
      `${token}.x`,
    ];
    for (const forged of changed)
      expect(() => eu.read(forged), forged).toThrow('not issued by this deployment');
  });

  it('are rejected if they name a shard that does not exist', () => {
    const token = sessionsOf('us').signPosition(cursors({ 1024: 'eu:1' }));
    expect(() => sessionsOf('eu').read(token)).toThrow('not issued by this deployment');
  });
});
