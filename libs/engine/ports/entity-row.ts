import { countConflicts, everyField } from '@atoll/core/conflicts/conflicts.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { encodeEntity, storedValue, type EntityState } from '@atoll/core/entity/entity-state.js';
import { fieldOf, type EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityRef } from '@atoll/core/events/event.js';

/** Committed state of an entity. */
export interface EntityRow {
  readonly entity: EntityRef;
  readonly shard: number;
  /** Merge state, as canonical JSON. */
  readonly state: string;
  /** See `storedValue`: without defaults, as canonical JSON; `null` if the entity does not exist. */
  readonly value: string | null;
  /** The number of open conflicts per field, as canonical JSON. Absent if there are none. */
  readonly conflicts?: string;
  /** Present if no rule decides one of these conflicts. */
  readonly needsDecision?: true;
}

/** All columns follow from the state: equal states have equal rows. */
export function entityRow(type: EntityType, entity: EntityRef, shard: number, state: EntityState): EntityRow {
  const value = storedValue(type, state);
  const row = {
    entity,
    shard,
    state: canonicalText(encodeEntity(type, state)),
    value: value === undefined ? null : canonicalText(value),
  };
  const counts = countConflicts(type, state);
  if (!counts) return row;
  // Unlike in `fieldsLeftToUsers`, removed fields count: the row must stay correct when a release removes a field.
  const needsDecision = Object.keys(counts).some((field) =>
    field === everyField ? type.onDelete === 'update-wins' : fieldOf(type, field).policy.replacesObserved,
  );
  return { ...row, conflicts: canonicalText(counts), ...(needsDecision && { needsDecision }) };
}

/** What the database has of an entity at one moment. */
export interface FoundState {
  /** As in `EntityRow`; `undefined` if no event of the entity is applied. */
  readonly state: string | undefined;
  /** True if events of the entity are stored and not applied. */
  readonly hasUnapplied: boolean;
}

/** One entity in a listing. */
export interface ListedRow extends Omit<EntityRow, 'conflicts' | 'needsDecision'> {
  /** True if an event of the entity is quarantined. */
  readonly isQuarantined: boolean;
}
