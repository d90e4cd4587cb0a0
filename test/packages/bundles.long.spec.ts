import { execFile, spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { rolldown } from 'rolldown';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { regionProgram } from '@atoll/cli/dev/programs.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import { build } from '../build.js';
import { compiledModule, repositoryRoot } from '../paths.js';

const bundle = dirname(regionProgram);

beforeAll(build);

/**
 * Imports a file of the bundle in a new process. Returns the paths of all modules, in the order of loading.
 */
async function modulesLoadedBy(file: string): Promise<readonly string[]> {
  const script = `
    import { registerHooks } from 'node:module';
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });
    await import(${JSON.stringify(pathToFileURL(join(bundle, file)))});`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', script]);
  return stdout.split('\n');
}

describe('the bundle of a region', () => {
  it('names source files and their lines in a stack trace', async () => {
    const env = {
      ATOLL_REGION: 'us',
      ATOLL_POSTGRES_URL: 'postgres://atoll@127.0.0.1:1/atoll',
      ATOLL_KAFKA: 'us=127.0.0.1:1',
      ATOLL_HTTP: '127.0.0.1:0',
      ATOLL_GRPC: '127.0.0.1:1',
      ATOLL_CONFIG: compiledModule('api/schema.js'),
      ...keyEnvironment('us', createRegionKeys(['us'])),
    };
    const region = spawn(process.execPath, [regionProgram], { env });
    onTestFinished(() => void region.kill('SIGKILL'));
    const { value: logged = '' } = await createInterface({ input: region.stderr })
      [Symbol.asyncIterator]()
      .next();
    expect(logged).toContain('the database is not responding yet');
    const { stack } = JSON.parse(logged).error as { readonly stack: string };
    expect(stack).not.toContain('bundle');
    const [, file = '', line] = /^ +at .*?(libs\/\S+\.ts):(\d+)/m.exec(stack) ?? [];
    const lines = (await readFile(join(repositoryRoot, file), 'utf8')).split('\n');
    expect(lines[Number(line) - 1]).toContain('new ConnectionFailed(');
  });

  it('loads no Kafka client before one is chosen, and no package of this repository from outside', async () => {
    const loaded = await modulesLoadedBy('start-region.js');
    expect(
      loaded.filter((url) => /kafka|platformatic|\/libs\//.test(url.slice(repositoryRoot.length))),
    ).toEqual([]);
  });

  it('has the adapters in memory only for their own entry, which loads no Postgres and no Kafka', async () => {
    const codeOf = async (file: string): Promise<string> => {
      const urls = (await modulesLoadedBy(file)).filter((url) => url.startsWith(pathToFileURL(bundle).href));
      return (await Promise.all(urls.map((url) => readFile(new URL(url), 'utf8')))).join('');
    };
    const adapters = ['MemoryEventLog', 'PostgresShardStore', 'KafkaTransport'];
    const adaptersIn = (code: string) => adapters.filter((name) => code.includes(`${name} = class`));
    expect(adaptersIn(await codeOf('start-region.js'))).toEqual(['PostgresShardStore', 'KafkaTransport']);
    expect(adaptersIn(await codeOf('memory-stack.js'))).toEqual(['MemoryEventLog']);
  });

  it('has the licences of the packages in it', async () => {
    const text = await readFile(join(bundle, 'THIRD-PARTY-LICENSES.txt'), 'utf8');
    expect(text).toMatch(/^@nestjs\/core [\d.]+\n\n.*MIT License/m);
    expect(text).toMatch(/^prom-client [\d.]+\n\n\s*Apache License/m);
  });
});

it('the SBOM lists what the packages bundle and install, and no tool of this repository', async () => {
  const script = pathToFileURL(join(repositoryRoot, 'scripts', 'release', 'create-sbom.mjs')).href;
  const { createSbom } = (await import(script)) as {
    readonly createSbom: () => { readonly components: readonly Readonly<Record<'name' | 'scope', string>>[] };
  };
  const { components } = createSbom();
  const names = components.map(({ name }) => name);
  const bundled = ['fastify', '@nestjs/core', 'pg', 'yjs', 'preact'];
  expect(names).toEqual(expect.arrayContaining([...bundled, '@atoll/region', 'kafkajs', 'long']));
  expect(names.filter((name) => /^(vitest|oxlint|testcontainers|express|@atoll\/demo)$/.test(name))).toEqual(
    [],
  );
  // Tools of this repository have further copies of it.
  const scopes = components.filter(({ name }) => name === 'wrap-ansi').map(({ scope }) => scope);
  expect(new Set(scopes)).toEqual(new Set(['required']));
});

describe('the bundle of a browser client', () => {
  /** Bundles everything that the package exports under this name, as the build of an application does. */
  async function bundleOf(name: string) {
    const bundler = await rolldown({
      input: name,
      cwd: repositoryRoot,
      platform: 'browser',
      logLevel: 'silent',
    });
    const { output } = await bundler.generate({ minify: true });
    await bundler.close();
    const [{ code, moduleIds, imports, dynamicImports }] = output;
    const packages = moduleIds.flatMap((id) => /node_modules\/([^/]+)/.exec(id)?.[1] ?? []);
    return { code, packages: [...new Set(packages)].sort(), unbundled: [...imports, ...dynamicImports] };
  }

  it('has at most 24 KB of compressed code for live objects, without Yjs and without modules of Node', async () => {
    const { code, packages, unbundled } = await bundleOf('@atoll/client/live');
    expect({ packages, unbundled }).toEqual({ packages: [], unbundled: [] });
    expect(code).toContain('indexedDB');
    expect(code).not.toMatch(/\b(Buffer|process|require)\b/);
    expect(gzipSync(code).length).toBeLessThanOrEqual(24_000);
  });

  it('has the calls of all operations without zod and OpenTelemetry', async () => {
    const { code, packages, unbundled } = await bundleOf('@atoll/client/admin');
    expect(code).toContain('GET /v1/entities/:type/:id');
    expect(packages).not.toContain('zod');
    expect(packages).not.toContain('@opentelemetry');
    expect(unbundled).toEqual([]);
  });

  it('adds only Yjs for live texts', async () => {
    const { packages, unbundled } = await bundleOf('@atoll/client/live-text');
    expect({ packages, unbundled }).toEqual({ packages: ['lib0', 'yjs'], unbundled: [] });
  });
});

describe('the CommonJS bundles of the client', () => {
  it('use the OpenTelemetry API that the application has installed', async () => {
    const script = `require('@atoll/client'); console.log(require.resolve('@opentelemetry/api') in require.cache ? 'shared' : 'copied')`;
    const { stdout } = await promisify(execFile)(process.execPath, ['--eval', script], {
      cwd: repositoryRoot,
    });
    expect(stdout.trim()).toBe('shared');
  });

  it.each([
    '@atoll/client',
    '@atoll/client/admin',
    '@atoll/client/live',
    '@atoll/client/live-text',
    '@atoll/client/internal',
  ])('export from %s what its ES module exports', async (name) => {
    const script = `console.log(Object.keys(require('${name}')).sort().join())`;
    // Like Jest, this process cannot require an ES module.
    const args = ['--no-experimental-require-module', '--eval', script];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: repositoryRoot });
    expect(stdout.trim().split(',')).toEqual(Object.keys(await import(name)).sort());
  });
});
