import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { unlock } from '@atoll/devstack/programs/file-lock.js';
import {
  descendants,
  identify,
  processesWorkingIn,
  killTree,
  signal,
  waitUntilGone,
  type ProcessIdentity,
} from '@atoll/devstack/processes/processes.js';
import { readRecord, type RecordedProcess } from '@atoll/devstack/processes/stack-record.js';

/** Time for an orderly shutdown of servers whose data is kept. After it they are killed. */
const orderlyShutdownMillisMax = 3_000;
/** Time for an immediate shutdown of Postgres. A kill would leave its shared memory behind. */
const immediateShutdownMillisMax = 1_500;

/** The signal that stops a server. */
function stopSignal(kind: RecordedProcess['kind'], keepsData: boolean): NodeJS.Signals {
  if (kind === 'postgres') return keepsData ? 'SIGINT' : 'SIGQUIT';
  return kind === 'kafka' && keepsData ? 'SIGTERM' : 'SIGKILL';
}

/**
 * Sends each process its stop signal, and kills those that still run after some time, with all their
 * children.
 */
async function endProcesses(processes: readonly RecordedProcess[], keepsData: boolean): Promise<void> {
  const children = descendants(processes);
  for (const one of processes) signal(one, stopSignal(one.kind, keepsData));
  const all: ProcessIdentity[] = [...processes, ...children];
  const millisMax = keepsData ? orderlyShutdownMillisMax : immediateShutdownMillisMax;
  if (!(await waitUntilGone(all, millisMax))) await killTree(all);
}

/**
 * Removes the System V shared memory segment that a killed Postgres leaves behind.
 *
 * Line 7 of `postmaster.pid` has its key and id. Both must match, and the process in line 1 must have ended.
 */
function removeSharedMemory(dataDirectory: string): void {
  try {
    const lines = readFileSync(join(dataDirectory, 'postmaster.pid'), 'utf8').split('\n');
    const [key, id] = (lines[6] ?? '').trim().split(/\s+/);
    // The pid is negative in single-user mode.
    if (key === undefined || id === undefined || identify(Math.abs(Number(lines[0]))) !== undefined) return;
    const hexKey = `0x${BigInt.asUintN(32, BigInt(key)).toString(16).padStart(8, '0')}`;
    // Linux and macOS print the columns in different orders.
    const exists = execFileSync('ipcs', ['-m'], { encoding: 'utf8' })
      .split('\n')
      .map((segment) => segment.split(/\s+/))
      .some((columns) => columns.includes(hexKey) && columns.includes(id));
    if (exists) execFileSync('ipcrm', ['-m', id], { stdio: 'ignore' });
  } catch {
    // There is no pid file after an orderly shutdown. Without ipcs or ipcrm, 56 bytes stay until the next
    // boot.
  }
}

/**
 * Ends all processes of the stack whose record is in `runDirectory`, and removes its files and locks.
 *
 * The record is removed last, so that an interrupted clean-up can be retried. Without a record, nothing
 * happens.
 */
export async function cleanUpStack(runDirectory: string): Promise<void> {
  const record = readRecord(runDirectory);
  if (record === undefined) return;
  await endProcesses(record.processes, record.keepsData);
  await killTree(processesWorkingIn([...record.temporaryDirectories, runDirectory]));
  for (const directory of record.postgresDirectories) removeSharedMemory(directory);
  for (const directory of record.temporaryDirectories) await remove(directory);
  for (const lock of record.locks) unlock(lock);
  await remove(runDirectory);
}

/**
 * Removes the files of a directory concurrently. `rmSync` would wait for the disk after each of several
 * thousand files.
 */
function remove(directory: string): Promise<void> {
  return rm(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 });
}
