/**
 * examples/board in the hands of careless users on bad networks. Each test has a board of its own. With
 * `ATOLL_SCREENSHOTS=FOLDER`, the tests save what their users see.
 */
import { randomUUID } from 'node:crypto';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Locator, Page } from 'playwright-core';
import { build } from 'vite';
import { beforeAll, describe, expect, it, type TestContext } from 'vitest';
import { Door } from '../../api/door.js';
import { codeBlocksOf } from '../../docs/code-blocks.js';
import { repositoryRoot } from '../../paths.js';
import { Screen } from './screen.js';
import { post, team, useBoard } from './use-board.js';

const quota = 112;
const example = join(repositoryRoot, 'examples', 'board');
const board = useBoard({ servers: false });
const ofService = (region: 'us' | 'eu') => new URL(board.services[region]).origin;

function write(type: string, id: string, operations: object[], region = board.regions[0]!) {
  return region.change({ type, id }, { operations: operations as never }, { mutationId: randomUUID() });
}
const set = (field: string, value: unknown) => ({ field, op: 'set', value });
const readCard = async (id: string, at = 0) => (await board.regions[at]!.read({ type: 'card', id })).value;

beforeAll(async () => {
  await write(team.type, team.id, [set('quota', quota), { field: 'cardsLeft', op: 'increment', by: 100 }]);
});

/** Creates a board with the columns Open and Done. The id of a card is `acme:TITLE`. */
async function createBoard(name: string, titles: readonly string[] = []): Promise<void> {
  const columns = ['Open', 'Done'].map((key, value) => ({
    field: 'columns',
    op: 'at',
    key,
    then: { op: 'lower', value },
  }));
  await write('board', `acme:${name}`, [set('team', 'acme'), set('name', name), ...columns]);
  for (const [rank, title] of titles.entries()) {
    const card = { id: `acme:${title}`, board: `acme:${name}`, column: 'Open', rank, title };
    expect((await post(`${ofService('us')}/cards`, 'ada', card)).status).toBe(201);
    await write('card', card.id, [
      { field: 'description', op: 'splice', index: 0, delete: 0, insert: 'Old.' },
    ]);
  }
  await board.converged();
}

async function act(region: 'us' | 'eu', user: string, title: string, action: string): Promise<number> {
  return (await post(`${ofService(region)}/cards/acme:${title}/${action}`, user)).status;
}

/** Opens a board, and perhaps one of its cards. Ada works in us, and the others in eu. */
async function open(context: TestContext, user: string, ...buttons: readonly string[]): Promise<Screen> {
  const page = await board.openPage(context, `${ofService(user === 'ada' ? 'us' : 'eu')}?user=${user}`);
  const screen = new Screen(page.mainFrame());
  for (const name of buttons) await screen.button(name).press('Enter');
  await screen.says('Saved');
  return screen;
}

async function expectWholeQuota(): Promise<void> {
  expect((await board.countCards()).map(([cards, left]) => cards + left)).toEqual([quota, quota]);
}

/** The second click comes 150 ms after the first has changed the page. */
async function doubleClick(button: Locator): Promise<void> {
  const { x, y, width, height } = (await button.boundingBox())!;
  const element = (await button.elementHandle())!;
  const { mouse } = button.page();
  await mouse.move(x + width / 2, y + height / 2);
  await mouse.down();
  await mouse.up();
  // A busy machine must not turn it into two single clicks.
  const timestamp = Date.now() / 1_000 + 0.15;
  await element.waitForElementState('hidden');
  const session = await button.page().context().newCDPSession(button.page());
  const click = { x: x + width / 2, y: y + height / 2, button: 'left', clickCount: 2, timestamp } as const;
  for (const type of ['mousePressed', 'mouseReleased'] as const)
    await session.send('Input.dispatchMouseEvent', { type, ...click });
}

async function screenshot({ page }: Screen, name: string): Promise<void> {
  const folder = process.env['ATOLL_SCREENSHOTS'];
  if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}.png`) });
}

/** Replaces the text of an editor by pasting, and takes that back and forth with each shortcut. */
async function expectUndoAndRedo(page: Page, id: string): Promise<void> {
  const editor = page.locator('.cm-content');
  async function expectText(text: string): Promise<void> {
    await expect.poll(() => editor.textContent()).toBe(text);
    await expect.poll(async () => (await readCard(id, 1))?.description).toBe(text);
  }
  await expectText('Old.');
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.evaluate(`navigator.clipboard.writeText('Pasted.')`);
  for (const key of ['Control+a', 'Control+v']) await editor.press(key);
  await expectText('Pasted.');
  for (const redo of ['Control+y', 'Control+Shift+Z']) {
    await editor.press('Control+z');
    await expectText('Old.');
    await editor.press(redo);
    await expectText('Pasted.');
  }
  await write('card', id, [{ field: 'description', op: 'splice', index: 7, delete: 0, insert: ' Theirs.' }]);
  await expectText('Pasted. Theirs.');
  await editor.press('Control+z');
  await expectText('Old. Theirs.');
}

describe('typing', () => {
  it('can be undone and redone, and keeps the text of others', async (context) => {
    await createBoard('Undo', ['Paste']);
    await expectUndoAndRedo((await open(context, 'ada', 'Undo', 'Paste')).page, 'acme:Paste');
  });

  it('can be undone in the editor of the guide, which also renders on a server', async (context) => {
    await createBoard('Manual', ['Guide']);
    const guide = await readFile(join(repositoryRoot, 'docs/guides/browsers.md'), 'utf8');
    const { code } = codeBlocksOf(guide).find((block) => block.code.includes('function Editor'))!;
    const folder = join(example, 'dist', 'guide');
    const editor = code.replace("live.note(id), 'body'", "live.card(id), 'description'");
    const files = {
      'browser.js': `import { connectLive } from '@atoll/client/live';
        export const live = connectLive({ url: '/live', user: 'ada', headers: () => ({ authorization: 'ada' }) });`,
      'editor.tsx': `${editor}\nexport const page = <Editor id="acme:Guide" />;`,
      'server.js': `import { renderToString } from 'react-dom/server';
        import { page } from './editor.tsx';
        export const html = renderToString(page);`,
      'client.js': `import { hydrateRoot } from 'react-dom/client';
        import { page } from './editor.tsx';
        hydrateRoot(document.querySelector('main'), page);`,
    };
    await cp(join(example, 'tsconfig.json'), join(folder, 'tsconfig.json'));
    for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
    for (const name of ['server', 'client']) {
      const rolldownOptions = { input: join(folder, `${name}.js`), output: { entryFileNames: 'main.js' } };
      const options = { ssr: name === 'server', outDir: name, rolldownOptions };
      await build({ root: folder, logLevel: 'error', build: options });
    }
    const { html } = (await import(pathToFileURL(join(folder, 'server/main.js')).href)) as { html: string };

    const page = await board.openPage(context, 'about:blank');
    const body = `<main>${html}</main><script type="module" src="/guide.js"></script>`;
    await page.route('**/guide.html', (route) => route.fulfill({ contentType: 'text/html', body }));
    await page.route('**/guide.js', (route) => route.fulfill({ path: join(folder, 'client/main.js') }));
    await page.goto(`${ofService('us')}/guide.html`);
    await expectUndoAndRedo(page, 'acme:Guide');
  });

  it('saves nothing of a composition that Escape has cancelled', async (context) => {
    await createBoard('Tokyo', ['Kana']);
    const ada = await open(context, 'ada', 'Tokyo', 'Kana');
    const session = await ada.page.context().newCDPSession(ada.page);
    const compose = (text: string) =>
      session.send('Input.imeSetComposition', {
        text,
        selectionStart: text.length,
        selectionEnd: text.length,
      });
    for (const field of ['Title', 'Description']) {
      await ada.field(field).press('End');
      await compose('にほん');
      // The page gets the key first. The input method then removes its text.
      await session.send('Input.dispatchKeyEvent', {
        type: 'rawKeyDown',
        key: 'Escape',
        windowsVirtualKeyCode: 229,
      });
      await compose('');
      expect(await ada.field(field).count()).toBe(1);
    }
    await ada.says('Saved');
    await expect.poll(() => readCard('acme:Kana')).toMatchObject({ title: 'Kana', description: 'Old.' });
    await ada.field('Title').press('Escape');
    await ada.field('Title').waitFor({ state: 'detached' });
  });

  it('continues on the same board when another one sorts first', async (context) => {
    const [ada, bob] = [await open(context, 'ada'), await open(context, 'bob')];
    const input = ada.column('To do').getByLabel('Add a card');
    await input.pressSequentially('Half a');
    await bob.field('Add a board').fill('Archive');
    await bob.field('Add a board').press('Enter');
    await ada.button('Archive').waitFor();
    await ada.page.keyboard.type(' title');
    expect(await ada.frame.getByRole('heading', { level: 1 }).textContent()).toBe('Launch');
    expect(await input.inputValue()).toBe('Half a title');
  });

  it('continues in an open card that leaves “My cards”, and ends when the card is deleted', async (context) => {
    await createBoard('Handover', ['Taken']);
    await write('card', 'acme:Taken', [set('assignee', 'cleo')]);
    const cleo = await open(context, 'cleo', 'My cards', 'Taken');
    await cleo.type('End', ' Half');
    await write('card', 'acme:Taken', [set('assignee', 'ada')]);
    await cleo.button('Taken').waitFor({ state: 'detached' });
    await cleo.page.keyboard.type(' done.');
    expect(await cleo.description()).toEqual(['Old. Half done.']);
    await act('us', 'ada', 'Taken', 'delete');
    await cleo.field('Title').waitFor({ state: 'detached' });
  });
});

describe('a change that is not saved', () => {
  it('is counted and marked while its request is retried', async (context) => {
    await createBoard('Retries', ['Remove', 'Return', 'Edit', 'Keep']);
    await act('us', 'ada', 'Return', 'delete');
    const ada = await open(context, 'ada', 'Retries');
    await ada.page.route(/\/cards(\/.*\/(delete|restore))?$/, (route) => route.fulfill({ status: 503 }));
    const mark = (place: Locator) => place.getByText('Not saved');

    await ada.button('Remove').click();
    await ada.button('Delete').click();
    await ada.says('Syncing · 1 not saved');
    await mark(ada.card('Remove')).waitFor();
    await ada.column('Done').getByLabel('Add a card').fill('Added');
    await ada.page.keyboard.press('Enter');
    await ada.says('Syncing · 2 not saved');
    await mark(ada.column('Done')).waitFor();
    await ada.page.route('**/live/sync', (route) => route.fulfill({ status: 503 }));
    await ada.button('Edit').press('Shift+ArrowRight');
    await mark(ada.card('Edit')).waitFor();
    expect(await mark(ada.card('Keep')).count()).toBe(0);
    await screenshot(ada, 'retries');
    await ada.expectAccessible();
    await ada.button('Deleted (1)').click();
    await ada.button('Restore').click();
    await mark(ada.card('Return')).waitFor();
    await ada.says('.* · 4 not saved');

    // Requests do not survive a reload, so the browser asks first.
    ada.page.removeAllListeners('dialog');
    const asked = ada.page.waitForEvent('dialog');
    await ada.page.evaluate('void setTimeout(() => location.reload())');
    await (await asked).dismiss();

    await ada.page.unrouteAll();
    await ada.says('Saved');
    await ada.button('Deleted (1)').click();
    await expect.poll(() => ada.titlesIn('Open')).toEqual(['Return', 'Keep']);
    await expect.poll(async () => (await ada.titlesIn('Done')).sort()).toEqual(['Added', 'Edit']);
    expect(await mark(ada.frame.getByRole('main')).count()).toBe(0);
  });

  it('is reported in one alert per card, with the lost values, and leaves room for the board', async (context) => {
    await createBoard('Rejections', ['Gone', 'Stays']);
    const ada = await open(context, 'ada', 'Rejections', 'Gone');
    await ada.field('Description').waitFor();
    await ada.goOffline();
    await ada.field('Title').fill('A better title');
    await ada.frame.getByRole('combobox', { name: 'Column' }).selectOption('Done');
    await ada.field('Assignee').selectOption('Cleo');
    await ada.field('Due date').fill('2031-03-05');
    for (const name of ['bug', /^Vote/]) await ada.button(name).click();
    await ada.field('Description').press('End');
    await ada.page.keyboard.insertText(`${'x'.repeat(500)}${'\nA long line.'.repeat(200)}`);
    await ada.says('Offline · 7 not saved');
    await act('eu', 'bob', 'Gone', 'delete');
    await board.converged();
    await ada.goOnline();
    await ada.says('Saved');

    const alerts = ada.frame.getByRole('alert');
    expect(await ada.button('OK').count()).toBe(1);
    const lost = ['title: A better title', 'column: Done', 'assignee: Cleo', 'due: Mar 5, 2031', 'add bug'];
    for (const text of ['“Gone” was deleted', ...lost, 'add Ada', 'Old.xxx'])
      expect(await alerts.textContent()).toContain(text);
    await screenshot(ada, 'rejections');
    await ada.page.setViewportSize({ width: 390, height: 700 });
    await screenshot(ada, 'rejections-phone');
    expect((await alerts.boundingBox())!.height).toBeLessThan(700 / 2);
    expect(await ada.page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    await ada.dismiss('was deleted');
  });
});

describe('a double click', () => {
  it('restores one card', async (context) => {
    const titles = ['First', 'Second', 'Third'];
    await createBoard('Restoring', titles);
    for (const title of titles) await act('us', 'ada', title, 'delete');
    const ada = await open(context, 'ada', 'Restoring', 'Deleted (3)');
    await doubleClick(ada.button('Restore').first());
    await ada.says('Saved');
    await board.converged();
    expect(
      await Promise.all(titles.map(async (title) => (await readCard(`acme:${title}`))?.toggles)),
    ).toEqual([2, 1, 1]);
  });

  it('dismisses one alert', async (context) => {
    const titles = ['Left', 'Right'];
    await createBoard('Notices', titles);
    const ada = await open(context, 'ada', 'Notices', 'Left');
    await ada.goOffline();
    for (const title of titles) {
      await ada.button(title).press('Shift+ArrowRight');
      await act('us', 'bob', title, 'delete');
    }
    await ada.goOnline();
    await ada.says('Saved');
    await doubleClick(ada.button('OK').last());
    await ada.page.reload();
    await ada.says('Saved');
    expect(await ada.button('OK').count()).toBe(1);
  });
});

describe('an erasure', () => {
  it('loses no unit of the quota if the other side of a partition restores the card', async (context) => {
    await createBoard('Shredder', ['Wanted', 'Junk']);
    for (const title of ['Wanted', 'Junk']) await act('us', 'ada', title, 'delete');
    await board.quotaIsShared();
    const ada = await open(context, 'ada', 'Shredder', 'Deleted (2)');
    const bob = await open(context, 'bob', 'Shredder', 'Deleted (2)');
    await board.link('cut');
    for (const title of ['Wanted', 'Junk']) {
      await ada.card(title).getByRole('button', { name: 'Erase' }).press('Enter');
      await expect.poll(async () => (await readCard(`acme:${title}`))?.erasingAt).not.toBeNull();
    }
    await bob.card('Wanted').getByRole('button', { name: 'Restore' }).click();
    await bob.button('Deleted (1)').waitFor();
    await screenshot(ada, 'erasing');
    await board.link('heal');
    await ada.button('Deleted (0)').waitFor();
    await ada.says('Saved');
    await expectWholeQuota();
    await ada.dismiss('“Wanted” is not deleted');
    expect([(await readCard('acme:Wanted'))?.toggles, await readCard('acme:Junk')]).toEqual([2, null]);
    expect([await act('us', 'ada', 'Wanted', 'delete'), await act('eu', 'bob', 'Wanted', 'restore')]).toEqual(
      [201, 201],
    );
  });

  it('loses no unit of the quota if a restore arrives at the same time', async () => {
    const titles = ['us1', 'us2', 'us3', 'eu1', 'eu2', 'eu3'];
    await createBoard('Races', titles);
    for (const title of titles) await act('us', 'ada', title, 'delete');
    await board.converged();
    for (const title of titles)
      await Promise.all([
        act('us', 'ada', title, 'erase'),
        act(title.startsWith('us') ? 'us' : 'eu', 'bob', title, 'restore'),
      ]);
    await expectWholeQuota();
  });
});

describe('a conflict', () => {
  it('offers dates that can be told apart', async (context) => {
    await createBoard('Years', ['Differs', 'Agrees']);
    await board.link('cut');
    for (const [at, region] of board.regions.entries()) {
      await write('card', 'acme:Differs', [set('due', `${2031 + at}-03-05`)], region);
      await write('card', 'acme:Agrees', [set('due', '2031-03-05')], region);
    }
    await board.link('heal');
    await board.converged();
    const ada = await open(context, 'ada', 'Years', 'Differs');
    const offered = await ada.frame.getByRole('group').getByRole('button').allTextContents();
    expect(offered.toSorted()).toEqual(['Mar 5, 2031', 'Mar 5, 2032']);
    expect(await ada.card('Differs').textContent()).toContain(offered.join(' or '));
    expect(await ada.card('Agrees').textContent()).toBe('AgreesMar 5, 2031');
    await screenshot(ada, 'years');
  });

  it('is reported to nobody after its title was restored and edited', async (context) => {
    await createBoard('Titles', ['Named']);
    await board.link('cut');
    await write('card', 'acme:Named', [set('title', 'Lost'), set('column', 'Done')], board.regions[0]);
    await write('card', 'acme:Named', [set('title', 'Kept'), set('column', 'Open')], board.regions[1]);
    await board.link('heal');
    await board.converged();
    const [ada, bob] = [
      await open(context, 'ada', 'Titles', 'Kept'),
      await open(context, 'bob', 'Titles', 'Kept'),
    ];
    for (const screen of [ada, bob]) await screen.button('Restore title').waitFor();
    // Offline, the restore and the edit reach the region together.
    await bob.goOffline();
    await bob.button('Restore title').click();
    await bob.field('Title').fill('Lost and found');
    await bob.goOnline();
    await ada.button('Lost and found').waitFor();
    for (const screen of [ada, bob, await open(context, 'cleo', 'Titles', 'Lost and found')]) {
      await screen.button('Restore column').waitFor();
      expect(await screen.button('Restore title').count()).toBe(0);
    }
  });
});

describe('without a network', () => {
  /** Opens the board behind a door. Playwright's offline mode alone need not reach a service worker. */
  async function openBehindDoor(context: TestContext, user: string) {
    const door = new Door(Number(new URL(ofService('eu')).port));
    await door.open();
    context.onTestFinished(() => door.close());
    const page = await board.openPage(context, door.url);
    await page.getByRole('link', { name: user }).click();
    const screen = new Screen(page.mainFrame());
    await screen.says('Saved');
    await expect
      .poll(() =>
        page.evaluate('navigator.serviceWorker.getRegistration().then((one) => one?.active?.state)'),
      )
      .toBe('activated');
    return { door, screen, page };
  }

  it('the board reloads, takes changes, and saves them in both regions later', async (context) => {
    await createBoard('Train', ['Ticket', 'Seat']);
    const { door, screen: bob, page } = await openBehindDoor(context, 'Bob');
    await bob.button('Train').click();
    await bob.button('Ticket').waitFor();
    await bob.goOffline();
    await door.close();
    async function add(label: string, name: string): Promise<void> {
      await bob.field(label).fill(name);
      await bob.field(label).press('Enter');
    }

    await page.reload();
    await bob.button('Train').click();
    await expect.poll(() => bob.titlesIn('Open')).toEqual(['Ticket', 'Seat']);
    await bob.column('Done').waitFor();
    await screenshot(bob, 'offline-1-reloaded');
    await add('Add a board', 'Tunnel');
    await page.getByRole('heading', { name: 'Tunnel' }).waitFor();
    await add('Add a column', 'Dark');
    await bob.column('Dark').waitFor();
    expect(await bob.addCard('Dark', 'Lamp')).toBe(false);
    await screenshot(bob, 'offline-2-new-board');
    await bob.dismiss('need a connection');
    for (const name of ['Train', 'Ticket']) await bob.button(name).press('Enter');
    await bob.field('Assignee').selectOption('Bob');
    await bob.type('End', ' Typed offline.');
    await bob.button('My cards').click();
    await expect.poll(() => bob.titlesIn('Train')).toEqual(['Ticket']);
    await expect.poll(() => bob.titlesIn('Support')).toEqual(['Invoice shows the wrong tax']);

    await page.reload();
    await bob.button('Tunnel').click();
    await bob.column('Dark').waitFor();
    for (const name of ['My cards', 'Ticket']) await bob.button(name).press('Enter');
    await expect.poll(bob.description).toEqual(['Old. Typed offline.']);
    await bob.says('Offline · \\d not saved');
    await bob.card('Ticket').getByText('Not saved').waitFor();
    await screenshot(bob, 'offline-3-my-cards');
    await bob.expectAccessible();

    await door.open();
    await bob.goOnline();
    await bob.says('Saved');
    await board.converged();
    await screenshot(bob, 'offline-4-saved');
    expect(await bob.button('OK').count()).toBe(0);
    for (const [at, region] of board.regions.entries()) {
      const card = await readCard('acme:Ticket', at);
      expect(card).toMatchObject({ assignee: 'bob', description: 'Old. Typed offline.' });
      const boards = (await region.list('board', {})).entities.filter(
        ({ value }) => value?.name === 'Tunnel',
      );
      expect(boards.map(({ value }) => Object.keys(value!.columns!))).toEqual([['Dark']]);
    }
  });

  it('the service worker has only the files of the newest release, and serves them if requests hang', async (context) => {
    const { door, screen, page } = await openBehindDoor(context, 'Bob');
    await screen.button('Launch').click();
    await Promise.all([page.waitForResponse('**/overwritten'), screen.button('Draw the new logo').click()]);
    const cached = () =>
      page.evaluate<string[][]>(`caches.keys().then((names) => Promise.all(names.map(async (name) =>
        (await (await caches.open(name)).keys()).map(({ url }) => url.slice(origin.length)))))`);
    const names = () => page.evaluate<string[]>('caches.keys()');
    const [firstName] = await names();
    const [first = []] = await cached();
    expect(first.filter((path) => !path.startsWith('/assets/'))).toEqual(['/']);

    const site = join(example, 'dist', 'site');
    await cp(site, `${site}-before`, { recursive: true });
    context.onTestFinished(() => cp(`${site}-before`, site, { recursive: true }));
    const transform = (code: string) => code.replace('Sign out', 'Leave');
    const options = { outDir: site, emptyOutDir: true };
    await build({
      root: join(example, 'browser'),
      logLevel: 'error',
      build: options,
      plugins: [{ name: 'next-release', transform }],
    });
    await page.reload();
    await screen.button('Leave').waitFor();
    const route = `fetch('/no-file').then((response) => response.text()).then(() => new Promise((resolve) =>
      new PerformanceObserver((list) => list.getEntriesByName(origin + '/no-file').forEach((entry) =>
        resolve(entry.workerFinalSourceType))).observe({ type: 'resource', buffered: true })))`;
    expect(await page.evaluate(route), 'other requests must not keep the old worker busy').toBe('network');
    // Opening a cache that the worker has just deleted would create it again.
    await expect.poll(async () => (await names()).map((name) => name === firstName)).toEqual([false]);
    expect((await cached()).map((paths) => paths.join() === first.join())).toEqual([false]);

    door.stall();
    await page.reload();
    await screen.button('Leave').waitFor();
    await screen.button('Launch').waitFor();
  });

  it('signing out asks before it discards changes, and all tabs forget the user', async (context) => {
    await createBoard('Leaving', ['Saved first', 'Discarded']);
    const { screen: bob, page } = await openBehindDoor(context, 'Bob');
    const questions: string[] = [];
    let answer: 'accept' | 'dismiss' = 'dismiss';
    page.removeAllListeners('dialog').on('dialog', (dialog) => {
      questions.push(dialog.message());
      void dialog[answer]();
    });
    const signedOut = (tab: Page) => tab.getByRole('heading', { name: 'Who are you?' }).waitFor();

    await bob.button('Leaving').click();
    await bob.button('Saved first').click();
    await page.evaluate(`for (const text of ['bug', 'Sign out'])
      [...document.querySelectorAll('button')].find((one) => one.textContent === text).click()`);
    await signedOut(page);
    expect([questions, (await readCard('acme:Saved first', 1))?.labels]).toEqual([[], ['bug']]);

    await page.getByRole('link', { name: 'Bob' }).click();
    const otherTab = await page.context().newPage();
    await otherTab.goto(page.url());
    await new Screen(otherTab.mainFrame()).says('Saved');
    await bob.button('Leaving').click();
    await bob.button('Discarded').waitFor();
    await bob.goOffline();
    await bob.button('Discarded').press('Shift+ArrowRight');
    await bob.button('Sign out').press('Enter');
    await expect.poll(() => questions).toHaveLength(1);
    await page.reload();
    await bob.button('Leaving').click();
    await expect.poll(() => bob.titlesIn('Done')).toEqual(['Discarded']);

    answer = 'accept';
    await bob.button('Sign out').press('Enter');
    for (const tab of [page, otherTab]) await signedOut(tab);
    await page.reload();
    await page.getByRole('link', { name: 'Bob' }).click();
    await bob.says('Offline');
    expect(await bob.button('Leaving').count()).toBe(0);
    await bob.goOnline();
    await bob.says('Saved');
    expect((await readCard('acme:Discarded', 1))?.column).toBe('Open');
  });
});
