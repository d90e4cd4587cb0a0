import * as crypto from 'node:crypto';
import { expect, it } from 'vitest';
import * as zod from 'zod';
import * as atollClient from '@atoll/client';
import * as atollSchema from '@atoll/schema';
import { useTwoRegions } from '../api/two-regions.js';
import { guideFiles } from './guide-files.js';

/* Runs two recipes of the guide to lifetimes, as they are written there. */

type Session = atollClient.Session<atollSchema.Atoll>;
type Recipe<Result = unknown> = (session: Session, ...rest: (string | number)[]) => Promise<Result>;

let serviceAheadMillis = 0;
const packages = { '@atoll/schema': atollSchema, '@atoll/client': atollClient, 'node:crypto': crypto, zod };
const load = guideFiles('lifetimes', packages, { Date: { now: () => Date.now() + serviceAheadMillis } });
const { logins, logIn, useLogin, logOut } = load<{
  logins: atollSchema.Atoll;
  logIn: Recipe<string>;
  useLogin: Recipe;
  logOut: Recipe;
}>('./logins.js');
const { viewings, report, finish, continueWatching } = load<{
  viewings: atollSchema.Atoll;
  report: Recipe;
  finish: Recipe;
  continueWatching: Recipe<{ entities: { value: { title: string; seconds: number } }[] }>;
}>('./viewings.js');
const schema: atollSchema.Atoll = atollSchema.defineAtoll({
  entities: { ...logins.entities, ...viewings.entities },
});
const { servers, client, everywhere } = useTwoRegions(schema);

it('gives a retried login the same token, which depends on the key, and is not stored', async () => {
  const attempt = (region: 'us' | 'eu', key: string) =>
    client(region).session({ request: { key, user: 'p17', content: null } });
  const token = await logIn(attempt('us', 'one'), 'p17', 'shared key');
  await everywhere(async () => undefined);
  serviceAheadMillis = 5;
  expect(await logIn(attempt('eu', 'one'), 'p17', 'shared key')).toBe(token);
  expect(token).not.toContain(attempt('us', 'one').newId());
  expect(await everywhere((session) => useLogin(session, token))).toEqual(['p17', 'p17']);
  expect(await useLogin(client('us').session(), token.replace('p17', 'p18'))).toBeNull();
  expect([...servers.databaseOf('eu').entities.keys()].join()).not.toContain(token.slice(4));
  await logOut(client('us').session(), token);
  expect(await everywhere((session) => useLogin(session, token))).toEqual([null, null]);
});

it('renews a login that is used, and ends one that is not, in a partition', async () => {
  const session = client('us').session();
  servers.cut();
  serviceAheadMillis = 2_000 - 20 * 60_000;
  const [used, unused] = [await logIn(session, 'p1', 'key'), await logIn(session, 'p2', 'key')];
  serviceAheadMillis = 0;
  expect(await useLogin(session, used)).toBe('p1');
  const endMillis = Date.now() + 2_000;
  await expect.poll(() => Date.now() > endMillis).toBe(true);
  expect([await useLogin(session, used), await useLogin(session, unused)]).toEqual(['p1', null]);
});

it('continues at the furthest position of two devices, the latest title first', async () => {
  const [television, phone] = [client('us').session(), client('eu').session()];
  await report(television, 'p17', 'a', 'Finished', 5_400);
  await finish(television, 'p17', 'a');
  await report(television, 'p17', 'b', 'Earlier', 60);
  await report(television, 'p170', 'b', 'Of another person', 60);
  servers.cut();
  await report(television, 'p17', 'c', 'Film', 900);
  await report(phone, 'p17', 'c', 'Film', 300);
  servers.heal();
  const shown = await everywhere(async (session) =>
    (await continueWatching(session, 'p17')).entities.map(({ value }) => `${value.title} ${value.seconds}`),
  );
  expect(shown).toEqual([
    ['Film 900', 'Earlier 60'],
    ['Film 900', 'Earlier 60'],
  ]);
});
