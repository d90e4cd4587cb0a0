import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll } from '@atoll/client';
import { build } from '@atoll/test/build.js';
import { kitOptions, testKitContract, type Kit } from '@atoll/test/contracts/test-kit.contract.js';
import type schema from '@atoll/test/contracts/test-kit-schema.js';
import { startAtoll } from './start-atoll.js';

const buildMillisMax = 300_000;
const needsServers = { code: 'needs_servers', message: expect.stringContaining('`servers: true`') };

beforeAll(build, buildMillisMax);

describe('regions of a test in memory', () => {
  let atoll: Kit;
  beforeAll(async () => {
    for (const name of ['ATOLL_JAVA', 'ATOLL_POSTGRES']) vi.stubEnv(name, '/nowhere');
    atoll = await startAtoll({ ...kitOptions, servers: false });
  });
  afterAll(() => atoll?.stop());
  afterAll(() => void vi.unstubAllEnvs());

  testKitContract(() => atoll);

  it('delay the events of a link with little bandwidth', async () => {
    await atoll.slow('eu', { bytesPerSecond: 1_000 });
    onTestFinished(() => atoll.reset());
    await atoll.in.us.stock.update('tea', { name: 'x'.repeat(60_000) });
    await expect(atoll.converged({ withinMillis: 1_000 })).rejects.toThrow(/has not received/);
  });

  it(
    'start a removed region, which says why it does not serve, and let it join',
    { timeout: 60_000 },
    async () => {
      await using three = await startAtoll({ ...kitOptions, regions: ['us', 'eu', 'ap'], servers: false });
      await three.kill('eu');
      await three.remove('eu');
      await three.start('eu');
      expect(await (await fetch(`${three.regions.eu}/readyz`)).json()).toMatchObject({
        code: 'database_replaced',
        detail: expect.stringMatching(/it was removed.*atoll region join eu/),
      });
      await three.join('eu');
      await three.converged();
    },
  );

  it('reject a strong write of a service that is partitioned with its region', async () => {
    await using three = await startAtoll({ ...kitOptions, regions: ['us', 'eu', 'ap'], servers: false });
    const service = connectAtoll<typeof schema>(three.only('eu'));
    onTestFinished(() => service.close());
    await three.cut('eu');
    const { order, cart } = service.session();
    await expect(order.create('1', { status: 'paid' })).rejects.toMatchObject({ code: 'no_majority' });
    await cart.update('42', { views: { increment: 1 } });
    await three.heal();
    await order.create('2', { status: 'paid' });
  });

  it('name the option for everything that needs servers', async () => {
    const attempts: readonly (() => unknown)[] = [
      () => atoll.brokers.us,
      () => atoll.postgresUrls.us,
      () => atoll.pause('us'),
      () => atoll.kill('us', 'postgres'),
      () => atoll.start('us', 'kafka'),
      () => atoll.failOver('us'),
      () => atoll.takeSnapshot('us'),
      () => atoll.eraseDatabase('us'),
      () => atoll.cloneDatabase('us', 'eu'),
    ];
    for (const attempt of attempts)
      await expect((async () => attempt())()).rejects.toMatchObject(needsServers);
    await expect(startAtoll({ ...kitOptions, servers: false, processes: 2 })).rejects.toThrow(
      '`servers: true`',
    );
  });
});
