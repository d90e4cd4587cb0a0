import { Option, type Command } from 'commander';
import type { ImportFlags } from './run-import.js';
import type { ClearFlags, UndoFlags } from './run-transfer.js';
import type { WaitingFlags } from './transfer-steps.js';
import { addEndpointOptions } from '../commands/endpoints.js';
import { readCount, readTime, type Invocation } from '../commands/invocation.js';

/**
 * Loads the transfer code on demand, so that other commands do not load the merge policies and the parser of
 * CSV.
 */
const load = () => import('./run-transfer.js');
const loadImport = () => import('./run-import.js');

/** `atoll import`, `export`, `clear` and `undo`: all entities of a type. */
export function addTransferCommands(cli: Command, invocation: Invocation): void {
  addEndpointOptions(cli.command('import'))
    .description('create entities from lines of JSON or CSV, in a file or on standard input')
    .argument('<type>')
    .argument('[file]')
    .option('--csv', 'the input is CSV with a header, and with commas, semicolons or tabs')
    .option('--update', 'change entities that exist with different values, instead of rejecting their lines')
    .option('--existing', 'create no entities: skip the lines of those that are deleted or do not exist')
    .option(
      '--mirror',
      'make the type equal to the input: update, and delete the entities that it does not have',
    )
    .option('--expect-rows <count>', 'with --mirror: delete only if the input has this many rows', readCount)
    .option('--apply', 'with --mirror: make the changes; without it, they are only counted')
    .option(
      '--restoring',
      'the lines are an export: required fields may be missing, values are stored unchanged, and erased ids are created again',
    )
    .option(
      '--ignore <names>',
      "columns or keys that are not imported: one name, or several separated by commas; '#1' is the first column",
      (text, earlier: readonly string[] = []) => [...earlier, text],
    )
    .option(
      '--null <marker>',
      'the cell without quotes that means no value, such as NULL; empty: only the empty cell',
    )
    .addOption(
      new Option('--decimal <mark>', 'the decimal mark of numbers such as 1.250').choices(['point', 'comma']),
    )
    .addOption(
      new Option('--dates <order>', 'the order in dates such as 03/04/2026').choices([
        'day-first',
        'month-first',
      ]),
    )
    .addOption(
      new Option('--backslash <meaning>', 'the meaning of a backslash in tab-separated input').choices([
        'literal',
        'escape',
      ]),
    )
    .option('--rejected <file>', 'write the rejected lines to this file')
    .option(
      '--alone',
      'do not wait for the writes of other regions; texts and stock may then count twice, and imported stock can be spent only when all regions have it',
    )
    .option('--max-wait <millis>', 'how long to wait while there is no progress', readCount, 60_000)
    .action((type: string, file: string | undefined, flags: ImportFlags) =>
      invocation.run(async (output) => (await loadImport()).runImport(type, file, flags, output)),
    );

  addEndpointOptions(cli.command('export'))
    .description('write all entities of a type to standard output, as lines of JSON')
    .argument('<type>')
    .option('--alone', 'do not wait for the writes of other regions; they may then be missing')
    .option('--max-wait <millis>', 'how long to wait for them', readCount, 60_000)
    .action((type: string, flags: WaitingFlags) =>
      invocation.run(async (output) => (await load()).runExport(type, flags, output)),
    );

  addEndpointOptions(cli.command('clear'))
    .description('clear fields that were removed from the schema, or delete the entities of a removed type')
    .argument('<type>')
    .argument('[fields...]', 'removed fields, and fields with removed properties')
    .option('--apply', 'make the changes; without it, they are only counted')
    .action((type: string, fields: readonly string[], flags: ClearFlags) =>
      invocation.run(async (output) => (await load()).runClear(type, fields, flags, output)),
    );

  addEndpointOptions(cli.command('undo'))
    .description('give entities the values that they had before a mistake')
    .argument('<type>')
    .argument('[id]')
    .requiredOption('--since <time>', 'undo changes from this time on, such as 2026-03-01T14:30Z', readTime)
    .option('--until <time>', 'and up to this time; entities with later changes are skipped', readTime)
    .option('--caller <name>', 'only changes of the access token with this name; atoll.expiry: only expiries')
    .option('--apply', 'make the changes; without it, they are only listed')
    .option('--alone', 'do not wait for the writes of other regions; they may then be overwritten')
    .option('--max-wait <millis>', 'how long to wait while there is no progress', readCount, 60_000)
    .action((type: string, id: string | undefined, flags: UndoFlags) =>
      invocation.run(async (output) => (await load()).runUndo(type, id, flags, output)),
    );
}
