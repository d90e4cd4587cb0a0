import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import {
  decodeEntity,
  decodeVersions,
  emptyEntity,
  revisionsOf,
  unwrittenValue,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { messageOf, OperatingError } from '@atoll/core/errors.js';
import { storedObject } from '@atoll/core/crdt/state-codec.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import type { ListedRow } from '../ports/entity-row.js';

/**
 * Decodes the stored state of an entity. Damaged data concerns only requests for this entity, so it must not stop
 * the process.
 *
 * @throws OperatingError internal
 */
export function decodeStoredState(type: EntityType, entity: EntityRef, text: string): EntityState {
  try {
    return decodeEntity(type, parseJson(text) as Json);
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

/** The state has only the versions. `undefined`: the merge state of the row has to be decoded. */
type StoredValueReader = (
  row: ListedRow,
) => { readonly value: JsonObject; readonly state: EntityState } | undefined;

/**
 * Reads rows from their stored values, where that gives the same result as their merge states (ADR 0031).
 *
 * @param select default: all fields
 */
export function storedValueReader(type: EntityType, select?: readonly string[]): StoredValueReader {
  const fields = [...type.fields].filter(([name]) => select?.includes(name) ?? true);
  // A row can have the value of a policy that was replaced since.
  if (revisionsOf(type) > 0 || fields.some(([, { policy }]) => needsState(definitionOf(policy.description))))
    return () => undefined;
  // Responses have their keys in this order.
  fields.sort(([a], [b]) => (a < b ? -1 : 1));
  return (row) => {
    if (row.needsDecision || row.value === null) return undefined;
    try {
      const stored = storedObject(parseJson(row.value) as Json);
      const value: Record<string, Json> = {};
      for (const [name, field] of fields) value[name] = stored[name] ?? unwrittenValue(field);
      return { value, state: { ...emptyEntity, ...decodeVersions(row.state) } };
    } catch {
      // The row is damaged. Its state has the value, or decoding it reports the damage.
      return undefined;
    }
  };
}

/** Units differ by region. A release can change how a custom policy computes its value. */
function needsState({ kind, entry }: PolicyDefinition): boolean {
  return entry ? needsState(entry) : kind === 'units' || kind === 'unknown';
}
