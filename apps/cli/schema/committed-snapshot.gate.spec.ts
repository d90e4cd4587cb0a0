import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import type { Json } from '@atoll/core/encoding/json.js';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { buildCli } from '../cli.js';

let directory: string;
const pathOf = (name: string): string => join(directory, name);
const snapshotText = (): string => readFileSync(pathOf('atoll.schema.json'), 'utf8');

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'atoll-check-'));
  // An import of `@atoll/schema` would need the compiled package.
  writeFileSync(pathOf('atoll.config.mjs'), 'export default globalThis.declaredSchema;\n');
  vi.spyOn(process, 'cwd').mockReturnValue(directory);
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
  rmSync(directory, { recursive: true });
});

function declare(fields: Record<string, Parameters<typeof addWinsMap>[0]>): void {
  vi.stubGlobal('declaredSchema', defineAtoll({ entities: { order: entity({ fields }) } }));
}

function validate(schema: z.ZodType, value: Json): string | undefined {
  const { entityTypes } = defineAtoll({
    entities: { order: entity({ fields: { a: lastWriterWins(schema) } }) },
  });
  return entityTypes.get('order')?.fields.get('a')?.policy.valueSchema?.check(value).kind;
}

/** The exit code, and after it the output. */
async function atoll(...args: readonly string[]): Promise<string> {
  let [code, printed] = [-1, ''];
  const print = (text: string): void => void (printed += text);
  const context = {
    streams: { out: print, err: print },
    signalExitCode: () => undefined,
    onExit: (exitCode: number) => (code = exitCode),
  };
  await buildCli(context, { name: 'atoll' }).parseAsync(args, { from: 'user' });
  return `${code} ${printed}`;
}
const build = (...args: readonly string[]) => atoll('build', '--out', pathOf('built.js'), ...args);
const update = (...args: readonly string[]) => atoll('schema', 'update', ...args);

describe('`atoll schema browser`', () => {
  const write = (...args: readonly string[]) =>
    atoll('schema', 'browser', '--out', pathOf('live.json'), ...args);

  it('fails a check until the file is written again, even if only a policy has changed', async () => {
    declare({ a: counter() });
    expect(await write('--types', 'order', '--check')).toMatch(/^2 .*does not match the schema/);
    expect(await write('--types', 'order')).toMatch(/^0 .*is written/);
    expect(await write('--types', 'order', '--check')).toMatch(/^0 .*is up to date/);
    declare({ a: addWinsMap(counter()) });
    expect(await write('--types', 'order', '--check')).toMatch(/^2 .*does not match the schema/);
  });

  it('rejects an unknown type, and does not overwrite another file', async () => {
    declare({ a: counter() });
    expect(await write('--types', 'orders')).toMatch(/^2 .*no type 'orders'; its types are order/);
    writeFileSync(pathOf('live.json'), '{ "name": "mine" }');
    expect(await write('--types', 'order')).toMatch(/^2 .*choose another --out/);
  });
});

describe('`atoll build`', () => {
  it('names the command that writes a missing or outdated snapshot', async () => {
    declare({ a: counter() });
    expect(await build()).toMatch(/^1 .*atoll\.schema\.json is missing.*`atoll schema update`/);
    expect(existsSync(pathOf('built.js'))).toBe(false);
    await update();
    expect(await build()).toMatch(/^0 /);
    declare({ a: counter(), b: counter() });
    expect(await build()).toMatch(/^1 .*is outdated.*`atoll schema update`/);
    await update();
    expect(await build()).toMatch(/^0 /);
  });

  it('stops a changed value type until it is accepted', async () => {
    declare({ customerId: lastWriterWins(z.int()) });
    await update();
    declare({ customerId: lastWriterWins(z.string()) });
    const stopped =
      /^1 .*order\.customerId no longer accepts every integer.*`atoll schema update --accept order\.customerId`/s;
    expect(await build()).toMatch(stopped);
    expect(await update()).toMatch(stopped);
    expect(await update('--accept', 'order')).toMatch(stopped);
    expect(await update('--accept', 'order.customerId')).toMatch(/^0 accepted: order\.customerId/);
    expect(await build()).toMatch(/^0 /);
  });

  it('stops the rename of a required field, and allows its undo', async () => {
    const required = lastWriterWins(z.string(), { required: true });
    declare({ title: required });
    await update();
    declare({ name: required });
    expect(await build()).toMatch(/^1 .*order\.title is removed.*order\.name is now required/s);
    expect(await update('--accept', 'order.title')).toMatch(/^1 .*--accept order\.title,order\.name`/s);
    declare({ title: required });
    expect(await build()).toMatch(/^0 /);

    declare({ name: required });
    expect(await update('--accept', 'order.title,order.name')).toMatch(/^0 /);
    declare({ title: required });
    expect(await update('--accept', 'order.title', '--accept', 'order.name')).toMatch(/^0 /);
    expect(await build()).toMatch(/^0 /);
  });

  it('says what it has found, and does not call a schema safe', async () => {
    declare({ a: counter() });
    await update();
    declare({ a: counter(), b: lastWriterWins(z.email()), c: lastWriterWins(z.unknown()) });
    expect(await build()).toMatch(/^1 .*is outdated: no harmful change found\./);
    expect(await update()).toMatch(/^0 Schema check: no harmful change found\./);
    expect(await build()).toMatch(/^0 Schema check: no harmful change found\./);
    expect(await build('--no-check')).not.toContain('no harmful change');
  });

  it('names the fields that it cannot see into, in each run', async () => {
    const others = {
      plain: lastWriterWins(z.object({ vendor: z.string(), transformOf: z.int() })),
      custom: lastWriterWins(z.object({ a: z.custom<string>((given) => typeof given === 'string') })),
      refined: addWinsMap(
        lastWriterWins(
          z.array(
            z
              .int()
              .refine((given) => given !== 7)
              .max(9),
          ),
        ),
      ),
      transformed: lastWriterWins(z.string().transform((given) => given.trim())),
      lower: lastWriterWins(z.string().toLowerCase()),
      link: lastWriterWins(z.url({ protocol: /^https$/ })),
      code: lastWriterWins(z.string().regex(/^[a-z]+$/i)),
    };
    const named =
      'cannot fully inspect order.old, order.custom, order.refined, order.transformed, order.lower, ' +
      'order.link, order.code.';
    declare({ old: lastWriterWins(z3.number()), ...others });
    expect(await build()).toContain(named);
    expect(await update()).toContain(named);
    declare({ old: lastWriterWins(z3.string()), ...others });
    expect(await build()).toContain(named);
  });

  const text = z.string();
  const https = z.url({ protocol: /^https$/ });
  const plan = z.enum(['free', 'paid']);
  const keyed = (key: z.core.$ZodRecordKey) => z.record(key, text);

  it.each<[string, z.ZodType, z.ZodType, Json]>([
    ['the flag i is removed', text.regex(/^a$/i), text.regex(/^a$/), 'A'],
    ['the flag i is removed beyond ASCII', text.regex(/^é$/i), text.regex(/^é$/), 'É'],
    ['the flag s is removed', text.regex(/^.$/s), text.regex(/^.$/), '\n'],
    ['catch becomes default', z.int().min(1).catch(0), z.int().min(1).default(0), 0],
    ['prefault is removed', z.object({ plan: plan.prefault('free') }), z.object({ plan }), {}],
    ['a record is no longer loose', z.looseRecord(text.max(1), text), keyed(text.max(1)), { ab: '' }],
    [
      'a record of an enum is no longer loose',
      z.looseRecord(plan, text),
      keyed(plan),
      { free: '', paid: '', other: '' },
    ],
    ['a key becomes int32', keyed(z.int()), keyed(z.int32()), { 3_000_000_000: '' }],
    ['a key in a union gets a limit', keyed(z.int().or(plan)), keyed(z.int().min(5).or(plan)), { 1: '' }],
    ['a union gets a limit', text.or(z.array(text)), text.or(z.array(text)).check(z.maxLength(1)), 'ab'],
    [
      'a template literal gets a limit',
      z.templateLiteral(['a', text]),
      z.templateLiteral(['a', text]).check(z.maxLength(1)),
      'ab',
    ],
    ['a URL gets a protocol', z.url(), https, 'http://a.example'],
    ['the protocol of a URL changes', z.url({ protocol: /^https?$/ }), https, 'http://a.example'],
  ])('names a field that accepts fewer values because %s', async (_name, before, after, lost) => {
    expect([validate(before, lost), validate(after, lost)]).toEqual(['valid', 'invalid']);
    declare({ a: lastWriterWins(before) });
    await update();
    declare({ a: lastWriterWins(after) });
    expect(await build()).toMatch(/cannot fully inspect order\.a\.|needs --accept: order\.a\b/);
  });

  it('stops the removal of the last unchecked rule until it is accepted', async () => {
    declare({ link: lastWriterWins(https) });
    await update();
    declare({ link: lastWriterWins(z.url()) });
    const stopped = /^1 .*order\.link no longer has rules that the check cannot see.*--accept order\.link`/s;
    expect(await build()).toMatch(stopped);
    expect(await update()).toMatch(stopped);
    expect(await update('--accept', 'order.link')).toMatch(/^0 accepted: order\.link/);
    expect(await build()).toMatch(/^0 Schema check: no harmful change found\./);
  });

  it('needs no snapshot with --no-check', async () => {
    declare({ a: counter() });
    expect(await build('--no-check')).toMatch(/^0 /);
  });
});

describe('`atoll schema update`', () => {
  it('does not accept a rejected change', async () => {
    declare({ a: counter() });
    await update();
    declare({ a: lastWriterWins() });
    expect(await update('--accept', 'order.a')).toMatch(
      /^1 .*rejected: order\.a was counter.*never deployed/s,
    );
  });

  it('says which of the accepted names has no harmful change', async () => {
    declare({ home: lastWriterWins(z.object({ floor: z.int() })), a: counter() });
    await update();
    declare({ home: lastWriterWins(z.object({})) });
    expect(await update('--accept', 'order.a,order.home.floor')).toMatch(
      /^1 .*--accept does not take order\.home\.floor\. .*--accept order\.a,order\.home`/s,
    );
  });

  it('writes policies as the schema has them, and depends neither on order nor on layout', async () => {
    declare({ note: lastWriterWins(z.string(), { default: '' }), lines: addWinsMap(counter()) });
    await update();
    const fields = {
      lines: { policy: 'addWinsMap(counter())' },
      note: { default: '', policy: 'lastWriterWins()', value: { type: 'string' } },
    };
    const order = { consistency: 'eventual', events: {}, fields, onDelete: 'update-wins' };
    expect(snapshotText()).toBe(`${JSON.stringify({ format: 1, types: { order } }, null, 2)}\n`);

    writeFileSync(pathOf('atoll.schema.json'), JSON.stringify({ types: { order }, format: 1 }));
    declare({ lines: addWinsMap(counter()), note: lastWriterWins(z.string(), { default: '' }) });
    expect(await update()).toMatch(/^0 .*is up to date/);
  });

  it.each([
    ['{\n<<<<<<< HEAD\n=======\n>>>>>>> other\n}', 'merge conflict'],
    ['{"format":', 'JSON'],
    ['{"format":2,"types":{}}', 'not a snapshot'],
    ['{"format":1,"types":{"order":{}}}', 'not a snapshot'],
  ])('keeps a damaged file, and says how to restore it: %j', async (text, cause) => {
    declare({ a: counter() });
    writeFileSync(pathOf('atoll.schema.json'), text);
    expect(await update()).toMatch(new RegExp(`^2 error: cannot read .*${cause}.*Restore the file`));
    expect(snapshotText()).toBe(text);
  });
});
