import { isObject, propertyOf, type Json, type JsonObject } from '../encoding/json.js';

/**
 * Everything about a policy except merging (ADR 0025). It works on values as reads show them, and needs no
 * state. `definition-of.property.gate.spec.ts` compares each definition with the code that merges.
 */
export type PolicyDefinition = PolicyDetails & Omit<PolicyPreview, 'entry'>;

/** The part of a definition that live objects need. They load only this part, through `previewOf`. */
export interface PolicyPreview {
  readonly kind: ValueKind;
  /** The value before the first change. */
  readonly initial: Json;
  /** The policy of the entries, if this is a map. */
  readonly entry?: PolicyPreview;
  /** True for `counter({ min: 0 })`. Its map omits the lines below 1. */
  readonly isQuantity?: true;
  /** The operations by `op`. An operation that is absent has no preview. */
  readonly operations: Readonly<Record<string, PolicyOperation>>;
}

/** The part of a definition that only regions and tools need. */
export interface PolicyDetails {
  /** How concurrent changes merge, in a few words for the console. */
  readonly summary: string;
  /**
   * The operations that the console offers, by `op`, each with its label and the property that a user enters.
   */
  readonly forms: Readonly<Record<string, { readonly label: string; readonly argument?: string }>>;
  /**
   * The JSON Schema of the value, or of a sibling, an element or a number of units; `undefined` if there is
   * none.
   */
  readonly valueSchema: Json | undefined;
  /** The policy of the entries, if this is a map. */
  readonly entry?: PolicyDefinition;
  /** The type of the column in SQL views. */
  readonly column: ColumnType | 'from-value-schema';
  /** How an index can use the field. */
  readonly index: { readonly by?: KeyShape; readonly orderBy?: KeyShape };
  /**
   * True if the values are ordered by ranks. Only the state has the rank of a value from another release, so
   * filters have no bounds.
   */
  readonly isRanked?: true;
  /** True if the value is the highest number that was written, which suits a deadline. */
  readonly keepsHighest?: true;
  /** True if two equal operations can have twice the effect of one. */
  readonly addsUp: boolean;
  /**
   * Whether this removal, switch-off or reset can leave an earlier write in place that its region is missing.
   * It then needs what its session has seen. Default: no operation does.
   *
   * An add or an enable can lose against a missing removal too, but never needs the session. The guard works
   * per shard, so most writes would fail. Such a loss has a conflict, and is the side that the policy
   * prefers.
   */
  needsSession?(op: string): boolean;
  /** True if a new field writes even its initial value, so that it conflicts with another first value. */
  readonly writesInitial?: true;

  /**
   * The steps between two values, which differ unless the policy `writesInitial`. Call it through
   * `stepsBetween`.
   *
   * @param to any JSON, for example from an import
   * @throws UnreachableValue
   */
  difference(from: Json, to: Json, stepsOfEntry: StepsBetween): readonly Step[];

  /** An operation that counts as a write, and leaves this value as it is; `undefined` if there is none. */
  touch(value: Json): Operation | undefined;

  /**
   * Any value that a new field can get. If `touch` cannot write the initial value, it must be another one:
   * writing it and going back then creates the field.
   *
   * @param accepted a value that the innermost `valueSchema` accepts
   */
  sample(accepted: Json): Json;

  /** The operation that a stored change came from; `undefined` if the change cannot be written again. */
  operationOf(change: Json): Operation | undefined;
}

/**
 * The form of a value:
 * - `register`: any JSON, which `set` replaces.
 * - `siblings`: the same, or `{ siblings: […] }` after concurrent writes.
 * - `scalar`: a number, string or boolean that the policy computes.
 * - `set`: an array of scalars.
 * - `map`: an object with values of the policy `entry`.
 * - `units`: `{ value, escrowHere, reserved }`. Units stand for real things, so only a service or an operator
 *   moves them.
 * - `text`: the string of a Yjs document.
 * - `unknown`: of a policy of a later release.
 */
export type ValueKind = 'register' | 'siblings' | 'scalar' | 'set' | 'map' | 'units' | 'text' | 'unknown';

export interface PolicyOperation {
  /**
   * The optimistic value after an operation that has seen the whole value. `undefined` if the operation is
   * plainly invalid, or if only a region knows its result.
   */
  preview(value: Json, operation: JsonObject): Json | undefined;
  /** True if it creates neither an entity nor the key of a map. Default: false. */
  onlyRemoves?(operation: JsonObject): boolean;
  /**
   * One operation with the effect of two in a row, for the queue of a browser. Default, and for `undefined`:
   * both are sent.
   */
  combine?(first: JsonObject, second: JsonObject): JsonObject | undefined;
}

/** Makes the details from the description of a policy, which has its options. */
export type Define = (
  description: JsonObject,
  definitionOf: (inner: Json | undefined) => PolicyDefinition,
) => PolicyDetails;

export type DefinePreview = (
  description: JsonObject,
  previewOf: (inner: Json | undefined) => PolicyPreview,
) => PolicyPreview;

/**
 * An operation of a client on one field, without the name of the field. It is valid JSON but otherwise
 * unchecked.
 */
export interface Operation {
  readonly op: string;
  readonly [argument: string]: Json;
}

/** Operations of different rounds go into different changes, the lowest round first. */
export interface Step {
  readonly operation: Operation;
  readonly round: number;
}

export type StepsBetween = (
  definition: PolicyDefinition,
  present: Json | undefined,
  wanted: Json,
) => readonly Step[];

export type ColumnType = 'bigint' | 'numeric' | 'text' | 'boolean' | 'jsonb';

/**
 * Where an index finds the keys in the value of a field:
 * - `value`: the value is the key.
 * - `siblings`: the same, but of `{ siblings: […] }` each sibling is a key.
 * - `elements`: each element of the array is a key. An empty set has none.
 * - `bounded`: the property `value` of the object is the key.
 */
export type KeyShape = 'value' | 'siblings' | 'elements' | 'bounded';

export const step = (operation: Operation, round = 0): Step => ({ operation, round });

/** `set` of a scalar, which the region turns into an operation of the policy (`resolve-operation.ts`). */
export const setScalar: PolicyOperation = {
  preview: (_present, { value }) => value,
  onlyRemoves: ({ value }) => value === false,
};

export function operationIn({ operations }: PolicyPreview, { op }: JsonObject): PolicyOperation | undefined {
  return propertyOf(operations, String(op));
}

/** Whether `set` replaces the value. */
export function isRegister({ kind }: PolicyDefinition): boolean {
  return kind === 'register' || kind === 'siblings';
}

/** `operationOf` for a policy that stores the only argument of its only operation. */
export function fromArgument(op: string, argument: string): PolicyDefinition['operationOf'] {
  return (change) => {
    const stored = isObject(change) ? change[argument] : undefined;
    return stored === undefined ? undefined : { op, [argument]: stored };
  };
}
