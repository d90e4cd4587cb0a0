import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { ApolloDriver } from '@nestjs/apollo';
import {
  Body,
  Controller,
  createParamDecorator,
  DefaultValuePipe,
  Post,
  Query,
  Req,
  UseGuards,
  UseInterceptors,
  ValidationPipe,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
} from '@nestjs/common';
import { Args, GraphQLModule, Info, Mutation, Resolver } from '@nestjs/graphql';
import {
  ClientProxyFactory,
  GrpcMethod,
  GrpcStreamCall,
  GrpcStreamMethod,
  MessagePattern,
  Payload,
  Transport,
  type ClientProxy,
} from '@nestjs/microservices';
import { NoFilesInterceptor } from '@nestjs/platform-express';
import { WsAdapter } from '@nestjs/platform-ws';
import { MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { concatMap, firstValueFrom, type Observable } from 'rxjs';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { Session } from '@atoll/client';
import { AtollModule, AtollSession, AtollSessions } from '@atoll/nestjs';
import { freePort } from '../free-port.js';
import { sendRequest } from '../http-client.js';
import type { LiveSchema } from '../live/live-schema.js';
import { likeRegions } from './like-regions.js';
import { platforms, serve } from './serve.js';

type Items = Session<LiveSchema>;
interface Input {
  readonly role: unknown;
}

const { options, writersOf } = likeRegions();
const protoPath = fileURLToPath(new URL('roles.proto', import.meta.url));
const typeDefs = `
  input Role { set: String }
  type Query { unused: Int }
  type Mutation { plain(role: Role): String, piped(role: Role): String, variable(role: Role): String }`;

const input = { role: { set: 'admin' } };
const rejected = expect.stringMatching(/came with the request.*\{ set: … \}.*change\(\)/);
const ownOperator = { increment: 1 };

let sessions: AtollSessions<LiveSchema>;
let id: string;
/** The outcome of a write that does not reach the response. */
let early: string | undefined;
let kept: Input;

beforeEach(() => {
  id = randomUUID();
  early = undefined;
});

const outcomeOf = (write: Promise<unknown>) =>
  write.then(
    () => 'written',
    (error: Error) => error.message,
  );
const write = (session: Items, { role }: Input) =>
  outcomeOf(session.item.update(id, { list: role as never }));
const writeInRun = (given: Input) => sessions.run({ user: 'sender' }, (session) => write(session, given));

const zodPipe = {
  transform: (value: unknown) => z.object({ role: z.record(z.string(), z.string()) }).parse(value),
};
const jsonPipe = { transform: (value: string) => JSON.parse(value) as unknown };
const OwnBody = createParamDecorator(
  (_, context: ExecutionContext) => context.switchToHttp().getRequest().body,
);

class RoleDto {
  role: unknown;
}

/** Like class-transformer, it puts a deep copy into an instance. The repository has neither package. */
const validationPipe = new ValidationPipe({
  transform: true,
  expectedType: RoleDto,
  validatorPackage: { validate: async () => [] },
  transformerPackage: {
    plainToInstance: (_: unknown, plain: unknown) => Object.assign(new RoleDto(), structuredClone(plain)),
    classToPlain: (instance: object) => instance,
  } as never,
});

const copyingInterceptor = {
  intercept(context: ExecutionContext, next: CallHandler) {
    const request = context.switchToHttp().getRequest();
    request.body = structuredClone(request.body);
    return next.handle();
  },
};

const writingGuard = {
  async canActivate(context: ExecutionContext) {
    const first = context.getArgByIndex(0);
    early = await writeInRun(context.getType() === 'http' ? first.body : first);
    return true;
  },
};

@Controller()
class Routes {
  @Post('body')
  body(@Body() body: Input, @AtollSession() session: Items) {
    return write(session, { ...body });
  }

  @Post('unhandled')
  unhandled(@Body('role') role: never, @AtollSession() session: Items) {
    return session.item.update(id, { list: role });
  }

  @Post('request')
  request(@Req() request: { body: Input }, @AtollSession() session: Items) {
    return write(session, request.body);
  }

  @Post('validated')
  validated(@Body(validationPipe) body: RoleDto, @AtollSession() session: Items) {
    expect(body).toBeInstanceOf(RoleDto);
    return write(session, body);
  }

  @Post('zod')
  zod(@Body(zodPipe) body: Input, @AtollSession() session: Items) {
    return write(session, body);
  }

  @Post('decorator')
  decorator(@OwnBody(zodPipe) body: Input, @AtollSession() session: Items) {
    return write(session, body);
  }

  @Post('intercepted')
  @UseInterceptors(copyingInterceptor)
  intercepted(@Body() body: Input, @AtollSession() session: Items) {
    return write(session, body);
  }

  @Post('run')
  run(@Body() body: Input) {
    return writeInRun(body);
  }

  @Post('guarded')
  @UseGuards(writingGuard)
  guarded() {
    return early;
  }

  @Post('form')
  @UseInterceptors(NoFilesInterceptor())
  form(@Body() body: Input, @AtollSession() session: Items) {
    return write(session, body);
  }

  @Post('query')
  query(@Query() query: Input, @AtollSession() session: Items) {
    return write(session, query);
  }

  @Post('query-of-request')
  queryOfRequest(@Req() request: { query: Input }, @AtollSession() session: Items) {
    return write(session, request.query);
  }

  @Post('parsed-query')
  parsedQuery(@Query('json', jsonPipe) parsed: Input, @AtollSession() session: Items) {
    return write(session, parsed);
  }

  @Post('keep')
  keep(@Body() body: Input) {
    kept = body;
  }

  @Post('on-purpose')
  async onPurpose(@Body() body: Input & { operations: never }, @AtollSession() session: Items) {
    await session.item.update(id, { any: { set: body.role as never } });
    await session.item.change(id, body.operations);
    return (await session.item.read(id)).value;
  }

  @Post('default')
  byDefault(@Body('likes', new DefaultValuePipe(ownOperator)) likes: never, @AtollSession() session: Items) {
    return outcomeOf(session.item.update(id, { likes }));
  }
}

@Resolver()
class Mutations {
  @Mutation('plain')
  plain(@Args('role') role: unknown, @AtollSession() session: Items) {
    return write(session, { role });
  }

  @Mutation('piped')
  piped(@Args(zodPipe) args: Input, @AtollSession() session: Items) {
    return write(session, args);
  }

  @Mutation('variable')
  variable(@Info() info: { variableValues: Input }, @AtollSession() session: Items) {
    return write(session, info.variableValues);
  }
}

@WebSocketGateway()
class Sockets {
  @SubscribeMessage('plain')
  plain(_: unknown, message: Input) {
    return writeInRun(message);
  }

  @SubscribeMessage('piped')
  piped(@MessageBody(zodPipe) message: Input) {
    return writeInRun(message);
  }
}

@Controller()
class Messages {
  @MessagePattern('plain')
  plain(message: Input) {
    return writeInRun(message);
  }

  @MessagePattern('piped')
  piped(@Payload(zodPipe) message: Input) {
    return writeInRun(message);
  }

  @MessagePattern('guarded')
  @UseGuards(writingGuard)
  guarded() {
    return early;
  }
}

@Controller()
class Roles {
  @GrpcMethod()
  async unary(@Payload() message: Input, @AtollSession() session: Items) {
    return { outcome: await write(session, message) };
  }

  @GrpcStreamMethod()
  each(messages: Observable<Input>) {
    return messages.pipe(concatMap(async (message) => ({ outcome: await writeInRun(message) })));
  }

  @GrpcStreamCall()
  async raw(call: Readable, respond: grpc.sendUnaryData<object>) {
    const [message] = await call.take(1).toArray();
    respond(null, { outcome: await writeInRun(message) });
  }
}

/** Reads `role[set]=admin`. By default, neither platform puts objects into the query. */
function parseQuery(text: string) {
  const { 'role[set]': set, ...others } = Object.fromEntries(new URLSearchParams(text));
  return set === undefined ? others : { role: { set } };
}

/** The usual workaround for middleware that was written for Express 4. */
function makeQueryWritable(request: { url: string; query: object }, _: unknown, next: () => void) {
  if (request.url.endsWith('&writable')) {
    const property = Object.getOwnPropertyDescriptor(request, 'query');
    Object.defineProperty(request, 'query', { ...property, value: request.query, writable: true });
    request.query = structuredClone(request.query);
  }
  next();
}

describe.each(platforms)('an object that came with a request, on %s', (platform) => {
  let app: INestApplication;
  let base: string;
  let tcp: ClientProxy;
  let channel: grpc.Client;
  beforeAll(async () => {
    const url = `127.0.0.1:${await freePort()}`;
    const tcpOptions = {
      transport: Transport.TCP,
      options: { host: '127.0.0.1', port: await freePort() },
    } as const;
    const metadata = {
      imports: [
        GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs }),
        AtollModule.forRoot({ ...options, user: () => 'ada' }),
      ],
      controllers: [Routes, Messages, Roles],
      providers: [Mutations, Sockets],
    };
    ({ app, base } = await serve(platform, metadata, (created) => {
      const server = created.getHttpAdapter().getInstance();
      if (platform === 'express') {
        server.set('query parser', parseQuery);
        server.use(makeQueryWritable);
      } else
        server.addHook('onRequest', async (request: { url: string; query: object }) => {
          request.query = parseQuery(request.url.split('?')[1] ?? '');
        });
      created.useWebSocketAdapter(new WsAdapter(created.getHttpServer()));
      created.connectMicroservice({
        transport: Transport.GRPC,
        options: { url, protoPath, package: 'roles' },
      });
      // Without `inheritAppConfig`, it has no global interceptor or pipe.
      created.connectMicroservice(tcpOptions);
    }));
    sessions = app.get(AtollSessions);
    tcp = ClientProxyFactory.create(tcpOptions);
    channel = new grpc.Client(url, grpc.credentials.createInsecure());
  });
  afterAll(async () => {
    channel?.close();
    await tcp?.close();
    await app?.close();
  });

  const post = (url: string, body: unknown = input) => sendRequest(base, { url, body: JSON.stringify(body) });

  it.each(['body', 'request', 'validated', 'zod', 'decorator', 'intercepted', 'run', 'guarded'])(
    'is no operator in the route %s',
    async (route) => {
      expect((await post(`/${route}`)).body).toEqual(rejected);
      expect(await writersOf(id)).toEqual([]);
    },
  );

  it('gives the sender the status 400, and leaves plain values alone', async () => {
    expect(await post('/unhandled')).toMatchObject({ status: 400, body: { detail: rejected } });
    expect((await post('/body', { role: 'guest' })).body).toBe('written');
  });

  it.each([
    '/query?role[set]=admin',
    '/query-of-request?role[set]=admin',
    '/query-of-request?role[set]=admin&writable',
    `/parsed-query?json=${encodeURIComponent(JSON.stringify(input))}`,
  ])('is no operator in %s', async (url) => {
    expect((await post(url, {})).body).toEqual(rejected);
  });

  if (platform === 'express')
    it('is no operator in the fields of an upload', async () => {
      const body = new FormData();
      body.set('role[set]', 'admin');
      expect(await (await fetch(`${base}/form`, { method: 'POST', body })).text()).toEqual(rejected);
    });

  it('is no operator in a job that outlives the request', async () => {
    await post('/keep');
    expect(await writeInRun(kept)).toEqual(rejected);
  });

  it('is a value inside set, and an operation in change', async () => {
    const operations = [{ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 2 } }];
    const { body } = await post('/on-purpose', { ...input, operations });
    expect(body).toMatchObject({ any: { set: 'admin' }, lines: { tea: 2 } });
  });

  it('is not the default value of a pipe', async () => {
    expect((await post('/default', { likes: ownOperator })).body).toEqual(rejected);
    expect((await post('/default', {})).body).toBe('written');
  });

  it('is no operator in the content of a run, and only in that run', async () => {
    const like = (content: unknown) =>
      sessions.run({ user: 'job', content }, (session) =>
        outcomeOf(session.item.update(id, { likes: ownOperator })),
      );
    expect(await like(['likes', ownOperator])).toEqual(rejected);
    expect(await like('likes')).toBe('written');
  });

  it.each([
    'mutation { outcome: plain(role: { set: "admin" }) }',
    'mutation { outcome: piped(role: { set: "admin" }) }',
    'mutation ($role: Role) { outcome: plain(role: $role) }',
    'mutation ($role: Role) { outcome: variable(role: $role) }',
  ])('is no operator in %s', async (query) => {
    expect((await post('/graphql', { query, variables: input })).body).toEqual({
      data: { outcome: rejected },
    });
  });

  it.each(['plain', 'piped', 'guarded'])('is no operator in the message %s', async (pattern) => {
    expect(await firstValueFrom(tcp.send(pattern, input))).toEqual(rejected);
  });

  it.each(['plain', 'piped'])('is no operator in the socket event %s', async (event) => {
    const socket = new WebSocket(base.replace('http', 'ws'));
    onTestFinished(() => socket.close());
    await once(socket, 'open');
    socket.send(JSON.stringify({ event, data: input }));
    const [{ data }] = await once(socket, 'message');
    expect(data).toEqual(rejected);
  });

  it.each(['Unary', 'Each', 'Raw'])('is no operator in the gRPC method %s', async (method) => {
    const { path, requestSerialize, responseDeserialize } = (
      loadSync(protoPath)['roles.Roles'] as grpc.ServiceDefinition
    )[method]!;
    // On the wire, every kind of method is a pair of streams.
    const stream = channel.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    expect(await stream.end(input).toArray()).toEqual([{ outcome: rejected }]);
  });
});
