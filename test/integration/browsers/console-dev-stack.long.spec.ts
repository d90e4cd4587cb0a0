import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { tourSchema } from '@atoll/demo/programs.js';
import { DevProcess } from '../../dev-process.js';
import { repositoryRoot } from '../../paths.js';
import { ConsoleBrowser, doubleClick } from './console-browser.js';

let dev: DevProcess;
let url: string;
const browser = new ConsoleBrowser();
beforeAll(async () => {
  dev = new DevProcess(['dev', '--port-base', '0', '--no-watch', '--config', tourSchema], repositoryRoot);
  url = await dev.found(/^console +(\S+) /m);
});
afterAll(async () => {
  await browser.close();
  await dev?.stop();
});

let page: Page;
beforeEach(async (context) => {
  page = await browser.open(context);
});

it('shows commands that address the development stack of the console', async () => {
  const option = `--port-base ${new URL(url).port}`;
  await page.goto(`${url}/regions`);
  await page.getByText('No verification has finished yet').waitFor();
  const commands = await page.locator('main code').allInnerTexts();
  expect(commands.map((text) => text.replace(/^.* (handover|verify|dev stop)/, '$1'))).toEqual([
    `handover ${option} --all --to us --apply`,
    `verify ${option}`,
    `dev stop ${option}`,
  ]);

  await page.goto(`${url}/entities/cart`);
  const change = await page.locator('main code').innerText();
  const filled = change
    .replace(/^.* change/, '"$0" apps/cli/bin/atoll.js change')
    .replace('<id>', 'pasted --set coupon=A');
  await promisify(execFile)('sh', ['-c', filled, process.execPath], { cwd: repositoryRoot });
  await page.goto(`${url}/entities/cart/pasted`);
  await page.getByRole('row', { name: /^coupon A A A/ }).waitFor();
});

async function startPayment(): Promise<void> {
  await page.goto(`${url}/play/payment`);
  await page.getByRole('button', { name: 'Start', exact: true }).click();
  await page.getByText('So a majority of the regions has to agree first.').waitFor();
}

it('tells the story of the payment as it happens if the visitor cuts off us', async () => {
  await startPayment();
  for (const other of ['eu', 'ap']) {
    await page.getByRole('button', { name: `Cut us and ${other}` }).click();
    await page.getByRole('button', { name: `Connect us and ${other}` }).waitFor();
  }
  const isCaptured = async (): Promise<boolean> => {
    // Until eu and ap have elected a leader, ap rejects the capture.
    await page.getByRole('button', { name: 'Capture the payment in ap' }).click({ force: true });
    return (await page.locator('.card output').last().innerText()) === 'by Till 3';
  };
  await expect.poll(isCaptured, { interval: 1_000, timeout: 60_000 }).toBe(true);
  const story = page.locator('.title .lead');
  expect(await story.innerText()).toMatch(/^eu and ap are a majority, and continue\. us is alone/);
  await page.getByRole('button', { name: 'Connect all' }).click();
  await story.getByText('Captured once, by Till 3').waitFor();
  await page.getByRole('link', { name: 'payment/play-' }).click();
  await page.getByText('It is equal in us, eu and ap.').waitFor();
  expect(await page.locator('.history tbody tr', { hasText: 'capturedBy' }).count()).toBe(1);
});

it('does not connect a link with the second click of a double click on Cut', async () => {
  await page.goto(`${url}/play/cart`);
  const sent: unknown[] = [];
  page.on('request', (request) => {
    if (request.url().endsWith('/api/links')) sent.push(request.postDataJSON());
  });
  await doubleClick(page.getByRole('button', { name: 'Cut us and eu' }));
  await page.getByRole('button', { name: 'Cut eu and ap' }).click();
  await page.getByRole('button', { name: 'Connect eu and ap' }).waitFor();
  expect(sent).not.toContainEqual(expect.objectContaining({ isCut: false }));
});
