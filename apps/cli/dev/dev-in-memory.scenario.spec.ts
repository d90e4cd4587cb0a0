import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { descendants, identify, isAlive, type ProcessIdentity } from '@atoll/devstack/processes/processes.js';
import { GrpcTestClient } from '@atoll/test/api/grpc-client.js';
import { build } from '@atoll/test/build.js';
import { DevProcess, save } from '@atoll/test/dev-process.js';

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

const childrenOf = ({ child }: DevProcess): readonly ProcessIdentity[] =>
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
    expect(dev.printed).toContain('the regions in memory and their data have ended');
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
