/** What a declaration (`atoll.config.ts`) imports. */
export { defineAtoll, type Atoll, type Entities } from './define-atoll.js';
export {
  entity,
  type EntityDeclaration,
  type EntityOperation,
  type EntityOptions,
  type EntityValue,
} from './entity.js';
export type { FieldDeclaration, Fields, OperationOf, ValueOf } from './field.js';
export type { IndexDeclaration, IndexFields, IndexName, IndexRange, IndexWhere } from './indexes.js';
export * from './policies.js';
export { DeclarationError, type DeclarationCode } from './declaration-error.js';
export type { StandardSchema } from './standard-schema.js';
