/** Finds or installs the programs of this repository, before it is built and before any server starts. */
import {
  findOrInstall,
  describeMissing,
  sayOnStandardError,
} from '../libs/devstack/programs/provide-programs.js';
import { stackPrograms } from '../libs/devstack/programs/stack-programs.js';

/** `npm test` needs none of them. */
const onlyForSomeTests = ['go', 'python', 'prometheus', 'promtool', 'nginx', 'chromium', 'helm'];

const isExternal = (server) =>
  Object.keys(process.env).some((name) => name.startsWith(`ATOLL_DEV_${server}_`));

/** Returns whether the program can go on. Otherwise it has printed what is missing, and has set the exit code. */
export async function hasPrograms({ forAllTests = false } = {}) {
  // Where a region has servers of its own, the stack finds out what the others need.
  const required = stackPrograms({ postgres: !isExternal('POSTGRES'), kafka: !isExternal('KAFKA') });
  const wanted = forAllTests ? [...required, ...onlyForSomeTests] : required;
  const { missing } = await findOrInstall(wanted, sayOnStandardError);
  if (missing.length === 0) return true;
  sayOnStandardError(describeMissing(missing));
  if (missing.some(({ name }) => required.includes(name))) {
    process.exitCode = 1;
    return false;
  }
  sayOnStandardError('Without them, the tests that need them are skipped, and the run fails.\n');
  return true;
}
