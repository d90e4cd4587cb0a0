/** The last lines of a test run. */

/** @typedef {{ file: string, why: string }} LeftOut */
/** @typedef {{ file: string, seconds: number }} FileTime */

/**
 * @typedef {object} Totals
 * @property {number} passed
 * @property {{ test: string, file?: string, why: string }[]} failed
 * @property {LeftOut[]} skipped one entry per test
 * @property {LeftOut[]} [notRun] one entry per file
 * @property {FileTime[]} [times]
 */

/** @typedef {Totals & { name: string, seconds: number }} SuiteResult */

/** Hundreds of files take less than this. They share one line. */
const listedSecondsMin = 3;

/** @param {Totals} totals */
function countsOf({ passed, failed, skipped, notRun = [] }) {
  const counts = `${passed} passed, ${failed.length} failed, ${skipped.length} skipped`;
  if (notRun.length === 0) return counts;
  return `${counts}, ${notRun.length} ${notRun.length === 1 ? 'file' : 'files'} not run`;
}

/**
 * The files that this machine cannot run, and below them what to install.
 *
 * @param {readonly LeftOut[]} notRun
 */
function describeNotRun(notRun) {
  return [...Map.groupBy(notRun, ({ why }) => why)].flatMap(([why, files]) => [
    'not run:',
    ...files.map(({ file }) => `  - ${file}`),
    ...why.split('\n').map((line) => `  ${line}`),
  ]);
}

/**
 * Names each reason once, and below it the files with the tests that it concerns.
 *
 * @param {readonly LeftOut[]} skipped
 */
function describeSkipped(skipped) {
  return [...Map.groupBy(skipped, ({ why }) => why)].flatMap(([why, tests]) => [
    `skipped: ${why.replaceAll('\n', '\n  ')}`,
    ...[...Map.groupBy(tests, ({ file }) => file)].map(([file, { length }]) => `  - ${file} (${length})`),
  ]);
}

/**
 * The files, the slowest first.
 *
 * @param {readonly FileTime[]} times
 */
function describeTimes(times) {
  if (times.length === 0) return [];
  /** @type {(seconds: number, label: string) => string} */
  const line = (seconds, label) => `${seconds.toFixed(0).padStart(5)} s  ${label}`;
  const slow = times.filter(({ seconds }) => seconds >= listedSecondsMin);
  const fast = times.filter(({ seconds }) => seconds < listedSecondsMin);
  const fastSeconds = fast.reduce((total, { seconds }) => total + seconds, 0);
  return [
    'time per file:',
    ...slow.sort((a, b) => b.seconds - a.seconds).map(({ seconds, file }) => line(seconds, file)),
    line(fastSeconds, `${fast.length} files below ${listedSecondsMin} s each`),
  ];
}

/**
 * A failed test of a search is a finding. It passes with other seeds or releases, so it needs its command.
 *
 * @param {Totals['failed'][number]} failure
 * @param {string | undefined} search
 */
function describeFailure({ test, file, why }, search) {
  if (search === undefined) return [`failed: ${test} (${why})`];
  const command =
    file === undefined ? 'npm run test:search' : `ATOLL_SCENARIOS=full npm run test:one -- ${file}`;
  return [`finding: ${test} (${why})`, `  to reproduce it: ATOLL_SEARCH=${search} ${command}`];
}

/**
 * The time per file, one line per suite, then the skipped and the failed tests. The last line is
 * `N passed, N failed, N skipped`, followed by the number of files that were not run, if there are any.
 *
 * @param {readonly SuiteResult[]} results
 * @param {string} [search] the value of `ATOLL_SEARCH`
 * @returns {{ text: string, hasPassed: boolean }} A run with a skipped test has not passed.
 */
export function summarize(results, search) {
  const all = {
    passed: results.reduce((total, { passed }) => total + passed, 0),
    failed: results.flatMap(({ failed }) => failed),
    skipped: results.flatMap(({ skipped }) => skipped),
    notRun: results.flatMap(({ notRun = [] }) => notRun),
  };
  const lines = [
    ...describeTimes(results.flatMap(({ times = [] }) => times)),
    ...results.map((result) => `${result.name}: ${countsOf(result)}, ${result.seconds.toFixed(0)} s`),
    ...describeNotRun(all.notRun),
    ...describeSkipped(all.skipped),
    ...all.failed.flatMap((failure) => describeFailure(failure, search)),
    countsOf(all),
  ];
  return { text: `${lines.join('\n')}\n`, hasPassed: all.failed.length + all.skipped.length === 0 };
}
