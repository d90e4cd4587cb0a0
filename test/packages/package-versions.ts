import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { maxSatisfying } from 'semver';
import { repositoryRoot } from '../paths.js';
import { releasesUntilMillis } from './fixed-releases.js';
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

interface Releases {
  readonly 'dist-tags.latest': string;
  readonly time: Record<string, string>;
}

/**
 * The newest releases up to `releasesUntilMillis`. Asks the registry, because `npm install NAME` can choose
 * an older version: one from its cache, or one whose `engines` allow the running Node.
 */
export async function newestVersions(names: readonly string[]): Promise<Versions> {
  const versions: Versions = {};
  for (const name of names) {
    const options = ['--json', '--prefer-offline=false', '--loglevel=error'];
    const json = await run('npm', ['view', name, 'dist-tags.latest', 'time', ...options], repositoryRoot);
    const { 'dist-tags.latest': latest, time } = JSON.parse(json) as Releases;
    const released = Object.keys(time).filter((version) => Date.parse(time[version]!) <= releasesUntilMillis);
    versions[name] = maxSatisfying(released, `<=${latest}`)!;
  }
  return versions;
}
