import { randomUUID } from 'node:crypto';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import type { BatchChange, FieldOperation } from '@atoll/api/types.js';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import { AtollError } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { tourSchema } from '@atoll/demo/programs.js';
import { sized } from '../../scenario-size.js';
import { ConsoleBrowser, violations } from './console-browser.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';

const minute = 60_000;
const conflictCount = sized({ short: 3_000, full: 100_000 });
const eventCount = sized({ short: 2_000, full: 20_000 });
const fillMillisMax = sized({ short: 5, full: 20 }) * minute;
const batchSize = 500;
const batchesAtOnce = 4;

let atoll: FaultHarness;
let server: ConsoleServer;
const clients = new Map<string, RegionClient>();
const browser = new ConsoleBrowser();
let page: Page;

beforeAll(async () => {
  atoll = await openFaultHarness(sharedStack(), {
    regions: ['us', 'eu', 'ap'],
    schema: tourSchema,
  });
  const regions = atoll.regions.map((region) => ({ region, url: atoll.url(region) }));
  // The clients of the harness do not wait long enough for large batches.
  for (const address of regions) clients.set(address.region, createRegionClient(address));
  server = await serveConsole({ port: 0, regions });
  await writeMany('us', eventCount, () => 'long', addTea);
  await converged();
  await atoll.cut('us');
  await atoll.cut('eu');
  for (const region of ['us', 'eu'])
    await writeMany(region, conflictCount, (index) => `c-${index}`, {
      field: 'coupon',
      op: 'set',
      value: region,
    });
  await atoll.heal();
  await converged();
  // From now on, ap is dead, and eu is partitioned with a change that us is missing.
  await atoll.kill('ap');
  await atoll.cut('eu');
  await writeMany('eu', 1, () => 'long', addTea);
  await writeMany('eu', 1, () => 'c-0', { field: 'coupon', op: 'set', value: 'later' });
}, fillMillisMax);
afterAll(async () => {
  await browser.close();
  await server?.close();
  for (const client of clients.values()) client.close();
  await atoll?.close();
}, minute);
beforeEach(async (context) => {
  page = await browser.open(context);
});

const addTea: FieldOperation = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } };

async function converged(): Promise<void> {
  const quarantined = await awaitConvergence([...clients.values()], fillMillisMax);
  expect(quarantined).toEqual([]);
}

/** Writes to carts, in batches. */
async function writeMany(
  region: string,
  count: number,
  idOf: (index: number) => string,
  operation: FieldOperation,
): Promise<void> {
  const client = clients.get(region);
  if (client === undefined) throw new Error(`there is no region ${region}`);
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) {
      const start = next;
      next = Math.min(count, start + batchSize);
      const changes = Array.from({ length: next - start }, (_, index): BatchChange => ({
        type: 'cart',
        id: idOf(start + index),
        operations: [operation],
        mutationId: randomUUID(),
      }));
      // A busy region rejects changes or whole batches, which can be sent again.
      for (let left = changes; left.length > 0;) {
        const response = await client.batch(left).catch((error: unknown) => {
          if (error instanceof AtollError && error.code === 'overloaded') return undefined;
          throw error;
        });
        if (response === undefined) continue;
        const { outcomes } = response;
        const failed = outcomes.flatMap((outcome) => (outcome.ok ? [] : [outcome.error]));
        expect(failed.filter(({ retryable }) => !retryable)).toEqual([]);
        left = left.filter((_change, index) => outcomes[index]?.ok === false);
      }
    }
  };
  await Promise.all(Array.from({ length: batchesAtOnce }, write));
}

/** Errors of the page itself: not that the dead region does not respond. */
const pageErrors = (): readonly string[] => browser.errors.filter((text) => !text.includes('502'));

it('names the dead region and the cut link, with numbers of the others', async () => {
  await page.goto(`${server.url}/regions`);
  await page.getByText('ap does not respond').waitFor();
  await page.getByText('us has no contact with eu').waitFor();
  await expect.poll(() => page.locator('td', { hasText: /^ready, no majority$/ }).count()).toBe(2);
  expect(await violations(page)).toEqual([]);
  expect(pageErrors()).toEqual([]);
});

it('shows an entity with a long history in pages, and which change has not arrived', async () => {
  await page.goto(`${server.url}/entities/cart`);
  await page.getByRole('button', { name: 'More' }).click();
  await expect.poll(() => page.locator('tbody tr').count()).toBe(100);
  await page.goto(`${server.url}/entities/cart/long`);
  await page.getByText('ap does not answer. us is missing 1 change of eu.').waitFor();
  await page.getByRole('row', { name: `tea ${eventCount} ${eventCount + 1}` }).waitFor();
  const rows = page.locator('.history tbody tr');
  const before = await rows.count();
  expect(before).toBeLessThanOrEqual(51);
  await page.getByRole('button', { name: 'Older changes' }).click();
  await expect.poll(() => rows.count()).toBeGreaterThan(before);
  expect(await violations(page)).toEqual([]);
  expect(pageErrors()).toEqual([]);
});

it('counts all conflicts, shows them in pages, and says which ones are missing', async () => {
  await page.goto(`${server.url}/conflicts`);
  await page.getByText(/ap has not answered for/).waitFor();
  await page.getByText('These are the conflicts in us.').waitFor();
  const count = conflictCount.toLocaleString('en').replaceAll(',', '\u202f');
  await page.getByText(`cart: coupon ${count} entities`).waitFor();
  expect(await violations(page)).toEqual([]);
  await page.getByRole('link', { name: 'cart: coupon' }).click();
  const rows = page.locator('tbody tr');
  await expect.poll(() => rows.count()).toBe(50);
  await page.getByRole('button', { name: 'More' }).click();
  await expect.poll(() => rows.count()).toBe(100);
  await rows.first().getByRole('button', { name: 'Restore' }).click();
  await rows
    .first()
    .getByText(/^Restored: (us|eu)\./)
    .waitFor();
  expect(pageErrors()).toEqual([]);
});
