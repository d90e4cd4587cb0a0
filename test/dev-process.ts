import { spawn, type ChildProcess, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { repositoryRoot } from './paths.js';

/** Long enough for a first start with servers. */
const printMillisMax = 300_000;

/** As most editors do it: the path gets another file. */
export function save(path: string, text: string): void {
  writeFileSync(`${path}~`, text);
  renameSync(`${path}~`, path);
}

/** The CLI in a terminal of its own. */
export class DevProcess {
  printed = '';
  readonly child: ChildProcess;
  readonly exitCode: Promise<number | null>;

  constructor(args: readonly string[], cwd: string, options: Pick<SpawnOptions, 'env' | 'uid' | 'gid'> = {}) {
    const program = join(repositoryRoot, 'apps/cli/bin/atoll.js');
    this.child = spawn(process.execPath, [program, ...args], {
      ...options,
      cwd,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.setEncoding('utf8').on('data', (part: string) => (this.printed += part));
    this.exitCode = once(this.child, 'close').then(([code]) => code as number | null);
  }

  /** Waits until the CLI has printed this, from the offset on, and returns the first group. */
  async found(pattern: RegExp, from = 0): Promise<string> {
    await vi.waitFor(() => expect(this.printed.slice(from)).toMatch(pattern), {
      timeout: printMillisMax,
      interval: 20,
    });
    return pattern.exec(this.printed.slice(from))?.[1] ?? '';
  }

  saveAndFind(path: string, text: string, pattern: RegExp): Promise<string> {
    save(path, text);
    return this.found(pattern, this.printed.length);
  }

  async stop(): Promise<void> {
    this.child.kill('SIGTERM');
    await this.exitCode;
  }
}
