import type { CliOptions } from '@atoll/cli/cli.js';
import { addHistoryExport } from './history-export.js';
import { addNestCommand } from './nest-command.js';
import { tourSchemaSource } from './programs.js';
import { addTourCommand } from './tour/tour-command.js';

/** The CLI of the repository: `atoll` with the tour and the export of histories. */
export const cliOptions: CliOptions = {
  name: 'node bin/atoll.js',
  defaultSchema: tourSchemaSource,
  addCommands(cli, invocation) {
    addTourCommand(cli, invocation);
    addNestCommand(cli, invocation);
    addHistoryExport(cli, invocation);
  },
};
