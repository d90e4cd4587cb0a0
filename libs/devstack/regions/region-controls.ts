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
  /** Continues paused processes. Starts killed ones again, with the same addresses, and waits until they are ready. */
  start(region: string): Promise<void>;
  /** Starts all regions again, with the same addresses, new keys and no data. Waits until they are ready. */
  reset(): Promise<void>;
}

/** The further controls of regions in memory, which have no servers to control. */
export interface MemoryControls extends RegionControls {
  /** Starts the regions with the schema in this file, and keeps their data. A killed region gets it when it is started. */
  restartWith(schemaPath: string): Promise<void>;
  /** The changes by which the schema in this file cannot read stored events. */
  findUnreadable(schemaPath: string): Promise<readonly string[]>;
  /** The records of a type's public topic in a region, in the order of writing. */
  published(region: string, type: string): Promise<readonly unknown[]>;
}

/** Lets other processes of this user control the regions. Returns a function that ends this. */
export function serveRegionControls(
  stack: RunningStack,
  controls: RegionControls,
): Promise<() => Promise<void>> {
  const methods: Readonly<Record<string, (...args: string[]) => Promise<unknown>>> = { ...controls };
  return serveCalls(stack.descriptor, 'regions', async ({ method, args }: Call) => {
    const control = Object.hasOwn(methods, method) ? methods[method] : undefined;
    if (control === undefined) throw new DevStackError('not_found', `a region has no operation "${method}"`);
    return control(...args.map(String));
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
  const request = (method: keyof MemoryControls, ...args: string[]) =>
    call(stack.descriptor, 'regions', { method, args });
  return {
    ...attachRegions(stack),
    restartWith: async (schemaPath) => void (await request('restartWith', schemaPath)),
    findUnreadable: async (schemaPath) => (await request('findUnreadable', schemaPath)) as string[],
    published: async (region, type) => (await request('published', region, type)) as unknown[],
  };
}
