import { pageSizeMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, JsonObject, ListedEntity } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { retryRead } from '@atoll/client/internal';
import { boundedCountersOf } from './difference.js';

/**
 * The entities of a type in the order of their ids, page by page. They contain everything that the region had stored at the start.
 * The values are the same in all regions.
 *
 * @throws RequestRejected, NoResponse
 */
export async function* exportEntities(
  region: RegionClient,
  type: EntityTypeDescription,
): AsyncGenerator<readonly ListedEntity[]> {
  const session = await retryRead(() => region.barrier());
  let after: string | undefined;
  do {
    const page = await retryRead(() => region.list(type.name, { after, limit: pageSizeMax }, { session }));
    yield page.entities.map((entity) => ({
      ...entity,
      value: entity.value && withoutEscrow(type, entity.value),
    }));
    after = page.next ?? undefined;
  } while (after !== undefined);
}

function withoutEscrow(type: EntityTypeDescription, value: JsonObject): JsonObject {
  const counters = boundedCountersOf(value, type).map(
    ([field, { escrowHere: _here, ...counter }]) => [field, counter] as const,
  );
  return { ...value, ...Object.fromEntries(counters) };
}
