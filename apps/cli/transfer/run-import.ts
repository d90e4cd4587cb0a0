import { fstatSync, statSync } from 'node:fs';
import { open, stat, type FileHandle } from 'node:fs/promises';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { AtollError, type RegionClient } from '@atoll/client/admin';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { connectRegion } from '../commands/endpoints.js';
import { CommandFailed, exitCodes, usage, type ExitCode } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { withProgress, type Progress } from '../terminal/progress.js';
import { ErrorGroups } from './error-groups.js';
import { importEntities, type ImportCounts } from './import-entities.js';
import { checkedLines, type InputPosition } from './input/checked-lines.js';
import { ColumnNames } from './input/column-names.js';
import { countLineBreaks } from './input/csv-rows.js';
import { InputIds } from './input/input-ids.js';
import type { Spellings } from './input/input-lines.js';
import { Mirror } from './mirror.js';
import { describeWait, requireType, type WaitingFlags } from './transfer-steps.js';
import { ValueWriter } from './value-writer.js';

export interface ImportFlags extends WaitingFlags, Spellings {
  readonly csv?: boolean;
  readonly update?: boolean;
  readonly existing?: boolean;
  readonly mirror?: boolean;
  readonly expectRows?: number;
  readonly apply?: boolean;
  readonly restoring?: boolean;
  readonly ignore?: readonly string[];
  readonly rejected?: string;
}

/** `atoll import`. Without a file, or with `-`, it reads standard input. */
export async function runImport(
  typeName: string,
  path: string | undefined,
  flags: ImportFlags,
  output: Output,
): Promise<ExitCode> {
  checkFlags(flags);
  const isFromInput = path === undefined || path === '-';
  if (isFromInput && flags.token === '-')
    throw usage('standard input cannot have both the token and the lines: name a file, or set ATOLL_TOKEN');
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  await requireErasedIds(region, type);
  const file = isFromInput ? undefined : await openFile(path, 'r');
  let rejectedFile: FileHandle | undefined;
  const ids = new InputIds();
  try {
    if (flags.rejected !== undefined) rejectedFile = await openRejected(flags.rejected, file?.fd ?? 0);
    const names = new ColumnNames(type, flags.ignore);
    const isAlone = flags.alone === true;
    const isRestoring = flags.restoring === true;
    const isDryRun = flags.mirror === true && flags.apply !== true;
    const maxWaitMillis = flags.maxWait;
    const writer = new ValueWriter({
      region,
      type,
      isAlone,
      isRestoring,
      isDryRun,
      maxWaitMillis,
      findsErased: true,
    });
    const errors = new ErrorGroups((line) => output.warn(line));
    const mirror = flags.mirror
      ? new Mirror({
          region,
          writer,
          type,
          names,
          ids,
          expectedRows: flags.expectRows,
          onRejected: (id, reason) => errors.add(`cannot delete ${excerpt(id)}`, reason),
        })
      : undefined;
    let position: InputPosition | undefined;
    const input = checkedLines(file, {
      type,
      names,
      spellings: flags,
      isCsv: flags.csv === true,
      onChecked: mirror && ((line) => mirror.survey(line)),
      onPosition: (reached) => (position = reached),
    });
    let hasRepeats = false;
    let erasedLines = 0;
    const updates = flags.update === true || mirror !== undefined;
    const renews = updates && type.expires?.afterHours !== undefined;
    const counts = { created: 0, changed: 0, unchanged: 0, rejected: 0 };
    const summary = (): string =>
      describeCounts(counts) + (mirror === undefined ? '' : `; ${mirror.counts.deleted} deleted`);
    const progress = (): string | Progress => {
      const text = position?.isChecking ? 'checking the input' : summary() + describeWait(writer);
      if (mirror?.compared) return `${text}; ${mirror.compared} compared with the input`;
      return position ? { text, done: position.bytes, total: position.totalBytes } : text;
    };
    if (isDryRun) output.say('with --apply, the result would be:');
    const objection = await withProgress(output, progress, async () => {
      await importEntities(ids.markRepeats(mirror?.complete(input) ?? input), {
        region,
        writer,
        updates,
        renews,
        creates: flags.existing !== true,
        counts,
        async onHeader(line) {
          if (line.kind === 'title') output.warn(describeTitle(line.text));
          else await rejectedFile?.appendFile(line.bytes);
        },
        onErasedRestored: isRestoring
          ? ({ number, id }) =>
              output.warn(`line ${number}: ${excerpt(id)} was erased, and --restoring creates it again`)
          : undefined,
        onReset: (fields) => mirror?.noteReset(fields),
        async onRejected(lines) {
          // Each erased id has to be removed from the source, so print each one.
          for (const { number, reason, isErased } of lines)
            if (isErased) output.warn(`line ${number}: ${reason}`);
            else errors.add(`line ${number}`, reason);
          // The file must not become another copy of erased data.
          const others = lines.filter(({ isErased }) => !isErased);
          erasedLines += lines.length - others.length;
          const saved = others.filter(({ isRepeat }) => !isRepeat);
          hasRepeats ||= saved.length < others.length;
          await rejectedFile?.appendFile(Buffer.concat(saved.map(({ bytes }) => bytes)));
          await output.flush();
        },
      });
      const found = mirror?.findObjection(counts.rejected - erasedLines);
      if (found === undefined) await mirror?.deleteOthers();
      return found;
    })
      .finally(() => errors.printCounts())
      .catch((error: unknown) => {
        // A wrong input fails again.
        const advice = error instanceof CommandFailed ? '' : '. It is safe to retry the import';
        output.warn(`stopped after ${summary()}${advice}`);
        throw error;
      });
    if (counts.created + counts.changed > 0) warnOfStock(type, isAlone, output);
    if (rejectedFile && hasRepeats)
      output.warn(
        `${flags.rejected} leaves out the lines with a repeated id, which would overwrite the first line`,
      );
    if (objection !== undefined) output.warn(`no entity is deleted: ${objection}`);
    const mirrored = mirror && {
      ...mirror.counts,
      reset: Object.fromEntries(mirror.reset),
      kept: Object.fromEntries(mirror.kept),
      applied: !isDryRun,
      objection: objection ?? null,
    };
    output.answer({ ...counts, ...mirrored }, () => {
      output.say(summary());
      if (renews && counts.unchanged > 0) output.say('equal lines renew the lifetimes of their entities');
      if (mirror) showOmittedFields(mirror, output);
    });
    if (isDryRun) output.say(dryRunNote);
    const isComplete = counts.rejected === 0 && objection === undefined && !mirror?.counts.notDeleted;
    return isComplete ? exitCodes.ok : exitCodes.failedCheck;
  } finally {
    ids.close();
    await Promise.all([file?.close(), rejectedFile?.close()]);
  }
}

/** A region of 0.2 would reject each line, because it cannot say which ids were erased. */
async function requireErasedIds(region: RegionClient, { name }: EntityTypeDescription): Promise<void> {
  await region.readMany(name, ['any'], { erased: true }).catch((error: unknown) => {
    // The import retries or reports all other errors.
    if (error instanceof AtollError && error.code === 'invalid_request')
      throw usage(
        `${region.region} runs an earlier version of Atoll; upgrade it first, or use the CLI of its version`,
      );
  });
}

function describeTitle(text: string): string {
  const count = countLineBreaks(text);
  return `skipped ${count === 1 ? 'line 1' : `lines 1 to ${count}`} before the header: ${excerpt(text.trim())}`;
}

function showOmittedFields({ reset, kept }: Mirror, output: Output): void {
  const entities = (count: number): string => `${count} ${count === 1 ? 'entity' : 'entities'}`;
  for (const [field, count] of reset)
    output.say(`${field}: reset in ${entities(count)}, whose line omits it`);
  for (const [field, count] of kept)
    output.say(`${field}: kept in ${entities(count)}, because no line has it`);
}

/**
 * Another region may have imported the same line. Its units count once, so no region can use them before all
 * know the attempts.
 */
function warnOfStock(
  { name, fields, consistency }: EntityTypeDescription,
  isAlone: boolean,
  output: Output,
): void {
  const bounded = Object.entries(fields)
    .filter(([, { policy }]) => definitionOf(policy).kind === 'units')
    .map(([field]) => `${name}.${field}`);
  if (bounded.length === 0 || consistency === 'strong') return;
  const advice = isAlone ? '. While a region is unreachable, they cannot be spent here either' : '';
  output.warn(
    `units imported into ${bounded.join(', ')} can be spent only when all regions have received them${advice}`,
  );
}

function checkFlags(flags: ImportFlags): void {
  const { mirror, apply, expectRows, existing, csv } = flags;
  if (!csv && (flags.null ?? flags.decimal ?? flags.backslash) !== undefined)
    throw usage('--null, --decimal and --backslash need --csv; JSON has only one spelling of these values');
  if (!mirror && (apply || expectRows !== undefined))
    throw usage('--apply and --expect-rows need --mirror; other imports always write, and delete nothing');
  if (mirror && existing) throw usage('--mirror creates the missing entities; leave out --existing');
  if (apply && expectRows === undefined)
    throw usage('--apply needs --expect-rows with the number of rows in the source');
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

/**
 * Opening empties the file. A user who corrects the rejected lines and imports them may name the same file
 * again.
 */
async function openRejected(path: string, inputDescriptor: number): Promise<FileHandle> {
  // The file ids of Windows do not fit into a number.
  const input = fstatSync(inputDescriptor, { bigint: true });
  const existing = await stat(path, { bigint: true }).catch(() => undefined);
  if (input.isFile() && existing?.dev === input.dev && existing.ino === input.ino)
    throw usage('--rejected must not be the input file');
  return openFile(path, 'w');
}
