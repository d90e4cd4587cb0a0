import {
  emptyVector,
  encodeVector,
  union,
  withDot,
  type VersionVector,
} from '../../clocks/version-vector.js';
import { decodeBase64, encodeBase64 } from '../../encoding/base64.js';
import { canonicalText } from '../../encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '../../encoding/json.js';
import { objectJson } from '../cached-json.js';
import {
  hasSeen,
  type Attempt,
  type ClusterView,
  type FieldConflict,
  type JsonForm,
  type Stamp,
  type StampedChange,
  type UnreadEvents,
} from '../policy.js';
import { decodeStoredVector, storedArray, storedNumber, storedObject, storedString } from '../state-codec.js';
import { decodeIds, encodeIds, noIds, unionOfIds, type IdRanges } from './id-ranges.js';
import {
  decodeInsertion,
  encodeInsertion,
  followDeletions,
  linkInsertions,
  removeInsertions,
  type RetriedInsertion,
} from './retried-insertions.js';
import { carriedStable } from './saved-places.js';
import { emptyContent, TextContent } from './text-content.js';
import {
  creationsAfterWrite,
  creationsInConflict,
  decodeTextCreation,
  encodeTextCreation,
  unseenCreations,
  withCreation,
  type TextCreation,
} from './text-creations.js';
import { quotedText } from './text-document.js';
import { conflictOfSaves, decodeSaves, encodeSaves, noSaves, savesAfter, type Saves } from './text-saves.js';
import { deletionOf, readTextUpdate, type TextChange } from './text-update.js';

/*
 * yjs merges the edits of a text, but knows nothing of deleted entities, removed map keys or retried
 * commands. This state adds what those need. Each of them becomes a deletion of characters in the same
 * document, and never a new document: a concurrent edit can still arrive, and refers to the old characters as
 * its neighbours.
 */

export interface TextState {
  /**
   * The items and their characters. Deleted items keep their position, because later items may refer to them.
   */
  readonly content: TextContent;
  /** The items that any change has carried. Usually one range per client. */
  readonly ids: IdRanges;
  /**
   * Each actor's last edit or removal that no removal had seen. A splice is outdated if its client has not
   * read them.
   */
  readonly edits: VersionVector;
  /** The events that removals had seen. Further attempts of their commands are removed too. */
  readonly removed: VersionVector;
  /** The insertions of retried splices. Usually there are none. */
  readonly retried: readonly RetriedInsertion[];
  /** The creations with ids from their content that no removal had seen. */
  readonly creations: readonly TextCreation[];
  /** The saves of a whole text that a concurrent one can still meet, and their conflicts. */
  readonly saves: Saves;
}

export const emptyText: TextState = {
  content: emptyContent,
  ids: noIds,
  edits: emptyVector,
  removed: emptyVector,
  retried: [],
  creations: [],
  saves: noSaves,
};

export function evolveText(
  state: TextState,
  { change: { update, digest = 0, isCreation }, event, carried, isLost }: StampedChange<TextChange>,
): TextState {
  const content = state.content.updated(update);
  const ids = unionOfIds(state.ids, update.itemIds);
  if (isLost) return { ...state, ids, content: withDeleted(content, update.itemIds) };
  const edits = withDot(state.edits, event.dot);
  const creations = isCreation
    ? withCreation(state.creations, event, digest)
    : creationsAfterWrite(state.creations, event);
  const { saves, hidden } = savesAfter(state.saves, update, { event, carried });
  const next = { ...state, content: withDeleted(content, hidden), ids, edits, creations, saves };
  if (state.retried.length === 0 || update.deleted.size === 0) return next;
  const { retried, deleted } = followDeletions(state.retried, update.deleted, event);
  return { ...next, content: withDeleted(next.content, deleted), retried };
}

/**
 * Links only the attempts with the same operations. Other updates could carry characters that earlier events
 * have inserted.
 */
export function linkText(state: TextState, attempts: readonly Attempt<TextChange>[]): TextState {
  const digest = attempts.find(({ isAdded }) => isAdded)?.event.mutation.digest;
  const equalAttempts = attempts.filter(({ event }) => event.mutation.digest === digest);
  if (equalAttempts.length < 2) return state;
  const { retried, deleted } = linkInsertions(
    state.retried,
    state.content,
    equalAttempts,
    state.saves.recent,
  );
  return withoutRemovedAttempts({ ...state, content: withDeleted(state.content, deleted), retried });
}

function withoutRemovedAttempts(state: TextState): TextState {
  const { retried, deleted } = removeInsertions(state.retried, state.removed);
  return { ...state, content: withDeleted(state.content, deleted), retried };
}

/**
 * A yjs update that deletes all items, as base64. It also drops the stable saves, because a short word can be
 * guessed from its hash. Only events after the switch to protocol version 3 leave saves.
 *
 * A save keeps the hashes of its new words until an edit or a removal follows its stability. So a text that
 * is deleted before all regions have its last save keeps them, until a further delete, an erasure or a purge.
 */
export function carriedByTextRemoval({ ids, saves }: TextState, cluster?: ClusterView): Json | undefined {
  const bytes = deletionOf(ids);
  if (!bytes) return undefined;
  const stable = carriedStable(saves.recent, cluster);
  return stable ? { deletion: encodeBase64(bytes), ...stable } : encodeBase64(bytes);
}

/** A removal is an edit that deletes what its region had. */
export function removeFromText(state: TextState, { event, carried }: Stamp): TextState {
  const edits = new Map([...state.edits].filter(([actor, seq]) => !hasSeen(event, { actor, seq })));
  const { deletion, stable } = isObject(carried) ? carried : { deletion: carried, stable: undefined };
  const bytes = typeof deletion === 'string' ? decodeBase64(deletion) : undefined;
  const update = bytes && readTextUpdate(bytes);
  const unseen = { ...state, edits, creations: unseenCreations(state.creations, event) };
  if (update?.items.length !== 0) return unseen;
  const left = withoutRemovedAttempts({ ...unseen, removed: union(state.removed, event.context) });
  return evolveText(left, { change: { update }, event, carried: stable && { stable } });
}

/**
 * The one conflict of a text.
 *
 * @param isAbsent two saves that only delete do not bring back an entity, and must not block its purge
 */
export function conflictsOfText(state: TextState, isAbsent = false): readonly FieldConflict[] {
  const creations = creationsInConflict(state.creations);
  const ofSaves = isAbsent ? undefined : conflictOfSaves(state.saves, state.removed);
  if (ofSaves) return [{ ...ofSaves, kept: [...creations, ...ofSaves.kept] }];
  return creations.length > 0 ? [{ path: [], kept: creations, lost: [] }] : [];
}

export function resetText({ content, ids }: TextState): TextState {
  return { ...emptyText, content: withDeleted(content, ids), ids };
}

function withDeleted(content: TextContent, ids: IdRanges): TextContent {
  const bytes = deletionOf(ids);
  return bytes === undefined ? content : content.updated({ bytes, items: [], deleted: ids });
}

/** True if the text may differ from the one that a client has read. */
export function hasUnreadChange({ edits, ids }: TextState, unread: UnreadEvents): boolean {
  for (const [actor, seq] of edits) if (unread.includes({ actor, seq })) return true;
  return unread.hasDelete && ids.size > 0;
}

export function encodeText({
  content,
  ids,
  edits,
  removed,
  retried,
  creations,
  saves,
}: TextState): JsonObject {
  const { items, pending, text } = content.stored;
  const { itemCount: count, isForked } = content;
  // Sorted keys make `canonicalText` faster.
  return {
    content: { count, items, ...(pending !== undefined && { pending }), text },
    ...(creations.length > 0 && { creations: creations.map(encodeTextCreation) }),
    edits: encodeVector(edits),
    ids: encodeIds(ids),
    ...(isForked && { isForked }),
    ...(removed.size > 0 && { removed: encodeVector(removed) }),
    ...(retried.length > 0 && { retried: retried.map(encodeInsertion) }),
    ...(saves.recent.length + saves.clashes.length > 0 && { saves: encodeSaves(saves) }),
  };
}

/** The canonical JSON of the state or the value. It escapes only the characters near the last edits. */
export function textJson(state: TextState, form: JsonForm): string {
  const { stored } = state.content;
  const text = quotedText(stored);
  if (form === 'value') return text;
  const jsonOf = (object: Json | undefined, known: Readonly<Record<string, string>>): string =>
    objectJson(
      Object.entries(object as JsonObject).map(([key, json]) => [
        key,
        known[key] ?? canonicalText(json as Json),
      ]),
    );
  const encoded = encodeText(state);
  return jsonOf(encoded, { content: jsonOf(encoded.content, { items: `"${stored.items}"`, text }) });
}

export function decodeText(json: Json): TextState {
  const {
    content,
    ids = null,
    edits,
    removed = {},
    retried = [],
    creations = [],
    saves = [],
    isForked,
  } = storedObject(json);
  const { count, items, pending, text } = storedObject(content);
  const stored = {
    items: storedString(items),
    ...(pending !== undefined && { pending: storedString(pending) }),
    text: storedString(text),
  };
  return {
    content: new TextContent(stored, storedNumber(count), isForked === true),
    ids: decodeIds(ids),
    edits: decodeStoredVector(edits),
    removed: decodeStoredVector(removed),
    retried: storedArray(retried).map(decodeInsertion),
    creations: storedArray(creations).map(decodeTextCreation),
    saves: decodeSaves(saves),
  };
}
