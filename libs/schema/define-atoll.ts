import { fieldKeyOf, isDeclarableName } from '@atoll/core/crdt/field-key.js';
import type { EntityType, EntityTypes, Field } from '@atoll/core/entity/entity-type.js';
import { fieldKeyLengthMax } from '@atoll/core/events/event.js';
import { checkArguments, checkOptions } from './check-options.js';
import { defineEvents } from './events.js';
import { lifetimeOf } from './lifetime.js';
import { SchemaError } from './schema-error.js';
import { entity, type EntityOptions, type EntitySchema } from './entity.js';
import type { Fields, FieldSchema } from './field.js';
import { defineIndexes } from './indexes.js';
import { checkClaimTypes } from './unique-fields.js';

/** The entity types of a schema, by name. */
export type Entities = Readonly<Record<string, EntitySchema>>;

/** A complete schema. Regions run with it, and clients are typed from it. */
export interface Atoll<E extends Entities = Entities> {
  /** The entity types as declared. */
  readonly entities: E;
  /** The entity types as `@atoll/core` uses them. */
  readonly entityTypes: EntityTypes;
}

/**
 * Limits. Each type has a database view and a metric label, and each field a part of each entity.
 */
const entityTypesMax = 1_000;
const fieldsMax = 256;

const brand = Symbol.for('atoll.schema');

/**
 * Declares the entity types of a service. Use the result as the default export of `atoll.config.ts`.
 *
 * @throws SchemaError with the path of the mistake
 *
 * @example
 * ```ts
 * import { counter, defineAtoll, entity } from '@atoll/schema';
 *
 * const post = entity({ fields: { likes: counter() } });
 *
 * export default defineAtoll({ entities: { post } });
 * ```
 */
export function defineAtoll<const E extends Entities>(options: { readonly entities: E }): Atoll<E> {
  checkArguments('defineAtoll', arguments.length, 1);
  checkOptions('defineAtoll', options, ['entities']);
  const declared = Object.entries(options.entities);
  if (declared.length > entityTypesMax) {
    throw new SchemaError(
      'invalid_options',
      `${declared.length} entity types are declared; the maximum is ${entityTypesMax}`,
      'entities',
    );
  }
  const entityTypes = new Map<string, EntityType>();
  for (const [name, schema] of declared) entityTypes.set(name, entityType(name, schema));
  checkReferences(entityTypes);
  checkClaimTypes(options.entities);
  return Object.freeze({ [brand]: true, entities: options.entities, entityTypes });
}

/** Whether a value was created by `defineAtoll`, including that of another copy of this package. */
export function isAtoll(value: unknown): value is Atoll {
  return typeof value === 'object' && value !== null && brand in value;
}

function entityType(name: string, schema: EntitySchema): EntityType {
  const path = `entities.${name}`;
  checkName(name, 'entity type', path);
  if (schema?.schemaVersion === undefined)
    throw new SchemaError('invalid_options', 'declare the type with entity({ fields: { … } })', path);
  // A copy such as `{ ...cart, expires: true }` has options that `entity` has not checked.
  const { fields, onDelete, consistency, acks, schemaVersion, partitionBy, historyDays, publish } = entity(
    schema as EntityOptions<Fields>,
  );
  const named = Object.entries(fields);
  if (named.length === 0 || named.length > fieldsMax) {
    throw new SchemaError(
      'invalid_options',
      `${named.length} fields are declared; an entity type needs 1 to ${fieldsMax}`,
      path,
    );
  }
  const indexes = defineIndexes(name, fields, schema.indexes);
  const events = defineEvents(name, schema.events);
  const { unique } = schema;
  return {
    name,
    schemaVersion,
    onDelete,
    consistency,
    ...(acks !== undefined && { acks }),
    ...(partitionBy && { partitionBy }),
    ...(historyDays !== undefined && { historyDays }),
    ...lifetimeOf(schema),
    ...(indexes.size > 0 && { indexes }),
    ...(events.size > 0 && { events }),
    ...(publish && { publish }),
    fields: new Map(
      named.map(([field, declared]) => [
        field,
        {
          ...fieldOf(name, field, declared),
          ...(unique?.fields.includes(field) && { claims: unique.claims }),
        },
      ]),
    ),
  };
}

function fieldOf(
  type: string,
  field: string,
  { policy, fallback, isRequired, references }: FieldSchema,
): Field {
  checkName(field, 'field', fieldPath(type, field));
  if (fieldKeyOf(field, policy).length > fieldKeyLengthMax)
    throw new SchemaError('invalid_options', 'its maps are nested too deeply', fieldPath(type, field));
  return {
    policy,
    ...(fallback !== undefined && { fallback }),
    ...(isRequired && { isRequired }),
    ...(references !== undefined && { references }),
  };
}

/** @throws SchemaError */
function checkReferences(types: EntityTypes): void {
  for (const { name, fields } of types.values())
    for (const [field, { references }] of fields) {
      if (references === undefined || types.has(references)) continue;
      const detail = `references is ${JSON.stringify(references)}, but the types are ${[...types.keys()].join(', ')}`;
      throw new SchemaError('invalid_options', detail, fieldPath(name, field));
    }
}

function fieldPath(type: string, field: string): string {
  return `entities.${type}.fields.${field}`;
}

/** @throws SchemaError */
function checkName(name: string, what: 'entity type' | 'field', path: string): void {
  if (isDeclarableName(name)) return;
  const reason =
    name in Object.prototype
      ? 'every JavaScript object has a property of this name'
      : 'use 1 to 64 letters, digits and _, starting with a lowercase letter';
  const detail = `invalid name '${name}' for ${what === 'field' ? 'a field' : 'an entity type'}: ${reason}`;
  throw new SchemaError('invalid_name', detail, path);
}
