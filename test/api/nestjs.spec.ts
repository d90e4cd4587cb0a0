import 'reflect-metadata';
import { connect } from 'node:net';
import { fileURLToPath } from 'node:url';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import {
  Body,
  Controller,
  Get,
  Headers,
  Logger,
  Module,
  Param,
  Post,
  Sse,
  type INestApplication,
  type INestMicroservice,
} from '@nestjs/common';
import { ExternalContextCreator, NestFactory } from '@nestjs/core';
import { GrpcMethod, Payload, Transport, type GrpcOptions } from '@nestjs/microservices';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { AtollError, connectAtoll, NoResponse, ValueTaken, type Changed, type Session } from '@atoll/client';
import type { RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import {
  ATOLL_CLIENT,
  AtollHealthIndicator,
  AtollModule,
  AtollSession,
  InjectAtoll,
  OnChange,
  sse,
  type InjectedClient,
} from '@atoll/nestjs';
import type { apiSchema } from './schema.js';
import { freePort } from './free-port.js';
import { sendRequest } from './http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from './memory-api-servers.js';

type Shop = typeof apiSchema;
type Cart = Shop['entities']['cart'];

interface Order {
  readonly by?: number;
}

interface Request {
  readonly cart: string;
  readonly query?: string;
  readonly body?: Order;
  readonly headers?: Readonly<Record<string, string>>;
}

const changed: string[] = [];

const pagesMax = 2_000;
let pagesTaken = 0;
/** More than the buffers of a connection hold. */
async function* pages() {
  for (pagesTaken = 1; pagesTaken <= pagesMax; pagesTaken += 1)
    yield { page: pagesTaken, text: 'x'.repeat(10_000) };
}

/** Views two carts with one batch. Returns the number of events that the first one has then. */
async function viewPair(session: Session<Shop>, id: string) {
  const change = { field: 'views', op: 'increment', by: 1 } as const;
  const outcomes = await session.batch([
    { type: 'cart', id, change },
    { type: 'cart', id: `${id}-2`, change },
  ]);
  const replayed = outcomes.every((outcome) => outcome.ok && outcome.written.replayed);
  return { replayed, views: (await session.cart.history(id)).entries.length };
}

@Controller('carts')
class CartsController {
  constructor(@InjectAtoll() private readonly atoll: InjectedClient<Shop>) {}

  @Post(':id/views')
  async view(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
    const { replayed } = await session.cart.change(id, { field: 'views', op: 'increment', by: 1 });
    return { replayed };
  }

  @Post(':id/pair')
  viewPair(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
    return viewPair(session, id);
  }

  /** Both parts of a request can take effect or not: a change, and units. */
  @Post(':id/checkout')
  async checkout(@Param('id') id: string, @Body() { by = 1 }: Order, @AtollSession() session: Session<Shop>) {
    const units = [{ type: 'stock', id: 'tea', field: 'units', by }];
    return session.take(`cart ${id}`, units, {
      work: () => session.cart.change(id, { field: 'views', op: 'increment', by }),
      isRejection: () => false,
    });
  }

  @Get(':id')
  async read(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
    return (await session.cart.read(id)).value;
  }

  @Get(':id/fail')
  fail(@Headers('x-code') code: string): never {
    throw new AtollError(code as 'unavailable', 'all regions are down', {
      retryable: code === 'unavailable',
    });
  }

  @Post(':id/misuse')
  misuse(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
    const units = { type: 'stock', id: 'tea', field: 'units', by: 1 };
    return session.take(`cart ${id}`, units as never, { work: async () => id, isRejection: () => false });
  }

  @Get(':id/rejected')
  readWithLongWait(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
    return session.cart.read(id, { maxWaitMillis: 1_000_000 });
  }

  @Get(':id/taken')
  claim(): never {
    throw new ValueTaken(['email']);
  }

  @Get(':id/lost')
  lose(): never {
    throw new NoResponse('http://atoll.eu:7410: connect ECONNREFUSED 10.0.0.5:7410', false);
  }

  @Sse(':id/live')
  live(@Param('id') id: string, @Headers('last-event-id') after?: string) {
    return sse(this.atoll.session({ token: after, detached: true }).cart.follow(id));
  }

  @Sse('many/pages')
  pages() {
    return sse(pages());
  }

  @OnChange('cart')
  remember({ id, value }: Changed<Cart>) {
    changed.push(`${id}: ${value?.views}`);
  }
}

@Controller()
class CartsService {
  @GrpcMethod('Carts', 'View')
  async view(@Payload() { id }: { readonly id: string }, @AtollSession() session: Session<Shop>) {
    const { replayed } = await session.cart.change(id, { field: 'views', op: 'increment', by: 1 });
    return { replayed, views: (await session.cart.read(id)).value?.views };
  }

  @GrpcMethod('Carts', 'ViewPair')
  viewPair(@Payload() { id }: { readonly id: string }, @AtollSession() session: Session<Shop>) {
    return viewPair(session, id);
  }

  @GrpcMethod('Carts', 'Fail')
  fail({ code }: { readonly code: string }): never {
    throw new AtollError(code as 'unavailable', 'all regions are down', { retryable: true });
  }
}

/** The tests name the user in a header. A real service authenticates the user. */
const user = ({ headers }: { readonly headers: Readonly<Record<string, string>> }) =>
  headers['x-signed-out'] ? null : (headers['x-user'] ?? 'anonymous');

const userOfCall = (metadata: grpc.Metadata) => String(metadata.get('x-user')[0] ?? 'anonymous');

let servers: MemoryApiServers;
let regions: Readonly<Record<'us' | 'eu', string>>;
let app: INestApplication;
let base: string;
beforeAll(async () => {
  servers = await MemoryApiServers.started();
  regions = { us: (await servers.listen('us')).base, eu: (await servers.listen('eu')).base };
  const imports = [AtollModule.forRootAsync({ useFactory: () => ({ nearest: 'eu', regions, user }) })];
  class ShopModule {}
  Module({ imports, controllers: [CartsController] })(ShopModule);
  app = await NestFactory.create(ShopModule, new FastifyAdapter(), { logger: false });
  app.enableShutdownHooks();
  await app.listen(0, '127.0.0.1');
  base = (await app.getUrl()).replace('[::1]', '127.0.0.1');
}, apiServerStartMillisMax);
afterAll(async () => {
  await app?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const send = (
  method: 'GET' | 'POST',
  url: string,
  headers: Readonly<Record<string, string>> = {},
  body?: object,
) => sendRequest(base, { method, url, headers, ...(body && { body: JSON.stringify(body) }) });

describe('a Nest service with AtollModule', () => {
  it('continues the session of its client, and returns the new token', async () => {
    const written = await send('POST', '/carts/a/views');
    const token = String(written.headers.get('atoll-session'));
    const read = await send('GET', '/carts/a', { 'atoll-session': token });
    expect(read.body).toMatchObject({ views: 1 });
    expect(read.headers.get('atoll-session')).toBeTruthy();
  });

  it('passes the trace context on', async () => {
    const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
    await send('POST', '/carts/traced/views', { traceparent });
    const { entries } = await app
      .get<InjectedClient<typeof apiSchema>>(ATOLL_CLIENT)
      .session({ detached: true })
      .cart.history('traced');
    expect(entries).toMatchObject([{ trace: traceparent }]);
  });

  it('counts a retried request once', async () => {
    const headers = { 'idempotency-key': 'view-1' };
    expect((await send('POST', '/carts/b/views', headers)).body).toEqual({ replayed: false });
    expect((await send('POST', '/carts/b/views', headers)).body).toEqual({ replayed: true });
    expect((await send('GET', '/carts/b')).body).toMatchObject({ views: 1 });
  });

  it('reads an idempotency key in quotes, and rejects an empty one, as a region does', async () => {
    const view = async (key: string) =>
      (await send('POST', '/carts/quoted/views', { 'idempotency-key': key, 'x-signed-out': 'yes' })).body;
    const key = crypto.randomUUID();
    expect([await view(`"${key}"`), await view(key)]).toEqual([{ replayed: false }, { replayed: true }]);
    for (const empty of ['', '""']) expect(await view(empty)).toMatchObject({ code: 'invalid_mutation_id' });
  });

  it('accepts the same lists of session tokens as a region', async () => {
    const token = String((await send('POST', '/carts/listed/views')).headers.get('atoll-session'));
    for (const list of ['', `${token}, ${token}`, `, ${token},`]) {
      const headers = { 'atoll-session': list };
      const read = await sendRequest(regions.eu, { method: 'GET', url: '/v1/entities/cart/listed', headers });
      const served = await send('GET', '/carts/listed', headers);
      expect([read.status, served.status]).toEqual([200, 200]);
    }
  });

  it('takes the header If-Match of its caller as a version', async () => {
    const { cart } = app.get<InjectedClient<Shop>>(ATOLL_CLIENT).session({ detached: true });
    await cart.update('tagged', { coupon: 'A' });
    const { version } = await cart.read('tagged');
    const update = () =>
      cart.update('tagged', { coupon: 'B' }, { ifUnchanged: { version: `W/"${version}"` } });
    await update();
    await expect(update()).rejects.toMatchObject({ code: 'precondition_failed' });
  });

  it('counts a retried request without a user once, and requires a UUID as its key', async () => {
    const view = async (key: string) =>
      (await send('POST', '/carts/public/views', { 'idempotency-key': key, 'x-signed-out': 'yes' })).body;
    const key = crypto.randomUUID();
    expect([await view(key), await view(key)]).toEqual([{ replayed: false }, { replayed: true }]);
    expect(await view('1')).toMatchObject({ status: 400, code: 'invalid_mutation_id' });
    await send('POST', '/carts/public/views', { 'idempotency-key': key, 'x-user': 'null' });
    const { entries } = await app
      .get<InjectedClient<Shop>>(ATOLL_CLIENT)
      .session({ detached: true })
      .cart.history('public');
    expect(entries.map((entry) => entry.user ?? 'none')).toEqual(['null', 'none']);
  });

  it('rejects an empty idempotency key, which protects nothing', async () => {
    const failed = await send('POST', '/carts/a/views', { 'idempotency-key': '' });
    expect(failed).toMatchObject({ status: 400, body: { code: 'invalid_mutation_id' } });
  });

  it('counts the batch of a retried request once', async () => {
    const headers = { 'idempotency-key': 'pair-1' };
    expect((await send('POST', '/carts/pair/pair', headers)).body).toEqual({ replayed: false, views: 1 });
    expect((await send('POST', '/carts/pair/pair', headers)).body).toEqual({ replayed: true, views: 1 });
  });

  describe('with one idempotency key for several requests', () => {
    const inStock = async () => {
      const { value } = await connectAtoll<Shop>({ nearest: 'eu', regions }).session().stock.read('tea');
      return value?.units.value ?? 0;
    };
    const viewsOf = async (id: string) =>
      ((await send('GET', `/carts/${id}`)).body as { readonly views?: number }).views;
    beforeAll(async () => {
      const owner = connectAtoll<Shop>({ nearest: 'eu', regions }).session();
      await owner.stock.change('tea', { field: 'units', op: 'increment', by: 100 });
    });

    it.each([
      {
        what: 'users',
        requests: ['ann', 'bob'].map((name) => ({ cart: 'shared', headers: { 'x-user': name } })),
        views: { shared: 2 },
      },
      { what: 'carts', requests: [{ cart: 'c1' }, { cart: 'c2' }], views: { c1: 1, c2: 1 } },
      { what: 'paths', requests: [{ cart: 'c4' }, { cart: 'c4', query: '?gift=yes' }], views: { c4: 2 } },
      {
        what: 'bodies',
        requests: [
          { cart: 'c3', body: { by: 1 } },
          { cart: 'c3', body: { by: 2 } },
        ],
        views: { c3: 3 },
      },
    ])('executes the requests of different $what, each once', async ({ what, requests, views }) => {
      const before = await inStock();
      for (const { cart, query = '', body = {}, headers = {} } of [
        ...requests,
        ...requests,
      ] as readonly Request[]) {
        const keyed = { 'idempotency-key': `one-key-for-${what}`, ...headers };
        expect(await send('POST', `/carts/${cart}/checkout${query}`, keyed, body)).toMatchObject({
          status: 201,
        });
      }
      const seen = await Promise.all(Object.keys(views).map(async (id) => [id, await viewsOf(id)]));
      expect(Object.fromEntries(seen)).toEqual(views);
      const sold = Object.values(views).reduce((sum, count) => sum + count, 0);
      expect(before - (await inStock())).toBe(sold);
    });
  });

  it.each([
    ['unavailable', 503, 'all regions are down', '1'],
    ['earlier_attempt_failed', 409, 'all regions are down', null],
    ['insufficient_escrow', 409, 'There are not enough units.', null],
    ['unauthenticated', 502, 'The service could not use its data store.', null],
  ])('answers the error %s with status %i', async (code, status, detail, retryAfter) => {
    const failed = await send('GET', '/carts/a/fail', { 'x-code': code });
    expect(failed).toMatchObject({ status, body: { status, detail } });
    expect(failed.headers.get('content-type')).toContain('application/problem+json');
    expect(failed.headers.get('retry-after')).toBe(retryAfter);
  });

  it('logs the faults of the service that it hides from its clients', async () => {
    const log = vi.spyOn(Logger.prototype, 'error');
    onTestFinished(() => log.mockRestore());
    for (const code of ['invalid_value', 'permission_denied'])
      await send('GET', '/carts/a/fail', { 'x-code': code });
    expect(log.mock.calls).toEqual([['all regions are down', expect.stringContaining('CartsController')]]);
  });

  it('logs a wrong use of the client with its stack, but no invalid request that a region rejects', async () => {
    const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    onTestFinished(() => warn.mockRestore());
    const invalid = { status: 400, body: { code: 'invalid_request' } };
    expect(await send('GET', '/carts/a/rejected')).toMatchObject(invalid);
    for (const id of 'ab') expect(await send('POST', `/carts/${id}/misuse`)).toMatchObject(invalid);
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/take: expected an array.*CartsController/s)]]);
  });

  it('lists the unique fields whose values are taken', async () => {
    expect((await send('GET', '/carts/a/taken')).body).toMatchObject({ status: 409, fields: ['email'] });
  });

  it('does not show the addresses of regions to its clients, and logs them once', async () => {
    const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    onTestFinished(() => warn.mockRestore());
    const now = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
    onTestFinished(() => now.mockRestore());
    await send('GET', '/carts/a/lost');
    const failed = await send('GET', '/carts/a/lost');
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/atoll\.eu.*`atoll dev`/)]]);
    expect(failed).toMatchObject({ status: 503, body: { code: 'unavailable', retryable: true } });
    expect(JSON.stringify(failed.body)).not.toMatch(/atoll\.eu|10\.0/);
  });

  it('leaves calls alone that carry no session, for example messages of a queue', async () => {
    const handler = { receive: (message: unknown) => `received ${String(message)}` };
    const options = { guards: false, filters: false, interceptors: true };
    const receive = app
      .get(ExternalContextCreator, { strict: false })
      .create(
        handler,
        handler.receive,
        'receive',
        undefined,
        undefined,
        undefined,
        undefined,
        options,
        'queue',
      );
    expect(await receive('a message')).toBe('received a message');
  });

  it('rejects an idempotency key that is too long', async () => {
    const failed = await send('POST', '/carts/a/views', { 'idempotency-key': 'a'.repeat(300) });
    expect(failed).toMatchObject({ status: 400, body: { code: 'invalid_mutation_id' } });
  });

  it('runs the change handlers of a controller', async () => {
    await send('POST', '/carts/good/views');
    await expect.poll(() => changed).toContain('good: 1');
  });

  it('sends changes to a browser', async () => {
    const follow = vi.spyOn(servers.at('eu').feeds, 'follow');
    const abort = new AbortController();
    const response = await fetch(`${base}/carts/live/live`, { signal: abort.signal });
    // The service responds before its feed has started in the region.
    const feed = await vi.waitUntil(() => follow.mock.results[0], { timeout: apiServerStartMillisMax });
    follow.mockRestore();
    await (feed.value as RunningFeed).started;
    await send('POST', '/carts/live/views');
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let text = '';
    while (!text.includes('"views":1')) text += (await reader.read()).value ?? '';
    expect(text).toContain('data: {"id":"live"');
    abort.abort();

    const [, position = ''] = /id: (.*)\ndata: .*"views":1/.exec(text) ?? [];
    await send('POST', '/carts/live/views');
    const again = await fetch(`${base}/carts/live/live`, { headers: { 'last-event-id': position } });
    const rest = again.body!.pipeThrough(new TextDecoderStream()).getReader();
    for (text = ''; !text.includes('data: '); text += (await rest.read()).value ?? '');
    expect(text, 'continues after the last event that the browser had').toContain('"views":2');
    await rest.cancel();
  });

  it('takes no more changes than a slow browser reads', async () => {
    const { port, hostname } = new URL(base);
    const browser = connect(Number(port), hostname);
    browser.write('GET /carts/many/pages HTTP/1.1\r\nhost: shop\r\n\r\n');
    let before: number;
    do {
      before = pagesTaken;
      await send('GET', '/carts/a');
    } while (before === 0 || pagesTaken > before);
    expect(pagesTaken).toBeLessThan(pagesMax);
    let [text, count] = ['', 0];
    for await (const chunk of browser.setEncoding('latin1')) {
      const events = (text + String(chunk)).split('"page":');
      text = events.pop() ?? '';
      count += events.length;
      if (count === pagesMax) break;
    }
    expect(count, 'all arrive').toBe(pagesMax);
  });

  it('stops when a change handler that is running has ended', async () => {
    const order: string[] = [];
    let isRunning = false;
    let end = (): void => undefined;
    class Handlers {
      async remember({ id }: Changed<Cart>) {
        if (id !== 'last') return;
        isRunning = true;
        await new Promise<void>((resolve) => (end = resolve));
        order.push('handled');
      }
      beforeApplicationShutdown() {
        order.push('stopped');
      }
    }
    OnChange('cart')(Handlers.prototype, 'remember', {
      value: Handlers.prototype.remember,
    } as PropertyDescriptor);
    class StoppingModule {}
    Module({ imports: [AtollModule.forRoot({ nearest: 'eu', regions, user })], providers: [Handlers] })(
      StoppingModule,
    );
    const stopping = await NestFactory.createApplicationContext(StoppingModule, { logger: false });
    await expect
      .poll(async () => {
        await send('POST', '/carts/last/views');
        return isRunning;
      })
      .toBe(true);
    const closed = stopping.close();
    for (let trips = 0; trips < 10; trips += 1) await send('GET', '/carts/a');
    end();
    await closed;
    expect(order).toEqual(['handled', 'stopped']);
  });

  it('reports its health', async () => {
    expect(await app.get(AtollHealthIndicator).isHealthy()).toEqual({ atoll: { status: 'up' } });
  });
});

describe('a gRPC service of @nestjs/microservices with AtollModule', () => {
  const protoPath = fileURLToPath(new URL('carts.proto', import.meta.url));
  let service: INestMicroservice;
  let client: grpc.Client;
  beforeAll(async () => {
    class GrpcModule {}
    Module({
      imports: [AtollModule.forRoot({ nearest: 'us', regions, user: userOfCall })],
      controllers: [CartsService],
    })(GrpcModule);
    const url = `127.0.0.1:${await freePort()}`;
    service = await NestFactory.createMicroservice<GrpcOptions>(GrpcModule, {
      transport: Transport.GRPC,
      options: { url, protoPath, package: 'shop' },
      logger: false,
    });
    await service.listen();
    client = new grpc.Client(url, grpc.credentials.createInsecure());
  }, apiServerStartMillisMax);
  afterAll(async () => {
    client?.close();
    await service?.close();
  });

  /** Calls a method as a client without Nest does. */
  function call(
    method: 'View' | 'ViewPair' | 'Fail',
    request: object,
    headers: Readonly<Record<string, string>> = {},
  ) {
    const { path, requestSerialize, responseDeserialize } = (
      loadSync(protoPath)['shop.Carts'] as grpc.ServiceDefinition
    )[method]!;
    const metadata = new grpc.Metadata();
    for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
    return new Promise<{ readonly body: unknown; readonly session: unknown }>((resolve, reject) => {
      let session: unknown;
      client
        .makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, (error, body) =>
          error === null ? resolve({ body, session }) : reject(error),
        )
        .on('metadata', (received) => (session = received.get('atoll-session')[0]));
    });
  }

  it('takes the session and the idempotency key from the metadata, and returns the new token', async () => {
    const headers = { 'idempotency-key': 'grpc-1' };
    const first = await call('View', { id: 'grpc' }, headers);
    expect(first).toEqual({ body: { views: 1, replayed: false }, session: expect.any(String) });
    const session = { 'atoll-session': String(first.session) };
    const retried = await call('View', { id: 'grpc' }, { ...headers, ...session });
    expect(retried.body).toEqual({ views: 1, replayed: true });
    expect((await call('View', { id: 'grpc' }, session)).body).toEqual({ views: 2, replayed: false });
    await expect(call('View', { id: 'grpc' }, { 'atoll-session': 'not-a-token' })).rejects.toMatchObject({
      code: grpc.status.INVALID_ARGUMENT,
    });
  });

  it('counts the batch of a retried call once', async () => {
    const view = async () =>
      (await call('ViewPair', { id: 'grpc-pair' }, { 'idempotency-key': 'grpc-3' })).body;
    expect(await view()).toEqual({ replayed: false, views: 1 });
    expect(await view()).toEqual({ replayed: true, views: 1 });
  });

  it('executes the calls of other users, and with other messages, although their key is the same', async () => {
    const key = { 'idempotency-key': 'grpc-2' };
    const views = async (id: string, user: string) =>
      (await call('View', { id }, { ...key, 'x-user': user })).body;
    expect(await views('grpc-shared', 'ann')).toEqual({ views: 1, replayed: false });
    expect(await views('grpc-shared', 'bob')).toEqual({ views: 2, replayed: false });
    expect(await views('grpc-own', 'bob')).toEqual({ views: 1, replayed: false });
    expect(await views('grpc-own', 'bob')).toEqual({ views: 1, replayed: true });
  });

  it.each([
    ['unavailable', grpc.status.UNAVAILABLE, 'all regions are down'],
    ['earlier_attempt_failed', grpc.status.FAILED_PRECONDITION, 'all regions are down'],
    ['unauthenticated', grpc.status.INTERNAL, 'The service could not use its data store.'],
  ])('answers the error %s with status %i', async (code, status, details) => {
    await expect(call('Fail', { code })).rejects.toMatchObject({ code: status, details });
  });
});
