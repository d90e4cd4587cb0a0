import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { decodeEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';
import {
  decodeBaseSnapshot,
  emptyBaseSnapshot,
  type BaseSnapshot,
} from '@atoll/core/retention/base-snapshot.js';
import type { RetentionLog } from '../ports/retention-log.js';

/** Decodes a state of an entity that the database returned. @throws OperatingError internal */
export function decodeStoredState(type: EntityType, entity: EntityRef, text: string): EntityState {
  return decodeStored(entity, text, (json) => decodeEntity(type, json));
}

/**
 * Decodes what the database returned for an entity. Damaged data concerns only requests for this entity, so it must not stop
 * the process.
 *
 * @throws OperatingError internal
 */
export function decodeStored<Stored>(
  entity: EntityRef,
  text: string,
  decode: (json: Json) => Stored,
): Stored {
  try {
    return decode(parseJson(text) as Json);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new OperatingError(
      'internal',
      `the stored state of ${entityKey(entity)} cannot be decoded: ${reason}`,
      {
        cause,
      },
    );
  }
}

/** @throws OperatingError internal; LogUnavailable */
export async function storedBaseSnapshot(
  log: Pick<RetentionLog, 'baseSnapshots'>,
  entity: EntityRef,
  type: EntityType,
): Promise<BaseSnapshot> {
  const [text] = await log.baseSnapshots([entity], Infinity);
  return typeof text === 'string'
    ? decodeStored(entity, text, (json) => decodeBaseSnapshot(type, json))
    : emptyBaseSnapshot;
}
