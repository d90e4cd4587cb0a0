import { editsBetween } from '@atoll/core/encoding/edits-between.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityRow, WrittenRow } from '../ports/entity-row.js';
import type { CachedEntity } from '../shard/entity-cache.js';

/** Of the numbers and separators of one stored edit. */
const editLength = 16;

/**
 * A large row as a patch of the row that was last written whole. Patches grow, so it is written whole again when all of them
 * together are as long as the row (ADR 0053).
 *
 * @param committed `undefined`: the row is written whole
 */
export function largeRow(row: EntityRow, now: EntityState, committed: CachedEntity | undefined): WrittenRow {
  const rewritten = {
    ...row,
    whole: { state: row.state, value: row.value, events: now.events, patchesLength: 0 },
  };
  if (!committed?.whole) return rewritten;
  const { whole, state: before } = committed;
  // A patch would leave the deleted or erased values in the row.
  if (before.deletes !== now.deletes || before.erased !== now.erased) return rewritten;
  if ((whole.value === null) !== (row.value === null)) return rewritten;
  const state = editsBetween(whole.state, row.state);
  const value = editsBetween(whole.value ?? '', row.value ?? '');
  let { patchesLength } = whole;
  for (const { added } of [...state, ...value]) patchesLength += editLength + added.length;
  if (patchesLength >= row.state.length + (row.value?.length ?? 0)) return rewritten;
  const keys = new Set([...before.fields.keys(), ...now.fields.keys()]);
  const changedFields = [...keys].filter((key) => before.fields.get(key) !== now.fields.get(key));
  return { ...row, whole: { ...whole, patchesLength }, patch: { state, value, changedFields } };
}
