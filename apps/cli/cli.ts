import { Command, Option } from 'commander';
import { RequestRejected } from '@atoll/client';
import { addBuildCommand } from './commands/build.js';
import { addConflictCommands } from './commands/conflicts.js';
import { addDevCommands } from './commands/dev.js';
import { addEntityCommands } from './commands/entities.js';
import { addEscrowCommands } from './commands/escrow.js';
import { addHandoverCommand } from './commands/handover.js';
import type { Invocation } from './commands/invocation.js';
import { addLinkCommands } from './commands/link.js';
import { addQueryCommand } from './commands/query.js';
import { addRegionCommands } from './commands/region.js';
import { addStatusCommand } from './commands/status.js';
import { addTraceCommand } from './commands/trace.js';
import { addTypeCommands } from './commands/type.js';
import { addUpgradeCommands } from './commands/upgrade.js';
import { addWaitCommand } from './commands/wait.js';
import { addWatchCommand } from './commands/watch.js';
import { addConsoleCommand } from './console/console-command.js';
import { addDrillCommands } from './drill/drill-commands.js';
import { addEraseAllCommand } from './erasure/erase-all-command.js';
import { addEraseCommand } from './erasure/erase-command.js';
import { addEventCommands } from './events/event-commands.js';
import { addInitCommand } from './init/init-command.js';
import { addSchemaCommand } from './schema/schema-command.js';
import { exitCodeOf, usage } from './terminal/exit.js';
import { createOutput, type OutputForm, type Streams } from './terminal/output.js';
import { oneLine } from './terminal/printable.js';
import { spellCommands, type Spelling } from './terminal/spelling.js';
import { addTransferCommands } from './transfer/transfer-commands.js';
import { addVerifyCommand } from './verify/verify-command.js';

/** The options that an extension of this CLI can change. */
export interface CliOptions {
  /** How users start the CLI. For usage lines and hints. By default, `runCli` detects it. */
  readonly name?: string;
  /**
   * Path of the schema for `dev` and `doctor` without `--config`. Default: atoll.config.ts in the working
   * directory.
   */
  readonly defaultSchema?: string;
  /** Adds further commands. */
  readonly addCommands?: (cli: Command, invocation: Invocation) => void;
}

export interface CliContext {
  readonly streams: Streams;
  /**
   * The exit code for the signal that this process has received, if any. Errors after a signal are not
   * reported.
   */
  readonly signalExitCode: () => number | undefined;
  /** Called with the exit code when a command has finished. */
  readonly onExit: (exitCode: number) => void;
}

/** All commands of `atoll`. For usage errors, `parseAsync` throws commander's own error after printing it. */
export function buildCli(context: CliContext, options: CliOptions = {}): Command {
  const { streams, signalExitCode, onExit } = context;
  const { name: cliName = 'atoll', defaultSchema, addCommands } = options;
  const cli = new Command(cliName)
    .description('Start Atoll regions on this machine, and operate deployed ones')
    .addOption(new Option('--output <form>', 'output format').choices(['text', 'json']).default('text'))
    .configureHelp({ showGlobalOptions: true })
    .configureOutput({
      writeOut: (text) => streams.out(spellCommands(text, { cliName })),
      writeErr: (text) => streams.err(spellCommands(text, { cliName })),
    })
    .exitOverride();
  const invocation: Invocation = {
    async run(work) {
      const inputs = [process.cwd(), ...cli.args.flatMap((argument) => argument.split('='))];
      const spelling = { cliName, inputs };
      const output = createOutput(cli.opts<{ output: OutputForm }>().output, streams, spelling);
      try {
        rejectEmptyValues(cli);
        onExit(await work(output));
      } catch (error) {
        const signalled = signalExitCode();
        if (signalled === undefined) reportError(error, output.form, streams, spelling);
        onExit(signalled ?? exitCodeOf(error));
      }
    },
  };
  addDevCommands(cli, invocation, defaultSchema);
  addInitCommand(cli, invocation);
  addSchemaCommand(cli, invocation);
  addBuildCommand(cli, invocation);
  addStatusCommand(cli, invocation);
  addVerifyCommand(cli, invocation);
  addConsoleCommand(cli, invocation);
  addEntityCommands(cli, invocation);
  addTransferCommands(cli, invocation);
  addEraseCommand(cli, invocation);
  addEraseAllCommand(cli, invocation);
  addEventCommands(cli, invocation);
  addQueryCommand(cli, invocation);
  addConflictCommands(cli, invocation);
  addHandoverCommand(cli, invocation);
  addRegionCommands(cli, invocation);
  addEscrowCommands(cli, invocation);
  addTypeCommands(cli, invocation);
  addUpgradeCommands(cli, invocation);
  addLinkCommands(cli, invocation);
  addTraceCommand(cli, invocation);
  addWatchCommand(cli, invocation);
  addWaitCommand(cli, invocation);
  addDrillCommands(cli, invocation);
  addCommands?.(cli, invocation);
  return cli;
}

/** `--session "$TOKEN"` with an unset variable must not count as no session. */
function rejectEmptyValues(command: Command): void {
  for (const option of command.options) {
    const name = option.attributeName();
    if ([command.getOptionValue(name)].flat().includes('') && command.getOptionValueSource(name) === 'cli')
      throw usage(`${option.long} is empty; give it a value, or leave it out`);
  }
  for (const [at, argument] of command.registeredArguments.entries())
    if ([command.processedArgs[at]].flat().includes(''))
      throw usage(`the argument ${argument.name()} is empty; give it a value`);
  command.commands.forEach(rejectEmptyValues);
}

function reportError(error: unknown, form: OutputForm, streams: Streams, spelling: Spelling): void {
  const { name, message: text, stack } = error instanceof Error ? error : new Error(String(error));
  const message = spellCommands(text, spelling);
  const code =
    typeof error === 'object' && error !== null && 'code' in error ? String(error.code) : undefined;
  // The messages of Atoll's own error classes are written for users. Any other error is a bug: its stack is
  // needed.
  const isExpected = name !== 'Error' && !name.endsWith('TypeError') && !name.endsWith('RangeError');
  // The detail of a region can contain an id. The advice that the CLI adds keeps its own lines.
  const detail = error instanceof RequestRejected ? spellCommands(error.problem.detail, spelling) : '';
  const shown = isExpected ? message.replace(detail, oneLine) : (stack ?? message);
  streams.err(`error: ${shown}\n`);
  if (form === 'json') {
    streams.out(`${JSON.stringify({ error: { code: code ?? name, message } }, null, 2)}\n`);
  }
}
