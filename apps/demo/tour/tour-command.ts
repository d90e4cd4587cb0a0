import { access, constants } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import { addDevOptions } from '@atoll/cli/commands/dev.js';
import { readCount, type Invocation } from '@atoll/cli/commands/invocation.js';
import type { DevFlags } from '@atoll/cli/dev/dev.js';
import { usage } from '@atoll/cli/terminal/exit.js';
import { tourSchemaSource } from '../programs.js';
import { documentFileDefault, retailFileDefault } from './tour-files.js';

interface TourFlags extends DevFlags {
  readonly report?: string;
  readonly retail: string;
  readonly retailLines: number;
  readonly document: string;
  readonly documentTransactions: number;
}

/** `npm start`: starts regions on this machine and runs the tour. */
export function addTourCommand(cli: Command, invocation: Invocation): void {
  addDevOptions(
    cli
      .command('tour')
      .description(
        'start regions on this machine, replay real data while the links are cut, and check the result in every region',
      ),
  )
    .option('--no-servers', 'run in memory; default: only if Postgres and Kafka cannot be installed')
    .addOption(
      new Option('--full', 'replay 5,000 purchases and 6,000 edits, which can take minutes').implies({
        retailLines: 5_000,
        documentTransactions: 6_000,
      }),
    )
    .option(
      '--report <file>',
      'write the result to this file as JSON, and the history of the clients beside it',
    )
    .option(
      '--retail <file>',
      'purchases to replay: a CSV file with the columns of the Online Retail data set',
      retailFileDefault,
    )
    .addOption(
      new Option('--retail-lines <count>', 'number of purchases to replay')
        .default(1_000)
        .argParser(readCount),
    )
    .option('--document <file>', 'editing trace of two authors to replay', documentFileDefault)
    .addOption(
      new Option('--document-transactions <count>', 'number of edits to replay from the editing trace')
        .default(1_000)
        .argParser(readCount),
    )
    .action((flags: TourFlags) =>
      invocation.run(async (output) => {
        // Wrong input is reported before anything is started.
        if (flags.report !== undefined) await checkWritable(dirname(resolve(flags.report)));
        // Loaded on demand: the other commands start faster without it.
        const [{ readTourInput }, { runDev }, { runTour }] = await Promise.all([
          import('./tour-input.js'),
          import('@atoll/cli/dev/dev.js'),
          import('./tour.js'),
        ]);
        const input = await readTourInput(flags);
        return runDev(flags, {
          output,
          defaultSchema: tourSchemaSource,
          prefersServers: true,
          askBefore:
            flags.report === undefined
              ? 'Press Enter for a tour in the terminal: real data, cut links, and a check of every region.'
              : undefined,
          onReady: (regions, startSeconds) =>
            runTour({ regions, input, startSeconds, report: flags.report, output }),
          // The tour leaves this cart and its conflicts, if it ran with its own types.
          examples:
            flags.config === undefined ? ['get cart 17850 --everywhere', 'conflicts list'] : undefined,
        });
      }),
    );
}

async function checkWritable(directory: string): Promise<void> {
  try {
    await access(directory, constants.W_OK);
  } catch {
    throw usage(`--report: cannot write to ${directory}`);
  }
}
