import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { serveConsole, type ConsoleServer, type VisitorLinks } from '@atoll/cli/console/console-server.js';
import type { FieldOperation } from '@atoll/api/types.js';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../../api/memory-api-servers.js';
import { ConsoleBrowser, tooWide, violations } from './console-browser.js';

const schema = defineAtoll({
  entities: {
    user: entity({
      fields: {
        passwordHash: lastWriterWins(z.string()),
        email: lastWriterWins(z.email(), { required: true }),
        logins: counter(),
      },
      indexes: { byEmail: { by: ['email'], orderBy: 'logins' } },
    }),
    // Play has a situation for this type.
    cart: entity({ fields: { lines: addWinsMap(counter()) }, publish: { fields: ['lines'] } }),
    invoice: entity({ fields: { cents: lastWriterWins(z.int()) }, consistency: 'strong' }),
    visit: entity({ fields: { seconds: counter() } }),
  },
});

/** These tests cut no link. */
const links: VisitorLinks = {
  watch(listen) {
    listen({ links: [{ between: ['us', 'eu'], isCut: false, delayMillis: 5 }], isSlow: false, inUse: null });
    return () => undefined;
  },
  change: () => Promise.resolve(),
};

let memory: MemoryApiServers;
let server: ConsoleServer;
const browser = new ConsoleBrowser();
beforeAll(async () => {
  memory = await MemoryApiServers.started([], { us: schema, eu: schema });
  const processes = await Promise.all(
    ['us', 'eu'].map(async (name) => {
      const { base, grpc } = await memory.listen(name);
      return { name, httpUrl: base, grpcAddress: grpc };
    }),
  );
  const regions = processes.map(({ name, httpUrl }) => ({ region: name, url: httpUrl }));
  server = await serveConsole({ port: 0, regions, links, processes });
}, apiServerStartMillisMax);
afterAll(async () => {
  await browser.close();
  await server?.close();
  await memory?.stop();
});

let page: Page;
beforeEach(async (context) => {
  page = await browser.open(context);
});

it('opens on the entities, with the fields, policies and indexes of each type', async () => {
  await page.goto(server.url);
  const user = page.getByRole('region', { name: 'user' });
  await user.getByRole('row', { name: 'email required lastWriterWins Last write wins' }).waitFor();
  await user.getByText('byEmail by email, ordered by logins').waitFor();
  await page.getByRole('region', { name: 'cart' }).getByText('addWinsMap(counter)').waitFor();
  expect(await page.locator('.types .traits').allInnerTexts()).toEqual([
    'eventual',
    'eventual, published',
    'strong',
    'eventual',
  ]);
  await page.getByRole('region', { name: 'visit' }).getByText('No entities').waitFor();
  expect(await violations(page)).toEqual([]);
  await page.setViewportSize({ width: 390, height: 844 });
  expect(await tooWide(page)).toEqual([]);
  expect(browser.errors).toEqual([]);
});

it('counts the entities of a type up to 1,000', async () => {
  const write = (type: string, id: number, operation: FieldOperation) =>
    memory
      .at('us')
      .process.commands.handle(
        { entity: { type, id: String(id) }, kind: 'update', operations: [operation] },
        { maxWaitMillis: 10_000 },
      );
  await page.goto(`${server.url}/entities`);
  const counts = page.locator('.types .count');
  await expect.poll(() => counts.last().innerText()).toBe('No entities');
  await write('cart', 1, { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } });
  for (let first = 0; first < 1_100; first += 100) {
    const ids = Array.from({ length: 100 }, (_, place) => first + place);
    await Promise.all(ids.map((id) => write('visit', id, { field: 'seconds', op: 'increment', by: 1 })));
  }
  // The region that responds first may not have all of them yet.
  const countAgain = async (): Promise<readonly string[]> => {
    await page.getByRole('button', { name: 'Count again' }).click();
    await counts.last().getByText(/entit/).waitFor();
    return counts.allInnerTexts();
  };
  await expect
    .poll(countAgain)
    .toEqual(['No entities', '1 entity', 'No entities', 'At least 1\u202f000 entities']);
  const [response] = await Promise.all([page.waitForResponse(/entities\/cart\?/), countAgain()]);
  expect(await response.text()).not.toContain('tea');
});

it('says how to create the first entity of a type', async () => {
  await page.goto(`${server.url}/entities/invoice`);
  await page.getByText('atoll change invoice <id>').waitFor();
  expect(await violations(page)).toEqual([]);
});

it('says on every screen that the data is in memory, also on a phone', async () => {
  await page.setViewportSize({ width: 390, height: 844 });
  for (const path of ['/play', '/regions', '/entities', '/conflicts']) {
    await page.goto(server.url + path);
    await page.getByRole('banner').getByText('The data is in memory').waitFor();
  }
  expect(await tooWide(page)).toEqual([]);
});

it('shows no addresses of servers, and each heading on a line of its own', async () => {
  await page.goto(`${server.url}/regions`);
  await page.getByText('No verification has finished yet').waitFor();
  const columns = page.getByRole('group', { name: 'Addresses' }).getByRole('columnheader');
  expect(await columns.allTextContents()).toEqual(['Process', 'HTTP', 'Screens', 'gRPC']);
  const lefts = await page
    .locator('main h2:visible')
    .evaluateAll((headings) => headings.map((one) => one.getBoundingClientRect().left));
  expect(new Set(lefts).size).toBe(1);
  expect(await violations(page)).toEqual([]);
});

it('plays with the field and the values that the visitor chooses', async () => {
  await page.goto(`${server.url}/play/own-user`);
  await page
    .getByRole('button', { name: /^logins: .* 1 in us$/ })
    .first()
    .waitFor();
  expect(await page.getByRole('button', { name: /passwordHash/ }).count()).toBe(0);
  await page.getByRole('combobox', { name: 'Field' }).selectOption('email');
  await page.getByRole('textbox', { name: 'Value in eu' }).fill('eve@example.org');
  await page.keyboard.press('Tab');
  await page.getByRole('button', { name: 'Start', exact: true }).click();
  await page.getByRole('button', { name: 'email: set to eve@example.org in eu' }).click();
  await page.getByRole('region', { name: /^us/ }).locator('output', { hasText: 'eve@example.org' }).waitFor();
  expect(await violations(page)).toEqual([]);
  await page.setViewportSize({ width: 390, height: 844 });
  await expect.poll(() => tooWide(page)).toEqual([]);
});
