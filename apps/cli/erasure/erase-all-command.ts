import type { Command } from 'commander';
import { eraseByPrefix, systemClock } from '@atoll/client/internal';
import { addEndpointOptions, connectRegion, type EndpointFlags } from '../commands/endpoints.js';
import { readCount, type Invocation } from '../commands/invocation.js';
import { exitCodes } from '../terminal/exit.js';
import { dryRunNote } from '../terminal/output.js';
import { withProgress } from '../terminal/progress.js';
import { remainsNote } from './erase-command.js';

interface EraseAllFlags extends EndpointFlags {
  readonly reason: string;
  readonly apply?: boolean;
  readonly maxWait: number;
}

export function addEraseAllCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('erase-all')
      .description(
        'erase all entities whose ids begin with a prefix, and wait until all regions have done so',
      )
      .argument('<type>')
      .argument('<prefix>', 'it must end with a separator, as ada: does'),
  )
    .requiredOption('--reason <text>', 'stays in the history; it must not contain personal data')
    .option('--apply', 'make the change; without it, only count the entities')
    .option('--max-wait <millis>', 'fail after this time; the command can be repeated', readCount, 60_000)
    .action((type: string, prefix: string, flags: EraseAllFlags) =>
      invocation.run(async (output) => {
        const { reason, apply: applied = false, maxWait: timeoutMillis } = flags;
        const region = await connectRegion(flags);
        let progress = 'waiting for all regions';
        const onRetry = ({ message }: Error): void => void (progress = message);
        const erased = await withProgress(
          output,
          () => progress,
          () =>
            eraseByPrefix(
              { send: (step) => step(region), clock: systemClock, timeoutMillis, onRetry },
              { type, prefix, reason, dryRun: !applied },
            ),
        );
        output.answer({ applied, erased }, () => {
          const entities = `${erased} ${erased === 1 ? 'entity' : 'entities'}`;
          output.say(
            applied ? `erased ${entities} in all regions. ${remainsNote}` : `would erase ${entities}`,
          );
          if (!applied) output.say(dryRunNote);
        });
        return exitCodes.ok;
      }),
    );
}
