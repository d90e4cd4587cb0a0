import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import ts from 'typescript';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import * as zod from 'zod';
import { pageSizeDefault } from '@atoll/api/limits.js';
import type { Json } from '@atoll/api/types.js';
import { buildCli } from '@atoll/cli/cli.js';
import { newMutationId, type AtollClient, type Session } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import * as atollSchema from '@atoll/schema';
import type { Atoll, EntitySchema } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../api/memory-api-servers.js';
import { startExpiring } from '../api/purged-regions.js';
import { readText } from '../conventions/repository.js';
import { useFastClock } from '../fast-clock.js';
import { codeBlocksOf } from './code-blocks.js';

/* Runs the code and the commands of the guides, as they are written there, against two regions in memory. */

useFastClock();

const regions = ['us', 'eu'] as const;
type Region = (typeof regions)[number];
const at = {} as Record<Region, RegionClient>;
let servers: MemoryApiServers;
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'atoll-recipe-'));
  // An import of `@atoll/schema` would need the compiled package.
  writeFileSync(join(directory, 'atoll.config.mjs'), 'export default globalThis.declaredSchema;\n');
  vi.spyOn(process, 'cwd').mockReturnValue(directory);
});
afterEach(async () => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
  rmSync(directory, { recursive: true });
  for (const client of Object.values(at)) client.close();
  await servers?.stop();
}, apiServerStartMillisMax);

async function connect(region: Region): Promise<void> {
  at[region]?.close();
  at[region] = createRegionClient({ region, url: (await servers.listen(region)).base });
  await expect.poll(() => at[region].isReady(), { timeout: apiServerStartMillisMax }).toBe(true);
}

async function start(schema: Atoll): Promise<void> {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  for (const region of regions) await connect(region);
}

const converged = () => awaitConvergence([at.us, at.eu], apiServerStartMillisMax);

function blocksOf(document: string, heading: string, language: string): readonly string[] {
  const section = readText(document)
    .split(/^## /m)
    .find((text) => text.startsWith(`${heading}\n`));
  return codeBlocksOf(section ?? expect.fail(`${document} has no section '${heading}'`))
    .filter((block) => block.language === language)
    .map(({ code }) => code);
}

function exportsOf<Exports>(code: string): Exports {
  const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2024 };
  const { outputText } = ts.transpileModule(code, { compilerOptions });
  const exports = {};
  const load = (name: string): unknown => (name === 'zod' ? zod : atollSchema);
  runInThisContext(`(exports, require) => {${outputText}\n}`)(exports, load);
  return exports as Exports;
}

/** Returns the output. Fails unless the exit code is 0. */
async function atoll(args: readonly string[]): Promise<string> {
  let [code, out, err] = [-1, '', ''];
  const cli = buildCli({
    streams: { out: (text) => void (out += text), err: (text) => void (err += text) },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  const endpoints = regions.flatMap((region) => ['--endpoint', `${region}=${at[region].url}`]);
  await cli.parseAsync(args[0] === 'schema' ? args : [...args, ...endpoints], { from: 'user' });
  expect(code, `atoll ${args.join(' ')}: ${out}${err}`).toBe(0);
  return out;
}

/**
 * Runs `atoll` in this process, and other commands in a shell. The commands of a pipe run one after another.
 *
 * @returns the output of the last command
 */
async function run(script: string, beforeCommand?: (command: string) => Promise<void>): Promise<string> {
  let output = '';
  for (const line of script.trim().split(/\n\s*(?=atoll |jq )/)) {
    const command = line.replace(/ \|$/, '');
    await beforeCommand?.(command);
    const [program, ...args] = command.split(' ');
    const piped = join(directory, 'piped');
    writeFileSync(piped, output);
    output =
      program === 'atoll'
        ? await atoll(args[0] === 'import' ? [...args, piped] : args)
        : execFileSync('sh', ['-c', command], { input: output, encoding: 'utf8' });
  }
  return output;
}

const deploys = 'docs/operating/changing-a-field.md';

describe.each([
  {
    heading: 'Rename a field',
    from: 'phone',
    to: 'mobile',
    oldValue: (n: number): Json => `+47 ${n}`,
    newValue: (n: number): Json => `+47 ${n}`,
  },
  {
    heading: 'Change the type of a field',
    from: 'zip',
    to: 'postcode',
    oldValue: (n: number): Json => n,
    newValue: (n: number): Json => String(n),
  },
])('the recipe "$heading"', ({ heading, from, to, oldValue, newValue }) => {
  /** The schema of the recipe, without the line that ends with this comment. */
  function release(without?: 'old' | 'new'): Atoll {
    const lines = blocksOf(deploys, heading, 'ts')[0]!.split('\n');
    const code = lines.filter((line) => !line.endsWith(`// ${without}`)).join('\n');
    const { customer } = exportsOf<{ customer: EntitySchema }>(code);
    const schema = atollSchema.defineAtoll({ entities: { customer } });
    vi.stubGlobal('declaredSchema', schema);
    return schema;
  }

  /** The fields that the deployed clients write. */
  let written: readonly string[];
  /** The last acknowledged value of each customer. */
  const expected = new Map<string, Json>();
  let writes = 0;

  async function write(region: Region, id: string, clears = false): Promise<void> {
    writes += 1;
    const operations = written.map((field) => ({
      field,
      op: 'set',
      value: clears ? null : (field === from ? oldValue : newValue)(writes),
    }));
    await at[region].change({ type: 'customer', id }, { operations }, { mutationId: newMutationId(region) });
    expected.set(id, clears ? null : newValue(writes));
  }

  async function keepWriting(): Promise<void> {
    for (const region of regions) await write(region, `busy in ${region}`);
  }

  async function deploy(schema: Atoll): Promise<void> {
    for (const region of regions) {
      await servers.restart(region, schema);
      await connect(region);
      await keepWriting();
    }
  }

  it('ends with the last value of each entity in the new field, while clients write', async () => {
    await start(release('new'));
    await run('atoll schema update');
    written = [from];
    for (const id of ['idle', 'empty', 'raced', 'cleared', 'deleted']) await write('eu', id);
    await write('eu', 'empty', true);

    const both = release();
    await run('atoll schema update');
    await deploy(both);

    written = [from, to];
    const [copy] = blocksOf(deploys, heading, 'sh');
    const overtakeTheCopy = async (command: string): Promise<void> => {
      await keepWriting();
      if (!command.startsWith('atoll import')) return;
      await write('eu', 'raced');
      await write('eu', 'cleared', true);
      await at.eu.remove({ type: 'customer', id: 'deleted' }, { mutationId: newMutationId('eu') });
      expected.delete('deleted');
    };
    expect(await run(copy!, overtakeTheCopy)).toMatch(/\b3 changed/);
    expect(await run(copy!, keepWriting)).toMatch(/\b2 changed/);
    expect(await run(copy!, keepWriting)).toMatch(/\b0 changed/);

    written = [to];
    const [accept, clear] = blocksOf(deploys, 'Remove a field', 'sh').map((one) =>
      one.replace('phone', from),
    );
    const last = release('old');
    await run(accept!);
    await deploy(last);
    await run(clear!, keepWriting);

    await converged();
    for (const region of regions) {
      const { entities } = await at[region].list('customer', { removed: true });
      expect(new Map(entities.map(({ id, value, removed }) => [id, { ...value, ...removed }]))).toEqual(
        new Map([...expected].map(([id, value]) => [id, { [to]: value }])),
      );
    }
  });
});

it('the recipe "Remove a field" lets clients create entities while a required field is removed', async () => {
  const { defineAtoll, entity, lastWriterWins } = atollSchema;
  function release(phone?: { readonly required: boolean }): Atoll {
    const fields = { name: lastWriterWins(), ...(phone && { phone: lastWriterWins(zod.string(), phone) }) };
    const schema = defineAtoll({ entities: { customer: entity({ fields }) } });
    vi.stubGlobal('declaredSchema', schema);
    return schema;
  }
  async function create(region: Region, ...fields: string[]): Promise<void> {
    const operations = fields.map((field) => ({ field, op: 'set', value: 'x' }));
    const mutationId = newMutationId(region);
    await at[region].change({ type: 'customer', id: mutationId }, { operations }, { mutationId });
  }
  const [accept, clear] = blocksOf(deploys, 'Remove a field', 'sh');
  async function deploy(schema: Atoll, ...written: string[]): Promise<void> {
    await run(accept!);
    for (const region of regions) {
      await servers.restart(region, schema);
      await connect(region);
      for (const writer of regions) await create(writer, ...written);
    }
  }

  await start(release({ required: true }));
  await run('atoll schema update');
  await expect(create('us', 'name')).rejects.toMatchObject({ code: 'invalid_value' });
  await deploy(release({ required: false }), 'name', 'phone');
  await deploy(release(), 'name');
  await converged();
  await run(clear!);
  const { entities } = await at.us.list('customer', { removed: true });
  expect(entities.map(({ value, removed }) => ({ ...value, ...removed }))).toEqual(
    Array(8).fill({ name: 'x' }),
  );
});

describe('the recipe "Delete the children of a deleted entity"', () => {
  type Handler = (local: AtollClient<Atoll>, record: unknown) => Promise<void>;
  const { schema, onPost, onComment } = exportsOf<{ schema: Atoll; onPost: Handler; onComment: Handler }>(
    blocksOf('docs/guides/events.md', 'Delete the children of a deleted entity', 'ts')[0]!,
  );
  const recordsOf = (region: Region, type: string) =>
    servers.clusters.cluster(region).published.get(type) ?? [];

  function write(region: Region, type: string, id: string, fields: Record<string, string>) {
    const operations = Object.entries(fields).map(([field, value]) => ({ field, op: 'set', value }));
    return at[region].change({ type, id }, { operations }, { mutationId: newMutationId(region) });
  }

  const deletePost = (id: string) => at.us.remove({ type: 'post', id }, { mutationId: newMutationId('us') });

  /** Handles a topic from its beginning, once it has a record that matches. */
  async function consume(region: Region, type: 'post' | 'comment', last: object): Promise<void> {
    await expect.poll(() => recordsOf(region, type)).toContainEqual(expect.objectContaining(last));
    const local = combineRegions<Atoll>([at[region]], { nearest: region });
    for (const record of recordsOf(region, type))
      await { post: onPost, comment: onComment }[type](local, record);
  }

  const commentsIn = async (region: Region) =>
    (await at[region].list('comment', {})).entities.map(({ id }) => id);

  beforeEach(async () => {
    await start(schema);
    await write('us', 'post', '1', { title: 'Plan' });
  });

  it('deletes the comment of a purged post, but not that of a post which has not arrived', async () => {
    await servers.stop();
    const started = await startExpiring(schema, 'post');
    ({ servers } = started);
    await connect('us');
    // Each shard gets a floor.
    for (let n = 1; n < 30; n++) await write('us', 'post', `${n}`, { title: 'Plan' });
    await started.purgeAll();
    for (const region of regions) await connect(region);
    servers.cut();
    await write('eu', 'post', 'new', { title: 'Ship' });
    await write('us', 'comment', 'early', { post: 'new' });
    await expect(consume('us', 'comment', { subject: 'early' })).rejects.toMatchObject({ code: 'too_stale' });
    servers.heal();
    await write('us', 'comment', 'late', { post: '1' });
    await consume('us', 'comment', { subject: 'late' });
    expect(await commentsIn('us')).toEqual(['early']);
  });

  it('deletes all comments, also one that another region wrote during a partition', async () => {
    for (let n = 0; n <= pageSizeDefault; n++) await write('us', 'comment', `old ${n}`, { post: '1' });
    await write('us', 'post', '2', { title: 'Ship' });
    await write('us', 'comment', 'other', { post: '2' });
    await converged();

    servers.cut();
    await deletePost('1');
    await consume('us', 'post', { type: 'deleted' });
    expect(await commentsIn('us')).toEqual(['other']);
    await write('eu', 'post', '1', { title: 'Edited' });
    await write('eu', 'comment', 'old 0', { text: 'Edited' });
    await write('eu', 'comment', 'late', { post: '1' });
    servers.heal();
    await converged();
    expect(await commentsIn('us')).toEqual(['late', 'other']);

    await consume('us', 'comment', { subject: 'late' });
    await converged();
    for (const region of regions) expect(await commentsIn(region)).toEqual(['other']);
  });

  it('keeps a comment whose post has not arrived yet', async () => {
    servers.cut();
    await write('us', 'post', '2', { title: 'Ship' });
    await write('eu', 'comment', 'early', { post: '2' });
    await consume('eu', 'comment', { subject: 'early' });
    expect(await commentsIn('eu')).toEqual(['early']);
  });

  it('keeps the comments of a post that was created again, when a restart repeats the records', async () => {
    await write('us', 'comment', 'old', { post: '1' });
    await deletePost('1');
    await consume('us', 'post', { type: 'deleted' });
    const operations = [{ field: 'title', op: 'set', value: 'Again' }];
    await at.us.change(
      { type: 'post', id: '1' },
      { operations },
      { mutationId: newMutationId('us'), ifNoneMatch: '*' },
    );
    await write('us', 'comment', 'new', { post: '1' });

    await consume('us', 'post', { type: 'deleted' });
    await consume('us', 'comment', { subject: 'new' });
    expect(await commentsIn('us')).toEqual(['new']);
  });
});

it('the cart of Dynamo keeps the items of concurrent carts, also a removed one', async () => {
  const { schema, putItem } = exportsOf<{
    schema: Atoll;
    putItem: (shopper: Session<Atoll>, id: string, item: string, count: number) => Promise<void>;
  }>(blocksOf('docs/guides/conflicts.md', 'Values that your code merges', 'ts')[0]!);
  await start(schema);
  const shopperIn = (nearest: Region) => combineRegions<Atoll>([at[nearest]], { nearest }).session();
  const cart = { type: 'cart', id: '42' };
  await putItem(shopperIn('us'), '42', 'tea', 2);
  await converged();

  servers.cut();
  const { version } = await at.us.read(cart);
  const operations = [{ field: 'lines', op: 'set', value: { milk: 1 } }];
  await at.us.change(cart, { operations, observed: version }, { mutationId: newMutationId('us') });
  await putItem(shopperIn('eu'), '42', 'cup', 1);
  servers.heal();
  await converged();
  expect(await at.us.read(cart)).toMatchObject({ conflicts: [{ field: 'lines' }] });
  for (const region of regions)
    expect((await at[region].read(cart)).value).toEqual({ lines: { cup: 1, milk: 1, tea: 2 } });

  await putItem(shopperIn('us'), '42', 'tea', 1);
  const { value, conflicts } = await at.us.read(cart);
  expect({ value, conflicts }).toEqual({ value: { lines: { cup: 1, milk: 1, tea: 1 } }, conflicts: [] });
});
