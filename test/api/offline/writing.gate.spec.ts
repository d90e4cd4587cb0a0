import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { describe, expect, it } from 'vitest';
import { newMutationId } from '@atoll/client';
import { repositoryRoot } from '../../paths.js';
import { ChromiumDevice } from './chromium-device.js';
import { FieldService, shows, stores } from './field-service.js';

const service = new FieldService();
const device = new ChromiumDevice(service);

const visit = (id: string) => `live.job('${id}').update({ visits: { increment: 1 } })`;
const jobOf = async (id: string) => (await service.office.job.read(id)).value;
const allSaved = { pending: 0, rejections: [], state: 'fresh' };
const dayMillis = 86_400_000;
const moveClock = (millis: number) => `{ const { now } = Date; Date.now = () => now() + ${millis}; }`;

/** A tab that has loaded the job, and is offline then. */
async function openOffline(id: string, options: Parameters<typeof device.open>[0] = {}): Promise<Page> {
  await service.office.job.update(id, { title: 'Sunday' });
  const tab = await device.open(options);
  await shows(tab, `live.job('${id}')`, { state: 'fresh' });
  service.setNetwork('offline');
  await shows(tab, `live.job('${id}')`, { state: 'offline' });
  return tab;
}

describe('a change that mentions a new entity', () => {
  it('waits for its creation, also after a reload, and no other change waits', async () => {
    service.setNetwork('offline');
    const tab = await device.open({ hasFile: true });
    await tab.evaluate(`
      live.comment('early').update({ job: null });
      for (let at = 0; at < 10; at += 1) {
        live.job('job' + at).update({ title: 'Pump' });
        live.comment('job' + at + ':in-id').update({ body: 'Leaks' });
        live.comment('in-value' + at).update({ job: 'job' + at });
      }
      live.comment('early').update({ job: 'job3' });
      live.job('job3').update({ title: 'See early' });`);
    await tab.reload();
    await tab.evaluate(`live.comment('job3:later').update({ body: 'After the reload' })`);
    service.stuck.add('job3');
    await device.reconnect();
    await shows(tab, 'live', { pending: 6, rejections: [] });
    service.stuck.clear();
    await device.reconnect();
    await shows(tab, 'live', allSaved);
    expect((await service.office.comment.read('early')).value?.job).toBe('job3');
  });

  it('is rejected with the creation of its own entity, with the text that was typed', async () => {
    service.setNetwork('offline');
    const tab = await device.open({ hasFile: true });
    const report = `liveText(live.job('half'), 'report')`;
    await tab.evaluate(`live.job('half').update({ title: 'forbidden' }); ${visit('half')}`);
    await shows(tab, report, { isLoaded: true });
    await tab.evaluate(`${report}.current().text.insert(0, 'Typed')`);
    await stores(tab, 'Typed');
    // The next tab does not use Yjs.
    await tab.reload();
    await device.reconnect();
    const later = { code: 'creation_rejected', reason: 'This is forbidden.' };
    const rejections = [{ code: 'permission_denied' }, later, { ...later, text: 'Typed' }];
    await shows(tab, `live.job('half')`, { value: null, pending: 0, rejections });
    expect(await jobOf('half')).toBeNull();
  });
});

it('the first text of an entity that was created offline can be edited', async () => {
  service.setNetwork('offline');
  const tab = await device.open({ hasFile: true });
  const report = `liveText(live.job('draft'), 'report')`;
  await tab.evaluate(
    `live.job('draft').update({ title: 'Pump', report: { splice: { index: 0, delete: 0, insert: 'Seal' } } })`,
  );
  await shows(tab, report, { isLoaded: true, text: 'Seal' });
  await tab.evaluate(`${report}.current().text.insert(4, ' leaks')`);
  await tab.reload();
  await shows(tab, report, { isLoaded: true, text: 'Seal leaks' });
  await device.reconnect();
  await shows(tab, report, { ...allSaved, text: 'Seal leaks' });
  expect(await jobOf('draft')).toMatchObject({ title: 'Pump', report: 'Seal leaks' });
});

it('changes whose requests never arrived are saved once after their keys have expired', async () => {
  const tab = await openOffline('weekend');
  await tab.evaluate([1, 2, 3].map(() => visit('weekend')).join(';'));
  service.setNetwork('hanging');
  await tab.evaluate(`dispatchEvent(new Event('online'))`);
  await stores(tab, '"sent"');
  const time = (Date.now() - (64 / 24) * dayMillis).toString(16).padStart(12, '0');
  await tab.evaluate(`(async () => {
    live.close();
    const record = await inDatabase('live', (store) => store.get('job/weekend'));
    for (const change of record.changes) change.key = 'us.${time.slice(0, 8)}-${time.slice(8)}' + change.key.slice(16);
    await inDatabase('live', (store) => store.put(record, 'job/weekend'));
  })()`);
  service.setNetwork('online');
  await tab.reload();
  await shows(tab, `live.job('weekend')`, { ...allSaved, value: { visits: 3 } });
});

describe('a change survives', () => {
  it('a reload in the same task, and counts once although its copy stays', async () => {
    const tab = await openOffline('reload');
    for (let count = 0; count < 3; count += 1)
      await Promise.all([tab.waitForEvent('load'), tab.evaluate(`${visit('reload')}; location.reload()`)]);
    await shows(tab, `live.job('reload')`, { value: { visits: 3 }, pending: 3 });
    // As if the tab ended between the commit and the removal of the copy.
    await tab.evaluate(`Storage.prototype.removeItem = () => undefined; ${visit('reload')}`);
    await device.reconnect();
    await shows(tab, 'live', allSaved);
    await tab.reload();
    await tab.evaluate('live.saved()');
    expect(await jobOf('reload')).toMatchObject({ visits: 4 });
    expect(await tab.evaluate('JSON.stringify(localStorage)')).not.toContain('increment');
  });

  it.each([
    ['asks', 'without storage', `Object.defineProperty(window, 'indexedDB', { value: undefined })`, 1],
    ['does not ask', 'with storage', '', 0],
  ])('leaving the page, which %s %s', async (_asks, _storage, before, count) => {
    const tab = await openOffline('leave', { before });
    const dialogs: string[] = [];
    tab.on('dialog', (dialog) => void dialog.accept().finally(() => dialogs.push(dialog.type())));
    await tab.click('body');
    await tab.evaluate(visit('leave'));
    await tab.reload();
    expect(dialogs).toEqual(Array(count).fill('beforeunload'));
  });

  it('a sign-out right after it, which then leaves nothing', async () => {
    await service.office.job.update('leaving', { team: 'leaving' });
    const tab = await device.open();
    await shows(tab, `live.job.list('byTeam', { where: { team: 'leaving' } })`, { state: 'fresh' });
    await tab.evaluate(`${visit('leaving')}; live.clear()`);
    expect(await jobOf('leaving')).toMatchObject({ visits: 1 });
    expect(await tab.evaluate('stored()')).toBe('[[],[],{}]');
  });

  it('a sign-out offline, which fails and keeps nothing else, unless it discards the change', async () => {
    const tab = await openOffline('kept');
    expect(await tab.evaluate(`${visit('kept')}; live.clear().catch(({ code }) => code)`)).toBe(
      'unavailable',
    );
    await stores(tab, 'Sunday', false);
    await device.reconnect();
    await tab.evaluate('live.saved()');
    service.setNetwork('offline');
    await tab.evaluate(`${visit('kept')}; live.clear({ discard: true })`);
    expect(await tab.evaluate('stored()')).toBe('[[],[],{}]');
    await device.reconnect();
    await tab.evaluate('live.saved()');
    expect(await jobOf('kept')).toMatchObject({ visits: 1 });
  });

  it.each([
    [
      'deleted',
      `new Promise((done) => (indexedDB.deleteDatabase('atoll-live /live ada').onsuccess = () => done()))`,
    ],
    ['emptied', `inDatabase('live', (store) => store.clear())`],
  ])('as a rejection in each tab if the database is %s, and is not sent', async (id, loseStorage) => {
    const report = `liveText(live.job('${id}'), 'report')`;
    const tabs = [await openOffline(id), await device.open()] as const;
    await shows(tabs[0], report, { isLoaded: true });
    await tabs[0].evaluate(`${visit(id)}; ${report}.current().text.insert(0, 'Typed')`);
    await shows(tabs[1], report, { pending: 2, text: 'Typed' });
    await tabs[0].evaluate(loseStorage);
    await device.reconnect();
    const lost = { code: 'storage_lost', isUndecided: true };
    const rejections = [
      { ...lost, operations: [{ field: 'visits' }] },
      { ...lost, text: 'Typed' },
    ];
    for (const tab of tabs) await shows(tab, report, { rejections, pending: 0, state: 'fresh', text: '' });
    await stores(tabs[0], 'storage_lost', false);
    expect(await jobOf(id)).toMatchObject({ visits: 0, report: '' });
  });

  it('an upgrade from protocol 1, and is saved once', async () => {
    const path = join(repositoryRoot, 'test/compatibility/fixtures/protocol-1/browser.json');
    const time = /\bus\.[\da-f]{8}-[\da-f]{4}-7/g;
    const recorded = readFileSync(path, 'utf8').replaceAll(time, newMutationId('us').match(time)![0]);
    const { records, value } = JSON.parse(recorded);
    const tab = await device.open();
    await tab.evaluate(
      `live.saved().then(() => inDatabase('live', (store) => store.put(${JSON.stringify(records[0])}, 'item/1')))`,
    );
    await tab.reload();
    await tab.evaluate(`show(liveText(live.item('1'), 'body')); live.saved()`);
    expect((await service.office.item.read('1')).value).toMatchObject(value);
  });
});

describe('a change from Monday', () => {
  it.each([
    ['a right clock', 0, dayMillis],
    ['a clock that is a year ahead', 365 * dayMillis, dayMillis],
    ['a clock that is set back', dayMillis, -dayMillis],
  ])('loses against Tuesday with %s, and stays as a conflict', async (id, errorMillis, passedMillis) => {
    const tab = await openOffline(id, { before: moveClock(errorMillis) });
    await tab.evaluate(
      `live.job('${id}').update({ title: 'Monday' }); live.order('${id}').update({ title: 'Monday' })`,
    );
    const madeMillis = Date.now();
    await expect.poll(() => Date.now() - madeMillis).toBeGreaterThan(1_500);
    await service.office.job.update(id, { title: 'Tuesday' });
    await service.office.order.update(id, { title: 'Tuesday' });
    await tab.evaluate(moveClock(passedMillis));
    await device.reconnect();
    await shows(tab, 'live', {
      pending: 0,
      rejections: [{ entity: { type: 'order' }, code: 'unseen_write' }],
    });
    expect(await jobOf(id)).toMatchObject({ title: 'Tuesday' });
    expect(JSON.stringify(await service.office.job.conflicts({ id }))).toContain('Monday');
  });
});
