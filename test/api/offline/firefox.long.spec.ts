import { launch } from 'puppeteer-core';
import { expect, it, onTestFinished } from 'vitest';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { FieldService, rows, shows, stores } from './field-service.js';

const service = new FieldService();
const installMillisMax = 600_000;

it(
  'Firefox opens a row offline, keeps its list, and saves a change from just before a reload once',
  { timeout: installMillisMax },
  async () => {
    const { firefox } = await providePrograms(['firefox']);
    const browser = await launch({ browser: 'firefox', executablePath: firefox.path });
    onTestFinished(() => browser.close());
    await service.office.job.update('pump', { team: 'north', title: 'Pump' });
    const tab = await browser.newPage();
    await tab.goto(service.url);
    await tab.evaluate(`document.cookie = 'user=ada'`);
    const list = `live.job.list('byTeam', { where: { team: 'north' } })`;
    await shows(tab, list, { ...rows('pump'), state: 'fresh' });
    await stores(tab, 'Pump');

    service.setNetwork('offline');
    await tab.reload();
    await shows(tab, `live.job('pump')`, { value: { title: 'Pump' }, state: 'offline' });
    const change = `live.job('valve').update({ team: 'north', visits: { increment: 1 } })`;
    await Promise.all([tab.waitForNavigation(), tab.evaluate(`${change}; location.reload()`)]);
    await shows(tab, list, rows('pump', 'valve'));

    service.setNetwork('online');
    await tab.reload();
    await tab.evaluate('live.clear()');
    expect((await service.office.job.read('valve')).value).toMatchObject({ visits: 1 });
    expect(await tab.evaluate('stored()')).toBe('[[],[],{}]');
  },
);
