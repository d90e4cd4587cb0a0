/**
 * A lock between the processes of one machine. The next process takes over the lock of a process that died.
 *
 * No library can do this job: the scripts take the lock to install Node, before `npm ci` has run.
 */
import { randomUUID } from 'node:crypto';
import {
  closeSync,
  fstatSync,
  linkSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasProcess } from './has-process.js';
import { identify, isAlive } from './process-table.js';

/** @import { ProcessIdentity } from './process-table.js' */

/**
 * @typedef {object} LockOwner
 * @property {readonly ProcessIdentity[]} holders the lock is held while any of them runs
 * @property {string} [runDirectory] has the record of the holder's stack. The next holder uses it to clean up
 *   after a crash.
 */

/** @typedef {LockOwner & { readonly nonce: string }} LockContent */

/**
 * @typedef {{ kind: 'acquired', path: string, nonce: string, after?: LockContent }
 *   | { kind: 'held', by?: LockContent }} LockAttempt
 */

const pollMillis = 100;

/**
 * The start time of a holder that no process table lists. Its pid alone then identifies it. So on Windows,
 * the lock of a killed build stays while another process has its pid.
 */
const unknownStart = '';

/**
 * Waits for the lock at `path`, and holds it while `work` runs.
 *
 * @template T
 * @param {string} path
 * @param {() => Promise<T>} work
 * @returns {Promise<T>}
 */
export async function withLock(path, work) {
  mkdirSync(dirname(path), { recursive: true });
  const owner = { holders: [thisProcess()] };
  let lock;
  while ((lock = tryLock(path, owner)).kind === 'held') await sleep(pollMillis);
  try {
    return await work();
  } finally {
    unlock(lock);
  }
}

/**
 * This process as the holder of a lock.
 *
 * @returns {ProcessIdentity}
 */
export function thisProcess() {
  // Windows has neither `/proc` nor `ps`.
  const identity = process.platform === 'win32' ? undefined : identify(process.pid);
  return identity ?? { pid: process.pid, startedAt: unknownStart };
}

/**
 * Tries once to take the lock at `path`. A stale lock is taken over; `after` is then its content, if it was
 * of this user.
 *
 * A stale lock is replaced only under a second lock, `<path>.takeover`. Without it, of two processes that see
 * the same stale lock, the second could replace the new lock of the first.
 *
 * @param {string} path
 * @param {LockOwner} owner
 * @returns {LockAttempt}
 */
export function tryLock(path, owner) {
  const nonce = randomUUID();
  const draft = `${path}.${nonce}`;
  writeFileSync(draft, JSON.stringify({ nonce, ...owner }), { mode: 0o644 });
  try {
    // link() fails if the name exists, and the new file is complete at once.
    linkSync(draft, path);
    return { kind: 'acquired', path, nonce };
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EEXIST') throw error;
    return takeOver(path, owner, { draft, nonce });
  } finally {
    rmSync(draft, { force: true });
  }
}

/**
 * @param {string} path
 * @param {LockOwner} owner
 * @param {{ draft: string, nonce: string }} mine
 * @returns {LockAttempt}
 */
function takeOver(path, owner, mine) {
  const before = readLock(path);
  if (before === undefined || !isStale(before)) return { kind: 'held', by: before };
  const guard = tryLock(`${path}.takeover`, owner);
  if (guard.kind === 'held') return { kind: 'held', by: before };
  try {
    if (readLock(path)?.nonce !== before.nonce) return { kind: 'held' };
    const isOwn = readOwnLock(path)?.nonce === before.nonce;
    renameSync(mine.draft, path);
    return { kind: 'acquired', path, nonce: mine.nonce, ...(isOwn && { after: before }) };
  } catch {
    return { kind: 'held', by: before }; // the file belongs to another user, and the directory is sticky
  } finally {
    rmSync(guard.path, { force: true });
  }
}

/**
 * Releases a lock, unless another process has taken it over.
 *
 * @param {{ path: string, nonce: string }} lock
 */
export function unlock(lock) {
  if (readLock(lock.path)?.nonce === lock.nonce) rmSync(lock.path, { force: true });
}

/**
 * True if no holder runs any more.
 *
 * @param {LockContent} lock
 */
export function isStale({ holders }) {
  return !holders.some((holder) =>
    holder.startedAt === unknownStart ? hasProcess(holder.pid) : isAlive(holder),
  );
}

/** @param {string} path */
export function readLock(path) {
  try {
    return parseLock(readFileSync(path, 'utf8'));
  } catch {
    return undefined;
  }
}

/**
 * The lock, if this user has written it. Users can share a data directory, and a run directory names
 * processes to stop and directories to remove.
 *
 * @param {string} path
 */
function readOwnLock(path) {
  let file;
  try {
    file = openSync(path, 'r');
    const isOwn = fstatSync(file).uid === process.getuid?.();
    return isOwn ? parseLock(readFileSync(file, 'utf8')) : undefined;
  } catch {
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/**
 * A file with other content has no holder. A power cut can leave an empty file, and Atoll 0.1 wrote only a
 * pid.
 *
 * @param {string} text
 * @returns {LockContent}
 */
function parseLock(text) {
  const abandoned = { nonce: '', holders: [] };
  try {
    const content = JSON.parse(text);
    return Array.isArray(content.holders) ? content : abandoned;
  } catch {
    return abandoned;
  }
}
