import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { ApolloDriver } from '@nestjs/apollo';
import {
  Catch,
  Controller,
  Logger,
  Post,
  UseGuards,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
} from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { GraphQLModule, Mutation, Query, ResolveField, Resolver } from '@nestjs/graphql';
import {
  ClientProxyFactory,
  EventPattern,
  GrpcMethod,
  GrpcStreamCall,
  GrpcStreamMethod,
  MessagePattern,
  RpcException,
  ServerGrpc,
  Transport,
  type ClientProxy,
} from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { concat, concatMap, defer, EMPTY, firstValueFrom, NEVER, Subject, tap, type Observable } from 'rxjs';
import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
  vi,
  type MockInstance,
} from 'vitest';
import { AtollError, type Session } from '@atoll/client';
import { AtollModule, AtollSession, AtollSessions } from '@atoll/nestjs';
import { freePort } from '../free-port.js';
import { sendRequest } from '../http-client.js';
import { like, type LiveSchema } from '../live/live-schema.js';
import { likeRegions } from './like-regions.js';
import { platforms, serve } from './serve.js';

const { options, writersOf, likeFarAway } = likeRegions();
const protoPath = fileURLToPath(new URL('likes.proto', import.meta.url));
const typeDefs = `
  type Item { likes: Int }
  type Query { item: Item }
  type Mutation { like: Boolean, reject: Boolean }`;

let app: INestApplication;
let sessions: AtollSessions<LiveSchema>;
let id: string;
let lastToken: string | undefined;
let lastStream: grpc.ClientDuplexStream<object, object>;
let slowHandler: (loseCaller: () => Promise<void>, metadata: grpc.Metadata) => Promise<unknown>;
let caught: unknown[];
let log: MockInstance;
const logged = () => String(log.mock.calls);

beforeEach(() => {
  id = randomUUID();
  lastToken = undefined;
  caught = [];
  log = vi.spyOn(Logger.prototype, 'error');
  return () => log.mockRestore();
});

async function write(session: Session<LiveSchema>) {
  await session.item.change(id, like);
  lastToken = session.token;
  return { id };
}

const writeFor = async (request: object) => write(await sessions.resolve(request));
const writeInvalid = ({ item }: Session<LiveSchema>) => item.update(id, { list: 5 as never });
const readLikes = async ({ item }: Session<LiveSchema>) => (await item.read(id)).value?.likes;
/** On a slow machine, a read without the token could also find the like. */
const isLiked = {
  async canActivate(context: ExecutionContext) {
    const request = context.getType() === 'rpc' ? context.getArgByIndex(1) : context.getArgByIndex(2).req;
    const session = await sessions.resolve(request);
    return session.token !== undefined && (await readLikes(session)) === 1;
  },
};
const writeInRun = () => sessions.run({ key: id, user: 'sender' }, write);
const inRun = {
  intercept: (_: ExecutionContext, next: CallHandler) =>
    sessions.run({ key: id, user: 'sender' }, () => next.handle()),
};

@Resolver('Item')
class Items {
  @Query('item')
  @UseGuards(isLiked)
  item() {
    return {};
  }

  @ResolveField('likes')
  likes(@AtollSession() session: Session<LiveSchema>) {
    return readLikes(session);
  }

  @Mutation('like')
  async like(@AtollSession() session: Session<LiveSchema>) {
    await write(session);
    return true;
  }

  @Mutation('reject')
  reject(@AtollSession() session: Session<LiveSchema>) {
    return writeInvalid(session);
  }
}

@WebSocketGateway()
class Sockets {
  @SubscribeMessage('bare')
  bare(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }

  @SubscribeMessage('run')
  run() {
    return writeInRun();
  }

  @SubscribeMessage('intercepted')
  @UseInterceptors(inRun)
  intercepted(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }
}

@Controller()
class Messages {
  @MessagePattern('bare')
  bare(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }

  @MessagePattern('run')
  run() {
    return writeInRun();
  }

  @MessagePattern('intercepted')
  @UseInterceptors(inRun)
  intercepted(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }

  @EventPattern('bare event')
  bareEvent(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }

  @EventPattern<string>('rejected event')
  rejectedEvent() {
    return sessions.run({ user: 'sender' }, writeInvalid);
  }

  @Post('consumer')
  async startConsumer() {
    const { server, client } = await connectTcp(app);
    await server.listen();
    return firstValueFrom(client.send('bare', {}))
      .catch(() => 'failed')
      .finally(() => void client.close());
  }
}

@Controller()
class Likes {
  @GrpcMethod()
  @UseGuards(isLiked)
  guarded(@AtollSession() session: Session<LiveSchema>) {
    return write(session);
  }

  @GrpcMethod()
  async ownMetadata(item: object, metadata: grpc.Metadata, call: grpc.ServerUnaryCall<object, object>) {
    Object.assign(item, { id: randomUUID() });
    await writeFor(metadata);
    call.sendMetadata(new grpc.Metadata());
    return item;
  }

  @GrpcMethod()
  async fail(@AtollSession() session: Session<LiveSchema>) {
    await write(session);
    throw new AtollError('acks_incomplete', 'not yet', { retryable: true });
  }

  @GrpcMethod()
  slow(_: object, metadata: grpc.Metadata, call: EventEmitter) {
    return slowHandler(async () => {
      const cancelled = once(call, 'cancelled');
      lastStream.cancel();
      await cancelled;
    }, metadata);
  }

  @GrpcMethod()
  empty(@AtollSession() session: Session<LiveSchema>) {
    return write(session).then(() => EMPTY);
  }

  @GrpcStreamMethod()
  each(items: Observable<object>, metadata: grpc.Metadata) {
    sessions.setBodyDigest(metadata, id);
    return this.unseen(items, metadata);
  }

  @GrpcStreamMethod()
  unseen(items: Observable<object>, metadata: grpc.Metadata) {
    return items.pipe(concatMap(() => writeFor(metadata)));
  }

  @GrpcStreamCall()
  raw(call: Readable, respond: grpc.sendUnaryData<object>) {
    sessions.setBodyDigest(call, id);
    call.on('end', () => void writeFor(call).then((item) => respond(null, item), respond)).resume();
  }
}

/** Returns nothing, so Nest continues with its default handling. */
@Catch()
class ReportingFilter {
  catch(error: unknown) {
    caught.push(error);
  }
}

async function connectTcp(to: INestApplication) {
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  return {
    server: to.connectMicroservice(tcp, { inheritAppConfig: true }),
    client: ClientProxyFactory.create(tcp),
  };
}

/** Older versions of Nest stay subscribed to a cancelled unary call, with or without Atoll. */
async function nestUnsubscribesOnCancel(): Promise<boolean> {
  const results = new Subject();
  const call = new EventEmitter();
  const server = new ServerGrpc({ protoPath, package: 'likes' });
  await server.createUnaryServiceMethod(() => results)(call, () => undefined);
  expect(results.observed).toBe(true);
  call.emit('cancelled');
  return !results.observed;
}

describe.each(platforms)('a hybrid application on %s', (platform) => {
  let base: string;
  let tcp: ClientProxy;
  let channel: grpc.Client;
  beforeAll(async () => {
    const url = `127.0.0.1:${await freePort()}`;
    const metadata = {
      imports: [
        GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs }),
        AtollModule.forRoot({ ...options, user: () => 'ada' }),
      ],
      controllers: [Messages, Likes],
      providers: [Items, Sockets, { provide: APP_FILTER, useClass: ReportingFilter }],
    };
    ({ app, base } = await serve(platform, metadata, async (created) => {
      created.useWebSocketAdapter(new WsAdapter(created.getHttpServer()));
      created.connectMicroservice(
        { transport: Transport.GRPC, options: { url, protoPath, package: 'likes' } },
        { inheritAppConfig: true },
      );
      tcp = (await connectTcp(created)).client;
    }));
    sessions = app.get(AtollSessions);
    channel = new grpc.Client(url, grpc.credentials.createInsecure());
  });
  afterAll(async () => {
    channel?.close();
    await tcp?.close();
    await app?.close();
  });

  const graphql = (query: string, headers = {}) =>
    sendRequest(base, { url: '/graphql', headers, body: JSON.stringify({ query }) });

  /** On the wire, every kind of method is a pair of streams. */
  async function call(method: string, headers = {}, file = '') {
    const { path, requestSerialize, responseDeserialize } = (
      loadSync(protoPath)['likes.Likes'] as grpc.ServiceDefinition
    )[method]!;
    const metadata = grpc.Metadata.fromHttp2Headers({ 'idempotency-key': id, ...headers });
    const stream = channel.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
    lastStream = stream;
    let token: unknown = null;
    stream.on('metadata', (received: grpc.Metadata) => ([token = null] = received.get('atoll-session')));
    stream
      .on('error', () => undefined)
      .resume()
      .end({ id, file: Buffer.from(file) });
    const status = await new Promise<grpc.StatusObject>((resolve) => stream.on('status', resolve));
    return { code: status.code, token, trailers: status.metadata.getMap() };
  }

  it('counts two equal GraphQL mutations twice, and their retry not at all', async () => {
    for (const _ of ['first', 'retry']) {
      const { body, headers } = await graphql('mutation { a: like b: like }', { 'idempotency-key': id });
      expect(body).toEqual({ data: { a: true, b: true } });
      expect(headers.get('atoll-session')).toBe(lastToken);
      expect(await writersOf(id)).toEqual(['ada', 'ada']);
    }
  });

  it('continues the session in GraphQL guards and field resolvers', async () => {
    const { body } = await graphql('{ item { likes } }', { 'atoll-session': await likeFarAway(id) });
    expect(body).toEqual({ data: { item: { likes: 1 } } });
  });

  it('reports a rejected write of a resolver as any other error', async () => {
    const { body } = await graphql('mutation { reject }');
    expect(body.errors).toMatchObject([{ message: expect.stringContaining('invalid_value') }]);
    expect(caught).toMatchObject([{ code: 'invalid_value' }]);
  });

  it('logs a rejected write of an event handler, and shows it to the filters of the application', async () => {
    tcp.emit('rejected event', {});
    await expect.poll(logged).toContain('invalid_value');
    expect(caught).toMatchObject([{ code: 'invalid_value' }]);
  });

  it('names run in an event handler', async () => {
    tcp.emit('bare event', {});
    await expect.poll(logged).toContain('AtollSessions.run(');
  });

  it('has a session over TCP only inside run', async () => {
    await expect(firstValueFrom(tcp.send('bare', {}))).rejects.toMatchObject({ status: 'error' });
    expect(logged()).toContain('AtollSessions.run(');
    for (const _ of ['first', 'retry']) await firstValueFrom(tcp.send('run', {}));
    expect(await writersOf(id)).toEqual(['sender']);
  });

  it('gives the handler of a message no session of a run that its interceptor starts', async () => {
    await expect(firstValueFrom(tcp.send('intercepted', {}))).rejects.toMatchObject({ status: 'error' });
    expect(logged()).toContain('call run in the handler');
    expect(await writersOf(id)).toEqual([]);
  });

  it('has a session in a WebSocket only inside run', async () => {
    const socket = new WebSocket(base.replace('http', 'ws'));
    onTestFinished(() => socket.close());
    await once(socket, 'open');
    for (const _ of ['first', 'retry']) {
      socket.send(JSON.stringify({ event: 'run' }));
      await once(socket, 'message');
    }
    for (const event of ['bare', 'intercepted']) {
      log.mockClear();
      caught = [];
      socket.send(JSON.stringify({ event }));
      await expect.poll(() => logged() + String(caught)).toContain('in the handler: AtollSessions.run(');
    }
    expect(await writersOf(id)).toEqual(['sender']);
  });

  it('does not lend the session of a request to a consumer that it starts', async () => {
    expect((await sendRequest(base, { url: '/consumer' })).body).toBe('failed');
    expect(logged()).toContain('AtollSessions.run(');
  });

  it('lets a gRPC guard read what the user has just written', async () => {
    expect(await call('Guarded', { 'atoll-session': await likeFarAway(id) })).toMatchObject({
      code: grpc.status.OK,
    });
  });

  it.each(['OwnMetadata', 'Empty', 'Each', 'Raw'])(
    'runs the gRPC method %s once, and returns its token',
    async (method) => {
      await call(method);
      expect(await call(method)).toMatchObject({ code: grpc.status.OK, token: lastToken });
      expect(await writersOf(id)).toEqual(['ada']);
    },
  );

  it('tells gRPC calls apart by their bytes', async () => {
    for (const file of ['a', 'a', 'b']) await call('OwnMetadata', {}, file);
    expect(await writersOf(id)).toHaveLength(2);
  });

  it('asks for the digest of a stream of requests that has a key', async () => {
    expect((await call('Unseen')).code).not.toBe(grpc.status.OK);
    expect(logged()).toContain('setBodyDigest(request, digest)');
    expect(await writersOf(id)).toEqual([]);
  });

  it('keeps the session of a cancelled gRPC call until its handler ends', async () => {
    const outcome = new Promise((resolve) => {
      slowHandler = (loseCaller, metadata) =>
        loseCaller()
          .then(() => writeFor(metadata))
          .then(() => resolve(metadata), resolve);
    });
    await call('Slow');
    const metadata = (await outcome) as grpc.Metadata;
    expect(await writersOf(id)).toEqual(['ada']);
    await expect(sessions.resolve(metadata)).rejects.toThrow('has ended');
  });

  it('lets the observable of a cancelled gRPC call complete, or drops it after its first result', async () => {
    for (const rest of (await nestUnsubscribesOnCancel()) ? [EMPTY, NEVER] : [EMPTY]) {
      const events: string[] = [];
      await new Promise<void>((resolve) => {
        const observer = { complete: () => events.push('complete'), finalize: resolve };
        slowHandler = async (loseCaller) => concat(defer(loseCaller), rest).pipe(tap(observer));
        void call('Slow');
      });
      expect(events).toEqual(rest === EMPTY ? ['complete'] : []);
    }
  });

  it('sells the last unit once if a gRPC caller leaves during the payment, and retries', async () => {
    const stock = { type: 'item', id: `stock-${id}`, field: 'units', by: 1 };
    const inJob = <T>(work: (session: Session<LiveSchema>) => Promise<T>) =>
      sessions.run({ user: 'clerk' }, work);
    await inJob(({ item }) => item.update(stock.id, { units: { increment: 1 } }));
    const checkout = async (pay: () => Promise<unknown>, metadata: grpc.Metadata) => {
      const session = await sessions.resolve(metadata);
      const work = () => pay().then(() => write(session));
      return session.take('order', [stock], { work, isRejection: () => false });
    };
    const first = new Promise(
      (resolve) =>
        (slowHandler = (loseCaller, metadata) => checkout(loseCaller, metadata).then(resolve, resolve)),
    );
    expect((await call('Slow')).code).toBe(grpc.status.CANCELLED);
    expect(await first).toEqual({ id });
    slowHandler = (_, metadata) => checkout(() => Promise.resolve(), metadata);
    expect((await call('Slow')).code).toBe(grpc.status.OK);
    expect(await writersOf(id)).toEqual(['ada']);
    expect((await inJob(({ item }) => item.read(stock.id))).value?.units).toMatchObject({ value: 0 });
  });

  it.each([
    new AtollError('no_majority', 'too late', { retryable: true }),
    new RpcException('too late'),
    new Error('too late'),
  ])('logs the %s of a cancelled gRPC call', async (error) => {
    slowHandler = (loseCaller) => loseCaller().then(() => Promise.reject(error));
    await call('Slow');
    await expect.poll(logged).toMatch(/Likes.slow failed .*too late/);
    if (!(error instanceof AtollError)) expect(caught).toEqual([error]);
  });

  it('keeps the code, retryable and the token of a failed gRPC call', async () => {
    const trailers = { 'atoll-error-code': 'acks_incomplete', 'atoll-retryable': 'true' };
    expect(await call('Fail')).toMatchObject({ token: lastToken, trailers });
  });
});

it.each(['mutation { like }', '{ item { likes } }'])(
  'hides the address of a region from the caller of %s, and logs it',
  async (query) => {
    const port = await freePort();
    const unreachable = { regions: { us: `http://127.0.0.1:${port}` }, nearest: 'us', timeoutMillis: 100 };
    const imports = [
      GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs, includeStacktraceInErrorResponses: false }),
      AtollModule.forRoot({ ...unreachable, user: () => 'ada' }),
    ];
    const served = await serve('express', { imports, providers: [Items] });
    const usual = sessions;
    sessions = served.app.get(AtollSessions);
    onTestFinished(() => {
      sessions = usual;
      return served.app.close();
    });
    const headers = { 'atoll-session': await likeFarAway(id) };
    const { body } = await sendRequest(served.base, {
      url: '/graphql',
      headers,
      body: JSON.stringify({ query }),
    });
    expect(body.errors).toMatchObject([{ message: expect.stringMatching(/^unavailable: /) }]);
    expect(JSON.stringify(body)).not.toContain(port);
    expect(inspect(log.mock.calls)).toContain(port);
  },
);

describe.each(platforms)('a browser on another origin, with %s', (platform) => {
  @Controller()
  class Writes {
    @Post('write')
    write(@AtollSession() session: Session<LiveSchema>) {
      return write(session);
    }
  }

  it.each([
    [undefined, 'Atoll-Session'],
    ['ETag', 'ETag,Atoll-Session'],
    ['ETag, atoll-session', 'ETag, atoll-session'],
  ])('may read the token if the service exposes %s', async (exposedHeaders, expected) => {
    const imports = [AtollModule.forRoot({ ...options, user: () => 'ada' })];
    const served = await serve(platform, { imports, controllers: [Writes] }, (created) =>
      created.enableCors({ exposedHeaders }),
    );
    onTestFinished(() => served.app.close());
    const origin = { origin: 'https://shop.example.com' };
    const { headers } = await sendRequest(served.base, { url: '/write', headers: origin, body: '{}' });
    expect(headers.get('access-control-expose-headers')).toBe(expected);
  });
});

it('says what a resolver needs if the context of GraphQL has another req', async () => {
  const imports = [
    GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs, context: () => ({ req: {} }) }),
    AtollModule.forRoot({ ...options, user: () => 'ada' }),
  ];
  const served = await serve('express', { imports, providers: [Items] });
  onTestFinished(() => served.app.close());
  const { body } = await sendRequest(served.base, { url: '/graphql', body: '{"query":"mutation { like }"}' });
  expect(body.errors).toMatchObject([{ message: expect.stringContaining('the HTTP request as req') }]);
  expect(await writersOf(id)).toEqual([]);
});
