/** Browsers use these types too, so this file imports nothing that needs the types of Node. */
import type { EntityValue, IndexFields, IndexRange, IndexWhere } from '@atoll/schema';

/** Names of fields of the type `E`, or `undefined` for all fields. */
export type FieldList<E> = readonly (keyof EntityValue<E> & string)[] | undefined;

export interface Select<Names> {
  /** The fields that each value has. Default: all. */
  readonly select?: Names;
}

/** The type `E` with only the fields of `select`. */
export type Selected<E, Names> = Names extends readonly (infer Name)[]
  ? { readonly [P in keyof E]: P extends 'fields' ? Pick<E[P], Name & keyof E[P]> : E[P] }
  : E;

/**
 * A query for several values of one indexed field: `{ in: { customer: ['c17', 'c18'] } }`. `where` has the
 * other fields of the index. A live list takes up to 100 values.
 */
export type AnyOf<Where> = {
  [Field in keyof Where]: {
    readonly in: { readonly [F in Field]: readonly Where[F][] };
  } & (keyof Where extends Field ? { readonly where?: undefined } : { readonly where: Omit<Where, Field> });
}[keyof Where];

/** Which entities of an index a query returns, and in which order. `E` is the schema of their type. */
export type Selection<E, I> = ([IndexFields<E, I>] extends [never]
  ? { readonly where?: IndexWhere<E, I> }
  : | AnyOf<IndexWhere<E, I>>
    | {
        /** A value, or `null`, for each field in `by` of the index. For a set: one element. */
        readonly where: IndexWhere<E, I>;
        readonly in?: undefined;
      }) & {
  /** Bounds for the field `orderBy` of the index, or a `prefix` if it is a string. */
  readonly range?: IndexRange<E, I> | undefined;
  /** The direction in which entities are sorted by the field `orderBy`, and then by id. Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** 1 to 1,000, or 0 with `count`; default 100. A page also ends at 4 MiB. */
  readonly limit?: number;
};

/** The arguments after the name of an index. An index without `by` needs none. */
export type QueryArguments<E, I, More = unknown> = [IndexFields<E, I>] extends [never]
  ? [query?: Selection<E, I> & More]
  : [query: Selection<E, I> & More];
