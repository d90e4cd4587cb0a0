import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { decodeEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { messageOf, OperatingError } from '@atoll/core/errors.js';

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
