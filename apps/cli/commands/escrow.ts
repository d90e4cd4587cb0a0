import type { Command } from 'commander';
import { drainEscrow, resumeEscrow, revokeEscrow, type EscrowOperationResult } from '@atoll/client/admin';
import { exitCodes } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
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
        const run = await drainEscrow(region, { to: flags.to, dryRun: flags.apply !== true });
        const resume = `atoll escrow resume --region ${run.region} --apply`;
        return showRun(output, run, `${run.region} requests no shares until you run '${resume}'.`);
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
          await revokeEscrow(region, { from: flags.from, dryRun: flags.apply !== true }),
        );
      }),
    );
}

/** A run that has not moved everything yet ends with `notConverged`: the user repeats the command. */
function showRun(output: Output, run: EscrowOperationResult, advice?: string): number {
  const isDone = run.counters.every(({ done }) => done) && run.found === run.counters.length;
  output.answer(run, () => {
    for (const { type, id, actor, spend, increment, done } of run.counters)
      output.say(`${type}/${id}: ${actor} may spend ${spend} and add ${increment}${done ? '; moved' : ''}`);
    output.say(`${run.found} ${run.found === 1 ? 'counter' : 'counters'}`);
    if (run.applied && !isDone) output.say('Some units have not moved yet. Run the command again.');
    if (!run.applied) output.say(dryRunNote);
    else if (advice !== undefined) output.say(advice);
  });
  return !run.applied || isDone ? exitCodes.ok : exitCodes.notConverged;
}
