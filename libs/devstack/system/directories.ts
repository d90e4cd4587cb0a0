import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { DevStackError } from '../errors.js';
import { createOpenDirectory } from '../programs/cache-directory.js';

/**
 * Creates a directory and its missing parents with mode 755, whatever the umask is. Does not change existing
 * directories.
 *
 * @throws DevStackError `bad_option` if the path, or a part of it, is not a directory; `directory_unusable`
 *   if it cannot be created
 */
export function makeOpenDirectory(path: string): void {
  try {
    createOpenDirectory(path);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const target = resolve(path);
    if (code === 'EEXIST' || code === 'ENOTDIR')
      throw new DevStackError('bad_option', `${target} is not a directory: a file is in the way`, { cause });
    throw new DevStackError('directory_unusable', `cannot create the directory ${target}: ${message}`, {
      cause,
    });
  }
}

/** @throws DevStackError `directory_unusable` if this user cannot create anything in the directory */
export function checkWritable(path: string): void {
  try {
    rmdirSync(mkdtempSync(join(path, '.atoll-')));
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw new DevStackError('directory_unusable', `cannot write to the directory ${path} (${code})`, {
      cause,
    });
  }
}

/**
 * Creates a directory in the one for temporary files.
 *
 * @throws DevStackError `directory_unusable`
 */
export function makeTemporaryDirectory(prefix: string, parent: string = tmpdir()): string {
  try {
    return mkdtempSync(join(parent, prefix));
  } catch (cause) {
    throw unwritableTmpdir(parent, process.platform === 'win32' ? 'TEMP' : 'TMPDIR', cause);
  }
}

export function unwritableTmpdir(path: string, variable: string, cause: unknown): DevStackError {
  const { code } = cause as NodeJS.ErrnoException;
  return new DevStackError(
    'directory_unusable',
    `cannot write to the directory for temporary files, ${path} (${code}): set ${variable} to one that this user may write to`,
    { cause },
  );
}
