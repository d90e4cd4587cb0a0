import type { Browser, BrowserContext, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { newMutationId } from '@atoll/client';
import { startHttpNginx } from '../../../api/nginx.js';
import { compiledModule } from '../../../paths.js';
import { requiredProgram } from '../../../required-program.js';
import { sized } from '../../../scenario-size.js';
import { inSearch } from '../../../search.js';
import { launchChromium } from '../console-browser.js';
import { openFaultHarness, type FaultHarness } from '../../faults/fault-harness.js';
import { sharedStack } from '../../shared-stack.js';
import { bundleBrowserClient, Site } from './site.js';

const names = ['us', 'eu'] as const;
type Region = (typeof names)[number];
const buildMillisMax = 300_000;
/** For anything that a tab waits for, on a busy machine. */
const waitMillisMax = 100_000;

let regions: FaultHarness;
let html: string;
let sites: Record<Region, Site>;
let browser: Browser | undefined;
let pageErrors: string[];

beforeAll(async () => {
  const schema = compiledModule('integration/browsers/live/schema.js');
  regions = await openFaultHarness(sharedStack(), { regions: names, schema });
  html = await bundleBrowserClient();
}, buildMillisMax);
afterAll(async () => {
  await browser?.close();
  await regions?.close();
});
beforeEach(async (context) => {
  pageErrors = [];
  sites = { us: new Site(html), eu: new Site(html) };
  browser ??= await launchChromium(context);
  for (const name of names) await sites[name].start(name, { us: regions.url('us'), eu: regions.url('eu') });
});
afterEach(async () => {
  for (const device of browser?.contexts() ?? []) await device.close();
  await Promise.all(names.map((name) => sites[name].close()));
  await regions.heal();
  expect([...pageErrors, ...sites.us.errors, ...sites.eu.errors]).toEqual([]);
});

/**
 * A browser profile with its own cookies, storage and connections, which uses the service beside one region.
 */
class Device {
  private constructor(
    readonly context: BrowserContext,
    private readonly site: Site,
    private user: string,
  ) {}

  static async of(user: string, region: Region): Promise<Device> {
    const context = await browser!.newContext();
    context.setDefaultTimeout(waitMillisMax);
    context.on('weberror', (error) => pageErrors.push(String(error.error())));
    const device = new Device(context, sites[region], user);
    await device.signIn(user);
    return device;
  }

  async signIn(user: string): Promise<void> {
    this.user = user;
    await this.context.addCookies([{ name: 'user', value: user, url: this.site.url }]);
  }

  /** Resolves when everything that the new tab shows has this state. */
  async open(parameters: string, state = 'fresh', url = this.site.url): Promise<Page> {
    const page = await this.context.newPage();
    await page.goto(`${url}/?user=${this.user}&${parameters}`);
    const states = `[...new Set([...document.querySelectorAll('output')].map(({ screens }) => screens.at(-1).state))]`;
    await expect.poll(() => page.evaluate(states)).toEqual([state]);
    return page;
  }
}

/** The same address for Ada in us, and for Bob in eu. */
async function openBoth(parameters: string) {
  const [device, other] = [await Device.of('ada', 'us'), await Device.of('bob', 'eu')];
  const [ada, bob] = await Promise.all([device.open(parameters), other.open(parameters)]);
  return { device, ada, bob };
}

async function shows(page: Page, expected: object, id = 'cart'): Promise<void> {
  const shown = `JSON.parse(document.getElementById('${id}').textContent)`;
  await expect.poll(() => page.evaluate(shown)).toMatchObject(expected);
}

/** Each number of teas that the tab has shown since it was loaded, in order. */
async function teasShown(page: Page): Promise<readonly number[]> {
  const all = await page.evaluate<number[]>(
    `document.querySelector('#cart').screens.map(({ teas }) => teas)`,
  );
  return all.filter((teas, index) => teas !== all[index - 1]);
}

const click = (page: Page, name: string, times = 1) =>
  page.evaluate(`for (let left = ${times}; left > 0; left -= 1) document.getElementById('${name}').click()`);

const teasIn = async (region: Region, id: string) =>
  (await regions.client(region).read({ type: 'cart', id })).value?.teas ?? 0;

/** Playwright keeps every tab visible. */
const setVisibility = (page: Page, value: 'visible' | 'hidden') =>
  page.evaluate(`{
    Object.defineProperty(document, 'visibilityState', { value: '${value}', configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  }`);
const hide = (page: Page) => setVisibility(page, 'hidden');

describe('browsers in two regions', () => {
  it('show a change before its response, and take a rejected one back with a reason that outlasts a reload', async () => {
    const { ada, bob } = await openBoth('cart=held');
    let release = sites.us.holdResponses();
    onTestFinished(() => release());
    await click(ada, 'Add tea');
    await shows(bob, { teas: 1 });
    await shows(ada, { teas: 1, pending: 1, state: 'syncing' });
    release();
    await shows(ada, { teas: 1, pending: 0, state: 'fresh' });
    expect(await teasShown(ada)).toEqual([0, 1]);

    release = sites.us.holdResponses();
    await click(ada, 'Enter coupon');
    await shows(ada, { coupon: 'FREE', pending: 1, reasons: [] });
    release();
    const rejected = { teas: 1, coupon: null, pending: 0, reasons: ['Enter coupons at the checkout.'] };
    await shows(ada, rejected);
    await ada.reload();
    await shows(ada, rejected);
  });

  it('save 300 changes that two tabs made offline, once and with at most 6 requests', async () => {
    const { device, ada, bob } = await openBoth('cart=offline');
    const tabs = [ada, await device.open('cart=offline')];
    // In place of the cache of an application that works offline.
    await device.context.route(/\?user=/, (route) => route.fulfill({ contentType: 'text/html', body: html }));
    await device.context.setOffline(true);
    for (const tab of tabs) await shows(tab, { state: 'offline' });
    const before = sites.us.syncs.length;
    await Promise.all(tabs.map((tab) => click(tab, 'Add tea', 150)));
    for (const tab of tabs) await shows(tab, { teas: 300, pending: 300 });
    await Promise.all(tabs.map((tab) => tab.reload()));
    for (const tab of tabs) await shows(tab, { teas: 300, pending: 300, state: 'offline' });
    expect(await teasIn('us', 'offline')).toBe(0);

    await device.context.setOffline(false);
    for (const page of [...tabs, bob]) await shows(page, { teas: 300, pending: 0, state: 'fresh' });
    // A tab retries a request that takes too long.
    inSearch(() => expect(sites.us.syncs.length - before).toBeLessThanOrEqual(6));
    for (const tab of tabs) expect(await teasShown(tab)).toEqual([0, 300]);
  });

  it('say syncing during a partition, send no request while they are idle, and agree afterwards', async () => {
    const { ada, bob } = await openBoth('cart=cut');
    const idleCount = sites.us.syncs.length + sites.eu.syncs.length;
    await regions.cut('us');
    for (const page of [ada, bob]) await shows(page, { state: 'syncing', pending: 0 });
    // The tabs have received heartbeats meanwhile: only these tell them about the partition.
    inSearch(() => expect(sites.us.syncs.length + sites.eu.syncs.length).toBe(idleCount));

    await Promise.all([click(ada, 'Add tea', 1), click(bob, 'Add tea', 2)]);
    await shows(ada, { teas: 1, pending: 0, state: 'syncing' });
    await shows(bob, { teas: 2, pending: 0, state: 'syncing' });
    await regions.heal();
    for (const page of [ada, bob]) await shows(page, { teas: 3, state: 'fresh' });
  });

  it('keep all that two users type into one note with CodeMirror, through a partition and a reload', async () => {
    const { device, ada, bob } = await openBoth('note=shared');
    const lower = 'thequickbrownfoxjumpsoveralazydog'.repeat(16).slice(0, 500);
    const upper = lower.toUpperCase();
    const textOf = (page: Page) => page.evaluate<string>('editorText()');
    const type = async (page: Page, text: string): Promise<void> => {
      await page.evaluate('focusEnd()');
      await page.keyboard.type(text);
    };
    const typeBoth = (from: number, to: number) =>
      Promise.all([type(ada, lower.slice(from, to)), type(bob, upper.slice(from, to))]);
    const hasTyped = (page: Page, count: number) =>
      expect.poll(async () => (await textOf(page)).replace(/[A-Z]/g, '')).toBe(lower.slice(0, count));

    await typeBoth(0, 200);
    await regions.cut('us');
    await typeBoth(200, 300);
    // At the reload, the first of these edits has no response, and the others wait.
    const release = sites.us.holdResponses();
    onTestFinished(release);
    await typeBoth(300, 350);
    const second = await device.open('note=shared', 'syncing');
    await hasTyped(second, 350);
    await second.close();
    await ada.reload();
    await hasTyped(ada, 350);
    release();
    await typeBoth(350, 450);
    await regions.heal();
    await typeBoth(450, 500);

    for (const page of [ada, bob]) {
      await expect.poll(async () => (await textOf(page)).length).toBe(1_000);
      await shows(page, { state: 'fresh', pending: 0, rejections: 0 }, 'note');
    }
    const text = await textOf(ada);
    expect([text.replace(/[A-Z]/g, ''), text.replace(/[a-z]/g, '')]).toEqual([lower, upper]);
    expect(await textOf(bob)).toBe(text);
    for (const client of regions.clients)
      expect((await client.read({ type: 'note', id: 'shared' })).value).toEqual({ body: text });
  });

  it('store the edits of a text with \\r\\n at the place that CodeMirror shows', async () => {
    const note = { type: 'note', id: 'windows' };
    const lines = 'Dear Bob,\r\n\r\nthank you.\r\n\r\nPay 100';
    const operations = [{ field: 'body', op: 'splice', index: 0, delete: 0, insert: `${lines} EUR` }];
    await regions.client('us').change(note, { operations }, { mutationId: newMutationId('us') });
    const { ada, bob } = await openBoth('note=windows');
    await ada.evaluate('focusEnd()');
    for (const key of [...Array<string>(4).fill('Backspace'), '!']) await ada.keyboard.press(key);
    await expect
      .poll(async () => (await regions.client('eu').read(note)).value)
      .toEqual({ body: `${lines}!` });
    for (const page of [ada, bob]) await expect.poll(() => page.evaluate('editorText()')).toBe(`${lines}!`);
  });

  it('show one copy of two equal saves in an open editor, and continue from it', async () => {
    const note = { type: 'note', id: 'dose' };
    const save = (region: Region, value: string, basis: object) =>
      regions.client(region).change(
        note,
        { operations: [{ field: 'body', op: 'set', value }], ...basis },
        {
          mutationId: newMutationId(region),
          ...('observed' in basis ? {} : { ifNoneMatch: '*' }),
        },
      );
    const { version: observed } = await save('us', 'Take 10 mg', {});
    const { ada, bob } = await openBoth('note=dose');
    const bothShow = async (text: string) => {
      for (const page of [ada, bob]) await expect.poll(() => page.evaluate('editorText()')).toBe(text);
    };
    await bothShow('Take 10 mg');
    await regions.cut('us');
    for (const region of names) await save(region, 'Take 100 mg', { observed });
    await bothShow('Take 100 mg');
    await regions.heal();
    await regions.client('us').awaitBarrier(await regions.client('eu').barrier(), 30_000);
    await ada.evaluate('focusEnd()');
    await ada.keyboard.type('!');
    await bothShow('Take 100 mg!');
    for (const client of regions.clients)
      await expect.poll(async () => (await client.read(note)).value).toEqual({ body: 'Take 100 mg!' });
  });

  it('show that an entity leaves one list and enters another', async () => {
    const { ada, bob } = await openBoth('list=todo&list=done');
    for (const [mover, to, from] of [
      [ada, 'todo', 'done'],
      [bob, 'done', 'todo'],
    ] as const) {
      await click(mover, `Move to ${to}`);
      for (const page of [ada, bob]) {
        await shows(page, { ids: ['task'], state: 'fresh' }, to);
        await shows(page, { ids: [], state: 'fresh' }, from);
      }
    }
  });

  it('load 600 KB at 400 kbit/s with one request, as a list or for three tabs, and then only the changed row', async () => {
    const set = (field: string, value: string) => ({ field, op: 'set', value });
    const task = (index: number, letter: string) => ({
      type: 'task',
      id: `long-${index}`,
      mutationId: newMutationId('us'),
      operations: [set('list', 'long'), set('details', letter.repeat(6_000))],
    });
    const slowDown = async (page: Page) => {
      const network = await page.context().newCDPSession(page);
      await network.send('Network.enable');
      await network.send('Network.emulateNetworkConditions', {
        offline: false,
        latency: 0,
        // The slow link tests that no timeout repeats the download. Only a search counts these requests.
        downloadThroughput: sized({ short: 500_000, full: 50_000 }),
        uploadThroughput: 50_000,
      });
    };
    const [device, other] = [await Device.of('ada', 'us'), await Device.of('bob', 'eu')];
    const ada = await device.open('list=long');
    const tabs = await Promise.all([1, 2, 3].map(() => other.open('cart=long')));
    const tasks = Array.from({ length: 100 }, (_, index) => task(index, 'x'));
    await hide(ada);
    await regions.client('us').batch(tasks);
    await Promise.all([ada, ...tabs].map(slowDown));
    const [streamCount, syncCount] = [sites.us.streams.length, sites.eu.syncs.length];
    await setVisibility(ada, 'visible');
    await regions.client('eu').batch([
      {
        type: 'cart',
        id: 'long',
        mutationId: newMutationId('eu'),
        operations: [set('coupon', 'x'.repeat(600_000)), { field: 'teas', op: 'increment', by: 1 }],
      },
    ]);
    await shows(ada, { ids: tasks.map(({ id }) => id).sort(), state: 'fresh' }, 'long');
    for (const tab of tabs) await shows(tab, { teas: 1, state: 'fresh' });
    inSearch(() =>
      expect([sites.us.streams.length - streamCount, sites.eu.syncs.length - syncCount]).toEqual([1, 1]),
    );

    const sentBytes = () =>
      [...new Set(sites.us.streams.map(({ request }) => request.socket))].reduce(
        (sum, socket) => sum + socket.bytesWritten,
        0,
      );
    const before = sentBytes();
    await regions.client('us').batch([task(7, 'y'), { ...task(0, ''), kind: 'delete', operations: [] }]);
    const rest = {
      ids: tasks
        .slice(1)
        .map(({ id }) => id)
        .sort(),
      state: 'fresh',
    };
    await shows(ada, rest, 'long');
    await hide(ada);
    await setVisibility(ada, 'visible');
    await shows(ada, rest, 'long');
    expect(sentBytes() - before).toBeLessThan(60_000);
  });

  it('save a change with eight tabs over HTTP/1.1, seven of them hidden', async () => {
    const device = await Device.of('ada', 'us');
    const tabs = [await device.open('cart=tabs')];
    while (tabs.length < 8) {
      await hide(tabs.at(-1)!);
      tabs.push(await device.open('cart=tabs'));
    }
    await click(tabs[7]!, 'Add tea');
    await shows(tabs[7]!, { teas: 1, pending: 0, state: 'fresh' });
    await click(tabs[0]!, 'Add tea');
    for (const tab of tabs) await shows(tab, { teas: 2, pending: 0 });
    await shows(await (await Device.of('bob', 'eu')).open('cart=tabs'), { teas: 2 });
    const open = () => sites.us.streams.filter(({ response }) => !response.closed);
    await expect.poll(() => open().map(({ request }) => request.httpVersion)).toEqual(['1.1']);
  });

  it('save pending changes after a new sign-in, and send none after that of another user', async () => {
    const { device, ada, bob } = await openBoth('cart=signed');
    const changeSignedOut = async (teas: number): Promise<void> => {
      await device.context.clearCookies();
      await click(ada, 'Add tea');
      await shows(ada, { teas, pending: 1, state: 'denied' });
    };
    await changeSignedOut(1);
    await device.signIn('ada');
    await shows(ada, { teas: 1, pending: 0, state: 'fresh' });

    await changeSignedOut(2);
    await device.signIn('eve');
    const withCookie = ({ request }: Site['syncs'][number]) => request.headers.cookie === 'user=eve';
    await expect
      .poll(() => sites.us.streams.filter(withCookie).map(({ response }) => response.statusCode))
      .toContain(401);
    const eve = await device.open('cart=signed');
    await shows(eve, { teas: 1, pending: 0 });
    await click(eve, 'Add tea', 10);
    await shows(eve, { teas: 11, pending: 0, state: 'fresh' });
    await shows(ada, { pending: 1, state: 'denied' });
    const senders = sites.us.syncs.filter(withCookie).map(({ request }) => request.body?.user);
    expect([...new Set(senders)]).toEqual(['eve']);

    await device.signIn('ada');
    await ada.reload();
    await shows(bob, { teas: 12 });
  });

  it('leave an account deleted that a user has changed offline, and say why', async () => {
    const [us, account] = [regions.client('us'), { type: 'account', id: 'deleted' }];
    const operations = [{ field: 'consent', op: 'set', value: false }];
    await us.change(account, { operations }, { mutationId: newMutationId('us') });
    const device = await Device.of('ada', 'us');
    const ada = await device.open('account=deleted');
    await device.context.setOffline(true);
    await shows(ada, { state: 'offline' }, 'account');
    await click(ada, 'Move');
    await us.remove(account, { mutationId: newMutationId('us') });
    await device.context.setOffline(false);
    await shows(ada, { state: 'fresh' }, 'account');
    expect((await us.read(account)).value).toBeNull();
    await shows(ada, { value: null, rejections: [{ code: 'unseen_delete' }] }, 'account');
  });

  it('save 70 offline changes behind a firewall that rejects more than 8 KB', async () => {
    sites.us.bodyBytesMax = 8_192;
    const device = await Device.of('ada', 'us');
    const ada = await device.open('cart=firewall');
    await device.context.setOffline(true);
    await click(ada, 'Add tea', 70);
    await device.context.setOffline(false);
    await expect.poll(() => teasIn('us', 'firewall')).toBe(70);
    await shows(ada, { teas: 70, state: 'fresh', reasons: [] });
  });

  it('save and follow changes behind two nginx in series', async (context) => {
    const program = await requiredProgram(context, 'nginx');
    const inner = await startHttpNginx(program, sites.us.url);
    onTestFinished(inner.stop);
    const outer = await startHttpNginx(program, `http://${inner.address}`);
    onTestFinished(outer.stop);
    const parameters = 'cart=nginx&list=nginx';
    const ada = await (await Device.of('ada', 'us')).open(parameters, 'fresh', `http://${outer.address}`);
    const bob = await (await Device.of('bob', 'eu')).open(parameters);
    await click(ada, 'Add tea');
    await shows(bob, { teas: 1 });
    for (const button of ['Add tea', 'Move to nginx']) await click(bob, button);
    await shows(ada, { teas: 2, state: 'fresh' });
    await shows(ada, { ids: ['task'], state: 'fresh' }, 'nginx');
  });

  it('load and save while IndexedDB aborts each write', async () => {
    const device = await Device.of('ada', 'us');
    await device.context.addInitScript(
      'IDBObjectStore.prototype.put = function () { this.transaction.abort(); }',
    );
    const ada = await device.open('cart=full');
    await click(ada, 'Add tea', 3);
    await shows(ada, { teas: 3, state: 'fresh' });
    expect(await teasIn('us', 'full')).toBe(3);
  });

  it('show the field that a release has added while they were away', async () => {
    const device = await Device.of('ada', 'us');
    const before = await device.open('account=release');
    await click(before, 'Move');
    await shows(before, { value: { city: 'Rome' }, state: 'fresh' }, 'account');
    await before.close();
    // The service can notice the restart of us, and then reads in eu.
    for (const name of names) {
      await regions.restart(name, { schema: compiledModule('integration/browsers/live/next-schema.js') });
      await regions.ready(name);
    }
    const after = await device.open('account=release');
    const firstFresh = `document.querySelector('#account').screens.find(({ state }) => state === 'fresh').value`;
    expect(await after.evaluate(firstFresh)).toMatchObject({ city: 'Rome', points: 0 });
    const values = `document.querySelector('#account').screens.flatMap(({ value }) => value ?? [])`;
    expect(await after.evaluate(`${values}.filter(({ points }) => points !== 0)`)).toEqual([]);
  });

  it('keep and pass on 10 changes that only a killed region has', async () => {
    const { ada, bob } = await openBoth('cart=killed');
    await regions.cut('us');
    await click(ada, 'Add tea', 10);
    await shows(ada, { teas: 10, pending: 0 });
    expect([await teasIn('us', 'killed'), await teasIn('eu', 'killed')]).toEqual([10, 0]);
    await regions.kill('us');
    for (const page of [bob, ada]) await shows(page, { teas: 10, pending: 0, state: 'syncing' });

    await Promise.all([regions.heal(), regions.start('us')]);
    await click(bob, 'Add tea');
    await expect.poll(() => teasIn('us', 'killed')).toBe(11);
    for (const page of [ada, bob]) await shows(page, { teas: 11, pending: 0, state: 'fresh' });
    const shown = await teasShown(ada);
    expect(shown.slice(shown.indexOf(10))).toEqual([10, 11]);
  });
});
