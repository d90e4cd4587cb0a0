import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, type TestContext } from 'vitest';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { freePort } from '../../api/free-port.js';
import { launchChromium } from '../../integration/browsers/console-browser.js';
import { repositoryRoot } from '../../paths.js';

/** For anything that a tab waits for, on a busy machine. */
export const waitMillisMax = 100_000;
export const team = { type: 'team', id: 'acme' };

interface Started {
  program: ChildProcess;
  output: string;
  /** Of the page that shows both regions. */
  url: string;
  regions: readonly RegionClient[];
  services: { readonly us: string; readonly eu: string };
  /** The response to a request that was sent while the regions started. */
  earlyResponse?: Promise<Response>;
}

/** Runs `npm run board` for the tests of one file. Without `servers`, its regions run in memory. */
export function useBoard({ servers }: { readonly servers: boolean }) {
  const board = { output: '', regions: [] as Started['regions'] } as Started;
  let ended: Promise<unknown>;
  let browser: Browser | undefined;
  const pageErrors: string[] = [];

  beforeAll(async () => {
    const port = await freePort();
    // Vite would build for the NODE_ENV of the tests. Regions in containers would require a token from this
    // test.
    const env = {
      ...process.env,
      PORT: String(port),
      NODE_ENV: undefined,
      ATOLL_REGION_IMAGE: undefined,
      ATOLL_TEST_SERVERS: String(servers),
    };
    board.program = spawn('npm', ['run', 'board'], { cwd: repositoryRoot, env });
    ended = once(board.program, 'close');
    const started = new Promise<void>((resolve) => {
      for (const stream of [board.program.stdout, board.program.stderr])
        stream?.on('data', (text) => {
          board.output += text;
          if (board.output.includes('Starting the regions'))
            board.earlyResponse ??= fetch(`http://127.0.0.1:${port}`);
          if (board.output.includes('Ctrl-C')) resolve();
        });
    });
    await Promise.race([started, ended]);
    expect(board.output).toMatch(/Open http/);
    board.url = /Open (\S+)\./.exec(board.output)![1]!;
    board.regions = [...board.output.matchAll(/(us|eu)=(\S+)/g)].map(([, region, url]) =>
      createRegionClient({ region: region!, url: url! }),
    );
    const [us, eu] = (await (await fetch(board.url)).text()).match(/(?<=href=")http[^"]+/g)!;
    board.services = { us: us!, eu: eu! };
  });
  afterEach(async () => {
    for (const context of browser?.contexts() ?? []) await context.close();
    await link('heal');
    expect(pageErrors.splice(0)).toEqual([]);
  });
  afterAll(async () => {
    await browser?.close();
    for (const region of board.regions) region.close();
    await stop();
  });

  function stop(): Promise<unknown> {
    board.program.kill('SIGINT');
    return ended;
  }

  async function link(action: 'cut' | 'heal'): Promise<void> {
    if (!board.program.killed) await fetch(`${board.url}/${action}`, { method: 'PUT' });
  }

  async function converged(): Promise<void> {
    expect(await awaitConvergence(board.regions, waitMillisMax)).toEqual([]);
  }

  /** Waits until each region has a part of the free quota, and none is on its way. */
  async function quotaIsShared(): Promise<void> {
    const isShared = async () => {
      const [us, eu] = [await cardsLeft(board.regions[0]!), await cardsLeft(board.regions[1]!)];
      return us.escrowHere > 0 && eu.escrowHere > 0 && us.escrowHere + eu.escrowHere === us.value;
    };
    await converged();
    await expect.poll(isShared).toBe(true);
  }

  /** For each region, the number of cards that are not deleted, and the rest of the quota. */
  async function countCards(): Promise<readonly (readonly [number, number])[]> {
    await converged();
    const count = async (region: RegionClient) => {
      const { entities } = await region.list('card', {});
      const cards = entities.filter(({ value }) => Number(value?.toggles) % 2 === 0);
      return [cards.length, (await cardsLeft(region)).value] as const;
    };
    return Promise.all(board.regions.map(count));
  }

  /** Opens a browser with storage of its own. It accepts each dialog. */
  async function openPage(context: TestContext, address: string): Promise<Page> {
    browser ??= await launchChromium(context);
    const profile = await browser.newContext({ viewport: { width: 1400, height: 780 } });
    profile.setDefaultTimeout(waitMillisMax);
    profile.on('weberror', (error) => pageErrors.push(String(error.error())));
    const page = await profile.newPage();
    page.on('dialog', (dialog) => void dialog.accept());
    await page.goto(address);
    return page;
  }

  return Object.assign(board, { stop, link, converged, quotaIsShared, countCards, openPage });
}

async function cardsLeft(region: RegionClient) {
  const { value } = await region.read(team);
  return value?.cardsLeft as { readonly value: number; readonly escrowHere: number };
}

export function post(address: string, user: string, body = {}, key = randomUUID()): Promise<Response> {
  const headers = {
    authorization: `Bearer ${user}`,
    'content-type': 'application/json',
    'idempotency-key': key,
  };
  return fetch(address, { method: 'POST', headers, body: JSON.stringify(body) });
}
