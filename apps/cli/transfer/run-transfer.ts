import { AtollError } from '@atoll/client';
import { awaitConvergence } from '@atoll/client/admin';
import { isDeclarableName } from '@atoll/core/crdt/field-key.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { chooseRegion, connectRegion, connectRegions, type EndpointFlags } from '../commands/endpoints.js';
import { exitCodes, usage, type ExitCode } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { withProgress } from '../terminal/progress.js';
import { spellCommands } from '../terminal/spelling.js';
import {
  canHaveProperties,
  clearRemoved,
  requireKnownFields,
  requireRemovedEverywhere,
} from './clear-removed.js';
import { describeLeft } from './difference.js';
import { exportEntities, needsMark } from './export-entities.js';
import { describeWait, requireType, type WaitingFlags } from './transfer-steps.js';
import { describeStamp, undoChanges, type UndoneEntity } from './undo-changes.js';
import { ValueWriter } from './value-writer.js';

export interface UndoFlags extends WaitingFlags {
  readonly since: string;
  readonly until?: string;
  readonly caller?: string;
  readonly apply?: boolean;
}

export interface ClearFlags extends EndpointFlags {
  readonly apply?: boolean;
}

/** `atoll export`. It ends without an error when its output is no longer read. */
export async function runExport(typeName: string, flags: WaitingFlags, output: Output): Promise<ExitCode> {
  const region = await connectRegion(flags);
  const type = await requireType(region, typeName);
  let count = 0;
  let isIncomplete = false;
  const writer = new ValueWriter({ region, type, isAlone: false, maxWaitMillis: flags.maxWait });
  const progress = (): string =>
    `exported ${count} ${count === 1 ? 'entity' : 'entities'}${describeWait(writer)}`;
  await withProgress(output, progress, async () => {
    if (!flags.alone) await writer.awaitOtherRegions();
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
    const isFinal = error instanceof AtollError && !error.retryable;
    if (applies)
      output.warn(`stopped after ${summary()}${isFinal ? '' : '. It is safe to retry the command'}`);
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
      `${excerpt(path)} is not the name of a field; give only the name, even to clear a property of its value`,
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

function showUndone({ id, result, first, reason, left }: UndoneEntity, output: Output): void {
  const cause = reason ? spellCommands(reason, output) : first && `first changed ${describeStamp(first)}`;
  output.say(`${result.padEnd(9)} ${JSON.stringify(id)}: ${cause}`);
  for (const field of left) output.say(`  left ${describeLeft(field)}`);
}
