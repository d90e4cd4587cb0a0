import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFailed, onTestFinished } from 'vitest';
import { descendants, identify, isAlive } from '@atoll/devstack/processes/processes.js';
import { build } from '../build.js';
import { repositoryRoot } from '../paths.js';

/** A copy of the repository as it is after `npm ci`. The tests build and edit only this copy. */
const clone = realpathSync(mkdtempSync(join(tmpdir(), 'atoll-nest-')));
const run = (program: string, ...args: string[]) => promisify(execFile)(program, args, { cwd: clone });

function edit(path: string, from: string, to: string): void {
  const text = readFileSync(join(clone, path), 'utf8');
  expect(text).toContain(from);
  writeFileSync(join(clone, path), text.replace(from, to));
}

beforeAll(() => {
  // A workspace has its own `node_modules` where it needs another version than the root has.
  const filter = (path: string): boolean =>
    /^(apps|libs)\/[^/]+\/node_modules\b/.test(relative(repositoryRoot, path)) ||
    !/^(\.git|\.atoll|node_modules|dist)$/.test(basename(path));
  cpSync(repositoryRoot, clone, { recursive: true, filter });
  mkdirSync(join(clone, 'node_modules'));
  for (const name of readdirSync(join(repositoryRoot, 'node_modules'))) {
    const [from, to] = [join(repositoryRoot, 'node_modules', name), join(clone, 'node_modules', name)];
    // The links to the workspaces are relative, so their copies point into the clone.
    if (name === '@atoll') cpSync(from, to, { recursive: true, verbatimSymlinks: true });
    else if (name !== '.cache') symlinkSync(from, to);
  }
});

afterAll(() => rmSync(clone, { recursive: true }));

it('`nest build` needs no earlier build, and its program names `start:dev` if it has no settings', async () => {
  await run('npx', '--no', '--', 'nest', 'build');
  await expect(run(process.execPath, 'dist/nest/scripts/nest-main.js')).rejects.toThrow('npm run start:dev');
});

it('`npm run start:dev` replicates a write, restarts its region after an edit, and stops at Ctrl-C', async () => {
  // Saves the time to build the CLI and the other region again.
  await build();
  const packages = ['apps', 'libs'].flatMap((group) =>
    readdirSync(join(clone, group)).map((name) => join(group, name)),
  );
  for (const path of [...packages.map((folder) => join(folder, 'dist')), 'dist/.programs.stamp'])
    cpSync(join(repositoryRoot, path), join(clone, path), { recursive: true });

  const options = ['--regions', 'us,eu', '--port-base', '0', '--latency', 'none', '--until-stdin-ends'];
  const npm = spawn('npm', ['run', 'start:dev', '--', ...options], { cwd: clone });
  const closed = once(npm, 'close');
  onTestFinished(async () => {
    npm.stdin.end();
    await closed;
  });
  let printed = '';
  onTestFailed(() => console.log(printed));
  for (const stream of [npm.stdout, npm.stderr]) stream.on('data', (part) => (printed += String(part)));
  await expect.poll(() => printed).toMatch(/^us-1 runs under|^error|^build failed|exited with code/m);
  expect(printed).toMatch(/^us-1 runs under/m);
  const [us, eu] = [...printed.matchAll(/^\w+-1 +(http:\S+)/gm)].map(([, url]) => url);
  const get = async (url: string): Promise<unknown> => (await fetch(url)).json();

  const written = await fetch(`${us}/v1/entities/cart/42/changes`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ operations: [{ field: 'coupon', op: 'set', value: 'SPRING' }] }),
  });
  expect(written.status).toBe(200);
  await expect.poll(() => get(`${eu}/v1/entities/cart/42`)).toMatchObject({ value: { coupon: 'SPRING' } });

  // The restart proves that the region needs only the output of Nest.
  for (const folder of packages) rmSync(join(clone, folder, 'dist'), { recursive: true });
  edit('apps/region/health/health.controller.ts', '@Controller()', "@Controller('edited')");
  await expect.poll(() => get(`${us}/edited/livez`)).toMatchObject({ status: 'live', region: 'us' });

  const stack = identify(Number(/^Process (\d+)/m.exec(printed)?.[1]))!;
  const processes = descendants([stack]);
  process.kill(stack.pid, 'SIGINT');
  await once(npm, 'exit');
  expect(processes.filter(isAlive)).toEqual([]);
});
