import { countConflicts, isLeftToUsers } from '@atoll/core/conflicts/conflicts.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Edit } from '@atoll/core/encoding/edits-between.js';
import { encodeEntity, storedValue, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityRef, Place, TypeOptions } from '@atoll/core/events/event.js';

/** Committed state of an entity. */
export interface EntityRow {
  readonly entity: EntityRef;
  readonly shard: number;
  /** Merge state, as canonical JSON. */
  readonly state: string;
  /** See `storedValue`: without defaults, as canonical JSON; `null` if the entity does not exist. */
  readonly value: string | null;
  /** The number of open conflicts per field key, as canonical JSON. Absent if there are none. */
  readonly conflicts?: string;
  /** Present if no rule decides one of these conflicts. */
  readonly needsDecision?: true;
}

export type RowJson = Pick<EntityRow, 'state' | 'value'>;

/** A large row as it was last written whole. */
export interface WholeRow extends RowJson {
  /** The number of events in its state. A commit is rejected if it patches a row that is missing, or has another number. */
  readonly events: number;
  /** Of all patches since then. */
  readonly patchesLength: number;
}

/** From the stored whole row to the present one. It replaces the stored patch. */
export interface RowPatch {
  readonly state: readonly Edit[];
  readonly value: readonly Edit[];
  /** The keys of the fields that may differ from the previous commit. */
  readonly changedFields: readonly string[];
}

/** A row in a commit. Readers get `state` and `value`, however they are stored (ADR 0053). */
export interface WrittenRow extends EntityRow {
  /** Only of a large entity. Without `patch`, it equals this row, and the commit stores it. */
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

/** All columns follow from the state: equal states have equal rows. */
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
  const needsDecision = Object.keys(counts).some((key) => isLeftToUsers(type, key as Place['fieldKey']));
  return { ...row, conflicts: canonicalText(counts), ...(needsDecision && { needsDecision }) };
}

/** What the database has of an entity at one moment. */
export interface FoundState {
  /** As in `EntityRow`; `undefined` if no event of the entity is applied. */
  readonly state: string | undefined;
  /** True if events of the entity are stored and not applied. */
  readonly hasUnapplied: boolean;
  /** The row is stored as a patch, so it may still contain removed values. */
  readonly isPatched?: true;
  /** The entity has applied events and no row: the database is damaged. */
  readonly isRowMissing?: true;
}

/** One entity in a listing. */
export interface ListedRow extends Omit<EntityRow, 'conflicts'> {
  /** True if an event of the entity is quarantined. */
  readonly isQuarantined: boolean;
}
