import { writeFile } from 'node:fs/promises';
import { usage } from '@atoll/cli/terminal/exit.js';
import type { Output } from '@atoll/cli/terminal/output.js';
import { toDbcop } from './exporters/dbcop.js';
import { toElle } from './exporters/elle.js';
import type { Exported } from './exporters/exported.js';
import { toPlume } from './exporters/plume.js';
import { toPorcupine } from './exporters/porcupine.js';
import type { SessionRule } from './exporters/register-sessions.js';
import type { OperationLine } from './history/history-line.js';
import { loadHistory } from './history/history-recorder.js';
import { InputError, whyUnreadable, whyUnwritable } from './workload/input-file.js';

export interface ExportFlags {
  /** The external checker. */
  readonly format: 'elle' | 'plume' | 'dbcop' | 'porcupine';
  readonly sessions: SessionRule;
  readonly to?: string;
}

/** Converts a history file, and writes the result to a file or to standard output. */
export async function exportHistory(file: string, flags: ExportFlags, output: Output): Promise<void> {
  const { format, to } = flags;
  if (to === undefined && output.form === 'json')
    throw usage('--output json needs --to: standard output takes only one document');
  const exported = convert(await readOperations(file), flags);
  const { operations, discarded } = exported;
  if (to === undefined) output.say(exported.text.trimEnd());
  else await write(to, exported.text);
  if (to !== undefined)
    output.answer({ file, format, to, operations, discarded }, () =>
      output.say(`${to}: ${operations} operations for ${format}, ${discarded} not exported`),
    );
}

function convert(operations: readonly OperationLine[], { format, sessions }: ExportFlags): Exported {
  switch (format) {
    case 'elle':
      return toElle(operations);
    case 'plume':
      return toPlume(operations, sessions);
    case 'dbcop':
      return toDbcop(operations, sessions, operations[0]?.run ?? '');
    case 'porcupine':
      return toPorcupine(operations);
  }
}

async function readOperations(file: string): Promise<readonly OperationLine[]> {
  try {
    return (await loadHistory(file)).operations;
  } catch (error) {
    if (error instanceof SyntaxError) throw new InputError(error.message, { cause: error });
    const why = whyUnreadable(error);
    if (why !== undefined) throw new InputError(`${file}: ${why}`, { cause: error });
    throw error;
  }
}

async function write(path: string, text: string): Promise<void> {
  try {
    await writeFile(path, text);
  } catch (error) {
    const why = whyUnwritable(error);
    if (why !== undefined) throw new InputError(`--to ${path}: ${why}`, { cause: error });
    throw error;
  }
}
