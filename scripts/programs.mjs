/** Finds or installs the programs of this repository, before it is built and before any server starts. */
import { spawnSync } from 'node:child_process';
import { findPrograms } from '../libs/devstack/programs/find-programs.js';
import {
  findOrInstall,
  describeMissing,
  sayOnStandardError,
} from '../libs/devstack/programs/provide-programs.js';
import { stackPrograms } from '../libs/devstack/programs/stack-programs.js';
import { root } from './node.mjs';

/** `npm test` needs none of them. */
const onlyForSomeTests = ['go', 'python', 'prometheus', 'promtool', 'nginx', 'chromium', 'helm', 'strace'];

const isExternal = (server) =>
  Object.keys(process.env).some((name) => name.startsWith(`ATOLL_DEV_${server}_`));

/** Where a region has servers of its own, the stack finds out what the others need. */
const serverPrograms = () =>
  stackPrograms({ postgres: !isExternal('POSTGRES'), kafka: !isExternal('KAFKA') });

const onlyInWsl =
  process.platform === 'win32'
    ? 'On Windows, Postgres, Kafka and Unix tools need WSL: `wsl --install`. `npm start` runs without it.'
    : undefined;

/** Returns whether the program can go on. Otherwise it has printed what is missing, and has set the exit code. */
export async function hasPrograms({ forAllTests = false } = {}) {
  if (onlyInWsl !== undefined) {
    sayOnStandardError(onlyInWsl);
    process.exitCode = 1;
    return false;
  }
  const required = serverPrograms();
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

const succeeds = (program, ...args) => spawnSync(program, args, { cwd: root, stdio: 'ignore' }).status === 0;
const whyMissing = ({ missing }) => (missing.length === 0 ? undefined : describeMissing(missing));

/** For each of the `needs` in test-suites.mjs: what to install, or undefined if this machine has it. */
export async function findUnmetNeeds() {
  const servers = onlyInWsl ?? whyMissing(await findOrInstall(serverPrograms(), sayOnStandardError));
  const java = onlyInWsl ?? whyMissing(await findPrograms(['java']));
  const hasShell =
    onlyInWsl === undefined && succeeds('bash', '-c', 'type sh cat mkdir mktemp sleep touch tr');
  const hasGit = succeeds('git', '-c', 'safe.directory=*', 'ls-files', '--error-unmatch', 'package.json');
  return {
    servers,
    // The command that installs the servers also installs Java.
    java: java && (servers ?? java),
    unix: onlyInWsl,
    shell: hasShell ? undefined : (onlyInWsl ?? 'Install bash and coreutils.'),
    git: hasGit ? undefined : 'Install Git, and get this repository with `git clone`.',
  };
}
