import { expect, it } from 'vitest';
import * as Y from 'yjs';
import { encodeBase64 } from '@atoll/core/encoding/base64.js';
import type { SyncOutcome, SyncResult } from '../wire.js';
import type { Change } from './change.js';
import { createChange, emptyRecord, type EntityRecord } from './record.js';
import { begin, finish } from './round.js';
import { root, textSync } from './text-sync.js';

const seen = { us: 1 };
const nothing = new Y.Doc();
const encodingOf = (doc: Y.Doc) => ({
  document: encodeBase64(Y.encodeStateAsUpdate(doc)),
  stateVector: encodeBase64(Y.encodeStateVector(doc)),
});

/**
 * The browser shows "ab", and has typed the "b". It sends that edit again, to a region that has lost both
 * characters.
 */
function withLostText(): EntityRecord {
  const doc = new Y.Doc();
  doc.getText(root).insert(0, 'a');
  const before = Y.encodeStateVector(doc);
  doc.getText(root).insert(1, 'b');
  const operations = [
    { field: 'body', op: 'update', update: encodeBase64(Y.encodeStateAsUpdate(doc, before)) },
  ];
  const texts = { body: { ...encodingOf(doc), seen, differs: false } };
  const record = {
    ...emptyRecord({ type: 'note', id: '1' }),
    fields: {},
    value: { body: 'ab' },
    seen,
    texts,
  };
  const edit: Change = {
    ...createChange(record, null, { id: 'b', kind: 'update', operations }),
    state: 'sent',
    key: 'first',
    dot: undefined,
    tries: 1,
    isInValue: true,
  };
  return { ...record, changes: [edit] };
}

function afterOutcome(before: EntityRecord, outcome: SyncOutcome): EntityRecord {
  const { document: update, stateVector } = encodingOf(nothing);
  const response: SyncResult = {
    outcomes: [outcome],
    value: {},
    texts: { body: { update, stateVector, hash: '' } },
    seen,
    conflicts: [],
    isBehind: false,
    stalenessMs: 0,
    session: 'token',
    digest: '',
    fields: {},
  };
  const { record, round } = begin(before, {
    name: 'round',
    newKey: () => 'second',
    now: { wallMillis: 0 },
    endedCreations: new Set(),
  });
  return finish(record, round, response, { hasWaited: true, textSync }).record;
}

it('rejects a saved edit together with the lost text that it needs, and does not send them for ever', () => {
  const withText = afterOutcome(withLostText(), { missingDependency: true });
  expect(withText.changes).toHaveLength(2);
  const { changes, rejections } = afterOutcome(withText, { rejected: 'No.', code: 'permission_denied' });
  expect(changes).toEqual([]);
  expect(rejections).toMatchObject([{ code: 'permission_denied', text: 'ab', isUndecided: true }]);
});
