import { isStatus, statusLengthMax } from '@atoll/core/crdt/registers/ordered-status.js';
import { readNumber } from '@atoll/core/crdt/validation.js';
import { isObject, type Json } from '@atoll/core/encoding/json.js';
import * as core from '@atoll/core/crdt/policies.js';
import type { FlagOptions } from '@atoll/core/crdt/collections/flag.js';
import { readsAsSiblings } from '@atoll/core/crdt/registers/multi-value.js';
import { checkArguments, checkOptions } from './check-options.js';
import { SchemaError } from './schema-error.js';
import { hasPolicy, type FieldSchema, type OperationOf, type ValueOf } from './field.js';
import type { InputOf, OutputOf, StandardSchema } from './standard-schema.js';
import { isThenable, toJson, toValueSchema } from './value-schema.js';
import type { FieldWrites, MapWrites, NewValue, RegisterWrites } from './writes.js';

/** The operation that writes a register. */
export interface SetValue<Value> {
  readonly op: 'set';
  /**
   * `null` removes the value, also if the value schema does not accept `null`. Reads then return the default,
   * or null.
   */
  readonly value: Value | null;
}

/** Writes the time of the region, as `2026-05-01T09:30:00.000Z`. */
export interface SetTime {
  readonly op: 'serverTime';
  readonly value?: undefined;
}

interface RegisterOptions<Value> {
  /** Value that reads return while the field has none. Default: null. */
  readonly default?: Value;
  /**
   * A write that creates the entity must set the field, and no write can clear it. It can still lose its
   * value to a delete that is concurrent with an edit. So its type includes `null`, unless it has a default
   * or the entity type is strong. A field that becomes required in a later release needs a default. Default:
   * false.
   */
  readonly required?: boolean;
}

/** An index can use the field in `by` and as `orderBy`. */
export interface SortedKeys<Key> {
  readonly by: Key;
  readonly orderBy: Key;
}

interface LastWriterWinsOptions<Value> extends RegisterOptions<Value> {
  /**
   * The value is the id of an entity of this type, as a string or a whole number. A read can `include` that
   * entity. No write checks that it exists (`docs/guides/queries.md`).
   */
  readonly references?: string;
}

type Reference<Options> = Options extends { readonly references: infer Type }
  ? { readonly references: Type }
  : unknown;

/** With a default, reads never return null. */
type OrNull<Options> = Options extends { readonly default: NonNullable<unknown> } ? never : null;

/**
 * A register. A later write replaces those that it had seen. Of concurrent writes, the one with the later
 * hybrid timestamp wins, and a conflict keeps the other. Without a value schema, it accepts any JSON.
 *
 * Clients send back values that they have read, and another release may have stored those values. So the
 * value schema of any policy applies its own logic only to new input:
 * - A transform, such as `trim()`, skips the parts of a value that are already stored in this region. It can
 *   replace at most 256 parts of one value, or the write fails. Changes of case, spacing or punctuation, and
 *   rounding, usually do not count toward that limit. They do if they are all within one `z.union` or
 *   `catch`, so prefer `z.discriminatedUnion` or `default` around a long array.
 * - A refinement of zod, valibot or arktype, such as "the date is in the future", skips a value that the
 *   field already holds in this region. If any part of the value differs, all refinements apply.
 * - A fallback, such as `catch('free')`, only fills in a missing property. If the value schema would ignore a
 *   sent value and store another, the write fails with `invalid_value`.
 * - An undo, a restore and a write with `restoring` store values unchanged. They check types and built-in
 *   constraints, but skip your own refinements in zod, valibot and arktype. Any token with write permission
 *   can set `restoring`, so do not use a refinement for access control. The browser client cannot set it.
 *
 * @param options `LastWriterWinsOptions`: `default`, `required` and `references`
 *
 * @example
 * ```ts
 * import { entity, lastWriterWins } from '@atoll/schema';
 * import { z } from 'zod';
 *
 * const profile = entity({ fields: { language: lastWriterWins(z.string(), { default: 'en' }) } });
 * ```
 */
export function lastWriterWins<
  Schema extends StandardSchema = StandardSchema<Json>,
  const Options extends LastWriterWinsOptions<OutputOf<Schema>> = object,
>(
  valueSchema?: Schema,
  options?: Options,
): FieldSchema<
  OutputOf<Schema> | OrNull<Options>,
  SetValue<InputOf<Schema>> | SetTime,
  SortedKeys<OutputOf<Schema> | null> & Reference<Options>,
  RegisterWrites<InputOf<Schema>, Options>
> {
  checkArguments('lastWriterWins', arguments.length, 2);
  checkOptions('lastWriterWins', options, ['default', 'required', 'references']);
  const checked = valueSchema === undefined ? undefined : toValueSchema(valueSchema);
  return {
    policy: core.lastWriterWins(checked),
    ...(options?.references !== undefined && { references: options.references }),
    ...registerOptions(options, checked),
  };
}

interface MultiValueOptions<Value> extends RegisterOptions<Value> {
  /**
   * Merges concurrent values into one when they are read. It gets two or more different values, always in the
   * same order; null is a write that removed the value. An update of the field then always needs `basedOn`,
   * and no index can use it. If the function throws, or its result does not match the value schema, reads
   * return `{ siblings }`. It must be pure: a region may keep its result until the entity changes.
   */
  readonly merge?: (siblings: readonly (Value | null)[]) => Value | null;
}

type Siblings<Value, Options> = Options extends { readonly merge: object }
  ? never
  : { readonly siblings: readonly (Value | null)[] };

/**
 * A register that keeps all concurrent values, until a client that has read them writes a new value. Reads
 * return them as `{ siblings }`, or as the result of `merge`. A value cannot have a property `siblings`.
 *
 * @param options `MultiValueOptions`: `default`, `required` and `merge`
 *
 * @example
 * ```ts
 * import { entity, multiValue } from '@atoll/schema';
 * import { z } from 'zod';
 *
 * const delivery = entity({ fields: { address: multiValue(z.string()) } });
 * ```
 */
export function multiValue<
  Schema extends StandardSchema = StandardSchema<Json>,
  const Options extends MultiValueOptions<OutputOf<Schema>> = object,
>(
  valueSchema?: Schema,
  options?: Options & MultiValueOptions<OutputOf<Schema>>,
): FieldSchema<
  OutputOf<Schema> | Siblings<OutputOf<Schema>, Options> | OrNull<Options>,
  SetValue<InputOf<Schema>> | SetTime,
  Options extends { readonly merge: object } ? unknown : { readonly by: OutputOf<Schema> | null },
  RegisterWrites<InputOf<Schema>, Options>
> {
  checkArguments('multiValue', arguments.length, 2);
  checkOptions('multiValue', options, ['default', 'required', 'merge']);
  const checked = valueSchema === undefined ? undefined : toValueSchema(valueSchema);
  const register = registerOptions(options, checked);
  if (hasPropertySiblings(checked?.description) || readsAsSiblings(register.fallback ?? null)) {
    throw new SchemaError(
      'invalid_options',
      "a value of multiValue cannot have a property 'siblings', because reads use it for concurrent values; rename it",
    );
  }
  const merge = options?.merge as ((siblings: readonly Json[]) => unknown) | undefined;
  if (merge !== undefined && typeof merge !== 'function')
    throw new SchemaError('invalid_options', 'merge must be a function from the siblings to one value');
  const toMerged = (result: unknown): Json | undefined => (isThenable(result) ? undefined : toJson(result));
  return {
    policy: core.multiValue(checked, merge && ((siblings) => toMerged(merge(siblings)))),
    ...register,
  };
}

function hasPropertySiblings(jsonSchema: Json | undefined): boolean {
  if (!isObject(jsonSchema)) return false;
  const { properties = null, anyOf, oneOf } = jsonSchema;
  const alternatives = (anyOf ?? oneOf ?? []) as readonly Json[];
  return readsAsSiblings(properties) || alternatives.some(hasPropertySiblings);
}

/** The operation that adds to a counter. */
export interface Increment {
  readonly op: 'increment';
  /** A whole number. Negative numbers decrement. */
  readonly by: number;
}

/**
 * A counter without bounds. Count with `increment`: concurrent increments add up, and a retried one takes
 * effect once. If two regions set it to different numbers, the later number wins, with a conflict. For stock
 * and quotas, use `boundedCounter`.
 *
 * A whole value sets the number: if two users both change 5 to 2, it is 2, plus any concurrent increments.
 *
 * With `min: 0`, the removal of a line takes away only the units that it has seen. If us removes 2 teas while
 * eu adds 1, the cart has 1. A concurrent decrement still applies. `min` is valid only in a map, and never
 * rejects a write.
 *
 * @param options `{ min: 0 }` declares the quantities of a map, as in `addWinsMap(counter({ min: 0 }))`.
 *   Reads omit a line below 1, and the next write of that line counts from 0. An existing field can adopt it.
 * @throws SchemaError if `min` is not 0
 *
 * @example
 * ```ts
 * import { counter, entity } from '@atoll/schema';
 *
 * const post = entity({ fields: { likes: counter() } });
 * ```
 */
export function counter(options?: {
  readonly min?: 0;
}): FieldSchema<
  number,
  Increment,
  SortedKeys<number>,
  FieldWrites<{ readonly increment: number }, NewValue<number>>
> {
  checkArguments('counter', arguments.length, 1);
  checkOptions('counter', options, ['min']);
  if (options?.min !== undefined && options.min !== 0) {
    throw new SchemaError(
      'invalid_options',
      'the min of a counter must be 0, which declares the quantities of a map; for other bounds, use boundedCounter',
    );
  }
  return { policy: core.counter(options) };
}

/**
 * A counter that only increases. Increments add up, and whole values merge by their maximum.
 *
 * @example
 * ```ts
 * import { entity, growOnlyCounter } from '@atoll/schema';
 *
 * const video = entity({ fields: { views: growOnlyCounter() } });
 * ```
 */
export function growOnlyCounter(): FieldSchema<
  number,
  Increment,
  SortedKeys<number>,
  FieldWrites<{ readonly increment: number }, NewValue<number>>
> {
  checkArguments('growOnlyCounter', arguments.length, 0);
  return { policy: core.growOnlyCounter() };
}

/** The operations of a bounded counter in the HTTP API. `update` takes a `BoundedUpdate` instead. */
export type BoundedOperation =
  | { readonly op: 'increment' | 'spend' | 'refund'; readonly by: number }
  | {
      readonly op: 'transfer';
      /** Name of the receiving region. */
      readonly to: string;
      readonly by: number;
      /**
       * The kind of escrow to transfer. Default: units that may be spent. `increment`: room below the
       * maximum.
       */
      readonly of?: 'spend' | 'increment';
    }
  | { readonly op: 'reserve'; readonly by: number; readonly forMillis: number }
  | {
      readonly op: 'confirm' | 'cancel';
      /** The `dot` in the response to the change with `reserve`. */
      readonly reservation: string;
    };

/**
 * The operators that `create` and `update` take for a bounded counter. `confirm` and `cancel` take the `dot`
 * of the write that reserved.
 *
 * `refund` adds units like `increment`, but fails with `precondition_failed` while the entity is deleted. It
 * does add them to an entity that was deleted and created again. `take` gives no units back to such an
 * entity.
 */
export type BoundedUpdate =
  | { readonly increment: number }
  | { readonly spend: number }
  | { readonly refund: number }
  | { readonly transfer: { readonly to: string; readonly by: number; readonly of?: 'spend' | 'increment' } }
  | { readonly reserve: { readonly by: number; readonly forMillis: number } }
  | { readonly confirm: string }
  | { readonly cancel: string };

/** The value that a read returns for a bounded counter. */
export interface BoundedValue {
  /** Units that are neither spent nor reserved. */
  readonly value: number;
  /**
   * Units that the responding region can spend without asking another region. For a strong type: all that can
   * be spent.
   */
  readonly escrowHere: number;
  /** Units in open reservations; absent if there are none. */
  readonly reserved?: number;
}

/**
 * A counter that never leaves its bounds, in any region: for stock, quotas and balances. Each region spends
 * from its own escrow and requests more from other regions. The initial value is the one closest to 0 within
 * the bounds. A strong type has no escrow: its leader checks the bounds, and rejects `transfer`.
 *
 * `create` sets the initial units, so equal creations in several regions count once. Deliveries through
 * `update` add up. A sale that is concurrent with a delete brings an `update-wins` entity back, without
 * units.
 *
 * @throws SchemaError if the bounds are invalid
 *
 * @example
 * ```ts
 * import { boundedCounter, entity } from '@atoll/schema';
 *
 * const stock = entity({ fields: { units: boundedCounter({ min: 0 }) } });
 * ```
 */
export function boundedCounter(options: {
  readonly min: number;
  /** The upper bound. Without it, each region rejects an increment beyond 2^53−1. */
  readonly max?: number;
}): FieldSchema<BoundedValue, BoundedOperation, { readonly orderBy: number }, FieldWrites<BoundedUpdate>> {
  checkArguments('boundedCounter', arguments.length, 1);
  checkOptions('boundedCounter', options, ['min', 'max']);
  const { min, max } = { ...options };
  const isBound = (bound: unknown): boolean => Number.isSafeInteger(bound);
  if (!isBound(min) || (max !== undefined && (!isBound(max) || max <= min || !isBound(max - min)))) {
    throw new SchemaError(
      'invalid_options',
      'boundedCounter needs { min } or { min, max }: whole numbers with max above min',
    );
  }
  return { policy: core.boundedCounter(max === undefined ? { min } : { min, max }) };
}

/** Elements of a set. `1` and `"1"` are different elements. */
type SetElement = string | number | boolean;
type ElementSchema = StandardSchema<SetElement>;

function toElementSchema(schema: ElementSchema): ReturnType<typeof toValueSchema> {
  const checked = toValueSchema(schema);
  const type = isObject(checked.description) && checked.description.type;
  if (type !== 'object' && type !== 'array') return checked;
  const detail = `a set can hold only strings, numbers or booleans; for an ${type} per key, use addWinsMap(lastWriterWins(…))`;
  throw new SchemaError('invalid_value_schema', detail);
}

/** The operation that adds one element to a set, or removes one. */
export interface SetOperation<Element> {
  readonly op: 'add' | 'remove';
  readonly element: Element;
}

/** An element in both lists is in the set afterwards. */
export interface SetUpdate<Element> {
  readonly add?: readonly Element[] | undefined;
  readonly remove?: readonly Element[] | undefined;
}

/**
 * A set of strings, numbers or booleans, in which an add wins over concurrent removes.
 *
 * @param valueSchema the schema of one element, for example `z.int()`. Without it, TypeScript and the CLI
 *   treat elements as strings, but a region accepts any scalar.
 *
 * @example
 * ```ts
 * import { addWinsSet, entity } from '@atoll/schema';
 * import { z } from 'zod';
 *
 * const card = entity({
 *   fields: { labels: addWinsSet(z.enum(['bug', 'urgent'])) },
 *   onDelete: 'delete-wins',
 * });
 * ```
 */
export function addWinsSet<Schema extends ElementSchema = StandardSchema<string>>(
  valueSchema?: Schema,
): FieldSchema<
  readonly OutputOf<Schema>[],
  SetOperation<InputOf<Schema>>,
  { readonly by: OutputOf<Schema> },
  FieldWrites<SetUpdate<InputOf<Schema>>, NewValue<readonly InputOf<Schema>[]>>
> {
  checkArguments('addWinsSet', arguments.length, 1);
  return { policy: core.addWinsSet(valueSchema && toElementSchema(valueSchema)) };
}

/**
 * A set in which a remove wins over concurrent adds.
 *
 * @param valueSchema the schema of one element, as for `addWinsSet`
 *
 * @example
 * ```ts
 * import { entity, removeWinsSet } from '@atoll/schema';
 *
 * const team = entity({ fields: { members: removeWinsSet() } });
 * ```
 */
export function removeWinsSet<Schema extends ElementSchema = StandardSchema<string>>(
  valueSchema?: Schema,
): FieldSchema<
  readonly OutputOf<Schema>[],
  SetOperation<InputOf<Schema>>,
  { readonly by: OutputOf<Schema> },
  FieldWrites<SetUpdate<InputOf<Schema>>, NewValue<readonly InputOf<Schema>[]>>
> {
  checkArguments('removeWinsSet', arguments.length, 1);
  return { policy: core.removeWinsSet(valueSchema && toElementSchema(valueSchema)) };
}

/**
 * A boolean. The schema chooses whether a concurrent enable or disable wins.
 *
 * @example
 * ```ts
 * import { entity, flag } from '@atoll/schema';
 *
 * const consent = entity({ fields: { newsletter: flag({ concurrent: 'disable-wins' }) } });
 * ```
 */
export function flag(
  options: FlagOptions,
): FieldSchema<
  boolean,
  { readonly op: 'enable' | 'disable' },
  { readonly by: boolean },
  FieldWrites<NewValue<boolean>>
> {
  checkArguments('flag', arguments.length, 1);
  checkOptions('flag', options, ['concurrent']);
  const { concurrent } = { ...options };
  if (concurrent !== 'enable-wins' && concurrent !== 'disable-wins') {
    throw new SchemaError(
      'invalid_options',
      "flag needs { concurrent: 'enable-wins' } or { concurrent: 'disable-wins' }",
    );
  }
  return { policy: core.flag({ concurrent }) };
}

/**
 * A register that keeps the greatest number written.
 *
 * @example
 * ```ts
 * import { entity, maxRegister } from '@atoll/schema';
 *
 * const player = entity({ fields: { highScore: maxRegister() } });
 * ```
 */
export function maxRegister(): FieldSchema<
  number | null,
  { readonly op: 'raise'; readonly value: number },
  SortedKeys<number | null>,
  FieldWrites<NewValue<number> | { readonly raise: number }>
> {
  checkArguments('maxRegister', arguments.length, 0);
  return { policy: core.maxRegister() };
}

/**
 * A register that keeps the smallest number written.
 *
 * @example
 * ```ts
 * import { entity, minRegister } from '@atoll/schema';
 *
 * const product = entity({ fields: { lowestPrice: minRegister() } });
 * ```
 */
export function minRegister(): FieldSchema<
  number | null,
  { readonly op: 'lower'; readonly value: number },
  SortedKeys<number | null>,
  FieldWrites<NewValue<number> | { readonly lower: number }>
> {
  checkArguments('minRegister', arguments.length, 0);
  return { policy: core.minRegister() };
}

const statusesMax = 256;

/**
 * A status that only advances in the declared order. Of concurrent advances, the furthest wins. The initial
 * value is the first status. An advance to an earlier status succeeds, and the value stays. Writing an
 * earlier status as a whole value fails with `invalid_value`. A filter supports only `eq` and `ne`.
 *
 * @param statuses from first to last, with the ranks 0, 1, 2 and so on. Stored ranks must not change, so to
 *   insert a status later, give the ranks yourself: `{ placed: 0, packed: 0.5, shipped: 1 }`
 * @throws SchemaError if names are missing, duplicated or too long, or if two ranks are equal
 *
 * @example
 * ```ts
 * import { entity, orderedStatus } from '@atoll/schema';
 *
 * const order = entity({ fields: { status: orderedStatus(['created', 'paid', 'sent']) } });
 * ```
 */
export function orderedStatus<const Status extends string>(
  statuses: readonly Status[] | Readonly<Record<Status, number>>,
): FieldSchema<
  Status,
  { readonly op: 'advance'; readonly to: Status },
  { readonly by: Status; readonly isRanked: true },
  FieldWrites<NewValue<Status> | { readonly advance: Status }>
> {
  checkArguments('orderedStatus', arguments.length, 1);
  const ranked = Array.isArray(statuses)
    ? statuses.map((name: unknown, rank) => ({ name, rank }))
    : Object.entries<number>(isObject(statuses) ? (statuses as Record<string, number>) : {})
        .map(([name, rank]) => ({ name, rank }))
        .sort((a, b) => a.rank - b.rank);
  const names = ranked.flatMap(({ name }) => (isStatus(name) ? name : []));
  if (ranked.length === 0 || ranked.length > statusesMax || new Set(names).size !== ranked.length) {
    throw new SchemaError(
      'invalid_options',
      `orderedStatus needs 1 to ${statusesMax} different names of at most ${statusLengthMax} characters, from first to last`,
    );
  }
  const ranks = ranked.map(({ rank }) => readNumber(rank)).filter((rank) => typeof rank === 'number');
  if (new Set(ranks).size !== ranked.length)
    throw new SchemaError(
      'invalid_options',
      'each status needs a number as its rank, and the ranks must differ',
    );
  return { policy: core.orderedStatus(names, ranks) };
}

type TextOperation =
  | { readonly op: 'splice'; readonly index: number; readonly delete: number; readonly insert: string }
  | { readonly op: 'update'; readonly update: string };

type TextUpdate = {
  /**
   * Deletes and inserts at `index`. If it deletes, the write needs the read that `index` refers to, as
   * `basedOn` or `ifUnchanged`. The compiler does not check that; the region rejects the write with
   * `observed_required`.
   */
  readonly splice: { readonly index: number; readonly delete: number; readonly insert: string };
};

/**
 * A text field that several users can edit at the same time. It keeps all their insertions (yjs). If you save
 * a whole text, only the words that differ are written. Equal creations in several regions count once.
 * Unequal ones all stay, with a conflict.
 *
 * Two regions merge their saves as Git merges commits. Equal edits count once. Different changes of the same
 * or adjacent lines have a conflict, and if both replace the same word, the later one shows. In one line,
 * places that are 2,000 characters apart have none. Any later write of the text ends the conflict, so show
 * the `conflicts` of a read in its form. To accept the merged text, save it, in a map with `at`.
 *
 * @example
 * ```ts
 * import { entity, text } from '@atoll/schema';
 *
 * const note = entity({ fields: { body: text() } });
 * ```
 */
export function text(): FieldSchema<
  string,
  TextOperation,
  unknown,
  FieldWrites<TextUpdate, NewValue<string>>
> {
  checkArguments('text', arguments.length, 0);
  return { policy: core.text() };
}

type MapOperation<Field> =
  | { readonly op: 'at'; readonly key: string; readonly then: OperationOf<Field> }
  | { readonly op: 'remove'; readonly key: string };

/**
 * A map whose entries share one policy. `addWinsMap(counter({ min: 0 }))` suits the lines of a shopping cart.
 * A change of an entry wins over a concurrent removal of its key.
 *
 * @example
 * ```ts
 * import { addWinsMap, counter, entity } from '@atoll/schema';
 *
 * const cart = entity({ fields: { lines: addWinsMap(counter({ min: 0 })) } });
 * ```
 */
export function addWinsMap<const Field extends FieldSchema>(
  inner: Field,
): FieldSchema<Readonly<Record<string, ValueOf<Field>>>, MapOperation<Field>, unknown, MapWrites<Field>> {
  checkArguments('addWinsMap', arguments.length, 1);
  if (!hasPolicy(inner)) {
    throw new SchemaError(
      'invalid_options',
      'addWinsMap needs one merge policy for all its entries, such as counter() or lastWriterWins(z.object({ … }))',
    );
  }
  if (inner.fallback !== undefined || inner.isRequired) {
    throw new SchemaError(
      'invalid_options',
      'a policy within a map cannot have a default or be required, because unwritten keys do not exist',
    );
  }
  if (inner.policy.alwaysLosesToDeletes === true) {
    throw new SchemaError(
      'invalid_options',
      'a map cannot contain bounded counters, because a deleted one cannot be reused before all regions have seen the delete; declare an entity type instead',
    );
  }
  return { policy: core.addWinsMap(inner.policy) };
}

type Schema = ReturnType<typeof toValueSchema>;

function registerOptions(
  options: RegisterOptions<unknown> | undefined,
  valueSchema: Schema | undefined,
): Pick<FieldSchema, 'fallback' | 'isRequired'> {
  const { required = false } = { ...options };
  if (typeof required !== 'boolean')
    throw new SchemaError('invalid_options', 'required must be true or false');
  const fallback = defaultOf(options?.default, valueSchema);
  if (required && fallback === null)
    throw new SchemaError('invalid_default', 'the default of a required field cannot be null');
  return { ...(fallback !== undefined && { fallback }), ...(required && { isRequired: true }) };
}

function defaultOf(value: unknown, valueSchema: Schema | undefined): Json | undefined {
  if (value === undefined) return undefined;
  const json = toJson(value);
  if (json === undefined) throw new SchemaError('invalid_default', 'the default value must be JSON');
  const checked = valueSchema?.check(json);
  if (checked?.kind === 'invalid') {
    throw new SchemaError(
      'invalid_default',
      `the default value does not match the value schema: ${checked.message}`,
    );
  }
  return checked === undefined ? json : checked.value;
}
