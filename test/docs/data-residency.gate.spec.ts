import 'reflect-metadata';
import * as nest from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import * as zod from 'zod';
import * as atollClient from '@atoll/client';
import * as atollNest from '@atoll/nestjs';
import * as atollSchema from '@atoll/schema';
import { sendRequest } from '../api/http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '../api/memory-api-servers.js';
import { useFastClock } from '../fast-clock.js';
import { guideFiles } from './guide-files.js';

/* Runs the files of the guide as two services, in us and eu. Each reaches only its own region of `global`. */

useFastClock();

const packages: Readonly<Record<string, unknown>> = {
  '@nestjs/common': nest,
  '@atoll/client': atollClient,
  '@atoll/nestjs': atollNest,
  '@atoll/schema': atollSchema,
  zod,
};

class SignedIn {
  canActivate(context: nest.ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<{ headers: Record<string, string>; user: object }>();
    request.user = { id: 'ada', tenant: request.headers['x-tenant'] };
    return true;
  }
}

/** Each call evaluates the file again, with the current environment. */
const load = <Exports>(name: string) => guideFiles('data-residency', packages, { SignedIn })<Exports>(name);

const sites = ['us', 'eu'] as const;
type Site = (typeof sites)[number];
const servers = {} as Record<'global' | 'europe' | 'america', MemoryApiServers>;
const apps = {} as Record<Site, nest.INestApplication>;

beforeAll(async () => {
  const schemaIn = (file: string) => load<{ default: atollSchema.Atoll }>(file).default;
  const useRegion = async (name: keyof typeof servers, nearest: string) => {
    const regions = { [nearest]: (await servers[name].listen(nearest)).base };
    vi.stubEnv(name.toUpperCase(), JSON.stringify({ nearest, regions, direct: false }));
  };
  servers.global = await MemoryApiServers.ofDeployment('global', schemaIn('./directory.config.js'), [
    ...sites,
    'ap',
  ]);
  for (const home of ['europe', 'america'] as const) {
    servers[home] = await MemoryApiServers.ofDeployment(home, schemaIn('./atoll.config.js'));
    await useRegion(home, 'us');
  }
  for (const site of sites) {
    await useRegion('global', site);
    const { AppModule } = load<{ AppModule: nest.Type }>('./app.module.js');
    apps[site] = await NestFactory.create(AppModule, new FastifyAdapter(), {
      logger: false,
      abortOnError: false,
    });
    await apps[site].listen(0, '127.0.0.1');
    for (const name of Object.keys(servers))
      await vi.waitUntil(() => clientOf(site, name).isReady(), { timeout: apiServerStartMillisMax });
  }
}, apiServerStartMillisMax);

afterAll(async () => {
  vi.unstubAllEnvs();
  for (const app of Object.values(apps)) await app.close();
  for (const deployment of Object.values(servers)) await deployment.stop();
}, apiServerStartMillisMax);

const clientOf = (site: Site, name: string) =>
  apps[site].get(atollNest.AtollDeployments).client<atollSchema.Atoll>(name);

async function post(site: Site, url: string, tenant: string, body: object) {
  return sendRequest(await apps[site].getUrl(), {
    url,
    headers: { 'x-tenant': tenant },
    body: JSON.stringify(body),
  });
}

/** The deployments that have the cart of the tenant. */
async function homesOf(tenant: string): Promise<readonly string[]> {
  const homes: string[] = [];
  for (const home of ['europe', 'america'])
    if ((await clientOf('us', home).session({ detached: true }).entities('cart').read(`${tenant}:ada`)).value)
      homes.push(home);
  return homes;
}

it('stores nothing for a tenant that has not signed up', async () => {
  expect((await post('us', '/coupon', 'unknown', { coupon: 'MAY' })).status).toBe(404);
  expect(await homesOf('unknown')).toEqual([]);
});

it('rejects a tenant while it moves, and then writes to its new home', async () => {
  await post('us', '/sign-up', 'mover', { home: 'america' });
  const directory = clientOf('us', 'global').session({ detached: true }).entities('tenant');
  const status = async () => (await post('us', '/coupon', 'mover', { coupon: 'MAY' })).status;
  await directory.update('mover', { moving: true } as never);
  await directory.read('mover');
  expect(await status()).toBe(503);
  await directory.update('mover', { home: 'europe', moving: false } as never);
  await directory.read('mover');
  expect(await status()).toBe(201);
  expect(await homesOf('mover')).toEqual(['europe']);
});

it(
  'gives one home to a tenant whose two sign-ups race through a partition',
  { timeout: apiServerStartMillisMax },
  async () => {
    const setLinks = (action: 'cut' | 'heal') => {
      for (const other of ['us', 'ap']) {
        servers.global.links[action]('eu', other);
        servers.global.links[action](other, 'eu');
      }
    };
    const signUp = async (site: Site, home: string): Promise<unknown> => {
      const { status, body } = await post(site, '/sign-up', 'racer', { home });
      return status >= 503 ? signUp(site, home) : body;
    };
    setLinks('cut');
    const inMinority = signUp('eu', 'europe');
    expect(await signUp('us', 'america')).toEqual({ home: 'america' });
    // eu is missing the entry, and must not guess.
    expect((await post('eu', '/coupon', 'racer', { coupon: 'MAY' })).status).toBeGreaterThanOrEqual(503);
    setLinks('heal');
    expect(await inMinority).toEqual({ home: 'america' });
    for (const site of sites)
      expect((await post(site, '/coupon', 'racer', { coupon: site })).status).toBe(201);
    expect(await homesOf('racer')).toEqual(['america']);
  },
);
