import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const rounds = 40;
const module = new URL('./file-lock.js', import.meta.url).href;

/** The arguments of Node for a program that has `withLock`, and the path of the lock in `path`. */
const program = (path: string, body: string): string[] => [
  '--input-type=module',
  '--eval',
  `import { withLock } from ${JSON.stringify(module)}; const path = ${JSON.stringify(path)}; ${body}`,
];

const diesWithLock = `await withLock(path, async () => process.kill(process.pid, 'SIGKILL'));`;

/** Takes the lock after each message, and responds whether another process was working at the same time. */
const contends = `
  import { readdirSync, rmSync, writeFileSync } from 'node:fs';
  import { dirname } from 'node:path';
  import { setTimeout } from 'node:timers/promises';
  async function work() {
    const marker = path + '.' + process.pid + '.working';
    writeFileSync(marker, '');
    await setTimeout(10);
    const working = readdirSync(dirname(path)).filter((name) => name.endsWith('.working'));
    rmSync(marker);
    return working.length > 1;
  }
  process.on('message', async () => process.send(await withLock(path, work)));
  process.send('ready');`;

const nextMessage = async (child: ChildProcess): Promise<unknown> => (await once(child, 'message'))[0];

it('lets one process in at a time when three find the lock of a dead process', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'atoll-lock-spec-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'build.lock');
  spawnSync(process.execPath, program(path, diesWithLock));
  const staleLock = readFileSync(path);
  const contenders = Array.from({ length: 3 }, () =>
    spawn(process.execPath, program(path, contends), { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] }),
  );
  onTestFinished(() => contenders.forEach((child) => child.kill()));
  await Promise.all(contenders.map(nextMessage));

  let roundsWithOverlap = 0;
  for (let round = 0; round < rounds; round += 1) {
    writeFileSync(path, staleLock);
    for (const child of contenders) child.send('start');
    if ((await Promise.all(contenders.map(nextMessage))).includes(true)) roundsWithOverlap += 1;
  }
  expect(roundsWithOverlap).toBe(0);
}, 120_000);
