import type { EntityTypeDescription } from '@atoll/api/types.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { digestOfHash } from '@atoll/core/encoding/digest.js';
import { propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';

export type FieldPolicies = Readonly<Record<string, Pick<EntityTypeDescription['fields'][string], 'policy'>>>;

/** Returns the field values that the condition `unchanged` hashes. See `unchangedFields`. */
export function comparedFields(
  value: JsonObject | null,
  fields: readonly string[],
  described: FieldPolicies,
): Json {
  const read = value && Object.fromEntries(Object.entries(value).filter(([name]) => fields.includes(name)));
  return comparedValue(read, (name) => propertyOf(described, name)?.policy);
}

/** `unchangedFields` for the console: a browser has only an asynchronous hash. */
export async function unchangedFieldsInBrowser(
  value: JsonObject | null,
  fields: readonly string[],
  described: FieldPolicies,
): Promise<JsonObject> {
  const text = canonicalText(comparedFields(value, fields, described));
  const hash = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text)));
  const base64 = btoa(String.fromCharCode(...hash));
  return { fields, digest: digestOfHash(base64.replaceAll('+', '-').replaceAll('/', '_')) };
}
