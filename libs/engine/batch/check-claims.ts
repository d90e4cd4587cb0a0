/**
 * Each value of a unique field has a claim: an entity whose id is a keyed hash of the value, and whose
 * `owner` is the entity with that value. A region has neither the key nor the client's `normalize`, so it
 * cannot compute the id. It checks the form of a command instead: each value needs a claim of its own for
 * that owner. This stops every write that has not looked for a claim.
 */
import type { RegisterChange } from '@atoll/core/crdt/registers/register-change.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { declaredField, declaredFields, type DeclaredField } from '@atoll/core/entity/declared-fields.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Event, StoredEvent } from '@atoll/core/events/event.js';
import type { PreparedCommand } from '../shard/prepared-command.js';
import { rejectAt, type RejectedDecision } from './batch-result.js';

/**
 * Reads the events and not the operations, because the region can compute a value, or find that a write has
 * none.
 *
 * @param events one for each part
 */
export function checkClaims(
  types: EntityTypes,
  parts: readonly PreparedCommand[],
  events: readonly StoredEvent[],
): RejectedDecision | undefined {
  let unused: Event[] | undefined;
  for (const [index, { entity, operations, isRestoring }] of parts.entries()) {
    if (isRestoring) continue;
    for (const field of uniqueFields(types.get(entity.type))) {
      if (writtenValue(events[index]?.event, field) === null) continue;
      const claims = types.get(field.claims ?? '');
      const owner = claims && declaredField(claims, 'owner');
      unused ??= events.map(({ event }) => event);
      const at = unused.findIndex(
        (event) => event.entity.type === field.claims && writtenValue(event, owner) === entity.id,
      );
      if (at >= 0) {
        unused.splice(at, 1);
        continue;
      }
      const operation = operations.findLastIndex((one) => one.field === field.name);
      const path = `${parts.length > 1 ? `/changes/${index}` : ''}/operations/${operation}`;
      const detail = `Field '${field.name}' of ${entity.type} is unique, so its value needs a claim in the same transaction. Write it with session.unique({ type: '${entity.type}', claims: '${field.claims}', … }), and list it in 'fields'. To import entities together with their claims, use --restoring.`;
      return rejectAt(path, 'invalid_value', detail);
    }
  }
  return undefined;
}

const uniqueFieldsByType = new WeakMap<EntityType, readonly DeclaredField[]>();

function uniqueFields(type: EntityType | undefined): readonly DeclaredField[] {
  if (!type) return [];
  let fields = uniqueFieldsByType.get(type);
  if (!fields) uniqueFieldsByType.set(type, (fields = declaredFields(type).filter(({ claims }) => claims)));
  return fields;
}

/** The value that an event leaves in a register; `null` if it clears the register, or does not write it. */
function writtenValue(event: Event | undefined, field: DeclaredField | undefined): Json {
  const written = event?.changes.findLast(({ fieldKey }) => fieldKey === field?.fieldKey);
  return written && field ? (field.policy.readChange(written.change) as RegisterChange).value : null;
}
