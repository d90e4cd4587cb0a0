import { expect } from 'vitest';
import { simulate, type SimulationCounts } from './world/simulation.js';

/** Each of these must occur at least once over all seeds of a suite. Otherwise the simulation does not test it. */
const mustHappen: readonly (keyof SimulationCounts)[] = [
  'missingRangesFetched',
  'pending',
  'quarantined',
  'eventsRedelivered',
  'crashedBeforeCommit',
  'crashedAfterCommit',
  'unknownCommits',
  'linkedCommits',
  'ownershipMoves',
  'fencedBatches',
  'conflicts',
  'duplicates',
  'escrowRequests',
  'confirmedWrites',
  'incompleteWrites',
  'stalenessReported',
  'staleReads',
  'boundedReads',
  'quorumReads',
  'failedReads',
  'dependencyWaits',
  'clockRejections',
  'leadersReturned',
  'databasesRestored',
  'restoredInPairs',
  'writesAfterUnnoticedRestore',
];

/** With fewer seeds, the rarest of these situations may be missing by chance. */
const seedsForAllSituations = 25;

const commandsMin = 300;
const faultsMin = 8;
const faultKindsMin = 5;

/** Stack traces of rejected commands take 8 % of the run time. `npm run sim` keeps them. */
async function withoutStacks<T>(run: () => Promise<T>): Promise<T> {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return await run();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/**
 * Runs the seeds one after another, prints the totals, and fails if an invariant was violated or a required
 * situation never occurred.
 */
export async function runSeeds(first: number, count: number): Promise<void> {
  const total = new Map<keyof SimulationCounts, number>();
  const broken: string[] = [];
  for (let seed = first; seed < first + count; seed += 1) {
    const { counts, failure, faultKinds, regions } = await withoutStacks(() => simulate(seed));
    if (failure) {
      broken.push(`seed ${seed}: ${failure.message} (npm run sim -- --seed ${seed})`);
      continue;
    }
    expect(counts.commands).toBeGreaterThanOrEqual(commandsMin);
    expect(counts.faults).toBeGreaterThanOrEqual(faultsMin);
    expect(faultKinds).toBeGreaterThanOrEqual(faultKindsMin);
    expect(regions.length).toBeGreaterThanOrEqual(3);
    for (const [name, value] of Object.entries(counts) as [keyof SimulationCounts, number][]) {
      total.set(name, (total.get(name) ?? 0) + value);
    }
  }
  const line = [...total].map(([name, value]) => `${name} ${value}`).join(', ');
  process.stdout.write(`simulated seeds ${first}–${first + count - 1}: ${line}\n`);
  expect(broken).toEqual([]);
  if (count >= seedsForAllSituations) expect(mustHappen.filter((name) => !total.get(name))).toEqual([]);
}
