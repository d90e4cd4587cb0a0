import { dayPattern } from '@atoll/core/encoding/instants.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { hasQuantities } from '@atoll/core/policies/collections.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { PolicyPreview } from '@atoll/core/policies/policy-definition.js';
import { sqlTypeOf, type SqlType } from '@atoll/core/policies/sql-type.js';
import { instantSql } from '../indexes/instant-sql.js';

type TimeColumn = 'date' | 'timestamptz';

const time = '(?:[01][0-9]|2[0-3]):[0-5][0-9](?::[0-5][0-9](?:[.][0-9]{1,30})?)?';
const zone = '(?:Z|[+-](?:0[0-9]|1[0-5]):[0-5][0-9])';

/**
 * The ISO 8601 strings that Postgres casts without an error, and with the same result for each `DateStyle`
 * and `TimeZone`. The year 0000 is the only exception. Postgres 15 has no `pg_input_is_valid`.
 */
const timePatterns: Readonly<Record<TimeColumn, string>> = {
  date: `^${dayPattern}$`,
  timestamptz: `^${dayPattern}T${time}${zone}$`,
};

/**
 * The SQL expression of a field's column. Its type follows from the value schema: rows can be filtered,
 * grouped, sorted and summed without casts.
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
  const type = columnTypeOf(policy);
  switch (type) {
    case 'text':
      return text;
    case 'boolean':
      return `case ${text} when 'true' then true when 'false' then false end`;
    case 'bigint':
      return `case when ${text} ~ '^-?[0-9]{1,18}$' then ${text}::bigint end`;
    case 'numeric':
      return `case jsonb_typeof(${value} -> ${name}) when 'number' then ${text}::numeric end`;
    case 'date':
    case 'timestamptz':
      return `case when ${text} ~ '${timePatterns[type]}' and ${text} not like '0000%' then ${text}::${type}
        else ${type === 'date' ? 'null' : instantSql(text)} end`;
    case 'jsonb':
      return `nullif(${value} -> ${name}, 'null')`;
  }
}

/**
 * `withoutOmittedLines` in SQL.
 *
 * @param stored SQL expression of a field's stored value, a `jsonb`
 */
export function withoutOmittedLinesSql(policy: PolicyPreview, stored: string, depth = 0): string {
  const { entry } = policy;
  if (!entry || !hasQuantities(policy)) return stored;
  const line = `line${depth}`;
  const value = withoutOmittedLinesSql(entry, `${line}.value`, depth + 1);
  return `(select coalesce(jsonb_object_agg(${line}.key, ${value}), '{}') from jsonb_each(${stored}) as ${line}
    ${entry.isQuantity ? `where ${line}.value >= '1'::jsonb` : ''})`;
}

function columnTypeOf(policy: Json): SqlType {
  const { column, valueSchema } = definitionOf(policy);
  return column === 'from-value-schema' ? sqlTypeOf(valueSchema) : column;
}
