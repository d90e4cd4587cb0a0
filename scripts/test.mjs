/**
 * Runs the tests that `test-suites.mjs` selects.
 *
 * - `node scripts/test.mjs` is `npm test`.
 * - `node scripts/test.mjs --gate` runs what `.ci/run` adds.
 * - `node scripts/test.mjs --long [PART...]` is `npm run test:long`. Without a part, it runs all.
 *
 * The exit code is 0 only if no test failed or was skipped.
 */
import { execFileSync, spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { whyNoDocker } from './docker.mjs';
import { root } from './node.mjs';
import { hasPrograms } from './programs.mjs';
import { assignTests, longParts } from './test-suites.mjs';
import { summarize } from './test-summary.mjs';

const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
const noTotals = () => ({ passed: 0, failed: [], skipped: [] });

function listTestFiles() {
  const args = [vitest, 'list', '--filesOnly', '--json'];
  const listed = JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: 'utf8' }));
  return listed.map(({ projectName, file }) => ({ projectName, file: relative(root, file) }));
}

/** @returns the exit code */
function run([program, ...args], env = {}) {
  const child = spawn(program, args, { cwd: root, stdio: 'inherit', env: { ...process.env, ...env } });
  return new Promise((resolve) => child.once('exit', (code) => resolve(code ?? 1)));
}

async function runVitest({ name, projects, files, needsDocker }, size) {
  const why = needsDocker ? await whyNoDocker() : undefined;
  if (why !== undefined) return { ...noTotals(), skipped: files.map((file) => ({ file, why })) };
  const scratch = await mkdtemp(join(tmpdir(), 'atoll-test-'));
  const totalsFile = join(scratch, 'totals.json');
  const command = [
    process.execPath,
    vitest,
    'run',
    ...files,
    ...projects.flatMap((project) => ['--project', project]),
    ...(size === 'short' ? ['--tags-filter=!long'] : []),
    '--reporter=default',
    `--reporter=${join(root, 'scripts', 'totals-reporter.mjs')}`,
  ];
  const code = await run(command, { ATOLL_TOTALS_FILE: totalsFile, ATOLL_SCENARIOS: size });
  const totals = await readFile(totalsFile, 'utf8').then(JSON.parse, noTotals);
  await rm(scratch, { recursive: true, force: true });
  if (code !== 0 && totals.failed.length === 0)
    totals.failed.push({ test: name, why: `vitest ended with code ${code}` });
  const notRun = files.filter((file) => !totals.times?.some((time) => time.file === file));
  return {
    ...totals,
    skipped: [...totals.skipped, ...notRun.map((file) => ({ file, why: 'vitest did not run it' }))],
  };
}

/** A command counts as one test. */
async function runCommand(name, command) {
  const code = await run(command);
  const why = `${command.join(' ')} ended with code ${code}`;
  return { ...noTotals(), ...(code === 0 ? { passed: 1 } : { failed: [{ test: name, why }] }) };
}

async function timed(name, work) {
  process.stdout.write(`\n== ${name}\n`);
  const startedAt = performance.now();
  return { ...(await work()), name, seconds: (performance.now() - startedAt) / 1000 };
}

async function runSelections(selections) {
  const why = await buildIfNeeded().catch((error) => error.message);
  if (why !== undefined)
    return [{ ...noTotals(), name: 'build', seconds: 0, failed: [{ test: 'build', why }] }];
  const suitesOf = assignTests(listTestFiles());
  const results = [];
  for (const selection of selections) {
    const part = longParts[selection];
    if (part?.command) results.push(await timed(selection, () => runCommand(selection, part.command)));
    for (const suite of suitesOf(selection)) {
      const name = part && selection !== suite.name ? `${selection}, ${suite.name}` : suite.name;
      results.push(await timed(name, () => runVitest(suite, part ? 'full' : 'short')));
    }
  }
  return results;
}

/** @returns the `selections`, or the `error` in the arguments */
function parseArguments([option, ...parts]) {
  if (option === undefined) return { selections: ['test'] };
  if (option === '--gate' && parts.length === 0) return { selections: ['gate'] };
  if (option !== '--long')
    return { error: 'This command takes no arguments. To run one file: npm run test:one -- FILE [-t NAME]' };
  const names = Object.keys(longParts);
  if (parts.every((part) => names.includes(part))) return { selections: parts.length > 0 ? parts : names };
  return { error: `usage: npm run test:long -- [PART...]\nThe parts are ${names.join(', ')}.` };
}

const { selections, error } = parseArguments(process.argv.slice(2));
if (error !== undefined) {
  process.stderr.write(`${error}\n`);
  process.exitCode = 2;
} else if (await hasPrograms({ forAllTests: !selections.includes('test') })) {
  // The tests start several hundred processes that load the same modules.
  process.env.NODE_COMPILE_CACHE ??= join(root, 'node_modules', '.cache', 'node');
  const { text, hasPassed } = summarize(await runSelections(selections));
  process.stdout.write(`\n${text}`);
  process.exitCode = hasPassed ? 0 : 1;
}
