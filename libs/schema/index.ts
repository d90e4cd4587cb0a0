/** `@atoll/schema`: the functions and types with which `atoll.config.ts` declares a schema. */
export { defineAtoll, type Atoll, type Entities } from './define-atoll.js';
export {
  entity,
  type EntitySchema,
  type EntityOperation,
  type EntityOptions,
  type EntityValue,
} from './entity.js';
export type { EntityEvent, EventInput } from './events.js';
export type { FieldSchema, Fields, OperationOf, ValueOf } from './field.js';
export type {
  EntityFilter,
  EntityReferences,
  IndexSchema,
  IndexFields,
  IndexName,
  IndexRange,
  IndexWhere,
  SummedFields,
  TotalsIndexName,
} from './indexes.js';
export * from './policies.js';
export { SchemaError, type SchemaErrorCode } from './schema-error.js';
export type { StandardSchema } from './standard-schema.js';
export type {
  EntityUpdate,
  FieldWrites,
  MapWrites,
  NewEntity,
  NewValue,
  RegisterWrites,
  ServerTime,
} from './writes.js';
