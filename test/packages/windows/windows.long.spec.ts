/**
 * The packed packages on a Windows Node under Wine. Wine does not have the file permissions, PowerShell or
 * the console of Windows.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it, onTestFailed } from 'vitest';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { readText } from '../../conventions/repository.js';
import { codeBlocksOf } from '../../docs/code-blocks.js';
import { terminalEnvironment } from '../only-node.js';
import { installMillisMax, packAll } from '../pack-all.js';
import { run } from '../run.js';
import { Wine, type WineProcess } from './wine.js';

// The cmd.exe of Wine 8 cannot run the batch files that npm writes for these programs.
const vitest = String.raw`node_modules\vitest\vitest.mjs`;
const cli = String.raw`node_modules\@atoll\cli\bin\atoll.js`;

let wine: Wine;

async function writeProjectOfReadme(folder: string): Promise<void> {
  const tsconfig = codeBlocksOf(readText('docs/start.md')).filter(({ file }) => file === 'tsconfig.json');
  for (const { file, code } of [...tsconfig, ...codeBlocksOf(readText('README.md'))]) {
    if (file === undefined) continue;
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), code);
  }
  await writeFile(join(folder, 'package.json'), JSON.stringify({ type: 'module' }));
}

/** The npm of this machine installs the packages, because it has the settings of the registry and a cache. */
async function installForWindows(folder: string): Promise<void> {
  const { packages } = JSON.parse(readText('package-lock.json')) as {
    packages: Record<string, { version: string }>;
  };
  const others = ['zod', 'vitest', '@nestjs/common', '@nestjs/core', '@nestjs/platform-express'].map(
    (name) => `${name}@${packages[`node_modules/${name}`]!.version}`,
  );
  const options = ['--os=win32', '--cpu=x64', '--ignore-scripts'];
  await run(
    'npm',
    ['install', ...options, ...(await packAll()).values(), ...others],
    folder,
    terminalEnvironment(),
  );
}

beforeAll(async () => {
  wine = new Wine((await providePrograms(['wine', 'curl', 'ld', 'unzip', 'zstd'])).wine.path);
  await wine.prepare();
  await writeProjectOfReadme(wine.project);
  await installForWindows(wine.project);
  expect(await wine.runNode('--print', 'process.platform')).toContain('win32');
}, installMillisMax);

afterEach(() => wine.shutDown());
afterAll(() => wine?.remove());

const expectNoProcess = () =>
  expect.poll(() => wine.countNodeProcesses(), { timeout: 100_000, interval: 500 }).toBe(0);
const stackDirectories = () => wine.findFiles('users/*/AppData/Local/atoll-stacks-*/*');

async function startDev(portBase = '0'): Promise<WineProcess & { readonly portBase: string }> {
  const dev = wine.startNode(cli, 'dev', '--port-base', portBase);
  onTestFailed(() => void process.stderr.write(dev.output()));
  const ready = /Everything runs until .* --port-base (\d+)/;
  await expect.poll(() => dev.child.exitCode !== null || ready.test(dev.output())).toBe(true);
  expect(dev.output()).toMatch(ready);
  expect(await wine.countNodeProcesses()).toBeGreaterThan(1);
  expect(stackDirectories()).not.toEqual([]);
  return { ...dev, portBase: ready.exec(dev.output())![1]! };
}

it('passes the test of the README, with its network partition', async () => {
  expect(await wine.runNode(vitest, 'run')).toMatch(/Tests +1 passed \(1\)/);
  await expectNoProcess();
});

it('replicates a write of the CLI in `atoll dev`, and leaves nothing after `atoll dev stop`', async () => {
  const dev = await startDev();
  const atoll = (command: string) => wine.runNode(cli, ...command.split(' '), '--port-base', dev.portBase);
  await atoll('change card 1 --set title=Tea --region us');
  await atoll('wait --converged');
  expect(await atoll('get card 1 --region eu')).toContain('"title": "Tea"');

  await atoll('dev stop');
  expect(await dev.exitCode, dev.output()).toBe(143);
  await expectNoProcess();
  expect(stackDirectories()).toEqual([]);
});

it('leaves no process when `atoll dev` is killed, and starts again on the same ports', async () => {
  const killed = await startDev();
  killed.child.kill('SIGKILL');
  await expectNoProcess();
  await startDev(killed.portBase);
});

it('says that servers need WSL', async () => {
  const { exitCode, output } = wine.startNode(cli, 'dev', '--servers');
  expect(await exitCode, output()).toBe(4);
  expect(output()).toContain('WSL');
});
