/**
 * `npm test`: every suite, the scenarios in their short size. Tests that need a Docker engine, or a program that is missing,
 * are skipped. With ATOLL_REQUIRE_ALL=1 a skipped test counts as failed.
 *
 * `npm run test:scenarios` (`--scenarios`): the suites `*.scenario.spec.ts` in their full size. See `test/scenario-size.ts`.
 *
 * Prints one line per suite at the end, then each skipped and failed test with the reason. The last line is
 * `N passed, N failed, N skipped`. The exit code is 0 only if nothing failed.
 */
import { spawn } from 'node:child_process';
import { mkdtemp, readFile, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { whyNoDocker } from './docker.mjs';
import { hasPrograms } from './programs.mjs';
import { root } from './node.mjs';

const areAllRequired = process.env.ATOLL_REQUIRE_ALL === '1';

// The tests start several hundred processes that load the same modules.
process.env.NODE_COMPILE_CACHE ??= join(root, 'node_modules', '.cache', 'node');

const run =
  (...projects) =>
  () =>
    runVitest(projects);
const runScenarios = (project) => () =>
  runVitest([project], { files: ['.scenario.spec.ts'], env: { ATOLL_SCENARIOS: 'full' } });

/** They run one after another: tests with real servers need the machine for themselves. */
const suites = process.argv.includes('--scenarios')
  ? [
      { name: 'simulation', run: runScenarios('simulation') },
      { name: 'integration', run: runScenarios('integration') },
      { name: 'packages', run: runScenarios('packages') },
    ]
  : [
      { name: 'unit, properties and conventions', run: run('unit', 'properties', 'conventions') },
      { name: 'simulation', run: run('simulation') },
      { name: 'adapters', run: run('adapters') },
      { name: 'integration', run: run('integration') },
      { name: 'packages', run: run('packages') },
      { name: 'containers', run: runContainers },
    ];

async function runVitest(projects, { files = [], env = {} } = {}) {
  const scratch = await mkdtemp(join(tmpdir(), 'atoll-test-'));
  const totalsFile = join(scratch, 'totals.json');
  const args = [
    join(root, 'node_modules', 'vitest', 'vitest.mjs'),
    'run',
    ...files,
    ...projects.flatMap((project) => ['--project', project]),
    '--reporter=default',
    `--reporter=${join(root, 'scripts', 'totals-reporter.mjs')}`,
  ];
  const child = spawn(process.execPath, args, {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, ...env, ATOLL_TOTALS_FILE: totalsFile },
  });
  const code = await new Promise((resolve) => child.once('exit', (exitCode) => resolve(exitCode ?? 1)));
  const noTotals = () => ({ passed: 0, failed: [], skipped: [] });
  const totals = await readFile(totalsFile, 'utf8').then(JSON.parse, noTotals);
  await rm(scratch, { recursive: true, force: true });
  if (code !== 0 && totals.failed.length === 0)
    totals.failed.push({ test: projects.join(', '), why: `vitest ended with code ${code}` });
  return totals;
}

async function runContainers() {
  const whySkipped = await whyNoDocker();
  return whySkipped === undefined ? runVitest(['containers']) : skipContainers(whySkipped);
}

async function skipContainers(why) {
  const names = await readdir(join(root, 'test', 'containers'));
  const specs = names.filter((name) => name.endsWith('.spec.ts')).sort();
  return { passed: 0, failed: [], skipped: specs.map((name) => ({ test: `test/containers/${name}`, why })) };
}

function withRequired(totals) {
  if (!areAllRequired) return totals;
  const { passed, failed, skipped } = totals;
  const missing = skipped.map(({ test, why }) => ({ test, why: `required but skipped: ${why}` }));
  return { passed, failed: [...failed, ...missing], skipped: [] };
}

async function runTimed(suite) {
  process.stdout.write(`\n== ${suite.name}\n`);
  const startedAt = performance.now();
  const totals = withRequired(await suite.run());
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  const { passed, failed, skipped } = totals;
  const counts = `${passed} passed, ${failed.length} failed, ${skipped.length} skipped`;
  return { ...totals, line: `${suite.name}: ${counts}, ${seconds} s` };
}

if (!(await hasPrograms({ forTests: true }))) process.exit();

const results = [];
const whyNotBuilt = await buildIfNeeded().catch((error) => error.message);
if (whyNotBuilt === undefined) {
  for (const suite of suites) results.push(await runTimed(suite));
} else {
  const failed = [{ test: 'build', why: whyNotBuilt }];
  results.push({ line: 'build: failed', passed: 0, failed, skipped: [] });
}

process.stdout.write('\n');
for (const { line } of results) process.stdout.write(`${line}\n`);
const skipped = results.flatMap((result) => result.skipped);
const failed = results.flatMap((result) => result.failed);
for (const { test, why } of skipped) process.stdout.write(`skipped: ${test} (${why})\n`);
for (const { test, why } of failed) process.stdout.write(`failed: ${test} (${why})\n`);

const passed = results.reduce((total, result) => total + result.passed, 0);
process.stdout.write(`${passed} passed, ${failed.length} failed, ${skipped.length} skipped\n`);
process.exitCode = failed.length === 0 ? 0 : 1;
