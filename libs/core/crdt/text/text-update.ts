import { updateBytesMax } from '../../policies/text.js';
import { idsFrom, type ClockRange, type IdRange, type IdRanges } from './id-ranges.js';

/*
 * The binary updates of yjs, the CRDT for texts. This folder uses its terms:
 *
 * - A client is one writer. It numbers the characters that it inserts with its clock, so client and clock are
 *   a character's id.
 * - An item is a run of characters with consecutive ids. A deleted item loses its characters, and keeps its
 *   ids and its position.
 * - The origin and the right origin of an item are the ids of its neighbours when it was typed. Unlike an
 *   index, they stay valid after concurrent edits.
 * - An update has new items, and the ids of deleted characters.
 */

/** The only root of a document. Clients edit `doc.getText('text')`. */
export const textRoot = 'text';

/**
 * The greatest accepted clock. It is more than any document needs, and far below 2^53, where doubles lose
 * integers.
 */
const clockMax = 2 ** 40;

export interface ItemId {
  readonly client: number;
  readonly clock: number;
}

/** A run of characters that were typed together, or a run of deleted ones. */
export interface TextItem {
  readonly id: ItemId;
  /** The length in UTF-16 code units. */
  readonly length: number;
  readonly isDeleted: boolean;
  readonly origin: ItemId | undefined;
  readonly rightOrigin: ItemId | undefined;
  /** Offsets of its characters in the update. Deleted items have no characters. */
  readonly bytes: ClockRange | undefined;
  /** The characters of an item that comes from a document, and so has no `bytes`. */
  readonly characters?: string;
}

/** A parsed yjs update. The items of a client follow each other without a gap. */
export interface TextUpdate {
  readonly bytes: Uint8Array;
  readonly items: readonly TextItem[];
  /** Ids of all items in the update, whether they are new to a document or not. */
  readonly itemIds: IdRanges;
  /** Everything that the update deletes: its delete set, and the items that it carries as deleted. */
  readonly deleted: IdRanges;
}

/** What an event does to a text. */
export interface TextChange {
  readonly update: TextUpdate;
  /** The encoded update, if it is known. */
  readonly base64?: string;
  /**
   * A hash of the characters that a splice has replaced and inserted. Absent for the update of a Yjs client,
   * and before protocol version 2.
   */
  readonly digest?: number;
  /** True if the ids come from the characters, so that other commands can have the same ones. */
  readonly isCreation?: true;
}

/** An update, or a part of one, that is applied to a document. */
export type TextEdit = Pick<TextUpdate, 'bytes' | 'items' | 'deleted'>;

/**
 * Parses a yjs update (version 1) of a plain text. Returns `undefined` for any other bytes and never throws.
 *
 * yjs itself trusts its input: it allocates memory by the counts in the update, and accepts any content type
 * under any root. This parser accepts only characters and deleted items under the one root, so an update is
 * fully checked before it reaches a document (INV-14).
 *
 * @param entriesMax items and deleted ranges together
 */
export function readTextUpdate(bytes: Uint8Array, entriesMax = Infinity): TextUpdate | undefined {
  if (bytes.length > updateBytesMax) return undefined;
  const cursor: Cursor = { bytes, at: 0, entriesLeft: entriesMax, isValid: true };
  const items = readItems(cursor);
  const deleteSet = readDeleteSet(cursor);
  if (!cursor.isValid || cursor.at !== bytes.length) return undefined;
  const deletedItems = items.filter(({ isDeleted }) => isDeleted).map(rangeOf);
  return {
    bytes,
    items,
    itemIds: idsFrom(items.map(rangeOf)),
    deleted: idsFrom([...deleteSet, ...deletedItems]),
  };
}

function rangeOf({ id, length }: TextItem): IdRange {
  return { client: id.client, clocks: [id.clock, id.clock + length] };
}

/** The characters of an item, one code unit per clock. */
export function charactersOf(update: TextEdit, { bytes, characters = '' }: TextItem): string {
  return bytes === undefined ? characters : decodeUtf8(update.bytes.subarray(...bytes));
}

/** An update that only deletes these items; `undefined` if there are none. */
export function deletionOf(ids: IdRanges): Uint8Array | undefined {
  if (ids.size === 0) return undefined;
  const bytes: number[] = [0];
  writeCount(bytes, ids.size);
  for (const client of [...ids.keys()].sort((a, b) => b - a)) {
    const ranges = ids.get(client) ?? [];
    writeCount(bytes, client);
    writeCount(bytes, ranges.length);
    for (const [from, to] of ranges) {
      writeCount(bytes, from);
      writeCount(bytes, to - from);
    }
  }
  return Uint8Array.from(bytes);
}

/** An update with the first characters of a client. They follow `origin`, and have no right origin. */
export function insertionOf(client: number, origin: ItemId | undefined, characters: string): Uint8Array {
  const encoded = new TextEncoder().encode(characters);
  // One client with one item, which begins at clock 0.
  const head = [1, 1];
  writeCount(head, client);
  head.push(0, origin ? content.string | hasOrigin : content.string);
  const parent = origin ? [origin.client, origin.clock] : [1, rootBytes.length, ...rootBytes];
  for (const count of [...parent, encoded.length]) writeCount(head, count);
  // The last byte stays 0, for an empty delete set.
  const bytes = new Uint8Array(head.length + encoded.length + 1);
  bytes.set(head);
  bytes.set(encoded, head.length);
  return bytes;
}

/** An update without items and deletions. */
export const emptyUpdate = Uint8Array.of(0, 0);

interface Cursor {
  readonly bytes: Uint8Array;
  at: number;
  entriesLeft: number;
  /** False after the first error; values read afterwards are meaningless. */
  isValid: boolean;
}

function readItems(cursor: Cursor): readonly TextItem[] {
  const items: TextItem[] = [];
  const clients = new Set<number>();
  for (let groups = readCount(cursor); groups > 0 && cursor.isValid; groups -= 1) {
    let count = readEntryCount(cursor);
    const client = readCount(cursor);
    let clock = readCount(cursor);
    if (count === 0 || clients.has(client)) cursor.isValid = false;
    clients.add(client);
    for (; count > 0 && cursor.isValid; count -= 1) {
      const item = readItem(cursor, { client, clock });
      items.push(item);
      clock += item.length;
      if (clock > clockMax) cursor.isValid = false;
    }
  }
  return items;
}

const content = { deleted: 1, string: 4 } as const;
const hasOrigin = 0x80;
const hasRightOrigin = 0x40;

function readItem(cursor: Cursor, id: ItemId): TextItem {
  const info = readByte(cursor);
  const origin = (info & hasOrigin) === 0 ? undefined : readId(cursor);
  const rightOrigin = (info & hasRightOrigin) === 0 ? undefined : readId(cursor);
  if (origin === undefined && rightOrigin === undefined) readRoot(cursor);
  if (isAhead(origin, id) || isAhead(rightOrigin, id)) cursor.isValid = false;
  const kind = info & ~(hasOrigin | hasRightOrigin);
  if (kind === content.deleted) {
    const length = readCount(cursor);
    if (length === 0) cursor.isValid = false;
    return { id, length, isDeleted: true, origin, rightOrigin, bytes: undefined };
  }
  if (kind !== content.string) cursor.isValid = false;
  const bytes = readText(cursor);
  const length = cursor.isValid ? utf16LengthOf(cursor.bytes.subarray(...bytes)) : undefined;
  if (length === undefined || length === 0) cursor.isValid = false;
  return { id, length: length ?? 0, isDeleted: false, origin, rightOrigin, bytes };
}

/** True for a reference to the client's own later items, on which yjs throws. */
function isAhead(reference: ItemId | undefined, id: ItemId): boolean {
  return reference !== undefined && reference.client === id.client && reference.clock >= id.clock;
}

function readRoot(cursor: Cursor): void {
  const isNamed = readCount(cursor) === 1;
  const name = cursor.bytes.subarray(...readText(cursor));
  // Compared as bytes, because the name in a hostile update may be invalid UTF-8.
  const isOurs = name.length === rootBytes.length && name.every((byte, at) => byte === rootBytes[at]);
  if (!isNamed || !isOurs) cursor.isValid = false;
}

const rootBytes = Uint8Array.from(textRoot, (letter) => letter.charCodeAt(0));

/**
 * Requires ascending, non-empty ranges per client, as yjs writes them. It throws on others when it encodes
 * them again.
 */
function readDeleteSet(cursor: Cursor): readonly IdRange[] {
  const ranges: IdRange[] = [];
  for (let groups = readCount(cursor); groups > 0 && cursor.isValid; groups -= 1) {
    const client = readCount(cursor);
    let last = 0;
    for (let count = readEntryCount(cursor); count > 0 && cursor.isValid; count -= 1) {
      const from = readCount(cursor);
      const to = from + readCount(cursor);
      if (from < last || to === from || to > clockMax) cursor.isValid = false;
      ranges.push({ client, clocks: [from, to] });
      last = to;
    }
  }
  return ranges;
}

/** The lists of a client cost as much as several of their entries. */
const entriesPerClient = 3;

function readEntryCount(cursor: Cursor): number {
  const count = readCount(cursor);
  cursor.entriesLeft -= entriesPerClient + count;
  if (cursor.entriesLeft < 0) cursor.isValid = false;
  return count;
}

function readId(cursor: Cursor): ItemId {
  return { client: readCount(cursor), clock: readCount(cursor) };
}

/** Offsets of a string that is preceded by its length. */
function readText(cursor: Cursor): ClockRange {
  const length = readCount(cursor);
  const from = cursor.at;
  if (length > cursor.bytes.length - from) cursor.isValid = false;
  else cursor.at += length;
  return [from, cursor.at];
}

function readByte(cursor: Cursor): number {
  const byte = cursor.bytes[cursor.at];
  cursor.at += 1;
  if (byte === undefined) cursor.isValid = false;
  return byte ?? 0;
}

/** Reads an unsigned LEB128 integer. Longer encodings than necessary are invalid. */
function readCount(cursor: Cursor): number {
  let value = 0;
  for (let scale = 1; ; scale *= 128) {
    const byte = readByte(cursor);
    value += (byte & 0x7f) * scale;
    if (value > Number.MAX_SAFE_INTEGER || (byte === 0 && scale > 1)) cursor.isValid = false;
    if (byte < 0x80 || !cursor.isValid) return cursor.isValid ? value : 0;
  }
}

function writeCount(bytes: number[], value: number): void {
  let left = value;
  while (left > 0x7f) {
    bytes.push(0x80 | (left % 128));
    left = Math.floor(left / 128);
  }
  bytes.push(left);
}

/**
 * Length in UTF-16 code units, the unit of yjs, of valid UTF-8 text; `undefined` for invalid UTF-8 and for
 * text with U+0000, which Postgres cannot store.
 *
 * Source: Unicode 15, table 3-7, "Well-Formed UTF-8 Byte Sequences".
 */
export function utf16LengthOf(bytes: Uint8Array): number | undefined {
  let units = 0;
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at] ?? 0;
    const size = sizeOf(first);
    if (size === 0 || first === 0 || at + size > bytes.length) return undefined;
    if (size > 1 && !isSecond(first, bytes[at + 1] ?? 0)) return undefined;
    for (let next = at + 2; next < at + size; next += 1) {
      if (((bytes[next] ?? 0) & 0xc0) !== 0x80) return undefined;
    }
    units += size === 4 ? 2 : 1;
    at += size;
  }
  return units;
}

/** Length in bytes of the character that begins with this byte; 0 if none can. */
function sizeOf(first: number): number {
  if (first < 0x80) return 1;
  if (first < 0xc2) return 0;
  if (first < 0xe0) return 2;
  if (first < 0xf0) return 3;
  return first < 0xf5 ? 4 : 0;
}

/** Checks the second byte, which excludes surrogates, overlong forms and code points above U+10FFFF. */
function isSecond(first: number, second: number): boolean {
  if (first === 0xe0) return second >= 0xa0 && second <= 0xbf;
  if (first === 0xed) return second >= 0x80 && second <= 0x9f;
  if (first === 0xf0) return second >= 0x90 && second <= 0xbf;
  if (first === 0xf4) return second >= 0x80 && second <= 0x8f;
  return second >= 0x80 && second <= 0xbf;
}

/** Node and browsers have these. The types of ECMAScript do not. */
declare const TextEncoder: new () => { encode(text: string): Uint8Array };
declare const TextDecoder: new (label: string, options: object) => { decode(bytes: Uint8Array): string };
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** Decodes UTF-8 that `utf16LengthOf` accepted. */
export function decodeUtf8(bytes: Uint8Array): string {
  return utf8.decode(bytes);
}
