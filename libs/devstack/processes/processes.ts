import { realpathSync } from 'node:fs';
import { sep } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  hasEnded,
  identify,
  isAlive,
  processTable,
  type ProcessIdentity,
} from '@atoll/devstack/programs/process-table.js';

export { identify, isAlive, type ProcessIdentity };

/** Whether the process is suspended. After SIGSTOP, a busy machine lets it run for a moment. */
export function isSuspended(pid: number): boolean {
  return processTable.row(pid)?.state === 'T';
}

/** All running children of the given processes, at any depth. */
export function descendants(roots: readonly ProcessIdentity[]): ProcessIdentity[] {
  const rows = processTable.rows().filter((candidate) => !hasEnded(candidate));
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
 * This finds processes that were started but not yet recorded when their parent died.
 */
export function processesWorkingIn(directories: readonly string[]): ProcessIdentity[] {
  // On macOS, the directory for temporary files is behind a symbolic link.
  const roots = directories.map(realPathOf);
  return processTable
    .workingDirectories()
    .filter(
      ({ pid, path }) => pid !== process.pid && roots.some((root) => (path + sep).startsWith(root + sep)),
    )
    .flatMap(({ pid }) => identify(pid) ?? []);
}

function realPathOf(directory: string): string {
  try {
    return realpathSync(directory);
  } catch {
    return directory;
  }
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
