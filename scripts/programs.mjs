/** Finds or installs the programs of this repository, before it is built and before any server starts. */
import { spawnSync } from 'node:child_process';
import { findPrograms } from '../libs/devstack/programs/find-programs.js';
import {
  findOrInstall,
  describeMissing,
  sayOnStandardError,
} from '../libs/devstack/programs/provide-programs.js';
import { findStackPrograms } from '../libs/devstack/programs/stack-programs.js';
import { root } from './node.mjs';

/**
 * `npm test` needs none of them.
 *
 * @type {import('../libs/devstack/programs/programs.js').ProgramName[]}
 */
const onlyForSomeTests = [
  'go',
  'python',
  'prometheus',
  'promtool',
  'nginx',
  'chromium',
  'helm',
  'strace',
  'jq',
];

/** @param {string} server */
const isExternal = (server) =>
  Object.keys(process.env).some((name) => name.startsWith(`ATOLL_DEV_${server}_`));

/** Why the servers cannot run, or undefined. If a region has its own server, the stack checks the others. */
async function whyNoServers() {
  const servers = { postgres: !isExternal('POSTGRES'), kafka: !isExternal('KAFKA') };
  return (await findStackPrograms(servers, sayOnStandardError)).problem;
}

/** Returns whether the program can go on. Otherwise it has printed what is missing, and set the exit code. */
export async function hasPrograms({ forAllTests = false } = {}) {
  const problem = await whyNoServers();
  if (problem !== undefined) {
    sayOnStandardError(problem);
    process.exitCode = 1;
    return false;
  }
  const { missing } = await findOrInstall(forAllTests ? onlyForSomeTests : [], sayOnStandardError);
  if (missing.length > 0) {
    sayOnStandardError(describeMissing(missing));
    sayOnStandardError('Without them, the tests that need them are skipped, and the run fails.\n');
  }
  return true;
}

/** @type {(program: string, ...args: string[]) => boolean} */
const succeeds = (program, ...args) => spawnSync(program, args, { cwd: root, stdio: 'ignore' }).status === 0;

/**
 * For each word that a test file can have after `@needs`: what to do, or undefined if this machine has it.
 */
export async function findUnmetNeeds() {
  const servers = await whyNoServers();
  const hasJava = (await findPrograms(['java'])).missing.length === 0;
  const unix = process.platform === 'win32' ? 'These tests need Unix: run them in WSL.' : undefined;
  const hasShell = succeeds('bash', '-c', 'type sh cat mkdir mktemp sleep touch tr');
  const hasGit = succeeds('git', '-c', 'safe.directory=*', 'ls-files', '--error-unmatch', 'package.json');
  return {
    servers,
    // The command that installs the servers also installs Java.
    java: unix ?? (hasJava ? undefined : (servers ?? 'Install Java.')),
    unix,
    shell: unix ?? (hasShell ? undefined : 'Install bash and coreutils.'),
    git: hasGit ? undefined : 'Install Git, and get this repository with `git clone`.',
  };
}
