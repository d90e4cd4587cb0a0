import type { Command } from 'commander';
import { readNames, type Invocation } from '../commands/invocation.js';
import { exitCodes } from '../terminal/exit.js';
import { CommittedSnapshot, passedVerdict, warnOfUnchecked } from './committed-snapshot.js';
import { findUnchecked } from './snapshot.js';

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
      'allow the harmful changes of these types, fields, events or indexes, separated by commas',
      (text, earlier: readonly string[] = []) => [...earlier, ...readNames(text)],
    )
    .action((given: string | undefined, { accept = [] }: { readonly accept?: readonly string[] }) =>
      invocation.run(async (output) => {
        const { loadSchema, requireSchema } = await import('../dev/schema.js');
        const from = requireSchema(given);
        const { types } = await loadSchema(from);
        const snapshot = new CommittedSnapshot(from, given);
        const unchecked = findUnchecked(types);
        warnOfUnchecked(unchecked, output);
        const { changed, accepted } = snapshot.update(types, accept);
        output.answer({ path: snapshot.path, changed, accepted, unchecked }, () => {
          for (const { message } of accepted) output.hint(`accepted: ${message}`);
          const verdict = accepted.length === 0 ? `${passedVerdict} ` : '';
          output.say(`${verdict}${snapshot.path} ${changed ? 'is written. Commit it.' : 'is up to date.'}`);
        });
        return exitCodes.ok;
      }),
    );
}
