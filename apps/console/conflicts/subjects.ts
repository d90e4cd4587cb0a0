import type {
  Conflict,
  ConflictSide,
  EntityRef,
  FieldOperation,
  Json,
  JsonObject,
} from '@atoll/api/types.js';
import { describeChange, isObject, policyWords } from '../entities/describe-change.js';
import { formatAge, shorten } from '../format.js';

/** The open conflicts of one field of an entity. One decision resolves them all. */
export interface Subject extends EntityRef {
  /** `*` for deletes. */
  readonly field: string;
  /** Newest first, at least one. */
  readonly conflicts: readonly [Conflict, ...Conflict[]];
}

export const keyOf = ({ type, id, field }: Omit<Subject, 'conflicts'>): string =>
  JSON.stringify([type, id, field]);

/** In the order of their newest conflicts. @param conflicts newest first */
export function groupConflicts(conflicts: readonly Conflict[]): readonly Subject[] {
  const subjects = new Map<string, Subject>();
  for (const conflict of conflicts) {
    const { type, entityId: id, field } = conflict;
    const key = keyOf({ type, id, field });
    const [newest = conflict, ...others] = subjects.get(key)?.conflicts ?? [];
    const older = newest === conflict ? [] : [...others, conflict];
    subjects.set(key, { type, id, field, conflicts: [newest, ...older] });
  }
  return [...subjects.values()];
}

/** The changes of the field; `undefined` if the side deleted the whole entity. */
function changesOf({ change }: ConflictSide): readonly Json[] | undefined {
  if (!isObject(change) || change['kind'] === 'delete') return undefined;
  return Array.isArray(change['changes']) ? (change['changes'] as readonly Json[]) : [];
}

export const isDelete = (side: ConflictSide): boolean => changesOf(side) === undefined;

/** What a side wrote, in words, such as `10:00` or `tea +3`. */
export function describeSide(side: ConflictSide, field: string): string {
  const changes = changesOf(side);
  if (changes === undefined) return 'deleted';
  return changes.map((change) => describeChange(field, change).replace(`${field} `, '')).join(', ');
}

/**
 * The sides of all conflicts, each value once. Of one writer only the last change counts: it had seen the earlier ones.
 *
 * @param regions in the order in which every screen shows them
 */
export function sidesOf({ conflicts, field }: Subject, regions: readonly string[]): readonly ConflictSide[] {
  const byWriter = new Map<string, ConflictSide>();
  for (const side of conflicts.flatMap(({ low, high }) => [low, high])) {
    const [actor = '', , seq] = side.dot.split(':');
    const places = (changesOf(side) ?? []).map((change) =>
      isObject(change) ? (change['at'] ?? change['add'] ?? change['remove'] ?? null) : null,
    );
    const writer = JSON.stringify([actor, places]);
    const known = byWriter.get(writer)?.dot.split(':')[2] ?? 0;
    if (Number(seq) > Number(known)) byWriter.set(writer, side);
  }
  const ordered = [...byWriter.values()].toSorted(
    (a, b) => regions.indexOf(a.region) - regions.indexOf(b.region) || a.time.wallMillis - b.time.wallMillis,
  );
  const texts = new Set<string>();
  return ordered.filter((side) => {
    const text = describeSide(side, field);
    return !texts.has(text) && texts.add(text);
  });
}

/**
 * The operations that write what a side wrote. `undefined` if that cannot be written again: an increment would count twice.
 *
 * @param policy name of the merge policy
 */
export function operationsOf(
  side: ConflictSide,
  { field, policy }: Pick<Conflict, 'field' | 'policy'>,
): readonly FieldOperation[] | undefined {
  // With a delete, a conflict does not say to which fields the changes belong.
  const operations = field === '*' ? [] : changesOf(side)?.map((change) => operationOf(change, policy));
  if (operations === undefined || operations.length === 0 || operations.includes(undefined)) return undefined;
  return operations.map((operation) => ({ field, ...operation }) as FieldOperation);
}

function operationOf(change: Json, policy: string): JsonObject | undefined {
  if (change === 'enable' || change === 'disable') return { op: change };
  if (!isObject(change)) return undefined;
  const { at, then, value, add, remove } = change;
  if (at !== undefined && then !== undefined) {
    const inner = operationOf(then, '');
    return inner && { op: 'at', key: at, then: inner };
  }
  if (value !== undefined) return { op: 'set', value };
  if (add !== undefined) return { op: 'add', element: add };
  if (remove !== undefined)
    return policy === 'add-wins-map' ? { op: 'remove', key: remove } : { op: 'remove', element: remove };
  return undefined;
}

/** Why a rule kept one side. */
export function describeReason({ field, policy, low, high }: Conflict): string {
  if (field === '*') return 'For this type, a delete wins';
  const [lost, kept] = low.kept === false ? [low, high] : [high, low];
  if (policy !== 'last-writer-wins') return policyWords[policy] ?? `The own policy ${policy} decided`;
  const millis = kept.time.wallMillis - lost.time.wallMillis;
  return `${shorten(describeSide(kept, field))} was written ${formatAge(millis)} later`;
}
