/** The last lines of a test run. */

const countsOf = ({ passed, failed, skipped }) =>
  `${passed} passed, ${failed.length} failed, ${skipped.length} skipped`;

/** Names each reason once, and below it the files with the tests that it concerns. */
function describeSkipped(skipped, label) {
  return [...Map.groupBy(skipped, ({ why }) => why)].flatMap(([why, tests]) => [
    `${label}: ${why.replaceAll('\n', '\n  ')}`,
    ...[...Map.groupBy(tests, ({ file }) => file)].map(([file, { length }]) => `  - ${file} (${length})`),
  ]);
}

/**
 * One line per suite, then the skipped and the failed tests. The last line is `N passed, N failed, N skipped`.
 *
 * @param results by suite: `name`, `seconds`, the number `passed`, and lists of `failed` ({ test, why }) and `skipped` ({ file, why })
 * @param {{ areAllRequired: boolean }} options with `areAllRequired`, a skipped test counts as failed
 * @returns {{ text: string, hasPassed: boolean }}
 */
export function summarize(results, { areAllRequired }) {
  const counted = ({ passed, failed, skipped }) =>
    areAllRequired ? { passed, failed: [...failed, ...skipped], skipped: [] } : { passed, failed, skipped };
  const all = {
    passed: results.reduce((total, { passed }) => total + passed, 0),
    failed: results.flatMap(({ failed }) => failed),
    skipped: results.flatMap(({ skipped }) => skipped),
  };
  const lines = [
    ...results.map(
      (result) => `${result.name}: ${countsOf(counted(result))}, ${result.seconds.toFixed(0)} s`,
    ),
    ...describeSkipped(all.skipped, areAllRequired ? 'required, but skipped' : 'skipped'),
    ...all.failed.map(({ test, why }) => `failed: ${test} (${why})`),
    countsOf(counted(all)),
  ];
  return { text: `${lines.join('\n')}\n`, hasPassed: counted(all).failed.length === 0 };
}
