// @needs unix
import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { makeOpenDirectory, makeTemporaryDirectory } from './directories.js';

const root = mkdtempSync(join(tmpdir(), 'atoll-directories-'));
afterAll(() => rmSync(root, { recursive: true }));

describe('an open directory', () => {
  it('is created with its missing parents, and every user may enter it', () => {
    makeOpenDirectory(join(root, 'a', 'b'));
    for (const path of ['a', 'a/b']) expect(statSync(join(root, path)).mode & 0o777).toBe(0o755);
    expect(statSync(root).mode & 0o777).toBe(0o700);
  });

  it('is rejected if a file is in the way', () => {
    const file = join(root, 'file');
    writeFileSync(file, '');
    for (const path of [file, join(file, 'under')]) {
      const rejection = expect.objectContaining({
        name: 'DevStackError',
        code: 'bad_option',
        message: `${path} is not a directory: a file is in the way`,
      }) as Error;
      expect(() => makeOpenDirectory(path)).toThrow(rejection);
    }
  });
});

it('a directory for temporary files that is not writable is named, with what to do', () => {
  expect(() => makeTemporaryDirectory('atoll-', join(root, 'missing'))).toThrow(
    /^cannot write to the directory for temporary files, .*missing \(\w+\): set TMPDIR/,
  );
});
