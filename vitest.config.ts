import { createRequire } from 'node:module';
import { defineConfig, type Plugin, type UserProjectConfigExport } from 'vitest/config';
import { prepareProcess } from './scripts/node.mjs';

// Ends Vitest with the script that has started it.
prepareProcess();

/** Resolves `@atoll/...` imports to source files, so that tests never use an outdated build. */
const conditions = ['atoll-source', 'node'];

/** Nest needs decorator metadata for constructor types. */
const oxc = { decorator: { legacy: true, emitDecoratorMetadata: true } };

/** test/packages/nest-versions.long.spec.ts sets the variable. */
const nestFolder = process.env.ATOLL_NEST_FOLDER;

/** Gives services the Nest that is installed in a folder. The regions keep their own. */
function nestFrom(folder: string): Plugin {
  const require = createRequire(`${folder}/package.json`);
  const ofRegion = /\/apps\/region\/|\/memory-api-servers\.ts$/;
  return {
    name: 'other-nest',
    enforce: 'pre',
    resolveId: (name, importer = '') =>
      name.startsWith('@nestjs/') && !ofRegion.test(importer) ? require.resolve(name) : null,
  };
}

const shared = {
  resolve: { conditions },
  ssr: { resolve: { conditions, externalConditions: ['node'] } },
  // Vitest loads global setups in a separate environment.
  environments: { __vitest__: { resolve: { conditions } } },
  oxc,
};

const never = ['**/node_modules/**', '**/dist/**', 'test/conventions/planted/**'];
/**
 * Tests also wait for timers, files and child processes, so two workers would leave two cores partly idle.
 */
const unitWorkers = 3;
const isFullSize = process.env.ATOLL_SCENARIOS === 'full';
const seconds = (count: number): number => count * 1000;

interface ProjectOptions {
  readonly include: readonly string[];
  readonly exclude?: readonly string[];
  /**
   * Of a test, a hook and `expect.poll`. It only ends what would never end: a busy machine takes ten times as
   * long.
   */
  readonly timeoutMillis: number;
  /** Test files that run at the same time. Default: 2, one per core of a small machine. */
  readonly workers?: number;
  readonly globalSetup?: string;
  /** Run before each test file. */
  readonly setupFiles?: readonly string[];
  /** Runs several files in one process, one after another. For suites that keep no state in modules. */
  readonly reuseWorkers?: boolean;
  /** `test` and `expect` need no import. The tests of the examples also run with Jest. */
  readonly globals?: boolean;
  readonly nodeOptions?: readonly string[];
}

function project(
  name: string,
  {
    include,
    exclude = [],
    timeoutMillis,
    workers = 2,
    globalSetup,
    setupFiles = [],
    reuseWorkers = false,
    globals = false,
    nodeOptions = [],
  }: ProjectOptions,
): UserProjectConfigExport {
  return {
    ...shared,
    test: {
      name,
      include: [...include],
      exclude: [...never, ...exclude],
      environment: 'node',
      globals,
      tags: [{ name: 'long', description: 'The gate leaves this test out. `npm run test:long` runs it.' }],
      setupFiles: [
        './test/fixed-seed.ts',
        './test/report-seed.ts',
        ...setupFiles,
        ...(process.env.ATOLL_SHARE_ALL_CALLS ? ['./test/share-all-calls.ts'] : []),
        ...(nestFolder ? ['./test/check-loaded-nest.ts'] : []),
      ],
      // The cache keeps the resolved paths of imports, and would mix the Nest of different folders.
      fsModuleCache: nestFolder === undefined,
      pool: 'forks',
      execArgv: [...nodeOptions],
      testTimeout: timeoutMillis,
      hookTimeout: timeoutMillis,
      expect: { poll: { timeout: timeoutMillis, interval: globalSetup === undefined ? 10 : 50 } },
      fileParallelism: workers > 1,
      maxWorkers: workers,
      // A filter can match files of several projects. Only those with the same number of workers can run
      // together.
      sequence: { groupOrder: workers },
      isolate: !reuseWorkers,
      ...(globalSetup === undefined ? {} : { globalSetup }),
    },
  };
}

// Node 26 sometimes spins for ever in `CleanupHandles` after the last test. `process.exit` skips that
// teardown. Vitest loads this file once per project, and one listener is enough.
process.off('beforeExit', process.exit).once('beforeExit', process.exit);

export default defineConfig({
  ...shared,
  plugins: nestFolder ? [nestFrom(nestFolder)] : [],
  test: {
    // A name begins with the suite of the project: see scripts/test-suites.mjs.
    projects: [
      project('in-memory:unit', {
        include: [
          '{libs,apps}/**/*.spec.ts',
          'test/{api,bench,compatibility,histories,retries,transcripts}/**/*.spec.ts',
        ],
        exclude: ['**/*.{property,it}.*'],
        timeoutMillis: seconds(90),
        workers: unitWorkers,
        reuseWorkers: true,
      }),
      project('in-memory:properties', {
        include: ['libs/**/*.property.*spec.ts'],
        timeoutMillis: seconds(600),
        workers: unitWorkers,
        reuseWorkers: true,
      }),
      // These files measure the heap. V8 must not free old code meanwhile, and no compilation in the
      // background may keep objects.
      project('in-memory:heap', {
        include: ['test/memory/**/*.spec.ts'],
        timeoutMillis: seconds(120),
        workers: unitWorkers,
        nodeOptions: ['--no-flush-bytecode', '--no-concurrent-recompilation'],
      }),
      project('in-memory:conventions', {
        include: ['test/{conventions,docs}/**/*.spec.ts'],
        timeoutMillis: seconds(300),
        workers: unitWorkers,
      }),
      project('in-memory:simulation', {
        include: ['test/{simulation,client-simulation,model}/**/*.spec.ts'],
        // In the full size, one test runs hundreds of seeds.
        timeoutMillis: seconds(isFullSize ? 7_200 : 1_800),
        workers: unitWorkers,
      }),
      // Each file uses servers or databases of its own, and mostly waits for them.
      project('adapters', {
        include: ['{libs,apps,test/compatibility}/**/*.it.{gate,long}.spec.ts'],
        timeoutMillis: seconds(120),
        workers: 4,
        globalSetup: './test/integration/global-setup.ts',
      }),
      // These files need both cores.
      project('integration', {
        include: ['test/integration/**/*.spec.ts'],
        timeoutMillis: seconds(120),
        workers: 1,
        globalSetup: './test/integration/global-setup.ts',
      }),
      project('packages', {
        include: ['test/packages/**/*.spec.ts', 'examples/shop/test/mailer.spec.ts'],
        timeoutMillis: seconds(400),
        setupFiles: ['./test/packages/fixed-releases.ts'],
        globals: true,
        workers: 1,
      }),
      project('containers', {
        include: ['test/containers/**/*.spec.ts', 'examples/shop/test/{shop,*confirmation}.spec.ts'],
        timeoutMillis: seconds(600),
        globals: true,
        workers: 1,
        globalSetup: './test/containers/global-setup.ts',
      }),
    ],
  },
});
