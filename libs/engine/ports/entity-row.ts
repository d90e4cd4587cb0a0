import type { EntityRef } from '@atoll/core/events/event.js';

/** Committed state of an entity. */
export interface EntityRow {
  readonly entity: EntityRef;
  readonly shard: number;
  /** Merge state, as canonical JSON. */
  readonly state: string;
  /** See `storedValue`: without defaults, as canonical JSON; `null` if the entity does not exist. */
  readonly value: string | null;
}

/** One entity in a listing. */
export interface ListedRow extends EntityRow {
  /** True if an event of the entity is quarantined. */
  readonly isQuarantined: boolean;
}
