import { join } from 'node:path';
import type { CliOptions } from '@atoll/cli/cli.js';
import { findCliName } from '@atoll/cli/terminal/find-cli-name.js';
import { addHistoryExport } from './history-export.js';
import { addNestCommand } from './nest-command.js';
import { projectRoot, tourSchemaSource } from './programs.js';
import { addTourCommand } from './tour/tour-command.js';

/** The CLI of the repository: `atoll` with the tour and the export of histories. */
export const cliOptions: CliOptions = {
  name: findCliName(join(projectRoot(), 'bin', 'atoll.js')),
  defaultSchema: tourSchemaSource,
  addCommands(cli, invocation) {
    addTourCommand(cli, invocation);
    addNestCommand(cli, invocation);
    addHistoryExport(cli, invocation);
  },
};
