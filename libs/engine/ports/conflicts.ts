import type { Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { Named } from '@atoll/core/entity/declared-fields.js';
import type { EntityRef, Event, FieldChange, Place } from '@atoll/core/events/event.js';
import type { ConflictCount } from './stores/conflict-store.js';

/** Places of open conflicts that the read of an entity names. The list of conflicts has the others. */
export const placesPerReadMax = 100;

/** Who decides the conflicts of a field: see `isLeftToUsers`. */
export type ConflictDecision = 'user' | 'rule';

/** Only declared types and fields match. */
export interface ConflictQuery {
  /** `open`: in the present states. `past`: in the `met` of the events of the history. */
  readonly state: 'open' | 'past';
  readonly type?: string | undefined;
  /** Other types are skipped, so `next` does not name their entities either. Default: all types. */
  readonly mayRead?: ((type: string) => boolean) | undefined;
  /** Only with `type`. */
  readonly id?: string | undefined;
  /** A field, or `*` for deletes. */
  readonly field?: string | undefined;
  readonly decision?: ConflictDecision | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  readonly limit: number;
  /** The page ends with the conflict that reaches so many bytes together with those before it. */
  readonly bytesMax?: number | undefined;
}

/** A command in a conflict, as its latest attempt made it. `changes` has only those at the place, or all for `*`. */
export interface ConflictSide extends Pick<Event, 'time' | 'kind'> {
  readonly changes: readonly Named<FieldChange>[];
  /** As the conflict names the command. */
  readonly dot: Dot;
  readonly kept: boolean;
  readonly caller: string | undefined;
  readonly note: string | undefined;
  /** Only of an update, where `removed` is computed: the entity before the delete reached its region. */
  readonly value?: JsonObject | undefined;
  /** Only at `*`: the fields that a restore of this side would write, if the release declared them. */
  readonly undeclared?: readonly string[];
}

export interface ListedConflict extends Named<Place> {
  readonly entity: EntityRef;
  readonly shard: number;
  /** The name of the field's policy, or the delete rule for `*`. */
  readonly policy: string;
  readonly decision: ConflictDecision;
  /** The kept ones first. */
  readonly sides: readonly ConflictSide[];
  /** Only of a past conflict: the event that names it. */
  readonly metBy?: Dot;
  /** Only of an open conflict: the version of the state that has it. */
  readonly version?: VersionVector;
  /**
   * Only of an open conflict at `*`, if the query names the entity: the value that the delete removed, if it can be computed and no
   * update has seen the delete.
   */
  readonly removed?: JsonObject | undefined;
  /** Only beside `removed`, if edits were kept: the value that these edits give without the delete. */
  readonly withoutDelete?: JsonObject | undefined;
}

/** Ordered by type and id, and within an entity in the same way in all regions. */
export interface ConflictPage {
  readonly conflicts: readonly ListedConflict[];
  /** Entities whose conflicts were skipped, because their stored data cannot be read. */
  readonly skipped: readonly EntityRef[];
  /** `undefined` after the last page. The work for a page is bounded, so an earlier page can be short or empty. */
  readonly next: string | undefined;
}

export interface FieldConflicts extends Named<ConflictCount> {
  readonly type: string;
  readonly decision: ConflictDecision;
}
