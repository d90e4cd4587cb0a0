import type { Command } from 'commander';
import { readNames, type Invocation } from '../commands/invocation.js';
import { exitCodes } from '../terminal/exit.js';
import { CommittedSnapshot } from './committed-snapshot.js';
import { findUnchecked, snapshotOf } from './snapshot.js';

/** `atoll schema update`. The bundler is loaded when it is called. */
export function addSchemaCommand(cli: Command, invocation: Invocation): void {
  cli
    .command('schema')
    .description('the snapshot against which `build` checks a schema')
    .command('update')
    .description('check the changes of a schema, and write atoll.schema.json beside it; commit that file')
    .argument('[schema]', 'TypeScript or JavaScript; default: atoll.config.ts in this directory or in src')
    .option(
      '--accept <names>',
      'allow the harmful changes of these types, fields or events, separated by commas',
      (text, earlier: readonly string[] = []) => [...earlier, ...readNames(text)],
    )
    .action((given: string | undefined, { accept = [] }: { readonly accept?: readonly string[] }) =>
      invocation.run(async (output) => {
        const { loadSchema, requireSchema } = await import('../dev/schema.js');
        const from = requireSchema(given);
        const { types } = await loadSchema(from);
        const snapshot = new CommittedSnapshot(from, invocation.cliName, given);
        const { changed, accepted } = snapshot.update(types, accept);
        const unchecked = findUnchecked(snapshotOf(types));
        if (unchecked.length > 0)
          output.warn(
            `warning: the value schemas of ${unchecked.join(', ')} give no JSON Schema, so their changes are not checked`,
          );
        output.answer({ path: snapshot.path, changed, accepted }, () => {
          for (const { message } of accepted) output.say(`accepted: ${message}`);
          output.say(`${snapshot.path} ${changed ? 'is written. Commit it.' : 'is up to date.'}`);
        });
        return exitCodes.ok;
      }),
    );
}
