import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import pg from 'pg';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import { StackLinks } from '@atoll/cli/dev/visitor-links.js';
import type { FieldOperation, JsonObject } from '@atoll/api/types.js';
import {
  awaitConvergence,
  createRegionClient,
  joinRegion,
  removeRegion,
  verify,
  type RegionClient,
} from '@atoll/client/admin';
import { tourSchema } from '@atoll/demo/programs.js';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryApiServers } from '../../api/memory-api-servers.js';
import { sendRequest } from '../../api/http-client.js';
import { repositoryRoot } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { ConsoleBrowser, notReachedByTab, tooWide, violations } from './console-browser.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';

const names = ['us', 'eu', 'ap'];
const buildMillisMax = 300_000;
const convergedMillisMax = 60_000;

let regions: FaultHarness;
let links: StackLinks;
let server: ConsoleServer;
const browser = new ConsoleBrowser();
beforeAll(async () => {
  regions = await openFaultHarness(sharedStack(), { regions: names, schema: tourSchema });
  links = new StackLinks(regions.stack, {
    // Longer than a busy browser takes from one screen to the next.
    leaseMillis: 2_000,
    ...sized({ short: { slowMillis: 30 }, full: {} }),
  });
  const addresses = names.map((region) => ({ region, url: regions.url(region) }));
  server = await serveConsole({ port: 0, regions: addresses, links });
}, buildMillisMax);
afterAll(async () => {
  await browser.close();
  await server?.close();
  await regions?.close();
});

let page: Page;
beforeEach(async (context) => {
  // Undoes what the test before has done to the links. Its lease would end at some moment of this test.
  const release = await links.reserve('A test begins.');
  await release();
  page = await browser.open(context);
});

/** A screen can show what any region has: the one that answers first. */
async function converged(): Promise<void> {
  expect(await awaitConvergence(regions.clients, convergedMillisMax)).toEqual([]);
}

/** Does the step that the screen offers, when it is offered. */
async function choose(name: string): Promise<void> {
  await page.locator('button.main[aria-disabled="false"]', { hasText: name }).click();
}

/** Creates the entity of the situation, and leaves the steps to the visitor. */
async function start(): Promise<void> {
  await page.getByRole('button', { name: 'Start', exact: true }).click();
  await page.getByRole('button', { name: 'Start again' }).waitFor();
  await page.locator('button.main[aria-disabled="false"]', { hasText: 'Play' }).waitFor();
}

/** The texts of a card, by their labels. */
async function shownIn(region: string): Promise<Readonly<Record<string, string>>> {
  const card = page.locator('section.card', {
    has: page.getByRole('heading', { name: region, exact: true }),
  });
  const rows = await card
    .locator('li')
    .evaluateAll((items) =>
      items.map((item) => [
        item.querySelector('.label')?.firstChild?.textContent?.trim() ?? '',
        item.querySelector('output')?.textContent ?? '',
      ]),
    );
  return Object.fromEntries(rows) as Record<string, string>;
}

/** The newest entity of a type, as each region answers without the console. */
async function valuesOf(type: string): Promise<readonly (JsonObject | undefined)[]> {
  return Promise.all(
    names.map(async (region) => {
      const { body } = await sendRequest(regions.url(region), {
        method: 'GET',
        url: `/v1/entities/${type}`,
      });
      return (body.entities as { readonly value: JsonObject }[]).at(-1)?.value;
    }),
  );
}

/** The address of a server that is not a region, until the end of the test. */
async function serveOther(respond: RequestListener): Promise<string> {
  const other = createServer(respond).listen(0, '127.0.0.1');
  await once(other, 'listening');
  onTestFinished(() => void other.close().closeAllConnections());
  return `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
}

/**
 * A console for deployed regions, until the end of the test.
 *
 * @param instead other addresses for some regions
 */
async function serveDeployed(instead: Readonly<Record<string, string>> = {}): Promise<ConsoleServer> {
  const addresses = names.map((region) => ({ region, url: instead[region] ?? regions.url(region) }));
  const deployed = await serveConsole({ port: 0, regions: addresses });
  onTestFinished(() => deployed.close());
  return deployed;
}

/** The situation, without the list of the others and the notes below it. */
async function takePicture(path: string): Promise<void> {
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize({ width: 1360, height: 1200 });
  const story = await page.locator('main').boundingBox();
  const diagram = await page.locator('.diagram').boundingBox();
  if (story === null || diagram === null) throw new Error('the screen has no diagram');
  // The times stand on the left of the diagram.
  const [left, top] = [story.x - 64, story.y - 16];
  const clip = { x: left, y: top, width: story.width + 80, height: diagram.y + diagram.height - top };
  await page.screenshot({ path, clip, fullPage: true });
}

/** With `ATOLL_PICTURE=FILE`, the first test also takes the picture of the README. */
describe('Play', () => {
  it('merges the carts of three regions, and shows what each region answers', async () => {
    await page.goto(server.url);
    await choose('Play');
    await page.getByText('cup +1').first().waitFor();
    await expect
      .poll(() => Promise.all(names.map(shownIn)))
      .toEqual([
        { Cup: '2', Milk: '–', Tea: '4' },
        { Cup: '2', Milk: '1', Tea: '–' },
        { Cup: '3', Milk: '–', Tea: '1' },
      ]);
    const apart = [
      { cup: 2, tea: 4 },
      { cup: 2, milk: 1 },
      { cup: 3, tea: 1 },
    ];
    expect(await valuesOf('cart')).toMatchObject(apart.map((lines) => ({ lines })));
    expect(await violations(page)).toEqual([]);

    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    await expect
      .poll(() => valuesOf('cart'))
      .toMatchObject(names.map(() => ({ lines: { cup: 3, milk: 1, tea: 3 } })));
    for (const region of names) expect(await shownIn(region)).toEqual({ Cup: '3', Milk: '1', Tea: '3' });
    expect(await violations(page)).toEqual([]);
    expect(browser.errors).toEqual([]);
    const picture = process.env['ATOLL_PICTURE'];
    if (picture !== undefined) await takePicture(picture);
  });

  it('sells the last item once', async () => {
    await page.goto(`${server.url}/play/last-item`);
    await choose('Play');
    await page.locator('.card footer').first().getByText('Sold').waitFor();
    expect(await shownIn('us')).toEqual({ 'Tin of tea': '0 left' });
    const rejected = 'Rejected: us holds the escrow';
    for (const [index, state] of ['Sold', rejected, rejected].entries()) {
      await page.locator('.card footer').nth(index).getByText(state).waitFor();
    }
    expect(await Promise.all(names.map(shownIn))).toEqual(
      ['0 left', '1 left', '1 left'].map((text) => ({ 'Tin of tea': text })),
    );
    expect(await violations(page)).toEqual([]);
    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('stock')).toMatchObject(names.map(() => ({ units: { value: 0 } })));
    for (const region of names) expect(await shownIn(region)).toEqual({ 'Tin of tea': '0 left' });
    expect(browser.errors).toEqual([]);
  });

  it('shows the result, and does not offer to play, after the last item was sold while connected', async () => {
    await page.goto(`${server.url}/play/last-item`);
    await start();
    // The link was cut by the test before: until eu can ask us for the escrow, it rejects the change.
    const buy = page.getByRole('button', { name: 'Buy a tin of tea in eu' });
    const isSold = async (): Promise<boolean> => {
      // An earlier click can disable the button at any moment. Without `force`, the click would wait until it
      // is enabled.
      await buy.click({ force: true });
      return (await page.getByText('0 left').count()) > 0;
    };
    await expect.poll(isSold, { interval: 500 }).toBe(true);
    await page.getByText('Sold once.').waitFor();
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    for (const region of names) expect(await shownIn(region)).toEqual({ 'Tin of tea': '0 left' });
    expect(browser.errors).toEqual([]);
  });

  it('keeps both slots of a meeting until the visitor decides, by keyboard alone', async () => {
    await page.goto(`${server.url}/play/meeting`);
    await page.locator('button.main[aria-disabled="false"]').waitFor();
    while ((await page.locator('button.main:focus').count()) === 0) await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByText('at 11:00').first().waitFor();
    // The focus stays on the button, which now has the next step.
    await page.keyboard.press('Enter');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Keep 10:00' }).waitFor();
    expect(await valuesOf('meeting')).toEqual(names.map(() => ({ slot: { siblings: ['10:00', '11:00'] } })));
    await page.keyboard.press('Enter');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('meeting')).toEqual(names.map(() => ({ slot: '10:00' })));
    for (const region of names) expect(await shownIn(region)).toEqual({ Meeting: '10:00' });
    expect(browser.errors).toEqual([]);
  });

  it('answers at once in the region of the writer, and soon in the others', async () => {
    await page.goto(`${server.url}/play/travel`);
    await choose('Play');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('cart')).toMatchObject(names.map(() => ({ lines: { cup: 2, tea: 1 } })));
    for (const region of names) expect(await shownIn(region)).toEqual({ Cup: '2', Milk: '–', Tea: '1' });
    expect(browser.errors).toEqual([]);
  });

  it('continues at the furthest position, whichever device wrote last', async () => {
    await page.goto(`${server.url}/play/viewing`);
    await choose('Play');
    await page.getByText('at 20 min').first().waitFor();
    await expect
      .poll(() => Promise.all(names.map(shownIn)))
      .toEqual(['60 min', '20 min', '10 min'].map((text) => ({ Film: text })));
    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('viewing')).toMatchObject(names.map(() => ({ positionMillis: 3_600_000 })));
    for (const region of names) expect(await shownIn(region)).toEqual({ Film: '60 min' });
    expect(browser.errors).toEqual([]);
  });

  it('captures a payment once, and rejects it in a region that cannot reach a majority', async () => {
    await page.goto(`${server.url}/play/payment`);
    await choose('Play');
    for (const [index, state] of ['Captured', 'Has all changes', 'Rejected: no majority'].entries()) {
      await page.locator('.card footer').nth(index).getByText(state).waitFor();
    }
    await expect
      .poll(() => Promise.all(names.map(shownIn)))
      .toEqual(['by Till 1', 'by Till 1', 'open'].map((text) => ({ '42 €': text })));
    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('payment')).toMatchObject(names.map(() => ({ capturedBy: 'Till 1' })));
    for (const region of names) expect(await shownIn(region)).toEqual({ '42 €': 'by Till 1' });
  });

  it('shows what three rules make of the same two writes', async () => {
    await page.goto(`${server.url}/play/three-rules`);
    await choose('Play');
    await page.getByText('Ben wrote Lima').waitFor();
    await page.locator('.card').nth(1).getByText('Lima').nth(2).waitFor();
    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('profile')).toMatchObject(names.map(() => ({ city: 'Lima' })));
    expect(await valuesOf('meeting')).toMatchObject(
      names.map(() => ({ slot: { siblings: ['Lima', 'Oslo'] } })),
    );
    expect(await valuesOf('article')).toMatchObject(names.map(() => ({ tags: ['Lima', 'Oslo'] })));
    const expected = { 'Last write': 'Lima', 'All values': 'Lima or Oslo', Set: 'Lima, Oslo' };
    for (const region of names) expect(await shownIn(region)).toEqual(expected);
    await page.getByRole('link', { name: 'profile/play-' }).click();
    await page.getByRole('row', { name: /^city open Lima .* Restore Oslo/ }).waitFor();
    expect(browser.errors).toEqual([]);
  });

  it('writes nothing and changes no link before a click', async () => {
    const sent: string[] = [];
    page.on('request', (request) => void (request.method() !== 'GET' && sent.push(request.url())));
    for (const path of ['/', '/play/own-article']) {
      // The screen reads as soon as it follows a region.
      await Promise.all([page.waitForResponse(/\/get$/), page.goto(server.url + path)]);
      await page.locator('button.main[aria-disabled="false"]', { hasText: 'Play' }).waitFor();
    }
    expect(sent.filter((url) => !url.endsWith('/get'))).toEqual([]);
    expect(await violations(page)).toEqual([]);
  });

  it('lets each region change an entity of any declared type', async () => {
    await page.goto(`${server.url}/play/own-article`);
    await choose('Play');
    await page.locator('.diagram').getByText('tags: add three').first().waitFor();
    await choose('Connect all');
    await page.locator('button.main[aria-disabled="false"]', { hasText: 'Next' }).waitFor();
    expect(await valuesOf('article')).toMatchObject(names.map(() => ({ tags: ['one', 'three', 'two'] })));
    for (const region of names) expect(await shownIn(region)).toEqual({ tags: 'one, three, two' });
    expect(await notReachedByTab(page)).toEqual([]);
    expect(await violations(page)).toEqual([]);
    expect(browser.errors).toEqual([]);
  });

  it('fits a phone', async () => {
    await page.setViewportSize({ width: 390, height: 844 });
    await page.goto(server.url);
    await choose('Play');
    await page.getByText('cup +1').first().waitFor();
    expect(await tooWide(page)).toEqual([]);
    expect(await violations(page)).toEqual([]);
  });

  it('connects the links again when its tabs are closed, but not those that others have cut', async () => {
    const isCut = async (from: string, to: string) =>
      (await regions.stack.link(from, to).status()).cut !== undefined;
    await page.goto(server.url);
    await start();
    await page.getByRole('button', { name: 'Cut us and eu' }).click();
    await page.getByRole('button', { name: 'Connect us and eu' }).waitFor();
    await regions.stack.link('eu', 'ap').cut();
    await page.getByRole('button', { name: 'Connect eu and ap' }).waitFor();
    expect(await isCut('us', 'eu')).toBe(true);
    await page.close();
    await expect.poll(() => isCut('us', 'eu')).toBe(false);
    const delayOf = async () =>
      (await regions.stack.link('us', 'eu').status()).delayMillis['from-to'].oneWayMillis;
    await expect.poll(delayOf).toBe(0);
    expect(await isCut('eu', 'ap')).toBe(true);
    await regions.stack.link('eu', 'ap').heal();
  });

  it('waits while something else uses the links, and then begins anew', async () => {
    await page.goto(server.url);
    await start();
    const release = await links.reserve('The tour runs.');
    await page.getByText('The tour runs.').waitFor();
    expect(await page.getByRole('button', { name: 'Cut us and eu' }).isDisabled()).toBe(true);
    await expect(links.change({ isCut: true })).rejects.toThrow('The tour runs.');
    await regions.stack.link('us', 'eu').cut();
    await page.getByText('us – eu cut').waitFor({ state: 'attached' });
    await regions.stack.link('us', 'eu').heal();
    await release();
    // The screen shows the earlier run for one more frame.
    await page.getByText('Links cut').first().waitFor({ state: 'detached' });
    await start();
    await page.getByText('All show the same cart.').waitFor();
    expect(await page.getByText('Links cut').count()).toBe(0);
  });
});

describe('Entities', () => {
  it('says which region is missing which change, and why an entity has its value', async () => {
    await page.goto(`${server.url}/play/cart`);
    await choose('Play');
    await page.getByText('cup +1').first().waitFor();
    await page.getByRole('link', { name: 'cart/play-' }).click();
    await page.getByText('ap is missing 3 changes of eu and us.').waitFor();
    const history = page.locator('.history tbody tr', { hasText: 'tea removed' });
    expect(await history.locator('td').last().innerText()).toMatch(/^not us\s+eu\s+not ap$/);
    expect(await violations(page)).toEqual([]);

    await links.change({ isCut: false });
    await page.getByText('It is equal in us, eu and ap.').waitFor();
    const tea = page.getByRole('row', { name: 'tea 3 3 3' });
    await tea.waitFor();
    // The removal had not seen what us added, so no write is lost.
    expect(await page.getByRole('heading', { name: 'Conflicts' }).count()).toBe(0);
    expect(await notReachedByTab(page)).toEqual([]);
    expect(await violations(page)).toEqual([]);
    expect(browser.errors).toEqual([]);
  });

  it('finds entities by the beginning of their id, by keyboard', async () => {
    const url = '/v1/entities/profile/';
    for (const id of ['ada-1', 'ada-2', 'ben']) {
      await sendRequest(regions.url('us'), {
        method: 'PATCH',
        url: `${url}${id}`,
        body: '{"city":"Rome"}',
      });
    }
    await converged();
    await page.goto(`${server.url}/entities/profile`);
    await page.getByRole('link', { name: 'ben' }).waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('ada');
    await page.keyboard.press('Enter');
    await page.getByText('No region has it.').waitFor();
    await expect
      .poll(async () => (await page.locator('tbody th a').allInnerTexts()).slice(0, 3))
      .toEqual(['ada-1', 'ada-2', 'ben']);
    expect(await violations(page)).toEqual([]);
    await page.getByRole('link', { name: 'ada-2' }).click();
    await page.getByRole('row', { name: /^city Rome/ }).waitFor();
  });

  it('shows odd ids, markup and long values as text, within a phone', async () => {
    const id = `<b>50% a/b?#${'x'.repeat(200)}😀`;
    const [markup, long] = ['<img src=x>', 'y'.repeat(1_000)];
    const operations = [{ field: 'tags', op: 'add', element: long }];
    const url = `/v1/entities/article/${encodeURIComponent(id)}/changes`;
    const body = JSON.stringify({ operations, note: markup });
    expect(await sendRequest(regions.url('us'), { method: 'POST', url, body })).toMatchObject({
      status: 200,
    });
    await page.setViewportSize({ width: 390, height: 844 });
    await page.goto(
      `${(await serveDeployed({ eu: 'http://127.0.0.1:1', ap: 'http://127.0.0.1:1' })).url}/entities/article/%`,
    );
    await page.getByText('No answer from eu and ap. No other region has it.').waitFor();
    expect(await tooWide(page)).toEqual([]);
    await page.getByRole('link', { name: id }).click();
    await page.getByRole('heading', { name: `article/${id}` }).waitFor();
    await page.getByRole('cell', { name: markup }).waitFor();
    expect(await page.locator('main').innerText()).not.toContain(long);
    await page.locator('summary').first().click();
    expect(await page.locator('main').innerText()).toContain(long);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    expect(await violations(page)).toEqual([]);
  });

  it('no longer calls an entity equal when the console has ended', async () => {
    await sendRequest(regions.url('us'), {
      method: 'PATCH',
      url: '/v1/entities/profile/left',
      body: '{"city":"Rome"}',
    });
    const addresses = names.map((region) => ({ region, url: regions.url(region) }));
    const ending = await serveConsole({ port: 0, regions: addresses });
    try {
      await page.goto(`${ending.url}/entities/profile/left`);
      await page.getByText('It is equal in us, eu and ap.').waitFor();
    } finally {
      await ending.close();
    }
    await page.getByText('us, eu and ap do not answer.').waitFor();
  });
});

describe('the form of an entity', () => {
  it('changes a field with the version that was read, and adds a note', async () => {
    const read = (region: string) =>
      sendRequest(regions.url(region), { method: 'GET', url: '/v1/entities/cart/changed-by-form' });
    const body = '{"operations":[{"field":"lines","op":"at","key":"cup","then":{"op":"increment","by":1}}]}';
    const url = '/v1/entities/cart/changed-by-form/changes';
    await sendRequest(regions.url('us'), { method: 'POST', url, body });
    await page.goto(`${server.url}/entities/cart/changed-by-form`);
    await page.getByRole('button', { name: 'Change…' }).click();
    const form = page.getByRole('dialog');
    await form.getByLabel('In region').selectOption('eu');
    await form.getByLabel('Field').selectOption('lines');
    await form.getByLabel('Key').fill('tea');
    await form.getByLabel('Value').fill('3');
    await form.getByLabel('Note').fill('By telephone');
    expect(await violations(page)).toEqual([]);
    await page.keyboard.press('Enter');
    await page.getByRole('row', { name: 'tea 3 3 3' }).waitFor();
    await page.getByRole('cell', { name: 'By telephone' }).waitFor();
    for (const region of names)
      expect((await read(region)).body.value).toMatchObject({ lines: { cup: 1, tea: 3 } });

    await page.getByRole('button', { name: 'Change…' }).click();
    await form.getByLabel('Field').selectOption('coupon');
    await form.getByLabel('Value').fill('x'.repeat(65));
    await page.keyboard.press('Enter');
    await form.getByRole('alert').waitFor();
    expect((await read('us')).body.value.coupon).toBeNull();
  });
});

it('finds entities by an index, and shows how to bring a deleted one back', async () => {
  const token = 'the-token-of-a-cleanup-job';
  const card = entity({
    fields: { board: lastWriterWins(z.string()), votes: counter(), labels: addWinsSet() },
    indexes: { byBoard: { by: ['board'], orderBy: 'votes' } },
  });
  const cards = defineAtoll({ entities: { card } });
  const memory = await MemoryApiServers.started([{ role: 'write', name: 'cleanup', token }], {
    us: cards,
    eu: cards,
  });
  onTestFinished(() => memory.stop());
  const us = { region: 'us', url: (await memory.listen('us')).base, token };
  const client = createRegionClient(us);
  onTestFinished(() => client.close());
  const served = await serveConsole({ port: 0, regions: [us], cliName: 'npx --no -- atoll' });
  onTestFinished(() => served.close());
  for (let votes = 1; votes <= 60; votes += 1) {
    const operations: FieldOperation[] = [
      { field: 'board', op: 'set', value: votes === 58 ? 'other' : 'a & b' },
      { field: 'votes', op: 'increment', by: votes },
      ...['v', 'w', 'x', 'y', 'z'].map((element) => ({ field: 'labels', op: 'add', element })),
    ];
    await client.change(
      { type: 'card', id: `c${votes}` },
      { operations },
      { mutationId: crypto.randomUUID() },
    );
  }
  await client.query('card', { index: 'byBoard', where: { board: null } }, { maxWaitMillis: 30_000 });
  const ids = () => page.getByRole('rowheader').allInnerTexts();

  await page.goto(`${served.url}/entities/card`);
  await page.getByRole('row', { name: 'c1 a & b 1 v w x +2 more' }).waitFor();
  expect(await page.locator('thead th').allInnerTexts()).toEqual(['Id', 'board', 'votes', 'labels']);
  await page.getByRole('combobox', { name: 'Index' }).press('ArrowDown');
  await page.getByText('Enter board, and press Find.').waitFor();
  // Board; from; its value; up to; its value; order; Find.
  for (const keys of ['a & b', '', '5', 'b', '60', 'd', '\n']) {
    await page.keyboard.press('Tab');
    await page.keyboard.type(keys);
  }
  await page.getByText('54 entities, as region us has them.').waitFor();
  expect(new URL(page.url()).search).toBe('?index=byBoard&where.board=a+%26+b&gte=5&lt=60&order=desc');
  await page.getByRole('button', { name: 'More' }).press('Enter');
  const found = Array.from({ length: 55 }, (_, place) => `c${59 - place}`).filter((id) => id !== 'c58');
  await expect.poll(ids).toEqual(found);
  expect(browser.errors).toEqual([]);

  // As in a region that has just got the index.
  const database = memory.databases.get('us')!;
  database.indexBuildStep = 0;
  for (const index of database.indexes.values()) index.progress = { isReady: false, done: 20, total: 60 };
  await page.setViewportSize({ width: 390, height: 844 });
  await page.reload();
  await page.getByRole('progressbar', { name: '20 of 60 entities' }).waitFor();
  expect(await page.getByRole('textbox', { name: 'board' }).inputValue()).toBe('a & b');
  database.indexBuildStep = 100;
  await expect.poll(ids).toEqual(found);
  await page.getByRole('textbox', { name: 'Lower bound of votes' }).fill('59');
  await page.keyboard.press('Enter');
  await expect.poll(ids).toEqual(['c59']);
  expect(await tooWide(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);

  await page.getByRole('link', { name: 'c59' }).click();
  await page.getByRole('row', { name: /^votes 59/ }).waitFor();
  await client.remove({ type: 'card', id: 'c59' }, { mutationId: crypto.randomUUID() });
  await page
    .getByRole('status')
    .getByText(/^Deleted by cleanup in us on \d{4}-\d\d-\d\d at [\d:]{8} UTC\.$/)
    .waitFor();
  expect(await violations(page)).toEqual([]);
  const command = await page.locator('pre').innerText();
  await promisify(execFile)(
    'sh',
    ['-c', command.replace('npx --no -- atoll', '"$0" apps/cli/bin/atoll.js'), process.execPath],
    {
      cwd: repositoryRoot,
      env: {
        ...process.env,
        ATOLL_ENDPOINTS: `us=${us.url};eu=${(await memory.listen('eu')).base}`,
        ATOLL_TOKEN: token,
      },
    },
  );
  await page.getByRole('row', { name: /^votes 59/ }).waitFor();
  await page.goBack();
  await expect.poll(ids).toEqual(['c59']);
});

it('offers only what the access token allows, and names the role that is missing', async () => {
  const token = 'a-token-that-only-reads';
  const memory = await MemoryApiServers.started([{ role: 'read', name: 'reader', token }]);
  const reading = await serveConsole({
    port: 0,
    regions: [{ region: 'us', url: (await memory.listen('us')).base, token }],
  });
  try {
    await page.goto(`${reading.url}/regions`);
    await page
      .getByText('needs a token with the role observe or admin, and this token has the role read')
      .waitFor();
    await memory.at('us').process.commands.handle(
      {
        entity: { type: 'cart', id: '1' },
        kind: 'update',
        operations: [{ field: 'coupon', op: 'set', value: 'A' }],
      },
      { maxWaitMillis: 1_000 },
    );
    await page.goto(`${reading.url}/entities/cart/1`);
    await page.getByRole('heading', { name: 'cart/1' }).waitFor();
    expect(await page.getByRole('button', { name: 'Change…' }).count()).toBe(0);
    await page.goto(`${reading.url}/conflicts`);
    await page.getByRole('heading', { name: 'Nothing to decide' }).waitFor();
    expect(await violations(page)).toEqual([]);
  } finally {
    await reading.close();
    await memory.stop();
  }
});

it('`atoll console` shows regions with a token that only observes, and keeps it from the browser and from other sites', async () => {
  const token = 'the-token-of-an-operator-on-call';
  const memory = await MemoryApiServers.started([{ role: 'observe', name: 'on call', token }]);
  onTestFinished(() => memory.stop());
  const [us, eu] = [await memory.listen('us'), await memory.listen('eu')];
  await memory.at('us').process.commands.handle(
    {
      entity: { type: 'cart', id: '1' },
      kind: 'update',
      operations: [{ field: 'coupon', op: 'set', value: 'A' }],
    },
    { maxWaitMillis: 1_000 },
  );
  const program = spawn(process.execPath, ['apps/cli/bin/atoll.js', 'console', '--port', '0'], {
    cwd: repositoryRoot,
    env: { ...process.env, ATOLL_ENDPOINTS: `us=${us.base};eu=${eu.base}`, ATOLL_TOKEN: token },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void program.kill());
  const [withKey = ''] = String(await once(program.stdout, 'data')).split('\n');
  const url = new URL(withKey).origin;

  const paths = new Set<string>();
  page.on('request', (request) => {
    if (request.method() === 'GET' && !request.url().includes('/api/changes')) paths.add(request.url());
  });
  memory.at('us').telemetry.observe('lag_millis', 5_000, { from: 'eu', to: 'us' });
  await page.goto(withKey);
  await page.getByRole('heading', { name: 'All regions are healthy' }).waitFor();
  await page.locator('td.late', { hasText: '5 s, slow' }).waitFor();
  // These regions have no strong type.
  expect(await page.locator('main').innerText()).not.toContain('strong');
  expect(await page.getByRole('button', { name: 'Move leaders…' }).count()).toBe(0);
  await page.goto(`${url}/entities/cart/1`);
  await page.getByText('It is equal in us and eu.').waitFor();
  expect(await page.getByRole('button', { name: 'Change…' }).count()).toBe(0);
  expect(browser.errors).toEqual([]);
  expect(paths).toContain(`${url}/console.js`);
  expect(await page.context().cookies()).toEqual([]);
  const headers = { 'console-key': new URL(withKey).searchParams.get('key') ?? '' };
  for (const path of paths) {
    const response = await page.request.get(path, { headers });
    expect(response.status(), path).not.toBe(401);
    expect(`${JSON.stringify(response.headers())}${await response.text()}`, path).not.toContain(token);
  }

  const other = await serveOther((_request, response) =>
    response.setHeader('content-type', 'text/html').end('<p>other'),
  );
  const session = await page.context().newCDPSession(page);
  await session.send('Network.enable');
  // The browser hides the responses from the other site, but not from its own tools.
  const statuses: number[] = [];
  for (const site of [other, other.replace('127.0.0.1', 'localhost')]) {
    await page.goto(site);
    const record = ({ statusCode }: { readonly statusCode: number }): number => statuses.push(statusCode);
    const count = statuses.length;
    session.on('Network.responseReceivedExtraInfo', record);
    for (const options of ['cors', 'no-cors'].map((mode) => ({ mode, credentials: 'include' }))) {
      const request = `fetch('${url}/api/regions/us/v1/entities/cart/1', ${JSON.stringify(options)})`;
      expect(await page.evaluate(`${request}.then(() => 'read', () => 'failed')`)).toBe('failed');
    }
    await expect.poll(() => statuses.slice(count).filter((status) => status === 403)).toHaveLength(2);
    session.off('Network.responseReceivedExtraInfo', record);
  }
});

describe('Regions', () => {
  it('moves the leaders of strong shards, after it has shown what would change', async () => {
    const leaders = async (): Promise<readonly unknown[]> => {
      const { body } = await sendRequest(regions.url('us'), { method: 'GET', url: '/v1/admin/voters' });
      return [
        ...new Set((body.shards as readonly { readonly leader: unknown }[]).map(({ leader }) => leader)),
      ];
    };
    await page.goto(`${server.url}/regions`);
    await page.getByRole('button', { name: 'Move leaders…' }).click();
    const dialog = page.getByRole('dialog');
    for (const to of ['eu', 'ap']) {
      await dialog.getByLabel('To').selectOption(to);
      const move = dialog.getByRole('button', { name: `to ${to}` });
      await move.waitFor();
      expect(await leaders()).not.toEqual([to]);
      await move.click();
      await dialog.getByText(`${to} leads all strong shards.`).waitFor();
      await expect.poll(leaders).toEqual([to]);
    }
    expect(await violations(page)).toEqual([]);
  });

  it('says that all is well, or which link is cut', async () => {
    await page.goto(`${server.url}/regions`);
    await page.getByRole('heading', { name: 'All regions are healthy' }).waitFor();
    await expect.poll(() => page.getByRole('cell', { name: 'No backlog' }).count()).toBe(6);
    expect(await violations(page)).toEqual([]);
    await regions.stack.link('us', 'eu').cut();
    await regions.stack.link('eu', 'us').cut();
    await page.getByText('Cause: us has no contact with eu').waitFor();
    await page.getByText('What to do').press('Enter');
    await page.getByText('Repair the network').waitFor();
    expect(await notReachedByTab(page)).toEqual([]);
    await page
      .getByRole('cell', { name: /No contact for/ })
      .first()
      .waitFor();
    expect(await violations(page)).toEqual([]);
    await regions.stack.link('us', 'eu').heal();
    await regions.stack.link('eu', 'us').heal();
    await page.getByRole('heading', { name: 'All regions are healthy' }).waitFor();
    expect(browser.errors).toEqual([]);
  });

  it('shows the last verification', async () => {
    await page.goto(`${server.url}/regions`);
    await page.getByText('No verification has finished yet').waitFor();
    expect(await page.getByText('The data is in memory').count()).toBe(0);
    const [first] = regions.clients;
    await expect.poll(async () => (await verify(first!, { deep: true })).outcome).toBe('equal');
    await page.getByText(`Equal. ${first!.region} has replayed`).waitFor();
    expect(await violations(page)).toEqual([]);
  });

  it('shows the links that the visitor has cut before', async () => {
    await page.goto(server.url);
    await page.locator('button.main[aria-disabled="false"]').waitFor();
    await page.getByRole('button', { name: 'Cut us and eu' }).click();
    await page.getByRole('button', { name: 'Connect us and eu' }).waitFor();
    await page.getByRole('link', { name: 'Regions', exact: true }).click();
    await page.getByText('Cause: us has no contact with eu').waitFor();
  });

  it('is shown instead of Play for deployed regions', async () => {
    await page.goto(`${(await serveDeployed()).url}/play/cart`);
    await page.getByRole('heading', { name: 'All regions are healthy' }).waitFor();
  });

  it('shows a region while the others accept connections and do not answer', async () => {
    const silent = await serveOther(() => undefined);
    const { url } = await serveDeployed({ eu: silent, ap: silent });
    let timeouts = 0;
    page.on('response', (response) => (timeouts += Number(response.status() === 502)));
    await page.goto(`${url}/regions`);
    await page.getByRole('row', { name: /^us ready/ }).waitFor();
    await page.getByRole('heading', { name: 'No answer yet from eu and ap' }).waitFor();
    expect(timeouts).toBe(0);
  });

  it('names the deployment', async () => {
    await page.goto(`${(await serveDeployed()).url}/entities`);
    await page
      .getByRole('banner')
      .getByText(/^Deployment \S+$/)
      .waitFor();
    await expect.poll(() => page.title()).toMatch(/^Entities – \S+ – Atoll$/);
  });

  it('shows no old status of a region whose request hangs', async () => {
    await page.goto(`${server.url}/regions`);
    await page.getByRole('row', { name: /^ap ready/ }).waitFor();
    await page.route('**/api/regions/ap/**', () => undefined);
    await page.getByRole('row', { name: /^ap no answer for/ }).waitFor();
    await page.getByRole('heading', { name: 'No answer yet from ap' }).waitFor();
  });

  it('names a region whose load balancer answers with an error page', async () => {
    const loadBalancer = await serveOther((_request, response) =>
      response.writeHead(503).end('<h1>No server</h1>'),
    );
    await page.goto(`${(await serveDeployed({ ap: loadBalancer })).url}/regions`);
    await page.getByText('Cause: ap does not respond').waitFor();
    await page.getByRole('cell', { name: 'status 503' }).waitFor();
  });

  it('fits a phone, and shows the others while one region does not answer', async () => {
    const addresses = names.map((region) => ({
      region,
      url: region === 'ap' ? 'http://127.0.0.1:1' : regions.url(region),
    }));
    const partial = await serveConsole({ port: 0, regions: addresses, links });
    try {
      await page.setViewportSize({ width: 390, height: 844 });
      await page.goto(`${partial.url}/regions`);
      await page.getByText('Cause: ap does not respond').waitFor();
      await expect.poll(() => page.locator('td', { hasText: /^ready$/ }).count()).toBe(2);
      expect(await tooWide(page)).toEqual([]);
      expect(await violations(page)).toEqual([]);

      const { body } = await sendRequest(regions.url('us'), {
        method: 'GET',
        url: '/v1/entities/cart?limit=1',
      });
      await page.goto(`${partial.url}/entities/cart/${body.entities[0].id}`);
      await page.getByText('ap does not answer.').waitFor();
      await page.goto(`${partial.url}/play/cart`);
      await page.getByText('No answer from: ap. Play continues when all regions answer.').waitFor();
      expect(await violations(page)).toEqual([]);
    } finally {
      await partial.close();
    }
  });
});

async function whileApart(work: () => Promise<void>): Promise<void> {
  // Without a tab that watches the links, they are connected again after a while.
  const stopWatching = links.watch(() => undefined);
  await links.change({ isCut: true });
  await work();
  await links.change({ isCut: false });
  stopWatching();
  await converged();
}

/** Cuts all links, and sets a field in each of the regions. */
async function changeApart(
  changes: readonly (readonly [region: string, type: string, id: string, field: string, value: string])[],
): Promise<void> {
  await whileApart(async () => {
    for (const [region, type, id, field, value] of changes) {
      const url = `/v1/entities/${type}/${id}`;
      const http = regions.url(region);
      const { status } = await sendRequest(http, {
        method: 'PATCH',
        url,
        body: JSON.stringify({ [field]: value }),
      });
      expect(status).toBe(200);
    }
  });
}

/** The number of open conflicts that a region lists for an entity. */
async function countOpen(region: string, type: string, id: string): Promise<number> {
  const url = `/v1/conflicts?type=${type}&id=${id}`;
  return (await sendRequest(regions.url(region), { method: 'GET', url })).body.conflicts.length;
}

describe('Conflicts', () => {
  it('lets a user find a lost title and an edit that lost to a delete, and restore both', async () => {
    const card = entity({
      fields: { title: lastWriterWins(z.string()), votes: counter() },
      onDelete: 'delete-wins',
    });
    const cards = defineAtoll({ entities: { card } });
    const tokenOf = (name: string): string => `the-access-token-of-${name}`;
    const tokens = ['ada', 'ben'].map((name) => ({ role: 'admin' as const, name, token: tokenOf(name) }));
    const memory = await MemoryApiServers.started(tokens, { us: cards, eu: cards });
    onTestFinished(() => memory.stop());
    const us = { region: 'us', url: (await memory.listen('us')).base, token: tokenOf('ada') };
    const eu = { region: 'eu', url: (await memory.listen('eu')).base, token: tokenOf('ben') };
    const [ada, ben] = [createRegionClient(us), createRegionClient(eu)];
    onTestFinished(() => [ada, ben].forEach((client) => client.close()));
    const served = await serveConsole({ port: 0, regions: [us, eu] });
    onTestFinished(() => served.close());
    const write = (client: RegionClient, id: string, ...operations: FieldOperation[]) =>
      client.change({ type: 'card', id }, { operations }, { mutationId: crypto.randomUUID() });
    const title = (value: string): FieldOperation => ({ field: 'title', op: 'set', value });
    const votes = (by: number): FieldOperation => ({ field: 'votes', op: 'increment', by });
    await write(ada, 'party', title('Party'), votes(5));
    await awaitConvergence([ada, ben], convergedMillisMax);
    memory.cut();
    await write(ben, 'launch', title('Launch in May'));
    await write(ben, 'party', votes(2));
    await write(ben, 'party', title('Summer party'));
    await ada.remove({ type: 'card', id: 'party' }, { mutationId: crypto.randomUUID() });
    await write(ada, 'launch', title('Launch in June'));
    memory.heal();
    await awaitConvergence([ada, ben], convergedMillisMax);

    await page.goto(served.url);
    await page.getByRole('link', { name: 'Conflicts' }).click();
    await page.getByRole('link', { name: 'card: title' }).click();
    await page
      .getByRole('row', { name: /Launch in June by ada in us.* Launch in May by ben in eu/ })
      .waitFor();
    expect(await violations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Restore Launch in May' }).click();
    await page.getByText('Restored: Launch in May.').waitFor();

    await page.getByRole('link', { name: 'All conflicts' }).click();
    await page.getByRole('link', { name: 'card: edits lost to a delete' }).click();
    await page.getByRole('row', { name: /deleted by ada in us.* title Summer party by ben in eu/ }).waitFor();
    await page.getByRole('button', { name: 'Restore title Summer party' }).click();
    await page.getByText('Restored: title Summer party.').waitFor();

    await awaitConvergence([ada, ben], convergedMillisMax);
    for (const client of [ada, ben]) {
      const { entities } = await client.readMany('card', ['launch', 'party']);
      expect(entities.map(({ value }) => value)).toEqual([
        { title: 'Launch in May', votes: 0 },
        { title: 'Summer party', votes: 7 },
      ]);
      expect((await client.conflicts({})).conflicts).toEqual([]);
    }
    expect(browser.errors).toEqual([]);
  });

  it('marks an edit that lost to a delete in the history, and restores the entity with it', async () => {
    const url = '/v1/entities/dns/www';
    await sendRequest(regions.url('us'), { method: 'PATCH', url, body: '{"address":"192.0.2.1"}' });
    await converged();
    await whileApart(async () => {
      await sendRequest(regions.url('us'), { method: 'DELETE', url });
      await sendRequest(regions.url('eu'), { method: 'PATCH', url, body: '{"ttlSeconds":60}' });
    });
    await page.goto(`${server.url}/entities/dns/www`);
    await page.getByRole('cell', { name: 'ttlSeconds 60 lost to a delete' }).waitFor();
    expect(await violations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Restore ttlSeconds 60' }).click();
    await page.getByRole('rowheader', { name: 'whole entity past' }).waitFor();
    await expect
      .poll(() => valuesOf('dns'))
      .toEqual(names.map(() => ({ address: '192.0.2.1', ttlSeconds: 60 })));
    expect(browser.errors).toEqual([]);
  });

  it('does not replace a value that the user has not seen, and restores from the past conflict', async () => {
    await changeApart([
      ['us', 'product', 'tea', 'name', 'Green tea'],
      ['eu', 'product', 'tea', 'name', 'Sencha'],
    ]);
    await page.goto(`${server.url}/conflicts/product/name`);
    const restore = page.getByRole('button', { name: 'Restore Green tea' });
    await restore.waitFor();
    await sendRequest(regions.url('us'), {
      method: 'PATCH',
      url: '/v1/entities/product/tea',
      body: '{"name":"Matcha"}',
    });
    await restore.click();
    await page.getByRole('alert').getByText('It has since changed.').waitFor();

    await page.getByRole('link', { name: 'All conflicts' }).click();
    await page.getByRole('link', { name: 'past conflicts' }).click();
    await page.getByRole('row', { name: /^product\/tea name Sencha .* Green tea/ }).waitFor();
    expect(await violations(page)).toEqual([]);
    await page.getByRole('link', { name: 'product/tea' }).click();
    await page.getByRole('row', { name: 'name Matcha Matcha Matcha' }).waitFor();
    await restore.click();
    await page.getByRole('row', { name: 'name Green tea Green tea Green tea' }).waitFor();
    expect(browser.errors).toEqual([]);
  });

  it('lets a user choose one of three values by a key, and change the decision', async () => {
    const id = 'conflicts-weekly';
    await changeApart([
      ['us', 'meeting', id, 'slot', 'Monday'],
      ['eu', 'meeting', id, 'slot', 'Tuesday'],
      ['ap', 'meeting', id, 'slot', 'Friday'],
    ]);
    await expect.poll(() => countOpen('us', 'meeting', id)).toBe(1);
    await page.goto(`${server.url}/conflicts`);
    await page
      .getByRole('link', { name: `meeting/${id}` })
      .first()
      .click();
    await page.getByRole('heading', { name: 'Monday or Tuesday or Friday?' }).waitFor();
    expect(await violations(page)).toEqual([]);
    await page.keyboard.press('?');
    await page.getByRole('dialog', { name: 'Keys' }).waitFor();
    expect(await violations(page)).toEqual([]);
    await page.keyboard.press('Escape');
    await page.keyboard.press('2');
    await page.getByText('Decided: Tuesday.').waitFor();
    await expect.poll(() => slotsOf(id)).toEqual(names.map(() => 'Tuesday'));
    await page.getByLabel('Another value').fill('Sunday');
    await page.keyboard.press('Enter');
    await page.getByText('Decided: Sunday.').waitFor();
    await expect.poll(() => slotsOf(id)).toEqual(names.map(() => 'Sunday'));
    for (const region of names) expect(await countOpen(region, 'meeting', id)).toBe(0);
    expect(await notReachedByTab(page)).toEqual([]);
    expect(browser.errors).toEqual([]);
  });

  it('brings back what a delete removed, and keeps the edit', async () => {
    const url = '/v1/entities/profile/conflicts-ada';
    const us = regions.url('us');
    await sendRequest(us, { method: 'PATCH', url, body: '{"name":"Ada","city":"Rome"}' });
    await expect
      .poll(async () => (await sendRequest(regions.url('eu'), { method: 'GET', url })).status)
      .toBe(200);
    await whileApart(async () => {
      await sendRequest(us, { method: 'DELETE', url });
      await sendRequest(regions.url('eu'), { method: 'PATCH', url, body: '{"city":"Turin"}' });
    });
    await expect.poll(() => countOpen('us', 'profile', 'conflicts-ada')).toBe(1);
    await page.goto(`${server.url}/conflicts`);
    await page.getByRole('link', { name: 'profile/conflicts-ada' }).first().click();
    await page.getByText('us deleted profile/conflicts-ada while eu edited it.').waitFor();
    await page.getByRole('button', { name: 'Bring back what was deleted' }).click();
    await page.getByText('Decided: city Turin, name Ada.').waitFor();
    for (const region of names) {
      const read = () => sendRequest(regions.url(region), { method: 'GET', url });
      await expect
        .poll(async () => (await read()).body)
        .toMatchObject({ value: { name: 'Ada', city: 'Turin' }, conflicts: [] });
    }
  });

  it('shows what a rule decided, and restores the selected values', async () => {
    const ids = ['coupon-1', 'coupon-2', 'coupon-3'];
    await changeApart(
      ids.flatMap((id) => [
        ['us', 'cart', id, 'coupon', 'SPRING'] as const,
        ['eu', 'cart', id, 'coupon', 'AUTUMN'] as const,
      ]),
    );
    for (const id of ids) await expect.poll(() => countOpen('us', 'cart', id)).toBe(1);
    await page.goto(`${server.url}/conflicts`);
    await page.getByRole('link', { name: 'cart: coupon' }).click();
    await page
      .getByRole('row', { name: /coupon-1 .* AUTUMN .* in eu.* SPRING .* in us.* The last write wins/ })
      .waitFor();
    await page.getByRole('checkbox', { name: 'cart/coupon-1' }).check();
    await page.getByRole('checkbox', { name: 'cart/coupon-2' }).check();
    expect(await violations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Restore 2 selected' }).click();
    await page.getByText('Restored: SPRING.').nth(1).waitFor();
    const couponOf = async (id: string) => {
      const read = (region: string) =>
        sendRequest(regions.url(region), { method: 'GET', url: `/v1/entities/cart/${id}` });
      return Promise.all(names.map(async (region) => (await read(region)).body.value.coupon as string));
    };
    await expect.poll(() => couponOf('coupon-1')).toEqual(names.map(() => 'SPRING'));
    await expect.poll(() => couponOf('coupon-2')).toEqual(names.map(() => 'SPRING'));
    expect(await couponOf('coupon-3')).toEqual(names.map(() => 'AUTUMN'));
  });

  it('fits a phone: first the list, then one conflict', async () => {
    const id = 'conflicts-phone';
    await changeApart([
      ['us', 'meeting', id, 'slot', '10:00'],
      ['eu', 'meeting', id, 'slot', '11:00'],
    ]);
    await expect.poll(() => countOpen('us', 'meeting', id)).toBe(1);
    await page.setViewportSize({ width: 390, height: 844 });
    await page.goto(`${server.url}/conflicts`);
    const list = page.getByRole('navigation', { name: 'For a user' });
    const link = list.getByRole('link', { name: `meeting/${id}` });
    await link.waitFor();
    expect(await page.getByRole('button', { name: 'Keep 10:00' }).isVisible()).toBe(false);
    expect(await tooWide(page)).toEqual([]);
    expect(await violations(page)).toEqual([]);
    await link.click();
    await page.getByRole('button', { name: 'Keep 10:00' }).waitFor();
    expect(await link.isVisible()).toBe(false);
    expect(await tooWide(page)).toEqual([]);
    expect(await violations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Keep 10:00' }).click();
    await page.getByText('Decided: 10:00.').waitFor();
    await page.goto(`${server.url}/conflicts/cart/coupon`);
    await page.getByRole('heading', { name: 'cart: coupon' }).waitFor();
    expect(await tooWide(page)).toEqual([]);
  });
});

async function slotsOf(id: string): Promise<readonly unknown[]> {
  const read = (region: string) =>
    sendRequest(regions.url(region), { method: 'GET', url: `/v1/entities/meeting/${id}` });
  return Promise.all(names.map(async (region) => (await read(region)).body.value.slot as unknown));
}

// The last test: it leaves two regions.
it('shows a region that has stopped with the command to run, then the events that it is missing, then that it was removed', async () => {
  const at = (region: string) => createRegionClient({ region, url: regions.url(region) });
  await at('us').change(
    { type: 'cart', id: 'to-fetch' },
    { operations: [{ field: 'coupon', op: 'set', value: 'A' }] },
    { mutationId: crypto.randomUUID() },
  );
  await page.setViewportSize({ width: 390, height: 844 });
  await page.goto(`${server.url}/regions`);
  await regions.replaceDatabase('ap');
  await regions.restart('ap');
  await page.getByText('Cause: ap is not ready').waitFor();
  await page.getByText(/^Region 'ap' has stopped: .* run: atoll region join ap$/).waitFor();
  expect(await tooWide(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);

  // The region cannot store what it fetches, so it does not finish joining.
  const database = new pg.Client(regions.databaseUrl('ap'));
  await database.connect();
  try {
    await database.query('begin; lock table atoll.event in share mode');
    await joinRegion(at('ap'), { dryRun: false });
    await page.getByText(/joins the others with a new database: it is missing [1-9]\d* events/).waitFor();
  } finally {
    await database.end();
  }
  await page.getByRole('heading', { name: 'All regions are healthy' }).waitFor();

  await regions.shutDown('ap');
  await page.getByText('Cause: ap does not respond').waitFor();
  for (const region of ['us', 'eu'])
    await expect
      .poll(() => removeRegion(at(region), { region: 'ap', dryRun: false }))
      .toMatchObject({ applied: true });
  await page.getByRole('heading', { name: 'All remaining regions are healthy' }).waitFor();
  await page.getByRole('row', { name: /^ap .*removed$/ }).waitFor();
  expect(await violations(page)).toEqual([]);
});
