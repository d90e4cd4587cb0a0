import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connectAtoll, type AtollOptions } from '@atoll/client';
import { build } from '@atoll/test/build.js';
import { kitOptions } from '@atoll/test/contracts/test-kit.contract.js';
import type shop from '@atoll/test/contracts/test-kit-schema.js';
import type accounts from '@atoll/test/integration/browsers/live/residency-schema.js';
import { compiledModule } from '@atoll/test/paths.js';
import { startDeployments, type TestDeployments } from './start-deployments.js';

const buildMillisMax = 300_000;
const { config, tokens } = kitOptions;

beforeAll(build, buildMillisMax);

describe('deployments of a test in memory', () => {
  let atoll: TestDeployments<{ global: typeof shop; europe: typeof shop; asia: typeof accounts }>;
  beforeAll(async () => {
    atoll = await startDeployments({
      servers: false,
      deployments: {
        global: { config, regions: ['us', 'eu'] },
        europe: { config, regions: ['eu', 'us'], tokens },
        asia: { config: compiledModule('integration/browsers/live/residency-schema.js'), regions: ['ap'] },
      },
    });
  });
  afterEach(() => atoll.reset());
  afterAll(() => atoll?.stop());

  function sessionOf(options: AtollOptions) {
    const client = connectAtoll<typeof shop>(options);
    onTestFinished(() => client.close());
    return client.session();
  }
  const view = (name: 'global' | 'europe', by: number) =>
    sessionOf(atoll.deployments[name]).cart.change('42', { field: 'views', op: 'increment', by });
  const views = (name: 'global' | 'europe') =>
    atoll.of[name].everywhere(async (region) => (await region.cart.read('42')).value?.views);

  it('have their own schema and data, and share the network partition of a site', async () => {
    await atoll.cut('eu');
    await view('global', 1);
    await view('europe', 2);
    await atoll.of.asia.in.ap.account.update('42', { name: 'Mei' });
    for (const { converged } of [atoll.of.global, atoll.of.europe])
      await expect(converged({ withinMillis: 500 })).rejects.toThrow(/has not received/);
    expect([await views('global'), await views('europe')]).toEqual([
      [1, undefined],
      [2, undefined],
    ]);
    await atoll.heal();
    await Promise.all([atoll.of.global.converged(), atoll.of.europe.converged()]);
    expect([await views('global'), await views('europe')]).toEqual([
      [1, 1],
      [2, 2],
    ]);
  });

  it('reject a client of another deployment', async () => {
    const misdirected = sessionOf({ ...atoll.deployments.global, deployment: 'europe' });
    await expect(misdirected.cart.read('42')).rejects.toMatchObject({
      code: 'wrong_region',
      message: expect.stringContaining('global'),
    });
  });

  it('lose a region in one deployment, or in all deployments of its site', async () => {
    const serves = (url: string) =>
      fetch(`${url}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    const serving = () =>
      Promise.all([atoll.of.global, atoll.of.europe].map(({ regions }) => serves(regions.eu)));
    await atoll.of.europe.kill('eu');
    expect(await serving()).toEqual([true, false]);
    await atoll.start('eu');
    expect(await serving()).toEqual([true, true]);
    await atoll.kill('eu');
    expect(await serving()).toEqual([false, false]);
  });

  it('name the regions after a fault of an unknown one', async () => {
    await expect(atoll.cut('sa' as 'us')).rejects.toThrow(
      'there is no region sa; the regions are us, eu, ap',
    );
  });
});

it('stops the other deployments if one does not start', async () => {
  const lines: string[] = [];
  const start = startDeployments({
    servers: false,
    deployments: { europe: { config, regions: ['eu'] }, America: { config, regions: ['us'] } },
    onProgress: (line) => void lines.push(line),
  });
  await expect(start).rejects.toMatchObject({
    name: 'StartFailed',
    message: expect.stringContaining('ATOLL_DEPLOYMENT'),
  });
  const pid = Number(/^europe: Process (\d+)/m.exec(lines.join('\n'))?.[1]);
  expect(() => process.kill(pid, 0)).toThrow('ESRCH');
});
