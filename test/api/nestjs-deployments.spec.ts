import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import {
  Controller,
  ForbiddenException,
  UnauthorizedException,
  Get,
  Logger,
  Module,
  Param,
  Post,
  Sse,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { headerBytesMax, sessionLengthMax } from '@atoll/api/limits.js';
import { callHttp, type AtollClient, type AtollOptions, type Changed, type Session } from '@atoll/client';
import { connectLive } from '@atoll/client/live';
import {
  ATOLL_CLIENT,
  AtollDeployments,
  AtollHealthIndicator,
  AtollModule,
  AtollSession,
  AtollSessions,
  LiveController,
  OnChange,
  sse,
  type AtollDeploymentsOptions,
  type LiveRules,
} from '@atoll/nestjs';
import { sendRequest } from './http-client.js';
import { like, liveSchema, update, type LiveSchema } from './live/live-schema.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

type App = Session<LiveSchema>;
const names = ['global', 'europe', 'america'] as const;
type Name = (typeof names)[number];
const servers = {} as Record<Name, MemoryApiServers>;
const deployments = {} as Record<Name, AtollOptions>;
const changes: string[] = [];
let app: INestApplication;
let choices = 0;

@Controller()
class ItemsController {
  @Post('both/:id')
  async both(@Param('id') id: string, @AtollSession() home: App, @AtollSession('global') all: App) {
    await home.item.change(id, like);
    await all.item.change(id, like);
    return [home.newId(), all.newId()];
  }

  @Post('home/:id')
  async home(@Param('id') id: string, @AtollSession() home: App, @AtollSession() again: App) {
    await home.item.change(id, like);
    return { isSame: home === again };
  }

  @Get('global/:id')
  async read(@Param('id') id: string, @AtollSession('global') all: App) {
    return (await all.item.read(id)).value;
  }

  @Sse('follow/:id')
  follow(@Param('id') id: string, @AtollSession() home: App) {
    return sse(home.item.follow(id, { after: 'beginning' }));
  }

  @OnChange('item', { deployment: ['europe', 'america'] })
  onItem({ id }: Changed<unknown>, deployment: string) {
    changes.push(`${deployment}/${id}`);
  }
}

@Controller('live')
class HomeLive extends LiveController<LiveSchema> {
  readonly rules: LiveRules<LiveSchema> = {
    item: { read: () => true, change: () => true, query: () => true },
  };
}

@Controller('global-live')
class GlobalLive extends HomeLive {
  override readonly deployment = 'global';
}

function optionsOf(changed: Partial<Record<Name, AtollOptions>> = {}): AtollDeploymentsOptions {
  return {
    deployments: { ...deployments, ...changed },
    user: () => 'ada',
    async deploymentOf({ headers: { 'x-home': home } }) {
      choices += 1;
      if (home === 'throw') throw new ForbiddenException();
      if (home === 'expired') throw new UnauthorizedException();
      return home;
    },
  };
}

async function create(metadata: ModuleMetadata, options = {}): Promise<INestApplication> {
  @Module(metadata)
  class Root {}
  const adapter = new FastifyAdapter({ http: { maxHeaderSize: headerBytesMax } } as never);
  return NestFactory.create(Root, adapter, {
    logger: false,
    abortOnError: false,
    forceCloseConnections: true,
    ...options,
  });
}

async function serve(options: AtollDeploymentsOptions): Promise<INestApplication> {
  const imports = [AtollModule.forRootAsync({ useFactory: async () => options })];
  const served = await create({ imports, controllers: [ItemsController, HomeLive, GlobalLive] });
  await served.listen(0, '127.0.0.1');
  return served;
}

beforeAll(async () => {
  for (const name of names) {
    servers[name] = await MemoryApiServers.ofDeployment(name, liveSchema);
    const regions = {
      us: (await servers[name].listen('us')).base,
      eu: (await servers[name].listen('eu')).base,
    };
    deployments[name] = { regions, nearest: 'us', connectMillis: 30_000, direct: false };
  }
  app = await serve(optionsOf());
}, apiServerStartMillisMax);

afterAll(async () => {
  await app?.close();
  for (const deployment of Object.values(servers)) await deployment.stop();
}, apiServerStartMillisMax);

const itemsIn = (name: Name) =>
  app.get(AtollDeployments).client<LiveSchema>(name).session({ detached: true }).item;
/** In the order of `names`. */
const likesOf = (id: string) =>
  Promise.all(names.map(async (name) => (await itemsIn(name).read(id)).value?.likes ?? 0));

async function post(url: string, home: string | undefined, headers = {}, body = {}, to = app) {
  const all = { ...headers, ...(home !== undefined && { 'x-home': home }) };
  return sendRequest(await to.getUrl(), { url, headers: all, body: JSON.stringify(body) });
}

/** Reads a stream until it has `text`, and leaves it open. */
async function readUntil(text: string, url: string, home: string, body?: object): Promise<string> {
  const headers = { 'x-home': home, ...(body && { 'content-type': 'application/json' }) };
  const response = await fetch(`${await app.getUrl()}${url}`, {
    headers,
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  onTestFinished(() => reader.cancel());
  let received = '';
  while (!received.includes(text)) received += (await reader.read()).value ?? expect.fail(received);
  return received;
}

describe('the deployment of a request', () => {
  it('is the one that deploymentOf returns, which runs once', async () => {
    choices = 0;
    expect((await post('/home/chosen', 'europe')).body).toEqual({ isSame: true });
    expect(choices).toBe(1);
    expect(await likesOf('chosen')).toEqual([0, 1, 0]);
  });

  it('is not chosen for a handler that names its own', async () => {
    choices = 0;
    expect((await sendRequest(await app.getUrl(), { method: 'GET', url: '/global/none' })).status).toBe(200);
    expect(choices).toBe(0);
  });

  it.each([undefined, '', 'asia', 'Europe', '__proto__', 'constructor'])(
    'has no default for the name %s',
    async (home) => {
      const logged = vi.spyOn(Logger.prototype, 'error');
      onTestFinished(() => logged.mockRestore());
      expect((await post('/both/unknown', home)).status).toBe(500);
      expect(String(logged.mock.calls)).toContain(
        'expected the name of a deployment (global, europe, america)',
      );
      expect(await likesOf('unknown')).toEqual([0, 0, 0]);
    },
  );

  it('is missing if deploymentOf throws, and the request gets that error', async () => {
    expect((await post('/both/thrown', 'throw')).status).toBe(403);
    expect(await likesOf('thrown')).toEqual([0, 0, 0]);
  });

  it(
    'gets nothing through the URL of another deployment',
    async () => {
      const wrong = await serve(optionsOf({ europe: deployments.america }));
      onTestFinished(() => wrong.close());
      expect((await post('/home/astray', 'europe', {}, {}, wrong)).body.code).toBe('wrong_region');
      expect(await likesOf('astray')).toEqual([0, 0, 0]);
      expect(await wrong.get(AtollHealthIndicator).isHealthy()).toEqual({
        'atoll.global': { status: 'up' },
        'atoll.europe': { status: 'down' },
        'atoll.america': { status: 'up' },
      });
      expect(await wrong.get(AtollHealthIndicator).isHealthy('data', 'america')).toEqual({
        data: { status: 'up' },
      });
    },
    apiServerStartMillisMax,
  );

  it('executes a retried request once in each deployment, with different new ids', async () => {
    const headers = { 'idempotency-key': randomUUID() };
    const { body: ids } = await post('/both/retried', 'europe', headers);
    expect((await post('/both/retried', 'europe', headers)).body).toEqual(ids);
    expect(new Set(ids).size).toBe(2);
    expect(await likesOf('retried')).toEqual([1, 1, 0]);
  });

  it('is the only source of its change handlers and its sse', async () => {
    await post('/home/changed', 'america');
    await itemsIn('europe').update('changed', { list: 'european' });
    await expect
      .poll(() => changes.filter((one) => one.endsWith('/changed')).sort())
      .toEqual(['america/changed', 'europe/changed']);
    expect(await readUntil('"likes":1', '/follow/changed', 'america')).not.toContain('european');
  });
});

describe('the session header', () => {
  it('has one part per deployment, and unused parts pass through', async () => {
    const first = (await post('/both/parts', 'europe')).headers.get('atoll-session')!;
    const [europe, global] = first.split(',').sort();
    expect([europe, global]).toEqual([
      expect.stringMatching(/^europe=./),
      expect.stringMatching(/^global=./),
    ]);
    const { headers } = await post('/home/parts', 'europe', {
      'atoll-session': `${first}, asia=a,constructor=b,asia=c`,
    });
    const parts = headers.get('atoll-session')!.split(',').sort();
    expect(parts).toEqual(['asia=a', 'asia=c', 'constructor=b', expect.stringMatching(/^europe=./), global]);
    expect(parts).not.toContain(europe);
  });

  it('gives each deployment only its own part', async () => {
    const headers = { 'atoll-session': 'america=forged' };
    expect((await post('/both/own', 'europe', headers)).status).toBe(201);
    expect((await post('/both/own', 'america', headers)).body.code).toBe('invalid_session');
  });

  it.each([
    ['no name', 'token'],
    ['an empty name', '=token'],
    ['no token', 'europe='],
    ['a space', 'asia=a b'],
    ['other than ASCII', 'asia=é'],
    ['too many characters', `asia=${'a'.repeat(sessionLengthMax)}`],
  ])('is rejected with %s', async (_, header) => {
    const { status, body } = await post('/both/hostile', 'europe', { 'atoll-session': header });
    expect([status, body.code]).toEqual([400, 'invalid_session']);
    expect(await likesOf('hostile')).toEqual([0, 0, 0]);
  });
});

describe('live objects', () => {
  const sync = (path: string, id: string, home?: string) =>
    post(`/${path}/sync`, home, {}, { user: 'ada', type: 'item', id, after: {}, changes: [update(like)] });

  it('go to the deployment of the request or of the controller, and return a part of the session header', async () => {
    const parts = [
      (await sync('live', 'live', 'europe')).body.session,
      (await sync('global-live', 'live')).body.session,
    ];
    expect(parts).toEqual([expect.stringMatching(/^europe=./), expect.stringMatching(/^global=./)]);
    expect(await likesOf('live')).toEqual([1, 1, 0]);
    expect((await post('/both/live', 'europe', { 'atoll-session': parts.join() })).status).toBe(201);
  });

  it.each([undefined, 'constructor', 'throw'])(
    'keep their changes in the browser if the name is %s',
    async (home) => {
      expect((await sync('live', 'homeless', home)).body).toMatchObject({ status: 503, retryable: true });
      expect(await likesOf('homeless')).toEqual([0, 0, 0]);
    },
  );

  it('ask the browser to sign in if deploymentOf throws a 401', async () => {
    expect((await sync('live', 'homeless', 'expired')).body).toMatchObject({
      status: 401,
      code: 'unauthenticated',
    });
  });

  it('send no pending change to the home of another tenant of the user', async () => {
    const logged = vi.spyOn(Logger.prototype, 'error');
    onTestFinished(() => logged.mockRestore());
    let home = 'europe';
    const url = `${await app.getUrl()}/live`;
    const live = connectLive<LiveSchema>({ url, user: 'ada', headers: () => ({ 'x-home': home }) });
    onTestFinished(live.close);
    const item = live.item('tenant');
    item.change(like);
    await item.saved();

    home = 'america';
    item.change(like);
    await expect.poll(() => item.current().state).toMatch(/denied|fresh/);
    expect(item.current()).toMatchObject({ state: 'denied', pending: 1 });
    expect(() => item.change(like)).toThrow('belongs to another deployment');
    expect(String(logged.mock.calls)).toContain('put the tenant in the URL');

    home = 'europe';
    await item.saved();
    expect(await likesOf('tenant')).toEqual([0, 2, 0]);
  });

  it('share no rows between equal lists of two deployments', async () => {
    const watch = {
      user: 'ada',
      entities: [],
      queries: [{ type: 'item', index: 'byList', where: { list: 'equal' } }],
    };
    for (const home of ['europe', 'america'] as const)
      await itemsIn(home).update('row', { list: 'equal', any: `of ${home}` });
    expect(await readUntil('"of ', '/live/watch', 'europe', watch)).toContain('of europe');
    expect(await readUntil('"of ', '/live/watch', 'america', watch)).toContain('of america');
  });
});

describe('the start', () => {
  const single = () => AtollModule.forRoot({ ...deployments.europe, user: () => null });

  it.each(['reference', 'deep-hash'])(
    'fails with a second forRoot, with module ids by %s',
    async (moduleIdGeneratorAlgorithm) => {
      @Module({ imports: [single()] })
      class Feature {}
      await expect(create({ imports: [single(), Feature] }, { moduleIdGeneratorAlgorithm })).rejects.toThrow(
        'is imported twice',
      );
    },
  );

  it('allows an import of the module without forRoot', async () => {
    @Module({ imports: [AtollModule] })
    class Feature {}
    await (await create({ imports: [single(), Feature] })).close();
  });

  it('rejects a second @OnChange on one method', () => {
    const descriptor = { value: () => undefined };
    OnChange('cart', { deployment: 'europe' })({}, 'changed', descriptor);
    expect(() => OnChange('cart', { deployment: 'america' })({}, 'changed', descriptor)).toThrow('twice');
  });

  it('allows one forRoot in two modules, beside another application', async () => {
    const atoll = single();
    @Module({ imports: [atoll] })
    class Feature {}
    const other = await create({ imports: [atoll, Feature] });
    onTestFinished(() => other.close());
    expect(await other.get<AtollClient>(ATOLL_CLIENT).isReady()).toBe(true);
    expect(() => other.get(AtollDeployments).client('europe')).toThrow('has no option deployments');
  });

  it.each([
    [{ deployments: {} }, 'at least one deployment'],
    [{ deployments: { 'a=b': {} } }, 'a name must have 1 to 32 characters from a-z'],
    [{ deployments: { Europe: {} } }, 'a name must have 1 to 32 characters from a-z'],
    [{ deploymentOf: undefined }, 'needs the option deploymentOf'],
    [{ nearest: 'us' }, 'there is no option "nearest"'],
  ])('fails with the options %j', async (wrong, message) => {
    await expect(
      create({ imports: [AtollModule.forRoot({ ...optionsOf(), ...wrong } as never)] }),
    ).rejects.toThrow(message);
  });

  it('fails with a change handler that names no deployment', async () => {
    class Cache {
      @OnChange('item')
      onItem() {}
    }
    const other = await create({ imports: [AtollModule.forRoot(optionsOf())], providers: [Cache] });
    await expect(other.init()).rejects.toThrow('the option deployment of @OnChange at Cache.onItem');
  });

  it('provides no default client', () => {
    expect(() => app.get<AtollClient>(ATOLL_CLIENT).session()).toThrow('inject AtollDeployments');
  });
});

describe('a call to a service with further deployments', () => {
  it('leaves one short header after parallel calls, also for a deployment without a session', async () => {
    for (const name of names) servers[name].cut();
    onTestFinished(() => names.forEach((name) => servers[name].heal()));
    const sessions = app.get<AtollSessions<LiveSchema, Name>>(AtollSessions);
    const url = await app.getUrl();
    await sessions.run({ user: 'ada' }, async (sessionIn) => {
      const session = sessionIn('global');
      const init = { method: 'POST', headers: { 'x-home': 'europe' } };
      const ids = Array.from({ length: 24 }, () => randomUUID());
      await Promise.all(ids.map((id) => callHttp(session, id, `${url}/both/${id}`, init)));
      const header = session.headersFor('look')['atoll-session'];
      expect(header?.length).toBeLessThanOrEqual(2_048);
      expect(header).toMatch(/europe=/);
    });
  });

  it('brings back the tokens of all, and rejects a token without a name', async () => {
    const caller = await create({
      imports: [AtollModule.forRoot({ ...optionsOf(), deployments: { global: deployments.global } })],
    });
    onTestFinished(() => caller.close());
    const sessions = caller.get<AtollSessions<LiveSchema, Name>>(AtollSessions);
    const url = `${await app.getUrl()}/both/${randomUUID()}`;
    await sessions.run({ user: 'ada' }, async (sessionIn) => {
      const session = sessionIn('global');
      const header = () => session.headersFor('look')['atoll-session'];
      const call = async (purpose: string) => {
        const response = await callHttp(session, purpose, url, {
          method: 'POST',
          headers: { 'x-home': 'europe' },
        });
        return String(response.headers.get('atoll-session')).split(',');
      };
      const concurrent = await Promise.all([call('first'), call('second')]);
      expect(new Set(header()?.split(','))).toEqual(new Set(concurrent.flat()));
      const last = (await call('third')).toSorted();
      expect(last).toEqual([expect.stringMatching(/^europe=/), `global=${session.token}`]);
      expect(() => session.addToken(session.token)).toThrow('both need it');
      expect(header()?.split(',').toSorted()).toEqual(last);
    });
  });
});
