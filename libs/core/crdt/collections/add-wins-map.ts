import type { Dot } from '../../clocks/dot.js';
import {
  decodeVector,
  emptyVector,
  encodeVector,
  withDot,
  type VersionVector,
} from '../../clocks/version-vector.js';
import { assert } from '../../encoding/assert.js';
import { canonicalText, quoted } from '../../encoding/canonical-json.js';
import { ChunkedMap } from '../../encoding/chunked-map.js';
import { isObject, type Json, type JsonObject } from '../../encoding/json.js';
import { cachedJson, joinMembers, jsonOfChunks } from '../cached-json.js';
import {
  isNoop,
  needsRebuild,
  onlyRemoves,
  type Decision,
  type DecisionStamp,
  type JsonForm,
  type MergePolicy,
  type NeedsRebuild,
  type Operation,
  type Rejection,
  type StampedChange,
} from '../policy.js';
import { findRemoved, withoutRemoved } from '../rebuild.js';
import { storedArray, storedObject } from '../state-codec.js';
import { hasExactly, invalidValue, isStorable, unknownOperation, wrongArguments } from '../validation.js';
import { conflictsOfEntries } from './conflicts-of-entries.js';

export type MapChange<Inner> =
  | { readonly kind: 'at'; readonly key: string; readonly then: Inner }
  | { readonly kind: 'remove'; readonly key: string };

/** The state of one key. */
interface Entry<Inner> {
  /**
   * The last change of each actor that added something at the key, without removed ones. The key is in the map while this is
   * not empty.
   */
  readonly liveChanges: VersionVector;
  /** The state of the value. It may be needed after the key was removed: a remove-wins set keeps its removals. */
  readonly inner: Inner;
}

export type AddWinsMap<Inner> = ChunkedMap<Entry<Inner>>;

/**
 * A map from strings to values of another policy. Removing a key removes the changes at the key that the removal had seen.
 * Concurrent changes remain with what they contribute, and so does the key (PROTOCOL §11).
 *
 * Values that were overwritten, removed or disabled before a key was removed do not come back when the key is added again.
 *
 * Source: the map of riak_dt and of Antidote (`antidote_crdt_map_rr`); Almeida et al., "Delta State Replicated Data
 * Types", 2018, §7.4, arXiv:1603.01529.
 *
 * @param inner the policy of the values; may be another map.
 */
export function addWinsMap<Inner, InnerChange>(
  inner: MergePolicy<Inner, InnerChange>,
): MergePolicy<AddWinsMap<Inner>, MapChange<InnerChange>> {
  type State = AddWinsMap<Inner>;
  const entries = entryPolicy(inner);
  const { conflictsAt, mergeSiblings, siblings } = inner;
  return {
    name: 'add-wins-map',
    code: `map(${inner.code})`,
    description: { name: 'add-wins-map', of: inner.description },
    valueSchema: inner.valueSchema,
    appliesDuplicates: inner.appliesDuplicates,
    replacesObserved: inner.replacesObserved,

    initial: () => new ChunkedMap(),
    isInitial: (state) => state.isEmpty,
    decide: (state, operation, stamp) => decide(state, { operation, stamp, inner }),
    readChange: (json) => readChange(json, inner),
    writeChange: (change): Json =>
      change.kind === 'at'
        ? { at: change.key, then: inner.writeChange(change.then) }
        : { remove: change.key },

    apply(state, stamped) {
      const { key } = stamped.change;
      const after = entries.apply(state.get(key) ?? entries.initial, stamped);
      if (after === needsRebuild) return needsRebuild;
      return state.with(key, entries.isEmpty(after) ? undefined : after);
    },
    removeWhere: (state, isRemoved) => removeFromEntries(state, isRemoved, entries),
    rebuild: (log, start) => rebuildEntries(log, entries, start),
    scopeOf(change) {
      if (change.kind === 'remove') return { path: [change.key], removes: 'seen' };
      const { path, removes } = inner.scopeOf(change.then);
      return { path: [change.key, ...path], removes };
    },
    onlyRemoves: (change) => change.kind === 'remove' || onlyRemoves(inner, change.then),
    winnersOver(state, change) {
      const entry = state.get(change.key) ?? entries.initial;
      if (change.kind === 'at') return inner.winnersOver?.(entry.inner, change.then);
      return [...entry.liveChanges].map(([actor, seq]) => ({ actor, seq }));
    },

    isNoop(state, stamped) {
      const { change } = stamped;
      const entry = state.get(change.key);
      const isPresent = entry !== undefined && entry.liveChanges.size > 0;
      if (change.kind === 'remove') return !isPresent;
      if (!isPresent) return onlyRemoves(inner, change.then);
      return isNoop(inner, entry.inner, { ...stamped, change: change.then });
    },
    ...(conflictsAt && {
      conflictsAt: (state: State, path: readonly string[]) =>
        conflictsOfEntries(state, path, (entry, below) => conflictsAt.call(inner, entry.inner, below)),
    }),

    value(state) {
      const shown = [...state].filter(([, { liveChanges }]) => liveChanges.size > 0);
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
            .filter(({ value }) => form === 'encode' || value.liveChanges.size > 0)
            .map(({ key, value }) => `${quoted(key)}:${entries.json(value, form)}`),
        ),
      );
      return `{${joinMembers(members)}}`;
    },
  };
}

function removeFromEntries<Inner, InnerChange>(
  state: AddWinsMap<Inner>,
  isRemoved: (dot: Dot) => boolean,
  entries: EntryPolicy<Inner, InnerChange>,
): AddWinsMap<Inner> | NeedsRebuild {
  const left: [string, Entry<Inner>][] = [];
  for (const [key, entry] of state) {
    const after = entries.removeWhere(entry, isRemoved);
    if (after === needsRebuild) return needsRebuild;
    if (!entries.isEmpty(after)) left.push([key, after]);
  }
  return ChunkedMap.from(left);
}

function rebuildEntries<Inner, InnerChange>(
  log: readonly StampedChange<MapChange<InnerChange>>[],
  entries: EntryPolicy<Inner, InnerChange>,
  start: AddWinsMap<Inner> = new ChunkedMap(),
): AddWinsMap<Inner> {
  let state = start;
  for (const [key, ofKey] of byKey(log)) {
    const entry = entries.rebuild(ofKey, start.get(key));
    state = state.with(key, entries.isEmpty(entry) ? undefined : entry);
  }
  return state;
}

function byKey<Inner>(
  log: readonly StampedChange<MapChange<Inner>>[],
): ReadonlyMap<string, readonly StampedChange<MapChange<Inner>>[]> {
  const groups = new Map<string, StampedChange<MapChange<Inner>>[]>();
  for (const stamped of log) {
    const group = groups.get(stamped.change.key);
    if (group) group.push(stamped);
    else groups.set(stamped.change.key, [stamped]);
  }
  return groups;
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
      ...(entry && { steps: cachedJson(inner, entry.inner, 'encode').length }),
    };
  }
  const { key, then } = read;
  const atKey = (map: AddWinsMap<Inner>): Inner => map.get(key)?.inner ?? inner.initial();
  const unreadEvents = stamp.unreadEvents && {
    ...stamp.unreadEvents,
    // The state does not say which event removed a key.
    mayRemove: true,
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

/** Merges the changes at one key: the removals of the key, and the changes of its value by the inner policy. */
interface EntryPolicy<Inner, InnerChange> {
  readonly initial: Entry<Inner>;
  apply(entry: Entry<Inner>, stamped: StampedChange<MapChange<InnerChange>>): Entry<Inner> | NeedsRebuild;
  removeWhere(entry: Entry<Inner>, isRemoved: (dot: Dot) => boolean): Entry<Inner> | NeedsRebuild;
  rebuild(log: readonly StampedChange<MapChange<InnerChange>>[], start?: Entry<Inner>): Entry<Inner>;
  isEmpty(entry: Entry<Inner>): boolean;
  encode(entry: Entry<Inner>): Json;
  decode(json: Json): Entry<Inner>;
  json(entry: Entry<Inner>, form: JsonForm): string;
}

function entryPolicy<Inner, InnerChange>(
  inner: MergePolicy<Inner, InnerChange>,
): EntryPolicy<Inner, InnerChange> {
  const initial: Entry<Inner> = { liveChanges: emptyVector, inner: inner.initial() };
  const initialInnerText = canonicalText(inner.encode(initial.inner));

  function removeWhere(entry: Entry<Inner>, isRemoved: (dot: Dot) => boolean): Entry<Inner> | NeedsRebuild {
    const left = inner.removeWhere(entry.inner, isRemoved);
    return left === needsRebuild
      ? needsRebuild
      : { liveChanges: withoutRemoved(entry.liveChanges, isRemoved), inner: left };
  }

  function apply(
    entry: Entry<Inner>,
    stamped: StampedChange<MapChange<InnerChange>>,
  ): Entry<Inner> | NeedsRebuild {
    const { change, role, isEffective, dot, covers } = stamped;
    if (change.kind === 'remove') return role === 'duplicate' ? entry : removeWhere(entry, covers);
    const after = inner.apply(entry.inner, { ...stamped, change: change.then });
    if (after === needsRebuild) return needsRebuild;
    const isLive = isEffective && !onlyRemoves(inner, change.then);
    return { liveChanges: isLive ? withDot(entry.liveChanges, dot) : entry.liveChanges, inner: after };
  }

  function rebuild(
    log: readonly StampedChange<MapChange<InnerChange>>[],
    start: Entry<Inner> = initial,
  ): Entry<Inner> {
    const isRemoved = findRemoved(log, ({ kind }) => kind === 'remove');
    const innerChanges: StampedChange<InnerChange>[] = [];
    const removals = log.filter(({ change, role }) => change.kind === 'remove' && role === 'canonical');
    const before =
      removals.length > 0 ? removeWhere(start, (dot) => removals.some(({ covers }) => covers(dot))) : start;
    assert(before !== needsRebuild, 'a removal has seen everything that a checkpoint contains, or nothing');
    let { liveChanges } = before;
    log.forEach((stamped, at) => {
      const { change, dot } = stamped;
      if (change.kind === 'remove') return;
      const isEffective = stamped.isEffective && isRemoved[at] !== true;
      if (isEffective && !onlyRemoves(inner, change.then)) liveChanges = withDot(liveChanges, dot);
      innerChanges.push({ ...stamped, change: change.then, isEffective });
    });
    return { liveChanges, inner: inner.rebuild(innerChanges, before.inner) };
  }

  const isEmpty = (entry: Entry<Inner>): boolean =>
    entry.liveChanges.size === 0 &&
    (inner.isInitial?.(entry.inner) ?? canonicalText(inner.encode(entry.inner)) === initialInnerText);

  const encode = ({ liveChanges, inner: state }: Entry<Inner>): Json => [
    encodeVector(liveChanges),
    inner.encode(state),
  ];

  function decode(json: Json): Entry<Inner> {
    const [vector, state] = storedArray(json);
    const liveChanges = decodeVector(vector);
    assert(liveChanges !== undefined, 'expected a version vector in a stored map entry');
    return { liveChanges, inner: inner.decode(state as Json) };
  }

  function json({ liveChanges, inner: state }: Entry<Inner>, form: JsonForm): string {
    const ofInner = cachedJson(inner, state, form);
    return form === 'value' ? ofInner : `[${canonicalText(encodeVector(liveChanges))},${ofInner}]`;
  }

  return { initial, apply, removeWhere, rebuild, isEmpty, encode, decode, json };
}
