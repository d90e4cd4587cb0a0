import type { Command } from 'commander';
import { RequestRejected } from '@atoll/client';
import { awaitConvergence, readLinks } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import { followCatchUp } from '../terminal/catch-up-progress.js';
import { exitCodes } from '../terminal/exit.js';
import { withProgress } from '../terminal/progress.js';
import { addEndpointOptions, chooseRegion, connectRegions, type EndpointFlags } from './endpoints.js';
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
        const quarantined = await withProgress(output, followCatchUp(regions), () =>
          awaitConvergence(regions, flags.maxWait),
        );
        const names = regions.map(({ region }) => region);
        const links = await retryCall(() => readLinks(chooseRegion(regions, undefined))).catch(
          (error: unknown) => {
            if (!(error instanceof RequestRejected) || error.code !== 'permission_denied') throw error;
            output.warn('did not check whether other regions exist: that needs the role observe');
            return [];
          },
        );
        const notAsked = links.flatMap(({ region, removed }) =>
          removed || names.includes(region) ? [] : region,
        );
        output.answer({ converged: names, notAsked, quarantined }, () => {
          output.say(`converged: ${names.join(', ')}`);
          for (const region of notAsked) output.say(`${region}: not asked, because it has no endpoint`);
          for (const { region, events } of quarantined)
            output.say(
              `${region} has received ${events.slice(0, 5).join(', ')}, but quarantined ${events.length === 1 ? 'it' : 'them'}: follow the runbook atoll-events-quarantined`,
            );
        });
        if (quarantined.length > 0) return exitCodes.failedCheck;
        return notAsked.length > 0 ? exitCodes.notConverged : exitCodes.ok;
      }),
    );
}
