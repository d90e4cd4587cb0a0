import type { ProgramOptions } from '@atoll/cli/program.js';
import { addHistoryExport } from './history-export.js';
import { addNestCommand } from './nest-command.js';
import { tourDeclarationSource } from './programs.js';
import { addTourCommand } from './tour/tour-command.js';

/** The program of the repository: `atoll` with the tour and the export of histories. */
export const programOptions: ProgramOptions = {
  name: 'node bin/atoll.js',
  defaultDeclaration: tourDeclarationSource,
  addCommands(program, invocation) {
    addTourCommand(program, invocation);
    addNestCommand(program, invocation);
    addHistoryExport(program, invocation);
  },
};
