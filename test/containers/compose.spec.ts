/** Runs the commands in the first lines of docker-compose.yml, in a copy of the repository. It needs the ports that the file names. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, vi } from 'vitest';
import { findOrInstall, sayOnStandardError } from '@atoll/devstack/programs/provide-programs.js';
import { repositoryRoot } from '../paths.js';
import { requiredProgram } from '../required-program.js';

/** After a heal or a start, TCP may need seconds to reconnect. Then the regions fetch missing events. */
const patiently = { timeout: 90_000, interval: 1_000 };

/** These have run for the repository, whose packages and images the copy uses. */
const prepared = ['npm ci', 'scripts/images.sh'];
const atoll = 'node --env-file=.env bin/atoll.js';

/** The indented lines of the paragraph that begins with this word. */
function commandsOf(word: string): string {
  const paragraphs = readFileSync(join(repositoryRoot, 'docker-compose.yml'), 'utf8').split('\n#\n');
  const paragraph = paragraphs.find((text) => text.startsWith(`# ${word}`)) ?? '';
  const commands = paragraph.match(/(?<=^# {3}).+/gm);
  if (commands === null) throw new Error(`docker-compose.yml has no commands under "${word}"`);
  return commands.filter((command) => !prepared.includes(command)).join('\n');
}

async function copyRepository(copy: string): Promise<void> {
  const { stdout } = await promisify(execFile)('git', ['ls-files', '-co', '--exclude-standard'], {
    cwd: repositoryRoot,
  });
  for (const file of stdout.trimEnd().split('\n')) {
    const source = join(repositoryRoot, file);
    if (!file.startsWith('bin/') && existsSync(source)) cpSync(source, join(copy, file));
  }
  // So the CLI runs the compiled files of the repository.
  for (const folder of ['bin', 'node_modules']) symlinkSync(join(repositoryRoot, folder), join(copy, folder));
}

it('Docker Compose runs three regions, which converge after a partition and keep their data', async (context) => {
  await findOrInstall(['compose'], sayOnStandardError);
  const plugin = await requiredProgram(context, 'compose');
  const folder = mkdtempSync(join(tmpdir(), 'atoll-compose-'));
  const project = `atoll-test-${randomBytes(4).toString('hex')}`;
  const cwd = join(folder, project);
  const env = {
    // Other variables of this process could override those of .env.
    PATH: `${dirname(process.execPath)}:${process.env.PATH}`,
    DOCKER_HOST: process.env.DOCKER_HOST,
    DOCKER_CONFIG: folder,
    ATOLL_REGION_IMAGE: `localhost/${project}`,
  };
  const run = async (script: string): Promise<string> =>
    (await promisify(execFile)('bash', ['-ec', script], { cwd, env, maxBuffer: Infinity })).stdout;
  const teaIn = async (region: string): Promise<unknown> =>
    JSON.parse(await run(`${atoll} get cart 1 --region ${region} --output json`)).value.lines.tea;
  const teaEverywhere = (): Promise<unknown> => Promise.all(['us', 'eu', 'ap'].map(teaIn));
  const untilHealthy = (): Promise<string> => vi.waitFor(() => run(`${atoll} status >&2`), patiently);

  context.onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'cli-plugins'));
  symlinkSync(plugin, join(folder, 'cli-plugins', 'docker-compose'));
  await copyRepository(cwd);
  await run(commandsOf('Prepare'));
  await run(commandsOf('Without access to an image registry'));
  context.onTestFinished(async ({ task }) => {
    if (task.result?.state === 'fail') process.stdout.write(await run('docker compose logs --tail 20'));
    await run('docker compose down --volumes --timeout 0; docker image rm --force $ATOLL_REGION_IMAGE');
  });

  await run(commandsOf('Start'));
  const readiness = [7410, 7411, 7412].map((port) => fetch(`http://127.0.0.1:${port}/readyz`));
  expect((await Promise.all(readiness)).map(({ status }) => status)).toEqual([200, 200, 200]);
  expect(await run(commandsOf('Use'))).toMatch(/tea\W+2/);

  await run(commandsOf('Partition'));
  await run(`${atoll} change cart 1 --increment lines/tea=10 --region eu`);
  await run(`${atoll} change cart 1 --increment lines/tea=100 --region us`);
  await expect.poll(() => teaIn('ap'), patiently).toBe(102);
  await expect.poll(() => run(`${atoll} status`).catch(({ code }) => code), patiently).toBe(3);
  expect(await teaEverywhere()).toEqual([102, 12, 102]);

  await run(commandsOf('Heal'));
  await expect.poll(teaEverywhere, patiently).toEqual([112, 112, 112]);
  // Events also arrive if only one direction works.
  await untilHealthy();

  await run(commandsOf('Stop'));
  await run(commandsOf('Start'));
  expect(await teaEverywhere()).toEqual([112, 112, 112]);
  await run(`${atoll} change cart 1 --increment lines/tea=1000 --region ap`);
  await expect.poll(teaEverywhere, patiently).toEqual([1112, 1112, 1112]);
  await untilHealthy();
});
