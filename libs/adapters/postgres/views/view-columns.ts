import { scalarTypeOf, type ScalarType } from '@atoll/core/policies/scalar-type.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { allowsEverything, type Shape } from '@atoll/core/entity/value-shape.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { ColumnType } from '@atoll/core/policies/policy-definition.js';
import { literal } from '../sql-text.js';

/** A field of an entity type, as far as its column depends on it. */
export interface ViewedField {
  readonly name: string;
  /** Name and options of the merge policy. */
  readonly policy: Json;
  /** What reads show while the stored value does not have the field. Default: null. */
  readonly unwritten?: Json;
  /** True if the code of this region does not declare the field. Then its value schema is unknown. */
  readonly isLearned?: boolean;
  /** True if no release declares it any more. The view leaves it out. */
  readonly isRemoved?: boolean;
  /** True if no region is known to declare it. */
  readonly mayBeRemoved?: boolean;
  readonly shape?: Shape | undefined;
}

const scalarColumns: Readonly<Record<ScalarType, ColumnType>> = {
  string: 'text',
  integer: 'bigint',
  number: 'numeric',
  boolean: 'boolean',
};

/**
 * The SQL expression of a field's column. Its type follows from the value schema: rows can be filtered, grouped, sorted and
 * summed without casts.
 *
 * A value of another type, written under an earlier schema version, is null. It must not fail the query.
 *
 * @param value SQL expression of the entity's value, a `jsonb`
 * @param name SQL literal of the field's name
 * @param typeBefore of the column in the present view
 */
export function columnExpression(
  value: string,
  name: string,
  field: ViewedField,
  typeBefore: ColumnType | undefined,
): string {
  const isBounded = definitionOf(field.policy).kind === 'units';
  const text = isBounded ? `(${value} -> ${name} ->> 'value')` : `(${value} ->> ${name})`;
  switch (columnTypeOf(field, typeBefore)) {
    case 'text':
      return text;
    case 'boolean':
      return `case ${text} when 'true' then true when 'false' then false end`;
    case 'bigint':
      return `case when ${text} ~ '^-?[0-9]{1,18}$' then ${text}::bigint end`;
    case 'numeric':
      return `case jsonb_typeof(${value} -> ${name}) when 'number' then ${text}::numeric end`;
    case 'jsonb':
      return `nullif(${value} -> ${name}, 'null')`;
  }
}

function columnTypeOf({ policy, isLearned }: ViewedField, typeBefore: ColumnType | undefined): ColumnType {
  const { column, valueSchema } = definitionOf(policy);
  if (column !== 'from-value-schema') return column;
  // After a rollback, reports still use the type that the value schema had.
  if (isLearned === true) return typeBefore ?? 'jsonb';
  const accepted = scalarTypeOf(valueSchema);
  return accepted === undefined ? 'jsonb' : scalarColumns[accepted.type];
}

/** As `inShape`, for the SQL expression of a `jsonb`. */
export function shapedExpression(value: string, shape: Shape, depth = 0): string {
  if (allowsEverything(shape)) return value;
  const { keys = new Map<string, Shape>(), others, items } = shape;
  const part = `part${depth}`;
  const inner = (of: Shape): string => shapedExpression(`${part}.value`, of, depth + 1);
  const cases: string[] = [];
  if (shape.keys ?? others) {
    const byKey = [...keys].map(([key, of]) => `when ${part}.key = ${literal(key)} then ${inner(of)}`);
    const kept = others
      ? ''
      : `where ${part}.key = any (array[${[...keys.keys()].map(literal).join()}]::text[])`;
    const shaped =
      byKey.length > 0 ? `case ${byKey.join(' ')} else ${inner(others ?? {})} end` : inner(others ?? {});
    cases.push(`when 'object' then (select coalesce(jsonb_object_agg(${part}.key, ${shaped}), '{}')
      from jsonb_each(${value}) as ${part} ${kept})`);
  }
  if (items)
    cases.push(`when 'array' then (select coalesce(jsonb_agg(${inner(items)} order by ${part}.ordinality), '[]')
      from jsonb_array_elements(${value}) with ordinality as ${part})`);
  return `case jsonb_typeof(${value}) ${cases.join(' ')} else ${value} end`;
}
