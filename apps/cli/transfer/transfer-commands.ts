import type { Command } from 'commander';
import type { ImportFlags } from './run-transfer.js';
import { addEndpointOptions, type EndpointFlags } from '../commands/endpoints.js';
import { readCount, readNames, type Invocation } from '../commands/invocation.js';

/** On demand, so that other commands do not load the merge policies and the parser of CSV. */
const load = () => import('./run-transfer.js');

/** `atoll import` and `export`: all entities of a type. */
export function addTransferCommands(program: Command, invocation: Invocation): void {
  addEndpointOptions(program.command('import'))
    .description('create entities from lines of JSON or CSV, in a file or on standard input')
    .argument('<type>')
    .argument('[file]')
    .option('--csv', 'the input is CSV with a header, as psql writes it')
    .option('--update', 'change entities that exist with other values, instead of rejecting their lines')
    .option('--ignore <names>', 'columns or keys that are not imported, separated by commas', readNames)
    .option('--rejected <file>', 'write the rejected lines to this file')
    .option('--alone', 'do not wait for the writes of other regions; counters may then count twice')
    .option('--max-wait <millis>', 'how long to wait while there is no progress', readCount, 60_000)
    .action((type: string, file: string | undefined, flags: ImportFlags) =>
      invocation.run(async (output) => (await load()).runImport(type, file, flags, output)),
    );

  addEndpointOptions(program.command('export'))
    .description('write all entities of a type to standard output, as lines of JSON')
    .argument('<type>')
    .action((type: string, flags: EndpointFlags) =>
      invocation.run(async (output) => (await load()).runExport(type, flags, output)),
    );
}
