import { isObject, type Json } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { isRegister } from '@atoll/core/policies/policy-definition.js';

/** Before time zones were introduced, offsets had seconds: `+00:19:32`. */
const zonedTime =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|([+-])([01]\d|2[0-3])(?::?([0-5]\d)(?::([0-5]\d))?)?)$/;

/**
 * Converts a time of RFC 3339 or Postgres to the form of `toISOString()`. Digits after the milliseconds are dropped.
 *
 * @returns `undefined` if the time has no zone, does not exist, or is outside the years 0 to 9999
 */
export function toIsoTime(text: string): string | undefined {
  const [, day, time, fraction = '', sign, hours = 0, minutes = 0, seconds = 0] = zonedTime.exec(text) ?? [];
  const local = `${day}T${time}.${fraction.padEnd(3, '0').slice(0, 3)}Z`;
  // `Date` accepts February 30.
  if (day === undefined || new Date(local).toJSON() !== local) return undefined;
  const offsetMillis = (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000;
  const utc = new Date(Date.parse(local) + (sign === '-' ? offsetMillis : -offsetMillis)).toISOString();
  return utc.length === local.length ? utc : undefined;
}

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
