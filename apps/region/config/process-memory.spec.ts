import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { heapBytesOf, heapOptions, memoryBounds } from './process-memory.js';

const mebibyte = 2 ** 20;
const bounds = (container: number, heapLimit: number) => ({
  containerBytes: container * mebibyte,
  heapLimitBytes: heapLimit * mebibyte,
});

describe('the heap from which the limits follow', () => {
  it.each([
    ['is 1 GiB if nothing limits the memory', undefined, Infinity, 4096, 1024],
    ['is half of the container', undefined, 6144, 4096, 3072],
    ['is half of the setting', 600, Infinity, 4096, 300],
    ['is not raised by a setting above the limit of the container', 4096, 1024, 4096, 512],
    ['is at most what V8 allows', undefined, Infinity, 512, 512],
    ['is at most what V8 allows, also with a setting', 4096, 8192, 512, 512],
  ])('%s', (_, memoryMebibytes, container, heapLimit, expected) => {
    expect(heapBytesOf({ memoryMebibytes }, bounds(container, heapLimit)) / mebibyte).toBe(expected);
  });

  it('must not be too small, and the error names what to raise', () => {
    const unset = { memoryMebibytes: undefined };
    expect(() => heapBytesOf(unset, bounds(256, 4096))).toThrow(/container has 256 MiB.*at least 448/);
    expect(() => heapBytesOf(unset, bounds(Infinity, 128))).toThrow(/128 MiB.*--max-old-space-size/);
  });

  it('leaves out the young generation if an option limits the old one', () => {
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=900 --max_old_space_size=240');
    expect(memoryBounds().heapLimitBytes).toBe(240 * mebibyte);
  });
});

describe('the heap limit of V8', () => {
  it('is lowered to that of the setting, once', () => {
    const settings = { memoryMebibytes: 1025 };
    expect(heapOptions(settings, bounds(Infinity, 4096))).toEqual([
      '--max-old-space-size=513',
      '--max-semi-space-size=16',
    ]);
    expect(heapOptions(settings, bounds(Infinity, 513))).toEqual([]);
  });

  it('stays as it is without the setting', () => {
    expect(heapOptions({ memoryMebibytes: undefined }, bounds(1024, 4096))).toEqual([]);
  });
});
