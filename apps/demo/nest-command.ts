import { join } from 'node:path';
import type { Command } from 'commander';
import { addDevOptions } from '@atoll/cli/commands/dev.js';
import type { Invocation } from '@atoll/cli/commands/invocation.js';
import type { DevFlags } from '@atoll/cli/dev/dev.js';
import { projectRoot, tourSchemaSource } from './programs.js';

/** `npm run start:dev`. */
export function addNestCommand(cli: Command, invocation: Invocation): void {
  addDevOptions(
    cli
      .command('nest')
      .description('like `dev --servers`, but the first region runs under `nest start --watch`'),
  ).action((flags: DevFlags) =>
    invocation.run(async (output) => {
      const { runDev } = await import('@atoll/cli/dev/dev.js');
      return runDev(
        { ...flags, servers: true },
        {
          output,
          defaultSchema: tourSchemaSource,
          supervisor: {
            program: join(projectRoot(), 'scripts', 'nest-watch.mjs'),
            hint: 'runs under `nest start --watch`, and logs here. Save a file in apps/region or libs/engine to restart it.',
          },
        },
      );
    }),
  );
}
