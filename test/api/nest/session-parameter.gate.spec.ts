import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { Controller, Headers, Post, Req, type INestApplication } from '@nestjs/common';
import { AsyncSubject, firstValueFrom, mergeMap } from 'rxjs';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { connectAtoll, type AtollClient, type Session } from '@atoll/client';
import {
  ATOLL_CLIENT,
  AtollDeployments,
  AtollModule,
  AtollSession,
  AtollSessions,
  type InjectedClient,
} from '@atoll/nestjs';
import { sendRequest } from '../http-client.js';
import { like, type LiveSchema } from '../live/live-schema.js';
import { likeRegions } from './like-regions.js';
import { platforms, serve } from './serve.js';

type Task = () => Promise<unknown>;
type Enqueue = (task: Task) => Promise<unknown>;

/** Testcontainers installs it. It has no types. */
const AsyncLock = createRequire(import.meta.url)('async-lock') as new () => {
  acquire(key: string, task: Task): Promise<unknown>;
};

/** Each runs the task of a second request in the async context of the first, once `ready` has resolved. */
const sharedObjects: [string, (ready: Promise<void>) => Enqueue][] = [
  [
    'async-lock',
    (ready) => {
      const lock = new AsyncLock();
      return (task) => lock.acquire('votes', () => ready.then(task));
    },
  ],
  [
    'a queue in which a task starts the next, as p-limit 3',
    (ready) => {
      const queue: Task[] = [];
      const runFirst = () =>
        void queue[0]?.().then(() => {
          queue.shift();
          runFirst();
        });
      return (task) =>
        new Promise((resolve, reject) => {
          if (queue.push(() => ready.then(task).then(resolve, reject)) === 1) runFirst();
        });
    },
  ],
  [
    'a batch that its first caller dispatches, as DataLoader',
    (ready) => {
      const batch: Task[] = [];
      const dispatch = () => Promise.all(batch.splice(0).map((task) => task()));
      return (task) =>
        new Promise((resolve, reject) => {
          if (batch.push(() => task().then(resolve, reject)) === 1) void ready.then(dispatch);
        });
    },
  ],
  [
    'mergeMap on a client that connects',
    (ready) => {
      const connected = new AsyncSubject<void>();
      return (task) => {
        if (!connected.observed)
          void ready.then(() => {
            connected.next();
            connected.complete();
          });
        return firstValueFrom(connected.pipe(mergeMap(task)));
      };
    },
  ],
];

const { options, writersOf } = likeRegions();
const user = (request: { headers: Record<string, string> }) => request.headers['x-user']!;
const userOfContext = new AsyncLocalStorage<string>();

let app: INestApplication;
let base: string;
let sessions: AtollSessions<LiveSchema>;
let id: string;
let handler: (session: Session<LiveSchema>, request: object, name: string) => Promise<unknown>;
beforeEach(() => void (id = randomUUID()));

@Controller()
class Votes {
  @Post()
  async vote(
    @AtollSession() session: Session<LiveSchema>,
    @Req() request: object,
    @Headers('x-user') name: string,
  ) {
    await userOfContext.run(name, handler, session, request, name);
  }
}

function useApp(platform: (typeof platforms)[number]) {
  beforeAll(async () => {
    const imports = [AtollModule.forRoot({ ...options, user })];
    ({ app, base } = await serve(platform, { imports, controllers: [Votes] }));
    sessions = app.get(AtollSessions);
  });
  afterAll(() => app?.close());
}

const vote = ({ item }: Session<LiveSchema>) => item.change(id, like);
const post = (name: string) =>
  sendRequest(base, { url: '', headers: { 'x-user': name, 'idempotency-key': `${name}-${id}` } });

describe.each(platforms)('on %s', (platform) => {
  useApp(platform);

  describe.each(sharedObjects)("Bo's vote behind %s", (_, create) => {
    it.each<[string, (enqueue: Enqueue) => typeof handler]>([
      ['the parameter of the handler', (enqueue) => (session) => enqueue(() => vote(session))],
      [
        'resolve',
        (enqueue) => (_session, request) => enqueue(async () => vote(await sessions.resolve(request))),
      ],
      [
        'a run around the callback',
        (enqueue) => (_session, _request, name) =>
          sessions.run({ user: name, key: id }, (session) => enqueue(() => vote(session))),
      ],
      [
        'a run inside the callback',
        (enqueue) => (_session, _request, name) => enqueue(() => sessions.run({ user: name, key: id }, vote)),
      ],
    ])("is Bo's and counts once with %s", async (_way, handlerWith) => {
      const bothWait = Promise.withResolvers<void>();
      const enqueue = create(bothWait.promise);
      const contexts: unknown[] = [];
      let waiting = 0;
      handler = handlerWith((task) => {
        const result = enqueue(() => {
          contexts.push(userOfContext.getStore());
          return task();
        });
        waiting += 1;
        if (waiting === 2) bothWait.resolve();
        return result;
      });
      const ofAda = post('ada');
      await expect.poll(() => waiting).toBe(1);
      const responses = [...(await Promise.all([ofAda, post('bo')])), await post('bo')];
      expect(responses.map(({ status }) => status)).toEqual([201, 201, 201]);
      expect(contexts).toEqual(['ada', 'ada', 'bo']);
      expect((await writersOf(id)).toSorted()).toEqual(['ada', 'bo']);
    });
  });
});

describe('a provider without the session of its request', () => {
  useApp('express');
  const injected = () => app.get<InjectedClient<LiveSchema>>(ATOLL_CLIENT);
  const showsNewForms = /@AtollSession\(\) session.*detached: true/;

  it('cannot start a session that would count a retry twice', () => {
    for (const client of [injected(), app.get(AtollDeployments).client(undefined)]) {
      // @ts-expect-error It needs options.
      expect(() => client.session()).toThrow(showsNewForms);
      // @ts-expect-error A user is not enough.
      expect(() => client.session({ user: 'bo' })).toThrow(showsNewForms);
      for (const given of [
        null,
        {},
        { request: undefined },
        { request: null },
        { detached: false },
        { detached: 'no' },
      ])
        expect(() => client.session(given as never)).toThrow(showsNewForms);
    }
    // @ts-expect-error Code for an `AtollClient` may call `session()` without options.
    const plain: AtollClient<LiveSchema> = injected();
    expect(() => plain.session()).toThrow(showsNewForms);
  });

  it('cannot start such a session in one of several deployments', async () => {
    const deployments = { default: options };
    const imports = [AtollModule.forRoot({ deployments, deploymentOf: () => 'default', user })];
    const several = await serve('express', { imports });
    onTestFinished(() => several.app.close());
    const client = several.app.get(AtollDeployments).client<LiveSchema>('default');
    expect(() => client.session(undefined as never)).toThrow(showsNewForms);
    await vote(client.session({ detached: true, user: 'bo' }));
    expect(await writersOf(id)).toEqual(['bo']);
  });

  it('writes once with a request of its own, and each time in a detached session', async () => {
    for (const _ of ['first', 'retry']) {
      await vote(injected().session({ user: 'ada', request: { key: id, user: 'ada', content: null } }));
      await vote(injected().session({ user: 'bo', detached: true }));
    }
    expect((await writersOf(id)).toSorted()).toEqual(['ada', 'bo', 'bo']);
  });

  it('works with a client of connectAtoll too, as in a unit test', async () => {
    const client: InjectedClient<LiveSchema> = connectAtoll<LiveSchema>(options);
    onTestFinished(() => client.close());
    await vote(client.session({ user: 'bo', detached: true }));
    expect(await writersOf(id)).toEqual(['bo']);
  });
});
