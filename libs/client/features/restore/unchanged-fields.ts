import type { JsonObject } from '@atoll/core/encoding/json.js';
import { digestOf } from '../../request/request-ids.js';
import { comparedFields, type FieldPolicies } from './compared-fields.js';

/**
 * The condition `unchanged` of a write: these fields have the values that were read. Unlike a version, it
 * holds while other fields change.
 *
 * @param value `null` if the entity did not exist
 * @param described only bounded counters need their policy
 */
export function unchangedFields(
  value: JsonObject | null,
  fields: readonly string[],
  described: FieldPolicies = {},
): JsonObject {
  return { fields, digest: digestOf(comparedFields(value, fields, described)) };
}
