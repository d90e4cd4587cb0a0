import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { repositoryRoot } from '../paths.js';
import { run } from './run.js';

/** The version of each package. */
export type Versions = Record<string, string>;

interface Manifest {
  readonly version: string;
  readonly dependencies?: Versions;
  readonly devDependencies?: Versions;
  readonly peerDependencies?: Versions;
}

export function readManifest(folder: string): Manifest {
  return JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;
}

/** The `@nestjs` packages that a project depends on. */
export function nestPackagesOf(project: string): string[] {
  const { dependencies, devDependencies } = readManifest(project);
  return Object.keys({ ...dependencies, ...devDependencies }).filter((name) => name.startsWith('@nestjs/'));
}

export function installedNestVersions(project: string): Versions {
  const versionOf = (name: string): string => readManifest(join(project, 'node_modules', name)).version;
  return Object.fromEntries(nestPackagesOf(project).map((name) => [name, versionOf(name)]));
}

/**
 * Asks the registry. `npm install NAME` can choose an older version: one from its cache, or one whose
 * `engines` allow the running Node.
 */
export async function newestVersions(names: readonly string[]): Promise<Versions> {
  const versions: Versions = {};
  for (const name of names) {
    const args = ['view', `${name}@latest`, 'version', '--prefer-offline=false', '--loglevel=error'];
    versions[name] = (await run('npm', args, repositoryRoot)).trim();
  }
  return versions;
}
