/** What Nest services of two versions must agree on: the identity of a request, and `Atoll-Session`. */
import 'reflect-metadata';
import { fileURLToPath } from 'node:url';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { ApolloDriver } from '@nestjs/apollo';
import { Controller, Post, Req, UseInterceptors } from '@nestjs/common';
import { GraphQLModule, Mutation, Resolver } from '@nestjs/graphql';
import { GrpcMethod, Transport } from '@nestjs/microservices';
import { AnyFilesInterceptor, type NestExpressApplication } from '@nestjs/platform-express';
import { expect, it, onTestFinished } from 'vitest';
import type { Session } from '@atoll/client';
import { AtollModule, AtollSession, AtollSessions } from '@atoll/nestjs';
import { freePort } from '../api/free-port.js';
import { serve } from '../api/nest/serve.js';
import { advice, allVersions, Fixture } from './fixtures.js';

const protoPath = fileURLToPath(new URL('../api/nest/likes.proto', import.meta.url));
const typeDefs = 'type Query { id: ID } type Mutation { create(title: String): ID }';
const [key, user] = ['a-key', 'ada'];
/** A new id needs no region. */
const client = { regions: { us: 'http://127.0.0.1:1' }, nearest: 'us', direct: false };

/** Each handler returns a new id, which depends on the same content as the mutation ids of its request. */
async function startService(deployment?: 'europe') {
  @Controller()
  class Orders {
    @Post('orders')
    @UseInterceptors(AnyFilesInterceptor())
    create(@AtollSession() session: Session<unknown>) {
      return session.newId();
    }

    @Post('streams')
    async stream(@Req() request: { toArray(): Promise<unknown> }, @AtollSession() session: Session<unknown>) {
      await request.toArray();
      return session.newId();
    }

    @Post('digests')
    digest(@Req() request: object, @AtollSession() session: Session<unknown>) {
      sessions.setBodyDigest(request, 'a digest');
      return session.newId();
    }

    @Post('jobs')
    run() {
      const job = { key, user, content: { file: Buffer.from('a'), tags: new Set(['a']) } };
      return deployment
        ? app
            .get<AtollSessions<unknown, 'europe'>>(AtollSessions)
            .run(job, (sessionIn) => sessionIn(deployment).newId())
        : sessions.run(job, (session) => session.newId());
    }

    @Post('retries')
    retry(
      @AtollSession() session: Session<unknown>,
      @AtollSession(deployment && 'global') other: Session<unknown>,
    ) {
      return other.retry('a purpose', async () => session.newId());
    }

    @Post('tokens')
    tokens(@AtollSession() session: Session<unknown>) {
      return session.token;
    }

    @GrpcMethod('Likes')
    guarded(@AtollSession() session: Session<unknown>) {
      return { id: session.newId() };
    }
  }

  @Resolver()
  class Mutations {
    @Mutation('create')
    create(@AtollSession() session: Session<unknown>) {
      return session.newId();
    }
  }

  const options = deployment
    ? { deployments: { global: client, europe: client }, deploymentOf: () => deployment }
    : client;
  const imports = [
    GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs }),
    AtollModule.forRoot({ ...options, user: () => user }),
  ];
  const url = `127.0.0.1:${await freePort()}`;
  const metadata = { imports, controllers: [Orders], providers: [Mutations] };
  const { app, base } = await serve('express', metadata, (created) => {
    (created as NestExpressApplication).useBodyParser('raw');
    created.connectMicroservice(
      { transport: Transport.GRPC, options: { url, protoPath, package: 'likes' } },
      { inheritAppConfig: true },
    );
  });
  onTestFinished(() => app.close());
  const sessions = app.get(AtollSessions);
  return { base, url };
}

async function callGrpc(url: string): Promise<unknown> {
  const { Guarded } = loadSync(protoPath)['likes.Likes'] as grpc.ServiceDefinition;
  const { path, requestSerialize, responseDeserialize } = Guarded!;
  const channel = new grpc.Client(url, grpc.credentials.createInsecure());
  onTestFinished(() => channel.close());
  const message = { id: '1', file: Buffer.from('a') };
  const metadata = grpc.Metadata.fromHttp2Headers({ 'idempotency-key': key });
  return new Promise((resolve, reject) =>
    channel.makeUnaryRequest(path, requestSerialize, responseDeserialize, message, metadata, (error, item) =>
      error ? reject(error) : resolve(item),
    ),
  );
}

const upload = [
  '--x',
  'Content-Disposition: form-data; name="title"\r\n\r\na',
  '--x',
  'Content-Disposition: form-data; name="file"; filename="a.png"\r\n\r\nan image',
  '--x--',
].join('\r\n');

/** @param token the header `Atoll-Session` of a request */
async function sendRequests(token: string, deployment?: 'europe') {
  const { base, url } = await startService(deployment);
  const post = async (path: string, type?: string, body?: string) => {
    const headers = { 'idempotency-key': key, ...(type && { 'content-type': type }) };
    const response = await fetch(`${base}/${path}`, { method: 'POST', headers, body: body ?? null });
    expect(response.ok, path).toBe(true);
    return (await response.text()).trim();
  };
  const continued = await fetch(`${base}/tokens`, { method: 'POST', headers: { 'atoll-session': token } });
  const mutation = {
    query: 'mutation ($t: String) { a: create(title: $t) b: create }',
    variables: { t: 'a' },
  };
  return {
    empty: await post('orders?coupon=a%20b'),
    json: await post('orders', 'application/json', '{"b": [1.0, "ü😀"], "a": null}'),
    form: await post('orders', 'application/x-www-form-urlencoded', 'b=1&a=2'),
    bytes: await post('orders', 'application/octet-stream', 'an image'),
    upload: await post('orders', 'multipart/form-data; boundary=x', upload),
    stream: await post('streams', 'image/png', 'an image'),
    ownDigest: await post('digests'),
    job: await post('jobs'),
    innerStep: await post('retries'),
    graphql: await post('graphql', 'application/json', JSON.stringify(mutation)),
    grpc: await callGrpc(url),
    session: { token: await continued.text(), header: continued.headers.get('atoll-session') },
  };
}

const services = new Fixture('services.json', async () => ({
  oneDeployment: await sendRequests('a.b'),
  several: await sendRequests('global=a.b,europe=c.d,unknown=e.f', 'europe'),
}));

it.for(allVersions)(
  'identifies requests and sessions as a service of protocol version %s',
  async (version) => {
    expect(await services.produce(), advice.unreadable).toMatchObject(await services.read(version));
  },
);
