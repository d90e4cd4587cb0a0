/**
 * Runs this repository's programs on every system, with a Node that is new enough.
 *
 * This file must also run on an old Node, to say which one is needed. So it imports other files only after
 * that check.
 */
import { spawn } from 'child_process';
import { once } from 'events';
import { realpathSync } from 'fs';
import { dirname, join, sep } from 'path';
import { fileURLToPath, pathToFileURL } from 'url';

export const root = dirname(dirname(fileURLToPath(import.meta.url)));

/**
 * A path as Git, globs and links write it.
 *
 * @param {string} path
 */
export const withSlashes = (path) => path.split(sep).join('/');

const isWindows = process.platform === 'win32';
const parentCheckMillis = 100;

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
/** @type {(major: number, minor: number) => boolean} */
const isAtLeast = (wantedMajor, wantedMinor) =>
  major > wantedMajor || (major === wantedMajor && minor >= wantedMinor);

/**
 * Returns if the running Node can run Atoll. Otherwise runs this process again with a newer one, which is
 * found or installed, and never returns. On Windows, and on a Node that cannot install the npm packages
 * either, ends the process.
 *
 * A process that a script has started, such as that newer Node, also begins to watch its parent here.
 */
export async function useRecentNode() {
  if (process.env.ATOLL_PARENT_PID !== undefined) endWithParent();
  if (isAtLeast(22, 22)) return;
  if (isWindows || !isAtLeast(20, 19)) {
    process.stderr.write(
      `Atoll needs Node 22.22 or newer, but ${process.execPath} is version ${process.versions.node}.\n`,
    );
    process.stderr.write('Install a newer Node, and then run `npm ci` again.\n');
    process.exit(1);
  }
  const { providePrograms } = await import('../libs/devstack/programs/provide-programs.js');
  const { node } = await providePrograms(['node']).catch((error) => {
    process.stderr.write(`${error.message}\n`);
    process.exit(1);
  });
  // For npm and the scripts that this process starts.
  process.env.PATH = `${dirname(node.path)}:${process.env.PATH}`;
  await runInstead(node.path, [...process.execArgv, ...process.argv.slice(1)]);
}

/**
 * Acts as on SIGTERM when the parent of this process ends, or the script that called `runChild`.
 *
 * A killed parent cannot pass a signal on, and Windows has no signal to pass on.
 */
export function endWithParent() {
  const parent = process.ppid;
  const script = Number(process.env.ATOLL_PARENT_PID ?? parent);
  delete process.env.ATOLL_PARENT_PID;
  const timer = setInterval(() => {
    // Unix gives an orphan a new parent. Windows keeps the id of the ended one.
    if (process.ppid === parent && isRunning(script)) return;
    clearInterval(timer);
    // On Windows, a real signal would end this process without its handlers.
    if (!(/** @type {NodeJS.EventEmitter} */ (process).emit('SIGTERM', 'SIGTERM', 15)))
      process.exit(128 + 15);
  }, parentCheckMillis).unref();
}

/** @param {number} pid */
function isRunning(pid) {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code !== 'ESRCH';
  }
}

/**
 * Runs a module of this repository as if Node had been started with it, and with source maps.
 *
 * @param {string} program
 * @param {readonly string[]} args
 */
export async function runInThisProcess(program, args) {
  // A module compares this path with its own, in which Node has resolved links.
  const path = realpathSync(join(root, program));
  process.argv.splice(1, Infinity, path, ...args);
  process.setSourceMapsEnabled(true);
  await import(pathToFileURL(path).href);
}

/**
 * The program and the arguments that run npm. On Windows, `npm` is a batch file, which Node starts only
 * through a shell.
 *
 * @param {string[]} args
 * @returns {[string, string[]]}
 */
export function npmCommand(args) {
  const running = process.env.npm_execpath ?? '';
  if (running.endsWith('npm-cli.js')) return [process.execPath, [running, ...args]];
  const besideNode = join(dirname(process.execPath), 'node_modules', 'npm', 'bin', 'npm-cli.js');
  return isWindows ? [process.execPath, [besideNode, ...args]] : ['npm', args];
}

/** @typedef {{ cwd?: string, env?: NodeJS.ProcessEnv }} ChildOptions */

/**
 * @param {string} program
 * @param {readonly string[]} args
 * @param {ChildOptions} [options]
 */
function startChild(program, args, { cwd, env } = {}) {
  const ATOLL_PARENT_PID = String(process.pid);
  return spawn(program, args, { cwd, stdio: 'inherit', env: { ...process.env, ...env, ATOLL_PARENT_PID } });
}

/**
 * Runs a program in this terminal, and returns its exit code. If it calls `useRecentNode`, it ends with this
 * process.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @param {ChildOptions} [options]
 * @returns {Promise<number>}
 */
export async function runChild(program, args, options) {
  const [code] = await once(startChild(program, args, options), 'exit');
  return code ?? 1;
}

/**
 * Builds if sources have changed, and returns whether it succeeded. The build has a process of its own,
 * because the bundler keeps its memory and its signal handlers.
 *
 * @param {string[]} options
 */
export async function buildInChild(...options) {
  return (await runChild(process.execPath, ['scripts/run.mjs', 'build', ...options], { cwd: root })) === 0;
}

/**
 * Runs a program as a child, passes signals on to it, and ends as it does. Never returns.
 *
 * @param {string} program
 * @param {readonly string[]} args
 */
async function runInstead(program, args) {
  const child = startChild(program, args);
  /** @type {NodeJS.Signals[]} */
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'];
  // A terminal sends Ctrl-C to the whole process group, the child included: passed on, it would count twice.
  for (const signal of signals) {
    process.on(signal, () => {
      if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
    });
  }
  child.once('exit', (code, signal) => {
    if (signal === null) process.exit(code ?? 1);
    for (const each of signals) process.removeAllListeners(each);
    process.kill(process.pid, signal);
  });
  await new Promise(() => undefined);
}
