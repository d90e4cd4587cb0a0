import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import {
  Body,
  Catch,
  Controller,
  Injectable,
  Logger,
  Module,
  Post,
  Redirect,
  Req,
  Res,
  Scope,
  Sse,
  StreamableFile,
  UseFilters,
  UseGuards,
  UseInterceptors,
  type ArgumentsHost,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
  type MiddlewareConsumer,
  type Provider,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { AsyncSubject, firstValueFrom, mergeMap, of, type Observable } from 'rxjs';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { AtollError, type Session } from '@atoll/client';
import {
  AtollModule,
  AtollSession,
  AtollSessions,
  OnChange,
  type AtollDeploymentsOptions,
  type AtollModuleOptions,
} from '@atoll/nestjs';
import { sendRequest } from '../http-client.js';
import { like, type LiveSchema } from '../live/live-schema.js';
import { likeRegions } from './like-regions.js';
import { platforms, serve } from './serve.js';

type Request = IncomingMessage & {
  raw?: IncomingMessage;
  user?: { id: string; home: string };
  body: Record<string, unknown>;
};
type Response = ServerResponse & { raw?: ServerResponse };

const europe = likeRegions('europe');
const america = likeRegions('america');
const user = (request: Request) => request.user!.id;
const namesRun = expect.stringContaining('AtollSessions.run(');

let app: INestApplication;
let base: string;
let sessions: AtollSessions<LiveSchema>;
let id: string;
/** Each test supplies the code of the application. */
let middleware: (next: () => void, request: object) => unknown;
let beforeSignIn: (request: Request) => unknown;
let handler: (request: Request, given: Session<LiveSchema>) => unknown;
let rawHandler: (request: IncomingMessage, response: ServerResponse) => unknown;
let intercept: (handle: () => Observable<unknown>) => Observable<unknown> | Promise<Observable<unknown>>;
let lastToken: string | undefined;

beforeEach(() => {
  id = randomUUID();
  middleware = (next) => next();
  beforeSignIn = () => true;
  handler = write;
  lastToken = undefined;
});

async function likeIn(session: Session<LiveSchema>): Promise<void> {
  await session.item.update(id, { likes: { increment: 1 } });
  lastToken = session.token;
}

const write = async (request: object) => likeIn(await sessions.resolve(request));
const outcomeOf = (work: () => unknown) => (async () => work())().then(() => 'ok', String);

class SignIn {
  async canActivate(context: ExecutionContext) {
    const request = context.switchToHttp().getRequest<Request>();
    if ((await beforeSignIn(request)) === false) return false;
    request.user = {
      id: String(request.headers['x-user'] ?? 'ada'),
      home: String(request.headers['x-home']),
    };
    return true;
  }
}

@Catch()
class WritingFilter {
  async catch(_: unknown, host: ArgumentsHost) {
    await write(host.switchToHttp().getRequest());
    host.switchToHttp().getResponse().status(418).send();
  }
}

const stamp = { transform: (body: object) => Object.assign(body, { stamp: randomUUID() }) };

@Controller()
@UseGuards(SignIn)
class Routes {
  @Post()
  async plain(@Req() request: Request, @AtollSession() given: Session<LiveSchema>) {
    return { result: await handler(request, given) };
  }

  @Post('raw')
  raw(@Req() request: Request, @Res() response: Response) {
    return rawHandler(request.raw ?? request, response.raw ?? response);
  }

  @Post('stamped')
  stamped(@Body(stamp) _: object, @Req() request: Request) {
    return write(request);
  }

  @Post('intercepted')
  @UseInterceptors({ intercept: (_: unknown, next: CallHandler) => intercept(() => next.handle()) })
  intercepted(@AtollSession() given: Session<LiveSchema>) {
    return given.item.change(id, like);
  }

  @Post('send')
  async send(@Res() response: { send(): void }, @Req() request: Request) {
    await write(request);
    response.send();
  }

  @Post('redirect')
  @Redirect('/elsewhere')
  redirect(@Req() request: Request) {
    return write(request);
  }

  @Post('file')
  async file(@Req() request: Request) {
    await write(request);
    return new StreamableFile(Buffer.from('file'));
  }

  @Post('filter')
  @UseFilters(WritingFilter)
  filter() {
    throw new Error('expected');
  }

  /** Nest sends the headers of a stream without waiting for its handler. */
  @Sse('events')
  @UseGuards({ canActivate: (context) => write(context.switchToHttp().getRequest()).then(() => true) })
  events() {
    return of({ data: 'event' });
  }
}

@Module({ controllers: [Routes] })
class Feature {
  configure(consumer: MiddlewareConsumer) {
    consumer
      .apply((request: object, _response: unknown, next: () => void) => middleware(next, request))
      .forRoutes(Routes);
  }
}

function useApp(platform: (typeof platforms)[number], options: AtollModuleOptions | AtollDeploymentsOptions) {
  beforeAll(async () => {
    const imports = [Feature, AtollModule.forRoot(options)];
    ({ app, base } = await serve(platform, { imports }, (created) => created.setGlobalPrefix('api')));
    base += '/api';
    sessions = app.get(AtollSessions);
  });
  afterAll(() => app?.close());
}

const post = (url = '', headers = {}, body = {}) =>
  sendRequest(base, { url, headers: { 'idempotency-key': id, ...headers }, body: JSON.stringify(body) });

type CallBack = (callback: () => Promise<unknown>) => Promise<unknown>;

/** Each waits for two requests, and then runs both callbacks in the context of one of them. */
const sharedObjects: [string, () => CallBack][] = [
  [
    'mergeMap on a client that connects',
    () => {
      const connected = new AsyncSubject<void>();
      return (callback) => {
        const isSecond = connected.observed;
        const result = firstValueFrom(connected.pipe(mergeMap(callback)));
        connected.next();
        if (isSecond) connected.complete();
        return result;
      };
    },
  ],
  [
    'a lock',
    () => {
      const waiting: (() => Promise<unknown>)[] = [];
      return (callback) =>
        new Promise((resolve, reject) => {
          if (waiting.push(() => callback().then(resolve, reject)) === 2) void waiting[1]!().then(waiting[0]);
        });
    },
  ],
];

describe.each(platforms)('a request on %s', (platform) => {
  useApp(platform, { ...europe.options, user });

  it('gives a provider its token, key and user', async () => {
    await post();
    expect((await post()).headers.get('atoll-session')).toBe(lastToken);
    expect(await europe.writersOf(id)).toEqual(['ada']);
  });

  it('has one session in middleware, guards and the handler', async () => {
    const seen: unknown[] = [];
    middleware = async (next, request) => seen.push(await sessions.resolve(request)) && next();
    beforeSignIn = async (request) => seen.push(await sessions.resolve(request));
    handler = async (request, given) => seen.push(given, await sessions.resolve(request));
    await post();
    expect([seen.length, new Set(seen).size]).toEqual([4, 1]);
  });

  it('lets a guard read what the user has just written, before the user is known', async () => {
    beforeSignIn = async (request) => {
      const { token, item } = await sessions.resolve(request);
      return token !== undefined && (await item.read(`far-${id}`)).value?.likes === 1;
    };
    expect((await post('', { 'atoll-session': await europe.likeFarAway(`far-${id}`) })).status).toBe(201);
    expect(await europe.writersOf(id)).toEqual(['ada']);
  });

  it('forgets that a guard has tried to write without a user', async () => {
    beforeSignIn = async (request) => (await outcomeOf(() => write(request))) !== 'ok';
    await post();
    expect(await europe.writersOf(id)).toEqual(['ada']);
  });

  it.each([
    ['a write', likeIn],
    ['newId', (session: Session<LiveSchema>) => session.newId()],
  ])('rejects another user after %s', async (_, first) => {
    handler = async (request, given) => {
      await first(given);
      request.user!.id = 'bob';
      return outcomeOf(() => likeIn(given));
    };
    for (const { body } of [await post(), await sendRequest(base, { url: '' })])
      expect(body.result).toContain('the user of this request has changed');
    expect(await europe.writersOf(id)).not.toContain('bob');
  });

  it('is recognised as a retry after a guard and a pipe have changed its body', async () => {
    beforeSignIn = ({ body }) => stamp.transform(body);
    for (const size of [1, 1, 90_000, 90_000]) await post('/stamped', {}, { text: 'x'.repeat(size) });
    expect(await europe.writersOf(id)).toHaveLength(2);
  });

  it.each(['send', 'redirect', 'file', 'filter', 'events', 'raw'])(
    'returns the token of its last write through /%s',
    async (path) => {
      rawHandler = (request, response) =>
        void request.on('end', () => void write(request).finally(() => response.end())).resume();
      const response = await fetch(`${base}/${path}`, {
        method: path === 'events' ? 'GET' : 'POST',
        redirect: 'manual',
      });
      await response.text();
      expect(response.headers.get('atoll-session')).toBe(lastToken);
    },
  );

  it('returns the token of a guard that writes and then denies access', async () => {
    beforeSignIn = (request) => write(request).then(() => false);
    const { status, headers } = await sendRequest(base, { url: '' });
    expect([status, headers.get('atoll-session')]).toEqual([403, lastToken]);
  });

  it('breaks off a response that fails after its headers', async () => {
    rawHandler = (_, response) => {
      response.write('half');
      throw new AtollError('unavailable', 'down', { retryable: true });
    };
    await expect(post('/raw')).rejects.toThrow(TypeError);
  });

  it.each(['has responded', 'has lost its caller'])('continues while a handler that %s runs', async (how) => {
    const caller = new AbortController();
    const outcome = new Promise((resolve) => {
      rawHandler = async (request, response) => {
        if (how === 'has responded') response.end();
        else caller.abort();
        await once(response, 'close');
        resolve(await outcomeOf(() => write(request)));
      };
    });
    await fetch(`${base}/raw`, { method: 'POST', signal: caller.signal }).catch(() => undefined);
    expect(await outcome).toBe('ok');
  });

  it('logs an error that comes after its caller has left', async () => {
    const log = vi.spyOn(Logger.prototype, 'error');
    onTestFinished(() => log.mockRestore());
    const caller = new AbortController();
    rawHandler = async (_, response) => {
      caller.abort();
      await once(response, 'close');
      throw new AtollError('no_majority', 'too few regions', { retryable: true });
    };
    await fetch(`${base}/raw`, { method: 'POST', signal: caller.signal }).catch(() => undefined);
    await expect.poll(() => String(log.mock.calls)).toMatch(/Routes.raw failed .*too few regions/);
  });

  it.each<[string, typeof intercept]>([
    ['returns', (handle) => sessions.run({ user: 'own' }, handle)],
    ['awaits', async (handle) => of(await sessions.run({ user: 'own' }, () => firstValueFrom(handle())))],
    ['nests', (handle) => sessions.run({ user: 'own' }, () => sessions.run({ user: 'inner' }, handle))],
  ])('fails if its interceptor %s the handler in a run', async (_, inRun) => {
    using log = vi.spyOn(Logger.prototype, 'error');
    intercept = inRun;
    expect((await post('/intercepted')).status).toBe(500);
    expect(String(log.mock.calls)).toContain('call run in the handler');
    expect(await europe.writersOf(id)).toEqual([]);
  });

  it('keeps its own session if a job resumes it', async () => {
    const ended = Promise.withResolvers<void>();
    const job = sessions.run({ user: 'job' }, () => {
      intercept = AsyncLocalStorage.snapshot();
      return ended.promise;
    });
    await post('/intercepted');
    ended.resolve();
    await job;
    expect(await europe.writersOf(id)).toEqual(['ada']);
  });

  it('has ended for code that it leaves behind, whose own session still works', async () => {
    const responded = Promise.withResolvers<void>();
    let outcomes: Promise<string[]> | undefined;
    handler = (request, held) => {
      outcomes = responded.promise.then(() =>
        Promise.all([() => write(request), () => held.item.change(id, like)].map(outcomeOf)),
      );
    };
    await post();
    responded.resolve();
    expect(await outcomes).toEqual([namesRun, 'ok']);
    expect(await europe.writersOf(id)).toEqual(['ada']);
  });
});

describe.each(platforms)('several deployments on %s', (platform) => {
  let homeOf: (request: Request) => string;
  // On a busy machine, the client would shed some of 200 concurrent calls after its default of 500 ms.
  const queueMillis = 60_000;
  const deployments = {
    europe: { ...europe.options, queueMillis },
    america: { ...america.options, queueMillis },
  };
  useApp(platform, { deployments, user, deploymentOf: async (request) => homeOf(request) });
  const writeHome = async (request: object) => (await sessions.resolve(request)).item.change(id, like);
  const jobs = () => app.get<AtollSessions<LiveSchema, 'europe' | 'america'>>(AtollSessions);
  const writers = () => Promise.all([europe.writersOf(id), america.writersOf(id)]);

  it('keep 200 concurrent requests apart, although one of them resumes all others', async () => {
    const callers = Array.from({ length: 200 }, (_, index) => ({
      'x-user': `${id}-${index}`,
      'x-home': index % 2 ? 'america' : 'europe',
    }));
    const waiting: (() => void)[] = [];
    const ofGuard = new Map<Request, unknown>();
    homeOf = (request) => request.user!.home;
    middleware = (next) => waiting.push(next) === callers.length && waiting.forEach((resume) => resume());
    beforeSignIn = async (request) =>
      ofGuard.set(request, await sessions.resolve(request, String(request.headers['x-home'])));
    handler = async (request, given) => {
      await (await sessions.resolve(request)).item.change(user(request), like);
      const isOwn = given === ofGuard.get(request) && given === (await sessions.resolve(request));
      return isOwn && `${homeOf(request)}=${given.token}`;
    };
    const responses = await Promise.all(
      callers.map((headers) =>
        fetch(base, { method: 'POST', headers: { ...headers, 'idempotency-key': id } }),
      ),
    );
    expect(new Set(ofGuard.values()).size).toBe(200);
    for (const response of responses)
      expect(await response.json()).toEqual({ result: response.headers.get('atoll-session') });
    for (const { 'x-user': name, 'x-home': home } of callers)
      expect(await (home === 'europe' ? europe : america).writersOf(name)).toEqual([name]);
  });

  it.each(['nowhere', 'europe'])('forget the choice of %s from before the sign-in', async (early) => {
    homeOf = (request) => request.user?.home ?? early;
    beforeSignIn = (request) => outcomeOf(() => sessions.resolve(request));
    handler = writeHome;
    await post('', { 'x-home': 'america' });
    expect(await writers()).toEqual([[], ['ada']]);
  });

  it.each(sharedObjects)('are chosen by the request in a callback of %s', async (_, create) => {
    const callBack = create();
    homeOf = (request) => request.user!.home;
    handler = (request) => callBack(() => writeHome(request));
    await Promise.all([post('', { 'x-home': 'europe' }), post('', { 'x-home': 'america', 'x-user': 'bob' })]);
    expect(await writers()).toEqual([['ada'], ['bob']]);
  });

  it('choose again after a failure', async () => {
    const homes = ['nowhere', 'america'];
    homeOf = () => homes.shift()!;
    rawHandler = (request, response) =>
      outcomeOf(() => writeHome(request))
        .then(() => writeHome(request))
        .finally(() => response.end());
    await post('/raw');
    expect(await writers()).toEqual([[], ['ada']]);
  });

  it('have no default in a job', async () => {
    for (const request of [undefined as never, {}])
      await expect(sessions.run({ user: 'job' }, () => writeHome(request))).rejects.toThrow('a job has none');
    await expect(sessions.run({ user: 'job' }, likeIn)).rejects.toThrow(
      "(sessionIn) => sessionIn('europe').item",
    );
    for (const name of [undefined, 'asia'])
      await expect(jobs().run({ user: 'job' }, (sessionIn) => sessionIn(name as never))).rejects.toThrow(
        'there is no default',
      );
    expect(await writers()).toEqual([[], []]);
  });

  it('give a job one session in each, whose retry takes no effect', async () => {
    for (const _ of ['first', 'retry'])
      await jobs().run({ user: 'job', key: id }, async (sessionIn) => {
        expect(sessionIn('america')).toBe(sessionIn('america'));
        await likeIn(sessionIn('america'));
        await likeIn(sessionIn('europe'));
      });
    expect(await writers()).toEqual([['job'], ['job']]);
  });
});

it('keeps two applications on one Express server apart', async () => {
  const server: unknown = new ExpressAdapter().getInstance();
  for (const [prefix, { options }] of Object.entries({ europe, america })) {
    @Module({ imports: [Feature, AtollModule.forRoot({ ...options, user })] })
    class Root {}
    const created = await NestFactory.create(Root, new ExpressAdapter(server), { logger: false });
    onTestFinished(() => created.close());
    // Otherwise the first application responds to all paths.
    created.getHttpAdapter().setNotFoundHandler = () => undefined;
    await created.setGlobalPrefix(prefix).listen(0, '127.0.0.1');
    base = await created.getUrl();
  }
  handler = (_, given) => given.item.change(id, like);
  await post('/america');
  expect([await europe.writersOf(id), await america.writersOf(id)]).toEqual([[], ['ada']]);
});

describe('a job', () => {
  useApp('fastify', { ...europe.options, user });

  it('takes effect once per key and content', async () => {
    for (const content of ['a', 'a', 'b']) await sessions.run({ key: id, user: 'job', content }, likeIn);
    expect(await europe.writersOf(id)).toEqual(['job', 'job']);
  });

  it('tells bytes and collections apart, and rejects content that it cannot read', async () => {
    const contents = ['a', 'a', 'b'].flatMap((text) => [
      new TextEncoder().encode(text).buffer,
      new Set([text]),
    ]);
    for (const content of contents) await sessions.run({ key: id, user: 'job', content }, likeIn);
    expect(await europe.writersOf(id)).toHaveLength(4);
    for (const file of [new Blob(['a']), new Blob(['a']).stream(), Promise.resolve('a')])
      await expect(sessions.run({ key: id, user: 'job', content: { file } }, likeIn)).rejects.toThrow(
        'JSON or bytes',
      );
  });

  it('continues the session of its token', async () => {
    const token = await europe.likeFarAway(id);
    const { value } = await sessions.run({ token, user: null }, ({ item }) => item.read(id));
    expect(value?.likes).toBe(1);
  });
});

describe('@OnChange', () => {
  @Injectable({ scope: Scope.REQUEST })
  class PerRequest {}

  it.each([
    ['is request-scoped', Scope.REQUEST, { provide: PerRequest, useValue: {} }],
    ['is transient', Scope.TRANSIENT, { provide: PerRequest, useValue: {} }],
    ['injects a request-scoped one', Scope.DEFAULT, PerRequest],
  ])('fails the start in a provider that %s', async (_, scope, dependency) => {
    @Injectable({ scope })
    class Cache {
      constructor(readonly injected: PerRequest) {}

      @OnChange('item')
      onItem() {}
    }
    @Module({ imports: [AtollModule.forRoot({ ...europe.options, user })], providers: [Cache, dependency] })
    class Root {}
    const created = await NestFactory.create(Root, { logger: false, abortOnError: false });
    onTestFinished(() => created.close());
    expect(await outcomeOf(() => created.init())).toContain('@OnChange at Cache.onItem needs a singleton');
  });

  class Mailer {
    @OnChange('item')
    onItem() {}
  }
  const createMailer = () => new Mailer();
  const scope = Scope.REQUEST;
  const needsSingleton = '@OnChange at Mailer.onItem needs a singleton';

  async function start(...providers: Provider[]) {
    const started = await serve('express', {
      imports: [AtollModule.forRoot({ ...europe.options, user })],
      providers,
    });
    onTestFinished(() => started.app.close());
    return started.app;
  }

  it.each<[string, ...Provider[]]>([
    ['has the class as its token', { provide: Mailer, scope, useFactory: () => createMailer() }],
    ['creates the class', { provide: 'mailer', scope, useFactory: createMailer }],
    [
      'injects a request-scoped provider',
      PerRequest,
      { provide: 'mailer', inject: [PerRequest], useFactory: createMailer },
    ],
  ])('fails the first use of a factory that %s', async (_, ...providers) => {
    const started = await start(...providers);
    const { provide } = providers.at(-1) as { provide: string };
    await expect(started.resolve(provide)).rejects.toThrow(needsSingleton);
  });

  it('fails the start in a transient factory that a singleton injects', async () => {
    const mailer = { provide: 'mailer', scope: Scope.TRANSIENT, useFactory: () => createMailer() };
    const starting = start(mailer, { provide: 'user', inject: ['mailer'], useFactory: () => ({}) });
    await expect(starting).rejects.toThrow(needsSingleton);
  });

  it('accepts a request-scoped factory that returns a singleton', async () => {
    const started = await start(Mailer, {
      provide: 'mailer',
      scope,
      inject: [Mailer],
      useFactory: (one: Mailer) => one,
    });
    expect(await started.resolve('mailer')).toBe(started.get(Mailer));
  });
});
