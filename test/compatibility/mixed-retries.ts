import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import * as ownLibrary from '@atoll/client';
import { awaitConvergence, type RegionClient } from '@atoll/client/admin';
import { like } from './example-data.js';
import type schema from './schema.js';

type Library = Pick<typeof ownLibrary, 'connectAtoll'>;
type Session = ownLibrary.Session<typeof schema>;

/** The client library and the region of one attempt. */
interface Route {
  readonly library: 'earlier' | 'own';
  readonly region: string;
}

const savedText = 'All of us meet on Friday 🇩🇰, and Ada brings the cake.';

const entitiesOf = (key: string) => [
  ...['single', 'first', 'second'].map((name) => ({ type: 'item', id: `${key}:${name}` })),
  ...['single', 'from', 'to'].map((name) => ({ type: 'account', id: `${key}:${name}` })),
];

/** Adds a like to each entity of `entitiesOf`, with each kind of request. */
async function handle(session: Session, key: string): Promise<void> {
  const change = [like];
  await session.item.change(`${key}:single`, change);
  await session.account.change(`${key}:single`, change);
  await session.batch(
    ['first', 'second'].map((name) => ({ type: 'item', id: `${key}:${name}`, change }) as const),
  );
  await session.transact(
    ['from', 'to'].map((name) => ({ type: 'account', id: `${key}:${name}`, change }) as const),
  );
}

/**
 * Keyed requests whose attempts use the client libraries and the regions of both builds.
 */
export class MixedRetries {
  private readonly keys: string[] = [];
  /** By the id of the entity, which is also the key of the request. */
  private readonly saves = new Map<string, (session: Session) => Promise<unknown>>();

  private constructor(
    private readonly libraries: Readonly<Record<Route['library'], Library>>,
    private readonly urls: Readonly<Record<string, string>>,
  ) {}

  /** @param urls of a region that is upgraded first, and of one that is upgraded later */
  static async load(earlierLibrary: string, urls: Readonly<Record<string, string>>): Promise<MixedRetries> {
    const earlier = (await import(pathToFileURL(earlierLibrary).href)) as Library;
    return new MixedRetries({ earlier, own: ownLibrary }, urls);
  }

  private get routes(): readonly Route[] {
    return Object.keys(this.urls).flatMap((region) =>
      (['earlier', 'own'] as const).map((library) => ({ library, region })),
    );
  }

  /** Begins a request on each route, and then retries all. */
  async begin(): Promise<void> {
    for (const route of this.routes) {
      const key = randomUUID();
      this.keys.push(key);
      await this.attempt(route, key, handle);
    }
    await this.retry();
  }

  /** Each route saves a text of its own, and all routes retry that save at the same moment. */
  async saveTexts(admins: readonly RegionClient[]): Promise<void> {
    for (const route of this.routes) {
      const key = randomUUID();
      let version = '';
      await this.attempt(route, `${key}:created`, async ({ item }) => {
        ({ version } = await item.create(key, { body: 'We meet on Monday 🇩🇪, and Ada brings teh cake.' }));
      });
      await awaitConvergence(admins, 60_000);
      this.saves.set(key, ({ item }) =>
        item.update(key, { body: savedText }, { basedOn: { version, value: null } }),
      );
    }
    for (const [key, save] of this.saves)
      await Promise.all(this.routes.map((route) => this.attempt(route, key, save)));
  }

  /** Retries each request on each route. */
  async retry(): Promise<void> {
    for (const route of this.routes)
      await Promise.all(this.keys.map((key) => this.attempt(route, key, handle)));
  }

  /** A handler with a random id fails in its retry, if both attempts reach an upgraded region. */
  async checkSubstitute(region: string): Promise<void> {
    const key = randomUUID();
    const create = () =>
      this.attempt({ library: 'own', region }, key, (session) =>
        session.item.create(randomUUID(), { likes: 1 }),
      );
    await create();
    await assert.rejects(create, { code: 'mutation_reused' });
  }

  /** Call it after the regions have converged. */
  async findWrongCounts(admins: readonly RegionClient[]): Promise<readonly string[]> {
    const failures: string[] = [];
    for (const admin of admins)
      for (const entity of this.keys.flatMap(entitiesOf)) {
        const likes = Number((await admin.read(entity)).value?.likes ?? 0);
        if (likes !== 1) failures.push(`${admin.region} counts ${entity.type}/${entity.id} ${likes} times`);
      }
    for (const admin of admins)
      for (const id of this.saves.keys()) {
        const { value, conflicts } = await admin.read({ type: 'item', id });
        if (value?.body !== savedText || conflicts.length > 0)
          failures.push(`${admin.region} has ${JSON.stringify([value?.body, conflicts])} in item/${id}`);
      }
    return failures;
  }

  private async attempt(
    { library, region }: Route,
    key: string,
    handler: (session: Session, key: string) => Promise<unknown>,
  ): Promise<void> {
    const regions = { [region]: this.urls[region]! };
    const atoll = this.libraries[library].connectAtoll<typeof schema>({ regions, nearest: region });
    try {
      await handler(atoll.session({ request: { key, user: 'ada', content: null } }), key);
    } finally {
      atoll.close();
    }
  }
}
