import type { Command } from 'commander';
import { AtollError } from '@atoll/client';
import {
  eraseEntity,
  readErasures,
  type EntityRef,
  type Erasure,
  type RegionClient,
} from '@atoll/client/admin';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegions,
  type EndpointFlags,
} from '../commands/endpoints.js';
import { requireWritten } from '../commands/entities.js';
import type { Invocation } from '../commands/invocation.js';
import { exitCodes, usage } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { formatEntity, oneLine } from '../terminal/printable.js';

interface EraseFlags extends EndpointFlags {
  readonly reason?: string;
  readonly apply?: boolean;
  readonly status?: boolean;
}

interface RegionErasures {
  readonly region: string;
  readonly erasures: readonly Erasure[];
  readonly regions?: readonly string[];
  /** Why the region did not respond. */
  readonly error?: string;
}

export const remainsNote =
  'Each region deletes the stored events after 7 days. For Kafka and backups, see docs/operating/erasure.md';

export function addEraseCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('erase')
      .description('delete an entity with its conflicts and its history')
      .argument('<type>')
      .argument('<id>'),
  )
    .option('--reason <text>', 'stays in the history; it must not contain personal data')
    .option('--apply', 'make the change; without it, only show whether the entity exists')
    .option('--status', 'only show the progress of the erasures of the entity in each region')
    .action((type: string, id: string, flags: EraseFlags) =>
      invocation.run(async (output) => {
        const { reason, apply = false, status = false } = flags;
        if (status && (apply || reason !== undefined))
          throw usage('--status takes no --reason and no --apply');
        if (status) return showStatus(output, await connectRegions(flags), { type, id });
        if (reason === undefined) throw usage('give --reason, or --status');
        const regions = await connectRegions(flags);
        const region = chooseRegion(regions, flags.region);
        // A region also erases an entity that it does not know, because its writes may still arrive.
        await requireWritten([region, ...regions.filter((other) => other !== region)], { type, id }, output);
        const result = await eraseEntity(region, { type, id, reason, dryRun: !apply });
        output.answer(result, () => {
          output.say(
            `${result.region}: ${formatEntity({ type, id })} ${result.exists ? 'has a value' : 'has no value'}`,
          );
          output.say(
            result.applied
              ? `erased as ${result.dot}. Run it with --status until all regions have applied it. ${remainsNote}`
              : dryRunNote,
          );
        });
        return exitCodes.ok;
      }),
    );
}

/**
 * Ends with `notConverged` unless the entity was erased, and every region has applied each of its erasures.
 */
async function showStatus(
  output: Output,
  clients: readonly RegionClient[],
  entity: EntityRef,
): Promise<number> {
  const asked = await Promise.all(clients.map((client) => askRegion(client, entity)));
  const others = new Set(asked.flatMap(({ regions = [] }) => regions));
  for (const { region } of asked) others.delete(region);
  const notAsked = 'not asked, because it has no endpoint';
  const regions: readonly RegionErasures[] = [
    ...asked,
    ...[...others].map((region) => ({ region, erasures: [], error: notAsked })),
  ];
  const all = [
    ...new Map(regions.flatMap(({ erasures }) => erasures.map((one) => [one.dot, one] as const))).values(),
  ];
  const applied = all.length > 0 && regions.every(({ erasures }) => erasures.length === all.length);
  const completed =
    applied && regions.every(({ erasures }) => erasures.every(({ completedAt }) => completedAt !== null));
  output.answer({ applied, completed, regions }, () => {
    if (all.length === 0) output.say('no region reports an erasure of this entity');
    for (const { dot, createdAt, caller, reason } of all) {
      output.say(`${dot} by ${caller} at ${createdAt}${reason === null ? '' : `: ${oneLine(reason)}`}`);
      for (const { region, erasures, error } of regions)
        output.say(
          `  ${region}: ${error === undefined ? describeProgress(erasures.find((one) => one.dot === dot)) : 'unknown'}`,
        );
    }
    for (const { region, error } of regions)
      if (error !== undefined) output.hint(`${region}: ${oneLine(error)}`);
    if (all.length > 0) output.say(remainsNote);
  });
  return applied ? exitCodes.ok : exitCodes.notConverged;
}

function describeProgress(erasure: Erasure | undefined): string {
  if (erasure === undefined) return 'not applied';
  const { appliedAt, completedAt, signed } = erasure;
  const events = completedAt === null ? 'the events are still stored' : `events deleted at ${completedAt}`;
  return `applied at ${appliedAt}; ${events}${signed ? '' : '; the signature matches no current key'}`;
}

async function askRegion(client: RegionClient, entity: EntityRef): Promise<RegionErasures> {
  const { region } = client;
  try {
    return await readErasures(client, entity);
  } catch (error) {
    if (!(error instanceof AtollError) || !error.retryable) throw error;
    return { region, erasures: [], error: error.message };
  }
}
