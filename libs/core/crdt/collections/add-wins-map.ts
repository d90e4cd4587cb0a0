import type { Actor } from '../../clocks/dot.js';
import { canonicalText, quoted } from '../../encoding/canonical-json.js';
import { ChunkedMap } from '../../encoding/chunked-map.js';
import { definedProperties, isObject, propertyOf, type Json, type JsonObject } from '../../encoding/json.js';
import { isOmittedLine } from '../../policies/collections.js';
import { previewOf } from '../../policies/preview-of.js';
import { cachedJson, joinMembers, jsonOfChunks } from '../cached-json.js';
import {
  isNoop,
  onlyRemoves,
  type Attempt,
  type ClusterView,
  type Decision,
  type DecisionStamp,
  type JsonForm,
  type MergePolicy,
  type Operation,
  type Rejection,
  type Stamp,
  type StampedChange,
} from '../policy.js';
import { storedArray, storedObject } from '../state-codec.js';
import { hasExactly, invalidValue, isStorable, unknownOperation, wrongArguments } from '../validation.js';
import {
  attemptsByKey,
  decodeMarks,
  encodeMarks,
  hasShownWrite,
  linkWrites,
  unseenBy,
  withMark,
  type Write,
} from '../writes.js';
import { conflictsOfEntries } from './conflicts-of-entries.js';

export type MapChange<Inner> =
  | { readonly kind: 'at'; readonly key: string; readonly then: Inner }
  | { readonly kind: 'remove'; readonly key: string };

/** The state of one key. */
interface Entry<Inner> {
  /** The changes that added something at the key, and that no later such change or removal had seen. */
  readonly marks: readonly Write[];
  /**
   * The state of the value. It may be needed after the key was removed: a remove-wins set keeps its removals.
   */
  readonly inner: Inner;
}

export type AddWinsMap<Inner> = ChunkedMap<Entry<Inner>>;

/**
 * A map from strings to values of another policy. Removing a key removes the changes at the key that the
 * removal had seen. Concurrent changes remain with what they contribute, and so does the key (PROTOCOL §11).
 *
 * Values that were overwritten, removed or disabled before a key was removed do not come back when the key is
 * added again.
 *
 * In a map of quantities, a decrement that is concurrent with a removal can leave −1. Clamping does not
 * commute, so the state keeps the −1. The value omits such a line, and the next write removes it first.
 *
 * Source: the map of riak_dt and of Antidote (`antidote_crdt_map_rr`); Almeida et al., "Delta State
 * Replicated Data Types", 2018, §7.4, arXiv:1603.01529.
 *
 * @param inner the policy of the values; may be another map.
 */
export function addWinsMap<Inner, InnerChange>(
  inner: MergePolicy<Inner, InnerChange>,
): MergePolicy<AddWinsMap<Inner>, MapChange<InnerChange>> {
  type State = AddWinsMap<Inner>;
  const entries = entryPolicy(inner);
  const { carriedByRemoval, conflictsAt, fullness, mergeSiblings, reset, siblings } = inner;
  const ofEntries = previewOf(inner.description);
  const isOmitted = (entry: Entry<Inner>): boolean =>
    ofEntries.isQuantity === true && isOmittedLine(ofEntries, inner.value(entry.inner));
  const isShown = (entry: Entry<Inner>): boolean => entries.isPresent(entry) && !isOmitted(entry);
  const withEntry = (state: State, key: string, entry: Entry<Inner>): State =>
    state.with(key, entries.isEmpty(entry) ? undefined : entry);
  const mapEntries = (state: State, change: (entry: Entry<Inner>, key: string) => Entry<Inner>): State =>
    ChunkedMap.from(
      [...state]
        .map(([key, entry]): [string, Entry<Inner>] => [key, change(entry, key)])
        .filter(([, entry]) => !entries.isEmpty(entry)),
    );
  return {
    name: 'add-wins-map',
    code: `map(${inner.code})`,
    description: { name: 'add-wins-map', of: inner.description },
    valueSchema: inner.valueSchema,
    replacesObserved: inner.replacesObserved,
    hasSaves: inner.hasSaves,

    initial: () => new ChunkedMap(),
    isInitial: (state) => state.isEmpty,
    decide: (state, operation, stamp) => decide(state, { operation, stamp, inner }),
    ...((ofEntries.isQuantity ?? inner.removalBefore) && {
      removalBefore(state: State, operation: Operation): Operation | undefined {
        const read = readOperation(operation);
        if (read.kind !== 'at') return undefined;
        const entry = state.get(read.key) ?? entries.initial;
        if (entries.isPresent(entry) && isOmitted(entry)) return { op: 'remove', key: read.key };
        const then = inner.removalBefore?.(entry.inner, read.then);
        return then && { op: 'at', key: read.key, then };
      },
    }),
    readChange: (json) => readChange(json, inner),
    writeChange: (change): Json =>
      change.kind === 'at'
        ? { at: change.key, then: inner.writeChange(change.then) }
        : { remove: change.key },

    evolve(state, stamped) {
      const { key } = stamped.change;
      return withEntry(state, key, entries.evolve(state.get(key) ?? entries.initial, stamped));
    },
    link(state, attempts) {
      for (const [key, atKey] of attemptsByKey(attempts, (change) => change.key))
        state = withEntry(state, key, entries.link(state.get(key) ?? entries.initial, atKey));
      return state;
    },
    remove: (state, { event, carried }) =>
      mapEntries(state, (entry, key) =>
        entries.remove(entry, { event, carried: isObject(carried) ? propertyOf(carried, key) : undefined }),
      ),
    ...(carriedByRemoval && {
      carriedByRemoval: (state: State, actor: Actor, cluster?: ClusterView) =>
        definedProperties(
          [...state].map(([key, entry]) => [key, carriedByRemoval(entry.inner, actor, cluster)]),
        ),
    }),
    ...(reset && {
      reset: (state: State) => mapEntries(state, (entry) => ({ marks: [], inner: reset(entry.inner) })),
    }),
    showsWrite: ({ chunks }) => chunks.some((chunk) => chunk.some(({ value }) => entries.isPresent(value))),
    ...(fullness && {
      fullness: (state: State) =>
        [...state].reduce((most, [, entry]) => Math.max(most, fullness(entry.inner)), 0),
    }),
    scopeOf(change) {
      if (change.kind === 'remove') return { path: [change.key], removes: 'seen' };
      const { path, removes } = inner.scopeOf(change.then);
      return { path: [change.key, ...path], removes };
    },
    onlyRemoves: (change) => change.kind === 'remove' || onlyRemoves(inner, change.then),
    winnersOver(state, change) {
      const entry = state.get(change.key) ?? entries.initial;
      if (change.kind === 'at') return inner.winnersOver?.(entry.inner, change.then);
      return isShown(entry) ? entry.marks.map(({ dot }) => dot) : [];
    },

    isNoop(state, stamped) {
      const { change } = stamped;
      const entry = state.get(change.key) ?? entries.initial;
      if (change.kind === 'remove') return !isShown(entry);
      if (isShown(entry)) return isNoop(inner, entry.inner, { ...stamped, change: change.then });
      return ofEntries.isQuantity
        ? isOmitted(entries.evolve(entry, stamped))
        : onlyRemoves(inner, change.then);
    },
    ...(conflictsAt && {
      conflictsAt: (state: State, path: readonly string[]) =>
        conflictsOfEntries(state, path, (entry, below) =>
          conflictsAt.call(inner, entry.inner, below, !entries.isPresent(entry)),
        ),
    }),
    leavesConflictOpen: (change) => change.kind === 'at' && inner.leavesConflictOpen?.(change.then) === true,
    writesAt(state, [key = '', ...below]) {
      const writes = inner.writesAt?.((state.get(key) ?? entries.initial).inner, below) ?? [];
      return writes.map((write) => ({ ...write, change: { kind: 'at', key, then: write.change } }));
    },

    value(state) {
      const shown = [...state].filter(([, entry]) => isShown(entry));
      return Object.fromEntries(shown.map(([key, entry]) => [key, inner.value(entry.inner)]));
    },
    ...(siblings && {
      siblings: (state: State) => [...state].flatMap(([, entry]) => siblings.call(inner, entry.inner)),
    }),
    ...(mergeSiblings && {
      mergeSiblings: (value: Json, onFailure: (reason: string) => void) =>
        Object.fromEntries(
          Object.entries(storedObject(value)).map(([key, entry]) => [key, mergeSiblings(entry, onFailure)]),
        ),
    }),
    encode: (state) => Object.fromEntries([...state].map(([key, entry]) => [key, entries.encode(entry)])),
    decode: (json): State =>
      ChunkedMap.from(Object.entries(storedObject(json)).map(([key, entry]) => [key, entries.decode(entry)])),
    json(state, form) {
      const members = jsonOfChunks(this, state, form, (chunk) =>
        joinMembers(
          chunk
            .filter(({ value }) => form === 'encode' || isShown(value))
            .map(({ key, value }) => `${quoted(key)}:${entries.json(value, form)}`),
        ),
      );
      return `{${joinMembers(members)}}`;
    },
  };
}

interface DecisionInput<Inner, InnerChange> {
  readonly operation: Operation;
  readonly stamp: DecisionStamp;
  readonly inner: MergePolicy<Inner, InnerChange>;
}

function decide<Inner, InnerChange>(
  state: AddWinsMap<Inner>,
  { operation, stamp, inner }: DecisionInput<Inner, InnerChange>,
): Decision<MapChange<InnerChange>> {
  const read = readOperation(operation);
  if (read.kind === 'rejected') return read;
  if (read.kind === 'remove') {
    // Tombstones remain under the key, and each further removal visits them again.
    const entry = state.get(read.key);
    return {
      kind: 'accepted',
      change: read,
      carried: entry && inner.carriedByRemoval?.(entry.inner, stamp.dot.actor, stamp.cluster),
      ...(entry && { steps: cachedJson(inner, entry.inner, 'encode').length }),
    };
  }
  const { key, then } = read;
  const atKey = (map: AddWinsMap<Inner>): Inner => map.get(key)?.inner ?? inner.initial();
  const unreadEvents = stamp.unreadEvents && {
    ...stamp.unreadEvents,
    fieldState: atKey(stamp.unreadEvents.fieldState as AddWinsMap<Inner>),
  };
  const innerStamp = unreadEvents ? { ...stamp, unreadEvents } : stamp;
  const decision = inner.decide(atKey(state), then, innerStamp);
  if (decision.kind === 'rejected') return { ...decision, path: `/then${decision.path}` };
  return { ...decision, change: { kind: 'at', key, then: decision.change } };
}

function readOperation(operation: Operation): Rejection | MapChange<Operation> {
  const { op, key, then } = operation;
  if (op !== 'at' && op !== 'remove') return unknownOperation('add-wins-map', operation, ['at', 'remove']);
  const wrong = wrongArguments(operation, op === 'at' ? ['key', 'then'] : ['key']);
  if (wrong) return wrong;
  if (!isKey(key)) return invalidValue('/key', 'A key must be a string without U+0000 and lone surrogates.');
  if (op === 'remove') return { kind: 'remove', key };
  if (!isObject(then) || typeof then.op !== 'string') {
    return invalidValue('/then', "Expected an operation on the value: an object with 'op'.");
  }
  return { kind: 'at', key, then: then as Operation };
}

function readChange<InnerChange>(
  json: Json,
  inner: MergePolicy<unknown, InnerChange>,
): MapChange<InnerChange> | undefined {
  if (!isObject(json)) return undefined;
  if (hasExactly(json, ['remove'])) {
    return isKey(json.remove) ? { kind: 'remove', key: json.remove } : undefined;
  }
  const { at, then } = json as JsonObject;
  if (!hasExactly(json, ['at', 'then']) || !isKey(at)) return undefined;
  const inside = inner.readChange(then as Json);
  return inside === undefined ? undefined : { kind: 'at', key: at, then: inside };
}

function isKey(json: Json | undefined): json is string {
  return typeof json === 'string' && isStorable(json);
}

/**
 * Merges the changes at one key: the removals of the key, and the changes of its value by the inner policy.
 */
function entryPolicy<Inner, InnerChange>(inner: MergePolicy<Inner, InnerChange>) {
  type Change = MapChange<InnerChange>;
  const initial: Entry<Inner> = { marks: [], inner: inner.initial() };
  const initialInnerText = canonicalText(inner.encode(initial.inner));

  function remove(entry: Entry<Inner>, removal: Stamp): Entry<Inner> {
    return { marks: unseenBy(entry.marks, removal.event), inner: inner.remove(entry.inner, removal) };
  }

  function evolve(entry: Entry<Inner>, stamped: StampedChange<Change>): Entry<Inner> {
    const { change, event, isLost } = stamped;
    if (change.kind === 'remove') return isLost ? entry : remove(entry, stamped);
    return {
      marks: isLost || onlyRemoves(inner, change.then) ? entry.marks : withMark(entry.marks, event),
      inner: inner.evolve(entry.inner, { ...stamped, change: change.then }),
    };
  }

  function link(entry: Entry<Inner>, attempts: readonly Attempt<Change>[]): Entry<Inner> {
    const left = attempts
      .map((attempt) => ({ ...attempt, changes: leftOf(attempt.changes) }))
      .filter(({ changes }) => changes.length > 0);
    if (left.length < 2 || !left.some(({ isAdded }) => isAdded)) return entry;
    const marking = left.filter(({ changes }) => changes.some((change) => !onlyRemoves(inner, change)));
    return { marks: linkWrites(entry.marks, marking), inner: inner.link(entry.inner, left) };
  }

  /** The changes of the value, without the writes that their own event has removed with the key. */
  function leftOf(changes: readonly Change[]): readonly InnerChange[] {
    const removedBefore = changes.findLastIndex(({ kind }) => kind === 'remove');
    return changes.flatMap((change, at) => {
      if (change.kind === 'remove') return [];
      return at > removedBefore || inner.scopeOf(change.then).removes !== 'nothing' ? [change.then] : [];
    });
  }

  /**
   * Whether reads show the key. The marks alone cannot decide that: a hidden mark can have replaced the mark
   * of a write that still shows.
   */
  const isPresent = ({ marks, inner: state }: Entry<Inner>): boolean =>
    marks.length > 0 && (hasShownWrite(marks) || inner.showsWrite(state));

  const isEmpty = (entry: Entry<Inner>): boolean =>
    entry.marks.length === 0 &&
    (inner.isInitial?.(entry.inner) ?? canonicalText(inner.encode(entry.inner)) === initialInnerText);

  const encode = ({ marks, inner: state }: Entry<Inner>): Json => [encodeMarks(marks), inner.encode(state)];

  function decode(json: Json): Entry<Inner> {
    const [marks, state] = storedArray(json);
    return { marks: decodeMarks(marks), inner: inner.decode(state as Json) };
  }

  function json({ marks, inner: state }: Entry<Inner>, form: JsonForm): string {
    const ofInner = cachedJson(inner, state, form);
    return form === 'value' ? ofInner : `[${canonicalText(encodeMarks(marks))},${ofInner}]`;
  }

  return { initial, evolve, link, remove, isPresent, isEmpty, encode, decode, json };
}
