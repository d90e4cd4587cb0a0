// @needs unix
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { buildCli } from './cli.js';

/** Output and exit code of `atoll …`. No stack runs, and no region is reachable. */
async function atoll(args: readonly string[], reader = new AbortController()) {
  let code: number | undefined;
  const printed = { out: '', err: '' };
  const cli = buildCli({
    streams: {
      out: (text) => {
        printed.out += text;
        reader.abort();
      },
      err: (text) => (printed.err += text),
      readerGone: reader.signal,
    },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  await cli.parseAsync(args, { from: 'user' });
  return { code, ...printed };
}

const directory = mkdtempSync(join(tmpdir(), 'atoll-usage-'));
afterAll(() => rmSync(directory, { recursive: true }));
const file = join(directory, 'notes.txt');
writeFileSync(file, '');
/** A schema that is valid for every copy of `@atoll/schema`. */
const schema = join(directory, 'atoll.config.mjs');
writeFileSync(
  schema,
  "export default { [Symbol.for('atoll.schema')]: true, entities: {}, entityTypes: new Map() };\n",
);
const linkToSchema = join(directory, 'link.mjs');
symlinkSync(schema, linkToSchema);
const nowhere = ['--endpoint', 'mars=http://127.0.0.1:1'];
const read = ['get', 'cart', '42'];
const change = ['change', 'cart', '42', '--set', 'coupon=A'];

describe('a wrong argument', () => {
  it.each([
    [[...read, ...nowhere, '--session', '€'], /^error: invalid_session: the session token has characters/],
    [[...read, ...nowhere, '--session', 'a\nb'], /^error: invalid_session/],
    [[...read, ...nowhere, '--consistency', '€'], /^error: invalid_request: atoll-consistency has/],
    [[...read, ...nowhere, '--token', 'sécret€'], /^error: invalid_request: the bearer token has characters/],
    [[...change, ...nowhere, '--mutation-id', 'a\nb'], /^error: invalid_mutation_id: the mutation id has/],
    [['watch', ...nowhere, '--token', '€'], /^error: invalid_request/],
    [[...read, '--endpoint', 'us=file:///etc/passwd'], /an endpoint must be region=url/],
    [[...read, '--endpoint', 'us=http://me:secret@127.0.0.1:1'], /the endpoint of us must not have a user/],
    [
      [...read, '--endpoint', 'us=http://127.0.0.1:1/?a=1'],
      /the endpoint of us must not have a user, a query/,
    ],
    [['doctor', '--port-base', '65500'], /the port base must be 0 or from 1024 to \d+, not 65500/],
    [['doctor', '--regions', 'us,us'], /a region is named twice/],
    [['get', 'cart', '1', '--session', ''], /--session is empty/],
    [['doctor', '--regions', 'us,'], /is not a region name/],
    [['dev', '--config', schema, '--regions', 'us,us'], /a region is named twice/],
    [
      ['dev', '--config', schema, '--inspect', 'mars'],
      /there is no region mars to inspect; the regions are us, eu, ap/,
    ],
    [['dev', '--persist', 'data'], /--persist needs real servers, .* with --servers/],
    [['dev', '--processes', '2'], /--processes needs real servers/],
    [['dev', '--load-balancer'], /--load-balancer needs real servers/],
    [['build', schema, '--out', linkToSchema], /--out must not be the schema file/],
    [['build', schema, '--out', schema], /--out must not be the schema file/],
    [
      ['dev', '--servers', '--persist', '/dev/fd/atoll/data'],
      /--persist: cannot create the directory \/dev\/fd\/atoll\/data: /,
    ],
    [['dev', '--servers', '--persist', '/dev/fd'], /--persist: cannot write to the directory \/dev\/fd \(/],
    [['dev', '--servers', '--persist', join(file, 'x')], /notes\.txt\/x is not a directory/],
    [['dev', '--servers', '--persist', file], /notes\.txt is not a directory/],
  ])('is reported in one sentence: %j', async (args, sentence) => {
    const { code, err } = await atoll(args);
    expect([code, err]).toEqual([2, expect.stringMatching(sentence)]);
    expect(err).not.toMatch(/\n {4}at |secret|sécret/);
  });
});

describe('a command for the development stack', () => {
  it('says how to start one if none runs', async () => {
    const { code, err } = await atoll(['status', '--port-base', '1']);
    expect([code, err]).toEqual([3, expect.stringContaining('`atoll dev`')]);
  });
});

describe('atoll status --watch', () => {
  it('ends when its output is no longer read', async () => {
    const { code, out } = await atoll(['status', '--watch', '--output', 'json', ...nowhere]);
    expect(code).toBe(0);
    expect(out.split('\n')).toEqual([expect.stringContaining('"region":"mars"'), '']);
  });
});

it('`dev stop` looks for the stack with the given port base', async () => {
  expect(await atoll(['dev', 'stop', '--port-base', '1100'])).toMatchObject({
    code: 3,
    err: expect.stringMatching(
      /no development stack is running on this machine with port base 1100/,
    ) as unknown,
  });
});
