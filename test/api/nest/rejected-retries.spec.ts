import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { Metadata, status } from '@grpc/grpc-js';
import { Controller, HttpException, Post, type INestApplication } from '@nestjs/common';
import { ClientGrpcProxy, GrpcMethod, RpcException, Transport } from '@nestjs/microservices';
import { lastValueFrom, type Observable } from 'rxjs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { AtollError, type Session } from '@atoll/client';
import { sessionContextOf } from '@atoll/client/internal';
import { AtollModule, AtollSession } from '@atoll/nestjs';
import { freePort } from '../free-port.js';
import { apiSchema } from '../schema.js';
import { useTwoRegions } from '../two-regions.js';
import { serve } from './serve.js';

type Shopper = Session<typeof apiSchema>;
type Handler = (session: Shopper, id: string) => Promise<unknown>;

interface Carts {
  view(cart: object, metadata: Metadata): Observable<unknown>;
}

const { doors, client } = useTwoRegions(apiSchema);
const view = { views: { increment: 1 } };
const notEnough = (httpStatus = 409) => new HttpException('not enough', httpStatus);
const reused = { status: 422, code: 'mutation_reused', detail: expect.stringContaining('has taken effect') };
const honest = { status: 409, message: 'not enough' };

/** The account has the money for one transfer. */
const transfer =
  (error: unknown, purpose?: string): Handler =>
  async ({ cart }, id) => {
    if ((await cart.read(id)).value !== null) throw error;
    await cart.update(id, view, { purpose });
  };

describe('a handler that rejects a request with an idempotency key', { timeout: 60_000 }, () => {
  let current: (session: Shopper) => Promise<unknown>;
  let app: INestApplication;
  let base: string;
  let grpc: ClientGrpcProxy;

  @Controller()
  class Transfers {
    @Post()
    async post(@AtollSession() session: Shopper) {
      await current(session);
      return {};
    }

    @GrpcMethod('Carts', 'View')
    view(@AtollSession() session: Shopper) {
      return this.post(session);
    }
  }

  beforeAll(async () => {
    const protoPath = fileURLToPath(new URL('../carts.proto', import.meta.url));
    const options = { package: 'shop', protoPath, url: `127.0.0.1:${await freePort()}` };
    const regions = { us: doors.us.url };
    const atoll = AtollModule.forRoot({ regions, nearest: 'us', connectMillis: 60_000, user: () => 'ada' });
    ({ app, base } = await serve('express', { imports: [atoll], controllers: [Transfers] }, (hybrid) =>
      hybrid.connectMicroservice({ transport: Transport.GRPC, options }, { inheritAppConfig: true }),
    ));
    grpc = new ClientGrpcProxy(options);
  }, 60_000);
  afterAll(async () => {
    grpc?.close();
    await app?.close();
  });

  function newRequest(handler: Handler) {
    const id = randomUUID();
    current = (session) => handler(session, id);
    return {
      async overHttp(key = id) {
        const response = await fetch(base, { method: 'POST', headers: { 'idempotency-key': key } });
        return { status: response.status, ...((await response.json()) as object) };
      },
      overGrpc() {
        const metadata = new Metadata();
        metadata.set('idempotency-key', id);
        return lastValueFrom(grpc.getService<Carts>('Carts').view({}, metadata));
      },
    };
  }

  it.each<[string, Handler]>([
    ['an HttpException', transfer(notEnough())],
    ['an error of http-errors', transfer(Object.assign(new Error('not enough'), { statusCode: 402 }))],
    ['an AtollError', transfer(new AtollError('insufficient_escrow', 'not enough', { retryable: false }))],
    ['an HttpException after a write with a purpose', transfer(notEnough(), 'pay')],
  ])('reports that the first attempt has paid, in place of %s', async (_, handler) => {
    const { overHttp } = newRequest(handler);
    expect([await overHttp(), await overHttp()]).toMatchObject([{ status: 201 }, reused]);
  });

  it.each([408, 429, 500])('keeps the status %i', async (httpStatus) => {
    const { overHttp } = newRequest(transfer(notEnough(httpStatus)));
    expect([await overHttp(), await overHttp()]).toMatchObject([{ status: 201 }, { status: httpStatus }]);
  });

  it.each([
    [status.FAILED_PRECONDITION, { code: status.ALREADY_EXISTS, details: reused.detail }],
    [status.NOT_FOUND, { code: status.ALREADY_EXISTS, details: reused.detail }],
    [status.RESOURCE_EXHAUSTED, { code: status.RESOURCE_EXHAUSTED }],
    [status.DEADLINE_EXCEEDED, { code: status.DEADLINE_EXCEEDED }],
  ])('treats the gRPC status %i like its HTTP status', async (code, expected) => {
    const { overGrpc } = newRequest(transfer(new RpcException({ code, message: 'not enough' })));
    await overGrpc();
    await expect(overGrpc()).rejects.toMatchObject(expected);
  });

  it('keeps the rejection of another request, and of its retry', async () => {
    const { overHttp } = newRequest(transfer(notEnough()));
    const other = randomUUID();
    await overHttp();
    expect([await overHttp(other), await overHttp(other)]).toMatchObject([honest, honest]);
  });

  it.each([undefined, 'note'])('keeps a rejection after a write with the purpose %s', async (purpose) => {
    const { overHttp } = newRequest(async ({ cart }, id) => {
      await cart.update(id, view, { purpose });
      throw notEnough();
    });
    expect([await overHttp(), await overHttp()]).toMatchObject([honest, honest]);
  });

  /** Runs `before` ahead of each lookup of a write. */
  function watchLookups(session: Shopper, before: () => unknown = () => undefined) {
    const region = sessionContextOf(session).failover.current;
    const { writeStatus } = region;
    vi.spyOn(region, 'writeStatus').mockImplementation(async (...args) => {
      await before();
      return writeStatus.apply(region, args);
    });
  }

  it.each([undefined, 'note'])(
    'does not take a write of a parallel branch, with the purpose %s, for an earlier attempt',
    async (purpose) => {
      onTestFinished(() => void vi.restoreAllMocks());
      const { overHttp } = newRequest(async (session, id) => {
        await session.cart.read(id);
        let written: Promise<unknown> | undefined;
        watchLookups(session, async () => (written ??= session.cart.update(id, view, { purpose })));
        throw notEnough();
      });
      expect(await overHttp()).toMatchObject(honest);
    },
  );

  it.each<[string, number, Handler]>([
    ['succeeds', 201, transfer(notEnough())],
    ['has not used its session', 409, () => Promise.reject(notEnough())],
  ])('makes no further call if it %s', async (_, httpStatus, handler) => {
    onTestFinished(() => void vi.restoreAllMocks());
    let lookups = 0;
    const { overHttp } = newRequest((session, id) => {
      watchLookups(session, () => (lookups += 1));
      return handler(session, id);
    });
    expect([await overHttp(), lookups]).toMatchObject([{ status: httpStatus }, 0]);
  });

  it('keeps the failure that `take` repeats, although the first attempt has written after it', async () => {
    await client('us')
      .session()
      .stock.update('tea', { units: { increment: 1 } });
    const { overHttp } = newRequest(async (session, id) => {
      const steps = { work: () => Promise.reject(notEnough()), isRejection: () => true };
      try {
        await session.take('order', [{ type: 'stock', id: 'tea', field: 'units', by: 1 }], steps);
      } catch (error) {
        if (error instanceof HttpException) await session.cart.update(id, view);
        throw error;
      }
    });
    expect([await overHttp(), await overHttp()]).toMatchObject([honest, { code: 'earlier_attempt_failed' }]);
  });
});
