import { pageSizeMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, JsonObject, ListedEntity } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { retryRead } from '@atoll/client/internal';

/**
 * The entities of a type in the order of their ids, page by page. They contain everything that the region had stored at the start.
 * The values are the same in all regions.
 *
 * @throws RequestRefused, NoResponse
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

function withoutEscrow({ fields }: EntityTypeDescription, value: JsonObject): JsonObject {
  const entries = Object.entries(value).map(([name, field]) => {
    if ((fields[name]?.policy as JsonObject | undefined)?.name !== 'bounded-counter') return [name, field];
    const { escrowHere: _here, ...counter } = field as JsonObject;
    return [name, counter];
  });
  return Object.fromEntries(entries) as JsonObject;
}
