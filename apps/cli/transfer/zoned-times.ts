import { isObject, type Json } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { isRegister } from '@atoll/core/policies/policy-definition.js';

/** Whether the policy is a register that holds only times, and accepts the form of `toISOString()`. */
export function holdsTimes(policy: Json): boolean {
  const definition = definitionOf(policy);
  return isRegister(definition) && acceptsIsoTimes(definition.valueSchema);
}

function acceptsIsoTimes(schema: Json | undefined): boolean {
  if (!isObject(schema)) return false;
  const { format, pattern, anyOf, oneOf } = schema;
  if (format === 'date-time')
    return typeof pattern !== 'string' || new RegExp(pattern).test(new Date(0).toISOString());
  const alternatives = anyOf ?? oneOf;
  if (!Array.isArray(alternatives)) return false;
  const notNull = (alternatives as readonly Json[]).filter((one) => !isObject(one) || one.type !== 'null');
  return notNull.length > 0 && notNull.every(acceptsIsoTimes);
}
