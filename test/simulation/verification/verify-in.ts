import type { VerificationRequest } from '@atoll/engine/ports/verification.js';
import type { MemoryWorld } from '../harness/memory-world.js';

/** All steps of a verification. `found` has the first cause of each region and id. */
export async function verifyIn(world: MemoryWorld, region: string, request: VerificationRequest) {
  const found: Record<string, string> = {};
  const skipped = new Set<string>();
  let entities = 0;
  let after: string | undefined;
  do {
    const step = await world.run(world.region(region).verifications.step({ ...request, after }));
    for (const finding of step.findings) found[`${finding.region} ${finding.entity?.id}`] ??= finding.cause;
    for (const reason of step.skipped) skipped.add(reason);
    entities += step.entities;
    after = step.next;
  } while (after !== undefined);
  return { found, skipped: [...skipped], entities };
}
