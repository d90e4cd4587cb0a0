import type { Dot } from '@atoll/core/clocks/dot.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import type { StreamPart } from './event-store.js';
import type { OwnedShard } from './ownership-store.js';

/**
 * The audit entry of an applied erasure (PROTOCOL §17). It stays for ever. Times are milliseconds since 1970.
 */
export interface ErasureRow {
  readonly event: Event;
  readonly appliedMillis: number;
  /** The time when the erased events were deleted; `null` while they are stored. */
  readonly completedMillis: number | null;
}

/**
 * The audit entries of erasures. An erasure deletes an entity with its history, as the GDPR requires. It is
 * applied first, and completed when the events are deleted. A damaged entry causes `OperatingError` internal.
 */
export interface ErasureStore {
  /** The erasures of an entity, ordered by actor and sequence number. */
  erasuresOf(entity: EntityRef): Promise<readonly ErasureRow[]>;
  /** The ids that have an erasure. */
  erasedIds(type: string, ids: readonly string[]): Promise<ReadonlySet<string>>;
  /** The next erasures of a stream that are not completed, in order. */
  openErasures(part: StreamPart, limit: number): Promise<readonly ErasureRow[]>;
  completeErasure(owner: OwnedShard, dot: Dot): Promise<void>;
}
