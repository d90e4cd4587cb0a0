import { randomUUID } from 'node:crypto';
import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation, Json } from '@atoll/api/types.js';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import { newMutationId } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import * as schema from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../../api/memory-api-servers.js';
import { runAtoll } from '../../api/run-atoll.js';
import { addLatency, ConsoleBrowser, typing, violations } from './console-browser.js';

const { counter, entity, lastWriterWins } = schema;
const types = schema.defineAtoll({
  entities: {
    item: entity({
      fields: { title: lastWriterWins(z.string()), price: lastWriterWins(z.number()), likes: counter() },
    }),
    row: entity({ fields: { likes: counter() } }),
    all: entity({
      fields: {
        register: lastWriterWins(),
        siblings: schema.multiValue(z.string()),
        highest: schema.maxRegister(),
        lowest: schema.minRegister(),
        status: schema.orderedStatus(['open', 'paid']),
        counter: counter(),
        grown: schema.growOnlyCounter(),
        units: schema.boundedCounter({ min: 0 }),
        tags: schema.addWinsSet(),
        bans: schema.removeWinsSet(),
        flag: schema.flag({ concurrent: 'enable-wins' }),
        lines: schema.addWinsMap(counter()),
        text: schema.text(),
      },
    }),
  },
});

let memory: MemoryApiServers;
let server: ConsoleServer;
let us: RegionClient;
let eu: RegionClient;
let page: Page;
const browser = new ConsoleBrowser();

beforeAll(async () => {
  memory = await MemoryApiServers.started([], { us: types, eu: types });
  const regions = await Promise.all(
    ['us', 'eu'].map(async (region) => ({ region, url: (await memory.listen(region)).base })),
  );
  [us, eu] = regions.map((address) => createRegionClient(address)) as [RegionClient, RegionClient];
  server = await serveConsole({ port: 0, regions });
}, apiServerStartMillisMax);
afterAll(async () => {
  await browser.close();
  await server?.close();
  for (const client of [us, eu]) client?.close();
  await memory?.stop();
});
beforeEach(async (context) => {
  await converge();
  page = await browser.open(context);
  page.setDefaultTimeout(30_000);
  await addLatency(page);
});

async function converge(): Promise<void> {
  memory.heal();
  await awaitConvergence([us, eu], apiServerStartMillisMax);
}

const write = (
  client: RegionClient,
  id: string,
  operation: FieldOperation,
  mutationId = newMutationId(client.region),
) =>
  retryCall(() =>
    client.change({ type: id === 'all' ? 'all' : 'item', id }, { operations: [operation] }, { mutationId }),
  );
const set = (field: string, value: Json): FieldOperation => ({ field, op: 'set', value });
const like: FieldOperation = { field: 'likes', op: 'increment', by: 1 };
const valueOf = async (id: string) => (await us.read({ type: 'item', id })).value;

async function show(id: string): Promise<void> {
  await converge();
  await page.goto(`${server.url}/entities/${id === 'all' ? 'all' : 'item'}/${encodeURIComponent(id)}`);
  await page.getByRole('heading', { name: 'History' }).waitFor();
}

async function openDialog(name: string): Promise<Locator> {
  await page.getByRole('button', { name }).click();
  return page.getByRole('dialog');
}

describe('a history', () => {
  it('says what each policy did, in the words of atoll history', async () => {
    const steps: readonly (readonly [FieldOperation, string])[] = [
      [set('register', 7), 'register 7'],
      [set('register', null), 'register null'],
      [set('siblings', '7'), 'siblings "7"'],
      [{ field: 'highest', op: 'raise', value: 3 }, 'highest 3'],
      [{ field: 'lowest', op: 'lower', value: -3 }, 'lowest -3'],
      [{ field: 'status', op: 'advance', to: 'paid' }, 'status paid'],
      [{ field: 'counter', op: 'increment', by: -2 }, 'counter −2'],
      [{ field: 'counter', op: 'reset', from: -2, to: -3 }, 'counter set to -3'],
      [{ field: 'grown', op: 'increment', by: 2 }, 'grown +2'],
      [{ field: 'units', op: 'increment', by: 20 }, 'units +20'],
      [{ field: 'units', op: 'spend', by: 6 }, 'units −6'],
      [{ field: 'units', op: 'reserve', by: 2, forMillis: 600_000 }, 'units 2 reserved'],
      [{ field: 'tags', op: 'add', element: 1 }, 'tags › 1 added'],
      [{ field: 'bans', op: 'remove', element: 2 }, 'bans › 2 removed'],
      [{ field: 'flag', op: 'disable' }, 'flag disabled'],
      [{ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 3 } }, 'lines › tea +3'],
      [{ field: 'lines', op: 'remove', key: 'tea' }, 'lines › tea removed'],
      [{ field: 'text', op: 'splice', index: 0, delete: 0, insert: 'a' }, 'text edited'],
    ];
    for (const [operation] of steps) await write(us, 'all', operation);
    const all = { type: 'all', id: 'all' };
    const ifMatch = (await us.read(all)).version;
    await us.change(all, { operations: [set('grown', 9)] }, { mutationId: randomUUID(), ifMatch });
    await converge();
    await write(eu, 'all', { field: 'units', op: 'spend', by: 11 });
    await show('all');
    const shown = await page.locator('.history tbody td:nth-child(3)').allInnerTexts();
    const { out } = await runAtoll({ us: us.url }, ['history', 'all', 'all', '--limit', '50']);
    for (const words of [...steps.map((step) => step[1]), 'grown raised to 9', 'units −11']) {
      expect(shown).toContain(words);
      // A terminal quotes every string.
      expect(out.replace(/"(\p{L}+)"/gu, '$1')).toContain(`  ${words}\n`);
    }
    expect(shown).toContainEqual(expect.stringMatching(/^units escrow of \d+ given to eu$/));
    expect(shown.filter((words) => words.startsWith('units +'))).toEqual(['units +20']);
  });

  it('misses nothing in equal regions, although the changes arrived in different orders', async () => {
    memory.cut();
    for (let count = 0; count < 60; count += 1)
      for (const client of [us, eu]) await write(client, 'liked', like);
    await show('liked');
    expect(await page.locator('.difference').innerText()).toBe('It is equal in us and eu.');
    expect(await page.locator('.history').innerText()).not.toMatch(/not (us|eu)/);
    memory.cut();
    await write(eu, 'liked', like);
    await page.getByText('us is missing 1 change of eu.').waitFor();
  });

  it('calls the retry of a write in another region a duplicate', async () => {
    const mutationId = randomUUID();
    memory.cut();
    for (const client of [us, eu]) await write(client, 'retried', like, mutationId);
    await show('retried');
    expect(await page.locator('.difference').innerText()).toBe('It is equal in us and eu.');
    expect(await page.locator('.history').innerText()).not.toMatch(/not (us|eu)/);
    expect(await page.getByText('duplicate: another attempt').count()).toBe(1);
  });
});

describe('Change…', () => {
  it('begins with the present value, and does not replace one that it has not shown', async () => {
    await write(us, 'edited', set('title', 'Tea'));
    await show('edited');
    const dialog = await openDialog('Change…');
    const input = dialog.getByLabel('Value');
    expect(await input.inputValue()).toBe('Tea');
    await input.press('End');
    await input.pressSequentially(' pot', typing);
    await write(eu, 'edited', set('title', 'Coffee'));
    await page.getByRole('row', { name: /^title Coffee Coffee/, includeHidden: true }).waitFor();
    await input.press('Enter');
    await dialog.getByText('title has changed since you opened this form').waitFor();
    expect([await dialog.locator('.present .text').innerText(), await input.inputValue()]).toEqual([
      'Coffee',
      'Tea pot',
    ]);
    expect(await valueOf('edited')).toMatchObject({ title: 'Coffee' });
    expect(await violations(page)).toEqual([]);
    await write(us, 'edited', like);
    await input.press('Enter');
    await dialog.waitFor({ state: 'hidden' });
    expect(await valueOf('edited')).toMatchObject({ title: 'Tea pot' });
  });

  it('adds whatever was written since, keeps line breaks, and accepts .5', async () => {
    await write(us, 'added', set('title', 'a\r\nb'));
    await show('added');
    for (const [field, keys] of [
      ['likes', '02'],
      ['price', '.5'],
      ['title', ''],
    ] as const) {
      const dialog = await openDialog('Change…');
      await dialog.getByLabel('Field').selectOption(field);
      await dialog.getByLabel('Value').pressSequentially(keys, typing);
      await write(us, 'added', like);
      await dialog.getByLabel('Value').press('Enter');
      await dialog.waitFor({ state: 'hidden' });
    }
    expect(await valueOf('added')).toEqual({ title: 'a\r\nb', price: 0.5, likes: 5 });
  });
});

it('deletes an entity only as the form has shown it', async () => {
  await write(us, 'deleted', set('title', 'Tea'));
  await show('deleted');
  const dialog = await openDialog('Delete…');
  await dialog.getByLabel('Note').pressSequentially('sold out', typing);
  await write(us, 'deleted', set('title', 'Coffee'));
  await page.keyboard.press('Enter');
  await dialog.getByText('This attempt deleted nothing').waitFor();
  await dialog.getByText('title Coffee').waitFor();
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.getByText(/^Deleted by .* Note: sold out/).waitFor();
  expect(await valueOf('deleted')).toBeNull();
});

it.each([
  ['27" screen', ''],
  [String.raw`C:\new`, ''],
  ['"Dune", "Emma"', ''],
  [' a  b ', '····'],
  ['a\u00a0b\u200b\u202ec', 'U+00A0U+200BU+202E'],
  ['e\u0301', 'U+0301'],
])('shows %j with its stored characters, which the search finds', async (text, signs) => {
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  const copy = async (element: Locator): Promise<string> => {
    await element.selectText();
    await page.keyboard.press('ControlOrMeta+C');
    return page.evaluate('navigator.clipboard.readText()');
  };
  await write(us, text, set('title', text));
  await converge();
  await page.goto(`${server.url}/entities/item`);
  expect(await copy(page.locator(`a[href="/entities/item/${encodeURIComponent(text)}"]`))).toBe(text);
  await page.getByRole('searchbox').focus();
  await page.keyboard.press('ControlOrMeta+V');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'History' }).waitFor();
  const cell = page
    .getByRole('row', { name: /^title/ })
    .locator('td .text')
    .first();
  expect(await copy(cell)).toBe(text);
  const marks = await cell
    .locator('.sign')
    .evaluateAll((all) => all.map((one) => one.getAttribute('data-sign')));
  expect(marks.join('')).toBe(signs);
});

it('offers no restore of a value that is restored, even after a reload', async () => {
  memory.cut();
  await write(us, 'restored', set('title', 'lost'));
  const written = Date.now();
  await vi.waitUntil(() => Date.now() > written);
  await write(eu, 'restored', set('title', 'kept'));
  await show('restored');
  const restore = page.getByRole('button', { name: 'Restore lost' });
  await restore.click();
  await page.getByText('Restored: lost.').waitFor();
  await show('restored');
  await page.getByRole('heading', { name: 'Conflicts' }).waitFor();
  expect(await restore.count()).toBe(0);
  await write(us, 'restored', set('title', 'later'));
  await restore.waitFor();
});

it('returns to row 4,990 with a few requests', async () => {
  const ids = Array.from({ length: 5_000 }, (_, at) => `r${String(at).padStart(4, '0')}`);
  for (const some of chunksOf(ids, 500))
    await us.batch(some.map((id) => ({ type: 'row', id, operations: [like], mutationId: randomUUID() })));
  await converge();
  await page.goto(`${server.url}/entities/row`);
  await page.getByRole('button', { name: 'More' }).waitFor();
  // The place after a hundred clicks on More.
  await page.evaluate(`sessionStorage.setItem(history.state, '{"rows":5000,"offsets":[]}')`);
  await page.reload();
  const link = page.locator('a[href$="r4990"]');
  await link.click({ timeout: 100_000 });
  await page.getByRole('heading', { name: 'History' }).waitFor();
  const pages = new Set<string | null>();
  page.on('request', (request) => {
    const { pathname, searchParams } = new URL(request.url());
    if (pathname.endsWith('/v1/entities/row')) pages.add(searchParams.get('after'));
  });
  await page.goBack();
  await link.waitFor({ timeout: 100_000 });
  expect(pages.size).toBe(6);
}, 300_000);
