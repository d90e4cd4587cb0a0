/**
 * Runs the tests that `test-suites.mjs` selects.
 *
 * - `node scripts/test.mjs` is `npm test`.
 * - `node scripts/test.mjs --gate` is `npm run test:gate`.
 * - `node scripts/test.mjs --long [PART...]` is `npm run test:long`. Without a part, it runs all.
 * - `node scripts/test.mjs --search [PART...]` is `npm run test:search`.
 *
 * The exit code is 0 only if no test failed or was skipped. Only `npm test` without `CI` leaves out the files
 * that this machine cannot run, and names them.
 */
import { execFileSync } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { whyNoDocker } from './docker.mjs';
import { root, runChild, withSlashes } from './node.mjs';
import { findUnmetNeeds, hasPrograms } from './programs.mjs';
import {
  commandParts,
  longParts,
  needsOf,
  searchParts,
  selectSearches,
  selectTests,
} from './test-suites.mjs';
import { summarize } from './test-summary.mjs';

/** @import { SuiteResult, Totals } from './test-summary.mjs' */

const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
/** @returns {Totals} */
const noTotals = () => ({ passed: 0, failed: [], skipped: [] });

function listTestFiles() {
  const args = [vitest, 'list', '--filesOnly', '--json'];
  /** @type {{ projectName: string, file: string }[]} */
  const listed = JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: 'utf8' }));
  return listed.map(({ projectName, file }) => ({ projectName, file: withSlashes(relative(root, file)) }));
}

/**
 * @param {readonly string[]} command
 * @param {NodeJS.ProcessEnv} [env]
 * @returns the exit code
 */
const run = ([program = '', ...args], env) => runChild(program, args, { cwd: root, env });

/**
 * @param {string} suite
 * @param {readonly string[]} files
 * @param {'short' | 'full'} size
 * @returns {Promise<Totals>}
 */
async function runVitest(suite, files, size) {
  const why = suite === 'containers' ? await whyNoDocker() : undefined;
  if (why !== undefined) return { ...noTotals(), skipped: files.map((file) => ({ file, why })) };
  const scratch = await mkdtemp(join(tmpdir(), 'atoll-test-'));
  const totalsFile = join(scratch, 'totals.json');
  const command = [
    process.execPath,
    vitest, // ends with this process, because vitest.config.ts calls `prepareProcess`
    'run',
    ...files,
    `--project=${suite}*`,
    ...(size === 'short' ? ['--tags-filter=!long'] : []),
    '--reporter=default',
    `--reporter=${join(root, 'scripts', 'totals-reporter.mjs')}`,
  ];
  const code = await run(command, { ATOLL_TOTALS_FILE: totalsFile, ATOLL_SCENARIOS: size });
  /** @type {Totals} */
  const totals = await readFile(totalsFile, 'utf8').then(JSON.parse, noTotals);
  await rm(scratch, { recursive: true, force: true });
  if (code !== 0 && totals.failed.length === 0)
    totals.failed.push({ test: suite, why: `vitest ended with code ${code}` });
  const missed = files.filter((file) => !totals.times?.some((time) => time.file === file));
  return {
    ...totals,
    skipped: [...totals.skipped, ...missed.map((file) => ({ file, why: 'vitest did not run it' }))],
  };
}

/**
 * A command counts as one test.
 *
 * @param {string} name
 * @param {readonly string[]} command
 */
async function runCommand(name, command) {
  const code = await run(command);
  const why = `${command.join(' ')} ended with code ${code}`;
  return { ...noTotals(), ...(code === 0 ? { passed: 1 } : { failed: [{ test: name, why }] }) };
}

/**
 * @param {string} name
 * @param {() => Promise<Totals>} work
 */
async function timed(name, work) {
  process.stdout.write(`\n== ${name}\n`);
  const startedAt = performance.now();
  return { ...(await work()), name, seconds: (performance.now() - startedAt) / 1000 };
}

/**
 * @param {readonly string[]} selections
 * @param {Record<string, string | undefined>} unmet
 * @param {typeof selectTests} select
 * @returns {Promise<SuiteResult[]>}
 */
async function runSelections(selections, unmet, select) {
  const why = await buildIfNeeded().catch((error) => error.message);
  if (why !== undefined)
    return [{ ...noTotals(), name: 'build', seconds: 0, failed: [{ test: 'build', why }] }];
  const listed = listTestFiles();
  /** @param {string} file */
  const whyNotRun = (file) =>
    needsOf(file)
      .map((need) => unmet[need])
      .find(Boolean);
  const results = [];
  for (const selection of selections) {
    const command = commandParts[selection];
    if (command) results.push(await timed(selection, () => runCommand(selection, command)));
    const isLong = longParts.includes(selection);
    for (const { suite, files: selected } of select(listed, selection)) {
      const name = isLong && selection !== suite ? `${selection}, ${suite}` : suite;
      const planned = selected.map((file) => ({ file, why: whyNotRun(file) }));
      const notRun = planned.flatMap(({ file, why }) => (why === undefined ? [] : [{ file, why }]));
      const files = planned.filter(({ why }) => why === undefined).map(({ file }) => file);
      const work = () => runVitest(suite, files, isLong ? 'full' : 'short');
      const result = files.length > 0 ? await timed(name, work) : { ...noTotals(), name, seconds: 0 };
      results.push({ ...result, notRun });
    }
  }
  return results;
}

/**
 * @param {readonly string[]} args
 * @returns the `selections`, or the `error` in the arguments
 */
function parseArguments([option, ...parts]) {
  if (option === undefined) return { selections: ['test'] };
  if (option === '--gate' && parts.length === 0) return { selections: ['gate'] };
  if (option !== '--long' && option !== '--search')
    return { error: 'This command takes no arguments. To run one file: npm run test:one -- FILE [-t NAME]' };
  const isSearch = option === '--search';
  const known = isSearch ? searchParts : longParts;
  if (parts.every((part) => known.includes(part)))
    return { selections: parts.length > 0 ? parts : known, isSearch };
  return { error: `usage: npm run test:${option.slice(2)} -- [PART...]\nThe parts are ${known.join(', ')}.` };
}

const { selections, isSearch, error } = parseArguments(process.argv.slice(2));
const isNpmTest = selections?.includes('test');
const mayLeaveOut = isNpmTest && !process.env.CI;
if (error !== undefined) {
  process.stderr.write(`${error}\n`);
  process.exitCode = 2;
} else if (mayLeaveOut || (await hasPrograms({ forAllTests: !isNpmTest }))) {
  const unmet = mayLeaveOut ? await findUnmetNeeds() : {};
  // The tests start several hundred processes that load the same modules.
  process.env.NODE_COMPILE_CACHE ??= join(root, 'node_modules', '.cache', 'node');
  if (isSearch) process.env.ATOLL_SEARCH ??= String(Math.floor(Date.now() / 1000));
  else delete process.env.ATOLL_SEARCH;
  const results = await runSelections(selections, unmet, isSearch ? selectSearches : selectTests);
  const { text, hasPassed } = summarize(results, process.env.ATOLL_SEARCH);
  process.stdout.write(`\n${text}`);
  process.exitCode = hasPassed ? 0 : 1;
}
