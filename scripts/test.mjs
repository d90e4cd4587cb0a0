/**
 * `node scripts/test.mjs [SELECTION]` runs the tests.
 *
 * - `test`, the default: `npm test`, a part of each kind of test.
 * - `all`: `npm run test:all`, every test. Scenarios and property tests have their short size.
 * - `rest`: `npm run test:rest`, the tests that `npm test` leaves out. It skips the longest scenarios.
 * - `scenarios`: `npm run test:scenarios`, the scenarios and property tests in their full size. See `test/scenario-size.ts`.
 *
 * Tests that need a Docker engine, or a program that is missing, are skipped. With ATOLL_REQUIRE_ALL=1 they count as failed.
 * The exit code is 0 only if nothing failed.
 */
import { execFileSync, spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { whyNoDocker } from './docker.mjs';
import { root } from './node.mjs';
import { hasPrograms } from './programs.mjs';
import { selectionNames, selectSuites } from './test-suites.mjs';
import { fullSizeOnly, summarize } from './test-summary.mjs';

const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');

function listTestFiles() {
  const args = [vitest, 'list', '--filesOnly', '--json'];
  const listed = JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: 'utf8' }));
  return listed.map(({ projectName, file }) => ({ projectName, file: relative(root, file) }));
}

async function runVitest({ name, projects, files }) {
  const scratch = await mkdtemp(join(tmpdir(), 'atoll-test-'));
  const totalsFile = join(scratch, 'totals.json');
  const args = [
    vitest,
    'run',
    ...files,
    ...projects.flatMap((project) => ['--project', project]),
    '--reporter=default',
    `--reporter=${join(root, 'scripts', 'totals-reporter.mjs')}`,
  ];
  const env = { ...process.env, ATOLL_TOTALS_FILE: totalsFile };
  const child = spawn(process.execPath, args, { cwd: root, stdio: 'inherit', env });
  const code = await new Promise((resolve) => child.once('exit', (exitCode) => resolve(exitCode ?? 1)));
  const noTotals = () => ({ passed: 0, failed: [], skipped: [] });
  const totals = await readFile(totalsFile, 'utf8').then(JSON.parse, noTotals);
  await rm(scratch, { recursive: true, force: true });
  if (code !== 0 && totals.failed.length === 0)
    totals.failed.push({ test: name, why: `vitest ended with code ${code}` });
  return totals;
}

async function runSuite(suite) {
  process.stdout.write(`\n== ${suite.name}\n`);
  const startedAt = performance.now();
  const why = suite.needsDocker ? await whyNoDocker() : undefined;
  const totals =
    why === undefined
      ? await runVitest(suite)
      : { passed: 0, failed: [], skipped: suite.files.map((file) => ({ file, why })) };
  const skipped = [...totals.skipped, ...suite.skippedFiles.map((file) => ({ file, why: fullSizeOnly }))];
  return { ...totals, skipped, name: suite.name, seconds: (performance.now() - startedAt) / 1000 };
}

async function runSelection(selection) {
  const whyNotBuilt = await buildIfNeeded().catch((error) => error.message);
  if (whyNotBuilt !== undefined)
    return [
      { name: 'build', seconds: 0, passed: 0, failed: [{ test: 'build', why: whyNotBuilt }], skipped: [] },
    ];
  const results = [];
  for (const suite of selectSuites(selection, listTestFiles())) results.push(await runSuite(suite));
  return results;
}

const [selection = 'test', ...others] = process.argv.slice(2);
if (!selectionNames.includes(selection) || others.length > 0) {
  process.stderr.write(
    'This command takes no arguments. To run one file: npm run test:one -- FILE [-t NAME]\n',
  );
  process.exitCode = 2;
} else if (await hasPrograms({ forTests: true })) {
  // The tests start several hundred processes that load the same modules.
  process.env.NODE_COMPILE_CACHE ??= join(root, 'node_modules', '.cache', 'node');
  if (selection === 'scenarios') process.env.ATOLL_SCENARIOS = 'full';
  const areAllRequired = process.env.ATOLL_REQUIRE_ALL === '1';
  const { text, hasPassed } = summarize(await runSelection(selection), { areAllRequired });
  process.stdout.write(`\n${text}`);
  process.exitCode = hasPassed ? 0 : 1;
}
