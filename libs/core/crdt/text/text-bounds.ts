/**
 * Bounds on the work that a text causes (ADR 0053). Only the region that decides a change checks them, so
 * concurrent changes of several regions can exceed them together. `text-update.ts` explains items, clients
 * and origins.
 */
import { compareIDs, type Doc, type Item } from 'yjs';
import { stepsMax } from '../policy.js';
import { rootOf } from './text-document.js';
import { holds } from './text-placement.js';
import type { TextItem } from './text-update.js';

/** Most items in a text, including deleted ones. Each batch visits all of them. */
export const itemsMax = 32_000;
/**
 * Most yjs client ids in a text. Each operation copies a list of all clients, and each state vector has them.
 */
export const clientsMax = 5_000;
/**
 * Most pairs of insertions that compete for a place. 1,000 insertions at one place make about so many. A
 * change beyond this limit fails with `too_large`.
 */
export const competingPairsMax = 500_000;
/** Items and deleted ranges in the update of a client: enough for a whole document. */
export const updateEntriesMax = 2 * itemsMax;

/**
 * Most items that a text may have after a deletion. A deletion within an item makes three of it. So a full
 * text has a reserve, of which each deletion can take a little.
 */
export function itemsMaxAfterDeletion(items: number): number {
  return Math.max(itemsMax, items < 4 * itemsMax ? items + 64 : items);
}

/** The most characters that a splice may delete, and the most that it may insert, to be compared. */
export const comparedLengthMax = 150_000;
/** The steps of a comparison, for each old and each new character. */
export const comparisonStepsPerCharacter = 100;

/**
 * Most places that one splice changes separately. Each adds up to four items, or three in protocol version 2.
 * The last 20% of the items are left to single replacements, so that saves with many places do not fill the
 * text.
 */
export function placesMaxAt(items: number, version: 2 | 3): number {
  return Math.min(1_000, Math.floor((0.8 * itemsMax - items) / (version === 3 ? 4 : 3)));
}

/**
 * Most numbers that the state has for saves that are not stable, which is about 100 KB for each side of a
 * network partition. A further save relies on the whole text, which takes no more space. So a long partition
 * cannot fill the entity.
 */
export const savedNumbersMax = 10_000;
/** What a save counts besides its places. Each concurrent save is compared with it. */
export const numbersPerSave = 40;
/** A save lists this many of the last saves. The retry of an older one can cause a needless conflict. */
export const followedSavesMax = 8;

/**
 * A creation with ids from its content adds a client, and competes with earlier ones for the start.
 *
 * A text reaches this limit through Yjs clients, or if its entity is deleted and created again about this
 * often. A creation then gets the ids of its region, so concurrent creations double the text, without a
 * conflict.
 */
export const clientsMaxAtCreation = 100;

/** The cost of each kind of work, in steps. A step is the visit of one item. */
export const stepsPer = {
  transaction: 500,
  insertedItem: 60,
  split: 80,
  client: 20,
  updateEntry: 10,
  /** A splice passes the items several times. */
  passedItem: 3,
  /** An item is compared by the search of yjs itself, or by `countCompetingPairs`. */
  comparedItem: 10,
  copiedCharacter: 1 / 32,
  /** A split moves the later items in the list of their client. */
  movedItem: 1 / 32,
  /** A line or word is read for a comparison. To compare two of them takes one step. */
  token: 40,
  /** A place that a comparison has found is written. */
  place: 1_000,
} as const;

/**
 * The steps to reorder a forked text, which happens before each operation. A command has room for one
 * operation on the largest text, and for other fields.
 */
export function stepsOfReordering(items: number): number {
  return Math.min(stepsMax / 2, items * (stepsPer.insertedItem + items * stepsPer.comparedItem));
}

/** Whether a new item can add competing pairs, although its origins were neighbours. */
export function meetsOtherClient({ id, origin }: Item | TextItem, right: Item | null | undefined): boolean {
  return !!right && right.id.client !== id.client && compareIDs(right.origin, origin ?? null);
}

/** An item, and what is known about those that have the same character of it as their left origin. */
interface Parent {
  readonly item: Item | null;
  /** Places above it at which a search passes all of it. */
  readonly searchedAbove: number;
  /** Concurrent items in the text up to it. */
  readonly concurrentBefore: number;
  lastChild: Item | undefined;
  changesOfClient: number;
  isSearched: boolean;
}

/**
 * Counts the pairs of insertions that compete for a place. The count is the same for any order and any split
 * of the updates.
 *
 * Left origins make the items a tree, and the text is its preorder. The search for the place of an item
 * passes its siblings and their descendants. So it competes with its siblings, and with the concurrent items
 * below them. An item directly before one of its own client needs no search.
 */
export function countCompetingPairs(document: Doc): number {
  let pairs = 0;
  let concurrent = 0;
  const parentOf = (item: Item | null, searchedAbove: number): Parent => ({
    item,
    searchedAbove,
    concurrentBefore: concurrent,
    lastChild: undefined,
    changesOfClient: 0,
    isSearched: false,
  });
  const path: Parent[] = [];
  let parent = parentOf(null, 0);
  for (let item = rootOf(document)._start; item !== null; item = item.right) {
    while (parent.item !== null && !holds(parent.item, item.origin)) parent = path.pop() as Parent;
    let sibling: Item | null | undefined = parent.lastChild;
    if (!sibling || !compareIDs(sibling.origin, item.origin)) {
      // Within an item, the next character is the first child.
      sibling = parent.item && !compareIDs(parent.item.lastId, item.origin) ? parent.item : null;
      parent.changesOfClient = 0;
      parent.isSearched = false;
    }
    if (sibling && !compareIDs(sibling.rightOrigin, item.id)) {
      concurrent += 1;
      pairs += concurrent - parent.concurrentBefore + parent.searchedAbove;
      // A search ends early only at a sibling with the same right origin.
      parent.isSearched ||= !compareIDs(sibling.rightOrigin, item.rightOrigin);
    } else if (sibling && sibling.id.client !== item.id.client) {
      pairs += parent.changesOfClient;
      parent.changesOfClient += 1;
    }
    parent.lastChild = item;
    path.push(parent);
    parent = parentOf(item, parent.searchedAbove + Number(parent.isSearched));
  }
  return pairs;
}
