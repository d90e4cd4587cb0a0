import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { requiredProgram } from '@atoll/test/required-program.js';
import { processesWorkingIn } from '../processes/processes.js';
import { identify, processTable, psTable } from './process-table.js';

const root = realpathSync(mkdtempSync(join(tmpdir(), 'atoll-processes-')));
afterAll(() => rmSync(root, { recursive: true }));

function startIn(folder: string) {
  const path = join(root, folder);
  mkdirSync(path, { recursive: true });
  const child = spawn('cat', { cwd: path });
  onTestFinished(() => void child.kill('SIGKILL'));
  return { child, pid: child.pid!, path };
}

it.for([
  ['this system', processTable],
  ['macOS', psTable],
] as const)('the process table of %s follows a process until it ends', async ([, table], context) => {
  for (const name of ['ps', 'lsof'] as const) await requiredProgram(context, name);
  const { child, pid, path } = startIn('große Daten');
  const row = { pid, parent: process.pid, startedAt: table.row(pid)?.startedAt };
  expect(row.startedAt).toMatch(/\d/);
  vi.stubEnv('TZ', 'JST-9');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(table.rows()).toContainEqual(expect.objectContaining(row));
  expect(table.workingDirectories()).toContainEqual({ pid, path });
  child.kill('SIGSTOP');
  await expect.poll(() => table.row(pid)?.state).toBe('T');
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect(table.row(pid)).toBeUndefined();
});

it('finds the processes in a directory whose path has a symbolic link', () => {
  const { pid } = startIn('real/stack/data');
  startIn('real/stack-2');
  symlinkSync(join(root, 'real'), join(root, 'link'));
  expect(processesWorkingIn([join(root, 'link', 'stack')])).toEqual([identify(pid)]);
});
