import type { EntityRef, StoredEvent } from '@atoll/core/events/event.js';
import type { EntityRow } from '../entity-row.js';
import type { PageSize } from './event-store.js';
import type { OutboxRecord } from './outbox-store.js';

export interface EntityReplacement {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly fence: { readonly ownerEpoch: number; readonly batch: number };
  /** The new row. `undefined` deletes the row. */
  readonly row: Omit<EntityRow, 'entity' | 'shard'> | undefined;
  /** The base snapshot that must be stored now; `undefined` for none. */
  readonly baseSnapshotBefore: string | undefined;
  /** The new base snapshot. With `undefined`, the stored one stays. */
  readonly baseSnapshot: { readonly state: string; readonly events: number } | undefined;
  /** A record for the public topic. It is stored with the row, as a record of the last batch. */
  readonly outbox?: OutboxRecord | undefined;
}

/** The rows that verification reads and repair replaces (PROTOCOL §18). Nothing is decoded. */
export interface VerificationStore {
  /**
   * The rows of a type in id order, from the id `from` on. An entity that has a base snapshot and no row has
   * an empty state.
   */
  entityRows(type: string, from: string, size: PageSize): Promise<readonly EntityRow[]>;
  /** About how many rows all types have. It reads no row, and returns 0 if the database has no statistics. */
  estimateEntities(): Promise<number>;
  /** Whether each entity has a row, in the order of the entities. */
  hasRows(entities: readonly EntityRef[]): Promise<readonly boolean[]>;
  /** Stores an event below the cursor of its stream, in place of a damaged or missing one. */
  restoreEvent(stored: StoredEvent): Promise<void>;
  /**
   * Replaces the row of an entity with its entries in indexes, and deletes its checkpoint. No batch of the
   * shard may be in progress. The totals of the type are then not ready, see `IndexStore.queryIndex`.
   *
   * @returns false if the fence or the base snapshot differs. Nothing is written then
   */
  replaceEntity(replacement: EntityReplacement): Promise<boolean>;
  verificationRecord(name: 'results' | 'background'): Promise<string | undefined>;
  /**
   * Replaces a record by compare-and-set.
   *
   * @returns false if the record is not `before`. It stays then
   */
  replaceVerificationRecord(
    name: 'results' | 'background',
    before: string | undefined,
    text: string,
  ): Promise<boolean>;
}
