import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { FieldOperation } from '@atoll/core/entity/decide-change.js';
import { declaredField } from '@atoll/core/entity/declared-fields.js';
import { encodeEntity, storedValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import type { IndexPage, IndexQuery } from '@atoll/engine/ports/stores/index-store.js';
import { defineAtoll, entity, type Fields, type IndexSchema } from '@atoll/schema';
import { eventOf } from '../../properties/make-event.js';
import { replayLog } from '../../properties/replay-log.js';

/** The type `cart` with one index, named `it`. */
export function indexedCart(
  fields: Fields,
  index: IndexSchema,
): { readonly type: EntityType; readonly index: IndexDefinition } {
  const cart = entity({ fields, indexes: { it: index as IndexSchema<never, never, never> } });
  const type = defineAtoll({ entities: { cart } }).entityTypes.get('cart');
  const definition = type?.indexes?.get('it');
  if (!type || !definition) throw new Error('both are declared');
  return { type, index: definition };
}

export const set = (field: string, value: Json): FieldOperation => ({ field, op: 'set', value });

/** The row that the engine commits after these operations. Each is concurrent with all others. */
export function rowAfter(type: EntityType, id: string, ...operations: readonly FieldOperation[]): EntityRow {
  const events = operations.map(({ field, ...operation }, at) => {
    const dot = `r${at}:1`;
    const { policy, fieldKey } = declaredField(type, field)!;
    const decision = policy.decide(policy.initial(), operation, { ...eventOf(dot), hasObserved: false });
    if (decision.kind === 'rejected') throw new Error(decision.detail);
    return { ...eventOf(dot), changes: [{ fieldKey, change: policy.writeChange(decision.change) }] };
  });
  const state = replayLog(type, events.length > 0 ? events : [eventOf('us:1')]);
  return {
    entity: { type: type.name, id },
    shard: 0,
    state: canonicalText(encodeEntity(state)),
    value: canonicalText(storedValue(state) ?? null),
  };
}

/** Declares an index, and builds it to the end. */
export async function build(log: EventLog, index: IndexDefinition): Promise<void> {
  do await log.indexes.declareIndexes([index]);
  while (!(await log.indexes.buildIndex(index)).isReady);
}

/** Removes all indexes, with their entries. */
export async function removeIndexes(log: EventLog): Promise<void> {
  while (await log.indexes.removeUnusedIndexes(0));
}

export type PartialQuery = Pick<IndexQuery, 'index'> & Partial<IndexQuery>;

export async function pageOf(log: EventLog, query: PartialQuery): Promise<IndexPage> {
  const page = await log.indexes.queryIndex({ where: [], order: 'asc', limit: 1_000, ...query });
  if (page.kind !== 'page') throw new Error('the index is not ready');
  return page;
}

/** The ids on each page, up to the last one. */
export async function pagesOf(log: EventLog, query: PartialQuery): Promise<readonly (readonly string[])[]> {
  const { rows, next } = await pageOf(log, query);
  const ids = rows.map((row) => row.entity.id);
  return next ? [ids, ...(await pagesOf(log, { ...query, after: next }))] : [ids];
}
