import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { createRegionClient, type RegionClient } from '@atoll/client';
import { joinRegion, readTopology } from '@atoll/client/admin';
import type {} from './global-setup.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { until } from './until.js';

let suite: FaultHarness;

beforeAll(async () => {
  suite = await openFaultHarness(inject('devStack'), {
    regions: ['us', 'eu'],
    declaration: compiledModule('api/declaration.js'),
  });
});
afterAll(() => suite?.close());

const cart = { type: 'cart', id: '1' };
const at = (region: string): RegionClient => createRegionClient({ region, url: suite.url(region) });
const addView = (region: string, mutationId: string) =>
  at(region).change(cart, { operations: [{ field: 'views', op: 'increment', by: 1 }] }, { mutationId });
const views = async (region: string): Promise<unknown> => (await at(region).read(cart)).value?.['views'];

async function health(region: string): Promise<{ status: number; code?: string; detail?: string }> {
  const response = await fetch(new URL('/readyz', suite.url(region)));
  return { status: response.status, ...((await response.json()) as object) };
}

it('a region with an empty database stops, and after one command has its data again (INV-8)', async () => {
  await addView('us', 'first');
  await until(async () => (await views('eu')) === 1);

  await suite.replaceDatabase('us');
  await suite.restart('us');
  await until(async () => (await health('us')).code === 'database_replaced');
  await expect(views('us')).rejects.toMatchObject({ code: 'database_replaced' });
  expect((await health('us')).detail).toContain('atoll region join us');
  expect((await readTopology(at('us'))).problem).toContain('atoll region join us');
  expect(await views('eu')).toBe(1);

  const plan = await joinRegion(at('us'), { dryRun: true });
  expect(plan).toMatchObject({ state: 'stopped', applied: false, missingEvents: 1, eventsOnlyHere: 0 });
  expect(await joinRegion(at('us'), { dryRun: false })).toMatchObject({ applied: true });
  expect(await joinRegion(at('us'), { dryRun: false })).toMatchObject({ applied: false });
  await suite.ready('us');
  expect(await views('us')).toBe(1);
  await addView('us', 'second');
  await until(async () => (await views('eu')) === 2);
});
