import { call, serveCalls, type Call } from '../control-calls.js';
import type { RunningStack } from '../dev-stack.js';
import { DevStackError } from '../errors.js';
import { requireRegions } from '../links.js';

/** Operations on regions as a whole: on all their service processes. */
export interface RegionControls {
  /** Kills the processes at once with SIGKILL, and waits until they are gone. Postgres and Kafka go on. */
  kill(region: string): Promise<void>;
  /** Suspends the processes. Their connections stay open, and nothing responds until `start`. */
  pause(region: string): Promise<void>;
  /**
   * Continues paused processes. Starts killed ones again, with the same addresses, and waits until they are
   * ready or need a join.
   */
  start(region: string): Promise<void>;
  /** Starts all regions again, with the same addresses, new keys and no data. Waits until they are ready. */
  reset(): Promise<void>;
}

/** A command that a client has sent, with all its retries. */
export interface WatchedWrite {
  /** The number of writes that arrived before it. */
  readonly position: number;
  readonly mutationId: string | null;
  readonly changes: readonly {
    readonly type: string;
    readonly id: string;
    readonly kind: string;
    readonly fields: readonly string[];
  }[];
  /** `lost`: it was accepted, and its client got an error. `blocked`: it failed after the lost one. */
  readonly outcome: 'accepted' | 'rejected' | 'lost' | 'blocked';
}

/** The `mutationId` or the `position` of a write. */
export type WriteChoice = string | number;

/** What happens to the writes after the lost one. */
export type LaterWrites = 'fail' | 'succeed';

/** The faults with which the test kit checks retries. */
export interface WriteControls {
  /**
   * Begins a list of the writes of clients. The write `toLose` is stored without a response. By default,
   * all later ones fail.
   */
  watchWrites(toLose?: WriteChoice, later?: LaterWrites): Promise<void>;
  /** Ends that fault, and returns the list. */
  stopWatching(): Promise<readonly WatchedWrite[]>;
}

/** The further controls of regions in memory, which have no servers to control. */
export interface MemoryControls extends RegionControls, WriteControls {
  /**
   * Starts the regions with the schema in this file, and keeps their data. A killed region gets it when it is
   * started.
   */
  restartWith(schemaPath: string): Promise<void>;
  /** The changes by which the schema in this file cannot read stored events. */
  findUnreadable(schemaPath: string): Promise<readonly string[]>;
  /** Makes all stored writes this much older, and deletes the entities that have then expired. */
  age(hours: number): Promise<void>;
  /** The records of a type's public topic in a region, in the order of writing. */
  published(region: string, type: string): Promise<readonly unknown[]>;
}

/** Lets other processes of this user control the regions. Returns a function that ends this. */
export function serveRegionControls(
  stack: RunningStack,
  controls: RegionControls,
): Promise<() => Promise<void>> {
  const methods: Readonly<Record<string, (...args: never[]) => Promise<unknown>>> = { ...controls };
  return serveCalls(stack.descriptor, 'regions', async ({ method, args }: Call) => {
    const control = Object.hasOwn(methods, method) ? methods[method] : undefined;
    if (control === undefined) throw new DevStackError('not_found', `a region has no operation "${method}"`);
    return control(...(args.map((one) => (typeof one === 'number' ? one : String(one))) as never[]));
  });
}

/** Controls of regions that run in another process. */
export function attachRegions(stack: RunningStack): RegionControls {
  const run = (method: keyof RegionControls) => async (region: string) => {
    requireRegions(stack, region);
    await call(stack.descriptor, 'regions', { method, args: [region] });
  };
  return {
    kill: run('kill'),
    pause: run('pause'),
    start: run('start'),
    reset: async () => void (await call(stack.descriptor, 'regions', { method: 'reset', args: [] })),
  };
}

/** The same for regions in memory. */
export function attachMemoryRegions(stack: RunningStack): MemoryControls {
  const request = (method: keyof MemoryControls, ...args: (string | number)[]) =>
    call(stack.descriptor, 'regions', { method, args });
  return {
    ...attachRegions(stack),
    restartWith: async (schemaPath) => void (await request('restartWith', schemaPath)),
    findUnreadable: async (schemaPath) => (await request('findUnreadable', schemaPath)) as string[],
    age: async (hours) => void (await request('age', hours)),
    published: async (region, type) => (await request('published', region, type)) as unknown[],
    watchWrites: async (toLose, later = 'fail') =>
      void (await request('watchWrites', ...(toLose === undefined ? [] : [toLose, later]))),
    stopWatching: async () => (await request('stopWatching')) as WatchedWrite[],
  };
}
