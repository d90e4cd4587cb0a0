/** The last lines of a test run. */

/** The reason for the nightly files, and of `skipInShortSize` in `test/scenario-size.ts`. Such a skip is no failure in CI. */
export const fullSizeOnly = 'only in the full size: npm run test:scenarios';
const isFullSizeOnly = ({ why }) => why === fullSizeOnly;

/** Hundreds of files take less than this. They share one line. */
const listedSecondsMin = 3;

const countsOf = ({ passed, failed, skipped }) =>
  `${passed} passed, ${failed.length} failed, ${skipped.length} skipped`;

/** Names each reason once, and below it the files with the tests that it concerns. */
function describeSkipped(skipped, label) {
  return [...Map.groupBy(skipped, ({ why }) => why)].flatMap(([why, tests]) => [
    `${label}: ${why.replaceAll('\n', '\n  ')}`,
    ...[...Map.groupBy(tests, ({ file }) => file)].map(([file, { length }]) => `  - ${file} (${length})`),
  ]);
}

/** The files, the slowest first. */
function describeTimes(times) {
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
 * The time per file, one line per suite, then the skipped and the failed tests. The last line is `N passed, N failed, N skipped`.
 *
 * @param results by suite: `name`, `seconds`, the number `passed`, and lists of `failed` ({ test, why }), `skipped` ({ file, why })
 *   and `times` ({ file, seconds })
 * @param {{ areAllRequired: boolean }} options with `areAllRequired`, a skipped test counts as failed, unless it
 *   has only the full size
 * @returns {{ text: string, hasPassed: boolean }}
 */
export function summarize(results, { areAllRequired }) {
  const isRequired = (test) => areAllRequired && !isFullSizeOnly(test);
  const counted = ({ passed, failed, skipped }) => ({
    passed,
    failed: [...failed, ...skipped.filter(isRequired)],
    skipped: skipped.filter((test) => !isRequired(test)),
  });
  const all = {
    passed: results.reduce((total, { passed }) => total + passed, 0),
    failed: results.flatMap(({ failed }) => failed),
    skipped: results.flatMap(({ skipped }) => skipped),
  };
  const lines = [
    ...describeTimes(results.flatMap(({ times = [] }) => times)),
    ...results.map(
      (result) => `${result.name}: ${countsOf(counted(result))}, ${result.seconds.toFixed(0)} s`,
    ),
    ...describeSkipped(counted(all).skipped, 'skipped'),
    ...describeSkipped(all.skipped.filter(isRequired), 'required, but skipped'),
    ...all.failed.map(({ test, why }) => `failed: ${test} (${why})`),
    countsOf(counted(all)),
  ];
  return { text: `${lines.join('\n')}\n`, hasPassed: counted(all).failed.length === 0 };
}
