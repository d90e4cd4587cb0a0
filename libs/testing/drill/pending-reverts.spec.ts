// @needs shell
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { PendingReverts } from './pending-reverts.js';

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'atoll-reverts-'));
});
afterAll(() => rm(directory, { recursive: true }));

it('a fault does not begin if the drill is interrupted before its command has started', async () => {
  const lines: string[] = [];
  const faults = await PendingReverts.open(join(directory, 'reverts.json'), (line) => lines.push(line));
  const fault = expect(faults.begin({ run: 'sleep 600', revert: 'true' })).rejects.toThrow('is stopping');
  // The drill now saves the command that reverts the fault.
  await Promise.resolve();
  await faults.stop();
  await fault;
  expect(lines).toEqual(['$ true']);
});

it('the start after a killed drill first ends the command of its fault, and then reverts it', async () => {
  const file = join(directory, 'reverts.json');
  const killed = await PendingReverts.open(file, () => undefined);
  const problems: unknown[] = [];
  const fault = killed
    .begin({ run: 'sleep 600', revert: 'true' })
    .catch((error: unknown) => problems.push(error));
  await vi.waitFor(async () => expect(await readFile(file, 'utf8')).toContain('"pid"'), 10_000);
  const lines: string[] = [];
  const next = await PendingReverts.open(file, (line) => lines.push(line));
  try {
    await next.endAll();
    await vi.waitFor(
      () => expect(problems.map(String)).toEqual(['Error: "sleep 600" ended with SIGKILL']),
      5_000,
    );
  } finally {
    await killed.stop();
    await fault;
  }
  expect(lines).toEqual(['$ true']);
  expect(await readdir(directory)).toEqual([]);
});
