import { execFile } from 'node:child_process';
import { accessSync, constants, existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, delimiter, dirname, join } from 'node:path';
import { findCacheDirectory, isReachableBy, otherUser } from './cache-directory.js';
import { programs } from './programs.js';

/** @import { ProgramName } from './programs.js' */

/**
 * A program of this machine. Programs that come with it, such as `initdb` of Postgres, are in the same
 * directory.
 *
 * @typedef {object} FoundProgram
 * @property {string} path
 * @property {string} version empty where every version works
 */

/**
 * @typedef {object} MissingProgram
 * @property {ProgramName} name
 * @property {string} reason such as `/usr/bin/java is version 11.0.2`
 */

const versionMillisMax = 15_000;

/** The environment variable with the path of a program. @param {ProgramName} name */
export const settingOf = (name) => `ATOLL_${name.toUpperCase()}`;

/**
 * Finds a program whose version works: by its setting, on the path, in the usual places, and in the cache.
 *
 * @param {ProgramName} name
 * @returns {Promise<FoundProgram | MissingProgram>}
 */
export async function findProgram(name) {
  let reason = 'not found';
  for (const path of candidates(name)) {
    const { oldest, tooNew } = programs[name];
    if (oldest === undefined) return { path, version: '' };
    const version = await versionOf(name, path);
    if (version === undefined) continue;
    if (!isOlder(version, oldest) && (tooNew === undefined || isOlder(version, tooNew)))
      return { path, version };
    reason = `${path} is version ${version}`;
  }
  const setting = settingOf(name);
  return { name, reason: process.env[setting] ? `${setting}=${process.env[setting]}: ${reason}` : reason };
}

/** The same for several programs. @template {ProgramName} T @param {readonly T[]} names */
export async function findPrograms(names) {
  const results = await Promise.all(names.map(findProgram));
  const found = names.flatMap((name, index) => {
    const result = results[index];
    return result !== undefined && 'path' in result ? [[name, result]] : [];
  });
  return {
    found: /** @type {Record<T, FoundProgram>} */ (Object.fromEntries(found)),
    missing: results.filter((result) => 'reason' in result),
  };
}

/** The executable files that may be the program. @param {ProgramName} name */
function candidates(name) {
  const wanted = process.env[settingOf(name)];
  const { commands, places, packages } = programs[name];
  const directories = (process.env['PATH'] ?? '').split(delimiter).filter((entry) => entry !== '');
  directories.push(...places.flatMap(expand));
  if (packages.condaForge !== undefined) directories.push(join(installedPackage(packages.condaForge), 'bin'));
  const paths = wanted
    ? [wanted]
    : directories.flatMap((directory) => commands.map((command) => join(directory, command)));
  const programsThere = new Set(paths.flatMap((path) => resolveProgram(path) ?? []));
  return [...programsThere].filter(
    (path) => name !== 'postgres' || otherUser === undefined || isReachableBy(otherUser, dirname(path)),
  );
}

/**
 * Where an installation from conda-forge is linked. It exists only when it is complete.
 *
 * @param {string} condaPackage
 */
export function installedPackage(condaPackage) {
  const { found, wanted } = findCacheDirectory();
  return join(found ?? wanted, 'programs', condaPackage.replace('=', '-'));
}

/**
 * The directories for a pattern in the list, newest version first.
 *
 * @param {string} pattern
 * @returns {string[]}
 */
function expand(pattern) {
  const path = pattern.replace(/^\$(\w+)/, (_, variable) => process.env[variable] || '/nowhere');
  const segment = path.split('/').find((part) => part.includes('*'));
  if (segment === undefined) return [path];
  const [before = '', after = ''] = path.split(`/${segment}`);
  const [start = '', end = ''] = segment.split('*');
  if (!existsSync(before)) return [];
  return readdirSync(before)
    .filter((name) => name.startsWith(start) && name.endsWith(end))
    .sort((one, other) => other.localeCompare(one, 'en', { numeric: true }))
    .map((name) => join(before, name) + after);
}

/**
 * The path of an executable file. Links are followed where the target has the same name, to find what comes
 * with the program.
 *
 * @param {string} path
 */
function resolveProgram(path) {
  try {
    accessSync(path, constants.X_OK);
    if (!statSync(path).isFile()) return undefined;
    const target = realpathSync(path);
    return basename(target) === basename(path) ? target : path;
  } catch {
    return undefined;
  }
}

/**
 * @param {ProgramName} name
 * @param {string} path
 * @returns {Promise<string | undefined>} undefined if it does not run
 */
function versionOf(name, path) {
  const { versionArgument = '--version' } = programs[name];
  return new Promise((resolve) => {
    execFile(path, [versionArgument], { timeout: versionMillisMax }, (error, stdout, stderr) => {
      // `version 17.0.1`, `version "17"`, `go version go1.19`, `postgres (PostgreSQL) 15.1`, `v24.1.0`
      const found =
        /(?:[Vv]ersion |mmdebstrap |nginx\/|postgres \(PostgreSQL\) |Chromium |Chrome |Firefox |^v)"?(?:go)?(\d+(?:\.\d+)*)/m.exec(
          stdout + stderr,
        );
      resolve(error === null ? found?.[1] : undefined);
    });
  });
}

/**
 * @param {string} version
 * @param {string} than
 */
export function isOlder(version, than) {
  return version.localeCompare(than, 'en', { numeric: true }) < 0;
}
