import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { createRegionClient, type RegionClient, type RequestRefused } from '@atoll/client';
import { joinRegion, removeRegion } from '@atoll/client/admin';
import type {} from './global-setup.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { until } from './until.js';

const regions = ['us', 'eu', 'ap'];
const patient = { millisMax: 60_000 };
let suite: FaultHarness;

beforeAll(async () => {
  suite = await openFaultHarness(inject('devStack'), {
    regions,
    declaration: compiledModule('api/declaration.js'),
  });
});
afterAll(() => suite?.close());

const cart = { type: 'cart', id: '1' };
const at = (region: string): RegionClient => createRegionClient({ region, url: suite.url(region) });
const addView = (region: string) =>
  at(region).change(
    cart,
    { operations: [{ field: 'views', op: 'increment', by: 1 }] },
    { mutationId: `${region}.${crypto.randomUUID()}` },
  );
const views = async (region: string): Promise<unknown> => (await at(region).read(cart)).value?.['views'];

const hasStopped = (region: string): Promise<void> =>
  until(async () => {
    const response = await fetch(new URL('/readyz', suite.url(region)));
    return ((await response.json()) as { readonly code?: string }).code === 'database_replaced';
  }, patient);

async function loseDatabase(region: string): Promise<void> {
  await suite.replaceDatabase(region);
  await suite.restart(region);
  await hasStopped(region);
}

async function join(region: string): Promise<void> {
  await joinRegion(at(region), { dryRun: false });
  await suite.ready(region);
}

const hasRemoved = (from: string, state: 'removing' | 'removed'): Promise<void> =>
  until(async () => {
    const removal = await removeRegion(at(from), { region: 'eu', dryRun: false }).catch(() => undefined);
    return removal?.state === state;
  }, patient);

it('the other regions continue without a destroyed one, also when one of them loses its database', async () => {
  for (const region of regions) await addView(region);
  for (const region of regions) await until(async () => (await views(region)) === 3, patient);
  await expect(removeRegion(at('us'), { region: 'eu', dryRun: false })).rejects.toMatchObject({
    code: 'precondition_failed',
  });

  // The last write of eu reaches no other region.
  const links = ['us', 'ap'].flatMap((other) => [
    suite.stack.link('eu', other),
    suite.stack.link(other, 'eu'),
  ]);
  await Promise.all(links.map((link) => link.cut('both', { mode: 'reset' })));
  const { session } = await addView('eu');
  await suite.shutDown('eu');
  await Promise.all(links.map((link) => link.heal()));

  await loseDatabase('us');
  const plan = at('us').post('/v1/admin/region/join', { dryRun: true });
  await expect(plan).rejects.toThrow(/atoll region remove eu/);
  await hasRemoved('ap', 'removing');
  await join('us');
  for (const region of ['us', 'ap']) await hasRemoved(region, 'removed');
  await loseDatabase('us');
  await join('us');
  expect(await views('us')).toBe(3);

  for (const region of ['us', 'ap']) await hasRemoved(region, 'removed');
  // A client that had seen the write learns once that it is lost.
  for (const region of ['us', 'ap']) {
    const refused = await at(region)
      .read(cart, { session })
      .catch((error: unknown) => error as RequestRefused);
    expect(refused).toMatchObject({ code: 'session_lost_writes' });
    const next = (refused as RequestRefused).problem.session;
    expect((await at(region).read(cart, { session: next! })).value?.['views']).toBe(3);
  }

  // eu returns. Its last write is lost, and its old database cannot be used, because it has that write.
  await suite.restart('eu');
  await hasStopped('eu');
  await expect(joinRegion(at('eu'), { dryRun: false })).rejects.toThrow(/no other region had/);
  await loseDatabase('eu');
  await join('eu');
  for (const region of regions) await addView(region);
  for (const region of regions) await until(async () => (await views(region)) === 6, patient);

  // eu is closed for good, and the settings do not name it any more.
  await suite.takeOut('eu');
  await loseDatabase('us');
  await join('us');
  expect(await views('us')).toBe(6);
});
