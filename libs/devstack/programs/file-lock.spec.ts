// @needs unix
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { isStale, readLock, thisProcess, tryLock, unlock, withLock } from './file-lock.js';
import { identify, type ProcessIdentity } from './process-table.js';

const dead: ProcessIdentity = { pid: 2 ** 22 + 1, startedAt: '0' };

let directory: string;
let path: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'atoll-lock-spec-'));
  path = join(directory, 'block.lock');
});

afterEach(() => rmSync(directory, { recursive: true }));

function me(): ProcessIdentity {
  const identity = identify(process.pid);
  if (identity === undefined) throw new Error('this process is alive');
  return identity;
}

const ownedBy = (...holders: ProcessIdentity[]) => ({ holders, runDirectory: '/somewhere' });

describe('a lock file', () => {
  it('is rejected while a holder runs', () => {
    const first = tryLock(path, ownedBy(me()));
    expect(first.kind).toBe('acquired');
    expect(tryLock(path, ownedBy(me()))).toEqual({ kind: 'held', by: readLock(path) });
  });

  it('is held while one of two holders runs', () => {
    tryLock(path, ownedBy(dead, me()));
    expect(tryLock(path, ownedBy(me())).kind).toBe('held');
  });

  it('is taken over when no holder runs, and returns the old content', () => {
    tryLock(path, ownedBy(dead));
    const before = readLock(path);
    expect(before && isStale(before)).toBe(true);
    expect(tryLock(path, ownedBy(me()))).toMatchObject({ kind: 'acquired', after: before });
    expect(readdirSync(directory)).toEqual(['block.lock']);
  });

  it('is taken over although an earlier process died while taking it over', () => {
    tryLock(path, ownedBy(dead));
    tryLock(`${path}.takeover`, ownedBy(dead));
    expect(tryLock(path, ownedBy(me())).kind).toBe('acquired');
    expect(readdirSync(directory)).toEqual(['block.lock']);
  });

  it('is not held by a later process with the same pid', () => {
    tryLock(path, ownedBy({ pid: process.pid, startedAt: 'another time' }));
    expect(tryLock(path, ownedBy(me())).kind).toBe('acquired');
  });

  it.each([
    ['is empty', ''],
    ['has only a pid', String(dead.pid)],
  ])('is taken over if it %s', (_case, content) => {
    writeFileSync(path, content);
    expect(tryLock(path, ownedBy(me())).kind).toBe('acquired');
  });

  it('is released when the work fails', async () => {
    await expect(withLock(path, () => Promise.reject(new Error('no space')))).rejects.toThrow('no space');
    expect(readdirSync(directory)).toEqual([]);
  });

  it('is not released by a process that has lost it', () => {
    tryLock(path, ownedBy(dead));
    const lost = { path, nonce: readLock(path)?.nonce ?? '' };
    const taken = tryLock(path, ownedBy(me()));
    unlock(lost);
    expect(readLock(path)).toBeDefined();
    if (taken.kind === 'acquired') unlock(taken);
    expect(readLock(path)).toBeUndefined();
  });

  it('is taken over by exactly one of several processes', async () => {
    const holder = me();
    const source = `
      const { workerData, parentPort } = require('node:worker_threads');
      import(workerData.module).then(({ tryLock }) => {
        const won = workerData.paths.filter((path) => tryLock(path, workerData.owner).kind === 'acquired');
        parentPort.postMessage(won);
      });`;
    const paths = Array.from({ length: 100 }, (_, index) => join(directory, `${index}.lock`));
    for (const one of paths) tryLock(one, ownedBy(dead));
    const module = new URL('./file-lock.js', import.meta.url).href;
    const race = Array.from({ length: 3 }, async () => {
      const { promise, resolve, reject } = Promise.withResolvers<string[]>();
      const worker = new Worker(source, {
        eval: true,
        workerData: { module, paths, owner: ownedBy(holder) },
      });
      worker.once('message', resolve).once('error', reject);
      const won = await promise;
      await worker.terminate();
      return won;
    });
    const won = (await Promise.all(race)).flat();
    expect(won.sort()).toEqual([...paths].sort());
  });
});

describe('a lock file on Windows', () => {
  beforeEach(() => void vi.spyOn(process, 'platform', 'get').mockReturnValue('win32'));
  afterEach(() => void vi.restoreAllMocks());

  it('is held while a process has the pid of its holder', () => {
    tryLock(path, ownedBy({ ...thisProcess(), pid: dead.pid }));
    expect(tryLock(path, ownedBy(thisProcess())).kind).toBe('acquired');
    expect(tryLock(path, ownedBy(thisProcess())).kind).toBe('held');
  });
});

describe('a lock file of another user', () => {
  beforeEach(() => {
    const another = statSync(directory).uid + 1;
    vi.spyOn(process, 'getuid').mockReturnValue(another);
  });
  afterEach(() => void vi.restoreAllMocks());

  it('names no run directory to clean up, which could be that of a running stack', () => {
    tryLock(path, ownedBy(dead));
    expect(tryLock(path, ownedBy(me()))).toEqual({ kind: 'acquired', path, nonce: readLock(path)?.nonce });
  });
});
