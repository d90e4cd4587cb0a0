import { pointer } from '@atoll/core/crdt/validation.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { unknownField } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import {
  comparedKey,
  isInRange,
  keysOf,
  type Bound,
  type KeyRange,
} from '@atoll/core/entity/index-definition.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { timesOf } from '@atoll/core/crdt/times-of.js';
import {
  checkBound,
  checkKey,
  invalid,
  storedBound,
  storedKey,
  type EntityQuery,
  type Filter,
} from './check-query.js';

/**
 * Whether an entity passes a filter.
 *
 * @param value of an entity, as reads show it
 */
export type Matches = (value: JsonObject) => boolean;

/**
 * Checks the filter of a query against the schema, and returns it as a predicate. The index selects entities
 * in the database, and the filter then tests each of them in memory.
 *
 * A condition compares the keys that an index of its field would have. A field with concurrent values has a
 * key for each, and one match is enough for `eq` and the bounds. `ne` is the opposite of `eq`.
 *
 * @returns `undefined` without a filter
 * @throws OperatingError unknown_field, invalid_request, invalid_value
 */
export function checkFilter(type: EntityType, { filter, countMax }: EntityQuery): Matches | undefined {
  if (!filter) return undefined;
  // The database counts the entries of the index, and does not know the filter.
  if (countMax !== undefined)
    throw invalid(
      'invalid_request',
      '/count',
      'A request with a filter cannot ask for a count. Count the entities of its pages.',
    );
  const conditions = Object.entries(filter).map(([name, condition]) => checkCondition(type, name, condition));
  return (value) => conditions.every((matches) => matches(value));
}

function checkCondition(type: EntityType, name: string, given: Filter[string]): Matches {
  const path = `/filter${pointer(name)}`;
  const policy = type.fields.get(name)?.policy;
  if (!policy) throw invalid('unknown_field', path, unknownField(type, name));
  const { index, isRanked } = definitionOf(policy.description);
  const shape = index.by ?? index.orderBy;
  if (!shape || policy.mergeSiblings)
    throw invalid(
      'invalid_request',
      path,
      `The field '${name}' cannot be filtered: it is a text or a map, or has \`merge\`.`,
    );
  const times = timesOf(policy);
  const field = { name, shape, missing: null, ...(times && { times }) };
  const isSet = shape === 'elements';
  const isShorthand = typeof given !== 'object' || given === null;
  const operands = (
    Object.entries(isShorthand ? { eq: given } : given) as [string, Json | undefined][]
  ).flatMap(([operator, key]) => {
    if (key === undefined) return [];
    const isAllowed = isSet ? operator === 'contains' : operator !== 'contains';
    if (!isAllowed) {
      const operators = isSet ? 'only `contains`, because it is a set' : 'eq, ne, gt, gte, lt and lte';
      throw invalid('invalid_request', path, `The field '${name}' supports ${operators}.`);
    }
    const at = isShorthand ? path : `${path}/${operator}`;
    const isBound = /^[gl]t/.test(operator);
    // A status is ordered by its rank, which the value of the entity does not contain.
    if (isBound && isRanked)
      throw invalid(
        'invalid_request',
        at,
        `The status '${name}' supports only eq and ne. For several statuses, use \`in\` with an index by this field.`,
      );
    if (!isBound) return [[operator, checkKey(type, field, storedKey(policy.valueSchema, key), at)] as const];
    const bound = storedBound(policy, key as Bound);
    checkBound(type, field, bound, at);
    return [[operator, bound] as const];
  });
  const { eq, ne, contains, ...range } = Object.fromEntries(operands);
  const [wanted, unwanted] = [isSet ? contains : eq, ne].map((key) =>
    key === undefined ? undefined : canonicalText(key),
  );
  const textOf = (key: Json): string => canonicalText(comparedKey(times, key));
  return (value) => {
    const keys = keysOf({ shape, missing: null }, value[name]);
    const isMatch = (key: Json): boolean =>
      (wanted === undefined || textOf(key) === wanted) && isInRange(key, range as KeyRange, times);
    if (!keys.some(isMatch)) return false;
    return unwanted === undefined || !keys.some((key) => textOf(key) === unwanted);
  };
}
