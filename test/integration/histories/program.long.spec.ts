import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { loadHistory } from '@atoll/demo/consistency-checker/history-recorder.js';
import { repositoryRoot } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { sharedStack } from '../shared-stack.js';

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'atoll-histories-'));
  await writeFile(join(directory, 'stack.json'), JSON.stringify(sharedStack()));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

async function run(program: string, ...args: readonly string[]): Promise<string> {
  const command = [join(repositoryRoot, program), ...args];
  const child = spawn(process.execPath, command, { cwd: repositoryRoot, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  expect(code, output).toBe(0);
  return output;
}

function histories(...args: readonly string[]): Promise<string> {
  const places = ['--out', directory, '--stack', join(directory, 'stack.json')];
  return run('scripts/run.mjs', 'histories', '--seed', '1', ...places, ...args);
}

it('`run.mjs histories` writes a complete history that can be exported', async () => {
  await histories('--only', 'session', '--faults', 'none', '--operations', '400', '--clients', '8');

  const file = join(directory, 'session-none.jsonl');
  const { operations, finals } = await loadHistory(file);
  expect(operations.filter(({ outcome }) => outcome === 'ok').length).toBeGreaterThanOrEqual(400);
  expect(new Set(operations.map(({ process }) => process)).size).toBeGreaterThanOrEqual(8);
  expect(new Set(operations.map((line) => line.run))).toEqual(new Set(['session-none']));
  const written = new Set(operations.map(({ type, id }) => `${type}/${id}`));
  expect(new Set(finals.map(({ region }) => region))).toEqual(new Set(['us', 'eu', 'ap']));
  for (const { type, id } of finals) expect(written).toContain(`${type}/${id}`);

  // `apps/demo/consistency-checker/porcupine.spec.ts` tests the format.
  const exported = join(directory, 'session.json');
  await run('bin/atoll.js', 'history', 'export', '--format', 'porcupine', '--to', exported, file);
  expect((await readFile(exported, 'utf8')).length).toBeGreaterThan(10_000);
});

it('`run.mjs histories --latency` writes a table and a plot of the latency of each level', async () => {
  expect(await histories('--latency', sized({ short: '1', full: '2' }))).toContain('| read, eventual |');
  expect(await readFile(join(directory, 'levels.svg'), 'utf8')).toMatch(/^<svg [\s\S]*<\/svg>\n$/);
  const report = JSON.parse(await readFile(join(directory, 'levels.json'), 'utf8')) as { rows: unknown[] };
  expect(report.rows.length).toBeGreaterThan(10);
});
