import {
  ContentString,
  decodeStateVector,
  encodeStateAsUpdate,
  encodeStateVector,
  getItem,
  type Doc,
  type Text,
} from 'yjs';
import { isWithinPair } from '../../policies/text.js';
import { stepsMax } from '../policy.js';
import type { Place } from './changed-places.js';
import { idsFrom, type IdRanges } from './id-ranges.js';
import {
  clientsMax,
  competingPairsMax,
  countCompetingPairs,
  itemsMax,
  itemsMaxAfterDeletion,
  meetsOtherClient,
  stepsOfReordering,
  stepsPer,
} from './text-bounds.js';
import {
  countItems,
  loadDocument,
  noClient,
  rootOf,
  storeDocument,
  type StoredText,
} from './text-document.js';
import { findMismatches, mergeEdit, reordered } from './text-forks.js';
import { integrate, newItemsOf, type Integrated } from './text-integration.js';
import { emptyUpdate, readTextUpdate, type ItemId, type TextEdit, type TextUpdate } from './text-update.js';

/*
 * The problem: the states of entities are immutable, because a command can be rejected and a batch can be
 * decided twice. A yjs document is mutable, and copying it for each keystroke would take time in proportion
 * to the whole text.
 *
 * The idea: a value is a stored form and a list of later edits. The document is only a cache of these, and
 * moves to the newest value:
 *
 *     A: base             B: base + e1             C: base + e1 + e2, has the document
 *
 * If B is used again, it loads `base` and applies e1. `text-update.ts` explains the terms of yjs.
 *
 * Invariants:
 * - `base` and `edits` together always give the same content. `storeEdits` only moves the edits into `base`.
 * - No two values share a document.
 * - `ownDocument`, if present, has that content. Code that changes it must then call `handOver` or
 *   `dropDocument`.
 */

/** Edits, the newest first, with the steps that all of them take. */
interface EditList {
  readonly edit: TextEdit;
  readonly steps: number;
  readonly before: EditList | undefined;
}

/**
 * Cached results for the last update that was checked against a value or applied to it. A region checks an
 * update when it decides a command and again when it applies the event; a batch may also be decided twice.
 */
interface CachedChecks {
  readonly bytes: Uint8Array;
  /** True if the text is the same afterwards. Known once the update is decided. */
  isNoop?: boolean;
  result?: Integrated | Misfit;
  /**
   * The value after the update. Weak, so that a reference to an old value does not keep all later ones in
   * memory.
   */
  next?: WeakRef<TextContent>;
}

export interface TextDifference {
  /** A yjs update, version 1. */
  readonly update: Uint8Array;
  /** The state vector of the whole text. */
  readonly stateVector: Uint8Array;
}

/** Steps of the edits after which a value is encoded. It limits the cost of building its document again. */
const editStepsMax = stepsMax / 4;

/** Memory of an empty yjs document, and of one of its items without the characters. */
const documentBytes = 3_500;
const itemBytes = 400;

/** The content of a document as an immutable value. */
export class TextContent {
  private edits: EditList | undefined;
  private ownDocument: Doc | undefined;
  private checks: CachedChecks | undefined;

  /**
   * @param isForked true after a misplaced item, or two items with the same id and other origins
   *   (`text-forks.ts`)
   * @param length of the text
   */
  constructor(
    private base: StoredText = { items: '', text: '' },
    public itemCount = 0,
    readonly isForked = false,
    readonly length = base.text.length,
  ) {}

  /**
   * The yjs document, which is built on demand. Callers that change the document must then call `handOver` or
   * `dropDocument`.
   */
  get document(): Doc {
    return (this.ownDocument ??= this.rebuildDocument());
  }

  /** The document with its items in the order of the text, even if the text is forked. */
  get orderedDocument(): Doc {
    if (this.isForked) this.storeEdits();
    return this.document;
  }

  get text(): string {
    return this.stored.text;
  }

  get stored(): StoredText {
    this.storeEdits();
    return this.base;
  }

  /** The whole document as one yjs update (version 1). */
  get bytes(): Uint8Array {
    return encodeStateAsUpdate(this.document);
  }

  /** The ids of the deleted items of one client. */
  deletedIdsOf(client: number): IdRanges {
    const items = this.document.store.clients.get(client) ?? [];
    return idsFrom(
      items.flatMap(({ deleted, id: { clock }, length }) =>
        deleted ? { client, clocks: [clock, clock + length] as const } : [],
      ),
    );
  }

  /**
   * The update that a yjs document with this state vector is missing. As always in yjs, that includes all
   * deletions.
   *
   * @param stateVector encoded by yjs; no bytes for an empty document
   * @returns `undefined` if the bytes are no state vector
   */
  differenceFrom(stateVector: Uint8Array): TextDifference | undefined {
    if (stateVector.length > 0 && !isStateVector(stateVector)) return undefined;
    const { document } = this;
    const update = stateVector.length === 0 ? this.bytes : encodeStateAsUpdate(document, stateVector);
    return { update, stateVector: encodeStateVector(document) };
  }

  /** Estimate of its memory with the document, which each write creates. */
  get memoryBytes(): number {
    return documentBytes + this.itemCount * itemBytes + 2 * this.length;
  }

  /** The cache entry for this value and an edit. */
  checksFor({ bytes }: TextEdit): CachedChecks {
    if (!this.checks || !isSameBytes(this.checks.bytes, bytes)) this.checks = { bytes };
    return this.checks;
  }

  /** The content after one more edit. */
  updated(edit: TextEdit): TextContent {
    return (
      this.checksFor(edit).next?.deref() ?? this.handOver(edit, mergeEdit(this.document, edit, this.isForked))
    );
  }

  /** Creates the value after an edit that the document already contains, and passes the document to it. */
  handOver(edit: TextEdit, integrated: Integrated): TextContent {
    const { document, edits: before } = this;
    const isForked = this.isForked || integrated.isMisplaced;
    const next = new TextContent(this.base, countItems(document), isForked, rootOf(document).length);
    const steps = (before?.steps ?? 0) + integrated.steps + stepsOfTransaction(edit);
    next.edits = { edit, steps, before };
    next.ownDocument = document;
    this.dropDocument();
    if (before && steps > editStepsMax) next.storeEdits();
    this.checksFor(edit).next = new WeakRef(next);
    return next;
  }

  dropDocument(): void {
    this.ownDocument = undefined;
  }

  private storeEdits(): void {
    if (!this.edits) return;
    if (this.isForked) {
      this.ownDocument = reordered(this.document);
      this.itemCount = countItems(this.ownDocument);
    }
    this.base = storeDocument(this.document);
    this.edits = undefined;
  }

  private rebuildDocument(): Doc {
    const edits: TextEdit[] = [];
    for (let at = this.edits; at !== undefined; at = at.before) edits.push(at.edit);
    const document = loadDocument(this.base);
    for (const edit of edits.reverse()) mergeEdit(document, edit, this.isForked);
    return document;
  }
}

export const emptyContent = new TextContent();

function stepsOfTransaction({ items, deleted }: TextEdit): number {
  let entries = items.length;
  for (const { length } of deleted.values()) entries += length;
  return stepsPer.transaction + entries * stepsPer.updateEntry;
}

function isStateVector(bytes: Uint8Array): boolean {
  try {
    return [...decodeStateVector(bytes).values()].every(Number.isSafeInteger);
  } catch {
    return false;
  }
}

function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a === b || (a.length === b.length && a.every((byte, at) => byte === b[at]));
}

/** @returns `beyond` if a splice reaches past the end of the text, `within` if it splits a surrogate pair */
export function checkSplice(content: TextContent, { index, remove }: Place): 'beyond' | 'within' | undefined {
  if (index + remove > content.length) return 'beyond';
  const root = rootOf(content.orderedDocument);
  return isWithinCharacter(root, index) || isWithinCharacter(root, index + remove) ? 'within' : undefined;
}

/**
 * Turns the places of a checked splice into one yjs update. Its characters have consecutive ids, as
 * `retried-insertions.ts` needs.
 *
 * @param client the yjs client id of the inserted characters
 * @returns `long` if the update is too large
 */
export function placesToUpdate(
  content: TextContent,
  client: number,
  places: readonly Place[],
  version: 2 | 3,
): (Integrated & { readonly update: TextUpdate }) | Excess | 'long' {
  const delta: object[] = [];
  // yjs throws on an empty deletion at the end of the text.
  const deletionOf = (length: number): readonly object[] => (length > 0 ? [{ delete: length }] : []);
  let [end, removed, inserted] = [0, 0, 0];
  for (const { index, remove, insert } of places) {
    // After the first deleted character, a new word does not compete with an insertion at either end.
    const isInside = version === 3 && remove > 1 && insert !== '';
    const head = isInside ? 1 + Number(isWithinPair(content.text, index + 1)) : remove;
    delta.push({ retain: index - end }, ...deletionOf(head), { insert }, ...deletionOf(remove - head));
    end = index + remove;
    removed += remove;
    inserted += insert.length;
  }
  const document = content.orderedDocument;
  if (inserted > 0 && removed === 0 && content.itemCount >= itemsMax) return 'items';
  const textBefore = removed > 0 && removed === inserted ? content.text : undefined;
  let bytes: Uint8Array = emptyUpdate;
  const keep = (made: Uint8Array): void => {
    bytes = made;
  };
  document.clientID = client;
  document.on('update', keep);
  rootOf(document).applyDelta(delta);
  document.off('update', keep);
  document.clientID = noClient;
  const update = readTextUpdate(bytes);
  if (update === undefined) {
    content.dropDocument();
    return 'long';
  }
  const mayCompete = update.items.some((item) =>
    meetsOtherClient(item, item.rightOrigin && getItem(document.store, item.rightOrigin)),
  );
  const result = checkResult(
    content,
    update,
    { steps: 0, isMisplaced: false, mayCompete },
    { inserts: inserted > 0, textBefore },
  );
  return typeof result === 'string' ? result : { ...result, update };
}

/** The id of the last character that is not deleted. */
export function lastIdOf({ orderedDocument }: TextContent): ItemId | undefined {
  let last: ItemId | undefined;
  for (let item = rootOf(orderedDocument)._start; item !== null; item = item.right)
    if (!item.deleted) last = item.lastId;
  return last;
}

/** True if an index lies within a surrogate pair. An edit there makes yjs replace both halves by U+FFFD. */
function isWithinCharacter(root: Text, index: number): boolean {
  if (index === 0 || index === root.length) return false;
  let left = index;
  for (let item = root._start; item !== null; item = item.right) {
    if (item.deleted || !item.countable) continue;
    if (left < item.length) {
      if (left === 0 || !(item.content instanceof ContentString)) return false;
      return isWithinPair(item.content.str, left);
    }
    left -= item.length;
  }
  return false;
}

/** The bound of `text-bounds.ts` that an update exceeds. */
export type Excess = 'items' | 'clients' | 'competing' | 'steps';

/**
 * Why an update does not fit a document:
 * - `missing`: it refers to items that the document does not have.
 * - `forked`: it has an item that the document has with other characters or origins. Two writers used one
 *   client id.
 * - `foreign`: it has new items of a client id that is reserved.
 */
export type Misfit = 'missing' | 'forked' | 'foreign' | Excess;

export function checkUpdate(
  content: TextContent,
  update: TextUpdate,
  isReserved: (client: number) => boolean,
): Integrated | Misfit {
  const checks = content.checksFor(update);
  return (checks.result ??= compareWithDocument(content, update, isReserved));
}

function compareWithDocument(
  content: TextContent,
  update: TextUpdate,
  isReserved: (client: number) => boolean,
): Integrated | Misfit {
  const document = content.orderedDocument;
  if (findMismatches(document, update).length > 0) return 'forked';
  const { clients } = document.store;
  const newClients = [...update.itemIds.keys()].filter((client) => !clients.has(client)).length;
  if (newClients > 0 && clients.size + newClients > clientsMax) return 'clients';
  const items = newItemsOf(document, update);
  if (items === undefined) return 'missing';
  if (items.some(({ id }) => isReserved(id.client))) return 'foreign';
  const inserts = items.length > 0;
  const deletes = update.deleted.size > 0;
  // A deletion can join items.
  if (inserts && items.length + (deletes ? 0 : content.itemCount) > itemsMax) return 'items';
  const textBefore = inserts && deletes ? content.text : undefined;
  const integrated = integrate(document, update, { items, stepsMax });
  if (integrated.steps <= stepsMax) return checkResult(content, update, integrated, { inserts, textBefore });
  content.dropDocument();
  return 'steps';
}

/**
 * Checks the document of `content`, which already contains the update, and hands it over.
 *
 * @param textBefore needed if the update can change the text without changing its length
 */
function checkResult(
  content: TextContent,
  update: TextUpdate,
  integrated: Integrated,
  { inserts, textBefore }: { readonly inserts: boolean; readonly textBefore: string | undefined },
): Integrated | Excess {
  const next = content.handOver(update, integrated);
  const { document, itemCount, length } = next;
  if (itemCount > (inserts ? itemsMax : itemsMaxAfterDeletion(content.itemCount))) return 'items';
  const needsCount = integrated.mayCompete && itemCount ** 2 > competingPairsMax;
  if (needsCount && countCompetingPairs(document) > competingPairsMax) return 'competing';
  content.checksFor(update).isNoop =
    length === content.length && (textBefore === undefined || textBefore === next.text);
  return {
    ...integrated,
    steps:
      integrated.steps +
      stepsOfTransaction(update) +
      (content.isForked ? stepsOfReordering(itemCount) : 0) +
      document.store.clients.size * stepsPer.client +
      itemCount * (stepsPer.passedItem + (needsCount ? stepsPer.comparedItem : 0)) +
      length * stepsPer.copiedCharacter,
  };
}
