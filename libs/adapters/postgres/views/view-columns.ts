import { scalarTypeOf, type ScalarType } from '@atoll/core/policies/scalar-type.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { ColumnType } from '@atoll/core/policies/policy-definition.js';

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
 * @param policy its description
 */
export function columnExpression(value: string, name: string, policy: Json): string {
  const isBounded = definitionOf(policy).kind === 'units';
  const text = isBounded ? `(${value} -> ${name} ->> 'value')` : `(${value} ->> ${name})`;
  switch (columnTypeOf(policy)) {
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

function columnTypeOf(policy: Json): ColumnType {
  const { column, valueSchema } = definitionOf(policy);
  if (column !== 'from-value-schema') return column;
  const accepted = scalarTypeOf(valueSchema);
  return accepted === undefined ? 'jsonb' : scalarColumns[accepted.type];
}
