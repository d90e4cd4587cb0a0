import { readFile, stat } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';

/** Invalid user input. The message names the place and the problem. */
export class InputError extends Error {
  override readonly name = 'InputError';
  /** The exit code for a program that ends with this error: wrong input. */
  readonly exitCode = 2;
}

/** Protects small machines. Both data sets have a few MB when unpacked. */
const inputBytesMax = 256 * 1024 * 1024;

const gunzipped = promisify(gunzip);

/**
 * Reads a UTF-8 text file, plain or gzip. The first bytes decide, not the name.
 *
 * @throws InputError if it cannot be read or unpacked, is too large, or is not UTF-8
 */
export async function readInputText(path: string): Promise<string> {
  const bytes = await readBytes(path);
  const packed = bytes[0] === 0x1f && bytes[1] === 0x8b;
  const plain = packed ? await unpack(path, bytes) : bytes;
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(plain);
  } catch {
    throw new InputError(`${path}: not UTF-8 text`);
  }
}

async function readBytes(path: string): Promise<Buffer> {
  try {
    const { size } = await stat(path);
    if (size > inputBytesMax)
      throw new InputError(`${path}: has ${size} bytes, but the limit is ${inputBytesMax}`);
    return await readFile(path);
  } catch (error) {
    if (error instanceof InputError) throw error;
    throw new InputError(`${path}: ${whyUnreadable(error) ?? (error as Error).message}`);
  }
}

/** Why a file cannot be read; `undefined` if the path is not the cause. */
export function whyUnreadable(error: unknown): string | undefined {
  const reasons: Readonly<Record<string, string>> = {
    ENOENT: 'file not found',
    ENOTDIR: 'file not found',
    EACCES: 'permission denied',
    EISDIR: 'this is a directory',
  };
  return reasons[(error as NodeJS.ErrnoException).code ?? ''];
}

/** Why a file cannot be written; `undefined` if the path is not the cause. */
export function whyUnwritable(error: unknown): string | undefined {
  const reasons: Readonly<Record<string, string>> = {
    ENOENT: 'directory not found',
    ENOTDIR: 'directory not found',
    EACCES: 'permission denied',
    EPERM: 'permission denied',
    EROFS: 'read-only file system',
    EISDIR: 'this is a directory',
    EEXIST: 'a file with this name exists',
  };
  return reasons[(error as NodeJS.ErrnoException).code ?? ''];
}

async function unpack(path: string, bytes: Buffer): Promise<Buffer> {
  try {
    return await gunzipped(bytes, { maxOutputLength: inputBytesMax });
  } catch (error) {
    throw new InputError(`${path}: gzip data cannot be unpacked (${(error as Error).message})`);
  }
}
