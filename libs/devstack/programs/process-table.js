import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

/**
 * @typedef {object} ProcessRow
 * @property {number} pid
 * @property {number} parent
 * @property {string | undefined} state the letter that `ps` shows, such as T for a suspended process
 * @property {string} startedAt opaque. In `/proc`: clock ticks since boot. With `ps`: the start date.
 */

/**
 * Identifies a process, even after its pid was given to another process.
 *
 * @typedef {{ readonly pid: number, readonly startedAt: string }} ProcessIdentity
 */

/**
 * The processes of this machine. It has two readers, because a minimal Linux has no `ps`, and macOS has no
 * `/proc`.
 *
 * @typedef {object} ProcessTable
 * @property {(pid: number) => ProcessRow | undefined} row
 * @property {() => ProcessRow[]} rows
 * @property {() => { pid: number, path: string }[]} workingDirectories real paths, of the processes that this
 *   user may inspect
 */

/** @type {ProcessTable} */
const procTable = {
  row: readProcRow,
  rows: () => listProcPids().flatMap((pid) => readProcRow(pid) ?? []),
  workingDirectories: () =>
    listProcPids().flatMap((pid) => {
      try {
        return [{ pid, path: readlinkSync(`/proc/${pid}/cwd`) }];
      } catch {
        return [];
      }
    }),
};

/**
 * Uses only options that Linux and macOS share, so that its tests run on both.
 *
 * @type {ProcessTable}
 */
export const psTable = {
  row: (pid) => readPsRows('-p', String(pid))[0],
  rows: () => readPsRows('-A'),
  workingDirectories() {
    const fields = outputOf('lsof', ['-w', '-n', '-P', '-d', 'cwd', '-F', 'pfn']);
    return [...fields.matchAll(/^p(\d+)\nfcwd\nn(.*)$/gm)].map(([, pid, name = '']) => ({
      pid: Number(pid),
      // Bytes outside ASCII are printed as \xNN.
      path: name.replaceAll(/(\\x[\da-f]{2})+/g, (run) =>
        Buffer.from(run.replaceAll('\\x', ''), 'hex').toString(),
      ),
    }));
  },
};

export const processTable = process.platform === 'linux' ? procTable : psTable;

/**
 * Whether the process is a zombie, or about to be removed.
 *
 * @param {ProcessRow} row
 */
export function hasEnded({ state }) {
  return state === 'Z' || state === 'X';
}

/**
 * The identity of a running process; `undefined` if there is none with this pid. A zombie does not count.
 *
 * @param {number} pid
 * @returns {ProcessIdentity | undefined}
 */
export function identify(pid) {
  const row = processTable.row(pid);
  return row === undefined || hasEnded(row) ? undefined : { pid, startedAt: row.startedAt };
}

/** @param {ProcessIdentity} identity */
export function isAlive({ pid, startedAt }) {
  return identify(pid)?.startedAt === startedAt;
}

function listProcPids() {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number);
}

/**
 * @param {number} pid
 * @returns {ProcessRow | undefined}
 */
function readProcRow(pid) {
  let stat;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
  } catch {
    return undefined;
  }
  // The command name in parentheses may contain spaces and parentheses: fields are counted from the last
  // parenthesis.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { pid, parent: Number(fields[1]), state: fields[0], startedAt: fields[19] ?? '' };
}

/**
 * @param {string[]} selection
 * @returns {ProcessRow[]}
 */
function readPsRows(...selection) {
  // In POSIX, the header after `=` extends to the end of its argument.
  const columns = ['pid', 'ppid', 'state', 'lstart'].flatMap((column) => ['-o', `${column}=`]);
  return outputOf('ps', [...columns, ...selection])
    .split('\n')
    .flatMap((line) => {
      const [pid, parent, state, ...started] = line.trim().split(/\s+/);
      if (pid === undefined || pid === '') return [];
      return [{ pid: Number(pid), parent: Number(parent), state: state?.[0], startedAt: started.join(' ') }];
    });
}

/**
 * Ignores the exit code, which is 1 if a process has just ended.
 *
 * @param {string} command
 * @param {readonly string[]} args
 */
function outputOf(command, args) {
  // Processes with different languages and time zones compare their start dates.
  const env = { PATH: `/bin:/usr/bin:/usr/sbin:${process.env['PATH']}`, LC_ALL: 'C', TZ: 'UTC' };
  const { stdout, error } = spawnSync(command, args, {
    cwd: '/',
    env,
    encoding: 'utf8',
    maxBuffer: Infinity,
  });
  // An empty table would mean that all processes have ended.
  if (error !== undefined) throw error;
  return stdout;
}
