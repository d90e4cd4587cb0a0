/** The steps of a round for live texts. Documents, updates and state vectors are base64. */
import * as Y from 'yjs';
import type { FieldOperation } from '@atoll/api/types.js';
import { decodeBase64, encodeBase64 } from '@atoll/core/encoding/base64.js';
import { hashOfText } from '../wire.js';
import { isPending, textUpdateOf, updatesOf } from './change.js';
import { createChange, withReplacement, withTextReset, type EntityRecord, type TextSync } from './record.js';
import { isFresh } from './round.js';

/** The name of the text in the document of a field. */
export const root = 'text';
/** The client ids of regions start here. A region rejects new characters with such an id from a client. */
export const regionClientMin = 2 ** 32;
/** The Yjs state vector of an empty document. */
const noStateVector = 'AA==';
/**
 * Maximum length of a merged update, in base64 characters. It has to pass firewalls, of which some accept
 * only 8 KB.
 */
const mergedUpdateLengthMax = 4_096;

export const textSync: TextSync = {
  combine(first, second) {
    if (typeof first.update !== 'string' || typeof second.update !== 'string') return undefined;
    if (first.update.length + second.update.length > mergedUpdateLengthMax) return undefined;
    const updates = [first.update, second.update].map(bytesOf);
    return updates.every(isWellFormed)
      ? { ...second, update: encodeBase64(Y.mergeUpdates(updates)) }
      : undefined;
  },

  stateVectors(record, observedFields) {
    const editedFields = record.changes.filter(isPending).flatMap((one) => textUpdateOf(one)?.field ?? []);
    const fields = [...new Set([...observedFields, ...editedFields])];
    if (fields.length === 0) return undefined;
    return Object.fromEntries(fields.map((field) => [field, stateVectorToSend(record, field)]));
  },

  withTexts(record, request, response) {
    const strings: Record<string, string> = {};
    let next = record;
    for (const [field, inRegion] of Object.entries(response.texts ?? {})) {
      const { update } = inRegion;
      const own = record.texts[field];
      const merged = load(own ? [own.document, update] : [update]);
      // The browser may have edits that the region is missing. Deleted characters show only in the state
      // vector, but later edits would refer to them.
      const differs =
        hashOfText(merged.text) !== inRegion.hash || merged.stateVector !== inRegion.stateVector;
      // A stale region may still receive those edits. A fresh region never will, so its document replaces
      // that of the browser.
      const isWholeDocument = request.texts?.[field] === noStateVector;
      const mayReplace = isWholeDocument && isFresh(response) && !record.changes.some(isPending);
      const { text, document, stateVector } = differs && mayReplace ? load([update]) : merged;
      if (text !== merged.text || stateVector !== merged.stateVector) next = withTextReset(next, field);
      const confirmed = { document, stateVector, seen: response.seen, differs: differs && !mayReplace };
      next = { ...next, texts: { ...next.texts, [field]: confirmed } };
      strings[field] = text;
    }
    return { record: next, strings };
  },

  retryEdit(record, change, response) {
    const edit = textUpdateOf(change);
    if (edit === undefined) return undefined;
    const inBrowser = record.texts[edit.field];
    const inRegion = response.texts?.[edit.field];
    if (!inBrowser || !inRegion) return record;
    const update = missingPart(inBrowser.document, inRegion.stateVector);
    if (update === undefined || update === edit.update) return undefined;
    const operations = [{ field: edit.field, op: 'update', update }];
    const missingText = createChange(record, null, { id: `${record.round}`, kind: 'update', operations });
    return withReplacement(record, change, { ...missingText, version: change.version }, change);
  },

  typedText({ texts, changes }, field) {
    const updates = [texts[field]?.document ?? [], ...changes.map((change) => updatesOf(change, field))];
    return load(updates.flat()).text;
  },

  withSplicesAsUpdates(record, field, client) {
    const writing = record.changes.filter(({ operations }) => operations.some((one) => one.field === field));
    const isConvertible = writing.every(
      (change) => change.state === 'waiting' && change.tries === 0 && updatesOf(change, field).length === 0,
    );
    if (record.value || writing.length === 0 || !isConvertible) return record;
    const doc = new Y.Doc();
    doc.clientID = client;
    const text = doc.getText(root);
    const convert = (operation: FieldOperation): FieldOperation => {
      const { op, index, delete: count = 0, insert = '' } = operation;
      if (operation.field !== field || op !== 'splice' || typeof insert !== 'string') return operation;
      if (!(Number(index) >= 0 && Number(index) + Number(count) <= text.length)) return operation;
      const before = Y.encodeStateVector(doc);
      text.delete(Number(index), Number(count));
      text.insert(Number(index), insert);
      return { field, op: 'update', update: encodeBase64(Y.encodeStateAsUpdate(doc, before)) };
    };
    const changes = record.changes.map((one) => ({ ...one, operations: one.operations.map(convert) }));
    return { ...record, changes };
  },
};

/**
 * If a text differs from that of the region, the browser requests the whole document as soon as no change is
 * pending.
 */
function stateVectorToSend({ texts, changes }: EntityRecord, field: string): string {
  const text = texts[field];
  return text === undefined || (text.differs && !changes.some(isPending)) ? noStateVector : text.stateVector;
}

function load(updates: readonly string[]): Record<'document' | 'stateVector' | 'text', string> {
  const doc = documentOf(updates);
  return {
    document: encodeBase64(Y.encodeStateAsUpdate(doc)),
    stateVector: encodeBase64(Y.encodeStateVector(doc)),
    text: doc.getText(root).toString(),
  };
}

/**
 * The part of the document that the state vector does not cover; `undefined` if that is nothing, or if only a
 * region may write it.
 */
function missingPart(document: string, stateVector: string): string | undefined {
  const update = Y.encodeStateAsUpdate(documentOf([document]), bytesOf(stateVector));
  const clients = [...Y.parseUpdateMeta(update).from.keys()];
  const mayRelay = clients.length > 0 && clients.every((client) => client < regionClientMin);
  return mayRelay ? encodeBase64(update) : undefined;
}

function bytesOf(base64: string): Uint8Array {
  return decodeBase64(base64) ?? new Uint8Array();
}

/** Skips a malformed update, which only `change` can have added. The region rejects it. */
export function apply(doc: Y.Doc, update: string, origin?: unknown): void {
  const bytes = bytesOf(update);
  if (isWellFormed(bytes)) Y.applyUpdate(doc, bytes, origin);
}

function isWellFormed(update: Uint8Array): boolean {
  try {
    Y.decodeUpdate(update);
    return true;
  } catch {
    return false;
  }
}

function documentOf(updates: readonly string[]): Y.Doc {
  const doc = new Y.Doc();
  for (const update of updates) apply(doc, update);
  return doc;
}
