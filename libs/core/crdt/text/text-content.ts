import {
  applyUpdate,
  ContentString,
  decodeStateVector,
  Doc,
  encodeStateAsUpdate,
  encodeStateVector,
  findIndexSS,
  getState,
  Item,
  type Text,
} from 'yjs';
import { isWithinPair } from '../../policies/text.js';
import { idsFrom, type IdRanges } from './id-ranges.js';
import { holdsMisplaced } from './text-placement.js';
import {
  charactersOf,
  emptyUpdate,
  textRoot,
  type ItemId,
  type TextItem,
  type TextUpdate,
} from './text-update.js';

interface UpdateList {
  readonly update: Uint8Array;
  readonly before: UpdateList | undefined;
}

/**
 * Cached results for the last update that was checked against a value or applied to it. A region checks an update when it
 * decides a command and again when it applies the event; a batch may also be decided twice.
 */
interface CachedChecks {
  readonly update: Uint8Array;
  differs?: boolean;
  misplaces?: boolean;
  result?: UpdateCheck;
  /** The value after the update. Weak, so that a reference to an old value does not keep all later ones in memory. */
  next?: WeakRef<TextContent>;
}

export interface TextDifference {
  /** A yjs update, version 1. */
  readonly update: Uint8Array;
  /** Of the whole text. */
  readonly stateVector: Uint8Array;
}

/**
 * Number of updates after which a value is encoded as one. It limits the cost of `rebuildDocument`. At least the number
 * of commands in a batch, because each batch encodes the value anyway.
 */
const pendingUpdatesMax = 512;

/** Memory of an empty yjs document, and of one of its items without the characters. */
const documentBytes = 3_500;
const itemBytes = 400;

/**
 * The content of a document as an immutable value: its stored bytes and the updates since.
 *
 * The yjs document behind it is mutable and expensive to build. So it belongs to one value at a time: `updated` hands it
 * over to the new value. An older value builds its own document when it is used again.
 */
export class TextContent {
  /** Updates after `stored`, newest first. */
  private readonly pending: UpdateList | undefined;
  private readonly pendingCount: number;
  private ownDocument: Doc | undefined;
  private cachedBytes: Uint8Array | undefined;
  private cachedText: string | undefined;
  private checks: CachedChecks | undefined;

  constructor(
    private readonly stored: Uint8Array,
    pending?: UpdateList,
    pendingCount = 0,
  ) {
    this.pending = pending;
    this.pendingCount = pendingCount;
    if (pending === undefined) this.cachedBytes = stored;
  }

  /** Callers that change the document must then call `handOver`. */
  get document(): Doc {
    return (this.ownDocument ??= this.rebuildDocument());
  }

  get text(): string {
    return (this.cachedText ??= rootOf(this.document).toString());
  }

  /** The whole document as one yjs update (version 1). */
  get bytes(): Uint8Array {
    return (this.cachedBytes ??= encodeStateAsUpdate(this.document));
  }

  /** Of all items, deleted ones included. */
  get ids(): IdRanges {
    const { store } = this.document;
    return idsFrom(
      [...store.clients.keys()].map((client) => ({ client, clocks: [0, getState(store, client)] })),
    );
  }

  /**
   * What a yjs document with this state vector is missing. As always in yjs, that includes all deletions.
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

  /** Estimate of its memory with the document, the text and the bytes, which each read or write creates. */
  get memoryBytes(): number {
    let items = 0;
    for (const { length } of this.document.store.clients.values()) items += length;
    return documentBytes + items * itemBytes + 2 * this.stored.length + 2 * this.text.length;
  }

  /** The cache entry for this value and an update. */
  checksFor(update: Uint8Array): CachedChecks {
    if (this.checks === undefined || !isSameBytes(this.checks.update, update)) this.checks = { update };
    return this.checks;
  }

  /** The content after one more update. */
  updated(update: Uint8Array): TextContent {
    const known = this.checksFor(update).next?.deref();
    if (known !== undefined) return known;
    applyUpdate(this.document, update);
    return this.handOver(update);
  }

  /** Creates the value after an update that the document already contains, and passes the document to it. */
  handOver(update: Uint8Array): TextContent {
    const { document } = this;
    const next = this.append(update, document);
    this.ownDocument = undefined;
    next.ownDocument = document;
    this.checksFor(update).next = new WeakRef(next);
    return next;
  }

  private append(update: Uint8Array, document: Doc): TextContent {
    if (this.cachedBytes !== undefined)
      return new TextContent(this.cachedBytes, { update, before: undefined }, 1);
    if (this.pendingCount === pendingUpdatesMax) return new TextContent(encodeStateAsUpdate(document));
    return new TextContent(this.stored, { update, before: this.pending }, this.pendingCount + 1);
  }

  private rebuildDocument(): Doc {
    const updates: Uint8Array[] = [];
    for (let at = this.pending; at !== undefined; at = at.before) updates.push(at.update);
    updates.push(this.stored);
    // A random guid, the default, costs as much as a small change and is never used.
    const document = new Doc({ guid: '' });
    document.clientID = noClient;
    rootOf(document);
    for (const update of updates.reverse()) applyUpdate(document, update);
    return document;
  }
}

/** An id that no client has. yjs logs a warning and changes `clientID` when a remote update uses the same one. */
const noClient = -1;

export const emptyContent = new TextContent(emptyUpdate);

function rootOf(document: Doc): Text {
  return document.getText(textRoot);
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

export interface Splice {
  /** The yjs client id of the inserted characters. */
  readonly client: number;
  /** In UTF-16 code units, like `remove`. */
  readonly index: number;
  readonly remove: number;
  readonly insert: string;
}

/**
 * Turns a splice into a yjs update.
 *
 * @returns `beyond` if it reaches past the end of the text, `within` if it would split a surrogate pair.
 */
export function spliceToUpdate(content: TextContent, splice: Splice): Uint8Array | 'beyond' | 'within' {
  const { client, index, remove, insert } = splice;
  const { document } = content;
  const root = rootOf(document);
  if (index + remove > root.length) return 'beyond';
  if (isWithinCharacter(root, index) || isWithinCharacter(root, index + remove)) return 'within';
  if (remove === 0 && insert === '') return emptyUpdate;
  let update: Uint8Array = emptyUpdate;
  const keep = (made: Uint8Array): void => {
    update = made;
  };
  document.clientID = client;
  document.on('update', keep);
  document.transact(() => {
    root.delete(index, remove);
    root.insert(index, insert);
  });
  document.off('update', keep);
  document.clientID = noClient;
  // The update was made in this very document, so its items are new and placed correctly.
  content.checksFor(update).differs = false;
  content.checksFor(update).misplaces = false;
  content.handOver(update);
  return update;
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

/**
 * How an update fits a document:
 * - `missing`: it refers to items that the document does not have.
 * - `forked`: it has an item that the document has with other characters or origins. Two writers used one client id.
 * - `foreign`: it has new items of a client id that is reserved.
 * - `misplaced`: it has an item that no editor can have inserted there. Not meaningful for a forked document.
 */
export type UpdateCheck = 'fits' | 'missing' | 'forked' | 'foreign' | 'misplaced';

export function checkUpdate(
  content: TextContent,
  update: TextUpdate,
  isReserved: (client: number) => boolean,
): UpdateCheck {
  const checks = content.checksFor(update.bytes);
  const result = checks.result ?? compareWithDocument(content, update, isReserved);
  checks.result = result;
  return result;
}

function compareWithDocument(
  content: TextContent,
  update: TextUpdate,
  isReserved: (client: number) => boolean,
): UpdateCheck {
  if (differs(content, update)) return 'forked';
  const { store } = content.document;
  for (const [client, ranges] of update.carried) {
    const known = getState(store, client);
    const [first, last] = [ranges[0], ranges.at(-1)];
    if (first === undefined || last === undefined) continue;
    if (first[0] > known) return 'missing';
    if (last[1] > known && isReserved(client)) return 'foreign';
  }
  const end = (client: number): number =>
    Math.max(getState(store, client), update.carried.get(client)?.at(-1)?.[1] ?? 0);
  const exists = (id: ItemId | undefined): boolean => id === undefined || id.clock < end(id.client);
  const isComplete =
    update.items.every(({ origin, rightOrigin }) => exists(origin) && exists(rightOrigin)) &&
    [...update.deleted].every(([client, ranges]) => (ranges.at(-1)?.[1] ?? 0) <= end(client));
  if (!isComplete) return 'missing';
  const hadPendingItems = hasPendingItems(content.document);
  // Applies the update, so it must come after all checks of the document before it.
  const isMisplaced = misplaces(content, update);
  // yjs may be unable to integrate the items of two clients that refer to each other.
  if (hasPendingItems(content.updated(update.bytes).document) && !hadPendingItems) return 'missing';
  return isMisplaced ? 'misplaced' : 'fits';
}

/** True if yjs keeps items or deletions back because they refer to unknown items. */
function hasPendingItems({ store }: Doc): boolean {
  return store.pendingStructs !== null || store.pendingDs !== null;
}

/**
 * True if a misplaced item (see `holdsMisplaced`) is in the document after the update: one of the update, or one that was
 * pending until now. Not meaningful for a forked document.
 *
 * @param bytes the part of the update that is applied
 */
export function misplaces(content: TextContent, update: TextUpdate, bytes = update.bytes): boolean {
  const checks = content.checksFor(bytes);
  return (checks.misplaces ??= findsMisplaced(content, update, bytes));
}

function findsMisplaced(content: TextContent, { carried }: TextUpdate, bytes: Uint8Array): boolean {
  const { document } = content;
  const hadPendingItems = hasPendingItems(document);
  const before = new Map<number, number>();
  for (const client of (hadPendingItems ? document.store.clients : carried).keys()) {
    before.set(client, getState(document.store, client));
  }
  const after = content.updated(bytes).document;
  const clients = [...(hadPendingItems ? after.store.clients : carried).keys()];
  return clients.some((client) => holdsMisplaced(after, client, before.get(client) ?? 0));
}

/**
 * True if an update has an item that the document has with other characters or other origins.
 *
 * An edit within a surrogate pair makes yjs replace both halves by U+FFFD. The replaced and the original characters count
 * as equal, in either order of arrival.
 */
export function hasForkedItem(content: TextContent, update: TextUpdate): boolean {
  return differs(content, update) && findForkedItem(content.document, update, sameOrReplaced);
}

/** As `hasForkedItem`, but replaced characters count as different: the client must first receive the replacement. */
function differs(content: TextContent, update: TextUpdate): boolean {
  // Usually cached: the region compared the update when it decided the command.
  const checks = content.checksFor(update.bytes);
  return (checks.differs ??= findForkedItem(content.document, update, (a, b) => a === b));
}

type SameCharacters = (a: string, b: string) => boolean;

function sameOrReplaced(one: string, other: string): boolean {
  for (let at = 0; at < one.length; at += 1) {
    const [a, b] = [one.charCodeAt(at), other.charCodeAt(at)];
    const isReplaced = (a === replacement && isSurrogate(b)) || (b === replacement && isSurrogate(a));
    if (a !== b && !isReplaced) return false;
  }
  return one.length === other.length;
}

const replacement = 0xfffd;

function isSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdfff;
}

function findForkedItem({ store }: Doc, update: TextUpdate, isSame: SameCharacters): boolean {
  return update.items.some((item) => {
    const { client, clock } = item.id;
    const structs = store.clients.get(client);
    const end = getState(store, client);
    if (structs === undefined || clock >= end) return false;
    const characters = item.isDeleted ? undefined : charactersOf(update, item);
    // A client sends both halves of a pair together. If the document has only the first, it came from another client.
    if (characters !== undefined && isWithinPair(characters, end - clock)) return true;
    for (let at = findIndexSS(structs, clock); at < structs.length; at += 1) {
      const known = structs[at] as (typeof structs)[number];
      if (known.id.clock >= clock + item.length) return false;
      if (known instanceof Item && !agree(known, item, { characters, isSame })) return true;
    }
    return false;
  });
}

/** Compares two runs of characters where they overlap. Deleted items have no characters to compare. */
function agree(
  known: Item,
  item: TextItem,
  { characters, isSame }: { readonly characters: string | undefined; readonly isSame: SameCharacters },
): boolean {
  const from = Math.max(known.id.clock, item.id.clock);
  const to = Math.min(known.id.clock + known.length, item.id.clock + item.length);
  if (!isSameId(originAt(known, from), originAt(item, from))) return false;
  if (!isSameId(known.rightOrigin ?? undefined, item.rightOrigin)) return false;
  if (characters === undefined || !(known.content instanceof ContentString)) return true;
  const knownCharacters = known.content.str.slice(from - known.id.clock, to - known.id.clock);
  return isSame(knownCharacters, characters.slice(from - item.id.clock, to - item.id.clock));
}

function originAt(
  run: Pick<TextItem, 'id'> & { origin: ItemId | null | undefined },
  clock: number,
): ItemId | undefined {
  if (clock > run.id.clock) return { client: run.id.client, clock: clock - 1 };
  return run.origin ?? undefined;
}

function isSameId(a: ItemId | undefined, b: ItemId | undefined): boolean {
  return a?.client === b?.client && a?.clock === b?.clock;
}
