/**
 * One request for one entity. `begin` runs in a transaction before it, and `finish` in one after it. Both are pure.
 *
 * The names in backticks before comments are those of the rules in ADR 0034.
 */
import type { HttpFailure } from './environment.js';
import { targetOf } from './preview.js';
import {
  add,
  cleared,
  createChange,
  isDisposable,
  isPending,
  replacedValues,
  shownValue,
  textUpdateOf,
  withRejection,
  type Change,
  type EntityRecord,
  type StoredRejection,
  type TextCodec,
} from './record.js';
import { covers, intersection, isEqual } from './values.js';
import {
  hashOfText,
  syncChangesMax,
  type Heartbeat,
  type SyncChange,
  type SyncRequest,
  type SyncResponse,
  type SyncResult,
} from './wire.js';

export interface Round {
  readonly name: string;
  readonly request: Omit<SyncRequest, 'user'>;
}

export interface RoundStart {
  /** Unique among all tabs. */
  readonly name: string;
  readonly newKey: () => string;
  /** The text fields that this tab can merge. */
  readonly textFields: readonly string[];
}

export interface RoundEnd {
  /** True if regions had been behind `after` for `behindMillisMax` when the request began. */
  readonly hasWaited: boolean;
  readonly codec: TextCodec | undefined;
}

type Reason = Pick<StoredRejection, 'reason' | 'code'>;

/** How long a browser waits for a region that is behind. A region that is staler than this may be missing changes that still exist. */
export const behindMillisMax = 5_000;
const requestBytesMax = 65_536;
const keptMax = 100;
/** The Yjs state vector of an empty document. */
const noStateVector = 'AA==';
/** The service responds with these before it executes anything. */
const statusesWithoutEffect = [400, 401, 403, 413, 429];

export function isFresh({ stalenessMs }: Pick<Heartbeat, 'stalenessMs'>): boolean {
  return stalenessMs !== null && stalenessMs <= behindMillisMax;
}

export function begin(record: EntityRecord, start: RoundStart): { record: EntityRecord; round: Round } {
  const { type, id, after, fields, changesMax = syncChangesMax } = record;
  const sent = new Map<Change, Change>();
  const changes: SyncChange[] = [];
  let bytes = 0;
  // Without the description, the browser cannot tell which changes need `observed`.
  for (const change of fields ? record.changes : []) {
    if (change.dot) continue;
    const { kind, operations } = change;
    const needsObserved = change.key === undefined && isBasedOnRead(record, change);
    const observed = needsObserved ? observedBy(record, change) : change.observed;
    // `key`
    const key = change.key ?? start.newKey();
    const onWire = { key, kind, operations, ...(observed && { observed }) };
    bytes += new TextEncoder().encode(JSON.stringify(onWire)).length;
    if (sent.size > 0 && (needsObserved || sent.size >= changesMax || bytes > requestBytesMax)) break;
    changes.push(onWire);
    sent.set(change, { ...change, key, observed, tries: change.tries + 1 });
  }
  const texts = Object.fromEntries(
    start.textFields.map((field) => [field, stateVectorToSend(record, field)]),
  );
  return {
    record: { ...record, round: start.name, changes: record.changes.map((one) => sent.get(one) ?? one) },
    round: {
      name: start.name,
      request: { type, id, after, changes, ...(start.textFields.length > 0 && { texts }) },
    },
  };
}

function hasSplice({ fields }: EntityRecord, { operations }: Change): boolean {
  return operations.some((one) => {
    const { definition, operation } = targetOf(fields, one);
    return definition.kind === 'text' && operation.op === 'splice';
  });
}

function isBasedOnRead(record: EntityRecord, change: Change): boolean {
  return hasSplice(record, change) || replacedValues(record.fields, null, change.operations).length > 0;
}

/** `observed`: the present version only if the fields still have the values that the user replaced. */
function observedBy(record: EntityRecord, change: Change): Change['seen'] {
  const present = replacedValues(record.fields, record.value, change.operations);
  return !hasSplice(record, change) && isEqual(present, change.saw) ? record.seen : change.seen;
}

/** `hash`: a text that differs is loaded whole, when no change is pending. */
function stateVectorToSend({ texts, changes }: EntityRecord, field: string): string {
  const text = texts[field];
  return text === undefined || (text.differs && !changes.some(isPending)) ? noStateVector : text.stateVector;
}

export function finish(
  record: EntityRecord,
  round: Round,
  response: SyncResponse | HttpFailure,
  end: RoundEnd,
): EntityRecord {
  // `round`
  if (record.round !== round.name) return record;
  if ('status' in response) return afterStatus(record, round, response.status, end);
  // `erased`
  if ('erased' in response)
    return {
      ...cleared(record, record.fields),
      after: response.erased,
      rejections: isDisposable(record) ? [] : [response.rejection],
    };
  if ('denied' in response) return afterDenial(withAttempts(record, round, []), response.denied, end);

  let next = withFields(withAttempts(record, round, response.outcomes), response);
  if (response.isBehind) {
    // `after`, `wait`
    if (!end.hasWaited) return { ...next, isBehind: true };
    // `resend`
    const isMissingInRegion = ({ dot }: Change): boolean =>
      !!dot && !covers(response.seen, { [dot.actor]: dot.seq });
    next = {
      ...next,
      changes: next.changes.map((one) => (isMissingInRegion(one) ? { ...one, dot: undefined } : one)),
    };
  }
  next = { ...next, after: response.seen, isBehind: false, denied: undefined };
  const [merged, strings] = withTexts(next, round, response, end);
  next = afterOutcomes(merged, round, response, end);
  // `doubt`
  if (next.changes.some(({ tries, dot }) => tries > 0 && !dot)) return next;
  return withValue(next, { ...response, value: response.value && { ...strings, ...response.value } });
}

/** Notes the dots, and takes back the attempt of each change that this request certainly did not store. */
function withAttempts(
  record: EntityRecord,
  { request }: Round,
  outcomes: SyncResult['outcomes'],
): EntityRecord {
  const positions = new Map(request.changes.map(({ key }, at) => [key, at]));
  const changes = record.changes.map((change) => {
    const at = positions.get(change.key ?? '');
    if (at === undefined) return change;
    const outcome = outcomes[at];
    if (outcome && 'dot' in outcome) return { ...change, dot: outcome.dot };
    const mayBeStored = outcome && ('failed' in outcome || ('rejected' in outcome && outcome.isUndecided));
    return mayBeStored ? change : { ...change, tries: change.tries - 1 };
  });
  return { ...record, changes };
}

/** Changes that were made before the first description get their bases now, and are merged. */
function withFields(record: EntityRecord, { fields }: SyncResult): EntityRecord {
  if (record.fields) return { ...record, fields };
  let described: EntityRecord = { ...record, fields, changes: [] };
  for (const edit of record.changes) {
    const needsValue = replacedValues(fields, null, edit.operations).length > 0;
    described = add(described, {
      change: createChange(described, needsValue ? shownValue(described) : null, edit),
    });
  }
  return described;
}

/** `ack`: stored changes stop being pending in the transaction that takes a value which contains them. */
function withValue(record: EntityRecord, { value, seen, conflicts, session }: SyncResult): EntityRecord {
  const stored = record.changes.filter(({ dot }) => dot);
  const kept = stored.slice(-keptMax).map((change) => ({ ...change, isInValue: true, saw: [] }));
  const unsent = record.changes.filter(({ dot }) => !dot);
  const changesMax = unsent.length > 0 ? record.changesMax : undefined;
  return { ...record, value, seen, conflicts, session, changesMax, changes: [...kept, ...unsent] };
}

/** Also returns the confirmed string of each text in the response. */
function withTexts(
  record: EntityRecord,
  { request }: Round,
  response: SyncResult,
  { codec }: RoundEnd,
): [EntityRecord, Record<string, string>] {
  const [texts, resets] = [{ ...record.texts }, { ...record.resets }];
  const strings: Record<string, string> = {};
  for (const [field, { update, hash }] of Object.entries(response.texts ?? {})) {
    if (codec === undefined) break;
    const own = texts[field];
    const merged = codec.load(own ? [own.document, update] : [update]);
    // `hash`. A stale region may only be missing what it will receive.
    const mayReplace =
      request.texts?.[field] === noStateVector && isFresh(response) && !record.changes.some(isPending);
    const { text, ...document } =
      mayReplace && hashOfText(merged.text) !== hash ? codec.load([update]) : merged;
    if (text !== merged.text) resets[field] = (resets[field] ?? 0) + 1;
    texts[field] = { ...document, seen: response.seen, differs: !mayReplace && hashOfText(text) !== hash };
    strings[field] = text;
  }
  return [{ ...record, texts, resets }, strings];
}

/** Handles the change at which the service stopped. */
function afterOutcomes(
  record: EntityRecord,
  { request }: Round,
  response: SyncResult,
  end: RoundEnd,
): EntityRecord {
  const at = response.outcomes.findIndex((outcome) => !('dot' in outcome));
  const outcome = response.outcomes[at];
  const change = outcome && record.changes.find(({ key }) => key === request.changes[at]?.key);
  if (!outcome || !change) return record;
  if ('missingDependency' in outcome) return afterMissingDependency(record, change, response, end);
  if (!('rejected' in outcome)) return record;
  // A new key cannot store it twice: no attempt was executed, or it is a Yjs update, which is idempotent.
  if (outcome.code === 'mutation_expired' && (change.tries === 0 || textUpdateOf(change)))
    return replace(record, change, { ...change, key: undefined });
  return reject(record, change, { reason: outcome.rejected, code: outcome.code }, end);
}

/**
 * The browser continues in a region that does not have what the change is based on. The browser has waited for 5 s. So if the region is fresh, no
 * region will ever have it: it was lost with a database, together with every stored attempt of this change.
 */
function afterMissingDependency(
  record: EntityRecord,
  change: Change,
  response: SyncResult,
  end: RoundEnd,
): EntityRecord {
  const isLost = isFresh(response);
  const { observed } = change;
  const field = textUpdateOf(change)?.field;
  if (field !== undefined) {
    const [own, theirs] = [record.texts[field], response.texts?.[field]];
    // A tab with Yjs decides.
    if (!own || !theirs || !end.codec) return record;
    // `relay`
    const update = end.codec.relay(own.document, theirs.stateVector);
    if (update !== undefined && update !== textUpdateOf(change)?.update) {
      const operations = [{ field, op: 'update', update }];
      const relay = createChange(record, null, { id: `${record.round}`, kind: 'update', operations });
      return replace(record, change, relay, change);
    }
  } else if (observed && covers(response.seen, observed)) {
    return record;
  } else if (observed && !hasSplice(record, change)) {
    // A lower version replaces fewer values. It also gives another mutation id, so no attempt of the change may be stored.
    const lowered = { ...change, observed: intersection(observed, response.seen) };
    return change.tries === 0 || isLost ? replace(record, change, lowered) : record;
  }
  // The region may have caught up between the change and the read. So only the second such response decides.
  if (!isLost || !change.wasDependencyMissing)
    return replace(record, change, { ...change, wasDependencyMissing: isLost });
  return reject(
    record,
    change,
    { reason: 'This edit is based on text that was lost.', code: 'precondition_failed' },
    end,
  );
}

function afterStatus(record: EntityRecord, round: Round, status: number, end: RoundEnd): EntityRecord {
  if (!statusesWithoutEffect.includes(status)) return record;
  const next = withAttempts(record, round, []);
  const { changes } = round.request;
  const first = changes[0] && next.changes.find(({ key }) => key === changes[0]?.key);
  if (!first || (status !== 400 && status !== 413)) return next;
  if (changes.length > 1) return { ...next, changesMax: changes.length >> 1 };
  const reason =
    status === 413
      ? { reason: 'The change is too large.', code: 'too_large' }
      : { reason: 'The change is malformed.', code: 'invalid_request' };
  return reject({ ...next, changesMax: undefined }, first, reason, end);
}

/** Rejects all changes that are not stored, and removes everything that was read. */
function afterDenial(record: EntityRecord, denied: string, end: RoundEnd): EntityRecord {
  let next = record;
  for (const change of record.changes)
    if (!change.dot && next.changes.includes(change))
      next = reject(next, change, { reason: denied, code: 'permission_denied' }, end);
  return { ...cleared(next), rejections: next.rejections, denied };
}

function replace(record: EntityRecord, change: Change, ...others: readonly Change[]): EntityRecord {
  return { ...record, changes: record.changes.flatMap((one) => (one === change ? others : [one])) };
}

function reject(record: EntityRecord, change: Change, reason: Reason, { codec }: RoundEnd): EntityRecord {
  // `reset`: Yjs cannot take one update back, and later ones refer to it.
  const field = change.isInValue ? undefined : textUpdateOf(change)?.field;
  const isOfText = (one: Change): boolean => field !== undefined && textUpdateOf(one)?.field === field;
  const later = record.changes.slice(record.changes.indexOf(change) + 1);
  const rejected = [change, ...later.filter((one) => isOfText(one) && !one.dot && !one.isInValue)];
  const rejection = {
    id: change.id,
    kind: change.kind,
    operations: rejected.flatMap(({ operations }) => operations),
    ...reason,
    // `tries`
    isUndecided: rejected.some(({ tries }) => tries > 0),
  };
  const next = { ...record, changes: record.changes.filter((one) => !rejected.includes(one)) };
  if (field === undefined) return withRejection(next, rejection);
  const updates = record.changes.filter(isOfText).map((one) => textUpdateOf(one)?.update);
  const text = codec?.load(
    [record.texts[field]?.document, ...updates].filter((one) => one !== undefined),
  ).text;
  const resets = { ...record.resets, [field]: (record.resets[field] ?? 0) + 1 };
  return withRejection({ ...next, resets }, { ...rejection, text });
}
