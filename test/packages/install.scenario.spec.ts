import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { repositoryRoot } from '../paths.js';

/** Installs run on a busy machine and may fetch packages. */
const installMillisMax = 600_000;

const installOptions = ['--no-audit', '--no-fund', '--loglevel=error'];

/** Outside the repository: nothing is found in a folder above. */
let scratch: string;

/** Runs a command to its end and returns what it printed. Fails with that text when the exit code is not 0. */
async function run(command: string, args: readonly string[], cwd: string): Promise<string> {
  const child = spawn(command, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text) => (output += text));
  const [code] = (await once(child, 'close')) as [number | null];
  expect(code, `${command} ${args.join(' ')}\n${output}`).toBe(0);
  return output;
}

const programOf = (folder: string, name: string): string => join(folder, 'node_modules', '.bin', name);

/** Packs everything that is published, as the first page describes, and returns the tarball of each package. */
async function packAll(): Promise<ReadonlyMap<string, string>> {
  await run('npm', ['run', '--silent', 'pack'], repositoryRoot);
  const packages = join(repositoryRoot, 'dist', 'packages');
  const files = await readdir(packages);
  return new Map(files.map((file) => [file.replace(/^atoll-(.*)-.*$/, '@atoll/$1'), join(packages, file)]));
}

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

const declaration = `
import { defineAtoll } from '@atoll/schema';
import { cart } from './cart.js';

export default defineAtoll({ entities: { cart } });
`;

const cart = `
import { addWinsMap, counter, entity, lastWriterWins } from '@atoll/schema';
import { z } from 'zod';

export const cart = entity({ fields: { lines: addWinsMap(counter()), coupon: lastWriterWins(z.string()) } });
`;

const typedClient = `
import type { EntityOperation } from '@atoll/schema';
import declaration from './atoll.config.js';

type Cart = typeof declaration.entities.cart;
export const add: EntityOperation<Cart> = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 2 } };
// @ts-expect-error a coupon is text
export const wrong: EntityOperation<Cart> = { field: 'coupon', op: 'set', value: 3 };
`;

const typedPage = `
import { connectLive } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';
import type declaration from './atoll.config.js';

const cart = connectLive<typeof declaration>({ url: '/live', person: 'ann' }).cart('42');
export const tea: number | undefined = cart.current().value?.lines.tea;
// @ts-expect-error a coupon is text
cart.change({ field: 'coupon', op: 'set', value: 3 });
// @ts-expect-error a coupon is a register
liveText(cart, 'coupon');
`;

const compilerOptions = {
  target: 'es2023',
  module: 'nodenext',
  strict: true,
  noEmit: true,
  skipLibCheck: false,
  types: ['node'],
  exactOptionalPropertyTypes: true,
};

/** A test of a service, as its author writes it. The declaration lies in another folder, with another copy of the schema package. */
const partitionTest = (config: string): string => `
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import type declaration from '../service/atoll.config.ts';

let atoll: TestAtoll<typeof declaration>;
before(async () => {
  atoll = await startAtoll({ config: ${JSON.stringify(config)} });
});
after(() => atoll?.stop());

test('a removal takes what its region had seen, and not what was added meanwhile', async () => {
  const add = (key: string, by: number) => ({ field: 'lines', op: 'at', key, then: { op: 'increment', by } }) as const;
  const lines = () => atoll.everywhere(async (region) => (await region.cart.read('42')).value?.lines);
  await atoll.in.us.cart.change('42', [add('tea', 2), add('cup', 1)]);
  await atoll.converged();
  assert.deepEqual(await lines(), Array(3).fill({ cup: 1, tea: 2 }));

  await atoll.cut('us');
  await atoll.in.us.cart.change('42', { field: 'lines', op: 'remove', key: 'tea' });
  await atoll.in.eu.cart.change('42', add('tea', 3));
  await atoll.heal();
  await atoll.converged();
  assert.deepEqual(await lines(), Array(3).fill({ cup: 1, tea: 3 }));
});
`;

let tarballs: ReadonlyMap<string, string>;
let service: string;
let tests: string;

beforeAll(async () => {
  scratch = await mkdtemp(join(tmpdir(), 'atoll-packages-'));
  tarballs = await packAll();
  const of = (...names: readonly string[]): string[] =>
    names.map((name) => tarballs.get(`@atoll/${name}`) ?? name);
  const forService = of('schema', 'client', 'api', 'core');
  const forTests = [...forService, ...of('testing', 'cli', 'devstack', 'region', 'adapters', 'engine')];
  const compiler = ['typescript', '@types/node'];
  [service, tests] = await Promise.all([
    project('service', forService, ['zod', ...compiler]),
    project('tests', forTests, compiler),
  ]);
  await writeFile(join(service, 'atoll.config.ts'), declaration);
  await writeFile(join(service, 'cart.ts'), cart);
}, installMillisMax);

afterAll(() => rm(scratch, { recursive: true, force: true }));

async function copyShop(name: string): Promise<string> {
  const shop = join(scratch, name);
  await cp(join(repositoryRoot, 'examples', 'shop'), shop, { recursive: true });
  return shop;
}

let lastWithRegions: Promise<unknown> = Promise.resolve();

/** Like `run`, for a command that starts regions. Those run one after another, while the other tests install and compile. */
function runWithRegions(command: string, args: readonly string[], cwd: string): Promise<string> {
  const running = lastWithRegions.then(() => run(command, args, cwd));
  lastWithRegions = Promise.allSettled([running]);
  return running;
}

describe.concurrent(
  'the published packages, installed outside the repository',
  { timeout: installMillisMax },
  () => {
    it('compile a declaration and what is typed by it', async () => {
      await writeFile(join(service, 'client.ts'), typedClient);
      await writeFile(join(service, 'page.ts'), typedPage);
      await writeFile(join(service, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
      await run(programOf(service, 'tsc'), ['-p', '.'], service);
    });

    it('merge a removal with a concurrent add, in a typed test with three regions', async () => {
      await writeFile(join(tests, 'cart.test.ts'), partitionTest(join(service, 'atoll.config.ts')));
      const options = { ...compilerOptions, allowImportingTsExtensions: true };
      await writeFile(join(tests, 'tsconfig.json'), JSON.stringify({ compilerOptions: options }));
      await run(programOf(tests, 'tsc'), ['-p', '.'], tests);
      await runWithRegions(process.execPath, ['--test', 'cart.test.ts'], tests);
    });

    it('run the example shop with Nest 11 and Jest in CommonJS', async () => {
      const shop = await copyShop('shop');
      await run('npm', ['install', ...installOptions, '--prefer-offline', ...tarballs.values()], shop);
      await run(programOf(shop, 'tsc'), ['--noEmit', '-p', '.'], shop);
      await runWithRegions(programOf(shop, 'jest'), [], shop);
    });

    it('run the example shop with the current Nest', async () => {
      const shop = await copyShop('current-shop');
      await run('npm', ['pkg', 'delete', 'devDependencies'], shop);
      const current = ['common', 'core', 'platform-express'].map((name) => `@nestjs/${name}@latest`);
      await run('npm', ['install', ...installOptions, ...tarballs.values(), ...current, 'vitest'], shop);
      const args = ['run', '--globals', '--testTimeout=180000', '--hookTimeout=180000'];
      await runWithRegions(programOf(shop, 'vitest'), args, shop);
    });

    it('build the example board', async () => {
      const board = join(scratch, 'board');
      const filter = (path: string): boolean => basename(path) !== 'dist';
      await cp(join(repositoryRoot, 'examples', 'board'), board, { recursive: true, filter });
      await run('npm', ['install', ...installOptions, '--prefer-offline', ...tarballs.values()], board);
      await run('npm', ['run', 'build'], board);
    });

    it('have a command line', async () => {
      expect(
        await run('npx', ['--no', '--', 'atoll', '--output', 'text', 'region', '--help'], tests),
      ).toContain('kill all service processes');
    });
  },
);
