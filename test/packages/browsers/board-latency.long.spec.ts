/** examples/board at a person's speed, with the latency of a distant network. */
import { randomUUID } from 'node:crypto';
import { beforeAll, expect, it, type TestContext } from 'vitest';
import { addLatency, typing } from '../../integration/browsers/console-browser.js';
import { Screen } from './screen.js';
import { post, team, useBoard } from './use-board.js';

const board = useBoard({ servers: false });
const service = () => new URL(board.services.us).origin;
const us = () => board.regions[0]!;

function write(type: string, id: string, values: object, ...others: object[]) {
  const sets = Object.entries(values).map(([field, value]) => ({ field, op: 'set', value }));
  return us().change(
    { type, id },
    { operations: [...sets, ...others] as never },
    { mutationId: randomUUID() },
  );
}
const readCard = async (title: string) => (await us().read({ type: 'card', id: `acme:${title}` })).value;
const append = (insert: string, index: number) => ({
  field: 'description',
  op: 'splice',
  index,
  delete: 0,
  insert,
});
const raise = (value: number) => ({ field: 'toggles', op: 'raise', value });

beforeAll(async () => {
  await write(team.type, team.id, { quota: 112 }, { field: 'cardsLeft', op: 'increment', by: 100 });
});

async function createBoard(name: string, titles: readonly string[] = []): Promise<void> {
  const column = { field: 'columns', op: 'at', key: 'Open', then: { op: 'lower', value: 1 } };
  await write('board', `acme:${name}`, { team: 'acme', name }, column);
  for (const title of titles)
    await write('card', `acme:${title}`, { board: `acme:${name}`, column: 'Open', title }, append('Old.', 0));
}

async function open(context: TestContext, ...buttons: readonly string[]): Promise<Screen> {
  const page = await board.openPage(context, `${service()}?user=ada`);
  await addLatency(page);
  const screen = new Screen(page.mainFrame());
  for (const name of buttons) await screen.button(name).press('Enter');
  await screen.says('Saved');
  return screen;
}

async function typeCards({ page, column }: Screen, titles: readonly string[]): Promise<void> {
  await column('Open').getByLabel('Add a card').focus();
  await page.keyboard.type(titles.map((title) => `${title}\n`).join(''), typing);
}

it('saves cards that are typed one after the other, in their order', async (context) => {
  await createBoard('Typing');
  const ada = await open(context, 'Typing');
  const titles = ['Alpha', 'Bravo', 'C', 'D', 'Echo'];
  await typeCards(ada, titles);
  await ada.says('Saved');
  await expect.poll(() => ada.titlesIn('Open')).toEqual(titles);
});

it('reports each title that it could not add, and drops no key of the next', async (context) => {
  await createBoard('Failing');
  const ada = await open(context, 'Failing');
  await ada.page.route('**/cards', (route) => route.fulfill({ status: 403, json: { message: 'No.' } }));
  await typeCards(ada, ['Alpha', 'Bravo', 'Charlie']);
  await expect
    .poll(() => ada.frame.getByRole('alert').locator('q').textContent())
    .toBe('card: Alpha\ncard: Bravo\ncard: Charlie');
});

it('shows new and restored cards beside more than 100 deleted ones', async (context) => {
  const deleted = Array.from({ length: 101 }, (_, at) => `0${at}`);
  await createBoard('Crowded', [...deleted, 'new', 'restored']);
  for (const title of deleted) await write('card', `acme:${title}`, {}, raise(1));
  await write('card', 'acme:restored', {}, raise(196));
  const ada = await open(context, 'Crowded');
  await expect.poll(() => ada.titlesIn('Open')).toEqual(['new', 'restored']);
  for (const name of ['Deleted (100+)', 'Load more']) await ada.button(name).click();
  await ada.button('Deleted (101)').waitFor();
  const statuses: number[] = [];
  for (const action of ['delete', 'restore', 'delete', 'restore'])
    statuses.push((await post(`${service()}/cards/acme:restored/${action}`, 'ada')).status);
  expect(statuses).toEqual([201, 201, 201, 409]);
  await ada.button('Deleted (102)').waitFor();
});

it('has the current description of each own card offline, and says that its board is not loaded', async (context) => {
  await createBoard('Unopened', ['Mine', 'Theirs']);
  await write('card', 'acme:Mine', { assignee: 'ada' });
  const ada = await open(context, 'Launch');
  const synced = ada.page.waitForResponse(
    (response) => response.url().endsWith('/sync') && response.request().postData()!.includes('acme:Mine'),
    { timeout: 30_000 },
  );
  await write('card', 'acme:Mine', {}, append(' New.', 4));
  await (await synced).finished();
  await ada.goOffline();
  const missing = ada.frame.getByText('Cards may be missing');
  expect(await missing.count()).toBe(0);
  for (const name of ['My cards', 'Mine']) await ada.button(name).press('Enter');
  await ada.type('End', ' Offline.');
  expect(await ada.description()).toEqual(['Old. New. Offline.']);
  await ada.button('Unopened').click();
  await ada.button('Mine').waitFor();
  await missing.waitFor();
  await ada.button('Deleted').waitFor();
  await ada.expectAccessible();
  await ada.goOnline();
  await ada.button('Theirs').waitFor();
  expect(await missing.count()).toBe(0);
  await expect.poll(() => readCard('Mine')).toMatchObject({ description: 'Old. New. Offline.' });
});

it('opens the same board after a reload, and restores a card whose erasure the reload has interrupted', async (context) => {
  await createBoard('Shredder', ['Wanted']);
  await post(`${service()}/cards/acme:Wanted/delete`, 'ada');
  const ada = await open(context, 'Shredder', 'Deleted (1)');
  await board.link('cut');
  const failed = ada.page.waitForResponse('**/erase');
  await ada.button('Erase').click();
  await failed;
  await ada.page.reload();
  expect(await ada.frame.getByRole('heading', { level: 1, name: /^(?!New board)/ }).textContent()).toBe(
    'Shredder',
  );
  for (const name of ['Deleted (1)', 'Restore']) await ada.button(name).click();
  await ada.button('Deleted (0)').waitFor();
  await board.link('heal');
  await board.converged();
  expect(await readCard('Wanted')).toMatchObject({ toggles: 2 });
});

it('saves only the final choice of the keys', async (context) => {
  await createBoard('Keys', ['Chosen']);
  const ada = await open(context, 'Keys', 'Chosen');
  async function press(field: string, ...keys: string[]): Promise<void> {
    await ada.field(field).focus();
    for (const key of keys) await ada.page.keyboard.press(key, { delay: 400 });
    await ada.says('Saved');
  }
  await press('Assignee', 'ArrowDown', 'Escape');
  await press('Assignee', 'ArrowDown', 'ArrowDown', 'ArrowDown', 'Enter');
  await press('Due date', ...Array.from('03052031'), 'Enter');
  await expect.poll(() => readCard('Chosen')).toMatchObject({ due: '2031-03-05' });
  const { entries } = await us().history({ type: 'card', id: 'acme:Chosen' }, {});
  expect(entries.slice(0, -1).flatMap(({ changes }) => changes)).toMatchObject([
    { field: 'due', change: { value: '2031-03-05' } },
    { field: 'assignee', change: { value: 'cleo' } },
  ]);
});

it('explains in plain words that a retried delete has met a restore', async (context) => {
  await createBoard('Retry', ['Twice']);
  const ada = await open(context, 'Retry', 'Twice');
  await ada.page.route(
    '**/delete',
    async (route) => {
      await route.fetch();
      await post(`${service()}/cards/acme:Twice/restore`, 'bob');
      await route.abort();
    },
    { times: 1 },
  );
  await ada.button('Delete').click();
  await ada.dismiss('Another user has changed this card in the meantime.');
  expect(await readCard('Twice')).toMatchObject({ toggles: 2 });
});
