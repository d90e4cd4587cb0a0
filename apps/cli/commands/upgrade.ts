import type { Command } from 'commander';
import {
  describeVersions,
  finishUpgrade,
  readTopology,
  versionsOf,
  type RegionClient,
} from '@atoll/client/admin';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import { dryRunNote } from '../terminal/output.js';
import { addEndpointOptions, chooseRegion, connectRegions, type EndpointFlags } from './endpoints.js';
import type { Invocation } from './invocation.js';

export function addUpgradeCommands(cli: Command, invocation: Invocation): void {
  const upgrade = cli.command('upgrade').description('a rolling upgrade of Atoll');
  addEndpointOptions(upgrade.command('finish'))
    .description('switch all regions to the newest protocol version; a rollback is not possible afterwards')
    .option('--apply', 'make the change; without it, only check that all processes have the new version')
    .action((flags: EndpointFlags & { readonly apply?: boolean }) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        const region = chooseRegion(regions, flags.region);
        const result = await finishUpgrade(region, { dryRun: flags.apply !== true });
        const { applied, protocolVersion, pendingIn } = result;
        if (pendingIn.length === 0) await requireOneMinorVersion(regions);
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

/**
 * A process of the earlier version does not know the new protocol version. If it gets the request, it
 * responds that the upgrade to its own version is finished.
 *
 * @throws CommandFailed if processes of several minor versions run
 */
async function requireOneMinorVersion(regions: readonly RegionClient[]): Promise<void> {
  // The command itself needs a route to only one region.
  const read = await Promise.allSettled(regions.map((region) => readTopology(region)));
  const topologies = read.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  const minors = topologies.flatMap(versionsOf).map((version) => version.split('.', 2).join('.'));
  if (new Set(minors).size <= 1) return;
  const running = topologies.map((topology) => `${topology.region} runs ${describeVersions(topology)}`);
  throw new CommandFailed(
    exitCodes.rejected,
    `the upgrade is not finished: ${running.join('; ')}. Replace the processes of the earlier version first`,
  );
}
