import type { EntityTypeDescription } from '@atoll/api/types.js';
import { propertyOf, type JsonObject } from '@atoll/core/encoding/json.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';
import { digestOf } from '../request-ids.js';

/**
 * The condition `unchanged` of a write: these fields have the values that were read. Unlike a version, it holds while other fields
 * change.
 *
 * @param value `null` if the entity did not exist
 * @param described only bounded counters need their policy
 */
export function unchangedFields(
  value: JsonObject | null,
  fields: readonly string[],
  described: Readonly<Record<string, Pick<EntityTypeDescription['fields'][string], 'policy'>>> = {},
): JsonObject {
  const read = value && Object.fromEntries(Object.entries(value).filter(([name]) => fields.includes(name)));
  return { fields, digest: digestOf(comparedValue(read, (name) => propertyOf(described, name)?.policy)) };
}
