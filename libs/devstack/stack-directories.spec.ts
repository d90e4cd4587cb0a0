// @needs unix
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { listStackDirectories, makeUserDirectory, userDirectory } from './stack-directories.js';

beforeEach(() => {
  const temporary = mkdtempSync(join(tmpdir(), 'atoll-stacks-spec-'));
  vi.stubEnv('TMPDIR', temporary);
  return () => {
    vi.unstubAllEnvs();
    vi.restoreAllMocks();
    rmSync(temporary, { recursive: true });
  };
});

it('closes the directory with the tokens to other users', () => {
  mkdirSync(userDirectory(), { mode: 0o755 });
  makeUserDirectory();
  expect(statSync(userDirectory()).mode & 0o777).toBe(0o700);
});

it.each([
  ['a link', () => symlinkSync(mkdtempSync(join(tmpdir(), 'target-')), userDirectory())],
  ["another user's directory", () => vi.spyOn(process, 'getuid').mockReturnValue(statSync(tmpdir()).uid + 1)],
])('neither writes a token nor finds a stack in %s', (_, prepare) => {
  prepare();
  mkdirSync(join(userDirectory(), '7400-abcdef'), { recursive: true });
  expect(makeUserDirectory).toThrow('is not a directory that this user owns');
  expect(listStackDirectories()).toEqual([]);
});
