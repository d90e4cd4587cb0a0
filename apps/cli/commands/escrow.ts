import type { Command } from 'commander';
import { drainEscrow, resumeEscrow, revokeEscrow, type EscrowOperationResult } from '@atoll/client/admin';
import { pagesOf, retryCall } from '@atoll/client/internal';
import { exitCodes } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { formatEntity } from '../terminal/printable.js';
import { withProgress } from '../terminal/progress.js';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegion,
  connectRegions,
  type EndpointFlags,
} from './endpoints.js';
import type { Invocation } from './invocation.js';

interface DrainFlags extends EndpointFlags {
  readonly to: string;
  readonly apply?: boolean;
}

interface RevokeFlags extends EndpointFlags {
  readonly from: string;
  readonly databaseIsDestroyed?: boolean;
  readonly apply?: boolean;
}

/** The sum of all pages. `counters` has only the first ones. */
interface EscrowRun extends Omit<EscrowOperationResult, 'next'> {
  readonly found: number;
  readonly moved: number;
}

const listedCountersMax = 200;

export function addEscrowCommands(cli: Command, invocation: Invocation): void {
  const escrow = cli.command('escrow').description('move the escrow of bounded counters between regions');
  addEndpointOptions(
    escrow.command('drain').description("move a region's escrow to another region, before it is shut down"),
    { withRegion: false },
  )
    .requiredOption('--region <name>', 'the region that gives up its escrow')
    .requiredOption('--to <region>', 'the region that receives the escrow')
    .option('--apply', 'make the change; without it, only show what would change')
    .action((flags: DrainFlags) =>
      invocation.run(async (output) => {
        const region = await connectRegion(flags);
        const run = await runPages(output, (after) =>
          drainEscrow(region, { to: flags.to, after, dryRun: flags.apply !== true }),
        );
        const resume = `atoll escrow resume --region ${run.region} --apply`;
        return showRun(output, run, `${run.region} requests no shares until you run ${resume}`);
      }),
    );
  addEndpointOptions(escrow.command('resume').description('let a drained region request escrow again'), {
    withRegion: false,
  })
    .requiredOption('--region <name>', 'the region that was drained')
    .option('--apply', 'make the change; without it, only show what would change')
    .action((flags: Omit<DrainFlags, 'to'>) =>
      invocation.run(async (output) => {
        const result = await resumeEscrow(await connectRegion(flags), { dryRun: flags.apply !== true });
        const { region, applied, wasDrained } = result;
        output.answer(result, () => {
          if (!wasDrained) output.say(`${region} is not drained.`);
          else output.say(applied ? `${region} requests shares again.` : `${region} is drained.`);
          if (!applied) output.say(dryRunNote);
        });
        return exitCodes.ok;
      }),
    );
  addEndpointOptions(
    escrow.command('revoke').description('take over the escrow of a lost region, after atoll region remove'),
  )
    .requiredOption('--from <region>', 'the region that is lost')
    .requiredOption('--database-is-destroyed', 'confirms that the region and its database will never return')
    .option('--apply', 'make the change; without it, only show what would change')
    .action((flags: RevokeFlags) =>
      invocation.run(async (output) => {
        // Only the first remaining region by name revokes. Any other region names it in its rejection.
        const others = (await connectRegions(flags)).filter(({ region }) => region !== flags.from);
        const region = chooseRegion(
          others.toSorted((a, b) => (a.region < b.region ? -1 : 1)),
          flags.region,
        );
        return showRun(
          output,
          await runPages(output, (after) =>
            revokeEscrow(region, { from: flags.from, after, dryRun: flags.apply !== true }),
          ),
        );
      }),
    );
}

async function runPages(
  output: Output,
  request: (after: string | undefined) => Promise<EscrowOperationResult>,
): Promise<EscrowRun> {
  let run: EscrowRun = { region: '', applied: false, found: 0, moved: 0, counters: [] };
  let position = 'the start';
  const progress = (): string => `counters: ${run.found} found, ${run.moved} moved; at ${position}`;
  await withProgress(output, progress, async () => {
    for await (const { counters, next, ...page } of pagesOf((after) => retryCall(() => request(after)))) {
      position = next ?? 'the end';
      run = {
        ...page,
        found: run.found + counters.length,
        moved: run.moved + counters.filter(({ done }) => done).length,
        counters: [...run.counters, ...counters].slice(0, listedCountersMax),
      };
    }
  }).catch((error: unknown) => {
    if (run.applied) output.warn(`stopped with ${progress()}. It is safe to retry the command`);
    throw error;
  });
  return run;
}

/** A run that has not moved everything yet ends with `notConverged`: the user repeats the command. */
function showRun(output: Output, run: EscrowRun, advice?: string): number {
  const isDone = run.moved === run.found;
  output.answer(run, () => {
    for (const { type, id, actor, spend, increment, done } of run.counters)
      output.say(
        `${formatEntity({ type, id })}: ${actor} may spend ${spend} and add ${increment}${done ? '; moved' : ''}`,
      );
    if (run.found > run.counters.length) output.say(`and ${run.found - run.counters.length} more`);
    output.say(`${run.found} ${run.found === 1 ? 'counter' : 'counters'}`);
    if (run.applied && !isDone) output.say(`Not moved yet: ${run.found - run.moved}. Run the command again.`);
    if (!run.applied) output.say(dryRunNote);
    else if (advice !== undefined) output.hint(advice);
  });
  return !run.applied || isDone ? exitCodes.ok : exitCodes.notConverged;
}
