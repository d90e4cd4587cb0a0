import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { expect } from 'vitest';
import { codeBlocksOf, type CodeBlock } from '../docs/code-blocks.js';

/** A command that runs in a terminal of its own. */
interface Terminal {
  readonly output: () => string;
  readonly exitCode: Promise<number | null>;
  /** Like Ctrl-C. Resolves when the command has ended. */
  readonly interrupt: () => Promise<unknown>;
}

/**
 * Matches the lines in their order. `…` stands for any text within a line, and columns can have any width.
 */
function patternOf(output: string): RegExp {
  const escaped = output.trim().replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
  return new RegExp(escaped.replaceAll('…', '.*').replaceAll(/ +/g, ' +').replaceAll('\n', '[^]*'));
}

/** Applies a block of `diff`. Its first line names the file, and a line `@@` separates its hunks. */
function applyDiff(text: string, diff: string): string {
  const hunks = diff.slice(diff.indexOf('\n') + 1).split('@@\n');
  return hunks.reduce((edited, hunk) => {
    const before = hunk.replace(/^\+.*\n/gm, '').replace(/^./gm, '');
    const after = hunk.replace(/^-.*\n/gm, '').replace(/^./gm, '');
    expect(edited).toContain(before);
    return edited.replace(before, () => after);
  }, text);
}

/**
 * Follows the code blocks of a tutorial. It saves or edits the file that a block names, and runs a block of
 * `sh`. A block of `text` is what the command before it prints. After `npm run dev`, which keeps running, it
 * waits for these lines in any order. A command must succeed, unless it prints `RetryCheckFailed`.
 */
export class TutorialReader {
  private readonly blocks: CodeBlock[];
  private readonly terminals: Terminal[] = [];
  private readonly folder: string;
  /** Of the terminals that are opened from now on. */
  environment: NodeJS.ProcessEnv;

  constructor({
    tutorial,
    folder,
    environment,
  }: {
    tutorial: string;
    folder: string;
    environment: NodeJS.ProcessEnv;
  }) {
    this.blocks = [...codeBlocksOf(tutorial)];
    this.folder = folder;
    this.environment = environment;
  }

  /** Follows the blocks before the next one that contains the text. */
  async followUpTo(text: string): Promise<void> {
    const next = this.blocks.find(({ code }) => code.includes(text));
    if (next === undefined) throw new Error(`no further block of the tutorial contains "${text}"`);
    while (this.blocks[0] !== next) await this.followNext();
  }

  async followToEnd(): Promise<void> {
    while (this.blocks.length > 0) await this.followNext();
  }

  /** Presses Ctrl-C in all terminals. */
  async interrupt(): Promise<void> {
    await Promise.all(this.terminals.map((terminal) => terminal.interrupt()));
  }

  /** Starts a command that keeps running, and waits until it has printed these lines, in any order. */
  async start(command: string, lines: string): Promise<void> {
    const { output, exitCode } = this.open(command);
    const patterns = lines.trim().split('\n').map(patternOf);
    let hasEnded = false;
    void exitCode.then(() => (hasEnded = true));
    // A watcher keeps running after a compile error.
    const hasFailed = (): boolean => hasEnded || /error TS\d+/.test(output());
    await expect
      .poll(() => hasFailed() || patterns.every((pattern) => pattern.test(output())), { message: command })
      .toBe(true);
    expect(hasFailed(), `${command}${output()}`).toBe(false);
  }

  private async followNext(): Promise<void> {
    const { language, code, line, file } = this.blocks.shift()!;
    if (file !== undefined) {
      const path = join(this.folder, file);
      await mkdir(dirname(path), { recursive: true });
      return writeFile(path, language === 'diff' ? applyDiff(await readFile(path, 'utf8'), code) : code);
    }
    expect(language, `the block in line ${line} is no file and no command`).toBe('sh');
    const printed = this.blocks[0]?.language === 'text' ? this.blocks.shift()!.code : '';
    if (code.includes('npm run dev')) return this.start(code, printed);
    const { output, exitCode } = this.open(code);
    expect(await exitCode, `${code}${output()}`).toBe(printed.includes('RetryCheckFailed') ? 1 : 0);
    expect.soft(output(), code).toMatch(patternOf(printed));
  }

  private open(command: string): Terminal {
    const child = spawn('sh', ['-ec', command], {
      cwd: this.folder,
      env: this.environment,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text) => (output += text));
    const exitCode = once(child, 'close').then(([code]) => code as number | null);
    const terminal = {
      exitCode,
      output: () => stripVTControlCharacters(output),
      interrupt: () => {
        if (child.exitCode === null && child.signalCode === null) process.kill(-child.pid!, 'SIGINT');
        return exitCode;
      },
    };
    this.terminals.push(terminal);
    return terminal;
  }
}
