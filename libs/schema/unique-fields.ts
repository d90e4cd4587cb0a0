import { isObject, propertyOf } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { isRegister } from '@atoll/core/policies/policy-definition.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import { checkOptions } from './check-options.js';
import type { Fields, FieldSchema } from './field.js';
import { SchemaError } from './schema-error.js';

/** The option `unique` of an entity type. */
export interface UniqueFields {
  readonly fields: readonly string[];
  readonly claims: string;
}

/** The options of a type that concern unique fields. */
interface Declared {
  readonly fields: Fields;
  readonly consistency: string;
  readonly partitionBy?: { readonly idBefore: string } | undefined;
  readonly unique?: UniqueFields;
  readonly expires?: unknown;
}

const example = "unique: { fields: ['email'], claims: 'claim' }";

/** @throws SchemaError */
export function checkUniqueFields(
  unique: UniqueFields,
  { fields, consistency, partitionBy }: Declared,
): void {
  const invalid = (detail: string, path = 'unique') => new SchemaError('invalid_options', detail, path);
  checkOptions('unique', unique, ['fields', 'claims']);
  const names: readonly string[] = Array.isArray(unique.fields) ? unique.fields : [];
  if (names.length === 0 || typeof unique.claims !== 'string')
    throw invalid(`it needs at least one field, and the type of the claims, as in ${example}`);
  if (consistency !== 'strong' || !partitionBy)
    throw invalid(
      "an entity and its claims are written in one transaction, so the type needs consistency: 'strong' and partitionBy",
    );
  for (const [index, name] of names.entries()) {
    const field = Object.hasOwn(fields, name) ? fields[name] : undefined;
    if (!field)
      throw invalid(`there is no field '${name}'; the fields are ${Object.keys(fields).join(', ')}`);
    if (names.indexOf(name) < index) throw invalid(`'${name}' is listed twice`);
    if (!holdsString(field))
      throw invalid(
        'a unique field must hold one string, as lastWriterWins(z.string()) does',
        `fields.${name}`,
      );
    // Each creation sets a required field, and claims its value. Only older entities show the default.
    if (hasDefault(field) && !field.isRequired)
      throw invalid(
        'a unique field cannot have a default unless it is required, because all entities without a value would share it',
        `fields.${name}`,
      );
  }
}

/** @throws SchemaError if a type of claims cannot hold the claims of its owners */
export function checkClaimTypes(types: Readonly<Record<string, Declared>>): void {
  for (const [name, owners] of Object.entries(types)) {
    if (!owners.unique) continue;
    const { claims } = owners.unique;
    const fault = findFault(propertyOf(types, claims), owners);
    if (fault === undefined) continue;
    const declaration = `entity({ consistency: 'strong', partitionBy: { idBefore: '${owners.partitionBy?.idBefore}' }, fields: { owner: lastWriterWins(z.string()) } })`;
    const detail = `the type '${claims}' ${fault}; declare the type of the claims as ${declaration}`;
    throw new SchemaError('invalid_options', detail, `entities.${name}.unique.claims`);
  }
}

function findFault(claims: Declared | undefined, owners: Declared): string | undefined {
  if (!claims) return 'does not exist';
  if (claims.unique) return 'has unique fields itself';
  if (claims.consistency !== 'strong') return 'is not strong';
  if (claims.partitionBy?.idBefore !== owners.partitionBy?.idBefore) return 'needs the same partitionBy';
  if (claims.expires) return 'expires, which would release values that are in use';
  const { owner, ...others } = claims.fields;
  if (!owner || !holdsString(owner) || hasDefault(owner))
    return "needs the string field 'owner', without a default";
  const required = Object.keys(others).find((field) => others[field]?.isRequired);
  return required && `requires the field '${required}', which a claim does not have`;
}

/** True also if the value schema does not show the type of its values. */
function holdsString({ policy }: FieldSchema): boolean {
  if (!isRegister(definitionOf(policy.description))) return false;
  const schema = policy.valueSchema?.description;
  if (isObject(schema) && (schema.type === 'object' || schema.type === 'array')) return false;
  return (scalarTypeOf(schema)?.type ?? 'string') === 'string';
}

function hasDefault({ fallback = null }: FieldSchema): boolean {
  return fallback !== null;
}
