/** Runs before each test file. If the file uses the seed, the error of a failed test ends with that seed. */
import { relative } from 'node:path';
import { beforeEach } from 'vitest';
import { repositoryRoot } from './paths.js';
import { testSeed } from './test-seed.js';

testSeed.isUsed = false;

beforeEach(({ task, onTestFailed }) => {
  onTestFailed(() => {
    const error = task.result?.errors?.[0];
    if (error === undefined || !testSeed.isUsed) return;
    const size = process.env.ATOLL_SCENARIOS === 'full' ? ' ATOLL_SCENARIOS=full' : '';
    // The tests of a file share their regions, so one test alone gets other numbers.
    const file = relative(repositoryRoot, task.file.filepath);
    error.message += `\nTo rerun with this seed: ATOLL_SEED=${testSeed.value}${size} npm run test:one -- ${file}`;
  });
});
