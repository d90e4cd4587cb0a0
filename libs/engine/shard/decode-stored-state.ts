/**
 * The row of an entity has two JSON texts. The state has everything that merging needs, such as concurrent
 * writes and their ids. The value is the plain result of the merge. The state is authoritative, but the value
 * is cheaper to decode.
 */
import { isBoundedCounter } from '@atoll/core/crdt/escrow/bounded-counter.js';
import { declaredFields, unwrittenValue, valueOfKey } from '@atoll/core/entity/declared-fields.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import {
  decodeEntity,
  decodeVersions,
  emptyEntity,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { messageOf, OperatingError } from '@atoll/core/errors.js';
import { storedObject } from '@atoll/core/crdt/state-codec.js';
import type { ListedRow } from '../ports/entity-row.js';

/**
 * Decodes the stored state of an entity. Damaged data concerns only requests for this entity, so it must not
 * stop the process.
 *
 * @throws OperatingError internal
 */
export function decodeStoredState(entity: EntityRef, text: string): EntityState {
  try {
    return decodeEntity(parseJson(text) as Json);
  } catch (cause) {
    const reason = messageOf(cause);
    throw new OperatingError(
      'internal',
      `the stored state of ${entityKey(entity)} cannot be decoded: ${reason}`,
      {
        cause,
      },
    );
  }
}

/**
 * Returns the value of a row, and a state that has only the versions. Returns `undefined` if the caller has
 * to decode the whole state instead.
 */
type StoredValueReader = (
  row: ListedRow,
) => { readonly value: JsonObject; readonly state: EntityState } | undefined;

/**
 * Reads rows from their stored values, where that gives the same result as their merge states (ADR 0031).
 *
 * @param select default: all fields
 */
export function storedValueReader(type: EntityType, select?: readonly string[]): StoredValueReader {
  // Responses have their keys in this order.
  const fields = declaredFields(type, select).toSorted((a, b) => (a.name < b.name ? -1 : 1));
  // The value of a bounded counter includes the units that this region may spend, and only the state has
  // those.
  if (fields.some(({ policy }) => isBoundedCounter(policy))) return () => undefined;
  return (row) => {
    // The state is also needed to list the conflicts that a user has to decide, and if the entity does not
    // exist (`value` is null).
    if (row.needsDecision || row.value === null) return undefined;
    try {
      const stored = storedObject(parseJson(row.value) as Json);
      const value: Record<string, Json> = {};
      for (const field of fields) value[field.name] = valueOfKey(stored, field) ?? unwrittenValue(field);
      return { value, state: { ...emptyEntity, ...decodeVersions(row.state) } };
    } catch {
      // The row is damaged. The caller then decodes the whole state, which gives the value or reports the
      // damage.
      return undefined;
    }
  };
}
