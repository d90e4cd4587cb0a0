import { randomUUID } from 'node:crypto';
import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation, Json } from '@atoll/api/types.js';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../../api/memory-api-servers.js';
import { ConsoleBrowser, doubleClick, tooWide, violations } from './console-browser.js';

const titled = () => entity({ fields: { title: lastWriterWins(z.string()) } });
const schema = defineAtoll({
  entities: {
    card: titled(),
    page: titled(),
    row: titled(),
    meeting: entity({ fields: { room: multiValue(z.string()) } }),
    account: entity({
      fields: {
        points: counter(),
        settings: lastWriterWins(z.json()),
        lines: addWinsMap(counter()),
        size: lastWriterWins(z.enum(['a b', 'a  b'])),
      },
    }),
  },
});

let memory: MemoryApiServers;
let server: ConsoleServer;
let us: RegionClient;
let eu: RegionClient;
const browser = new ConsoleBrowser();
const rowIds = Array.from({ length: 160 }, (_, place) => `r${String(place).padStart(3, '0')}`);

beforeAll(async () => {
  memory = await MemoryApiServers.started([], { us: schema, eu: schema });
  const regions = await Promise.all(
    ['us', 'eu'].map(async (region) => ({ region, url: (await memory.listen(region)).base })),
  );
  [us, eu] = regions.map((address) => createRegionClient(address)) as [RegionClient, RegionClient];
  server = await serveConsole({ port: 0, regions });
  await writeApart('row', rowIds, 'title', ['lost', 'kept']);
}, apiServerStartMillisMax);
afterAll(async () => {
  await browser.close();
  await server?.close();
  for (const client of [us, eu]) client?.close();
  await memory?.stop();
});

let page: Page;
beforeEach(async (context) => {
  await healAndConverge();
  page = await browser.open(context);
});

async function write(
  client: RegionClient,
  type: string,
  id: string,
  operation: FieldOperation,
): Promise<void> {
  await client.change({ type, id }, { operations: [operation] }, { mutationId: randomUUID() });
}

const set = (field: string, value: Json): FieldOperation => ({ field, op: 'set', value });
const addPoints = (by: number): FieldOperation => ({ field: 'points', op: 'increment', by });

async function healAndConverge(): Promise<void> {
  memory.heal();
  await awaitConvergence([us, eu], apiServerStartMillisMax);
}

/** Gives each entity a conflict, in which eu has written last. */
async function writeApart(
  type: string,
  ids: readonly string[],
  field: string,
  [inUs, inEu]: readonly [string, string],
): Promise<void> {
  memory.cut();
  await Promise.all(ids.map((id) => write(us, type, id, set(field, inUs))));
  const written = Date.now();
  await vi.waitUntil(() => Date.now() > written);
  await Promise.all(ids.map((id) => write(eu, type, id, set(field, inEu))));
  await healAndConverge();
}

async function valuesOf(type: string, ids: readonly string[], field: string): Promise<readonly unknown[]> {
  return (await us.readMany(type, [...ids])).entities.map(({ value }) => value?.[field]);
}

const boxesOf = (elements: Locator): Promise<readonly string[]> =>
  elements.evaluateAll((all) => all.map((one) => JSON.stringify(one.getBoundingClientRect())));

/** The region executes the next write of the tab, and the tab gets no response. */
async function loseNextResponse(): Promise<void> {
  await page.route(
    '**/changes',
    async (route) => {
      await route.fetch();
      await route.abort();
    },
    { times: 1 },
  );
}

async function openChangeDialog(value: string): Promise<Locator> {
  await page.getByRole('button', { name: 'Change…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Field').selectOption('points');
  await dialog.getByLabel('Value').fill(value);
  return dialog;
}

describe('one intention', () => {
  it.each([
    ['card', 1280],
    ['page', 390],
  ])(
    'restores one %s with a double click, and moves no row in a window of %i pixels',
    async (type, width) => {
      const ids = ['a', 'b', 'c', 'd'];
      await writeApart(type, ids, 'title', ['lost', 'kept']);
      await page.setViewportSize({ width, height: 1400 });
      await page.goto(`${server.url}/conflicts/${type}/title`);
      const rows = page.locator('tbody tr');
      await rows.nth(3).waitFor();
      const before = await boxesOf(page.locator('tbody :is(tr, button)'));
      // The banner appears while eu is missing the restore.
      memory.cut();
      await doubleClick(rows.nth(2).getByRole('button', { name: 'Restore' }));
      await page.getByText('These are the conflicts in us.').waitFor();
      await rows.nth(2).getByText('Restored: lost.').waitFor();
      expect(await boxesOf(page.locator('tbody :is(tr, button)'))).toEqual(before);
      expect(await valuesOf(type, ids, 'title')).toEqual(['kept', 'kept', 'lost', 'kept']);
      expect(await violations(page)).toEqual([]);
    },
  );

  it('adds to a counter once if the response is lost, even with a corrected note', async () => {
    await write(us, 'account', 'retried', addPoints(25));
    await page.goto(`${server.url}/entities/account/retried`);
    const dialog = await openChangeDialog('100');
    const change = dialog.getByRole('button', { name: 'Change' });
    const before = await boxesOf(change);
    await loseNextResponse();
    await change.click();
    await dialog.getByRole('alert').waitFor();
    const after = await boxesOf(change);
    await page.getByRole('row', { name: /^points 125 125/, includeHidden: true }).waitFor();
    await dialog.getByLabel('Note').fill('Second attempt');
    await change.click();
    await dialog.waitFor({ state: 'hidden' });
    expect(await valuesOf('account', ['retried'], 'points')).toEqual([125]);
    expect(after).toEqual(before);

    await (await openChangeDialog('100')).getByLabel('Value').press('Enter');
    await page.getByRole('row', { name: /^points 225 225/ }).waitFor();
  });

  it('confirms a restore whose response was lost, and writes it once', async () => {
    await writeApart('card', ['unconfirmed'], 'title', ['first', 'second']);
    await page.goto(`${server.url}/conflicts/card/title`);
    await loseNextResponse();
    await page.getByRole('button', { name: 'Restore first' }).click();
    await page.getByRole('alert').waitFor();
    await page.getByRole('button', { name: 'Restore first' }).click();
    await page.getByText('Restored: first.').waitFor();
    expect((await us.history({ type: 'card', id: 'unconfirmed' }, {})).entries).toHaveLength(3);
  });

  it('writes a decision once with a double click', async () => {
    await writeApart('meeting', ['twice'], 'room', ['North', 'South']);
    await page.goto(`${server.url}/conflicts?type=meeting&id=twice&field=room`);
    const keep = page.getByRole('button', { name: 'Keep North' });
    await keep.waitFor();
    const before = await boxesOf(page.locator('.choices button'));
    await doubleClick(keep);
    await page.getByText('Decided: North.').waitFor();
    expect(await boxesOf(page.locator('.choices button'))).toEqual(before);
    await page.getByRole('button', { name: 'Keep South' }).click();
    await page.getByText('Decided: South.').waitFor();
    expect((await us.history({ type: 'meeting', id: 'twice' }, {})).entries).toHaveLength(4);
  });

  it('keeps no note for the next change', async () => {
    await write(us, 'account', 'noted', addPoints(1));
    await page.goto(`${server.url}/entities/account/noted`);
    const dialog = await openChangeDialog('1');
    await dialog.getByLabel('Note').fill('Refund');
    await page.keyboard.press('Enter');
    await page.getByRole('row', { name: /^points 2 2/ }).waitFor();
    await (await openChangeDialog('5')).getByLabel('Value').press('Enter');
    await page.getByRole('row', { name: /^points 7 7/ }).waitFor();
    const { entries } = await us.history({ type: 'account', id: 'noted' }, {});
    expect(entries.map(({ note }) => note)).toEqual([null, 'Refund', null]);
  });
});

describe('different values', () => {
  it('opens the id that was entered, with its spaces', async () => {
    await write(us, 'card', 'trail', set('title', 'without'));
    await write(us, 'card', 'trail ', set('title', 'with'));
    await healAndConverge();
    await page.goto(`${server.url}/entities/card`);
    await page.getByRole('searchbox').fill('trail ');
    await page.keyboard.press('Enter');
    await page.getByRole('row', { name: /^title with with/ }).waitFor();
    expect(await page.locator('h1').innerText()).toBe('card/trail ');
    expect(await page.locator('h1 .sign').count()).toBe(1);
  });

  it.each([
    ['spaces', 'Room  A', 'Room· · A'],
    ['lines', 'Room\nA', 'Room↵ A'],
    ['no-break', 'Room\u00a0A', 'RoomU+00A0 A'],
  ])('asks for a choice between values that differ in %s', async (id, other, shown) => {
    await writeApart('meeting', [id], 'room', ['Room A', other]);
    await page.goto(`${server.url}/conflicts?type=meeting&id=${id}&field=room`);
    await page.locator('.choices').waitFor();
    expect(await page.getByRole('heading', { name: `Room A or ${shown}?`, exact: true }).innerText()).toBe(
      `Room A or ${other}?`,
    );
  });

  it('shows the types inside an object, and that the regions differ', async () => {
    const [one, other] = [
      { limit: 5, tags: ['a', 'b'] },
      { limit: '5', tags: ['a, b'] },
    ];
    memory.cut();
    await write(us, 'account', 'typed', set('settings', one));
    await write(eu, 'account', 'typed', set('settings', other));
    await page.goto(`${server.url}/entities/account/typed`);
    const cells = page.getByRole('row', { name: /^settings/ }).locator('td .text');
    await expect.poll(() => cells.allInnerTexts()).toEqual([JSON.stringify(one), JSON.stringify(other)]);
  });

  it('names the field of a map in the history, and shows exact JSON on request', async () => {
    await write(us, 'account', 'exact', {
      field: 'lines',
      op: 'at',
      key: 'tea',
      then: { op: 'increment', by: 3 },
    });
    await write(us, 'account', 'exact', set('settings', 'plain'));
    await healAndConverge();
    await page.goto(`${server.url}/entities/account/exact`);
    await page.getByRole('cell', { name: 'lines › tea +3' }).waitFor();
    await page.getByLabel('Exact JSON').check();
    await page.getByRole('row', { name: /^settings "plain" "plain"/ }).waitFor();
    await page.getByRole('cell', { name: /^lines \{.*"at":"tea"/ }).waitFor();
    await page.getByRole('searchbox').fill('');
    await page.keyboard.press('Enter');
    await page.getByRole('cell', { name: '{"tea":3}' }).waitFor();
    expect(await violations(page)).toEqual([]);
    await page.setViewportSize({ width: 390, height: 844 });
    expect(await tooWide(page)).toEqual([]);
  });

  it('writes the chosen value of an enum with its spaces', async () => {
    await write(us, 'account', 'sized', addPoints(1));
    await page.goto(`${server.url}/entities/account/sized`);
    const dialog = await openChangeDialog('1');
    await dialog.getByLabel('Field').selectOption('size');
    await dialog.getByLabel('Value').selectOption({ index: 1 });
    await dialog.getByRole('button', { name: 'Change' }).click();
    await dialog.waitFor({ state: 'hidden' });
    expect(await valuesOf('account', ['sized'], 'size')).toEqual(['a  b']);
  });
});

describe.each(['/entities/row', '/conflicts/row/title'])('the list %s', (path) => {
  it.each([1280, 390])('has the same place after Back and after a reload, at %i pixels', async (width) => {
    await page.setViewportSize({ width, height: 800 });
    await page.goto(server.url + path);
    for (const count of [100, 150]) {
      await page.getByRole('button', { name: 'More' }).click();
      await expect.poll(() => page.locator('tbody tr').count()).toBe(count);
    }
    const link = page.getByRole('link', { name: 'r120' });
    await link.evaluate((element) => element.scrollIntoView({ block: 'center' }));
    const place = await boxesOf(link);
    await link.click();
    await page.getByRole('heading', { name: 'History' }).waitFor();
    await page.goBack();
    await expect.poll(() => boxesOf(link)).toEqual(place);
    await page.reload();
    await expect.poll(() => boxesOf(link)).toEqual(place);
    expect(browser.errors).toEqual([]);
  });
});
