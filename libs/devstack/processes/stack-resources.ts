import { DevStackError } from '../errors.js';
import { tryLock, unlock } from '../programs/file-lock.js';
import { identify, isAlive, signal, type ProcessIdentity } from './processes.js';
import { cleanUpStack } from './cleanup.js';
import { emptyRecord, writeRecord, type RecordedProcess } from './stack-record.js';

/**
 * Everything that a development stack has started or created and must remove at its end: processes,
 * directories, locks.
 *
 * Each change is on disk before the call returns. So the cleanup watcher knows of everything, even if this
 * process is killed.
 */
export class StackResources {
  private readonly record;
  private holders: readonly ProcessIdentity[] = [];
  private closed = false;

  readonly runDirectory: string;

  constructor(runDirectory: string, keepsData: boolean) {
    this.runDirectory = runDirectory;
    this.record = emptyRecord(keepsData);
    this.write();
  }

  /** Sets the processes that hold the locks: this process and its cleanup watcher. */
  setHolders(holders: readonly ProcessIdentity[]): void {
    this.holders = holders;
  }

  /** Rejects new resources from now on: the clean-up has started and would miss them. */
  close(): void {
    this.closed = true;
  }

  /**
   * Adds a process that was just spawned. Without a pid the spawn has failed, and the result is `undefined`.
   *
   * @throws DevStackError after `close`; the process is then killed
   */
  addProcess(pid: number | undefined, kind: RecordedProcess['kind']): RecordedProcess | undefined {
    const identity = pid === undefined ? undefined : identify(pid);
    if (identity === undefined) return undefined;
    if (this.closed) signal(identity, 'SIGKILL');
    this.rejectWhenClosed();
    const recorded = { ...identity, kind };
    this.record.processes = [...this.record.processes.filter(isAlive), recorded];
    this.write();
    return recorded;
  }

  /** Must be called before the directory is created, so that a crash in between leaves nothing behind. */
  addTemporaryDirectory(directory: string): void {
    this.rejectWhenClosed();
    this.record.temporaryDirectories.push(directory);
    this.write();
  }

  /** Must be called when the directory was moved or deleted. */
  removeTemporaryDirectory(directory: string): void {
    this.record.temporaryDirectories = this.record.temporaryDirectories.filter((one) => one !== directory);
    this.write();
  }

  addPostgresDirectory(directory: string): void {
    this.rejectWhenClosed();
    this.record.postgresDirectories.push(directory);
    this.write();
  }

  /**
   * Takes a lock file. Returns false if another running stack holds it.
   *
   * If the holder has crashed, everything that its stack left behind is removed first.
   */
  async lock(path: string): Promise<boolean> {
    this.rejectWhenClosed();
    const attempt = tryLock(path, { holders: this.holders, runDirectory: this.runDirectory });
    if (attempt.kind === 'held') return false;
    this.record.locks.push({ path: attempt.path, nonce: attempt.nonce });
    this.write();
    if (attempt.after?.runDirectory !== undefined) await cleanUpStack(attempt.after.runDirectory);
    return true;
  }

  unlock(path: string): void {
    for (const lock of this.record.locks.filter((one) => one.path === path)) unlock(lock);
    this.record.locks = this.record.locks.filter((one) => one.path !== path);
    this.write();
  }

  private rejectWhenClosed(): void {
    if (this.closed)
      throw new DevStackError('start_failed', 'the development stack was stopped while it was starting');
  }

  private write(): void {
    if (!this.closed) writeRecord(this.runDirectory, this.record);
  }
}
