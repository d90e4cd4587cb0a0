import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { brokenLinks } from '../conventions/broken-links.js';
import { readText, trackedFiles } from '../conventions/repository.js';
import { repositoryRoot } from '../paths.js';
import { isSearch, seed } from '../search.js';
import { addPackages, installMillisMax, packAll } from './pack-all.js';
import { run } from './run.js';

const installOptions = ['--no-audit', '--no-fund', '--loglevel=error'];

/** Outside the repository: nothing is found in a folder above. */
let scratch: string;

const programOf = (folder: string, name: string): string => join(folder, 'node_modules', '.bin', name);

/** An npm project with these packages, and with what they need of ours, all from tarballs. */
async function project(
  name: string,
  tarballs: readonly string[],
  others: readonly string[] = [],
): Promise<string> {
  const folder = join(scratch, name);
  await mkdir(folder);
  await writeFile(join(folder, 'package.json'), JSON.stringify({ name, private: true, type: 'module' }));
  await run('npm', ['install', ...installOptions, '--prefer-offline', ...tarballs, ...others], folder);
  return folder;
}

/** A verdict has the version of this repository, and a search the newest one. */
function withVersion(name: string): string {
  const { devDependencies } = JSON.parse(readText('package.json')) as {
    devDependencies: Record<string, string>;
  };
  return `${name}@${isSearch ? 'latest' : devDependencies[name]}`;
}

const schema = `
import { defineAtoll } from '@atoll/schema';
import { cart } from './cart.js';

export default defineAtoll({ entities: { cart } });
`;

const cart = `
import { addWinsMap, counter, entity, lastWriterWins } from '@atoll/schema';
import { z } from 'zod';

export const cart = entity({ fields: { lines: addWinsMap(counter()), coupon: lastWriterWins(z.string()) }, publish: { fields: ['lines', 'coupon'] } });
`;

const typedClient = `
import type { AtollClient } from '@atoll/client';
import type { EntityOperation } from '@atoll/schema';
import schema from './atoll.config.js';

type Cart = typeof schema.entities.cart;
export const add: EntityOperation<Cart> = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 2 } };
// @ts-expect-error a coupon is text
export const wrong: EntityOperation<Cart> = { field: 'coupon', op: 'set', value: 3 };
export const changes = (atoll: AtollClient<typeof schema>) => atoll.session().cart.follow();
`;

const typedBrowserClient = `
import { connectLive } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';
import type schema from './atoll.config.js';

const cart = connectLive<typeof schema>({ url: '/live', user: 'ann' }).cart('42');
export const tea: number | undefined = cart.current().value?.lines.tea;
// @ts-expect-error a coupon is text
cart.change({ field: 'coupon', op: 'set', value: 3 });
// @ts-expect-error a coupon is a register
liveText(cart, 'coupon');
`;

const clientOfOtherFolder = `
import type { DrillReport, StartOptions, TestAtoll } from '@atoll/testing';
import type schema from '../service/atoll.config.js';

export const teaIn = async (atoll: TestAtoll<typeof schema>): Promise<number | undefined> =>
  (await atoll.in.us.cart.read('42')).value?.lines.tea;
export const cartIn = (atoll: TestAtoll<typeof schema>) => atoll.in.us.cart.read('42');
export const partsOf = (report: DrillReport, { tokens }: StartOptions) => ({ ...report, tokens });
`;

const partitionedWrites = `
import { startAtoll } from '@atoll/testing';

const atoll = await startAtoll({ regions: ['us', 'eu'], servers: process.argv[2] === 'servers' });
try {
  await atoll.cut('eu');
  await atoll.in.us.cart.change('42', { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } });
  await atoll.in.eu.cart.change('42', { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 2 } });
  await atoll.heal();
  await atoll.converged();
  const teas = await atoll.everywhere(async (region) => (await region.cart.read('42')).value.lines.tea);
  console.log('teas: ' + teas.join());
  console.log('published: ' + (await atoll.published('us', 'cart')).length);
} finally {
  await atoll.stop();
}
`;

const compilerOptions = {
  target: 'es2023',
  module: 'nodenext',
  strict: true,
  noEmit: true,
  // As in a new Nest project. It fails for an inferred type that no entry point exports.
  declaration: true,
  skipLibCheck: false,
  types: ['node'],
  exactOptionalPropertyTypes: true,
};

let tarballs: ReadonlyMap<string, string>;
let service: string;

beforeAll(async () => {
  scratch = await mkdtemp(join(tmpdir(), 'atoll-packages-'));
  tarballs = await packAll();
  const ours = ['schema', 'client', 'api', 'core'].map((name) => tarballs.get(`@atoll/${name}`) ?? name);
  service = await project('service', ours, ['zod', 'typescript', '@types/node'].map(withVersion));
  await writeFile(join(service, 'atoll.config.ts'), schema);
  await writeFile(join(service, 'cart.ts'), cart);
}, installMillisMax);

afterAll(() => rm(scratch, { recursive: true, force: true }));

async function copyShop(name: string): Promise<string> {
  const shop = join(scratch, name);
  await cp(join(repositoryRoot, 'examples', 'shop'), shop, { recursive: true });
  return shop;
}

let lastWithRegions: Promise<unknown> = Promise.resolve();

/** Tests with regions run one after another, while the other tests install and compile. */
function withRegions<T>(work: () => Promise<T>): Promise<T> {
  const running = lastWithRegions.then(work);
  lastWithRegions = Promise.allSettled([running]);
  return running;
}

describe.concurrent(
  'the published packages, installed outside the repository',
  { timeout: installMillisMax },
  () => {
    it('compile a schema and what is typed by it', async () => {
      await writeFile(join(service, 'client.ts'), typedClient);
      await writeFile(join(service, 'browser.ts'), typedBrowserClient);
      await writeFile(join(service, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
      await run(programOf(service, 'tsc'), ['-p', '.'], service);
    });

    it('have the licence, and export no module that only their own package imports', async () => {
      const licence = await readFile(join(service, 'node_modules', '@atoll', 'core', 'LICENSE'), 'utf8');
      expect(licence).toBe(readText('LICENSE'));
      const require = createRequire(join(service, 'package.json'));
      expect(require.resolve('@atoll/api/proto/atoll/v1/atoll.proto')).toContain('node_modules');
      expect(() => require.resolve('@atoll/core/crdt/registers/min-max-register.js')).toThrow(
        'not defined by "exports"',
      );
    });

    it('have the guides and their index in the client, without a broken link', async () => {
      const client = join(service, 'node_modules', '@atoll', 'client');
      const pages = (await readdir(client, { recursive: true })).filter((path) => path.endsWith('.md'));
      const guides = trackedFiles().filter((path) => path.startsWith('docs/guides/'));
      expect(pages).toEqual(expect.arrayContaining(guides));
      expect(brokenLinks(client, [...pages, 'llms.txt'])).toEqual([]);

      const index = await readFile(join(client, 'llms.txt'), 'utf8');
      expect(guides.filter((path) => !index.includes(`](${path})`))).toEqual([]);
      expect(index).not.toMatch(/^- [^[]/m);
      expect(await readFile(join(client, 'README.md'), 'utf8')).toContain('@atoll/client/llms.txt');
    });

    it('have their sources in their source maps', async () => {
      const map = await readFile(join(service, 'node_modules/@atoll/client/dist/base/errors.js.map'), 'utf8');
      expect(JSON.parse(map).sourcesContent).toEqual([readText('libs/client/base/errors.ts')]);
    });

    it('start regions in memory and with servers, which merge the writes of a network partition', async () => {
      const kit = await project('kit', [...tarballs.values()], [withVersion('zod')]);
      await writeFile(join(kit, 'atoll.config.ts'), schema);
      await writeFile(join(kit, 'cart.ts'), cart);
      await writeFile(join(kit, 'writes.js'), partitionedWrites);
      for (const mode of ['memory', 'servers'])
        expect(await withRegions(() => run(process.execPath, ['writes.js', mode], kit))).toContain(
          'teas: 3,3\npublished: 2\n',
        );
      await run(programOf(kit, 'atoll'), ['schema', 'update'], kit);
      await run(programOf(kit, 'atoll'), ['build', 'atoll.config.ts', '--out', 'built.js'], kit);
    });

    it(
      'take a schema of another folder, which has its own copy of the schema package',
      { tags: 'long' },
      async () => {
        const other = await project(
          'other',
          [...tarballs.values()],
          ['zod', 'typescript', '@types/node'].map(withVersion),
        );
        await run(programOf(other, 'atoll'), ['schema', 'update', join(service, 'atoll.config.ts')], other);
        await run(
          programOf(other, 'atoll'),
          ['build', join(service, 'atoll.config.ts'), '--out', 'built.js'],
          other,
        );
        await writeFile(join(other, 'client.ts'), clientOfOtherFolder);
        await writeFile(
          join(other, 'tsconfig.json'),
          JSON.stringify({ compilerOptions, files: ['client.ts'] }),
        );
        await run(programOf(other, 'tsc'), ['-p', '.'], other);
      },
    );

    it(
      'run the example shop with Nest 11 and Jest in CommonJS, in memory and with servers',
      { tags: 'long' },
      async () => {
        const shop = await copyShop('shop');
        await addPackages('npm', shop);
        await run('npm', ['install', ...installOptions, '--prefer-offline'], shop);
        await run(programOf(shop, 'tsc'), ['--noEmit', '--declaration', '-p', '.'], shop);
        await withRegions(() => run('npm', ['test'], shop, { ...process.env, SEED: String(seed) }));
        await withRegions(() =>
          run('npm', ['run', 'test:servers', '--', 'shop.spec', 'confirmation.spec'], shop),
        );
      },
    );

    it(
      'run the example shop with the current Nest and Vitest, in memory and with servers',
      { tags: 'long' },
      async () => {
        const shop = await copyShop('current-shop');
        await run('npm', ['pkg', 'delete', 'devDependencies'], shop);
        const current = ['common', 'core', 'microservices', 'platform-express'].map(
          (name) => `@nestjs/${name}@latest`,
        );
        await run('npm', ['install', ...installOptions, ...tarballs.values(), ...current, 'vitest'], shop);
        const args = ['run', 'shop.spec', '--globals', '--testTimeout=180000', '--hookTimeout=180000'];
        for (const servers of [false, true])
          await withRegions(() =>
            run('env', [`ATOLL_TEST_SERVERS=${servers}`, programOf(shop, 'vitest'), ...args], shop),
          );
      },
    );

    it('build the example board', { tags: 'long' }, async () => {
      const board = join(scratch, 'board');
      const filter = (path: string): boolean => basename(path) !== 'dist';
      await cp(join(repositoryRoot, 'examples', 'board'), board, { recursive: true, filter });
      await addPackages('npm', board);
      await run('npm', ['install', ...installOptions, '--prefer-offline'], board);
      await run('npm', ['run', 'build'], board);
    });
  },
);
