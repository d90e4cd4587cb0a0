/**
 * Two regions can accept different characters with the same id, if one yjs client id writes in both at once.
 * yjs keeps those that arrive first, and does not converge. These rules give the same result in any order, so
 * they need no replay of the log:
 *
 * | two versions of a character differ in | it gets                              |
 * | ------------------------------------- | ------------------------------------ |
 * | the character                         | U+FFFD                               |
 * | the left origin                       | the previous character of its client |
 * | the right origin                      | none                                 |
 *
 * With other origins, items can be misplaced. The text is then forked: its order is computed from all its
 * items, before it is read.
 *
 * Different characters are lost in the text, but the history has both updates.
 */
import {
  compareIDs,
  ContentString,
  createID,
  findIndexSS,
  getItem,
  getItemCleanStart,
  getState,
  transact,
  type Doc,
  type ID,
  type Item,
  type Transaction,
} from 'yjs';
import { getOrPut } from '../../encoding/collections.js';
import { isWithinPair } from '../../policies/text.js';
import { stepsMax } from '../policy.js';
import { noIds } from './id-ranges.js';
import { createDocument, textOf } from './text-document.js';
import { integrate, type Integrated } from './text-integration.js';
import { charactersOf, emptyUpdate, type TextEdit, type TextItem } from './text-update.js';

/** Clocks at which an item of an edit differs from an item of the document. */
interface Mismatch {
  readonly sent: TextItem;
  readonly known: Item;
  readonly from: number;
  readonly to: number;
  /** The characters of the edit, if they differ. Deleted items have none to compare. */
  readonly characters: string | undefined;
  readonly hasOtherOrigin: boolean;
  readonly hasOtherRightOrigin: boolean;
}

/**
 * Finds where an edit contradicts the document. The mismatches of each client are in the order of their
 * clocks.
 */
export function findMismatches({ store }: Doc, edit: TextEdit): readonly Mismatch[] {
  const mismatches: Mismatch[] = [];
  for (const sent of edit.items) {
    const { client, clock } = sent.id;
    const end = Math.min(getState(store, client), clock + sent.length);
    if (clock >= end) continue;
    const items = store.clients.get(client) as Item[];
    const all = charactersOf(edit, sent);
    for (let at = findIndexSS(items, clock), from = clock; from < end; at += 1) {
      const known = items[at] as Item;
      const to = Math.min(end, known.id.clock + known.length);
      const part = all.slice(from - clock, to - clock);
      const characters =
        known.deleted || textOf(known).startsWith(part, from - known.id.clock) ? undefined : part;
      const hasOtherOrigin = !compareIDs(originAt(known, from), originAt(sent, from));
      const hasOtherRightOrigin = !compareIDs(known.rightOrigin, sent.rightOrigin ?? null);
      // A client sends both halves of a pair together. If the document has only the first, it came from
      // another client.
      const hasHalfPair = to === end && isWithinPair(all, end - clock);
      if (characters !== undefined || hasOtherOrigin || hasOtherRightOrigin || hasHalfPair)
        mismatches.push({ sent, known, from, to, characters, hasOtherOrigin, hasOtherRightOrigin });
      from = to;
    }
  }
  return mismatches;
}

/** Applies an edit like `integrate`, and resolves its mismatches by the rules above. */
export function mergeEdit(document: Doc, edit: TextEdit, isForked: boolean): Integrated {
  const mismatches = findMismatches(document, edit);
  const byItem = new Map<Item, Mismatch[]>();
  for (const mismatch of mismatches) getOrPut(byItem, mismatch.known, () => []).push(mismatch);
  for (const [item, ofItem] of byItem) mergeCharacters(item, ofItem);
  const moved = mismatches.filter((one) => one.hasOtherOrigin || one.hasOtherRightOrigin);
  const integrated = integrate(document, edit, {
    forkedStepsMax: isForked || moved.length > 0 ? 0 : undefined,
  });
  if (moved.length === 0) return integrated;
  transact(document, (transaction) => {
    for (const mismatch of moved) mergeOrigins(transaction, mismatch);
  });
  return { ...integrated, isMisplaced: true };
}

function mergeCharacters({ id, content }: Item, mismatches: readonly Mismatch[]): void {
  if (!(content instanceof ContentString)) return;
  const { str: known } = content;
  let merged = '';
  for (const { from, characters = '' } of mismatches) {
    const start = from - id.clock;
    merged += known.slice(merged.length, start);
    merged += characters.replace(/[^]/g, (unit, at: number) =>
      unit === known[start + at] ? unit : '\ufffd',
    );
  }
  content.str = (merged + known.slice(merged.length)).toWellFormed();
}

function mergeOrigins(transaction: Transaction, mismatch: Mismatch): void {
  const { store } = transaction.doc;
  const { sent, from, to, hasOtherOrigin, hasOtherRightOrigin } = mismatch;
  const { client } = sent.id;
  const start = createID(client, from);
  // An origin within a surrogate pair replaces it. That must not depend on which version of the item arrived
  // first.
  const afterOrigin = sent.origin && createID(sent.origin.client, sent.origin.clock + 1);
  for (const id of [afterOrigin, sent.rightOrigin, start, createID(client, to)])
    if (id && id.clock < getState(store, id.client)) getItemCleanStart(transaction, id);
  if (hasOtherOrigin) getItem(store, start).origin = from > 0 ? createID(client, from - 1) : null;
  for (let clock = from; hasOtherRightOrigin && clock < to;) {
    const item = getItem(store, createID(client, clock));
    item.rightOrigin = null;
    clock += item.length;
  }
}

/**
 * A document with the same items, placed as a client places them when it loads the text. Their present order
 * has no influence.
 */
export function reordered({ store }: Doc): Doc {
  const items: TextItem[] = [];
  for (const item of [...store.clients.values()].flat() as Item[]) {
    const { id, length, deleted: isDeleted } = item;
    const [origin, rightOrigin] = [item.origin ?? undefined, item.rightOrigin ?? undefined];
    const [last, characters] = [items.at(-1), textOf(item)];
    // Which runs are split depends on the order of arrival.
    if (last && continues(item, last))
      items[items.length - 1] = {
        ...last,
        length: last.length + length,
        characters: last.characters + characters,
      };
    else items.push({ id, length, isDeleted, origin, rightOrigin, bytes: undefined, characters });
  }
  const document = createDocument();
  integrate(document, { bytes: emptyUpdate, items, deleted: noIds }, { forkedStepsMax: stepsMax });
  document.store.pendingStructs = store.pendingStructs;
  document.store.pendingDs = store.pendingDs;
  return document;
}

function continues({ id, deleted, origin, rightOrigin }: Item, previous: TextItem): boolean {
  return (
    id.client === previous.id.client &&
    deleted === previous.isDeleted &&
    compareIDs(origin, originAt(previous, id.clock)) &&
    compareIDs(rightOrigin, previous.rightOrigin ?? null)
  );
}

function originAt({ id, origin }: Item | TextItem, clock: number): ID | null {
  return clock > id.clock ? createID(id.client, clock - 1) : (origin ?? null);
}
