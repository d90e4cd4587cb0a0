import { Option, type Command } from 'commander';
import type { DevFlags } from '../dev/dev.js';
import type { DoctorFlags } from '../dev/doctor.js';
import { readCount, type Invocation } from './invocation.js';
import { portBaseDefault } from './running-stack.js';

/**
 * `atoll dev` and `atoll doctor`. Their code is loaded when they are called: other commands do not need the
 * package devstack.
 */
export function addDevCommands(
  cli: Command,
  invocation: Invocation,
  /**
   * Path of the schema that both use without `--config`. Default: atoll.config.ts in the working directory.
   */
  defaultSchema?: string,
): void {
  const dev = addDevOptions(
    cli
      .command('dev')
      .description('start regions on this machine, in memory or with --servers on Postgres and Kafka'),
  ).action((flags: DevFlags) =>
    invocation.run(async (output) => {
      const { runDev } = await import('../dev/dev.js');
      return runDev(flags, { output, defaultSchema });
    }),
  );
  dev
    .command('stop')
    .description('stop the regions that run on this machine, and wait until they have stopped')
    .action((_flags: object, command: Command) =>
      invocation.run(async (output) => {
        const { stopStack } = await import('../dev/stop-stack.js');
        // Commander gives `--port-base` to `dev`, also when it stands behind `stop`.
        return stopStack(command.optsWithGlobals<Pick<DevFlags, 'portBase'>>().portBase, output);
      }),
    );
  addStackOptions(
    cli.command('doctor').description('check the setup of a region, or whether this machine can run `dev`'),
  )
    .addOption(
      new Option(
        '--settings <file>',
        'settings of a region: check its Postgres, Kafka, peers, clocks and certificates',
      ).conflicts(['config', 'regions', 'portBase']),
    )
    .action((flags: DoctorFlags & { readonly settings?: string }) =>
      invocation.run(async (output) => {
        if (flags.settings !== undefined) {
          const { runDeploymentDoctor } = await import('../dev/deployment-doctor.js');
          return runDeploymentDoctor(flags.settings, output);
        }
        const { runDoctor } = await import('../dev/doctor.js');
        return runDoctor(flags, output, defaultSchema);
      }),
    );
}

/** The options of every command that starts regions on this machine. Its flags extend `DevFlags`. */
export function addDevOptions(command: Command): Command {
  return addStackOptions(command)
    .option('--servers', 'start a Postgres and a Kafka for each region; needs Java, Maven and Postgres')
    .option('--latency <delays>', 'delay between regions: global, none, or a JSON file', 'global')
    .option(
      '--persist <directory>',
      'with --servers: keep the data in this directory; default: remove it at the end',
    )
    .addOption(
      new Option('--processes <count>', 'with --servers: service processes per region')
        .default(1)
        .argParser(readCount),
    )
    .option(
      '--load-balancer',
      'with --servers: put a load balancer that checks /readyz in front of the processes of each region',
    )
    .addOption(
      new Option('--standbys <kind>', 'standby of each Postgres; implies --servers')
        .default('none')
        .choices(['none', 'synchronous', 'asynchronous']),
    )
    .option('--inspect <region>', 'let a debugger attach to this region, at 127.0.0.1 and the port base + 70')
    .option('--no-watch', 'keep the first schema; default: restart the regions when it changes')
    .option('--until-stdin-ends', 'also stop when standard input ends; for programs that start this CLI')
    .option('--once', 'stop when everything is done, instead of running until Ctrl-C');
}

function addStackOptions(command: Command): Command {
  return command
    .option(
      '--config <file>',
      'module that declares the entity types, TypeScript or JavaScript; default: atoll.config.ts in this directory or in src',
    )
    .option('--regions <names>', 'names of the regions, separated by commas', 'us,eu,ap')
    .addOption(
      new Option('--port-base <port>', 'first of the 300 ports that are used; 0 finds a free range')
        .default(portBaseDefault)
        .argParser(readCount),
    );
}
