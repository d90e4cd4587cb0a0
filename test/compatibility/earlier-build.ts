import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { repositoryRoot } from '../paths.js';

/** The commit of the previous protocol version. */
export const releasedCommit = readFileSync(
  join(repositoryRoot, 'test/compatibility/released-commit.txt'),
  'utf8',
).trim();

/**
 * Builds a commit in a new directory, with its own dependencies.
 *
 * @returns the paths of its region service, its client library and its schema
 */
export function buildCommit(
  ref: string,
  directory: string,
): { readonly program: string; readonly client: string; readonly schema: string } {
  mkdirSync(directory);
  const run = (file: string, ...args: readonly string[]) =>
    execFileSync(file, args, { cwd: directory, stdio: 'inherit' });
  run('git', '-C', repositoryRoot, 'archive', '--output', join(directory, 'sources.tar'), ref);
  run('tar', '-xf', 'sources.tar');
  const schema = join(directory, 'test/compatibility/schema.ts');
  if (!existsSync(schema))
    throw new Error(`${ref} is older than version 0.1, and cannot be upgraded: name a later commit`);
  run('npm', 'ci', '--prefer-offline', '--no-audit', '--no-fund');
  run('npm', 'run', 'build');
  return {
    program: join(directory, 'apps/region/dist/bundle/main.js'),
    client: join(directory, 'libs/client/dist/index.js'),
    schema,
  };
}
