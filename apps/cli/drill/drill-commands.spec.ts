import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { buildCli } from '../cli.js';

const directory = mkdtempSync(join(tmpdir(), 'atoll drills (x86) '));
afterAll(() => rmSync(directory, { recursive: true }));

/** Runs `atoll drill run` on modules with this content. */
function runDrills(...modules: readonly string[]) {
  const files = modules.map((text, index) => {
    const path = join(directory, `${index}-${modules.length}.mjs`);
    writeFileSync(path, text);
    return path;
  });
  return runFiles(files);
}

async function runFiles(files: readonly string[]) {
  let code: number | undefined;
  const printed = { out: '', err: '' };
  const cli = buildCli({
    streams: { out: (text) => (printed.out += text), err: (text) => (printed.err += text) },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  await cli.parseAsync(['drill', 'run', ...files], { from: 'user' });
  return { code, ...printed };
}

const drillThat = (failures: readonly string[]): string =>
  `export default { name: 'eu dies', run: async ({ say }) => {
    say('eu dies');
    return { name: 'eu dies', passed: ${failures.length === 0}, failures: ${JSON.stringify(failures)} };
  } };`;

it('atoll drill run runs all drills, and ends with 1 if one fails', async () => {
  expect(await runDrills(drillThat(['lostWrites: expected at most 0, measured 3']), drillThat([]))).toEqual({
    code: 1,
    out: 'eu dies\nFAILED: lostWrites: expected at most 0, measured 3\neu dies\npassed\n1 of 2 drills passed\nfailed: eu dies\n',
    err: '',
  });
});

it('atoll drill run names the line that prevents a drill from loading', async () => {
  const { code, err } = await runDrills("const name = 'eu dies';\nthrow new Error('no load');");
  expect([code, err]).toEqual([2, expect.stringMatching(/does not load: .+0-1\.mjs:2: no load\n$/)]);
});

it('atoll drill run starts nothing if one of the files is not a drill', async () => {
  const { code, out, err } = await runDrills(drillThat([]), 'export default 1;', drillThat([]));
  expect([code, out, err]).toEqual([2, '', expect.stringMatching(/1-3\.mjs is not a drill: write `export/)]);
});

it('atoll drill run expands a pattern that the shell has not', async () => {
  for (const name of ['a', 'b']) writeFileSync(join(directory, `${name}.drill.mjs`), drillThat([]));
  expect((await runFiles([join(directory, '*.drill.mjs')])).out).toContain('2 of 2 drills passed');
  expect((await runFiles([join(directory, '*.none')])).err).toContain('*.none does not exist');
});
