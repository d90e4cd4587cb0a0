import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { chromium } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { attachDebugger } from '@atoll/test/attach-debugger.js';
import { build } from '@atoll/test/build.js';
import { DevProcess, save } from '@atoll/test/dev-process.js';
import { repositoryRoot } from '@atoll/test/paths.js';
import { requiredProgram } from '@atoll/test/required-program.js';

const startMillisMax = 300_000;
const waitMillisMax = 60_000;

const directory = realpathSync(mkdtempSync(join(tmpdir(), 'atoll-dev-')));
const config = join(directory, 'atoll.config.ts');
const fieldsFile = join(directory, 'fields.ts');

const configText = (types = '', before = ''): string => `
import { defineAtoll, entity } from '@atoll/schema';
import { fields } from './fields.js';
${before}
export default defineAtoll({ entities: { cart: entity({ fields }), ${types} } });
`;

const fieldsText = (fields: string): string => `
import { counter, lastWriterWins } from '@atoll/schema';

function validate(value: unknown) {
  return { value: String(value) };
}
const text = { '~standard': { version: 1, vendor: 'test', validate } } as const;
export const fields = { coupon: lastWriterWins(text), ${fields} };
`;

let dev: DevProcess;
let client: RegionClient;
let inspector: string;

const cart = { type: 'cart', id: '42' };
const set = (field: string, value: string | number) =>
  client.change(cart, { operations: [{ field, op: 'set', value }] }, { mutationId: randomUUID() });
const read = async () => (await client.read(cart)).value;

/** The id of the debugging target, which differs in each process. */
async function processId(): Promise<string> {
  const [{ id }] = (await (await fetch(`http://${inspector}/json`)).json()) as [{ id: string }];
  return id;
}

beforeAll(async () => {
  await build();
  save(config, configText());
  save(fieldsFile, fieldsText('size: lastWriterWins()'));
  const args = ['dev', '--servers', '--regions', 'us', '--port-base', '0', '--inspect', 'us'];
  dev = new DevProcess(args, directory);
  await dev.found(/^Watching .*atoll\.config\.ts|^error/m);
  inspector = await dev.found(/^debug +(127\.0\.0\.1:\d+) .* us-1$/m);
  client = createRegionClient({ region: 'us', url: await dev.found(/^us-1 +(http:\S+)/m) });
  await set('size', 3);
}, startMillisMax);

afterAll(async () => {
  client?.close();
  await dev?.stop();
  rmSync(directory, { recursive: true });
});

describe('a region with --inspect', () => {
  const lineOf = (path: string, text: string): number =>
    readFileSync(path, 'utf8')
      .split('\n')
      .findIndex((line) => line.includes(text)) + 1;

  it('stops at breakpoints in the sources of Atoll and of the schema, and continues after its leases have expired', async () => {
    const handler = join(repositoryRoot, 'libs/engine/writes/command-handler.ts');
    const inAtoll = { path: handler, line: lineOf(handler, 'const responder = new Responder(') };
    const inSchema = { path: fieldsFile, line: lineOf(fieldsFile, 'return { value') };
    const database = new pg.Client(await dev.found(/(postgres:\/\/\S+)/));
    await database.connect();
    onTestFinished(() => database.end());
    const session = await attachDebugger(inspector);
    onTestFinished(() => session.close());

    await session.setBreakpoint(inSchema);
    await session.setBreakpoint(inAtoll);
    // Its deadline may pass meanwhile.
    const write = set('coupon', 'SPRING').catch(() => undefined);
    expect(await session.paused()).toEqual(inAtoll);
    expect(await session.evaluate('command.entity.id')).toBe('42');
    await session.resume();
    expect(await session.paused()).toEqual(inSchema);
    expect(await session.evaluate('value')).toBe('SPRING');
    const leased = `
      select from atoll.shard_owner where lease_until > clock_timestamp()
      union all select from atoll.process where lease_until > clock_timestamp()`;
    await expect.poll(async () => (await database.query(leased)).rowCount).toBe(0);

    const before = await processId();
    await session.close();
    await write;
    await vi.waitFor(() => set('coupon', 'AUTUMN'), waitMillisMax);
    expect(await read()).toEqual({ coupon: 'AUTUMN', size: 3 });
    expect(await processId()).toBe(before);
  });
});

describe('a changed schema', () => {
  const ready = /^The regions are ready with the changed schema: (.*)$/m;
  const kept = /^error: ([^]*)\nThe regions keep the earlier schema/m;

  it('that does not load, or cannot read the stored events, is reported while the regions continue', async () => {
    const before = await processId();
    expect(await dev.saveAndFind(fieldsFile, '\nconst a: = 1;', kept)).toBe(
      `the schema ${config} does not load: ${fieldsFile}:2: Unexpected token`,
    );
    expect(await dev.saveAndFind(fieldsFile, fieldsText('size: counter()'), kept)).toMatch(
      /cart\.size was .* and is counter.*Declare a field with a new name.*\nUndo this change/,
    );
    await dev.saveAndFind(
      fieldsFile,
      fieldsText('size: lastWriterWins()'),
      /matches the running regions again/,
    );
    await set('size', 4);
    expect(await processId()).toBe(before);
  });

  it('restarts the regions with their data and the address for the debugger, one restart after the other', async () => {
    const from = dev.printed.length;
    const before = await processId();
    await dev.saveAndFind(fieldsFile, fieldsText('size: lastWriterWins(), a: counter()'), /Restarting/);
    for (const name of ['b', 'c', 'colour'])
      save(fieldsFile, fieldsText(`size: lastWriterWins(), a: counter(), ${name}: lastWriterWins()`));
    await dev.found(/(are ready[^]*){2}/, from);

    const steps = dev.printed.slice(from).match(/Restarting|are ready|exited|error/g);
    expect(steps).toEqual(['Restarting', 'are ready', 'Restarting', 'are ready']);
    await set('colour', 'red');
    expect(await read()).toMatchObject({ size: 4, colour: 'red' });
    expect(await processId()).not.toBe(before);
  });

  it('with which a region does not start is replaced by the earlier one', async () => {
    const failing = "if (process.env.ATOLL_REGION) throw new Error('only in a region');";
    expect(await dev.saveAndFind(config, configText('', failing), kept)).toMatch(
      /^region process us-1 exited while starting[^]*only in a region/,
    );
    await set('colour', 'blue');
  });

  it('reaches an open tab of the console, as soon as a missing import exists', async (context) => {
    const executablePath = await requiredProgram(context, 'chromium');
    const browser = await chromium.launch({
      executablePath,
      chromiumSandbox: false,
      args: ['--disable-gpu'],
    });
    onTestFinished(() => browser.close());
    const page = await browser.newPage();
    await page.goto(`${await dev.found(/^console +(\S+)/m)}/entities/cart`);
    const types = () => page.getByLabel('Type', { exact: true }).locator('option').allTextContents();
    await expect.poll(types).toEqual(['cart']);

    const text = configText('wish', "import { wish } from './types/wish.js';");
    expect(await dev.saveAndFind(config, text, kept)).toContain("Could not resolve './types/wish.js'");
    mkdirSync(join(directory, 'types'));
    const wish =
      "import * as s from '@atoll/schema';\nexport const wish = s.entity({ fields: { n: s.counter() } });";
    expect(await dev.saveAndFind(join(directory, 'types', 'wish.ts'), wish, ready)).toBe('cart, wish');
    await expect.poll(types).toEqual(['cart', 'wish']);
  });
});
