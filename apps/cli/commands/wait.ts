import type { Command } from 'commander';
import { awaitConvergence } from '@atoll/client/admin';
import { exitCodes } from '../terminal/exit.js';
import { addEndpointOptions, connectRegions, type EndpointFlags } from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';

interface WaitFlags extends EndpointFlags {
  readonly maxWait: number;
}

export function addWaitCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(cli.command('wait').description('wait until all regions have all writes'), {
    withRegion: false,
  })
    .requiredOption('--converged', 'every region has everything that any region has stored by now')
    .option('--max-wait <millis>', 'how long to wait', readCount, 60_000)
    .action((flags: WaitFlags) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        const quarantined = await awaitConvergence(regions, flags.maxWait);
        const names = regions.map(({ region }) => region);
        output.answer({ converged: names, quarantined }, () => {
          output.say(`converged: ${names.join(', ')}`);
          for (const { region, events } of quarantined)
            output.say(
              `${region} has received ${events.slice(0, 5).join(', ')}, but quarantined ${events.length === 1 ? 'it' : 'them'}: follow the runbook atoll-events-quarantined`,
            );
        });
        return exitCodes.ok;
      }),
    );
}
