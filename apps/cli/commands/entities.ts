import { Option, type Command } from 'commander';
import { tagIn } from '@atoll/api/etag.js';
import { AtollError, newMutationId, NoResponse, RequestRejected } from '@atoll/client';
import type { RegionClient, WriteOptions } from '@atoll/client/admin';
import type {
  ConflictPlace,
  EntityRead,
  EntityRef,
  EntityTypeDescription,
  HistoryEntry,
  WriteResult,
} from '@atoll/api/types.js';
import { describeEntry, describeOutcome } from '../console/describe-history.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { formatEntity, formatId } from '../terminal/printable.js';
import { quoteArgument } from '../terminal/spelling.js';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegion,
  connectRegions,
  type EndpointFlags,
} from './endpoints.js';
import { readCount, readTime, type Invocation } from './invocation.js';
import { addOperations, readOperations, type OperationFlags } from './operations.js';

interface GetFlags extends EndpointFlags {
  readonly session?: string;
  readonly consistency?: string;
  readonly maxWait?: number;
  readonly everywhere?: boolean;
  readonly at?: string;
  readonly before?: string;
}

interface ChangeFlags extends EndpointFlags, OperationFlags {
  readonly consistency?: string;
  readonly acks?: string;
  readonly maxWait?: number;
  readonly session?: string;
  readonly mutationId?: string;
  readonly observed?: string;
  readonly ifMatch?: string;
  readonly create?: boolean;
}

interface HistoryFlags extends EndpointFlags {
  readonly limit: number;
  readonly after?: string;
}

export const sessionOption = [
  '--session <token>',
  'wait until the region has everything that this session has seen',
] as const;
const acksOption = [
  '--acks <count>',
  'other regions that must store the write before the command returns: local, 1, majority or all',
] as const;

export const maxWaitOption = [
  '--max-wait <millis>',
  'how long the region may wait to fulfil these options',
  readCount,
] as const;

const ifMatchOption = [
  '--if-match <version>',
  "reject the write unless the entity still has this version, or, with '*', unless it exists",
] as const;

const causalOption = [
  '--consistency <level>',
  "'causal': no region shows the write before the writes that the session has seen",
] as const;

/** `atoll get`, `change`, `delete` and `history`: one entity. */
export function addEntityCommands(cli: Command, invocation: Invocation): void {
  const ofEntity = (name: string, description: string): Command =>
    addEndpointOptions(cli.command(name).description(description).argument('<type>').argument('<id>'));

  addGet(ofEntity('get', 'read an entity'), invocation);

  addOperations(ofEntity('change', 'change an entity, atomically'))
    .option(...sessionOption)
    .option('--mutation-id <id>', 'retry an earlier attempt of the same command')
    .option(
      '--observed <version>',
      'the version that was read; a write to a multi-value field replaces only what it contained, and a splice that deletes needs it',
    )
    .option(...ifMatchOption)
    .option('--create', 'reject the write if the entity exists')
    .option(...causalOption)
    .option(...acksOption)
    .option(...maxWaitOption)
    .action((type: string, id: string, flags: ChangeFlags) =>
      invocation.run(async (output) => {
        const operations = await readOperations(flags, async () =>
          describeType(await connectRegion(flags), type),
        );
        const region = await connectRegion(flags);
        const { observed } = flags;
        const body = { operations, ...(observed === undefined ? {} : { observed: tagIn(observed) }) };
        const written = await withRetryAdvice(writeOptions(flags, region.region), (options) =>
          region.change({ type, id }, body, options),
        );
        output.answer(written, () => showWrite(written, output));
        return exitCodes.ok;
      }),
    );

  ofEntity('delete', 'delete an entity')
    .option(...sessionOption)
    .option('--mutation-id <id>', 'retry an earlier attempt of the same command')
    .option(...ifMatchOption)
    .option(...causalOption)
    .option(...acksOption)
    .option(...maxWaitOption)
    .action((type: string, id: string, flags: ChangeFlags) =>
      invocation.run(async (output) => {
        const region = await connectRegion(flags);
        const written = await withRetryAdvice(writeOptions(flags, region.region), (options) =>
          region.remove({ type, id }, options),
        );
        output.answer(written, () => showWrite(written, output));
        return exitCodes.ok;
      }),
    );

  ofEntity('history', 'the events of an entity, newest first, and how the region merged them')
    .option('--limit <count>', 'maximum number of events', readCount, 20)
    .option('--after <place>', 'the next page: the position that the last page printed')
    .action((type: string, id: string, flags: HistoryFlags) =>
      invocation.run(async (output) => {
        const region = await connectRegion(flags);
        const { limit, after } = flags;
        const page = await region.history({ type, id }, { limit, ...(after === undefined ? {} : { after }) });
        output.answer(page, () => {
          showHistory(page.entries, output);
          if (page.next !== null) output.say(`next page: --after ${quoteArgument(page.next)}`);
          else if (page.compactedUntil !== null)
            output.say(
              `events up to ${page.compactedUntil} may be missing: they were compacted (historyDays), purged or erased`,
            );
          else if (after === undefined && page.entries.length === 0)
            output.say('no events: the entity was never written, as far as this region knows');
        });
        return exitCodes.ok;
      }),
    );
}

function addGet(command: Command, invocation: Invocation): void {
  command
    .option(...sessionOption)
    .option(
      '--consistency <level>',
      'eventual, session, causal, bounded;max=<n>ms, quorum, or, for strong types, strong',
    )
    .option(...maxWaitOption)
    .option('--everywhere', 'read in every region')
    .option('--at <time>', 'the entity as it was at this time, such as 2026-03-01T14:30Z', readTime)
    .addOption(
      new Option('--before <dot>', 'the entity as it was before this event of its history').conflicts('at'),
    )
    .action((type: string, id: string, flags: GetFlags) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        const { session, consistency, maxWait, at, before } = flags;
        const options = {
          ...(session === undefined ? {} : { session }),
          ...(consistency === undefined ? {} : { consistency }),
          ...(maxWait === undefined ? {} : { maxWaitMillis: maxWait }),
        };
        const moment = at !== undefined ? { at } : before !== undefined ? { before } : undefined;
        const readIn = (region: RegionClient): Promise<EntityRead> =>
          moment ? region.readAt({ type, id }, moment, options) : region.read({ type, id }, options);
        if (flags.everywhere === true) {
          const reads = await Promise.all(regions.map((region) => readOrReport(region, readIn)));
          output.answer(reads, () => showReads(reads, output));
          if (reads.some((read) => 'error' in read)) return exitCodes.unreachable;
          return reads.some((read) => 'value' in read && read.value !== null)
            ? exitCodes.ok
            : exitCodes.rejected;
        }
        const read = await readIn(chooseRegion(regions, flags.region));
        output.answer(read, () => showReads([read], output));
        return read.value === null ? exitCodes.rejected : exitCodes.ok;
      }),
    );
}

export async function describeType(
  region: RegionClient,
  type: string,
): Promise<EntityTypeDescription | undefined> {
  return (await region.types()).find(({ name }) => name === type);
}

/**
 * Rejects a mistyped id. A read that fails proves nothing: the token may only erase, or the type may be
 * removed.
 *
 * @throws CommandFailed if none of the regions has an event of the entity, or can have purged it
 */
export async function requireWritten(
  regions: readonly RegionClient[],
  entity: EntityRef,
  output: Output,
): Promise<void> {
  let mayBePurged = false;
  for (const region of regions) {
    try {
      const { seen, quarantined, purgeVersion } = await region.read(entity);
      if (quarantined || Object.keys(seen).length > 0) return;
      mayBePurged ||= purgeVersion !== undefined;
    } catch (error) {
      if (error instanceof AtollError) return;
      throw error;
    }
  }
  const names = regions.map(({ region }) => region).join(', ');
  const unknown = `${formatEntity(entity)} was never written in ${names}`;
  if (!mayBePurged) throw new CommandFailed(exitCodes.rejected, `${unknown}; check the id`);
  // A purged entity looks as if it was never written, and consumers may still have its data.
  output.warn(`${unknown}, or has been purged; check the id`);
}

function writeOptions(
  flags: Pick<
    ChangeFlags,
    'mutationId' | 'session' | 'ifMatch' | 'create' | 'acks' | 'maxWait' | 'consistency'
  >,
  region: string,
): WriteOptions {
  const { mutationId = newMutationId(region), session, ifMatch, create, acks, maxWait, consistency } = flags;
  return {
    mutationId,
    ...(session === undefined ? {} : { session }),
    ...(ifMatch === undefined ? {} : { ifMatch }),
    ...(create === true ? { ifNoneMatch: '*' } : {}),
    ...(acks === undefined ? {} : { acks }),
    ...(maxWait === undefined ? {} : { maxWaitMillis: maxWait }),
    ...(consistency === undefined ? {} : { consistency }),
  };
}

/** Runs a write. If its outcome is unknown, the error names the mutation id with which it can be retried. */
async function withRetryAdvice(
  options: WriteOptions,
  write: (options: WriteOptions) => Promise<WriteResult>,
): Promise<WriteResult> {
  try {
    return await write(options);
  } catch (error) {
    if (error instanceof AtollError && error.retryable)
      error.message += `\nTo retry this write, add --mutation-id ${quoteArgument(options.mutationId)}`;
    throw error;
  }
}

/** The result for a region that cannot respond. */
interface FailedRead {
  readonly region: string;
  readonly error: string;
}

/**
 * A region that does not respond, or whose database does not, becomes a result, so that the others are still
 * shown.
 */
async function readOrReport(
  region: RegionClient,
  read: (region: RegionClient) => Promise<EntityRead>,
): Promise<EntityRead | FailedRead> {
  try {
    return await read(region);
  } catch (error) {
    const isUnavailable =
      error instanceof NoResponse || (error instanceof RequestRejected && error.code === 'unavailable');
    if (isUnavailable) return { region: region.region, error: error.message };
    throw error;
  }
}

function showReads(reads: readonly (EntityRead | FailedRead)[], output: Output): void {
  for (const read of reads) {
    if ('error' in read) {
      output.hint(`${read.region}: unreachable; ${read.error}`);
      continue;
    }
    const { region, value, version, conflicts, quarantined, stalenessMs } = read;
    const notes = [
      `version ${version}`,
      ...(conflicts.length > 0 ? [`open conflicts: ${conflicts.map(placeText).join(', ')}`] : []),
      ...(quarantined ? ['has quarantined events'] : []),
      ...(stalenessMs === null ? [] : [`at most ${stalenessMs} ms behind`]),
    ];
    output.say(`${region}: ${notes.join('; ')}`);
    output.say(value === null ? 'does not exist' : JSON.stringify(value, null, 2));
  }
}

export function showWrite(written: WriteResult, output: Output): void {
  const { dot, version, changed, mutationId, replayed, region, confirmed } = written;
  output.say(`${region}: ${replayed ? 'already stored' : 'stored'} as ${dot}`);
  if (!changed) output.say('nothing changed: the entity had the same values before');
  output.say(`version ${version}, mutation ${mutationId}`);
  if (confirmed.length > 0) output.say(`also stored in ${confirmed.join(', ')}`);
}

function showHistory(entries: readonly HistoryEntry[], output: Output): void {
  output.table({
    columns: ['dot', 'created', 'by', 'merged', 'context', 'change'],
    rows: entries.map((entry) => [
      entry.dot,
      new Date(entry.time.wallMillis).toISOString(),
      `${entry.caller ?? 'region'}${entry.user ? ` for ${entry.user}` : ''}`,
      mergedText(entry),
      Object.entries(entry.context)
        .map(([actor, seq]) => `${actor}:${seq}`)
        .join(' '),
      changeText(entry),
    ]),
  });
}

function changeText(entry: HistoryEntry): string {
  const { event, metadata } = entry;
  const parts = [describeEntry(entry, { key: formatId, value: (value) => JSON.stringify(value) })];
  if (event) parts.push(`event ${event.name} ${JSON.stringify(event.data)}`);
  if (metadata) parts.push(`metadata ${JSON.stringify(metadata)}`);
  return parts.join(', ');
}

function mergedText(entry: HistoryEntry): string {
  const { state, met } = entry;
  return [
    describeOutcome(entry) || state,
    ...(met.length > 0 ? [`met a conflict at ${met.map(placeText).join(', ')}`] : []),
  ].join('; ');
}

/** Formats a place, for example `lines/tea`. */
export function placeText({ field, path }: ConflictPlace): string {
  return [field, ...path.map(formatId)].join('/');
}
