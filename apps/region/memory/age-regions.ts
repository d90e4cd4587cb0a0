import { setTimeout as pause } from 'node:timers/promises';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { DevStackError } from '@atoll/devstack/errors.js';
import type { Expiry } from '@atoll/engine/retention/expiry.js';

export interface AgedRegion {
  readonly database: MemoryDatabase;
  readonly expiry: Pick<Expiry, 'isAllStable' | 'scanAll'>;
}

const waitMillisMax = 10_000;
const pollMillis = 20;

/**
 * Adds the watermarks that so many hours without writes would add, and runs expiry. The newest watermark is
 * replaced, because it is missing the latest writes.
 *
 * @throws DevStackError if events do not become stable
 */
export async function ageRegions(regions: readonly AgedRegion[], hours: number): Promise<void> {
  await until(async () => regions.every(({ expiry }) => expiry.isAllStable()));
  for (const table of regions.flatMap(({ database }) => database.shards)) {
    const cursors = new Map([...table.cursors.values()].map(({ actor, stored }) => [actor, stored]));
    const added = Array.from({ length: hours + 1 }, () => ({ cursors, createdMillis: Date.now() }));
    table.watermarks = table.watermarks.slice(0, -1).concat(added);
  }
  await Promise.all(regions.map(({ expiry }) => until(() => expiry.scanAll())));
}

async function until(isDone: () => Promise<boolean>): Promise<void> {
  for (const deadline = performance.now() + waitMillisMax; !(await isDone()); await pause(pollMillis))
    if (performance.now() > deadline)
      throw new DevStackError(
        'bad_option',
        'age needs regions that have applied all writes: stop writing first',
      );
}
