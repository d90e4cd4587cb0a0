/**
 * Each running stack has a directory that only its user can open. Other processes find its addresses and its
 * token there.
 *
 *     atoll-stacks-1000/7400-Xq3b9k/stack.json
 */
import { chmodSync, lstatSync, mkdirSync, readdirSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { DevStackError } from './errors.js';
import { makeTemporaryDirectory, unwritableTmpdir } from './system/directories.js';

/** On Windows, Node reports 0 as the owner of every file. */
const userId = (): number => process.getuid?.() ?? 0;

/**
 * Windows ignores file modes, and users can share TEMP. A folder in the profile inherits the profile's
 * private access list.
 */
const parentVariable = process.platform === 'win32' ? 'LOCALAPPDATA' : 'TMPDIR';

/** The parent of the directories of this user's stacks. */
export function userDirectory(): string {
  return resolve(process.env[parentVariable] || tmpdir(), `atoll-stacks-${userId()}`);
}

/** The name is predictable, so another user can have created a directory or a link with it. */
function isOwnDirectory(path: string): boolean {
  try {
    const stat = lstatSync(path);
    return stat.isDirectory() && stat.uid === userId();
  } catch {
    return false;
  }
}

/** @throws DevStackError `directory_unusable` */
export function makeUserDirectory(): void {
  const path = userDirectory();
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EEXIST')
      throw unwritableTmpdir(dirname(path), parentVariable, cause);
  }
  if (!isOwnDirectory(path)) {
    throw new DevStackError(
      'directory_unusable',
      `${path} is not a directory that this user owns: ` +
        `remove it, or set ${parentVariable} to another directory`,
    );
  }
  chmodSync(path, 0o700);
}

/** The directories of this user's stacks, including those that killed stacks have left. */
export function listStackDirectories(): { readonly portBase: number; readonly path: string }[] {
  const parent = userDirectory();
  if (!isOwnDirectory(parent)) return [];
  return readdirSync(parent)
    .filter((name) => /^\d+-/.test(name))
    .map((name) => ({ portBase: Number.parseInt(name), path: join(parent, name) }));
}

/**
 * Creates the directory of a stack, and removes earlier ones. The caller must have reserved the port base.
 */
export async function makeStackDirectory(portBase: number): Promise<string> {
  const earlier = listStackDirectories().filter((directory) => directory.portBase === portBase);
  await Promise.all(earlier.map(({ path }) => removeStackDirectory(path)));
  return makeTemporaryDirectory(`${portBase}-`, userDirectory());
}

export async function removeStackDirectory(path: string): Promise<void> {
  try {
    await rm(path, { recursive: true, force: true, maxRetries: 2, retryDelay: 20 });
  } catch {
    // Windows can keep a log that a program has open. The next stack with this port base removes it.
  }
}
