/**
 * What all tabs of a user store about one entity, and how a new change enters it. `round.ts` takes the changes from there.
 *
 * ```
 * waiting ──key──▶ unanswered ──dot──▶ stored ──value taken──▶ kept (the last 100; not pending)
 *                    │     ▲                                     │
 *                rejection  └────── missing in the region ──────┘
 * ```
 *
 * All functions are pure. The names in backticks before comments are those of the rules in ADR 0034.
 */
import type { ConflictPlace, EntityRef, FieldOperation, Json, JsonObject, Seen } from '@atoll/api/types.js';
import { operationIn, type PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { preview, targetOf, valueAt } from './preview.js';
import { covers } from './values.js';
import type { FieldDescriptions, ListRow, SyncChange } from './wire.js';

export interface Edit extends Pick<SyncChange, 'kind' | 'operations'> {
  readonly id: string;
}

export interface Change extends Edit {
  /** The version at which the browser last showed the fields of the change without a pending change. */
  readonly seen: Seen;
  /** The values that the user saw where the change writes multi-value fields. */
  readonly saw: readonly Json[];
  /** Absent while the change is waiting. With a key, the content does not change: it is part of the mutation id. */
  readonly key?: string | undefined;
  readonly observed?: Seen | undefined;
  /** Attempts that may have stored it. */
  readonly tries: number;
  readonly dot?: { readonly actor: string; readonly seq: number } | undefined;
  /** True if a fresh region was missing what the change is based on. */
  readonly wasDependencyMissing?: boolean;
  /** True if `value` of the record contains the change. */
  readonly isInValue?: boolean;
}

export interface StoredRejection extends Edit {
  /** For the user. */
  readonly reason: string;
  /** `permission_denied` for a rule of the service, `erased` after an erasure; otherwise a code of docs/reference/errors.md. */
  readonly code: string;
  /** True if an earlier attempt may have stored the change. The value shows whether it did. */
  readonly isUndecided: boolean;
  /** For edits of a live text: the whole text as the user had it. */
  readonly text?: string | undefined;
}

/** The Yjs document of a text field, without pending updates. */
export interface ConfirmedText {
  readonly document: string;
  readonly stateVector: string;
  /** The version of the last response that was merged. */
  readonly seen: Seen;
  /** True if the region had another text at that version. */
  readonly differs: boolean;
}

export interface EntityRecord extends EntityRef {
  /** `undefined` before the first response; `null` if the entity does not exist. */
  readonly value: JsonObject | null | undefined;
  readonly seen: Seen;
  readonly conflicts: readonly ConflictPlace[];
  readonly fields?: FieldDescriptions | undefined;
  readonly session?: string | undefined;
  /** What a region must have to execute changes. It covers `seen` and all dots, unless the browser continues behind. */
  readonly after: Seen;
  /** True if the last region did not cover `after`. */
  readonly isBehind?: boolean;
  /** Why the service rejects reads of the entity. */
  readonly denied?: string | undefined;
  /** Names the latest request. */
  readonly round?: string | undefined;
  /** Limits the changes of a request, after the service rejected one as a whole. */
  readonly changesMax?: number | undefined;
  readonly changes: readonly Change[];
  readonly rejections: readonly StoredRejection[];
  readonly texts: Readonly<Record<string, ConfirmedText>>;
  /** By text field: how often its `Y.Doc` had to be replaced. */
  readonly resets: Readonly<Record<string, number>>;
  /** The time of the last write. The oldest records are deleted. */
  readonly usedMillis: number;
}

/** What needs Yjs. Only `@atoll/client/live-text` has it. Documents, updates and state vectors are base64. */
export interface TextCodec {
  /** `undefined` if an update is malformed. */
  merge(updates: readonly string[]): string | undefined;
  load(
    updates: readonly string[],
  ): Pick<ConfirmedText, 'document' | 'stateVector'> & { readonly text: string };
  /** The part of the document that the state vector does not cover; `undefined` if that is nothing, or if only a region may write it. */
  relay(document: string, stateVector: string): string | undefined;
}

/** A change that is not in the store yet. */
export interface Addition {
  readonly change: Change;
  readonly fields?: FieldDescriptions | undefined;
  /** The entity as a live list showed it. */
  readonly row?: Omit<ListRow, 'id'> | undefined;
  /** For an edit of a live text: its document, and `resets` of the record when that was made. */
  readonly origin?:
    { readonly resets: number | undefined; readonly text: { toString(): string } } | undefined;
}

/** An application that never dismisses rejections must not fill the store. */
const rejectionsMax = 1_000;
/** In base64 characters. A merged update has to fit into a request. */
const mergedUpdateLengthMax = 32_768;

export function emptyRecord({ type, id }: EntityRef): EntityRecord {
  return {
    type,
    id,
    value: undefined,
    seen: {},
    conflicts: [],
    after: {},
    changes: [],
    rejections: [],
    texts: {},
    resets: {},
    usedMillis: 0,
  };
}

/** Without values, changes and rejections. @param texts has the names of the fields whose `Y.Doc` is replaced */
export function cleared(record: EntityRecord, texts: object = record.texts): EntityRecord {
  const resets = { ...record.resets };
  for (const field in texts) resets[field] = (resets[field] ?? 0) + 1;
  return { ...emptyRecord(record), fields: record.fields, resets };
}

export function isPending({ dot, isInValue }: Change): boolean {
  return dot === undefined || !isInValue;
}

/** True if deleting the record loses nothing that the user made. */
export function isDisposable({ changes, rejections }: EntityRecord): boolean {
  return rejections.length === 0 && !changes.some(isPending);
}

/** The field and the Yjs update, if the change is an edit of a live text. */
export function textUpdateOf({ operations }: Edit): { field: string; update: string } | undefined {
  const [{ field, op, update } = {} as FieldOperation, second] = operations;
  return op === 'update' && typeof update === 'string' && !second ? { field, update } : undefined;
}

/** The value with the pending changes. Before the first response, they apply to an entity that does not exist. */
export function shownValue({ value, fields, changes, denied }: EntityRecord): JsonObject | null | undefined {
  const unseen = changes.filter(({ isInValue }) => !isInValue);
  if (fields === undefined || denied !== undefined || unseen.length === 0) return value;
  return unseen.reduce((before, change) => preview(fields, before, change), value ?? null);
}

/** The values at the places where the operations write multi-value fields. */
export function replacedValues(
  fields: FieldDescriptions | undefined,
  value: Json | undefined,
  operations: readonly FieldOperation[],
): readonly Json[] {
  return operations
    .map((operation) => targetOf(fields, operation))
    .filter(({ definition }) => definition.kind === 'siblings')
    .map(({ path }) => valueAt(value, path));
}

/** @param shown the value that the user saw */
export function createChange(record: EntityRecord, shown: Json | undefined, edit: Edit): Change {
  const { id, kind, operations } = edit;
  const sharesField = (other: Edit): boolean =>
    [kind, other.kind].includes('delete') ||
    other.operations.some(({ field }) => operations.some((own) => own.field === field));
  // `observed`: an earlier change hides what has arrived since it was made.
  const { seen } = record.changes.find((other) => !other.isInValue && sharesField(other)) ?? record;
  return { id, kind, operations, seen, saw: replacedValues(record.fields, shown, operations), tries: 0 };
}

/** Starts from the row of a list if that is newer. Without pending changes, the row cannot contain one. */
export function withRow(record: EntityRecord, { fields, row }: Omit<Addition, 'change'>): EntityRecord {
  const described = record.fields || !fields ? record : { ...record, fields };
  // `feed`
  if (row === undefined || record.changes.some(isPending)) return described;
  const { value, seen, conflicts, erased = {} } = row;
  if (!covers(seen, record.after) || covers(record.seen, seen)) return described;
  // The response to a request that is on its way may be older.
  return {
    // `erased`
    ...(covers(record.after, erased) ? described : cleared(described)),
    value,
    seen,
    conflicts,
    after: seen,
    isBehind: false,
    denied: undefined,
    round: undefined,
  };
}

export function add(stored: EntityRecord, addition: Addition, codec?: TextCodec): EntityRecord {
  const record = withRow(stored, addition);
  const { change, origin } = addition;
  const field = textUpdateOf(change)?.field ?? '';
  // `reset`: the edit may refer to characters that were taken back.
  if (origin?.resets !== undefined && origin.resets !== (record.resets[field] ?? 0)) {
    const { id, kind, operations } = change;
    const reason = 'The text was reset before this edit was saved.';
    const rejection = { id, kind, operations, reason, code: 'precondition_failed', isUndecided: false };
    return withRejection(record, { ...rejection, text: origin.text.toString() });
  }
  return { ...record, changes: enqueue(record, change, origin && codec) };
}

export function withRejection(record: EntityRecord, rejection: StoredRejection): EntityRecord {
  return { ...record, rejections: [...record.rejections, rejection].slice(-rejectionsMax) };
}

/** Appends a change. An earlier one that writes the same places is merged into it, if only other such writes wait between them. */
function enqueue({ changes, fields }: EntityRecord, change: Change, codec?: TextCodec): readonly Change[] {
  const places = placesOf(fields, change);
  for (let at = changes.length - 1; places && at >= 0; at -= 1) {
    const earlier = changes[at] as Change;
    const others = earlier.key === undefined && placesOf(fields, earlier);
    if (!others) break;
    if (!others.some((place) => places.includes(place))) continue;
    const operations = others.join() === places.join() && mergedOperations(fields, earlier, change, codec);
    if (!operations) break;
    return [...changes.toSpliced(at, 1), { ...earlier, operations }];
  }
  return [...changes, change];
}

/** The paths that a change writes; `undefined` unless all its operations can be merged. */
function placesOf(fields: FieldDescriptions | undefined, edit: Edit): readonly string[] | undefined {
  const targets = edit.operations.map((operation) => targetOf(fields, operation));
  const isMergeable = targets.every(({ definition, operation }) =>
    definition.kind === 'text'
      ? operation.op === 'update'
      : operationIn(definition, operation)?.combine !== undefined,
  );
  return isMergeable && targets.length > 0 ? targets.map(({ path }) => JSON.stringify(path)) : undefined;
}

function mergedOperations(
  fields: FieldDescriptions | undefined,
  earlier: Edit,
  later: Edit,
  codec?: TextCodec,
): FieldOperation[] | undefined {
  const merge = (
    definition: PolicyDefinition,
    first: JsonObject,
    second: JsonObject,
  ): JsonObject | undefined => {
    const { op, update } = second;
    if (first.op !== op) return undefined;
    if (op === 'at') {
      const then = merge(definition, first.then as JsonObject, second.then as JsonObject);
      return then && { ...second, then };
    }
    if (definition.kind !== 'text') return operationIn(definition, second)?.combine?.(first, second);
    if (!codec || typeof update !== 'string' || typeof first.update !== 'string') return undefined;
    if (update.length + first.update.length > mergedUpdateLengthMax) return undefined;
    const merged = codec.merge([first.update, update]);
    return merged === undefined ? undefined : { ...second, update: merged };
  };
  const merged = later.operations.map((second, at) =>
    merge(targetOf(fields, second).definition, earlier.operations[at] as JsonObject, second),
  );
  return merged.includes(undefined) ? undefined : (merged as FieldOperation[]);
}
