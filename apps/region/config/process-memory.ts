import { getHeapStatistics } from 'node:v8';
import { heapBytesDefault, heapBytesMin, limitsFor, type Limits } from '@atoll/engine/ports/limits.js';
import { semiSpaceMebibytesMax } from './collector-options.js';
import { memoryPerHeapByte, SettingsError, type Settings } from './settings.js';

const mebibyte = 1024 * 1024;

/** The external limits on the memory of a process, in bytes. */
export interface MemoryBounds {
  /** `Infinity` if there is no limit. */
  readonly containerBytes: number;
  /** The limit of V8 on objects that live long. */
  readonly heapLimitBytes: number;
}

/**
 * The heap from which all limits follow: half of the memory of the process, and at most what V8 allows.
 *
 * @throws SettingsError if it is too small
 */
export function heapBytesOf(
  { memoryMebibytes }: Pick<Settings, 'memoryMebibytes'>,
  { containerBytes, heapLimitBytes }: MemoryBounds,
): number {
  const given = Math.min((memoryMebibytes ?? Infinity) * mebibyte, containerBytes);
  const heapBytes = Number.isFinite(given) ? given / memoryPerHeapByte : heapBytesDefault;
  const least = heapBytesMin / mebibyte;
  if (heapBytes < heapBytesMin)
    throw new SettingsError(
      `the container has ${Math.floor(given / mebibyte)} MiB of memory, but a region needs at least ${least * memoryPerHeapByte}; raise its limit`,
    );
  if (heapLimitBytes < heapBytesMin)
    throw new SettingsError(
      `the Node heap is limited to ${Math.floor(heapLimitBytes / mebibyte)} MiB, but a region needs at least ${least}; raise --max-old-space-size`,
    );
  return Math.min(heapBytes, heapLimitBytes);
}

/** The options of Node for this process, from the environment and then from the command line. */
export function givenNodeOptions(): readonly string[] {
  return [...(process.env['NODE_OPTIONS']?.split(/\s+/) ?? []), ...process.execArgv];
}

export function memoryBounds(): MemoryBounds {
  const constrained = process.constrainedMemory();
  // V8 reports the sum of both generations, and the young one can have 192 MiB. Of several options, the last
  // one counts.
  const options = givenNodeOptions().join(' ');
  const oldSpace = [...options.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  return {
    // Without a limit, Node returns 0 or about 2^64.
    containerBytes: constrained > 0 && Number.isSafeInteger(constrained) ? constrained : Infinity,
    heapLimitBytes: Math.min(getHeapStatistics().heap_size_limit, (Number(oldSpace) || Infinity) * mebibyte),
  };
}

/**
 * The limits of this process.
 *
 * @throws SettingsError if it has too little memory
 */
export function limitsOf(settings: Settings): Limits {
  return limitsFor({ heapBytes: heapBytesOf(settings, memoryBounds()), shards: settings.shards });
}

/**
 * Options of Node that keep the garbage within `ATOLL_MEMORY_MEBIBYTES` too; none if the process needs no
 * others. V8 knows the limit of a container, but not this setting, and lets a heap grow to four times its
 * live objects while it has room.
 *
 * @throws SettingsError if the process has too little memory
 */
export function heapOptions(
  settings: Pick<Settings, 'memoryMebibytes'>,
  bounds: MemoryBounds,
): readonly string[] {
  const heapMebibytes = Math.ceil(heapBytesOf(settings, bounds) / mebibyte);
  if (settings.memoryMebibytes === undefined || bounds.heapLimitBytes <= heapMebibytes * mebibyte) return [];
  // The young generation has three semi-spaces, with at most a tenth of the heap together.
  const semiSpaceMebibytes = Math.min(semiSpaceMebibytesMax, 2 ** Math.floor(Math.log2(heapMebibytes / 32)));
  // The command line wins over `NODE_OPTIONS`. So this overrides a `--max-semi-space-size` there, as the
  // entry point of the image does.
  return [`--max-old-space-size=${heapMebibytes}`, `--max-semi-space-size=${semiSpaceMebibytes}`];
}
