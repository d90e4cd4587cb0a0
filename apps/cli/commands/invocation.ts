import { InvalidArgumentError } from 'commander';
import type { Output } from '../terminal/output.js';

/** One run of the program. */
export interface Invocation {
  /** How the user started the program, such as `npx --no -- atoll`. For hints. */
  readonly programName: string;
  /** Runs a command. Its result, or its error, becomes the exit code of the program. */
  run(work: (output: Output) => Promise<number>): Promise<void>;
}

/** Parses a whole number from the command line. */
export function readCount(text: string): number {
  if (!/^\d{1,9}$/.test(text)) throw new InvalidArgumentError('It must be a whole number.');
  return Number(text);
}

/** Parses names that are separated by commas. */
export function readNames(text: string): readonly string[] {
  return text.split(',').map((name) => name.trim());
}
