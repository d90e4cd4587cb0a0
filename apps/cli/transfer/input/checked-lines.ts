import { randomUUID } from 'node:crypto';
import { open, unlink, type FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { usage } from '../../terminal/exit.js';
import { readCsvLines } from './csv-lines.js';
import type { InputFormat, InputLine } from './input-lines.js';
import { readJsonLines } from './json-lines.js';

/** How far one of the two reads of the input is. */
export interface InputPosition {
  readonly isChecking: boolean;
  readonly bytes: number;
  /** Unknown while a pipe is checked. */
  readonly totalBytes: number | undefined;
}

export interface CheckOptions extends InputFormat {
  readonly isCsv: boolean;
  /** Gets every line before the first one is returned. */
  readonly onChecked?: ((line: InputLine) => void) | undefined;
  readonly onPosition: (position: InputPosition) => void;
}

/**
 * The lines of a file, or of standard input. The input is read twice, so a wrong encoding or a broken row
 * is found before the first line is returned. Such a row can begin like a complete one:
 *
 * ```
 * nail,a,"size 5"
 * 12,Main Street,Springfield
 * USA"
 * ```
 *
 * @throws as `readCsvLines` and `readJsonLines`
 */
export async function* checkedLines(
  file: FileHandle | undefined,
  options: CheckOptions,
): AsyncGenerator<InputLine> {
  const { isCsv, onChecked, onPosition } = options;
  const readLines = isCsv ? readCsvLines : readJsonLines;
  const findings = {};
  const fromStart = (whole: FileHandle): AsyncIterable<Buffer> =>
    whole.createReadStream({ start: 0, autoClose: false });
  async function* readTwice(first: AsyncIterable<Buffer>, whole: FileHandle): AsyncGenerator<InputLine> {
    for (const isChecking of [true, false]) {
      const totalBytes = (await whole.stat()).size || undefined;
      let bytes = 0;
      for await (const line of readLines(isChecking ? first : fromStart(whole), {
        ...options,
        isChecking,
        findings,
      })) {
        bytes += line.bytes.length;
        onPosition({ isChecking, bytes, totalBytes });
        if (isChecking) onChecked?.(line);
        else yield line;
      }
    }
  }
  if (file && (await file.stat()).isFile()) return yield* readTwice(fromStart(file), file);
  const pipe: AsyncIterable<Buffer> = file?.createReadStream({ autoClose: false }) ?? process.stdin;
  const path = join(tmpdir(), `atoll-import-${randomUUID()}`);
  const copy = await open(path, 'wx+', 0o600).catch((error: Error) => {
    throw usage(`cannot copy the input: ${error.message}; name a file, or set TMPDIR`);
  });
  try {
    // Without a name, the copy disappears even if the process is killed.
    await unlink(path);
    yield* readTwice(copying(pipe, copy), copy);
  } finally {
    await copy.close();
  }
}

/** Copies only as far as the check has read, so an endless line cannot fill the disk. */
async function* copying(pipe: AsyncIterable<Buffer>, copy: FileHandle): AsyncGenerator<Buffer> {
  for await (const chunk of pipe) {
    await copy.appendFile(chunk);
    yield chunk;
  }
}
