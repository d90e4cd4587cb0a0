import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, globSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';

export interface WineProcess {
  readonly child: ChildProcess;
  readonly output: () => string;
  readonly exitCode: Promise<number | null>;
}

const nodeFolder = String.raw`C:\Program Files\nodejs`;

/** A temporary Windows with only Node. */
export class Wine {
  private readonly prefix = mkdtempSync(join(tmpdir(), 'atoll-wine-'));
  /** The working directory of all commands. Its name has a space. */
  readonly project = join(this.prefix, 'drive_c', 'my cards');
  private readonly environment = {
    PATH: process.env.PATH,
    HOME: this.prefix,
    NO_COLOR: '1',
    NODE_OPTIONS: '--require=C:/no-keep-alive.cjs',
    WINEPREFIX: this.prefix,
    WINEPATH: nodeFolder,
    WINEDEBUG: '-all',
    // Otherwise Wine offers to download .NET and a browser engine.
    WINEDLLOVERRIDES: 'mscoree,mshtml=',
  };

  constructor(private readonly program: string) {}

  async prepare(): Promise<void> {
    const script = join(import.meta.dirname, 'prepare-wine.sh');
    // The download may need the settings of a proxy.
    const environment = { ...process.env, ...this.environment };
    await expectSuccess(this.spawn(script, [this.program], this.prefix, environment));
    mkdirSync(this.project);
  }

  startNode(...args: readonly string[]): WineProcess {
    return this.spawn(this.program, [`${nodeFolder}\\node.exe`, ...args]);
  }

  /** Returns what Node printed. Fails with that text when the exit code is not 0. */
  runNode(...args: readonly string[]): Promise<string> {
    return expectSuccess(this.startNode(...args));
  }

  async countNodeProcesses(): Promise<number> {
    const names = await expectSuccess(this.spawn(this.program, ['wmic', 'process', 'get', 'name']));
    // wmic prints UTF-16.
    return names.replaceAll('\0', '').match(/node\.exe/g)?.length ?? 0;
  }

  /** The paths on drive C that match the pattern. */
  findFiles(pattern: string): readonly string[] {
    return globSync(pattern, { cwd: join(this.prefix, 'drive_c') });
  }

  /** Ends the processes of this Windows only. */
  shutDown(): void {
    const server = join(dirname(this.program), 'wineserver');
    for (const option of ['--kill', '--wait']) {
      const { error } = spawnSync(server, [option], { env: this.environment });
      if (error !== undefined) throw error;
    }
  }

  remove(): void {
    this.shutDown();
    rmSync(this.prefix, { recursive: true, force: true });
  }

  /** The output goes to a file, because Node under Wine fails with EBADF on a Unix pipe. */
  private spawn(
    command: string,
    args: readonly string[],
    cwd = this.project,
    env = this.environment,
  ): WineProcess {
    const path = join(this.prefix, `${randomUUID()}.log`);
    const file = openSync(path, 'a');
    const child = spawn(command, args, { cwd, env, stdio: ['ignore', file, file] });
    closeSync(file);
    const exitCode = once(child, 'exit').then(([code]) => code as number | null);
    return { child, exitCode, output: () => readFileSync(path, 'utf8') };
  }
}

async function expectSuccess({ child, exitCode, output }: WineProcess): Promise<string> {
  expect(await exitCode, `${child.spawnargs.join(' ')}\n${output()}`).toBe(0);
  return output();
}
