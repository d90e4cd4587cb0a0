import type { Dot } from '../../clocks/dot.js';
import type { HybridTimestamp } from '../../clocks/hybrid-timestamp.js';
import { canonicalText } from '../../encoding/canonical-json.js';
import type { Json } from '../../encoding/json.js';
import { parseJson } from '../../encoding/parse-json.js';
import { nestingDepth } from '../../encoding/text-limits.js';
import { messageOf } from '../../errors.js';
import {
  addContribution,
  decodeTotals,
  encodeTotals,
  removeFromTotals,
  type ActorTotals,
} from '../actor-totals.js';
import { needsRebuild, type Decision, type MergePolicy, type Operation } from '../policy.js';
import { applyInOrder } from '../rebuild.js';
import { storedArray } from '../state-codec.js';
import { invalidValue, isStorable, unknownOperation } from '../validation.js';

/** Where a change comes from. Every region passes the same values to `apply`. */
interface CustomStamp {
  readonly dot: Dot;
  readonly time: HybridTimestamp;
}

/** Rejects an operation with a message. */
interface CustomRejection {
  readonly reject: string;
  /** JSON pointer into the operation. */
  readonly path?: string;
}

/**
 * A merge policy written by a user. All functions must be pure, and values and changes are JSON. Regions apply concurrent
 * changes in different orders and must reach the same value; `checkLaws` searches for counter-examples.
 */
export interface CustomPolicy<Value extends Json, Change extends Json> {
  readonly name: string;
  /**
   * Version of the functions. Events carry it, and a region applies only events of its own version. Once there are events,
   * only `decide` may change. For any other change, declare a new field with a new policy.
   */
  readonly version: number;
  /** Names of its operations. */
  readonly operations: readonly string[];
  readonly initial: Value;
  /** Runs once, in the region that accepts the command. */
  readonly decide: (value: Value, operation: Operation) => { readonly change: Change } | CustomRejection;
  /** Runs in every region. */
  readonly apply: (value: Value, change: Change, stamp: CustomStamp) => Value;
  /** True if `decide` could have returned this change. Checks the changes of peers (INV-14). Default: accepts any JSON. */
  readonly isChange?: (json: Json) => boolean;
  /** What a read returns. Default: the value itself. */
  readonly value?: (value: Value) => Json;
}

export interface CustomState<Value> {
  readonly value: Value;
  /** The first and last change of each actor in the value. */
  readonly spans: ActorTotals<null>;
}

/**
 * Turns the functions of a user into a merge policy. These functions cannot undo a change. So a delete that removes only
 * some of the changes makes the region compute the field again from its log, without them.
 */
export function custom<Value extends Json, Change extends Json>(
  own: CustomPolicy<Value, Change>,
): MergePolicy<CustomState<Value>, Change> {
  const { name, version } = own;
  const initial: CustomState<Value> = { value: own.initial, spans: new Map() };
  const policy: MergePolicy<CustomState<Value>, Change> = {
    name,
    version,
    description: { name, version, custom: true, operations: own.operations },
    appliesDuplicates: false,
    replacesObserved: false,

    initial: () => initial,
    decide: (state, operation) => decide(own, state.value, operation),
    readChange: (json) => readChange(own, json),
    writeChange: (change) => change,

    apply(state, { change, dot, time, isEffective }) {
      if (!isEffective) return state;
      const value = own.apply(state.value, change, { dot, time });
      return { value, spans: addContribution(state.spans, { dot, amount: null }, () => null) };
    },
    removeWhere(state, isRemoved) {
      const spans = removeFromTotals(state.spans, isRemoved);
      if (spans === needsRebuild || spans.size === state.spans.size)
        return spans === needsRebuild ? needsRebuild : state;
      return spans.size === 0 ? initial : needsRebuild;
    },
    rebuild: (log, start) => applyInOrder(policy, log, start),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    value: (state) => (own.value ? own.value(state.value) : state.value),
    encode: (state) => [state.value, encodeTotals(state.spans, () => null)],
    decode(json) {
      const [value, spans] = storedArray(json);
      return { value: value as Value, spans: decodeTotals(spans as Json, () => null) };
    },
  };
  return policy;
}

function decide<Value extends Json, Change extends Json>(
  own: CustomPolicy<Value, Change>,
  value: Value,
  operation: Operation,
): Decision<Change> {
  if (!own.operations.includes(operation.op)) return unknownOperation(own.name, operation, own.operations);
  try {
    return readDecision(own, own.decide(value, operation));
  } catch (thrown) {
    const reason = messageOf(thrown);
    return invalidValue('', `The decide function of ${own.name} threw: ${reason}`);
  }
}

/** Checks the result of a user's function at run time. */
function readDecision<Value extends Json, Change extends Json>(
  own: CustomPolicy<Value, Change>,
  result: unknown,
): Decision<Change> {
  const invalid = invalidValue(
    '',
    `The decide function of ${own.name} returned neither { change } with valid JSON nor { reject }.`,
  );
  if (typeof result !== 'object' || result === null) return invalid;
  if ('change' in result) {
    const change = asPeersRead(own, result.change);
    return change === undefined ? invalid : { kind: 'accepted', change };
  }
  const { reject, path = '' } = result as Partial<CustomRejection>;
  if (typeof reject !== 'string' || typeof path !== 'string') return invalid;
  return { kind: 'rejected', code: 'precondition_failed', detail: reject, path };
}

/** Limit for the nesting of a change. Less than that of an event, which adds its envelope and the maps around the policy. */
const changeDepthMax = 64;

/**
 * Encodes and decodes a change, so that the deciding region applies exactly what other regions read. Returns `undefined`
 * for a change that they would quarantine.
 */
function asPeersRead<Value extends Json, Change extends Json>(
  own: CustomPolicy<Value, Change>,
  change: unknown,
): Change | undefined {
  if (change === undefined || !isStorable(change as Json)) return undefined;
  const text = canonicalText(change as Json);
  if (nestingDepth(text, changeDepthMax) > changeDepthMax) return undefined;
  return readChange(own, parseJson(text) as Json);
}

/** The user's `isChange` may throw on unexpected JSON from a peer (INV-14). */
function readChange<Value extends Json, Change extends Json>(
  own: CustomPolicy<Value, Change>,
  json: Json,
): Change | undefined {
  try {
    return isStorable(json) && own.isChange?.(json) !== false ? (json as Change) : undefined;
  } catch {
    return undefined;
  }
}
