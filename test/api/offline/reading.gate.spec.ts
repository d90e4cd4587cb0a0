import { describe, expect, it } from 'vitest';
import { createRegionClient, eraseEntity } from '@atoll/client/admin';
import { ChromiumDevice } from './chromium-device.js';
import { FieldService, rows, shows, stores } from './field-service.js';

const service = new FieldService();
const device = new ChromiumDevice(service);

const day = (number: number) => `2027-03-0${number}T12:00:00Z`;
const jobsOf = (team: string, more = '') =>
  `live.job.list('byTeam', { where: { team: '${team}' }, ${more} })`;

/** A tab that shows the jobs `<team>2`, `<team>4` and `<team>6`, which are due on these days. */
async function openJobs(team: string, { more = '', hasFile = false } = {}) {
  for (const number of [2, 4, 6])
    await service.office.job.update(`${team}${number}`, { team, title: `Pump ${number}`, due: day(number) });
  const [tab, list] = [await device.open({ hasFile }), jobsOf(team, more)];
  await shows(tab, list, { state: 'fresh' });
  await stores(tab, `"${team}4"`);
  return { tab, list };
}

describe('a row of a list', () => {
  it('can be opened offline, also after a reload without its list, and is not older than the row', async () => {
    const { tab, list } = await openJobs('open');
    await shows(tab, `live.job('open4')`, { value: { visits: 0 }, state: 'fresh' });
    service.setNetwork('hanging');
    await service.office.job.update('open4', { visits: { increment: 1 } });
    await shows(tab, list, { rows: [{}, { value: { visits: 1 } }, {}] });
    service.setNetwork('offline');
    expect(await tab.evaluate(`live.job('open2').current().value.title`)).toBe('Pump 2');
    await shows(tab, `live.job('open4')`, { value: { visits: 1 } });
    await tab.reload();
    await shows(tab, `live.job('open6')`, { value: { title: 'Pump 6' }, state: 'offline' });
  });

  it('is the base of a change that was made before the stored lists were read', async () => {
    const { tab: first } = await openJobs('early');
    await first.close();
    service.setNetwork('offline');
    const before = `addEventListener('DOMContentLoaded', () => live.job('early2').update({ visits: { increment: 1 } }))`;
    await shows(await device.open({ before }), `live.job('early2')`, {
      value: { title: 'Pump 2', visits: 1 },
    });
  });

  it('does not show a pending change twice', async () => {
    const { tab, list } = await openJobs('twice');
    service.setNetwork('one-way');
    await tab.evaluate(`show(live.job('twice2')); live.job('twice2').update({ visits: { increment: 1 } })`);
    await stores(tab, '"visits":1');
    await shows(tab, `live.job('twice2')`, { value: { visits: 1 }, pending: 1 });
    await shows(tab, list, { rows: [{ value: { visits: 1 }, pending: 1 }, {}, {}] });
  });

  it('with selected fields does not pass for its entity, and moves with its changes', async () => {
    const { tab, list } = await openJobs('select', { more: `select: ['title']` });
    await stores(tab, day(4));
    service.setNetwork('offline');
    await shows(tab, `live.job('select2')`, { state: 'offline' });
    expect(await tab.evaluate(`live.job('select2').current().value`)).toBeUndefined();
    await tab.evaluate(`live.job('select2').update({ title: 'Valve', due: '${day(5)}' })`);
    expect(await tab.evaluate(`show(${list}).rows.map(({ value }) => value)`)).toEqual(
      ['Pump 4', 'Valve', 'Pump 6'].map((title) => ({ title })),
    );
    await tab.evaluate(`live.job('select4').update({ team: 'next' })`);
    await shows(tab, jobsOf('next', `select: ['title']`), { rows: [{ value: { title: 'Pump 4' } }] });
    await shows(tab, jobsOf('next'), rows());
    await shows(tab, `liveText(live.job('select4'), 'report')`, { isLoaded: false, pending: 1 });
  });
});

describe('a stored value of an earlier release', () => {
  /** Stores a job and its list as the release before `parts` has, in which `visits` was a string. */
  async function storeEarlier(team: string) {
    const { tab, list } = await openJobs(team);
    await shows(tab, `live.job('${team}2')`, { state: 'fresh' });
    await tab.evaluate(`(async () => {
      await live.job('${team}2').saved();
      live.close();
      const age = ({ value, fields }) => {
        delete value.parts, delete fields.parts;
        value.visits = 'many';
        fields.visits = fields.title;
      };
      const [record] = await inDatabase('live', (store) => store.getAll());
      age(Object.assign(record, { digest: 'earlier' }));
      await inDatabase('live', (store) => store.put(record, 'job/${team}2'));
      const [list] = await inDatabase('lists', (store) => store.getAll());
      for (const { value } of list.result.rows) age({ value, fields: list.result.fields });
      list.result.known = '';
      await inDatabase('lists', (store) => store.put(list, JSON.stringify(list.query)));
    })()`);
    await tab.close();
    return list;
  }

  it('shows the initial value of a new field with the schema file, and does not store that', async () => {
    const list = await storeEarlier('file');
    service.setNetwork('offline');
    const tab = await device.open({ hasFile: true });
    const value = { title: 'Pump 2', parts: {}, visits: 0 };
    await shows(tab, `live.job('file2')`, { value });
    await shows(tab, list, { rows: [{ value }, {}, {}] });
    await tab.evaluate(`live.job('file2').update({ parts: { at: { seal: { increment: 2 } } } })`);
    await shows(tab, `live.job('file2')`, { value: { parts: { seal: 2 } } });
    await stores(tab, 'seal');
    await stores(tab, '"parts":{}', false);
  });

  it('is replaced by the row of a newer list', async () => {
    const list = await storeEarlier('row');
    service.setNetwork('hanging');
    const tab = await device.open();
    await shows(tab, list, { state: 'fresh' });
    service.setNetwork('offline');
    await shows(tab, `live.job('row2')`, { value: { parts: {}, visits: 0 } });
  });

  it.each(['offline', 'hanging'] as const)(
    'is not shown without the file while the network is %s',
    async (network) => {
      const list = await storeEarlier(network);
      const job = `live.job('${network}2')`;
      service.setNetwork(network);
      const tab = await device.open();
      await tab.evaluate(`show(${job}); show(${list}); live.saved()`);
      await shows(tab, list, { state: network === 'offline' ? 'offline' : 'fresh' });
      await device.reconnect();
      await shows(tab, job, { state: 'fresh', value: { parts: {} } });
      const values = `[...screensOf(${job}), ...screensOf(${list}).flatMap(({ rows }) => rows)].flatMap(({ value }) => value ?? [])`;
      expect(await tab.evaluate(`${values}.filter(({ parts, visits }) => !parts || visits !== 0)`)).toEqual(
        [],
      );
    },
  );
});

describe('a list offline', () => {
  it('has its rows after a reload, and takes, moves and drops rows with the changes of the user', async () => {
    const { tab, list } = await openJobs('move');
    service.setNetwork('offline');
    await tab.reload();
    await shows(tab, list, { ...rows('move2', 'move4', 'move6'), state: 'offline' });
    const after = (change: string) =>
      tab.evaluate(`${change}; show(${list}).rows.map(({ id }) => id).join()`);
    // As a string, this time is later than that of move4.
    const due = '2027-03-04T13:00:00+02:00';
    expect(await after(`live.job('new').update({ team: 'move', due: '${due}' })`)).toBe(
      'move2,new,move4,move6',
    );
    expect(await after(`live.job('move6').update({ due: '${day(1)}' })`)).toBe('move6,move2,new,move4');
    expect(await after(`live.job('move4').update({ team: 'forbidden' })`)).toBe('move6,move2,new');
    expect(await after(`live.job('move2').delete()`)).toBe('move6,new');
    await tab.addInitScript(`addEventListener('DOMContentLoaded', () => show(${list}))`);
    await tab.reload();
    await shows(tab, list, rows('move6', 'new'));
    const shown = `[...new Set(screensOf(${list}).map(({ rows }) => rows.map(({ id }) => id).join()))]`;
    expect(await tab.evaluate(shown)).toEqual(['', 'move6,new']);
    await device.reconnect();
    await shows(tab, list, { ...rows('move6', 'new', 'move4'), state: 'fresh' });
    const since = `screensOf(${list}).map(({ rows }) => rows.some(({ id }) => id === 'new'))`;
    expect(((await tab.evaluate(since)) as boolean[]).join()).not.toContain('true,false');

    await service.office.job.update('new', { team: 'other' });
    await shows(tab, list, { ...rows('move6', 'move4'), state: 'fresh' });
  });

  it('leaves out a row behind its last one if there are more', async () => {
    const { tab, list } = await openJobs('more', { more: 'limit: 2' });
    service.setNetwork('offline');
    await tab.evaluate(`live.job('more5').update({ team: 'more', due: '${day(5)}' })`);
    await tab.evaluate(`live.job('more2').update({ due: '${day(7)}' })`);
    await shows(tab, list, { ...rows('more4'), hasMore: true });
  });

  it('shows new rows although it was never loaded, also those that were saved meanwhile', async () => {
    await service.office.job.update('never', { title: 'Pump' });
    const tab = await device.open({ hasFile: true });
    await tab.evaluate(`live.comment('a').update({ job: 'never' }); live.saved()`);
    service.setNetwork('offline');
    await tab.reload();
    await tab.evaluate(
      `live.comment('b').update({ job: 'never' }); live.comment('c').update({ job: 'open2' })`,
    );
    await shows(tab, `live.comment.list('byJob', { where: { job: 'never' } })`, rows('a', 'b'));
  });

  it('loses a denied or erased row, and all rows if its query is denied, also in the store', async () => {
    const { tab: first, list } = await openJobs('gone');
    await first.close();
    const tab = await device.open();
    await shows(tab, `live.job('gone4')`, { state: 'fresh' });
    service.denied.add('gone2');
    await shows(tab, `live.job('gone2')`, { state: 'denied' });
    await stores(tab, 'Pump 2', false);
    const us = createRegionClient({ region: 'us', url: service.atoll.regions.us });
    await eraseEntity(us, { type: 'job', id: 'gone4', reason: 'A test', dryRun: false }).finally(() =>
      us.close(),
    );
    await stores(tab, 'Pump 4', false);
    service.setNetwork('offline');
    await shows(tab, list, rows('gone6'));

    service.denied.add('gone');
    await device.reconnect();
    await shows(tab, list, { ...rows(), state: 'denied' });
    await stores(tab, 'Pump 6', false);
  });

  it('is one of the last 100', async () => {
    const { tab: first } = await openJobs('bound');
    await first.close();
    const tab = await device.open();
    const lists = `Array.from({ length: 100 }, (_, at) => live.job.list('byTeam', { where: { team: 'none' + at } }))`;
    await expect
      .poll(() => tab.evaluate(`${lists}.map(show).every(({ state }) => state === 'fresh')`))
      .toBe(true);
    await stores(tab, 'bound4', false);
    expect(await tab.evaluate(`inDatabase('lists', (store) => store.count())`)).toBe(100);
  });
});
