import { compareDots, type Dot, dotKey } from '../clocks/dot.js';
import {
  compare,
  covers,
  decodeVector,
  encodeVector,
  emptyVector,
  type VersionVector,
} from '../clocks/version-vector.js';
import type { Dependencies } from '../sessions/dependencies.js';
import { assert } from '../encoding/assert.js';
import { decodeSession, encodeSession } from '../sessions/session-token.js';
import { shardsMax } from '../events/sharding.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { parseJson } from '../encoding/parse-json.js';
import { cachedJson, objectJson } from '../crdt/cached-json.js';
import type { AttemptsByDot } from '../crdt/duplicates.js';
import { type EntityType, type Field, fieldOf } from './entity-type.js';
import type { ReadContext } from '../crdt/policy.js';
import { decodeHeads, encodeHeads, type Heads } from '../crdt/heads.js';
import { decodeDot, encodeDot, storedArray, storedNumber, storedObject } from '../crdt/state-codec.js';
import type { FieldChange } from '../events/event.js';
import { definitionOf } from '../policies/definition-of.js';
import { isRegister } from '../policies/policy-definition.js';

/** What the erasures of an entity have erased (PROTOCOL §17). */
export interface Erased {
  /** The last erasure of each actor. */
  readonly by: VersionVector;
  /** The applied events that had not seen all of these, which includes the erasures. */
  readonly events: VersionVector;
}

/**
 * Compact state of an entity (PROTOCOL §4): everything that reads need, and just enough to apply ordinary
 * events.
 *
 * Immutable. Equal `seen` vectors mean equal values (INV-4), but parts that no read shows may differ.
 */
export interface EntityState {
  /** All applied events, duplicates included. */
  readonly seen: VersionVector;
  /** See `writtenVersion`. Absent until the first erasure or event of bookkeeping. */
  readonly written?: VersionVector;
  /** Number of applied events, duplicates included. */
  readonly events: number;
  /**
   * Per actor, the last update that added something and that no delete removed. The entity exists while this is not
   * empty.
   */
  readonly liveUpdates: VersionVector;
  /**
   * The deletes that did not happen before another delete, sorted by dot. With delete-wins, an update has an
   * effect only if it has seen all of them. With update-wins, such an update is concurrent with no delete.
   */
  readonly deletes: readonly Dot[];
  /** The updates that added something, and that no later such update or delete has seen. They show conflicts with deletes. */
  readonly heads: Heads;
  /** State per field. Fields without changes are absent. */
  readonly fields: ReadonlyMap<string, unknown>;
  /**
   * Commands with several events: for the key of each event's dot, the dots of all of them, the canonical one
   * first. Usually empty.
   */
  readonly attempts: ReadonlyMap<string, readonly Dot[]>;
  /** Absent if the entity was never erased. */
  readonly erased?: Erased;
  /**
   * Unstable dependencies of the applied events; absent if there are none. Not part of the value: they are
   * added to the session tokens of causal reads, and may differ between regions.
   */
  readonly dependencies?: Dependencies | undefined;
  /**
   * Only after decoding: the stored state has a field of another revision, or one that this process does not know, or a delete may
   * have removed such a field. The entity has to be computed again from its log before it changes.
   */
  readonly isOutdated?: true;
}

export const emptyEntity: EntityState = {
  seen: emptyVector,
  events: 0,
  liveUpdates: emptyVector,
  deletes: [],
  heads: [],
  fields: new Map(),
  attempts: new Map(),
};

/** Per actor, the last applied write or erasure. Bookkeeping (PROTOCOL §11) and erased writes do not count. */
export function writtenVersion({ written, seen }: EntityState): VersionVector {
  return written ?? seen;
}

/** Whether the entity had this version, and was not written since. */
export function isUnchangedSince(state: EntityState, version: VersionVector): boolean {
  return covers(state.seen, version) && covers(version, writtenVersion(state));
}

/**
 * The entity's value: all declared fields. A field without a value shows its default.
 *
 * @param context the reading region, for responses to clients. Without it, the value is the same in all
 *   regions.
 * @returns `undefined` if the entity does not exist
 */
export function entityValue(
  type: EntityType,
  state: EntityState,
  context?: ReadContext,
): JsonObject | undefined {
  if (state.liveUpdates.size === 0) return undefined;
  const reader = context && type.consistency === 'strong' ? { ...context, isStrong: true } : context;
  const shown: [string, Json][] = [];
  for (const [name, { policy, fallback }] of type.fields) {
    const field: unknown = state.fields.has(name) ? state.fields.get(name) : policy.initial();
    const value = reader && policy.localValue ? policy.localValue(field, reader) : policy.value(field);
    shown.push([name, value === null && fallback !== undefined ? fallback : value]);
  }
  return Object.fromEntries(shown);
}

/**
 * The value that is stored beside the state, for SQL views and indexes. It has only the fields that have a value of their own, so
 * it stays correct when a release adds a field or changes a default. For a missing field, reads show `unwrittenValue`.
 *
 * @returns `undefined` if the entity does not exist
 */
export function storedValue(type: EntityType, state: EntityState): JsonObject | undefined {
  if (state.liveUpdates.size === 0) return undefined;
  const stored: [string, Json][] = [];
  for (const [name, field] of state.fields) {
    const { policy } = fieldOf(type, name);
    const value = policy.value(field);
    // A custom policy can begin with another value than null.
    if (value !== null || unwrittenValue({ policy }) !== null) stored.push([name, value]);
  }
  return Object.fromEntries(stored);
}

/** The canonical JSON of `storedValue`. It lists only the parts of a large state that have changed. */
export function cachedValueJson(type: EntityType, state: EntityState): string | undefined {
  if (state.liveUpdates.size === 0) return undefined;
  return objectJson(
    [...state.fields].flatMap(([name, field]) => {
      const { policy } = fieldOf(type, name);
      const json = cachedJson(policy, field, 'value');
      return json !== 'null' || unwrittenValue({ policy }) !== null ? [[name, json] as const] : [];
    }),
  );
}

/** What reads show for a field without changes: its default, or the first value of its policy. */
export function unwrittenValue({ policy, fallback = null }: Field): Json {
  return policy.value(policy.initial()) ?? fallback;
}

/**
 * Encodes the state as JSON. Equal states have the same canonical text. `liveUpdates` is omitted if it equals
 * `seen`, which is the case until the first delete or duplicate.
 */
export function encodeEntity(type: EntityType, state: EntityState): JsonObject {
  const { seen, events, liveUpdates, dependencies, erased, written } = state;
  const areAllLive = liveUpdates === seen || compare(liveUpdates, seen) === 'equal';
  const encoded: [string, Json][] = [];
  for (const [name, field] of state.fields) {
    const { policy, revision } = fieldOf(type, name);
    encoded.push([storedName(name, revision), policy.encode(field)]);
  }
  const attempts = attemptsOfCommands(state.attempts).map((group) => group.map(encodeDot));
  const deletes = state.deletes.toSorted(compareDots).map(encodeDot);
  const fields = Object.fromEntries(encoded);
  const heads = encodeHeads(state.heads);
  const revisions = deletes.length > 0 ? revisionsOf(type) : 0;
  // Keys are in canonical order, which makes `canonicalText` fast.
  if (!dependencies && !erased && !written && areAllLive && revisions === 0)
    return { attempts, deletes, events, fields, heads, seen: encodeVector(seen) };
  return {
    attempts,
    deletes,
    ...(dependencies && { dependencies: encodeSession(dependencies) }),
    ...(erased && { erased: [encodeVector(erased.by), encodeVector(erased.events)] }),
    events,
    fields,
    heads,
    ...(!areAllLive && { liveUpdates: encodeVector(liveUpdates) }),
    ...(revisions > 0 && { revisions }),
    seen: encodeVector(seen),
    ...(written && { written: encodeVector(written) }),
  };
}

/** The canonical JSON of `encodeEntity`. It encodes only the parts of a large state that have changed. */
export function cachedStateJson(type: EntityType, state: EntityState): string {
  const fields = [...state.fields].map(([name, field]) => {
    const { policy, revision } = fieldOf(type, name);
    return [storedName(name, revision), cachedJson(policy, field, 'encode')] as const;
  });
  const others = Object.entries(encodeEntity(type, { ...state, fields: emptyEntity.fields }));
  return objectJson(
    others.map(([key, json]) => [key, key === 'fields' ? objectJson(fields) : canonicalText(json as Json)]),
  );
}

/** A field is stored under its name, with the revision of its policy. Names have no dot. */
export function storedName(name: string, revision: number | undefined): string {
  return revision === undefined ? name : `${name}.${revision}`;
}

/**
 * The sum of the revisions of all fields, which is stored in a state with deletes. A delete can remove a field from the state. The
 * policy of that field still decides which conflicts the entity has, and whether it exists.
 */
export function revisionsOf({ fields }: EntityType): number {
  let sum = 0;
  for (const { revision = 0 } of fields.values()) sum += revision;
  return sum;
}

const noAttempts: readonly (readonly Dot[])[] = [];

/** The dots of each command with several attempts, once per command, the canonical one first. */
function attemptsOfCommands(attempts: AttemptsByDot): readonly (readonly Dot[])[] {
  if (attempts.size === 0) return noAttempts;
  const groups: (readonly Dot[])[] = [];
  for (const [key, group] of attempts) {
    const [canonical] = group;
    if (canonical !== undefined && dotKey(canonical) === key) groups.push(group);
  }
  return groups.sort(([a], [b]) => compareDots(a as Dot, b as Dot));
}

/**
 * Version of what `encodeEntity` returns. A verification compares only regions with the same one. `decodeEntity` must
 * read all earlier forms: base snapshots cannot be computed again.
 */
export const storedFormat = 6;

/** Decodes a state that this region encoded itself. Malformed data throws an `InvariantViolation`. */
export function decodeEntity(type: EntityType, json: Json): EntityState {
  const stored = storedObject(json);
  const attempts = new Map<string, readonly Dot[]>();
  for (const group of storedArray(stored.attempts)) {
    const dots = storedArray(group).map(decodeDot);
    for (const dot of dots) attempts.set(dotKey(dot), dots);
  }
  const fields = new Map<string, unknown>();
  const deletes = storedArray(stored.deletes).map(decodeDot);
  let isOutdated = deletes.length > 0 && (stored.revisions ?? 0) !== revisionsOf(type);
  for (const [key, field] of Object.entries(storedObject(stored.fields))) {
    const [name = ''] = key.split('.');
    const known = type.fields.get(name);
    if (known && storedName(name, known.revision) === key) fields.set(name, known.policy.decode(field));
    else isOutdated = true;
  }
  const seen = decodeStoredVector(stored.seen);
  return {
    seen,
    events: storedNumber(stored.events),
    liveUpdates: stored.liveUpdates === undefined ? seen : decodeStoredVector(stored.liveUpdates),
    deletes,
    heads: decodeHeads(stored.heads),
    fields,
    attempts,
    ...(stored.dependencies !== undefined && { dependencies: decodeDependencies(stored.dependencies) }),
    ...(stored.erased !== undefined && { erased: decodeErased(stored.erased) }),
    ...(stored.written !== undefined && { written: decodeStoredVector(stored.written) }),
    ...(isOutdated && { isOutdated }),
  };
}

/** The parts of a stored state that a read needs besides the value. It skips the fields in the canonical text, without parsing them. */
export function decodeVersions(text: string): Pick<EntityState, 'seen' | 'erased' | 'dependencies'> {
  // Before and after the fields, no nested key with one of these names has an object.
  const rest = text.slice(0, text.indexOf(',"fields":{')) + text.slice(text.lastIndexOf(',"seen":{'));
  const { seen, erased, dependencies } = storedObject(parseJson(rest) as Json);
  return {
    seen: decodeStoredVector(seen),
    ...(erased !== undefined && { erased: decodeErased(erased) }),
    ...(dependencies !== undefined && { dependencies: decodeDependencies(dependencies) }),
  };
}

function decodeErased(json: Json): Erased {
  const [by, events] = storedArray(json);
  return { by: decodeStoredVector(by), events: decodeStoredVector(events) };
}

function decodeDependencies(json: Json): Dependencies {
  const dependencies = decodeSession(json, shardsMax);
  assert(dependencies !== undefined, 'stored dependencies are cursors by shard');
  return dependencies;
}

function decodeStoredVector(json: Json | undefined): VersionVector {
  const vector = decodeVector(json);
  assert(vector !== undefined, 'a stored version vector is an object of seqs');
  return vector;
}

/**
 * Whether the value no longer shows any of these applied changes, because other writes or a delete replaced
 * them. Changes of counters, sets and text accumulate and are never superseded.
 */
export function isSuperseded(type: EntityType, state: EntityState, changes: readonly FieldChange[]): boolean {
  // Each comparison with a register encodes its value. Its last change has replaced the others.
  const last = new Map(changes.map((change) => [change.field, change]));
  const counts = (change: FieldChange): boolean =>
    change === last.get(change.field) ||
    !isRegister(definitionOf(type.fields.get(change.field)?.policy.description));
  return changes.length > 0 && !changes.some((change) => counts(change) && isShown(type, state, change));
}

function isShown(type: EntityType, state: EntityState, { field, change }: FieldChange): boolean {
  const policy = type.fields.get(field)?.policy;
  if (policy?.isVisible === undefined) return true;
  const read: unknown = policy.readChange(change);
  if (read === undefined) return true;
  return policy.isVisible(state.fields.has(field) ? state.fields.get(field) : policy.initial(), read);
}
