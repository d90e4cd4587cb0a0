import 'reflect-metadata';
import { join } from 'node:path';
import { ApolloDriver } from '@nestjs/apollo';
import * as nest from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import * as graphql from '@nestjs/graphql';
import * as microservices from '@nestjs/microservices';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import * as zod from 'zod';
import * as atollClient from '@atoll/client';
import * as atollNest from '@atoll/nestjs';
import * as atollSchema from '@atoll/schema';
import { freePort } from '../api/free-port.js';
import { sendRequest } from '../api/http-client.js';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { useFastClock } from '../fast-clock.js';
import { guideFiles } from './guide-files.js';

/*
 * Runs the files of the guide. The carts service reaches only the region eu, and each gifts service only us.
 */

useFastClock();

const { ClientsModule, GrpcMethod, Transport } = microservices;
const load = guideFiles('microservices', {
  '@nestjs/common': nest,
  '@nestjs/graphql': graphql,
  '@nestjs/microservices': microservices,
  '@atoll/client': atollClient,
  '@atoll/nestjs': atollNest,
  '@atoll/schema': atollSchema,
  zod,
});
const classIn = (file: string, name: string) => load<Record<string, nest.Type>>(`./${file}.js`)[name]!;
const CartsService = classIn('carts.service', 'CartsService');
const DailyTeaJob = classIn('daily-tea.job', 'DailyTeaJob');

let failsAfterWrite = false;

@nest.Controller()
class CartsController {
  constructor(
    @nest.Inject(CartsService)
    private readonly service: { add(session: object, line: object): Promise<void> },
  ) {}

  @nest.Post('lines')
  post(@nest.Body() line: object, @atollNest.AtollSession() session: object) {
    return this.add(line, session);
  }

  @GrpcMethod('Carts')
  async add(@microservices.Payload() line: object, @atollNest.AtollSession() session: object) {
    await this.service.add(session, line);
    if (failsAfterWrite) throw new Error('the callee fails after its write');
    return {};
  }
}

/** A GraphQL schema needs a query. */
@graphql.Resolver()
class ReadyResolver {
  @graphql.Query(() => Boolean)
  ready() {
    return true;
  }
}

type App = nest.INestApplication;
let servers: MemoryApiServers;
let carts: App;
const gifts = {} as Record<'HTTP' | 'gRPC' | 'messages', App>;
const regionUrls: Record<string, string> = {};

const clientOf = (app: App) => app.get<atollNest.InjectedClient<atollSchema.Atoll>>(atollNest.ATOLL_CLIENT);

async function start(
  nearest: string,
  { imports = [], controllers = [], providers = [] }: nest.ModuleMetadata,
  transports: readonly object[] = [],
): Promise<App> {
  const regions = { [nearest]: (regionUrls[nearest] ??= (await servers.listen(nearest)).base) };
  @nest.Module({
    imports: [
      atollNest.AtollModule.forRoot({ nearest, regions, direct: false, user: () => 'ada' }),
      ...imports,
    ],
    controllers,
    providers: [CartsService, DailyTeaJob, ...providers],
  })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false });
  app.enableCors(load<{ cors: object }>('./cors.js').cors);
  for (const transport of transports) app.connectMicroservice(transport, { inheritAppConfig: true });
  await app.startAllMicroservices();
  await app.listen(0, '127.0.0.1');
  await vi.waitUntil(() => clientOf(app).isReady(), { timeout: 60_000 });
  return app;
}

beforeAll(async () => {
  const schema = load<{ default: atollSchema.Atoll }>('./atoll.config.js').default;
  servers = await MemoryApiServers.ofDeployment('default', schema);
  const protoPath = join(import.meta.dirname, 'carts.proto');
  const grpc = {
    transport: Transport.GRPC,
    options: { url: `127.0.0.1:${await freePort()}`, package: 'shop', protoPath },
  } as const;
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const cartsModule = {
    imports: [graphql.GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true })],
    controllers: [CartsController, classIn('gift-messages', 'GiftsConsumer')],
    providers: [ReadyResolver, classIn('carts.resolver', 'CartsResolver')],
  };
  carts = await start('eu', cartsModule, [grpc, tcp]);
  vi.stubEnv('CARTS_URL', await carts.getUrl());
  const startGifts = (file: string, ...clients: microservices.ClientProviderOptions[]) =>
    start('us', {
      imports: [ClientsModule.register(clients)],
      controllers: [classIn(file, 'GiftsController')],
    });
  gifts.HTTP = await startGifts('http-gifts.controller');
  gifts.gRPC = await startGifts('grpc-gifts.controller', { name: 'CARTS', ...grpc });
  gifts.messages = await startGifts('gift-messages', { name: 'QUEUE', ...tcp });
});

afterEach(async () => {
  failsAfterWrite = false;
  await servers.healAndAwaitHeartbeats();
  vi.restoreAllMocks();
});

afterAll(async () => {
  vi.unstubAllEnvs();
  for (const app of [...Object.values(gifts), carts]) await app?.close();
  await servers.stop();
});

async function post(app: App, url: string, key: string, body = {}) {
  return sendRequest(await app.getUrl(), {
    url,
    headers: { 'idempotency-key': key },
    body: JSON.stringify(body),
  });
}

/** The cart in eu, with all writes of us. */
async function cartOf(id: string) {
  const session = clientOf(carts).session({ token: await clientOf(gifts.HTTP).barrier(), detached: true });
  return (await session.entities('cart').read(id, { consistency: 'session' })).value;
}

describe.each(['HTTP', 'gRPC'] as const)('a call over %s', (protocol) => {
  const give = (cart: string, key: string) => post(gifts[protocol], `/gifts/${protocol}-${cart}`, key);

  it('reads no old cart during a partition, and adds one gift per key', async () => {
    servers.cut();
    expect((await give('partition', 'first')).body).toMatchObject({ code: 'not_caught_up' });
    await servers.healAndAwaitHeartbeats();
    expect((await give('partition', 'first')).body).toMatchObject({ lines: { cup: 1 } });
    expect((await give('partition', 'second')).body).toMatchObject({ lines: { cup: 2 } });
  });

  it('can be retried when the callee has failed after its write', async () => {
    failsAfterWrite = true;
    expect(await give('failure', 'first')).toMatchObject({ status: 503, body: { retryable: true } });
    failsAfterWrite = false;
    expect((await give('failure', 'first')).body).toMatchObject({ lines: { cup: 1 } });
  });
});

it('adds one tea per day when the job runs on both sides of a partition', async () => {
  servers.cut();
  for (const app of [carts, gifts.HTTP])
    for (const day of ['2030-05-01', '2030-05-02']) await app.get(DailyTeaJob).addTea('job', day);
  await servers.healAndAwaitHeartbeats();
  expect(await cartOf('job')).toMatchObject({ lines: { tea: 2 } });
});

it('adds one gift for a message that arrives twice', async () => {
  const add = vi.spyOn(carts.get(CartsService), 'add');
  for (const key of ['first', 'first', 'second']) await post(gifts.messages, '/gifts/message', key);
  await expect.poll(() => add.mock.calls.length).toBe(3);
  await Promise.all(add.mock.results.map(({ value }) => value));
  expect(await cartOf('message')).toMatchObject({ lines: { cup: 2 } });
});

it("continues the sender's session in the consumer", async () => {
  const run = vi.spyOn(carts.get(atollNest.AtollSessions), 'run');
  const { headers } = await post(carts, '/lines', 'first', { cart: 'token', sku: 'tea' });
  const token = headers.get('atoll-session')!;
  await sendRequest(await gifts.messages.getUrl(), {
    url: '/gifts/token',
    headers: { 'atoll-session': token },
  });
  await expect.poll(() => run.mock.settledResults[0]?.type).toBe('fulfilled');
  expect(run.mock.calls[0]![0].token).toBe(token);
});

it('adds two items for two equal mutations, and none for their retry, without a warning', async () => {
  using warn = vi.spyOn(process, 'emitWarning');
  const add = 'add(cart: "graphql", sku: "tea")';
  const send = () => post(carts, '/graphql', 'first', { query: `mutation { a: ${add} b: ${add} }` });
  for (const { body, headers } of [await send(), await send()]) {
    expect(body).toEqual({ data: { a: true, b: true } });
    expect(headers.has('atoll-session')).toBe(true);
  }
  expect(await cartOf('graphql')).toMatchObject({ lines: { tea: 2 } });
  expect(warn.mock.calls).toEqual([]);
});

it('lets another origin send both headers, and read the token', async () => {
  const preflight = await fetch(`${await carts.getUrl()}/lines`, { method: 'OPTIONS' });
  expect(preflight.headers.get('access-control-allow-headers')).toContain('Atoll-Session,Idempotency-Key');
  const { headers } = await sendRequest(await carts.getUrl(), {
    url: '/lines',
    headers: { origin: 'https://shop.example.com' },
    body: JSON.stringify({ cart: 'cors', sku: 'tea' }),
  });
  expect(headers.get('access-control-expose-headers')).toBe('Atoll-Session');
});
