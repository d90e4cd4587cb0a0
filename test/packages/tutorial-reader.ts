import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { ExpectStatic } from 'vitest';
import { codeBlocksOf, type CodeBlock } from '../docs/code-blocks.js';

/** A command that runs in a terminal of its own. */
interface Terminal {
  readonly command: string;
  readonly output: () => string;
  readonly exitCode: Promise<number | null>;
  /** Like Ctrl-C. Resolves when the command has ended. */
  readonly interrupt: () => Promise<unknown>;
}

/** `npm run` and Vitest set variables that the terminal of a reader does not have. The settings of npm stay. */
const environment = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(VITEST|NODE_ENV$|npm_config_local_prefix$)/.test(name),
    ),
  ),
  npm_config_audit: 'false',
  npm_config_prefer_offline: 'true',
};

/** Matches the lines in their order. `…` stands for any text within a line, and columns can have any width. */
function patternOf(output: string): RegExp {
  const escaped = output.trim().replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
  return new RegExp(escaped.replaceAll('…', '.*').replaceAll(/ +/g, ' +').replaceAll('\n', '[^]*'));
}

/**
 * Follows the code blocks of a tutorial. It saves a block that names a file, and runs a block of `sh`. A block of `text` is what the
 * command before it prints. After a command with the comment `keeps running`, it waits only for that text.
 */
export class TutorialReader {
  private readonly blocks: CodeBlock[];
  private readonly terminals: Terminal[] = [];
  private readonly folder: string;
  /** That of the test, which runs beside others. */
  private readonly expect: ExpectStatic;

  constructor({ tutorial, folder, expect }: { tutorial: string; folder: string; expect: ExpectStatic }) {
    this.blocks = [...codeBlocksOf(tutorial)];
    this.folder = folder;
    this.expect = expect;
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

  /** Presses Ctrl-C in the terminals whose command contains the text; without a text, in all. */
  async interrupt(text = ''): Promise<void> {
    const terminals = this.terminals.filter(({ command }) => command.includes(text));
    await Promise.all(terminals.map((terminal) => terminal.interrupt()));
  }

  private async followNext(): Promise<void> {
    const { expect } = this;
    const { language, code, line, file } = this.blocks.shift()!;
    if (file !== undefined) {
      await mkdir(dirname(join(this.folder, file)), { recursive: true });
      return writeFile(join(this.folder, file), code);
    }
    expect(language, `the block in line ${line} is no file and no command`).toBe('sh');
    const expected = patternOf(this.blocks[0]?.language === 'text' ? this.blocks.shift()!.code : '');
    const { output, exitCode } = this.open(code);
    if (code.includes('# keeps running')) {
      let hasEnded = false;
      void exitCode.then(() => (hasEnded = true));
      await expect.poll(() => hasEnded || expected.test(output()), { message: code }).toBe(true);
      expect(hasEnded, `${code}${output()}`).toBe(false);
    } else {
      expect(await exitCode, `${code}${output()}`).toBe(0);
      expect.soft(output(), code).toMatch(expected);
    }
  }

  private open(command: string): Terminal {
    const child = spawn('sh', ['-ec', command], {
      cwd: this.folder,
      env: environment,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text) => (output += text));
    const exitCode = once(child, 'close').then(([code]) => code as number | null);
    const terminal = {
      command,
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
