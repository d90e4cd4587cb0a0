import { setTimeout as sleep } from 'node:timers/promises';
import { AtollError, readTopology, type RegionClient } from '@atoll/client/admin';

const outboxMillisMax = 30_000;
const pollMillis = 20;

/**
 * Waits until a region has written the records of all changes that it has applied to their public topics.
 *
 * @throws RequestRejected if the type has no `publish`; AtollError `not_converged` after 30 s
 */
export async function awaitOutbox(client: RegionClient, type: string): Promise<void> {
  // A dry run publishes nothing. Without it, a test would find no records of a type without `publish`, and no
  // reason.
  await client.request('POST /v1/admin/types/:type/publish', { path: { type }, body: { dryRun: true } });
  const deadline = performance.now() + outboxMillisMax;
  while ((await readTopology(client)).outbox?.records !== 0) {
    if (performance.now() > deadline)
      throw new AtollError(
        'not_converged',
        `${client.region} has not published its records after ${outboxMillisMax} ms: was its Kafka killed?`,
        { retryable: true },
      );
    await sleep(pollMillis);
  }
}
