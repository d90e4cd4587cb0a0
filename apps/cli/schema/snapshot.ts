import type { ValueSchema } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import type { IndexDefinition } from '@atoll/core/entity/index-definition.js';
import { hasQuantities } from '@atoll/core/policies/collections.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import { sqlTypeOf, type SqlType } from '@atoll/core/policies/sql-type.js';
import { timesOf } from '@atoll/core/crdt/times-of.js';
import { fingerprintTransforms } from './fingerprint-transforms.js';

export type ByName<T> = Readonly<Record<string, T>>;

/** The entity types, as `atoll.schema.json` has them. */
export type Snapshot = ByName<TypeSnapshot>;

export interface TypeSnapshot {
  readonly onDelete: string;
  readonly consistency: string;
  readonly partitionBy?: JsonObject;
  readonly historyDays?: number;
  readonly expires?: true;
  readonly lifetimeHours?: number;
  readonly deadlineField?: string;
  readonly purge?: true;
  /** The published fields. */
  readonly publish?: readonly string[];
  readonly fields: ByName<FieldSnapshot>;
  readonly events: ByName<ValueSnapshot>;
  readonly indexes?: ByName<JsonObject>;
  readonly removed?: true;
}

/** A domain event, or what a field has in common with one. */
export interface ValueSnapshot {
  /** The JSON Schema of a stored value. Absent: any value of the policy. */
  readonly value?: JsonObject;
  /** The value schema has rules that `value` does not show. */
  readonly unchecked?: true;
  /**
   * Earlier value schemas with objects that `value` does not cover. Stored values can still have their
   * properties.
   */
  readonly earlierValues?: readonly JsonObject[];
  readonly removed?: true;
}

export interface FieldSnapshot extends ValueSnapshot {
  /** Such as `addWinsMap(counter())`, with the options that cannot change. */
  readonly policy: string;
  readonly default?: Json;
  readonly required?: true;
  readonly merge?: true;
  /** The entries of the map are `counter({ min: 0 })`. */
  readonly quantities?: true;
  readonly references?: string;
  /** The field is unique, and its claims have this type. */
  readonly claims?: string;
  /** The type of the column, if it does not follow from `value`. Views use the input of a value schema. */
  readonly sqlType?: SqlType;
  /** Indexes and filters compare its times as instants. */
  readonly time?: true;
  /**
   * Fingerprints of the transforms that apply to the keys of queries, by path. Only an `unchecked` field that
   * queries can use has them. Snapshots of earlier versions of Atoll have none.
   */
  readonly transforms?: ByName<readonly string[]>;
  /** The rank of each status. */
  readonly statuses?: ByName<number>;
  readonly removedStatuses?: ByName<number>;
}

/** The declared types, without anything that was removed. */
export function snapshotOf(types: readonly EntityType[]): Snapshot {
  return Object.fromEntries(types.map((type) => [type.name, typeSnapshot(type)]));
}

const retentionNames = ['historyDays', 'expires', 'lifetimeHours', 'deadlineField', 'purge'] as const;
type Retention = Pick<TypeSnapshot, (typeof retentionNames)[number]>;

/** The options by which regions delete data. */
function retentionOf(type: Retention): Retention {
  return Object.fromEntries(
    retentionNames.flatMap((name) => (type[name] === undefined ? [] : [[name, type[name]]])),
  );
}

export function withRetention(type: TypeSnapshot, of: Retention): TypeSnapshot {
  const others = Object.entries(type).filter(([name]) => !retentionNames.some((one) => one === name));
  return { ...(Object.fromEntries(others) as unknown as TypeSnapshot), ...retentionOf(of) };
}

function typeSnapshot(type: EntityType): TypeSnapshot {
  const { onDelete, consistency, partitionBy, publish, fields, events = [] } = type;
  const indexes = [...(type.indexes ?? [])].map(([name, index]) => [name, indexSnapshot(index)] as const);
  return {
    onDelete,
    consistency,
    ...(partitionBy && { partitionBy: { ...partitionBy } }),
    ...retentionOf(type),
    ...(publish && { publish: publish.fields.toSorted() }),
    fields: Object.fromEntries([...fields].map(([name, field]) => [name, fieldSnapshot(field)])),
    events: Object.fromEntries([...events].map(([name, schema]) => [name, valueSnapshot(schema)])),
    ...(indexes.length > 0 && { indexes: Object.fromEntries(indexes) }),
  };
}

function indexSnapshot({ by, orderBy, totals }: IndexDefinition): JsonObject {
  return {
    by: by.map(({ name }) => name),
    ...(orderBy && { orderBy: orderBy.name }),
    ...(totals && { totals: totals.map(({ name }) => name) }),
  };
}

/** The parts of a policy's description that the snapshot shows. */
interface PolicyOptions {
  readonly name: string;
  readonly of?: PolicyOptions;
  readonly concurrent?: string;
  readonly min?: number;
  readonly max?: number | null;
  readonly statuses?: readonly string[];
  readonly ranks?: readonly number[];
  readonly merged?: true;
}

function fieldSnapshot({ policy, fallback, isRequired, references, claims }: Field): FieldSnapshot {
  const description = policy.description as unknown as PolicyOptions;
  let innermost = description;
  while (innermost.of) innermost = innermost.of;
  const { statuses, ranks, merged } = innermost;
  const stored = policy.valueSchema && valueSnapshot(policy.valueSchema);
  const sqlType = sqlTypeOf(policy.valueSchema?.description);
  const { index } = definitionOf(policy.description);
  const keySchema = (index.by ?? index.orderBy) && !merged ? policy.valueSchema : undefined;
  return {
    policy: policyText(description),
    ...(fallback !== undefined && fallback !== null && { default: fallback }),
    ...(isRequired && { required: true }),
    ...(merged && { merge: true }),
    ...(hasQuantities(definitionOf(policy.description)) && { quantities: true }),
    ...(statuses && { statuses: Object.fromEntries(statuses.map((name, at) => [name, ranks?.[at] ?? at])) }),
    ...(references !== undefined && { references }),
    ...(claims !== undefined && { claims }),
    ...stored,
    ...(sqlType !== sqlTypeOf(stored?.value) && { sqlType }),
    ...(!description.of && timesOf(policy) && { time: true }),
    ...(keySchema && stored?.unchecked && { transforms: fingerprintTransforms(keySchema) }),
  };
}

/** The SQL type that the value schema of a field stands for. */
export function sqlTypeIn({ sqlType, value }: FieldSnapshot): SqlType {
  return sqlType ?? sqlTypeOf(value);
}

function policyText(policy: PolicyOptions): string {
  const { name, of, concurrent, min, max } = policy;
  // The `min` of a quantity can change, so `quantities` has it.
  const { isQuantity } = definitionOf(policy as unknown as Json);
  const options = [
    concurrent !== undefined && `concurrent: '${concurrent}'`,
    min !== undefined && !isQuantity && `min: ${min}`,
    typeof max === 'number' && `max: ${max}`,
  ].filter((option) => option !== false);
  const call = name.replace(/-(.)/g, (_dash, letter: string) => letter.toUpperCase());
  if (of) return `${call}(${policyText(of)})`;
  return options.length === 0 ? `${call}()` : `${call}({ ${options.join(', ')} })`;
}

function valueSnapshot(schema: ValueSchema): ValueSnapshot {
  return { value: storedForm(schema), ...(schema.hasHiddenRules?.() && { unchecked: true }) };
}

/** The JSON Schema of the output. If the library has none, the description, which names the library. */
function storedForm(schema: ValueSchema): JsonObject {
  const { input = {}, output = {} } = schema.jsonSchemas?.() ?? {};
  const stored = withTransforms(output, input) as JsonObject;
  if (Object.keys(stored).length === 0) return isObject(schema.description) ? schema.description : {};
  // The input of a transform can refer to definitions that the output does not have.
  if (!isObject(input) || !isObject(input.$defs)) return stored;
  return { ...stored, $defs: { ...input.$defs, ...(stored.$defs as JsonObject | undefined) } };
}

/**
 * JSON Schema cannot express the output of a transform, and allows any value there. Such a part becomes
 * `{ transformOf: input }`. Where the two schemas have different structures, it gets the closest enclosing
 * part of the input. An object gets `strict` if its input rejects other properties; the output does not show
 * that.
 */
function withTransforms(output: Json, input: Json, isSchema = true): Json {
  if (typeof output !== 'object' || output === null) return output;
  if (isSchema && (allowsAnything(output) || isScalarPipe(output, input)))
    return allowsAnything(input)
      ? output
      : { ...(output as JsonObject), transformOf: withTransforms(input, input) };
  const parts = Object.entries(output).map(([key, part]: [string, Json]) => {
    if (isSchema && ['const', 'enum', 'default'].includes(key)) return [key, part] as const;
    const hasNames = isSchema && ['properties', 'patternProperties', '$defs'].includes(key);
    return [key, withTransforms(part, propertyOf(input as JsonObject, key) ?? input, !hasNames)] as const;
  });
  if (Array.isArray(output)) return parts.map(([, part]) => part);
  const isStrict =
    isSchema && 'properties' in output && isObject(input) && input.additionalProperties === false;
  return { ...Object.fromEntries(parts), ...(isStrict && { strict: true }) };
}

function allowsAnything(schema: Json): boolean {
  return isObject(schema) && Object.keys(schema).every((keyword) => keyword === 'default');
}

/** A pipe has rules for its input that its output does not show. */
function isScalarPipe(output: Json, input: Json): boolean {
  if (!isObject(output) || !isObject(input) || !scalarTypeOf(output) || !scalarTypeOf(input)) return false;
  return 'type' in output && !sameValue({ ...output, default: null }, { ...input, default: null });
}

/** The fields and events whose value schemas can change without a change of the snapshot. */
export function findUnchecked(types: readonly EntityType[]): readonly string[] {
  return types.flatMap(({ name: type, fields, events = [] }) => [
    ...[...fields].flatMap(([name, { policy }]) =>
      policy.valueSchema?.hasHiddenRules?.() ? `${type}.${name}` : [],
    ),
    ...[...events].flatMap(([name, schema]) => (schema.hasHiddenRules?.() ? `${type}.events.${name}` : [])),
  ]);
}
