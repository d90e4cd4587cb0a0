import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { controlNames, controlPort } from '@atoll/devstack/ports.js';
import {
  descendants,
  identify,
  isAlive,
  killTree,
  type ProcessIdentity,
} from '@atoll/devstack/processes/processes.js';
import { isReachableBy } from '@atoll/devstack/programs/cache-directory.js';
import { GrpcTestClient } from '@atoll/test/api/grpc-client.js';
import { build } from '@atoll/test/build.js';
import { DevProcess, save } from '@atoll/test/dev-process.js';
import { repositoryRoot } from '@atoll/test/paths.js';

const buildMillisMax = 300_000;
const directory = realpathSync(mkdtempSync(join(tmpdir(), 'atoll-dev-')));
const config = join(directory, 'src', 'atoll.config.ts');

const configText = (fields: string): string => `
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';

export default defineAtoll({ entities: { cart: entity({ fields: { ${fields} } }) } });
`;

async function startDev(): Promise<DevProcess> {
  save(config, configText('views: counter()'));
  const dev = new DevProcess(['dev', '--regions', 'us,eu', '--port-base', '0'], directory);
  await dev.found(/^Everything runs until|^error/m);
  return dev;
}

const childrenOf = ({ child }: Pick<DevProcess, 'child'>): readonly ProcessIdentity[] =>
  descendants([identify(child.pid ?? 0)!]);

beforeAll(async () => {
  await build();
  mkdirSync(join(directory, 'src'));
}, buildMillisMax);
afterAll(() => rmSync(directory, { recursive: true }));

describe('`atoll dev` in memory', () => {
  let dev: DevProcess;
  beforeAll(async () => void (dev = await startDev()));
  afterAll(() => dev?.stop());

  async function atoll(command: string): Promise<string> {
    const portBase = await dev.found(/dev stop --port-base (\d+)/);
    const cli = new DevProcess([...command.split(' '), '--port-base', portBase], directory);
    await cli.exitCode;
    return cli.printed;
  }

  async function cartIn(region: string): Promise<unknown> {
    const url = await dev.found(new RegExp(`^${region} +(http:\\S+)`, 'm'));
    return ((await (await fetch(`${url}/v1/entities/cart/42`)).json()) as { readonly value: unknown }).value;
  }

  it('runs all regions in one child process, and says at the start and in the status that the data is in memory', async () => {
    expect(childrenOf(dev)).toHaveLength(1);
    expect(dev.printed).toMatch(/^The data is in memory, .* --servers/m);
    expect(await atoll('status')).toMatch(/in memory/);
  });

  it.each(controlNames)('rejects a call of its control port `%s` without the token', async (name) => {
    const port = controlPort(Number(await dev.found(/dev stop --port-base (\d+)/)), name);
    const body = JSON.stringify({ method: 'restartWith', args: [config] });
    const response = await fetch(`http://127.0.0.1:${port}`, { method: 'POST', body });
    expect(response.status).toBe(401);
  });

  it('serves gRPC', async () => {
    const client = new GrpcTestClient(await dev.found(/^us +\S+ +(\S+)/m));
    onTestFinished(() => client.close());
    await expect(client.call('GetEntity', { type: 'cart', id: '42' })).rejects.toThrow(
      'cart/42 was never written',
    );
  });

  it('keeps the data, the partition and a killed region when the schema is saved', async () => {
    await atoll('link cut eu');
    await atoll('change cart 42 --increment views=1 --region us');
    await atoll('change cart 42 --increment views=2 --region eu');
    await atoll('region kill eu');
    await dev.saveAndFind(
      config,
      configText('views: counter(), coupon: lastWriterWins()'),
      /are ready with the changed/,
    );
    await expect(cartIn('eu')).rejects.toThrow('fetch failed');
    await atoll('region start eu');
    expect([await cartIn('us'), await cartIn('eu')]).toEqual([
      { views: 1, coupon: null },
      { views: 2, coupon: null },
    ]);
    await atoll('link heal');
    await expect.poll(() => cartIn('eu')).toEqual({ views: 3, coupon: null });
  });

  it('rejects a schema that cannot read the stored events, and continues', async () => {
    const error = await dev.saveAndFind(
      config,
      configText('views: lastWriterWins()'),
      /^error: ([^]*)\nThe regions keep/m,
    );
    expect(error).toMatch(/cart\.views was counter.*Undo this change/s);
    expect(await cartIn('eu')).toEqual({ views: 3, coupon: null });
  });

  it('keeps a removed field until `schema update` accepts that, and shows its values when it returns', async () => {
    const ready = /are ready with the changed/;
    const error = await dev.saveAndFind(
      config,
      configText('visits: counter(), coupon: lastWriterWins()'),
      /^error: ([^]*)\nThe regions keep|are ready/m,
    );
    expect(error).toMatch(/cart\.views is removed.*schema update --accept cart\.views`/s);
    const from = dev.printed.length;
    expect(await new DevProcess(['schema', 'update', '--accept', 'cart.views'], directory).exitCode).toBe(0);
    await dev.found(ready, from);

    await dev.saveAndFind(
      config,
      configText('views: counter(), visits: counter(), coupon: lastWriterWins()'),
      ready,
    );
    expect(await cartIn('eu')).toEqual({ views: 3, visits: 0, coupon: null });
  });

  it('ends with an error when the process of the regions dies', async () => {
    process.kill(childrenOf(dev)[0]!.pid, 'SIGKILL');
    expect(await dev.exitCode).toBe(3);
    expect(dev.printed).toMatch(/the regions in memory ended with .+, and their data is lost/s);
  });
});

it('leaves no process and no file behind when `atoll dev` is killed', async () => {
  const dev = await startDev();
  const logDirectory = await dev.found(/^logs +(\S+)/m);
  const children = childrenOf(dev);
  dev.child.kill('SIGKILL');
  await expect.poll(() => children.filter(isAlive)).toEqual([]);
  expect(existsSync(logDirectory)).toBe(false);
});

it.each(['SIGKILL', 'SIGTERM'] as const)(
  'leaves no process behind after %s during the start',
  async (name) => {
    // The schema never finishes loading. The kill leaves its bundle in the directory for temporary files.
    const endless = join(directory, 'endless.ts');
    save(endless, "console.log('loading'); export default await new Promise(() => undefined);");
    const env = { ...process.env, TMPDIR: directory };
    const dev = new DevProcess(['dev', '--config', endless, '--port-base', '0'], directory, { env });
    await dev.found(/^loading/m);
    const children = childrenOf(dev);
    dev.child.kill(name);
    expect(children).toHaveLength(1);
    await expect.poll(() => children.filter(isAlive)).toEqual([]);
    await dev.exitCode;
  },
);

it('leaves no process behind when `atoll dev` is killed while its schema blocks the regions', async () => {
  const [blocking, marker] = [join(directory, 'blocking.ts'), join(directory, 'blocked')];
  save(
    blocking,
    `import { writeFileSync } from 'node:fs';
    ${configText('views: counter()')}
    if (process.env.ATOLL_MEMORY_PLAN) {
      writeFileSync(${JSON.stringify(marker)}, '');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }`,
  );
  const env = { ...process.env, TMPDIR: directory };
  const dev = new DevProcess(['dev', '--config', blocking, '--port-base', '0'], directory, { env });
  await expect.poll(() => existsSync(marker)).toBe(true);
  const children = childrenOf(dev);
  onTestFinished(() => killTree(children));
  dev.child.kill('SIGKILL');
  expect(children).toHaveLength(1);
  await expect.poll(() => children.filter(isAlive)).toEqual([]);
});

it('leaves no process behind when a test with the kit is killed', async () => {
  save(config, configText('views: counter()'));
  const script = `import { startAtoll } from '@atoll/testing';
    await startAtoll(${JSON.stringify({ config, regions: ['us'], servers: false })});
    console.log('started');
    process.stdin.resume();`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    cwd: repositoryRoot,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  await once(child.stdout, 'data');
  const children = childrenOf({ child });
  child.kill('SIGKILL');
  expect(children).toHaveLength(2);
  await expect.poll(() => children.filter(isAlive)).toEqual([]);
});

/**
 * Starts regions, writes, and stops them with the CLI. The path has spaces, and is too long for a Unix
 * socket.
 */
async function writeAndStop(user?: { readonly uid: number; readonly gid: number }): Promise<void> {
  const project = mkdtempSync(join(user ? '/tmp' : tmpdir(), 'my project '.repeat(10)));
  onTestFinished(() => rmSync(project, { recursive: true }));
  const schema = join(project, 'atoll.config.ts');
  save(schema, configText('views: counter()'));
  if (user) for (const path of [project, schema]) chownSync(path, user.uid, user.gid);
  const start = (line: string) =>
    new DevProcess(line.split(' '), project, { ...user, env: { TMPDIR: project } });
  const dev = start('dev --regions us --port-base 0');
  onTestFinished(() => dev.stop());
  const portBase = await dev.found(/dev stop --port-base (\d+)|error/i);
  expect(portBase, dev.printed).not.toBe('');
  const processes = [identify(dev.child.pid!)!, ...childrenOf(dev)];
  for (const line of ['change cart 42 --increment views=1', 'doctor', 'dev stop']) {
    const cli = start(`${line} --port-base ${portBase}`);
    expect(await cli.exitCode, cli.printed).toBe(0);
  }
  expect(processes.filter(isAlive)).toEqual([]);
  expect(readdirSync(join(project, `atoll-stacks-${user?.uid ?? process.getuid?.()}`))).toEqual([]);
}

it('runs and stops in a long path with spaces, without HOME and PATH', () => writeAndStop());

it('runs and stops as a user without a passwd entry or a home', { tags: 'long' }, async (context) => {
  const uid = 54_321;
  if (
    process.getuid?.() !== 0 ||
    ![repositoryRoot, process.execPath].every((path) => isReachableBy(uid, path))
  )
    context.skip('it needs root, and a repository and a Node that every user can read');
  await writeAndStop({ uid, gid: uid });
});
