import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { chromium, type Browser } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { requiredProgram } from '@atoll/test/required-program.js';
import { renderReport } from './report-html.js';
import type { DrillReport } from './report.js';

const measured = {
  requests: 250,
  failedRequests: 3,
  staleReads: 12,
  p50Millis: 6,
  p99Millis: 1210,
  longestPauseMillis: 12_340,
};
const operations = { 'eventual writes': measured, 'strong reads': measured };
const write = {
  type: 'payment',
  id: 'p17',
  acknowledgedBy: 'eu',
  mutationId: 'eu.019b46a5-2b7c-7d55-a7d3-0f3b7c1f2a10',
};
const second = (from: number) => Array.from({ length: 30 }, (_, index) => from + (index % 3));

/** Every part of the report, with texts of realistic length. */
const report: DrillReport = {
  name: 'Region eu dies while it leads all strong shards',
  startedAt: '2026-01-01T00:00:00.000Z',
  passed: false,
  failures: [
    'time to recover, strong writes: expected at most 10 s, measured 12.34 s, exceeded in "eu dies"',
  ],
  checks: [
    { name: 'lostWrites', expectedAtMost: 0, measured: 0, passed: true },
    {
      name: 'longestPauseMillis',
      operation: 'strong writes',
      expectedAtMost: 10_000,
      measured: 12_340,
      passed: false,
    },
  ],
  total: { ...measured, acknowledgedWrites: 500 },
  operations,
  steps: ['eu dies', 'eu returns'].map((name, index) => ({
    name,
    atMillis: 5_000 + 500 * index,
    tookMillis: 6_100,
    ...measured,
    operations,
    detected: { afterMillis: 3_100, problem: 'us receives no heartbeats from eu' },
    writesAtRisk: [write],
  })),
  errors: { 'no_majority: the leader of shard 3 received no majority of confirmations within 5000 ms': 3 },
  end: {
    convergedMillis: 840,
    conflicts: 1,
    differences: ['cart 42'],
    lostWrites: [{ ...write, missingIn: 'us', state: 'discarded' }],
  },
  timeline: {
    us: { responses: second(16), errors: second(0), behind: second(0) },
    eu: { responses: second(15), errors: second(0), behind: second(90).with(7, null as never) },
  },
};

let browser: Browser;
let directory: string;
let address: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'atoll-report-'));
  const file = join(directory, 'report.html');
  await writeFile(file, renderReport(report));
  address = pathToFileURL(file).href;
});
beforeEach(async (context) => {
  const executablePath = await requiredProgram(context, 'chromium');
  // Its sandbox does not work for root.
  browser ??= await chromium.launch({ executablePath, chromiumSandbox: false, args: ['--disable-gpu'] });
});
afterAll(async () => {
  await browser?.close();
  await rm(directory, { recursive: true });
});

describe('the HTML of a drill report', () => {
  it.each([
    ['a wide window', 1200, 'screen'],
    ['a phone', 360, 'screen'],
    ['print', 700, 'print'],
  ] as const)('has no errors and fits the width of %s', async (_medium, width, media) => {
    const page = await browser.newPage({ viewport: { width, height: 800 } });
    const messages: string[] = [];
    page.on('console', (message) => messages.push(message.text()));
    page.on('pageerror', (error) => messages.push(String(error)));
    await page.emulateMedia({ media });
    await page.goto(address);
    expect(messages).toEqual([]);
    expect(await page.locator('h1').innerText()).toBe(report.name);
    // Also inside of elements that could scroll on their own.
    const tooWide = await page
      .locator('html, body *')
      .evaluateAll(
        (elements, max) =>
          elements.filter((one) => one.getBoundingClientRect().right > max).map((one) => one.outerHTML),
        width,
      );
    expect(tooWide).toEqual([]);
  });
});
