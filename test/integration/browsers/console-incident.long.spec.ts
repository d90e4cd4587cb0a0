import { randomUUID } from 'node:crypto';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import type { FieldOperation } from '@atoll/api/types.js';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { tourSchema } from '@atoll/demo/programs.js';
import { DevProcess } from '../../dev-process.js';
import { repositoryRoot } from '../../paths.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';
import { addLatency, ConsoleBrowser, doubleClick, tooWide, typing, violations } from './console-browser.js';

const names = ['us', 'eu', 'ap'];
const token = 'the-token-of-an-operator-on-call';
const readerToken = 'the-token-of-a-colleague-who-only-reads';
const startMillisMax = 300_000;

let regions: FaultHarness;
let clients: readonly RegionClient[] = [];
let program: DevProcess;
/** The address that `atoll console` prints, with its key. */
let withKey: string;
const browser = new ConsoleBrowser();

function startConsole(ATOLL_TOKEN: string): DevProcess {
  const endpoints = names.map((region) => `${region}=${regions.url(region)}`);
  return new DevProcess(['console', '--port', '0', '--endpoint', ...endpoints], repositoryRoot, {
    env: { ...process.env, ATOLL_TOKEN },
  });
}

beforeAll(async () => {
  const tokens = [
    { token, role: 'admin', name: 'operator' },
    { token: readerToken, role: 'read', name: 'reader' },
  ];
  const environment = { ATOLL_TOKENS: JSON.stringify(tokens) };
  regions = await openFaultHarness(sharedStack(), { regions: names, schema: tourSchema, environment });
  clients = names.map((region) => createRegionClient({ region, url: regions.url(region), token }));
  const addTea: FieldOperation = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } };
  const ids = Array.from({ length: 120 }, (_, place) => `c${place}`).flatMap((id) => [id, 'busy']);
  await clients[0]?.batch(
    ids.map((id) => ({ type: 'cart', id, operations: [addTea], mutationId: randomUUID() })),
  );
  await awaitConvergence(clients, startMillisMax);
  program = startConsole(token);
  withKey = await program.found(/(http:\S+)\n/);
}, startMillisMax);
afterAll(async () => {
  await browser.close();
  await program?.stop();
  for (const client of clients) client.close();
  await regions?.close();
});

let page: Page;
beforeEach(async (context) => {
  page = await browser.open(context);
});

const paused = new Set<string>();
async function hang(region: string): Promise<void> {
  paused.add(region);
  await regions.pause(region);
}
async function resumeAll(): Promise<void> {
  await Promise.all([...paused].map((region) => regions.start(region)));
  paused.clear();
}
afterEach(resumeAll, startMillisMax);

const addressOf = (path: string): string => withKey.replace('/?', `${path}?`);

it('names the hanging region in its runbook, with tables, and with commands for these regions', async () => {
  await hang('us');
  await page.goto(addressOf('/regions'));
  await page.getByText('Cause: us does not respond').waitFor();
  const runbook = page.locator('.runbook').first();
  await runbook.getByText('What to do').click();
  expect(await runbook.getByText('out of your own load balancer').innerText()).toMatch(
    /^If all of us is down/,
  );
  const status = await runbook.locator('pre').first().innerText();
  for (const region of names) expect(status).toContain(`${region}=${regions.url(region)}`);
  expect(status).not.toContain(token);
  await runbook.getByRole('button', { name: 'the whole region' }).click();
  // A linked runbook can be about another region.
  await runbook.getByText(/escrow revoke .* --region HEALTHY_REGION --from AFFECTED_REGION /).waitFor();
  await page.setViewportSize({ width: 390, height: 844 });
  expect(await tooWide(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);
});

it('shows the table of a runbook as a table', async () => {
  const rejection = { status: 401, code: 'unauthenticated', detail: 'wrong token', retryable: false };
  await page.route('**/api/regions/ap/**', (route) => route.fulfill({ status: 401, json: rejection }));
  await page.goto(addressOf('/regions'));
  await page.getByText('ap rejects the request').waitFor();
  await page.getByText('What to do').first().click();
  await page.locator('.runbook').getByRole('columnheader').first().waitFor();
  await page.setViewportSize({ width: 390, height: 844 });
  expect(await tooWide(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);
});

it('continues a list in another region when its region hangs', async () => {
  await page.goto(addressOf('/entities/cart'));
  const note = await page.getByText(/^As region \w+ has them/).innerText();
  await hang(note.split(' ')[2] ?? '');
  await doubleClick(page.getByRole('button', { name: 'More' }));
  await expect.poll(() => page.locator('tbody tr').count()).toBe(100);
  await page.getByText(/^As regions \w+ and \w+ have them/).waitFor();
});

it('loads older changes while a region hangs', async () => {
  await page.goto(addressOf('/entities/cart/busy'));
  await page.getByText('It is equal in us, eu and ap.').waitFor();
  await hang('us');
  await page.getByRole('button', { name: 'Older changes' }).click();
  await expect.poll(() => page.locator('.history tbody tr').count(), { timeout: 60_000 }).toBe(100);
  expect(await page.locator('.history tbody tr').last().innerText()).not.toContain('not us');
});

it('serves eight tabs while a region hangs, and then rejects requests to that region without a wait', async () => {
  await hang('us');
  await page.goto(addressOf('/entities/cart/c0'));
  for (let place = 1; place < 8; place += 1) {
    // Only the tabs of one browser context share their connections.
    const opened = page.context().waitForEvent('page');
    await page.evaluate(`void open('/entities/cart/c${place}', '_blank', 'noopener')`);
    await (await opened).getByRole('row', { name: /^tea \? 1 1/ }).waitFor({ timeout: 100_000 });
  }
  const { origin, searchParams } = new URL(withKey);
  const statusIn = async (region: string): Promise<string> => {
    const headers = { 'console-key': searchParams.get('key') ?? '' };
    return `${region} ${(await fetch(`${origin}/api/regions/${region}/v1/types`, { headers })).status}`;
  };
  await statusIn('us');
  expect(await Promise.race([statusIn('us'), statusIn('eu').then(() => statusIn('ap'))])).toBe('us 502');
  await resumeAll();
  await page.getByText('It is equal in us, eu and ap.').waitFor();
});

it('shows an operator and a reader the same entity while a Postgres fails, and adds once', async (context) => {
  const reading = startConsole(readerToken);
  context.onTestFinished(() => void reading.stop());
  const reader = await browser.open(context);
  for (const tab of [page, reader]) await addLatency(tab);
  await reader.goto((await reading.found(/(http:\S+)\n/)).replace('/?', '/entities/cart/c9?'));
  await page.goto(addressOf('/entities/cart/c9'));
  for (const tab of [page, reader]) await tab.getByText('It is equal in us, eu and ap.').waitFor();
  expect(await reader.getByRole('button', { name: /^(Change|Delete)…/ }).count()).toBe(0);

  await page.getByRole('button', { name: 'Change…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Field').selectOption('lines');
  await dialog.getByLabel('Key').pressSequentially('tea', typing);
  await dialog.getByLabel('Value').pressSequentially('5', typing);
  await regions.kill('us', 'postgres');
  try {
    await page.keyboard.press('Enter');
    expect(await dialog.getByRole('alert').innerText()).toMatch(/^Not confirmed/);
    await dialog.getByLabel('In region').selectOption('eu');
    await dialog.getByRole('button', { name: 'Change' }).click();
    for (const tab of [page, reader]) {
      await tab.getByText('us does not answer. It is equal in eu and ap.').waitFor();
      await tab.getByRole('row', { name: /^tea \S+ 6 6/ }).waitFor();
    }
    await page.goto(addressOf('/regions'));
    await page
      .getByText(/Cause: .*(Postgres|database)/)
      .first()
      .waitFor();
  } finally {
    await regions.start('us', 'postgres');
  }
  await reader.getByText('It is equal in us, eu and ap.').waitFor();
  await reader.getByRole('row', { name: /^tea 6 6 6/ }).waitFor();
}, 300_000);

it('recovers without a reload if it was opened while all regions were down', async () => {
  for (const region of names) await hang(region);
  await page.goto(addressOf('/entities/cart'));
  await page.getByRole('heading', { name: 'The console cannot read the regions' }).waitFor();
  await resumeAll();
  await page.getByRole('link', { name: 'c0', exact: true }).waitFor();
});
