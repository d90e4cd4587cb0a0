import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { fileURLToPath } from 'node:url';
import { InterceptingCall, status, type Interceptor, type Metadata } from '@grpc/grpc-js';
import { Controller, Get, HttpException, Param, Post, Res, type INestApplication } from '@nestjs/common';
import { ClientGrpcProxy, Ctx, GrpcMethod, Payload, Transport } from '@nestjs/microservices';
import type { Observable } from 'rxjs';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { AtollError, callHttp, newMutationId, OutcomeUnknown, type Session } from '@atoll/client';
import { originOf } from '@atoll/client/internal';
import { AtollModule, AtollSession, callGrpc } from '@atoll/nestjs';
import { freePort } from '../free-port.js';
import { apiSchema } from '../schema.js';
import { useTwoRegions } from '../two-regions.js';
import { platforms, serve } from './serve.js';

type Shop = Session<typeof apiSchema>;
interface Carts {
  readonly view: (cart: { readonly id: string }) => Observable<{ readonly views: number }>;
}

const { servers, doors, client, everywhere } = useTwoRegions(apiSchema);
const sessionWith = (key?: string, user = 'ada') =>
  client('us').session({ request: { key, user, content: [] } });
const viewsOf = (id: string) => everywhere(async ({ cart }) => (await cart.read(id)).value?.views);
const unitsOf = (id: string) => everywhere(async ({ stock }) => (await stock.read(id)).value?.units);
const failure = (code: AtollError['code']) => new AtollError(code, code, { retryable: false });
const isRejection = (error: unknown) => String(error).includes('precondition_failed');

async function twoOfTen() {
  const id = randomUUID();
  await sessionWith().stock.update(id, { units: { increment: 10 } });
  return { type: 'stock', id, field: 'units', by: 2 } as const;
}

/** The callee throws the next of these after its write. */
let failures: Error[];
let received: Metadata;
beforeEach(() => void (failures = []));

@Controller()
class Callee {
  @Post('views/:id')
  async view(@Param('id') id: string, @AtollSession() session: Shop) {
    await session.cart.update(id, { views: { increment: 1 } });
    const error = failures.shift();
    if (error) throw error;
    return { views: (await session.cart.read(id)).value?.views };
  }

  @GrpcMethod('Carts', 'View')
  viewByGrpc(@Payload() { id }: { id: string }, @Ctx() metadata: Metadata, @AtollSession() session: Shop) {
    received = metadata;
    return this.view(id, session);
  }

  @Get('odd/:kind')
  respond(@Param('kind') kind: string, @Res() response: ServerResponse & { readonly raw?: ServerResponse }) {
    const raw = response.raw ?? response;
    if (kind === 'empty') raw.writeHead(204).end();
    if (kind === 'redirect') raw.writeHead(302, { location: '/odd/empty' }).end();
    if (kind === 'half') raw.writeHead(200).write('{', () => raw.destroy());
    if (kind === 'token') raw.writeHead(200, { 'atoll-session': 'undefined' }).end();
  }
}

describe.each(platforms)('a call from us to a service on %s in eu', (platform) => {
  const regions = () => ({ us: doors.us.url, eu: doors.eu.url });
  const atollIn = (nearest: string) => AtollModule.forRoot({ regions: regions(), nearest, user: () => null });
  let app: INestApplication;
  let base: string;
  let grpc: ClientGrpcProxy;
  let carts: Carts;
  beforeAll(async () => {
    const protoPath = fileURLToPath(new URL('../carts.proto', import.meta.url));
    const options = { package: 'shop', protoPath, url: `127.0.0.1:${await freePort()}` };
    ({ app, base } = await serve(platform, { imports: [atollIn('eu')], controllers: [Callee] }, (hybrid) =>
      hybrid.connectMicroservice({ transport: Transport.GRPC, options }, { inheritAppConfig: true }),
    ));
    grpc = new ClientGrpcProxy(options);
    carts = grpc.getService<Carts>('Carts');
  });
  afterAll(async () => {
    grpc?.close();
    await app?.close();
  });

  const transports = {
    async http(session: Shop, id: string): Promise<unknown> {
      const options = { method: 'POST', rejections: [409, 412] };
      const response = await callHttp(session, 'view', `${base}/views/${id}`, options);
      if (!response.ok) throw new Error(await response.text());
      return response.json();
    },
    grpc: (session: Shop, id: string): Promise<unknown> =>
      callGrpc(session, 'view', carts.view, { id }, { rejections: [status.FAILED_PRECONDITION] }),
  };

  describe.each(Object.entries(transports))('over %s', (_name, view) => {
    const readStrictly = ({ cart }: Shop, id: string) =>
      cart.read(id, { consistency: 'session', maxWaitMillis: 1 });

    it('never shows the old value as current, also in the next request of the user', async () => {
      @Controller()
      class Caller {
        @Post(':id')
        async call(@Param('id') id: string, @AtollSession() session: Shop) {
          await view(session, id);
          return session.cart.read(id, { maxWaitMillis: 1 });
        }
      }
      const caller = await serve(platform, { imports: [atollIn('us')], controllers: [Caller] });
      onTestFinished(() => caller.app.close());
      const id = randomUUID();
      servers.cut();
      const response = await fetch(`${caller.base}/${id}`, { method: 'POST' });
      expect(await response.json()).toMatchObject({ value: null, syncing: true });
      const next = client('us').session({ token: response.headers.get('atoll-session') ?? '' });
      await expect(readStrictly(next, id)).rejects.toMatchObject({ code: 'not_caught_up' });
      servers.heal();
      expect(await next.cart.read(id)).toMatchObject({ value: { views: 1 }, syncing: false });
    });

    it('takes in the token of an error', async () => {
      const [session, id] = [sessionWith(), randomUUID()];
      servers.cut();
      failures = [new Error('a bug')];
      await expect(view(session, id)).rejects.toThrow(OutcomeUnknown);
      await expect(readStrictly(session, id)).rejects.toMatchObject({ code: 'not_caught_up' });
    });

    it('counts a retry of the call or of the request once, and the next call again', async () => {
      const id = randomUUID();
      const first = sessionWith(`key-${id}!`);
      failures = [failure('internal')];
      await expect(view(first, id)).rejects.toThrow(OutcomeUnknown);
      for (const session of [first, sessionWith(`key-${id}!`)]) {
        await view(session, id);
        expect(await view(session, id)).toEqual({ views: 2 });
        expect(session.token?.split(',')).toHaveLength(1);
      }
    });

    it('keeps the units through failures that say nothing about an earlier attempt', async () => {
      const tea = await twoOfTen();
      const checkout = (session = sessionWith(tea.id)) =>
        session.take('order', [tea], { work: () => view(session, tea.id), isRejection });
      failures = [
        new Error('a bug'),
        ...[401, 404, 429].map((code) => new HttpException('from a gateway', code)),
        ...(['internal', 'mutation_expired', 'session_lost_writes', 'entity_quarantined'] as const).map(
          failure,
        ),
      ];
      for (let left = failures.length; left > 0; left -= 1)
        await expect(checkout()).rejects.toThrow(OutcomeUnknown);
      await checkout();
      expect(await unitsOf(tea.id)).toMatchObject([{ value: 8 }, { value: 8 }]);
      expect(await viewsOf(tea.id)).toEqual([1, 1]);
    });

    it('gives the units back when a retry gets a listed rejection', async () => {
      const tea = await twoOfTen();
      const checkout = (session = sessionWith(tea.id)) =>
        session.take('order', [tea], { work: () => view(session, tea.id), isRejection });
      failures = [new Error('a bug'), failure('precondition_failed')];
      await expect(checkout()).rejects.toThrow(OutcomeUnknown);
      await expect(checkout()).rejects.toThrow('precondition_failed');
      await expect(checkout()).rejects.toMatchObject({ code: 'earlier_attempt_failed' });
      expect(await unitsOf(tea.id)).toMatchObject([{ value: 10 }, { value: 10 }]);
    });
  });

  it.each(['redirect', 'half', 'token', 'silent'])(
    'has an unknown outcome after the odd response "%s"',
    async (kind) => {
      const options = kind === 'silent' ? { signal: AbortSignal.timeout(20) } : {};
      await expect(callHttp(sessionWith(), 'odd', `${base}/odd/${kind}`, options)).rejects.toThrow(
        OutcomeUnknown,
      );
    },
  );

  it('returns a response without a body', async () => {
    expect(await callHttp(sessionWith(), 'odd', `${base}/odd/empty`)).toHaveProperty('status', 204);
  });

  it('sends the token and further metadata, through the given interceptors', async () => {
    const [session, id] = [sessionWith(), randomUUID()];
    const { token } = await session.cart.update(id, { views: { increment: 1 } }).then(() => session);
    const sign: Interceptor = (options, nextCall) =>
      new InterceptingCall(nextCall(options), {
        start(metadata, listener, next) {
          metadata.set('signed', 'yes');
          next(metadata, listener);
        },
      });
    await callGrpc(
      session,
      'view',
      carts.view,
      { id },
      { metadata: { tenant: 'acme' }, interceptors: [sign] },
    );
    expect(received.getMap()).toMatchObject({ 'atoll-session': token, tenant: 'acme', signed: 'yes' });
    expect(session.token).not.toBe(token);
  });
});

describe('the headers of a call', () => {
  const keyOf = (session: Shop, purpose = 'pay') => session.headersFor(purpose)['idempotency-key'];

  it('have the same key in each attempt, in whatever order the purposes come', () => {
    const [first, second] = [sessionWith('k'), sessionWith('k')];
    const [pay, ship, payMore] = ['pay', 'ship', 'pay'].map((purpose) => keyOf(first, purpose));
    expect(['ship', 'pay', 'pay'].map((purpose) => keyOf(second, purpose))).toEqual([ship, pay, payMore]);
    const others = [sessionWith('k', 'bob'), sessionWith(), sessionWith()].map((session) => keyOf(session));
    expect(new Set([pay, ship, payMore, ...others]).size).toBe(6);
  });

  it('keep the region and time of the key, and a short length, along a chain of services', () => {
    for (const first of ['k'.repeat(177), newMutationId('eu')]) {
      let key = first;
      for (let hop = 0; hop < 20; hop += 1) key = keyOf(sessionWith(key));
      expect(key).toMatch(/^(eu\.)?[0-9a-f-]{36}$/);
      expect(originOf(key)).toEqual(originOf(first));
    }
  });

  it('keep their token after a response with no token or a malformed one', () => {
    const session = client('us').session({ token: 'a.b' });
    const sent = session.headersFor('pay');
    for (const none of [null, undefined, '', ' , ']) session.addToken(none, sent);
    for (const bad of ['null', 'europe=c.d', 'c.d,e'])
      expect(() => session.addToken(bad, sent)).toThrow('malformed');
    expect(session.headersFor('pay')['atoll-session']).toBe('a.b');
  });
});

describe('after an unknown outcome in a request without a key', () => {
  const work = () => Promise.reject(new OutcomeUnknown('pay'));
  const sold = Array(2).fill({ value: 8, escrowHere: expect.any(Number) });

  it('take keeps its units', async () => {
    const tea = await twoOfTen();
    await expect(sessionWith().take('order', [tea], { work, isRejection })).rejects.toThrow(OutcomeUnknown);
    expect(await unitsOf(tea.id)).toEqual(sold);
  });

  it('withReservation says so if the units go on sale again', async () => {
    const tea = { ...(await twoOfTen()), forMillis: 1_000 };
    async function slowWork(): Promise<never> {
      await expect.poll(() => unitsOf(tea.id)).toMatchObject([{ value: 10 }, { value: 10 }]);
      return work();
    }
    const reserved = sessionWith().withReservation('order', tea, {
      work: slowWork,
      compensate: work,
      isRejection,
    });
    await expect(reserved).rejects.toThrow('the units go on sale again');
  });

  it('withReservation confirms, because no retry will', async () => {
    const tea = { ...(await twoOfTen()), forMillis: 600_000 };
    const reserved = sessionWith().withReservation('order', tea, { work, compensate: work, isRejection });
    await expect(reserved).rejects.toThrow(OutcomeUnknown);
    expect(await unitsOf(tea.id)).toEqual(sold);
  });
});
