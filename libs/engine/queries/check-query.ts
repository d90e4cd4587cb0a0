import { outputOf } from '@atoll/core/crdt/check-value.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import type { AnyPolicy, ValueSchema } from '@atoll/core/crdt/policy.js';
import { isStorable, pointer } from '@atoll/core/crdt/validation.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { toIsoTime, withoutZoneName } from '@atoll/core/encoding/instants.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import {
  comparedKey,
  finerDigitsOfBound,
  sortedTextBytesMax,
  type Bound,
  type IndexDefinition,
  type IndexedField,
  type KeyRange,
  type QueryRange,
} from '@atoll/core/entity/index-definition.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { hasDurations, hasPartsOfTimes, timesOf } from '@atoll/core/crdt/times-of.js';
import type { Hashing } from '../ports/record-auth.js';
import type { IndexQuery } from '../ports/stores/index-store.js';

/*
 * Turns a client's query into a selection from a declared index, or into an error that says what is wrong.
 * For an index with `by: ['board', 'status']` and `orderBy: 'due'`:
 *
 *     where: { board: 'b1' }             one key (a value to look for) for each field of `by` ...
 *     in: { status: ['open', 'doing'] }  ... except for at most one field, which has a list of keys
 *     range: { lt: '2026-06-01' }        bounds on the field of `orderBy`
 */

/** The condition for each field. A scalar is short for `eq`. */
export type Filter = Readonly<Record<string, Bound | null | FieldCondition>>;

export interface FieldCondition extends KeyRange {
  readonly eq?: Json | undefined;
  readonly ne?: Json | undefined;
  readonly contains?: Json | undefined;
}

type KeyLists = Readonly<Record<string, readonly Json[]>>;

/** A query as the client sent it. The API server has checked its form, not its meaning. */
export interface EntityQuery {
  /** Name of the index. */
  readonly index: string;
  readonly where?: JsonObject | undefined;
  /** Several keys for exactly one field of the index. */
  readonly in?: KeyLists | undefined;
  readonly range?: QueryRange | undefined;
  readonly filter?: Filter | undefined;
  /** The most entities that a query with a filter reads. Default: `limit`. */
  readonly scannedMax?: number | undefined;
  /** The direction of the order. Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  readonly limit: number;
  /** The page ends when it takes about so many bytes, but has at least one entity. */
  readonly bytesMax?: number | undefined;
  /** Requests a count of the entities on all pages, up to this number. */
  readonly countMax?: number | undefined;
  /** The limit of the count for each value of `in`. Default: `countMax`. */
  readonly countMaxPerKey?: number | undefined;
  /** Requests the totals that the index keeps. */
  readonly totals?: boolean | undefined;
  /** The fields that the caller needs. Values can have others too. Default: all. */
  readonly select?: readonly string[] | undefined;
}

export interface QueryKeys {
  readonly where: JsonObject;
  readonly in?: KeyLists;
  readonly range: QueryRange;
}

/** The entities that a query selects, and their order. */
export type Selection = Pick<IndexQuery, 'index' | 'where' | 'in' | 'range' | 'finerDigits' | 'order'>;

/**
 * The keys of a query as a write would store them, for example in lower case. A prefix is not changed,
 * because it is not a whole value.
 *
 * @returns `undefined` if no value schema changes a key
 */
export function normalizeQuery(type: EntityType, query: EntityQuery): QueryKeys | undefined {
  const { where = {}, range = {} } = query;
  const orderBy = type.indexes?.get(query.index)?.orderBy?.name ?? '';
  let hasChanged = false;
  const normalize = (field: string, key: Json): Json => {
    const stored = storedKey(type.fields.get(field)?.policy.valueSchema, key);
    hasChanged ||= !sameValue(stored, key);
    return stored;
  };
  const keys = Object.entries(where).map(([field, key]) => [field, normalize(field, key)] as const);
  const bounds = (Object.entries(range) as [string, Bound][]).map(([side, bound]) => {
    const stored = side === 'prefix' ? bound : storedBound(type.fields.get(orderBy)?.policy, bound);
    hasChanged ||= stored !== bound;
    return [side, stored] as const;
  });
  const lists = Object.entries(query.in ?? {}).map(
    ([field, list]) => [field, list.map((key) => normalize(field, key))] as const,
  );
  if (!hasChanged) return undefined;
  return {
    where: Object.fromEntries(keys),
    ...(query.in && { in: Object.fromEntries(lists) }),
    range: Object.fromEntries(bounds),
  };
}

/**
 * A bound as a write would store it. Only strings that are not times change: a rounded number or time would
 * select another range.
 */
export function storedBound(policy: AnyPolicy | undefined, bound: Bound): Bound {
  if (!policy || typeof bound !== 'string' || timesOf(policy)) return bound;
  const stored = storedKey(policy.valueSchema, bound);
  return typeof stored === 'string' ? stored : bound;
}

/**
 * A key as a write would store it. An invalid key stays as it is: it can be a prefix, or a value of an
 * earlier release.
 */
export function storedKey(schema: ValueSchema | undefined, key: Json): Json {
  const stored = outputOf(schema, key);
  return stored === undefined ? key : stored;
}

/**
 * Checks a query against the schema of its type.
 *
 * @throws OperatingError unknown_index, invalid_request, invalid_value
 */
export function checkQuery(type: EntityType, query: EntityQuery, hashing: Pick<Hashing, 'utf8'>): Selection {
  const { where = {}, range = {}, order = 'asc' } = query;
  const index = type.indexes?.get(query.index);
  if (!index) {
    const names = [...(type.indexes?.keys() ?? [])].join(', ');
    const known = names === '' ? 'It has none in this release.' : `Its indexes are ${names}.`;
    throw new OperatingError(
      'unknown_index',
      `The type ${type.name} has no index '${query.index}'. ${known}`,
    );
  }
  if (query.totals) checkTotals(index, query);
  else if (query.limit === 0 && query.countMax === undefined)
    throw invalid(
      'invalid_request',
      '/limit',
      'The limit must be at least 1, unless the query has `count` or `totals`.',
    );
  const anyOf = query.in && checkIn(type, index, query.in);
  return {
    index,
    order,
    where: checkWhere(
      type,
      index.by.filter((_, place) => place !== anyOf?.place),
      where,
    ),
    in: anyOf,
    range: checkRange(type, index, range, hashing),
    finerDigits: finerDigitsOfRange(index, range),
  };
}

function checkTotals({ totals }: IndexDefinition, query: EntityQuery): void {
  if (!totals)
    throw invalid(
      'invalid_request',
      '/totals',
      `The index '${query.index}' keeps no totals. Declare another index with \`totals\`.`,
    );
  const narrowing = (['range', 'filter'] as const).find((name) => Object.keys(query[name] ?? {}).length > 0);
  if (narrowing)
    throw invalid(
      'invalid_request',
      `/${narrowing}`,
      `A total covers all entities of its key, so it takes no ${narrowing}. Put the field into \`by\` of another index. For a period, add a field with the day or the month.`,
    );
}

function finerDigitsOfRange({ orderBy }: IndexDefinition, range: QueryRange): Selection['finerDigits'] {
  const found = (Object.entries(range) as [string, Bound][]).flatMap(([side, bound]) => {
    const digits = finerDigitsOfBound(orderBy?.times, bound);
    return digits === undefined ? [] : [[side, digits] as const];
  });
  return found.length > 0 ? Object.fromEntries(found) : undefined;
}

function checkIn(type: EntityType, { by }: IndexDefinition, lists: KeyLists): Selection['in'] {
  const [name, keys] = Object.entries(lists)[0] ?? ['', []];
  const field = by.find((one) => one.name === name);
  if (!field) {
    const names = by.map((one) => one.name).join(', ') || 'none';
    throw invalid(
      'invalid_request',
      `/in${pointer(name)}`,
      `\`in\` needs a field in \`by\` of the index, which has: ${names}.`,
    );
  }
  return {
    place: by.indexOf(field),
    keys: keys.map((key, at) => checkKey(type, field, key, `/in/${name}/${at}`)),
  };
}

function checkWhere(type: EntityType, by: readonly IndexedField[], where: JsonObject): readonly Json[] {
  const names = by.map(({ name }) => name);
  const wrong =
    Object.keys(where).find((name) => !names.includes(name)) ??
    names.find((name) => where[name] === undefined);
  if (wrong !== undefined) {
    const needs =
      names.length === 0 ? 'no fields' : `a value, or null, for exactly these fields: ${names.join(', ')}`;
    throw invalid('invalid_request', `/where${pointer(wrong)}`, `This index needs ${needs}.`);
  }
  return by.map((field) => checkKey(type, field, where[field.name] ?? null, `/where/${field.name}`));
}

function checkRange(
  type: EntityType,
  { orderBy }: IndexDefinition,
  range: QueryRange,
  hashing: Pick<Hashing, 'utf8'>,
): KeyRange | undefined {
  const bounds = Object.entries(range).filter((entry): entry is [string, Bound] => entry[1] !== undefined);
  if (bounds.length === 0) return undefined;
  if (!orderBy)
    throw invalid('invalid_request', '/range', 'This index has no orderBy, so it does not support ranges.');
  if (range.prefix !== undefined && bounds.length > 1)
    throw invalid('invalid_request', '/range', 'A range can have a prefix or bounds, but not both.');
  const lowerBounds = bounds.filter(([side]) => side.startsWith('gt')).length;
  const upperBounds = bounds.length - lowerBounds;
  if (lowerBounds > 1 || upperBounds > 1)
    throw invalid('invalid_request', '/range', 'A range cannot have both gt and gte, or both lt and lte.');
  if (range.prefix !== undefined && orderBy.times)
    throw invalid(
      'invalid_value',
      '/range/prefix',
      `The field '${orderBy.name}' has times, which have no prefix. Use gte and lt.`,
    );
  const compared: Record<string, Bound> = {};
  for (const [side, bound] of bounds) {
    compared[side] = checkBound(type, orderBy, bound, `/range/${side}`);
    // An index sorts by the first bytes of a string only, so it cannot compare a longer bound exactly.
    if (typeof bound === 'string' && hashing.utf8(bound).length >= sortedTextBytesMax)
      throw invalid(
        'invalid_value',
        `/range/${side}`,
        `A bound must have fewer than ${sortedTextBytesMax} bytes.`,
      );
  }
  if (new Set(bounds.map(([, bound]) => typeof bound)).size > 1)
    throw invalid('invalid_value', '/range', 'Both bounds of a range must have the same type.');
  return range.prefix === undefined ? compared : { gte: range.prefix, lt: afterPrefix(range.prefix) };
}

const codePointMax = 0x10ffff;
const [lastBeforeSurrogates, firstAfterSurrogates] = [0xd7ff, 0xe000];

/**
 * The least string that is greater than all strings with this prefix; `undefined` if there is none. UTF-8
 * sorts by code point.
 */
function afterPrefix(prefix: string): string | undefined {
  const points = Array.from(prefix, (character) => character.codePointAt(0) ?? 0);
  const at = points.findLastIndex((point) => point < codePointMax);
  const last = points[at];
  if (last === undefined) return undefined;
  return String.fromCodePoint(
    ...points.slice(0, at),
    last === lastBeforeSurrogates ? firstAfterSurrogates : last + 1,
  );
}

type QueriedField = Pick<IndexedField, 'name' | 'shape' | 'times'>;

/**
 * Checks one bound of a range against the type of its field.
 *
 * @returns it in the form in which the index compares it (`comparedKey`)
 */
export function checkBound(type: EntityType, field: QueriedField, bound: Bound, path: string): Bound {
  const time = typeof bound === 'string' ? withoutZoneName(bound) : bound;
  const key = checkKey(type, field, field.times ? time : bound, path);
  const policy = type.fields.get(field.name)?.policy;
  if (policy && hasDurations(policy))
    throw invalid(
      'invalid_value',
      path,
      `The field '${field.name}' has durations, which have no order. Store a number of seconds instead.`,
    );
  if (field.times !== 'only' && policy && toIsoTime(String(time)) && hasPartsOfTimes(policy))
    throw invalid(
      'invalid_value',
      path,
      `The field '${field.name}' has days or times of day, so a bound cannot be an instant. Use a string such as 2026-05-01 or 09:00.`,
    );
  if (typeof key !== 'object') return key;
  throw invalid(
    'invalid_value',
    path,
    `A bound for the field '${field.name}' must be a time with a zone, such as 2026-05-01T00:00:00Z.`,
  );
}

/**
 * Checks a key against the type of its field. A value of the wrong type would match nothing, and the empty
 * page would hide the mistake.
 *
 * @returns it in the form in which the index compares it (`comparedKey`)
 */
export function checkKey(type: EntityType, field: QueriedField, key: Json, path: string): Json {
  if (!isStorable(key))
    throw invalid('invalid_value', path, 'The string contains U+0000 or a lone surrogate.');
  const advice =
    isObject(key) && 'in' in key && !path.startsWith('/filter')
      ? ` For several values, write \`in: { ${field.name}: […] }\` beside \`where\`.`
      : '';
  if (field.shape === 'elements' && typeof key === 'object' && key !== null)
    throw invalid('invalid_value', path, `Name one element of the set '${field.name}'.${advice}`);
  const expected = keyTypeOf(type, field);
  const time = field.times === 'only' && typeof key === 'string' ? withoutZoneName(key) : key;
  if (key === null || expected === undefined || typeof key === expected)
    return comparedKey(field.times, time);
  throw invalid('invalid_value', path, `The field '${field.name}' needs a ${expected} here.${advice}`);
}

/** The `typeof` of all keys of a field, besides null; `undefined` if they can have several types. */
function keyTypeOf(type: EntityType, { name }: Pick<IndexedField, 'name'>): string | undefined {
  const { valueSchema } = definitionOf(type.fields.get(name)?.policy.description);
  return scalarTypeOf(valueSchema)?.type.replace('integer', 'number');
}

export function invalid(code: ErrorCode, path: string, detail: string): OperatingError {
  return new OperatingError(code, detail, { fields: [{ path, code, detail }] });
}
