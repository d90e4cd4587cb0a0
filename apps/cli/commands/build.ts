import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Command } from 'commander';
import { exitCodes, usage } from '../terminal/exit.js';
import type { Invocation } from './invocation.js';

interface BuildFlags {
  readonly out: string;
}

/** `atoll build`. The bundler is loaded when it is called. */
export function addBuildCommand(cli: Command, invocation: Invocation): void {
  cli
    .command('build')
    .description(
      'check a schema and write it, with everything that it imports, to one file for `ATOLL_CONFIG` of deployed regions',
    )
    .argument('[schema]', 'TypeScript or JavaScript; default: atoll.config.ts in this directory or in src')
    .requiredOption('-o, --out <file>', 'the JavaScript file to write')
    .action((given: string | undefined, { out }: BuildFlags) =>
      invocation.run(async (output) => {
        const { loadSchema, namesOf, requireSchema } = await import('../dev/schema.js');
        const [from, path] = [requireSchema(given), resolve(out)];
        if (from === path) throw usage(`--out must name another file than the schema ${from}`);
        const schema = await loadSchema(from);
        mkdirSync(dirname(path), { recursive: true });
        writeFileSync(path, schema.module);
        const types = schema.types.map(({ name }) => name);
        output.answer({ path, types }, () => output.say(`${path}: ${namesOf(schema)}`));
        return exitCodes.ok;
      }),
    );
}
