import { entityKey } from '@atoll/core/events/event.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { ShardCommit } from '@atoll/engine/ports/stores/shard-store.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { BrokenInvariant } from './commit-checks.js';
import { accounts, vault } from '../world/entity-types.js';

const partition = [...accounts, vault].map(entityKey);

/** Checks that an atomic group is stored and applied in one transaction. */
export function checkGroups(database: MemoryDatabase, part: ShardCommit): void {
  const { region } = database.identity;
  const open = new Map<string, number>();
  for (const { event } of part.events) {
    const { actor } = event.dot;
    const next = open.get(actor) ?? 0;
    if ((event.group?.index ?? 0) !== next)
      throw new BrokenInvariant(`§8: ${region} stores half of a group of ${actor} in shard ${part.shard}`);
    open.set(actor, event.group && next + 1 < event.group.size ? next + 1 : 0);
  }
  for (const [actor, next] of open)
    if (next !== 0)
      throw new BrokenInvariant(`§8: ${region} stores half of a group of ${actor} in shard ${part.shard}`);
  if (part.entities.some(({ entity }) => partition.includes(entityKey(entity)))) checkSum(database);
}

/** Coins only move between the entities of the partition, until one of them is erased. */
function checkSum(database: MemoryDatabase): void {
  let sum = 0;
  for (const key of partition) {
    const { value, state = '' } = database.entities.get(key) ?? {};
    if (state.includes('"erased"')) return;
    sum += value ? ((parseJson(value) as Record<string, number>)['coins:counter'] ?? 0) : 0;
  }
  if (sum !== 0)
    throw new BrokenInvariant(
      `INV-11: ${database.identity.region} has applied a part of a change: the sum is ${sum}`,
    );
}
