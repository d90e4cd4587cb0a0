/**
 * Runs this repository's programs with a Node that is new enough.
 *
 * This file must also run on an old Node, to say which one is needed. So it imports other files only after that check.
 */
import { dirname } from 'path';
import { fileURLToPath } from 'url';

export const root = dirname(dirname(fileURLToPath(import.meta.url)));

const [major, minor] = process.versions.node.split('.').map(Number);
const isAtLeast = (wantedMajor, wantedMinor) =>
  major > wantedMajor || (major === wantedMajor && minor >= wantedMinor);

/**
 * Returns if the running Node can run Atoll. Otherwise runs this process again with a newer one, which is found or installed,
 * and never returns. On a Node that cannot install the npm packages either, ends the process.
 */
export async function useRecentNode() {
  if (isAtLeast(22, 22)) return;
  if (!isAtLeast(20, 19)) {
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
 * Runs a program instead of this script: signals, terminal and exit code are the program's own. Never returns.
 *
 * Node can replace the process since 22.15. Before that, the program runs as a child: signals are passed on.
 */
export async function runInstead(program, args) {
  if (typeof process.execve === 'function') process.execve(program, [program, ...args], process.env);

  const { spawn } = await import('child_process');
  const child = spawn(program, args, { stdio: 'inherit' });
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
