import { setTimeout as sleep } from 'node:timers/promises';
import { findProblems, type RegionClient } from '@atoll/client/admin';

const pollMillis = 250;

/**
 * Waits until no region reports a problem. A region can be ready before it has received heartbeats, and before it reads its Kafka.
 *
 * @returns the problems that remain after `millisMax`, a sentence each
 */
export async function awaitHealth(
  regions: readonly RegionClient[],
  millisMax: number,
): Promise<readonly string[]> {
  const deadline = performance.now() + millisMax;
  for (;;) {
    const { contact, state } = await findProblems(regions);
    const problems = [...contact, ...state];
    if (problems.length === 0 || performance.now() > deadline) return problems;
    await sleep(pollMillis);
  }
}
