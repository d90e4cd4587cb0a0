import { spawn, type ChildProcess, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Readable } from 'node:stream';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { identify, killTree, type ProcessIdentity } from '@atoll/devstack/processes/processes.js';
import { hideVariables } from './hide-secrets.js';

/** A fault of a real deployment: a shell command, and the one that ends what it does. */
export interface Fault {
  readonly run: string;
  /** Must also succeed if `run` was interrupted, or did nothing. */
  readonly revert: string;
  /** Without it, the drill fails if no region and no client notices the fault. */
  readonly mayGoUnnoticed?: boolean;
}

/** The stored data with which the next run of a drill can end a fault. */
interface Pending {
  readonly revert: string;
  /** The command of the fault. It still runs if only the drill was killed. */
  process?: ProcessIdentity | undefined;
}

/** A command that ends a fault has failed. The fault may still exist. */
class RevertFailed extends Error {
  override readonly name = 'RevertFailed';
}

/**
 * Begins and ends the faults of a real deployment. The commands that end them are in a file before a fault
 * begins, so a drill that was killed can end them when it starts again.
 */
export class PendingReverts {
  /** The command of a fault that is running. */
  private fault: ChildProcess | undefined;
  private isStopping = false;
  /** Ends with the last command. Commands run one after another. */
  private turn: Promise<unknown> = Promise.resolve();

  private constructor(
    private readonly file: string,
    private readonly say: (line: string) => void,
    /** The pending reverts, in the order of their faults. */
    private readonly pending: Pending[],
  ) {}

  static async open(file: string, say: (line: string) => void): Promise<PendingReverts> {
    await mkdir(dirname(file), { recursive: true });
    const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return '[]';
      throw error;
    });
    return new PendingReverts(file, say, parseJson(text) as Pending[]);
  }

  get count(): number {
    return this.pending.length;
  }

  /**
   * Runs the command of a fault.
   *
   * @throws Error if it fails
   */
  begin({ run, revert }: Fault): Promise<void> {
    return this.inTurn(async () => {
      const entry: Pending = { revert };
      this.pending.push(entry);
      await this.save();
      // From here until the command has started, `stop` cannot come in between.
      if (this.isStopping) throw new Error('the drill is stopping');
      const child = this.start(run);
      this.fault = child;
      const ended = problemOf(run, child);
      if (child.pid !== undefined) entry.process = identify(child.pid);
      await this.save();
      const problem = await ended;
      this.fault = undefined;
      if (problem !== undefined) throw new Error(problem);
    });
  }

  /**
   * Ends the latest fault.
   *
   * @throws RevertFailed
   */
  endLatest(): Promise<void> {
    return this.inTurn(() => this.revertLatest());
  }

  /**
   * Ends all faults, the latest first.
   *
   * @throws RevertFailed
   */
  endAll(): Promise<void> {
    return this.inTurn(async () => {
      while (this.pending.length > 0) await this.revertLatest();
    });
  }

  /**
   * Interrupts the command of a fault that is running, ends all faults, and begins no other.
   *
   * @throws RevertFailed
   */
  stop(): Promise<void> {
    this.isStopping = true;
    try {
      if (this.fault?.pid !== undefined) process.kill(-this.fault.pid, 'SIGTERM');
    } catch {
      // It has just ended.
    }
    return this.endAll();
  }

  private inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.turn.then(work);
    this.turn = result.catch(() => undefined);
    return result;
  }

  private async revertLatest(): Promise<void> {
    const latest = this.pending.at(-1);
    if (latest === undefined) return;
    const { revert, process: fault } = latest;
    if (fault !== undefined) await killTree([fault]);
    const problem = await problemOf(revert, this.start(revert));
    if (problem !== undefined)
      throw new RevertFailed(`${problem}. Run it yourself, and then delete ${this.file}`);
    this.pending.pop();
    await this.save();
  }

  private start(command: string): ChildProcessByStdio<null, Readable, Readable> {
    this.say(`$ ${command}`);
    // In a process group of its own, so that Ctrl-C reaches only the drill.
    return spawn(command, { shell: true, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
  }

  /** Replaces the file at once, so that a killed process leaves the old or the new one. */
  private async save(): Promise<void> {
    if (this.pending.length === 0) return rm(this.file, { force: true });
    const next = `${this.file}.new`;
    await writeFile(next, JSON.stringify(this.pending, null, 2), { flush: true, mode: 0o600 });
    await rename(next, this.file);
  }
}

const outputMax = 2_000;

/**
 * Waits for the end of a command.
 *
 * @returns what went wrong
 */
async function problemOf(
  command: string,
  child: ChildProcessByStdio<null, Readable, Readable>,
): Promise<string | undefined> {
  let output = '';
  const streams = [child.stdout, child.stderr];
  for (const stream of streams)
    stream.setEncoding('utf8').on('data', (text: string) => (output = (output + text).slice(-outputMax)));
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
  // What the command has started in the background may keep them open.
  for (const stream of streams) stream.destroy();
  if (code === 0) return undefined;
  // The start of a long output is cut off, perhaps in the middle of a secret.
  const whole = output.length < outputMax ? output : output.replace(/^\S*/, '');
  const reason = hideVariables(whole, command).trim();
  return `"${command}" ended with ${code ?? signal}${reason === '' ? '' : `: ${reason}`}`;
}
