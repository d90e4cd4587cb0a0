/**
 * Runs before each test file of this folder. The tests install as users do: by range, and without a lock
 * file. A new release of any package could then fail them. So npm and pnpm ignore the releases after a date.
 */
import { execFileSync } from 'node:child_process';
import { repositoryRoot } from '../paths.js';
import { searchSeconds } from '../search.js';

/** The time of the last change of our dependencies. All the versions that they name existed then. */
function lastUpdateMillis(): number {
  const git = (...args: string[]): string =>
    execFileSync(
      'git',
      ['-c', 'safe.directory=*', ...args, '--', 'package-lock.json', 'examples/*/package.json'],
      {
        cwd: repositoryRoot,
        encoding: 'utf8',
      },
    );
  const isCommitted = git('status', '--porcelain') === '';
  return isCommitted ? 1_000 * Number(git('log', '-1', '--format=%ct')) : Date.now();
}

export const releasesUntilMillis = searchSeconds === undefined ? lastUpdateMillis() : 1_000 * searchSeconds;

process.env.npm_config_before = new Date(releasesUntilMillis).toISOString();
// pnpm takes no date, but an age in minutes.
const ageMinutes = Math.max(0, Math.floor((Date.now() - releasesUntilMillis) / 60_000));
process.env.pnpm_config_minimum_release_age = String(ageMinutes);
