/** Follows docs/start.md. The tutorial uses the default ports, and names few versions of other packages. */
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { readText } from '../conventions/repository.js';
import { launchChromium } from '../integration/browsers/console-browser.js';
import { repositoryRoot } from '../paths.js';
import { isSearch } from '../search.js';
import { environmentWithOnlyNode, terminalEnvironment } from './only-node.js';
import { installMillisMax, packAll, packagesFolder } from './pack-all.js';
import { installedNestVersions, newestVersions } from './package-versions.js';
import { TutorialReader } from './tutorial-reader.js';
import { withPnpm } from './with-pnpm.js';

/** For anything that a tab waits for, on a busy machine. */
const pageMillisMax = 100_000;

/** An empty folder beside `atoll`, in a path with a space. No folder above it has a `node_modules`. */
async function createEmptyFolder(): Promise<string> {
  const scratch = await mkdtemp(join(tmpdir(), 'atoll tutorial '));
  onTestFinished(() => rm(scratch, { recursive: true, force: true }));
  await symlink(repositoryRoot, join(scratch, 'atoll'));
  await mkdir(join(scratch, 'cards'));
  return join(scratch, 'cards');
}

async function openWindow(browser: Browser, url: string): Promise<Page> {
  const page = await browser.newPage();
  page.setDefaultTimeout(pageMillisMax);
  // The watcher may still be restarting the service. The card appears only when it has the new controller.
  const showsCard = async (): Promise<void> => {
    await page.goto(url);
    await page.getByText('Votes: 2 (fresh)').waitFor({ timeout: 10_000 });
  };
  await expect.poll(() => showsCard().then(() => true), { timeout: pageMillisMax, interval: 500 }).toBe(true);
  return page;
}

/** What step 8 tells the reader to do, and to see. */
async function voteDuringPartition(reader: TutorialReader, browser: Browser): Promise<void> {
  const us = await openWindow(browser, 'http://127.0.0.1:3001');
  const eu = await openWindow(browser, 'http://127.0.0.1:3002');
  const bothShow = (text: string) => Promise.all([us, eu].map((page) => page.getByText(text).waitFor()));
  await bothShow('Coffee');
  await us.getByRole('button').click();
  await bothShow('Votes: 3 (fresh)');

  await reader.followUpTo('link heal');
  for (const page of [us, eu]) await page.getByRole('button').click();
  await bothShow('Votes: 4 (syncing)');

  await reader.followUpTo('--servers');
  await bothShow('Votes: 5 (fresh)');
}

/** The changes that the tutorial describes for pnpm. */
function forPnpm(tutorial: string): string {
  return tutorial.replace(/\bnpm\b(?! init| pkg)/g, 'pnpm').replaceAll('run atoll --', 'run atoll');
}

async function expectNewestNest(project: string, manager: string): Promise<void> {
  const installed = installedNestVersions(project);
  console.log(`The tutorial with ${manager} has installed:`, installed);
  expect(installed).toHaveProperty(['@nestjs/cli']);
  const why = 'the newest Nest is installed, unless its `engines` exclude our oldest Node';
  expect.soft(installed, why).toEqual(await newestVersions(Object.keys(installed)));
}

beforeAll(async () => void (await packAll()), installMillisMax);

it.for(['npm', 'pnpm'])(
  'takes a reader with %s from an empty folder to a tested service, and needs only Node until the last step',
  { timeout: 2 * installMillisMax },
  async (manager, context) => {
    const browser = await launchChromium(context);
    onTestFinished(() => browser.close());
    const tutorial = readText('docs/start.md');
    const folder = await createEmptyFolder();
    const prepare = async (environment: NodeJS.ProcessEnv) => ({
      ...(manager === 'pnpm' ? await withPnpm(environment, dirname(folder)) : environment),
      ATOLL_PACKAGES: packagesFolder,
      // npm would take old versions from its cache.
      npm_config_prefer_offline: 'false',
    });
    const reader = new TutorialReader({
      tutorial: manager === 'pnpm' ? forPnpm(tutorial) : tutorial,
      folder,
      environment: await prepare(await environmentWithOnlyNode()),
    });
    onTestFinished(() => reader.interrupt());

    await reader.followUpTo('// tsconfig.json');
    if (isSearch) await expectNewestNest(folder, manager);
    await reader.followUpTo('LiveController');
    await reader.followUpTo('link cut');
    await voteDuringPartition(reader, browser);
    await Promise.all([browser.close(), reader.interrupt()]);

    // A schema outside of `src` would move the output to `dist/src/main.js`.
    await reader.start(`rm -r dist && ${manager} run build && node dist/main.js`, 'The service of eu is at');
    await reader.interrupt();

    reader.environment = await prepare(terminalEnvironment());
    await reader.followUpTo('servers: true');
    await reader.interrupt();
    await reader.followToEnd();
  },
);
