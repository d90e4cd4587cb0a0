import { canonicalText, compareUtf8 } from '../../encoding/canonical-json.js';
import { ChunkedMap } from '../../encoding/chunked-map.js';
import type { Json } from '../../encoding/json.js';
import { parseJson } from '../../encoding/parse-json.js';
import { joinMembers, jsonOfChunks } from '../cached-json.js';
import { checkValue, type StoredValues } from '../check-value.js';
import type { Decision, MergePolicy, Operation, ValueSchema } from '../policy.js';
import { storedObject } from '../state-codec.js';
import { hasExactly, invalidValue, isStorable, unknownOperation, wrongArguments } from '../validation.js';
import { attemptsByKey } from '../writes.js';
import { conflictsOfEntries } from './conflicts-of-entries.js';
import {
  addWins,
  removeWins,
  type AddWins,
  type PresencePolicy,
  type RemoveWins,
  type SetOperation,
} from './presence.js';

/**
 * An add-wins (observed-remove) set: a removal removes only the adds it had seen, so a concurrent add wins.
 *
 * The state keeps the dots of the adds per element. An add replaces the dots of the adds it has seen.
 *
 * Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012, arXiv:1210.3368.
 *
 * @param schema checks the elements that clients add. Default: any scalar is valid.
 */
export function addWinsSet(schema?: ValueSchema): MergePolicy<ObservedRemoveSet<AddWins>, SetChange> {
  return observedRemoveSet('add-wins-set', 'awset', addWins, schema);
}

/**
 * A remove-wins set: a removal wins over all adds that had not seen it. An element is in the set if a single
 * add had seen every removal of the element (PROTOCOL §11).
 *
 * Source: Bieniusa et al., "Brief Announcement: Semantics of Eventually Consistent Replicated Sets",
 * DISC 2012.
 *
 * @param schema checks the elements that clients add. Default: any scalar is valid.
 */
export function removeWinsSet(schema?: ValueSchema): MergePolicy<ObservedRemoveSet<RemoveWins>, SetChange> {
  return observedRemoveSet('remove-wins-set', 'rwset', removeWins, schema);
}

/** A JSON scalar other than `null`. `1` and `"1"` are different elements. */
type Element = string | number | boolean;

export interface SetChange {
  readonly op: SetOperation;
  readonly element: Element;
}

/** The presence of each element, by its canonical JSON text. */
export type ObservedRemoveSet<Presence> = ChunkedMap<Presence>;

function observedRemoveSet<Presence>(
  name: string,
  code: string,
  presencePolicy: PresencePolicy<Presence>,
  schema?: ValueSchema,
): MergePolicy<ObservedRemoveSet<Presence>, SetChange> {
  type State = ObservedRemoveSet<Presence>;
  const { conflictsOf } = presencePolicy;
  const presenceAt = (state: State, key: string): Presence => state.get(key) ?? presencePolicy.initial;
  const withPresence = (state: State, key: string, presence: Presence): State =>
    state.with(key, presencePolicy.isEmpty(presence) ? undefined : presence);
  const presentKeys = (state: State): readonly string[] =>
    [...state]
      .filter(([, presence]) => presencePolicy.isPresent(presence))
      .map(([key]) => key)
      .sort(compareUtf8);
  return {
    name,
    code,
    description: { name, ...(schema && { schema: schema.description }) },
    valueSchema: schema,
    replacesObserved: false,

    initial: () => new ChunkedMap(),
    isInitial: (state) => state.isEmpty,
    decide(state, operation, { isRestoring }) {
      const has = (element: Element): boolean => state.get(canonicalText(element)) !== undefined;
      const storedFor = (value: Element): StoredValues => {
        if (isRestoring) return 'all';
        return presencePolicy.isPresent(presenceAt(state, canonicalText(value))) ? [{ value }] : [];
      };
      const decision = decide({ name, schema, has, storedFor }, operation);
      if (decision.kind === 'rejected' || decision.change.op === 'remove') return decision;
      const presence = presenceAt(state, canonicalText(decision.change.element));
      return { ...decision, carried: presencePolicy.carriedByAdd(presence) };
    },
    readChange,
    writeChange: ({ op, element }): Json => (op === 'add' ? { add: element } : { remove: element }),

    evolve(state, stamped) {
      const { op, element } = stamped.change;
      const key = canonicalText(element);
      return withPresence(state, key, presencePolicy.evolve(presenceAt(state, key), op, stamped));
    },
    link(state, attempts) {
      for (const [key, atKey] of attemptsByKey(attempts, ({ element }) => canonicalText(element))) {
        const operations = atKey.map((one) => ({ ...one, changes: one.changes.map(({ op }) => op) }));
        state = withPresence(state, key, presencePolicy.link(presenceAt(state, key), operations));
      }
      return state;
    },
    remove(state, { event }) {
      const left: [string, Presence][] = [];
      for (const [key, before] of state) {
        const presence = presencePolicy.remove(before, event);
        if (!presencePolicy.isEmpty(presence)) left.push([key, presence]);
      }
      return ChunkedMap.from(left);
    },
    showsWrite: ({ chunks }) =>
      chunks.some((chunk) => chunk.some(({ value }) => presencePolicy.isPresent(value))),
    scopeOf: ({ op, element }) => ({
      path: [canonicalText(element)],
      removes: op === 'remove' ? presencePolicy.removes : 'nothing',
    }),
    winnersOver: (state, { op, element }) =>
      presencePolicy.winnersOver(presenceAt(state, canonicalText(element)), op),

    isNoop(state, { change: { op, element } }) {
      const presence = state.get(canonicalText(element));
      return (presence !== undefined && presencePolicy.isPresent(presence)) === (op === 'add');
    },
    ...(conflictsOf && {
      conflictsAt: (state: State, path: readonly string[]) => conflictsOfEntries(state, path, conflictsOf),
    }),

    value: (state) => presentKeys(state).map((key) => parseJson(key) as Json),
    encode: (state) =>
      Object.fromEntries([...state].map(([key, presence]) => [key, presencePolicy.encode(presence)])),
    decode: (json): State =>
      ChunkedMap.from(
        Object.entries(storedObject(json)).map(([key, presence]) => [key, presencePolicy.decode(presence)]),
      ),
    json(state, form) {
      const members = jsonOfChunks(this, state, form, (chunk) =>
        canonicalText(this[form](new ChunkedMap([chunk]))).slice(1, -1),
      );
      if (form === 'encode') return `{${joinMembers(members)}}`;
      return `[${mayDifferInOrder(members) ? presentKeys(state).join() : joinMembers(members)}]`;
    },
  };
}

/**
 * Whether the elements may need sorting again. Chunks are sorted by UTF-16, and the value by UTF-8. These
 * orders differ only between a surrogate and a higher code unit.
 */
function mayDifferInOrder(texts: readonly string[]): boolean {
  return [/[\ue000-\uffff]/, /[\ud800-\udfff]/].every((units) => texts.some((text) => units.test(text)));
}

interface DecidingSet {
  readonly name: string;
  readonly schema: ValueSchema | undefined;
  readonly has: (element: Element) => boolean;
  readonly storedFor: (element: Element) => StoredValues;
}

function decide({ name, schema, has, storedFor }: DecidingSet, operation: Operation): Decision<SetChange> {
  if (operation.op !== 'add' && operation.op !== 'remove') {
    return unknownOperation(name, operation, ['add', 'remove']);
  }
  const wrong = wrongArguments(operation, ['element']);
  if (wrong) return wrong;
  const { op, element } = operation;
  if (!isElement(element)) {
    return invalidValue('/element', 'An element must be a string, a number or a boolean.');
  }
  if (!schema) return { kind: 'accepted', change: { op, element } };
  const checked = checkValue(schema, element, storedFor(element));
  if (checked.kind === 'valid' && isElement(checked.value))
    return { kind: 'accepted', change: { op, element: checked.value } };
  // Elements that an earlier version of the value schema accepted can be removed.
  if (op === 'remove' && has(element)) return { kind: 'accepted', change: { op, element } };
  const detail =
    checked.kind === 'invalid'
      ? checked.message
      : 'The value schema must return a string, a number or a boolean.';
  return invalidValue('/element', detail);
}

function readChange(json: Json): SetChange | undefined {
  if (hasExactly(json, ['add']) && isElement(json.add)) return { op: 'add', element: json.add };
  if (hasExactly(json, ['remove']) && isElement(json.remove)) return { op: 'remove', element: json.remove };
  return undefined;
}

function isElement(json: Json | undefined): json is Element {
  return ['string', 'number', 'boolean'].includes(typeof json) && isStorable(json as Json);
}
