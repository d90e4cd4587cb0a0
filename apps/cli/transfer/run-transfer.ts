import { fstatSync, statSync } from 'node:fs';
import { open, stat, type FileHandle } from 'node:fs/promises';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { awaitConvergence, type RegionClient } from '@atoll/client/admin';
import { isDeclarableName } from '@atoll/core/crdt/field-key.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { chooseRegion, connectRegion, connectRegions, type EndpointFlags } from '../commands/endpoints.js';
import { exitCodeOf, exitCodes, usage, type ExitCode } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { withProgress, type Progress } from '../terminal/progress.js';
import { spellCommands } from '../terminal/spelling.js';
import { checkedLines, type InputPosition } from './checked-lines.js';
import {
  canHaveProperties,
  clearRemoved,
  requireKnownFields,
  requireRemovedEverywhere,
} from './clear-removed.js';
import { describeLeft } from './difference.js';
import { ErrorGroups } from './error-groups.js';
import { exportEntities, needsMark } from './export-entities.js';
import { importEntities, type ImportCounts } from './import-entities.js';
import { Mirror } from './mirror.js';
import { describeStamp, undoChanges, type UndoneEntity } from './undo-changes.js';
import { ValueWriter } from './value-writer.js';

export interface ImportFlags extends EndpointFlags {
  readonly csv?: boolean;
  readonly update?: boolean;
  readonly existing?: boolean;
  readonly mirror?: boolean;
  readonly expectRows?: number;
  readonly apply?: boolean;
  readonly restoring?: boolean;
  readonly ignore?: readonly string[];
  readonly rejected?: string;
  readonly alone?: boolean;
  readonly maxWait: number;
}

export interface UndoFlags extends Pick<ImportFlags, keyof EndpointFlags | 'alone' | 'maxWait'> {
  readonly since: string;
  readonly until?: string;
  readonly caller?: string;
  readonly apply?: boolean;
}

export interface ClearFlags extends EndpointFlags {
  readonly apply?: boolean;
}

/** `atoll import`. Without a file, or with `-`, it reads standard input. */
export async function runImport(
  typeName: string,
  path: string | undefined,
  flags: ImportFlags,
  output: Output,
): Promise<ExitCode> {
  checkMirrorFlags(flags);
  const isFromInput = path === undefined || path === '-';
  if (isFromInput && flags.token === '-')
    throw usage('standard input cannot have both the token and the lines: name a file, or set ATOLL_TOKEN');
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  const file = isFromInput ? undefined : await openFile(path, 'r');
  let rejectedFile: FileHandle | undefined;
  try {
    if (flags.rejected !== undefined) rejectedFile = await openRejected(flags.rejected, file?.fd ?? 0);
    let position: InputPosition | undefined;
    const format = { type, ignored: flags.ignore ?? [], isCsv: flags.csv === true };
    const input = checkedLines(file, format, (reached) => (position = reached));
    const isAlone = flags.alone === true;
    const isRestoring = flags.restoring === true;
    const isDryRun = flags.mirror === true && flags.apply !== true;
    const maxWaitMillis = flags.maxWait;
    const writer = new ValueWriter({ region, type, isAlone, isRestoring, isDryRun, maxWaitMillis });
    const errors = new ErrorGroups((line) => output.warn(line));
    const mirror = flags.mirror
      ? new Mirror({
          region,
          writer,
          type,
          expectedRows: flags.expectRows,
          onRejected: (id, reason) => errors.add(`cannot delete ${excerpt(id)}`, reason),
        })
      : undefined;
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
      await importEntities(mirror?.record(input) ?? input, {
        region,
        writer,
        updates: flags.update === true || mirror !== undefined,
        creates: flags.existing !== true,
        counts,
        onHeader: async ({ bytes }) => rejectedFile?.appendFile(bytes),
        async onRejected(lines) {
          for (const { number, reason } of lines) errors.add(`line ${number}`, reason);
          await rejectedFile?.appendFile(Buffer.concat(lines.map(({ bytes }) => bytes)));
          await output.flush();
        },
      });
      const found = mirror?.findObjection(counts.rejected);
      if (found === undefined) await mirror?.deleteOthers();
      return found;
    })
      .finally(() => errors.printCounts())
      .catch((error: unknown) => {
        const advice = exitCodeOf(error) === exitCodes.usage ? '' : '. It is safe to retry the import';
        output.warn(`stopped after ${summary()}${advice}`);
        throw error;
      });
    if (counts.created + counts.changed > 0) warnOfStock(type, isAlone, output);
    if (objection !== undefined) output.warn(`no entity is deleted: ${objection}`);
    const mirrored = mirror && { ...mirror.counts, applied: !isDryRun, objection: objection ?? null };
    output.answer({ ...counts, ...mirrored }, () => output.say(summary()));
    if (isDryRun) output.say(dryRunNote);
    const isComplete = counts.rejected === 0 && objection === undefined && !mirror?.counts.notDeleted;
    return isComplete ? exitCodes.ok : exitCodes.failedCheck;
  } finally {
    await Promise.all([file?.close(), rejectedFile?.close()]);
  }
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

function checkMirrorFlags({ mirror, apply, expectRows, existing }: ImportFlags): void {
  if (!mirror && (apply || expectRows !== undefined))
    throw usage('--apply and --expect-rows need --mirror; other imports always write, and delete nothing');
  if (mirror && existing) throw usage('--mirror creates the missing entities; leave out --existing');
  if (apply && expectRows === undefined)
    throw usage('--apply needs --expect-rows with the number of rows in the source');
}

/** `atoll export`. It ends without an error when its output is no longer read. */
export async function runExport(typeName: string, flags: EndpointFlags, output: Output): Promise<ExitCode> {
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  let count = 0;
  let isIncomplete = false;
  const progress = (): string => `exported ${count} ${count === 1 ? 'entity' : 'entities'}`;
  await withProgress(output, progress, async () => {
    for await (const entities of exportEntities(region, type)) {
      for (const { id, value, quarantined } of entities) {
        isIncomplete ||= quarantined;
        if (quarantined) output.warn(`the value of ${excerpt(id)} is missing an event that is quarantined`);
        const line = { id, value, ...(needsMark(type) && { $export: true }) };
        output.each(line, () => output.say(JSON.stringify(line)));
      }
      count += entities.length;
      await output.flush();
      if (output.readerGone.aborted) return;
    }
    output.warn(progress());
  });
  return isIncomplete ? exitCodes.failedCheck : exitCodes.ok;
}

/** `atoll undo`. */
export async function runUndo(
  typeName: string,
  id: string | undefined,
  flags: UndoFlags,
  output: Output,
): Promise<ExitCode> {
  const { since, until, caller, apply: applies = false, alone: isAlone = false } = flags;
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  const owners = (await region.types()).find(({ fields }) =>
    Object.values(fields).some(({ claims }) => claims === typeName),
  );
  if (owners)
    throw usage(
      `${typeName} has the claims of the unique fields of ${owners.name}, and an undo would release values that are in use; change those fields with session.unique`,
    );
  const writer = new ValueWriter({
    region,
    type,
    isAlone,
    isRestoring: true,
    isDryRun: !applies,
    maxWaitMillis: flags.maxWait,
  });
  const selection = { since, until, caller, id };
  const counts = { restored: 0, reverted: 0, deleted: 0, unchanged: 0, skipped: 0 };
  let withLeft = 0;
  const summary = (): string => {
    const all = Object.values(counts).reduce((sum, count) => sum + count);
    const results = Object.entries(counts).map(([result, count]) => `${count} ${result}`);
    const left = withLeft === 0 ? '' : `; fields of ${withLeft} are left`;
    return `${all} ${all === 1 ? 'entity' : 'entities'}: ${results.join(', ')}${left}`;
  };
  let position = '';
  const onPosition = (reached: string): void => void (position = `; at ${excerpt(reached)}`);
  const progress = (): string => summary() + position + describeWait(writer);
  if (!applies) output.say('with --apply, the result would be:');
  await withProgress(output, progress, async () => {
    for await (const entities of undoChanges({ region, type, writer, selection, onPosition })) {
      for (const entity of entities) {
        counts[entity.result] += 1;
        if (entity.left.length > 0) withLeft += 1;
        else if (entity.result === 'unchanged') continue;
        output.each(entity, () => showUndone(entity, output));
      }
      await output.flush();
    }
  }).catch((error: unknown) => {
    if (applies) output.warn(`stopped after ${summary()}. It is safe to retry the command`);
    throw error;
  });
  output.say(summary());
  if (!applies) output.say(dryRunNote);
  const isEmpty = Object.values(counts).every((count) => count === 0);
  if (isEmpty) output.warn('no change matches; check the id, the caller and the times');
  return applies && (isEmpty || counts.skipped + withLeft > 0) ? exitCodes.failedCheck : exitCodes.ok;
}

/** One pass usually clears everything, and the second one confirms it. */
const clearPassesMax = 10;
const convergenceMillisMax = 60_000;

/** `atoll clear`. */
export async function runClear(
  typeName: string,
  fields: readonly string[],
  flags: ClearFlags,
  output: Output,
): Promise<ExitCode> {
  const path = fields.find((name) => !isDeclarableName(name));
  if (path !== undefined)
    throw usage(
      `${excerpt(path)} is not the name of a field; give only the name, also to clear a property of its value`,
    );
  const applies = flags.apply === true;
  const regions = await connectRegions(flags);
  const region = chooseRegion(regions, flags.region);
  const type = (await region.types()).find(({ name }) => name === typeName);
  if (type === undefined && fields.length > 0)
    throw usage(
      `the release of ${region.region} does not declare the type ${typeName}; name no fields to delete its entities`,
    );
  if (type !== undefined && fields.length === 0 && applies)
    throw usage(
      `${typeName} is still declared, so name the fields to clear; without --apply, the command lists them`,
    );
  if (applies) {
    await requireRemovedEverywhere(regions, { region, typeName, type, fields });
    // A value that arrives after the last pass would stay.
    await withProgress(
      output,
      () => 'waiting until all regions have all writes',
      () => awaitConvergence(regions, convergenceMillisMax),
    );
  }
  await requireKnownFields(region, typeName, fields);
  const pass = async (number: number, total?: number) => {
    let read = 0;
    const result = await withProgress(
      output,
      () => ({ text: `pass ${number}: ${read} entities read`, done: read, total }),
      () => clearRemoved({ region, typeName, type, fields, applies }, (count) => (read += count)),
    );
    return { ...result, read };
  };
  const first = await pass(1);
  // Each later pass reads the same entities, unless the first one has deleted them.
  const total = type && first.read;
  let last = first;
  for (let passes = 1; applies && last.found > last.rejected && passes < clearPassesMax; passes += 1)
    last = await pass(passes + 1, total);
  const { found, byField } = first;
  const entities = (count: number): string => `${count} ${count === 1 ? 'entity' : 'entities'}`;
  output.answer({ applied: applies, found, byField, left: last.found, rejection: last.rejection }, () => {
    for (const [name, count] of Object.entries(byField))
      output.say(`${typeName}.${name}: in ${entities(count)}`);
    const done = type === undefined ? 'deleted' : 'cleared';
    if (applies) output.say(`${entities(Math.max(0, found - last.found))} ${done}, ${last.found} left`);
    else output.say(`${entities(found - first.rejected)} would be ${done}`);
    if (last.rejection !== null) output.hint(`rejected: ${last.rejection}`);
    if (!applies) output.say(dryRunNote);
  });
  const untouched = Object.entries(type?.fields ?? {}).filter(
    ([name]) => fields.includes(name) && !Object.hasOwn(byField, name),
  );
  for (const [name] of untouched)
    output.warn(
      `${typeName}.${name} is still declared and has no removed properties, so its values stay; to clear them, remove it from the schema`,
    );
  // An earlier run may have cleared the properties of an object.
  if (applies && untouched.some(([, { policy }]) => !canHaveProperties(policy))) return exitCodes.failedCheck;
  if (!applies || last.found === 0) return exitCodes.ok;
  return last.rejected > 0 ? exitCodes.failedCheck : exitCodes.notConverged;
}

function describeWait({ waitingFor }: ValueWriter): string {
  return waitingFor === undefined ? '' : `; waiting: ${waitingFor}`;
}

function showUndone({ id, result, first, reason, left }: UndoneEntity, output: Output): void {
  const cause = reason ? spellCommands(reason, output) : first && `first changed ${describeStamp(first)}`;
  output.say(`${result.padEnd(9)} ${JSON.stringify(id)}: ${cause}`);
  for (const field of left) output.say(`  left ${describeLeft(field)}`);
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

/**
 * Opening empties the file. A user who corrects the rejected lines and imports them may name the same file
 * again.
 */
async function openRejected(path: string, inputDescriptor: number): Promise<FileHandle> {
  // The file ids of Windows do not fit into a number.
  const input = fstatSync(inputDescriptor, { bigint: true });
  const existing = await stat(path, { bigint: true }).catch(() => undefined);
  if (input.isFile() && existing?.dev === input.dev && existing.ino === input.ino)
    throw usage('--rejected must name another file than the input');
  return openFile(path, 'w');
}
