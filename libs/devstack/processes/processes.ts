import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { sep } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

/** Identifies a process, also after its pid was given to another process. */
export interface ProcessIdentity {
  readonly pid: number;
  /** Opaque. On Linux: clock ticks since boot. Elsewhere: the start date. */
  readonly startedAt: string;
}

interface ProcessRow extends ProcessIdentity {
  readonly parent: number;
  /** The letter that `ps` shows, such as T for a suspended process. */
  readonly state: string | undefined;
}

const onLinux = process.platform === 'linux';

function rowOnLinux(pid: number): ProcessRow | undefined {
  let stat: string;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
  } catch {
    return undefined;
  }
  // The command name in parentheses may contain spaces and parentheses: fields are counted from the last parenthesis.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { pid, parent: Number(fields[1]), state: fields[0], startedAt: fields[19] ?? '' };
}

function rowsElsewhere(...selection: string[]): ProcessRow[] {
  let table: string;
  try {
    table = execFileSync('ps', ['-o', 'pid=,ppid=,state=,lstart=', ...selection], { encoding: 'utf8' });
  } catch {
    return [];
  }
  return table.split('\n').flatMap((line) => {
    const [pid, parent, state, ...started] = line.trim().split(/\s+/);
    if (pid === undefined || pid === '') return [];
    return [{ pid: Number(pid), parent: Number(parent), state: state?.[0], startedAt: started.join(' ') }];
  });
}

function row(pid: number): ProcessRow | undefined {
  const found = onLinux ? rowOnLinux(pid) : rowsElsewhere('-p', String(pid))[0];
  return found === undefined || hasEnded(found) ? undefined : found;
}

/** Whether the process is a zombie, or about to be removed. */
function hasEnded({ state }: ProcessRow): boolean {
  return state === 'Z' || state === 'X';
}

function allPids(): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number);
}

function allRows(): ProcessRow[] {
  if (!onLinux) return rowsElsewhere('-A');
  return allPids().flatMap((pid) => rowOnLinux(pid) ?? []);
}

/** The identity of a running process; `undefined` if there is none with this pid. A zombie does not count. */
export function identify(pid: number): ProcessIdentity | undefined {
  const found = row(pid);
  return found && { pid, startedAt: found.startedAt };
}

export function isAlive(identity: ProcessIdentity): boolean {
  return row(identity.pid)?.startedAt === identity.startedAt;
}

/** Whether the process is suspended. After SIGSTOP, a busy machine lets it run for a moment. */
export function isSuspended(pid: number): boolean {
  return row(pid)?.state === 'T';
}

/** All running children of the given processes, at any depth. */
export function descendants(roots: readonly ProcessIdentity[]): ProcessIdentity[] {
  const rows = allRows().filter((candidate) => !hasEnded(candidate));
  const found: ProcessIdentity[] = [];
  let parents = new Set(roots.filter(isAlive).map(({ pid }) => pid));
  while (parents.size > 0) {
    const children = rows.filter(({ parent }) => parents.has(parent));
    found.push(...children.map(({ pid, startedAt }) => ({ pid, startedAt })));
    parents = new Set(children.map(({ pid }) => pid));
  }
  return found;
}

/**
 * The running processes whose working directory is in one of these directories.
 *
 * This finds processes that were started but not yet recorded when their parent died. Empty except on Linux, and without
 * the processes that this user may not inspect.
 */
export function processesWorkingIn(directories: readonly string[]): ProcessIdentity[] {
  if (!onLinux || directories.length === 0) return [];
  return allPids().flatMap((pid) => {
    if (pid === process.pid) return [];
    let workingDirectory: string;
    try {
      workingDirectory = readlinkSync(`/proc/${pid}/cwd`);
    } catch {
      return [];
    }
    const inside = directories.some(
      (directory) => workingDirectory === directory || workingDirectory.startsWith(directory + sep),
    );
    return inside ? (identify(pid) ?? []) : [];
  });
}

/** Sends a signal, if the process still runs. */
export function signal(identity: ProcessIdentity, name: NodeJS.Signals): void {
  if (!isAlive(identity)) return;
  try {
    process.kill(identity.pid, name);
  } catch {
    // It has ended since the check.
  }
}

/** Waits until all processes have ended. Returns false if one still runs after `millisMax`. */
export async function waitUntilGone(
  identities: readonly ProcessIdentity[],
  millisMax: number,
): Promise<boolean> {
  const deadline = performance.now() + millisMax;
  while (identities.some(isAlive)) {
    if (performance.now() > deadline) return false;
    await sleep(10);
  }
  return true;
}

/**
 * Kills processes and all their children at once, like a power failure, and waits until all are gone.
 *
 * They are suspended first, so that they cannot fork between the listing of their children and the kill.
 */
export async function killTree(roots: readonly ProcessIdentity[]): Promise<void> {
  const running = roots.filter(isAlive);
  for (const root of running) signal(root, 'SIGSTOP');
  const doomed = [...running, ...descendants(running)];
  for (const victim of doomed) signal(victim, 'SIGKILL');
  await waitUntilGone(doomed, 10_000);
}
