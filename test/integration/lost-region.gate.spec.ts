/** A user's last write is only in eu, which is lost. DNS sends her to services in us that never call eu. */
import 'reflect-metadata';
import { Controller, Get, Post, type INestApplication } from '@nestjs/common';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { callHttp, connectAtoll, type Read, type Session } from '@atoll/client';
import { tourSchema } from '@atoll/demo/programs.js';
import { AtollModule, AtollSession } from '@atoll/nestjs';
import type shop from '../../apps/demo/tour/atoll.config.js';
import { GrpcTestClient, problemOfStatus, type FailedCall } from '../api/grpc-client.js';
import { serve } from '../api/nest/serve.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { sharedStack } from './shared-stack.js';

type Shop = Session<typeof shop>;

const regions = ['us', 'eu', 'ap'];
const apps: INestApplication[] = [];
let suite: FaultHarness;
let cartsUrl: string;
let pagesUrl: string;
let token: string;
let readInEu: Read<(typeof shop)['entities']['cart']>;
let waitsBefore: number;

@Controller()
class Carts {
  @Post('tea')
  async addTea(@AtollSession() session: Shop) {
    await session.cart.update('ada', { lines: { at: { tea: { increment: 1 } } } });
    return session.cart.read('ada');
  }
}

@Controller()
class Pages {
  @Post('page')
  async show(@AtollSession() session: Shop) {
    const other = await session.cart.read('never written');
    const response = await callHttp(session, 'add tea', `${cartsUrl}/tea`, { method: 'POST' });
    return { other, own: (await response.json()) as unknown };
  }

  @Get('strict')
  readStrictly(@AtollSession() session: Shop) {
    return session.cart.read('ada', { consistency: 'session' });
  }
}

const optionsOf = (nearest: string) => ({
  regions: Object.fromEntries(regions.map((region) => [region, suite.url(region)])),
  nearest,
});
const readInUs = () =>
  fetch(`${suite.url('us')}/v1/entities/cart/ada`, { headers: { 'atoll-session': token } });

async function countWaits(): Promise<number> {
  const metrics = await suite.client('us').text('/metrics');
  return Number(/^atoll_event_waits_total\{.*outcome="waited".*\} (\d+)/m.exec(metrics)?.[1] ?? 0);
}

async function startService(controller: typeof Carts | typeof Pages): Promise<string> {
  const imports = [AtollModule.forRoot({ ...optionsOf('us'), user: () => 'ada' })];
  const { app, base } = await serve('fastify', { imports, controllers: [controller] });
  apps.push(app);
  return base;
}

beforeAll(async () => {
  suite = await openFaultHarness(sharedStack(), { regions, schema: tourSchema });
  [cartsUrl, pagesUrl] = [await startService(Carts), await startService(Pages)];
  await suite.cut('eu');
  const inEu = connectAtoll<typeof shop>({ regions: { eu: suite.url('eu') }, nearest: 'eu' });
  const session = inEu.session();
  await session.cart.update('ada', { coupon: 'SPRING' });
  readInEu = await session.cart.read('ada');
  token = session.token!;
  inEu.close();
  await suite.kill('eu');
  // The first request waits until us knows of the silence.
  expect(await (await readInUs()).json()).toMatchObject({ code: 'not_caught_up' });
  waitsBefore = await countWaits();
});
afterAll(async () => {
  for (const app of apps) await app.close();
  await suite?.close();
});

it('serves her through two services without a wait, and keeps her missing write in the token', async () => {
  const response = await fetch(`${pagesUrl}/page`, { method: 'POST', headers: { 'atoll-session': token } });
  expect(await response.json()).toMatchObject({
    other: { value: null, syncing: true },
    own: { value: { lines: { tea: 1 } }, syncing: true },
  });
  const headers = { 'atoll-session': response.headers.get('atoll-session')! };
  expect(await (await fetch(`${pagesUrl}/strict`, { headers })).json()).toMatchObject({
    code: 'not_caught_up',
  });
  expect(await countWaits()).toBe(waitsBefore);
});

it('rejects a form that is based on her read in eu without a wait', async () => {
  const inUs = connectAtoll<typeof shop>(optionsOf('us'));
  onTestFinished(() => inUs.close());
  const save = inUs.session({ token }).cart.update('ada', { coupon: 'SUMMER' }, { basedOn: readInEu });
  await expect(save).rejects.toMatchObject({ code: 'not_caught_up', problem: { unreachable: ['eu'] } });
  expect(await countWaits()).toBe(waitsBefore);
});

it('serves her without a wait through a client that has failed over itself', async () => {
  const nearEu = connectAtoll<typeof shop>(optionsOf('eu'));
  onTestFinished(() => nearEu.close());
  const carts = () => nearEu.session({ token }).cart;
  expect(await carts().read('ada')).toMatchObject({ region: 'us', syncing: true });
  await carts().history('ada');
  await carts().conflicts({ id: 'ada' });
  expect(await countWaits()).toBe(waitsBefore);
});

it('names eu over HTTP and gRPC without a wait', async () => {
  expect(await (await readInUs()).json()).toMatchObject({ code: 'not_caught_up', unreachable: ['eu'] });
  const grpc = new GrpcTestClient(suite.environmentOf('us').ATOLL_GRPC!);
  onTestFinished(() => grpc.close());
  const failure = await grpc.call('getEntity', { type: 'cart', id: 'ada' }, { 'atoll-session': token }).then(
    () => expect.unreachable(),
    (error: FailedCall) => problemOfStatus(error),
  );
  expect(failure).toMatchObject({ code: 'not_caught_up', metadata: { unreachable: '["eu"]' } });
  expect(await countWaits()).toBe(waitsBefore);
});

it('waits only with `Atoll-Max-Wait`, and shows her write when eu returns', async () => {
  const headers = { 'atoll-session': token, 'atoll-max-wait': '100' };
  await fetch(`${suite.url('us')}/v1/entities/cart/ada`, { headers });
  expect(await countWaits()).toBe(waitsBefore + 1);
  await suite.start('eu');
  await suite.heal();
  await expect.poll(async () => (await readInUs()).json()).toMatchObject({ value: { coupon: 'SPRING' } });
});
