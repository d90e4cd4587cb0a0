import { setTimeout as sleep } from 'node:timers/promises';
import { AtollError, findProblems, readLinks, type RegionClient } from '@atoll/client/admin';

const pollMillis = 50;
/** Well below the silence after which a region rejects strong requests. */
const heartbeatAgeMillisMax = 1_000;
/** Other faults can keep two regions apart. */
const reconnectMillisMax = 5_000;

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

/**
 * Waits until the regions that serve receive each other's heartbeats again. Until then, strong requests can fail with `no_majority`.
 *
 * @param healed only the links of this region count. Default: all
 */
export async function awaitHeartbeats(regions: readonly RegionClient[], healed?: string): Promise<void> {
  const areReady = await Promise.all(regions.map((client) => client.isReady(heartbeatAgeMillisMax)));
  const serving = regions.filter((_, at) => areReady[at]);
  const isWaiting = async (to: RegionClient): Promise<boolean> => {
    const links = await readLinks(to).catch((error: unknown) => {
      if (error instanceof AtollError) return [];
      throw error;
    });
    return links
      .filter(({ region, removed }) => !removed && serving.some((one) => one.region === region))
      .filter(({ region }) => [undefined, region, to.region].includes(healed))
      .some(({ lastHeartbeatMillisAgo }) => (lastHeartbeatMillisAgo ?? Infinity) > heartbeatAgeMillisMax);
  };
  const deadline = performance.now() + reconnectMillisMax;
  for (const region of serving)
    while (performance.now() < deadline && (await isWaiting(region))) await sleep(pollMillis);
}
