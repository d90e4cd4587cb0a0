/** Runs the in-memory tests of `@atoll/nestjs` with other versions of Nest than those of the lock file. */
import { globSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { minVersion } from 'semver';
import { expect, it } from 'vitest';
import { readText } from '../conventions/repository.js';
import { repositoryRoot } from '../paths.js';
import { isSearch } from '../search.js';
import { nestPackagesOf, newestVersions, readManifest, type Versions } from './package-versions.js';
import { run } from './run.js';

/** Of one installation and its tests. A part of `test:long` has 30 minutes. */
const runMillisMax = 28 * 60_000;

const packages = nestPackagesOf(join(repositoryRoot, 'test'));

/** GraphQL has its own version numbers. These are the first that support the tests' Apollo Server 5. */
const oldestGraphql: Versions = { '@nestjs/apollo': '13.2.0', '@nestjs/graphql': '13.2.0' };

/** The platforms and transports are no peers of the module. They are released together with the core. */
function oldestVersions(): Versions {
  const peers = readManifest(join(repositoryRoot, 'libs', 'nestjs')).peerDependencies!;
  const oldestOf = (name: string): string =>
    oldestGraphql[name] ?? minVersion(peers[name] ?? peers['@nestjs/core']!)!.version;
  return Object.fromEntries(packages.map((name) => [name, oldestOf(name)]));
}

/** `@nestjs/apollo` 14.3.0 does not start on Fastify, even without Atoll. Any later version is tested. */
async function newestWorkingVersions(): Promise<Versions> {
  const versions = await newestVersions(packages);
  return versions['@nestjs/apollo'] === '14.3.0' ? { ...versions, '@nestjs/apollo': '14.2.2' } : versions;
}

/** The test files that import the module or Nest. Those in `apps` test the region, which has its own Nest. */
function filesWithNest(): string[] {
  const importsNest = /^(import|}).* from '(@atoll\/nestjs|@nestjs\/.+)';$/m;
  const files = globSync('{libs,test}/**/*.spec.ts', { cwd: repositoryRoot });
  return files.filter((file) => importsNest.test(readText(file)));
}

/** The board uses `StandardSchemaValidationPipe`, which is new in Nest 12. */
const needsNewNest = ['test/retries/examples.gate.spec.ts'];

async function install(folder: string, dependencies: Versions): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies }));
  // Inside the repository and without its peers, Nest shares rxjs, GraphQL and gRPC with the tests.
  await run('npm', ['install', '--legacy-peer-deps', '--ignore-scripts', '--no-audit'], folder);
}

it.for([isSearch ? 'newest' : 'oldest'])(
  'passes the tests of @atoll/nestjs with the %s Nest',
  { timeout: runMillisMax },
  async (age) => {
    const versions = age === 'oldest' ? oldestVersions() : await newestWorkingVersions();
    console.log(`The ${age} Nest:`, versions);
    const folder = join(repositoryRoot, '.cache', `nest-${age}`);
    await install(folder, versions);

    const files = filesWithNest().filter((file) => age === 'newest' || !needsNewNest.includes(file));
    const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--project=in-memory:*', ...files];
    const output = await run(process.execPath, vitest, repositoryRoot, {
      ...process.env,
      ATOLL_NEST_FOLDER: folder,
      ATOLL_SCENARIOS: 'short',
      NO_COLOR: '1',
    });
    console.log(output.match(/^ *(Test Files|Tests) .*/gm)?.join('\n'));
    expect(output).toMatch(/Tests +\d+ passed \(/);
    // test/check-loaded-nest.ts writes the file.
    expect(JSON.parse(await readFile(join(folder, 'loaded.json'), 'utf8'))).toEqual(versions);
  },
);
