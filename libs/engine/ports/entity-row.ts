import { conflictsToDecide, countConflicts } from '@atoll/core/conflicts/conflicts.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Edit } from '@atoll/core/encoding/edits-between.js';
import { encodeEntity, storedValue, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityRef, Place, TypeOptions } from '@atoll/core/events/event.js';
import type { TypeFloor } from '@atoll/core/retention/floor.js';

/*
 * The database has one row per entity, so that a read need not replay events. `state` has everything that
 * merging needs, and `value` is the plain JSON that follows from it.
 *
 * Rewriting a large row for each small change would be expensive. So a large entity is stored as a whole row
 * from an earlier commit, plus one patch that leads from there to the present.
 */

/** Committed state of an entity. */
export interface EntityRow {
  readonly entity: EntityRef;
  readonly shard: number;
  /** Merge state, as canonical JSON. */
  readonly state: string;
  /**
   * The value without defaults (see `storedValue`), as canonical JSON; `null` if the entity does not exist.
   */
  readonly value: string | null;
  /** The number of open conflicts per field key, as canonical JSON. Absent if there are none. */
  readonly conflicts?: string;
  /** Present if a user has to decide one of these conflicts, because its merge policy chooses no winner. */
  readonly needsDecision?: true;
}

export type RowJson = Pick<EntityRow, 'state' | 'value'>;

/** A large row as it was last written whole. */
export interface WholeRow extends RowJson {
  /**
   * The number of events in its state. A commit is rejected if it patches a row that is missing, or has
   * another number.
   */
  readonly events: number;
  /** The total length of all patches written since then. */
  readonly patchesLength: number;
}

/** The edits from the stored whole row to the present one. It replaces the stored patch. */
export interface RowPatch {
  readonly state: readonly Edit[];
  readonly value: readonly Edit[];
  /** The keys of the fields that may differ from the previous commit. */
  readonly changedFields: readonly string[];
}

/** A row in a commit. Readers get `state` and `value`, however they are stored (ADR 0053). */
export interface WrittenRow extends EntityRow {
  /**
   * The whole row that `patch` applies to; only a large entity has one. Without `patch`, it equals this row,
   * and the commit stores it.
   */
  readonly whole?: WholeRow;
  readonly patch?: RowPatch;
}

function rowJson(state: EntityState): RowJson {
  const value = storedValue(state);
  return {
    state: canonicalText(encodeEntity(state)),
    value: value === undefined ? null : canonicalText(value),
  };
}

/** The row for a state. All columns follow from the state: equal states have equal rows. */
export function entityRow(
  type: TypeOptions,
  entity: EntityRef,
  shard: number,
  state: EntityState,
  json = rowJson(state),
): EntityRow {
  const row = { entity, shard, state: json.state, value: json.value };
  const counts = countConflicts(type, state);
  if (!counts) return row;
  const needsDecision = conflictsToDecide(type, state, Object.keys(counts) as Place['fieldKey'][]).length > 0;
  return { ...row, conflicts: canonicalText(counts), ...(needsDecision && { needsDecision }) };
}

/** The stored state of an entity at one moment. */
export interface FoundState {
  /** The merge state, as canonical JSON; `undefined` if the entity has no row. */
  readonly state: string | undefined;
  /** True if events of the entity are stored and not applied. */
  readonly hasUnapplied: boolean;
  /** True if the row is stored as a patch, so it may still contain removed values. */
  readonly isPatched?: true;
  /** True if the entity has applied events and no row: the database is damaged. */
  readonly isRowMissing?: true;
  /** The floors of its type, by shard. Only if the entity has no row, and the type has any. */
  readonly floors?: ReadonlyMap<number, TypeFloor>;
}

/** One entity in a listing. */
export interface ListedRow extends Omit<EntityRow, 'conflicts'> {
  /** True if an event of the entity is quarantined. */
  readonly isQuarantined: boolean;
}
