/**
 * examples/board, as `npm run board` starts it. With `ATOLL_PICTURES=FOLDER`, a test also takes the pictures
 * of the README.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import { descendants, identify, waitUntilGone } from '@atoll/devstack/processes/processes.js';
import { violations } from '../../integration/browsers/console-browser.js';
import { Screen } from './screen.js';
import { post, useBoard, waitMillisMax } from './use-board.js';

const quota = 12;
const board = useBoard({ servers: true });
const { openPage, quotaIsShared } = board;

/** In each region, the cards that are not deleted and the rest of the quota add up to the quota. */
async function expectCards(count: number): Promise<void> {
  expect(await board.countCards()).toEqual(board.regions.map(() => [count, quota - count]));
}

async function takePicture(page: Page, name: string): Promise<void> {
  const folder = process.env['ATOLL_PICTURES'];
  if (folder === undefined) return;
  await page.emulateMedia({ colorScheme: 'light' });
  await page.locator('header').click({ position: { x: 0, y: 0 } });
  await page.screenshot({ path: join(folder, name) });
}

it('answers a request that arrives while the regions start', async () => {
  expect((await board.earlyResponse)?.status).toBe(503);
});

describe('the service of the board', () => {
  it('rejects what would get around the sign-in, the team or the quota', async () => {
    const rejectionOf = async (type: string, id: string, operation?: object) => {
      const changes = [
        {
          key: `us.${randomUUID()}`,
          kind: operation ? 'update' : 'delete',
          operations: operation ? [operation] : [],
        },
      ];
      const body = { user: 'bob', type, id, after: {}, changes };
      const result = (await (await post(`${board.services.us}/live/sync`, 'bob', body)).json()) as {
        readonly denied?: string;
        readonly outcomes?: readonly { readonly rejected?: string }[];
      };
      return result.denied ?? result.outcomes?.[0]?.rejected;
    };
    const title = { field: 'title', op: 'set', value: 'Free' };
    expect([
      await rejectionOf('card', 'other:1', title),
      await rejectionOf('card', 'acme:new', title),
      await rejectionOf('card', 'acme:1', { field: 'toggles', op: 'raise', value: 2 }),
      await rejectionOf('card', 'acme:1', { field: 'votes', op: 'add', element: 'ada' }),
      await rejectionOf('card', 'acme:1'),
      await rejectionOf('team', 'acme', { field: 'quota', op: 'set', value: 99 }),
    ]).toEqual([
      'You may not see this.',
      'This card does not exist.',
      'You may not make this change.',
      'Vote only for yourself.',
      'You may not delete this.',
      'You may not make this change.',
    ]);

    const card = { id: 'acme:1', board: 'acme:launch', column: 'Done', rank: 1, title: 'Again' };
    const responses = [
      await post(`${board.services.us}/cards`, 'eve', card),
      await post(`${board.services.us}/cards`, 'bob', { ...card, rank: 'first' }),
      await post(`${board.services.us}/cards`, 'bob', { ...card, board: 'other:launch' }),
      await post(`${board.services.us}/cards`, 'bob', card),
      await post(`${board.services.us}/cards/acme:1/erase`, 'ada'),
    ];
    expect(responses.map(({ status }) => status)).toEqual([401, 400, 403, 412, 409]);
    await expectCards(6);
  });

  it('counts a card once that both sides of a partition delete or restore', async () => {
    await quotaIsShared();
    await board.link('cut');
    for (const step of ['5/delete', '5/delete', '6/delete', '6/restore', '6/restore']) {
      expect((await post(`${board.services.us}/cards/acme:${step}`, 'ada')).status).toBe(201);
      expect((await post(`${board.services.eu}/cards/acme:${step}`, 'bob')).status).toBe(201);
    }
    await board.link('heal');
    await expectCards(5);
    await post(`${board.services.eu}/cards/acme:5/restore`, 'bob');
    await expectCards(6);
  });

  it('does not delete a restored card when an earlier delete is retried', async () => {
    const [card, key] = [`${board.services.us}/cards/acme:2`, randomUUID()];
    for (let attempt = 0; attempt < 2; attempt += 1)
      expect((await post(`${card}/delete`, 'ada', {}, key)).status).toBe(201);
    await expectCards(5);
    await post(`${card}/restore`, 'bob');
    await post(`${card}/delete`, 'ada', {}, key);
    await expectCards(6);
  });
});

describe('the board', () => {
  it('works by keyboard and offline, explains rejections, and restores and erases cards', async (context) => {
    const page = await openPage(context, board.services.eu);
    const screen = new Screen(page.mainFrame());
    const press = async (...keys: readonly string[]) => {
      for (const key of keys) await page.keyboard.press(key);
    };
    await page.getByRole('heading', { name: 'Who are you?' }).waitFor();
    await screen.expectAccessible();
    await page.getByRole('link', { name: 'Bob' }).press('Enter');
    await screen.button('My cards').press('Enter');
    await expect.poll(() => screen.titlesIn('Launch')).toEqual(['Fix the sign-up form']);
    await screen.expectAccessible();

    const [exporting, invoice] = ['Explain how to export', 'Invoice shows the wrong tax'];
    await screen.button('Support').press('Enter');
    await screen.button(invoice).waitFor();
    await screen.says('Saved');
    await page.context().setOffline(true);
    await screen.says('Offline');
    await screen.button(exporting).press('Shift+ArrowRight');
    expect(await screen.titlesIn('Waiting')).toEqual([invoice, exporting]);
    await press('Shift+ArrowUp');
    expect(await screen.titlesIn('Waiting')).toEqual([exporting, invoice]);
    await press('Enter');
    await expect.poll(screen.description).toEqual(['Three customers have asked this week.']);
    await screen.field('Assignee').selectOption('Bob');
    await screen.says('Offline · 2 not saved');
    expect(await screen.addCard('New', 'Offline card')).toBe(false);
    await screen.dismiss('need a connection');

    await page.context().setOffline(false);
    await screen.dismiss(`Only Ada or an admin can reassign “${exporting}”.`);
    await screen.says('Saved');
    expect(await screen.field('Assignee').inputValue()).toBe('ada');
    await screen.type('End', '\nSend them a link.');
    await press('Escape');
    expect(await page.locator(':focus').textContent()).toBe(exporting);
    await screen.field('Add a column').fill('Later');
    await press('Enter');
    await screen.column('Later').waitFor();
    await screen.says('Saved');
    await page.reload();
    await screen.button('Support').press('Enter');
    await expect.poll(() => screen.titlesIn('Waiting')).toEqual([exporting, invoice]);
    expect((await board.regions[1]!.read({ type: 'card', id: 'acme:5' })).value?.description).toBe(
      'Three customers have asked this week.\nSend them a link.',
    );

    // The browser has to retry such a request: the service may have done a part of it.
    const overloaded = { status: 429, json: { code: 'overloaded', retryable: true } };
    await page.route('**/delete', (route) => route.fulfill(overloaded), { times: 1 });
    for (const title of [invoice, exporting]) {
      await screen.button(title).press('Enter');
      await page.setViewportSize({ width: 390, height: 800 });
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
      await screen.expectAccessible();
      await screen.button('Delete').press('Enter');
      await screen.button(title).waitFor({ state: 'detached' });
    }
    await page.setViewportSize({ width: 1400, height: 780 });
    await screen.button('Deleted (2)').press('Enter');
    const deleted = (title: string, name: string) =>
      page.getByRole('listitem').filter({ hasText: title }).getByRole('button', { name });
    await deleted(invoice, 'Erase').press('Enter');
    await screen.dismiss('Only an admin can erase a card.');
    await deleted(exporting, 'Restore').press('Enter');
    await screen.button('Deleted (1)').waitFor();

    await screen.button('Sign out').press('Enter');
    await page.getByRole('link', { name: 'Ada' }).press('Enter');
    await screen.button('Support').press('Enter');
    await screen.button('Deleted (1)').press('Enter');
    await deleted(invoice, 'Erase').press('Enter');
    await screen.button('Deleted (0)').waitFor();
    await screen.field('Add a board').fill('Travel');
    await press('Enter');
    await page.getByRole('heading', { name: 'Travel' }).waitFor();
    await screen.expectAccessible();
    await expectCards(5);
    for (const region of board.regions)
      expect((await region.read({ type: 'card', id: 'acme:6' })).value).toBeNull();
  });

  it('shows both users a title that an offline change has overwritten', async (context) => {
    const open = async (user: string) =>
      new Screen((await openPage(context, `${new URL(board.services.us).origin}?user=${user}`)).mainFrame());
    const [ada, bob] = [await open('ada'), await open('bob')];
    const title = 'Fix the sign-up form';
    const notices = ({ frame }: Screen) => frame.getByText('was overwritten').allTextContents();
    for (const screen of [ada, bob]) await screen.button(title).click();
    // An open input follows the other user, so these edits replace only what their users have seen.
    await bob.field('Title').fill('Fix');
    await expect.poll(() => ada.field('Title').inputValue()).toBe('Fix');
    await ada.field('Title').press('End');
    await ada.field('Title').pressSequentially(' the form');
    await bob.button('Fix the form').waitFor();
    await ada.says('Saved');
    for (const state of ['open', 'past'] as const)
      expect((await board.regions[0]!.conflicts({ type: 'card', state })).conflicts).toEqual([]);

    await ada.frame.page().context().setOffline(true);
    await ada.says('Offline');
    await bob.field('Title').fill(title);
    await bob.says('Saved');
    await ada.field('Title').pressSequentially(' today');
    await ada.frame.page().context().setOffline(false);
    const notice = [`The title “${title}” was overwritten.`];
    for (const screen of [ada, bob]) await expect.poll(() => notices(screen)).toEqual(notice);
    await ada.expectAccessible();

    await ada.button('Dismiss').click();
    expect(await notices(ada)).toEqual([]);
    await ada.field('Title').fill('Typed on');
    await bob.frame.page().reload();
    await bob.button('Typed on').click();
    await bob.button('Restore title').click();
    await ada.button(title).waitFor();
    expect(await notices(bob)).toEqual([]);
  });

  it('is equal for two users in two regions after they have worked through a partition', async (context) => {
    const page = await openPage(context, board.url);
    const [ada, bob] = [new Screen(page.frame('us')!), new Screen(page.frame('eu')!)];
    const both = [ada, bob];
    const notes = 'Write the release notes';
    for (const screen of both) await screen.button(notes).click();
    await ada.type('End', ' Keep it short.');
    await bob.type('Home', 'For the blog. ');
    const before = 'For the blog. Say what is new. Keep it short.';
    for (const screen of both)
      await expect.poll(() => screen.field('Description').textContent()).toBe(before);
    await quotaIsShared();

    await Promise.all([
      page.waitForResponse('**/cut'),
      page.getByRole('switch', { name: 'Cut the link' }).check(),
    ]);
    for (const screen of both) await screen.says('Syncing');
    const work = [
      {
        screen: ada,
        column: 'Doing',
        text: ' Ada: thank the testers.',
        due: '2027-03-08',
        titles: [
          'Record a demo',
          'Check the links',
          'Pick a date',
          'Order stickers',
          'Call the press',
          'Book a room',
          'Rest',
        ],
      },
      {
        screen: bob,
        column: 'Done',
        text: ' Bob: add a picture of the board.',
        due: '2027-03-12',
        titles: [
          'Update the prices',
          'Test on phones',
          'Renew the domain',
          'Translate',
          'Tag it',
          'Back up',
          'Sleep',
        ],
      },
    ];
    for (const { screen, column, text, due, titles } of work) {
      await screen.button(notes).dragTo(screen.column(column).getByRole('listitem').first());
      await expect.poll(async () => (await screen.titlesIn(column))[0]).toBe(notes);
      await screen.type('End', text);
      await screen.field('Due date').fill(due);
      await screen.button(/^Vote/).click();
      const columns = ['To do', 'Doing', 'To do'];
      let added = 0;
      while (await screen.addCard(columns[added % 3]!, titles[added]!)) added += 1;
      expect(added).toBeGreaterThan(0);
      await screen.dismiss('This region has used its share of the quota.');
      await screen
        .column(columns[added % 3]!)
        .getByLabel('Add a card')
        .clear();
    }
    await bob.button('urgent').click();
    expect(await ada.titlesIn('Doing')).toContain(notes);
    expect(await ada.field('Description').textContent()).toBe(before + work[0]!.text);
    await takePicture(page, 'board-partition.png');

    await page.getByRole('switch').uncheck();
    for (const screen of both) await screen.says('Saved');
    await expectCards(quota);
    const [first, second] = work.map(({ text }) => text);
    for (const screen of both) {
      await expect
        .poll(() => screen.field('Description').textContent())
        .toBeOneOf([before + first + second, before + second + first]);
      // Bob has moved it later.
      await expect.poll(async () => (await screen.titlesIn('Done'))[0]).toBe(notes);
      for (const name of ['Vote (3)', /^Mar 8\b/, /^Mar 12\b/]) await screen.button(name).waitFor();
      await screen.frame.getByText('The column “Doing” was overwritten.').waitFor();
      await screen.frame.getByText('12 of 12 cards').waitFor();
    }
    await expect.poll(async () => (await ada.content()) === (await bob.content())).toBe(true);
    await takePicture(page, 'board-merged.png');
    await ada.expectAccessible();
    expect(await violations(page)).toEqual([]);

    await ada.button(/^Mar 12\b/).click();
    for (const screen of both) expect(await screen.field('Due date').inputValue()).toBe('2027-03-12');
    expect(await bob.addCard('Done', 'One too many')).toBe(false);
    await bob.dismiss('Your team has used its quota of cards.');
    await expectCards(quota);
  });
});

it('`npm run board` has reported no error, and leaves no process', async () => {
  const started = descendants([identify(board.program.pid!)!]);
  await board.stop();
  expect([board.program.exitCode, /error/i.test(board.output)], board.output).toEqual([0, false]);
  expect(await waitUntilGone(started, waitMillisMax)).toBe(true);
});
