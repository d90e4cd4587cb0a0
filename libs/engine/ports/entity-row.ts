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

/** What the database has of an entity at one moment. */
export interface FoundState {
  /** As in `EntityRow`; `undefined` if no event of the entity is applied. */
  readonly state: string | undefined;
  /** True if events of the entity are stored and not applied. */
  readonly hasUnapplied: boolean;
}

/** One entity in a listing. */
export interface ListedRow extends EntityRow {
  /** True if an event of the entity is quarantined. */
  readonly isQuarantined: boolean;
}
