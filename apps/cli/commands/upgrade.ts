import type { Command } from 'commander';
import { finishUpgrade } from '@atoll/client/admin';
import { exitCodes } from '../terminal/exit.js';
import { dryRunNote } from '../terminal/output.js';
import { addEndpointOptions, connectRegion, type EndpointFlags } from './endpoints.js';
import type { Invocation } from './invocation.js';

export function addUpgradeCommands(cli: Command, invocation: Invocation): void {
  const upgrade = cli.command('upgrade').description('a rolling upgrade of Atoll');
  addEndpointOptions(upgrade.command('finish'))
    .description('switch all regions to the newest protocol version; a rollback is not possible afterwards')
    .option('--apply', 'make the change; without it, only check that all processes have the new version')
    .action((flags: EndpointFlags & { readonly apply?: boolean }) =>
      invocation.run(async (output) => {
        const region = await connectRegion(flags);
        const result = await finishUpgrade(region, { dryRun: flags.apply !== true });
        const { applied, protocolVersion, pendingIn } = result;
        const version = `protocol version ${protocolVersion}`;
        output.answer(result, () => {
          if (pendingIn.length === 0)
            return output.say(`the upgrade is finished: all regions use ${version}`);
          output.say(`not switched to ${version}: ${pendingIn.join(', ')}`);
          if (applied) return output.say(`these regions will switch when they reach ${result.region}`);
          output.say('after the switch, a rollback is not possible');
          output.say(dryRunNote);
        });
        return applied && pendingIn.length > 0 ? exitCodes.notConverged : exitCodes.ok;
      }),
    );
}
