/**
 * The random numbers of regions and clients in memory: election timeouts, pauses between retries, and the
 * mutation ids that regions create. A search or `ATOLL_SEED` chooses other numbers.
 */
import type { Random } from '@atoll/engine/ports/record-auth.js';
import { seed } from './search.js';
import { SeededRandom } from './simulation/harness/seeded-random.js';

const given = process.env.ATOLL_SEED ?? String(seed);
if (!/^\d{1,15}$/.test(given)) throw new Error(`ATOLL_SEED: expected a whole number, got "${given}"`);

/** `report-seed.ts` prints the seed, and resets `isUsed` for each test file. */
export const testSeed = { value: Number(given), isUsed: false };

/** The same seed and label give the same numbers. */
export function seededRandom(label: string): Random {
  testSeed.isUsed = true;
  const random = new SeededRandom(testSeed.value).branch(label);
  const hex = (digits: number): string =>
    Array.from({ length: digits }, () => random.between(0, 15).toString(16)).join('');
  return {
    fraction: () => random.fraction(),
    mutationId(region, wallMillis) {
      const time = Math.floor(wallMillis).toString(16).padStart(12, '0');
      return `${region}.${time.slice(0, 8)}-${time.slice(8)}-7${hex(3)}-8${hex(3)}-${hex(12)}`;
    },
  };
}
