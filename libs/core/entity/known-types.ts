import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import { policyFromDescription, withoutValueSchemas } from '../crdt/from-description.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { replacing } from '../crdt/replaced-policy.js';
import type { EntityType, EntityTypes, Field } from './entity-type.js';
import { combinePolicies, type FieldDescription, type TypeDescription } from './type-compatibility.js';

/** What a process knows of the regions whose code declares a field. */
export interface RegionSchemas {
  /** As far as they are known. */
  readonly declaredIn: (field: string) => readonly string[];
  readonly isConfigured: (region: string) => boolean;
  /** Asked for the fields that the code of this region does not declare. Default: none is. */
  readonly isRemoved?: (field: string) => boolean;
}

/**
 * A declared type, with what only its description has: fields and statuses that other regions declare, or another release of this
 * one, and policies that regions have agreed on.
 *
 * @param declared absent: the code of this region does not declare the type
 */
export function withDescription(
  declared: EntityType | undefined,
  description: TypeDescription,
  { declaredIn, isConfigured, isRemoved }: RegionSchemas,
): EntityType {
  const { name, schemaVersion, onDelete, consistency, partitionBy } = declared ?? description;
  const fields = new Map(declared?.fields);
  for (const [field, described] of Object.entries(description.fields)) {
    const applied = fieldOf(fields.get(field), described, declaredIn(field), isConfigured);
    if (!applied) continue;
    fields.set(field, !fields.has(field) && isRemoved?.(field) ? { ...applied, isRemoved: true } : applied);
  }
  const whole = { name, schemaVersion, onDelete, consistency, fields };
  return {
    ...whole,
    ...(declared?.acks && { acks: declared.acks }),
    ...(partitionBy && { partitionBy }),
    ...(declared?.indexes && { indexes: declared.indexes }),
    ...(declared?.historyDays !== undefined && { historyDays: declared.historyDays }),
    ...(declared?.expires && { expires: true }),
    ...(declared?.events && { events: declared.events }),
    ...(declared?.publish && { publish: declared.publish }),
  };
}

/** The declared types, with everything that only the descriptions have. */
export function withDescriptions(
  declared: EntityTypes,
  descriptions: readonly TypeDescription[],
): EntityTypes {
  const known = descriptions.map((description): [string, EntityType] => [
    description.name,
    withDescription(declared.get(description.name), description, {
      declaredIn: () => [],
      isConfigured: () => true,
    }),
  ]);
  return new Map([...declared, ...known]);
}

/** @returns `undefined` if this release cannot apply the field, because another release has the functions of its custom policy */
function fieldOf(
  declared: Field | undefined,
  described: FieldDescription,
  declaredIn: readonly string[],
  isConfigured: RegionSchemas['isConfigured'],
): Field | undefined {
  const { fallback, revision, finalSince } = described;
  const own = declared && policyWithStatuses(declared.policy, described.policy);
  const policy = own ?? policyFromDescription(described.policy);
  if (!policy) return declared && { ...declared, ...(declaredIn.length > 0 && { disputedWith: declaredIn }) };
  const disputedWith = own ? Object.keys(described.others ?? {}).filter(isConfigured) : declaredIn;
  return {
    ...(own ? declared : { ...(fallback !== null && { fallback }), declaredIn }),
    policy: revision === undefined ? policy : replacing(policy),
    ...(revision !== undefined && { revision }),
    ...(described.isFinal === true && { isFinal: true }),
    ...(finalSince !== undefined && { finalSince }),
    ...(declared && !own && { declared: withoutValueSchemas(declared.policy.description) }),
    ...(declared && disputedWith.length > 0 && { disputedWith }),
  };
}

/** The declared policy, with further statuses that its description has; `undefined` if the description is of another policy. */
function policyWithStatuses(policy: AnyPolicy, described: Json): AnyPolicy | undefined {
  const description = withoutValueSchemas(policy.description);
  const combined = combinePolicies(description, described);
  if (combined === undefined) return undefined;
  if (canonicalText(combined) === canonicalText(description)) return policy;
  // Only statuses can be added. They have no schema.
  return policyFromDescription(combined) ?? policy;
}
