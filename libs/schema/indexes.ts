import { fieldKeyOf, isDeclarableName } from '@atoll/core/crdt/field-key.js';
import { isObject } from '@atoll/core/encoding/json.js';
import type { IndexDefinition, IndexedField } from '@atoll/core/entity/index-definition.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import { hasDurations, timesOf } from '@atoll/core/crdt/times-of.js';
import { SchemaError } from './schema-error.js';
import type { Fields, KeysOf, ValueOf } from './field.js';

/**
 * Finds the entities with given values in the fields `by`, in the order of the field `orderBy` and then of
 * their ids.
 *
 * A `text` or a map cannot be indexed. Strings are compared by their bytes, so `"100.00"` comes before
 * `"50.00"`. So are times in a plain `z.string()` or inside an object.
 *
 * A field whose value schema accepts times is compared as an instant, and reads return the original string:
 *
 * - Times are ordered by their milliseconds, and then by id. So get the next page with `after`, and not with
 *   the last time.
 * - A bound is a `Date`, a `Temporal.Instant`, a `Temporal.ZonedDateTime`, or a string with a zone, and is
 *   compared with all its digits. `prefix` is rejected. A stored value that is not a time matches no bound.
 * - Other strings that the field accepts, such as `'never'`, are compared by their bytes with the times in
 *   UTC. A local time is compared as UTC.
 * - A bound for `z.iso.date()` or `z.iso.time()` is a string such as `2026-05-01` or `09:00`.
 * - A `z.iso.duration()` supports neither bounds nor `orderBy`, and `PT60M` does not equal `PT1H`. Store
 *   seconds instead.
 */
export interface IndexSchema<
  By extends string = string,
  OrderBy extends string = string,
  Summed extends string = string,
> {
  /**
   * Up to 4 registers, statuses, flags or counters, of which one may be a `multiValue`. Or one set, which
   * with `orderBy` takes at most 100 elements. Default: none, so the index has all entities.
   */
  readonly by?: readonly By[];
  /** A register other than `multiValue`, a counter or a bounded counter. */
  readonly orderBy?: OrderBy;
  /**
   * Keeps a count for each key of `by`, and the sums of up to 8 fields: counters, or registers of numbers
   * other than `multiValue`. `[]` only counts. `by` can then have no set and no `multiValue`. An entity
   * without a value in a field of `by` has the key `null`, or that of the default.
   */
  readonly totals?: readonly Summed[];
}

type Use = 'by' | 'orderBy';

type NumericFields<F extends Fields> = {
  [K in keyof F & string]: KeysOf<F[K]> extends Record<'orderBy', number | null> ? K : never;
}[keyof F & string];

type FieldsFor<F extends Fields, U extends Use> = {
  [K in keyof F & string]: KeysOf<F[K]> extends Record<U, unknown> ? K : never;
}[keyof F & string];

/**
 * The fields that an index can use, or a hint if there is none. The compiler would otherwise only say that a
 * name is not assignable to `never`.
 */
type FieldsOrHint<F extends Fields, U extends Use> = [FieldsFor<F, U>] extends [never]
  ? `no field has a policy for ${U}`
  : FieldsFor<F, U>;

/** The indexes that a type with these fields can declare, by name. */
export type IndexesFor<F extends Fields> = Readonly<
  Record<
    string,
    IndexSchema<
      FieldsOrHint<F, 'by'>,
      FieldsOrHint<F, 'orderBy'>,
      [NumericFields<F>] extends [never] ? 'no field has only numbers' : NumericFields<F>
    >
  >
>;

export type Indexes = Readonly<Record<string, IndexSchema>>;

type KeyOf<E, Name, U extends Use> = E extends { readonly fields: infer F }
  ? KeysOf<F[Name & keyof F]> extends Record<U, infer Key>
    ? Key
    : never
  : never;

type IndexOf<E, Name> = E extends { readonly indexes: infer I } ? I[Name & keyof I] : never;

/** The names of the indexes of an entity type. */
export type IndexName<E> = E extends { readonly indexes: infer I } ? keyof I & string : never;

/** The names of the indexes that have `totals`. */
export type TotalsIndexName<E> = {
  [Name in IndexName<E>]: IndexOf<E, Name> extends { readonly totals: readonly string[] } ? Name : never;
}[IndexName<E>];

/** The fields in `totals` of an index. */
export type SummedFields<E, Name> =
  IndexOf<E, Name> extends { readonly totals: readonly (infer Field extends string)[] } ? Field : never;

/** The fields in `by` of an index; `never` if it has none. */
export type IndexFields<E, Name> =
  IndexOf<E, Name> extends { readonly by: readonly (infer Field extends string)[] } ? Field : never;

/** `where` of a query: a value for each field in `by`. For a set it is one element. */
export type IndexWhere<E, Name> = [IndexFields<E, Name>] extends [never]
  ? Readonly<Record<string, never>>
  : { readonly [Field in IndexFields<E, Name>]: KeyOf<E, Field, 'by'> };

/**
 * Distributes over the JSON types, because the bounds of a range have one type. Any text can bound an enum.
 */
type RangeOf<Key> = Key extends string
  ? Bounds<string | Time> | (Prefix & Bounds<never>)
  : Key extends number
    ? Bounds<number>
    : Key extends boolean
      ? Bounds<boolean>
      : never;

/** A `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
type Time = Date | { readonly epochMilliseconds: number; toJSON(): string };

type Bounds<Bound> = { readonly [Side in 'gt' | 'gte' | 'lt' | 'lte']?: Bound };

interface Prefix {
  /** The strings that begin with this one. The value schema does not change it. */
  readonly prefix: string;
}

/** `range` of a query: bounds or a prefix for the field `orderBy`; `never` if the index has none. */
export type IndexRange<E, Name> =
  IndexOf<E, Name> extends { readonly orderBy: infer Field } ? RangeOf<KeyOf<E, Field, 'orderBy'>> : never;

/** A string, number, boolean or null is short for `{ eq: … }`. */
type Comparison<Key, Bound = BoundOf<Key>> =
  Extract<Key, string | number | boolean | null> | ({ readonly eq?: Key; readonly ne?: Key } & Bounds<Bound>);

type BoundOf<Key> = Key extends string
  ? string | Time
  : Key extends number
    ? number
    : Key extends boolean
      ? boolean
      : never;

type Condition<Field> =
  KeysOf<Field> extends Record<'orderBy', infer Key>
    ? Comparison<Key>
    : KeysOf<Field> extends Record<'by', infer Key>
      ? ValueOf<Field> extends readonly unknown[]
        ? { readonly contains: Key }
        : Comparison<Key, KeysOf<Field> extends { readonly isRanked: true } ? never : BoundOf<Key>>
      : never;

/** `filter` of a query: a condition for some of the fields that an index could have. */
export type EntityFilter<E> = E extends { readonly fields: infer F extends Fields }
  ? { readonly [Name in FieldsFor<F, 'by'> | FieldsFor<F, 'orderBy'>]?: Condition<F[Name]> }
  : never;

/** Maps each field that has `references` to the name of the type that it refers to. */
export type EntityReferences<E> = E extends { readonly fields: infer F }
  ? {
      readonly [
        Name in keyof F as KeysOf<F[Name]> extends { readonly references: string } ? Name : never
      ]: KeysOf<F[Name]>['references' & keyof KeysOf<F[Name]>];
    }
  : never;

/** Each index adds to every commit of its type. */
const indexesMax = 8;
const byFieldsMax = 4;
const summedFieldsMax = 8;

const usable: Readonly<Record<Use | 'totals', string>> = {
  by: 'a register, a status, a flag, a set, or a counter without bounds',
  orderBy: 'a counter, or a register other than multiValue',
  totals: 'a counter, or a register of numbers such as lastWriterWins(z.number())',
};

/**
 * The definitions of the indexes that a type declares, by name.
 *
 * @throws SchemaError
 */
export function defineIndexes(
  type: string,
  fields: Fields,
  indexes: Indexes,
): ReadonlyMap<string, IndexDefinition> {
  const path = `entities.${type}.indexes`;
  const named = Object.entries(indexes);
  if (named.length > indexesMax)
    throw invalid(`${named.length} indexes are declared; the maximum is ${indexesMax}`, path);
  return new Map(
    named.map(([name, index]) => {
      if (isDeclarableName(name)) return [name, { type, ...defineIndex(fields, index, `${path}.${name}`) }];
      const detail = `invalid name '${name}' for an index: use 1 to 64 letters, digits and _, starting with a lowercase letter`;
      throw new SchemaError('invalid_name', detail, path);
    }),
  );
}

function defineIndex(fields: Fields, index: IndexSchema, path: string): Omit<IndexDefinition, 'type'> {
  const { by: names = [], orderBy: orderName, totals: summed, ...others } = { ...index };
  const [unknown] = Object.keys(others);
  if (
    unknown !== undefined ||
    !Array.isArray(names) ||
    (names.length === 0 && orderName === undefined && !summed)
  )
    throw invalid(
      "an index must be { by: ['field', …], orderBy: 'field', totals: ['field', …] }, with at least one of the three",
      path,
    );
  if (names.length > byFieldsMax || new Set(names).size < names.length)
    throw invalid(`by takes at most ${byFieldsMax} different fields`, path);

  const by = names.map((name: string) => indexedField(fields, name, 'by', path));
  const orderBy = orderName === undefined ? null : indexedField(fields, orderName, 'orderBy', path);
  const set = by.find(({ shape }) => shape === 'elements');
  if (set && by.length > 1)
    throw invalid(`the set '${set.name}' must be indexed alone: remove the other fields from by`, path);
  if (by.filter(({ shape }) => shape === 'siblings').length > 1)
    throw invalid('by can have only one multiValue field', path);
  if (summed === undefined) return { by, orderBy };
  const several = by.find(({ shape }) => shape !== 'value');
  if (several)
    throw invalid(
      `'${several.name}' has several values, so it cannot be in by of an index with totals`,
      path,
    );
  return { by, orderBy, totals: summedFields(fields, summed, path) };
}

function summedFields(fields: Fields, names: readonly string[], path: string): readonly IndexedField[] {
  if (!Array.isArray(names) || names.length > summedFieldsMax || new Set(names).size < names.length)
    throw invalid(`totals takes a list of at most ${summedFieldsMax} different fields; [] only counts`, path);
  return names.map((name: string) => {
    const field = indexedField(fields, name, 'totals', path);
    const type = scalarTypeOf(definitionOf(fields[name]?.policy.description).valueSchema)?.type;
    if (type === 'number' || type === 'integer') return field;
    throw invalid(`'${name}' can have values that are not numbers; totals needs ${usable.totals}`, path);
  });
}

function indexedField(fields: Fields, name: string, use: keyof typeof usable, path: string): IndexedField {
  const field = Object.hasOwn(fields, name) ? fields[name] : undefined;
  if (!field)
    throw invalid(`${use} names '${name}', but the fields are ${Object.keys(fields).join(', ')}`, path);
  const { policy, fallback } = field;
  const { index, initial } = definitionOf(policy.description);
  const shape = index[use === 'totals' ? 'orderBy' : use];
  if (policy.mergeSiblings)
    throw invalid(`'${name}' has \`merge\`, whose result is not stored; index another field`, path);
  if (!shape) throw invalid(`'${name}' has the policy ${policy.name}; ${use} needs ${usable[use]}`, path);
  if (use === 'orderBy' && hasDurations(policy))
    throw invalid(`'${name}' has durations, which have no order; store a number of seconds instead`, path);
  const missing = shape === 'bounded' && isObject(initial) ? initial.value : (initial ?? fallback);
  const times = timesOf(policy);
  return {
    name,
    fieldKey: fieldKeyOf(name, policy),
    shape,
    missing: missing ?? null,
    ...(times && { times }),
  };
}

function invalid(detail: string, path: string): SchemaError {
  return new SchemaError('invalid_index', detail, path);
}
