import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';

/** A reason why a value of one JSON Schema may not fit another. */
export interface ValueDifference {
  /** Such as `.address.floor` or `[]`; empty for the whole value. */
  readonly path: string;
  readonly change: string;
  /** Stored values fit, but writes can fail: the property at the path is removed, has lost its default, or is new in a strict object. */
  readonly ofWrites?: 'removal' | 'default' | 'strict';
}

const lowerLimits = ['minimum', 'exclusiveMinimum', 'minLength', 'minItems', 'minProperties'];
const upperLimits = ['maximum', 'exclusiveMaximum', 'maxLength', 'maxItems', 'maxProperties'];

/**
 * Empty if `after` accepts all values of `before`. It recognizes wider types, enums, unions and limits, and new optional
 * properties. Any other keyword of `after` must be equal in `before`, so an unknown change is a difference.
 */
export function compareValues(before: JsonObject, after: JsonObject): readonly ValueDifference[] {
  /** @param open the pairs that are being compared; a recursive schema returns to one of them */
  function compare(was: Json, is: Json, path: string, open: readonly string[]): readonly ValueDifference[] {
    const pair = canonicalText([was, is]);
    if (open.includes(pair)) return [];
    const offered = alternatives(is, after);
    return alternatives(was, before).flatMap((one) => {
      const [closest] = offered
        .filter((other) => hasKindOf(one, other))
        .map((other) => compareKeywords(one, other, path, [...open, pair]))
        .sort((a, b) => misfitsOf(a).length - misfitsOf(b).length || a.length - b.length);
      return closest ?? [{ path, change: `no longer accepts ${kindOf(one)}` }];
    });
  }

  function compareKeywords(was: JsonObject, is: JsonObject, path: string, open: readonly string[]) {
    // These two decide to which parts `items` and `additionalProperties` apply, so dropping one is no widening.
    const keywords = new Set([...Object.keys(is), ...(is.type ? ['prefixItems', 'patternProperties'] : [])]);
    const found = [...keywords].flatMap((keyword): readonly ValueDifference[] => {
      const [old, now] = [was[keyword], is[keyword]];
      if (['type', 'const', 'properties', '$defs'].includes(keyword)) return [];
      if (['items', 'additionalProperties', 'propertyNames'].includes(keyword))
        return compare(old ?? true, now ?? true, `${path}[]`, open);
      if (keyword === 'transformOf' && old && now) return compare(old, now, path, open);
      if (keyword === 'required')
        return listOf(now)
          .filter((name) => !listOf(old).includes(name))
          .map((name) => ({ path: `${path}.${name as string}`, change: 'is now required' }));
      if (['prefixItems', 'allOf'].includes(keyword) && listOf(old).length === listOf(now).length)
        return listOf(old).flatMap((part, index) => compare(part, listOf(now)[index] ?? true, path, open));
      if (lowerLimits.includes(keyword) && Number(now) <= Number(old)) return [];
      if (upperLimits.includes(keyword) && Number(now) >= Number(old)) return [];
      if (isWiderBound(keyword, Number(now), was)) return [];
      if (show(old) === show(now)) return [];
      return [{ path, change: `changes ${keyword} from ${show(old)} to ${show(now)}` }];
    });
    const names = Object.keys({ ...objectOf(was.properties), ...objectOf(is.properties) });
    const inProperties = names.flatMap((name): readonly ValueDifference[] => {
      const [old, now] = [schemaOfProperty(was, name), schemaOfProperty(is, name)];
      const at = `${path}.${name}`;
      if (now === false)
        return old === false ? [] : [{ path: at, change: 'is removed', ofWrites: 'removal' }];
      if (old === false && was.strict)
        return [{ path: at, change: 'is new in a strict object', ofWrites: 'strict' }];
      const differences = compare(old, now, at, open);
      if (listOf(is.required).includes(name) && hasDefault(old, before) && !hasDefault(now, after))
        return [...differences, { path: at, change: 'no longer has a default', ofWrites: 'default' }];
      return differences;
    });
    return [...found, ...inProperties];
  }

  return compare(before, after, '', []);
}

/** The differences for which a stored value can be invalid. */
export function misfitsOf(differences: readonly ValueDifference[]): readonly ValueDifference[] {
  return differences.filter(({ ofWrites }) => !ofWrites);
}

/** Compares an inclusive bound with an exclusive one, and the reverse. */
function isWiderBound(keyword: string, bound: number, was: JsonObject): boolean {
  if (keyword === 'minimum') return bound <= Number(was.exclusiveMinimum);
  if (keyword === 'maximum') return bound >= Number(was.exclusiveMaximum);
  if (keyword === 'exclusiveMinimum') return bound < Number(was.minimum);
  return keyword === 'exclusiveMaximum' && bound > Number(was.maximum);
}

function hasDefault(schema: Json, root: JsonObject): boolean {
  return alternatives(schema, root).some((one) => one.default !== undefined);
}

/** Resolves references, and splits unions, enums and lists of types. Each result has at most one type and one `const`. */
function alternatives(schema: Json, root: JsonObject): readonly JsonObject[] {
  if (!isObject(schema)) return schema === false ? [] : [{}];
  const split = (keyword: string, parts: readonly Json[]): readonly JsonObject[] => {
    const { [keyword]: _split, ...rest } = schema;
    return parts.flatMap((part) => alternatives({ ...objectOf(part), ...rest }, root));
  };
  const { $ref, anyOf, oneOf, type } = schema;
  if (typeof $ref === 'string') {
    const target = $ref === '#' ? root : propertyOf(objectOf(root.$defs), $ref.replace('#/$defs/', ''));
    if (target !== undefined) return split('$ref', [target]);
  }
  if (anyOf ?? oneOf) return split(anyOf ? 'anyOf' : 'oneOf', listOf(anyOf ?? oneOf));
  const constants = listOf(schema.enum).map((value) => ({ const: value }));
  if (constants.length > 0) return split('enum', constants);
  const types = listOf(type).map((one) => ({ type: one }));
  return types.length > 0 ? split('type', types) : [schema];
}

function hasKindOf(was: JsonObject, is: JsonObject): boolean {
  if (is.const !== undefined) return show(was.const) === show(is.const);
  return is.type === undefined || is.type === was.type || (is.type === 'number' && was.type === 'integer');
}

function kindOf(schema: JsonObject): string {
  if (schema.const !== undefined) return show(schema.const);
  if (schema.type === 'null') return 'null';
  return typeof schema.type === 'string' ? `every ${schema.type}` : 'every value';
}

function schemaOfProperty({ properties, additionalProperties = true }: JsonObject, name: string): Json {
  return propertyOf(objectOf(properties), name) ?? additionalProperties;
}

const listOf = (json: Json | undefined): readonly Json[] => (Array.isArray(json) ? (json as Json[]) : []);
const objectOf = (json: Json | undefined): JsonObject => (isObject(json) ? json : {});

export function show(json: Json | undefined): string {
  return json === undefined ? 'none' : canonicalText(json);
}
