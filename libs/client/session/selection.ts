/** Browsers use these types too, so this file imports nothing that needs the types of Node. */
import type { IndexFields, IndexRange, IndexWhere } from '@atoll/schema';

/** Which entities of the index `I` are wanted, and in which order. `E` is the schema of their type. */
export type Selection<E, I> = ([IndexFields<E, I>] extends [never]
  ? { readonly where?: IndexWhere<E, I> }
  : {
      /** A value, or `null`, for each field in `by` of the index. For a set: one element. */
      readonly where: IndexWhere<E, I>;
    }) & {
  /** Bounds for the field `orderBy` of the index. */
  readonly range?: IndexRange<E, I> | undefined;
  /** By the field `orderBy`, and then by id. Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** 1 to 1,000; default 100. A page also ends at 4 MiB. */
  readonly limit?: number;
};

/** The arguments after the name of an index. An index without `by` needs none. */
export type QueryArguments<E, I, More = unknown> = [IndexFields<E, I>] extends [never]
  ? [query?: Selection<E, I> & More]
  : [query: Selection<E, I> & More];
