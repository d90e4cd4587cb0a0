import { Option, type Command } from 'commander';
import { readNames, type Invocation } from '../commands/invocation.js';
import { exitCodes } from '../terminal/exit.js';
import type { InitFlags } from './init-request.js';

/** `atoll init`. The libraries for YAML and certificates are loaded when it is called. */
export function addInitCommand(cli: Command, invocation: Invocation): void {
  cli
    .command('init')
    .description(
      'write keys, certificates, tokens and a settings file for each region; a second run adds only what is missing',
    )
    .option('--regions <names>', 'the regions of a new deployment, separated by commas', readNames)
    .addOption(
      new Option('--add <names>', 'regions to add to the deployment')
        .argParser(readNames)
        .conflicts('regions'),
    )
    .option('--deployment <name>', 'name of a new deployment, such as shop-staging; default: a random one')
    .option('--kafka <region=brokers...>', 'Kafka brokers, such as us=kafka-1:9092,kafka-2:9092')
    .option(
      '--admin-host <region=hosts...>',
      'where other regions and operators reach a region, even when it is not ready: a load balancer, or the machines of its processes. For ports other than 7410 and 7420: HOST:HTTP_PORT:GRPC_PORT',
    )
    .option(
      '--client-host <region=hosts...>',
      'additional host names that services use for a region, for its certificate',
    )
    .option('--renew', 'write new certificates for the same keys, valid for a year')
    .option('--dir <folder>', 'the folder of the files', 'deployment')
    .action((flags: InitFlags) =>
      invocation.run(async (output) => {
        const [{ readInitRequest }, { writeDeployment }, { describeOutcome }] = await Promise.all([
          import('./init-request.js'),
          import('./write-deployment.js'),
          import('./describe-outcome.js'),
        ]);
        const request = readInitRequest(flags);
        const outcome = await writeDeployment(request);
        for (const line of outcome.warnings) output.warn(`warning: ${line}`);
        const text = describeOutcome(request, outcome);
        output.answer(outcome, () => output.hint(text));
        return exitCodes.ok;
      }),
    );
}
