import { Option, type Command } from 'commander';
import type { Conflict, ConflictCount, ConflictSide, Json } from '@atoll/api/types.js';
import { exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { bareVersion, describeType, showWrite, writeOptions } from './entities.js';
import { addEndpointOptions, connectRegion, type EndpointFlags } from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';
import { addOperations, readOperations, type OperationFlags } from './operations.js';

interface ListFlags extends EndpointFlags {
  readonly type?: string;
  readonly id?: string;
  readonly field?: string;
  readonly decision?: 'user' | 'rule';
  readonly open?: boolean;
  readonly after?: string;
  readonly limit: number;
}

interface ResolveFlags extends EndpointFlags, OperationFlags {
  readonly mutationId?: string;
  readonly observed?: string;
}

export function addConflictCommands(cli: Command, invocation: Invocation): void {
  const conflicts = cli.command('conflicts').description('concurrent changes of the same field');

  addEndpointOptions(conflicts.command('list').description('conflicts recorded by a region, newest first'))
    .option('--type <type>', 'only of entities of this type')
    .option('--id <id>', 'only of the entity with this id')
    .option('--field <field>', 'only in this field, or * for deletes; needs --type and --open')
    .addOption(
      new Option('--decision <who>', 'only those that a user or a rule decides; needs --open').choices([
        'user',
        'rule',
      ]),
    )
    .option('--open', 'only unresolved conflicts')
    .option('--after <place>', 'the next page: the place that the last page printed')
    .option('--limit <count>', 'maximum number of conflicts', readCount, 50)
    .action((flags: ListFlags) =>
      invocation.run(async (output) => {
        const { type, id, field, decision, open, after, limit } = flags;
        const region = await connectRegion(flags);
        const page = await region.conflicts({
          limit,
          ...(type === undefined ? {} : { type }),
          ...(id === undefined ? {} : { id }),
          ...(field === undefined ? {} : { field }),
          ...(decision === undefined ? {} : { decision }),
          ...(open === true ? { unresolved: true } : {}),
          ...(after === undefined ? {} : { after }),
        });
        output.answer(page, () => {
          output.table(conflictTable(page.conflicts));
          if (page.next !== null) output.say(`next page: --after ${page.next}`);
        });
        return exitCodes.ok;
      }),
    );

  addEndpointOptions(
    conflicts
      .command('summary')
      .description('count the open conflicts of each field, and say whether a user or a rule decides them'),
  ).action((flags: EndpointFlags) =>
    invocation.run(async (output) => {
      const fields = await (await connectRegion(flags)).conflictSummary();
      output.answer({ fields }, () => {
        if (fields.length === 0) output.say('no open conflicts');
        else output.table(summaryTable(fields));
      });
      return exitCodes.ok;
    }),
  );

  addEndpointOptions(
    conflicts
      .command('show')
      .description('show one conflict: what was kept, what was lost, who made each change, when and why')
      .argument('<conflict>'),
  ).action((id: string, flags: EndpointFlags) =>
    invocation.run(async (output) => {
      const conflict = await (await connectRegion(flags)).conflict(id);
      output.answer(conflict, () => showConflict(conflict, output));
      return exitCodes.ok;
    }),
  );

  addOperations(
    addEndpointOptions(
      conflicts
        .command('resolve')
        .description('write a decided value; this resolves the conflict in every region')
        .argument('<conflict>'),
    ),
  )
    .option(
      '--observed <version>',
      'the version that was read; necessary if the field has further values than the two of the conflict',
    )
    .option('--mutation-id <id>', 'retry an earlier attempt of the same command')
    .action((id: string, flags: ResolveFlags) =>
      invocation.run(async (output) => {
        const operations = await readOperations(flags, async () => {
          const asked = await connectRegion(flags);
          return describeType(asked, (await asked.conflict(id)).type);
        });
        const region = await connectRegion(flags);
        const { observed } = flags;
        const body = { operations, ...(observed === undefined ? {} : { observed: bareVersion(observed) }) };
        const written = await region.resolve(id, body, writeOptions(flags, region.region));
        output.answer(written, () => showWrite(written, output));
        return exitCodes.ok;
      }),
    );
}

function conflictTable(conflicts: readonly Conflict[]) {
  return {
    columns: ['detected', 'conflict', 'entity', 'field', 'kept', 'lost', 'resolved by'],
    rows: conflicts.map((conflict) => {
      const { id, type, entityId, field, resolvedBy, detectedMillis } = conflict;
      const sides = (isLost: boolean): string =>
        sidesOf(conflict)
          .filter(({ kept }) => (kept === false) === isLost)
          .map((side) => `${side.region}: ${changeText(side)}`)
          .join('; ');
      const entity = `${type}/${entityId}`;
      const detected = new Date(detectedMillis).toISOString();
      return [detected, id, entity, field, sides(false), sides(true), resolvedBy ?? ''];
    }),
  };
}

function summaryTable(fields: readonly ConflictCount[]) {
  return {
    columns: ['type', 'field', 'decided by', 'entities', 'conflicts', 'newest'],
    rows: fields.map(({ type, field, decision, entities, conflicts, newestMillis }) => [
      ...[type, field, `a ${decision}`, String(entities), String(conflicts)],
      new Date(newestMillis).toISOString(),
    ]),
  };
}

function showConflict(conflict: Conflict, output: Output): void {
  const { type, entityId, field, policy, resolvedBy, removed } = conflict;
  output.say(`${type}/${entityId}, field ${field}, policy ${policy}`);
  output.table({
    columns: ['', 'region', 'by', 'created', 'change', 'note'],
    rows: sidesOf(conflict).map((side) => {
      const { kept, region, caller, time, note } = side;
      const outcome = kept === null ? 'by the custom policy' : kept ? 'kept' : 'lost';
      const created = new Date(time.wallMillis).toISOString();
      return [outcome, region, caller ?? 'region', created, changeText(side), note ?? ''];
    }),
  });
  if (removed) output.say(`the delete removed ${JSON.stringify(removed)}`);
  output.say(resolvedBy === null ? 'not resolved' : `resolved by ${resolvedBy}`);
}

/** What was kept comes first. */
function sidesOf({ low, high }: Conflict): readonly ConflictSide[] {
  return low.kept === false ? [high, low] : [low, high];
}

/** For example `{"value":"AUTUMN"}`. */
function changeText({ change }: ConflictSide): string {
  const { kind, changes } = (change ?? {}) as { readonly kind?: Json; readonly changes?: Json };
  if (kind === 'delete') return 'delete';
  return (Array.isArray(changes) ? changes : [change]).map((one) => JSON.stringify(one)).join(', ');
}
