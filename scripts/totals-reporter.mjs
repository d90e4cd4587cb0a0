/**
 * A vitest reporter that writes the totals for `scripts/test.mjs`: the number of passed tests, each failed or
 * skipped one with the reason, and the time of each file. vitest's own JSON has no reasons of skipped tests,
 * no files that fail to load, and no errors outside tests.
 */
import { writeFileSync } from 'node:fs';

/** @import { TestCase, TestModule } from 'vitest/node' */
/** @import { Totals } from './test-summary.mjs' */

/**
 * The first line of the error. Of a property also the second one, which has the seed that reproduces the
 * failure.
 *
 * @param {readonly { message?: string }[]} errors
 */
function reasonOf([error]) {
  const [first, second] = error?.message?.split('\n', 2) ?? [];
  return second?.startsWith('{ seed:') ? `${first} ${second}` : first || 'no reason given';
}

/**
 * The time in which a file occupies its worker, with its imports and hooks.
 *
 * @param {TestModule} module
 */
function timeOf(module) {
  const { prepareDuration, collectDuration, duration } = module.diagnostic();
  return { file: module.relativeModuleId, seconds: (prepareDuration + collectDuration + duration) / 1000 };
}

/**
 * Vitest reports the tests that the filter of tags leaves out as skipped.
 *
 * @param {TestCase} test
 */
const isSelected = ({ tags }) => process.env.ATOLL_SCENARIOS === 'full' || !tags.includes('long');

export default class TotalsReporter {
  /**
   * @param {readonly TestModule[]} modules
   * @param {readonly { message?: string }[]} unhandledErrors
   */
  onTestRunEnd(modules, unhandledErrors) {
    /** @type {Totals['failed']} */
    const failed = unhandledErrors.map((error) => ({ test: 'outside any test', why: reasonOf([error]) }));
    const skipped = [];
    let passed = 0;
    for (const module of modules) {
      const file = module.relativeModuleId;
      const tests = [...module.children.allTests()].filter(isSelected);
      /** @param {TestCase} test */
      const nameOf = (test) => `${file} > ${test.fullName}`;
      for (const test of tests) {
        const result = test.result();
        const note = result.state === 'skipped' ? result.note : undefined;
        if (result.state === 'passed') passed += 1;
        else if (result.state === 'failed')
          failed.push({ test: nameOf(test), file, why: reasonOf(result.errors) });
        else skipped.push({ file, why: note ?? 'no reason given' });
      }
      const failedOutsideTests = !module.ok() && !tests.some((test) => test.result().state === 'failed');
      if (failedOutsideTests) failed.push({ test: file, file, why: reasonOf(module.errors()) });
    }
    const totals = { passed, failed, skipped, times: modules.map(timeOf) };
    writeFileSync(/** @type {string} */ (process.env.ATOLL_TOTALS_FILE), JSON.stringify(totals));
  }
}
