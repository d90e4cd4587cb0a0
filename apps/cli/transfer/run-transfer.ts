import { fstatSync, statSync } from 'node:fs';
import { open, stat, type FileHandle } from 'node:fs/promises';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { connectRegion, type EndpointFlags } from '../commands/endpoints.js';
import { exitCodes, usage, type ExitCode } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { withProgress } from '../terminal/progress.js';
import { preview } from './difference.js';
import { exportEntities } from './export-entities.js';
import { importEntities, type ImportCounts } from './import-entities.js';
import { readCsvLines, readJsonLines } from './input-lines.js';
import { ValueWriter } from './value-writer.js';

export interface ImportFlags extends EndpointFlags {
  readonly csv?: boolean;
  readonly update?: boolean;
  readonly ignore?: readonly string[];
  readonly rejected?: string;
  readonly alone?: boolean;
  readonly maxWait: number;
}

/** `atoll import`. Without a file, or with `-`, it reads standard input. */
export async function runImport(
  typeName: string,
  path: string | undefined,
  flags: ImportFlags,
  output: Output,
): Promise<ExitCode> {
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  const file = path === undefined || path === '-' ? undefined : await openFile(path, 'r');
  let rejectedFile: FileHandle | undefined;
  try {
    if (flags.rejected !== undefined) rejectedFile = await openRejected(flags.rejected, file?.fd ?? 0);
    const input = file?.createReadStream({ autoClose: false }) ?? process.stdin;
    const readLines = flags.csv === true ? readCsvLines : readJsonLines;
    const isAlone = flags.alone === true;
    const writer = new ValueWriter({ region, type, isAlone, maxWaitMillis: flags.maxWait });
    const counts = { created: 0, changed: 0, unchanged: 0, rejected: 0 };
    const progress = (): string =>
      describeCounts(counts) + (writer.waitingFor === undefined ? '' : `; waiting: ${writer.waitingFor}`);
    await withProgress(output, progress, () =>
      importEntities(readLines(input, { type, ignored: flags.ignore ?? [] }), {
        region,
        writer,
        updates: flags.update === true,
        counts,
        onHeader: async ({ bytes }) => rejectedFile?.appendFile(bytes),
        async onRejected(lines) {
          for (const { number, reason } of lines) output.warn(`line ${number}: ${reason}`);
          await rejectedFile?.appendFile(Buffer.concat(lines.map(({ bytes }) => bytes)));
          await output.flush();
        },
      }),
    ).catch((error: unknown) => {
      output.warn(`stopped after ${describeCounts(counts)}. It is safe to repeat the import`);
      throw error;
    });
    output.answer(counts, () => output.say(describeCounts(counts)));
    return counts.rejected === 0 ? exitCodes.ok : exitCodes.failedCheck;
  } finally {
    await Promise.all([file?.close(), rejectedFile?.close()]);
  }
}

/** `atoll export`. It ends without an error when its output is no longer read. */
export async function runExport(typeName: string, flags: EndpointFlags, output: Output): Promise<ExitCode> {
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  let count = 0;
  const progress = (): string => `exported ${count} ${count === 1 ? 'entity' : 'entities'}`;
  await withProgress(output, progress, async () => {
    for await (const entities of exportEntities(region, type)) {
      for (const { id, value, quarantined } of entities) {
        if (quarantined) output.warn(`the value of ${preview(id)} lacks an event that is quarantined`);
        output.each({ id, value }, () => output.say(JSON.stringify({ id, value })));
      }
      count += entities.length;
      await output.flush();
      if (output.readerGone.aborted) return;
    }
    output.warn(progress());
  });
  return exitCodes.ok;
}

async function requireType(region: RegionClient, name: string): Promise<EntityTypeDescription> {
  const types = await region.types();
  const type = types.find((one) => one.name === name);
  if (type !== undefined) return type;
  throw usage(`there is no entity type ${name}; the types are ${types.map((one) => one.name).join(', ')}`);
}

function describeCounts({ created, changed, unchanged, rejected }: ImportCounts): string {
  const lines = created + changed + unchanged + rejected;
  return `${lines} ${lines === 1 ? 'line' : 'lines'}: ${created} created, ${changed} changed, ${unchanged} unchanged, ${rejected} rejected`;
}

async function openFile(path: string, mode: 'r' | 'w'): Promise<FileHandle> {
  try {
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory()) throw new Error('it is a directory');
    return await open(path, mode);
  } catch (error) {
    throw usage(`cannot ${mode === 'r' ? 'read' : 'write'} ${path}: ${(error as Error).message}`);
  }
}

/** Opening empties the file. A user who corrects the rejected lines and imports them may name the same file again. */
async function openRejected(path: string, inputDescriptor: number): Promise<FileHandle> {
  const input = fstatSync(inputDescriptor);
  const existing = await stat(path).catch(() => undefined);
  if (input.isFile() && existing?.dev === input.dev && existing.ino === input.ino)
    throw usage('--rejected must name another file than the input');
  return openFile(path, 'w');
}
