import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll } from '@atoll/client';
import { findStack, serversOf } from '@atoll/devstack/control.js';
import type { DevStack } from '@atoll/devstack/dev-stack.js';
import { findLeftovers, processesOf } from '@atoll/devstack/processes/leftovers.js';
import type schema from '@atoll/test/api/schema.js';
import { build } from '@atoll/test/build.js';
import { compiledModule, repositoryRoot } from '@atoll/test/paths.js';
import { startAtoll, type TestAtoll } from './start-atoll.js';

const config = compiledModule('api/schema.js');
const startMillisMax = 300_000;

beforeAll(build, startMillisMax);

/** The development stack of region us, by the address for its clients. */
const stackOf = (url: string): DevStack => serversOf(findStack(Number(new URL(url).port) - 30));

describe('regions of a test', () => {
  let atoll: TestAtoll<typeof schema, 'us' | 'eu'>;
  const progress: string[] = [];
  const token = 'the-token-of-the-search';
  beforeAll(async () => {
    const onProgress = (line: string) => void progress.push(line);
    atoll = await startAtoll({
      config,
      regions: ['us', 'eu'],
      standbys: 'synchronous',
      tokens: [{ name: 'search', token, role: 'read', types: { cart: 'read' } }],
      onProgress,
    });
  }, startMillisMax);
  afterAll(() => atoll?.stop());

  const view = (region: 'us' | 'eu', by: number) =>
    atoll.in[region].cart.change('42', { field: 'views', op: 'increment', by });
  const views = (): Promise<unknown[]> =>
    atoll.everywhere(async (region) => (await region.cart.read('42')).value?.views);

  it('accept writes on both sides of a partition, and have all of them once they have converged', async () => {
    await atoll.cut('eu');
    await view('us', 1);
    await view('eu', 2);
    await expect(atoll.converged({ withinMillis: 1 })).rejects.toThrow(/has not received/);
    expect(await views()).toEqual([1, 2]);
    await atoll.heal();
    await atoll.converged();
    expect(await views()).toEqual([3, 3]);
  });

  it('limit the token of a service to its types', async () => {
    const search = connectAtoll<typeof schema>({ nearest: 'us', regions: atoll.regions, token });
    onTestFinished(() => search.close());
    const { cart, stock } = search.session();
    expect((await cart.read('none')).value).toBeNull();
    await expect(stock.read('tea')).rejects.toMatchObject({ code: 'permission_denied' });
  });

  // Before any kill: a new process can be ready while the leases of the killed one run, and is briefly not ready when they end.
  it('do not respond while they are paused', async () => {
    await atoll.pause('us');
    const signal = AbortSignal.timeout(500);
    await expect(fetch(`${atoll.regions.us}/readyz`, { signal })).rejects.toThrow(/timeout/);
    await atoll.start('us');
    expect((await fetch(`${atoll.regions.us}/readyz`)).status).toBe(200);
  });

  it('keep what they acknowledged when they are killed and started again', async () => {
    const [before] = await views();
    await view('us', 10);
    await atoll.kill('us');
    // Not `fetch`: its pool can still have a connection to the killed process.
    const socket = connect(Number(new URL(atoll.regions.us).port), '127.0.0.1');
    await expect(once(socket, 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    await atoll.start('us');
    expect((await views())[0]).toBe(Number(before) + 10);
  });

  it('stay connected to each other when one is unreachable for its clients', async () => {
    await atoll.cutClients('eu');
    const signal = AbortSignal.timeout(500);
    await expect(fetch(`${atoll.regions.eu}/readyz`, { signal })).rejects.toThrow(/timeout/);
    await view('us', 100);
    await atoll.converged();
    expect(new Set(await views()).size).toBe(1);
    await atoll.heal('eu');
    expect((await fetch(`${atoll.regions.eu}/readyz`)).status).toBe(200);
  });

  it('have slow links until they are healed', async () => {
    const link = stackOf(atoll.regions.us).link('us', 'eu');
    const state = async () => {
      const { delayMillis, bytesPerSecond } = await link.status();
      return [delayMillis['from-to'].oneWayMillis, bytesPerSecond];
    };
    await atoll.slow('eu', { delayMillis: 40, bytesPerSecond: 100_000 });
    expect(await state()).toEqual([40, 100_000]);
    await atoll.heal();
    expect(await state()).toEqual([0, undefined]);
  });

  it('keep what they acknowledged when their Postgres fails over to its standby', async () => {
    await view('us', 1_000);
    const before = await views();
    await atoll.failOver('us');
    await vi.waitFor(async () => {
      await view('us', 10_000);
      expect((await views())[0]).toBe(Number(before[0]) + 10_000);
    }, startMillisMax);
    await expect(atoll.failOver('us')).rejects.toThrow('Postgres of us has no standby any more');
  });

  it('do not watch the schema', async () => {
    await expect.poll(() => progress.join('\n')).toContain('Everything runs until');
    expect(progress.join('\n')).not.toContain('Watching');
  });

  it('reject a region that does not exist', async () => {
    await expect(atoll.kill('mars' as 'us')).rejects.toThrow(
      'there is no region mars; the regions are us, eu',
    );
  });
});

it(
  'ends everything when the process of the test is killed',
  async () => {
    const script = `
    const { startAtoll } = await import('@atoll/testing');
    const { regions } = await startAtoll({ config: ${JSON.stringify(config)}, regions: ['us'], servers: true });
    console.log(regions.us);
    setInterval(() => undefined, 1000);`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
      cwd: repositoryRoot,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [url] = (await once(createInterface({ input: child.stdout }), 'line')) as [string];
    const stack = stackOf(url);
    const processes = await processesOf(stack);
    expect(processes.length).toBeGreaterThan(4);
    child.kill('SIGKILL');
    await vi.waitFor(async () => {
      expect(await findLeftovers(stack.descriptor, processes)).toEqual([]);
      await expect(fetch(url)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } });
    }, startMillisMax);
  },
  startMillisMax,
);

describe('a start that fails', () => {
  afterEach(() => void vi.unstubAllEnvs());

  it('names the Java package to install', async () => {
    vi.stubEnv('ATOLL_JAVA', '/nowhere');
    await expect(startAtoll({ config, servers: true })).rejects.toThrow(
      /^the regions did not start: Missing programs:\n.*Java 17.*apt-get install default-jre-headless/s,
    );
  });

  it('says what is wrong with the schema', async () => {
    const start = startAtoll({ config: compiledModule('histories/seeded.js') });
    await expect(start).rejects.toThrow(/seeded\.js does not load: its default export is not a schema/);
  });
});
