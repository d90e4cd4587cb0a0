import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/** How to start the `atoll` CLI of the package `@atoll/cli`, without the Node options of the tests. */
export function atollCli(args: readonly string[]) {
  const cli = dirname(createRequire(import.meta.url).resolve('@atoll/cli/package.json'));
  const { NODE_OPTIONS: _ofTheTests, ...env } = process.env;
  return { file: process.execPath, args: [join(cli, 'bin', 'atoll.js'), ...args], env };
}
