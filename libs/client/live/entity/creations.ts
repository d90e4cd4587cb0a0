/**
 * Each entity has its own queue, so a comment could reach the service before the job that it belongs to, and
 * a rule would reject it. So a change waits for each earlier creation whose entity it mentions. It only waits
 * for earlier changes, and is never merged or passed by a merge, so no two changes wait for each other.
 */
import { isInRegion, isPending, textUpdateOf, type Change, type Creation, type Edit } from './change.js';
import { keyOf, type EntityRecord } from './record.js';

export function creationOf({ type, id, value, changes }: EntityRecord): Creation | undefined {
  const first = value ? undefined : changes.find(isPending);
  return first?.kind === 'update' ? { type, id, changeId: first.id } : undefined;
}

/** The creations that a new change must wait for; `undefined` if there are none. */
export function findAwaited(
  record: EntityRecord,
  edit: Edit,
  creations: readonly Creation[],
): readonly Creation[] | undefined {
  if (creations.length === 0) return undefined;
  // The change waits for the earlier changes of its entity anyway.
  const implied = new Set(record.changes.flatMap(awaitedBy).map(({ changeId }) => changeId));
  const content = textUpdateOf(edit) ? [] : edit.operations.map(contentOf);
  const text = [record.id, ...content].join('\0');
  const awaited = creations.filter(
    (one) => text.includes(one.id) && keyOf(one) !== keyOf(record) && !implied.has(one.changeId),
  );
  return awaited.length > 0 ? awaited : undefined;
}

/** Lets the unsent changes of a record wait for creations that are older than they are. */
export function withAwaited(
  record: EntityRecord,
  creations: readonly Creation[],
  exceptIds: ReadonlySet<string>,
): EntityRecord {
  const changes = record.changes.map((change) => {
    const found = exceptIds.has(change.id)
      ? undefined
      : findAwaited({ ...record, changes: [] }, change, creations);
    return found ? { ...change, awaits: [...(change.awaits ?? []), ...found] } : change;
  });
  return { ...record, changes };
}

/** The creations that a change has to check before its first attempt. */
export function awaitedBy({ state, awaits = [] }: Change): readonly Creation[] {
  return state === 'waiting' ? awaits : [];
}

/** @param record of the creation's entity */
export function hasEnded({ changeId }: Creation, { changes }: EntityRecord): boolean {
  return !changes.some((change) => change.id === changeId && !isInRegion(change));
}

/** The user's data in an operation, without the names of the field and of the operations. */
function contentOf({ field: _field, op: _op, then, ...data }: Readonly<Record<string, unknown>>): string {
  const textOf = (json: unknown): string =>
    typeof json === 'object' && json !== null
      ? (Array.isArray(json) ? json : Object.entries(json)).map(textOf).join('\0')
      : String(json);
  return `${textOf(Object.values(data))}\0${then ? contentOf(then as Record<string, unknown>) : ''}`;
}
