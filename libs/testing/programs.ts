import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

export interface Program {
  readonly file: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/**
 * How to start a program of a package, without the Node options of the tests.
 *
 * @param path relative to the package
 */
export function programOf(packageName: string, path: string, args: readonly string[]): Program {
  const directory = dirname(createRequire(import.meta.url).resolve(`${packageName}/package.json`));
  const { NODE_OPTIONS: _ofTheTests, ...env } = process.env;
  return { file: process.execPath, args: [join(directory, path), ...args], env };
}

export function atollCli(args: readonly string[]): Program {
  return programOf('@atoll/cli', 'bin/atoll.js', args);
}
