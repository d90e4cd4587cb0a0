import { existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Command } from 'commander';
import { CommittedSnapshot, passedVerdict, warnOfUnchecked } from '../schema/committed-snapshot.js';
import { findUnchecked } from '../schema/snapshot.js';
import { exitCodes, usage } from '../terminal/exit.js';
import type { Invocation } from './invocation.js';

interface BuildFlags {
  readonly out: string;
  readonly check: boolean;
}

/** `atoll build`. The bundler is loaded when it is called. */
export function addBuildCommand(cli: Command, invocation: Invocation): void {
  cli
    .command('build')
    .description(
      'check a schema against its atoll.schema.json, and bundle it into one file for `ATOLL_CONFIG`',
    )
    .argument('[schema]', 'TypeScript or JavaScript; default: atoll.config.ts in this directory or in src')
    .requiredOption('-o, --out <file>', 'the JavaScript file to write')
    .option('--no-check', 'ignore atoll.schema.json; only for regions without data, as in tests')
    .action((given: string | undefined, { out, check }: BuildFlags) =>
      invocation.run(async (output) => {
        const { loadSchema, namesOf, requireSchema } = await import('../dev/schema.js');
        const [from, path] = [requireSchema(given), resolve(out)];
        if (isSameFile(from, path)) throw usage(`--out must not be the schema file ${from}`);
        const schema = await loadSchema(from);
        const unchecked = findUnchecked(schema.types);
        warnOfUnchecked(unchecked, output);
        if (check) new CommittedSnapshot(from, given).requireCurrent(schema.types);
        mkdirSync(dirname(path), { recursive: true });
        writeFileSync(path, schema.module);
        const types = schema.types.map(({ name }) => name);
        output.answer({ path, types, unchecked }, () => {
          if (check) output.say(passedVerdict);
          output.say(`${path}: ${namesOf(schema)}`);
        });
        return exitCodes.ok;
      }),
    );
}

/** Different paths can name one file: through a link, or on Windows and macOS with upper and lower case. */
function isSameFile(path: string, other: string): boolean {
  return existsSync(path) && existsSync(other) && realpathSync.native(path) === realpathSync.native(other);
}
