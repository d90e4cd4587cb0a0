import 'reflect-metadata';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import { ApolloDriver } from '@nestjs/apollo';
import * as nest from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import * as graphql from '@nestjs/graphql';
import * as microservices from '@nestjs/microservices';
import ts from 'typescript';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import * as zod from 'zod';
import * as atollClient from '@atoll/client';
import * as atollNest from '@atoll/nestjs';
import * as atollSchema from '@atoll/schema';
import type { TestAtoll } from '@atoll/testing';
import { freePort } from '../api/free-port.js';
import { readText, trackedFiles } from '../conventions/repository.js';
import { codeBlocksOf, type CodeBlock } from '../docs/code-blocks.js';
import { guideFiles } from '../docs/guide-files.js';
import { sized } from '../scenario-size.js';
import { forbidWarnings, post, useRegions, write } from './use-regions.js';

/* Runs each snippet of the guides that writes, as it is written there, as the handler of a request. */

forbidWarnings();

type Regions = TestAtoll<atollSchema.Atoll, 'us' | 'eu'>;
type Session = atollClient.Session<atollSchema.Atoll>;

const packages = {
  '@nestjs/common': nest,
  '@nestjs/graphql': graphql,
  '@nestjs/microservices': microservices,
  '@atoll/client': atollClient,
  '@atoll/nestjs': atollNest,
  '@atoll/schema': atollSchema,
  zod,
};

const blocksOf = (guide: string) => codeBlocksOf(readText(`docs/guides/${guide}.md`));
const schemaOf = (guide: string, file = 'atoll.config.ts'): string =>
  [guide, 'modelling'].flatMap(blocksOf).find((block) => block.file === file)!.code;
const sessionOf = (client: atollClient.AtollClient<atollSchema.Atoll>, key: string, user = 'ada'): Session =>
  client.session({ request: { key, user, content: null } });

/** The statements of a handler: a snippet that awaits a write at its top level, and is no test. */
const isHandler = ({ language, code, file }: CodeBlock): boolean =>
  language === 'ts' &&
  file === undefined &&
  !/^export |@atoll\/testing/m.test(code) &&
  /await [\w.]+\.(create|update|change|delete|restore|batch|transact|take|withReservation)\(/.test(code);

async function writeConflictingCoupons(atoll: Regions): Promise<void> {
  await atoll.cut('eu');
  for (const region of ['us', 'eu'] as const) await write(atoll.in[region], 'cart', '42', { coupon: region });
  await atoll.heal();
}

/** The data that the snippets of each guide expect. */
const setUps: Readonly<Record<string, (atoll: Regions, code: string) => Promise<unknown>>> = {
  async conflicts(atoll) {
    await write(atoll.in.us, 'cart', '42', { slot: 'evening' });
    await writeConflictingCoupons(atoll);
  },
  events: async () => undefined,
  services: async () => undefined,
  async 'stock-and-payments'({ in: { us } }, code) {
    for (const id of ['tea', 'cup', 'concert']) await write(us, 'stock', id, { units: { increment: 100 } });
    await write(us, 'wallet', 'acme:ann', { cents: { increment: 500 } });
    if (code.includes("'refunded'")) await write(us, 'order', '17', { status: 'paid' });
  },
  'unique-values': async () => undefined,
  async writing({ in: { us } }) {
    for (const id of '123')
      await write(us, 'card', id, {
        title: 'Plan',
        owner: 'ada',
        votes: { increment: 5 },
        labels: { add: ['old'] },
      });
  },
};

it('has a set-up for each guide with a handler', () => {
  const guides = trackedFiles().flatMap((path) => /^docs\/guides\/(.+)\.md$/.exec(path)?.[1] ?? []);
  expect(guides.filter((guide) => blocksOf(guide).some(isHandler))).toEqual(Object.keys(setUps));
});

/** Each guide starts its own regions, and each run of a snippet resets them. */
const checkedGuides = sized({ short: ['stock-and-payments', 'writing'], full: Object.keys(setUps) });

describe.each(checkedGuides)('a snippet of %s.md is safe to repeat', (guide) => {
  const regions = useRegions(schemaOf(guide));

  it.each(blocksOf(guide).filter(isHandler))('in line $line', async ({ code }) => {
    const client = atollClient.connectAtoll<atollSchema.Atoll>(regions.options());
    onTestFinished(() => client.close());
    const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2024 };
    const { outputText } = ts.transpileModule(code, { compilerOptions });
    // The provider is idempotent, as the guides require.
    const payments = new Set<string>();
    await regions.atoll.checkRetries({
      async setUp() {
        payments.clear();
        await setUps[guide]!(regions.atoll, code);
      },
      async request(key) {
        const session = sessionOf(client, key);
        const shown: unknown[] = [];
        const given = {
          exports: {},
          require: () => ({ ...atollClient, connectAtoll: () => client }),
          process: { env: { CLAIM_SECRET: 's'.repeat(32) } },
          console: { error: (value: unknown) => shown.push(value) },
          atoll: client,
          session,
          shopper: session,
          clerk: sessionOf(client, key, 'clerk'),
          request: { headers: { 'idempotency-key': key }, user: { id: 'ada' } },
          show: (value: unknown) => shown.push(value),
          charge: async (order: string) => payments.add(`charge ${order}`) && order,
          payBack: async (order: string) => void payments.add(`pay back ${order}`),
          CardDeclined: class extends Error {},
        };
        const names = Object.keys(given).join();
        await runInThisContext(`async (${names}) => {{${outputText}\n}}`)(...Object.values(given));
        return { shown, payments };
      },
    });
  });
});

async function startApp(metadata: nest.ModuleMetadata, transports: readonly object[] = []) {
  @nest.Module(metadata)
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false });
  for (const transport of transports) app.connectMicroservice(transport, { inheritAppConfig: true });
  await app.startAllMicroservices();
  await app.listen(0, '127.0.0.1');
  return app;
}

describe('the delete of writing.md in Nest', () => {
  const regions = useRegions(schemaOf('writing'));
  const { code } = blocksOf('writing').find((block) => block.code.includes('ifUnchanged: card'))!;
  const remove = runInThisContext(`async (session, request) => {${code}\n}`);

  @nest.Controller()
  class Cards {
    @nest.Post()
    remove(@atollNest.AtollSession() session: Session) {
      return remove(session, { user: { id: 'ada' } });
    }
  }

  it('succeeds in its retry, and fails in a later request', async () => {
    const atoll = atollNest.AtollModule.forRoot({ ...regions.options(), user: () => 'ada' });
    const app = await startApp({ imports: [atoll], controllers: [Cards] });
    onTestFinished(() => app.close());
    const url = await app.getUrl();
    await regions.atoll.checkRetries({
      setUp: () => setUps['writing']!(regions.atoll, code),
      request: (key) => post(url, key),
    });
    const later = await fetch(url, { method: 'POST', headers: { 'idempotency-key': crypto.randomUUID() } });
    expect(later.status).toBe(412);
  });
});

describe('the tutorial', { tags: 'long' }, () => {
  const load = guideFiles('../start', packages);
  const regions = useRegions(schemaOf('../start', 'src/atoll.config.ts'));

  it('has a vote that is safe to repeat', async () => {
    const { CardsModule } = load<{ CardsModule: { forRoot(options: object): nest.DynamicModule } }>(
      './src/cards.module.js',
    );
    const app = await startApp({ imports: [CardsModule.forRoot(regions.options())] });
    onTestFinished(() => app.close());
    await regions.atoll.checkRetries({
      request: async (key) => post(`${await app.getUrl()}/cards/1/votes`, key),
    });
  });
});

describe.each([
  ['conflicts', 'dynamo-cart', 'putItem', ['42', 'tea', 2]],
  ['data-residency', 'directory', 'signUp', ['acme', 'europe']],
])('a function of %s.md is safe to repeat', { tags: 'long' }, (guide, file, name, given) => {
  const regions = useRegions(
    guide === 'conflicts'
      ? `${schemaOf(guide, `${file}.ts`)}\nexport default schema;`
      : schemaOf(guide, `${file}.config.ts`),
  );

  it(name, async () => {
    const handle = guideFiles(
      guide,
      packages,
    )<Record<string, (...given: unknown[]) => unknown>>(`./${file}.js`)[name]!;
    const client = atollClient.connectAtoll<atollSchema.Atoll>(regions.options());
    onTestFinished(() => client.close());
    await regions.atoll.checkRetries({ request: (key) => handle(sessionOf(client, key), ...given) });
  });
});

describe('a handler of microservices.md is safe to repeat', () => {
  const regions = useRegions(schemaOf('microservices'));
  const load = guideFiles('microservices', packages);
  const classIn = (file: string, name: string) => load<Record<string, nest.Type>>(`./${file}.js`)[name]!;
  const [CartsService, DailyTeaJob] = [
    classIn('carts.service', 'CartsService'),
    classIn('daily-tea.job', 'DailyTeaJob'),
  ];
  const GiftsConsumer = classIn('gift-messages', 'GiftsConsumer');
  const apps = {} as Record<'carts' | 'http' | 'grpc', nest.INestApplication>;
  const line = { cart: '42', sku: 'cup' };

  @nest.Controller()
  class CartsController {
    constructor(
      @nest.Inject(CartsService)
      private readonly service: { add(session: Session, line: object): Promise<void> },
    ) {}

    @nest.Post('lines')
    post(@nest.Body() body: object, @atollNest.AtollSession() session: Session) {
      return this.add(body, session);
    }

    @microservices.GrpcMethod('Carts')
    async add(@microservices.Payload() body: object, @atollNest.AtollSession() session: Session) {
      await this.service.add(session, body);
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

  beforeAll(async () => {
    const atollIn = (region: string) =>
      atollNest.AtollModule.forRoot({ ...regions.options(region), user: () => 'ada' });
    const protoPath = join(import.meta.dirname, '../docs/carts.proto');
    const options = { url: `127.0.0.1:${await freePort()}`, package: 'shop', protoPath };
    const grpc = { transport: microservices.Transport.GRPC, options } as const;
    const carts = {
      imports: [atollIn('eu'), graphql.GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true })],
      controllers: [CartsController, GiftsConsumer],
      providers: [CartsService, DailyTeaJob, ReadyResolver, classIn('carts.resolver', 'CartsResolver')],
    };
    apps.carts = await startApp(carts, [grpc]);
    vi.stubEnv('CARTS_URL', await apps.carts.getUrl());
    for (const protocol of ['http', 'grpc'] as const)
      apps[protocol] = await startApp({
        imports: [atollIn('us'), microservices.ClientsModule.register([{ name: 'CARTS', ...grpc }])],
        controllers: [classIn(`${protocol}-gifts.controller`, 'GiftsController')],
      });
  });
  afterAll(async () => {
    vi.unstubAllEnvs();
    for (const app of Object.values(apps).toReversed()) await app.close();
  });

  const add = 'add(cart: "42", sku: "tea")';
  it.each<[string, (key: string) => Promise<unknown>]>([
    ['with a call over HTTP', async (key) => post(`${await apps.http.getUrl()}/gifts/42`, key)],
    ['with a call over gRPC', async (key) => post(`${await apps.grpc.getUrl()}/gifts/42`, key)],
    ['in a job', () => apps.carts.get(DailyTeaJob).addTea('42', '2030-05-01')],
    [
      'for a message',
      (key) => apps.carts.get(GiftsConsumer).receive({ line, headers: { 'idempotency-key': key } }),
    ],
    [
      'in GraphQL',
      async (key) => post(`${await apps.carts.getUrl()}/graphql`, key, { query: `mutation { ${add} }` }),
    ],
  ])('%s', async (_, request) => {
    expect(await regions.atoll.checkRetries({ request })).toEqual(['update lines of cart/42']);
  });
});
