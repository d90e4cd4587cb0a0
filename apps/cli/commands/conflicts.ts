import { Option, type Command } from 'commander';
import { encodeVersion, parseETag, tagIn } from '@atoll/api/etag.js';
import type { Conflict, ConflictCount, ConflictSide, EntityRead, EntityRef } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import {
  conditionOfRestore,
  fieldsOfPastRestore,
  fitToRelease,
  restoreSide,
  savedTextOf,
  type RegionClient,
} from '@atoll/client/admin';
import { isBlankPage, pagesOf, unchangedFields } from '@atoll/client/internal';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { CommandFailed, exitCodes, usage } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { formatEntity, oneLine } from '../terminal/printable.js';
import { quoteArgument } from '../terminal/spelling.js';
import { describeLeft } from '../transfer/difference.js';
import { describeType, placeText, showWrite } from './entities.js';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegion,
  connectRegions,
  type EndpointFlags,
} from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';

interface StateFlags extends EndpointFlags {
  readonly past?: boolean;
}

interface ListFlags extends StateFlags {
  readonly type?: string;
  readonly id?: string;
  readonly field?: string;
  readonly decision?: 'user' | 'rule';
  readonly after?: string;
  readonly limit: number;
}

interface ResolveFlags extends StateFlags {
  readonly keep: string;
  readonly observed: string;
  readonly writeIn?: string;
  readonly field?: string;
}

const pastHelp = 'conflicts that a later write has ended, instead of the open ones';

export function addConflictCommands(cli: Command, invocation: Invocation): void {
  const conflicts = cli.command('conflicts').description('concurrent changes of the same field');

  addEndpointOptions(conflicts.command('list').description('the open conflicts, by entity'))
    .option('--type <type>', 'only entities of this type')
    .option('--id <id>', 'only the entity with this id')
    .option('--field <field>', 'only in this field, or * for deletes; needs --type')
    .addOption(
      new Option('--decision <who>', 'only those that a user or a rule decides').choices(['user', 'rule']),
    )
    .option('--past', pastHelp)
    .option('--after <position>', 'the next page: the position that the last page printed')
    .option('--limit <count>', 'maximum number of conflicts', readCount, 50)
    .action((flags: ListFlags) =>
      invocation.run(async (output) => {
        const { type, id, field, decision, after, limit } = flags;
        const region = await connectRegion(flags);
        const query = { state: stateOf(flags), type, id, field, decision, limit } as const;
        let page = await region.conflicts({ ...query, after });
        while (isBlankPage(page)) page = await region.conflicts({ ...query, after: page.next ?? undefined });
        output.answer(page, () => {
          output.table(conflictTable(page.conflicts, flags));
          for (const entity of page.skipped) output.hint(describeSkipped(entity));
          if (page.next !== null) output.say(`next page: --after ${quoteArgument(page.next)}`);
        });
        return page.skipped.length > 0 ? exitCodes.failedCheck : exitCodes.ok;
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
      .description('show the conflicts of an entity, with the author and the time of each side')
      .argument('<type>')
      .argument('<id>'),
  )
    .option('--past', pastHelp)
    .action((type: string, id: string, flags: StateFlags) =>
      invocation.run(async (output) => {
        const found = await readConflicts(await connectRegion(flags), { type, id }, flags);
        output.answer(found, () => showConflicts(found, flags, output));
        return exitCodes.ok;
      }),
    );

  addEndpointOptions(
    conflicts
      .command('resolve')
      .description('write one side of a conflict again; this brings back a lost value, or accepts a kept one')
      .argument('<type>')
      .argument('<id>'),
  )
    .requiredOption('--keep <dot>', 'the side, as `conflicts show` prints it')
    .requiredOption(
      '--observed <version>',
      'the version that `conflicts show` printed; fails if the conflict has changed since',
    )
    .option('--field <place>', 'the field, or field/key, if the side is in several conflicts')
    .option(
      '--write-in <region>',
      'the region that brings back counters and texts, if the region of the delete is lost',
    )
    .option('--past', pastHelp)
    .action((type: string, id: string, flags: ResolveFlags) =>
      invocation.run(async (output) => {
        const written = await resolve(await connectRegions(flags), { type, id }, flags);
        output.answer(written, () => {
          showWrite(written, output);
          for (const field of written.left) output.say(`not restored: ${oneLine(describeLeft(field))}`);
        });
        return written.left.length > 0 ? exitCodes.failedCheck : exitCodes.ok;
      }),
    );
}

const stateOf = ({ past }: StateFlags) => (past === true ? 'past' : 'open');

const describeSkipped = (entity: EntityRef): string =>
  `skipped ${formatEntity(entity)}: its stored data is damaged; run atoll verify --deep`;

interface EntityConflicts {
  readonly entity: EntityRead;
  readonly conflicts: readonly Conflict[];
}

async function readConflicts(
  region: RegionClient,
  ref: EntityRef,
  flags: StateFlags,
): Promise<EntityConflicts> {
  const entity = await region.read(ref);
  const conflicts: Conflict[] = [];
  for await (const page of pagesOf((after) => region.conflicts({ ...ref, state: stateOf(flags), after }))) {
    if (page.skipped.length > 0) throw new CommandFailed(exitCodes.failedCheck, describeSkipped(ref));
    conflicts.push(...page.conflicts);
  }
  return { entity, conflicts };
}

async function resolve(regions: readonly RegionClient[], ref: EntityRef, flags: ResolveFlags) {
  const region = chooseRegion(regions, flags.region);
  const type = await describeType(region, ref.type);
  if (type === undefined) throw usage(`there is no entity type ${ref.type}`);
  const { entity, conflicts } = await readConflicts(region, ref, flags);
  const observed = tagIn(flags.observed);
  // Bookkeeping changes the version too. Only the region can tell it from a write, by If-Match.
  const hasBookkeeping = Object.values(type.fields).some(
    ({ policy }) => definitionOf(policy).kind === 'units',
  );
  const dependsOnPlace = findSides(conflicts, flags).some(
    ({ conflict }) => conflict.metBy !== null || 'conditions' in conditionOfRestore(conflict, observed),
  );
  const observedVector = parseETag(observed);
  const isSameVersion = observedVector !== undefined && encodeVersion(observedVector) === entity.version;
  if (!isSameVersion && !hasBookkeeping && !dependsOnPlace)
    throw new CommandFailed(
      exitCodes.rejected,
      'the version of the entity differs from --observed; run atoll conflicts show again',
    );
  const { conflict, side } = chooseSide(conflicts, flags);
  const whole = restoreSide(type, { ...conflict, version: observed }, side, { ...entity, version: observed });
  if ('reason' in whole) throw new CommandFailed(exitCodes.rejected, whole.reason);
  const name = flags.writeIn ?? whole.region ?? region.region;
  const writer = regions.find((one) => one.region === name);
  if (writer === undefined)
    throw usage(
      `this restore must go to the region ${name}; add its endpoint, or choose another with --write-in`,
    );
  const plan = fitToRelease(whole, name, await describeType(writer, ref.type));
  if ('reason' in plan) throw new CommandFailed(exitCodes.rejected, plan.reason);
  const mutationId = plan.mutationId ?? newMutationId(name);
  const fields = fieldsOfPastRestore(conflict, plan, entity.value);
  if (fields && (!observedVector || (await wasWrittenSince(region, entity, fields, observedVector))))
    throw new CommandFailed(
      exitCodes.rejected,
      `${fields.join(' or ')} was written after the version --observed; run atoll conflicts show again`,
    );
  const condition = fields
    ? { conditions: { unchanged: unchangedFields(entity.value, fields, type.fields) } }
    : conditionOfRestore(conflict, observed);
  const options = { mutationId, ...condition };
  const written = await (plan.kind === 'delete'
    ? writer.remove(ref, options)
    : writer.change(ref, { operations: plan.operations, observed, restoring: true }, options));
  return { ...written, left: plan.left };
}

/**
 * The user names only a version. So the history must show that these fields still have the values that the
 * user saw.
 */
async function wasWrittenSince(
  region: RegionClient,
  { type, id, version }: EntityRead,
  fields: readonly string[],
  observed: VersionVector,
): Promise<boolean> {
  const present = parseETag(version) ?? new Map<string, number>();
  const ahead = new Set(
    [...present].filter(([actor, seq]) => !includes(observed, { actor, seq })).map(([actor]) => actor),
  );
  for await (const page of pagesOf((after) => region.history({ type, id }, { after }))) {
    for (const entry of page.entries) {
      const dot = parseDot(entry.dot)?.dot;
      if (dot && includes(observed, dot)) ahead.delete(dot.actor);
      else if (entry.kind !== 'update' || entry.changes.some(({ field }) => fields.includes(field)))
        return true;
    }
    if (ahead.size === 0) return false;
    // The missing events may have written the fields.
    if (page.next === null && page.compactedUntil !== null) return true;
  }
  return false;
}

function findSides(conflicts: readonly Conflict[], { keep, field }: ResolveFlags) {
  // The user may give a key as it is stored, or as `conflicts show` quotes it.
  const namesOf = (place: Conflict): string[] => [[place.field, ...place.path].join('/'), placeText(place)];
  return conflicts
    .filter((conflict) => field === undefined || namesOf(conflict).includes(field))
    .flatMap((conflict) =>
      conflict.sides.filter(({ dot }) => dot === keep).map((side) => ({ conflict, side })),
    );
}

function chooseSide(conflicts: readonly Conflict[], flags: ResolveFlags) {
  const { keep } = flags;
  const found = findSides(conflicts, flags);
  const places = new Set(found.map(({ conflict }) => placeText(conflict)));
  if (places.size > 1)
    throw usage(`${keep} is in several conflicts; add --field with one of ${[...places].join(', ')}`);
  if (found[0] === undefined)
    throw usage(
      `${keep} is not a side of the ${stateOf(flags)} conflicts there; atoll conflicts show lists the sides`,
    );
  return found[0];
}

function conflictTable(conflicts: readonly Conflict[], { past }: StateFlags) {
  return {
    columns: ['entity', 'field', 'kept', 'lost', ...(past === true ? ['met by'] : [])],
    rows: conflicts.map((conflict) => {
      const { type, entityId, metBy } = conflict;
      const sides = (isKept: boolean): string =>
        conflict.sides
          .filter(({ kept }) => kept === isKept)
          .map((side) => `${side.region}: ${changeText(conflict, side)}`)
          .join('; ');
      return [
        formatEntity({ type, id: entityId }),
        placeText(conflict),
        sides(true),
        sides(false),
        ...(metBy === null ? [] : [metBy]),
      ];
    }),
  };
}

function summaryTable(fields: readonly ConflictCount[]) {
  return {
    columns: ['type', 'field', 'decided by', 'entities', 'conflicts'],
    rows: fields.map(({ type, field, decision, entities, conflicts }) => [
      type,
      field,
      `a ${decision}`,
      String(entities),
      String(conflicts),
    ]),
  };
}

function showConflicts({ entity, conflicts }: EntityConflicts, flags: StateFlags, output: Output): void {
  const { value, version } = entity;
  output.say(`${formatEntity(entity)} ${value === null ? 'does not exist' : `is ${JSON.stringify(value)}`}`);
  for (const conflict of conflicts) showConflict(conflict, output);
  const options = `${flags.past === true ? '--past ' : ''}--observed ${version} --keep DOT`;
  if (conflicts.length === 0) output.say(`no ${stateOf(flags)} conflicts`);
  else output.hint(`to write a side again, run atoll conflicts resolve with ${options}`);
}

function showConflict(conflict: Conflict, output: Output): void {
  const { policy, sides, metBy, removed } = conflict;
  output.say(
    `field ${placeText(conflict)}, policy ${policy}, ${metBy === null ? 'open' : `met by ${metBy}`}`,
  );
  output.table({
    columns: ['', 'dot', 'region', 'by', 'created', 'change', 'note'],
    rows: sides.map((side) => [
      side.kept ? 'kept' : 'lost',
      side.dot,
      side.region,
      side.caller ?? 'region',
      new Date(side.time.wallMillis).toISOString(),
      changeText(conflict, side),
      side.note ?? '',
    ]),
  });
  if (removed) output.say(`the delete removed ${JSON.stringify(removed)}`);
}

/**
 * Formats the changes of a side, for example `{"value":"AUTUMN"}`. In a conflict with a delete, each change
 * follows its field.
 */
function changeText(conflict: Conflict, side: ConflictSide): string {
  const { kind, changes } = side;
  if (kind === 'delete') return 'delete';
  const text = savedTextOf(conflict, side);
  if (text !== undefined) return JSON.stringify(text);
  return changes
    .map(({ field, change }) => `${field === conflict.field ? '' : `${field} `}${JSON.stringify(change)}`)
    .join(', ');
}
